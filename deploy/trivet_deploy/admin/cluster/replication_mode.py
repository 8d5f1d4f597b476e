"""Switches running nodes between asynchronous and synchronous replication. It can be repeated after an interruption.

The setting of a primary decides for its shard. So primaries are the last to switch on, and the first to switch off.
"""

from collections.abc import Sequence

from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem, wait_until_none
from trivet_deploy.model.info import MODE_SETTING, SYNC, is_active, sync_problem
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import info_fields


async def set_mode(cluster: ClusterConnections, nodes: Sequence[Address], mode: str) -> None:
    """Raises ClusterProblem, and what ServerConnection.call() raises."""
    is_primary = {address: (await _info(cluster, address))["role"] == "master" for address in nodes}
    for address in sorted(nodes, key=is_primary.__getitem__, reverse=mode != SYNC):
        try:
            await cluster.connection(address).call("CONFIG", "SET", MODE_SETTING, mode)
        except ErrorReply as error:
            raise ClusterProblem(f"{address} refuses: {error}") from error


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
