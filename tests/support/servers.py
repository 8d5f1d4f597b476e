"""Groups of real servers, of our nodes and of redis-server, alone or as primary and replicas."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from tests.support.processes import (
    HOST,
    ServerProcess,
    require_redis_server,
    start_redis_server,
    start_trivet_node,
    wait_until,
)
from trivet_wire.reply_parsing import info_fields

# How to start a server of each kind.
STARTERS: Final[dict[str, Callable[..., ServerProcess]]] = {"trivet": start_trivet_node, "redis": start_redis_server}
# For tests that need a stream to stand still: a PING of the primary moves the offsets at any time.
WITHOUT_PINGS: Final = ("--repl-ping-replica-period", "3600")
# Settings that Redis 7.0 lacks.
OWN_SETTINGS: Final = {
    *("aof-rewrite-cpulist", "bgsave-cpulist", "bio-cpulist", "server-cpulist", "locale-collate"),
    *("max-new-connections-per-cycle", "max-new-tls-connections-per-cycle", "cluster-announce-human-nodename"),
    *("set-max-listpack-entries", "set-max-listpack-value"),
    "acl-shared",
    "aclfile-auto-save",
    "advertised-version",
    *("aof-history-max-size", "aof-history-seconds"),
    "availability-zone",
    "busy-failover-timeout",
    "cluster-databases",
    "cluster-forget-failed-after",
    "cluster-isolation-timeout",
    "cluster-secret",
    "cluster-secret-previous",
    "cluster-secret-required",
    "cluster-slot-migration-log-max-len",
    "cluster-slot-stats-enabled",
    "external-endpoint",
    "external-port",
    "hide-user-data-from-log",
    "host-id",
    "huge-pages",
    "lua-memory-limit",
    "nat-gateway",
    "rdb-short-back-lengths",
    "replica-recovery-wait",
    "replica-lease-milliseconds",
    "replica-replaced-files",
    *("receipts-max-age", "receipts-max-memory", "receipts-max-sessions"),
    "replication-mode",
    *("search-default-dialect", "search-timeout"),
    *("tls-allow-plain", "tls-auto-reload-interval", "tls-check-hostname"),
}


@contextmanager
def running_servers(directory: Path, *kinds: str, options: tuple[str, ...] = ()) -> Iterator[list[ServerProcess]]:
    """Run one server of each kind (see STARTERS)."""
    if "redis" in kinds:
        require_redis_server()
    with ExitStack() as stack:
        yield [
            # By default Redis delays a snapshot by five seconds, in case more replicas connect.
            stack.enter_context(STARTERS[kind](directory, "--repl-diskless-sync-delay", "0", *options))
            for kind in kinds
        ]


@contextmanager
def trivet_and_redis(directory: Path, *options: str) -> Iterator[tuple[ServerProcess, ServerProcess]]:
    """Run a node of ours and a redis-server with the same options."""
    require_redis_server()
    with start_trivet_node(directory, *options) as ours, start_redis_server(directory, *options) as real:
        yield ours, real


@contextmanager
def paused(server: ServerProcess) -> Iterator[None]:
    server.pause()
    try:
        yield
    finally:
        server.resume()


def info(server: ServerProcess, *sections: str) -> dict[str, str]:
    """Return the fields of some sections of INFO; without sections, those of INFO replication."""
    return info_fields(b"".join(server.call("INFO", section) for section in sections or ("replication",)))


def replicate(replica: ServerProcess, primary_port: int) -> None:
    """Make `replica` a replica, and wait until its link is up."""
    assert replica.call("REPLICAOF", HOST, primary_port) == b"OK"
    wait_until(lambda: info(replica).get("master_link_status") == "up", 20, "the link is up")


def caught_up(primary: ServerProcess, *replicas: ServerProcess) -> bool:
    """Return whether the replicas have processed the primary's whole stream."""
    offset = info(primary)["master_repl_offset"]
    return all(info(replica)["slave_repl_offset"] == offset for replica in replicas)
