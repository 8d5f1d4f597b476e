"""INCREX: add to a number within bounds, and set its expiry time. (Redis 8.8.)

The reply is the value afterwards and the amount that was added. A sum beyond a bound changes nothing, or becomes that
bound with SATURATE. The result is propagated as SET.
"""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, FAST, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, INTEGER_MIN, fits_64_bits, integer_in, option, parse_expiry_ms
from trivet_node.commands.key_changes import delete_and_propagate
from trivet_node.commands.strings.get_set import set_effect
from trivet_node.commands.strings.increments import float_value, integer_value
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.notifications import GENERIC, STRING, notify
from trivet_node.server.state import Server
from trivet_node.values import long_double
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.long_double import LongDouble, is_less
from trivet_wire import errors

_TIMES: Final[list[bytes]] = [b"EX", b"PX", b"EXAT", b"PXAT"]
_SWITCHES: Final = frozenset([b"SATURATE", b"PERSIST", b"ENX"])
# A request has at most one option of each group.
_GROUPS: Final[list[list[bytes]]] = [
    [b"BYINT", b"BYFLOAT"],
    [b"LBOUND"],
    [b"UBOUND"],
    [b"SATURATE"],
    [b"PERSIST", *_TIMES],
    [b"PERSIST", b"ENX"],
]
_CROSSED_BOUNDS: Final = b"ERR LBOUND can't be greater than UBOUND"


@final
class IncrExOptions:
    """The options of INCREX. Bounds and times are parsed on demand, which gives errors the order of Redis."""

    def __init__(self, arguments: list[bytes]) -> None:
        # Each option with its argument, which is empty for a switch.
        self.given: dict[bytes, bytes] = {}
        self.by_integer: int = 1
        self.by_float: LongDouble | None = None
        position = 2
        while position < len(arguments):
            word = option(arguments[position])
            position += 1 if word in _SWITCHES else 2
            if position > len(arguments):
                raise CommandError(errors.SYNTAX)
            self._add(word, b"" if word in _SWITCHES else arguments[position - 1])

    def _add(self, word: bytes, text: bytes) -> None:
        conflicts = [other for group in _GROUPS if word in group for other in group]
        if not conflicts or any(other in self.given for other in conflicts):
            raise CommandError(errors.SYNTAX)
        self.given[word] = text
        if word == b"BYINT":
            self.by_integer = _parse_integer(b"Increment", text)
        elif word == b"BYFLOAT":
            self.by_float = _parse_float(b"Increment", text)
            if self.by_float.infinite:
                raise CommandError(b"ERR BYFLOAT increment cannot be Infinity")

    def integer_bound(self, word: bytes, default: int) -> int:
        return _parse_integer(word, self.given[word]) if word in self.given else default

    def float_bound(self, word: bytes, default: LongDouble) -> LongDouble:
        return _parse_float(word, self.given[word]) if word in self.given else default

    def expires_at_ms(self, now_ms: int) -> int:
        """Return the expiry time in Unix milliseconds, or NO_EXPIRY if no time is given."""
        for word in _TIMES:
            if word in self.given:
                base_ms = 0 if word.endswith(b"AT") else now_ms
                return parse_expiry_ms("increx", self.given[word], word.startswith(b"EX"), base_ms)
        if b"ENX" in self.given:
            raise CommandError(b"ERR ENX flag requires an expiration")
        return NO_EXPIRY


def _parse_integer(name: bytes, text: bytes) -> int:
    return integer_in(text, INTEGER_MIN, INTEGER_MAX, b"ERR %s is not an integer or out of range" % name)


def _parse_float(name: bytes, text: bytes) -> LongDouble:
    number = long_double.parse(text)
    if number is None:
        raise CommandError(b"ERR %s is not a valid float" % name)
    return number


def increx(server: Server, client: Client, arguments: list[bytes]) -> None:
    """INCREX key [BYFLOAT increment | BYINT increment] [SATURATE] [LBOUND bound] [UBOUND bound]
    [EX seconds | PX milliseconds | EXAT time | PXAT time | PERSIST] [ENX].
    """
    options = IncrExOptions(arguments)
    if options.by_float is None:
        _add_integer(server, client, arguments[1], options)
    else:
        _add_float(server, client, arguments[1], options, options.by_float)


def _add_integer(server: Server, client: Client, key: bytes, options: IncrExOptions) -> None:
    lowest = options.integer_bound(b"LBOUND", INTEGER_MIN)
    highest = options.integer_bound(b"UBOUND", INTEGER_MAX)
    if highest < lowest:
        raise CommandError(_CROSSED_BOUNDS)
    expires_at_ms = options.expires_at_ms(server.keyspace.now_ms)
    value = client.database.find(key)
    old = 0 if value is None else integer_value(value)
    total = old + options.by_integer
    bounded = max(lowest, min(total, highest))
    stores = bounded == total or b"SATURATE" in options.given
    new = bounded if stores else old
    if not fits_64_bits(new - old):
        raise CommandError(b"ERR applied increment would overflow")
    if stores:
        _store(server, client.database, key, new, options=options, expires_at_ms=expires_at_ms)
    client.reply.array(2)
    client.reply.integer(new)
    client.reply.integer(new - old)


def _add_float(server: Server, client: Client, key: bytes, options: IncrExOptions, increment: LongDouble) -> None:
    lowest = options.float_bound(b"LBOUND", long_double.negate(long_double.largest()))
    highest = options.float_bound(b"UBOUND", long_double.largest())
    if is_less(highest, lowest):
        raise CommandError(_CROSSED_BOUNDS)
    expires_at_ms = options.expires_at_ms(server.keyspace.now_ms)
    old = float_value(client.database.find(key))
    if old is None:
        raise CommandError(errors.NOT_A_FLOAT)
    if old.infinite:
        raise CommandError(b"ERR value cannot be Infinity")
    total = long_double.add(old, increment)
    if total is None:
        bounded = lowest if increment.mantissa < 0 else highest
    else:
        bounded = lowest if is_less(total, lowest) else highest if is_less(highest, total) else total
    stores = bounded is total or b"SATURATE" in options.given
    new = bounded if stores else old
    added = long_double.add(new, long_double.negate(old))
    if added is None:
        raise CommandError(b"ERR applied increment would be Infinity")
    text = long_double.format_fixed(new)
    if stores:
        _store(server, client.database, key, text, options=options, expires_at_ms=expires_at_ms)
    client.reply.array(2)
    client.reply.number(text)
    client.reply.number(long_double.format_fixed(added))


def _store(
    server: Server, database: Database, key: bytes, value: int | bytes, *, options: IncrExOptions, expires_at_ms: int
) -> None:
    exists = database.find_without_touch(key) is not None
    keeps_expiry = b"ENX" in options.given and exists and database.expires_at_ms(key) != NO_EXPIRY
    sets_expiry = expires_at_ms != NO_EXPIRY and not keeps_expiry
    if sets_expiry and server.keyspace.deletes_at_once(expires_at_ms):
        if exists:
            delete_and_propagate(server, database, key)
        return
    database.replace(key, value)
    notify(server, STRING, b"incrby" if isinstance(value, int) else b"incrbyfloat", key, database)
    if sets_expiry:
        database.set_expiry(key, expires_at_ms)
        notify(server, GENERIC, b"expire", key, database)
    elif b"PERSIST" in options.given and database.clear_expiry(key):
        notify(server, GENERIC, b"persist", key, database)
    if server.propagation.enabled:
        server.propagation.rewrite_as([set_effect(database, key, b"%d" % value if isinstance(value, int) else value)])


COMMANDS: Final[tuple[Command, ...]] = (
    Command("increx", -2, increx, WRITE | DENYOOM | FAST, "string", KeySpec("RW access update")),
)
