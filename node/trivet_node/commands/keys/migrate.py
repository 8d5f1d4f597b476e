"""MIGRATE: move keys to another node with RESTORE. This node serves no other requests in the meantime.

A key is deleted here after the other node has acknowledged it. If the acknowledgement is lost, both nodes have the key;
cluster/key_moves.py makes that harmless while its slot is migrating.
If the connection ends before the first reply, as a kept one does, MIGRATE tries once more on a new one.
The deletions are propagated. (Redis: cluster.c migrateCommand.)
"""

from collections.abc import Iterator
from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.command import WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import integer, option
from trivet_node.persistence import back_lengths
from trivet_node.persistence.dump import dump_value
from trivet_node.persistence.rdb_streams import depends_on_reader
from trivet_node.server.connections.notifications import GENERIC, notify
from trivet_node.server.drivers import ANSWERED, NOT_CONNECTED, NOT_READ, NOT_WRITTEN, MigrateResult
from trivet_node.server.scripting.running import gateway_of
from trivet_node.server.slot_migration import fencing
from trivet_node.server.state import Server
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.progress import PROGRESS
from trivet_node.values.strings import parse_integer
from trivet_wire import errors
from trivet_wire.host.steps import declare_step
from trivet_wire.replies import encode_command

_DEFAULT_TIMEOUT_MS: Final = 1000
# Longer timeouts are shortened to this.
_TIMEOUT_MAX_MS: Final = 1 << 31
_PORT_MAX: Final = 65535
_FIRST_OPTION: Final = 6
# The number of arguments after these options.
_FOLLOWING: Final[dict[bytes, int]] = {b"AUTH": 1, b"AUTH2": 2}
_IO_ERRORS: Final = {
    NOT_CONNECTED: b"IOERR error or timeout connecting to the client",
    NOT_WRITTEN: b"IOERR error or timeout writing to target instance",
    NOT_READ: b"IOERR error or timeout reading to target instance",
}

_SENDING: Final = declare_step("key move: MIGRATE is about to send the keys")
_ANSWERED: Final = declare_step("key move: MIGRATE has the replies, and has not deleted the keys")
_DELETED: Final = declare_step("key move: MIGRATE has deleted keys that the replicas still have")


@final
class MigrateOptions:
    """The options and keys of MIGRATE."""

    def __init__(self, arguments: list[bytes]) -> None:
        self.copy: bool = False
        self.replace: bool = False
        self.credentials: list[bytes] = []
        self.keys: list[bytes] = [arguments[3]]
        position = _FIRST_OPTION
        while position < len(arguments):
            word = option(arguments[position])
            following = _FOLLOWING.get(word, 0)
            if word == b"COPY":
                self.copy = True
            elif word == b"REPLACE":
                self.replace = True
            elif following and position + following < len(arguments):
                self.credentials = arguments[position + 1 : position + 1 + following]
            elif word == b"KEYS":
                if arguments[3]:
                    raise CommandError(
                        b"ERR When using MIGRATE KEYS option, the key argument must be set to the empty string"
                    )
                self.keys = arguments[position + 1 :]
                break
            else:
                raise CommandError(errors.SYNTAX)
            position += 1 + following
        timeout_ms = integer(arguments[5])
        self.timeout_ms: int = min(timeout_ms, _TIMEOUT_MAX_MS) if timeout_ms > 0 else _DEFAULT_TIMEOUT_MS
        self.database: int = integer(arguments[4])
        self.host: str = arguments[1].decode("latin-1")
        self.port: int = _parse_port(arguments[2])

    def send(self, server: Server, requests: list[bytes]) -> MigrateResult:
        return server.drivers.migrate.send(self.host, self.port, b"".join(requests), len(requests), self.timeout_ms)


def migrate(server: Server, client: Client, arguments: list[bytes]) -> None:
    """MIGRATE host port key|"" db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password] [KEYS key ...]."""
    caller = gateway_of(server).caller if server.scripts.is_running() else None
    if caller is not None and caller.numbering is not None:
        # After a failover the script can run again, although the target has its key already.
        raise CommandError(b"ERR This client may repeat a script after a failover, so send MIGRATE outside the script")
    options = MigrateOptions(arguments)
    keys: list[bytes] = []
    values: list[object] = []
    for key in options.keys:
        PROGRESS.step()
        value = client.database.read(key)
        if value is not None:
            keys.append(key)
            values.append(value)
    if not keys:
        client.reply.simple(b"NOKEY")
        return
    preamble = [encode_command([b"SELECT", b"%d" % options.database])]
    if options.credentials:
        preamble.insert(0, encode_command([b"AUTH", *options.credentials]))
    payloads = _payloads(server, values, options, preamble)
    restores = [_restore_request(server, client, *pair, options) for pair in zip(keys, payloads, strict=True)]
    server.reach(_SENDING)
    result = _send_keys(server, client, options, keys, preamble + restores)
    if result.was_closed:
        result = _send_keys(server, client, options, keys, preamble + restores)
    if result.outcome == NOT_CONNECTED:
        raise CommandError(_IO_ERRORS[NOT_CONNECTED])
    refused = [line[1:] for line in result.lines if line.startswith(b"-")]
    if not options.copy:
        server.reach(_ANSWERED)
        _delete_moved(server, client, keys, result.lines, len(preamble))
    if refused and len(result.lines) > len(preamble):
        client.reply.error(b"ERR Target instance replied with error: " + refused[0])
    elif result.outcome != ANSWERED:
        client.reply.error(_IO_ERRORS[result.outcome])
    else:
        client.reply.ok()


def _payloads(server: Server, values: list[object], options: MigrateOptions, preamble: list[bytes]) -> Iterator[bytes]:
    """Yield the values in the form that the target reads. Raises CommandError if it does not tell which that is."""
    is_short = server.config.rdb_short_back_lengths
    if not is_short and any(map(depends_on_reader, values)):
        result = options.send(server, preamble + back_lengths.QUESTIONS)
        if result.was_closed:
            result = options.send(server, preamble + back_lengths.QUESTIONS)
        if result.outcome != ANSWERED:
            raise CommandError(_IO_ERRORS[result.outcome])
        is_short = back_lengths.is_short_by_replies(result.lines[len(preamble) :])
    for value in values:
        PROGRESS.step()
        yield dump_value(value, server.encoding_limits, server.config.rdbcompression, is_short)


def _send_keys(
    server: Server, client: Client, options: MigrateOptions, keys: list[bytes], requests: list[bytes]
) -> MigrateResult:
    """Make one attempt, and doubt the keys that may stay on both nodes. Raises CommandError.

    Each attempt has its own FENCE, because an error in a later one does not show that an earlier one had no effect.
    `requests` end with a RESTORE for each key. The result lacks the reply to FENCE.
    """
    fence = b"" if options.copy else fencing.request(server, keys[0])
    if not fence:
        return options.send(server, requests)
    preamble, restores = requests[: -len(keys)], requests[-len(keys) :]
    result = options.send(server, [*preamble, fence, *restores])
    assert server.cluster is not None
    state = server.cluster.state
    moves, database = state.key_moves, client.database.index
    first_replies, replies = result.lines[: len(preamble)], result.lines[len(preamble) + 1 :]
    if replies and result.lines[len(preamble)] != b"+OK" and moves.is_discarding and moves.has_doubt(database, keys):
        # Without the fence, a request to discard these keys could arrive after them.
        fencing.doubt(state, database, keys)
        raise CommandError(b"TRYAGAIN The target of the slot has not yet deleted its copy of the key")
    restored = [key for key, reply in zip(keys, replies, strict=False) if not reply.startswith(b"-")]
    if _has_error(first_replies):
        # The target has run RESTORE although it has refused AUTH or SELECT. The keys stay here, too.
        fencing.doubt(state, database, restored)
    else:
        for key in restored:
            moves.forget(database, key)
    fencing.doubt(state, database, keys[len(replies) :])
    return MigrateResult(result.outcome, first_replies + replies, result.was_closed)


def _has_error(lines: list[bytes]) -> bool:
    return any(line.startswith(b"-") for line in lines)


def _restore_request(server: Server, client: Client, key: bytes, payload: bytes, options: MigrateOptions) -> bytes:
    expires_at_ms = client.database.expires_at_ms(key)
    ttl_ms = 0 if expires_at_ms == NO_EXPIRY else max(expires_at_ms - int(server.keyspace.now_ms), 1)
    name = b"RESTORE-ASKING" if server.config.cluster_enabled else b"RESTORE"
    request = [name, key, b"%d" % ttl_ms, payload]
    if options.replace:
        request.append(b"REPLACE")
    encoded = encode_command(request)
    PROGRESS.step_bytes(len(encoded))
    return encoded


def _delete_moved(server: Server, client: Client, keys: list[bytes], lines: list[bytes], preamble: int) -> None:
    """Delete the keys that the other node has acknowledged. `preamble` is the number of replies before those."""
    moved: list[bytes] = []
    if not _has_error(lines[:preamble]):
        for key, line in zip(keys, lines[preamble:], strict=False):
            PROGRESS.step()
            if not line.startswith(b"-") and client.database.delete(key):
                moved.append(key)
                notify(server, GENERIC, b"del", key, client.database)
    server.propagation.rewrite_as([[b"DEL", *moved]] if moved else [])
    if moved:
        server.reach(_DELETED)


def _parse_port(text: bytes) -> int:
    """Return `text` as a port, or 0, to which no connection succeeds."""
    port = parse_integer(text)
    return port if port is not None and 0 <= port <= _PORT_MAX else 0


COMMANDS: Final[tuple[Command, ...]] = (
    Command(
        "migrate",
        -6,
        migrate,
        WRITE,
        "keyspace dangerous",
        KeySpec("RW access delete", begin=3),
        KeySpec("RW access delete incomplete", keyword="KEYS", begin=-2, last=-1),
    ),
)
