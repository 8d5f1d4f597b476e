# Generated from trivet_client/redis_py/asyncio.py by generate.py. Do not edit.
"""The classes of redis-py on this client, for one server, a primary with sentinels, or a cluster.

`trivet_client.redis_py` has the blocking classes, and `trivet_client.redis_py.asyncio` those for asyncio. Both need the
extra `redis-py`. Replies and exceptions are those of redis-py. A `redis.ConnectionError` is also a `ClusterUnavailable`
if nothing has been written, or a `ConnectionLost` if the command, or a part of the pipeline, may have run.

Both modules also have all other names of redis-py, such as `StrictRedis`, `WatchError`, `exceptions` and
`client.Pipeline`. So a program can import them as `redis`.
"""

import functools
import inspect
import math
import sys
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final, Self

import hiredis
import redis

# An older version would fail later, with an error that does not name the cause.
if redis.VERSION[:2] < (6, 2):
    raise ImportError(f"trivet_client.redis_py needs redis-py 6.2 or newer, but {redis.__version__} is installed")

import redis

from trivet_client.errors import ClientError
from trivet_client.redis_py import plans
from trivet_client.redis_py.blocking.conversation import Conversation
from trivet_client.redis_py.blocking.runner import KeyIteration
from trivet_client.redis_py.blocking.sources import shared_dispatcher
from trivet_client.redis_py.names import REPLACEMENTS, Patch, lookup, patch_redis_py, with_defaults
from trivet_client.redis_py.replies import NO_RETRY, ClusterUnavailable, ConnectionLost, converted, for_redis_py
from trivet_client.redis_py.settings import SHARED, arguments_of_url, check_class, divide, settings_of, with_pool
from trivet_client.slots import key_slot
from trivet_client.sync.scans import DEFAULT_COUNT
from trivet_wire.addresses import Address

__all__ = [
    "Redis",
    "from_url",
    "patch_redis_py",
    "Patch",
    "Sentinel",
    "RedisCluster",
    "ConnectionPool",
    "BlockingConnectionPool",
    "SentinelConnectionPool",
    "Connection",
    "SSLConnection",
    "UnixDomainSocketConnection",
]

# The option of execute_command() that carries a `KeyIteration` to the connection.
_ITERATION: Final = "trivet_iteration"
_PARAMETERS: Final = list(inspect.signature(redis.Redis.__init__).parameters.values())[1:]
_POSITIONAL: Final = [each.name for each in _PARAMETERS if each.kind is each.POSITIONAL_OR_KEYWORD]
# These arguments tune how the `RedisCluster` of redis-py follows a cluster.
_OF_CLUSTERS: Final = frozenset(
    {"cluster_error_retry_attempts", "reinitialize_steps", "topology_refresh_min_interval"}
    | {"dynamic_startup_nodes", "require_full_coverage", "skip_full_coverage_check"}
)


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
        ours["protocol"] = int(self.protocol)
        self._settings = settings_of(ours, is_async=_IS_ASYNC)
        self._first_attributes = {name: getattr(self, name, None) for name in SHARED}
        self._conversation: Conversation | None = None
        self._disconnects = 0

    # A pool or a library may assign another.
    retry: Any = property(lambda _self: NO_RETRY, lambda _self, _value: None)

    @property
    def is_connected(self) -> bool:
        return self._conversation is not None and not self._conversation.is_closed

    def connect(self) -> None:
        self._connected()

    def disconnect(self, *_arguments: Any, **_options: Any) -> None:
        self._disconnects += 1
        conversation, self._conversation = self._conversation, None
        if conversation is not None:
            conversation.close()

    def should_reconnect(self) -> bool:
        """A pool asks this when it gets the connection back. Unread replies must not reach the next caller."""
        conversation = self._conversation
        return conversation is not None and bool(conversation.replies) and conversation.subscriptions is None

    def send_command(self, *words: Any, **options: Any) -> None:
        self._send(self.pack_command(*words), options.get(_ITERATION))  # type: ignore[no-untyped-call, unused-ignore]

    def send_packed_command(self, command: Any, check_health: bool = True) -> None:
        self._send([command] if isinstance(command, bytes | str) else command, None)

    def can_read(self, timeout: float | None = 0) -> bool:  # noqa: ASYNC109, RUF100
        return _wait(self._connected(), timeout)

    can_read_destructive = can_read  # its name in older versions of redis-py

    def read_response(self, disable_decoding: bool = False, timeout: Any = None, **options: Any) -> Any:  # noqa: ASYNC109, RUF100
        conversation, encoder = self._conversation, self.encoder
        if conversation is None or (conversation.is_closed and not conversation.replies):
            raise ConnectionLost("the connection was closed before its reply was read")
        if not conversation.replies and not _wait(conversation, timeout):
            return None
        try:
            decodes = encoder.decode_responses and not disable_decoding
            reply = converted(conversation.replies.popleft(), encoder if decodes else None)
            if isinstance(reply, redis.ConnectionError):
                raise reply
        except BaseException:
            # The caller gives up the rest of its pipeline, whose replies must not reach the next caller.
            if options.get("disconnect_on_error", True):
                conversation.abandon_replies()
            raise
        if isinstance(reply, Exception):
            raise reply
        handler = options.get("push_request") and getattr(self._parser, "pubsub_push_handler_func", None)
        return handler(reply) if handler else reply

    def _connected(self) -> Conversation:
        conversation = self._conversation
        if conversation is not None and not conversation.is_closed:
            return conversation
        # As in redis-py, a change of an attribute such as `db` counts from the next connect() on.
        attributes = {name: getattr(self, name, None) for name in SHARED}
        changes = {name: value for name, value in attributes.items() if value != self._first_attributes[name]}
        settings = self._settings.changed(changes) if changes else self._settings
        disconnects = self._disconnects
        try:
            dispatcher = shared_dispatcher(settings)
        except ClientError as error:
            raise for_redis_py(error) from None
        # Meanwhile, another thread or task may have closed or connected this connection.
        if self._disconnects != disconnects:
            raise ClusterUnavailable("the connection was closed")
        if (conversation := self._conversation) is not None and not conversation.is_closed:
            return conversation
        conversation = self._conversation = Conversation(settings, dispatcher)
        # A PubSub subscribes again.
        for reference in list(self._connect_callbacks):
            if (callback := reference()) is not None:
                callback(self)  # type: ignore[misc, unused-ignore]
        return conversation

    def _send(self, pieces: Iterable[Any], iteration: KeyIteration | None) -> None:
        reader = hiredis.Reader()
        for piece in pieces:
            reader.feed(piece)
        conversation = self._connected()
        try:
            conversation.send(list(iter(reader.gets, False)), iteration)
        except ClientError as error:
            raise for_redis_py(error) from None


class SSLConnection(Connection):
    """A `Connection` that always uses TLS."""

    def __init__(self, **arguments: Any) -> None:
        super().__init__(**arguments | {"ssl": True})


class UnixDomainSocketConnection(Connection):
    """A `Connection` to the unix socket at `path`."""

    def __init__(self, path: str, **arguments: Any) -> None:
        super().__init__(**{"ssl": False, **arguments}, path=path)


class ConnectionPool(redis.ConnectionPool):
    """A pool of `Connection`, for libraries that take a pool or its class. It takes the arguments of `Redis`."""

    SENSITIVE_REPR_KEYS = frozenset({"credential_provider", "password", "ssl_password", "sentinel_password"})
    _with_defaults = staticmethod(with_defaults)

    def __init__(
        self, connection_class: Any = Connection, max_connections: int | None = None, **arguments: Any
    ) -> None:
        arguments = self._with_defaults(arguments | {"max_connections": max_connections})
        max_connections = arguments.pop("max_connections")
        connection_class = REPLACEMENTS.get(connection_class, connection_class)
        check_class(connection_class, Connection)
        arguments["ssl"] = issubclass(connection_class, SSLConnection) or arguments.get("ssl", False)
        # A wrong argument raises its error now, and not at the first command. The later connections reuse its settings.
        self._first_connection = connection_class(**arguments)
        # Calls wait during a failover, so the limit of redis-py would soon refuse them.
        super().__init__(connection_class, max_connections or sys.maxsize, **arguments)

    @classmethod
    def from_url(cls, url: str, **arguments: Any) -> Self:
        """Return a pool for a URL, as in `Redis.from_url`."""
        return cls(**arguments | arguments_of_url(url))

    def set_retry(self, retry: Any) -> None:
        divide({"retry": retry})  # It only warns.


class BlockingConnectionPool(redis.BlockingConnectionPool, ConnectionPool):
    """A `ConnectionPool` whose callers wait for `timeout` seconds if `max_connections` are in use."""

    def __init__(self, max_connections: int = 50, timeout: float | None = 20, *values: Any, **arguments: Any) -> None:
        super().__init__(max_connections, timeout, *values, **arguments)  # type: ignore[no-untyped-call, unused-ignore]


class _PoolOfASentinel(ConnectionPool):
    """The defaults of `patch_redis_py`, such as a password, are for the servers with the data."""

    _with_defaults = staticmethod(lambda arguments: arguments)


class SentinelConnectionPool(redis.SentinelConnectionPool, ConnectionPool):
    """A `ConnectionPool` for the group `service_name`. With `is_master=False`, its reads go to the replicas."""

    def __init__(self, service_name: str, sentinel_manager: Any, **arguments: Any) -> None:
        pools = [sentinel.connection_pool for sentinel in sentinel_manager.sentinels]
        # Sorted, because discover_master() reorders the sentinels, and only equal arguments share a client.
        addresses = sorted(Address(each.connection_kwargs["host"], each.connection_kwargs["port"]) for each in pools)
        if not addresses:
            raise ValueError("at least one sentinel is needed")
        if sentinel_manager.min_other_sentinels:
            warnings.warn("trivet_client heeds min_other_sentinels only in discover_master()", stacklevel=3)
        if not arguments.get("is_master", True):
            arguments["read_from_replicas"] = True
        elif (host := getattr(sentinel_manager, "_force_master_ip", None)) is not None:
            arguments["address_remap"] = _to_host(host)
        arguments.setdefault("connection_class", SSLConnection if arguments.get("ssl") else Connection)
        arguments |= {"host": addresses[0].host, "port": addresses[0].port, "sentinel_group": service_name}
        arguments["further_hosts"] = ",".join(map(str, addresses[1:]))
        # The `Sentinel` of redis-py adds a `retry` of its own.
        of_sentinels = {name: value for name, value in sentinel_manager.sentinel_kwargs.items() if name != "retry"}
        arguments["sentinel_options"] = _PoolOfASentinel(**of_sentinels)._first_connection._settings.options
        super().__init__(service_name, sentinel_manager, **arguments)  # type: ignore[no-untyped-call, unused-ignore]
        del self.connection_kwargs["connection_pool"]
        # The base class drops `ssl` if the caller names a connection class.
        self.connection_kwargs["ssl"] = arguments.get("ssl") or self.connection_kwargs["ssl"]

    # A connection follows a failover, so the pool keeps it. The pool of redis-py 6.2 lacks the method.
    owns_connection: Any = getattr(redis.ConnectionPool, "owns_connection", lambda _self, _connection: True)


class Redis(redis.Redis):
    """A subclass of the `Redis` of redis-py. At its first command, it finds out whether the address is a cluster.

    It takes the arguments of redis-py, the names of `Options`, and `split_transactions`. With that option, a
    transaction or an MSET with keys of several slots runs once for each slot. Without it, both raise an error.

    `key_prefix` stands before each key at the server. With `db_as_prefix`, so does the number of the database.
    """

    def __init__(self, *values: Any, **arguments: Any) -> None:
        if len(values) > len(_POSITIONAL):
            raise TypeError(f"Redis() takes at most {len(_POSITIONAL)} positional arguments")
        named = dict(zip(_POSITIONAL, values, strict=False))
        super().__init__(**with_pool(dict(**named, **arguments), ConnectionPool, Connection))
        if (named | arguments).get("connection_pool") is None:
            self.auto_close_connection_pool = arguments.get("auto_close_connection_pool") is not False

    @classmethod
    def from_url(cls, url: str, **arguments: Any) -> Self:  # type: ignore[override, unused-ignore]
        """Return a client for a URL of redis-py, of several nodes of a cluster, or of sentinels (`redis+sentinel://`).

        The parameters of the URL can be options too. As in redis-py, they replace `arguments`.
        """
        return cls(**arguments | arguments_of_url(url))

    def register_script(self, script: Any) -> Any:
        registered: Any = super().register_script(script)
        pool: Any = self.connection_pool
        source = plans.ScriptSource(pool.get_encoder().encode(registered.script))
        registered._source = plans.SCRIPTS.setdefault(registered.sha.encode(), source)
        return registered

    def scan_iter(  # type: ignore[override, unused-ignore]
        self, match: Any = None, count: int | None = None, _type: str | None = None, **options: Any
    ) -> Iterator[Any]:
        """Iterate over the keys of all shards. It misses none in a failover or resharding, but one can come twice."""
        options[_ITERATION] = KeyIteration()
        keys: Iterator[Any] = super().scan_iter(match, DEFAULT_COUNT if count is None else count, _type, **options)
        return keys


class RedisCluster(Redis):
    """A `Redis` with the arguments of redis-py's `RedisCluster`. By default, its pipelines are not transactions.

    Commands reach the nodes that they concern, and reply as one server would. So `target_nodes` raises TypeError, and
    methods for single nodes, such as `get_nodes`, are missing.
    """

    def __init__(
        self, host: str | None = None, port: int = 6379, startup_nodes: Iterable[Any] | None = None, **arguments: Any
    ) -> None:
        for name in sorted(_OF_CLUSTERS & arguments.keys()):
            del arguments[name]
            warnings.warn(f"trivet_client ignores the option {name}: it has its own way to find nodes", stacklevel=2)
        if arguments.pop("load_balancing_strategy", None) is not None:
            arguments["read_from_replicas"] = True
        if (url := arguments.pop("url", None)) is not None:
            arguments |= arguments_of_url(url)
        addresses = [Address(host, port)] if host else []
        addresses += [Address(node.host, node.port) for node in startup_nodes or ()]
        if addresses and url is None:
            further = [*map(str, addresses[1:]), *filter(None, [arguments.get("further_hosts")])]
            arguments |= {"host": addresses[0].host, "port": addresses[0].port, "further_hosts": ",".join(further)}
        elif url is None and "connection_pool" not in arguments:
            raise redis.RedisClusterException("RedisCluster needs a host, startup_nodes or a url")
        if "max_connections" in arguments:
            arguments["max_connections_per_node"] = arguments.pop("max_connections")
        super().__init__(**arguments)

    def execute_command(self, *words: Any, **options: Any) -> Any:
        if options.pop("target_nodes", None) is not None:
            raise TypeError("trivet_client cannot honour target_nodes: each command reaches the nodes that it concerns")
        return super().execute_command(*words, **options)  # type: ignore[no-untyped-call, unused-ignore]

    def pipeline(self, transaction: Any = None, shard_hint: Any = None) -> Any:
        return super().pipeline(bool(transaction), shard_hint)

    def keyslot(self, key: Any) -> int:
        """Return the slot of the key at the server, where it has its prefix."""
        return self._slots([key])[0]

    mget_nonatomic: Any = Redis.mget

    def mset_nonatomic(self, mapping: Mapping[Any, Any]) -> Any:
        slots: dict[int, dict[Any, Any]] = {}
        for slot, (key, value) in zip(self._slots(mapping), mapping.items(), strict=True):
            slots.setdefault(slot, {})[key] = value
        pipeline = self.pipeline()
        for part in slots.values():
            pipeline.mset(part)
        return pipeline.execute()

    def _slots(self, keys: Iterable[Any]) -> list[int]:
        pool: Any = self.connection_pool
        connection = pool.connection_class(**pool.connection_kwargs)
        names, prefix = [bytes(connection.encoder.encode(key)) for key in keys], connection._settings.prefix
        return [key_slot(name) for name in (names if prefix is None else prefix.added(names))]


class Sentinel(redis.Sentinel):
    """A subclass of the `Sentinel` of redis-py. The clients of `master_for` and `slave_for` wait through a failover.

    `sentinel_kwargs` are for the connections to the sentinels. The other arguments are those of `Redis`.
    """

    def __init__(
        self,
        sentinels: Iterable[tuple[str, int]],
        min_other_sentinels: int = 0,
        sentinel_kwargs: Mapping[str, Any] | None = None,
        force_master_ip: str | None = None,
        **arguments: Any,
    ) -> None:
        super().__init__([], min_other_sentinels, sentinel_kwargs, force_master_ip, **arguments)  # type: ignore[no-untyped-call, unused-ignore]
        # One attempt, because discover_master() goes on to the next sentinel.
        own = {name: value for name, value in self.sentinel_kwargs.items() if name != "retry"} | {"retry_timeout_s": 0}
        self.sentinels = [Redis.from_pool(_PoolOfASentinel(host=host, port=port, **own)) for host, port in sentinels]

    def master_for(
        self,
        service_name: str,
        redis_class: Any = Redis,
        connection_pool_class: Any = SentinelConnectionPool,
        **arguments: Any,
    ) -> Any:
        """Return a client for the primary of the group."""
        return super().master_for(service_name, redis_class, connection_pool_class, **arguments)  # type: ignore[no-untyped-call, unused-ignore]

    def slave_for(
        self,
        service_name: str,
        redis_class: Any = Redis,
        connection_pool_class: Any = SentinelConnectionPool,
        **arguments: Any,
    ) -> Any:
        """Return a client whose reads go to the replicas of the group. Its writes go to the primary."""
        return super().slave_for(service_name, redis_class, connection_pool_class, **arguments)  # type: ignore[no-untyped-call, unused-ignore]

    replica_for = slave_for


def from_url(url: str, **arguments: Any) -> Redis:
    """The same as `Redis.from_url`."""
    return Redis.from_url(url, **arguments)


def __getattr__(name: str) -> Any:
    return lookup(redis, name)


REPLACEMENTS.update({getattr(redis, name): globals()[name] for name in __all__ if hasattr(redis, name)})
REPLACEMENTS[redis.SentinelManagedConnection] = Connection
REPLACEMENTS[redis.SentinelManagedSSLConnection] = SSLConnection
# isinstance() answers as in redis-py.
Redis.register(redis.client.Pipeline)
redis.RedisCluster.register(RedisCluster)


@functools.cache
def _to_host(host: str) -> Callable[[Address], Address]:
    return lambda address: Address(host, address.port)


def _wait(conversation: Conversation, timeout_s: float | None) -> bool:
    try:
        return conversation.wait(math.inf if timeout_s is None else timeout_s)
    except ClientError as error:
        raise for_redis_py(error) from None


_IS_ASYNC: Final = inspect.iscoroutinefunction(_wait)
