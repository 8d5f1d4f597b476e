"""Holds output in the running node. machine/held_replies.py has the rules.

serve() suspend()             whom this primary waits for, or that it does not serve
step_down() switch_off()      the node becomes a replica; the mode ends
end_burst()                   acknowledge, release output, ask the members
sort_output() let_pass()      which output of a client waits
note_read()                   a read of keys without unconfirmed writes waits for no disk
"""

from typing import Final

from mypy_extensions import i64

from trivet_node.clients.client import (
    CLOSE_AFTER_REPLY,
    CLOSE_NOW,
    GATED,
    MONITOR,
    PRIMARY,
    REPLICA,
    SENTINEL,
    SUBSCRIBED,
    Client,
)
from trivet_node.command import Command
from trivet_node.persistence.aof import ON
from trivet_node.replication.failover import WAITS_FOR_SYNC
from trivet_node.server.connections import pause
from trivet_node.server.persistence import aof
from trivet_node.server.replication import bookmarks
from trivet_node.server.replication.offsets import count_offsets
from trivet_node.server.slot_migration import slot_ledger
from trivet_node.server.state import Server
from trivet_node.server.synchronous import questions
from trivet_wire.pushes import HELLO_CHANNEL
from trivet_wire.replies import RESP2

_HELLO: Final = HELLO_CHANNEL.encode()
_NEVER_HELD: Final = PRIMARY | REPLICA | SENTINEL


def serve(server: Server, awaited: list[str], timeout_ms: int) -> None:
    """Serve as the primary, and hold output until the members `awaited` have acknowledged it.

    After `timeout_ms` the node closes the clients that wait, and refuses commands until the members answer.
    """
    held = server.held_replies
    was_serving = held.is_serving
    _switch_on(server)
    count_offsets(server)
    held.serve(awaited, timeout_ms, server.stopwatch.clock.monotonic_ms())
    if not was_serving:
        pause.release_clients(server)


def suspend(server: Server, reason: str) -> None:
    """Run no commands on data. They get an error with `reason`; if it is empty, they wait."""
    held = server.held_replies
    if held.is_on and not held.is_serving and held.reason == reason:
        return
    _settle_output(server)
    _switch_on(server)
    held.suspend(reason)
    pause.release_clients(server)


def close_held(server: Server) -> None:
    """Close the clients whose output cannot leave now. They do not learn whether their commands took effect."""
    held = server.held_replies
    _settle_output(server)
    clients = held.drop_held()
    caller = server.caller
    if caller is not None and held.must_hold and caller.flags & _NEVER_HELD == 0 and not caller.runs_dataless_request:
        clients.append(caller)
    for client in clients:
        if client.flags & CLOSE_NOW == 0:
            held.count_closed_client()
            server.close_client(client, CLOSE_NOW)


def step_down(server: Server) -> None:
    """Close the clients that wait, and wait for no members any more. Call this before a primary becomes a replica."""
    if not server.held_replies.is_on:
        # Replicas get a write only when it enters the file, so the successor certainly lacks those in the buffer.
        for client in server.held_replies.held_clients() if server.cluster is not None else []:
            if client.aof_write >= server.aof.next_write:
                server.close_client(client, CLOSE_NOW)
        return
    close_held(server)
    if server.cluster is None and server.role.is_primary:
        # Nothing else would tell these clients that they read from a replica.
        for client in list(server.clients.values()):
            if not _is_exempt(client) and client is not server.caller:
                server.close_client(client, CLOSE_AFTER_REPLY)
    switch_off(server)


def switch_off(server: Server) -> None:
    """Let output wait for no members any more."""
    if server.held_replies.is_on:
        server.held_replies.switch_off()
        bookmarks.end_mode(server)
        pause.release_clients(server)


def acknowledge_as(server: Server, member: str) -> None:
    """Acknowledge each burst to this node's primary as `member`, and answer its questions."""
    link = server.replication.primary_link
    if link is not None and member != server.local_member.name:
        link.stored_offset = -1
    server.local_member.acknowledge_as(member)


def let_pass(client: Client, begin: i64) -> None:
    """Record that the client's output from byte `begin` on shows no data. It waits only behind other output."""
    if client.dataless_bytes == begin:
        client.dataless_bytes = len(client.reply)
        client.flags |= GATED
    _settle(client, begin)


def note_read(server: Server, client: Client, command: Command, arguments: list[bytes], begin: i64) -> None:
    """Call this after a command that reads only the keys that it names. Its output begins at byte `begin`.

    The read itself may have deleted an expired key. Subscribers and monitors can hear of other keys meanwhile.
    """
    if command.accepts(arguments) and client.flags & (SUBSCRIBED | MONITOR) == 0:
        recent = server.held_replies.recent
        keys = command.quick_keys(arguments) if recent.has_unconfirmed else None
        if not recent.has_unconfirmed or (keys is not None and not recent.may_have_changed(keys)):
            _settle(client, begin)


def _settle(client: Client, begin: i64) -> None:
    """Record that the client's output from byte `begin` on shows no unconfirmed write."""
    position = client.reply.position()
    if begin == 0 or client.settled_position == position - len(client.reply) + begin:
        client.settled_position = position


def end_burst(server: Server) -> None:
    """Do what must come between commands and their output."""
    held = server.held_replies
    if server.local_member.name and server.role.link is not None:
        questions.acknowledge(server, server.role.link)
    if held.is_active:
        _advance(server)
    if not held.is_on:
        return
    held.note_lookups(server.keyspace.hits + server.keyspace.misses)
    if len(server.blocking) != 0:
        # A blocked client must soon learn that a member is silent (rule B7).
        held.note_use()
    questions.ask_if_due(server)
    if held.has_timed_out() and not slot_ledger.is_slow(server):
        _give_up(server)
    elif held.is_stalled and held.makes_progress():
        server.log.notice("The members acknowledge writes again. Accepting commands.")
        held.set_stalled(False)


def sort_output(server: Server, client: Client) -> None:
    """Move the client's new output to `client.released`, or hold it."""
    held = server.held_replies
    reply = client.reply
    size: i64 = len(reply)
    is_settled = client.dataless_bytes >= 0 and client.settled_position == reply.position()
    is_unsafe = held.must_hold and size != client.dataless_bytes and not (is_settled and held.may_read)
    client.dataless_bytes = 0
    if size == 0 and not is_unsafe:
        return
    must_wait = client.held_chunks != 0 or (is_unsafe and not _is_exempt(client))
    client.flags |= GATED
    for chunk in reply.take_parts() if reply.is_large() else [reply.take()]:
        if must_wait:
            held.hold(client, chunk, is_settled)
        elif len(chunk) != 0:
            client.released.append(chunk)
    if must_wait and held.is_on:
        questions.ask_if_due(server)


def _is_exempt(client: Client) -> bool:
    """Return whether a connection is a replication link, or belongs to a sentinel."""
    if client.flags & SUBSCRIBED != 0 and client.reply.protocol == RESP2 and _HELLO in client.channels:
        return (
            len(client.channels) == 1 and not client.patterns and not client.shard_channels and client.write_offset == 0
        )
    return client.flags & _NEVER_HELD != 0


def _switch_on(server: Server) -> None:
    if not server.held_replies.is_on:
        _settle_output(server)
        server.held_replies.switch_on(server.replication.history.offset, server.stopwatch.clock.monotonic_ms())


def _advance(server: Server) -> None:
    held, file = server.held_replies, server.aof
    # Saving a ledger writes the file too, so it comes first.
    is_ledger_saved = not held.is_on or slot_ledger.update(server)
    # Outside the mode, an append-only file that is off or incomplete promises nothing.
    stored_write = file.stored_write() if held.is_on or file.state == ON else file.last_write
    is_unfinished = server.call_depth != 0 and server.propagation.has_effects()
    offset, now_ms = server.replication.history.offset, server.stopwatch.clock.monotonic_ms()
    released = held.advance(file.last_write, offset, stored_write if is_ledger_saved else -1, is_unfinished, now_ms)
    for client in released:
        server.mark_pending(client)
    if released and held.is_drained() and server.replication.failover.state == WAITS_FOR_SYNC:
        server.tick_soon()
    if file.unsaved.are_hidden and not is_unfinished:
        held.show_only_stored()


def _settle_output(server: Server) -> None:
    """Decide about the output of the commands so far, before the state changes. That of a running one stays."""
    held = server.held_replies
    if held.is_active:
        aof.flush(server)
        _advance(server)
    for client in server.clients.values():
        if (len(client.reply) == 0 and client.dataless_bytes == 0) or client.flags & _NEVER_HELD != 0:
            continue
        if not held.must_hold:
            let_pass(client, client.dataless_bytes)
        elif client is not server.caller:
            sort_output(server, client)
            server.mark_pending(client)


def _give_up(server: Server) -> None:
    held = server.held_replies
    if held.is_serving and not held.is_stalled:
        server.log.warning(
            f"Replies have waited {held.waiting_ms()} ms for the members. Closing their clients, and refusing "
            "commands until the members answer or the voters permit their removal.",
        )
        held.set_stalled(True)
    close_held(server)
