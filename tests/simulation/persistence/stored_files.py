"""Helpers for tests that stop a simulated shard and change its files."""

import tempfile
from pathlib import Path

from click.testing import CliRunner

from trivet_deploy.cli.group import trivet
from trivet_deploy.internal.selftest.system import Deployment

MANIFEST = "appendonlydir/appendonly.aof.manifest"
SHAPES = {
    "no sentinels": Deployment(mode="async", sentinels=0),
    "plain": Deployment(mode="async"),
    "cluster": Deployment(shards=1, mode="async"),
    "sync": Deployment(),
    "sync cluster": Deployment(shards=1),
}


def change(node, edit, part=".incr."):
    ((path, data),) = [each for each in node.storage.files().items() if part in each[0] and ".damaged-" not in each[0]]
    assert edit(data) != data
    node.storage.put(path, edit(data))


def run_tool(node, option):
    """Run `trivet aof` on the files of a stopped node."""
    files = {path: data for path, data in node.storage.files().items() if path.startswith("appendonlydir/")}
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "appendonlydir").mkdir()
        for path, data in files.items():
            Path(folder, path).write_bytes(data)
        result = CliRunner().invoke(trivet, ["aof", option, f"{folder}/appendonlydir"])
        assert result.exit_code == 0, result.output
        for path, data in files.items():
            if (changed := Path(folder, path).read_bytes()) != data:
                node.storage.put(path, changed)


def primary_of(system):
    return next(node for node in system.nodes if node.is_primary)


def write(system, *lines):
    for line in lines:
        assert isinstance(system.call(primary_of(system), *line.split()), bytes)
    system.world.run(100)


def voters_know(system, primary):
    """Return whether each sentinel has the primary's latest write in its watermark."""
    record_id = primary.server.synchronous.in_sync.configuration.id
    marks = [each.state.watermarks.get(record_id) for each in system.sentinels]
    return all(mark is not None and mark.offset == primary.server.replication.history.last_write for mark in marks)


def stop(system, how="terminate"):
    # A replica that ends before its primary misses the end of the stream.
    for servers in (system.sentinels, system.nodes[:1], system.nodes[1:]):
        for server in servers:
            getattr(server, how)()
        system.expect(lambda servers=servers: not any(each.is_up for each in servers), "the end")


def start(system):
    for server in system.servers:
        server.start()
    system.world.run(10)
    system.wait_until_whole()


def check_copies(system, *values):
    """All nodes must have these values of {b}old and {b}new."""
    system.world.run(2000)
    system.wait_until_whole()
    assert len({system.call(node, "DEBUG", "DIGEST") for node in system.nodes}) == 1
    assert system.call(primary_of(system), "MGET", "{b}old", "{b}new") == list(values)


def check_unserved(system, without):
    """Start all servers but one. No node may accept a write, also after all timeouts."""
    for server in system.servers:
        if server is not without:
            server.start()
    system.world.run(8000)
    for node in system.nodes:
        if node is not without:
            assert node.is_ready
            assert system.call(node, "SET", "{b}probe", 1, limit_ms=1000) != b"OK"
