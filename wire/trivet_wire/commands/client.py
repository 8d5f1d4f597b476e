"""The subcommands of CLIENT, except LIST and KILL. (Redis: networking.c. SETINFO is from Redis 7.2.)"""

from collections.abc import Container
from typing import Final

from trivet_wire import errors
from trivet_wire.commands.arguments import integer, option, printable, require_at_most
from trivet_wire.commands.interfaces import AnyClient, AnyServer
from trivet_wire.errors import CommandError
from trivet_wire.tracking import Tracking, parse_tracking, redirection_of, reply_tracking_info, set_caching

_NOT_PRINTABLE: Final = b" cannot contain spaces, newlines or special characters."


def id_(_server: AnyServer, client: AnyClient, _arguments: list[bytes]) -> None:
    client.reply.integer(client.id)


def getname(_server: AnyServer, client: AnyClient, _arguments: list[bytes]) -> None:
    if client.name:
        client.reply.bulk(client.name)
    else:
        client.reply.null()


def setname(_server: AnyServer, client: AnyClient, arguments: list[bytes]) -> None:
    client.name = printable(arguments[2])
    client.reply.ok()


def setinfo(_server: AnyServer, client: AnyClient, arguments: list[bytes]) -> None:
    """CLIENT SETINFO LIB-NAME|LIB-VER value."""
    name = option(arguments[2])
    if name == b"LIB-NAME":
        client.library_name = printable(arguments[3], b"ERR lib-name" + _NOT_PRINTABLE)
    elif name == b"LIB-VER":
        client.library_version = printable(arguments[3], b"ERR lib-ver" + _NOT_PRINTABLE)
    else:
        raise CommandError(b"ERR Unrecognized option '%s'" % arguments[2])
    client.reply.ok()


def caching(_server: AnyServer, client: AnyClient, arguments: list[bytes]) -> None:
    set_caching(client.tracking, arguments[2])
    client.reply.ok()


def getredir(_server: AnyServer, client: AnyClient, _arguments: list[bytes]) -> None:
    client.reply.integer(redirection_of(client.tracking))


def trackinginfo(_server: AnyServer, client: AnyClient, _arguments: list[bytes]) -> None:
    reply_tracking_info(client.reply, client.tracking)


def wanted_tracking(client_ids: Container[int], client: AnyClient, arguments: list[bytes]) -> Tracking | None:
    """Return the mode that CLIENT TRACKING ON asks for, or None for OFF."""

    def find_client(word: bytes) -> int:
        if integer(word) not in client_ids:
            raise CommandError(b"ERR The client ID you want redirect to does not exist")
        return integer(word)

    wanted = parse_tracking(arguments, client.tracking, find_client)
    return wanted if option(arguments[2]) == b"ON" else None


def is_on(word: bytes) -> bool:
    """Parse ON|OFF."""
    if option(word) not in (b"ON", b"OFF"):
        raise CommandError(errors.SYNTAX)
    return option(word) == b"ON"


def parse_pause(arguments: list[bytes]) -> tuple[int, bool]:
    """Return the milliseconds of CLIENT PAUSE timeout [WRITE|ALL], and whether the mode is ALL."""
    require_at_most(4, "client", arguments)
    mode = option(arguments[3]) if len(arguments) == 4 else b"ALL"
    if mode not in (b"ALL", b"WRITE"):
        raise CommandError(b"ERR CLIENT PAUSE mode must be WRITE or ALL")
    timeout_ms = integer(arguments[2], errors.TIMEOUT_NOT_AN_INTEGER)
    if timeout_ms < 0:
        raise CommandError(errors.TIMEOUT_NEGATIVE)
    return timeout_ms, mode == b"ALL"


def parse_unblock(arguments: list[bytes]) -> tuple[int, bool]:
    """Return the ID in CLIENT UNBLOCK client-id [TIMEOUT|ERROR], and whether the reason is ERROR."""
    require_at_most(4, "client", arguments)
    reason = option(arguments[3]) if len(arguments) == 4 else b"TIMEOUT"
    if reason not in (b"TIMEOUT", b"ERROR"):
        raise CommandError(b"ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
    return integer(arguments[2]), reason == b"ERROR"
