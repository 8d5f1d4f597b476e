"""Commands that Redis 7.0 lacks give the results of Redis 8 or Valkey, and replicas of Redis 7.0 follow them."""

import contextlib
import functools
import random
import time
from collections.abc import Callable, Iterator
from typing import Final

import pytest

from tests.differential.harness.newer import compare_data, compare_with_newer, generated_requests
from tests.differential.harness.peers import EnginePeer, SocketPeer
from tests.differential.newer_families import NEWER_FAMILIES, NewerFamily
from tests.support.amount import scaled
from tests.support.processes import start_server
from tests.support.servers import trivet_and_redis
from tests.support.tools import newer_server

pytestmark = pytest.mark.long

SEQUENCES: Final = scaled(3)
REPLICATED_SEQUENCES: Final = scaled(1)
_OPTIONS: Final = ("--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0")

NewerPeers = Callable[[str], SocketPeer]


@pytest.fixture(scope="module")
def newer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NewerPeers]:
    """A function that returns "redis-8" or "valkey", and starts it at the first call."""
    with contextlib.ExitStack() as stack:

        @functools.cache
        def start(name: str) -> SocketPeer:
            server = start_server([str(newer_server(name))], tmp_path_factory.mktemp(name), *_OPTIONS)
            return stack.enter_context(contextlib.closing(SocketPeer(stack.enter_context(server))))

        yield start


@pytest.fixture(scope="module")
def replicated(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[SocketPeer, SocketPeer]]:
    """A node of ours, and its replica of Redis 7.0."""
    with (
        trivet_and_redis(tmp_path_factory.mktemp("replicated"), *_OPTIONS) as (node, redis),
        contextlib.closing(SocketPeer(node)) as primary,
        contextlib.closing(SocketPeer(redis)) as replica,
    ):
        redis.call("REPLICAOF", *map(str, node.address))
        yield primary, replica


@pytest.mark.parametrize(
    ("family", "server"),
    [pytest.param(family, name, id=f"{family.name}-{name}") for family in NEWER_FAMILIES for name in family.servers],
)
def test_engine_answers_as_the_newer_server_does(newer: NewerPeers, family: NewerFamily, server: str) -> None:
    engine = EnginePeer()
    for seed in range(SEQUENCES):
        compare_with_newer(engine, newer(server), family, seed)


@pytest.mark.parametrize(
    "family", [pytest.param(family, id=family.name) for family in NEWER_FAMILIES if family.propagates_as_7_0]
)
def test_a_replica_of_redis_7_0_follows(replicated: tuple[SocketPeer, SocketPeer], family: NewerFamily) -> None:
    primary, replica = replicated
    primary.connect(1)
    replica.process.call("CONFIG", "RESETSTAT")
    for seed in range(REPLICATED_SEQUENCES):
        # The first wait includes the full synchronization, so that all requests arrive as commands.
        for requests in ([(b"FLUSHALL",)], generated_requests(family, seed)):
            assert primary.run(0, [*requests, (b"WAIT", b"1", b"0")])[-1].integer() == 1
        compare_data(primary, replica, seed, tolerance_ms=0)
    assert replica.call("INFO", "errorstats").value == b"# Errorstats\r\n"


def _replies(peer: EnginePeer | SocketPeer, lines: list[str]) -> list[object]:
    peer.connect(1)
    return [(line, peer.call(*line.split())) for line in lines]


def test_no_touch_keeps_the_frequencies_of_keys(newer: NewerPeers) -> None:
    """With these settings, OBJECT FREQ counts every access."""
    lines = ["FLUSHALL", "CONFIG SET maxmemory-policy allkeys-lfu lfu-log-factor 0 lfu-decay-time 0", "SET key v"]
    choices = [
        *("CLIENT NO-TOUCH ON", "CLIENT NO-TOUCH on", "CLIENT NO-TOUCH OFF", "CLIENT NO-TOUCH x", "RESET"),
        *("GET key", "TOUCH key", "DIGEST key", "SET key v", "MULTI|GET key|TOUCH key|GET key|EXEC"),
        *("MULTI|CLIENT NO-TOUCH OFF|GET key|EXEC", "MULTI|GET key|CLIENT NO-TOUCH ON|GET key|EXEC"),
        *("EVAL redis.call('GET','key') 1 key", "EVAL redis.call('TOUCH','key') 1 key"),
    ]
    for choice in random.Random(0).choices(choices, k=200):
        lines += [*choice.split("|"), "OBJECT FREQ key"]
    lines.append("CONFIG SET maxmemory-policy noeviction")
    assert _replies(EnginePeer(), lines) == _replies(newer("redis-8"), lines)


def test_kill_by_age(newer: NewerPeers) -> None:
    peers = (EnginePeer(), newer("redis-8"))
    for peer in peers:
        peer.connect(2)
    time.sleep(1.1)
    for age in ("0", "-1", "x", "1.5", str(2**63 - 1), "3600", "1"):
        others = [peer.run(1, [(b"CLIENT", b"ID")])[0].integer() for peer in peers]
        ours, real = [
            peer.call("CLIENT", "KILL", "ID", n, "MAXAGE", age) for peer, n in zip(peers, others, strict=True)
        ]
        assert ours == real, age
    assert ours.integer() == 1


@pytest.mark.parametrize(
    ("server", "names"),
    [("redis-8", "delex digest msetex increx zrank zrevrank client|no-touch"), ("valkey", "delifeq")],
)
def test_flags_and_keys(newer: NewerPeers, server: str, names: str) -> None:
    lines = [f"COMMAND INFO {name}" for name in names.split()]
    assert _replies(EnginePeer(), lines) == _replies(newer(server), lines)
