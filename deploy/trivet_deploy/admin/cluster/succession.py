"""Lets a replica take the place of a node that leaves, so that the shard stays. No write is lost."""

from typing import Final

from trivet_deploy.admin.cluster.rebalancing import SETTLE_TIMEOUT_S
from trivet_deploy.admin.cluster.view import Cluster, ClusterView, wait_until_none
from trivet_deploy.admin.queries.sampling import ask_cluster_nodes
from trivet_deploy.model.cluster_nodes import NodeView, own_view
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import as_dict

# A node gives a manual failover up after five seconds.
_RETRY_INTERVAL_S: Final = 6.0


async def primary_of_shard(cluster: Cluster, view: ClusterView, node: NodeView) -> NodeView | None:
    """Return the owner of the slots of a node's shard, also if the node failed before a failover. None if unknown."""
    owners = {each.id: each for each in view.primaries if each.slots}
    primary_id = view.primary_of(node.primary_id or node.id)
    if primary_id in owners:
        return owners[primary_id]
    (reply,) = await cluster.connection(view.primaries[0].address).call_all([("CLUSTER", "SHARD-IDS")])
    shards = {} if isinstance(reply, ErrorReply) else as_dict(reply)
    shard = shards.get(node.id.encode())
    return next((each for each in owners.values() if shard and shards.get(each.id.encode()) == shard), None)


async def hand_over(cluster: Cluster, primary: NodeView, successor: NodeView) -> None:
    """Let a replica take over, and wait until all nodes know that. Raises ClusterProblem."""
    server = cluster.connection(successor.address)
    retry_at_s = cluster.runtime.now_s()

    async def missing() -> str:
        nonlocal retry_at_s
        nodes = await ask_cluster_nodes(server)
        members = [node for node in nodes if node.is_usable]
        known = [node for each in members for node in await ask_cluster_nodes(cluster.connection(each.address))]
        if own_view(nodes).primary_id != primary.id:
            is_followed = any(node.is_usable and node.primary_id == primary.id for node in known)
            is_owner = any(node.id == primary.id and node.slots for node in known)
            return f"some nodes still regard {primary.address} as a primary" if is_followed or is_owner else ""
        # Primaries vote only for a node that they know as a replica.
        is_known = all(node.primary_id == primary.id for node in known if node.id == successor.id)
        if is_known and cluster.runtime.now_s() >= retry_at_s:
            await server.call("CLUSTER", "FAILOVER")
            retry_at_s = cluster.runtime.now_s() + _RETRY_INTERVAL_S
        return f"{successor.address} has not taken over: see its log. The same command continues from here"

    await wait_until_none(missing, SETTLE_TIMEOUT_S, cluster.runtime)
    cluster.notify(f"{primary.address} has handed over its slots")
