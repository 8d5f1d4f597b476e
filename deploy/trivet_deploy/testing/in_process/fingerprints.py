"""Tells without a request whether a node is as it was. That makes health checks and the clean start cheap.

A group asks its questions by requests, on every back end. Where a node has the fingerprint with which a question was
answered before, the group takes that answer. So a fingerprint must contain all that such an answer depends on.
"""

from collections.abc import Callable, Hashable, Mapping
from operator import attrgetter
from typing import Final

from trivet_deploy.testing.environment import Aspect
from trivet_deploy.testing.in_process.machines import GroupMachine, GroupNode
from trivet_node.cluster.nodes import MYSELF
from trivet_node.config.settings import SETTINGS
from trivet_node.server.state import Server

_SETTING_VALUES: Final = attrgetter(*dict.fromkeys(row.attribute for row in SETTINGS.values()))


def fingerprint(machine: GroupMachine, aspect: Aspect) -> Hashable:
    """Return None if only a request can tell. Nothing in the world may run meanwhile."""
    host = machine.host
    if not isinstance(machine, GroupNode) or not machine.is_ready or host is None or host.is_paused or host.is_blocked:
        return None
    return _FINGERPRINTS[aspect](machine.server)


def _view(server: Server) -> Hashable:
    assert server.cluster is not None
    return frozenset(
        (node.id, node.shard_id, node.flags & ~MYSELF, node.slots, node.hostname, node.port, node.has_data())
        for node in server.cluster.state.nodes.values()
    )


def _health(server: Server) -> Hashable:
    link = server.replication.primary_link
    is_up = server.cluster is None or server.cluster.state.healthy
    is_at_risk = bool(server.synchronous.save_error or server.aof.data_at_risk())
    return server.checks, is_at_risk, is_up, None if link is None else link.state


def _slots(server: Server) -> Hashable:
    assert server.cluster is not None
    state = server.cluster.state
    myself, table = state.myself, state.table
    return myself.id, myself.flags, myself.slots, tuple(table.migrating), tuple(table.importing)


def _settings(server: Server) -> Hashable:
    if server.scripts.scripts or server.stopwatch.slow_log or server.acl_log.latest(1) or server.pauses.kind:
        return None
    return _SETTING_VALUES(server.config), tuple(server.users.lines())


def _data(server: Server) -> Hashable:
    has_data = server.keyspace.size() or server.scripts.libraries.libraries or server.search.catalog.has_indexes()
    return None if has_data else "none"


def _waits(server: Server) -> Hashable:
    return None if len(server.blocking) else "none"


_FINGERPRINTS: Final[Mapping[Aspect, Callable[[Server], Hashable]]] = {
    "view": _view,
    "health": _health,
    "slots": _slots,
    "settings": _settings,
    "data": _data,
    "waits": _waits,
}
