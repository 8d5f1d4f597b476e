"""A primary and a replica with synchronous replication, whose sentinels a test adds."""

import contextlib
from collections.abc import Callable
from pathlib import Path
from typing import Final

from tests.support.cluster_processes import PATIENT_TIMEOUT_MS
from tests.support.processes import HOST, ServerProcess, start_sentinel, start_trivet_node, wait_until
from tests.support.servers import info
from trivet_wire.reply_parsing import as_dict

TIMEOUT_S: Final = 60
_OPTIONS: Final = ("--appendonly", "yes", "--repl-diskless-sync-delay", "0")


def record_at(sentinel: ServerProcess) -> dict[str, list[str]]:
    """Return the words of each field of SENTINEL RECORD."""
    fields = as_dict(sentinel.call("SENTINEL", "RECORD", "m") or [])
    return {name.decode(): value.decode().split() for name, value in fields.items()}


def wait_for_count(sentinel: ServerProcess, field: str, count: int) -> None:
    wait_until(lambda: len(record_at(sentinel).get(field, ())) == count, TIMEOUT_S, f"the record has {count} {field}")


class VotedShard(contextlib.ExitStack):
    """The group is named `m`. All servers end with the `with` block."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.directory = directory
        self.sentinels: list[ServerProcess] = []
        self.primary = self.enter_context(start_trivet_node(directory, *_OPTIONS))
        self.replica = self.enter_context(start_trivet_node(directory, *_OPTIONS))
        self.replica.call("REPLICAOF", HOST, self.primary.port)
        self.lines = [
            f"sentinel monitor m {HOST} {self.primary.port} 2",
            f"sentinel down-after-milliseconds m {PATIENT_TIMEOUT_MS}",
        ]

    def add_sentinel(self, start: Callable[..., ServerProcess] = start_sentinel, *lines: str) -> ServerProcess:
        self.sentinels.append(self.enter_context(start(self.directory, *self.lines, *lines)))
        return self.sentinels[-1]

    def begin(self, voters: int = 3, old_voters: int = 0) -> None:
        """Add so many sentinels, switch the mode on, and wait until both nodes are members.

        `old_voters` of the sentinels that were added before become voters too.
        """
        added = [self.add_sentinel() for _ in range(voters)]

        def knows_all(sentinel: ServerProcess) -> bool:
            peers = sentinel.call("SENTINEL", "SENTINELS", "m")
            return len(peers) == len(self.sentinels) - 1 and bool(sentinel.call("SENTINEL", "REPLICAS", "m"))

        wait_until(lambda: all(map(knows_all, self.sentinels)), TIMEOUT_S, "the sentinels know all servers")
        self._switch_on(self.replica)
        self._switch_on(self.primary)
        for sentinel in added:
            wait_for_count(sentinel, "members", 2)
            wait_for_count(sentinel, "usable-voters", voters + old_voters)
        wait_until(lambda: info(self.replica)["sync_is_member"] == "1", TIMEOUT_S, "the replica knows that, too")

    def kill_primary(self) -> None:
        """Kill the primary directly after a write."""
        assert self.primary.call("SET", "key", "last") == b"OK"
        wait_until(lambda: info(self.primary)["sync_members"] == "2", TIMEOUT_S, "the replica is a member")
        self.primary.kill()

    def wait_for_failover(self, *sentinels: ServerProcess) -> None:
        """Wait until the replica serves the last write, and `sentinels` name it."""
        wait_until(lambda: self.replica.call("SET", "other", "1") == b"OK", TIMEOUT_S, "the replica is promoted")
        assert self.replica.call("GET", "key") == b"last"

        def named_ports() -> set[int]:
            return {int(one.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m")[1]) for one in sentinels}

        wait_until(lambda: named_ports() == {self.replica.port}, TIMEOUT_S, "the sentinels name the replica")

    def _switch_on(self, node: ServerProcess) -> None:
        wait_until(lambda: node.call("CONFIG", "SET", "replication-mode", "sync") == b"OK", TIMEOUT_S, "the mode is on")
