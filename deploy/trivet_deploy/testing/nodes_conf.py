"""The saved state (nodes.conf) of nodes that have formed a cluster.

Nodes that start with it form the cluster at once, without CLUSTER MEET and gossip. (Format: Redis 7, nodes.conf.)
"""

from collections.abc import Callable

from trivet_deploy.admin.cluster.placement import slot_ranges
from trivet_deploy.servers.launcher.plan import ClusterPlan
from trivet_wire.addresses import BUS_PORT_OFFSET


def saved_states(plan: ClusterPlan, has_shard_ids: bool, new_id: Callable[[], str]) -> dict[str, str]:
    """Return the contents of nodes.conf for each node, by name."""
    ids = {node.name: new_id() for node in plan.nodes}
    ranges = slot_ranges(plan.shape.primaries)
    # The parts of each line before and after `myself,`.
    lines: dict[str, tuple[str, str]] = {}
    for number, node in enumerate(plan.nodes):
        shard = number % plan.shape.primaries
        shard_id = ids[plan.nodes[shard].name]
        address = f"{node.address}@{node.port + BUS_PORT_OFFSET},{node.address.host}"
        if has_shard_ids:
            address += f",shard-id={shard_id}"
        role = f"slave {ids[node.primary]}" if node.primary else "master -"
        slots = "" if node.primary else " {}-{}".format(*ranges[shard])
        lines[node.name] = f"{ids[node.name]} {address} ", f"{role} 0 0 {shard + 1} connected{slots}\n"
    variables = f"vars currentEpoch {plan.shape.primaries} lastVoteEpoch 0\n"
    return {
        name: "".join(f"{start}{'myself,' * (other == name)}{end}" for other, (start, end) in lines.items()) + variables
        for name in lines
    }
