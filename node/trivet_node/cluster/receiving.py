"""Handles opened links, closed links and the messages of other nodes.

(Redis: clusterProcessPacket.)
"""

from typing import Final

from trivet_node.cluster import (
    confirmation,
    election,
    introductions,
    manual_failover,
    messages,
    search_transport,
    sending,
    versions,
)
from trivet_node.cluster.claims import collisions, dead_claims, missed_moves, reopened_imports, successors
from trivet_node.cluster.claims.ownership import accept_claim, anticipate_claim, give_up, newer_owners
from trivet_node.cluster.effects import (
    DeliverToShardSubscribers,
    DeliverToSubscribers,
    Disconnect,
    Log,
    Received,
)
from trivet_node.cluster.epochs import NO_DOUBT, observe_epoch
from trivet_node.cluster.failure import clear_failure, has_just_returned, mark_failed, record_report
from trivet_node.cluster.membership import (
    add_gossiped_node,
    attach_link,
    clear_address,
    close_link,
    complete_handshake,
    connect,
    end_introduction,
    is_forgotten,
    mark_link_closed,
    replace_failing_address,
    start_handshake,
    update_address,
    update_details,
    update_own_host,
)
from trivet_node.cluster.messages import Message, MessageError, NodeRecord, decode_message
from trivet_node.cluster.nodes import FAIL, MEET, NEVER, NO_ADDRESS, PFAIL, PRIMARY, REPLICA, ClusterNode, Introduction
from trivet_node.cluster.open_slots import copy_from_primary
from trivet_node.cluster.state import ANNOUNCE, ANNOUNCE_SOON, SAVE, ClusterState, Link
from trivet_wire.record.messages import USERS

_REPLICA_REQUESTS: Final = (messages.AUTH_REQUEST, messages.MANUAL_START)


def link_up(state: ClusterState, number: int) -> None:
    """Send the first message over a link that this node has opened."""
    link = state.links.get(number)
    node = link.node if link is not None else None
    if node is None:
        return
    node.link_is_up = True
    node.failed_connections = 0
    node.refuses_connections = False
    kind = messages.MEET if node.flags & MEET != 0 else messages.PING
    about = sending.known_nodes(state) if kind == messages.MEET else sending.sample_nodes(state)
    node.flags &= ~MEET
    sending.send(state, number, kind, sending.encode_heartbeat(state, kind, about))
    if node.ping_sent_ms == NEVER:
        node.ping_sent_ms = state.now_ms


def link_down(state: ClusterState, number: int, refused: bool) -> None:
    """Remove a closed link. If this node opened it, schedule a new connection. `refused`: the link was never open."""
    link = state.links.pop(number, None)
    if link is not None and link.node is not None and link.node.link == number:
        link.node.refuses_connections = refused
        mark_link_closed(state, link.node)


def replace_full_link(state: ClusterState, number: int) -> None:
    """Close a link with too much unsent data, and connect again if this node had opened it."""
    link = state.links.get(number)
    if link is None:
        return
    state.full_links += 1
    name = "an unknown node" if link.node is None else f"node {link.node.id}"
    state.log("warning", f"Link to {name} closed: {link.unsent_bytes} unsent bytes exceed cluster-link-sendbuf-limit")
    if link.node is not None and link.node.link == number:
        close_link(state, link.node)
        connect(state, link.node)
    else:
        del state.links[number]
        state.effects.append(Disconnect(number))


def receive(state: ClusterState, event: Received, known_records: dict[bytes, NodeRecord]) -> None:
    """Handle a message. `known_records` is the cache of decode_message()."""
    try:
        message = decode_message(event.arguments, known_records, len(state.nodes))
    except MessageError as error:
        state.effects.append(Log("warning", f"Bad message on the cluster bus from {event.peer_host}: {error}"))
        state.effects.append(Disconnect(event.link))
        link_down(state, event.link, refused=False)
        return
    if versions.refuses(state, message, event.peer_host):
        state.effects.append(Disconnect(event.link))
        link_down(state, event.link, refused=False)
        return
    link = state.links.get(event.link)
    if link is None:
        if event.link > 0:
            return
        link = Link(event.link, None, state.now_ms, state.unix_offset_ms)
        state.links[event.link] = link
    received = state.message_counts.received
    received[message.kind] = received.get(message.kind, 0) + 1
    is_answer = message.kind == messages.PONG and len(link.ping_times_ms) != 0
    ping_ms = link.ping_times_ms.pop(0) if is_answer else NEVER
    if message.kind == state.dropped_kind:
        state.log("warning", f"Dropped a {message.kind} message (DEBUG DROP-CLUSTER-PACKET-FILTER)")
        return
    sender = _known_sender(state, message)
    if sender is not None:
        _update_from_header(state, sender, message)
    if link.number < 0:
        attach_link(state, link, message.sender.id, sender)
    if message.kind in messages.HEARTBEATS:
        _handle_heartbeat(state, link, sender, message, event)
        if sender is not None and is_answer:
            sender.answered_ping_ms = ping_ms
    elif message.kind == messages.SEARCH:
        search_transport.receive(state, link, sender is not None, message.payload)
    elif message.kind == messages.RECORD and sender is not None:
        (state.users_inbox if message.payload[0] == USERS else state.record_inbox).append((link.number, message))
    elif sender is not None:
        _update_role_of_requester(state, sender, message)
        _handle_message(state, link, sender, message)


def _update_role_of_requester(state: ClusterState, sender: ClusterNode, message: Message) -> None:
    if message.kind in _REPLICA_REQUESTS and not sender.slots:
        # The sender may have become a replica since the last heartbeat that this node has read. But if it owns
        # slots, it has won its election meanwhile, and the request is late.
        _update_role(state, sender, message.sender)


def _known_sender(state: ClusterState, message: Message) -> ClusterNode | None:
    sender = state.nodes.get(message.sender.id)
    if sender is None or sender is state.myself or sender.is_handshaking():
        return None
    return sender


def _update_from_header(state: ClusterState, sender: ClusterNode, message: Message) -> None:
    """Update the sender's offset, epoch and last contact from the header of any message."""
    sender.data_received_ms = state.now_ms
    if sender.known_by_gossip:
        sender.known_by_gossip = False
        if not state.is_large():
            state.unannounced_nodes[sender.id] = sender
            state.todo |= ANNOUNCE_SOON
    if message.sender.offset > sender.greatest_offset or message.sender.history_id != sender.history_id:
        sender.greatest_offset = message.sender.offset
    if message.kind in messages.HEARTBEATS:
        # Two links lead to each node, so a heartbeat from before a write can arrive after the one that reports it.
        sender.idle_at = message.sender.idle_at if message.sender.offset == sender.greatest_offset else ""
    sender.offset = message.sender.offset
    sender.is_synced = message.sender.is_synced
    sender.history_id = message.sender.history_id
    sender.earlier_ids = message.sender.earlier_ids
    sender.is_loading = message.sender.is_loading
    observe_epoch(state, message.sender.current_epoch)
    if message.sender.flags & PRIMARY != 0 and message.sender.config_epoch > sender.config_epoch:
        sender.config_epoch = message.sender.config_epoch
        observe_epoch(state, sender.config_epoch)
        state.save_change_of(sender)


def _handle_heartbeat(
    state: ClusterState, link: Link, sender: ClusterNode | None, message: Message, event: Received
) -> None:
    record = message.sender
    if message.kind != messages.PONG:
        _send_pong(state, link, sender, message, event)
    if link.number > 0 and not _verify_peer(state, link, message):
        return
    if sender is None:
        sender = _known_sender(state, message)
        if sender is None:
            return
        _update_from_header(state, sender, message)
    if message.kind == messages.PING and link.number < 0:
        link.kinds = record.kinds
        update_address(state, sender, event.peer_host, record)
    if link.number > 0 and message.kind == messages.PONG:
        sender.pong_received_ms = state.now_ms
        sender.ping_sent_ms = NEVER
    elif not sender.link and sender.flags & NO_ADDRESS == 0:
        # The node is up, so connect now instead of at the next attempt.
        connect(state, sender)
    clear_failure(state, sender)
    _update_role(state, sender, record)
    update_details(state, sender, record)
    _update_slots(state, link, sender, record)
    missed_moves.follow_heartbeat(state, sender, record)
    if lost := reopened_imports.follow_heartbeat(state, sender, record):
        give_up(state, sender, lost)
    if state.myself.primary_id == sender.id:
        _follow_primary(state, sender, record)
    collisions.resolve(state, sender, record)
    search_transport.compare_digest(state, sender, record.search_digest)
    _handle_gossip(state, sender, message, event.peer_host)
    if link.number == sender.link:
        introductions.meet_if_due(state, sender)
    if sender.kinds is None and link.number == sender.link:
        sender.kinds = record.kinds
        if confirmation.is_under_way(state):
            confirmation.send_request(state, sender)


def _follow_primary(state: ClusterState, primary: ClusterNode, record: NodeRecord) -> None:
    """Take the open slots and the shard ID of this replica's primary."""
    copy_from_primary(state, record.migrating, record.importing)
    if primary.slots and primary.shard_id not in ("", state.myself.shard_id):
        state.myself.shard_id = primary.shard_id
        state.todo |= SAVE | ANNOUNCE


def _send_pong(state: ClusterState, link: Link, sender: ClusterNode | None, message: Message, event: Received) -> None:
    """Answer a PING or MEET with a PONG. Start a handshake with the sender of a MEET."""
    if message.kind == messages.MEET or not state.myself.host:
        update_own_host(state, event.local_host)
    about = sending.sample_nodes(state)
    if message.kind == messages.MEET and sender is not None and sender not in about:
        # This ends its MEETs.
        about.append(sender)
    host = message.sender.host or event.peer_host
    if message.kind == messages.MEET and sender is None and message.sender.id != state.myself.id:
        start_handshake(state, host, message.sender.port, message.sender.bus_port, 0)
        for record in message.records:
            _meet_gossiped_node(state, record, event.peer_host)
    sending.send(state, link.number, messages.PONG, sending.encode_heartbeat(state, messages.PONG, about))


def _verify_peer(state: ClusterState, link: Link, message: Message) -> bool:
    """Return whether the node at the other end of an outgoing link is the expected one. Complete its handshake."""
    node = link.node
    if node is None:
        return False
    if node.is_handshaking():
        node.ping_sent_ms = NEVER
        complete_handshake(state, node, message.sender)
        if state.nodes.get(message.sender.id) is not node:
            return False
        # Nodes that have joined since the MEET are new to this one.
        about_all = sending.encode_heartbeat(state, messages.PONG, sending.known_nodes(state))
        sending.send(state, link.number, messages.PONG, about_all)
    elif node.id != message.sender.id:
        state.log("debug", f"Node {message.sender.id} answers at the address of node {node.id}")
        clear_address(state, node)
        return False
    return True


def _update_role(state: ClusterState, sender: ClusterNode, record: NodeRecord) -> None:
    if record.flags & PRIMARY != 0:
        if not sender.is_primary():
            state.make_primary(sender)
            state.unannounced_nodes[sender.id] = sender
    elif sender.slots and successors.precedes_claim(state, sender, record):
        return
    elif record.flags & REPLICA != 0 and (not sender.is_replica() or sender.primary_id != record.primary_id):
        anticipate_claim(state, sender, record)
        state.make_replica(sender, record.primary_id)
        if record.primary_id == state.myself.id:
            introductions.announce_failed_nodes(state)


def _update_slots(state: ClusterState, link: Link, sender: ClusterNode, record: NodeRecord) -> None:
    """Accept the sender's claim on slots, and send it an UPDATE about each newer claim."""
    if sender.is_replica() or not record.slots:
        sender.is_replaced = False
        if sender.id == state.predecessor_id:
            state.predecessor_id = successors.earlier_predecessor(state)
            state.todo |= SAVE
    if record.flags & PRIMARY != 0:
        missed_moves.defend(state, sender, record, record.doubt != NO_DOUBT)
        accept_claim(state, sender, record.config_epoch, record.slots)
    primary = state.shard_primary(sender)
    owners = dead_claims.unknown_to(state, sender, record)
    if primary is not None and record.slots != primary.slots and record.slots & ~primary.slots:
        owners += newer_owners(state, primary, record.config_epoch, record.slots)
    for owner in dead_claims.disown_replaced(state, sender):
        sending.send_message(state, link.number, messages.UPDATE, [messages.encode_claim(owner, owner.slots)])
    for owner in owners:
        state.log("verbose", f"Node {sender.id} does not know the claim of {owner.id}: sending an UPDATE")
        sending.send_message(
            state, link.number, messages.UPDATE, [messages.encode_claim(owner, owner.slots & ~state.table.unclaimed)]
        )


def _handle_gossip(state: ClusterState, sender: ClusterNode, message: Message, sender_host: str) -> None:
    for record in message.records:
        node = state.nodes.get(record.id)
        if node is None:
            node = _meet_gossiped_node(state, record, sender_host)
        elif node is state.myself:
            end_introduction(state, sender)
        elif node is not sender:
            if sender.is_primary():
                record_report(state, node, sender, record.flags & (PFAIL | FAIL) != 0)
                if record.idle_at or node.idle_reports:
                    node.idle_reports[sender.id] = record.idle_at
            replace_failing_address(state, node, record, sender_host)
        if node is not None and node.introduction is Introduction.NOT_VOUCHED:
            introductions.vouch(state, node, sender)


def _meet_gossiped_node(state: ClusterState, record: NodeRecord, sender_host: str) -> ClusterNode | None:
    """Add a node of another node's gossip, and return it. Return None if it is known, or must not be added."""
    if record.id in state.nodes or record.flags & NO_ADDRESS != 0 or is_forgotten(state, record.id):
        return None
    has_failed = record.flags & FAIL != 0
    # A failed node of another shard appears in gossip again when it is back.
    if not record.host or not record.bus_port or (has_failed and not introductions.learns_failed_node(state, record)):
        return None
    node = add_gossiped_node(state, record, sender_host)
    if has_failed:
        mark_failed(state, node)
    return node


def _handle_message(state: ClusterState, link: Link, sender: ClusterNode, message: Message) -> None:
    if message.kind == messages.FAIL:
        node = state.nodes.get(message.payload[0].decode("latin-1"))
        if node is None or node is state.myself or node.flags & FAIL != 0:
            return
        if not has_just_returned(state, node):
            state.log("notice", f"Node {node.id} marked FAIL: reported by node {sender.id}")
            mark_failed(state, node)
    elif message.kind == messages.UPDATE:
        for record in message.records:
            _handle_update(state, record)
    elif message.kind == messages.PUBLISH:
        state.effects.append(DeliverToSubscribers(message.payload[0], message.payload[1]))
    elif message.kind == messages.PUBLISH_SHARD:
        state.effects.append(DeliverToShardSubscribers(message.payload[0], message.payload[1]))
    elif message.kind == messages.AUTH_REQUEST:
        election.answer_vote_request(state, link, sender, message)
        manual_failover.note_vote_request(state, sender, message)
    elif message.kind == messages.AUTH_ACK:
        election.count_vote(state, sender, message.sender.current_epoch)
    elif message.kind in (messages.MANUAL_START, messages.MANUAL_PAUSED):
        manual_failover.receive(state, link, sender, message)
    elif message.kind == messages.CLAIM_REQUEST:
        _update_role(state, sender, message.sender)
        _update_slots(state, link, sender, message.sender)
        confirmation.answer_request(state, link, sender, message.sender.slots, message.payload[0])
    elif message.kind == messages.CLAIM_ACK:
        confirmation.count_answer(sender, message.payload[0])


def _handle_update(state: ClusterState, record: NodeRecord) -> None:
    node = state.nodes.get(record.id)
    if node is None or node is state.myself:
        return
    dead_claims.contest(state, node, record.config_epoch, record.slots)
    if record.config_epoch <= node.config_epoch:
        expected = record.slots & dead_claims.expected_slots(state, node)
        if expected and node.is_primary() and record.config_epoch == node.config_epoch:
            accept_claim(state, node, record.config_epoch, (node.slots & ~state.table.unclaimed) | expected)
        return
    if node.is_replica():
        state.make_primary(node)
    node.config_epoch = record.config_epoch
    state.todo |= SAVE
    missed_moves.defend(state, node, record, False)
    accept_claim(state, node, record.config_epoch, record.slots)
