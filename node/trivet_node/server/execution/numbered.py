"""Number the requests of a client with a session, and find out which of them are writes. The engine calls these:

    call_plain()                     run a command on one key that needs no checks
    begin_request() end_request()    enclose any other request
    end_turn()                       the client's requests so far have run

The effects of such a client are not propagated when its command ends. They wait for receipts.store(), which adds the
record and so makes one transaction of both (rule X2). A run of plain commands shares one record. It is stored before
anything else can see or propagate their effects.
"""

from mypy_extensions import i64

from trivet_node.clients.client import BLOCKED, CLOSE_AFTER_REPLY, Client
from trivet_node.command import WRITE, Command
from trivet_node.receipts.numbering import Numbering
from trivet_node.receipts.references import LARGE_BYTES
from trivet_node.server.connections.pause import PausedWait
from trivet_node.server.execution import large_replies, receipts
from trivet_node.server.execution.execute import call
from trivet_node.server.state import Server


def call_plain(server: Server, client: Client, numbering: Numbering, command: Command, arguments: list[bytes]) -> bool:
    """Run a command that neither blocks nor propagates by itself. Return whether it has ended the run."""
    changes = _changes(server)
    begin = client.reply.position()
    numbering.begin_request(begin)
    client.last_command = command
    call(server, client, command, arguments)
    if client.reply.position() - begin >= LARGE_BYTES and server.propagation.enabled:
        large_replies.note(client, numbering, command, arguments, client.queued)
    # The effects may be those of an earlier command of the run.
    has_effects = command.flags & WRITE != 0 and server.propagation.has_effects()
    numbering.end_request(client.reply.position(), has_effects or _changes(server) != changes)
    if not server.keyspace.ready and server.frozen_view is None:
        return False
    receipts.store(server, client, numbering)
    return True


def begin_request(server: Server, client: Client, numbering: Numbering) -> i64:
    """End the run of plain commands. Return the argument `changes` of end_request()."""
    receipts.store(server, client, numbering)
    numbering.begin_request(client.reply.position())
    return _changes(server)


def end_request(server: Server, client: Client, numbering: Numbering, changes: i64) -> None:
    if client.flags & BLOCKED != 0:
        # A postponed request is read again, and gets its number then.
        numbering.is_waiting = not isinstance(server.blocking.wait_of(client.id), PausedWait)
    else:
        # SCRIPT LOAD may run twice. So it needs no receipt.
        is_repeatable = client.last_command is not None and client.last_command.name == "script|load"
        has_effects = server.call_depth == 0 and server.propagation.has_effects() and not is_repeatable
        numbering.end_request(client.reply.position(), has_effects or _changes(server) != changes)
    receipts.store(server, client, numbering)


def end_turn(server: Server, client: Client, numbering: Numbering) -> None:
    """End the run of plain commands, and copy the replies before the output leaves."""
    receipts.store(server, client, numbering)
    numbering.copy_replies(client.reply)
    if numbering.must_close and client.parser.buffered() == 0:
        client.flags |= CLOSE_AFTER_REPLY


def _changes(server: Server) -> i64:
    return server.keyspace.dirty + server.pubsub.published
