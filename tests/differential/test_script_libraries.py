"""cjson, cmsgpack, struct and bit with random values, compared with redis-server."""

import random
from collections.abc import Iterator
from typing import Final

import pytest

from tests.differential.harness.peers import EnginePeer, SocketPeer, connected_peers
from tests.support.lua_inputs import CALLS, DESCRIBE
from tests.support.processes import start_redis_server

pytestmark = pytest.mark.long

CASES: Final = 250


@pytest.fixture(scope="module")
def sides(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[EnginePeer, SocketPeer]]:
    with start_redis_server(tmp_path_factory.mktemp("libraries")) as server, connected_peers(server) as peers:
        yield peers


def assert_same(sides: tuple[EnginePeer, SocketPeer], body: str, cases: list[bytes]) -> None:
    script = DESCRIBE.replace("BODY", body)
    ours, real = (side.call("EVAL", script, 0, *cases) for side in sides)
    assert len(real.items()) == len(cases), real
    for case, one, other in zip(cases, ours.items(), real.items(), strict=True):
        assert one == other, (body, case)


@pytest.mark.parametrize("body", CALLS)
def test_results_and_errors_are_the_same(sides: tuple[EnginePeer, SocketPeer], body: str) -> None:
    rng = random.Random(body)
    assert_same(sides, body, [CALLS[body](rng) for _ in range(CASES)])
