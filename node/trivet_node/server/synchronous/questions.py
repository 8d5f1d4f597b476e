"""Sends and receives the messages between a primary and its members in the running node.

    the primary    ask_if_due(), receive_acknowledgement(), give_up()
    a member       receive_question(), acknowledge(), answer_while_busy()

replication/member_messages.py has the messages, and machine/acknowledgements.py the rules.
"""

from trivet_node.clients.client import CLOSE_AFTER_REPLY, CLOSE_NOW, Client
from trivet_node.replication.member_messages import (
    FAILED,
    MEMBER,
    SAVING,
    Acknowledgement,
    Farewell,
    Question,
    parse_from_primary,
)
from trivet_node.replication.primary_link import PrimaryLinkState
from trivet_node.replication.replicas import ONLINE, Replica
from trivet_node.server.propagation import feed_stream
from trivet_node.server.slot_migration import slot_ledger
from trivet_node.server.state import Server


def ask_if_due(server: Server) -> None:
    held = server.held_replies
    acknowledgements = held.acknowledgements
    question = acknowledgements.take_question(server.config.replica_lease_milliseconds, held.now_ms)
    if question is None:
        return
    ledger = "" if server.cluster is None else server.cluster.state.table.ledger
    for replica in server.replication.replicas.connected:
        if replica.is_member_link():
            question.ledger = "" if acknowledgements.has_ledger(replica.member) else ledger
            replica.client.reply.raw(question.encode())
            server.mark_pending(replica.client)
    if question.next_ms != 0:
        schedule_heartbeat(server)


def schedule_heartbeat(server: Server) -> None:
    """Let a tick come when the next heartbeat is due, because clients that wait cause no burst."""
    held = server.held_replies
    due_ms = held.acknowledgements.heartbeat_due_ms()
    if held.acknowledgements.is_in_use(held.now_ms) and due_ms > server.monotonic_ms:
        server.drivers.cron.tick_by(due_ms)


def receive_acknowledgement(server: Server, replica: Replica, message: Acknowledgement) -> None:
    held, unsaved = server.held_replies, server.aof.unsaved
    acknowledgements = held.acknowledgements
    if message.status == MEMBER and replica.member != message.member:
        acknowledgements.forget_link(replica, server.monotonic_ms)
        replica.member = message.member
    is_following = replica.state == ONLINE and message.offset <= server.replication.history.offset
    if not (held.is_on and is_following and server.role.is_primary and replica.member == message.member):
        return
    progress, former = acknowledgements.progress.get(message.member), acknowledgements.former_link(replica)
    if former is not None:
        server.close_client(former.client, CLOSE_NOW)
    if former is replica:
        return
    if progress is None and message.status == MEMBER:
        server.tick_soon()
    elif progress is not None and message.status == FAILED and message.member in acknowledgements.awaited:
        unsaved.has_member_failed = True
        if unsaved.are_hidden:
            # This node has stopped writes too, so the member is not late, and is not removed.
            message.status, message.offset = MEMBER, progress.offset
    acknowledgements.receive(replica, message, server.config.replica_lease_milliseconds, server.monotonic_ms)


def give_up(server: Server) -> None:
    """Tell the members that they need not wait for the end of their leases. This node must run no command on data."""
    for replica in server.replication.replicas.connected:
        if replica.is_member_link():
            replica.client.reply.raw(Farewell.GIVES_UP.encode())
            server.close_client(replica.client, CLOSE_AFTER_REPLY)


def remove_from_stream(server: Server, client: Client) -> PrimaryLinkState | None:
    """Keep the running REPLCONF LEASE out of the offset. Return None if `client` is not the link to the primary."""
    link = server.replication.primary_link
    if link is None or link.client is not client:
        return None
    if link.unforwarded_bytes() != 0:
        feed_stream(server, link.take_applied(), link.has_write)
    link.set_applied(client.parser.consumed())
    link.take_applied()
    return link


def receive_question(server: Server, client: Client, question: Question | None) -> None:
    """Take a REPLCONF LEASE. If it is a question, acknowledge() answers it."""
    link = remove_from_stream(server, client)
    if link is None:
        return
    link.question, link.is_answer_deferred = question, False
    if question is not None:
        member = server.local_member
        if member.expect_question(question.next_ms):
            server.drivers.cron.tick_by(member.alert_due_ms(server.monotonic_ms))
        if question.ledger:
            slot_ledger.save(server, question.ledger)


def acknowledge(server: Server, link: PrimaryLinkState) -> None:
    """Tell the primary how far the file has come. Only the answer to a question with a ledger waits for the disk."""
    client, question = link.client, link.question
    status = FAILED if server.aof.write_error() else MEMBER
    is_deferred = question is not None and question.ledger != "" and not slot_ledger.save(server, question.ledger)
    offset = server.aof.stored_offset(server.replication.history.offset)
    if client is None or offset < 0 or server.replication.divergence:
        return
    has_news = status == MEMBER and offset > link.stored_offset
    if not has_news and (question is None or (is_deferred and link.is_answer_deferred)):
        return
    link.stored_offset = max(link.stored_offset, offset)
    if question is not None and is_deferred:
        # The primary hears at once that this node lives. It may count the node as late only if the save is stuck.
        is_saving = not link.is_answer_deferred and slot_ledger.is_slow(server)
        link.is_answer_deferred = True
        status, question = (SAVING, question) if is_saving else (status, None)
    else:
        link.question = None
    client.reply.raw(_answer(server, link, status, question))
    server.mark_pending(client)


def answer_while_busy(server: Server, link: PrimaryLinkState, data: bytes, status: bytes) -> bytes:
    """Take bytes of the stream that must wait for the running command. Return the answer to their last question.

    `status` is BUSY, or MEMBER if this node only waits for its disk, which must not make it late.
    """
    server.drivers.cron.tick_by(server.monotonic_ms)
    messages = [one for one in map(parse_from_primary, link.read_ahead(data)) if isinstance(one, Question | Farewell)]
    question = messages[-1] if messages else None
    # After a farewell, another lease would only delay this node's takeover.
    if not isinstance(question, Question) or server.replication.divergence:
        return b""
    if question.ledger and server.cluster is not None:
        state = server.cluster.state
        if state.is_saving or question.ledger != state.table.ledger:
            # This node cannot save a ledger now, so it only shows that it lives.
            return _answer(server, link, status, None)
    return _answer(server, link, status, question)


def _answer(server: Server, link: PrimaryLinkState, status: bytes, question: Question | None) -> bytes:
    now_ms = server.stopwatch.clock.monotonic_ms()
    return server.local_member.answer(link.stored_offset, status, question, now_ms).encode()
