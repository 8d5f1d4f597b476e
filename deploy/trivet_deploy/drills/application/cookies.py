"""The cookies of the probes, by RFC 6265. No I/O.

http.cookiejar cannot hold a cookie whose domain and path are unknown, like those of --probe-header, and does not tell
whether it has accepted one. `Secure` is ignored, because an application with the settings of production runs without
TLS in a drill.
"""

import math
from contextlib import suppress
from email.utils import mktime_tz, parsedate_tz

import attrs


@attrs.frozen
class _Cookie:
    pair: str
    is_host_only: bool
    expires_at_s: float


class Cookies:
    """`given` is the value of a Cookie header. Those go to each URL for which the server has not replaced them."""

    def __init__(self, given: str) -> None:
        self._given = {_name(each): each.strip() for each in given.split(";") if each.strip()}
        # By name, domain and path. An expired cookie stays, so that the given one of its name does not return.
        self._stored: dict[tuple[str, str, str], _Cookie] = {}

    def header(self, host: str, path: str, now_s: float) -> str:
        """Return the value of the Cookie header for a request, which can be empty."""
        matching = [
            (name, cookie)
            for (name, domain, own_path), cookie in sorted(self._stored.items(), key=lambda each: -len(each[0][2]))
            if (host == domain if cookie.is_host_only else _is_within(host, domain))
            and (path == own_path or path.startswith(own_path.removesuffix("/") + "/"))
        ]
        given = [pair for name, pair in self._given.items() if name not in dict(matching)]
        return "; ".join([*given, *(cookie.pair for _, cookie in matching if cookie.expires_at_s > now_s)])

    def receive(self, set_cookie: str, host: str, path: str, now_s: float) -> None:
        """Follow a Set-Cookie header. One for another domain changes nothing (section 5.3, step 6)."""
        pair, *rest = set_cookie.split(";")
        attributes = {_name(each).lower(): each.partition("=")[2].strip() for each in rest}
        domain = attributes.get("domain", "").removeprefix(".").lower()
        if "=" not in pair or not _is_within(host, domain or host):
            return
        if not (own_path := attributes.get("path", "")).startswith("/"):
            own_path = path.rpartition("/")[0] or "/"
        cookie = _Cookie(pair.strip(), not domain, _expires_at_s(attributes, now_s))
        self._stored[_name(pair), domain or host, own_path] = cookie


def _name(pair: str) -> str:
    return pair.partition("=")[0].strip()


def _is_within(host: str, domain: str) -> bool:
    is_address = host.rpartition(".")[2].isdigit()
    return host == domain or (host.endswith(f".{domain}") and not is_address)


def _expires_at_s(attributes: dict[str, str], now_s: float) -> float:
    with suppress(ValueError, OverflowError):
        return now_s + int(attributes.get("max-age", ""))
    with suppress(ValueError, OverflowError):
        if date := parsedate_tz(attributes.get("expires", "")):
            return mktime_tz(date)
    return math.inf
