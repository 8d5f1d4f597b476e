"""Requests that reach a node in the moment in which it has loaded its data."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.processes import HOST, attempt, start_trivet_node, wait_until

pytestmark = pytest.mark.long


def first_reply_after_loading(node, request):
    """The node always has further requests to read, so it serves them as early as it can."""
    wait_until(lambda: attempt(node, "INFO", "server"), 30, "the node listens")
    with socket.create_connection((HOST, node.port), 30) as connection, connection.makefile("rb") as replies:
        connection.sendall(request * 2000)
        while (reply := replies.readline()).startswith(b"-LOADING"):
            connection.sendall(request)
    return reply


@pytest.mark.parametrize("command", [b"BGSAVE", b"BGREWRITEAOF"])
def test_background_work_can_start_at_once(tmp_path, command):
    with start_trivet_node(tmp_path, "--key-load-delay", "10000") as node, ThreadPoolExecutor() as pool:
        node.call("MSET", *range(40))
        node.call("SAVE")
        # The order of the node's first tasks is random.
        for _ in range(4):
            node.kill()
            reply = pool.submit(first_reply_after_loading, node, command + b"\r\n")
            node.start()
            assert reply.result().startswith(b"+Background")
