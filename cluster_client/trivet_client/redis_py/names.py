"""Lets the names of redis-py lead to our classes, in two ways.

A program that imports our module as `redis` finds all other names through `lookup`. It returns what redis-py has, but
our replacement for each class or function that would connect without this client.

`patch_redis_py` rebinds no name, because libraries keep the classes that they have imported, and derive from them.
It gives those classes a `__new__` that makes an object of our subclass. So `isinstance` holds, and the order of imports
does not matter.
"""

import gc
from collections.abc import Mapping
from functools import cache, partial, wraps
from importlib import import_module
from types import FunctionType, ModuleType
from typing import Any, ClassVar, Final, Self

import redis
import redis.asyncio

# Each form of the classes adds its own: a class or function of redis-py, and ours.
REPLACEMENTS: Final[dict[object, Any]] = {}
# These would connect without this client, and have no replacement.
_UNSUPPORTED: Final = frozenset({"multidb", "NodesManager"})
_PLACE: Final = frozenset({"host", "port", "path", "db", "database", "unix_socket_path", "connection_pool"})

_FORMS: Final = (redis, redis.asyncio)
_CONNECTIONS: Final = tuple(form.connection.AbstractConnection for form in _FORMS)
_CLUSTERS: Final = tuple(form.RedisCluster for form in _FORMS)
_PIPELINES: Final = tuple(form.client.Pipeline for form in _FORMS)
_POOLS: Final = tuple(form.ConnectionPool for form in _FORMS)
_CLIENTS: Final = tuple(each for form in _FORMS for each in (form.Redis, form.Sentinel))


def lookup(theirs: ModuleType, name: str) -> Any:
    """Return what stands for the attribute of a module of redis-py. Raises AttributeError."""
    if name in _UNSUPPORTED:
        raise AttributeError(f"{theirs.__name__}.{name} would bypass trivet_client")
    # With the `__path__` of redis-py, an import would load a second copy of its modules.
    if name.startswith("__") and name != "__version__":
        raise AttributeError(name)
    value = getattr(theirs, name)
    if value is redis.asyncio:
        return import_module(f"{__package__}.asyncio")
    if isinstance(value, ModuleType) and value.__name__.startswith("redis."):
        return _mirror(value)
    return REPLACEMENTS.get(value, value) if isinstance(value, type | FunctionType) else value


@cache
def _mirror(theirs: ModuleType) -> ModuleType:
    mirror = ModuleType(theirs.__name__)
    vars(mirror)["__getattr__"] = partial(lookup, theirs)
    return mirror


class Patch:
    """The result of `patch_redis_py`. At the end of a `with` block, it calls `undo`."""

    _active: ClassVar["Patch | None"] = None

    def __init__(self, defaults: Mapping[str, Any]) -> None:
        self._defaults = defaults
        self._from_urls = {base: vars(base)["from_url"] for base in (*_POOLS, *_CLUSTERS)}

    def undo(self) -> None:
        """Let the classes of redis-py make their own objects again. Clients that exist stay as they are."""
        if Patch._active is self:
            Patch._active = None
            for base, from_url in self._from_urls.items():
                base.from_url = from_url

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.undo()


def patch_redis_py(**defaults: Any) -> Patch:
    """Let the classes of redis-py make our clients, pools and sentinels, in both forms and in the whole process.

    It also covers libraries that were imported earlier, and their subclasses. `defaults` are arguments of `Redis`, such
    as `key_prefix`. Each later client gets those that its own arguments and its URL leave out or set to None.

    Raises RuntimeError if a client of redis-py exists already, or if an earlier patch has not been undone.
    """
    if Patch._active is not None:
        raise RuntimeError("patch_redis_py() was called already: undo() that patch first")
    if place := sorted(_PLACE & defaults.keys()):
        raise TypeError(f"{place[0]} cannot be a default: each client names its own server and database")
    import_module(f"{__package__}.asyncio")
    # A wrong default raises its error now, and not inside a library.
    REPLACEMENTS[redis.ConnectionPool](**defaults)
    _refuse_earlier_clients()
    _hook_classes()
    Patch._active = Patch(defaults)
    for base in (*_POOLS, *_CLUSTERS):
        # Ours reads URLs with several nodes. The `from_url` of redis-py's `Redis` calls that of the pool.
        base.from_url = classmethod(REPLACEMENTS[base].from_url.__func__)
    return Patch._active


def with_defaults(arguments: dict[str, Any]) -> dict[str, Any]:
    if (patch := Patch._active) is None:
        return arguments
    return arguments | {name: value for name, value in patch._defaults.items() if arguments.get(name) is None}


def _refuse_earlier_clients() -> None:
    gc.collect()
    objects: list[Any] = gc.get_objects()
    # isinstance() would make lazy objects load, such as the settings of Django.
    kinds = {kind for kind in set(map(type, objects)) if _derives(kind, (*_POOLS, *_CLUSTERS))}
    for each in objects:
        # An object whose constructor has failed lacks these attributes.
        if type(each) in kinds and (hasattr(each, "connection_class") or hasattr(each, "nodes_manager")):
            if _is_ours(getattr(each, "connection_class", object)):
                continue
            arguments = getattr(each, "connection_kwargs", {})
            place = arguments.get("path") or f"{arguments.get('host', '')}:{arguments.get('port', '')}".strip(":")
            raise RuntimeError(
                f"a {type(each).__name__} of redis-py{f' for {place}' if place else ''} exists already, and would "
                "bypass trivet_client: call patch_redis_py() before the import or call that makes it"
            )


@cache
def _hook_classes() -> None:
    """The hooks stay after undo(), without an effect: CPython cannot remove a `__new__` from a class."""
    for base in (*_CLIENTS, *_POOLS, *_CLUSTERS, *_CONNECTIONS):

        @wraps(base.__init__, assigned=())  # for inspect.signature()
        def new(cls: type, /, *values: Any, **arguments: Any) -> Any:
            if Patch._active is None:
                return object.__new__(cls)
            if cls in _CLUSTERS:
                # Ours is only registered as a subclass, so Python does not call its `__init__`.
                return REPLACEMENTS[cls](*values, **arguments)
            return object.__new__(_class_for(cls))

        base.__new__ = staticmethod(new)


@cache
def _class_for(given: type) -> type:
    """Return a subclass of `given` that sends through this client. Raises TypeError if there is none."""
    if _is_ours(given) or _derives(given, _PIPELINES):
        return given
    if _derives(given, (*_CONNECTIONS, *_CLUSTERS)):
        raise TypeError(f"{given.__module__}.{given.__qualname__} would bypass trivet_client, despite patch_redis_py()")
    ours: type = next(REPLACEMENTS[base] for base in given.__mro__ if base in REPLACEMENTS)
    if given in REPLACEMENTS:
        return ours
    # The methods of the library's subclass come first, and their super() is our class.
    return type(given.__name__, (given, ours), {"__module__": given.__module__, "__qualname__": given.__qualname__})


def _is_ours(kind: type) -> bool:
    return _derives(kind, tuple(REPLACEMENTS.values()))


def _derives(kind: type, bases: tuple[object, ...]) -> bool:
    """Unlike issubclass(), this ignores the classes that are only registered."""
    return any(each in bases for each in kind.__mro__)
