"""Streams beside Redis 8: readers that block with `+` or CLAIM, and a node of ours as its replica."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from tests.differential.harness.newer import compare_data, generated_requests
from tests.differential.harness.peers import EnginePeer, Peer, SocketPeer
from tests.differential.harness.replies import Reply
from tests.differential.newer_families import NEWER_FAMILIES
from tests.support.amount import scaled
from tests.support.processes import start_server, start_trivet_node, wait_until
from tests.support.tools import newer_server

pytestmark = pytest.mark.long

_TIMEOUT_S: Final = 30.0
_STREAMS: Final = next(family for family in NEWER_FAMILIES if family.name == "streams")
_LAST: Final = "XREAD BLOCK 0 STREAMS s +"
_CLAIM: Final = "XREADGROUP GROUP g bert BLOCK 0 CLAIM 3600000 STREAMS s >"
_PENDING: Final = "XADD s 1 f v|XADD s 2 f v|XGROUP CREATE s g 0|XREADGROUP GROUP g anna STREAMS s >"
_COMES_AND_GOES: Final = "MULTI|XADD s 3 f v|XDEL s 3|EXEC"


@pytest.fixture(scope="module")
def redis_8(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SocketPeer]:
    command = [str(newer_server("redis-8"))]
    with (
        start_server(command, tmp_path_factory.mktemp("redis"), "--repl-diskless-sync-delay", "0") as server,
        contextlib.closing(SocketPeer(server)) as peer,
    ):
        yield peer


def _run(peer: Peer, client: int, lines: str) -> list[Reply]:
    return peer.run(client, [tuple(line.encode().split()) for line in lines.split("|")])


def _late_reply(peer: Peer, before: str, blocking: str, after: str) -> Reply:
    peer.connect(3)
    _run(peer, 1, f"FLUSHALL|{before}")
    assert _run(peer, 0, blocking) == []
    _run(peer, 1, after)

    def served() -> dict[int, Reply]:
        if isinstance(peer, EnginePeer):
            peer.node.tick(20)
        return peer.unblocked(1, [0])

    return wait_until(served, _TIMEOUT_S, "the reply to the blocked reader")[0]


@pytest.mark.parametrize(
    ("before", "blocking", "after"),
    [
        ("PING", _LAST, "MULTI|XADD s 1 f v|XADD s 2 f v|EXEC"),
        ("XADD s 1 f v|XDEL s 1", _LAST, f"{_COMES_AND_GOES}|XADD s 4 f v"),
        (_PENDING, _CLAIM, f"{_COMES_AND_GOES}|XADD s 4 f v"),
        (_PENDING, _CLAIM, "MULTI|XCLAIM s g anna 0 2 IDLE 7200000|XADD s 3 f v|EXEC"),
        # Time alone serves this reader. Redis looks at the new idle time only when the stream grows.
        (_PENDING, _CLAIM, f"XCLAIM s g anna 0 2 IDLE 3599900|{_COMES_AND_GOES}"),
    ],
)
def test_a_blocked_reader_gets_the_same_entries(redis_8: SocketPeer, before: str, blocking: str, after: str) -> None:
    ours, real = [_late_reply(peer, before, blocking, after) for peer in (EnginePeer(), redis_8)]
    assert _STREAMS.rules[b"XREADGROUP"]((), ours, real), (ours, real)


def test_our_replica_follows_redis_8(redis_8: SocketPeer, tmp_path: Path) -> None:
    redis_8.connect(1)
    redis_8.call("FLUSHALL")
    redis_8.call("CONFIG", "SET", "stream-node-max-entries", 4)
    with (
        start_trivet_node(tmp_path, "--stream-node-max-entries", "4") as node,
        contextlib.closing(SocketPeer(node)) as replica,
    ):
        node.call("REPLICAOF", *map(str, redis_8.process.address))
        for seed in range(scaled(2)):
            for requests in ([(b"FLUSHALL",)], generated_requests(_STREAMS, seed)):
                assert redis_8.run(0, [*requests, (b"WAIT", b"1", b"0")])[-1].integer() == 1
            compare_data(replica, redis_8, seed)
