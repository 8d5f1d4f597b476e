"""Progress of commands that take long because of large data.

A command blocks the event loop. Other nodes and sentinels regard a node as failed if it does not answer for long. So a
loop that can have millions of turns reports its progress here, and the server answers them meanwhile.

    PROGRESS.step()      a small part is done, such as a bucket of a table
    PROGRESS.report()    a larger part is done, which took about a millisecond
    with_progress(items) each item is a small part: for comprehensions

There is one object in a process. If several nodes share the process, each attaches itself before it runs.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any, Final, TypeVar, final

from mypy_extensions import i64

# The number of small parts that are reported together.
_STEPS: Final = 64
_UNREPORTED_ITEMS: Final = 1000
_SMALL_BYTES: Final = 512
# So many elements are sorted at once.
_RUN_LENGTH: Final = 1 << 17

T = TypeVar("T")


@final
class Progress:
    """Calls `listener`, if there is one, when something makes progress. The listener must not change any data."""

    def __init__(self) -> None:
        self.listener: Callable[[], None] | None = None
        self._steps: i64 = 0

    def attach(self, listener: Callable[[], None] | None) -> None:
        """Report to `listener` from now on, and begin to count anew."""
        self.listener = listener
        self._steps = 0

    def step(self) -> None:
        self._steps += 1
        if self._steps >= _STEPS:
            self._steps = 0
            self.report()

    def step_bytes(self, count: int) -> None:
        """Do step() or report(), whichever fits work on each of `count` bytes."""
        if count < _SMALL_BYTES:
            self.step()
        else:
            self.report()

    def report(self) -> None:
        if self.listener is not None:
            self.listener()


PROGRESS: Final = Progress()


def with_progress(items: Collection[T]) -> Iterable[T]:
    """Return the items for one loop, which then reports its progress if they are many."""
    return items if len(items) < _UNREPORTED_ITEMS else _stepping(items)


def _stepping(items: Iterable[T]) -> Iterator[T]:
    for item in items:
        PROGRESS.step()
        yield item


def sort_in_runs(items: list[T], key: Callable[[T], Any] | None = None, reverse: bool = False) -> list[T]:
    """Do the same as sorted(), and report progress. Sorting finds the sorted runs in a list, and only merges them."""
    if len(items) <= _RUN_LENGTH:
        return _sort(items[:], key, reverse)
    starts = range(0, len(items), _RUN_LENGTH)
    runs = [_sort(items[start : start + _RUN_LENGTH], key, reverse) for start in starts]
    while len(runs) > 1:
        pairs = [runs[index : index + 2] for index in range(0, len(runs), 2)]
        runs = [_sort(pair[0] + pair[1], key, reverse) if len(pair) == 2 else pair[0] for pair in pairs]
    return runs[0]


def _sort(items: list[T], key: Callable[[T], Any] | None, reverse: bool) -> list[T]:
    """Sort a new list in place, and return it."""
    items.sort(key=key, reverse=reverse)
    PROGRESS.report()
    return items
