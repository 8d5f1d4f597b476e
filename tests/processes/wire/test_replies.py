"""Reply encoders, compared with redis-server byte for byte."""

import random
import socket
from collections.abc import Callable, Iterator

import pytest

from tests.support.processes import ServerProcess, require_redis_server, start_redis_server
from trivet_wire.connection import encode_request
from trivet_wire.replies import RESP2, RESP3, ReplyBuffer

pytestmark = pytest.mark.long


def write_numbers(reply: ReplyBuffer, open_collection: Callable[[int], None]) -> None:
    open_collection(3)
    for number in range(3):
        reply.integer(number)


def write_map(reply: ReplyBuffer) -> None:
    reply.map(3)
    for number in range(3):
        reply.integer(number)
        reply.boolean(number == 1)


# The replies of DEBUG PROTOCOL (Redis 7.0, debug.c), written with our encoders.
SHAPES: dict[str, Callable[[ReplyBuffer], None]] = {
    "string": lambda reply: reply.bulk(b"Hello World"),
    "integer": lambda reply: reply.integer(12345),
    "double": lambda reply: reply.double(3.141),
    "null": lambda reply: reply.null(),
    "array": lambda reply: write_numbers(reply, reply.array),
    "set": lambda reply: write_numbers(reply, reply.set),
    "map": write_map,
    "verbatim": lambda reply: reply.verbatim(b"This is a verbatim\nstring", b"txt"),
    "true": lambda reply: reply.boolean(True),
    "false": lambda reply: reply.boolean(False),
}


def buffer(protocol: int) -> ReplyBuffer:
    reply = ReplyBuffer()
    reply.protocol = protocol
    return reply


def encoded(protocol: int, write: Callable[[ReplyBuffer], None]) -> bytes:
    reply = buffer(protocol)
    write(reply)
    return reply.take()


@pytest.fixture(scope="module")
def debug_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A server that allows DEBUG PROTOCOL."""
    require_redis_server()
    with start_redis_server(tmp_path_factory.mktemp("debug"), "--enable-debug-command", "yes") as server:
        yield server


def bytes_answered(server: ServerProcess, protocol: int, *requests: tuple[str | bytes | float, ...]) -> bytes:
    """Return the bytes of the replies to `requests` in this protocol version."""
    with socket.create_connection(server.address, 5) as connection:
        connection.sendall(encode_request(["HELLO", protocol]) + encode_request(["PING"]))
        received = b""
        while not received.endswith(b"+PONG\r\n"):
            received += connection.recv(65536)
        connection.sendall(b"".join(encode_request(request) for request in requests))
        connection.shutdown(socket.SHUT_WR)
        answer = bytearray()
        while data := connection.recv(65536):
            answer += data
    return bytes(answer)


@pytest.mark.parametrize("protocol", [RESP2, RESP3])
@pytest.mark.parametrize("shape", sorted(SHAPES))
def test_shapes_are_the_servers(shape: str, protocol: int, debug_server: ServerProcess) -> None:
    assert encoded(protocol, SHAPES[shape]) == bytes_answered(debug_server, protocol, ("DEBUG", "PROTOCOL", shape))


@pytest.mark.parametrize("protocol", [RESP2, RESP3])
def test_doubles_are_the_servers(protocol: int, redis_server: ServerProcess) -> None:
    rng = random.Random(64)
    doubles = [0.0, 1.0, -1.5, 0.1, 1e21, 1e-7, 123456789.123, float("inf"), float("-inf"), 5e-324, 2.0**63]
    doubles += [rng.uniform(-1, 1) * 10.0 ** rng.randint(-300, 300) for _ in range(500)]
    doubles += [float(rng.randint(-(2**53), 2**53)) for _ in range(100)]
    requests: list[tuple[str | bytes | float, ...]] = [("DEL", "doubles")]
    for number, value in enumerate(doubles):
        requests.append(("ZADD", "doubles", value, str(number)))
        requests.append(("ZSCORE", "doubles", str(number)))
    requests.append(("DEL", "doubles"))
    reply = buffer(protocol)
    reply.integer(0)
    for value in doubles:
        reply.integer(1)
        reply.double(value)
    reply.integer(1)
    assert reply.take() == bytes_answered(redis_server, protocol, *requests)


@pytest.mark.parametrize("protocol", [RESP2, RESP3])
def test_nulls_of_commands_are_the_servers(protocol: int, redis_server: ServerProcess) -> None:
    request = ("GET", "no such key")
    assert encoded(protocol, ReplyBuffer.null) == bytes_answered(redis_server, protocol, request)
    request_of_many = ("LPOP", "no such key", 2)
    assert encoded(protocol, ReplyBuffer.null_array) == bytes_answered(redis_server, protocol, request_of_many)
