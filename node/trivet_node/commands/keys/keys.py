"""DEL, EXISTS, TYPE, RENAME, COPY, MOVE and their variants. (Redis: group "generic".)"""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, FAST, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import option, parse_database, require_several_databases, small_integer
from trivet_node.commands.keys.databases import report_delete
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.notifications import GENERIC, notify
from trivet_node.server.state import Server
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.progress import PROGRESS
from trivet_node.values.types import copy_value, type_name
from trivet_wire import errors


def delete(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEL key [key ...]."""
    database = client.database
    count = 0
    # A slice of a million arguments would take long.
    for index in range(1, len(arguments)):
        key = arguments[index]
        if database.delete(key):
            notify(server, GENERIC, b"del", key, database)
            count += 1
        PROGRESS.step()
    if server.aof.is_timed:
        report_delete(server, client, arguments, count != 0)
    client.reply.integer(count)


def unlink(server: Server, client: Client, arguments: list[bytes]) -> None:
    """UNLINK key [key ...]. It is the same as DEL, because both free large collections in small steps."""
    delete(server, client, arguments)


def exists(server: Server, client: Client, arguments: list[bytes]) -> None:
    """EXISTS key [key ...]."""
    database = client.database
    count = 0
    for index in range(1, len(arguments)):
        PROGRESS.step()
        if database.read_without_touch(arguments[index]) is not None:
            count += 1
    client.reply.integer(count)


def touch(server: Server, client: Client, arguments: list[bytes]) -> None:
    """TOUCH key [key ...]. It also records the access after CLIENT NO-TOUCH."""
    usage = server.keyspace.usage
    was_suspended = usage.is_suspended
    usage.is_suspended = False
    database = client.database
    count = 0
    for index in range(1, len(arguments)):
        PROGRESS.step()
        if database.read(arguments[index]) is not None:
            count += 1
    usage.is_suspended = was_suspended
    client.reply.integer(count)


def type_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """TYPE key."""
    value = client.database.read_without_touch(arguments[1])
    client.reply.simple(b"none" if value is None else type_name(value))


def rename(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RENAME key newkey."""
    _rename(server, client, arguments, True)
    client.reply.ok()


def renamenx(server: Server, client: Client, arguments: list[bytes]) -> None:
    """RENAMENX key newkey."""
    client.reply.integer(1 if _rename(server, client, arguments, False) else 0)


def _rename(server: Server, client: Client, arguments: list[bytes], overwrites: bool) -> bool:
    """Rename a key. Return False if the new name exists and must not be overwritten."""
    database = client.database
    value = database.find(arguments[1])
    if value is None:
        raise CommandError(errors.NO_SUCH_KEY)
    if arguments[1] == arguments[2] or (not overwrites and database.find(arguments[2]) is not None):
        return False
    _relocate(database, arguments[1], value, database, arguments[2])
    notify(server, GENERIC, b"rename_from", arguments[1], database)
    notify(server, GENERIC, b"rename_to", arguments[2], database)
    return True


def _relocate(source: Database, key: bytes, value: object, target: Database, new_key: bytes) -> None:
    """Delete `key`, and store its value with its expiry time and access frequency at `new_key`."""
    keyspace = source.keyspace
    frequency = keyspace.usage.frequency(source.usage_of(key), keyspace.now_ms)
    expires_at_ms = source.expires_at_ms(key)
    source.delete_even_expired(key, keeps_value=True)
    _store(target, new_key, value, expires_at_ms)
    target.restore_usage(new_key, -1, frequency)


def _store(database: Database, key: bytes, value: object, expires_at_ms: int) -> None:
    """Store a value that another key had, with its expiry time.

    As in Redis, an old value at `key` is deleted first, so that the key counts as new.
    """
    database.delete(key)
    database.put(key, value)
    if expires_at_ms != NO_EXPIRY:
        database.set_expiry(key, expires_at_ms)


@final
class CopyOptions:
    """The options of COPY."""

    def __init__(self, server: Server, client: Client, arguments: list[bytes]) -> None:
        self.database: Database = client.database
        self.replace: bool = False
        position = 3
        while position < len(arguments):
            word = option(arguments[position])
            if word == b"REPLACE":
                self.replace = True
            elif word == b"DB" and position + 1 < len(arguments):
                position += 1
                self.database = _parse_target_database(server, arguments[position])
            else:
                raise CommandError(errors.SYNTAX)
            position += 1


def _parse_target_database(server: Server, text: bytes) -> Database:
    if 0 < small_integer(text) < server.config.databases:
        require_several_databases(server, b"ERR Copying to another database is not allowed in cluster mode")
    return parse_database(server, text)


def copy(server: Server, client: Client, arguments: list[bytes]) -> None:
    """COPY source destination [DB destination-db] [REPLACE]."""
    options = CopyOptions(server, client, arguments)
    source = client.database
    target = options.database
    if source is target and arguments[1] == arguments[2]:
        raise CommandError(errors.SAME_OBJECT)
    value = source.read(arguments[1])
    if value is None or (target.find(arguments[2]) is not None and not options.replace):
        client.reply.integer(0)
        return
    _store(target, arguments[2], copy_value(value), source.expires_at_ms(arguments[1]))
    notify(server, GENERIC, b"copy_to", arguments[2], target)
    client.reply.integer(1)


def move(server: Server, client: Client, arguments: list[bytes]) -> None:
    """MOVE key db."""
    require_several_databases(server, b"ERR MOVE is not allowed in cluster mode")
    source = client.database
    target = parse_database(server, arguments[2])
    if source is target:
        raise CommandError(errors.SAME_OBJECT)
    key = arguments[1]
    value = source.find(key)
    if value is None or target.find(key) is not None:
        client.reply.integer(0)
        return
    _relocate(source, key, value, target, key)
    notify(server, GENERIC, b"move_from", key, source)
    notify(server, GENERIC, b"move_to", key, target)
    client.reply.integer(1)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("del", -2, delete, WRITE, "keyspace", KeySpec("RM delete", last=-1)),
    Command("unlink", -2, unlink, WRITE | FAST, "keyspace", KeySpec("RM delete", last=-1)),
    Command("exists", -2, exists, READONLY | FAST, "keyspace", KeySpec("RO", last=-1)),
    Command("touch", -2, touch, READONLY | FAST, "keyspace", KeySpec("RO", last=-1)),
    Command("type", 2, type_, READONLY | FAST, "keyspace", KeySpec("RO")),
    Command("rename", 3, rename, WRITE, "keyspace", KeySpec("RW access delete"), KeySpec("OW update", begin=2)),
    Command(
        "renamenx", 3, renamenx, WRITE | FAST, "keyspace", KeySpec("RW access delete"), KeySpec("OW insert", begin=2)
    ),
    Command("copy", -3, copy, WRITE | DENYOOM, "keyspace", KeySpec("RO access"), KeySpec("OW update", begin=2)),
    Command("move", 3, move, WRITE | FAST, "keyspace", KeySpec("RW access update")),
)
