"""The replies of CLUSTER subcommands that describe a cluster of one node, compared with redis-server field by field."""

import socket
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.processes import ServerProcess, read_replies, wait_until
from tests.support.servers import trivet_and_redis
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

_REQUESTS = ("MYID", "INFO", "NODES", "SLOTS", "SHARDS", "LINKS", "COUNT-FAILURE-REPORTS {id}", "REPLICAS {id}")


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[ServerProcess, ServerProcess]]:
    """A node of ours and a redis-server. Each is a cluster of its own with the slots 1, 2 and 5."""
    options = ("--cluster-enabled", "yes", "--cluster-require-full-coverage", "no")
    with trivet_and_redis(tmp_path_factory.mktemp("pair"), *options) as servers:
        for server in servers:
            assert server.call("CLUSTER", "ADDSLOTS", 1, 2, 5) == b"OK"
            wait_until(lambda s=server: b"cluster_state:ok" in s.call("CLUSTER", "INFO"), 20, "the cluster is up")
        yield servers


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("hostname", ["", "host.example"])
@pytest.mark.parametrize("endpoint_type", ["ip", "hostname", "unknown-endpoint"])
def test_replies_have_the_fields_of_redis(
    pair: tuple[ServerProcess, ServerProcess], endpoint_type: str, hostname: str, protocol: int
) -> None:
    for server in pair:
        assert server.call("CONFIG", "SET", "cluster-preferred-endpoint-type", endpoint_type) == b"OK"
        assert server.call("CONFIG", "SET", "cluster-announce-hostname", hostname) == b"OK"
    ours, real = (_described(server, protocol) for server in pair)
    assert ours == real


def _described(server: ServerProcess, protocol: int) -> dict[str, Any]:
    """Return the replies by request, with names in place of IDs and ports."""
    my_id = server.call("CLUSTER", "MYID").decode()
    names = {my_id: "<id>", str(server.port + 10000): "<bus port>", str(server.port): "<port>"}
    with socket.create_connection(server.address, 10) as connection:
        requests = [["HELLO", protocol], *(["CLUSTER", *text.format(id=my_id).split()] for text in _REQUESTS)]
        connection.sendall(b"".join(encode_request(request) for request in requests))
        replies = read_replies(connection, len(requests))[1:]
    return {request: _renamed(reply, names) for request, reply in zip(_REQUESTS, replies, strict=True)}


def _renamed(reply: Any, names: dict[str, str]) -> Any:
    if isinstance(reply, dict):
        return {_renamed(name, names): _renamed(value, names) for name, value in reply.items()}
    if isinstance(reply, list):
        return [_renamed(item, names) for item in reply]
    if reply is None:
        return None
    text = reply.decode() if isinstance(reply, bytes) else str(reply)
    for value, name in names.items():
        text = text.replace(value, name)
    return text
