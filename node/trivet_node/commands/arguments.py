"""Parse the arguments that many commands share: numbers, option words, times, slots and databases.

A malformed argument raises CommandError.
(Redis: object.c getLongLongFromObjectOrReply, t_string.c getExpireMillisecondsOrReply.)
"""

import re
from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.blocking import FOREVER
from trivet_node.command import CommandError
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.state import Server
from trivet_node.values import long_double
from trivet_node.values.doubles import parse_double
from trivet_node.values.strings import parse_integer
from trivet_wire import errors
from trivet_wire.slots import SLOT_COUNT
from trivet_wire.units import MS_PER_S

INTEGER_MAX: Final = 2**63 - 1
INTEGER_MIN: Final = -(2**63)
_INT_MAX: Final = 2**31 - 1
_INT_MIN: Final = -(2**31)
_LEADING_INTEGER: Final = re.compile(rb"[ \t\n\v\f\r]*[+-]?[0-9]+")
_DIGITS_MAX: Final = 100


def fits_64_bits(number: int) -> bool:
    # Compiled code compares with the smaller limits much faster.
    return -(1 << 60) < number < 1 << 60 or INTEGER_MIN <= number <= INTEGER_MAX


def integer(text: bytes) -> int:
    """Return `text` as a signed 64-bit integer."""
    value = parse_integer(text)
    if value is None:
        raise CommandError(errors.NOT_AN_INTEGER)
    return value


def integer_in(text: bytes, smallest: int, largest: int, error: bytes = b"") -> int:
    """Return `text` as an integer from `smallest` to `largest`. `error` replaces the two default error replies.

    (Redis: getRangeLongFromObjectOrReply, getPositiveLongFromObjectOrReply.)
    """
    value = parse_integer(text)
    if value is None:
        raise CommandError(error or errors.NOT_AN_INTEGER)
    if value < smallest or value > largest:
        raise CommandError(error or errors.outside(smallest, largest))
    return value


def small_integer(text: bytes, error: bytes = b"") -> int:
    """Return `text` as a signed 32-bit integer. `error` replaces the two default error replies."""
    return integer_in(text, _INT_MIN, _INT_MAX, error)


def leading_integer(text: bytes) -> int:
    """Return the 32-bit integer at the beginning of `text`, 0 if there is none. (Redis: atoi.)"""
    found = _LEADING_INTEGER.match(text)
    return max(_INT_MIN, min(int(found[0][:_DIGITS_MAX]), _INT_MAX)) if found else 0


def double(text: bytes, error: bytes = errors.NOT_A_FLOAT) -> float:
    """Return `text` as a floating-point number."""
    value = parse_double(text)
    if value is None:
        raise CommandError(error)
    return value


def option(text: bytes) -> bytes:
    """Return an option word in upper case. As in Redis, it ends at the first NUL."""
    if 0 in text:
        text = text[: text.index(0)]
    return text.upper()


def parse_expiry_ms(command: str, text: bytes, in_seconds: bool, base_ms: int) -> int:
    """Return the Unix time in milliseconds at which a key expires.

    `text` is a positive time after `base_ms`, in seconds or milliseconds.
    """
    time = integer(text)
    expires_at_ms = base_ms + (time * MS_PER_S if in_seconds else time)
    if time <= 0 or not fits_64_bits(expires_at_ms):
        raise CommandError(errors.invalid_expire_time(command))
    return expires_at_ms


def index_range(first: int, last: int, size: int) -> tuple[i64, i64]:
    """Return a range of indices as the first index and the one after the last. An empty range is (0, 0).

    Negative indices count from the end. The arguments are Python integers: a client may send any 64-bit number.
    """
    if first < 0:
        first = max(first + size, 0)
    if last < 0:
        last += size
    if first > last or first >= size:
        return 0, 0
    return first, min(last, size - 1) + 1


def parse_timeout_seconds(server: Server, text: bytes) -> int:
    """Return when a timeout of `text` seconds ends, in monotonic milliseconds. Zero means FOREVER.

    The seconds may have a fraction. (Redis: timeout.c getTimeoutFromObjectOrReply.)
    """
    number = long_double.parse(text)
    if number is None:
        raise CommandError(b"ERR timeout is not a float or out of range")
    timeout_ms = long_double.multiply_and_round_up(number, MS_PER_S)
    if timeout_ms is None or timeout_ms > INTEGER_MAX:
        # In redis-server the number overflows and becomes negative.
        raise CommandError(errors.TIMEOUT_NEGATIVE)
    return timeout_at_ms(server, timeout_ms)


def parse_timeout_ms(server: Server, text: bytes) -> int:
    """Return when a timeout of `text` milliseconds ends, in monotonic milliseconds. Zero means FOREVER."""
    timeout_ms = parse_integer(text)
    if timeout_ms is None:
        raise CommandError(errors.TIMEOUT_NOT_AN_INTEGER)
    return timeout_at_ms(server, timeout_ms)


def timeout_at_ms(server: Server, timeout_ms: int) -> int:
    if timeout_ms < 0:
        raise CommandError(errors.TIMEOUT_NEGATIVE)
    if timeout_ms == 0 or timeout_ms > INTEGER_MAX - int(server.keyspace.now_ms):
        # In Redis the sum overflows, and the timeout never ends.
        return FOREVER
    return server.monotonic_ms + timeout_ms


def parse_slot(text: bytes) -> int:
    """Return `text` as the number of a hash slot. (Redis: getSlotOrReply.)"""
    slot = parse_integer(text)
    if slot is None or not 0 <= slot < SLOT_COUNT:
        raise CommandError(b"ERR Invalid or out of range slot")
    return slot


def require_several_databases(server: Server, error: bytes) -> None:
    """Raise `error` if this node belongs to a cluster that has only one database."""
    if server.config.cluster_enabled and server.config.cluster_databases == 1:
        raise CommandError(error)


def parse_database(server: Server, text: bytes) -> Database:
    """Return the database with the index `text`."""
    index = small_integer(text)
    if not 0 <= index < server.keyspace.database_count():
        raise CommandError(errors.DB_INDEX_OUT_OF_RANGE)
    return server.keyspace.database(index)


@final
class MultiPopRequest:
    """The arguments of LMPOP, BLMPOP, ZMPOP and BZMPOP: numkeys key [key ...] word [COUNT count].

    They begin at `start`. `words` are the two ends to pop from.
    (Redis: lmpopGenericCommand, zmpopGenericCommand.)
    """

    def __init__(self, arguments: list[bytes], start: int, words: tuple[bytes, bytes]) -> None:
        number = integer_in(arguments[start], 1, INTEGER_MAX, errors.NUMKEYS_NOT_POSITIVE)
        end = start + 1 + number
        if end >= len(arguments):
            raise CommandError(errors.SYNTAX)
        self.keys: list[bytes] = arguments[start + 1 : end]
        self.word: bytes = option(arguments[end])
        self.count: int = 1
        if self.word not in words:
            raise CommandError(errors.SYNTAX)
        options = arguments[end + 1 :]
        if len(options) > 1 and option(options[0]) == b"COUNT":
            self.count = integer_in(options[1], 1, INTEGER_MAX, errors.COUNT_NOT_POSITIVE)
            del options[:2]
        if options:
            raise CommandError(errors.SYNTAX)
