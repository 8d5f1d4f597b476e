"""Sends keys to one primary. The server works on a batch while the caller reads the next one.

A connection can end at any time. For example, a server with a `timeout` closes it while the files of other shards are
read. Each new connection therefore begins with the last batch again. That brings the keys whose replies were lost, and
gives WAIT a write to wait for.

With `outcomes`, the server itself refuses a key that it has, so no write of an application is overwritten. An
answered batch is not sent again then: a queue that a worker has emptied in the meantime would come back. The
refused keys are read, to tell the user which of them differ.
"""

import itertools
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import suppress
from operator import itemgetter
from typing import Final, TypeVar

import trio

from trivet_client import Options
from trivet_deploy.admin.backup.contents import is_same_value
from trivet_deploy.admin.backup.large_keys import LargeKeys, NotInPieces
from trivet_deploy.admin.backup.layout import TRANSFER_TIMEOUT_S, Primary, open_for_transfer
from trivet_deploy.admin.backup.outcomes import ACCEPTED, DIFFERS, REFUSED, REPLY_LOST, Event, Outcomes
from trivet_deploy.admin.backup.pieces import is_large
from trivet_deploy.admin.backup.reporting import BackupError, errors_of, is_temporary, refusal
from trivet_deploy.tables import quoted_key
from trivet_node.persistence.back_lengths import is_short_by_version
from trivet_node.persistence.dump import dump_value
from trivet_node.persistence.rdb_reader import Record
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_wire.connection import Connection, ErrorReply, Reply
from trivet_wire.replies import encode_command
from trivet_wire.reply_reader import checked

_LIMITS: Final = EncodingLimits()
REPLICAS_TIMEOUT_MS: Final = 30_000
# For one batch. More would not help if the server closes the connection because of the batch.
_CONNECTIONS_MAX: Final = 3
_SETTLE_TIMEOUT_S: Final = 2.0

T = TypeVar("T")


class Loader:
    """The keys for one primary, in numbered batches. Its async methods raise BackupError.

    After an error and close(), the caller can continue with the batch `next_batch`. Without `large_keys`, each key is
    one request.
    """

    def __init__(
        self, primary: Primary, options: Options, outcomes: Outcomes | None = None, large_keys: LargeKeys | None = None
    ) -> None:
        self.primary = primary
        self.next_batch = 0
        self._outcomes = outcomes
        self._large_keys = large_keys
        set_options, restore_options = ([b"NX"], []) if outcomes else ([], [b"REPLACE"])
        self._set = _template(b"SET", None, None, *set_options)
        self._set_expiring = _template(b"SET", None, None, *set_options, b"PXAT", None)
        self._restore = _template(b"RESTORE", None, None, None, *restore_options, b"ABSTTL")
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
        if self._outcomes is not None:
            records, kept = self._outcomes.sort_out(self.next_batch, self.primary.slots, records)
            await self._compare(kept)
        if self._large_keys is not None:
            records = [
                each for each in records if not (is_large(each[2]) and await self._send_large(self._large_keys, each))
            ]
        data = _requests(records, self._writes)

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

    async def _send_large(self, large_keys: LargeKeys, record: Record) -> bool:
        """Write a key in pieces. Return False if it needs one request instead."""
        # An earlier file can have the same key. So its batch must have run, and must not be sent again.
        await self._on_connection(self._check_replies)
        self._sent, self._sent_records = b"", []
        is_renaming = trio.Event()
        try:
            is_written = await large_keys.write(self.primary.address, record, is_renaming.set)
        except NotInPieces:
            return False
        except BaseException:
            self._note(REPLY_LOST, self.next_batch, [record] * is_renaming.is_set())
            raise
        self._note(ACCEPTED if is_written else REFUSED, self.next_batch, [record])
        if not is_written:
            await self._compare([record])
        return True

    async def _compare(self, kept: list[Record]) -> None:
        """Note which of these keys of the batch `next_batch` have another value in the target."""
        if kept:
            await self._on_connection(self._check_replies)
            self._sent_batch, self._refused = self.next_batch, kept
            await self._on_connection(self._check_replies)

    async def finish(self, replicas: int) -> bool:
        """Check the replies to the last batch. Return whether so many replicas have acknowledged all keys in time."""

        async def wait(connection: Connection) -> bool:
            await self._check_replies(connection)
            return int(checked(await connection.call("WAIT", replicas, REPLICAS_TIMEOUT_MS))) >= replicas

        return await self._on_connection(wait)

    async def settle(self) -> None:
        """Take the replies that have arrived, before a close() after an error. Their keys then need no repetition."""
        if self._connection is not None and self._outcomes is not None:
            with trio.move_on_after(_SETTLE_TIMEOUT_S), suppress(BackupError), errors_of(self.primary.address):
                await self._check_replies(self._connection)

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
        replies = await _replies(connection, records)
        if self._outcomes is None and replies.count(b"OK") == len(replies):
            self._is_answered = True
            return
        accepted, refused, failed = [], [], []
        for record, reply in zip(records, replies, strict=True):
            if reply == b"OK":
                accepted.append(record)
            elif isinstance(reply, ErrorReply) and reply.code != "BUSYKEY":
                failed.append((record, reply))
            else:
                refused.append(record)
        if self._outcomes and records:
            self._note(ACCEPTED, self._sent_batch, accepted)
            self._note(REFUSED, self._sent_batch, refused)
            self._sent_records = [record for record, _ in failed]
            self._sent = _requests(self._sent_records, self._writes)
            self._refused += refused
        if failed:
            record, reply = failed[0]
            raise refusal(f"{self.primary.address} refused the key {quoted_key(record[1])}", reply)
        self._is_answered = True
        if self._refused:
            await connection.send(_requests(self._refused, _reads))
            pairs = zip(self._refused, await _replies(connection, self._refused), strict=True)
            self._note(DIFFERS, self._sent_batch, [record for record, reply in pairs if _differs(record[2], reply)])
            self._refused = []

    async def _on_connection(self, action: Callable[[Connection], Awaitable[T]]) -> T:
        """Return the result of `action`. If the connection ends, repeat it on a new one."""
        with errors_of(self.primary.address):
            for _ in range(_CONNECTIONS_MAX - 1):
                with suppress(OSError, trio.BrokenResourceError):
                    return await self._try(action)
            return await self._try(action)

    async def _try(self, action: Callable[[Connection], Awaitable[T]]) -> T:
        try:
            with trio.fail_after(TRANSFER_TIMEOUT_S):
                if self._connection is None:
                    self._connection = await open_for_transfer(self.primary.address, self._options)
                    self._is_answered = False
                    await self._connection.send(self._sent)
                return await action(self._connection)
        except BaseException:
            self.close()
            raise

    def _writes(self, records: Iterable[Record]) -> Iterator[bytes]:
        """Yield a request that writes each key. Payloads have the oldest RDB version that can hold their value."""
        for _, key, value, expires_at_ms in records:
            text = b"%d" % value if type(value) is int else value
            expiry = b"0" if expires_at_ms == NO_EXPIRY else b"%d" % expires_at_ms
            if type(text) is not bytes:
                payload = dump_value(value, _LIMITS, False, self._short_back_lengths)
                yield self._restore % (len(key), key, len(expiry), expiry, len(payload), payload)
            elif expires_at_ms == NO_EXPIRY:
                yield self._set % (len(key), key, len(text), text)
            else:
                yield self._set_expiring % (len(key), key, len(text), text, len(expiry), expiry)


def _template(*words: bytes | None) -> bytes:
    """Return a request for the operator %, which needs a length and a text in place of each None."""
    parts = [b"$%d\r\n%b\r\n" if word is None else b"$%d\r\n%b\r\n" % (len(word), word) for word in words]
    return b"*%d\r\n%b" % (len(words), b"".join(parts))


def _requests(records: list[Record], requests: Callable[[Iterable[Record]], Iterator[bytes]]) -> bytes:
    parts = []
    for database, group in itertools.groupby(records, itemgetter(0)):
        parts.append(encode_command([b"SELECT", b"%d" % database]))
        parts.extend(requests(group))
    return b"".join(parts)


async def _replies(connection: Connection, records: list[Record]) -> list[Reply]:
    """Return the reply to _requests() for each key. Raises ErrorReply if the server refuses a database."""
    replies = []
    for _, group in itertools.groupby(records, itemgetter(0)):
        checked(await connection.receive())
        replies += await connection.receive_many(len(list(group)))
    return replies


def _reads(records: Iterable[Record]) -> Iterator[bytes]:
    return (
        encode_command([b"GET" if isinstance(value, bytes | int) else b"DUMP", key]) for _, key, value, _ in records
    )


def _differs(value: object, reply: Reply) -> bool:
    """A key also differs if it is gone by now, or if the user may not read it. Raises a temporary ErrorReply."""
    if not isinstance(reply, bytes):
        if is_temporary(reply):
            raise reply
        return True
    if isinstance(value, int):
        value = b"%d" % value
    return reply != value if isinstance(value, bytes) else not is_same_value(value, reply)
