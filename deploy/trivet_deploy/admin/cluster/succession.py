"""Lets a replica take the place of a node that leaves, so that the shard stays. No write is lost."""

from trivet_deploy.admin.cluster.handover import Handover
from trivet_deploy.admin.cluster.rebalancing import SETTLE_TIMEOUT_S
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem, ClusterView, wait_until_none
from trivet_deploy.model.cluster_nodes import NodeView
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.reply_parsing import as_dict


async def primary_of_shard(cluster: ClusterConnections, view: ClusterView, node: NodeView) -> NodeView | None:
    """Return the owner of the slots of a node's shard, also if the node failed before a failover. None if unknown."""
    owners = {each.id: each for each in view.primaries if each.slots}
    primary_id = view.primary_of(node.primary_id or node.id)
    if primary_id in owners:
        return owners[primary_id]
    (reply,) = await cluster.connection(view.primaries[0].address).call_all([("CLUSTER", "SHARD-IDS")])
    shards = {} if isinstance(reply, ErrorReply) else as_dict(reply)
    shard = shards.get(node.id.encode())
    return next((each for each in owners.values() if shard and shards.get(each.id.encode()) == shard), None)


async def hand_over(cluster: ClusterConnections, primary: NodeView, successor: NodeView) -> None:
    """Let a replica take over, and wait until all nodes know that. Raises ClusterProblem."""

    async def ask(address: Address, *request: str) -> Reply:
        return await cluster.connection(address).call(*request)

    handover = Handover(successor.address, ask, cluster.runtime.now_s, asks_all=True, primary=primary)
    try:
        await wait_until_none(handover.pursue, SETTLE_TIMEOUT_S, cluster.runtime)
    except ClusterProblem as problem:
        raise ClusterProblem(f"{problem}. The same command continues from here") from problem
    cluster.notify(f"{primary.address} has handed over its slots")
