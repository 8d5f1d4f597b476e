"""EXPIRE, TTL, PERSIST and their variants. (Redis: group "generic"; expire.c.)

An expiry time is propagated as PEXPIREAT, or as DEL if it has passed.
"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import FAST, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import fits_64_bits, integer, option
from trivet_node.commands.key_changes import delete_and_propagate
from trivet_node.server.connections.notifications import GENERIC, notify
from trivet_node.server.state import Server
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_wire import errors
from trivet_wire.units import MS_PER_S

_NX: Final = 1 << 0
_XX: Final = 1 << 1
_GT: Final = 1 << 2
_LT: Final = 1 << 3
# The conditions for a new expiry time. HEXPIRE has the same.
CONDITIONS: Final[dict[bytes, int]] = {b"NX": _NX, b"XX": _XX, b"GT": _GT, b"LT": _LT}
# For each command: the unit of the time in milliseconds, and whether the time is relative. Also for HEXPIRE and so on.
TIME_FORMATS: Final[dict[str, tuple[int, bool]]] = {
    "expire": (MS_PER_S, True),
    "pexpire": (1, True),
    "expireat": (MS_PER_S, False),
    "pexpireat": (1, False),
}
_NO_KEY: Final = -2


def expire(server: Server, client: Client, arguments: list[bytes]) -> None:
    """EXPIRE key seconds [NX | XX | GT | LT]."""
    _expire(server, client, arguments, "expire")


def pexpire(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PEXPIRE key milliseconds [NX | XX | GT | LT]."""
    _expire(server, client, arguments, "pexpire")


def expireat(server: Server, client: Client, arguments: list[bytes]) -> None:
    """EXPIREAT key unix-time-seconds [NX | XX | GT | LT]."""
    _expire(server, client, arguments, "expireat")


def pexpireat(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PEXPIREAT key unix-time-milliseconds [NX | XX | GT | LT]."""
    _expire(server, client, arguments, "pexpireat")


def _expire(server: Server, client: Client, arguments: list[bytes], name: str) -> None:
    """Set the expiry time of a key. `name` is the command."""
    flags = 0 if len(arguments) == 3 else _parse_conditions(arguments)
    expires_at_ms = _parse_expiry_ms(name, arguments[2], server.keyspace.now_ms)
    database = client.database
    key = arguments[1]
    if database.find(key) is None or (flags != 0 and not is_allowed(flags, database.expires_at_ms(key), expires_at_ms)):
        client.reply.integer(0)
        return
    if server.keyspace.deletes_at_once(expires_at_ms):
        delete_and_propagate(server, database, key)
    else:
        database.set_expiry(key, max(expires_at_ms, 0))
        notify(server, GENERIC, b"expire", key, database)
        if server.propagation.enabled:
            server.propagation.rewrite_as([[b"PEXPIREAT", key, b"%d" % expires_at_ms, *arguments[3:]]])
    client.reply.integer(1)


def _parse_expiry_ms(name: str, text: bytes, now_ms: int) -> int:
    """Return the expiry time in Unix milliseconds. It may have passed, or be negative."""
    unit_ms, is_relative = TIME_FORMATS[name]
    base_ms = now_ms if is_relative else 0
    time_ms = integer(text) * unit_ms
    if not fits_64_bits(time_ms) or not fits_64_bits(time_ms + base_ms):
        raise CommandError(errors.invalid_expire_time(name))
    return time_ms + base_ms


def _parse_conditions(arguments: list[bytes]) -> int:
    flags = 0
    for argument in arguments[3:]:
        flag = CONDITIONS.get(option(argument), 0)
        if flag == 0:
            raise CommandError(b"ERR Unsupported option " + errors.c_string(argument))
        flags |= flag
    if flags & _NX != 0 and flags != _NX:
        raise CommandError(b"ERR NX and XX, GT or LT options at the same time are not compatible")
    if flags & _GT != 0 and flags & _LT != 0:
        raise CommandError(b"ERR GT and LT options at the same time are not compatible")
    return flags


def is_allowed(flags: int, current: int, expires_at_ms: int) -> bool:
    """Return whether the conditions allow to replace the current expiry time. No expiry time counts as infinite."""
    if flags == 0:
        return True
    if current == NO_EXPIRY:
        return flags & (_XX | _GT) == 0
    if flags & _NX != 0 or (flags & _GT != 0 and expires_at_ms <= current):
        return False
    return flags & _LT == 0 or expires_at_ms < current


def persist(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PERSIST key."""
    database = client.database
    key = arguments[1]
    if database.find(key) is None or not database.clear_expiry(key):
        client.reply.integer(0)
        return
    notify(server, GENERIC, b"persist", key, database)
    client.reply.integer(1)


def ttl(server: Server, client: Client, arguments: list[bytes]) -> None:
    """TTL key."""
    left_ms = _expiry_ms(client, arguments[1], server.keyspace.now_ms)
    client.reply.integer(_rounded_seconds(left_ms) if left_ms >= 0 else left_ms)


def pttl(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PTTL key."""
    client.reply.integer(_expiry_ms(client, arguments[1], server.keyspace.now_ms))


def expiretime(server: Server, client: Client, arguments: list[bytes]) -> None:
    """EXPIRETIME key."""
    expires_at_ms = _expiry_ms(client, arguments[1], 0)
    client.reply.integer(_rounded_seconds(expires_at_ms) if expires_at_ms >= 0 else expires_at_ms)


def pexpiretime(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PEXPIRETIME key."""
    client.reply.integer(_expiry_ms(client, arguments[1], 0))


def _expiry_ms(client: Client, key: bytes, base_ms: int) -> int:
    """Return the expiry time of `key` minus `base_ms`, NO_EXPIRY if it has none, or _NO_KEY."""
    if client.database.read_without_touch(key) is None:
        return _NO_KEY
    expires_at_ms = client.database.expires_at_ms(key)
    return NO_EXPIRY if expires_at_ms == NO_EXPIRY else max(0, expires_at_ms - base_ms)


def _rounded_seconds(time_ms: int) -> int:
    return (time_ms + MS_PER_S // 2) // MS_PER_S


COMMANDS: Final[tuple[Command, ...]] = (
    Command("expire", -3, expire, WRITE | FAST, "keyspace", KeySpec("RW update")),
    Command("pexpire", -3, pexpire, WRITE | FAST, "keyspace", KeySpec("RW update")),
    Command("expireat", -3, expireat, WRITE | FAST, "keyspace", KeySpec("RW update")),
    Command("pexpireat", -3, pexpireat, WRITE | FAST, "keyspace", KeySpec("RW update")),
    Command("ttl", 2, ttl, READONLY | FAST, "keyspace", KeySpec("RO access")),
    Command("pttl", 2, pttl, READONLY | FAST, "keyspace", KeySpec("RO access")),
    Command("expiretime", 2, expiretime, READONLY | FAST, "keyspace", KeySpec("RO access")),
    Command("pexpiretime", 2, pexpiretime, READONLY | FAST, "keyspace", KeySpec("RO access")),
    Command("persist", 2, persist, WRITE | FAST, "keyspace", KeySpec("RW update")),
)
