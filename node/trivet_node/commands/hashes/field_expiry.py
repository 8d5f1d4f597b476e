"""HEXPIRE, HTTL, HPERSIST and their variants: expiry times of fields. (Redis 7.4: group "hash"; t_hash.c.)

The reply contains one number for each field. Like EXPIRE, these commands are propagated with absolute times, or as HDEL
if the time has passed.
"""

from typing import Final, final

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.command import DENYOOM, FAST, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, integer, integer_in, option
from trivet_node.commands.hashes.lookup import as_expiring, delete_expired_fields, find_expiring
from trivet_node.commands.key_changes import finish_removal
from trivet_node.commands.keys.expiry import CONDITIONS, TIME_FORMATS, is_allowed
from trivet_node.keyspace.field_expiry import prepare_read, store_hash
from trivet_node.server.connections.notifications import HASH, notify
from trivet_node.server.state import Server
from trivet_node.values.expiring_hash import FIELD_EXPIRY_MAX_MS, ExpiringHash
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.hashes import Hash
from trivet_node.values.progress import PROGRESS
from trivet_node.values.strings import parse_integer
from trivet_wire import errors
from trivet_wire.units import MS_PER_S

_DEFAULT_BAD_COUNT: Final = b"ERR Number of fields must be a positive integer"
NO_FIELD: Final = -2
_REFUSED: Final = 0
_CHANGED: Final = 1
_DELETED: Final = 2
_CONDITION_WORDS: Final = frozenset(CONDITIONS)
_BAD_COUNT: Final = b"ERR Parameter `numFields` should be greater than 0"


def parse_fields(arguments: list[bytes], start: int, bad_count: bytes = _DEFAULT_BAD_COUNT) -> list[bytes]:
    """Return the fields of `FIELDS numfields field ...`. FIELDS is at `start`, and the fields end the request.

    `bad_count` is the error if numfields is not a positive number.
    """
    if option(arguments[start]) != b"FIELDS":
        raise CommandError(b"ERR Mandatory argument FIELDS is missing or not at the right position")
    # numfields may be missing: the arity does not ensure it.
    count = integer_in(arguments[start + 1] if start + 1 < len(arguments) else b"", 1, INTEGER_MAX, bad_count)
    if count != len(arguments) - start - 2:
        raise CommandError(b"ERR The `numfields` parameter must match the number of arguments")
    return arguments[start + 2 :]


def with_options_first(arguments: list[bytes], start: int, words: frozenset[bytes]) -> list[bytes]:
    """Return a request with its fields at the end, if FIELDS is at `start` and one of `words` follows the fields.

    Redis 8 accepts both orders.
    """
    count = parse_integer(arguments[start + 1]) if option(arguments[start]) == b"FIELDS" else None
    if count is None or count < 1:
        return arguments
    end = start + 2 + count
    if end >= len(arguments) or option(arguments[end]) not in words:
        return arguments
    return arguments[:start] + arguments[end:] + arguments[start:end]


def parse_field_expiry_ms(client: Client, command: str, text: bytes, unit_ms: int, base_ms: int) -> int:
    """Return the Unix time in milliseconds at which a field expires. It may have passed.

    `text` is a time after `base_ms`, in units of `unit_ms`. Valkey accepts later times than Redis. If one comes from
    the primary or from a file, the latest possible time replaces it. (Redis: parseExpireTime.)
    """
    time = integer(text)
    if time < 0:
        raise CommandError(b"ERR invalid expire time, must be >= 0")
    expires_at_ms = time * unit_ms + base_ms
    if expires_at_ms > FIELD_EXPIRY_MAX_MS and client.flags & PRIMARY == 0:
        raise CommandError(errors.invalid_expire_time(command))
    return min(expires_at_ms, FIELD_EXPIRY_MAX_MS)


def hexpire(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HEXPIRE key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]."""
    _expire(server, client, arguments, "hexpire")


def hpexpire(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HPEXPIRE key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]."""
    _expire(server, client, arguments, "hpexpire")


def hexpireat(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HEXPIREAT key unix-time-seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]."""
    _expire(server, client, arguments, "hexpireat")


def hpexpireat(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HPEXPIREAT key unix-time-milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]."""
    _expire(server, client, arguments, "hpexpireat")


def _expire(server: Server, client: Client, arguments: list[bytes], name: str) -> None:
    """Set the expiry time of fields. `name` is the command."""
    key = arguments[1]
    existing = find_expiring(client.database, key)
    unit_ms, is_relative = TIME_FORMATS[name.removeprefix("h")]
    base_ms = int(server.keyspace.now_ms) if is_relative else 0
    expires_at_ms = parse_field_expiry_ms(client, name, arguments[2], unit_ms, base_ms)
    arguments = with_options_first(arguments, 3, _CONDITION_WORDS)
    condition = CONDITIONS.get(option(arguments[3]), 0)
    fields = parse_fields(arguments, 4 if condition else 3, _BAD_COUNT)
    hash_ = None if existing is None else delete_expired_fields(client.database, key, existing, fields)
    if hash_ is None:
        _reply_no_fields(client, fields)
        return
    change = FieldExpiryChange(server, client, key, hash_, expires_at_ms)
    client.reply.array(len(fields))
    for field in fields:
        PROGRESS.step()
        if not hash_.hash.has(field):
            client.reply.integer(NO_FIELD)
        elif not is_allowed(condition, hash_.expiry_times.get(field), expires_at_ms):
            client.reply.integer(_REFUSED)
        else:
            change.apply_to(field)
            client.reply.integer(_DELETED if change.deletes else _CHANGED)
    change.finish()


@final
class FieldExpiryChange:
    """Sets one expiry time for existing fields of a hash, or deletes them if the time has passed."""

    def __init__(self, server: Server, client: Client, key: bytes, hash_: ExpiringHash, expires_at_ms: int) -> None:
        self.deletes: bool = server.keyspace.deletes_at_once(expires_at_ms)
        self._server: Server = server
        self._client: Client = client
        self._key: bytes = key
        self._hash: ExpiringHash = hash_
        self._expires_at_ms: int = expires_at_ms
        self._fields: list[bytes] = []

    def apply_to(self, field: bytes) -> None:
        self._fields.append(field)
        if self.deletes:
            self._hash.remove(field)
        else:
            self._hash.expiry_times.put(field, self._expires_at_ms)

    def finish(self) -> None:
        """Publish the event and propagate the change, if any field was changed."""
        fields = self._fields
        if not fields:
            return
        notify(self._server, HASH, b"hdel" if self.deletes else b"hexpire", self._key, self._client.database)
        finish_fields(self._server, self._client, self._key, self._hash, len(fields))
        if not self._server.propagation.enabled:
            return
        effect = [b"HDEL", self._key, *fields]
        if not self.deletes:
            effect = [b"HPEXPIREAT", self._key, b"%d" % self._expires_at_ms, b"FIELDS", b"%d" % len(fields), *fields]
        self._server.propagation.rewrite_as([effect])


def finish_fields(server: Server, client: Client, key: bytes, hash_: ExpiringHash, changes: int) -> None:
    """Store a hash after `changes` changes of fields or expiry times. An empty hash is deleted."""
    is_empty = hash_.hash.is_empty()
    if not is_empty:
        store_hash(client.database, key, hash_)
    finish_removal(server, client.database, key, is_empty, changes)


def _reply_no_fields(client: Client, fields: list[bytes]) -> None:
    client.reply.array(len(fields))
    for _ in fields:
        PROGRESS.step()
        client.reply.integer(NO_FIELD)


def hpersist(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HPERSIST key FIELDS numfields field [field ...]."""
    key = arguments[1]
    existing = find_expiring(client.database, key)
    fields = parse_fields(arguments, 2)
    hash_ = None if existing is None else delete_expired_fields(client.database, key, existing, fields)
    if hash_ is None:
        _reply_no_fields(client, fields)
        return
    persisted = False
    client.reply.array(len(fields))
    for field in fields:
        PROGRESS.step()
        if not hash_.hash.has(field):
            client.reply.integer(NO_FIELD)
        elif hash_.expiry_times.drop(field):
            persisted = True
            client.reply.integer(_CHANGED)
        else:
            client.reply.integer(NO_EXPIRY)
    if persisted:
        notify(server, HASH, b"hpersist", key, client.database)
        finish_fields(server, client, key, hash_, 1)


def httl(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HTTL key FIELDS numfields field [field ...]."""
    _reply_times(client, arguments, MS_PER_S, int(server.keyspace.now_ms))


def hpttl(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HPTTL key FIELDS numfields field [field ...]."""
    _reply_times(client, arguments, 1, int(server.keyspace.now_ms))


def hexpiretime(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HEXPIRETIME key FIELDS numfields field [field ...]."""
    _reply_times(client, arguments, MS_PER_S, 0)


def hpexpiretime(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HPEXPIRETIME key FIELDS numfields field [field ...]."""
    _reply_times(client, arguments, 1, 0)


def _reply_times(client: Client, arguments: list[bytes], unit_ms: int, base_ms: int) -> None:
    """Reply with the expiry times of fields, minus `base_ms`, in units of `unit_ms`, rounded up."""
    value = client.database.read(arguments[1])
    hash_ = None if value is None else value if isinstance(value, Hash) else as_expiring(value)
    fields = parse_fields(arguments, 2)
    if isinstance(hash_, ExpiringHash):
        prepare_read(client.database, arguments[1], hash_, fields)
    expired_before_ms = client.database.keyspace.expired_before_ms()
    client.reply.array(len(fields))
    for field in fields:
        PROGRESS.step()
        expires_at_ms = _field_expiry(hash_, field, expired_before_ms)
        if expires_at_ms >= 0:
            expires_at_ms = max(expires_at_ms - base_ms + unit_ms - 1, 0) // unit_ms
        client.reply.integer(expires_at_ms)


def _field_expiry(hash_: Hash | ExpiringHash | None, field: bytes, expired_before_ms: int) -> int:
    """Return the expiry time of a field, NO_EXPIRY if it has none, or NO_FIELD."""
    if hash_ is None:
        return NO_FIELD
    if isinstance(hash_, Hash):
        return NO_EXPIRY if hash_.has(field) else NO_FIELD
    if hash_.is_expired(field, expired_before_ms) or not hash_.hash.has(field):
        return NO_FIELD
    return hash_.expiry_times.get(field)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("hexpire", -6, hexpire, WRITE | DENYOOM | FAST, "hash", KeySpec("RW update")),
    Command("hpexpire", -6, hpexpire, WRITE | DENYOOM | FAST, "hash", KeySpec("RW update")),
    Command("hexpireat", -6, hexpireat, WRITE | DENYOOM | FAST, "hash", KeySpec("RW update")),
    Command("hpexpireat", -6, hpexpireat, WRITE | DENYOOM | FAST, "hash", KeySpec("RW update")),
    Command("hpersist", -5, hpersist, WRITE | FAST, "hash", KeySpec("RW update")),
    Command("httl", -5, httl, READONLY | FAST, "hash", KeySpec("RO access")),
    Command("hpttl", -5, hpttl, READONLY | FAST, "hash", KeySpec("RO access")),
    Command("hexpiretime", -5, hexpiretime, READONLY | FAST, "hash", KeySpec("RO access")),
    Command("hpexpiretime", -5, hpexpiretime, READONLY | FAST, "hash", KeySpec("RO access")),
)
