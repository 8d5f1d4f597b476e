"""Decide whether a command may run now, after the engine has checked its name and its number of arguments.

Each reason to refuse is one function that returns the error or None. Their order is that of Redis. The engine asks only
for clients in a special state, or while any of Server.checks is set. (Redis: server.c processCommand.)
"""

from typing import Final

from mypy_extensions import i64

from trivet_node.clients.client import (
    HAS_REFUSALS,
    IN_TRANSACTION,
    MONITOR,
    PRIMARY,
    REPLICA,
    RESTRICTED,
    SESSION_ENDED,
    SPECIAL,
    SUBSCRIBED,
    UNAUTHENTICATED,
    Client,
)
from trivet_node.clients.memory import queue_bytes
from trivet_node.cluster.redirect import channel_redirection, database_refusal, redirection
from trivet_node.command import (
    ALLOW_BUSY,
    DENYOOM,
    FINDS_KEYS,
    LOADING,
    MAY_REPLICATE,
    NO_AUTH,
    NO_MULTI,
    PUBSUB,
    READONLY,
    STALE,
    WRITE,
    WRITES_ON_PRIMARIES,
    Command,
)
from trivet_node.receipts.numbering import Numbering
from trivet_node.receipts.refusals import OVERTAKING, PASSING_ERRORS
from trivet_node.scripting.shebang import ALLOW_OOM, ALLOW_STALE, NO_WRITES, UNDECLARED
from trivet_node.server.connections import acl, first_replicas
from trivet_node.server.state import (
    CHECK_AOF,
    CHECK_BUSY,
    CHECK_CLUSTER,
    CHECK_DISK,
    CHECK_GOOD_REPLICAS,
    CHECK_LOADING,
    CHECK_MEMORY,
    CHECK_READ_ONLY,
    CHECK_STALE,
    CHECK_SUSPENDED,
    CHECK_USERS,
    Server,
)
from trivet_node.values.progress import with_progress
from trivet_wire import errors
from trivet_wire.pushes import HELLO_CHANNEL
from trivet_wire.replies import RESP2

_SUBSCRIBER_COMMANDS: Final = frozenset(
    ["ping", "subscribe", "unsubscribe", "psubscribe", "punsubscribe", "ssubscribe", "sunsubscribe", "quit", "reset"]
)

# Commands that a transaction may contain although it must not grow.
_NEVER_QUEUED: Final = frozenset(["exec", "discard", "quit", "reset"])
_COUNTING_KEYS: Final = frozenset(["dbsize", "cluster|countkeysinslot", "cluster|getkeysinslot"])
_LACKS_USERS: Final = b"MASTERDOWN This replica has restarted, and waits for the users of its primary or its voters"
_ENDED: Final = b"READONLY The session of this connection has ended, because the node has left its shard"


def refusal(server: Server, client: Client, command: Command, arguments: list[bytes]) -> bytes | None:
    """Return the error for a command that must not run now, or None."""
    if server.checks == 0 and client.flags & SPECIAL & ~IN_TRANSACTION == 0:
        # The client is only in a transaction, and no check is on: this is the common case of the slow path.
        return _refused_by_client_state(client, command)
    checks = server.checks if client.flags & PRIMARY == 0 else 0
    if checks & CHECK_GOOD_REPLICAS != 0 and first_replicas.applies_to(server, client):
        # pause.py postpones the write.
        checks &= ~CHECK_GOOD_REPLICAS
    flags = effective_flags(server, client, command, arguments)
    return (
        _refused_by_client_state(client, command)
        or (acl.refusal(server, client, command, arguments) if client.flags & RESTRICTED != 0 else None)
        or (_redirected(server, client, command, arguments, flags) if checks & CHECK_CLUSTER != 0 else None)
        or (
            _refused_without_memory(server, client, command, flags)
            if checks & CHECK_MEMORY and server.memory.is_exhausted
            else None
        )
        or _refused_as_write(server, checks, command, flags)
        or (refused_as_unsaved(server, client, command, arguments) if checks & CHECK_AOF != 0 else None)
        or _refused_while_subscribed(client, command)
        or _refused_without_data(checks, flags)
        or (_LACKS_USERS if checks & CHECK_USERS != 0 and not is_dataless(client, command, arguments) else None)
        or _refused_while_busy(server, command, arguments, flags)
        or _refused_to_replica(client, flags)
        or (_refused_while_suspended(server, client, command, arguments) if checks & CHECK_SUSPENDED != 0 else None)
        or (None if client.numbering is None else _refused_without_receipt(checks, client, client.numbering, flags))
        or (_refused_as_overtaking(client, command, arguments, flags) if client.flags & HAS_REFUSALS != 0 else None)
    )


def note_refusal(client: Client, numbering: Numbering, command: Command, arguments: list[bytes], error: bytes) -> None:
    """Remember the keys of a session's request, if the client is going to send it again (rule X10)."""
    if not error.startswith(PASSING_ERRORS):
        return
    keys = keys_of(client, command, arguments)
    # If this rule's own refusals counted anew, callers that share a connection could refuse each other for ever.
    number = numbering.refusals.latest(keys) if error == OVERTAKING else numbering.number + 1
    numbering.refusals.add(keys, number)
    client.flags |= HAS_REFUSALS


def _refused_by_client_state(client: Client, command: Command) -> bytes | None:
    if client.flags & UNAUTHENTICATED != 0 and command.flags & NO_AUTH == 0:
        return errors.NO_AUTH
    if client.flags & IN_TRANSACTION != 0 and command.flags & NO_MULTI != 0:
        return b"ERR Command not allowed inside a transaction"
    return None


def _redirected(server: Server, client: Client, command: Command, arguments: list[bytes], flags: i64) -> bytes | None:
    """Return the redirection for keys that this node does not serve."""
    machine = server.cluster
    if machine is None:
        return None
    keys = keys_of(client, command, arguments)
    if command.uses_shard_channels or (command.name == "exec" and _has_only_channels(client)):
        return channel_redirection(machine.state, client, keys)
    refusal = redirection(machine.state, client, keys, flags, command.name == "migrate")
    if refusal is not None and shows_missing_key(refusal):
        return refused_as_unsaved(server, client, command, arguments) or refusal
    return refusal or database_refusal(machine.state, client, keys, command, arguments)


def shows_missing_key(error: bytes) -> bool:
    """Return whether a refusal tells the client that a key is not here, and so shows data."""
    return error.startswith((b"ASK ", b"TRYAGAIN "))


def _has_only_channels(client: Client) -> bool:
    """Return whether a transaction neither writes nor names a key, so that a replica can serve its shard channels."""
    return not client.watch.keys and not any(
        queued.command.has_keys() or queued.command.flags & WRITE != 0 for queued in with_progress(client.queued)
    )


def keys_of(client: Client, command: Command, arguments: list[bytes]) -> list[bytes]:
    """Return the keys of a request. EXEC has the keys of all its commands."""
    keys = command.keys(arguments)
    if command.name == "exec":
        for queued in with_progress(client.queued):
            keys += queued.command.keys(queued.arguments)
    return keys


def effective_flags(server: Server, client: Client, command: Command, arguments: list[bytes]) -> i64:
    """Return the flags of a command. EXEC also has the flags of its commands: the state may have changed since MULTI.

    LOADING and STALE permit something, so EXEC has them only if all its commands have them.
    """
    flags = _declared_flags(server, command, arguments)
    if command.name == "exec":
        for queued in with_progress(client.queued):
            its_flags = _declared_flags(server, queued.command, queued.arguments)
            flags = (flags | its_flags) & (its_flags | ~(LOADING | STALE))
    return flags


def may_write_keys(server: Server, client: Client, command: Command, arguments: list[bytes]) -> bool:
    """Return whether a request is a write, a script that can write, or the EXEC of any of these."""
    if command.name == "exec":
        return any(
            may_write_keys(server, client, queued.command, queued.arguments) for queued in with_progress(client.queued)
        )
    flags = _declared_flags(server, command, arguments)
    return flags & WRITE != 0 or (command.is_scripting and flags & MAY_REPLICATE != 0)


def _declared_flags(server: Server, command: Command, arguments: list[bytes]) -> i64:
    """Return the flags of a command. The flags that a script or function declares replace those of its command.

    (Redis: scriptFlagsToCmdFlags.)
    """
    if not command.is_scripting:
        return command.flags
    declared = server.scripts.declared_flags(command.name, arguments)
    if declared & UNDECLARED != 0:
        return command.flags
    flags = command.flags & ~(STALE | WRITE | MAY_REPLICATE | DENYOOM)
    if declared & NO_WRITES == 0:
        flags |= WRITE
    if declared & (NO_WRITES | ALLOW_OOM) == 0:
        flags |= DENYOOM
    if declared & ALLOW_STALE != 0:
        flags |= STALE
    return flags


def _refused_without_memory(server: Server, client: Client, command: Command, flags: i64) -> bytes | None:
    """Refuse commands that may need more memory. A transaction may queue others up to client-query-buffer-limit."""
    is_queue_full = queue_bytes(client) > server.config.client_query_buffer_limit
    if flags & DENYOOM != 0 or (is_queue_full and command.name not in _NEVER_QUEUED):
        return errors.OUT_OF_MEMORY
    return None


def _refused_as_write(server: Server, checks: i64, command: Command, flags: i64) -> bytes | None:
    if checks & (CHECK_DISK | CHECK_AOF) != 0 and command.name == "ping":
        return _disk_error(server, checks)
    if flags & WRITE == 0:
        return None
    if checks & CHECK_CLUSTER != 0 and checks & CHECK_READ_ONLY != 0 and command.flags & WRITES_ON_PRIMARIES != 0:
        return None
    return refused_write(server, checks)


def _disk_error(server: Server, checks: i64) -> bytes:
    """Return the error while snapshots or the append-only file cannot be written."""
    if checks & CHECK_DISK != 0:
        return errors.MISCONFIGURED
    return errors.aof_not_written(server.aof.refusal())


def refused_as_unsaved(server: Server, client: Client, command: Command, arguments: list[bytes]) -> bytes | None:
    """Refuse what would show writes that no disk has: their keys, their receipts, and reads of unnamed keys."""
    unsaved = server.aof.unsaved
    if unsaved.reason and (
        command.name == "receipts|resume"
        or (len(keys := keys_of(client, command, arguments)) != 0 and server.propagation.recent.may_have_changed(keys))
        or (has_unsaved_writes(server) and _reads_unnamed_keys(client, command))
    ):
        return errors.aof_not_written(unsaved.reason)
    return None


def has_unsaved_writes(server: Server) -> bool:
    """A disk can also fail a trial, with no write waiting."""
    return server.aof.unsaved.reason != "" and (server.propagation.recent.has_unconfirmed or bool(server.aof.buffer))


def _reads_unnamed_keys(client: Client, command: Command) -> bool:
    if command.name == "exec":
        return any(_reads_unnamed_keys(client, queued.command) for queued in with_progress(client.queued))
    # The commands of a script are checked one by one.
    return (command.flags & FINDS_KEYS != 0 and not command.is_scripting) or command.name in _COUNTING_KEYS


def refused_write(server: Server, checks: i64) -> bytes | None:
    """Return the error for every write at the moment, or None. `checks` are those that apply to the client."""
    if checks & (CHECK_DISK | CHECK_AOF) != 0:
        return _disk_error(server, checks)
    if checks & CHECK_GOOD_REPLICAS != 0:
        return errors.NO_REPLICAS
    return errors.READ_ONLY if checks & CHECK_READ_ONLY != 0 else None


def _refused_without_data(checks: i64, flags: i64) -> bytes | None:
    if checks & CHECK_STALE != 0 and flags & STALE == 0:
        return errors.PRIMARY_DOWN
    if checks & CHECK_LOADING != 0 and flags & LOADING == 0:
        return errors.LOADING
    return None


def is_dataless(client: Client, command: Command, arguments: list[bytes]) -> bool:
    """Return whether a request neither changes nor shows data. The greetings of sentinels count as such."""
    if command.name == "exec":
        return not client.watch.keys and all(
            _is_dataless(client, queued.command) for queued in with_progress(client.queued)
        )
    if client.wants_bookmarks and command.flags & PUBSUB != 0 and command.is_dataless:
        # The reply has a bookmark, which each possible successor must know.
        return False
    return _is_dataless(client, command) or (command.name == "publish" and arguments[1] == HELLO_CHANNEL.encode())


def _is_dataless(client: Client, command: Command) -> bool:
    """The scripts of a session count as data (rule X11)."""
    return command.is_dataless and (client.numbering is None or command.name not in ("script|load", "script|flush"))


def _refused_while_suspended(server: Server, client: Client, command: Command, arguments: list[bytes]) -> bytes | None:
    failure = server.synchronous.save_error or server.aof.data_at_risk()
    if failure and command.name == "ping" and len(server.synchronous.in_sync.members()) > 1:
        # So the sentinels promote another member.
        return f"MISCONF This node cannot write its files: {failure}".encode()
    held = server.held_replies
    reason = "The members of this shard do not acknowledge writes" if held.is_serving else held.reason
    if not reason or is_dataless(client, command, arguments):
        return None
    if failure:
        reason = f"This node cannot write its files: {failure}"
    return (b"MASTERDOWN " if server.cluster is None else b"CLUSTERDOWN ") + reason.encode()


def _refused_without_receipt(checks: i64, client: Client, numbering: Numbering, flags: i64) -> bytes | None:
    """Refuse a command of a session if it may write, and could get no receipt."""
    if flags & (WRITE | MAY_REPLICATE) == 0:
        return None
    if client.flags & SESSION_ENDED != 0:
        numbering.must_close = True
        return _ENDED
    # Other clients may PUBLISH while a command loads data.
    return errors.LOADING if checks & CHECK_LOADING != 0 else None


def _refused_as_overtaking(client: Client, command: Command, arguments: list[bytes], flags: i64) -> bytes | None:
    numbering = client.numbering
    if numbering is None or flags & (WRITE | MAY_REPLICATE) == 0:
        return None
    return OVERTAKING if numbering.refusals.latest(keys_of(client, command, arguments)) != 0 else None


def _refused_while_busy(server: Server, command: Command, arguments: list[bytes], flags: i64) -> bytes | None:
    if server.checks & CHECK_BUSY == 0 or flags & ALLOW_BUSY != 0:
        return None
    if command.name == "client|setname" and arguments[2].startswith(b"sentinel-"):
        # A sentinel names its connection only once. Without the name, the node would take it for an ordinary client
        # after the script, too: its PINGs would wait during long work, and its orders would count as an operator's.
        return None
    return errors.busy(server.scripts.runs_function)


def _refused_while_subscribed(client: Client, command: Command) -> bytes | None:
    if client.flags & SUBSCRIBED == 0 or client.reply.protocol != RESP2 or command.name in _SUBSCRIBER_COMMANDS:
        return None
    return None if command.name == "receipts|since" else errors.not_while_subscribed(command.name)


def _refused_to_replica(client: Client, flags: i64) -> bytes | None:
    """Refuse keys to connections of replicas, and to monitors, which Redis treats alike."""
    if client.flags & (REPLICA | MONITOR) == 0 or flags & (READONLY | WRITE | MAY_REPLICATE) == 0:
        return None
    return b"ERR Replica can't interact with the keyspace"
