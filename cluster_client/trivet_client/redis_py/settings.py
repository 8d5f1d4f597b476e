"""Turns the URLs and arguments of redis-py into the options of a client."""

import warnings
import weakref
from collections.abc import Awaitable, Callable, Hashable, Mapping
from enum import Enum
from functools import partial
from typing import Any, Final
from urllib.parse import quote, unquote, urlencode

from attrs import fields_dict
from redis import CredentialProvider
from redis.connection import DefaultParser
from redis.connection import parse_url as parse_url_of_redis_py

from trivet_client import urls
from trivet_client.core.sources import Source
from trivet_client.options import NAMES_OF_REDIS_PY, Credentials, Options, as_options
from trivet_client.redis_py.prefixes import KeyPrefix
from trivet_wire.addresses import Address

_OBJECTS: Final = frozenset({"tls", "credentials", "credentials_refresh_s", "address_remap", "near_cache", "on_event"})
_PLACE: Final = frozenset({"host", "port", "path", "ssl", "further_hosts", "sentinel_group"})
# The pool of redis-py takes `max_connections`.
_OURS: Final = frozenset(
    {*fields_dict(Options), *NAMES_OF_REDIS_PY, *_PLACE, "credential_provider", "split_transactions"}
    | {"sentinel_username", "sentinel_password", "sentinel_options", "key_prefix", "db_as_prefix"}
)
_IGNORED: Final = urls.IGNORED | {"driver_info": urls.IGNORED["lib_name"]}
_REFUSED: Final = frozenset({"redis_connect_func", "command_packer", "socket_type", "cache", "cache_config"})
# The connection classes of redis-py keep these as attributes, which libraries read.
SHARED: Final = frozenset({"host", "port", "db", "username", "password", "client_name", "protocol", "socket_timeout"})
_SETTINGS: Final["weakref.WeakValueDictionary[object, Settings]"] = weakref.WeakValueDictionary()
# The clusters that this process has met. A later client must find the other nodes if the one in the URL is down.
CLUSTERS: Final[dict[tuple[Address, ...], Source]] = {}


class Settings:
    """All connections with equal arguments share one of these, and through it one client."""

    def __init__(self, arguments: Mapping[str, Any], is_async: bool) -> None:
        self._arguments = arguments
        self._is_async = is_async
        query = {name: value for name, value in arguments.items() if name not in _PLACE}
        # A `Sentinel` has `Options` of its own for its sentinels, which can also differ in TLS.
        of_sentinels: Options | None = query.pop("sentinel_options", None)
        common = query.pop("key_prefix", b"")
        if not isinstance(common, str | bytes):
            raise TypeError("key_prefix must be str or bytes")
        query |= {name: value.value for name, value in query.items() if isinstance(value, Enum)}
        # The URL would replace the bytes of a password that are no UTF-8. This raises ValueError instead.
        query |= {name: value.decode() for name, value in query.items() if isinstance(value, bytes)}
        objects = {name: query.pop(name) for name in _OBJECTS & query.keys()}
        if (provider := query.pop("credential_provider", None)) is not None:
            objects["credentials"] = partial(
                _async_credentials if is_async and _has_async(provider) else _credentials, provider
            )
        self.splits_transactions = _take_flag(query, "split_transactions")
        db_as_prefix = _take_flag(query, "db_as_prefix")
        self.url = urls.parse_url(f"{_place(arguments)}?{urlencode(query)}", objects, trusts_system=True)
        self.options = as_options(self.url.options)
        self.sentinel_options = of_sentinels or as_options(self.url.sentinel_options)
        if self.url.group == "":
            raise ValueError("the URL must name a group: redis+sentinel://host:port/group")
        self.prefix: KeyPrefix | None = None
        # The settings of the sockets, if they are not these. So any number of prefixes share one client.
        self.unprefixed: Settings | None = None
        if common or db_as_prefix:
            database = self.options.database if db_as_prefix else None
            self.prefix = KeyPrefix(common.encode() if isinstance(common, str) else common, database)
            changes = {"db": 0, "database": None} if db_as_prefix else {}
            self.unprefixed = self.changed(changes | {"key_prefix": None, "db_as_prefix": None})

    def changed(self, changes: Mapping[str, Any]) -> "Settings":
        """Return the settings with other arguments, where None is the default. Raises ValueError."""
        kept = {name: value for name, value in self._arguments.items() if name not in changes}
        return settings_of(kept | {name: value for name, value in changes.items() if value is not None}, self._is_async)


def settings_of(arguments: Mapping[str, Any], is_async: bool) -> Settings:
    # The settings keep their arguments alive, so no other object can get the id of one.
    key = is_async, frozenset((name, _as_key(value)) for name, value in arguments.items())
    return _SETTINGS.get(key) or _SETTINGS.setdefault(key, Settings(arguments, is_async))


def _take_flag(query: dict[str, Any], name: str) -> bool:
    text = str(query.pop(name, False)).lower()
    if text not in urls.BOOLEANS:
        raise ValueError(f"{name} must be true or false")
    return urls.BOOLEANS[text]


def _as_key(value: object) -> Hashable:
    try:
        hash(value)
    except TypeError:
        return id, id(value)
    return value


def divide(arguments: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the arguments for `Settings`, and those for the connection class of redis-py. Warn of the others."""
    ours, theirs = {}, {}
    for name, value in arguments.items():
        if name in _IGNORED:
            if value and value is not DefaultParser:  # django-redis always passes it
                warnings.warn(f"trivet_client ignores the option {name}: {_IGNORED[name]}", stacklevel=4)
        elif name in _REFUSED or (name[:4] == "ssl_" and name not in urls.PARAMETERS):
            if value:
                raise TypeError(f"trivet_client cannot honour the argument {name}")
        elif name in _OURS or name in urls.PARAMETERS:
            # In redis-py, None stands for the default, and the arguments for TLS count only with `ssl`.
            if (value is not None or name == "ssl_cert_reqs") and (name[:4] != "ssl_" or arguments.get("ssl")):
                ours[name] = value
        else:
            theirs[name] = value
    return ours, theirs | {name: ours[name] for name in SHARED & ours.keys()}


def with_pool(arguments: dict[str, Any], pool_class: type, connection_class: type) -> dict[str, Any]:
    """Return the arguments for the `Redis` of redis-py: a pool that has those of the connections, and the others."""
    if (pool := arguments.pop("connection_pool", None)) is not None:
        check_class(pool.connection_class, connection_class)
        return arguments | {"connection_pool": pool}
    names = {"single_connection_client", "auto_close_connection_pool"} & arguments.keys()
    own, path = {name: arguments.pop(name) for name in names}, arguments.pop("unix_socket_path", arguments.get("path"))
    place = {"host": "localhost", "port": 6379} if path is None else {"path": path}
    return own | {"connection_pool": pool_class(**{"db": 0, **place, **arguments})}


def check_class(given: type, ours: type) -> None:
    if not issubclass(given, ours):
        raise TypeError(f"this pool would bypass trivet_client: use the ConnectionPool of {ours.__module__}")


def arguments_of_url(url: str) -> dict[str, Any]:
    """Return what redis-py reads in the URL, with its further hosts and its group. Raises ValueError."""
    parts = urls.match_url(url)
    first, _, further = parts["hosts"].partition(",")
    arguments: dict[str, Any] = {"further_hosts": further} if further else {}
    path = parts["path"] or ""
    if parts["sentinel"]:
        group, _, database = path.strip("/").partition("/")
        arguments |= {"sentinel_group": unquote(group), "port": 26379}
        path = f"/{database}"
    if not parts["unix"] and path.strip("/") and not path.strip("/").isdigit():
        raise ValueError("the URL has an invalid database")
    login = parts.string[parts.string.index("//") : parts.start("hosts")]
    parse: Callable[[str], Any] = parse_url_of_redis_py
    arguments |= parse(f"{'unix' if parts['unix'] else 'redis'}:{login}{first}{path}?{parts['query'] or ''}")
    arguments.pop("connection_class", None)
    return arguments | ({"ssl": True} if parts["tls"] else {})


def _place(arguments: Mapping[str, Any]) -> str:
    if "path" in arguments:
        return f"unix://{quote(str(arguments['path']))}"
    host, group = arguments.get("host", "localhost"), arguments.get("sentinel_group")
    hosts = f"{f'[{host}]' if ':' in host else host}:{arguments.get('port', 6379)},{arguments.get('further_hosts', '')}"
    scheme = ("rediss" if arguments.get("ssl") or "tls" in arguments else "redis") + "+sentinel" * (group is not None)
    return f"{scheme}://{hosts.rstrip(',')}/{quote(group or '', safe='')}"


def _has_async(provider: object) -> bool:
    """The async method of the base class would call the blocking one in the event loop, and not in a thread."""
    inherited = CredentialProvider.get_credentials_async
    return getattr(type(provider), "get_credentials_async", inherited) is not inherited


def _credentials(provider: Any) -> Credentials | Awaitable[Credentials]:
    try:
        return _with_user(provider.get_credentials())
    except NotImplementedError:
        return _async_credentials(provider)


async def _async_credentials(provider: Any) -> Credentials:
    return _with_user(await provider.get_credentials_async())


def _with_user(provided: tuple[str, ...]) -> Credentials:
    *username, password = provided
    return username[0] if username else None, password
