# Generated from trivet_client/redis_py/asyncio.py by generate.py. Do not edit.
"""The classes of redis-py on this client, for one server, a primary with sentinels, or a cluster.

`trivet_client.redis_py` has the blocking classes, and `trivet_client.redis_py.asyncio` those for asyncio. Both need the
extra `redis-py`. Replies and exceptions are those of redis-py. A `redis.ConnectionError` is also a `ClusterUnavailable`
if nothing has been written, or a `ConnectionLost` if the command, or a part of the pipeline, may have run.
"""

import inspect
import sys
from collections.abc import Iterator
from typing import Any, Self

import redis

from trivet_client.errors import ClientError
from trivet_client.redis_py import plans, replies
from trivet_client.redis_py.conversation import Conversation
from trivet_client.redis_py.plans import Steps
from trivet_client.redis_py.settings import arguments_of_url, check_class, divide, settings_of, with_pool
from trivet_client.sync.client import BaseClient

__all__ = ["Redis", "ConnectionPool", "Connection"]


class Connection(redis.Connection):
    """The `connection_class` for any pool of redis-py. It takes the arguments of `Redis`, and needs `ssl=True` or
    `ssl=False`, because the pools of redis-py do not tell another class that their URL asks for TLS.

    It has no socket. All connections with equal arguments send through one client, which closes after the last of them.
    """

    def __init__(self, **arguments: Any) -> None:
        if "ssl" not in arguments:
            raise TypeError("a pool of redis-py drops the TLS of rediss:// for this class: pass ssl=True or ssl=False")
        ours, theirs = divide(arguments)
        super().__init__(**theirs)  # type: ignore[no-untyped-call, unused-ignore]
        self._conversation = Conversation(settings_of(ours | {"protocol": int(self.protocol)}), BaseClient)

    # A pool or a library may assign another.
    retry: Any = property(lambda _self: replies.NoRetry(), lambda _self, _value: None)

    @property
    def is_connected(self) -> bool:
        return self._conversation.client is not None

    def connect(self) -> None:
        if self._conversation.client is None:
            _run(self._conversation.connect())
            # A PubSub subscribes again.
            for reference in list(self._connect_callbacks):
                if (callback := reference()) is not None:
                    callback(self)  # type: ignore[misc, unused-ignore]

    def disconnect(self, *_arguments: Any, **_options: Any) -> None:
        self._conversation.close()

    def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        self.connect()
        _run(self._conversation.send(command))

    def can_read(self, timeout: float | None = 0) -> bool:  # noqa: ASYNC109, RUF100
        self.connect()
        return bool(_run(self._conversation.wait(timeout)))

    can_read_destructive = can_read  # its name in older versions of redis-py

    def read_response(self, disable_decoding: bool = False, timeout: Any = None, **options: Any) -> Any:  # noqa: ASYNC109, RUF100
        if not self._conversation.replies and not self.can_read(timeout):
            return None
        if type(reply := self._conversation.replies.popleft()) is not bytes or self.encoder.decode_responses:
            reply = replies.Answer(reply, self.encoder).value(disable_decoding)
        handler = options.get("push_request") and getattr(self._parser, "pubsub_push_handler_func", None)
        return handler(reply) if handler else reply


class ConnectionPool(redis.ConnectionPool):
    """A pool of `Connection`, for libraries that take a pool or its class. It takes the arguments of `Redis`."""

    SENSITIVE_REPR_KEYS = frozenset({"credential_provider", "password", "ssl_password", "sentinel_password"})

    def __init__(
        self, connection_class: Any = Connection, max_connections: int | None = None, **arguments: Any
    ) -> None:
        if connection_class is redis.SSLConnection:
            connection_class, arguments["ssl"] = Connection, True
        check_class(connection_class, Connection)
        arguments.setdefault("ssl", False)
        # A wrong argument raises its error now, and not at the first command.
        self._sample = connection_class(**arguments)
        # Calls wait during a failover, so the limit of redis-py would soon refuse them.
        super().__init__(connection_class, max_connections or sys.maxsize, **arguments)

    @classmethod
    def from_url(cls, url: str, **arguments: Any) -> Self:
        """Return a pool for a URL, as in `Redis.from_url`."""
        return cls(**arguments | arguments_of_url(url))

    def set_retry(self, retry: object) -> None:
        divide({"retry": retry})  # It only warns.


class Redis(redis.Redis):
    """A subclass of the `Redis` of redis-py. At its first command, it finds out whether the address is a cluster.

    It takes the arguments of redis-py, the names of `Options`, and `split_transactions`. With that option, a
    transaction with keys of several slots runs as one transaction for each slot. Without it, it raises an error.
    """

    def __init__(self, *values: Any, **arguments: Any) -> None:
        named = inspect.signature(super().__init__).bind_partial(*values).arguments if values else {}
        super().__init__(**with_pool(dict(**named, **arguments), ConnectionPool, Connection))
        if (named | arguments).get("connection_pool") is None:
            self.auto_close_connection_pool = arguments.get("auto_close_connection_pool") is not False

    @classmethod
    def from_url(cls, url: str, **arguments: Any) -> Self:  # type: ignore[override, unused-ignore]
        """Return a client for a URL of redis-py, of several nodes of a cluster, or of sentinels (`redis+sentinel://`).

        The parameters of the URL can be options too. As in redis-py, they replace `arguments`.
        """
        return cls(**arguments | arguments_of_url(url))

    def execute_command(self, *words: Any, **options: Any) -> Any:
        # A connection from the pool would double the CPU time. But a tracer may have wrapped the method of redis-py.
        usual: Any = super().execute_command
        sample: Any = not self.connection and replies.is_original(usual) and getattr(self.connection_pool, "_sample", 0)
        if not (found := sample and sample._conversation.shortcut(words, sample.encoder.encode)):
            return usual(*words, **options)
        found[0].run(found[1:])
        parse: Any = self.parse_response
        return parse(_Answer(found[1].outcome, sample.encoder), words[0], **options)

    def register_script(self, script: Any) -> Any:
        registered: Any = super().register_script(script)
        pool: Any = self.connection_pool
        registered.encoded = pool.get_encoder().encode(registered.script)
        plans.SCRIPTS.setdefault(registered.sha.encode(), registered)
        return registered

    def scan_iter(  # type: ignore[override, unused-ignore]
        self, match: Any = None, count: int | None = None, _type: str | None = None, **options: Any
    ) -> Iterator[Any]:
        """Iterate over the keys of all shards. It misses none in a failover or resharding, but one can come twice."""
        pool: Any = self.connection_pool
        encoder = pool.get_encoder()
        # After SELECT, only a connection of the pool knows the database.
        connection: Any = self.connection or pool.get_connection()
        client = _run(connection._conversation.connect())
        if connection is not self.connection:
            pool.release(connection)
        try:
            for key in client.scan_iter(None if match is None else encoder.encode(match), count, _type):
                yield key if "NEVER_DECODE" in options else encoder.decode(key)
        except ClientError as error:
            raise replies.for_redis_py(error) from None


class _Answer(replies.Answer):
    def read_response(self, disable_decoding: bool = False) -> Any:
        return self.value(disable_decoding)


def _run(steps: Steps[Any]) -> Any:
    try:
        step = next(steps)
        while True:
            try:
                result = step
            except BaseException as error:
                step = steps.throw(error)
            else:
                step = steps.send(result)
    except StopIteration as end:
        return end.value
    except ClientError as error:
        raise replies.for_redis_py(error) from None
