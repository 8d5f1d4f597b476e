"""REPLCONF: what replicas, primaries and sentinels tell a node on their connections. (Redis: replconfCommand.)"""

from typing import Final

from trivet_node.clients.client import IN_TRANSACTION, PRIMARY, REPLICA, SENTINEL, Client
from trivet_node.command import (
    ADMIN,
    ALLOW_BUSY,
    LOADING,
    NOSCRIPT,
    STALE,
    Command,
    CommandError,
)
from trivet_node.commands.arguments import integer_in
from trivet_node.replication.handshake import (
    EARLIER_DATA,
    KEEPS_DATA,
    OWN_DATA,
    WRONG_NODE,
)
from trivet_node.replication.member_messages import (
    AboutUsers,
    Farewell,
    Question,
    parse_acknowledgement,
    parse_from_primary,
)
from trivet_node.replication.replicas import Replica
from trivet_node.server import shutdown
from trivet_node.server.failover import failover, promotion, recovery
from trivet_node.server.replication import sync
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_node.server.synchronous import driver as synchronous
from trivet_node.server.synchronous import handshake as sync_handshake
from trivet_node.server.synchronous import orders, questions
from trivet_node.server.users import driver as shared_users
from trivet_node.values.strings import parse_integer
from trivet_wire import errors
from trivet_wire.config_text import to_bytes, to_text, words_of
from trivet_wire.record.messages import parse_report

_PORT_MAX: Final = 65535
_HOST_NAME_MAX: Final = 255


def replconf(server: Server, client: Client, arguments: list[bytes]) -> None:
    """REPLCONF option value [option value ...]."""
    if len(arguments) % 2 == 0:
        raise CommandError(errors.SYNTAX)
    for index in range(1, len(arguments), 2):
        option = arguments[index].lower()
        value = arguments[index + 1]
        if option == b"ack":
            _handle_acknowledgement(server, client, value, arguments[index + 2 :])
            return
        if option == b"lease" and client.flags & PRIMARY != 0:
            _receive_from_primary(server, client, parse_from_primary(arguments))
            return
        if option == b"in-sync":
            _answer_handshake(server, client, value)
            return
        if option == b"getack":
            _request_acknowledgement(server, client)
            return
        if option == b"record":
            _receive_report(server, client, value)
            return
        if option in (b"end-mode", b"users") and client.flags & REPLICA != 0:
            _receive_from_replica(server, client, option, value)
            return
        if option == b"order":
            promotion.receive_order(client, value)
        elif option == b"users" and client.flags & SENTINEL != 0:
            shared_users.receive(server, shared_users.peer_of(client), value)
        elif option == b"expect-replicas":
            recovery.expect_replicas(server)
        else:
            _set_replica_property(server, client, option, value)
    client.reply.ok()


def _receive_from_primary(server: Server, client: Client, message: Question | Farewell | AboutUsers | None) -> None:
    if isinstance(message, AboutUsers):
        questions.remove_from_stream(server, client)
        shared_users.receive(server, shared_users.peer_of(client), message.text)
        return
    questions.receive_question(server, client, message if isinstance(message, Question) else None)
    if isinstance(message, Farewell):
        synchronous.receive_farewell(server, message)


def _receive_from_replica(server: Server, client: Client, option: bytes, value: bytes) -> None:
    if option == b"users":
        shared_users.receive(server, shared_users.peer_of(client), value)
    else:
        orders.give_way(server)


def _receive_report(server: Server, client: Client, value: bytes) -> None:
    if client.flags & (IN_TRANSACTION | PRIMARY | REPLICA) != 0:
        raise CommandError(b"ERR REPLCONF RECORD is not allowed in a transaction or on a replication link")
    try:
        report = parse_report(value)
    except ValueError as error:
        raise CommandError(f"ERR Invalid report of a sentinel: {error}".encode()) from error
    client.reply.ok()
    synchronous.receive_report(server, client, report)


def _answer_handshake(server: Server, client: Client, text: bytes) -> None:
    if server.checks & CHECK_LOADING != 0:
        raise CommandError(errors.LOADING)
    try:
        client.reply.simple(sync_handshake.answer(server, server.replication.replicas.get_or_create(client), text))
    except ValueError as error:
        raise CommandError(b"ERR Invalid greeting in REPLCONF in-sync") from error


def _set_replica_property(server: Server, client: Client, option: bytes, value: bytes) -> None:
    """Store a property that a replica reports before PSYNC."""
    replica = server.replication.replicas.get_or_create(client)
    if option == b"listening-port":
        port = parse_integer(value)
        if port is None or not 0 <= port <= _PORT_MAX:
            raise CommandError(errors.NOT_AN_INTEGER)
        replica.listening_port = port
    elif option == b"ip-address":
        if len(value) > _HOST_NAME_MAX:
            raise CommandError(
                b"ERR REPLCONF ip-address provided by replica instance is too long: %d bytes" % len(value)
            )
        replica.announced_host = value.decode(errors="surrogateescape")
    elif option == b"primary-id":
        if server.cluster is None or server.cluster.state.myself.id.encode() != value:
            raise CommandError(WRONG_NODE + b" this address belongs to another node than %s" % value)
    elif option == b"capa":
        _add_capability(replica, value.lower())
    elif option == b"rdb-only":
        replica.wants_stream = integer_in(value, 0, 1) == 0
    elif option == b"rdb-filter-only":
        _filter_snapshot(replica, value)
    else:
        if option == b"version":
            # Redis refuses this option of Valkey, which ignores the error.
            replica.valkey_version = value.decode("latin-1")
        raise CommandError(b"ERR Unrecognized REPLCONF option: %s" % option)


def _add_capability(replica: Replica, word: bytes) -> None:
    """Unknown capabilities are ignored."""
    if word == b"psync2":
        replica.supports_psync2 = True
    elif word == b"eof":
        replica.accepts_eof = True
    elif word == b"rdb-channel-repl":
        # Each version of Redis 8 sends this.
        replica.short_back_lengths = None
    elif word == KEEPS_DATA:
        replica.keeps_data = True
    elif word == EARLIER_DATA:
        replica.has_earlier_data = True
    elif word.startswith(OWN_DATA):
        replica.own_ids = word[len(OWN_DATA) :].split(b",")


def _filter_snapshot(replica: Replica, value: bytes) -> None:
    """Send only the named parts of a snapshot. The only one that can be named is `functions`."""
    words = words_of(to_text(value))
    if words is None:
        raise CommandError(b"ERR Missing rdb-filter-only values")
    replica.wants_keys = False
    replica.wants_functions = False
    for word in words:
        if word.lower() != "functions":
            raise CommandError(b"ERR Unsupported rdb-filter-only option: %s" % to_bytes(word))
        replica.wants_functions = True


def _handle_acknowledgement(server: Server, client: Client, value: bytes, rest: list[bytes]) -> None:
    replica = server.replication.replicas.find(client)
    offset = parse_integer(value)
    if client.flags & REPLICA != 0 and replica is not None and offset is not None:
        sync.replica_acknowledged(server, replica, parse_acknowledgement(offset, rest))
        failover.check_progress(server)
        shutdown.check_progress(server)


def _request_acknowledgement(server: Server, client: Client) -> None:
    primary_link = server.replication.primary_link
    if client.flags & PRIMARY != 0 and primary_link is not None:
        primary_link.acknowledgement_due = True


COMMANDS: Final[tuple[Command, ...]] = (
    Command("replconf", -1, replconf, ADMIN | NOSCRIPT | LOADING | STALE | ALLOW_BUSY),
)
