"""Reads the values of `--trivet-at`: which groups of servers a suite expects, at which addresses, with which logins.

Values that share an address mean the same group. Apart from that, each address of a single node is a server of its
own, whereas addresses of clusters or sentinels belong together unless their service names or passwords differ.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any
from urllib.parse import parse_qsl, unquote

import attrs
import pytest

from trivet_deploy.testing.addresses.redirection import key_of
from trivet_wire.config_text import quoted

Place = tuple[str, int]

_VALUE = (
    r"(?:(?P<role>server|cluster|sentinels|primary|replica)=)?(?:(?P<scheme>[\w+-]+)://)?"
    r"(?:(?P<user>[^:/?]*?)(?::(?P<password>[^/?]*))?@)?(?P<hosts>[^/?@]*)(?P<path>/[^?@]*)?(?:\?(?P<query>.*))?"
)
_HOST = r"(?:\[([0-9a-fA-F:.]+)\]|([\w.-]*))(?::(\d{1,5}))?"
_SCHEME_WORDS = {"redis", "valkey", "async", "sentinel", "cluster"}
_NAME_PARAMETERS = ("service_name", "master_name", "service", "sentinelMasterId")
# Addresses with these roles lead to the nodes behind sentinels.
_NODE_ROLES = ("primary", "replica")
_PORT_MAX = 65535
_USAGE = (
    "takes an address or URL such as localhost:6379, redis://user:password@cache:6379, cluster=localhost:7000 or "
    "sentinels=localhost:26379/mymaster"
)


@attrs.define
class Target:
    """A group of servers. `roles` has its addresses, and `users` the passwords of users other than the default one."""

    fixture: str
    roles: dict[Place, str]
    # Arguments of the fixture's class.
    options: dict[str, str]
    users: dict[str, list[str]]

    def arguments(self) -> dict[str, Any]:
        settings = {}
        for name, passwords in self.users.items():
            login = " ".join(quoted(f">{each}") for each in passwords) if all(passwords) else "nopass"
            settings[f"user {quoted(name)}"] = f"on {login} ~* &* +@all"
        return {**self.options, "settings": settings} if settings else dict(self.options)

    def conflict_with(self, other: Target) -> str | None:
        """Return what the two would have twice if they were one group."""
        roles_differ = any(other.roles.get(place, role) != role for place, role in self.roles.items())
        if self.fixture != other.fixture or roles_differ:
            return "kinds of server"
        differing = (name for name, value in self.options.items() if other.options.get(name, value) != value)
        return next((f"{name.replace('_', ' ')}s" for name in differing), None)

    def absorb(self, other: Target) -> None:
        if conflict := self.conflict_with(other):
            host, port = next((place for place in other.roles if place in self.roles), next(iter(other.roles)))
            raise pytest.UsageError(f"--trivet-at has two {conflict} for {host}:{port}, and can serve only one")
        self.roles |= other.roles
        self.options |= other.options
        for name, passwords in other.users.items():
            self.users.setdefault(name, []).extend(passwords)


def parse_targets(values: Sequence[str]) -> dict[str, Target]:
    """Return the groups by name: `trivet_server`, `trivet_server 2` and so on. Raises UsageError."""
    targets: list[Target] = []
    # Celery separates the URLs of its sentinels by semicolons.
    for new in (_parse(part) for value in values for part in re.split(r";(?=[\w+-]+://)", value)):
        same = [each for each in targets if not each.roles.keys().isdisjoint(new.roles)]
        if not same and new.fixture != "trivet_server":
            same = [each for each in targets if _belongs_to(new, each)][-1:]
        first, *others = *same, new
        for other in others:
            first.absorb(other)
        targets = [each for each in targets if not any(each is other for other in others)] if same else [*targets, new]
    named: dict[str, Target] = {}
    for target in targets:
        number = 1 + sum(each.fixture == target.fixture for each in named.values())
        named[target.fixture if number == 1 else f"{target.fixture} {number}"] = target
    return named


def _belongs_to(new: Target, group: Target) -> bool:
    has_nodes_only = any(set(each.roles.values()).issubset(_NODE_ROLES) for each in (new, group))
    has_same_password = new.options.get("password") == group.options.get("password")
    return (has_nodes_only or has_same_password) and not group.conflict_with(new)


def _parse(value: str) -> Target:
    shown = repr(re.sub(r"(?<=://).*(?=@)|^(?!.*://).*(?=@)|(?<=password=)[^&]*", "***", value))
    found = re.fullmatch(_VALUE, value, re.ASCII)
    words = set(re.findall(r"\w+", (found["scheme"] or "").lower())) if found else set()
    if words & {"rediss", "valkeys", "unix", "socket"}:
        raise pytest.UsageError(f"--trivet-at serves neither TLS nor unix sockets, so it cannot take {shown}")
    if found is None or not words <= _SCHEME_WORDS:
        raise pytest.UsageError(f"--trivet-at {_USAGE}, not {shown}")
    role = found["role"] or ("sentinels" if "sentinel" in words else "cluster" if "cluster" in words else "server")
    default_port = 0 if not words else 26379 if role == "sentinels" else 6379
    places = [_place(text, default_port) for text in found["hosts"].split(",")]
    # A number in the path is a database.
    names = [unquote(part) for part in (found["path"] or "").split("/") if part and not part.isdecimal()]
    if None in places or len(names) > (role == "sentinels"):
        raise pytest.UsageError(f"--trivet-at {_USAGE}, not {shown}")
    query = dict(parse_qsl(found["query"] or ""))
    user = unquote(found["user"] or "") or query.get("username", "default")
    password = unquote(found["password"] or "") or query.get("password", "")
    options = {"password": password if user == "default" else ""}
    if role == "sentinels":
        options["service_name"] = next(filter(None, [*names, *map(query.get, _NAME_PARAMETERS)]), "")
        options["sentinel_password"] = query.get("sentinel_password", "")
    return Target(
        "trivet_sentinels" if role in _NODE_ROLES else f"trivet_{role}",
        dict.fromkeys(filter(None, places), role),
        {name: text for name, text in options.items() if text},
        {} if user == "default" else {user: [password]},
    )


def _place(text: str, default_port: int) -> Place | None:
    if not (found := re.fullmatch(_HOST, text, re.ASCII)) or not 1 <= int(found[3] or default_port) <= _PORT_MAX:
        return None
    return key_of(found[1] or found[2], int(found[3] or default_port))
