"""SAVE, BGSAVE and LASTSAVE. (Redis: group "server"; rdb.c.)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import (
    ADMIN,
    FAST,
    LOADING,
    NO_ASYNC_LOADING,
    NO_MULTI,
    NOSCRIPT,
    STALE,
    Command,
    CommandError,
)
from trivet_node.commands.arguments import option
from trivet_node.server.persistence import snapshots
from trivet_node.server.state import Server
from trivet_wire import errors
from trivet_wire.units import MS_PER_S

_SAVING: Final = b"ERR Background save already in progress"
_REWRITING: Final = (
    b"ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE SCHEDULE in order to schedule a "
    b"BGSAVE whenever possible."
)


def save(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SAVE. It replaces a snapshot that no client expects."""
    if server.snapshots.is_for_history:
        snapshots.stop_background_save(server)
    elif server.snapshots.in_progress:
        raise CommandError(_SAVING)
    if snapshots.save(server):
        client.reply.ok()
    else:
        client.reply.error(b"ERR")


def bgsave(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BGSAVE [SCHEDULE]."""
    if len(arguments) > 2 or (len(arguments) == 2 and option(arguments[1]) != b"SCHEDULE"):
        raise CommandError(errors.SYNTAX)
    if server.snapshots.in_progress:
        raise CommandError(_SAVING)
    if server.call_depth > 1 or (server.aof.is_rewriting and len(arguments) == 2):
        # The changes of the present transaction or script are not in the replication stream yet.
        server.snapshots.scheduled = True
        client.reply.simple(b"Background saving scheduled")
    elif server.aof.is_rewriting:
        raise CommandError(_REWRITING)
    elif snapshots.start_background_save(server):
        client.reply.simple(b"Background saving started")
    else:
        client.reply.error(b"ERR")


def lastsave(server: Server, client: Client, arguments: list[bytes]) -> None:
    """LASTSAVE."""
    client.reply.integer(server.snapshots.last_save_unix_ms // MS_PER_S)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("save", 1, save, ADMIN | NOSCRIPT | NO_ASYNC_LOADING | NO_MULTI),
    Command("bgsave", -1, bgsave, ADMIN | NOSCRIPT | NO_ASYNC_LOADING),
    Command("lastsave", 1, lastsave, LOADING | STALE | FAST, "admin dangerous"),
)
