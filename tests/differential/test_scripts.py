"""Scripts, compared with redis-server 7.0: replies, errors and payloads."""

from collections.abc import Iterator

import pytest

from tests.differential.harness import script_cases
from tests.differential.harness.peers import EnginePeer, Peer, SocketPeer, connected_peers
from tests.differential.harness.replies import without_sentences
from tests.support.processes import ServerProcess, start_redis_server

pytestmark = pytest.mark.long

Words = tuple[bytes | str | int, ...]


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A redis-server for these tests alone, because scripts change its Lua state."""
    with start_redis_server(tmp_path_factory.mktemp("scripts")) as real:
        yield real


@pytest.fixture
def sides(server: ServerProcess) -> Iterator[tuple[EnginePeer, SocketPeer]]:
    with connected_peers(server) as peers:
        for line in (*script_cases.SETUP, "FUNCTION FLUSH"):
            for side in peers:
                side.call(*line.split())
        yield peers


def assert_same(sides: tuple[Peer, Peer], requests: list[Words]) -> None:
    ours, real = sides
    for request in requests:
        assert without_sentences(ours.call(*request)) == without_sentences(real.call(*request)), request


@pytest.mark.parametrize(
    "name", ["ERRORS", "VALUES", "SANDBOX", "JSON", "MESSAGE_PACK", "STRUCT", "BIT", "LARGE_NUMBERS"]
)
def test_scripts(sides: tuple[EnginePeer, SocketPeer], name: str) -> None:
    lines = getattr(script_cases, name).strip("\n").split("\n")
    assert_same(sides, [("EVAL", line, 0) for line in lines])


@pytest.mark.parametrize("protocol", [2, 3])
def test_values_in_both_protocols(sides: tuple[EnginePeer, SocketPeer], protocol: int) -> None:
    for side in sides:
        side.call("HELLO", protocol)
    lines = script_cases.VALUES.strip("\n").split("\n")
    assert_same(sides, [("EVAL", line, 0) for line in lines])


def test_requests(sides: tuple[EnginePeer, SocketPeer]) -> None:
    assert_same(sides, script_cases.REQUESTS)


def test_function_requests(sides: tuple[EnginePeer, SocketPeer]) -> None:
    assert_same(sides, script_cases.FUNCTION_REQUESTS)


def test_code_of_libraries(sides: tuple[EnginePeer, SocketPeer]) -> None:
    for line in script_cases.LIBRARIES.strip("\n").split("\n"):
        code = f"#!lua name=l\n{line}"
        assert_same(sides, [("FUNCTION", "LOAD", code), ("FUNCTION", "LIST"), ("FCALL", "x", 0), ("FUNCTION", "FLUSH")])


def test_payloads_of_libraries_are_exchangeable(sides: tuple[EnginePeer, SocketPeer]) -> None:
    ours, real = sides
    one = "#!lua name=one\nredis.register_function{function_name='f', callback=function() return 1 end}"
    two = "#!lua name=two\nredis.register_function('g', function() return 2 end)"
    assert_same(sides, [("FUNCTION", "LOAD", one), ("FUNCTION", "DUMP")])
    payload = real.call("FUNCTION", "DUMP").value
    assert isinstance(payload, bytes)
    clash = two.replace("'g'", "'f'")
    damaged = payload[:-1] + bytes([payload[-1] ^ 1])
    no_library = real_payload(real)
    assert_same(
        sides,
        [
            ("FUNCTION", "RESTORE", payload),
            ("FUNCTION", "RESTORE", payload, "APPEND"),
            ("FUNCTION", "RESTORE", payload, "replace"),
            ("FUNCTION", "RESTORE", damaged, "flush"),
            ("FUNCTION", "RESTORE", no_library, "flush"),
            ("FCALL", "f", 0),
            ("FUNCTION", "FLUSH"),
            ("FUNCTION", "LOAD", clash),
            ("FUNCTION", "RESTORE", payload, "replace"),
            ("FUNCTION", "RESTORE", payload, "flush"),
            ("FUNCTION", "LIST", "WITHCODE"),
            ("FUNCTION", "LOAD", two),
            ("FCALL", "g", 0),
        ],
    )
    ours.call("FUNCTION", "FLUSH")
    payload_of_both = real.call("FUNCTION", "DUMP").value
    assert isinstance(payload_of_both, bytes)
    assert ours.call("FUNCTION", "RESTORE", payload_of_both).value == b"OK"
    assert ours.call("FCALL", "g", 0) == real.call("FCALL", "g", 0)


def real_payload(real: SocketPeer) -> bytes:
    """Return the payload of a string."""
    payload = real.call("DUMP", "s").value
    assert isinstance(payload, bytes)
    return payload
