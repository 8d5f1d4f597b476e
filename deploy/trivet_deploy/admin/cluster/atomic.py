"""Moves slots by CLUSTER MIGRATESLOTS. The nodes do the work, and finish it if this process ends."""

import re
from collections.abc import Callable
from typing import Final

from trivet_deploy.admin.cluster.plan import Move
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterView, Export, parse_exports
from trivet_deploy.admin.queries.connection import UNREACHABLE, ServerConnection, describe
from trivet_deploy.model.cluster_nodes import ranges_of
from trivet_wire.connection import ErrorReply

_POLL_INTERVAL_S: Final = 0.05
# A Trivet node shows the progress of its snapshot in this message.
_KEYS_SENT: Final = re.compile(r"(\d+) of (\d+) keys sent")
# And in this one, that the handover keeps failing. The first attempts have little time, and often fail.
_RETRY: Final = re.compile(r"Trying again after attempt (\d+)")
_ATTEMPTS_UNTIL_NOTICE: Final = 4


class MoveFailed(Exception):
    """Slots have not moved, or not all of them. The cluster may have changed meanwhile."""


async def move_slots(
    cluster: ClusterConnections, view: ClusterView, move: Move, report: Callable[[float], None]
) -> None:
    """Move slots, and report the finished fraction. If cancelled, end the migration. Raises MoveFailed."""
    source = cluster.connection(view.nodes[move.source].address)
    ranges = [bound for limits in ranges_of(move.slots) for bound in limits]
    try:
        await source.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", *ranges, "NODE", move.target)
        export = next(export for export in await _exports(source) if export.target == move.target)
        await follow(cluster, source, export, report)
    except cluster.runtime.cancelled:
        with cluster.runtime.move_on_after(1, shield=True):
            await source.call_all([("CLUSTER", "CANCELSLOTMIGRATIONS")])
        raise
    except (*UNREACHABLE, ErrorReply) as error:
        raise MoveFailed(f"{source.address}: {describe(error)}") from error


async def follow(
    cluster: ClusterConnections, source: ServerConnection, export: Export, report: Callable[[float], None]
) -> None:
    """Wait until a migration has succeeded. Raises MoveFailed, or the errors of ServerConnection.call()."""
    has_notified = False
    while export.state != "success":
        if export.is_over:
            raise MoveFailed(f"{source.address}: {export.message or export.state}")
        sent = _KEYS_SENT.match(export.message)
        if sent:
            report(int(sent[1]) / max(int(sent[2]), 1))
        retry = _RETRY.match(export.message)
        if retry and int(retry[1]) >= _ATTEMPTS_UNTIL_NOTICE and not has_notified:
            cluster.notify(f"{source.address}: {export.message}")
            has_notified = True
        await cluster.runtime.sleep(_POLL_INTERVAL_S)
        current = [each for each in await _exports(source) if each.name == export.name]
        if not current:
            raise MoveFailed(f"{source.address} has restarted")
        export = current[0]


async def _exports(source: ServerConnection) -> list[Export]:
    return parse_exports(await source.call("CLUSTER", "GETSLOTMIGRATIONS"))
