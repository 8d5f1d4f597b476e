"""What a node without any settings does with its directory."""

import sys

import pytest

from tests.support.processes import HOST, ForkedServer, free_port


def plain_node(directory, *options):
    port = free_port()
    command = [sys.executable, "-m", "trivet_node", "--port", str(port), "--bind", HOST, *options]
    return ForkedServer(command, port, directory)


def test_a_killed_node_has_all_its_writes(tmp_path):
    with plain_node(tmp_path) as node:
        node.start()
        assert node.call("CONFIG", "GET", "appendfsync") == [b"appendfsync", b"always"]
        assert node.call("SET", "k", "v") == b"OK"
        node.kill()
        node.start()
        assert node.call("GET", "k") == b"v"


@pytest.mark.long
def test_a_directory_with_only_a_snapshot_opens_whole(tmp_path):
    with plain_node(tmp_path, "--appendonly", "no") as node:
        node.start()
        assert node.call("SET", "old", "1") == b"OK"
        assert node.stop() == 0
    with plain_node(tmp_path) as node:
        node.start()
        assert node.call("SET", "new", "2") == b"OK"
        node.kill()
        node.start()
        assert node.call("MGET", "old", "new") == [b"1", b"2"]
