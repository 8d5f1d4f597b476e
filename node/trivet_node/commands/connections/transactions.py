"""MULTI, EXEC, DISCARD, WATCH and UNWATCH. (Redis: group "transactions"; multi.c.)

Between MULTI and EXEC, the engine queues commands instead of running them. EXEC runs them, unless a command was refused
or a watched key was changed.
"""

from typing import Final

from trivet_node.clients.client import CLOSE_NOW, IN_TRANSACTION, PRIMARY, TRANSACTION_BROKEN, Client
from trivet_node.command import (
    ALLOW_BUSY,
    FAST,
    FINDS_KEYS,
    LOADING,
    MAY_REPLICATE,
    NOSCRIPT,
    READONLY,
    SKIP_SLOWLOG,
    STALE,
    WRITE,
    Command,
    CommandError,
    KeySpec,
)
from trivet_node.server.connections import acl, pubsub
from trivet_node.server.connections.lifecycle import unwatch_all
from trivet_node.server.connections.limits import limit_output
from trivet_node.server.execution.execute import call_observed
from trivet_node.server.replication import bookmarks
from trivet_node.server.state import Server
from trivet_node.server.users import orders as shared_users
from trivet_node.values.progress import PROGRESS, release
from trivet_wire import errors

_USER_COMMANDS: Final = frozenset(["acl|setuser", "acl|deluser", "acl|load", "acl|share"])
_USERS_WITH_RECEIPT: Final = (
    b"EXECABORT Transaction discarded, because a proxy or a session cannot both write data and change shared users"
)
_RULES_CHANGED: Final = (
    b"NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. "
    b"This command is no longer allowed for the following reason: "
)
_REASONS: Final = {
    "command": b"no permission to execute the command or subcommand",
    "key": b"no permission to touch the specified keys",
    "channel": b"no permission to access one of the channels used as arguments",
}


def multi(server: Server, client: Client, arguments: list[bytes]) -> None:
    """MULTI."""
    if client.flags & IN_TRANSACTION != 0:
        raise CommandError(b"ERR MULTI calls can not be nested")
    client.flags |= IN_TRANSACTION
    client.reply.ok()


def discard(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DISCARD."""
    if client.flags & IN_TRANSACTION == 0:
        raise CommandError(b"ERR DISCARD without MULTI")
    discard_transaction(server, client)
    client.reply.ok()


def discard_transaction(server: Server, client: Client) -> None:
    """End the transaction without running the queued commands."""
    client.flags &= ~(IN_TRANSACTION | TRANSACTION_BROKEN)
    client.drop_queued()
    unwatch_all(server, client)


def execute(server: Server, client: Client, arguments: list[bytes]) -> None:
    """EXEC."""
    if client.flags & IN_TRANSACTION == 0:
        raise CommandError(b"ERR EXEC without MULTI")
    if client.flags & TRANSACTION_BROKEN != 0:
        discard_transaction(server, client)
        raise CommandError(errors.EXEC_ABORTED)
    if client.numbering is not None and _writes_and_changes_users(server, client):
        discard_transaction(server, client)
        raise CommandError(_USERS_WITH_RECEIPT)
    if client.watch.broken or _watched_key_expired(server, client):
        discard_transaction(server, client)
        client.reply.null_array()
        return
    unwatch_all(server, client)
    size = len(client.reply)
    client.reply.array(len(client.queued))
    server.stopwatch.start()
    for item in client.queued:
        if client.flags & CLOSE_NOW != 0 and item.command.flags & READONLY != 0 and client.numbering is None:
            # The output was too large. The client gets no more replies, unless it asks for the receipt.
            continue
        denial = acl.check(server, client, item.command, item.arguments, "multi")
        if denial is None:
            errors_before = client.reply.errors
            call_observed(server, client, item.command, item.arguments)
            if client.reply.errors != errors_before and client.flags & PRIMARY != 0:
                # The replica stops with the name of this command.
                client.last_command = item.command
        else:
            client.reply.error(_RULES_CHANGED + _REASONS[denial.reason])
        limit_output(server, client)
        PROGRESS.step()
    if server.pubsub.deferred and server.call_depth == 1:
        pubsub.send_deferred(server, client)
    release(client.queued)
    # While the commands ran, CLIENT LIST still showed the transaction.
    discard_transaction(server, client)
    # Each command has propagated its own changes.
    server.propagation.rewrite_as([])
    if server.shared_users.changes:
        shared_users.hold(server, client, size, is_transaction=True)


def _writes_and_changes_users(server: Server, client: Client) -> bool:
    """The receipt of a write must be stored together with it, and so cannot wait for a vote on shared users."""
    for item in client.queued:
        name = item.command.name
        if name in _USER_COMMANDS or (
            name == "config|set" and b"requirepass" in map(bytes.lower, item.arguments[2::2])
        ):
            writes = any(one.command.flags & (WRITE | MAY_REPLICATE) != 0 for one in client.queued)
            return writes and bool(server.shared_users.state.is_shared)
    return False


def _watched_key_expired(server: Server, client: Client) -> bool:
    """Return whether a watched key has expired since WATCH but is not deleted yet."""
    for (index, key), was_expired in client.watch.keys.items():
        if not was_expired and server.keyspace.database(index).shows_as_expired(key):
            return True
    return False


def watch(server: Server, client: Client, arguments: list[bytes]) -> None:
    """WATCH key [key ...]."""
    if client.flags & IN_TRANSACTION != 0:
        raise CommandError(b"ERR WATCH inside MULTI is not allowed")
    if not client.watch.broken:
        for key in arguments[1:]:
            client.database.watch(key, client.watch)
        server.watchers.add(client.id)
    bookmarks.push_watch(server, client)
    client.reply.ok()


def unwatch(server: Server, client: Client, arguments: list[bytes]) -> None:
    """UNWATCH."""
    unwatch_all(server, client)
    client.reply.ok()


COMMANDS: Final[tuple[Command, ...]] = (
    Command("multi", 1, multi, NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY, "transaction"),
    Command("exec", 1, execute, NOSCRIPT | LOADING | STALE | SKIP_SLOWLOG | FINDS_KEYS, "transaction"),
    Command("discard", 1, discard, NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY, "transaction"),
    Command("watch", -2, watch, NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY, "transaction", KeySpec("RO", last=-1)),
    Command("unwatch", 1, unwatch, NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY, "transaction"),
)
