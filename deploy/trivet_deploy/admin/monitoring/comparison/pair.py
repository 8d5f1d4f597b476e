"""Decides whether pieces of data are equal on a primary and its replica, while clients write.

Two readings can differ merely because a write came between them. So a round reads the primary, waits until the replica
has reached that position of the replication stream, reads the replica, and then reads the primary again.

- A piece is equal if all three readings are. Two would not do: a counter that is too low by one on the replica looks
  right after the next INCR.
- A piece differs only with proof that no write came between: both nodes were at one position, or WATCH has noticed no
  change. Equal readings of the primary are no proof, since a lock can be taken and released between them.
- Other pieces go into the next round. For those that change all the time, the last rounds hold the primary's writes
  back for a moment, so that the replica comes to rest at the same position.
- A long list takes many steps. If its length or its first element changes between two of them, the reading is torn, and
  ends there. Otherwise each round would read a busy list to its end three times, in vain.

Digests of whole keys are read in the same three steps. They can only show that a key is equal.

Expiry is the one change that is not in the stream at once: each node hides a key or field by its own clock.
"""

import hashlib
from collections.abc import Iterator, Sequence
from typing import Final

import attrs
import trio

from trivet_deploy.admin.monitoring.comparison.pieces import STEP_BYTES, Piece, Unreadable, in_steps, is_refusal
from trivet_deploy.admin.queries.connection import UNREACHABLE, ServerConnection, describe
from trivet_deploy.admin.queries.runtime import Request
from trivet_deploy.model.info import unix_ms
from trivet_deploy.model.sample import CLOCK_TOLERANCE_S
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.reply_parsing import info_fields
from trivet_wire.reply_reader import checked
from trivet_wire.units import MS_PER_S

# How long a node may take for a reply, and a replica to reach a position.
PATIENCE_S: Final = 10.0
# For each round, the share of the longest permitted pause that it takes.
_PAUSE_SHARES: Final = (0, 0, 0, 0, 0, 0.1, 0.3, 1, 1, 1, 1)
# After a pause, writes run freely for this many times its length.
_REST_FACTOR: Final = 9
# A server may notice the end of a pause only at its next tick.
_TICK_S: Final = 0.1
# While writers wait anyway, a long list must be read before the pause ends.
_PAUSED_STEP_BYTES: Final = 64 * STEP_BYTES
# A node needs about a millisecond for the digests of this much memory.
_DIGESTED_BYTES: Final = 1024 * 1024
_POLL_S: Final = 0.002
_POSITION: Final = ("INFO", "replication")
# The replies of PEXPIRETIME and HPEXPIRETIME that are no times.
_PERSISTENT: Final = -1
_MISSING: Final = -2
# A server that does not know such a command has no such data.
_OPTIONAL_COMMANDS: Final = ("HPEXPIRETIME", "FT._LIST")


class Interrupted(Exception):
    """The comparison of a replica cannot continue."""


@attrs.frozen
class Mismatch:
    key: bytes | None
    how: str
    members: Sequence[bytes] = ()


@attrs.define
class _Content:
    """A piece on one node. `members` has the expiry time and the value of each member that the node has."""

    expires_at_ms: int = _PERSISTENT
    digest: bytes = b""
    members: dict[bytes, tuple[int, object]] = attrs.Factory(dict)
    member_expiries: Sequence[int] = ()
    refusal: str | None = None
    # What the steps have seen of a list.
    lengths: set[int] = attrs.Factory(set)
    heads: set[bytes | None] = attrs.Factory(set)

    @property
    def is_torn(self) -> bool:
        return len(self.lengths) > 1 or len(self.heads) > 1

    def add(self, piece: Piece, request: Request, reply: Reply) -> None:
        if isinstance(reply, ErrorReply):
            if request[0] in _OPTIONAL_COMMANDS and str(reply).startswith("ERR unknown command"):
                return
            if is_refusal(reply):
                self.refusal = str(reply)
            elif request[0] == "PEXPIRETIME":
                self.expires_at_ms = _MISSING
            elif str(reply).startswith("WRONGTYPE"):
                self.digest = b"another type"
        elif request[0] == "PEXPIRETIME":
            self.expires_at_ms = reply
        elif request[0] == "HPEXPIRETIME":
            self.member_expiries = reply
        elif request[0] == "LLEN":
            self.lengths.add(reply)
        elif request[0] == "LINDEX":
            self.heads.add(reply)
        elif piece.members:
            values = piece.essence(reply)
            expiries = self.member_expiries or [_MISSING if value is None else _PERSISTENT for value in values]
            self.members = dict(zip(piece.members, zip(expiries, values, strict=True), strict=True))
        elif essence := piece.essence(reply):
            data = essence if isinstance(essence, bytes) else repr(essence).encode()
            self.digest = hashlib.sha256(self.digest + data).digest()

    def member(self, name: bytes) -> tuple[int, object]:
        return self.members.get(name, (_MISSING, None))


@attrs.define
class _Reading:
    """Pieces on one node, the positions at which it was meanwhile, and its clock at the end."""

    contents: dict[Piece, _Content]
    offsets: set[int] = attrs.Factory(set)
    time_ms: int = 0


@attrs.frozen
class Sifted:
    """A range of keys up to `cursor`. The primary has `keys` of them, and the digests leave `unsettled` open."""

    cursor: bytes
    keys: int
    unsettled: list[bytes]


class Copy:
    """One node of a pair. Its methods raise Interrupted if it fails, or leaves its role or its replication stream."""

    def __init__(self, server: ServerConnection, role: str, stream: str, is_cluster: bool) -> None:
        self.address = server.address
        self.database = 0
        self._server = server
        self._identity = (role, stream)
        self._is_cluster = is_cluster

    async def ask(self, requests: Sequence[Request]) -> list[Reply]:
        """Return the replies, errors included."""
        if not requests:
            return []
        # The connection may be a new one. Redis 7.0 lacks NO-TOUCH, which keeps the order of evictions as it is.
        setup: list[Request] = [("CLIENT", "NO-TOUCH", "ON"), ("SELECT", self.database)]
        setup += [("READONLY",)] if self._is_cluster else []
        try:
            replies = await self._server.call_all([*setup, *requests])
        except UNREACHABLE as error:
            raise Interrupted(f"{self.address} does not answer ({describe(error)})") from error
        for reply in replies[1 : len(setup)]:
            self._accepted(reply)
        return replies[len(setup) :]

    async def call(self, *request: bytes | str | int) -> Reply:
        return self._accepted((await self.ask([request]))[0])

    async def offset(self) -> int:
        return self._offset_in(await self.call(*_POSITION))

    async def reach(self, offset: int) -> None:
        started_s = trio.current_time()
        while await self.offset() < offset:
            if trio.current_time() > started_s + PATIENCE_S:
                raise Interrupted(f"{self.address} has not caught up with its primary within {PATIENCE_S:g} s")
            await trio.sleep(_POLL_S * (1 + 10 * (trio.current_time() - started_s)))

    async def has_digests(self) -> bool:
        """Return whether the node knows SCANDIGESTS, and allows it."""
        (reply,) = await self.ask([("SCANDIGESTS", 0, 0, 1)])
        return not isinstance(reply, ErrorReply)

    async def digests(self, start: bytes, end: bytes, limit_bytes: int) -> tuple[bytes, dict[bytes, int | None], int]:
        """Return the cursor at which the node has stopped, the digests up to there, and the position in the stream."""
        reply, position = await self.ask([("SCANDIGESTS", start, end, limit_bytes), _POSITION])
        cursor, keys, digests = self._accepted(reply)
        return cursor, dict(zip(keys, digests, strict=True)), self._offset_in(position)

    async def read(self, pieces: Sequence[Piece], step_bytes: int = STEP_BYTES) -> _Reading:
        reading = _Reading({piece: _Content() for piece in pieces})
        questions = [(piece, request, cost) for piece in pieces for request, cost in _requests_of(piece)]
        for planned in in_steps(questions, lambda question: question[2], step_bytes):
            step = [(piece, request) for piece, request, _ in planned if not reading.contents[piece].is_torn]
            if not step:
                continue
            step += [(piece, request) for piece in dict(step) for request in _list_probes(piece)]
            requests = [request for _, request in step]
            before, *replies, after, time = await self.ask([_POSITION, *requests, _POSITION, ("TIME",)])
            reading.offsets |= {self._offset_in(before), self._offset_in(after)}
            reading.time_ms = unix_ms(self._accepted(time))
            for (piece, request), reply in zip(step, replies, strict=True):
                reading.contents[piece].add(piece, request, reply)
        return reading

    def _offset_in(self, reply: Reply) -> int:
        info = info_fields(self._accepted(reply))
        if (info["role"], info["master_replid"]) != self._identity:
            raise Interrupted(f"a failover or a restart has changed {self.address}")
        return int(info.get("slave_repl_offset", info["master_repl_offset"]))

    def _accepted(self, reply: Reply) -> Reply:
        try:
            return checked(reply)
        except ErrorReply as error:
            raise Interrupted(f"{self.address} answers {error}") from error


def _requests_of(piece: Piece) -> Iterator[tuple[Request, int]]:
    """Yield each request with its cost. Expiry times come first, so that they explain a value that is gone."""
    if piece.key is not None:
        yield ("PEXPIRETIME", piece.key), 0
        if piece.uses("HMGET"):
            yield ("HPEXPIRETIME", piece.key, "FIELDS", len(piece.members), *piece.members), 0
    for request in piece.requests:
        yield (*request, *piece.members), piece.cost_bytes


def _list_probes(piece: Piece) -> Iterator[Request]:
    """Yield the requests with which each step notices that a list has changed."""
    if (value := piece.measured_list) is not None:
        yield "LLEN", value.key
        if len(piece.requests) > 1:
            yield "LINDEX", value.key, 0


@attrs.frozen
class _Round:
    """Readings of the primary, the replica, and the primary again. `untouched` pieces had no write meanwhile."""

    first: _Reading
    copy: _Reading
    second: _Reading
    untouched: frozenset[Piece]

    def judge(self, piece: Piece) -> Piece | Mismatch | Unreadable | None:
        """Return None if the piece is equal, or else a verdict, or the part of it that needs another round."""
        first, copy, second = (reading.contents[piece] for reading in (self.first, self.copy, self.second))
        if refusal := first.refusal or copy.refusal or second.refusal:
            return Unreadable(piece.key, refusal)
        # After LPUSH, the elements beyond the ranges are the oldest ones.
        if extended := piece.extended(max(first.lengths, default=0)):
            return extended
        if first.is_torn or copy.is_torn or second.is_torn:
            return piece
        return self._judge_whole(piece, first, copy, second)

    def _judge_whole(
        self, piece: Piece, first: _Content, copy: _Content, second: _Content
    ) -> Piece | Mismatch | Unreadable | None:
        latest_ms = max(self.second.time_ms, self.copy.time_ms)
        # A replica whose clock is far ahead hides keys that clients can still read on the primary.
        trusted_ms = min(latest_ms, self.second.time_ms + CLOCK_TOLERANCE_S * MS_PER_S)
        difference, change = (_difference(piece, first, other, trusted_ms) for other in (copy, second))
        if difference is None and change is None:
            return None
        if difference is None or change is not None or piece not in self.untouched:
            unsettled = dict.fromkeys(name for each in (difference, change) if each for name in each.members)
            return attrs.evolve(piece, members=list(unsettled)) if unsettled else piece
        if _difference(piece, first, copy, latest_ms) is None:
            return Unreadable(piece.key, "the replica's clock is ahead, so it hides data as expired")
        if piece.uses("DUMP") and first.expires_at_ms == copy.expires_at_ms:
            return Unreadable(piece.key, "the type is unknown, and its serialized forms differ")
        return difference

    def suspects(self) -> set[bytes | None]:
        """Return the keys of which the primary's readings agree, so that WATCH has a chance."""
        changed = {
            piece.key for piece, content in self.first.contents.items() if content != self.second.contents[piece]
        }
        return {piece.key for piece in self.first.contents} - changed


def _difference(piece: Piece, first: _Content, copy: _Content, now_ms: int) -> Mismatch | None:
    """Return how `copy` differs, or None if it does not. What has expired does not count."""

    def are_gone(*expiries_ms: int) -> bool:
        return all(each != _PERSISTENT and each <= now_ms for each in expiries_ms)

    if first == copy or are_gone(first.expires_at_ms, copy.expires_at_ms):
        return None
    pairs = ((name, first.member(name), copy.member(name)) for name in piece.members)
    members = [name for name, one, other in pairs if one != other and not are_gone(one[0], other[0])]
    if _MISSING in (first.expires_at_ms, copy.expires_at_ms):
        how = "missing on the replica" if copy.expires_at_ms == _MISSING else "only on the replica"
        # A hash ends when its last field expires.
        return Mismatch(piece.key, how, members) if members or not piece.members else None
    if members or first.digest != copy.digest:
        return Mismatch(piece.key, f"different {piece.subject}", members)
    if first.expires_at_ms != copy.expires_at_ms:
        return Mismatch(piece.key, "different expiry time", piece.members[:1])
    return None


class Pair:
    """A primary and one of its replicas. `pauses` counts how often the primary's writes were held back."""

    def __init__(self, primary: Copy, replica: Copy, pause_max_ms: int) -> None:
        self.primary = primary
        self.replica = replica
        self.pauses = 0
        self._pause_max_ms = pause_max_ms
        self._next_pause_s = trio.current_time()
        self._reason_of_unsettled = "the data changed during each attempt"

    async def sift(self, start: bytes) -> Sifted:
        """Compare the digests of the keys from a cursor on. Raises Interrupted."""
        end, first, offset = await self.primary.digests(start, b"0", _DIGESTED_BYTES)
        await self.replica.reach(offset)
        # The same keys can need more memory on the replica. If it has far more keys, the range ends where it stops.
        cursor, copy, _ = await self.replica.digests(start, end, 2 * _DIGESTED_BYTES)
        _, second, _ = await self.primary.digests(start, cursor, 2 * _DIGESTED_BYTES)
        unsettled = [key for key, one in first.items() if one is None or not one == copy.get(key) == second.get(key)]
        keys = len(first if cursor == end else second)
        return Sifted(cursor, keys, [*unsettled, *sorted(copy.keys() - first.keys())])

    async def compare(self, pieces: Sequence[Piece]) -> list[Mismatch | Unreadable]:
        """Return a verdict for each piece that is not known to be equal. Raises Interrupted."""
        verdicts: list[Mismatch | Unreadable] = []
        suspects: set[bytes | None] = set()
        for share in _PAUSE_SHARES:
            if not pieces:
                break
            if await self._pause(round(share * self._pause_max_ms)):
                result = await self._paused_round(pieces)
            else:
                result = await self._round(
                    pieces, [each for each in pieces if each.is_watchable and each.key in suspects]
                )
            outcomes = [result.judge(piece) for piece in pieces]
            verdicts += [each for each in outcomes if isinstance(each, Mismatch | Unreadable)]
            pieces = [each for each in outcomes if isinstance(each, Piece)]
            suspects = result.suspects()
        return [*verdicts, *(Unreadable(piece.key, self._reason_of_unsettled) for piece in pieces)]

    async def _round(self, pieces: Sequence[Piece], watched: Sequence[Piece]) -> _Round:
        watches: list[Request] = [("WATCH", piece.key) for piece in watched if piece.key is not None]
        begun = await self.primary.ask([("CLIENT", "ID"), ("UNWATCH",), *watches] if watches else [])
        first = await self.primary.read(pieces)
        await self.replica.reach(max(first.offsets))
        copy = await self.replica.read(pieces)
        is_untouched = False
        if watches:
            # A new connection would have no watches, and its EXEC would always succeed.
            client, _, result = await self.primary.ask([("CLIENT", "ID"), ("MULTI",), ("EXEC",)])
            is_untouched = result == [] and begun == [client, *[b"OK"] * (1 + len(watches))]
        if len(first.offsets | copy.offsets) == 1:
            return _Round(first, copy, first, frozenset(pieces))
        return _Round(first, copy, await self.primary.read(pieces), frozenset(watched if is_untouched else ()))

    async def _paused_round(self, pieces: Sequence[Piece]) -> _Round:
        """Read both nodes at the same time, so that neither reading uses up the pause of the other."""
        offset = await self.primary.offset()
        readings: dict[Copy, _Reading] = {}

        async def read(copy: Copy) -> None:
            if copy is self.replica:
                await copy.reach(offset)
            readings[copy] = await copy.read(pieces, _PAUSED_STEP_BYTES)

        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(read, self.primary)
                nursery.start_soon(read, self.replica)
        except ExceptionGroup as group:
            raise group.exceptions[0] from None
        first, copy = readings[self.primary], readings[self.replica]
        if len(first.offsets | copy.offsets) == 1:
            return _Round(first, copy, first, frozenset(pieces))
        return await self._round(pieces, ())

    async def _pause(self, duration_ms: int) -> bool:
        """Hold the primary's writes back, and return whether that has happened.

        The pause ends by itself, even if this program dies. CLIENT UNPAUSE could also end the pause of an operator.
        """
        if not duration_ms:
            return False
        await trio.sleep_until(self._next_pause_s)
        (reply,) = await self.primary.ask([("CLIENT", "PAUSE", duration_ms, "WRITE")])
        if isinstance(reply, ErrorReply):
            self._pause_max_ms = 0
            self._reason_of_unsettled += ", and the primary refuses CLIENT PAUSE"
            return False
        self.pauses += 1
        self._next_pause_s = trio.current_time() + _TICK_S + (1 + _REST_FACTOR) * duration_ms / MS_PER_S
        return True
