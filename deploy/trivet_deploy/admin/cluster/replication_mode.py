"""Switches running nodes between asynchronous and synchronous replication. It can be repeated after an interruption.

The setting of a primary decides for its shard. So primaries are the last to switch on, and the first to switch off.
"""

from collections.abc import Sequence
from functools import partial
from typing import Final

from trivet_deploy.admin.cluster.view import ClusterConnections, wait_until_none
from trivet_deploy.model.info import MODE_SETTING, SYNC, is_active, is_mode_named, sync_problem
from trivet_node.config import in_sync
from trivet_node.config.loading import load_config
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import as_dict, info_fields

_SETTLE_TIMEOUT_S: Final = 10.0
# A node that has just restarted, or has become the primary, refuses `sync` until the sentinels have connected again.
_SENTINELS_TIMEOUT_S: Final = 3.0


async def obstacle_to_default(cluster: ClusterConnections, nodes: Sequence[Address]) -> str:
    """Return why the nodes of a ready system cannot take the default, `sync`, or an empty text.

    Raises ClusterProblem, and what ServerConnection.call() raises.
    """
    for address in nodes:
        info = await _info(cluster, address)
        if info.get("replication_mode") != SYNC and is_mode_named(info):
            is_chosen = "replication_mode_named" in info
            return f"{address} has {MODE_SETTING} async" if is_chosen else f"{address} is Redis or a Trivet before 0.11"
        try:
            values = as_dict(await cluster.connection(address).call("CONFIG", "GET", *in_sync.SETTING_NAMES))
        except ErrorReply as error:
            return f"{address} refuses CONFIG: {error}"
        options = [f"--{name.decode()} {value.decode()}" for name, value in values.items()]
        if conflict := in_sync.sync_conflict(load_config(options, lambda _: [])):
            return conflict
    if info_fields(await cluster.connection(nodes[0]).call("INFO", "cluster"))["cluster_enabled"] == "1":
        view = await cluster.settled_view(_SETTLE_TIMEOUT_S)
        if view.exports or view.open_slots:
            return "synchronous replication cannot begin while slots are moving"
        if len(view.nodes) > len(nodes):
            return "the cluster has further nodes: `trivet cluster replication sync` switches them all"
    return ""


async def set_mode(cluster: ClusterConnections, nodes: Sequence[Address], mode: str, appendfsync: str = "") -> None:
    """Without `appendfsync`, the nodes keep theirs. Raises ClusterProblem, and what ServerConnection.call() raises."""
    further = ("appendfsync", appendfsync) if appendfsync else ()
    is_primary = {address: (await _info(cluster, address))["role"] == "master" for address in nodes}

    async def refusal(address: Address) -> str:
        try:
            await cluster.connection(address).call("CONFIG", "SET", MODE_SETTING, mode, *further)
        except ErrorReply as error:
            return f"{address} refuses: {error}"
        return ""

    for address in sorted(nodes, key=is_primary.__getitem__, reverse=mode != SYNC):
        if await refusal(address):
            await wait_until_none(partial(refusal, address), _SENTINELS_TIMEOUT_S, cluster.runtime)


async def save_settings(cluster: ClusterConnections, nodes: Sequence[Address], mode: str) -> None:
    for address in nodes:
        try:
            await cluster.connection(address).call("CONFIG", "REWRITE")
        except ErrorReply as error:
            cluster.warn(f"{address} cannot save the mode: {error}. Its next start needs `{MODE_SETTING} {mode}`")


async def wait_for_mode(cluster: ClusterConnections, nodes: Sequence[Address], mode: str, timeout_s: float) -> None:
    """Wait until all nodes are members, or until none is. Raises ClusterProblem."""

    async def missing() -> str:
        for address in nodes:
            info = await _info(cluster, address)
            if (problem := sync_problem(info)) or is_active(info) != (mode == SYNC):
                return f"{address} has not switched yet, and keeps trying: {problem or 'see its log'}"
        return ""

    await wait_until_none(missing, timeout_s, cluster.runtime)


async def _info(cluster: ClusterConnections, address: Address) -> dict[str, str]:
    return info_fields(await cluster.connection(address).call("INFO", "replication"))
