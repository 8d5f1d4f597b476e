"""Replaces attributes, and the references that modules hold, such as that of `from time import sleep`."""

import contextlib
import sys
from collections.abc import Callable, Iterator
from types import FunctionType, ModuleType
from typing import Any, Final

from trivet_deploy.testing.in_process.simulated import callers
from trivet_deploy.testing.in_process.simulated.stand_ins.likeness import name_like

_MISSING: Final = object()
# They define the real functions, or need them for good.
UNTOUCHED: Final = (
    "_thread",
    "_queue",
    "_signal",
    "posix",
    "importlib",
    "_frozen_importlib",
    "gevent",
    "eventlet",
    "freezegun",
)
# A test may have mocked one of their functions during an earlier search.
_ALWAYS_SEARCHED: Final = ("time", "os", "select", "threading", "queue", "signal")

# An object, and the name of its attribute.
_Place = tuple[Any, str]
Converters = dict[type, Callable[[Any], object]]


def replace(undo: contextlib.ExitStack, owner: Any, name: str, value: object) -> None:
    before = vars(owner).get(name, _MISSING)

    def restore() -> None:
        # Otherwise a mock has come in between. It puts the stand-in back later, which then does no harm.
        if vars(owner).get(name) is value:
            delattr(owner, name) if before is _MISSING else setattr(owner, name, before)

    if type(value) is FunctionType:
        name_like(getattr(owner, name), value)
    setattr(owner, name, value)
    undo.callback(restore)


class References:
    """Swaps functions for their stand-ins in modules, their classes, and the default arguments of their functions.

    It searches a module once, and again when its number of names has changed. Outside the standard library it also
    swaps objects of the types in `wrappers`, and back those of the types in `unwrappers`, by the function of the type.
    """

    def __init__(self, pairs: list[tuple[object, object]], wrappers: Converters, unwrappers: Converters) -> None:
        self._wrappers, self._unwrappers = wrappers, unwrappers
        self._stand_ins = {id(original): stand_in for original, stand_in in pairs}
        self._originals = {id(stand_in): original for original, stand_in in pairs}
        self._wanted = self._stand_ins.keys() | self._originals.keys()
        self._searched: dict[str, tuple[object, int]] = {}
        self._places: dict[str, list[_Place]] = {}

    def install(self, undo: contextlib.ExitStack) -> None:
        undo.callback(self._swap, self._originals, self._unwrappers)
        self._swap(self._stand_ins, self._wrappers)

    def _swap(self, others: dict[int, object], converters: Converters) -> None:
        self._search()
        for places in self._places.values():
            for owner, name in places:
                value = getattr(owner, name) if isinstance(owner, FunctionType) else vars(owner).get(name)
                if name == "__defaults__" and value:
                    owner.__defaults__ = tuple(others.get(id(each), each) for each in value)
                elif name == "__kwdefaults__" and value:
                    owner.__kwdefaults__ = {key: others.get(id(each), each) for key, each in value.items()}
                elif id(value) in others:
                    setattr(owner, name, others[id(value)])
                elif type(value) in converters:
                    setattr(owner, name, converters[type(value)](value))

    def _search(self) -> None:
        searched = self._searched
        for name in _ALWAYS_SEARCHED:
            searched.pop(name, None)
        for name, module in sys.modules.copy().items():
            # A subclass may import something at any access.
            # While there are embedded servers, `time` has a class of its own.
            is_plain = type(module) is ModuleType or name == "time"
            if is_plain and searched.get(name) != (state := (module, len(module.__dict__))):
                searched[name] = state
                if not callers.is_tool(name) and not name.startswith(UNTOUCHED):
                    self._places.pop(name, None)
                    if places := list(self._places_in(module, name)):
                        self._places[name] = places

    def _places_in(self, owner: object, module: str) -> Iterator[_Place]:
        wanted = self._wanted
        is_standard = module.partition(".")[0] in sys.stdlib_module_names
        kinds = set() if is_standard else {id(kind) for kind in (*self._wrappers, *self._unwrappers)}
        for name, value in list(vars(owner).items()):
            kind = type(value)
            if id(value) in wanted or id(kind) in kinds:
                yield owner, name
            elif kind is FunctionType:
                if value.__defaults__ and not wanted.isdisjoint(map(id, value.__defaults__)):
                    yield value, "__defaults__"
                if value.__kwdefaults__ and not wanted.isdisjoint(map(id, value.__kwdefaults__.values())):
                    yield value, "__kwdefaults__"
            elif type(owner) is ModuleType and issubclass(kind, type) and vars(value).get("__module__") == module:
                yield from self._places_in(value, module)
