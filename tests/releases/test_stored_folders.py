"""This checkout opens the stored data folder of each release, with all its content. folders.py describes them."""

import contextlib
import json
import os
import re
import shlex
import sys
from pathlib import Path

import pytest

from tests.releases import folders
from tests.releases.folders import container_in, content, has, unpack
from tests.releases.servers import TIMEOUT_S, running, server_of
from tests.releases.versions import CHECKOUT, RELEASES
from tests.releases.write_folder import fill
from tests.support.commands import run_trivet
from tests.support.forked_commands import run_forked
from tests.support.manual import Shell, examples
from tests.support.processes import HOST, ForkedServer, call, free_port, free_ports, start_trivet_node, wait_until
from tests.support.servers import info
from trivet_node.version import TRIVET_VERSION
from trivet_wire.json_messages import load_checked, with_checksum
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

# The first release whose folder has a format, a pattern of its file, and a sign of the format in that file.
FORMATS = [
    ("0.1", "snapshot/dump.rdb", b"REDIS"),
    ("0.1", "cluster/cluster.json", b'"version"'),
    ("0.1", "cluster/*/nodes.conf", b"myself"),
    ("0.1", "cluster/*/sentinel.conf", b"sentinel myid"),
    ("0.2", "append-only/*/*.manifest", b"type i"),
    ("0.2", "append-only/users.acl", b"~c)"),
    ("0.3", "backup/manifest.json", b"format"),
    ("0.3", "cluster/**/*.in-sync", b"{"),
    ("0.3", "cluster/*/nodes.conf", b"slotLedger"),
    ("0.7", "append-only/*/*.aof", b"#flush:"),
    ("0.8", "append-only/*/*.aof", b"#step:"),
    ("0.9", "container/*/*.conf", b"# From outside at the last start"),
    ("0.9", "container/node/saved-users.acl", b"user ada"),
    ("0.10", "append-only/users.acl", b'"~c)"'),
    ("0.11", "both-files/*/*.aof", b"#crc:"),
    ("0.11", "both-files/*/appendonly.aof.snapshot", b'"dump.rdb"'),
    ("0.11", "cluster/*/*/appendonly.aof.stamp-*", b""),
    ("0.11", "cluster/*/*.in-sync", b'"stamp"'),
    ("0.11", "cluster/*/redis.conf", b"replication-mode sync"),
    ("0.11", "async-cluster/*/redis.conf", b"replication-mode async"),
    ("0.11", "async-cluster/*/nodes.conf", b"proven=1"),
    ("0.11", "append-only/*/*.aof", b"#del:"),
    ("0.11", "append-only/*/*.aof", b"#absent:"),
]


def since(first):
    return pytest.mark.parametrize("name", [name for name in folders.NAMES if has(name, first)])


def test_each_release_has_a_folder():
    assert [f"0.{minor}" for minor in range(1, len(folders.NAMES) + 1)] == folders.NAMES
    assert RELEASES[-1] == folders.NAMES[-1]


@since("0.1")
def test_a_folder_has_the_formats_of_its_release_and_no_path_of_a_real_machine(name, tmp_path):
    unpack(name, tmp_path)
    for first, pattern, sign in FORMATS:
        assert any(sign in path.read_bytes() for path in tmp_path.glob(pattern)) or not has(name, first), pattern
    for path in filter(Path.is_file, tmp_path.rglob("*")):
        paths = re.findall(rb"[ \"](/[a-z]{2,}/[\w./-]+)", path.read_bytes())
        assert [each for each in paths if not each.startswith(bytes(folders.ORIGIN))] == [], path


def with_ports(text, first_port):
    """Replace the ports for clients, and those of the bus."""
    return re.sub(r"\b[23]17[01]\d\b", lambda port: str(int(port[0]) - folders.FIRST_PORT + first_port), text)


def as_before_boot(text):
    """Return an .in-sync file with another boot ID."""
    fields = load_checked(text) | {"boot_id": "earlier"}
    return json.dumps(with_checksum(fields) if "checksum" in text else fields)


def relocate(directory, first_port=folders.FIRST_PORT):
    """Make the files look as if they had been written in this directory, with other ports, before the last boot."""
    for path in directory.glob("*cluster/*-*"):
        path.rename(path.with_name(with_ports(path.name, first_port)))
    for path in filter(Path.is_file, directory.rglob("*")):
        if path.suffix in (".conf", ".json", ".in-sync"):
            times, text = path.stat(), path.read_text().replace(str(folders.ORIGIN), str(directory))
            if path.suffix == ".in-sync":
                text = as_before_boot(text)
            path.write_text(with_ports(text, first_port))
            # A start compares the times of some files.
            os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns))


def forked_node(directory):
    """Return a node of this checkout with the files in `directory`. It is not started."""
    port = free_port()
    options = [str(directory / "node.conf"), "--port", str(port), "--dir", str(directory)]
    return ForkedServer([sys.executable, "-m", "trivet_node", *options], port, directory)


def open_twice(server, expected):
    """The second start reads what this checkout has made of the files."""
    with running(server):
        assert content(server.port, expected) == expected
        assert server.stop() == 0
        server.start()
        assert content(server.port, expected) == expected


@since("0.1")
def test_a_snapshot_and_a_rewritten_configuration(name, tmp_path):
    expected = unpack(name, tmp_path)
    relocate(tmp_path)
    open_twice(forked_node(tmp_path / "snapshot"), expected["snapshot"])


@since("0.2")
def test_an_append_only_file_and_users(name, tmp_path):
    expected = unpack(name, tmp_path)
    open_twice(forked_node(tmp_path / "append-only"), expected["append-only"])


@since("0.11")
def test_an_append_only_file_beside_an_older_snapshot(name, tmp_path):
    expected = unpack(name, tmp_path)
    open_twice(forked_node(tmp_path / "both-files"), expected["both-files"])


def restored(tmp_path, expected, *arguments):
    with start_trivet_node(tmp_path) as node:
        done = run_trivet("restore", *arguments, f"{HOST}:{node.port}")
        assert done.returncode == 0, done.stdout + done.stderr
        return content(node.port, expected)


@since("0.7")
def test_the_history_gives_the_data_from_before_a_flush(name, tmp_path):
    expected = unpack(name, tmp_path)
    until = ("--until", f"{expected['history-until-ms'] / 1000:.3f}")
    assert restored(tmp_path, expected["history"], *until, tmp_path / "append-only") == expected["history"]


@since("0.3")
def test_a_backup(name, tmp_path):
    shards = unpack(name, tmp_path)["backup"]
    expected = shards[0] | shards[1] | {"DBSIZE": str(sum(int(shard["DBSIZE"]) for shard in shards))}
    assert restored(tmp_path, expected, tmp_path / "backup") == expected


@since("0.9")
def test_the_volumes_of_containers(name, tmp_path):
    expected = unpack(name, tmp_path)
    # The sentinel's primary is on a free port.
    relocate(tmp_path, free_port())
    open_twice(container_in(CHECKOUT, tmp_path / "container" / "sentinel"), expected["container-sentinel"])
    # The saved copy of a variable goes with that variable, while the result of CONFIG SET stays.
    wanted = expected["container"] | {"CONFIG GET maxclients": "[b'maxclients', b'10000']"}
    open_twice(container_in(CHECKOUT, tmp_path / "container" / "node"), wanted)


@contextlib.contextmanager
def brought_up(directory):
    """Run `trivet up` with a stored cluster, and yield its first port."""
    first_port = free_ports(2 * folders.SENTINEL_OFFSET)
    relocate(directory.parent, first_port)
    ports = ("--port", first_port, "--sentinel-port", first_port + folders.SENTINEL_OFFSET)
    variables = {"XDG_STATE_HOME": str(directory.parent / "state")}
    try:
        done = run_forked("up", "--detach", "--dir", directory, *ports, variables=variables)
        assert done.returncode == 0, done.stdout + done.stderr
        yield first_port
    finally:
        run_forked("down", "--dir", directory, variables=variables)


def identities(directory):
    """Return the IDs in each .in-sync file. A node that doubts its files takes new ones."""
    states = [json.loads(path.read_text()) for path in directory.glob("*/*.in-sync")]
    return {(state["node_id"], state["data_id"]) for state in states}


@since("0.1")
def test_the_directory_of_trivet_up(name, tmp_path):
    expected = unpack(name, tmp_path)
    members = identities(tmp_path / "cluster")
    with brought_up(tmp_path / "cluster") as first_port:
        ports = range(first_port, first_port + 2 * folders.PRIMARIES)
        sentinel_port = first_port + folders.SENTINEL_OFFSET
        assert [call(port, "CLUSTER", "MYID").decode() for port in ports] == expected["node-ids"]
        primaries = [port for port in ports if call(port, "ROLE")[0] == b"master"]
        found = [content(port, shard) for port in primaries for shard in expected["cluster"]]
        assert [found.count(shard) for shard in expected["cluster"]] == [1, 1], found
        assert content(sentinel_port, expected["sentinel"]) == expected["sentinel"]
        assert len(call(sentinel_port, "SENTINEL", "MASTERS")) == folders.PRIMARIES
        if has(name, "0.3"):
            assert [info_fields(call(port, "INFO"))["replication_mode"] for port in primaries] == ["sync", "sync"]
        if has(name, "0.11"):
            assert identities(tmp_path / "cluster") == members


@since("0.11")
def test_an_asynchronous_cluster_keeps_its_mode(name, tmp_path):
    expected = unpack(name, tmp_path)["async-cluster"]
    with brought_up(tmp_path / "async-cluster") as first_port:
        [primary] = [port for port in (first_port, first_port + 1) if call(port, "ROLE")[0] == b"master"]
        assert content(primary, expected) == expected


def test_trivet_up_upgrades_the_running_cluster_of_the_last_release(release, tmp_path):
    [upgrade_commands] = examples("docs/operation.md", "sh", "Upgrade")
    with Shell(tmp_path) as shell:
        old = shlex.join(release.trivet)
        shell.run(f"{old} up --detach --primaries 1 --replicas 0 --sentinels 1 --port 7000 --sentinel-port 7015")
        assert call(shell.first_port, "SET", "key", "old") == b"OK"
        # People install the new version while the old one runs.
        assert "7000" in shell.run("trivet status")
        shell.run(upgrade_commands)
        assert call(shell.first_port, "GET", "key") == b"old"
        for port in (shell.first_port, shell.first_port + 15):
            assert info_fields(call(port, "INFO", "server"))["trivet_version"] == TRIVET_VERSION


@pytest.mark.release
def test_the_last_release_continues_a_history(release, tmp_path):
    node = server_of(CHECKOUT, "node", tmp_path, "appendonly yes", "aof-history-seconds 3600")
    new, old = node.command, [*release.trivet, *node.command[-2:]]
    reads = []
    with running(node):
        for tag, command in (("new", old), ("old", new)):
            node.call("BGREWRITEAOF")
            wait_until(lambda: info(node, "persistence")["aof_rewrite_in_progress"] == "0", TIMEOUT_S, "the rewrite")
            reads += fill(node.port, tag)
            before = content(node.port, reads)
            node.stop()
            node.command = command
            node.start()
            assert content(node.port, reads) == before
        assert info(node, "persistence")["aof_history_generations"] == "2"
