"""SET and GET, and the commands that read or write whole strings. (Redis: group "string".)

SetOptions parses the options of SET. A relative expiry time is propagated as an absolute one: a key then expires on
replicas at the same time.
"""

from typing import Final, final

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.command import DENYOOM, FAST, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import integer_in, option, parse_expiry_ms
from trivet_node.commands.key_changes import delete_and_propagate
from trivet_node.commands.strings.conditions import condition_holds
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.notifications import GENERIC, STRING, notify
from trivet_node.server.state import Server
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.progress import PROGRESS, with_progress
from trivet_node.values.strings import encode_string, string_bytes
from trivet_wire import errors
from trivet_wire.replies import bulk_line

# The options of SET, MSETEX and GETEX.
_NX: Final = 1 << 0
_XX: Final = 1 << 1
_GET: Final = 1 << 2
_KEEPTTL: Final = 1 << 3
_PERSIST: Final = 1 << 4
_EX: Final = 1 << 5
_PX: Final = 1 << 6
_EXAT: Final = 1 << 7
_PXAT: Final = 1 << 8
_IFEQ: Final = 1 << 9
_IFNE: Final = 1 << 10
_IFDEQ: Final = 1 << 11
_IFDNE: Final = 1 << 12

_TIMES: Final = _EX | _PX | _EXAT | _PXAT
_CONDITIONS: Final = _IFEQ | _IFNE | _IFDEQ | _IFDNE
_MSETEX_OPTIONS: Final = _NX | _XX | _KEEPTTL | _TIMES
_SET_OPTIONS: Final = _MSETEX_OPTIONS | _GET | _CONDITIONS
_GETEX_OPTIONS: Final = _PERSIST | _TIMES
_FLAGS: Final[dict[bytes, int]] = {
    b"NX": _NX,
    b"XX": _XX,
    b"GET": _GET,
    b"KEEPTTL": _KEEPTTL,
    b"PERSIST": _PERSIST,
    b"EX": _EX,
    b"PX": _PX,
    b"EXAT": _EXAT,
    b"PXAT": _PXAT,
    b"IFEQ": _IFEQ,
    b"IFNE": _IFNE,
    b"IFDEQ": _IFDEQ,
    b"IFDNE": _IFDNE,
}
# The options that may not precede an option. Options may be repeated. The last time counts.
_CONFLICTS: Final[dict[int, int]] = {
    _NX: _XX,
    _XX: _NX,
    _GET: 0,
    _KEEPTTL: _PERSIST | _TIMES,
    _PERSIST: _KEEPTTL | _TIMES,
    _EX: _KEEPTTL | _PERSIST | (_TIMES & ~_EX),
    _PX: _KEEPTTL | _PERSIST | (_TIMES & ~_PX),
    _EXAT: _KEEPTTL | _PERSIST | (_TIMES & ~_EXAT),
    _PXAT: _KEEPTTL | _PERSIST | (_TIMES & ~_PXAT),
    _IFEQ: _NX | _XX | (_CONDITIONS & ~_IFEQ),
    _IFNE: _NX | _XX | (_CONDITIONS & ~_IFNE),
    _IFDEQ: _NX | _XX | (_CONDITIONS & ~_IFDEQ),
    _IFDNE: _NX | _XX | (_CONDITIONS & ~_IFDNE),
}
_KEYS_MAX: Final = 2**31 - 1


@final
class SetOptions:
    """The options of SET, MSETEX and GETEX."""

    def __init__(self, arguments: list[bytes], start: int, allowed: int) -> None:
        self.flags: int = 0
        # The argument after EX, PX, EXAT or PXAT.
        self.time: bytes = b""
        # The index of IFEQ, IFNE, IFDEQ or IFDNE, 0 if there is none.
        self.condition_at: int = 0
        position = start
        while position < len(arguments):
            flag = _FLAGS.get(option(arguments[position]), 0)
            if flag & allowed == 0 or self.flags & _CONFLICTS[flag] != 0:
                raise CommandError(errors.SYNTAX)
            self.flags |= flag
            if flag & (_TIMES | _CONDITIONS) != 0:
                position += 1
                if position == len(arguments):
                    raise CommandError(errors.SYNTAX)
                if flag & _TIMES != 0:
                    self.time = arguments[position]
                else:
                    self.condition_at = position - 1
            position += 1

    def forbids(self, database: Database, key: bytes) -> bool:
        """Return whether NX or XX forbids to set a key."""
        return self.flags & (_NX | _XX) != 0 and (database.find(key) is None) == (self.flags & _XX != 0)

    def expires_at_ms(self, command: str, now_ms: int) -> int:
        """Return when the key expires in Unix milliseconds, or NO_EXPIRY if no time is given."""
        if self.flags & _TIMES == 0:
            return NO_EXPIRY
        in_seconds = self.flags & (_EX | _EXAT) != 0
        return parse_expiry_ms(command, self.time, in_seconds, now_ms if self.flags & (_EX | _PX) != 0 else 0)


def read_string(database: Database, key: bytes) -> bytes | None:
    """Return the string at `key` for a reading command, or None if there is none."""
    value = database.read(key)
    if value is None:
        return None
    text = string_bytes(value)
    if text is None:
        raise CommandError(errors.WRONG_TYPE)
    return text


def _reply_old_value(client: Client, text: bytes | None) -> None:
    if text is None:
        client.reply.null()
    else:
        client.reply.bulk(text)


def get(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GET key."""
    value = client.database.read(arguments[1])
    if isinstance(value, bytes):
        client.reply.bulk(value)
        return
    if value is None:
        client.reply.null()
        return
    text = string_bytes(value)
    if text is None:
        client.reply.error(errors.WRONG_TYPE)
    else:
        client.reply.bulk(text)


def set_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET]
    [EX seconds | PX milliseconds | EXAT time | PXAT time | KEEPTTL].
    """
    if len(arguments) == 3:
        client.database.put(arguments[1], encode_string(arguments[2]))
        notify(server, STRING, b"set", arguments[1], client.database)
        client.reply.ok()
    elif len(arguments) == 5 and (arguments[3] == b"EX" or arguments[3] == b"PX"):
        expires_at_ms = parse_expiry_ms("set", arguments[4], arguments[3] == b"EX", server.keyspace.now_ms)
        _set_expiring(server, client, arguments[1], arguments[2], expires_at_ms)
    elif len(arguments) == 5 and arguments[3] == b"PXAT":
        # Replicas and the append-only file get this form.
        _set_expiring(server, client, arguments[1], arguments[2], parse_expiry_ms("set", arguments[4], False, 0))
    else:
        _set_with_options(server, client, arguments)


def _set_with_options(server: Server, client: Client, arguments: list[bytes]) -> None:
    options = SetOptions(arguments, 3, _SET_OPTIONS)
    # Redis 8.4 to 8.8 accept NX or XX after a condition, so their streams and append-only files can have both.
    if options.condition_at != 0 and options.flags & (_NX | _XX) != 0 and client.flags & PRIMARY == 0:
        raise CommandError(errors.SYNTAX)
    expires_at_ms = options.expires_at_ms("set", server.keyspace.now_ms)
    database = client.database
    key = arguments[1]
    returns_old = options.flags & _GET != 0
    old = read_string(database, key) if returns_old else None
    is_refused = options.forbids(database, key)
    if options.condition_at != 0 and not is_refused:
        condition = option(arguments[options.condition_at])
        is_refused = not condition_holds(condition, arguments[options.condition_at + 1], database.find(key))
    if returns_old or is_refused:
        _reply_old_value(client, old)
    if is_refused:
        return
    _store(database, key, arguments[2], options, expires_at_ms)
    notify(server, STRING, b"set", key, database)
    if not returns_old:
        client.reply.ok()
    if expires_at_ms != NO_EXPIRY:
        notify(server, GENERIC, b"expire", key, database)
        _propagate_set(server, key, arguments[2], expires_at_ms)
    elif options.condition_at != 0:
        server.propagation.rewrite_as([set_effect(database, key, arguments[2])])
    elif returns_old:
        kept = [argument for argument in arguments[3:] if argument.upper() != b"GET"]
        server.propagation.rewrite_as([arguments[:3] + kept])


def _store(database: Database, key: bytes, text: bytes, options: SetOptions, expires_at_ms: int) -> None:
    if options.flags & _KEEPTTL != 0 and database.find(key) is not None:
        database.replace(key, encode_string(text))
    else:
        database.put(key, encode_string(text), expires_at_ms)


def set_effect(database: Database, key: bytes, text: bytes) -> list[bytes]:
    """Return the SET that stores `text` with the present expiry time of `key`."""
    expires_at_ms = database.expires_at_ms(key)
    return [b"SET", key, text] if expires_at_ms == NO_EXPIRY else [b"SET", key, text, b"PXAT", b"%d" % expires_at_ms]


def _propagate_set(server: Server, key: bytes, text: bytes, expires_at_ms: int) -> None:
    """Propagate a SET with an absolute expiry time."""
    if server.propagation.enabled:
        time = b"%d" % expires_at_ms
        server.propagation.rewrite_as_encoded(
            b"*5\r\n$3\r\nSET\r\n%b%b\r\n%b%b\r\n$4\r\nPXAT\r\n%b%b\r\n"
            % (bulk_line(len(key)), key, bulk_line(len(text)), text, bulk_line(len(time)), time)
        )


def setnx(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SETNX key value."""
    database = client.database
    if database.find(arguments[1]) is not None:
        client.reply.integer(0)
        return
    database.put(arguments[1], encode_string(arguments[2]))
    notify(server, STRING, b"set", arguments[1], database)
    client.reply.integer(1)


def setex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SETEX key seconds value."""
    expires_at_ms = parse_expiry_ms("setex", arguments[2], True, server.keyspace.now_ms)
    _set_expiring(server, client, arguments[1], arguments[3], expires_at_ms)


def psetex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PSETEX key milliseconds value."""
    expires_at_ms = parse_expiry_ms("psetex", arguments[2], False, server.keyspace.now_ms)
    _set_expiring(server, client, arguments[1], arguments[3], expires_at_ms)


def _set_expiring(server: Server, client: Client, key: bytes, text: bytes, expires_at_ms: int) -> None:
    client.database.put(key, encode_string(text), expires_at_ms)
    notify(server, STRING, b"set", key, client.database)
    notify(server, GENERIC, b"expire", key, client.database)
    client.reply.ok()
    _propagate_set(server, key, text, expires_at_ms)


def getset(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GETSET key value."""
    _reply_old_value(client, read_string(client.database, arguments[1]))
    client.database.put(arguments[1], encode_string(arguments[2]))
    notify(server, STRING, b"set", arguments[1], client.database)
    server.propagation.rewrite_as([[b"SET", arguments[1], arguments[2]]])


def getdel(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GETDEL key."""
    text = read_string(client.database, arguments[1])
    _reply_old_value(client, text)
    if text is not None:
        delete_and_propagate(server, client.database, arguments[1])


def getex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """GETEX key [EX seconds | PX milliseconds | EXAT time | PXAT time | PERSIST]."""
    options = SetOptions(arguments, 2, _GETEX_OPTIONS)
    database = client.database
    key = arguments[1]
    text = read_string(database, key)
    if text is None:
        client.reply.null()
        return
    expires_at_ms = options.expires_at_ms("getex", server.keyspace.now_ms)
    client.reply.bulk(text)
    if expires_at_ms == NO_EXPIRY:
        if options.flags & _PERSIST != 0 and database.clear_expiry(key):
            notify(server, GENERIC, b"persist", key, database)
            server.propagation.rewrite_as([[b"PERSIST", key]])
    elif options.flags & (_EXAT | _PXAT) != 0 and server.keyspace.deletes_at_once(expires_at_ms):
        delete_and_propagate(server, database, key)
    else:
        database.set_expiry(key, expires_at_ms)
        notify(server, GENERIC, b"expire", key, database)
        server.propagation.rewrite_as([[b"PEXPIREAT", key, b"%d" % expires_at_ms]])


def mget(server: Server, client: Client, arguments: list[bytes]) -> None:
    """MGET key [key ...]."""
    reply = client.reply
    database = client.database
    reply.array(len(arguments) - 1)
    for index in range(1, len(arguments)):
        PROGRESS.step()
        text = string_bytes(database.read(arguments[index]))
        if text is None:
            reply.null()
        else:
            reply.bulk(text)


def mset(server: Server, client: Client, arguments: list[bytes]) -> None:
    """MSET key value [key value ...]."""
    if len(arguments) % 2 == 0:
        raise CommandError(errors.wrong_arity("mset"))
    _put_all(server, client.database, arguments)
    client.reply.ok()


def msetnx(server: Server, client: Client, arguments: list[bytes]) -> None:
    """MSETNX key value [key value ...]."""
    if len(arguments) % 2 == 0:
        raise CommandError(errors.wrong_arity("msetnx"))
    database = client.database
    for index in range(1, len(arguments), 2):
        PROGRESS.step()
        if database.find(arguments[index]) is not None:
            client.reply.integer(0)
            return
    _put_all(server, database, arguments)
    client.reply.integer(1)


def msetex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """MSETEX numkeys key value [key value ...] [NX | XX] [EX | PX | EXAT | PXAT time | KEEPTTL]. (Redis 8.4.)"""
    end = 2 + 2 * integer_in(arguments[1], 1, _KEYS_MAX, b"ERR invalid numkeys value")
    if end > len(arguments):
        raise CommandError(b"ERR wrong number of key-value pairs")
    options = SetOptions(arguments, end, _MSETEX_OPTIONS)
    expires_at_ms = options.expires_at_ms("msetex", server.keyspace.now_ms)
    database = client.database
    if any(options.forbids(database, key) for key in with_progress(arguments[2:end:2])):
        client.reply.integer(0)
        return
    effects: list[list[bytes]] = []
    for index in range(2, end, 2):
        PROGRESS.step()
        key, text = arguments[index], arguments[index + 1]
        _store(database, key, text, options, expires_at_ms)
        if expires_at_ms != NO_EXPIRY:
            notify(server, GENERIC, b"expire", key, database)
        notify(server, STRING, b"set", key, database)
        if server.propagation.enabled:
            effects.append(set_effect(database, key, text))
    server.propagation.rewrite_as(effects)
    client.reply.integer(1)


def _put_all(server: Server, database: Database, arguments: list[bytes]) -> None:
    for index in range(1, len(arguments), 2):
        PROGRESS.step()
        database.put(arguments[index], encode_string(arguments[index + 1]))
        notify(server, STRING, b"set", arguments[index], database)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("set", -3, set_, WRITE | DENYOOM, "string", KeySpec("RW access update variable_flags")),
    Command("get", 2, get, READONLY | FAST, "string", KeySpec("RO access")),
    Command("getex", -2, getex, WRITE | FAST, "string", KeySpec("RW access update")),
    Command("getdel", 2, getdel, WRITE | FAST, "string", KeySpec("RW access delete")),
    Command("getset", 3, getset, WRITE | DENYOOM | FAST, "string", KeySpec("RW access update")),
    Command("mget", -2, mget, READONLY | FAST, "string", KeySpec("RO access", last=-1)),
    Command("mset", -3, mset, WRITE | DENYOOM, "string", KeySpec("OW update", last=-1, step=2)),
    Command("msetnx", -3, msetnx, WRITE | DENYOOM, "string", KeySpec("OW insert", last=-1, step=2)),
    Command("msetex", -4, msetex, WRITE | DENYOOM, "string", KeySpec("OW update", keynum=0, step=2)),
    Command("setnx", 3, setnx, WRITE | DENYOOM | FAST, "string", KeySpec("OW insert")),
    Command("setex", 4, setex, WRITE | DENYOOM, "string", KeySpec("OW update")),
    Command("psetex", 4, psetex, WRITE | DENYOOM, "string", KeySpec("OW update")),
)
