"""HSET, HGET, HINCRBY, HSCAN and other commands about fields. (Redis: group "hash"; t_hash.c.)"""

from typing import Final

from mypy_extensions import i64

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, FAST, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, INTEGER_MIN, integer
from trivet_node.commands.hashes.lookup import as_expiring, find_hash, find_to_overwrite, read_all, read_fields
from trivet_node.commands.key_changes import finish_change, finish_removal
from trivet_node.commands.keys.scan import ScanOptions, begin_whole_scan, parse_cursor, reply_scan, scan_buckets
from trivet_node.keyspace.field_expiry import prepare_read
from trivet_node.server.connections.notifications import HASH, notify
from trivet_node.server.state import Server
from trivet_node.values import long_double
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.hashes import NO_FIELDS, Hash
from trivet_node.values.progress import PROGRESS
from trivet_node.values.strings import parse_integer
from trivet_wire import errors
from trivet_wire.replies import ReplyBuffer


def hset(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HSET key field value [field value ...]."""
    client.reply.integer(_set_fields(server, client, arguments, "hset"))


def hmset(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HMSET key field value [field value ...]."""
    _set_fields(server, client, arguments, "hmset")
    client.reply.ok()


def _set_fields(server: Server, client: Client, arguments: list[bytes], command: str) -> int:
    """Set all fields and return the number of new ones."""
    count: i64 = len(arguments)
    if count & 1 != 0:
        raise CommandError(errors.wrong_arity(command))
    key = arguments[1]
    existing = find_to_overwrite(client.database, arguments, 2)
    hash_ = Hash() if existing is None else existing
    hash_.convert_if_too_long(arguments, 2, server.encoding_limits)
    created: i64 = 0
    index: i64 = 2
    while index < count:
        PROGRESS.step()
        if hash_.put(arguments[index], arguments[index + 1], server.encoding_limits):
            created += 1
        index += 2
    finish_change(client.database, key, hash_, existing is None, (count - 2) >> 1)
    notify(server, HASH, b"hset", key, client.database)
    return int(created)


def hsetnx(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HSETNX key field value."""
    existing = find_hash(client.database, arguments)
    if existing is not None and existing.has(arguments[2]):
        client.reply.integer(0)
        return
    _set_one(server, client, arguments, existing, arguments[3])
    notify(server, HASH, b"hset", arguments[1], client.database)
    client.reply.integer(1)


def _set_one(server: Server, client: Client, arguments: list[bytes], existing: Hash | None, value: bytes) -> None:
    """Set one field. `existing` is the hash, or None if a new one must be stored."""
    hash_ = Hash() if existing is None else existing
    hash_.put(arguments[2], value, server.encoding_limits)
    finish_change(client.database, arguments[1], hash_, existing is None, 1)


def hincrby(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HINCRBY key field increment."""
    number = integer(arguments[3])
    existing = find_hash(client.database, arguments)
    text = None if existing is None else existing.get(arguments[2])
    if text is not None:
        value = parse_integer(text)
        if value is None:
            raise CommandError(b"ERR hash value is not an integer")
        number += value
        if number > INTEGER_MAX or number < INTEGER_MIN:
            raise CommandError(errors.OVERFLOW)
    _set_one(server, client, arguments, existing, b"%d" % number)
    notify(server, HASH, b"hincrby", arguments[1], client.database)
    client.reply.integer(number)


def hincrbyfloat(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HINCRBYFLOAT key field increment.

    The result is propagated, because replicas could compute other digits.
    """
    total: long_double.LongDouble | None = long_double.parse(arguments[3])
    if total is None:
        raise CommandError(errors.NOT_A_FLOAT)
    if total.infinite:
        raise CommandError(b"ERR value is NaN or Infinity")
    existing = find_hash(client.database, arguments)
    old = None if existing is None else existing.get(arguments[2])
    if old is not None:
        number = long_double.parse(old)
        if number is None:
            raise CommandError(b"ERR hash value is not a float")
        total = long_double.add(number, total)
        if total is None:
            raise CommandError(errors.NOT_FINITE)
    text = long_double.format_fixed(total)
    _set_one(server, client, arguments, existing, text)
    notify(server, HASH, b"hincrbyfloat", arguments[1], client.database)
    client.reply.bulk(text)
    _propagate_value(server, client, arguments, text)


def _propagate_value(server: Server, client: Client, arguments: list[bytes], text: bytes) -> None:
    """Propagate the new value of a field that keeps its expiry time.

    HSETEX does that, but Redis 7.0 does not know it. A field without expiry time is propagated as HSET.
    """
    hash_ = client.database.find(arguments[1])
    if isinstance(hash_, ExpiringHash) and hash_.expiry_times.get(arguments[2]) != NO_EXPIRY:
        server.propagation.rewrite_as([[b"HSETEX", arguments[1], b"KEEPTTL", b"FIELDS", b"1", arguments[2], text]])
    else:
        server.propagation.rewrite_as([[b"HSET", arguments[1], arguments[2], text]])


def hdel(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HDEL key field [field ...]."""
    key = arguments[1]
    hash_ = find_to_overwrite(client.database, arguments, 1)
    removed: i64 = 0
    if hash_ is not None:
        for field in arguments[2:]:
            PROGRESS.step()
            if hash_.remove(field):
                removed += 1
        if removed != 0:
            notify(server, HASH, b"hdel", key, client.database)
            finish_removal(server, client.database, key, hash_.is_empty(), removed)
    client.reply.integer(int(removed))


def hget(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HGET key field."""
    _reply_value(client.reply, read_fields(client.database, arguments), arguments[2])


def hmget(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HMGET key field [field ...]."""
    hash_ = read_fields(client.database, arguments)
    client.reply.array(len(arguments) - 2)
    for field in arguments[2:]:
        PROGRESS.step()
        _reply_value(client.reply, hash_, field)


def _reply_value(reply: ReplyBuffer, hash_: Hash | None, field: bytes) -> None:
    value = None if hash_ is None else hash_.get(field)
    if value is None:
        reply.null()
    else:
        reply.bulk(value)


def hexists(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HEXISTS key field."""
    hash_ = read_fields(client.database, arguments)
    client.reply.integer(1 if hash_ is not None and hash_.has(arguments[2]) else 0)


def hstrlen(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HSTRLEN key field."""
    hash_ = read_fields(client.database, arguments)
    value = None if hash_ is None else hash_.get(arguments[2])
    client.reply.integer(0 if value is None else len(value))


def hlen(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HLEN key. As in Redis, expired fields count until they are deleted."""
    value = client.database.read(arguments[1])
    if value is None:
        client.reply.integer(0)
    else:
        client.reply.integer(len(value) if isinstance(value, Hash) else len(as_expiring(value)))


def hgetall(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HGETALL key."""
    hash_, hidden = read_all(client.database, arguments[1])
    if hash_ is not None and not hidden:
        client.reply.map(len(hash_))
        hash_.write(client.reply, True, True)
        return
    pairs: list[bytes] = [] if hash_ is None else hash_.pairs(hidden)
    client.reply.map(len(pairs) >> 1)
    for text in pairs:
        PROGRESS.step()
        client.reply.bulk(text)


def hkeys(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HKEYS key."""
    _reply_column(client, arguments[1], True)


def hvals(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HVALS key."""
    _reply_column(client, arguments[1], False)


def _reply_column(client: Client, key: bytes, wants_fields: bool) -> None:
    """Reply with all fields of a hash, or else with all values."""
    hash_, hidden = read_all(client.database, key)
    if hash_ is None:
        client.reply.array(0)
    elif hidden:
        client.reply.bulk_array(hash_.fields(hidden) if wants_fields else hash_.values(hidden))
    else:
        client.reply.array(len(hash_))
        hash_.write(client.reply, wants_fields, not wants_fields)


def hscan(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]."""
    cursor = parse_cursor(arguments[2])
    value = client.database.read(arguments[1])
    if value is None:
        reply_scan(client, 0, [])
        return
    hash_ = value if isinstance(value, Hash) else as_expiring(value).hash
    options = ScanOptions(arguments, 3, names_only_word=b"NOVALUES")
    with_values = not options.names_only
    if isinstance(value, ExpiringHash) and value.expiry_times.has_due(server.keyspace.expired_before_ms()):
        cursor, pairs = _scan_pairs(hash_, cursor, options)
        fields = pairs[::2]
        hidden = frozenset(value.expired_among(fields, server.keyspace.expired_before_ms()))
        prepare_read(client.database, arguments[1], value, fields)
        reply_scan(client, cursor, _matching(pairs, options, hidden))
    elif not options.matches_all:
        cursor, pairs = _scan_pairs(hash_, cursor, options)
        reply_scan(client, cursor, _matching(pairs, options, NO_FIELDS))
    elif hash_.buckets is not None:
        hash_.buckets.write_scan(cursor, options.count, client.reply, with_values)
    else:
        begin_whole_scan(client, 2 * len(hash_) if with_values else len(hash_))
        hash_.write(client.reply, True, with_values)


def _scan_pairs(hash_: Hash, cursor: int, options: ScanOptions) -> tuple[int, list[bytes]]:
    """Return the next cursor, and field, value, field, value ... whether they match or not."""
    if hash_.buckets is None:
        return 0, hash_.pairs()
    pairs: list[bytes] = []
    return scan_buckets(hash_.buckets, cursor, options, pairs, with_values=True), pairs


def _matching(pairs: list[bytes], options: ScanOptions, hidden: frozenset[bytes]) -> list[bytes]:
    """Return the fields that match and are not hidden, each followed by its value unless NOVALUES is given."""
    found: list[bytes] = []
    for index in range(0, len(pairs), 2):
        PROGRESS.step()
        field = pairs[index]
        if options.matches(field) and not (hidden and field in hidden):
            found.append(field)
            if not options.names_only:
                found.append(pairs[index + 1])
    return found


COMMANDS: Final[tuple[Command, ...]] = (
    Command("hset", -4, hset, WRITE | DENYOOM | FAST, "hash", KeySpec("RW update")),
    Command("hmset", -4, hmset, WRITE | DENYOOM | FAST, "hash", KeySpec("RW update")),
    Command("hsetnx", 4, hsetnx, WRITE | DENYOOM | FAST, "hash", KeySpec("RW insert")),
    Command("hincrby", 4, hincrby, WRITE | DENYOOM | FAST, "hash", KeySpec("RW access update")),
    Command("hincrbyfloat", 4, hincrbyfloat, WRITE | DENYOOM | FAST, "hash", KeySpec("RW access update")),
    Command("hdel", -3, hdel, WRITE | FAST, "hash", KeySpec("RW delete")),
    Command("hget", 3, hget, READONLY | FAST, "hash", KeySpec("RO access")),
    Command("hmget", -3, hmget, READONLY | FAST, "hash", KeySpec("RO access")),
    Command("hexists", 3, hexists, READONLY | FAST, "hash", KeySpec("RO")),
    Command("hstrlen", 3, hstrlen, READONLY | FAST, "hash", KeySpec("RO")),
    Command("hlen", 2, hlen, READONLY | FAST, "hash", KeySpec("RO")),
    Command("hgetall", 2, hgetall, READONLY, "hash", KeySpec("RO access")),
    Command("hkeys", 2, hkeys, READONLY, "hash", KeySpec("RO access")),
    Command("hvals", 2, hvals, READONLY, "hash", KeySpec("RO access")),
    Command("hscan", -3, hscan, READONLY, "hash", KeySpec("RO access")),
)
