"""Held output and moving slots in a real cluster with synchronous replication."""

import socket

import pytest

from tests.support.processes import attempt, wait_until
from trivet_deploy import LocalCluster

pytestmark = pytest.mark.long

PATIENCE_S = 60


@pytest.fixture(scope="module")
def running():
    with LocalCluster(primaries=2, sync=True) as cluster:
        yield cluster


@pytest.fixture
def cluster(running, request):
    running.restore()
    yield running
    for name, text in running.new_logs().items():
        request.node.add_report_section("teardown", name, text)


def anywhere(cluster, *request):
    """Return the reply of the node that serves the request."""
    nodes = [server for server in cluster.servers if not server.is_sentinel]
    return wait_until(
        lambda: next(filter(None, (attempt(node, *request) for node in nodes)), None), PATIENCE_S, "a reply"
    )


def test_a_client_that_has_closed_its_sending_side_gets_its_replies(cluster):
    anywhere(cluster, "SET", "a", "0")
    with socket.create_connection(("127.0.0.1", cluster.primary_of("a").port), PATIENCE_S) as connection:
        connection.sendall(b"INCR a\r\nGET a\r\n")
        connection.shutdown(socket.SHUT_WR)
        assert connection.makefile("rb").read() == b":1\r\n$1\r\n1\r\n"


def test_a_slot_moves_key_by_key(cluster):
    anywhere(cluster, "SET", "c", "1")
    source = cluster.primary_of("c")
    assert cluster.move_slot("c").port != source.port
    assert anywhere(cluster, "GET", "c") == b"1"
