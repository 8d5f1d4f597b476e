# Generated from trivet_client/client.py by generate.py. Do not edit.
"""The clients: `ClusterClient` for a cluster, `Client` for one server.

    with ClusterClient(["127.0.0.1:7000"]) as c:
        c.set("key", "value")

Any number of callers can use a client at once. It handles redirections, failovers and resharding. A call returns the
server's reply, or raises:

    ServerError           the server replied with an error
    ClusterUnavailable    the command has not run within `retry_timeout_s`
    ConnectionLost        the command may have run (see `Options.retry_lost`)
"""

import copy
import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Literal, Self, TypeVar, Unpack, cast, overload

from attrs import evolve

from trivet_client.arguments import Argument, encode_argument
from trivet_client.commands.base import Key, V, unchanged
from trivet_client.core.batch import Batch
from trivet_client.core.calls import Call
from trivet_client.core.health import Health, HealthCheck
from trivet_client.core.machine import Refresh
from trivet_client.core.near_cache import CacheStatistics
from trivet_client.core.sources import ClusterSource, FixedSource, SentinelSource, Source
from trivet_client.errors import ClusterUnavailable, ServerError, describe
from trivet_client.events import Gap
from trivet_client.options import AddressLike, OptionArguments, Options, RetryLost, as_address, as_addresses, as_options
from trivet_client.porting import advise
from trivet_client.replies import as_text
from trivet_client.routes import Reach, route_of
from trivet_client.slots import key_slot
from trivet_client.sync.across_slots import AcrossSlots
from trivet_client.sync.broadcast import BroadcastCommands
from trivet_client.sync.connection import Connection, open_connection
from trivet_client.sync.cursors import Cursors
from trivet_client.sync.dispatcher import Dispatcher
from trivet_client.sync.pipeline import Pipeline
from trivet_client.sync.scans import Scans
from trivet_client.sync.scripts import Script
from trivet_client.sync.subscription import Subscription
from trivet_client.sync.transaction import Transaction, retry_transaction
from trivet_client.topology import EMPTY, Topology
from trivet_client.urls import parse_url
from trivet_wire.addresses import Address

T = TypeVar("T")


class BaseClient(BroadcastCommands[V], AcrossSlots[V], Scans[V], Cursors[V]):
    """The base class of all clients. Any number of tasks or threads can share a client.

    A client connects at its first call, or at the start of an `with` block, whose end closes it. Each call can
    raise ServerError, ClusterUnavailable or ConnectionLost.
    """

    def __init__(
        self,
        source: Source,
        options: Options,
        decode_responses: bool,
        rng: random.Random | None = None,
    ) -> None:
        # The options of this client, as an `Options`.
        self.options = options
        self._decode = as_text if decode_responses else unchanged
        self._dispatcher = Dispatcher(source, options, rng or random.Random())

    def __enter__(self) -> Self:
        """Connect. Raises ClusterUnavailable or ConnectionRejected."""
        shell = self._dispatcher.runtime.open()
        shell.apply(shell.enter)
        try:
            if self._dispatcher.clustered:
                self._dispatcher.topology()
                shell.apply(shell.machine.connect_to_primaries)
            else:
                # A server that loads its data refuses PING. A proxy without RESP3 may disconnect at COMMAND.
                call = self._dispatcher.calls.call(("COMMAND", "COUNT") if self.options.protocol == 3 else ("PING",))
                shell.run(Batch([call], self.options))
                # Any reply after the handshake will do.
                if not (isinstance(call.outcome, ServerError) and call.link is not None and call.link.was_ready):
                    call.reply()
        except BaseException:
            self.__exit__(None, None, None)
            raise
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        """Close the client at the end of its outermost block."""
        shell = self._dispatcher.runtime.open()
        shell.apply(shell.leave)

    def close(self) -> None:
        """Close all connections. Calls that are under way fail, and subscriptions end."""
        self._dispatcher.runtime.close()

    @property
    def topology(self) -> Topology:
        """The topology as the client knows it. It is empty before the client has connected."""
        shell = self._dispatcher.runtime.latest
        return EMPTY if shell is None else shell.machine.router.topology

    def refresh_topology(self) -> Topology:
        """Fetch the topology now, and return it."""
        return self._dispatcher.refresh()

    def health(self, timeout_s: float = 1.0) -> Health:
        """Ask each shard whether it serves, as a readiness check needs it. A failure is in the result, and not raised.

        The shards have `timeout_s` to answer. A client that has never connected has that time once more to find them.
        """
        if not timeout_s > 0:
            raise ValueError("timeout_s must be greater than 0")
        shell = self._dispatcher.runtime.shell()
        if self.topology is EMPTY:
            shell.run(Refresh(timeout_s))
        check = HealthCheck(self._dispatcher.calls, self.options, timeout_s)
        shell.run(check)
        return check.health

    @property
    def cache_statistics(self) -> CacheStatistics:
        """The hits, misses and size of the near cache."""
        shell = self._dispatcher.runtime.latest
        return CacheStatistics() if shell is None or shell.machine.cache is None else shell.machine.cache.statistics

    def with_options(
        self,
        *,
        read_from_replicas: bool | None = None,
        retry_lost: RetryLost | None = None,
        retry_timeout_s: float | None = None,
        use_near_cache: bool = True,
        fail_fast: bool | None = None,
        fail_fast_after_s: float | None = None,
    ) -> Self:
        """Return a client with other options for its calls. It shares the connections of this one.

        None keeps the value of this client. Without `use_near_cache`, all reads go to a server.
        """
        given = {"read_from_replicas": read_from_replicas, "retry_lost": retry_lost, "retry_timeout_s": retry_timeout_s}
        given |= {"fail_fast": fail_fast, "fail_fast_after_s": fail_fast_after_s}
        changes: dict[str, Any] = {name: value for name, value in given.items() if value is not None}
        view = copy.copy(self)
        view.options = evolve(self.options, near_cache=self.options.near_cache if use_near_cache else None, **changes)
        view._dispatcher = self._dispatcher.with_options(view.options)
        return view

    def as_bytes(self) -> "BaseClient[bytes]":
        """Return a client that does not decode replies. It shares the connections of this one."""
        view: BaseClient[Any] = copy.copy(self)
        view._decode = unchanged
        return view

    def execute_on(self, address: AddressLike, *arguments: Argument) -> Any:
        """Run a command on one node, without redirections or retries."""
        call = self._dispatcher.calls.call(arguments)
        call.node = as_address(address)
        return self._replies_by_node([call])[call.node]

    def execute_on_primaries(self, *arguments: Argument) -> dict[Address, Any]:
        """Run a command without keys on every primary with slots. Return the replies by address."""
        # No node redirects such a command, so only a new topology shows a failover or a new shard.
        topology = (self._dispatcher.refresh if self._dispatcher.clustered else self._dispatcher.topology)()
        return self._replies_by_node(self._dispatcher.calls.calls_to_primaries(arguments, topology))

    def execute_on_nodes(self, *arguments: Argument) -> dict[Address, Any]:
        """Run a command without keys on every primary, and on every replica that can be reached."""
        replies = self.execute_on_primaries(*arguments)
        calls = []
        for address in sorted(self.topology.addresses - self.topology.failed - replies.keys()):
            calls.append(self._dispatcher.calls.call(arguments))
            calls[-1].node = address
        if calls:
            self._dispatcher.run(calls)
        return replies | self._by_node([call for call in calls if not isinstance(call.outcome, ClusterUnavailable)])

    def pipeline(self, transaction: bool = False) -> Pipeline[V]:
        """Return a `Pipeline`, which queues commands and sends them together.

        With `transaction`, the commands run atomically between MULTI and EXEC. Their keys must share a slot.
        """
        return Pipeline(self._dispatcher, self._decode, transaction)

    def watch(self, *keys: Key) -> Transaction[V]:
        """Return a `Transaction` that watches `keys` during an `with` block. It makes one attempt."""
        return Transaction(self._dispatcher, self._decode, keys)

    def transaction(self, body: Callable[[Transaction[V]], T], *keys: Key, value_from_callable: bool = False) -> T:
        """Call `body` with the `Transaction` of watch(), and return its result.

        After a WatchError, `body` is called again until `retry_timeout_s` is over. If `body` ignores the result of
        multi(), as code for redis-py does, this returns the replies of EXEC instead, unless `value_from_callable` is
        true.
        """
        result, replies = retry_transaction(self._dispatcher, lambda: self.watch(*keys), body)
        return result if value_from_callable or replies is None else cast(T, replies)

    def register_script(self, script: Key, *, read_only: bool = False) -> Script:
        """Return a Lua script to call. A `read_only` one is repeated after a lost reply, and can run on replicas."""
        return Script(self._dispatcher, self._decode, script, read_only)

    def subscribe(
        self,
        *channels: Key,
        patterns: Iterable[Key] = (),
        shard_channels: Iterable[Key] = (),
        on_gap: Callable[[Gap], object] | None = None,
    ) -> Subscription[V]:
        """Return a `Subscription`, which subscribes at the start of an `with` block.

        The reader calls `on_gap` when it reaches a place where messages may be missing. If that is a coroutine
        function, a client on asyncio or trio awaits it, and the blocking client raises TypeError here.
        """
        return Subscription(
            self._dispatcher, channels, patterns, self._decode, shard_channels=shard_channels, on_gap=on_gap
        )

    def keyspace_events(self, match: Key = "*", *, on_gap: Callable[[Gap], object] | None = None) -> Subscription[V]:
        """Return a subscription to the changes of matching keys on all shards; see `Message.key` and `Message.event`.

        The setting `notify-keyspace-events` of all nodes must contain K and the wanted classes of events.
        """
        pattern = b"__keyspace@%d__:%b" % (self.options.database, encode_argument(match))
        return self.subscribe(patterns=[pattern], on_gap=on_gap)

    @contextmanager
    def connection(self, key: Key | None = None) -> Iterator[Connection]:
        """Open a `Connection` to the primary that serves `key` (None: any). The end of the block closes it.

        Raises ClusterUnavailable if it cannot connect now.
        """
        self._dispatcher.topology()
        shell = self._dispatcher.runtime.shell()
        call = self._dispatcher.calls.call(("PING",))
        call.slot = None if key is None else key_slot(encode_argument(key))
        address = shell.apply(shell.machine.router.target, call)
        try:
            if address is None:
                raise ConnectionError("no live node is known to serve the key")
            connection = open_connection(address, self.options)
        except OSError as error:
            # The caller's next attempt must find the new primary.
            shell.run(Refresh(0))
            raise ClusterUnavailable(f"{address or 'connection'}: {describe(error)}") from error
        with connection:
            yield connection

    def _ask(self, *arguments: Argument) -> Any:
        words, client = [encode_argument(each) for each in arguments], self.as_bytes()
        route = route_of(words)
        replies = (client.execute_on_nodes if route.reach is Reach.NODES else client.execute_on_primaries)(*words)
        return self._decode(route.join(list(replies.values()), words))

    def _replies_by_node(self, calls: Sequence[Call]) -> dict[Address, Any]:
        self._dispatcher.run(calls)
        return self._by_node(calls)

    def _by_node(self, calls: Sequence[Call]) -> dict[Address, Any]:
        return {
            cast(Address, call.sent_to): call.reply() if call.is_binary else self._decode(call.reply())
            for call in calls
        }


advise(BaseClient, ("pubsub",), "use client.subscribe(channel)")
advise(BaseClient, ("lock",), "use recipes.Lock(client, name)")
advise(BaseClient, ("wait", "waitaof"), "use pipeline.wait() or pipeline.waitaof() after the writes")
advise(BaseClient, ("select",), "use the option database")
advise(BaseClient, ("client_setname",), "use the option client_name")
advise(BaseClient, ("auth", "hello"), "use the options username, password and protocol")
advise(BaseClient, ("monitor", "connection_pool"), "use client.connection() for a connection of your own")
advise(BaseClient, ("json",), "use client.json_get(key) and the other json_ methods")
advise(BaseClient, ("ft",), "use client.ft_search(index, query) and the other ft_ methods")
advise(BaseClient, ("object", "ts", "bf", "cluster", "command"), "use client.execute(name, ...)")


class ClusterClient(BaseClient[V]):
    """A client of a cluster.

    startup_nodes     some of its nodes, as "host:port" or (host, port); one that answers is enough
    decode_responses  return str instead of bytes; the reply to DUMP stays bytes
    rng               the source of random numbers, for reproducible tests
    options           see `Options`
    """

    @overload
    def __init__(
        self: "ClusterClient[bytes]",
        startup_nodes: Iterable[AddressLike],
        *,
        decode_responses: Literal[False] = False,
        rng: random.Random | None = None,
        **options: Unpack[OptionArguments],
    ) -> None: ...

    @overload
    def __init__(
        self: "ClusterClient[str]",
        startup_nodes: Iterable[AddressLike],
        *,
        decode_responses: Literal[True],
        rng: random.Random | None = None,
        **options: Unpack[OptionArguments],
    ) -> None: ...

    @overload
    def __init__(
        self: "ClusterClient[Any]",
        startup_nodes: Iterable[AddressLike],
        *,
        decode_responses: bool,
        rng: random.Random | None = None,
        **options: Unpack[OptionArguments],
    ) -> None: ...

    def __init__(
        self,
        startup_nodes: Iterable[AddressLike],
        *,
        decode_responses: bool = False,
        rng: random.Random | None = None,
        **options: Unpack[OptionArguments],
    ) -> None:
        source = ClusterSource(as_addresses(startup_nodes))
        super().__init__(source, as_options(options), decode_responses, rng)

    @overload
    @classmethod
    def from_url(
        cls, url: str, *, decode_responses: Literal[False] = False, **options: Unpack[OptionArguments]
    ) -> "ClusterClient[bytes]": ...

    @overload
    @classmethod
    def from_url(
        cls, url: str, *, decode_responses: Literal[True], **options: Unpack[OptionArguments]
    ) -> "ClusterClient[str]": ...

    @overload
    @classmethod
    def from_url(
        cls, url: str, *, decode_responses: bool, **options: Unpack[OptionArguments]
    ) -> "ClusterClient[Any]": ...

    @classmethod
    def from_url(
        cls, url: str, *, decode_responses: Any = False, **options: Unpack[OptionArguments]
    ) -> "ClusterClient[Any]":
        """Return a client for a URL such as `redis://user:password@one:7000,two:7000`, or `rediss://` for TLS.

        The parameters of the URL are those of Client.from_url(), and `options` replace them.
        """
        parsed = parse_url(url, dict(options))
        if parsed.group is not None:
            raise ValueError("for a URL of sentinels, use Client.from_url()")
        return cls(parsed.addresses, decode_responses=decode_responses, **parsed.options)


class Client(BaseClient[V]):
    """A client of one server outside cluster mode. `decode_responses` and `options` are as for `ClusterClient`."""

    @overload
    def __init__(
        self: "Client[bytes]",
        host: str = "localhost",
        port: int = 6379,
        *,
        decode_responses: Literal[False] = False,
        **options: Unpack[OptionArguments],
    ) -> None: ...

    @overload
    def __init__(
        self: "Client[str]",
        host: str = "localhost",
        port: int = 6379,
        *,
        decode_responses: Literal[True],
        **options: Unpack[OptionArguments],
    ) -> None: ...

    @overload
    def __init__(
        self: "Client[Any]",
        host: str = "localhost",
        port: int = 6379,
        *,
        decode_responses: bool,
        **options: Unpack[OptionArguments],
    ) -> None: ...

    def __init__(
        self,
        host: str = "localhost",
        port: int = 6379,
        *,
        decode_responses: bool = False,
        **options: Unpack[OptionArguments],
    ) -> None:
        super().__init__(FixedSource(as_address((host, port))), as_options(options), decode_responses, random.Random())

    @overload
    @classmethod
    def from_url(
        cls, url: str, *, decode_responses: Literal[False] = False, **options: Unpack[OptionArguments]
    ) -> "Client[bytes]": ...

    @overload
    @classmethod
    def from_url(
        cls, url: str, *, decode_responses: Literal[True], **options: Unpack[OptionArguments]
    ) -> "Client[str]": ...

    @overload
    @classmethod
    def from_url(cls, url: str, *, decode_responses: bool, **options: Unpack[OptionArguments]) -> "Client[Any]": ...

    @classmethod
    def from_url(cls, url: str, *, decode_responses: Any = False, **options: Unpack[OptionArguments]) -> "Client[Any]":
        """Return a client for a URL. `options` replace those of the URL. Raises ValueError for a wrong URL.

        - `redis://user:password@host:6379/2?retry_timeout_s=3` names a server, a database and options.
        - `rediss://host?ssl_ca_certs=ca.crt&ssl_certfile=me.crt&ssl_keyfile=me.key` uses TLS.
        - `unix:///run/trivet.sock?db=2` names a unix socket.
        - `redis+sentinel://:password@one:26379,two:26379/mymaster/0?sentinel_password=other` follows the primary that
          these sentinels name. `rediss+sentinel://` does so with TLS.

        Escape a password with `urllib.parse.quote(password, safe="")`.
        """
        parsed = parse_url(url, dict(options))
        if parsed.group == "":
            raise ValueError("the URL must name a group: redis+sentinel://host:port/group")
        if parsed.group is None and len(parsed.addresses) > 1:
            raise ValueError("for a URL with several nodes, use ClusterClient.from_url()")
        first = parsed.addresses[0]
        client = cls(first.host, first.port, decode_responses=decode_responses, **parsed.options)
        if parsed.group is not None:
            source = SentinelSource(parsed.addresses, parsed.group, as_options(parsed.sentinel_options))
            client._dispatcher = Dispatcher(source, client.options, random.Random())
        return client
