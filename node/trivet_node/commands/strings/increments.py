"""INCR, DECR, INCRBY, DECRBY and INCRBYFLOAT. (Redis: group "string".)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, FAST, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MIN, fits_64_bits, integer
from trivet_node.server.connections.notifications import STRING, notify
from trivet_node.server.state import Server
from trivet_node.values import long_double
from trivet_node.values.strings import string_bytes, string_integer
from trivet_wire import errors


def incr(server: Server, client: Client, arguments: list[bytes]) -> None:
    """INCR key."""
    _add(server, client, arguments[1], 1)


def decr(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DECR key."""
    _add(server, client, arguments[1], -1)


def incrby(server: Server, client: Client, arguments: list[bytes]) -> None:
    """INCRBY key increment."""
    _add(server, client, arguments[1], integer(arguments[2]))


def decrby(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DECRBY key decrement."""
    decrement = integer(arguments[2])
    if decrement == INTEGER_MIN:
        raise CommandError(b"ERR decrement would overflow")
    _add(server, client, arguments[1], -decrement)


def _add(server: Server, client: Client, key: bytes, increment: int) -> None:
    database = client.database
    value = database.find(key)
    if value is None:
        database.put(key, increment)
        notify(server, STRING, b"incrby", key, database)
        client.reply.integer(increment)
        return
    number = value if isinstance(value, int) else integer_value(value)
    number += increment
    if not fits_64_bits(number):
        raise CommandError(errors.OVERFLOW)
    database.replace(key, number)
    notify(server, STRING, b"incrby", key, database)
    client.reply.integer(number)


def integer_value(value: object) -> int:
    """Return a string value as an integer."""
    number = string_integer(value)
    if number is not None:
        return number
    raise CommandError(errors.WRONG_TYPE if string_bytes(value) is None else errors.NOT_AN_INTEGER)


def incrbyfloat(server: Server, client: Client, arguments: list[bytes]) -> None:
    """INCRBYFLOAT key increment.

    The result is propagated as SET, because replicas could compute other digits.
    """
    database = client.database
    key = arguments[1]
    number = float_value(database.find(key))
    increment = long_double.parse(arguments[2])
    if number is None or increment is None:
        raise CommandError(errors.NOT_A_FLOAT)
    total = long_double.add(number, increment)
    if total is None:
        raise CommandError(errors.NOT_FINITE)
    text = long_double.format_fixed(total)
    # Redis never stores this result as an integer.
    database.replace(key, text)
    notify(server, STRING, b"incrbyfloat", key, database)
    client.reply.bulk(text)
    server.propagation.rewrite_as([[b"SET", key, text, b"KEEPTTL"]])


def float_value(value: object) -> long_double.LongDouble | None:
    """Return the number that a key holds: zero without a value, None if the string is not a number."""
    if value is None:
        return long_double.from_integer(0)
    if isinstance(value, int):
        return long_double.from_integer(value)
    text = string_bytes(value)
    if text is None:
        raise CommandError(errors.WRONG_TYPE)
    return long_double.parse(text)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("incr", 2, incr, WRITE | DENYOOM | FAST, "string", KeySpec("RW access update")),
    Command("decr", 2, decr, WRITE | DENYOOM | FAST, "string", KeySpec("RW access update")),
    Command("incrby", 3, incrby, WRITE | DENYOOM | FAST, "string", KeySpec("RW access update")),
    Command("decrby", 3, decrby, WRITE | DENYOOM | FAST, "string", KeySpec("RW access update")),
    Command("incrbyfloat", 3, incrbyfloat, WRITE | DENYOOM | FAST, "string", KeySpec("RW access update")),
)
