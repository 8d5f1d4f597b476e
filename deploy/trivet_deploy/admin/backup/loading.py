"""Sends keys to one primary. The server works on a batch while the caller reads the next one.

A connection can end at any time. For example, a server with a `timeout` closes it while the files of other shards are
read. Each new connection therefore begins with the last batch again. That brings the keys whose replies were lost, and
gives WAIT a write to wait for.

With `keeps_existing`, the server itself refuses a key that it has, so no write of an application is overwritten. An
answered batch is not sent again then: a queue that a worker has emptied in the meantime would come back.
"""

from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

import trio

from trivet_client import Connection, Options, open_connection
from trivet_deploy.admin.backup.layout import TRANSFER_TIMEOUT_S, Primary
from trivet_deploy.admin.backup.reporting import errors_of, quoted_key, refusal
from trivet_node.persistence.back_lengths import is_short_by_version
from trivet_node.persistence.dump import dump_value
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_wire.connection import ErrorReply, encode_request
from trivet_wire.reply_reader import checked

_LIMITS: Final = EncodingLimits()
REPLICAS_TIMEOUT_MS: Final = 30_000
_SET: Final = b"*%d\r\n$3\r\nSET\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n%b"
_PXAT: Final = b"$4\r\nPXAT\r\n$%d\r\n%b\r\n"
_NX: Final = b"$2\r\nNX\r\n"
# For one batch. More would not help if the server closes the connection because of the batch.
_CONNECTIONS_MAX: Final = 3

T = TypeVar("T")


class Loader:
    """The keys for one primary, in numbered batches. Its async methods raise BackupError.

    After an error and close(), the caller can continue with the batch `next_batch`.
    """

    def __init__(self, primary: Primary, options: Options, *, keeps_existing: bool = False) -> None:
        self.primary = primary
        self.next_batch = 0
        self.kept_keys = 0
        self._keeps_existing = keeps_existing
        self._options = options
        self._short_back_lengths = is_short_by_version(
            primary.info.get("valkey_version", ""), primary.info.get("redis_version", "")
        )
        self._connection: Connection | None = None
        # The requests that are not sent yet, the key of each, and the database of the last one.
        self._requests: list[bytes] = []
        self._keys: list[bytes] = []
        self._database: int | None = None
        # The last batch that had keys.
        self._sent = b""
        self._sent_keys: list[bytes] = []
        self._is_answered = True

    def add(self, database: int, key: bytes, value: object, expires_at_ms: int) -> None:
        if database != self._database:
            self._database = database
            self._requests.append(encode_request(["SELECT", database]))
            self._keys.append(key)
        self._requests.append(_request(key, value, expires_at_ms, self._keeps_existing, self._short_back_lengths))
        self._keys.append(key)

    async def send(self) -> None:
        """End the batch `next_batch`. If it has keys, check the replies to the previous one, and send it."""
        data = b"".join(self._requests)

        async def exchange(connection: Connection) -> None:
            await self._check_replies(connection)
            await connection.send(data)

        if data:
            await self._on_connection(exchange)
            self._sent, self._sent_keys, self._is_answered = data, self._keys, False
            self._requests, self._keys, self._database = [], [], None
        self.next_batch += 1

    async def finish(self, replicas: int) -> bool:
        """Check the replies to the last batch. Return whether so many replicas have acknowledged all keys in time."""

        async def wait(connection: Connection) -> bool:
            await self._check_replies(connection)
            return int(checked(await connection.call("WAIT", replicas, REPLICAS_TIMEOUT_MS))) >= replicas

        return await self._on_connection(wait)

    def close(self) -> None:
        """Close the connection, and drop the keys that were added since send()."""
        self._disconnect()
        self._requests, self._keys, self._database = [], [], None

    async def _check_replies(self, connection: Connection) -> None:
        kept_keys = 0
        for key in [] if self._is_answered else self._sent_keys:
            reply = await connection.receive()
            if reply is None or (isinstance(reply, ErrorReply) and reply.code == "BUSYKEY"):
                kept_keys += 1
            elif isinstance(reply, ErrorReply):
                raise refusal(f"{connection.address} refused the key {quoted_key(key)}", reply)
        self._is_answered = True
        if self._keeps_existing:
            self.kept_keys += kept_keys
            self._sent, self._sent_keys = b"", []

    async def _on_connection(self, action: Callable[[Connection], Awaitable[T]]) -> T:
        """Return the result of `action`. If the connection ends, repeat it on a new one."""
        with errors_of(self.primary.address):
            for _ in range(_CONNECTIONS_MAX - 1):
                try:
                    return await self._try(action)
                except (OSError, trio.BrokenResourceError):
                    self._disconnect()
            return await self._try(action)

    async def _try(self, action: Callable[[Connection], Awaitable[T]]) -> T:
        with trio.fail_after(TRANSFER_TIMEOUT_S):
            if self._connection is None:
                self._connection = await open_connection(self.primary.address, self._options)
                self._is_answered = False
                await self._connection.send(self._sent)
            return await action(self._connection)

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close_now()
            self._connection = None


def _request(key: bytes, value: object, expires_at_ms: int, keeps_existing: bool, short_back_lengths: bool) -> bytes:
    """Return a request that writes the key. Payloads have the oldest RDB version that can hold their value."""
    if isinstance(value, int):
        value = b"%d" % value
    if not isinstance(value, bytes):
        payload = dump_value(value, _LIMITS, False, short_back_lengths)
        expiry = 0 if expires_at_ms == NO_EXPIRY else expires_at_ms
        replace = () if keeps_existing else (b"REPLACE",)
        return encode_request([b"RESTORE", key, expiry, payload, *replace, b"ABSTTL"])
    words, options = (4, _NX) if keeps_existing else (3, b"")
    if expires_at_ms != NO_EXPIRY:
        digits = b"%d" % expires_at_ms
        words, options = words + 2, options + _PXAT % (len(digits), digits)
    return _SET % (words, len(key), key, len(value), value, options)
