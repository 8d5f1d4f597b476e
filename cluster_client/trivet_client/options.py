"""The options of a client, and the forms in which users give addresses."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from ssl import SSLContext
from typing import Any, Final, Literal, TypedDict

from attrs import Attribute, Factory, field, fields_dict, frozen, validators

from trivet_client.callbacks import plain_function
from trivet_client.events import Event
from trivet_wire.addresses import Address, parse_address

# The values of the option `retry_lost`.
RetryLost = Literal["auto", "safe", "always", "never"]
# A user (None: the default one) and a password.
Credentials = tuple[str | None, str | None]

# A string is `host:port`.
AddressLike = Address | str | tuple[str, int]

NAMES_OF_REDIS_PY: Final = {
    "db": "database",
    "socket_timeout": "response_timeout_s",
    "socket_connect_timeout": "connect_timeout_s",
    "health_check_interval": "health_check_interval_s",
    "max_connections": "max_connections_per_node",
}


def as_addresses(addresses: Iterable[AddressLike]) -> tuple[Address, ...]:
    """Return the addresses that a user gave. Raises ValueError if there is none, or a string is not an address."""
    if isinstance(addresses, str | Address):
        addresses = [addresses]
    result = tuple(as_address(each) for each in addresses)
    if not result:
        raise ValueError("at least one address is needed")
    return result


def as_address(address: AddressLike) -> Address:
    """Return one address that a user gave. A path with the port 0 is a unix socket. Raises ValueError."""
    host = address if isinstance(address, str) else address.host if isinstance(address, Address) else address[0]
    if "://" in host or ("@" in host and not host.startswith("/")):
        # The text can contain a password, so the error does not show it.
        raise ValueError("an address has the form host:port; use from_url() for a URL")
    if isinstance(address, str):
        address = parse_address(address)
    elif not isinstance(address, Address):
        address = Address(host, int(address[1]))
    if not 0 <= address.port <= 65535:
        raise ValueError(f"the port of {address} must be from 0 to 65535")
    return address


def _as_prefixes(prefixes: Iterable[bytes | str]) -> tuple[bytes, ...]:
    if isinstance(prefixes, str | bytes):
        raise TypeError("prefixes must be a list of strings, not one string")
    return tuple(each.encode() if isinstance(each, str) else each for each in prefixes)


@frozen(kw_only=True)
class NearCache:
    """The limits of the near cache, which keeps replies in the client until the server invalidates them.

    max_entries, max_bytes   beyond either, the least recently used replies are dropped
    max_age_s                no reply is used for longer
    prefixes                 cache only keys that begin with one of these; empty: all keys

    The client empties the cache when a primary begins to refuse reads, as one does that is cut off. Heartbeats find
    that out: two a second, and ten while the cache is in use. Behind sentinels, the client asks once a second whether
    there was a failover. The blocking client sends heartbeats only during calls, so its first read after a pause of
    over two seconds goes to the server. In a cluster, missing keys are not cached.
    """

    max_entries: int = field(default=10_000, validator=validators.ge(1))
    max_bytes: int = field(default=64 * 1024 * 1024, validator=validators.ge(1))
    max_age_s: float = field(default=60.0, validator=validators.gt(0))
    prefixes: tuple[bytes, ...] = field(default=(), converter=_as_prefixes)


def _function(_options: object, attribute: "Attribute[Any]", value: object) -> None:
    # The value may be a password, so the error does not show it.
    if value is not None and not callable(value):
        raise TypeError(f"{attribute.name} must be a function")


def _plain_function(_options: object, attribute: "Attribute[Any]", value: object) -> None:
    if value is not None:
        plain_function(attribute.name, value)


def _none_or(kind: type) -> Callable[[object, "Attribute[Any]", object], None]:
    def check(_options: object, attribute: "Attribute[Any]", value: object) -> None:
        if value is not None and not isinstance(value, kind):
            raise TypeError(f"{attribute.name} must be {kind.__name__} or None, not {type(value).__name__}")

    return check


class OptionArguments(TypedDict, total=False):
    """The type of the keyword arguments of clients, for type checkers. It has the names of `Options`."""

    username: str | None
    password: str | None
    client_name: str | None
    tls: SSLContext | None
    database: int
    read_from_replicas: bool
    retry_lost: RetryLost
    retry_timeout_s: float
    fail_fast: bool
    fail_fast_after_s: float
    max_waiting_calls: int
    connect_timeout_s: float
    response_timeout_s: float
    health_check_interval_s: float
    max_connections_per_node: int
    credentials: Callable[[], Credentials | Awaitable[Credentials]] | None
    credentials_refresh_s: float
    address_remap: Callable[[Address], AddressLike] | None
    protocol: Literal[2, 3]
    near_cache: NearCache | None
    on_event: Callable[[Event], object] | None


@frozen(kw_only=True)
class Options:
    """The settings of a client. The clients and their from_url() take each of them as a keyword argument.

    username, password        sent by AUTH on every connection
    client_name               the name of the connections in CLIENT LIST
    tls                       an `ssl.SSLContext`, which is used as it is. A `rediss://` URL can name files instead
    database                  sent by SELECT on every connection; in a cluster, others than 0 need `cluster-databases`
    read_from_replicas        send commands that only read to replicas, whose data may be old. If a pipeline writes in
                              a slot, its reads in that slot go to the primary.
    retry_lost                what to do if the connection breaks before a command's reply. With "auto", the client asks
                              servers with synchronous replication what has run, so each command runs exactly once.
                              With other servers, it repeats reads, and raises ConnectionLost for writes.
                              "safe" repeats commands with the same effect and reply if they run twice (reads, SET
                              without NX or GET, MSET, EXPIRE), and raises ConnectionLost for others (INCR, LPUSH,
                              DEL). "always" repeats all commands, so each runs at least once. "never" repeats none,
                              so each runs at most once. A repeated SET can undo another client's SET or DEL.
    retry_timeout_s           the time for one call, with its transfer, redirections, failovers and lost connections.
                              The default is 10 seconds, or `response_timeout_s` if that is longer; 0 allows one
                              attempt. The time that a command such as BLPOP is meant to block does not count, nor the
                              time in which a long pipeline advances. While the shard is well, the time in which the
                              application blocks its event loop does not count either.
    fail_fast                 after one call has waited in vain for a shard, further calls to it raise
                              ClusterUnavailable at once, until a probe in the background gets an answer. The probe
                              follows a failover, and ends if nobody has wanted the shard for a minute. Reads still go
                              to replicas if they may. The releases, renewals and acknowledgements of recipes keep
                              their whole time.
    fail_fast_after_s         with `fail_fast`, only one call waits for a shard for its whole `retry_timeout_s`. The
                              others have waited in vain after this time.
    max_waiting_calls         the most calls that wait for one shard while it is suspect or down. A pipeline counts as
                              one. Further calls raise ClusterUnavailable at once, except the releases, renewals and
                              acknowledgements of recipes.
    connect_timeout_s         the time to connect to a node, and again for each step of the login. The lookup of a host
                              name can take 15 seconds more.
    response_timeout_s        a connection counts as broken if the server is silent for this long while a reply is
                              due. A read keeps waiting for a primary that is only busy, so that it does not run twice.
    health_check_interval_s   a call takes a new connection in place of one that has been idle for this long, which a
                              gateway or firewall may have forgotten; 0: never
    max_connections_per_node  the most connections to one node. Blocking commands, searches, WATCH and WAIT need one
                              each, and wait at this limit. All other calls share one, and the confirmed writes of
                              recipes another if there is room. Subscriptions and one blocking call connect in any case.
    credentials               a function that returns (username, password) within 30 seconds. A plain one runs in a
                              thread, and an async one in the client's event loop, or by asyncio.run() if the client
                              blocks. All connections share its result. The client calls it again when a server refuses
                              that result, and with growing pauses if it fails.
    credentials_refresh_s     the client also calls `credentials` this often, and sends a changed result on its open
                              connections. The blocking client does so only during calls.
    address_remap             a function that takes an address that a node or a sentinel has named, and returns the
                              address at which the client can reach that server
    protocol                  2 for RESP2; 3 for RESP3, or RESP2 if the server lacks it
    near_cache                keep replies in the client; see `NearCache`
    on_event                  a function that receives each `Event`. It must return quickly.
    """

    username: str | None = None
    password: str | None = field(default=None, repr=False)
    client_name: str | None = None
    tls: SSLContext | None = field(default=None, repr=False, validator=_none_or(SSLContext))
    database: int = field(default=0, validator=validators.ge(0))
    read_from_replicas: bool = False
    retry_lost: RetryLost = field(default="auto", validator=validators.in_(("auto", "safe", "always", "never")))
    connect_timeout_s: float = field(default=1.0, validator=validators.gt(0))
    response_timeout_s: float = field(default=5.0, validator=validators.gt(0))
    retry_timeout_s: float = field(
        default=Factory(lambda self: max(10.0, self.response_timeout_s), takes_self=True), validator=validators.ge(0)
    )
    fail_fast: bool = False
    fail_fast_after_s: float = field(default=1.0, validator=validators.ge(0))
    health_check_interval_s: float = field(default=0.0, validator=validators.ge(0))
    max_waiting_calls: int = field(default=100_000, validator=validators.ge(1))
    max_connections_per_node: int = field(default=1024, validator=validators.ge(1))
    credentials: Callable[[], Credentials | Awaitable[Credentials]] | None = field(
        default=None, repr=False, validator=_function
    )
    credentials_refresh_s: float = field(default=60.0, validator=validators.gt(0))
    address_remap: Callable[[Address], AddressLike] | None = field(default=None, repr=False, validator=_plain_function)
    protocol: Literal[2, 3] = field(default=3, validator=validators.in_((2, 3)))
    near_cache: NearCache | None = field(default=None, validator=_none_or(NearCache))
    on_event: Callable[[Event], object] | None = field(default=None, repr=False, validator=_plain_function)

    def __attrs_post_init__(self) -> None:
        if self.credentials is not None and (self.username, self.password) != (None, None):
            raise ValueError("give either credentials, or username and password")
        if self.near_cache is not None and self.protocol == 2:
            raise ValueError("near_cache needs protocol 3")

    def remap(self, address: Address) -> Address:
        """Return the address to connect to. Raises ValueError if `address_remap` fails."""
        if self.address_remap is None:
            return address
        try:
            return as_address(self.address_remap(address))
        except Exception as error:
            raise ValueError(f"address_remap failed for {address}: {error!r}") from error


def as_options(arguments: Mapping[str, Any]) -> Options:
    """Return the options for a user's keyword arguments. Raises TypeError or ValueError, which name the option."""
    known = fields_dict(Options)
    for name, value in arguments.items():
        if name not in known:
            advice = NAMES_OF_REDIS_PY.get(name) or f"one of {', '.join(known)}"
            raise TypeError(f"unknown option {name}: use {advice}")
        if known[name].type in (int, float) and not isinstance(value, int | float):
            hint = " (math.inf for no limit)" if known[name].type is float else ""
            raise TypeError(f"{name} must be a number{hint}, not {type(value).__name__}")
    return Options(**arguments)
