"""Progress of commands that take long because of large data.

A command blocks the event loop. Other nodes and sentinels regard a node as failed if it does not answer for long. So a
loop that can have millions of turns reports its progress here, and the server answers them meanwhile.

    PROGRESS.step()      a small part is done, such as a bucket of a table
    PROGRESS.report()    a larger part is done, which took about a millisecond
    with_progress(items) each item is a small part: for comprehensions

What Python does in one call can take too long as well: see sort_in_runs(), release() and encode_with_progress().

There is one object in a process. If several nodes share the process, each attaches itself before it runs.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import chain, islice
from typing import Any, Final, TypeVar, final

from mypy_extensions import i64

from trivet_wire.replies import ReplyBuffer, encode_command

# The number of small parts that are reported together.
_STEPS: Final = 64
# Sixteen items count as one such part.
_ITEMS_SHIFT: Final = 4
_UNREPORTED_ITEMS: Final = 1000
_SMALL_BYTES: Final = 512
# This many elements are sorted or freed at once.
_RUN_LENGTH: Final = 1 << 14
_SAMPLE_DISTANCE: Final = 128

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

    def step_items(self, count: i64) -> None:
        """Count a part with `count` items, each of which is less work than a step()."""
        self._steps += count >> _ITEMS_SHIFT
        self.step()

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


def report_progress() -> None:
    PROGRESS.report()


def with_progress(items: Collection[T]) -> Iterable[T]:
    """Return the items for one loop, which then reports its progress if they are many."""
    return items if len(items) < _UNREPORTED_ITEMS else chain.from_iterable(_reported_parts(items))


def _reported_parts(items: Collection[T]) -> Iterator[Iterable[T]]:
    """Yield the items in parts, so that no Python code runs for a single item."""
    rest = iter(items)
    for _ in range(len(items) // _STEPS):
        yield islice(rest, _STEPS)
        PROGRESS.report()
    yield rest


def release(items: list[T]) -> None:
    """Free most of a long list that nobody needs any more. A million tuples would take a third of a second at once."""
    while len(items) > _RUN_LENGTH:
        del items[-_RUN_LENGTH:]
        PROGRESS.report()


def encode_with_progress(arguments: list[bytes]) -> bytes:
    """Do the same as encode_command(), and report progress."""
    if len(arguments) <= _UNREPORTED_ITEMS:
        return encode_command(arguments)
    PROGRESS.report()
    encoded = ReplyBuffer(report_progress)
    encoded.bulk_array(arguments)
    return encoded.take()


def sort_in_runs(items: list[T], key: Callable[[T], Any] | None = None, reverse: bool = False) -> list[T]:
    """Do the same as sorted(), and report progress."""
    if len(items) <= _RUN_LENGTH:
        return _sort(items[:], key, reverse)
    result: list[T] = []
    for _ in sorting_steps(items, key, reverse, _RUN_LENGTH, result):
        pass
    return result


def sorting_steps(
    items: list[T], key: Callable[[T], Any] | None, reverse: bool, run_length: int, result: list[T]
) -> Iterator[None]:
    """Fill the empty `result` with the sorted items. No step sorts much more than one run.

    Samples of the sorted runs give the bounds of ranges with about equally many items. Each range is then collected
    from all runs, and sorted. This is a sample sort.
    """
    runs: list[list[Any]] = []
    for start in range(0, len(items), run_length):
        run: list[Any] = items[start : start + run_length]
        # Equal items keep their order, because they are reversed twice.
        runs.append(_sort(run[::-1] if reverse else run, key, False))
        yield
    if reverse:
        runs.reverse()
    samples = sort_in_runs([item for run in runs for item in run[::_SAMPLE_DISTANCE]], key)
    for sample in samples[:: run_length // _SAMPLE_DISTANCE]:
        bound: Any = sample if key is None else key(sample)
        below: list[T] = []
        for run in runs:
            _move_first(run, bisect_left(run, bound, key=key), below)
        result.extend(_sort(below, key, False))
        # Any number of items can equal the bound. They need no sorting.
        for run in runs:
            _move_first(run, bisect_right(run, bound, key=key), result)
        yield
    result.extend(_sort([item for run in runs for item in run], key, False))
    if reverse:
        result.reverse()


def _move_first(source: list[T], count: int, target: list[T]) -> None:
    PROGRESS.step_items(count)
    target.extend(source[:count])
    del source[:count]


def _sort(items: list[T], key: Callable[[T], Any] | None, reverse: bool) -> list[T]:
    """Sort a new list in place, and return it."""
    items.sort(key=key, reverse=reverse)
    PROGRESS.report()
    return items
