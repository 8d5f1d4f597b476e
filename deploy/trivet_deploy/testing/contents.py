"""Carries the keys and functions of a group to the group that replaces it."""

from collections.abc import Sequence

import attrs

from trivet_deploy.testing.cluster import LocalCluster
from trivet_deploy.testing.group import ServerGroup
from trivet_deploy.testing.servers import Server
from trivet_wire.connection import Argument
from trivet_wire.reply_parsing import info_fields

_TIMEOUT_S = 60.0


@attrs.frozen
class Contents:
    """Each key has its database, its name, the milliseconds until it expires or 0, and the result of DUMP."""

    keys: Sequence[tuple[int, bytes, int, bytes]]
    functions: bytes


def contents_of(group: ServerGroup) -> Contents:
    """Raises LocalServerError, ErrorReply or OSError."""
    keys, functions = [], b""
    for server in _primaries(group):
        databases, libraries = server.call_all(("INFO", "keyspace"), ("FUNCTION", "LIST"))
        functions = server.call("FUNCTION", "DUMP") if libraries else functions
        for number in (int(name.removeprefix("db")) for name in info_fields(databases)):
            _, names = server.call_all(("SELECT", number), ("KEYS", "*"), timeout_s=_TIMEOUT_S)
            requests = [(command, name) for name in names for command in ("PTTL", "DUMP")]
            _, *replies = server.call_all(("SELECT", number), *requests, timeout_s=_TIMEOUT_S)
            found = zip(names, replies[::2], replies[1::2], strict=True)
            keys += [(number, name, max(left_ms, 0), dump) for name, left_ms, dump in found if dump and left_ms]
    return Contents(keys, functions)


def fill(group: ServerGroup, contents: Contents) -> None:
    """Raises LocalServerError, ErrorReply or OSError."""
    if not contents.keys and not contents.functions:
        return
    primaries = {server.address.port: server for server in _primaries(group)}
    loading = [("FUNCTION", "RESTORE", contents.functions)] if contents.functions else []
    requests: dict[int, list[Sequence[Argument]]] = {port: [*loading] for port in primaries}
    for number, name, left_ms, dump in contents.keys:
        port = group.primary_of(name).port if isinstance(group, LocalCluster) else min(primaries)
        requests[port] += [("SELECT", number), ("RESTORE", name, left_ms, dump)]
    for port, server in primaries.items():
        server.call_all(*requests[port], ("PING",), timeout_s=_TIMEOUT_S)


def _primaries(group: ServerGroup) -> list[Server]:
    ports = {node.port for node in group.nodes if node.role == "primary"}
    return [server for server in group.servers if server.address.port in ports]
