"""RECEIPTS: requests that run exactly once, and bookmarks. Only Trivet has it (docs/specification/receipts.md).

They have the flag NO_AUTH, so that a user with few rights needs no rule for them. The handlers require a login.
"""

from typing import Final

from trivet_node.clients.client import HAS_REFUSALS, MONITOR, PRIMARY, REPLICA, UNAUTHENTICATED, Client
from trivet_node.command import (
    ALLOW_BUSY,
    FAST,
    LOADING,
    MAY_REPLICATE,
    NO_AUTH,
    NO_MULTI,
    NOSCRIPT,
    SKIP_MONITOR,
    SKIP_SLOWLOG,
    STALE,
    Command,
    CommandError,
    container,
)
from trivet_node.commands.documentation import help_
from trivet_node.server.execution import receipts
from trivet_node.server.replication import bookmarks
from trivet_node.server.state import CHECK_PAUSED, Server
from trivet_node.values.strings import parse_integer
from trivet_wire import errors
from trivet_wire.bookmarks import MESSAGES, WATCH

ACKNOWLEDGE: Final = "receipts|ack"

# The ID of a session is a secret.
_FLAGS: Final = NOSCRIPT | NO_MULTI | NO_AUTH | FAST | SKIP_MONITOR | SKIP_SLOWLOG
_NUMBER_MAX: Final = 2**60
_PROCESS_DIGITS: Final = 12


def open_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RECEIPTS OPEN [SYNC] [ORDERED] [NOWAIT]."""
    options = _options(arguments[2:], [b"SYNC", b"ORDERED", b"NOWAIT"])
    _require_login(client)
    if b"SYNC" in options and server.config.replication_mode != "sync":
        raise CommandError(b"NOSYNC This node does not use synchronous replication")
    _require_new_session(server, client)
    disk_error = server.aof.unsaved.reason
    if (server.checks & CHECK_PAUSED != 0 or disk_error) and b"NOWAIT" in options:
        client.reply.null()
    elif disk_error:
        # A restart would forget the session, and the client could not learn that its requests have not run.
        raise CommandError(errors.aof_not_written(disk_error))
    else:
        client.reply.bulk(receipts.open_session(server, client, b"ORDERED" in options))


def resume(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RECEIPTS RESUME id received sent [ORDERED] [NOWAIT]."""
    options = _options(arguments[5:], [b"ORDERED", b"NOWAIT"])
    received, sent = _number(arguments[3]), _number(arguments[4])
    if received > sent:
        raise CommandError(b"ERR received must not be greater than sent")
    _require_login(client)
    _require_new_session(server, client)
    if server.checks & CHECK_PAUSED != 0 and b"NOWAIT" in options:
        client.reply.null()
        return
    session = receipts.resume_session(server, client, arguments[2], sent, b"ORDERED" in options)
    found = session.receipts_after(received)
    reply = client.reply
    reply.array(2)
    reply.integer(max(received, int(session.last)))
    reply.array(len(found))
    for receipt in found:
        if receipt is None:
            reply.null()
        else:
            reply.bulk(receipt)


def acknowledge(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RECEIPTS ACK received. It has no reply, not even an error: the client would take that for another request's."""
    received = parse_integer(arguments[2])
    if client.numbering is not None and received is not None:
        client.numbering.acknowledge(received)
        if len(client.numbering.refusals) == 0:
            client.flags &= ~HAS_REFUSALS


def close(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RECEIPTS CLOSE."""
    _require_login(client)
    if client.numbering is not None:
        receipts.close_session(server, client, client.numbering)
    client.reply.ok()


def send_bookmarks(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RECEIPTS BOOKMARKS [UNORDERED] [DELAYS] [BUSY]. It needs no login: it shows nothing that a client could use."""
    options = _options(arguments[2:], [b"UNORDERED", b"DELAYS", b"BUSY"])
    if client.flags & (PRIMARY | REPLICA) != 0:
        raise CommandError(b"ERR This connection cannot have bookmarks")
    if b"BUSY" in options:
        if len(options) != 1:
            raise CommandError(errors.SYNTAX)
        if client.delay_notice_at_ms is None:
            # With any time here, the client gets notices of long work. A notice of delay never becomes due.
            client.delay_notice_at_ms = _NUMBER_MAX
        client.reply.ok()
        return
    if server.role.is_replica:
        raise CommandError(errors.READ_ONLY)
    client.wants_bookmarks = True
    client.takes_refusals = b"UNORDERED" in options
    if b"DELAYS" in options:
        client.delay_notice_at_ms = 0
    mode = b"sync" if server.held_replies.is_on else b"async"
    client.reply.bulk_array([server.run_id[:_PROCESS_DIGITS].encode(), mode])


def since(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RECEIPTS SINCE WATCH|MESSAGES bookmark."""
    _require_login(client)
    if not client.wants_bookmarks:
        raise CommandError(b"ERR This connection has not sent RECEIPTS BOOKMARKS")
    if server.role.is_replica:
        raise CommandError(errors.READ_ONLY)
    kind = arguments[2].lower()
    reply = client.reply
    if kind == WATCH:
        bookmarks.continue_watch(server, client, arguments[3])
        reply.bulk(bookmarks.watch_bookmark(server, client))
    elif kind == MESSAGES:
        missed = bookmarks.missed_messages(server, client, arguments[3])
        reply.array(2)
        reply.bulk(bookmarks.messages_bookmark(server, client))
        reply.array(len(missed))
        for message in missed:
            reply.bulk_array(message)
    else:
        raise CommandError(errors.SYNTAX)


def _options(words: list[bytes], known: list[bytes]) -> list[bytes]:
    options = [word.upper() for word in words]
    if any(option not in known for option in options):
        raise CommandError(errors.SYNTAX)
    return options


def _number(word: bytes) -> int:
    number = parse_integer(word)
    if number is None or not 0 <= number < _NUMBER_MAX:
        raise CommandError(errors.NOT_AN_INTEGER)
    return number


def _require_login(client: Client) -> None:
    if client.flags & UNAUTHENTICATED != 0:
        raise CommandError(errors.NO_AUTH)


def _require_new_session(server: Server, client: Client) -> None:
    if client.numbering is not None or client.flags & (PRIMARY | REPLICA | MONITOR) != 0:
        raise CommandError(b"ERR This connection cannot have another session")
    if server.role.is_replica:
        raise CommandError(errors.READ_ONLY)


COMMANDS: Final[tuple[Command, ...]] = (
    container(
        "receipts",
        Command("receipts|open", -2, open_, _FLAGS | MAY_REPLICATE, "connection"),
        Command("receipts|resume", -5, resume, _FLAGS | MAY_REPLICATE, "connection"),
        Command(ACKNOWLEDGE, 3, acknowledge, _FLAGS | LOADING | STALE | ALLOW_BUSY, "connection"),
        Command("receipts|close", 2, close, _FLAGS | MAY_REPLICATE, "connection"),
        Command("receipts|bookmarks", -2, send_bookmarks, _FLAGS | STALE | ALLOW_BUSY, "connection"),
        Command("receipts|since", 4, since, _FLAGS & ~FAST, "connection"),
        Command("receipts|help", 2, help_, LOADING | STALE, "connection"),
    ),
)
