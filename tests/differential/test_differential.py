"""The same random commands for our engine and for redis-server 7.0 must give the same results.

A failure prints its seed and a short sequence. `pytest tests/differential -k "redis_does[N]"` runs seed N again, and
`python -m tests.differential sets hashes` runs other seeds with mixtures of some families.
"""

import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import pytest

from tests.differential.families import mixture
from tests.differential.harness import comparison, propagated
from tests.differential.harness.comparison import OBSERVER
from tests.differential.harness.generator import Arguments
from tests.differential.harness.peers import EnginePeer, Peer, RealReplica, SocketPeer
from tests.differential.harness.replies import Reply
from tests.differential.harness.sequences import check, generated
from tests.support.amount import COMPARED_COMMANDS, scaled
from tests.support.processes import start_trivet_node

pytestmark = pytest.mark.long

# So many sequences have more than 100,000 commands.
FULL_SEQUENCES: Final = 280
SEQUENCES: Final = scaled(36)
LEAST_COMMANDS: Final = 100_000
STEPS: Final = 400
PROPAGATED_SEQUENCES: Final = scaled(7)
COUNTED_SEQUENCES: Final = scaled(3)
NODE_SEQUENCES: Final = scaled(3)

RecordProperty = Callable[[str, object], None]


@pytest.fixture(scope="module")
def engine() -> EnginePeer:
    return EnginePeer()


@pytest.fixture(scope="module")
def compared() -> Iterator[list[int]]:
    """The numbers of compared commands. One process runs all tests of a file, so the list is complete."""
    numbers: list[int] = []
    yield numbers
    assert len(numbers) < FULL_SEQUENCES or sum(numbers) >= LEAST_COMMANDS


def compare(ours: Peer, real: Peer, seed: int, expired: bool = True) -> int:
    """Run a sequence on both peers. Fail with a short sequence that differs, or return the number of commands."""
    report, length = check(ours, real, seed, STEPS, mixture(seed), expired=expired)
    if report:
        pytest.fail(report, pytrace=False)
    return length


@pytest.mark.parametrize("seed", range(SEQUENCES))
def test_engine_answers_as_redis_does(
    engine: EnginePeer, real: SocketPeer, compared: list[int], seed: int, record_property: RecordProperty
) -> None:
    compared.append(compare(engine, real, seed))
    record_property(COMPARED_COMMANDS, compared[-1])


def test_engine_propagates_as_redis_does(real: SocketPeer) -> None:
    """Both replication streams have the same effects, in the same order and the same transactions."""
    ours = EnginePeer()
    ours.record_stream()
    replica = RealReplica(real.process)
    try:
        for seed in range(PROPAGATED_SEQUENCES):
            compare(ours, real, 1000 + seed)
            mark = (b"SET", b"mark", b"%d" % seed)
            for peer in (ours, real):
                peer.run(OBSERVER, [(b"SELECT", b"0"), mark])
            stream = ours.take_stream()
            assert stream.pop().words() == list(mark)
            assert stream
            difference = propagated.difference(stream, replica.read_until(mark))
            assert not difference, f"seed {1000 + seed}: {difference}"
    finally:
        replica.close()


def test_engine_counts_as_redis_does(real: SocketPeer) -> None:
    """INFO shows the same numbers of hits, misses, expired keys and errors."""
    ours = EnginePeer()
    totals: dict[bytes, int] = {}
    for seed in range(COUNTED_SEQUENCES):
        sequence = generated(2000 + seed, STEPS, mixture(seed))
        peers: tuple[Peer, Peer] = (ours, real)
        for peer in peers:
            peer.connect(1)
        before = [propagated.counters(peer, 0) for peer in peers]
        comparison.run(ours, real, sequence)
        counts = [
            {name: value - start[name] for name, value in propagated.counters(peer, OBSERVER).items()}
            for peer, start in zip(peers, before, strict=True)
        ]
        assert counts[0] == counts[1], f"seed {2000 + seed}"
        for name, value in counts[0].items():
            totals[name] = totals.get(name, 0) + value
    assert min(totals.values()) > 0


def test_keys_that_expire_between_commands(real: SocketPeer) -> None:
    """Keys that live for some milliseconds, before and after they expire. Some of them are watched."""
    ours = EnginePeer()
    # On a busy machine the keys may expire before the first commands have run. Then they get more time.
    for lifetime_ms in (20, 100, 500, 2500):
        before = _requests_with_lifetime(lifetime_ms)
        results = [_run_before_and_after_expiry(peer, before, lifetime_ms) for peer in (ours, real)]
        if all(_is_alive(replies, before) for replies in results):
            break
    for request, one, other in zip(before + _AFTER_EXPIRY, *results, strict=True):
        assert comparison.replies_match(request, one, other), (request, one, other)
    assert results[0][len(before)].value is None, "a watched key has expired"


_AFTER_EXPIRY: Final[list[Arguments]] = [
    *[(b"EXEC",), (b"DBSIZE",), (b"GET", b"short0"), (b"TTL", b"short1"), (b"EXISTS", b"short2", b"long2")],
    *[(b"SETNX", b"short3", b"new"), (b"SET", b"short4", b"new", b"KEEPTTL"), (b"INCR", b"short5")],
    *[(b"APPEND", b"short6", b"tail"), (b"RENAME", b"short7", b"x"), (b"RENAME", b"long7", b"short8")],
    *[(b"PERSIST", b"short9"), (b"EXPIRE", b"short9", b"100"), (b"COPY", b"short10", b"x"), (b"KEYS", b"*")],
    *[(b"DBSIZE",), (b"PTTL", b"short4"), (b"MGET", b"short11", b"long11"), (b"TTL", b"short5"), (b"DBSIZE",)],
]


def _requests_with_lifetime(lifetime_ms: int) -> list[Arguments]:
    requests: list[Arguments] = [(b"FLUSHALL",)]
    for number in range(12):
        requests.append((b"SET", b"short%d" % number, b"v", b"PX", b"%d" % (lifetime_ms + number)))
        requests.append((b"SET", b"long%d" % number, b"v"))
    watch = (b"WATCH", b"short0", b"long0")
    return [*requests, watch, (b"EXISTS", b"short0", b"long0"), (b"DBSIZE",), (b"MULTI",), (b"PING",)]


def _run_before_and_after_expiry(peer: Peer, before: list[Arguments], lifetime_ms: int) -> list[Reply]:
    peer.connect(1)
    replies = peer.run(0, before)
    # The last key lives 11 ms longer than the first one.
    time.sleep((lifetime_ms + 15) / 1000)
    return replies + peer.run(0, _AFTER_EXPIRY)


def _is_alive(replies: list[Reply], before: list[Arguments]) -> bool:
    """Return whether the first key had not expired when it was watched."""
    return replies[before.index((b"EXISTS", b"short0", b"long0"))].integer() == 2


def test_node_answers_as_redis_does(tmp_path: Path, real: SocketPeer) -> None:
    """This includes the sockets of a whole node. It deletes expired keys by itself, so there are none."""
    with start_trivet_node(tmp_path, "--enable-debug-command", "yes") as process:
        node = SocketPeer(process)
        for seed in range(NODE_SEQUENCES):
            compare(node, real, 3000 + seed, expired=False)
        node.close()
