"""Cache-aside with one load at a time for each key. `shared/cache.py` describes an entry and its lease."""

import functools
import inspect
import json
import logging
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final, ParamSpec, TypeVar, cast

from attrs import Factory, define, frozen

from trivet_client.arguments import Argument, encode_argument
from trivet_client.callbacks import plain_function
from trivet_client.client import BaseClient
from trivet_client.clock import monotonic
from trivet_client.errors import ClientError
from trivet_client.recipes.base import hasty_view, log_failure, step_view
from trivet_client.recipes.cached_function import CachedFunction, Decorator, with_invalidate
from trivet_client.recipes.once import OnceRecipe
from trivet_client.recipes.renewal import Renewal
from trivet_client.recipes.shared import cache, checks
from trivet_client.recipes.shared.failures import is_temporary, unique_id
from trivet_client.recipes.shared.functions import arguments_key, identify
from trivet_client.recipes.shared.serializers import Serializer, checked_serializer
from trivet_client.runtime import checked_callback, sleep
from trivet_client.tasks import Event, scheduler, shielded

P = ParamSpec("P")
T = TypeVar("T")
_Loader = Callable[[], Awaitable[Any]]

_LOG: Final = logging.getLogger("trivet_client")
_FIRST_PAUSE_S: Final = 0.005
_LONGEST_PAUSE_S: Final = 0.2
# The scripts without which a caller can go on, with the names of their steps.
_OPTIONAL: Final = {
    cache.READ: "get_or_load",
    cache.PEEK: "get",
    cache.RENEW: "renew",
    cache.RELEASE: "release",
    cache.STORE: "store",
}


@frozen
class _Entry:
    """A key, and the ending of the fields that belong to one function."""

    key: bytes
    ending: str = ""


@define
class _LocalLoad:
    """A load without the servers. `data` stays None if it fails."""

    done: Event = Factory(Event)
    has_ended: bool = False
    data: bytes | None = None


class Cache(OnceRecipe):
    """Keeps the results of slow functions, the loaders, for all processes. One loader at a time runs for a key.

    ttl_s             a value is fresh for this long
    jitter            each TTL is shorter by a random share of up to this, so that values do not expire together
    stale_s           for this long after its TTL, a value is still returned while another caller reloads it, or if
                      the loader raises
    early_reload      a read reloads a fresh value with the probability
                      `exp(-remaining TTL / (early_reload * duration of the last load))`; 0 turns that off
    lease_s           a running load renews its lease. If its process stops for this long, another caller loads.
    wait_timeout_s    a caller waits this long for the load of another, and asks every 5 to 200 ms. Then it calls
                      its own loader.
    server_timeout_s  a caller waits this long for a server, and then calls its own loader. Further callers do not
                      wait until the server answers again. Callers also skip the wait after any call of this client with
                      `fail_fast` has waited in vain for the shard. Caches, and limits with a fallback, make such calls.
    replicas          how many replicas must confirm set() and invalidate(); None: all that are up
    """

    def __init__(
        self,
        client: BaseClient[Any],
        name: str | bytes,
        *,
        ttl_s: float,
        jitter: float = 0.1,
        stale_s: float = 0,
        early_reload: float = 1,
        lease_s: float = 5,
        wait_timeout_s: float | None = 30,
        server_timeout_s: float = 1,
        replicas: int | None = None,
        serializer: Serializer = json,
    ) -> None:
        super().__init__(client, "cache", name, replicas)
        self._ttl_ms = checks.milliseconds("ttl_s", ttl_s)
        self._jitter = checks.number("jitter", jitter, 0, 1)
        self._stale_ms = checks.milliseconds("stale_s", stale_s, 0)
        self._early_reload = checks.number("early_reload", early_reload, 0, checks.MAX_COUNT)
        self._lease_ms = checks.milliseconds("lease_s", lease_s)
        self._wait_timeout_s = checks.timeout("wait_timeout_s", wait_timeout_s)
        self._serializer = checked_serializer(serializer)
        checks.milliseconds("server_timeout_s", server_timeout_s)
        view = hasty_view(self._client, server_timeout_s)
        self._optional_scripts = {
            source: step_view(view, self, step).register_script(source) for source, step in _OPTIONAL.items()
        }
        self._local_loads: dict[tuple[object, _Entry], _LocalLoad] = {}

    async def get_or_load(self, key: Argument, loader: Callable[[], Awaitable[T]], *, ttl_s: float | None = None) -> T:
        """Return the cached value, or load and store it. Each caller gets the value as the serializer restores it."""
        loader = checked_callback("loader", loader)
        return await self._get_or_load(_Entry(self._key(key)), loader, self._checked_ttl_ms(ttl_s))

    async def get(self, key: Argument, default: Any = None) -> Any:
        """Return the value if it is fresh and its server answers, else `default`.

        That is the value of set() or get_or_load(), or else the result that a cached function has stored last.
        """
        data = await self._try(cache.PEEK, _Entry(self._key(key)), b"")
        return default if data is None else self._serializer.loads(data)

    async def set(self, key: Argument, value: Any, *, ttl_s: float | None = None) -> None:
        """Store a value. A running load cannot replace it. Raises ClientError if the server is down.

        All cached functions with this key then return the value.
        """
        ttl_ms = self._jittered(self._checked_ttl_ms(ttl_s))
        await self._replace(
            "set", cache.SET, self._key(key), "", "", self._serializer.dumps(value), ttl_ms, self._stale_ms
        )

    async def invalidate(self, key: Argument) -> None:
        """Delete the key's values. A running load stores nothing. Raises ClientError if the server is down."""
        await self._replace("invalidate", cache.INVALIDATE, self._key(key))

    def cached(
        self, *, key: Callable[..., Argument] | None = None, ttl_s: float | None = None, name: str | None = None
    ) -> Decorator:
        """Return a decorator that caches the results of a function. The function becomes a `CachedFunction`.

        By default, the key is made of the function's name and its arguments, which must be plain data. A function `key`
        chooses the key instead, from all the arguments, also those with defaults. Functions with the same key keep
        their own results, and an invalidation of the key deletes those of all. Functions with the same `name` share
        their results.

        Closures of one function are told apart by the numbers and strings that they have captured at their first call.
        Other captured objects, such as a dict or a connection, cannot be compared between processes. So:

        - Without `key` and `name`, such a closure shares its results with no other closure, and with no other process
          except those forked later.
        - With `key`, it shares them with the same closure in all processes. If the captured objects change the result,
          name them in the key. Two closures with different objects that exist in one process at once never share.
        """
        ttl_ms = self._checked_ttl_ms(ttl_s)
        if key is not None:
            plain_function("key", key)
        if name is not None:
            checks.name("name", name)

        def decorate(function: Callable[P, Awaitable[T]]) -> CachedFunction[P, T]:
            signature = inspect.signature(function)
            load: Callable[P, Awaitable[T]] = checked_callback("a cached function", function)
            # A closure's variables can still be assigned after its definition, so this waits for the first call.
            identity = functools.cache(
                functools.partial(identify, function, key is not None, name, unique_id().decode())
            )
            label = name or f"{getattr(function, '__module__', '')}.{getattr(function, '__qualname__', '')}"

            def key_of(*args: Any, **kwargs: Any) -> Argument:
                bound = signature.bind(*args, **kwargs)
                bound.apply_defaults()
                if key is not None:
                    return key(*bound.args, **bound.kwargs)
                return f"{label}/{arguments_key(bound.arguments)}"

            @functools.wraps(function)
            async def wrapper(*args: P.args, **kwargs: P.kwargs) -> T:
                entry = _Entry(self._key(key_of(*args, **kwargs)), identity().text and f":{identity().text}")
                return await self._get_or_load(entry, lambda: load(*args, **kwargs), ttl_ms)

            async def invalidate(*args: P.args, **kwargs: P.kwargs) -> None:
                await self.invalidate(key_of(*args, **kwargs))

            return cast(CachedFunction[P, T], with_invalidate(wrapper, invalidate))

        return cast(Decorator, decorate)

    async def _get_or_load(self, entry: _Entry, loader: Callable[[], Awaitable[T]], ttl_ms: int) -> T:
        return cast(T, self._serializer.loads(await self._fetch(entry, loader, ttl_ms)))

    async def _fetch(self, entry: _Entry, loader: _Loader, ttl_ms: int) -> bytes:
        owner, deadline = unique_id(), monotonic() + self._wait_timeout_s
        try:
            data = await self._fetch_as(owner, entry, loader, ttl_ms, deadline)
        except ClientError:
            raise
        except BaseException:
            # A read that was cancelled or interrupted can have taken the lease.
            with suppress(ClientError):
                await shielded(self._try, cache.RELEASE, entry, owner)
            raise
        return await self._load_locally(entry, loader, deadline) if data is None else data

    async def _fetch_as(
        self, owner: bytes, entry: _Entry, loader: _Loader, ttl_ms: int, deadline: float
    ) -> bytes | None:
        """Return None if the server is down."""
        early_factor, pause_s = self._early_reload * random.expovariate(1), _FIRST_PAUSE_S
        while reply := await self._try(cache.READ, entry, owner, self._lease_ms, early_factor):
            lease, data = reply
            if lease:
                return await self._load_and_store(entry, owner, lease, loader, ttl_ms)
            if data is not None:
                return bytes(data)
            if (remaining_s := deadline - monotonic()) <= 0:
                return await self._load(loader)
            await sleep(min(remaining_s, pause_s * random.uniform(0.5, 1)))
            # A caller that has waited for a value does not reload it early.
            early_factor, pause_s = 0, min(2 * pause_s, _LONGEST_PAUSE_S)
        return None

    async def _load_and_store(self, entry: _Entry, owner: bytes, lease: bytes, loader: _Loader, ttl_ms: int) -> bytes:
        async def renew() -> bool:
            await self._try(cache.RENEW, entry, owner, self._lease_ms)
            return True

        started_at = monotonic()
        renewal = Renewal(self._lease_ms / 3000, renew)
        try:
            data = await self._load(loader)
        except Exception:
            previous = await shielded(self._try, cache.RELEASE, entry, owner)
            if previous is None:
                raise
            _LOG.warning("The loader of %r has failed; returning the previous value", entry.key, exc_info=True)
            return bytes(previous)
        finally:
            renewal.stop()
        load_ms = round(1000 * (monotonic() - started_at))
        times_ms = self._jittered(ttl_ms), self._stale_ms, load_ms
        await shielded(self._try, cache.STORE, entry, owner, lease, data, *times_ms)
        return data

    async def _load_locally(self, entry: _Entry, loader: _Loader, deadline: float) -> bytes:
        """While the server is down, the callers of this object share a load."""
        place, own = (scheduler(), entry), _LocalLoad()
        try:
            while (other := self._local_loads.setdefault(place, own)) is not own:
                if other.has_ended:
                    self._forget_load(place, other)
                elif not await other.done.wait(deadline - monotonic()):
                    break
                elif other.data is not None:
                    return other.data
            own.data = await self._load(loader)
            return own.data
        finally:
            # No signal handler can run before this assignment, so no caller waits for a load that was interrupted.
            own.has_ended = True
            own.done.set()
            self._forget_load(place, own)

    def _forget_load(self, place: tuple[object, _Entry], load: _LocalLoad) -> None:
        if self._local_loads.get(place) is load:
            self._local_loads.pop(place, None)

    async def _load(self, loader: _Loader) -> bytes:
        return encode_argument(self._serializer.dumps(await loader()))

    async def _replace(self, step: str, script: str, key: bytes, *args: Argument) -> None:
        for place in self._local_loads.copy():
            if place[1].key == key:
                self._local_loads.pop(place, None)
        await self._once(step, script, key, *args)

    async def _try(self, script: str, entry: _Entry, owner: bytes, *args: Argument) -> Any:
        """Return the script's reply, or None if the server is down."""
        try:
            return await self._optional_scripts[script]([entry.key], (owner, entry.ending, *args))
        except ClientError as error:
            if not is_temporary(error):
                raise
            log_failure(self._client, error, "The cache %r is unavailable, so its callers go on without it", self.name)
            return None

    def _checked_ttl_ms(self, ttl_s: float | None) -> int:
        return self._ttl_ms if ttl_s is None else checks.milliseconds("ttl_s", ttl_s)

    def _jittered(self, ttl_ms: int) -> int:
        return max(1, round(ttl_ms * (1 - self._jitter * random.random())))
