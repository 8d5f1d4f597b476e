"""Snapshots, append-only files and payloads of Redis 8.8 and Valkey 9.1."""

import json
import shutil

import pytest
from click.testing import CliRunner

from tests.support.newer_data import dataset, fill, plain_client, start_newer_server
from tests.support.processes import HOST, start_trivet_node, wait_until
from tests.support.servers import info
from tests.support.tools import NEWER_SERVERS
from trivet_deploy.cli.group import trivet as group

pytestmark = pytest.mark.long


def trivet(*arguments, status=0):
    result = CliRunner().invoke(group, list(map(str, arguments)), catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result.output


def rewrite_aof(server):
    assert b"started" in server.call("BGREWRITEAOF")
    wait_until(lambda: info(server, "persistence")["aof_rewrite_in_progress"] == "0", 30, "it is rewritten")


def data_of(server):
    with plain_client(server.port) as client:
        return dataset(client)


def files_in(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.fixture(scope="module", params=NEWER_SERVERS)
def name(request):
    return request.param


@pytest.fixture(scope="module")
def newer(name, tmp_path_factory):
    options = ("--appendonly", "yes", "--appendfsync", "always", "--aof-disable-auto-gc", "yes")
    with start_newer_server(name, tmp_path_factory.mktemp(name), *options) as server:
        with plain_client(server.port) as client:
            fill(client, name, "first")
        yield server


def test_a_snapshot_is_loaded(newer, tmp_path):
    newer.call("SAVE")
    file = shutil.copy(newer.directory / "dump.rdb", tmp_path)
    assert json.loads(trivet("rdb", file, "--json"))["keys"] == newer.call("DBSIZE")
    with start_trivet_node(tmp_path, "--dir", str(tmp_path)) as node:
        assert data_of(node) == data_of(newer)
        assert node.call("FCALL", "hello", 0) == b"hello"


@pytest.mark.parametrize("preamble", ["yes", "no"])
def test_an_append_only_file_is_loaded_and_continued(name, newer, tmp_path, preamble):
    newer.call("CONFIG", "SET", "aof-use-rdb-preamble", preamble)
    rewrite_aof(newer)
    with plain_client(newer.port) as client:
        fill(client, name, preamble)
    folder = shutil.copytree(newer.directory / "appendonlydir", tmp_path / "appendonlydir")
    assert json.loads(trivet("aof", folder, "--json"))["keys"] == newer.call("DBSIZE")
    with start_trivet_node(tmp_path, "--dir", str(tmp_path), "--appendonly", "yes") as node:
        node.call("SET", "later", 1)
        node.stop()
        node.start()
        assert data_of(node) == data_of(newer) | {b"later": (b"1", -1)}


def test_payloads_are_restored(newer, tmp_path):
    with start_trivet_node(tmp_path) as node:
        for key in newer.call("KEYS", "*"):
            expiry = max(0, newer.call("PEXPIRETIME", key))
            assert node.call("RESTORE", key, expiry, newer.call("DUMP", key), "ABSTTL") == b"OK"
        assert data_of(node) == data_of(newer)
        assert node.call("FUNCTION", "RESTORE", newer.call("FUNCTION", "DUMP")) == b"OK"


def test_a_backup_is_restored(newer, tmp_path):
    trivet("backup", f"{HOST}:{newer.port}", tmp_path / "backup")
    with start_trivet_node(tmp_path) as node:
        trivet("restore", tmp_path / "backup", f"{HOST}:{node.port}")
        assert data_of(node) == data_of(newer)


@pytest.mark.release
@pytest.mark.parametrize(
    ("requests", "what"),
    [
        ("ARSET k 0 a", "an array"),
        ("VADD k VALUES 2 1 1 a", "a vector set"),
        ("XADD k IDMP producer 1 * a b", "a stream that remembers IDs of XADD IDMP"),
        (
            "XADD k 1 a b; XGROUP CREATE k g 0; XREADGROUP GROUP g c STREAMS k >; XNACK k g FAIL IDS 1 1",
            "a stream with entries that XNACK has released",
        ),
    ],
)
def test_other_data_is_refused_by_name_and_no_file_changes(tmp_path, requests, what):
    reason = f"key 'k': {what} cannot be loaded"
    options = ("--appendonly", "yes", "--appendfsync", "always")
    with start_newer_server("redis-8", tmp_path, *options) as newer, start_trivet_node(tmp_path) as node:
        for request in requests.split(";"):
            newer.call(*request.split())
        commands = shutil.copytree(newer.directory, tmp_path / "commands")
        rewrite_aof(newer)
        newer.call("SAVE")
        node.call("SET", "k", "own")
        node.call("SAVE")
        saved = (node.directory / "dump.rdb").read_bytes()
        assert what in str(node.call("RESTORE", "k", 0, newer.call("DUMP", "k"), "REPLACE"))
        assert reason in trivet("backup", f"{HOST}:{newer.port}", tmp_path / "backup", status=1)
        assert reason in trivet("restore", newer.directory / "dump.rdb", f"{HOST}:{node.port}", "--flush", status=1)
        node.call("REPLICAOF", *newer.address)
        wait_until(lambda: reason in node.log(), 30, "the replica gives up")
        assert node.call("GET", "k") == b"own"
        assert (node.directory / "dump.rdb").read_bytes() == saved
    before = files_in(newer.directory), files_in(commands)
    for tool, file in (("rdb", "dump.rdb"), ("aof", "appendonlydir")):
        printed = trivet(tool, newer.directory / file, status=1)
        assert reason in printed.partition("not supported: ")[2]
    for folder, appendonly, error in (
        (newer.directory, "no", reason),
        (newer.directory, "yes", reason),
        (commands, "yes", f"(?i)command '{request.split()[0]}'"),
    ):
        with pytest.raises(RuntimeError, match=error):
            start_trivet_node(tmp_path, "--dir", str(folder), "--appendonly", appendonly, "--save", "1 0").kill()
    assert (files_in(newer.directory), files_in(commands)) == before
