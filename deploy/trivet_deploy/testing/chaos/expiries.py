"""Tells when a key, such as a lock, has expired. The story has only those keys that a later command uses again."""

import bisect
from typing import Final

import attrs

from trivet_deploy.faults.insight import ExpiryTimes
from trivet_deploy.testing.chaos.story import Attempt, Event, Story
from trivet_deploy.testing.chaos.words import command_text, database_text
from trivet_wire.units import MS_PER_S

# If the time of day and the story's time have drifted further apart, the time of day has jumped.
_DRIFT_MAX_S: Final = 0.005


@attrs.frozen
class _Expiry:
    """`time_s` is `at_ms` in the story's time. `attempt` is the first command after which the key had this expiry."""

    at_ms: int
    time_s: float
    attempt: Attempt


class Expiries:
    def __init__(self, story: Story) -> None:
        self._story = story
        # By database and key.
        self._known: dict[tuple[int, bytes], _Expiry] = {}

    def note(self, attempt: Attempt, database: int, times: ExpiryTimes) -> None:
        """A primary has just run the last attempt of the story, whose keys now have these `times`."""
        for key, at_ms in times.at_ms.items():
            known = self._known.pop((database, key), None)
            if known is not None and known.at_ms < times.now_ms and not known.attempt.is_lost:
                self._tell(command_text([[key]]) + database_text(database), known, attempt, times.now_ms)
            if at_ms is not None and at_ms >= times.now_ms:
                new = _Expiry(at_ms, attempt.time_s + (at_ms - times.now_ms) / MS_PER_S, attempt)
                self._known[database, key] = known if known is not None and known.at_ms == at_ms else new

    def forget(self, database: int, key: bytes) -> None:
        """A fault has removed the key, and the story says so."""
        self._known.pop((database, key), None)

    def forget_all(self) -> None:
        self._known.clear()

    def _tell(self, key_text: str, known: _Expiry, later: Attempt, now_ms: int) -> None:
        time_s = later.time_s - (now_ms - known.at_ms) / MS_PER_S
        is_exact = abs(time_s - known.time_s) < _DRIFT_MAX_S
        time_s = min(known.time_s, later.time_s) if is_exact else later.time_s
        text = f"the key {key_text} {'expired' if is_exact else 'had expired'}"
        entries = self._story.entries
        place = bisect.bisect(entries, time_s, hi=len(entries) - 1, key=lambda entry: entry.time_s)
        entries.insert(place, Event(time_s, "nodes", text, is_routine=True))
