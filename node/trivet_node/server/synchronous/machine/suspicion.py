"""When a member takes over by itself, because the voters of its shard are nodes and not sentinels.

The member suspects its primary when the link closes or a question is overdue, and then alerts the voters again and
again. Each voter pings the primary on the bus, and answers with the time for which that PING has been unanswered. The
member takes over when that time has reached the limit for most voters. The limits are those of sentinels (rule P8):

    the primary's port refuses connections      none: the voter reports a silence that is longer than any limit
    its host answers no probe of the member     the derived limit
    only its process is silent                  down-after

A wrong verdict costs a failover, but no write, because the former primary cannot reply without its members.
"""

from collections.abc import Collection
from typing import Final

from trivet_wire.record.messages import Record
from trivet_wire.record.proposer import is_majority

# The time between two alerts is a fraction of the time since the first one, within these bounds.
_ALERT_DIVISOR: Final = 8
_ALERT_MIN_MS: Final = 15
_ALERT_MAX_MS: Final = 250
_ANSWER_VALID_MS: Final = 2 * _ALERT_MAX_MS
# If this process is later than that, a probe may have got an answer that it has not seen.
_ABSENCE_MS: Final = 100


class Suspicion:
    """One time in which a member hears nothing from its primary. Times are monotonic milliseconds."""

    def __init__(self, record: Record, now_ms: int) -> None:
        self.record = record
        self.due_ms = now_ms
        self._since_ms = self._host_heard_ms = now_ms
        # By the voter's name: when it has answered, and what.
        self._silences: dict[str, tuple[int, int]] = {}

    def note_alert(self, now_ms: int) -> None:
        if now_ms - self.due_ms > _ABSENCE_MS:
            self._host_heard_ms = now_ms
        self.due_ms = now_ms + min(max((now_ms - self._since_ms) // _ALERT_DIVISOR, _ALERT_MIN_MS), _ALERT_MAX_MS)

    def note_silence(self, voter: str, silent_ms: int, now_ms: int) -> None:
        self._silences[voter] = now_ms, silent_ms

    def note_host(self, at_ms: int) -> None:
        self._host_heard_ms = max(self._host_heard_ms, at_ms)

    def needs_probe(self, derived_limit_ms: int, now_ms: int) -> bool:
        return 3 * (now_ms - self._host_heard_ms) >= derived_limit_ms

    def has_failed(self, derived_limit_ms: int, down_after_ms: int, now_ms: int) -> bool:
        has_vanished = now_ms - self._host_heard_ms >= derived_limit_ms and now_ms - self.due_ms <= _ABSENCE_MS
        return is_majority(self.record, self._agreeing(derived_limit_ms if has_vanished else down_after_ms, now_ms))

    def lasts_ms(self, now_ms: int) -> int:
        return now_ms - self._since_ms

    def _agreeing(self, limit_ms: int, now_ms: int) -> Collection[str]:
        recent = {name: silent for name, (at_ms, silent) in self._silences.items() if now_ms - at_ms < _ANSWER_VALID_MS}
        return [name for name, silent_ms in recent.items() if silent_ms >= limit_ms]
