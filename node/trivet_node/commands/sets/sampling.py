"""SPOP and SRANDMEMBER: random members of a set. (Redis: group "set"; t_set.c.)

Each member has the same chance. The time does not depend on the size of the set. SPOP is propagated as SREM.
"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import FAST, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, integer_in
from trivet_node.commands.key_changes import finish_removal
from trivet_node.commands.repeats import batch_sizes
from trivet_node.commands.sets.sets import find_set, read_set, reply_members
from trivet_node.server.connections.notifications import SET, notify
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS, release, with_progress
from trivet_node.values.sets import Set, from_members
from trivet_wire import errors

# If at least this many members are popped for each one that stays, choose those that stay, and store them anew.
_STAYING_RATIO: Final = 5
# The members in one propagated SREM, as in Redis 7.4.
_REMOVED_MAX: Final = 1024


def spop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SPOP key [count]."""
    if len(arguments) > 2:
        _pop_some(server, client, arguments)
        return
    key = arguments[1]
    members = find_set(client.database, key)
    if members is None:
        client.reply.null()
        return
    member = members.pop_random(server.draws())
    client.reply.bulk(member)
    notify(server, SET, b"spop", key, client.database)
    finish_removal(server, client.database, key, members.is_empty(), 1)
    if server.propagation.enabled:
        server.propagation.rewrite_as([[b"SREM", key, member]])


def _pop_some(server: Server, client: Client, arguments: list[bytes]) -> None:
    if len(arguments) > 3:
        raise CommandError(errors.SYNTAX)
    count = integer_in(arguments[2], 0, INTEGER_MAX, errors.NOT_POSITIVE)
    key = arguments[1]
    members = find_set(client.database, key)
    if members is None or count == 0:
        reply_members(client, [])
        return
    notify(server, SET, b"spop", key, client.database)
    if count >= len(members):
        popped = _pop_all(client, key, members)
        finish_removal(server, client.database, key, True, len(popped))
        effects = [[b"DEL", key]]
    else:
        popped = _pop_part(server, client, key, members, count)
        effects = _removals(key, popped) if server.propagation.enabled else []
    reply_members(client, popped)
    server.propagation.rewrite_as(effects)
    release(popped)


def _removals(key: bytes, popped: list[bytes]) -> list[list[bytes]]:
    starts = with_progress(range(0, len(popped), _REMOVED_MAX))
    return [[b"SREM", key, *popped[start : start + _REMOVED_MAX]] for start in starts]


def _pop_all(client: Client, key: bytes, members: Set) -> list[bytes]:
    """Return all members of a set that will be deleted. As in Redis, this counts as a keyspace hit."""
    client.database.read(key)
    return members.members()


def _pop_part(server: Server, client: Client, key: bytes, members: Set, count: int) -> list[bytes]:
    """Remove and return `count` random members, fewer than the set has."""
    staying = len(members) - count
    if staying * _STAYING_RATIO > count:
        popped = members.pop_some(count, server.draws())
        client.database.modified(key, count)
        return popped
    # As in Redis, the new set may be an intset although the old one was not.
    rest = from_members(members.random_members(staying, server.draws()), server.encoding_limits.set_max_intset_entries)
    popped = [member for member in with_progress(members.members()) if not rest.has(member)]
    client.database.replace(key, rest)
    client.database.keyspace.dirty += count - 1
    return popped


def srandmember(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SRANDMEMBER key [count]. With a negative count, members may repeat."""
    if len(arguments) > 3:
        raise CommandError(errors.SYNTAX)
    count = integer_in(arguments[2], -INTEGER_MAX, INTEGER_MAX) if len(arguments) == 3 else 0
    members = read_set(client.database, arguments[1])
    if len(arguments) == 2:
        if members is None:
            client.reply.null()
        else:
            client.reply.bulk(members.random_member(server.draws()))
    elif members is None:
        client.reply.array(0)
    elif count < 0:
        client.reply.array(-count)
        for size in batch_sizes(server, client, -count):
            for _ in range(size):
                PROGRESS.step()
                client.reply.bulk(members.random_member(server.draws()))
    else:
        client.reply.bulk_array(members.random_members(count, server.draws()))


COMMANDS: Final[tuple[Command, ...]] = (
    Command("spop", -2, spop, WRITE | FAST, "set", KeySpec("RW access delete")),
    Command("srandmember", -2, srandmember, READONLY, "set", KeySpec("RO access")),
)
