"""SINTER, SUNION, SDIFF and their variants that store or count the result. (Redis: group "set"; t_set.c.)

A missing key counts as an empty set. A stored result is built in the same order as in Redis, so that it gets the same
encoding.
"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, integer_in, option
from trivet_node.commands.key_changes import store_result
from trivet_node.commands.sets.sets import read_set, reply_members
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.notifications import SET
from trivet_node.server.state import Server
from trivet_node.values import intset
from trivet_node.values.progress import PROGRESS, with_progress
from trivet_node.values.sets import Set, from_intset, from_members
from trivet_wire import errors

_UNLIMITED: Final = 0


def sinter(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SINTER key [key ...]."""
    reply_members(client, _intersection(_read_sets(client.database, arguments[1:]), _UNLIMITED))


def sinterstore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SINTERSTORE destination key [key ...]."""
    sets = _read_sets(client.database, arguments[2:])
    limit = server.encoding_limits.set_max_intset_entries
    common = _common_integers(sets)
    result = from_members(_intersection(sets, _UNLIMITED), limit) if common is None else from_intset(common, limit)
    _store(server, client, arguments[1], result, b"sinterstore")


def sintercard(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SINTERCARD numkeys key [key ...] [LIMIT limit]."""
    keys, limit = _keys_and_limit(arguments, False)
    sets = _read_sets(client.database, keys)
    common = _common_integers(sets) if limit == _UNLIMITED else None
    client.reply.integer(len(_intersection(sets, limit)) if common is None else intset.length(common))


def sunion(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SUNION key [key ...]."""
    reply_members(client, _union(server, client.database, arguments[1:]).members())


def sunionstore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SUNIONSTORE destination key [key ...]."""
    _store(server, client, arguments[1], _union(server, client.database, arguments[2:]), b"sunionstore")


def sunioncard(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SUNIONCARD numkeys key [key ...] [APPROX] [LIMIT limit]. The count is exact with APPROX, too."""
    keys, limit = _keys_and_limit(arguments, True)
    sets = [members for members in _read_sets(client.database, keys) if members is not None]
    client.reply.integer(_count_union(server, sets, limit or INTEGER_MAX))


def sdiff(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SDIFF key [key ...]."""
    reply_members(client, _difference(server, _read_sets(client.database, arguments[1:])).members())


def sdiffstore(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SDIFFSTORE destination key [key ...]."""
    result = _difference(server, _read_sets(client.database, arguments[2:]))
    _store(server, client, arguments[1], result, b"sdiffstore")


def sdiffcard(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SDIFFCARD numkeys key [key ...] [LIMIT limit]."""
    keys, limit = _keys_and_limit(arguments, False)
    client.reply.integer(_count_difference(server, _read_sets(client.database, keys), limit or INTEGER_MAX))


def _keys_and_limit(arguments: list[bytes], allows_approx: bool) -> tuple[list[bytes], int]:
    """Parse the arguments of a command that counts members."""
    count = integer_in(arguments[1], 1, INTEGER_MAX, errors.NUMKEYS_NOT_POSITIVE)
    if count > len(arguments) - 2:
        raise CommandError(b"ERR Number of keys can't be greater than number of args")
    limit = _UNLIMITED
    position = 2 + count
    while position < len(arguments):
        word = option(arguments[position])
        if word == b"APPROX" and allows_approx:
            position += 1
        elif word == b"LIMIT" and position + 1 < len(arguments):
            limit = integer_in(arguments[position + 1], 0, INTEGER_MAX, errors.LIMIT_NEGATIVE)
            position += 2
        else:
            raise CommandError(errors.SYNTAX)
    return arguments[2 : 2 + count], limit


def _read_sets(database: Database, keys: list[bytes]) -> list[Set | None]:
    return [read_set(database, key) for key in with_progress(keys)]


def _store(server: Server, client: Client, key: bytes, result: Set, event: bytes) -> None:
    """Store the result and reply with its size. An empty result deletes the key."""
    store_result(server, client.database, key, None if result.is_empty() else result, event_class=SET, event=event)
    client.reply.integer(len(result))


def _intsets(sets: list[Set | None]) -> list[bytes] | None:
    """Return the intsets of the sets; None if one has another encoding. They are combined without texts."""
    packs: list[bytes] = []
    for members in sets:
        if members is not None and not members.is_intset:
            return None
        packs.append(intset.EMPTY if members is None else members.pack)
    return packs


def _common_integers(sets: list[Set | None]) -> bytes | None:
    """Return the intersection as an intset; None if a set has another encoding."""
    packs = _intsets(sets)
    if packs is None:
        return None
    common = packs[0]
    for pack in packs[1:] or packs:
        is_smaller = intset.length(pack) < intset.length(common)
        common = intset.selected(pack, common, True) if is_smaller else intset.selected(common, pack, True)
    return common


def _intersection(sets: list[Set | None], limit: int) -> list[bytes]:
    """Return the members that all sets have, at most `limit` of them."""
    common = _common_integers(sets) if limit == _UNLIMITED else None
    if common is not None:
        return intset.texts(common)
    present = [members for members in sets if members is not None]
    if len(present) != len(sets):
        return []
    present.sort(key=len)
    smallest = present[0]
    others = [members for members in present[1:] if members is not smallest]
    found: list[bytes] = []
    for member in smallest.members():
        if _is_in_all(member, others):
            found.append(member)
            if len(found) == limit:
                break
    return found


def _is_in_all(member: bytes, sets: list[Set]) -> bool:
    PROGRESS.step()
    return all(members.has(member) for members in sets)


def _union(server: Server, database: Database, keys: list[bytes]) -> Set:
    limit = server.encoding_limits.set_max_intset_entries
    result = Set()
    for key in keys:
        members = read_set(database, key)
        if members is not None and members.is_intset and result.is_intset:
            result = from_intset(intset.union(result.pack, members.pack), limit)
        elif members is not None:
            if members.buckets is not None and len(members) > max(limit, len(result)):
                # The result cannot be an intset, and the copy of a table costs nearly nothing.
                result, members = members.copy(), result
            for member in members.members():
                PROGRESS.step()
                result.add(member, limit)
    return result


def _count_union(server: Server, sets: list[Set], most: int) -> int:
    """Count the members of the union, up to `most`. Only those that the largest set lacks are collected."""
    if not sets:
        return 0
    largest = max(sets, key=len)
    wanted = most - len(largest)
    if wanted <= 0:
        return most
    further = Set()
    for members in sets:
        if members is largest:
            continue
        for member in members.members():
            PROGRESS.step()
            if not largest.has(member):
                further.add(member, server.encoding_limits.set_max_intset_entries)
                if len(further) == wanted:
                    return most
    return len(largest) + len(further)


def _count_difference(server: Server, sets: list[Set | None], most: int) -> int:
    """Count the members of the first set that no other set has, up to `most`."""
    first = sets[0]
    if first is None:
        return 0
    others = [members for members in sets[1:] if members is not None]
    if not _are_lookups_cheaper(first, others):
        return min(len(_difference(server, sets)), most)
    count = 0
    for member in first.members():
        if not _is_in_any(member, others):
            count += 1
            if count == most:
                break
    return count


def _difference(server: Server, sets: list[Set | None]) -> Set:
    """Return the members of the first set that no other set has.

    There are two ways: look up each member in all other sets, or remove the members of all other sets from a copy. The
    cheaper one is chosen. The encoding of the copy is chosen before members are removed.
    """
    first, *rest = sets
    limit = server.encoding_limits.set_max_intset_entries
    if first is None:
        return Set()
    others = [members for members in rest if members is not None]
    if _are_lookups_cheaper(first, others):
        packs = _intsets(rest) if first.is_intset else None
        if packs is None:
            return from_members([member for member in first.members() if not _is_in_any(member, others)], limit)
        left = first.pack
        for pack in packs or [intset.EMPTY]:
            left = intset.selected(left, pack, False)
        return from_intset(left, limit)
    result = from_members(first.members(), limit)
    for members in others:
        for member in members.members():
            PROGRESS.step()
            result.remove(member)
    return result


def _are_lookups_cheaper(first: Set, others: list[Set]) -> bool:
    size = len(first)
    return size * (len(others) + 1) // 2 <= size + sum([len(members) for members in others])


def _is_in_any(member: bytes, sets: list[Set]) -> bool:
    PROGRESS.step()
    return any(members.has(member) for members in sets)


COMMANDS: Final[tuple[Command, ...]] = (
    Command("sinter", -2, sinter, READONLY, "set", KeySpec("RO access", last=-1)),
    Command(
        "sinterstore",
        -3,
        sinterstore,
        WRITE | DENYOOM,
        "set",
        KeySpec("OW update"),
        KeySpec("RO access", begin=2, last=-1),
    ),
    Command("sintercard", -3, sintercard, READONLY, "set", KeySpec("RO access", keynum=0)),
    Command("sunion", -2, sunion, READONLY, "set", KeySpec("RO access", last=-1)),
    Command(
        "sunionstore",
        -3,
        sunionstore,
        WRITE | DENYOOM,
        "set",
        KeySpec("OW update"),
        KeySpec("RO access", begin=2, last=-1),
    ),
    Command("sunioncard", -3, sunioncard, READONLY, "set", KeySpec("RO access", keynum=0)),
    Command("sdiffcard", -3, sdiffcard, READONLY, "set", KeySpec("RO access", keynum=0)),
    Command("sdiff", -2, sdiff, READONLY, "set", KeySpec("RO access", last=-1)),
    Command(
        "sdiffstore",
        -3,
        sdiffstore,
        WRITE | DENYOOM,
        "set",
        KeySpec("OW update"),
        KeySpec("RO access", begin=2, last=-1),
    ),
)
