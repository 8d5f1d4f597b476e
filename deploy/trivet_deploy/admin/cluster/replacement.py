"""Takes nodes back that have lost their data, such as a container whose volume was deleted.

Such a node has a new ID, and the other nodes still know the former one at its address.

    1. a replica replaces the former node, if that owned slots          CLUSTER FAILOVER TAKEOVER
    2. the empty node joins, and copies a primary with few replicas     CLUSTER MEET, CLUSTER REPLICATE
    3. all nodes forget the former node                                 CLUSTER FORGET

Each step can be repeated after an interruption.
"""

from collections.abc import Mapping, Sequence, Set
from typing import Final

from trivet_deploy.admin.cluster import membership, preparation
from trivet_deploy.admin.cluster.view import Cluster, ClusterProblem
from trivet_deploy.admin.queries.cluster_nodes import NodeView, ask_cluster_nodes
from trivet_deploy.admin.queries.connection import UNREACHABLE
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import info_fields

_POLL_INTERVAL_S: Final = 0.1


def former_nodes(nodes: Sequence[NodeView], present_ids: Set[str], addresses: Set[Address]) -> list[NodeView]:
    """Return the nodes that do not exist any more: their addresses belong to nodes with other IDs."""
    return [
        node for node in nodes if node.id not in present_ids and (not node.address.port or node.address in addresses)
    ]


async def take_back(
    cluster: Cluster, present: Mapping[Address, NodeView], wanted: Set[Address], timeout_s: float
) -> None:
    """Let the nodes at the `wanted` addresses be members, and forget the predecessors of all `present` ones.

    `present` are the running nodes as they see themselves. An empty one that is not wanted joins only in the place of
    a former node: otherwise it waits for `add-node`, or has been removed.
    Raises ClusterProblem, and what ServerConnection.call() raises.
    """
    entry = cluster.connection(cluster.entry)
    present_ids, addresses = {node.id for node in present.values()}, present.keys()
    vacancies = len(former_nodes(await ask_cluster_nodes(entry), present_ids, addresses))
    empty = [address for address, node in present.items() if not (node.is_replica or node.slots)]
    empty.sort(key=lambda address: (address not in wanted, address))
    joining = [address for index, address in enumerate(empty) if address in wanted or index < vacancies]
    if not (joining or vacancies):
        return
    deadline = cluster.runtime.now_s() + timeout_s
    while lost := [node for node in former_nodes(await ask_cluster_nodes(entry), present_ids, addresses) if node.slots]:
        if cluster.runtime.now_s() > deadline:
            raise ClusterProblem(f"no replica has taken over slots {' '.join(lost[0].slots)}")
        await _replace(cluster, lost[0], await ask_cluster_nodes(entry))
        await cluster.runtime.sleep(_POLL_INTERVAL_S)
    for address in joining:
        view = await cluster.settled_view(timeout_s)
        node = await membership.find_candidate(cluster, view, address)
        if node.is_replica or node.slots:
            continue
        # A former node is not marked as failed at once.
        gone = {each.id for each in former_nodes(list(view.nodes.values()), present_ids, addresses)}
        primary_id = await membership.choose_primary(cluster, view, address, node.id, gone)
        await preparation.provide(cluster, await preparation.find_needs(cluster, view, address, primary_id))
        if node.id not in view.nodes:
            await membership.join(cluster, view, address, node.id)
        await membership.replicate(cluster, address, primary_id)
        cluster.notify(f"{address} was empty, and is a replica now")
    view = await cluster.settled_view(timeout_s)
    members = [node for node in view.nodes.values() if node.is_usable]
    for former in former_nodes(list(view.nodes.values()), present_ids, addresses):
        await membership.forget(cluster, former.id, members, cluster.notify)


async def _replace(cluster: Cluster, former: NodeView, nodes: Sequence[NodeView]) -> None:
    """Let the replica with the newest data take over. Raises ClusterProblem if there is none."""
    offsets: dict[Address, tuple[bool, int]] = {}
    for replica in nodes:
        if replica.primary_id == former.id and replica.is_usable:
            try:
                info = info_fields(await cluster.connection(replica.address).call("INFO", "replication"))
            except (*UNREACHABLE, ErrorReply):
                continue
            # The offset of a replica that has never reached this primary can be that of another shard.
            has_had_contact = info.get("master_link_down_since_seconds") != "-1"
            offsets[replica.address] = has_had_contact, int(info.get("slave_repl_offset", "0"))
    if not offsets:
        raise ClusterProblem(
            f"the node that owned slots {' '.join(former.slots)} has lost its data, and no replica has them. "
            "Restore its files, or delete those of all nodes"
        )
    newest = max(offsets, key=offsets.__getitem__)
    # After an error the caller looks again. The sentinels can have promoted it meanwhile.
    await cluster.connection(newest).call_all([("CLUSTER", "FAILOVER", "TAKEOVER")])
    cluster.notify(f"{newest} takes over slots {' '.join(former.slots)}, whose primary has lost its data")
