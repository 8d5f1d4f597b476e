"""Heartbeats: when to ping each node, connect to it, or mark it as failing.

(Redis: clusterCron.)
"""

from typing import Final

from trivet_node.cluster import sending
from trivet_node.cluster.failure import answer_timeout_ms, mark_possibly_failing, pfail_due_ms, unreachable_due_ms
from trivet_node.cluster.membership import close_link, connect, handshake_timeout_ms, remove_node
from trivet_node.cluster.nodes import NEVER, NO_ADDRESS, ClusterNode, earliest
from trivet_node.cluster.state import ClusterState

# Each interval one more node is pinged: of a few random nodes, the one with the oldest pong.
RANDOM_PING_INTERVAL_MS: Final = 1000
_RANDOM_PING_SAMPLE: Final = 5
# Fractions of the time for an answer. Of two nodes, the one with the greater ID waits this much longer before it pings.
_SECOND_PING_DIVISOR: Final = 10
# A ping may be sent this much early, together with others.
_EARLY_PING_DIVISOR: Final = 16
# In a large cluster, pings leave early at the multiples of this fraction in Unix time. Waking up costs a node more than
# a message. If the clocks of the nodes agree, each wakes up once for the pings of many others.
_BEAT_DIVISOR: Final = 8


def next_check_ms(state: ClusterState, node: ClusterNode) -> int:
    """Return when check_nodes() must check a node again, or NEVER."""
    if node.is_handshaking():
        timeout_ms = node.created_ms + handshake_timeout_ms(state)
        return timeout_ms if node.link else min(timeout_ms, node.reconnect_at_ms)
    silence_ms = pfail_due_ms(state, node)
    unreachable_ms = unreachable_due_ms(state, node)
    if unreachable_ms > state.now_ms:
        silence_ms = earliest(silence_ms, unreachable_ms)
    if node.flags & NO_ADDRESS != 0:
        return state.now_ms if node.ping_sent_ms == NEVER else silence_ms
    if not node.link:
        return earliest(silence_ms, node.reconnect_at_ms)
    return earliest(silence_ms, _next_ping_ms(state, node))


def _next_ping_ms(state: ClusterState, node: ClusterNode) -> int:
    """Return when to ping a node, or to replace its link because no answer comes."""
    timeout_ms = answer_timeout_ms(state, node)
    created_ms = state.links[node.link].created_ms
    if not node.link_is_up:
        return created_ms + timeout_ms
    if node.ping_sent_ms == NEVER:
        # A ping and its pong inform both nodes, so only one of the two needs to ping.
        due_ms = max(node.last_received_ms(), created_ms) + timeout_ms // 2
        if node.id < state.myself.id:
            return due_ms + timeout_ms // _SECOND_PING_DIVISOR
        if state.is_large():
            return due_ms - (due_ms + state.unix_offset_ms) % max(1, timeout_ms // _BEAT_DIVISOR)
        return due_ms
    # Over a slow link, an answer may need most of the shorter time. A new connection would take even longer.
    reply_timeout_ms = timeout_ms if timeout_ms < state.options.node_timeout_ms else timeout_ms // 2
    return max(created_ms + timeout_ms, max(node.ping_sent_ms, node.last_received_ms()) + reply_timeout_ms)


def check_nodes(state: ClusterState) -> None:
    """Ping, reconnect to, mark as PFAIL or remove each node for which it is time."""
    for node in list(state.nodes.values()):
        if node is state.myself or state.nodes.get(node.id) is not node:
            continue
        if node.is_handshaking():
            _check_handshake(state, node)
        elif node.flags & NO_ADDRESS == 0:
            _check_link(state, node)
        elif node.ping_sent_ms == NEVER:
            # No ping can reach it, so it is silent from now on.
            node.ping_sent_ms = state.now_ms
        pfail_ms = pfail_due_ms(state, node)
        if pfail_ms != NEVER and pfail_ms <= state.now_ms and not node.is_handshaking():
            mark_possibly_failing(state, node)


def _check_handshake(state: ClusterState, node: ClusterNode) -> None:
    if state.now_ms >= node.created_ms + handshake_timeout_ms(state):
        remove_node(state, node)
    elif not node.link and state.now_ms >= node.reconnect_at_ms:
        connect(state, node)


def _check_link(state: ClusterState, node: ClusterNode) -> None:
    if not node.link:
        if state.now_ms >= node.reconnect_at_ms:
            connect(state, node)
        return
    due_ms = _next_ping_ms(state, node)
    if sending.can_ping(node):
        # Pings that are due soon go out together, so that an idle node wakes up less often.
        early_ms = 0 if state.is_large() else answer_timeout_ms(state, node) // _EARLY_PING_DIVISOR
        if due_ms <= state.now_ms + early_ms:
            sending.ping(state, node)
    elif due_ms <= state.now_ms:
        # The connection may be broken without an error: open a new one.
        close_link(state, node)
        connect(state, node)


def ping_random_node(state: ClusterState) -> None:
    """Ping a random node whose last pong is older than the interval."""
    latest_ms = state.now_ms - RANDOM_PING_INTERVAL_MS
    candidates = [node for node in state.other_nodes() if sending.can_ping(node) and node.pong_received_ms <= latest_ms]
    if len(candidates) > _RANDOM_PING_SAMPLE:
        candidates = state.random.sample(candidates, _RANDOM_PING_SAMPLE)
    if candidates:
        sending.ping(state, min(candidates, key=_heard_ms))


def _heard_ms(node: ClusterNode) -> int:
    return node.pong_received_ms
