"""SETBIT, GETBIT, BITCOUNT, BITPOS and BITOP. (Redis: group "bitmap".)"""

from typing import Final

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.command import DENYOOM, FAST, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, integer, option
from trivet_node.commands.key_changes import store_result
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.notifications import STRING, notify
from trivet_node.server.state import Server
from trivet_node.values import bitmaps
from trivet_node.values.strings import mutable_string, parse_integer, string_text
from trivet_wire import errors

_BAD_OFFSET: Final = b"ERR bit offset is not an integer or out of range"
_BAD_BIT: Final = b"ERR bit is not an integer or out of range"
# The smallest possible proto-max-bulk-len allows this many bits.
_ALWAYS_ALLOWED: Final = 8 * 2**20
_OPERATIONS: Final[dict[bytes, int]] = {
    b"AND": bitmaps.AND,
    b"OR": bitmaps.OR,
    b"XOR": bitmaps.XOR,
    b"NOT": bitmaps.NOT,
    b"ONE": bitmaps.ONE,
    b"DIFF": bitmaps.DIFF,
    b"DIFF1": bitmaps.DIFF1,
    b"ANDOR": bitmaps.ANDOR,
}


def parse_bit_offset(server: Server, client: Client, text: bytes, field_bits: int = 0) -> int:
    """Return `text` as the index of a bit. proto-max-bulk-len limits it, but not for our primary.

    With `field_bits`, `#3` means the fourth field of that size. For our primary, this product wraps at 64 bits,
    as it did in release 0.9 and before Redis 8.10.
    """
    counts_fields = field_bits > 0 and text.startswith(b"#")
    offset = parse_integer(text[1:] if counts_fields else text)
    if offset is None:
        raise CommandError(_BAD_OFFSET)
    if counts_fields:
        offset *= field_bits
        if client.flags & PRIMARY != 0:
            offset = offset & 2**64 - 1
    if 0 <= offset < _ALWAYS_ALLOWED:
        return offset
    within = client.flags & PRIMARY != 0 or offset >> 3 < server.config.proto_max_bulk_len
    if offset < 0 or offset > INTEGER_MAX or not within:
        raise CommandError(_BAD_OFFSET)
    return offset


def read_bits(database: Database, key: bytes) -> bytes | bytearray | None:
    """Return the string at `key` for a reading command, uncopied, or None if there is none."""
    value = database.read(key)
    if value is None:
        return None
    text = string_text(value)
    if text is None:
        raise CommandError(errors.WRONG_TYPE)
    return text


def open_bits(database: Database, key: bytes, length: int) -> tuple[bytearray, bool]:
    """Return the string at `key` as a bytearray of at least `length` bytes, and whether it was shorter before.

    If the caller changes the bytearray, it must call preserve_part() before, and modified() after that. (Redis:
    lookupStringForBitCommand.)
    """
    value = database.find(key)
    if isinstance(value, bytearray):
        return value, bitmaps.extend_to(value, length)
    if value is None:
        text = bytearray(length)
        database.replace_quietly(key, text)
        return text, True
    if string_text(value) is None:
        raise CommandError(errors.WRONG_TYPE)
    text = mutable_string(value)
    grown = bitmaps.extend_to(text, length)
    database.replace_quietly(key, text)
    return text, grown


def setbit(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SETBIT key offset value."""
    offset = parse_bit_offset(server, client, arguments[2])
    bit = parse_integer(arguments[3])
    if bit is None or not 0 <= bit <= 1:
        raise CommandError(_BAD_BIT)
    key = arguments[1]
    database = client.database
    text, grown = open_bits(database, key, (offset >> 3) + 1)
    database.preserve_part(text, offset >> 3, (offset >> 3) + 1)
    old = bitmaps.set_bit(text, offset, bit)
    if grown or old != bit:
        database.modified(key)
        notify(server, STRING, b"setbit", key, database)
    client.reply.integer(old)


def getbit(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GETBIT key offset."""
    offset = parse_bit_offset(server, client, arguments[2])
    text = read_bits(client.database, arguments[1])
    client.reply.integer(0 if text is None else bitmaps.get_bit(text, offset))


def bitcount(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BITCOUNT key [start end [BYTE | BIT]]. Negative indices count from the end. `end` is included."""
    text = read_bits(client.database, arguments[1])
    if text is None:
        client.reply.integer(0)
        return
    if len(arguments) == 2:
        client.reply.integer(bitmaps.count_ones(text, 0, len(text) * 8 - 1))
        return
    if len(arguments) not in (4, 5):
        raise CommandError(errors.SYNTAX)
    start = integer(arguments[2])
    end = integer(arguments[3])
    if start < 0 and end < 0 and start > end:
        client.reply.integer(0)
        return
    in_bits = len(arguments) == 5 and _parse_is_in_bits(arguments[4])
    first, last = _bit_range(len(text), start, end, in_bits)
    client.reply.integer(bitmaps.count_ones(text, first, last))


def bitpos(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BITPOS key bit [start [end [BYTE | BIT]]]. Without `end`, zeros follow the string."""
    bit = integer(arguments[2])
    if bit not in (0, 1):
        raise CommandError(b"ERR The bit argument must be 1 or 0.")
    text = read_bits(client.database, arguments[1])
    if text is None:
        client.reply.integer(-1 if bit else 0)
        return
    if len(arguments) > 6:
        raise CommandError(errors.SYNTAX)
    start = integer(arguments[3]) if len(arguments) > 3 else 0
    in_bits = len(arguments) == 6 and _parse_is_in_bits(arguments[5])
    end = integer(arguments[4]) if len(arguments) > 4 else len(text) - 1
    first, last = _bit_range(len(text), start, end, in_bits)
    position = bitmaps.find_bit(text, bit, first, last)
    if position < 0 and bit == 0 and len(arguments) < 5 and first <= last:
        position = len(text) * 8
    client.reply.integer(position)


def _parse_is_in_bits(text: bytes) -> bool:
    word = option(text)
    if word not in (b"BIT", b"BYTE"):
        raise CommandError(errors.SYNTAX)
    return word == b"BIT"


def _bit_range(length: int, start: int, end: int, in_bits: bool) -> tuple[int, int]:
    """Return the indices of the first and last bit. `start` and `end` are bits if `in_bits` is set, else bytes."""
    total = length * 8 if in_bits else length
    start = max(0, start + total if start < 0 else start)
    end = min(max(0, end + total if end < 0 else end), total - 1)
    return (start, end) if in_bits else (start * 8, end * 8 + 7)


def bitop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """BITOP AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE destination key [key ...].

    Redis 7.0 lacks the last four operations, so their result is propagated.
    """
    operation = _OPERATIONS.get(option(arguments[1]))
    if operation is None:
        raise CommandError(errors.SYNTAX)
    if operation == bitmaps.NOT and len(arguments) != 4:
        raise CommandError(b"ERR BITOP NOT must be called with a single source key.")
    if operation in (bitmaps.DIFF, bitmaps.DIFF1, bitmaps.ANDOR) and len(arguments) == 4:
        raise CommandError(b"ERR BITOP %s must be called with at least two source keys." % option(arguments[1]))
    database = client.database
    texts = [read_bits(database, key) or b"" for key in arguments[3:]]
    result = bitmaps.combine(operation, texts)
    target = arguments[2]
    store_result(server, database, target, result or None, event_class=STRING, event=b"set")
    client.reply.integer(len(result))
    if operation in (bitmaps.DIFF, bitmaps.DIFF1, bitmaps.ANDOR, bitmaps.ONE) and server.propagation.enabled:
        server.propagation.rewrite_as([[b"SET", target, bytes(result)] if result else [b"DEL", target]])


COMMANDS: Final[tuple[Command, ...]] = (
    Command("setbit", 4, setbit, WRITE | DENYOOM, "bitmap", KeySpec("RW access update")),
    Command("getbit", 3, getbit, READONLY | FAST, "bitmap", KeySpec("RO access")),
    Command("bitcount", -2, bitcount, READONLY, "bitmap", KeySpec("RO access")),
    Command("bitpos", -3, bitpos, READONLY, "bitmap", KeySpec("RO access")),
    Command(
        "bitop",
        -4,
        bitop,
        WRITE | DENYOOM,
        "bitmap",
        KeySpec("OW update", begin=2),
        KeySpec("RO access", begin=3, last=-1),
    ),
)
