"""DUMP and RESTORE: serialize a value, and store a serialized value. (Redis: group "generic"; cluster.c.)"""

from typing import Final, final

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.command import ASKING, DENYOOM, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, integer, option
from trivet_node.commands.json.lookup import memory_limit_bytes
from trivet_node.persistence.aof_streams import stream_commands
from trivet_node.persistence.dump import dump_value, is_intact, is_of_newer_server, read_payload
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.server.connections.notifications import GENERIC, notify
from trivet_node.server.replication import replaced_data
from trivet_node.server.state import Server
from trivet_node.values.json.sizes import UNLIMITED
from trivet_node.values.streams import Stream
from trivet_wire import errors
from trivet_wire.host.steps import declare_step
from trivet_wire.units import MS_PER_S

_UNKNOWN: Final = -1
_FREQUENCY_MAX: Final = 255
_BAD_DATA: Final = b"ERR Bad data format"

_RESTORED: Final = declare_step("key move: the target has run RESTORE-ASKING, and has not replied")


def dump(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DUMP key."""
    value = client.database.read(arguments[1])
    if value is None:
        client.reply.null()
    else:
        config = server.config
        client.reply.bulk(
            dump_value(value, server.encoding_limits, config.rdbcompression, config.rdb_short_back_lengths)
        )


@final
class RestoreOptions:
    """The options of RESTORE."""

    def __init__(self, arguments: list[bytes]) -> None:
        self.replace: bool = False
        self.is_absolute: bool = False
        self.idle_s: int = _UNKNOWN
        self.frequency: int = _UNKNOWN
        position = 4
        while position < len(arguments):
            word = option(arguments[position])
            has_more = position + 1 < len(arguments)
            if word == b"REPLACE":
                self.replace = True
            elif word == b"ABSTTL":
                self.is_absolute = True
            elif word == b"IDLETIME" and has_more and self.frequency == _UNKNOWN:
                position += 1
                self.idle_s = integer(arguments[position])
                if self.idle_s < 0:
                    raise CommandError(b"ERR Invalid IDLETIME value, must be >= 0")
            elif word == b"FREQ" and has_more and self.idle_s == _UNKNOWN:
                position += 1
                self.frequency = integer(arguments[position])
                if not 0 <= self.frequency <= _FREQUENCY_MAX:
                    raise CommandError(b"ERR Invalid FREQ value, must be >= 0 and <= 255")
            else:
                raise CommandError(errors.SYNTAX)
            position += 1


def restore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RESTORE key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]."""
    _restore(server, client, arguments, memory_limit_bytes(server, client))


def _restore(server: Server, client: Client, arguments: list[bytes], json_limit_bytes: int) -> None:
    options = RestoreOptions(arguments)
    database = client.database
    key = arguments[1]
    if not options.replace and database.find(key) is not None:
        raise CommandError(errors.BUSY_KEY)
    expires_at_ms = _parse_expiry_ms(arguments[2], options, int(server.keyspace.now_ms))
    value, has_disputed = _parse_payload(server, arguments[3], json_limit_bytes)
    if _counts_as_checked(server, client, value):
        server.stats.payloads_checked += 1
    deleted = options.replace and database.delete_even_expired(key)
    if expires_at_ms != 0 and server.keyspace.deletes_at_once(expires_at_ms):
        if deleted:
            notify(server, GENERIC, b"del", key, database)
            server.propagation.rewrite_as([[b"DEL", key]])
        client.reply.ok()
        return
    database.put(key, value)
    if expires_at_ms != 0:
        database.set_expiry(key, expires_at_ms)
        if not options.is_absolute:
            arguments = [*arguments[:2], b"%d" % expires_at_ms, *arguments[3:], b"ABSTTL"]
            server.propagation.rewrite_as([arguments])
    if has_disputed and server.propagation.enabled:
        server.propagation.rewrite_as(_for_all_replicas(server, arguments, value))
    idle_ms = _UNKNOWN if options.idle_s == _UNKNOWN else options.idle_s * MS_PER_S
    client.database.restore_usage(key, idle_ms, options.frequency)
    notify(server, GENERIC, b"restore", key, database)
    client.reply.ok()


def _for_all_replicas(server: Server, request: list[bytes], value: object) -> list[list[bytes]]:
    """Return what to propagate for a RESTORE whose payload has disputed entries (persistence/back_lengths.py)."""
    filling: list[list[bytes]] = []
    may_need_short = server.config.rdb_short_back_lengths or server.replication.replicas.may_need_short_back_lengths
    if isinstance(value, Stream) and may_need_short:
        # All replicas get the same bytes, and only commands suit both kinds.
        filling = list(stream_commands(request[1], value))
        value = Stream()
    payload = dump_value(value, server.encoding_limits, server.config.rdbcompression)
    return [[*request[:3], payload, *request[4:]], *filling]


def restore_asking(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RESTORE-ASKING: the form of RESTORE that MIGRATE sends in a cluster."""
    if client.flags & PRIMARY == 0 and RestoreOptions(arguments).replace:
        replaced_data.keep_imported(server, client, arguments[1], arguments[3])
    # A refusal would leave the slot open, although the cluster already has the document.
    _restore(server, client, arguments, UNLIMITED)
    if client.flags & PRIMARY == 0:
        server.reach(_RESTORED)


def _parse_expiry_ms(text: bytes, options: RestoreOptions, now_ms: int) -> int:
    """Return the expiry time in Unix milliseconds, 0 for none."""
    ttl_ms = integer(text)
    if ttl_ms < 0:
        raise CommandError(b"ERR Invalid TTL value, must be >= 0")
    if ttl_ms == 0 or options.is_absolute:
        return ttl_ms
    # In Redis 7.4 the sum overflows, and the key is lost. MIGRATE can cause that, so an error would stop a slot's move.
    return ttl_ms + now_ms if ttl_ms <= INTEGER_MAX - now_ms else INTEGER_MAX


def _parse_payload(server: Server, payload: bytes, json_limit_bytes: int) -> tuple[object, bool]:
    if not is_intact(payload, not server.debug.skips_checksums):
        raise CommandError(b"ERR DUMP payload version or checksum are wrong")
    try:
        value, has_disputed = read_payload(payload, server.encoding_limits, json_limit_bytes)
    except RdbError as error:
        if error.is_unsupported and is_of_newer_server(payload):
            raise CommandError(b"%b: %b" % (_BAD_DATA, error.reason.encode())) from None
        raise CommandError(_BAD_DATA) from None
    if value is None:
        raise CommandError(_BAD_DATA)
    return value, has_disputed


def _counts_as_checked(server: Server, client: Client, value: object) -> bool:
    """Return whether redis-server would check this payload. Trivet checks all, whatever the settings say."""
    setting = server.config.sanitize_dump_payload
    if setting == "no" or isinstance(value, (bytes, int)):
        return False
    may_skip = client.flags & PRIMARY != 0 or (client.user is not None and client.user.sanitizes is False)
    return setting == "yes" or not may_skip


COMMANDS: Final[tuple[Command, ...]] = (
    Command("dump", 2, dump, READONLY, "keyspace", KeySpec("RO access")),
    Command("restore", -4, restore, WRITE | DENYOOM, "keyspace dangerous", KeySpec("OW update")),
    Command("restore-asking", -4, restore_asking, WRITE | DENYOOM | ASKING, "keyspace dangerous", KeySpec("OW update")),
)
