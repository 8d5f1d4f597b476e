"""Parses the URLs of from_url(). No error shows a part of the URL, because any part can be a piece of a password.

redis://[[user]:password@]host[:port][,host:port...][/database][?option=value]     rediss:// for TLS
unix://[[user]:password@]/path[?db=1]
redis+sentinel://[[user]:password@]host[:port][,host:port...]/group[/database]     rediss+sentinel:// for TLS
"""

import enum
import functools
import re
import ssl
import warnings
from collections.abc import Callable
from typing import Any, Final, get_args
from urllib.parse import parse_qsl, unquote, urlencode

from attrs import field, frozen

from trivet_client.options import NAMES_OF_REDIS_PY, RetryLost
from trivet_wire.addresses import Address
from trivet_wire.client_tls import ClientFiles
from trivet_wire.host.certificates import trusting_context

_URL: Final = re.compile(
    r"(?:(?P<unix>unix)|(?:redis|valkey)(?P<tls>s)?(?P<sentinel>\+sentinel)?)://"
    r"(?:(?P<user>[^:/?#]*)(?::(?P<password>[^/?#]*))?@)?(?P<hosts>[^/?#@]*)(?P<path>/[^?#@]*)?(?:\?(?P<query>[^#]*))?",
    re.IGNORECASE,
)
_HOST: Final = re.compile(r"(?:\[(?P<ipv6>[^\]]+)\]|(?P<name>[^:\[\]\s]*))(?::(?P<port>[0-9]{1,5}))?")
_HINT: Final = "Escape special characters of a password, as urllib.parse.quote(password, safe='') does"
BOOLEANS: Final = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}


def _boolean(text: str) -> bool:
    return BOOLEANS[text.lower()]


def _verify_mode(text: str) -> ssl.VerifyMode:
    if text.lower() in ("true", "false"):
        return ssl.CERT_REQUIRED if _boolean(text) else ssl.CERT_NONE
    return ssl.VerifyMode(int(text)) if text.isdigit() else ssl.VerifyMode["CERT_" + text.upper().removeprefix("CERT_")]


PARAMETERS: Final[dict[str, Callable[[str], Any]]] = {
    **dict.fromkeys(("username", "password", "client_name"), str),
    **dict.fromkeys(("database", "protocol", "max_connections_per_node", "max_waiting_calls"), int),
    **dict.fromkeys(("retry_timeout_s", "connect_timeout_s", "response_timeout_s"), float),
    **dict.fromkeys(("fail_fast_after_s", "health_check_interval_s"), float),
    **dict.fromkeys(("read_from_replicas", "fail_fast", "ssl_check_hostname"), _boolean),
    **dict.fromkeys(("sentinel_username", "sentinel_password", "ssl_ca_certs", "ssl_certfile", "ssl_keyfile"), str),
    **dict.fromkeys(("ssl_ca_path", "ssl_ca_data", "ssl_password", "ssl_ciphers"), str),
    "ssl_min_version": lambda text: ssl.TLSVersion(int(text)),
    "socket_keepalive": lambda text: text.lower() not in ("0", "f", "false", "n", "no"),
    "retry_lost": {name: name for name in get_args(RetryLost)}.__getitem__,
    "ssl_cert_reqs": _verify_mode,
}
# The options of redis-py that cause a warning, with the reason. One that would change replies or security is an error.
IGNORED: Final = {
    "socket_keepalive_options": "the client sends TCP keep-alive probes after 15 seconds",
    **dict.fromkeys(("retry", "retry_on_timeout", "retry_on_error"), "retry_lost and retry_timeout_s govern retries"),
    **dict.fromkeys(("timeout", "pool_class"), "the client has no pool, and retry_timeout_s limits each call"),
    **dict.fromkeys(("socket_read_size", "parser_class"), "the client has its own way to read replies"),
    **dict.fromkeys(("lib_name", "lib_version"), "use client_name to mark the connections"),
}
_REFUSED: Final = {
    "decode_responses": "pass it to from_url() as an argument",
    **dict.fromkeys(("encoding", "encoding_errors"), "the client always uses UTF-8"),
}


@frozen
class Url:
    """If `group` is not None, `addresses` are those of sentinels. It is empty if the URL names no group."""

    addresses: tuple[Address, ...]
    group: str | None
    options: dict[str, Any] = field(repr=False)
    sentinel_options: dict[str, Any] = field(repr=False)


def match_url(url: str) -> re.Match[str]:
    parts = _URL.fullmatch(url.strip())
    if parts is None:
        raise ValueError(f"not a URL with redis://, rediss://, unix:// or redis+sentinel://. {_HINT}")
    return parts


def parse_url(url: str, overrides: dict[str, Any], trusts_system: bool = False) -> Url:
    """`overrides` replace the options of the URL. Raises ValueError, or OSError for an unreadable certificate.

    With `trusts_system`, the authorities of the URL add to those of the system. Otherwise they replace them.
    """
    parts = match_url(url)
    options: dict[str, Any] = {
        name: unquote(text) for name, text in (("username", parts["user"]), ("password", parts["password"])) if text
    }
    group = None
    if parts["unix"]:
        if parts["hosts"] or not parts["path"]:
            raise ValueError("the URL of a unix socket has the form unix:///path")
        addresses: tuple[Address, ...] = (Address(unquote(parts["path"]), 0),)
    else:
        addresses = tuple(_address(host, 26379 if parts["sentinel"] else 6379) for host in parts["hosts"].split(","))
        path = (parts["path"] or "").strip("/")
        if parts["sentinel"]:
            group, _, path = map(unquote, path.partition("/"))
        if path:
            options["database"] = _value("database", path)
    options |= _query(parts["query"] or "")
    for name, reason in _ignored(options, group is not None, bool(parts["tls"] and overrides.get("tls"))).items():
        warnings.warn(f"trivet_client ignores the option {name}: {reason}", stacklevel=3)
    options = {name: value for name, value in options.items() if name not in (*IGNORED, "socket_keepalive")}
    tls = _take(options, "ssl_")
    if parts["tls"]:
        options["tls"] = overrides.pop("tls", None) or _tls_context(tls, trusts_system)
    elif tls:
        raise ValueError("the parameters ssl_... need a URL with rediss")
    if overrides.get("credentials"):
        options = {name: value for name, value in options.items() if name not in ("username", "password")}
    options |= overrides
    shared = {
        name: options[name] for name in ("tls", "connect_timeout_s", "client_name", "protocol") if name in options
    }
    sentinel_options = shared | _take(options, "sentinel_")
    return Url(addresses, group, options, sentinel_options)


def move_into_url(url: str, options: dict[str, Any]) -> tuple[str, dict[str, Any]]:
    """Return the URL with those `options` that have redis-py's names as parameters, and the remaining options."""
    moved: dict[str, object] = {}
    for name, value in options.items():
        if (
            name in NAMES_OF_REDIS_PY
            or name in IGNORED
            or (name in PARAMETERS and name.startswith(("ssl_", "socket_")))
        ):
            moved[name] = value.value if isinstance(value, enum.Enum) else value
    # In redis-py, None stands for the default. Only for ssl_cert_reqs is it a value.
    query = urlencode({name: value for name, value in moved.items() if value is not None or name == "ssl_cert_reqs"})
    rest = {name: value for name, value in options.items() if name not in moved}
    return url.strip() + ("&" if "?" in url else "?") + query, rest


def _ignored(options: dict[str, Any], has_sentinels: bool, has_tls_argument: bool) -> dict[str, str]:
    """Return the options that have no effect, each with the reason."""
    reasons = {}
    for name, value in options.items():
        if name in IGNORED:
            reasons[name] = IGNORED[name]
        elif name == "socket_keepalive" and not value:
            reasons[name] = "the client always sends TCP keep-alive probes"
        elif name.startswith("sentinel_") and not has_sentinels:
            reasons[name] = "the URL does not begin with redis+sentinel://"
        elif name.startswith("ssl_") and has_tls_argument:
            reasons[name] = "the argument tls replaces it"
        elif name in ("ssl_keyfile", "ssl_password") and "ssl_certfile" not in options:
            reasons[name] = "ssl_certfile is missing"
    return reasons


def _address(text: str, default_port: int) -> Address:
    parts = _HOST.fullmatch(text)
    if parts is None or not 0 < (port := int(parts["port"] or default_port)) <= 65535:
        raise ValueError(f"the URL has an invalid host or port. {_HINT}")
    return Address(unquote(parts["ipv6"] or parts["name"] or "localhost"), port)


def _query(text: str) -> dict[str, Any]:
    pairs = [(NAMES_OF_REDIS_PY.get(name, name), value) for name, value in parse_qsl(text, keep_blank_values=True)]
    for name, _ in pairs:
        if name in _REFUSED:
            raise ValueError(f"the URL cannot set {name}: {_REFUSED[name]}")
        if name not in PARAMETERS and name not in IGNORED:
            raise ValueError(f"the URL has an unknown parameter. Known are: {', '.join(PARAMETERS)}")
    return {name: _value(name, value) if name in PARAMETERS else value for name, value in pairs}


def _value(name: str, text: str) -> Any:
    try:
        return PARAMETERS[name](text)
    except (ValueError, KeyError):
        raise ValueError(f"the URL has an invalid {name}") from None


def _take(options: dict[str, Any], prefix: str) -> dict[str, Any]:
    return {name.removeprefix(prefix): options.pop(name) for name in list(options) if name.startswith(prefix)}


def _tls_context(settings: dict[str, Any], trusts_system: bool) -> ssl.SSLContext:
    authority, certificate, key, password = map(settings.get, ("ca_certs", "certfile", "keyfile", "password"))
    return ClientFiles(
        authority, certificate, key, password, functools.partial(_trusting, settings, trusts_system)
    ).context()


def _trusting(settings: dict[str, Any], trusts_system: bool, authority: str | None) -> ssl.SSLContext:
    context = trusting_context(authority, settings.get("ca_path"), settings.get("ca_data"))
    if trusts_system and (authority or settings.get("ca_path") or settings.get("ca_data")):
        context.load_default_certs()
    mode = settings.get("cert_reqs", ssl.CERT_REQUIRED)
    context.check_hostname = settings.get("check_hostname", True) and mode != ssl.CERT_NONE
    context.verify_mode = mode
    if "ciphers" in settings:
        context.set_ciphers(settings["ciphers"])
    if "min_version" in settings:
        context.minimum_version = settings["min_version"]
    return context
