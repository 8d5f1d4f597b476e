"""Pauses of clients: CLIENT PAUSE, FAILOVER, shutdown, restart and the cluster stop writes, or more, for some time.

Each purpose has its own pause. A second pause for the same purpose can extend it and make it stricter, never shorten
it. The strictest pause applies. server/connections/pause.py blocks the clients.
(Redis: CLIENT PAUSE, networking.c pauseClients, updateClientPauseTypeAndEndTime.)
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.changes import Changes

# The kinds of pauses. A stricter one has a larger number.
NOTHING: Final = 0
WRITES: Final = 1
# All commands that read or write keys.
DATA: Final = 2
EVERYTHING: Final = 3

# The purposes.
BY_COMMAND: Final = 0
BY_FAILOVER: Final = 1
BY_SHUTDOWN: Final = 2
# A primary of a cluster has been absent. Another node may own its slots now.
BY_CLUSTER: Final = 3
# A restarted primary may have loaded older data than its replicas have.
BY_RECOVERY: Final = 4

# The pause lasts until it is ended.
NO_END_MS: Final = 2**63 - 1


@final
class Pauses:
    """All pauses, by purpose. Times are monotonic milliseconds. A pause includes the millisecond of its end."""

    def __init__(self, changes: Changes) -> None:
        # The pause that applies now: its kind and its end.
        self.kind: i64 = NOTHING
        self.until_ms: int = 0
        # The slots that are moving to another node at this moment: 1 for each, or empty.
        self.held_slots: bytes = b""
        self._pauses: dict[int, tuple[int, int]] = {}
        self._changes: Changes = changes

    def begin(self, purpose: int, kind: int, until_ms: int, now_ms: int) -> None:
        """Start the pause for a purpose, or extend it."""
        present_kind, present_until_ms = self._pauses.get(purpose, (NOTHING, 0))
        self._pauses[purpose] = (max(present_kind, kind), max(present_until_ms, until_ms))
        self.update(now_ms)

    def end(self, purpose: int, now_ms: int) -> None:
        """End the pause for a purpose. Do nothing if there is none."""
        self._pauses.pop(purpose, None)
        self.update(now_ms)

    def includes(self, purpose: int) -> bool:
        """Return whether there is a pause for a purpose."""
        return purpose in self._pauses

    def update(self, now_ms: int) -> None:
        """Remove the pauses that have ended, and set `kind` and `until_ms` anew."""
        self._pauses = {purpose: pause for purpose, pause in self._pauses.items() if pause[1] >= now_ms}
        kind, until_ms = max(self._pauses.values(), default=(NOTHING, 0))
        self.until_ms = until_ms
        if kind != self.kind:
            self.kind = kind
            self._changes.report()

    def shorten(self, skipped_ms: int) -> None:
        """Let the pauses end this much earlier. The next update() removes those that are over."""
        for purpose, (kind, until_ms) in list(self._pauses.items()):
            if until_ms != NO_END_MS:
                self._pauses[purpose] = (kind, until_ms - skipped_ms)
        self.until_ms = max(self._pauses.values(), default=(NOTHING, 0))[1]

    def hold_slots(self, slots: bytes) -> None:
        self.held_slots = slots
        self._changes.report()
