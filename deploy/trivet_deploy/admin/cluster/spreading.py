"""Changes the roles in a running cluster, so that copies and primaries are apart (placement.py).

    1. a primary without a replica gets one that another can spare      CLUSTER REPLICATE
    2. two replicas exchange their primaries                            CLUSTER REPLICATE
    3. a replica takes over from its primary                            CLUSTER FAILOVER

A replica that changes its primary copies all data again. Its former shard lacks this copy meanwhile. So a step begins
only if all nodes work and no slot moves. The first step also completes an interrupted exchange.
"""

from collections.abc import Mapping
from typing import Final

import attrs

from trivet_deploy.admin.cluster import membership, placement, succession
from trivet_deploy.admin.cluster.view import Cluster, ClusterView
from trivet_deploy.admin.queries.cluster_nodes import ask_cluster_nodes, own_view
from trivet_deploy.admin.queries.locations import ask_places
from trivet_deploy.admin.queries.sync_view import sync_problem
from trivet_wire.reply_parsing import info_fields

_SETTLE_TIMEOUT_S: Final = 10.0


async def spread(cluster: Cluster, uptime_min_s: int = 0) -> str:
    """Make all steps that help. Return why that is not possible now, or an empty text.

    No step begins until each node has run for `uptime_min_s`, so that a rolling restart can end first.
    Raises ClusterProblem, and what ServerConnection.call() raises.
    """
    while True:
        view = await cluster.settled_view(_SETTLE_TIMEOUT_S)
        if view.exports or view.open_slots:
            return "slots are moving"
        infos: dict[str, dict[str, str]] = {}
        for node in list(view.nodes.values()):
            if not node.is_usable:
                return f"{node.name} has failed"
            server = cluster.connection(node.address)
            # The other nodes may not know about the last step yet.
            view.nodes[node.id] = attrs.evolve(own_view(await ask_cluster_nodes(server)), address=node.address)
            infos[node.id] = info_fields(await server.call("INFO", "server", "replication"))
            if obstacle := _obstacle(infos[node.id], uptime_min_s):
                return f"{node.address} {obstacle}"
        if len({"host_id" in info for info in infos.values()}) > 1:
            return "only some nodes have a host-id"
        if not await _make_step(cluster, view, infos):
            return ""


def _obstacle(info: Mapping[str, str], uptime_min_s: int) -> str:
    if info.get("master_link_status", "up") != "up" or sync_problem(info):
        return "is not in sync"
    return "has just started" if int(info["uptime_in_seconds"]) < uptime_min_s else ""


async def _make_step(cluster: Cluster, view: ClusterView, infos: Mapping[str, Mapping[str, str]]) -> bool:
    """Return False if no step helps."""
    shards = view.shards
    places = await ask_places(cluster.connection(view.primaries[0].address))
    eligible = [node for node, info in infos.items() if info.get("slave_priority") != "0"]
    if move := placement.replica_to_move(shards, places):
        await _follow(cluster, view, dict([move]))
    elif pair := placement.replicas_to_exchange(shards, places):
        first, second = pair
        await _follow(cluster, view, {first: view.primary_of(second), second: view.primary_of(first)})
    elif pair := placement.failover_to_make(shards, places, eligible):
        await succession.hand_over(cluster, view.nodes[pair[0]], view.nodes[pair[1]])
    else:
        return False
    return True


async def _follow(cluster: Cluster, view: ClusterView, primaries: Mapping[str, str]) -> None:
    """Give replicas new primaries, and wait until they have the data. Both are given by their IDs."""
    for replica, primary in primaries.items():
        cluster.notify(f"{view.name(replica)} becomes a replica of {view.name(primary)}, to keep copies apart")
        await cluster.connection(view.nodes[replica].address).call("CLUSTER", "REPLICATE", primary)
    for replica, primary in primaries.items():
        await membership.replicate(cluster, view.nodes[replica].address, primary)
