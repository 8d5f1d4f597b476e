"""Recognizes a client that polls in vain, for example for a lock that nobody will release.

Such a client would get hundreds of faults before the simulation reaches its time limit. They would take minutes of
real time, and hide the one fault that has caused the wait.
"""

from typing import Final

_REPEATS_MIN: Final = 100
_DURATION_MIN_S: Final = 20


class Polls:
    def __init__(self) -> None:
        # For each command since the last write: when it first ran, and how often.
        self._seen: dict[object, tuple[float, int]] = {}

    def note(self, command: object, now_s: float, *, is_write: bool) -> None:
        """A simulated node has run a command."""
        if is_write:
            self._seen.clear()
        else:
            first_s, count = self._seen.get(command, (now_s, 0))
            self._seen[command] = first_s, count + 1

    def is_in_vain(self, command: object, now_s: float) -> bool:
        first_s, count = self._seen.get(command, (now_s, 0))
        return count >= _REPEATS_MIN and now_s - first_s >= _DURATION_MIN_S
