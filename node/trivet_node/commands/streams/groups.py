"""XGROUP, and the propagation of changes to consumer groups. (Redis: group "stream"; t_stream.c.)

As in Redis, these changes do not break a WATCH on the key.
"""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.command import (
    DENYOOM,
    LOADING,
    STALE,
    WRITE,
    Command,
    CommandError,
    KeySpec,
    container,
)
from trivet_node.commands.arguments import integer, option
from trivet_node.commands.documentation import help_
from trivet_node.commands.streams.arguments import parse_entry_id, parse_id_or_end
from trivet_node.commands.streams.lookup import find_stream, named_group
from trivet_node.server.connections.notifications import STREAM, notify
from trivet_node.server.state import Server
from trivet_node.values.stream_groups import UNKNOWN_READ, Consumer, Group, Pending
from trivet_node.values.stream_ids import SMALLEST_ID, id_text, signed
from trivet_node.values.streams import Stream
from trivet_wire import errors

_NO_KEY: Final = (
    b"ERR The XGROUP subcommand requires the key to exist. "
    b"Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically."
)
_BUSY: Final = b"BUSYGROUP Consumer Group name already exists"
_BAD_ENTRIES_READ: Final = b"ERR value for ENTRIESREAD must be positive or -1"
_MOST_CREATE_ARGUMENTS: Final = 8
# Redis propagates an XCLAIM for each entry. A million of them have 190 MB, and a node is silent while it copies those.
# So after this many commands, entries with the same consumer, time and count share one.
_SINGLE_CLAIMS_MAX: Final = 1000
_IDS_PER_CLAIM: Final = 64
# The number of arguments behind the IDs of a propagated XCLAIM.
_CLAIM_OPTIONS: Final = 8


@final
class GroupEffects:
    """Counts the changes of a command to one group, and collects the commands that propagate them."""

    def __init__(self, server: Server, key: bytes, name: bytes, group: Group) -> None:
        self.changes: int = 0
        self.commands: list[list[bytes]] = []
        self._is_propagated: bool = server.propagation.enabled
        self._key: bytes = key
        self._name: bytes = name
        self._group: Group = group
        # The number of further IDs that the last XCLAIM may get, and its consumer, time and count.
        self._spare_ids: int = 0
        self._last_claim: tuple[bytes, int, int] = (b"", 0, 0)

    def claim(self, entry_id: int, pending: Pending, text: bytes = b"") -> None:
        """Add an XCLAIM that makes an entry pending on replicas as it is here.

        `text` is the ID as the client wrote it. (streamPropagateXCLAIM)
        """
        self.changes += 1
        if not self._is_propagated:
            return
        if len(self.commands) >= _SINGLE_CLAIMS_MAX and self._joins_last_claim(pending):
            command = self.commands[-1]
            command.insert(-_CLAIM_OPTIONS, text or id_text(entry_id))
            command[-1] = id_text(self._group.last_id)
            return
        time, count = b"%d" % pending.delivered_ms, b"%d" % signed(pending.deliveries)
        self.commands.append(
            [
                *(b"XCLAIM", self._key, self._name, pending.consumer, b"0", text or id_text(entry_id), b"TIME", time),
                *(b"RETRYCOUNT", count, b"FORCE", b"JUSTID", b"LASTID", id_text(self._group.last_id)),
            ]
        )

    def _joins_last_claim(self, pending: Pending) -> bool:
        """Count an entry for the last XCLAIM if it fits there, and else for a new one."""
        claim = (pending.consumer, pending.delivered_ms, pending.deliveries)
        if self._spare_ids > 0 and claim == self._last_claim and self.commands[-1][0] == b"XCLAIM":
            self._spare_ids -= 1
            return True
        self._spare_ids, self._last_claim = _IDS_PER_CLAIM - 1, claim
        return False

    def set_last_id(self) -> None:
        """Add an XGROUP SETID with the last ID that the group has read. (streamPropagateGroupID)"""
        self.changes += 1
        group = self._group
        last_id, entries_read = id_text(group.last_id), b"%d" % group.entries_read
        self.commands.append([b"XGROUP", b"SETID", self._key, self._name, last_id, b"ENTRIESREAD", entries_read])

    def create_consumer(self, consumer: bytes) -> None:
        """Add an XGROUP CREATECONSUMER. (streamPropagateConsumerCreation)"""
        self.commands.append([b"XGROUP", b"CREATECONSUMER", self._key, self._name, consumer])


def active_consumer(server: Server, client: Client, key: bytes, group: Group, name: bytes) -> Consumer:
    """Return a consumer and update its last use. Create it if necessary."""
    consumer = group.consumers.get(name)
    if consumer is None:
        return create_consumer(server, client, key, group, name)
    consumer.seen_ms = int(server.keyspace.now_ms)
    return consumer


def create_consumer(server: Server, client: Client, key: bytes, group: Group, name: bytes) -> Consumer:
    consumer = group.add_consumer(name, int(server.keyspace.now_ms))
    client.database.count_changes(key)
    notify(server, STREAM, b"xgroup-createconsumer", key, client.database)
    return consumer


def xgroup_create(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XGROUP CREATE key group id|$ [MKSTREAM] [ENTRIESREAD entries-read]."""
    entries_read, creates = _parse_group_options(arguments, True)
    key = arguments[2]
    stream = find_stream(client.database, key)
    if stream is None and not creates:
        raise CommandError(_NO_KEY)
    if len(arguments) > _MOST_CREATE_ARGUMENTS:
        raise CommandError(errors.subcommand_syntax("xgroup", arguments[1]))
    if errors.c_string(arguments[4]) == b"$":
        last_id = SMALLEST_ID if stream is None else stream.last_id()
    else:
        last_id = parse_entry_id(arguments[4])
    is_new = stream is None
    if stream is None:
        stream = Stream()
    elif arguments[3] in stream.groups:
        raise CommandError(_BUSY)
    stream.add_group(arguments[3], Group(last_id, entries_read))
    if is_new:
        client.database.put(key, stream)
    else:
        client.database.count_changes(key)
    client.reply.ok()
    notify(server, STREAM, b"xgroup-create", key, client.database)


def xgroup_setid(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XGROUP SETID key group id|$ [ENTRIESREAD entries-read]."""
    entries_read, _ = _parse_group_options(arguments, False)
    stream, group = _existing_group(client, arguments)
    if len(arguments) not in (5, 7):
        raise CommandError(errors.subcommand_syntax("xgroup", arguments[1]))
    if errors.c_string(arguments[4]) == b"$":
        group.last_id = stream.last_id()
    else:
        group.last_id = parse_id_or_end(arguments[4], 0)
    group.entries_read = entries_read
    client.reply.ok()
    client.database.count_changes(arguments[2])
    notify(server, STREAM, b"xgroup-setid", arguments[2], client.database)


def _parse_group_options(arguments: list[bytes], creates: bool) -> tuple[int, bool]:
    """Return the value of ENTRIESREAD, and whether MKSTREAM is given."""
    entries_read = UNKNOWN_READ
    makes_stream = False
    place = 5
    while place < len(arguments):
        word = option(arguments[place])
        if creates and word == b"MKSTREAM":
            makes_stream = True
        elif word == b"ENTRIESREAD" and place + 1 < len(arguments):
            place += 1
            entries_read = integer(arguments[place])
            if entries_read < 0 and entries_read != UNKNOWN_READ:
                raise CommandError(_BAD_ENTRIES_READ)
        else:
            raise CommandError(errors.subcommand_syntax("xgroup", arguments[1]))
        place += 1
    return entries_read, makes_stream


def _existing_group(client: Client, arguments: list[bytes]) -> tuple[Stream, Group]:
    """Return the stream and the group of an XGROUP subcommand."""
    stream = find_stream(client.database, arguments[2])
    if stream is None:
        raise CommandError(_NO_KEY)
    return stream, named_group(stream, arguments[2], arguments[3])


def xgroup_destroy(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XGROUP DESTROY key group."""
    key = arguments[2]
    stream = find_stream(client.database, key)
    if stream is None:
        raise CommandError(_NO_KEY)
    if not stream.remove_group(arguments[3]):
        client.reply.integer(0)
        return
    client.reply.integer(1)
    client.database.count_changes(key)
    notify(server, STREAM, b"xgroup-destroy", key, client.database)
    # Clients that wait for entries of this group get an error.
    client.database.mark_ready(key)


def xgroup_createconsumer(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XGROUP CREATECONSUMER key group consumer."""
    _, group = _existing_group(client, arguments)
    is_new = arguments[4] not in group.consumers
    if is_new:
        create_consumer(server, client, arguments[2], group, arguments[4])
    client.reply.integer(1 if is_new else 0)


def xgroup_delconsumer(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XGROUP DELCONSUMER key group consumer."""
    _, group = _existing_group(client, arguments)
    consumer = group.consumers.get(arguments[4])
    if consumer is None:
        client.reply.integer(0)
        return
    client.reply.integer(len(consumer.pending))
    group.remove_consumer(consumer)
    client.database.count_changes(arguments[2])
    notify(server, STREAM, b"xgroup-delconsumer", arguments[2], client.database)


COMMANDS: Final[tuple[Command, ...]] = (
    container(
        "xgroup",
        Command("xgroup|create", -5, xgroup_create, WRITE | DENYOOM, "stream", KeySpec("RW insert", begin=2)),
        Command(
            "xgroup|createconsumer", 5, xgroup_createconsumer, WRITE | DENYOOM, "stream", KeySpec("RW insert", begin=2)
        ),
        Command("xgroup|delconsumer", 5, xgroup_delconsumer, WRITE, "stream", KeySpec("RW delete", begin=2)),
        Command("xgroup|destroy", 4, xgroup_destroy, WRITE, "stream", KeySpec("RW delete", begin=2)),
        Command("xgroup|help", 2, help_, LOADING | STALE, "stream"),
        Command("xgroup|setid", -5, xgroup_setid, WRITE, "stream", KeySpec("RW update", begin=2)),
    ),
)
