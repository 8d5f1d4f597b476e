"""BITFIELD and BITFIELD_RO: integers of any width inside a string. (Redis: group "bitmap".)"""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, FAST, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, integer, option
from trivet_node.commands.bitmaps.bitmaps import open_bits, parse_bit_offset, read_bits
from trivet_node.server.connections.notifications import STRING, notify
from trivet_node.server.state import Server
from trivet_node.values import bitmaps
from trivet_node.values.strings import parse_integer
from trivet_wire import errors

_GET: Final = 0
_SET: Final = 1
_INCREMENT: Final = 2

_ACTIONS: Final[dict[bytes, int]] = {b"GET": _GET, b"SET": _SET, b"INCRBY": _INCREMENT}

_MASK_64: Final = 2**64 - 1
_SIGNED_BITS_MAX: Final = 64
_UNSIGNED_BITS_MAX: Final = 63
_BAD_TYPE: Final = b"ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."
_OVERFLOWS: Final[dict[bytes, int]] = {
    b"WRAP": bitmaps.WRAP,
    b"SAT": bitmaps.SATURATE,
    b"FAIL": bitmaps.FAIL,
}


@final
class Field:
    """An integer of `bits` bits inside a string. Its first bit has the index `offset`."""

    def __init__(self, signed: bool, bits: int, offset: int) -> None:
        self.signed: bool = signed
        self.bits: int = bits
        self.offset: int = offset

    def end_byte(self) -> int:
        """Return the length in bytes that a string needs to contain the field."""
        return ((self.offset + self.bits - 1) >> 3) + 1

    def read(self, text: bytes | bytearray) -> int:
        return bitmaps.read_field(text, self.offset, self.bits, self.signed)

    def write(self, text: bytearray, number: int) -> None:
        bitmaps.write_field(text, self.offset, self.bits, number)

    def fit(self, number: int, overflow: int) -> int | None:
        """Return the number after overflow handling, or None if `overflow` is FAIL and the number does not fit."""
        return bitmaps.fit(number, self.bits, self.signed, overflow)


@final
class Operation:
    """One GET, SET or INCRBY. `number` is the value to set or the increment."""

    def __init__(self, action: int, field: Field, number: int, overflow: int) -> None:
        self.action: int = action
        self.field: Field = field
        self.number: int = number
        self.overflow: int = overflow

    def result(self, old: int) -> int | None:
        """Return the new value of the field, or None if it does not fit and OVERFLOW is FAIL."""
        if self.action == _GET:
            return old
        if self.action == _INCREMENT:
            return self.field.fit(old + self.number, self.overflow)
        if not self.field.signed:
            # As an unsigned number, a negative one is very large.
            return self.field.fit(self.number & _MASK_64, self.overflow)
        largest = (1 << (self.field.bits - 1)) - 1
        if (
            self.overflow == bitmaps.SATURATE
            and self.field.bits < _SIGNED_BITS_MAX
            and largest - self.number > INTEGER_MAX
        ):
            # Redis' subtraction overflows here, so Redis treats the number as too large.
            return largest
        return self.field.fit(self.number, self.overflow)


def bitfield(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BITFIELD key [GET type offset | [OVERFLOW WRAP | SAT | FAIL] SET type offset value | INCRBY ...] ..."""
    operations = _parse(server, client, arguments)
    written = [operation.field.end_byte() for operation in operations if operation.action != _GET]
    if not written:
        _read(client, arguments[1], operations)
        return
    key = arguments[1]
    database = client.database
    text, grown = open_bits(database, key, max(written))
    client.reply.array(len(operations))
    changes = 0
    for operation in operations:
        old = operation.field.read(text)
        new = operation.result(old)
        if new is None:
            client.reply.null()
            continue
        client.reply.integer(new if operation.action == _INCREMENT else old)
        if operation.action != _GET and (grown or new != old):
            database.preserve_part(text, operation.field.offset >> 3, operation.field.end_byte())
            operation.field.write(text, new)
            changes += 1
    if changes != 0:
        database.modified(key, changes)
        notify(server, STRING, b"setbit", key, database)
    elif grown:
        # All writes have failed, but the string is longer. Redis hides that from replicas and the append-only file.
        database.count_changes(key)


def bitfield_ro(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BITFIELD_RO key [GET type offset ...]."""
    operations = _parse(server, client, arguments)
    if [operation for operation in operations if operation.action != _GET]:
        raise CommandError(b"ERR BITFIELD_RO only supports the GET subcommand")
    _read(client, arguments[1], operations)


def _read(client: Client, key: bytes, operations: list[Operation]) -> None:
    text = read_bits(client.database, key) or b""
    client.reply.array(len(operations))
    for operation in operations:
        client.reply.integer(operation.field.read(text))


def _parse(server: Server, client: Client, arguments: list[bytes]) -> list[Operation]:
    operations: list[Operation] = []
    overflow = bitmaps.WRAP
    position = 2
    while position < len(arguments):
        word = option(arguments[position])
        remaining = len(arguments) - position - 1
        if word == b"OVERFLOW" and remaining >= 1:
            overflow = _parse_overflow(arguments[position + 1])
            position += 2
            continue
        action = _ACTIONS.get(word)
        length = 2 if action == _GET else 3
        if action is None or remaining < length:
            raise CommandError(errors.SYNTAX)
        field = _parse_field(server, client, arguments[position + 1], arguments[position + 2])
        number = 0 if action == _GET else integer(arguments[position + 3])
        operations.append(Operation(action, field, number, overflow))
        position += 1 + length
    return operations


def _parse_field(server: Server, client: Client, kind: bytes, offset: bytes) -> Field:
    signed, bits = _parse_field_type(kind)
    return Field(signed, bits, parse_bit_offset(server, client, offset, bits))


def _parse_overflow(text: bytes) -> int:
    overflow = _OVERFLOWS.get(option(text))
    if overflow is None:
        raise CommandError(b"ERR Invalid OVERFLOW type specified")
    return overflow


def _parse_field_type(text: bytes) -> tuple[bool, int]:
    """Parse a type such as i16 or u8. Return whether it is signed, and its number of bits."""
    text = errors.c_string(text)
    signed = text.startswith(b"i")
    bits = parse_integer(text[1:]) if signed or text.startswith(b"u") else None
    if bits is None or not 1 <= bits <= (_SIGNED_BITS_MAX if signed else _UNSIGNED_BITS_MAX):
        raise CommandError(_BAD_TYPE)
    return signed, bits


COMMANDS: Final[tuple[Command, ...]] = (
    Command("bitfield", -2, bitfield, WRITE | DENYOOM, "bitmap", KeySpec("RW access update variable_flags")),
    Command("bitfield_ro", -2, bitfield_ro, READONLY | FAST, "bitmap", KeySpec("RO access")),
)
