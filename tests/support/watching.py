"""Sentinels of any kind that watch one primary, for tests of failovers.

With their defaults, the sentinels of Redis miss the deadline of a test now and then: they repeat a failed election
after six minutes, and do nothing for 30 seconds after a stall. They also reconnect only once in each ping period, so a
working primary counts as down if that period is not below down-after.
"""

from tests.support.processes import HOST, start_redis_sentinel, start_sentinel
from tests.support.tools import newer_server
from trivet_deploy.model.info import pairs

DOWN_AFTER_MS = 1000
# Enough for five elections.
FAILOVER_DEADLINE_S = 60


def start_watching(kind, directory, group, primary_port, *lines):
    """Start a sentinel of the kind "trivet", "redis" or "valkey", with a quorum of 2. `lines` override its settings."""
    watch = (
        f"sentinel monitor {group} {HOST} {primary_port} 2",
        f"sentinel down-after-milliseconds {group} {DOWN_AFTER_MS}",
        f"sentinel failover-timeout {group} 5000",
    )
    if kind == "trivet":
        return start_sentinel(directory, *watch, *lines)
    program = str(newer_server(kind)) if kind == "valkey" else "redis-server"
    sentinel = start_redis_sentinel(directory, *watch, *lines, program=program)
    periods = ("ping-period", DOWN_AFTER_MS // 2, "info-period", 1000, "tilt-period", 1000)
    assert sentinel.call("SENTINEL", "DEBUG", *periods) == b"OK"
    return sentinel


def knows_all(sentinel, group, replicas, other_sentinels):
    """Return whether a sentinel is connected to so many replicas, each in sync, and to so many other sentinels."""
    linked = [row for row in _connected(sentinel, "REPLICAS", group) if row.get("master-link-status") == "ok"]
    return len(linked) == replicas and len(_connected(sentinel, "SENTINELS", group)) == other_sentinels


def _connected(sentinel, subcommand, group):
    rows = map(pairs, sentinel.call("SENTINEL", subcommand, group))
    return [row for row in rows if row["flags"] in ("slave", "sentinel")]
