"""In a cluster, an address of a group can lead to a node of another shard.

An operator has moved a replica by CLUSTER REPLICATE, a node has lost its files and with them its ID, or another server
has got the address. Such a node answers, but it is never promoted or corrected, and it is not the group's primary.
"""

from typing import Final

from trivet_sentinel.machine.state import Group, Node, Sentinel

# The IDs that sentinels make up for the shards of Redis are shorter.
_SHARD_ID_LENGTH: Final = 40


def has_own_id(group: Group) -> bool:
    """Return whether the group's shard ID is the one that its nodes use."""
    return len(group.shard_id) == _SHARD_ID_LENGTH


def belongs_elsewhere(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Redis does not tell its shard. There, only the role that another group has for the node shows it."""
    if not group.cluster:
        return False
    if node.own_shard_id and has_own_id(group):
        return node.own_shard_id != group.shard_id
    if node.role != "slave":
        others = (other.primary for other in sentinel.groups.values() if other.cluster and other is not group)
        return node is not group.primary and any(each.address == node.address for each in others)
    if any(sentinel.follows(node, each) for each in group.nodes()):
        return False
    return any(sentinel.follows(node, each) for other in sentinel.groups.values() for each in other.nodes())


def has_stranger_as_primary(sentinel: Sentinel, group: Group) -> bool:
    """Return whether another node answers in place of the primary. One that has given all slots away is no stranger."""
    primary = group.primary
    return primary.own_node_id not in ("", primary.node_id) and belongs_elsewhere(sentinel, group, primary)
