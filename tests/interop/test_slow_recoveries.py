"""A restarted primary copies its replica's data for longer than the sentinels of Trivet, Redis or Valkey would wait."""

import contextlib

import pytest
import redis

from tests.support.processes import HOST, require_redis_server, start_trivet_node, wait_until
from tests.support.servers import caught_up, info, replicate
from tests.support.watching import FAILOVER_DEADLINE_S, knows_all, start_watching

pytestmark = pytest.mark.release

GROUP = "m"
KEYS = 1000
# The copy takes eight seconds. The backlog is too small to spare it.
OPTIONS = ("--save", "3600 1", "--repl-backlog-size", "16384", "--repl-diskless-sync-delay", "0")
SLOW_LOAD = ("--key-load-delay", "8000")
WRITES = 50


@pytest.mark.parametrize("kind", ["trivet", "redis", "valkey"])
def test_there_is_one_primary_and_no_write_is_lost(tmp_path, kind):
    if kind == "redis":
        require_redis_server()
    with contextlib.ExitStack() as stack:
        first = stack.enter_context(start_trivet_node(tmp_path, *OPTIONS, *SLOW_LOAD))
        second = stack.enter_context(start_trivet_node(tmp_path, *OPTIONS))
        replicate(second, first.port)
        # A stall of a busy machine must cause no failover, which may lose writes.
        patience = f"sentinel down-after-milliseconds {GROUP} 3000"
        sentinels = [
            stack.enter_context(start_watching(kind, tmp_path / "sentinels", GROUP, first.port, patience))
            for _ in range(3)
        ]
        wait_until(lambda: all(knows_all(each, GROUP, 1, 2) for each in sentinels), 20, "the sentinels know all")
        assert first.call("SAVE") == b"OK"
        assert first.call("MSET", *(word for key in range(KEYS) for word in (key, "x" * 100))) == b"OK"
        wait_until(lambda: caught_up(first, second), 20, "the replica has the keys")
        first.kill()
        first.start()

        entry = redis.Sentinel([each.address for each in sentinels])
        client = stack.enter_context(entry.master_for(GROUP, socket_timeout=FAILOVER_DEADLINE_S))
        acknowledged = []

        def write():
            with contextlib.suppress(redis.ConnectionError, redis.ReadOnlyError):
                acknowledged.append(client.incr("counter"))
            return len(acknowledged) >= WRITES

        def has_settled():
            states = sorted(info(node).get("master_link_status", "primary") for node in (first, second))
            return write() and states == ["primary", "up"]

        wait_until(has_settled, 2 * FAILOVER_DEADLINE_S, "one node follows the other")
        (primary,) = [node for node in (first, second) if info(node)["role"] == "master"]
        assert entry.discover_master(GROUP) == (HOST, primary.port)
        assert acknowledged == list(range(1, len(acknowledged) + 1))
        assert (int(primary.call("GET", "counter")), primary.call("DBSIZE")) == (acknowledged[-1], KEYS + 1)
        if kind != "trivet":
            assert primary is first
