"""CLIENT and the subcommands that have no file of their own. (Redis: group "connection"; networking.c.)

CLIENT NO-TOUCH is from Redis 7.2.
"""

from typing import Final

from mypy_extensions import i64

from trivet_node.clients.client import NO_EVICT, NO_TOUCH, REPLY_OFF, REPLY_SKIP_NEXT, Client
from trivet_node.command import ADMIN, LOADING, NOSCRIPT, STALE, Command, CommandError, container
from trivet_node.commands.arguments import option
from trivet_node.commands.connections import client_list, pause
from trivet_node.commands.documentation import help_
from trivet_node.server.connections.lifecycle import stop_tracking
from trivet_node.server.execution.tracking import start as start_tracking
from trivet_node.server.monitoring.latency import record_unblocked
from trivet_node.server.state import Server
from trivet_wire import errors
from trivet_wire.commands import client as shared

_UNBLOCKED: Final = b"UNBLOCKED client unblocked via CLIENT UNBLOCK"


def tracking(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLIENT TRACKING ON|OFF [REDIRECT client-id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]."""
    wanted = shared.wanted_tracking(server.clients, client, arguments)
    if wanted is None:
        stop_tracking(server, client)
    else:
        start_tracking(server, client, wanted)
    client.reply.ok()


def no_evict(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLIENT NO-EVICT ON|OFF."""
    _switch_flag(client, NO_EVICT, arguments[2])


def no_touch(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLIENT NO-TOUCH ON|OFF."""
    _switch_flag(client, NO_TOUCH, arguments[2])
    # In a transaction, the flag decides again about each of the next commands.
    server.keyspace.usage.is_suspended = False


def _switch_flag(client: Client, flag: i64, word: bytes) -> None:
    if shared.is_on(word):
        client.flags |= flag
    else:
        client.flags &= ~flag
    client.reply.ok()


def reply_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLIENT REPLY ON|OFF|SKIP."""
    word = option(arguments[2])
    if word == b"ON":
        client.flags &= ~(REPLY_OFF | REPLY_SKIP_NEXT)
        client.reply.unmute()
        client.reply.ok()
    elif word == b"OFF":
        client.flags |= REPLY_OFF
        if server.call_depth > 1:
            # The rest of the transaction gets no replies. The engine reads the flag only after EXEC.
            client.reply.mute()
    elif word == b"SKIP":
        if client.flags & REPLY_OFF == 0:
            client.flags |= REPLY_SKIP_NEXT
    else:
        raise CommandError(errors.SYNTAX)


def unblock(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLIENT UNBLOCK client-id [TIMEOUT|ERROR]."""
    client_id, gets_error = shared.parse_unblock(arguments)
    wait = server.blocking.wait_of(client_id)
    if wait is None or not wait.can_be_unblocked:
        client.reply.integer(0)
        return
    size: i64 = len(wait.client.reply)
    if gets_error:
        wait.client.reply.error(_UNBLOCKED)
        server.stats.count_error(_UNBLOCKED)
    else:
        wait.time_out()
    # As in Redis, the command counts as failed, also after a timeout reply.
    record_unblocked(server, wait, 0, True)
    server.blocking.release(wait, size)
    client.reply.integer(1)


COMMANDS: Final[tuple[Command, ...]] = (
    container(
        "client",
        *client_list.SUBCOMMANDS,
        *pause.SUBCOMMANDS,
        Command("client|caching", 3, shared.caching, NOSCRIPT | LOADING | STALE, "connection"),
        Command("client|getredir", 2, shared.getredir, NOSCRIPT | LOADING | STALE, "connection"),
        Command("client|tracking", -3, tracking, NOSCRIPT | LOADING | STALE, "connection"),
        Command("client|trackinginfo", 2, shared.trackinginfo, NOSCRIPT | LOADING | STALE, "connection"),
        Command("client|getname", 2, shared.getname, NOSCRIPT | LOADING | STALE, "connection"),
        Command("client|help", 2, help_, LOADING | STALE, "connection"),
        Command("client|id", 2, shared.id_, NOSCRIPT | LOADING | STALE, "connection"),
        Command("client|no-evict", 3, no_evict, ADMIN | NOSCRIPT | LOADING | STALE, "connection"),
        Command("client|no-touch", 3, no_touch, NOSCRIPT | LOADING | STALE, "connection"),
        Command("client|reply", 3, reply_, NOSCRIPT | LOADING | STALE, "connection"),
        Command("client|setinfo", 4, shared.setinfo, NOSCRIPT | LOADING | STALE, "connection"),
        Command("client|setname", 3, shared.setname, NOSCRIPT | LOADING | STALE, "connection"),
        Command("client|unblock", -3, unblock, ADMIN | NOSCRIPT | LOADING | STALE, "connection"),
    ),
)
