"""XDELEX and XACKDEL, and trimming that regards consumer groups. (Redis 8.2: t_stream.c.)

    KEEPREF    a deleted entry stays pending, as after XDEL
    DELREF     it is also acknowledged in all groups
    ACKED      it is deleted only if all groups have read and acknowledged it

All changes are propagated as XACK, XTRIM and XDEL, which Redis 7.0 knows. So an entry that ACKED trims behind one that
stays counts for `max-deleted-entry-id`, unlike in Redis.
"""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.command import FAST, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, integer_in, option
from trivet_node.commands.streams.arguments import parse_entry_id
from trivet_node.commands.streams.lookup import find_stream, read_to_change
from trivet_node.server.connections.notifications import STREAM, notify
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS, with_progress
from trivet_node.values.stream_ids import id_text
from trivet_node.values.stream_references import ids_to_trim, is_needed
from trivet_node.values.streams import Stream, TrimOptions
from trivet_wire import errors

KEEPREF: Final = b"KEEPREF"
DELREF: Final = b"DELREF"
ACKED: Final = b"ACKED"

# The reply for one ID.
_NOT_FOUND: Final = -1
_DELETED: Final = 1
_STILL_NEEDED: Final = 2

_BAD_NUMBER: Final = b"ERR Number of IDs must be a positive integer"
_TOO_FEW_IDS: Final = b"ERR The `numids` parameter must match the number of arguments"


@final
class Deletion:
    """Deletes and acknowledges entries of one stream by a policy, and remembers the changes for propagation."""

    def __init__(self, key: bytes, stream: Stream, policy: bytes) -> None:
        self._key: bytes = key
        self._stream: Stream = stream
        self._policy: bytes = policy
        self._acknowledged: dict[bytes, list[int]] = {}
        self._trimmed: int = 0
        self._deleted: list[int] = []

    def acknowledge(self, name: bytes, entry_id: int) -> bool:
        """Acknowledge an entry in a group. Return whether it was pending."""
        PROGRESS.step()
        group = self._stream.groups[name]
        pending = group.find(entry_id)
        if pending is None:
            return False
        group.drop(entry_id, pending)
        self._acknowledged.setdefault(name, []).append(entry_id)
        return True

    def delete(self, entry_id: int) -> int:
        """Delete an entry if the policy allows it. Return the reply for its ID."""
        if self._policy == ACKED and is_needed(self._stream, entry_id):
            return _STILL_NEEDED
        self._drop_references([entry_id])
        if self._stream.delete([entry_id]) == 0:
            return _NOT_FOUND
        self._deleted.append(entry_id)
        return _DELETED

    def trim(self, trimming: TrimOptions) -> int:
        """Trim with DELREF or ACKED. Return the number of deleted entries."""
        stream = self._stream
        leading, self._deleted = ids_to_trim(stream, trimming, self._policy == ACKED)
        self._drop_references(leading)
        exact = TrimOptions()
        exact.maximum = stream.length - len(leading)
        self._trimmed = stream.trim(exact)
        return self._trimmed + stream.delete(self._deleted)

    def commands(self) -> list[list[bytes]]:
        """Return the commands that make the same changes."""
        key = self._key
        commands = [[b"XACK", key, name, *_texts(ids)] for name, ids in self._acknowledged.items()]
        if self._trimmed:
            commands.append([b"XTRIM", key, b"MAXLEN", b"%d" % (self._stream.length + len(self._deleted))])
        if self._deleted:
            commands.append([b"XDEL", key, *_texts(self._deleted)])
        return commands

    def finish(self, server: Server, client: Client) -> None:
        """Count, publish and propagate the changes of acknowledge() and delete()."""
        database = client.database
        for ids in self._acknowledged.values():
            database.count_changes(self._key, len(ids))
        if self._deleted:
            database.modified(self._key, len(self._deleted))
            notify(server, STREAM, b"xdel", self._key, database)
        if server.propagation.enabled:
            server.propagation.rewrite_as(self.commands())

    def _drop_references(self, ids: list[int]) -> None:
        if self._policy == DELREF:
            for name in self._stream.groups:
                for entry_id in ids:
                    PROGRESS.step()
                    self.acknowledge(name, entry_id)


def xdelex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XDELEX key [KEEPREF|DELREF|ACKED] IDS numids id [id ...]."""
    stream = find_stream(client.database, arguments[1])
    policy, texts = _parse_options(arguments, 2)
    outcomes = [_NOT_FOUND] * len(texts)
    if stream is not None:
        ids = [parse_entry_id(text) for text in with_progress(texts)]
        deletion = Deletion(arguments[1], stream, policy)
        outcomes = [deletion.delete(entry_id) for entry_id in ids]
        deletion.finish(server, client)
    _reply_outcomes(client, outcomes)


def xackdel(server: Server, client: Client, arguments: list[bytes]) -> None:
    """XACKDEL key group [KEEPREF|DELREF|ACKED] IDS numids id [id ...]."""
    stream = read_to_change(client.database, arguments[1])
    policy, texts = _parse_options(arguments, 3)
    outcomes = [_NOT_FOUND] * len(texts)
    if stream is not None and arguments[2] in stream.groups:
        ids = [parse_entry_id(text) for text in with_progress(texts)]
        deletion = Deletion(arguments[1], stream, policy)
        for index, entry_id in enumerate(ids):
            PROGRESS.step()
            if deletion.acknowledge(arguments[2], entry_id):
                # A pending entry that was deleted earlier counts as deleted.
                outcomes[index] = _STILL_NEEDED if deletion.delete(entry_id) == _STILL_NEEDED else _DELETED
        deletion.finish(server, client)
    _reply_outcomes(client, outcomes)


def _parse_options(arguments: list[bytes], place: int) -> tuple[bytes, list[bytes]]:
    """Return the policy, and the IDs as given. The options begin at `place`."""
    policy = b""
    texts: list[bytes] = []
    while place < len(arguments):
        word = option(arguments[place])
        if word in (KEEPREF, DELREF, ACKED) and not policy:
            policy = word
            place += 1
        elif word == b"IDS" and place + 1 < len(arguments):
            first = place + 2
            number: int = integer_in(arguments[place + 1], 1, INTEGER_MAX, _BAD_NUMBER)
            if number > len(arguments) - first:
                raise CommandError(_TOO_FEW_IDS)
            place = first + number
            texts = arguments[first:place]
        else:
            raise CommandError(errors.SYNTAX)
    return policy or KEEPREF, texts


def _reply_outcomes(client: Client, outcomes: list[int]) -> None:
    client.reply.array(len(outcomes))
    for outcome in outcomes:
        PROGRESS.step()
        client.reply.integer(outcome)


def _texts(ids: list[int]) -> list[bytes]:
    return [id_text(entry_id) for entry_id in with_progress(ids)]


COMMANDS: Final[tuple[Command, ...]] = (
    Command("xackdel", -6, xackdel, WRITE | FAST, "stream", KeySpec("RW update delete")),
    Command("xdelex", -5, xdelex, WRITE | FAST, "stream", KeySpec("RW delete")),
)
