"""Sends keys to one primary. The server works on a batch while the caller reads the next one.

A connection can end at any time. For example, a server with a `timeout` closes it while the files of other shards are
read. Each new connection therefore begins with the last batch again. That brings the keys whose replies were lost, and
gives WAIT a write to wait for.

With `outcomes`, the server itself refuses a key that it has, so no write of an application is overwritten. An
answered batch is not sent again then: a queue that a worker has emptied in the meantime would come back. The
refused keys are read, to tell the user which of them differ.
"""

import itertools
from collections.abc import Awaitable, Callable
from operator import itemgetter
from typing import Final, TypeVar

import trio

from trivet_client import Connection, Options, open_connection
from trivet_deploy.admin.backup.contents import is_same_value
from trivet_deploy.admin.backup.layout import TRANSFER_TIMEOUT_S, Primary
from trivet_deploy.admin.backup.outcomes import ACCEPTED, DIFFERS, REFUSED, REPLY_LOST, Event, Outcomes
from trivet_deploy.admin.backup.reporting import errors_of, is_temporary, quoted_key, refusal
from trivet_node.persistence.back_lengths import is_short_by_version
from trivet_node.persistence.dump import dump_value
from trivet_node.persistence.rdb_reader import Record
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.replies import encode_command
from trivet_wire.reply_reader import checked

_LIMITS: Final = EncodingLimits()
REPLICAS_TIMEOUT_MS: Final = 30_000
# For one batch. More would not help if the server closes the connection because of the batch.
_CONNECTIONS_MAX: Final = 3

T = TypeVar("T")


class Loader:
    """The keys for one primary, in numbered batches. Its async methods raise BackupError.

    After an error and close(), the caller can continue with the batch `next_batch`.
    """

    def __init__(self, primary: Primary, options: Options, outcomes: Outcomes | None = None) -> None:
        self.primary = primary
        self.next_batch = 0
        self._outcomes = outcomes
        self._set_options, self._restore_options = ([b"NX"], []) if outcomes else ([], [b"REPLACE"])
        self._options = options
        self._short_back_lengths = is_short_by_version(
            primary.info.get("valkey_version", ""), primary.info.get("redis_version", "")
        )
        self._connection: Connection | None = None
        # The last batch that had keys: its number, requests and keys, and the refused keys that are not compared yet.
        self._sent_batch = 0
        self._sent = b""
        self._sent_records: list[Record] = []
        self._refused: list[Record] = []
        self._is_answered = True

    async def send(self, records: list[Record]) -> None:
        """Take the batch `next_batch`. If it has keys, check the replies to the previous one, and send it."""
        data = _requests(records, self._write)

        async def exchange(connection: Connection) -> None:
            await self._check_replies(connection)
            try:
                await connection.send(data)
            except BaseException:
                self._note(REPLY_LOST, self.next_batch, records)
                raise

        if data:
            await self._on_connection(exchange)
            self._sent_batch, self._sent, self._sent_records, self._is_answered = self.next_batch, data, records, False
        self.next_batch += 1

    async def finish(self, replicas: int) -> bool:
        """Check the replies to the last batch. Return whether so many replicas have acknowledged all keys in time."""

        async def wait(connection: Connection) -> bool:
            await self._check_replies(connection)
            return int(checked(await connection.call("WAIT", replicas, REPLICAS_TIMEOUT_MS))) >= replicas

        return await self._on_connection(wait)

    def close(self) -> None:
        self._note(REPLY_LOST, self._sent_batch, self._sent_records)
        if self._connection is not None:
            self._connection.close_now()
            self._connection = None

    def _note(self, event: Event, batch: int, records: list[Record]) -> None:
        if self._outcomes and records:
            self._outcomes.note(event, batch, self.primary.slots, records)

    async def _check_replies(self, connection: Connection) -> None:
        records = [] if self._is_answered else self._sent_records
        accepted, refused = [], []
        for record, reply in zip(records, await _replies(connection, records), strict=True):
            if reply == b"OK":
                accepted.append(record)
            elif isinstance(reply, ErrorReply) and reply.code != "BUSYKEY":
                raise refusal(f"{connection.address} refused the key {quoted_key(record[1])}", reply)
            else:
                refused.append(record)
        self._is_answered = True
        if self._outcomes and records:
            self._note(ACCEPTED, self._sent_batch, accepted)
            self._note(REFUSED, self._sent_batch, refused)
            self._sent, self._sent_records, self._refused = b"", [], refused
        if self._refused:
            await connection.send(_requests(self._refused, _read))
            pairs = zip(self._refused, await _replies(connection, self._refused), strict=True)
            self._note(DIFFERS, self._sent_batch, [record for record, reply in pairs if _differs(record[2], reply)])
            self._refused = []

    async def _on_connection(self, action: Callable[[Connection], Awaitable[T]]) -> T:
        """Return the result of `action`. If the connection ends, repeat it on a new one."""
        with errors_of(self.primary.address):
            for _ in range(_CONNECTIONS_MAX - 1):
                try:
                    return await self._try(action)
                except (OSError, trio.BrokenResourceError):
                    self.close()
            return await self._try(action)

    async def _try(self, action: Callable[[Connection], Awaitable[T]]) -> T:
        with trio.fail_after(TRANSFER_TIMEOUT_S):
            if self._connection is None:
                self._connection = await open_connection(self.primary.address, self._options)
                self._is_answered = False
                await self._connection.send(self._sent)
            return await action(self._connection)

    def _write(self, record: Record) -> list[bytes]:
        """Return a request that writes the key. Payloads have the oldest RDB version that can hold their value."""
        _, key, value, expires_at_ms = record
        if isinstance(value, int):
            value = b"%d" % value
        if not isinstance(value, bytes):
            payload = dump_value(value, _LIMITS, False, self._short_back_lengths)
            expiry = b"0" if expires_at_ms == NO_EXPIRY else b"%d" % expires_at_ms
            return [b"RESTORE", key, expiry, payload, *self._restore_options, b"ABSTTL"]
        if expires_at_ms == NO_EXPIRY:
            return [b"SET", key, value, *self._set_options]
        return [b"SET", key, value, *self._set_options, b"PXAT", b"%d" % expires_at_ms]


def _requests(records: list[Record], request: Callable[[Record], list[bytes]]) -> bytes:
    parts = []
    for database, group in itertools.groupby(records, itemgetter(0)):
        parts.append(encode_command([b"SELECT", b"%d" % database]))
        parts.extend(map(encode_command, map(request, group)))
    return b"".join(parts)


async def _replies(connection: Connection, records: list[Record]) -> list[Reply]:
    """Return the reply to _requests() for each key. Raises ErrorReply if the server refuses a database."""
    replies = []
    for _, group in itertools.groupby(records, itemgetter(0)):
        checked(await connection.receive())
        replies += [await connection.receive() for _ in group]
    return replies


def _read(record: Record) -> list[bytes]:
    return [b"GET" if isinstance(record[2], bytes | int) else b"DUMP", record[1]]


def _differs(value: object, reply: Reply) -> bool:
    """A key also differs if it is gone by now, or if the user may not read it. Raises a temporary ErrorReply."""
    if not isinstance(reply, bytes):
        if is_temporary(reply):
            raise reply
        return True
    if isinstance(value, int):
        value = b"%d" % value
    return reply != value if isinstance(value, bytes) else not is_same_value(value, reply)
