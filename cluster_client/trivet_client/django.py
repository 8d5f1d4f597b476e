"""Cache backends for Django, which follow failovers and slot moves.

`ClusterCache` is for a cluster, and `Cache` for one server or a primary with sentinels. `LOCATION` is a URL for the
client's from_url(). `OPTIONS` may have the client's options, those of redis-py that a URL may have, and a `serializer`
as in Django's own Redis backend. Keys and values are stored as by that backend, so an application can change to these
and keep its sessions.
"""

import re
import string
from collections.abc import Iterable, Mapping
from itertools import islice
from os.path import commonprefix
from typing import Any, ClassVar, Final

from asgiref.sync import sync_to_async
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache
from django.core.cache.backends.redis import RedisSerializer
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import import_string

from trivet_client.sync import BaseClient, Client, ClusterClient
from trivet_client.urls import move_into_url
from trivet_wire.glob import glob_escape

__all__ = ["Cache", "ClusterCache"]

# With EXISTS and INCRBY as two commands, a key that expires between them would return without a time to live.
# The result comes from GET, because Lua rounds large integers.
_INCREMENT: Final = """
if redis.call('EXISTS', KEYS[1]) == 0 then return false end
redis.call('INCRBY', KEYS[1], ARGV[1])
return redis.call('GET', KEYS[1])
"""

# clear() finds the place of the version in a key by these digits.
_SOME_VERSION: Final = "907856341209"

# Django makes a backend for each thread or request. Those with equal settings share a client.
_clients: Final[list[tuple[object, BaseClient[bytes]]]] = []


class Cache(BaseCache):  # type: ignore[misc]
    """The cache on one server, or on the primary that the sentinels of a `redis+sentinel://` URL name.

    Raises ImproperlyConfigured for wrong settings. The methods raise the errors of the client.
    """

    _client_class: ClassVar[type[Client[Any]] | type[ClusterClient[Any]]] = Client

    def __init__(self, location: object, params: Mapping[str, Any]) -> None:
        super().__init__(params)
        options = dict(params.get("OPTIONS", {}))
        serializer = options.pop("serializer", RedisSerializer)
        serializer = import_string(serializer) if isinstance(serializer, str) else serializer
        self._serializer = serializer() if callable(serializer) else serializer
        # The blocking client, for commands that Django's interface lacks.
        self.client = _shared_client(self._client_class, location, options)

    def get_backend_timeout(self, timeout: Any = DEFAULT_TIMEOUT) -> int | None:
        """Return the time to live in ms. None means for ever, and 0 that the key must not exist."""
        seconds = self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout
        return None if seconds is None else max(0, int(float(seconds) * 1000))

    def add(self, key: object, value: object, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name, ttl_ms = self.make_and_validate_key(key, version), self.get_backend_timeout(timeout)
        if ttl_ms == 0:
            return not self.client.exists(name)
        return bool(self.client.set(name, self._serializer.dumps(value), px=ttl_ms, nx=True))

    def get(self, key: object, default: object = None, version: int | None = None) -> Any:
        stored = self.client.get(self.make_and_validate_key(key, version))
        return default if stored is None else self._serializer.loads(stored)

    def set(self, key: object, value: object, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> None:
        self.set_many({key: value}, timeout, version)

    def touch(self, key: object, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name, ttl_ms = self.make_and_validate_key(key, version), self.get_backend_timeout(timeout)
        if ttl_ms is None:
            return self.client.persist(name) or bool(self.client.exists(name))
        return self.client.pexpire(name, ttl_ms)

    def delete(self, key: object, version: int | None = None) -> bool:
        return bool(self.client.delete(self.make_and_validate_key(key, version)))

    def has_key(self, key: object, version: int | None = None) -> bool:
        return bool(self.client.exists(self.make_and_validate_key(key, version)))

    def incr(self, key: object, delta: int = 1, version: int | None = None) -> int:
        name = self.make_and_validate_key(key, version)
        total = self.client.eval(_INCREMENT, 1, name, delta)
        if total is None:
            raise ValueError(f"Key '{name}' not found.")
        return int(total)

    def get_many(self, keys: Iterable[object], version: int | None = None) -> dict[Any, Any]:
        names = {self.make_and_validate_key(key, version): key for key in keys}
        found = zip(names.values(), self.client.mget_nonatomic(list(names)), strict=True)
        return {key: self._serializer.loads(stored) for key, stored in found if stored is not None}

    def set_many(
        self, data: Mapping[Any, object], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[object]:
        """Set each key together with its time to live. After an error, some of the keys may be set."""
        ttl_ms = self.get_backend_timeout(timeout)
        with self.client.pipeline() as pipeline:
            for key, value in data.items():
                name = self.make_and_validate_key(key, version)
                if ttl_ms == 0:
                    pipeline.delete(name)
                else:
                    pipeline.set(name, self._serializer.dumps(value), px=ttl_ms)
            pipeline.execute()
        return []

    def delete_many(self, keys: Iterable[object], version: int | None = None) -> None:
        self.client.delete_nonatomic(*(self.make_and_validate_key(key, version) for key in keys))

    def clear(self) -> bool:
        """Delete the keys of this cache, in its own version and in all versions that are numbers.

        Raises ImproperlyConfigured if a KEY_FUNCTION gives the keys neither a common start nor a common end.
        """
        start, end = self._frame(self.version)
        other_start, other_end = self._frame(_SOME_VERSION if isinstance(self.version, str) else int(_SOME_VERSION))
        in_any_version = f"{re.escape(other_start)}.*{re.escape(other_end)}".replace(_SOME_VERSION, r"-?\d+")
        own = re.compile(f"{re.escape(start)}.*{re.escape(end)}|{in_any_version}".encode(), re.DOTALL)
        fixed_start = _common_start([start, other_start.partition(_SOME_VERSION)[0]])
        names = filter(own.fullmatch, self.client.scan_iter(glob_escape(fixed_start.encode()) + b"*", 1000))
        while some := list(islice(names, 1000)):
            self.client.unlink(*some)
        return True

    def _frame(self, version: object) -> tuple[str, str]:
        """Return how all keys of a version start and end. Samples show that also for a function that hashes them."""
        names = [str(self.make_key(sample, version)) for sample in string.ascii_letters]
        start, end = _common_start(names), _common_start([name[::-1] for name in names])[::-1]
        if not start and not end:
            raise ImproperlyConfigured(
                "clear() cannot tell the keys of this cache from others: let KEY_FUNCTION start each with a fixed text"
            )
        return start, end

    # The base class would do these with one call for each key, and increment by a GET and a SET.

    async def aincr(self, key: object, delta: int = 1, version: int | None = None) -> int:
        return await sync_to_async(self.incr)(key, delta, version)

    async def aget_many(self, keys: Iterable[object], version: int | None = None) -> dict[Any, Any]:
        return await sync_to_async(self.get_many)(keys, version)

    async def aset_many(
        self,
        data: Mapping[Any, object],
        timeout: Any = DEFAULT_TIMEOUT,  # noqa: ASYNC109 (it is the time to live)
        version: int | None = None,
    ) -> list[object]:
        return await sync_to_async(self.set_many)(data, timeout, version)

    async def adelete_many(self, keys: Iterable[object], version: int | None = None) -> None:
        await sync_to_async(self.delete_many)(keys, version)


class ClusterCache(Cache):
    """The cache on a cluster. The URL names some of its nodes: `redis://one:7000,two:7000`."""

    _client_class = ClusterClient


def _common_start(texts: list[str]) -> str:
    return commonprefix(texts)  # noqa: RUF071 (they are no paths)


def _shared_client(
    kind: type[Client[Any]] | type[ClusterClient[Any]], location: object, options: dict[str, Any]
) -> BaseClient[bytes]:
    """A client connects only at its first call. So if two threads add one at once, the second is never used."""
    settings = (kind, location, options)
    if not any(known == settings for known, _ in _clients):
        if not isinstance(location, str):
            raise ImproperlyConfigured("the LOCATION of a Trivet cache is one URL, such as redis://one:7000,two:7000")
        try:
            url, own_options = move_into_url(location, options)
            _clients.append((settings, kind.from_url(url, decode_responses=False, **own_options)))
        except (TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"wrong LOCATION or OPTIONS of a Trivet cache: {error}") from error
    return next(client for known, client in _clients if known == settings)
