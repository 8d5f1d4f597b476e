"""HGETDEL, HGETEX and HSETEX: get or set fields and their expiry times together.

They are propagated as HDEL, HPEXPIREAT, HPERSIST, HSET, or HSETEX without conditions and relative times.
(Redis 8.0: group "hash"; t_hash.c. NX and XX of HSETEX: Valkey 9.)
"""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, FAST, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import integer_in, option
from trivet_node.commands.hashes.field_expiry import (
    FieldExpiryChange,
    finish_fields,
    parse_field_expiry_ms,
    parse_fields,
    with_options_first,
)
from trivet_node.commands.hashes.lookup import delete_expired_fields, find_expiring
from trivet_node.server.connections.notifications import HASH, notify
from trivet_node.server.state import Server
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.hashes import Hash
from trivet_node.values.progress import PROGRESS, with_progress
from trivet_wire import errors
from trivet_wire.replies import ReplyBuffer
from trivet_wire.units import MS_PER_S

_INT_MAX: Final = 2**31 - 1
# For each word before a time: the unit in milliseconds, and whether the time is relative.
_TIMES: Final[dict[bytes, tuple[int, bool]]] = {
    b"EX": (MS_PER_S, True),
    b"PX": (1, True),
    b"EXAT": (MS_PER_S, False),
    b"PXAT": (1, False),
}
_HGETEX_WORDS: Final = frozenset([*_TIMES, b"PERSIST"])


def hgetdel(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HGETDEL key FIELDS numfields field [field ...]."""
    key = arguments[1]
    existing = find_expiring(client.database, key)
    fields = parse_fields(arguments, 2)
    hash_ = None if existing is None else delete_expired_fields(client.database, key, existing, fields)
    deleted: list[bytes] = []
    client.reply.array(len(fields))
    for field in fields:
        PROGRESS.step()
        if _reply_value(client.reply, hash_, field) and hash_ is not None:
            hash_.remove(field)
            deleted.append(field)
    if hash_ is not None and deleted:
        notify(server, HASH, b"hdel", key, client.database)
        finish_fields(server, client, key, hash_, len(deleted))
        server.propagation.rewrite_as([[b"HDEL", key, *deleted]])


def _reply_value(reply: ReplyBuffer, hash_: ExpiringHash | None, field: bytes) -> bool:
    """Reply with the value of a field. Return whether the field exists."""
    value = None if hash_ is None else hash_.hash.get(field)
    if value is None:
        reply.null()
        return False
    reply.bulk(value)
    return True


def hgetex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HGETEX key [EX seconds | PX milliseconds | EXAT time | PXAT time | PERSIST] FIELDS numfields field [field ...]

    If the time has passed, the fields are deleted, but their values are returned.
    """
    key = arguments[1]
    existing = find_expiring(client.database, key)
    arguments = with_options_first(arguments, 2, _HGETEX_WORDS)
    word = option(arguments[2])
    expires_at_ms = NO_EXPIRY
    start = 2
    if word in _TIMES:
        expires_at_ms = _parse_expiry_ms(client, "hgetex", word, arguments[3])
        start = 4
    elif word == b"PERSIST":
        start = 3
    fields = parse_fields(arguments, start)
    hash_ = None if existing is None else delete_expired_fields(client.database, key, existing, fields)
    client.reply.array(len(fields))
    found = [field for field in with_progress(fields) if _reply_value(client.reply, hash_, field)]
    if hash_ is not None and expires_at_ms != NO_EXPIRY:
        change = FieldExpiryChange(server, client, key, hash_, expires_at_ms)
        for field in found:
            PROGRESS.step()
            change.apply_to(field)
        change.finish()
    elif hash_ is not None and word == b"PERSIST":
        _persist(server, client, key, hash_, found)


def _persist(server: Server, client: Client, key: bytes, hash_: ExpiringHash, fields: list[bytes]) -> None:
    persisted = [field for field in with_progress(fields) if hash_.expiry_times.drop(field)]
    if persisted:
        notify(server, HASH, b"hpersist", key, client.database)
        finish_fields(server, client, key, hash_, len(persisted))
        server.propagation.rewrite_as([[b"HPERSIST", key, b"FIELDS", b"%d" % len(persisted), *persisted]])


def _parse_expiry_ms(client: Client, command: str, word: bytes, text: bytes) -> int:
    unit_ms, is_relative = _TIMES[word]
    base_ms = int(client.database.keyspace.now_ms) if is_relative else 0
    return parse_field_expiry_ms(client, command, text, unit_ms, base_ms)


@final
class HSetExOptions:
    """The options and fields of HSETEX, in any order. (Redis: hsetexParseArgs.)"""

    def __init__(self, client: Client, arguments: list[bytes]) -> None:
        self.expires_at_ms: int = NO_EXPIRY
        self.keeps_ttl: bool = False
        self.condition: bytes = b""
        self.key_condition: bytes = b""
        # Each field, followed by its value.
        self.pairs: list[bytes] = []
        position = 2
        while position < len(arguments):
            word = option(arguments[position])
            if word == b"FIELDS":
                self._parse_pairs(arguments, position + 1)
                position += 1 + len(self.pairs)
            elif word in _TIMES or word == b"KEEPTTL":
                if self.expires_at_ms != NO_EXPIRY or self.keeps_ttl:
                    raise CommandError(b"ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified")
                position += self._parse_time(client, word, arguments[position + 1 : position + 2])
            else:
                self._parse_condition(arguments[position])
            position += 1
        if not self.pairs:
            raise CommandError(errors.wrong_arity("hsetex"))

    def _parse_condition(self, text: bytes) -> None:
        word = option(text)
        if word in (b"FNX", b"FXX"):
            if self.condition:
                raise CommandError(b"ERR Only one of FXX or FNX arguments can be specified")
            self.condition = word
        elif word in (b"NX", b"XX"):
            if self.key_condition not in (b"", word):
                raise CommandError(errors.SYNTAX)
            self.key_condition = word
        else:
            raise CommandError(b"ERR unknown argument: " + errors.c_string(text))

    def _parse_time(self, client: Client, word: bytes, texts: list[bytes]) -> int:
        """Parse a time or KEEPTTL. Return the number of arguments after the word."""
        if word == b"KEEPTTL":
            self.keeps_ttl = True
            return 0
        if not texts:
            raise CommandError(b"ERR missing expire time")
        self.expires_at_ms = _parse_expiry_ms(client, "hsetex", word, texts[0])
        return 1

    def _parse_pairs(self, arguments: list[bytes], start: int) -> None:
        """Parse numfields, which is at `start`, and the fields with their values."""
        if self.pairs:
            raise CommandError(b"ERR FIELDS keyword specified multiple times")
        if start + 3 > len(arguments):
            raise CommandError(errors.wrong_arity("hsetex"))
        end = start + 1 + 2 * integer_in(arguments[start], 1, _INT_MAX, b"ERR invalid number of fields")
        if end > len(arguments):
            raise CommandError(errors.wrong_arity("hsetex"))
        self.pairs = arguments[start + 1 : end]

    def forbids(self, hash_: Hash, fields: list[bytes]) -> bool:
        """Return whether a condition forbids to set the fields. The hash of a missing key is empty."""
        if self.key_condition == (b"XX" if hash_.is_empty() else b"NX"):
            return True
        if self.condition == b"FNX":
            return any(hash_.has(field) for field in with_progress(fields))
        return self.condition == b"FXX" and not all(hash_.has(field) for field in with_progress(fields))


def hsetex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HSETEX key [NX | XX] [FNX | FXX] [EX seconds | PX milliseconds | EXAT time | PXAT time | KEEPTTL]
    FIELDS numfields field value [field value ...].
    """
    options = HSetExOptions(client, arguments)
    key = arguments[1]
    fields = options.pairs[::2]
    existing = find_expiring(client.database, key)
    if existing is not None:
        existing = delete_expired_fields(client.database, key, existing, fields)
    hash_ = ExpiringHash(Hash()) if existing is None else existing
    if options.forbids(hash_.hash, fields):
        client.reply.integer(0)
        return
    client.reply.integer(1)
    if existing is None:
        client.database.put(key, hash_.hash)
        # Only the fields count as changes, not the new key.
        server.keyspace.dirty -= 1
    _set_values(server, hash_, options)
    notify(server, HASH, b"hset", key, client.database)
    if options.expires_at_ms == NO_EXPIRY:
        finish_fields(server, client, key, hash_, len(fields))
        server.propagation.rewrite_as([_effect(key, hash_, options)])
        return
    change = FieldExpiryChange(server, client, key, hash_, options.expires_at_ms)
    for field in fields:
        PROGRESS.step()
        change.apply_to(field)
    change.finish()
    if not change.deletes and server.propagation.enabled:
        server.propagation.rewrite_as([_effect(key, hash_, options)])


def _set_values(server: Server, hash_: ExpiringHash, options: HSetExOptions) -> None:
    pairs = options.pairs
    hash_.hash.convert_if_too_long(pairs, 0, server.encoding_limits)
    for index in range(0, len(pairs), 2):
        PROGRESS.step()
        hash_.hash.put(pairs[index], pairs[index + 1], server.encoding_limits)
        if not options.keeps_ttl and options.expires_at_ms == NO_EXPIRY:
            hash_.expiry_times.drop(pairs[index])


def _effect(key: bytes, hash_: ExpiringHash, options: HSetExOptions) -> list[bytes]:
    """Return the command for replicas. If none of the fields expires, it is HSET, which Redis 7.0 has."""
    fields = options.pairs[::2]
    if options.expires_at_ms == NO_EXPIRY and all(
        hash_.expiry_times.get(field) == NO_EXPIRY for field in with_progress(fields)
    ):
        return [b"HSET", key, *options.pairs]
    time = [b"KEEPTTL"] if options.keeps_ttl else [b"PXAT", b"%d" % options.expires_at_ms]
    return [b"HSETEX", key, *time, b"FIELDS", b"%d" % len(fields), *options.pairs]


COMMANDS: Final[tuple[Command, ...]] = (
    Command("hgetdel", -5, hgetdel, WRITE | FAST, "hash", KeySpec("RW access delete")),
    Command("hgetex", -5, hgetex, WRITE | FAST, "hash", KeySpec("RW access update")),
    Command("hsetex", -6, hsetex, WRITE | DENYOOM | FAST, "hash", KeySpec("RW update")),
)
