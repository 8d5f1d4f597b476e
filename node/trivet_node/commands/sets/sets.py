"""SADD, SREM, SISMEMBER, SSCAN and other commands about members. (Redis: group "set"; t_set.c.)"""

from typing import Final

from mypy_extensions import i64

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, FAST, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.key_changes import finish_change, finish_removal
from trivet_node.commands.keys.scan import ScanOptions, begin_whole_scan, parse_cursor, reply_scan, scan_buckets
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.notifications import SET, notify
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS, with_progress
from trivet_node.values.sets import Set
from trivet_wire import errors


def find_set(database: Database, key: bytes) -> Set | None:
    """Return the set at `key` for a writing command, or None if there is none."""
    return _as_set(database.find(key))


def read_set(database: Database, key: bytes) -> Set | None:
    """Return the set at `key` for a reading command, or None if there is none."""
    return _as_set(database.read(key))


def _as_set(value: object) -> Set | None:
    if value is None or isinstance(value, Set):
        return value
    raise CommandError(errors.WRONG_TYPE)


def reply_members(client: Client, members: list[bytes]) -> None:
    client.reply.set(len(members))
    for member in members:
        PROGRESS.step()
        client.reply.bulk(member)


def sadd(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SADD key member [member ...]."""
    key = arguments[1]
    existing = find_set(client.database, key)
    members = Set() if existing is None else existing
    added = members.add_all(arguments, 2, server.encoding_limits.set_max_intset_entries)
    if added != 0:
        finish_change(client.database, key, members, existing is None, added)
        notify(server, SET, b"sadd", key, client.database)
    else:
        # The table may have made room all the same.
        client.database.count_changes(key, 0)
    client.reply.integer(int(added))


def srem(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SREM key member [member ...]."""
    key = arguments[1]
    members = find_set(client.database, key)
    removed: i64 = 0
    if members is not None:
        for member in arguments[2:]:
            PROGRESS.step()
            if members.remove(member):
                removed += 1
        if removed != 0:
            notify(server, SET, b"srem", key, client.database)
            finish_removal(server, client.database, key, members.is_empty(), removed)
    client.reply.integer(int(removed))


def smove(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SMOVE source destination member."""
    value = client.database.find(arguments[1])
    # As in Redis, this deletes an expired destination even if there is no source.
    target = client.database.find(arguments[2])
    if value is None:
        client.reply.integer(0)
        return
    source = _as_set(value)
    destination = _as_set(target)
    assert source is not None
    if source is destination:
        client.reply.integer(1 if source.has(arguments[3]) else 0)
    elif source.remove(arguments[3]):
        _finish_move(server, client.database, arguments, source, destination)
        client.reply.integer(1)
    else:
        client.reply.integer(0)


def _finish_move(
    server: Server, database: Database, arguments: list[bytes], source: Set, destination: Set | None
) -> None:
    """Add the moved member to the destination, after it was removed from the source."""
    notify(server, SET, b"srem", arguments[1], database)
    finish_removal(server, database, arguments[1], source.is_empty(), 1)
    members = Set() if destination is None else destination
    if members.add(arguments[3], server.encoding_limits.set_max_intset_entries):
        finish_change(database, arguments[2], members, destination is None, 1)
        notify(server, SET, b"sadd", arguments[2], database)
    else:
        database.count_changes(arguments[2], 0)


def scard(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SCARD key."""
    members = read_set(client.database, arguments[1])
    client.reply.integer(0 if members is None else len(members))


def sismember(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SISMEMBER key member."""
    members = read_set(client.database, arguments[1])
    client.reply.integer(1 if members is not None and members.has(arguments[2]) else 0)


def smismember(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SMISMEMBER key member [member ...]."""
    members = read_set(client.database, arguments[1])
    client.reply.array(len(arguments) - 2)
    for member in arguments[2:]:
        PROGRESS.step()
        client.reply.integer(1 if members is not None and members.has(member) else 0)


def smembers(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SMEMBERS key."""
    members = read_set(client.database, arguments[1])
    client.reply.set(0 if members is None else len(members))
    if members is not None:
        members.write_members(client.reply)


def sscan(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SSCAN key cursor [MATCH pattern] [COUNT count]."""
    cursor = parse_cursor(arguments[2])
    members = read_set(client.database, arguments[1])
    if members is None:
        reply_scan(client, 0, [])
        return
    options = ScanOptions(arguments, 3)
    if not options.matches_all:
        scanned = members.members() if members.buckets is None else []
        cursor = 0 if members.buckets is None else scan_buckets(members.buckets, cursor, options, scanned)
        reply_scan(client, cursor, [member for member in with_progress(scanned) if options.matches(member)])
    elif members.buckets is not None:
        members.buckets.write_scan(cursor, options.count, client.reply, False)
    else:
        begin_whole_scan(client, len(members))
        members.write_members(client.reply)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("sadd", -3, sadd, WRITE | DENYOOM | FAST, "set", KeySpec("RW insert")),
    Command("srem", -3, srem, WRITE | FAST, "set", KeySpec("RW delete")),
    Command("smove", 4, smove, WRITE | FAST, "set", KeySpec("RW access delete"), KeySpec("RW insert", begin=2)),
    Command("scard", 2, scard, READONLY | FAST, "set", KeySpec("RO")),
    Command("sismember", 3, sismember, READONLY | FAST, "set", KeySpec("RO")),
    Command("smismember", -3, smismember, READONLY | FAST, "set", KeySpec("RO access")),
    Command("smembers", 2, smembers, READONLY, "set", KeySpec("RO access")),
    Command("sscan", -3, sscan, READONLY, "set", KeySpec("RO access")),
)
