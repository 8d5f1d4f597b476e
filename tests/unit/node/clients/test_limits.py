"""Limits of clients: connections that are refused, and buffers that close a connection."""

import pytest

from tests.support.cluster_node import TestClusterNode
from tests.support.node import START_MS, TestNode
from trivet_node.clients.client import PRIMARY, REPLICA, SUBSCRIBED
from trivet_node.clients.limits import client_class, connection_refusal, exceeds_output_limit, exceeds_query_limit
from trivet_node.cluster.state import Link
from trivet_node.config.composite_kinds import OutputLimit, OutputLimits
from trivet_node.config.settings import Config
from trivet_node.server.connections import limits


@pytest.mark.parametrize(
    ("host", "protected", "password", "refused"),
    [
        ("127.0.0.1", True, "", False),
        ("127.5.5.5", True, "", False),
        ("::1", True, "", False),
        ("", True, "", False),
        ("10.0.0.1", True, "", True),
        ("fe80::1", True, "", True),
        ("10.0.0.1", False, "", False),
        ("10.0.0.1", True, "x", False),
    ],
)
def test_protected_mode(host: str, protected: bool, password: str, refused: bool) -> None:
    node = TestNode(Config(protected_mode=protected, requirepass=password))
    refusal = limits.connection_refusal(node.server, host)
    assert refusal.startswith(b"DENIED Redis is running in protected mode") == refused
    assert bool(refusal) == refused


def test_maxclients() -> None:
    config = Config(maxclients=2)
    assert connection_refusal(config, 1, "", False) == b""
    assert connection_refusal(config, 2, "", False) == b"ERR max number of clients reached"
    node = TestNode(config)
    node.connect()
    node.connect()
    assert limits.connection_refusal(node.server, "127.0.0.1")
    assert node.server.stats.connections_rejected == 1


def test_links_of_the_cluster_bus_count_for_maxclients() -> None:
    node = TestClusterNode(Config(maxclients=2))
    node.connect()
    assert limits.connection_refusal(node.server, "127.0.0.1") == b""
    node.state.links[1] = Link(1, node.other, START_MS)
    assert (
        limits.connection_refusal(node.server, "127.0.0.1")
        == b"ERR max number of clients + cluster connections reached"
    )


def test_classes() -> None:
    client = TestNode().connect().client
    assert client_class(client) == "normal"
    for flag, name in ((SUBSCRIBED, "pubsub"), (REPLICA, "slave"), (PRIMARY, "master")):
        client.flags |= flag
        assert client_class(client) == name


def test_hard_and_soft_limits() -> None:
    client = TestNode().connect().client
    client.flags |= SUBSCRIBED
    config = Config(client_output_buffer_limit=OutputLimits(pubsub=OutputLimit(1000, 100, 5)))

    def exceeds(waiting_bytes: int, after_ms: int) -> bool:
        return exceeds_output_limit(config, client, waiting_bytes, START_MS + after_ms)

    assert not exceeds(99, 0)
    assert exceeds(1000, 0)
    assert not exceeds(100, 1_000)
    assert not exceeds(500, 6_000)
    assert exceeds(100, 6_001)
    # Each time below the soft limit resets its clock.
    assert not exceeds(50, 7_000)
    assert not exceeds(100, 8_000)
    assert not exceeds(100, 13_000)
    assert exceeds(100, 13_001)


def test_normal_clients_have_no_limit_by_default_and_replicas_none_below_the_backlog() -> None:
    client = TestNode().connect().client
    assert not exceeds_output_limit(Config(), client, 10**12, START_MS)
    client.flags |= REPLICA
    limits = OutputLimits(replica=OutputLimit(1000, 0, 0))
    assert exceeds_output_limit(Config(client_output_buffer_limit=limits, repl_backlog_size=10), client, 1000, START_MS)
    config = Config(client_output_buffer_limit=limits, repl_backlog_size=5000)
    assert not exceeds_output_limit(config, client, 4999, START_MS)
    assert exceeds_output_limit(config, client, 5000, START_MS)


def test_the_query_limit_counts_incomplete_arguments() -> None:
    node = TestNode(Config(client_query_buffer_limit=2**20))
    connection = node.connect()
    start = b"*2\r\n$3\r\nGET\r\n$3000000\r\n"
    connection.send(start + b"x" * 2**20)
    assert not exceeds_query_limit(node.server.config, connection.client)
    connection.send(b"x")
    assert exceeds_query_limit(node.server.config, connection.client)
    connection.client.flags |= PRIMARY
    assert not exceeds_query_limit(node.server.config, connection.client)
