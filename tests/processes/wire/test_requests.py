"""The request parser, compared with redis-server."""

import itertools
import random
from collections.abc import Iterator

import pytest

from tests.support.processes import ServerProcess, require_redis_server, start_redis_server
from tests.support.request_streams import (
    ARRAYS,
    BROKEN,
    INLINES,
    answer_of_server,
    expected_answer,
    parse,
    random_sizes,
    random_stream,
)

pytestmark = pytest.mark.long

CASES = [*ARRAYS, *INLINES, *BROKEN]
UNAUTHENTICATED = [
    b"*10\r\n" + b"$1\r\na\r\n" * 10,
    b"*11\r\n" + b"$1\r\na\r\n" * 11,
    b"*2\r\n$4\r\nECHO\r\n$16384\r\n" + b"a" * 16384 + b"\r\n",
    b"*2\r\n$4\r\nECHO\r\n$16385\r\n",
    b"*2147483648\r\n",
    b"*2\r\n$4\r\nECHO\r\n$536870913\r\n",
    b"*2\r\n$4\r\nECHO\r\n$-1\r\n",
]


@pytest.fixture(scope="module")
def locked_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A server with a password."""
    require_redis_server()
    with start_redis_server(tmp_path_factory.mktemp("locked"), "--requirepass", "secret") as server:
        yield server


@pytest.fixture(scope="module")
def small_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A server whose bulk strings have at most 1 MB, the smallest possible limit."""
    require_redis_server()
    with start_redis_server(tmp_path_factory.mktemp("small"), "--proto-max-bulk-len", "1mb") as server:
        yield server


@pytest.mark.parametrize("stream", CASES)
def test_answers_are_the_servers(stream: bytes, redis_server: ServerProcess) -> None:
    assert expected_answer(parse(stream)) == answer_of_server(redis_server.address, stream)


def test_answers_to_random_streams_are_the_servers(redis_server: ServerProcess) -> None:
    for seed in range(1500):
        rng = random.Random(seed)
        stream = random_stream(rng)
        requests = parse(stream)
        assert parse(stream, random_sizes(rng)) == requests, f"seed {seed}: {stream!r}"
        assert expected_answer(requests) == answer_of_server(redis_server.address, stream), f"seed {seed}: {stream!r}"


@pytest.mark.parametrize("stream", UNAUTHENTICATED)
def test_limits_before_authentication_are_the_servers(stream: bytes, locked_server: ServerProcess) -> None:
    results = parse(stream, authenticated=False)
    assert parse(stream, itertools.repeat(1), authenticated=False) == results
    answer = answer_of_server(locked_server.address, stream)
    if isinstance(results[-1], str):
        assert answer == expected_answer(results)
    else:
        assert answer.startswith((b"-NOAUTH ", b"-ERR unknown command"))


@pytest.mark.parametrize("bulk", [b"$1048576\r\n" + b"x" * 1048576 + b"\r\n", b"$1048577\r\n"])
def test_proto_max_bulk_len_is_the_servers(bulk: bytes, small_server: ServerProcess) -> None:
    stream = b"*2\r\n$4\r\nECHO\r\n" + bulk
    assert expected_answer(parse(stream, bulk_max=1024 * 1024)) == answer_of_server(small_server.address, stream)
