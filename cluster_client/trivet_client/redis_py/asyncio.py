"""The classes of redis-py on this client, for one server, a primary with sentinels, or a cluster.

`trivet_client.redis_py` has the blocking classes, and `trivet_client.redis_py.asyncio` those for asyncio. Both need the
extra `redis-py`. Replies and exceptions are those of redis-py. A `redis.ConnectionError` is also a `ClusterUnavailable`
if nothing has been written, or a `ConnectionLost` if the command, or a part of the pipeline, may have run.
"""

import inspect
import sys
from collections.abc import AsyncIterator
from typing import Any, Self, TypeVar, cast

import redis.asyncio

from trivet_client.client import BaseClient
from trivet_client.errors import ClientError
from trivet_client.redis_py import plans
from trivet_client.redis_py.conversation import Conversation, Steps
from trivet_client.redis_py.settings import arguments_of_url, divide, settings_of, warn_of

__all__ = ["Redis", "ConnectionPool", "Connection"]

T = TypeVar("T")


class Connection(redis.asyncio.Connection):
    """The `connection_class` for any pool of redis-py. It takes the arguments of `Redis`.

    It has no socket. All connections with equal arguments send through one client, which closes after the last of them.
    """

    def __init__(self, **arguments: Any) -> None:
        ours, theirs = divide(arguments)
        super().__init__(**theirs)  # type: ignore[no-untyped-call, unused-ignore]
        self._conversation = Conversation(settings_of(ours | {"protocol": int(self.protocol)}), BaseClient)

    # A pool or a library may assign another.
    retry: Any = property(lambda _self: plans.NoRetry(), lambda _self, _value: None)

    @property
    def is_connected(self) -> bool:
        return self._conversation.client is not None

    async def connect(self) -> None:
        if self._conversation.client is None:
            await _run(self._conversation.connect())
            # A PubSub subscribes again.
            for reference in list(self._connect_callbacks):
                if (callback := reference()) is not None:
                    await callback(self)  # type: ignore[misc, unused-ignore]

    async def disconnect(self, *_arguments: Any, **_options: Any) -> None:
        self._conversation.close()

    async def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        await self.connect()
        await _run(self._conversation.send(command))

    async def can_read(self, timeout: float | None = 0) -> bool:  # noqa: ASYNC109, RUF100
        await self.connect()
        return await _run(self._conversation.wait(timeout))

    # Its name in older versions of redis-py.
    can_read_destructive = can_read

    async def read_response(self, disable_decoding: bool = False, timeout: Any = None, **options: Any) -> Any:  # noqa: ASYNC109, RUF100
        if not self._conversation.replies and not await self.can_read(timeout):
            return None
        encoder = self.encoder if self.encoder.decode_responses and not disable_decoding else None
        reply = plans.converted(self._conversation.replies.popleft(), encoder)
        if isinstance(reply, Exception):
            if not isinstance(reply, redis.ResponseError):
                # After such an error, redis-py reads no further reply of a pipeline.
                self._conversation.replies.clear()
            raise reply
        handler = options.get("push_request") and getattr(self._parser, "pubsub_push_handler_func", None)
        return await handler(reply) if handler else reply


class ConnectionPool(redis.asyncio.ConnectionPool):
    """A pool of `Connection`, for libraries that take a pool or its class. It takes the arguments of `Redis`."""

    def __init__(
        self, connection_class: Any = Connection, max_connections: int | None = None, **arguments: Any
    ) -> None:
        if connection_class is redis.asyncio.SSLConnection:
            connection_class, arguments["ssl"] = Connection, True
        _check_class(connection_class)
        # A wrong argument raises its error now, and not at the first command.
        self._sample = connection_class(**arguments)
        arguments = {name: value for name, value in arguments.items() if name not in ("cache", "cache_config")}
        # Calls wait during a failover, so the limit of redis-py would soon refuse them.
        super().__init__(connection_class, max_connections or sys.maxsize, **arguments)

    @classmethod
    def from_url(cls, url: str, **arguments: Any) -> Self:
        """Return a pool for a URL, as in `Redis.from_url`."""
        return cls(**arguments | arguments_of_url(url))

    def set_retry(self, retry: object) -> None:
        warn_of("retry")


class Redis(redis.asyncio.Redis):
    """A subclass of the `Redis` of redis-py. At its first command, it finds out whether the address is a cluster.

    It takes the arguments of redis-py, the names of `Options`, and `split_transactions`. With that option, a
    transaction with keys of several slots runs as one transaction for each slot. Without it, it raises an error.
    """

    def __init__(self, *values: Any, **arguments: Any) -> None:
        arguments = dict(**inspect.signature(super().__init__).bind_partial(*values).arguments, **arguments)
        if (pool := arguments.get("connection_pool")) is not None:
            _check_class(pool.connection_class)
            super().__init__(**arguments)
            return
        names = {"connection_pool", "single_connection_client", "auto_close_connection_pool"} & arguments.keys()
        own = {name: arguments.pop(name) for name in names}
        if (path := arguments.pop("unix_socket_path", None)) is not None:
            arguments["path"] = path
        place: dict[str, Any] = {} if "path" in arguments else {"host": "localhost", "port": 6379}
        super().__init__(**own | {"connection_pool": ConnectionPool(**place | {"db": 0} | arguments)})
        self.auto_close_connection_pool = own.get("auto_close_connection_pool") is not False

    @classmethod
    def from_url(cls, url: str, **arguments: Any) -> Self:  # type: ignore[override, unused-ignore]
        """Return a client for a URL of redis-py, of several nodes of a cluster, or of sentinels (`redis+sentinel://`).

        The parameters of the URL can be options too. As in redis-py, they replace `arguments`.
        """
        return cls(**arguments | arguments_of_url(url))

    async def scan_iter(  # type: ignore[override, unused-ignore]
        self, match: Any = None, count: int | None = None, _type: str | None = None, **options: Any
    ) -> AsyncIterator[Any]:
        """Iterate over the keys of all shards. It misses none in a failover or resharding, but one can come twice."""
        pool: Any = self.connection_pool
        encoder = pool.get_encoder()
        connection: Any = self.connection or pool.connection_class(**pool.connection_kwargs)
        client = await _run(connection._conversation.connect())
        try:
            async for key in client.scan_iter(None if match is None else encoder.encode(match), count, _type):
                yield key if "NEVER_DECODE" in options else encoder.decode(key)
        except ClientError as error:
            raise plans.for_redis_py(error) from None


def _check_class(connection_class: type) -> None:
    if not issubclass(connection_class, Connection):
        raise TypeError(f"this pool would bypass trivet_client: use the ConnectionPool or Connection of {__name__}")


async def _run(steps: Steps[T]) -> T:
    try:
        step = next(steps)
        while True:
            try:
                result = await step
            except BaseException as error:
                step = steps.throw(error)
            else:
                step = steps.send(result)
    except StopIteration as end:
        return cast(T, end.value)
    except ClientError as error:
        raise plans.for_redis_py(error) from None
