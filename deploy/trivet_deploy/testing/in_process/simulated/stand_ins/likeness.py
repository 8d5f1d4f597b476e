"""Makes stand-ins look like their originals: to isinstance(), `inspect`, pickle, and code that asks for names."""

import abc
import functools
import pkgutil
from collections.abc import Callable
from typing import Any, ClassVar, TypeVar, cast

F = TypeVar("F", bound=Callable[..., Any])

_NAMES = ("__name__", "__qualname__", "__module__", "__doc__")


class _Function:
    """Like a built-in function, it gets no `self` as an attribute of a class."""

    _original: ClassVar[Any]

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return type(self._original)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._original, name)

    def __eq__(self, other: object) -> bool:
        return other is self or bool(self._original == other)

    def __hash__(self) -> int:
        return hash(self._original)

    def __repr__(self) -> str:
        return repr(self._original)

    def __reduce__(self) -> tuple[object, ...]:
        return pkgutil.resolve_name, (f"{self._original.__module__}:{self._original.__name__}",)


def function_like(original: Callable[..., Any], function: F) -> F:
    """Return a stand-in for a built-in function or a bound method, which calls `function`."""
    body = {"__call__": staticmethod(function), "_original": staticmethod(original)}
    body |= {name: getattr(original, name) for name in ("__module__", "__doc__")}
    return cast(F, type(original.__name__, (_Function,), body)())


def pairs(functions: dict[Any, Callable[..., Any]]) -> list[tuple[object, object]]:
    """Return each built-in function with a stand-in that calls the function for it."""
    return [(original, function_like(original, function)) for original, function in functions.items()]


def name_like(original: object, method: object) -> None:
    """Give the stand-in for a method the name, the docstring and the signature of the original."""
    if not hasattr(method, "__wrapped__"):
        functools.update_wrapper(cast(Any, method), cast(Any, original), updated=())


class _StandInType(abc.ABCMeta):
    def __instancecheck__(cls, value: object) -> bool:
        return cls.__subclasscheck__(type(value))

    def __subclasscheck__(cls, kind: type) -> bool:
        return type.__subclasscheck__(cls, kind) or issubclass(kind, vars(cls).get("_original", ()))


class StandIn(metaclass=_StandInType):
    """With `class Lock(StandIn, original=LockType)`, the objects of each class count as instances of the other."""

    __slots__ = ()

    def __init_subclass__(cls, original: type | None = None, **keywords: Any) -> None:
        super().__init_subclass__(**keywords)
        if original is not None:
            for name, value in {"_original": original, **{name: getattr(original, name) for name in _NAMES}}.items():
                setattr(cls, name, value)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return cast(type, vars(type(self)).get("_original", type(self)))
