"""PING, ECHO, AUTH, HELLO, RESET and QUIT. (Redis: group "connection".)

A new client belongs to the user `default`. If that user needs a password, the client has the flag UNAUTHENTICATED until
it logs in, and the parser limits the size of its requests.
"""

from typing import Final

from trivet_node.clients.client import (
    CLOSE_AFTER_REPLY,
    CLUSTER_ASKING,
    CLUSTER_READONLY,
    IN_TRANSACTION,
    NO_TOUCH,
    PRIMARY,
    REPLICA,
    REPLY_OFF,
    REPLY_SKIP_NEXT,
    SUBSCRIBED,
    TRANSACTION_BROKEN,
    UNAUTHENTICATED,
    Client,
)
from trivet_node.command import ALLOW_BUSY, FAST, LOADING, NO_AUTH, NOSCRIPT, STALE, Command, CommandError
from trivet_node.receipts.records import MARK
from trivet_node.replication.writes import EVENTS_MARK
from trivet_node.scripting.shared import SCRIPTS_MARK
from trivet_node.search.catalog import SEARCH_MARK
from trivet_node.server.connections import shared_events
from trivet_node.server.connections.acl import log_in
from trivet_node.server.connections.lifecycle import reset_authentication, stop_tracking, unwatch_all
from trivet_node.server.execution import receipts
from trivet_node.server.execution.tracking import send_broadcasts
from trivet_node.server.modules import module_versions
from trivet_node.server.scripting import sharing
from trivet_node.server.search import sharing as search
from trivet_node.server.state import Server
from trivet_wire import errors
from trivet_wire.commands.connection import accept_hello, parse_auth, parse_hello
from trivet_wire.replies import RESP2


def ping(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PING [message]. In the stream and the append-only file, it can carry receipts, scripts, indexes or a setting."""
    reply = client.reply
    if len(arguments) > 2:
        reply.error(errors.wrong_arity("ping"))
    elif client.flags & SUBSCRIBED and reply.protocol == RESP2:
        reply.bulk_array([b"pong", arguments[1] if len(arguments) == 2 else b""])
    elif len(arguments) == 2 and client.flags & PRIMARY != 0 and arguments[1].startswith(MARK):
        receipts.apply_record(server, arguments[1])
        server.propagation.rewrite_as([arguments])
    elif len(arguments) == 2 and client.flags & PRIMARY != 0 and arguments[1].startswith(SCRIPTS_MARK):
        sharing.apply(server, arguments[1])
        server.propagation.rewrite_as([arguments])
    elif len(arguments) == 2 and client.flags & PRIMARY != 0 and arguments[1].startswith(SEARCH_MARK):
        search.apply(server, arguments[1])
        server.propagation.rewrite_as([arguments])
    elif len(arguments) == 2 and client.flags & PRIMARY != 0 and arguments[1].startswith(EVENTS_MARK):
        shared_events.apply(server, arguments[1].removeprefix(EVENTS_MARK))
        server.propagation.rewrite_as([arguments])
    elif len(arguments) == 2:
        reply.bulk(arguments[1])
    else:
        reply.simple(b"PONG")


def echo(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ECHO message."""
    client.reply.bulk(arguments[1])


def quit_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """QUIT."""
    client.reply.ok()
    client.flags |= CLOSE_AFTER_REPLY


def auth(server: Server, client: Client, arguments: list[bytes]) -> None:
    """AUTH [username] password."""
    _log_in(server, client, arguments[0], parse_auth(server.users, arguments))
    client.reply.ok()


def hello(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HELLO [protover [AUTH username password] [SETNAME clientname]]."""
    wanted = parse_hello(client, arguments)
    if wanted.credentials is not None:
        _log_in(server, client, arguments[0], wanted.credentials)
    if client.flags & UNAUTHENTICATED:
        raise CommandError(errors.HELLO_WITHOUT_AUTH)
    mode = "cluster" if server.config.cluster_enabled else "standalone"
    role = "master" if server.role.reported_link() is None else "replica"
    accept_hello(client, wanted, server.config.advertised_version, mode, role, modules=module_versions())


def _log_in(server: Server, client: Client, command: bytes, credentials: tuple[bytes, bytes]) -> None:
    if client.tracking is not None:
        send_broadcasts(server)
    if not log_in(server, client, command, credentials[0], credentials[1]):
        raise CommandError(errors.WRONG_PASSWORD)


def reset(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RESET."""
    if client.flags & (PRIMARY | REPLICA):
        raise CommandError(b"ERR can only reset normal client connections")
    server.pubsub.forget(client)
    unwatch_all(server, client)
    stop_tracking(server, client)
    server.monitoring.remove_monitor(client)
    client.drop_queued()
    client.flags &= ~(IN_TRANSACTION | TRANSACTION_BROKEN | SUBSCRIBED | REPLY_OFF | REPLY_SKIP_NEXT)
    client.flags &= ~(CLUSTER_READONLY | CLUSTER_ASKING | NO_TOUCH)
    client.database = server.keyspace.database(0)
    client.reply.protocol = RESP2
    client.name = b""
    client.wants_bookmarks = False
    server.bookmarks.forget(client)
    reset_authentication(server, client)
    client.reply.unmute()
    client.reply.simple(b"RESET")


COMMANDS: Final[tuple[Command, ...]] = (
    Command("ping", -1, ping, FAST, "connection"),
    Command("echo", 2, echo, LOADING | STALE | FAST, "connection"),
    Command("quit", -1, quit_, NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | ALLOW_BUSY, "connection"),
    Command("auth", -2, auth, NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | ALLOW_BUSY, "connection"),
    Command("hello", -1, hello, NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | ALLOW_BUSY, "connection"),
    Command("reset", 1, reset, NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | ALLOW_BUSY, "connection"),
)
