"""An unexpected exception in the code of one link ends only that link. The log shows it, and the next link works."""

import socket
import sys

import pytest
import trio

from tests.support.cluster_processes import is_ok, start_node
from tests.support.processes import HOST, ServerProcess, start_sentinel, start_server, start_trivet_node, wait_until
from trivet_wire.host.streams import accept_streams
from trivet_wire.process.host import SystemHost

pytestmark = pytest.mark.release

# Runs the module that its first argument names. A call fails while the directory has a file with the function's name.
_WITH_FAULTS = """
import os, runpy, sys, trio
from trivet_node.shell.cluster_bus import ClusterBus

def plant(owner, name):
    original = getattr(owner, name)
    def faulty(*arguments, **options):
        if os.path.exists(name):
            raise RuntimeError(f"planted in {name}")
        return original(*arguments, **options)
    setattr(owner, name, faulty)

plant(trio, "open_tcp_stream")
plant(ClusterBus, "_check_length")
runpy.run_module(sys.argv.pop(1), run_name="__main__")
"""
PYTHON = [sys.executable, "-c", _WITH_FAULTS]


def fail_after(server, *command, function="open_tcp_stream"):
    """Send a command, and let `function` fail until the log shows that."""
    text = f"RuntimeError: planted in {function}"
    before = server.log().count(text)
    (server.directory / function).touch()
    assert server.call(*command) == b"OK"
    wait_until(lambda: server.log().count(text) > before, 30, "the log has the exception")
    (server.directory / function).unlink()


def test_the_link_to_a_primary(tmp_path):
    with start_trivet_node(tmp_path) as primary, start_server([*PYTHON, "trivet_node"], tmp_path) as replica:
        primary.call("SET", "k", "v")
        fail_after(replica, "REPLICAOF", HOST, primary.port)
        wait_until(lambda: replica.call("GET", "k") == b"v", 30, "the replica has the key")


@pytest.mark.parametrize("function", ["open_tcp_stream", pytest.param("_check_length", marks=pytest.mark.interpreted)])
def test_the_links_of_a_cluster_node(tmp_path, function):
    with (
        start_server([*PYTHON, "trivet_node"], tmp_path, "--cluster-enabled", "yes") as node,
        start_node(tmp_path, "--cluster-node-timeout", "15000") as other,
    ):
        node.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        fail_after(node, "CLUSTER", "MEET", HOST, other.port, function=function)
        other_id = other.call("CLUSTER", "MYID")
        wait_until(lambda: is_ok(other) and other_id in node.call("CLUSTER", "NODES"), 30, "the nodes meet")
        fail_after(node, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 0, 0, "NODE", other_id)
        wait_until(lambda: b"failed" in node.call("CLUSTER", "GETSLOTMIGRATIONS")[0], 30, "the migration has failed")


def test_the_links_of_a_sentinel(tmp_path):
    with start_trivet_node(tmp_path) as node, start_sentinel(tmp_path) as first:
        first.stop()
        with ServerProcess([*PYTHON, *first.command[2:]], first.port, first.directory) as sentinel:
            sentinel.start()
            fail_after(sentinel, "SENTINEL", "MONITOR", "group", HOST, node.port, 1)
            wait_until(lambda: b"master" in sentinel.call("SENTINEL", "MASTER", "group")[:10], 30, "the link is up")


async def test_an_accepted_connection():
    async def serve(stream):
        number = int(await stream.receive_some(1))
        async with stream:
            await stream.send_all(b"%d" % (number + 1))

    with socket.create_server((HOST, 0)) as listener:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(accept_streams, SystemHost(), listener, nursery, serve)
            for request, reply in [(b"x", b""), (b"1", b"2")]:
                async with await trio.open_tcp_stream(*listener.getsockname()) as client:
                    await client.send_all(request)
                    assert await client.receive_some() == reply
            nursery.cancel_scope.cancel()
