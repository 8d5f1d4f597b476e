"""Work that can pause, so that other clients are served during a long query.

Such work is a generator, which yields after each piece of about a millisecond and returns its result. Turns runs some
pieces at a time. Code that cannot wait, such as a script, runs all of them with finished().
"""

from collections.abc import Callable, Generator
from typing import Any, Final, TypeAlias, TypeVar, final

from trivet_node.metrics.clock import Clock
from trivet_node.values.progress import PROGRESS, sorting_steps

T = TypeVar("T")
Work: TypeAlias = Generator[None, None, T]

# A piece counts as this long if the clock shows no time for it, because that of a simulation stands still.
_PIECE_US: Final = 500
# Work that has not ended after this many turns is long.
_SHORT_TURNS_MAX: Final = 15
# Work that had to begin again this often no longer pauses. Otherwise a series of slot moves could keep it from ending.
_RESTARTS_MAX: Final = 2
_SORTED_AT_ONCE: Final = 4096
_MAPPED_AT_ONCE: Final = 512
_FREED_AT_ONCE: Final = 2048


@final
class Turns:
    """The work of one query between its turns. Dropping this object closes the generator."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.begin_us = int(clock.lap_us())
        # Long work waits for older long work. The caller sets this if an attempt without turns has shown it.
        self.is_long = False
        self._count = 0
        self._earlier_turns_ms = 0
        self._turn_begin_ms = 0
        self._work: Work[Any] | None = None
        self._basis: object = None
        self._restarts = 0
        self.result: Any = None

    def worked_ms(self) -> int:
        """Return the time of all turns so far, without the pauses. Call this during a turn."""
        return self._earlier_turns_ms + self._clock.monotonic_ms() - self._turn_begin_ms

    def advance(self, basis: object, begin: Callable[[], Work[Any]], turn_us: int) -> bool:
        """Work for one turn. Return whether `result` is there.

        `basis` is all that must stay equal between the turns, such as the index and the user's rights. If it has
        changed, the work begins again.
        """
        self._turn_begin_ms = self._clock.monotonic_ms()
        if self._work is None or basis != self._basis:
            if self._work is not None:
                self._work.close()
                self._restarts += 1
            self._work, self._basis = begin(), basis
        if self._restarts >= _RESTARTS_MAX:
            self.result = finished(self._work)
            return True
        now_us, worked_us = self._clock.lap_us(), 0
        try:
            while worked_us < turn_us:
                next(self._work)
                before_us, now_us = now_us, self._clock.lap_us()
                worked_us += now_us - before_us if now_us > before_us else _PIECE_US
        except StopIteration as end:
            self.result = end.value
            return True
        self._earlier_turns_ms = self.worked_ms()
        self._count += 1
        self.is_long = self.is_long or self._count >= _SHORT_TURNS_MAX
        return False


def finished(work: Work[T]) -> T:
    """Run all pieces, and return the result."""
    result: T
    try:
        while True:
            next(work)
            PROGRESS.report()
    except StopIteration as end:
        result = end.value
    return result


def sorted_in_turns(items: list[T], key: Any, reverse: bool = False) -> Work[list[T]]:
    """Do the same as sorted()."""
    if len(items) <= _SORTED_AT_ONCE:
        return sorted(items, key=key, reverse=reverse)
    result: list[T] = []
    yield from sorting_steps(items, key, reverse, _SORTED_AT_ONCE, result)
    return result


def mapped_in_turns(items: list[T], function: Callable[[T], Any]) -> Work[list[Any]]:
    """Return the result of `function`, which takes some microseconds, for each item."""
    results: list[Any] = []
    for start in range(0, len(items), _MAPPED_AT_ONCE):
        if start:
            yield
        results += map(function, items[start : start + _MAPPED_AT_ONCE])
    return results


def release_in_turns(items: list[Any]) -> Work[None]:
    """Empty a list. To free 100,000 rows at once would take about 50 ms."""
    while len(items) > _FREED_AT_ONCE:
        del items[-_FREED_AT_ONCE:]
        yield
    items.clear()
