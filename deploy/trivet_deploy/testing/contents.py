"""Carries the keys, indexes, functions, scripts, settings and users of a group past a test, or to its successor."""

import contextlib
from collections.abc import Sequence

import attrs

from trivet_deploy.testing.breakable import BreakableGroup
from trivet_deploy.testing.cluster import LocalCluster
from trivet_deploy.testing.reset import Baseline, Changes
from trivet_deploy.testing.servers import Server
from trivet_wire.connection import Argument, ErrorReply
from trivet_wire.reply_parsing import info_fields

_TIMEOUT_S = 60.0


@attrs.frozen
class Contents:
    """Each key has its database, its name, the milliseconds until it expires or 0, and the result of DUMP.

    `indexes` are the requests that create the search indexes and their aliases.
    """

    keys: Sequence[tuple[int, bytes, int, bytes]]
    functions: bytes
    scripts: frozenset[bytes]
    changes: Changes
    indexes: Sequence[Sequence[bytes]] = ()


def contents_of(group: BreakableGroup) -> Contents:
    """From now on, clean() leaves the scripts and these users. Raises LocalServerError, ErrorReply or OSError."""
    keys, functions, changes, baselines = [], b"", Changes(), _baselines(group)
    for server in primaries_of(group):
        if server.address.port in baselines:
            changes |= baselines[server.address.port].changes()
        databases, libraries = server.call_all(("INFO", "keyspace"), ("FUNCTION", "LIST"))
        functions = server.call("FUNCTION", "DUMP") if libraries else functions
        for number in (int(name.removeprefix("db")) for name in info_fields(databases)):
            _, names = server.call_all(("SELECT", number), ("KEYS", "*"), timeout_s=_TIMEOUT_S)
            requests = [(command, name) for name in names for command in ("PTTL", "DUMP")]
            _, *replies = server.call_all(("SELECT", number), *requests, timeout_s=_TIMEOUT_S)
            found = zip(names, replies[::2], replies[1::2], strict=True)
            keys += [(number, name, max(left_ms, 0), dump) for name, left_ms, dump in found if dump and left_ms]
    for baseline in baselines.values():
        baseline.keep(changes)
    return Contents(keys, functions, scripts_of(group), changes, _indexes_of(group))


def _indexes_of(group: BreakableGroup) -> Sequence[Sequence[bytes]]:
    """All shards have the same. Only Trivet can tell them."""
    with contextlib.suppress(ErrorReply):
        return [request for server in primaries_of(group)[:1] for request in server.call("FT._DUMP")]
    return ()


def scripts_of(group: BreakableGroup) -> frozenset[bytes]:
    """Return the texts of the cached scripts, as far as the servers can tell them."""
    return frozenset(text for server in _nodes(group) for text in group.environment.scripts(server.folder) or ())


def empty(group: BreakableGroup) -> None:
    """Prepare servers for fill() in the middle of a test. Raises LocalServerError, ErrorReply or OSError."""
    for server in _nodes(group):
        if server.state == "running" and (baseline := _baselines(group).get(server.address.port)):
            baseline.reset()
    group.flush()


def fill(group: BreakableGroup, contents: Contents) -> None:
    """Raises LocalServerError, ErrorReply or OSError."""
    if contents.keys or contents.functions:
        _restore_data(group, contents)
    if contents.indexes:
        primaries_of(group)[0].call_all(("SELECT", 0), *contents.indexes, timeout_s=_TIMEOUT_S)
    for server in _nodes(group):
        cached = group.environment.scripts(server.folder)
        if (cached or frozenset()) != contents.scripts:
            loading = [("SCRIPT", "LOAD", text) for text in sorted(contents.scripts)]
            server.call_all(*([("SCRIPT", "FLUSH")] if cached else []), *loading, timeout_s=_TIMEOUT_S)
    for baseline in _baselines(group).values():
        baseline.apply(contents.changes)


def _restore_data(group: BreakableGroup, contents: Contents) -> None:
    primaries = {server.address.port: server for server in primaries_of(group)}
    loading = [("FUNCTION", "RESTORE", contents.functions)] if contents.functions else []
    requests: dict[int, list[Sequence[Argument]]] = {port: [*loading] for port in primaries}
    for number, name, left_ms, dump in contents.keys:
        port = group.primary_of(name).port if isinstance(group, LocalCluster) else min(primaries)
        requests[port] += [("SELECT", number), ("RESTORE", name, left_ms, dump)]
    for port, server in primaries.items():
        server.call_all(*requests[port], ("PING",), timeout_s=_TIMEOUT_S)


def _nodes(group: BreakableGroup) -> list[Server]:
    return [server for server in group.servers if not server.is_sentinel]


def _baselines(group: BreakableGroup) -> dict[int, Baseline]:
    ports = {server.address.port for server in _nodes(group)}
    return {port: baseline for port, baseline in group._baselines.items() if port in ports}


def primaries_of(group: BreakableGroup) -> list[Server]:
    ports = {node.port for node in group.nodes if node.role == "primary"}
    return [server for server in group.servers if server.address.port in ports]
