"""Deletes cyclic garbage without long pauses.

Python's own collector is off while a node runs. It would examine all new objects at once: clients can create a million
in a second, for example with XADD. Hardly any of them ever belong to a cycle.

A collection costs time for each object, and for each reference in it. A few containers can have millions: a growing key
table splits a thousand segments in a second, and each new one is a list of 500 keys that lie all over the memory. So
both are limited. If there are too many objects, all are excluded from collections for good. If there are too many
references, only the largest containers are. An excluded object is still deleted with its last reference, but a cycle
through it never is.
"""

import ctypes
import gc
from collections import deque
from typing import Final

# Examining so many objects takes about a millisecond.
_EXAMINED_MAX: Final = 4000
# So does following this many references to objects that are not in the processor's cache.
_REFERENCES_MAX: Final = 30_000
# CPython can delete these types also if its collector does not track them.
_CONTAINERS: Final = frozenset({list, tuple, set, dict, deque})
_UNTRACK: Final = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("PyObject_GC_UnTrack", ctypes.pythonapi))


class GarbageCollector:
    """Call collect_new() about once a second, and collect_older() about once a minute."""

    def __init__(self) -> None:
        # The number of objects that the next collect_older() would examine, without the newest.
        self._older: int = 0

    def collect_new(self) -> None:
        """Delete cyclic garbage among the objects that were created since the last call."""
        self._collect(0)

    def collect_older(self) -> None:
        """Delete cyclic garbage among the objects that were created since the last call of this method."""
        self._collect(1)

    def _collect(self, generation: int) -> None:
        """Collect, or exclude all objects from now on if there are too many."""
        new = _count_new()
        self._older += new
        if self._older <= _EXAMINED_MAX:
            _collect_briefly(generation)
            if generation > 0:
                self._older = 0
            return
        if new <= _EXAMINED_MAX:
            # Otherwise cycles among the newest objects would never be deleted.
            _collect_briefly(0)
        gc.freeze()
        self._older = 0


def empty_free_lists() -> None:
    """Free the deleted objects that Python keeps to use them again.

    Only a full collection does that. Without the objects that are excluded here, it takes no time.
    """
    if _count_new() <= _EXAMINED_MAX:
        _collect_briefly(0)
    gc.freeze()
    gc.collect()


def _count_new() -> int:
    """Return the number of objects in the youngest generation, or any number above the limit if there are more."""
    # Python subtracts each deleted object from this count, also an old one.
    at_least = gc.get_count()[0]
    return at_least if at_least > _EXAMINED_MAX else len(gc.get_objects(0))


def _collect_briefly(generation: int) -> None:
    for each in range(generation + 1):
        _exclude_largest(each)
    gc.collect(generation)


def _exclude_largest(generation: int) -> None:
    """Exclude containers of a generation from collections, until the others have few references."""
    containers = sorted((each for each in gc.get_objects(generation) if type(each) in _CONTAINERS), key=len)
    references = sum(map(len, containers))
    while references > _REFERENCES_MAX:
        largest = containers.pop()
        references -= len(largest)
        _UNTRACK(largest)
