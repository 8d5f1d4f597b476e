"""The writes that a primary has in memory, but that its disk, or that of a member, has refused.

With `appendfsync always` or synchronous replication, no client may see a write that a crash could take back. The node
cannot undo such writes. So it closes the clients that have seen them, refuses further writes, and refuses reads of
their keys, and those that find keys by themselves, such as SCAN. It serves all other reads.
"""

from typing import Final, final

from trivet_wire.units import MS_PER_S

# These commands change keys that they do not name.
_WITHOUT_KEYS: Final = frozenset([b"flushall", b"flushdb", b"swapdb"])
_LINE_MAX_BYTES: Final = 256


@final
class UnsavedWrites:
    """Offsets are those of the replication stream, or -1. Times are monotonic."""

    def __init__(self) -> None:
        # Why the disk refuses writes; empty if there are no unsaved ones.
        self.reason: str = ""
        # False while a command runs, because its further writes are not known yet.
        self.is_complete: bool = False
        # With synchronous replication: the last offset that this node has stored, and the last one before the writes.
        self.stored_offset: int = -1
        self.safe_offset: int = -1
        # Whether a member has said that it cannot write, and when this node may next try whether it can.
        self.has_member_failed: bool = False
        self._next_trial_ms: int = 0
        # The lines of the encoded writes. Values are among them, which only hides more keys. None: all keys.
        self._lines: set[bytes] | None = None

    def begin(self, reason: str, writes: bytes | None, safe_offset: int, is_complete: bool) -> None:
        """`writes` are the encoded commands after `safe_offset`; None if they are unknown."""
        self.reason = reason
        self.is_complete = is_complete
        self.safe_offset = safe_offset
        self._lines = None
        if writes is not None:
            lines = {line[:_LINE_MAX_BYTES] for line in writes.split(b"\r\n")}
            if not any(line.lower() in _WITHOUT_KEYS for line in lines):
                self._lines = lines

    def end(self) -> None:
        self.begin("", None, -1, False)

    def forget_offsets(self) -> None:
        self.stored_offset = self.safe_offset = -1

    def exist(self) -> bool:
        """A disk can also fail a trial, with no write waiting."""
        return bool(self.reason) and (self._lines is None or any(self._lines))

    def may_have_changed(self, key: bytes) -> bool:
        return self._lines is None or key.split(b"\r\n", 1)[0][:_LINE_MAX_BYTES] in self._lines

    def take_trial(self, now_ms: int) -> bool:
        """Return whether a trial write is due."""
        is_due = now_ms >= self._next_trial_ms
        if is_due:
            self._next_trial_ms = now_ms + MS_PER_S // 4
        return is_due
