"""Writes a large key in pieces, because one RESTORE could keep a primary busy until it is taken for failed.

The pieces go into a *draft*, a temporary key in the same slot, which gets the key's name after the last one. So no
client sees half a key. Each piece is a transaction that also sets a *stamp*, a second temporary key, to a new random
text. If the former text is not that of the previous piece, a piece was lost or repeated, as after a failover behind a
proxy. The draft then never gets the name. No piece is sent twice: after any failure, the key begins anew.

Each piece also renews the expiry times of both keys, so they soon disappear if the tool is killed. Their names depend
only on the restore and the key, so a further run deletes them at once.
"""

import contextlib
import functools
import hashlib
import itertools
import secrets
from collections.abc import Callable, Sequence
from typing import Final

import trio

from trivet_client import Options
from trivet_deploy.admin.backup.contents import has_expired
from trivet_deploy.admin.backup.layout import TRANSFER_TIMEOUT_S, open_for_transfer
from trivet_deploy.admin.backup.pieces import Command, example_commands, pieces_of
from trivet_deploy.admin.backup.reporting import BackupError, Reporter, TemporaryError, errors_of, refusal
from trivet_deploy.model.info import unix_ms
from trivet_deploy.tables import quoted_key
from trivet_node.persistence.rdb_reader import Record
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_wire.addresses import Address
from trivet_wire.connection import Connection, ErrorReply, Reply
from trivet_wire.replies import encode_command
from trivet_wire.slots import SLOT_COUNT, key_slot

# Twice the time for which a server may be silent.
_DRAFT_LIFE_MS: Final = b"120000"
_CLEANUP_TIMEOUT_S: Final = 2.0


class NotInPieces(Exception):
    """The server does not let commands build this key, but may accept it whole. The key is unchanged."""


class _DraftChanged(Exception):
    """The draft is gone, or has other pieces than were sent."""


class LargeKeys:
    """Writes the large keys of a restore. `marker` begins the names of the temporary keys."""

    def __init__(self, options: Options, marker: bytes, reporter: Reporter, *, overwrites: bool) -> None:
        self._options = options
        self._marker = marker
        self._reporter = reporter
        self._overwrites = overwrites

    def example_commands(self, key: bytes, value_class: type) -> list[Command]:
        """Return one of each command that write() needs for such a key, except MULTI and EXEC."""
        draft, stamp = self._temporary_keys(key)
        return [
            *example_commands(draft, value_class),
            *_stamped([], draft, stamp, b""),
            [b"WATCH", stamp],
            [b"GET", stamp],
            [b"PERSIST", draft],
            *self._renaming(draft, stamp, key, 1),
        ]

    async def write(self, address: Address, record: Record, before_renaming: Callable[[], None]) -> bool:
        """Return False if the target has the key, and must keep it. Raises BackupError and NotInPieces."""
        database, key, _, _ = record
        start = [[b"SELECT", b"%d" % database], [b"UNLINK", *self._temporary_keys(key)]]
        try:
            with errors_of(address), contextlib.closing(await self._open(address)) as link:
                return await self._write(link, start, record, before_renaming)
        except BaseException as error:
            # The draft may be what has filled the server's memory.
            with (
                trio.move_on_after(_CLEANUP_TIMEOUT_S, shield=True),
                contextlib.suppress(BackupError),
                errors_of(address),
                contextlib.closing(await self._open(address)) as link,
            ):
                await link.call(start)
            if isinstance(error, NotInPieces):
                self._reporter.notify(f"{address} gets the large key {quoted_key(key)} in one request: {error}")
            raise

    async def _open(self, address: Address) -> "_Link":
        return _Link(address, await open_for_transfer(address, self._options))

    async def _write(
        self, link: "_Link", start: list[Command], record: Record, before_renaming: Callable[[], None]
    ) -> bool:
        _, key, value, expires_at_ms = record
        draft, stamp = self._temporary_keys(key)
        try:
            await link.call(start)
            if not self._overwrites and await link.call([[b"EXISTS", key]]) == [1]:
                return False
            text = await self._send_pieces(link, key, value)
            if (await link.call([[b"WATCH", stamp], [b"GET", stamp]]))[1] != text:
                raise _DraftChanged
            before_renaming()
            await link.send(_transaction(self._renaming(draft, stamp, key, expires_at_ms)))
            results = await link.results()
            if results is None or isinstance(results[1], ErrorReply):
                raise _DraftChanged
            if isinstance(results[0], ErrorReply):
                raise BackupError(f"{link.address} has the key {quoted_key(key)} with a wrong TTL: {results[0]}")
            return bool(results[1])
        except _DraftChanged:
            _, now = await link.call([[b"UNLINK", draft, stamp], [b"TIME"]])
            # A server deletes a key in the very millisecond of its expiry time if a command sets that time.
            if has_expired(record, unix_ms(now) + 1):
                return True
            raise TemporaryError(f"{link.address} has lost pieces of the key {quoted_key(key)}") from None
        except ErrorReply as error:
            # The errors of JSON's parser have no code.
            if error.code in ("ERR", "NOPERM") or not error.code.isupper():
                raise NotInPieces(str(error)) from error
            raise refusal(f"{link.address} refused the key {quoted_key(key)}", error) from error

    async def _send_pieces(self, link: "_Link", key: bytes, value: object) -> bytes | None:
        """Return the last text of the stamp. The server works on a piece while the next one is computed."""
        draft, stamp = self._temporary_keys(key)
        pieces = pieces_of(draft, value)
        former, sent_bytes = None, 0
        piece = next(pieces, None)
        while piece:
            text = secrets.token_hex(8).encode()
            sent_bytes += await link.send(_transaction(_stamped(piece, draft, stamp, text)))
            piece = next(pieces, None)
            results = await link.results()
            if results is None or results[:2] != [former, int(former is not None)]:
                raise _DraftChanged
            _raise_first_error(results)
            former = text
            self._reporter.meter.show(f"Restoring the key {quoted_key(key)}", sent_bytes, None)
        return former

    def _renaming(self, draft: bytes, stamp: bytes, key: bytes, expires_at_ms: int) -> list[Command]:
        return [
            [b"PERSIST", draft] if expires_at_ms == NO_EXPIRY else [b"PEXPIREAT", draft, b"%d" % expires_at_ms],
            [b"RENAME" if self._overwrites else b"RENAMENX", draft, key],
            [b"UNLINK", draft, stamp],
        ]

    def _temporary_keys(self, key: bytes) -> tuple[bytes, bytes]:
        """Return the names of the draft and of the stamp."""
        digest = hashlib.sha256(key).hexdigest()[:8].encode()
        draft = b"%b:{%d}%b" % (self._marker, _hash_tags()[key_slot(key)], digest)
        return draft, draft + b":stamp"


class _Link:
    """A connection whose methods raise ErrorReply, and give the server a limited time for each exchange."""

    def __init__(self, address: Address, connection: Connection) -> None:
        self.address = address
        self._connection = connection
        self._unanswered = 0

    def close(self) -> None:
        self._connection.close_now()

    async def send(self, commands: list[Command]) -> int:
        """Return the number of bytes."""
        data = b"".join(map(encode_command, commands))
        self._unanswered = len(commands)
        with trio.fail_after(TRANSFER_TIMEOUT_S):
            await self._connection.send(data)
        return len(data)

    async def call(self, commands: list[Command]) -> list[Reply]:
        await self.send(commands)
        return await self._replies()

    async def results(self) -> Reply:
        """Return the reply to the EXEC that was sent last. It can contain errors."""
        return (await self._replies())[-1]

    async def _replies(self) -> list[Reply]:
        with trio.fail_after(TRANSFER_TIMEOUT_S):
            replies = await self._connection.receive_many(self._unanswered)
        _raise_first_error(replies)
        return replies


def _raise_first_error(replies: Sequence[Reply]) -> None:
    for reply in replies:
        if isinstance(reply, ErrorReply):
            raise reply


def _stamped(piece: list[Command], draft: bytes, stamp: bytes, text: bytes) -> list[Command]:
    stamping = [b"SET", stamp, text, b"PX", _DRAFT_LIFE_MS, b"GET"]
    return [stamping, [b"EXISTS", draft], *piece, [b"PEXPIRE", draft, _DRAFT_LIFE_MS]]


def _transaction(commands: list[Command]) -> list[Command]:
    return [[b"MULTI"], *commands, [b"EXEC"]]


@functools.cache
def _hash_tags() -> dict[int, int]:
    """Return a number for each slot whose digits belong to that slot. A key itself can be unfit for a hash tag."""
    tags: dict[int, int] = {}
    for number in itertools.takewhile(lambda _: len(tags) < SLOT_COUNT, itertools.count()):
        tags.setdefault(key_slot(b"%d" % number), number)
    return tags
