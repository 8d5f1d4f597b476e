"""Nodes of one shard get to know each other, even if the node that could introduce them has failed.

A node accepts a stranger only by MEET, or from the gossip of a node that it knows. If a replica is down while another
one joins, and the primary then fails, no such gossip comes. So the newcomer introduces itself:

    learn    A node also takes failed nodes from gossip, if they are in its shard.
    vouch    It owes such a node an introduction if the author of the gossip has a link to it, and so counts it as a
             member. A forgotten node still hears gossip, in the answers to its PINGs, but has no such link.
    meet     When the node answers as a node of this shard, it gets MEET, until its gossip names the newcomer.

The MEET of CLUSTER MEET is repeated in the same way. Otherwise only one of the two nodes might know the other.
"""

from trivet_node.cluster import messages, sending
from trivet_node.cluster.membership import handshake_timeout_ms
from trivet_node.cluster.messages import NodeRecord
from trivet_node.cluster.nodes import FAIL, NEVER, ClusterNode, Introduction, same_shard
from trivet_node.cluster.state import ANNOUNCE_SOON, ClusterState


def announce_failed_nodes(state: ClusterState) -> None:
    """Let this primary's next heartbeat name the failed nodes of its shard. Call this when it has a new replica."""
    for node in state.other_nodes():
        if node.flags & FAIL != 0 and same_shard(node, state.myself):
            state.unannounced_nodes[node.id] = node
            state.todo |= ANNOUNCE_SOON


def learns_failed_node(state: ClusterState, record: NodeRecord) -> bool:
    """Return whether to add a failed node from gossip. Nodes that forget it at different times must not take turns."""
    return record.shard_id == state.myself.shard_id and record.id not in state.forgotten


def vouch(state: ClusterState, node: ClusterNode, author: ClusterNode) -> None:
    """Note that the gossip of `author` has mentioned a node that may not know this one yet."""
    if any(link.number < 0 and link.node is author for link in state.links.values()):
        node.introduction = Introduction.DUE
        state.save_change_of(node)


def meet_if_due(state: ClusterState, node: ClusterNode) -> None:
    """Call this when `node` has answered over this node's own link, and so has shown its ID and its shard."""
    is_due = node.introduction is Introduction.DUE and same_shard(node, state.myself)
    if not (is_due or node.introduction is Introduction.MET) or not node.link_is_up:
        return
    if node.met_ms == NEVER or state.now_ms - node.met_ms > handshake_timeout_ms(state):
        node.met_ms = state.now_ms
        meet = sending.encode_heartbeat(state, messages.MEET, sending.known_nodes(state))
        sending.send(state, node.link, messages.MEET, meet)
