"""For how long the other end of a link may be silent, derived from how long its answers usually take.

The floor covers one lost packet, which TCP repeats after 200 ms. The longest recent answer is added three times, so
a distant or busy server gets more time. One late answer ends an outage, and says nothing about the usual time. Two in a
row show that the link has become slower.
"""

from typing import Final, final

FLOOR_MS: Final = 250
NO_LIMIT_MS: Final = 1 << 40
_FACTOR: Final = 3
# An answer counts for one to two such periods.
_PERIOD_MS: Final = 30_000
# Before the number of `down-after-milliseconds`, it says that the number is only the longest limit.
AUTO_PREFIX: Final = "auto:"


def down_after_text(down_after_ms: int, derives_limits: bool) -> str:
    """Return the value of a sentinel's `down-after-milliseconds`."""
    return f"{AUTO_PREFIX if derives_limits else ''}{down_after_ms}"


def derived_limit_ms(round_trip_ms: int) -> int:
    return FLOOR_MS + _FACTOR * round_trip_ms


@final
class SilenceLimit:
    """Time one request after the other: requests that overlap would all be late after a single outage."""

    def __init__(self) -> None:
        # The longest answers of this period and of the one before. Before the first answer, -1.
        self._longest_ms: int = -1
        self._longest_before_ms: int = -1
        self._period_end_ms: int = 0
        self._was_late: bool = False

    def add_answer(self, delay_ms: int, now_ms: int) -> None:
        """Take the time that an answer has needed, without the time in which the caller itself did not run."""
        is_late = delay_ms > self.limit_ms(delay_ms)
        if self._was_late or not is_late:
            if now_ms >= self._period_end_ms:
                self._longest_before_ms, self._longest_ms = self._longest_ms, 0
                self._period_end_ms = now_ms + _PERIOD_MS
            self._longest_ms = max(self._longest_ms, delay_ms)
        self._was_late = is_late

    def limit_ms(self, max_ms: int = NO_LIMIT_MS) -> int:
        """Return at most `max_ms`, which is also the limit before the first answer."""
        usual_ms = max(self._longest_ms, self._longest_before_ms)
        return max_ms if usual_ms < 0 else min(max_ms, derived_limit_ms(usual_ms))
