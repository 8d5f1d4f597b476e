"""State of the FAILOVER command, by which a primary changes roles with one of its replicas.

    NONE               no failover
    WAITS_FOR_SYNC     writes are paused until the target has acknowledged the whole stream
    IN_PROGRESS        this node is a replica already, and asks the target to become the primary

(Redis: FAILOVER, replication.c.)
"""

from typing import Final, final

from trivet_node.replication.replicas import ONLINE, Replica

NONE: Final = 0
WAITS_FOR_SYNC: Final = 1
IN_PROGRESS: Final = 2

_STATE_NAMES: Final = ["no-failover", "waiting-for-sync", "failover-in-progress"]
_NEVER_MS: Final = 0


@final
class Failover:
    """The current failover, if any. `host` is None if the first synced replica is the target."""

    def __init__(self) -> None:
        self.state: int = NONE
        self.host: str | None = None
        self.port: int = 0
        # Monotonic milliseconds when the wait for the target ends. Then the failover is aborted, or forced.
        self.until_ms: int = _NEVER_MS
        self.is_forced: bool = False
        # Monotonic milliseconds when this node became the target's replica.
        self.stepped_down_ms: int = 0
        # With synchronous replication: the name of the target as a member.
        self.member: str = ""
        # The target cannot be a member. It has caught up, and takes over when the mode has ended.
        self.is_due: bool = False

    def state_name(self) -> str:
        return _STATE_NAMES[self.state]

    def name(self) -> str:
        """Return the target for the log."""
        return "any replica" if self.host is None else f"{self.host}:{self.port}"

    def is_late(self, now_ms: int) -> bool:
        return self.until_ms != _NEVER_MS and self.until_ms <= now_ms

    def is_target(self, replica: Replica) -> bool:
        """Return whether a replica can become the primary in this failover."""
        return self.host is None or is_at(replica, self.host, self.port)


def is_at(replica: Replica, host: str, port: int) -> bool:
    """Return whether a replica has this address. (Redis: findReplica.)"""
    return replica.host().lower() == host.lower() and replica.listening_port == port


def is_synced(replica: Replica, offset: int) -> bool:
    """Return whether a replica has acknowledged the stream up to `offset`, its end."""
    return replica.state == ONLINE and replica.acknowledged == offset
