"""Swaps the clocks and locks that objects hold, such as the timer of a cache that a module has made at its import.

A search of all objects takes longer than a short seed. So it is repeated only if there can be something new to find.
"""

import contextlib
import gc
import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from types import CellType, MemberDescriptorType
from typing import Any, Final

from trivet_deploy.testing.in_process.simulated import callers
from trivet_deploy.testing.in_process.simulated.stand_ins.patches import UNTOUCHED, Converters

# The functions that read and write an attribute, an item or a variable of a closure.
_Place = tuple[Callable[[], object], Callable[[object], object]]
_SKIPPED: Final = (*UNTOUCHED, "builtins", "unittest.mock", "trivet_", "trio.")


class Holders:
    """`pairs` has functions with their stand-ins. The other arguments are those of `References`."""

    def __init__(self, pairs: list[tuple[object, object]], wrappers: Converters, unwrappers: Converters) -> None:
        self._wrappers, self._unwrappers = wrappers, unwrappers
        self._functions = [original for original, _ in pairs]
        self._stand_ins = {id(original): stand_in for original, stand_in in pairs}
        self._originals = {id(stand_in): original for original, stand_in in pairs}
        self._of_functions: list[_Place] = []
        self._of_locks: list[_Place] = []
        # At the last search: the references to the functions that were not swapped, and the number of modules.
        self._references = self._modules = 0

    def install(self, undo: contextlib.ExitStack) -> None:
        """Call this when the references of modules have been swapped."""
        undo.callback(self._restore)
        if self._modules != len(sys.modules):
            self._modules = len(sys.modules)
            kinds = set(map(id, self._wrappers))
            locks = [each for each in gc.get_objects() if id(type(each)) in kinds]
            self._of_locks = list(_places(locks, _may_wait_with_lock))
        _swap(self._of_locks, {}, self._wrappers)
        _swap(self._of_functions, self._stand_ins, {})
        if self._references != self._count_references():
            _swap(self._of_functions, self._originals, {})
            self._of_functions = list(_places(self._functions, lambda _: True))
            _swap(self._of_functions, self._stand_ins, {})
            self._references = self._count_references()

    def _restore(self) -> None:
        _swap(self._of_locks, {}, self._unwrappers)
        _swap(self._of_functions, self._originals, {})

    def _count_references(self) -> int:
        return sum(map(sys.getrefcount, self._functions))


def _swap(places: list[_Place], others: dict[int, object], converters: Converters) -> None:
    for read, write in places:
        # The place may be gone, or read-only.
        with contextlib.suppress(AttributeError, KeyError, ValueError):
            if id(value := read()) in others:
                write(others[id(value)])
            elif type(value) in converters:
                write(converters[type(value)](value))


def _may_wait_with_lock(holder: object) -> bool:
    """The standard library holds its own locks only for a moment. That of a condition is the application's."""
    kind = type(holder)
    if (kind.__module__, kind.__name__) == ("threading", "Condition"):
        return hasattr(vars(holder).get("_lock"), "_is_owned")
    return kind.__module__.partition(".")[0] not in sys.stdlib_module_names


def _places(targets: Sequence[object], is_wanted: Callable[[object], bool]) -> Iterator[_Place]:
    wanted = set(map(id, targets))
    holders = gc.get_referrers(*targets)
    tables = {id(each): each for each in holders if type(each) is dict and "__spec__" not in each}
    # A table may have the attributes of an object or of a class.
    for owner in gc.get_referrers(*tables.values()) if tables else ():
        if issubclass(type(owner), type):
            for each in gc.get_referents(owner):
                tables.pop(id(each), None)
        elif tables.pop(id(_attributes(owner)), None) is not None:
            holders.append(owner)
    for holder in holders:
        if type(holder) is CellType:
            yield partial(getattr, holder, "cell_contents"), partial(setattr, holder, "cell_contents")
        elif _is_of_application(type(holder)) and is_wanted(holder):
            yield from _items(_attributes(holder) or {}, wanted)
            yield from _slots(holder, wanted)
    for table in tables.values():
        yield from _items(table, wanted)


def _is_of_application(kind: type) -> bool:
    module = str(kind.__module__)
    return not (issubclass(kind, type) or callers.is_tool(module) or module.startswith(_SKIPPED))


def _attributes(holder: object) -> dict[str, Any] | None:
    """Unlike vars(), this does not wake a lazy proxy."""
    for kind in type(holder).__mro__:
        if (descriptor := vars(kind).get("__dict__")) is not None and type(descriptor).__name__ == "getset_descriptor":
            with contextlib.suppress(AttributeError, TypeError):
                return table if type(table := descriptor.__get__(holder)) is dict else None
    return None


def _items(table: dict[Any, Any], wanted: set[int]) -> Iterator[_Place]:
    for key, value in table.copy().items():
        if id(value) in wanted and type(key) is str:
            yield partial(table.__getitem__, key), partial(table.__setitem__, key)


def _slots(holder: object, wanted: set[int]) -> Iterator[_Place]:
    for slot in [each for kind in type(holder).__mro__ for each in vars(kind).values()]:
        with contextlib.suppress(AttributeError, TypeError):
            if type(slot) is MemberDescriptorType and id(slot.__get__(holder)) in wanted:
                yield partial(slot.__get__, holder), partial(slot.__set__, holder)
