"""Pause clients: postpone their requests until CLIENT PAUSE, FAILOVER or a shutdown is over.

A postponed request returns to its client's parser, and the client is blocked. When a pause ends or becomes less strict,
all postponed requests are read again, in order of arrival. During a pause the data does not change: expired keys are
hidden, not deleted. Replicas and monitors are never paused. The connection to this node's primary is, unless a primary
takes newer data from a replica. Sentinels greet each other on nodes whose writes are paused: a connection that waits
would let them regard the node as down, and replace it during a manual failover.

With synchronous replication, a read that may meet expired data counts as a write, because it must delete that data.

While slots move to another node, only the requests on these slots are postponed: see hold_slots().
(Redis: server.c processCommand, blocked.c BLOCKED_POSTPONE, db.c expireIfNeeded.)
"""

from typing import final

from mypy_extensions import i64

from trivet_node.clients.blocking import FOREVER, Wait
from trivet_node.clients.client import MONITOR, PRIMARY, REPLICA, Client
from trivet_node.clients.pause import DATA, EVERYTHING, NOTHING, WRITES
from trivet_node.command import FINDS_KEYS, MAY_REPLICATE, READONLY, WRITE, Command
from trivet_node.keyspace.expiry import may_have_expired
from trivet_node.server.connections import first_replicas
from trivet_node.server.connections.admission import effective_flags, is_dataless, keys_of, may_write_keys
from trivet_node.server.state import CHECK_SUSPENDED, Server
from trivet_wire.pushes import HELLO_CHANNEL
from trivet_wire.slots import key_slot


@final
class PausedWait(Wait):
    """A client whose request is postponed until the pause ends."""

    def __init__(self, client: Client, arguments: list[bytes]) -> None:
        super().__init__(client, FOREVER)
        self.arguments = arguments
        self.can_be_unblocked = False


def pause(server: Server, purpose: int, kind: int, until_ms: int) -> None:
    """Start or extend the pause for a purpose; see clients/pause.py. `until_ms` is monotonic time."""
    previous_kind = server.pauses.kind
    server.pauses.begin(purpose, kind, until_ms, server.monotonic_ms)
    _apply_change(server, previous_kind)


def kind_for_handover(server: Server) -> int:
    """A synchronous primary also pauses reads, because its successor would not confirm the last ones."""
    return DATA if server.held_replies.is_on else WRITES


def unpause(server: Server, purpose: int) -> None:
    """End the pause for a purpose. Do nothing if there is none."""
    previous_kind = server.pauses.kind
    server.pauses.end(purpose, server.monotonic_ms)
    _apply_change(server, previous_kind)


def end_due_pauses(server: Server) -> None:
    if server.monotonic_ms > server.pauses.until_ms:
        previous_kind = server.pauses.kind
        server.pauses.update(server.monotonic_ms)
        _apply_change(server, previous_kind)


def must_postpone(server: Server, client: Client, command: Command, arguments: list[bytes]) -> bool:
    """Return whether a pause forbids to run the command now, or to queue it for EXEC."""
    end_due_pauses(server)
    if client.flags & (REPLICA | MONITOR) != 0:
        return False
    if server.pauses.held_slots and client.flags & PRIMARY == 0:
        keys = keys_of(client, command, arguments)
        if keys and server.pauses.held_slots[key_slot(keys[0])] != 0:
            return True
    if first_replicas.applies_to(server, client) and may_write_keys(server, client, command, arguments):
        server.has_writes_for_first_replicas = True
        return True
    return _is_paused(server, client, command, arguments)


def _is_paused(server: Server, client: Client, command: Command, arguments: list[bytes]) -> bool:
    kind = server.pauses.kind
    is_suspended = server.checks & CHECK_SUSPENDED != 0 and client.flags & PRIMARY == 0
    if kind == EVERYTHING or (is_suspended and not is_dataless(client, command, arguments)):
        return True
    if kind == NOTHING or (kind == DATA and client.flags & PRIMARY != 0):
        return False
    if _adds_nothing_to_stream(command, arguments):
        return False
    paused_flags = WRITE | MAY_REPLICATE | (READONLY if kind == DATA else 0)
    return effective_flags(server, client, command, arguments) & paused_flags != 0 or (
        server.keyspace.replicates_expiry and _may_meet_expired(server, client, command, arguments)
    )


def _adds_nothing_to_stream(command: Command, arguments: list[bytes]) -> bool:
    """Return whether a request writes nothing during a pause, although its command has the flags of a write."""
    if command.name == "publish":
        return arguments[1] == HELLO_CHANNEL.encode()
    if command.name == "cluster|syncslots":
        return arguments[2] == b"OUTCOME"
    if command.name in ("receipts|open", "receipts|resume"):
        return arguments[-1].upper() == b"NOWAIT"
    return command.name == "receipts|close"


def _may_meet_expired(server: Server, client: Client, command: Command, arguments: list[bytes]) -> bool:
    if command.flags & FINDS_KEYS != 0:
        has_due = any(may_have_expired(database) for database in server.keyspace.expiring_databases)
        return has_due and not is_dataless(client, command, arguments)
    database = client.database
    now_ms = int(server.keyspace.now_ms)
    keys = command.keys(arguments)
    return any(database.is_expired(key) or 0 <= database.field_expiry_times.get(key) < now_ms for key in keys)


def postpone(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Return the request to the client's parser, and block the client until the pause ends."""
    client.parser.unread()
    server.blocking.block(PausedWait(client, arguments))


def hold_slots(server: Server, slots: bytes) -> None:
    """Postpone all requests on the slots that are 1 in `slots`, and no others; empty: on none."""
    if slots == server.pauses.held_slots:
        return
    server.pauses.hold_slots(slots)
    release_clients(server)


def _apply_change(server: Server, previous_kind: i64) -> None:
    """Unblock the paused clients if the pause that applies has become less strict."""
    if server.pauses.kind < previous_kind:
        release_clients(server)


def release_clients(server: Server) -> None:
    """Read all postponed requests again. Those that must still wait are postponed again."""
    for wait in server.blocking.keyless_waits():
        if isinstance(wait, PausedWait):
            server.blocking.release(wait, len(wait.client.reply))
