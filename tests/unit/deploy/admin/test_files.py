"""`trivet rdb` and `trivet aof`: their summaries, and what they say about damaged files."""

import json
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from click.testing import CliRunner, Result

from tests.support.newer_snapshots import COMPRESSED, WITH_TEMPLATES
from tests.support.node import TestNode
from tests.support.snapshots import snapshot_of
from trivet_deploy.admin.backup.contents import RdbFile
from trivet_deploy.admin.backup.reporting import BackupError
from trivet_deploy.cli.group import trivet
from trivet_node.persistence.aof_manifest import Manifest
from trivet_wire.connection import encode_request


@pytest.fixture
def snapshot(tmp_path: Path) -> Path:
    """A snapshot with keys of some types in two databases."""
    node = TestNode()
    for number in range(30):
        node.call("SET", f"user:{number}", "x" * 100)
    node.call("EXPIRE", "user:1", 100)
    node.call("HSET", "session:1", *range(20))
    node.call("SELECT", 3)
    node.call("RPUSH", b"\xffbig", *["y" * 1000] * 50)
    node.call("SET", "plain", 7)
    path = tmp_path / "dump.rdb"
    path.write_bytes(snapshot_of(node.server))
    return path


def run(*arguments: object) -> Result:
    return CliRunner().invoke(trivet, [str(argument) for argument in arguments])


def document(*arguments: object) -> dict[str, Any]:
    """Return what a command prints with --json."""
    result = run(*arguments, "--json")
    assert result.exit_code == 0, result.output
    found: dict[str, Any] = json.loads(result.stdout)
    return found


def test_a_snapshot_is_summarized(snapshot: Path) -> None:
    found = document("rdb", snapshot, "--count", 2)
    assert (found["error"], found["keys"], found["keys_with_expiry"]) == (None, 33, 1)
    assert {name: totals["keys"] for name, totals in found["types"].items()} == {"hash": 1, "list": 1, "string": 31}
    assert [(each["prefix"], each["keys"]) for each in found["prefixes"]] == [("", 2), ("user:", 30)]
    first, second = found["largest_keys"]
    assert (first["key"], first["database"], first["type"], first["size"]) == ("\\xffbig", 3, "list", 50)
    assert first["memory"] > 40_000 > second["memory"] > 100
    assert found["memory"] == sum(totals["memory"] for totals in found["types"].values())


def test_tables_have_the_same_figures(snapshot: Path) -> None:
    output = run("rdb", snapshot, "--separator", "r").stdout
    assert "33 keys, 1 of them expire" in output
    assert "user" in output
    assert "\\xffbig" in output


def test_a_damaged_snapshot_is_reported(snapshot: Path) -> None:
    data = snapshot.read_bytes()
    snapshot.write_bytes(data[:-20])
    result = run("rdb", snapshot)
    assert result.exit_code == 1
    assert "at byte offset" in result.stderr


def aof_folder(tmp_path: Path, base: bytes, commands: bytes) -> Path:
    """Return the folder of an append-only file with these contents."""
    folder = tmp_path / "appendonlydir"
    folder.mkdir()
    manifest = Manifest("appendonly.aof")
    name = manifest.next_base_name("rdb")
    manifest.replace_base(name, kept_increments=0)
    (folder / name).write_bytes(base)
    (folder / manifest.add_increment()).write_bytes(commands)
    (folder / "appendonly.aof.manifest").write_bytes(manifest.encode())
    return folder


def test_an_append_only_file_is_summarized(snapshot: Path) -> None:
    commands = [("SELECT", 0), ("DEL", "user:2"), ("SET", "new:1", "1"), ("INCR", "new:1")]
    folder = aof_folder(snapshot.parent, snapshot.read_bytes(), b"".join(map(encode_request, commands)))
    found = document("aof", folder)
    assert (found["keys"], found["types"]["string"]["keys"]) == (33, 31)
    assert {each["prefix"]: each["keys"] for each in found["prefixes"]}["new:"] == 1


def test_an_incomplete_command_is_reported_and_not_removed(snapshot: Path) -> None:
    commands = encode_request(("SET", "new:1", "1")) + encode_request(("SET", "new:2", "1"))[:-3]
    folder = aof_folder(snapshot.parent, snapshot.read_bytes(), commands)
    result = run("aof", folder)
    assert result.exit_code == 1
    assert "damaged: Unexpected end of file" in result.stderr
    assert (folder / "appendonly.aof.1.incr.aof").read_bytes() == commands


def test_an_unfinished_manifest_is_ignored(snapshot: Path) -> None:
    folder = aof_folder(snapshot.parent, snapshot.read_bytes(), b"")
    (folder / "temp-7.appendonly.aof.manifest").touch()
    assert document("aof", folder)["keys"] == 33


def test_the_name_of_an_append_only_file_may_look_unfinished(tmp_path: Path) -> None:
    (tmp_path / "temp-a.manifest").write_text("file temp-a.1.incr.aof seq 1 type i\n")
    (tmp_path / "temp-a.1.incr.aof").write_bytes(encode_request(("SET", "a", "1")))
    assert document("aof", tmp_path)["keys"] == 1


def test_a_folder_without_a_manifest_is_refused(tmp_path: Path) -> None:
    result = run("aof", tmp_path)
    assert result.exit_code == 1
    assert "0 files *.manifest instead of one" in result.stderr


def test_a_key_has_the_size_that_a_node_reports(tmp_path: Path) -> None:
    node = TestNode()
    node.call("SET", "user:1", "x" * 32)
    path = tmp_path / "dump.rdb"
    path.write_bytes(snapshot_of(node.server))
    assert document("rdb", path)["memory"] == node.call("MEMORY", "USAGE", "user:1")


def test_a_snapshot_of_redis_8_10_is_summarized_and_can_be_restored(tmp_path: Path) -> None:
    path = tmp_path / "dump.rdb"
    path.write_bytes(WITH_TEMPLATES)
    assert document("rdb", path)["keys"] == 3
    keys = [record[1] for batch in RdbFile(path, Mock()).batches() for record in batch]
    assert keys == [b"text", b"packed", b"separate"]


def test_a_compressed_file_of_valkey_is_not_called_damaged(tmp_path: Path) -> None:
    folder = aof_folder(tmp_path, COMPRESSED, b"")
    before = {path: path.read_bytes() for path in folder.iterdir() if path.is_file()}
    (base,) = folder.glob("*.rdb")
    for result in (run("rdb", base), run("aof", folder), run("aof", "--repair", folder)):
        assert result.exit_code == 1
        assert "not supported" in result.stderr
    assert {path: path.read_bytes() for path in before} == before
    with pytest.raises(BackupError, match=r"is not supported: .*'rdbcompression yes'"):
        list(RdbFile(base, Mock()).batches())
