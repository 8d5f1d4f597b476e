"""What the files of one node tell: its states, its commands, and the times that they lack.

One pass over the files divides them into spans, in each of which the node has one role and one set of slots. It keeps
no commands, only a few offsets from which later passes can begin. The node's persistence/aof_marks.py has the format.

Times are Unix milliseconds, and ranges include both ends. In a journal they never fall: after the clock was set back,
commands keep the greatest time so far.
"""

import functools
import re
import zlib
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator
from itertools import pairwise
from operator import attrgetter, itemgetter
from pathlib import Path
from typing import Final, NamedTuple

import attrs

from trivet_deploy.admin.undo.files import NodeFiles, OpenFile, Progress
from trivet_node.cluster.slots import ALL_SLOTS, slots_of_ranges
from trivet_node.command import keys_with_flags, look_up
from trivet_node.commands.table import COMMANDS
from trivet_node.persistence import aof_marks
from trivet_node.persistence.aof_marks import MARK_PREFIXES, Begin, End, Flush, Gap, MarkDecoder, NodeState, Time
from trivet_node.persistence.aof_reader import CHECKSUM_MARK
from trivet_node.persistence.aux_fields import annotated_point, is_history_annotation, is_offset_annotation
from trivet_node.values.strings import parse_integer
from trivet_wire.requests import ANY_BULK_LEN, ProtocolError, RequestParser
from trivet_wire.slots import key_slot

FOREVER_MS: Final = 2**62
CLOCK_ERROR_MS: Final = aof_marks.CLOCK_ERROR_MS
_PIECE_BYTES: Final = 256 * 1024
_SEARCHED_MAX_BYTES: Final = 64 * _PIECE_BYTES
_SAMPLE_EVERY_MS: Final = 100
# The default of repl-timeout: a replica can take a dead link for a quiet one for this long.
_SILENCE_MAX_MS: Final = 60_000
_FIRST_BYTES: Final = (-1, ord("*"), ord("#"))
_PARSED_BYTES: Final = 8192
_COUNT_LINE_MAX_BYTES: Final = 16
_POSSIBLE_END: Final = re.compile(rb"\n(?=[*#])")
_SKIPPED: Final = b"*"
_ABSENT: Final = re.compile(aof_marks.ABSENT_MARK + rb"(\d+),(\d+),((?:[0-9a-f]{2})*)")
_DELETING: Final = frozenset((b"del", b"unlink", b"flushall", b"flushdb", b"swapdb", b"function"))
_NOTABLE: Final = _DELETING | {b"select", b"multi", b"exec", b"cluster"}
_NO_CHANGES: Final = frozenset((_SKIPPED, b"ping", b"cluster", b"publish", b"spublish"))
_COMMANDS: Final = {command.name.encode(): command for command in COMMANDS}
_WAS_OFF: Final = "the history was off"


class Position(NamedTuple):
    """The first byte of a command, or of its transaction."""

    path: Path
    offset: int


class Change(NamedTuple):
    """A command that has changed data. `flush` tells who has sent a flush, and `state` is that of the node."""

    at_ms: int
    database: int
    arguments: list[bytes]
    position: Position
    flush: Flush | None
    state: NodeState
    # Whether it is a DEL that only makes room for a sorted set, such as the result of GEOSEARCHSTORE.
    is_replacing: bool = False
    # The ID of the client that has sent a DEL or UNLINK. 0 for an expiry, an eviction, or files that do not tell.
    sender: int = 0
    # Whether it is a DEL or UNLINK of a key that did not exist. See Wanted.absent_keys.
    found_nothing: bool = False

    @property
    def shard(self) -> str:
        """The ID of the shard; empty outside a cluster."""
        return self.state.shard_id

    @property
    def is_delete(self) -> bool:
        """Whether the command deletes the keys that are its arguments. Such commands make up a burst."""
        return self.arguments[0].upper() in (b"DEL", b"UNLINK") and not self.is_replacing

    def deleted_keys(self) -> list[bytes]:
        """Return the keys of a delete, without those that a node deletes because they have moved to another shard."""
        if not self.shard:
            return self.arguments[1:]
        own_slots = self.state.slots & ~self.state.migrating
        return [key for key in self.arguments[1:] if own_slots >> int(key_slot(key)) & 1]

    def keys(self) -> list[bytes]:
        """Return the keys that the command writes."""
        command = look_up(_COMMANDS, self.arguments)
        if command is None or not command.accepts(self.arguments):
            return []
        return [key for key, flags in keys_with_flags(command, self.arguments) if "RO" not in flags]


class Wanted(NamedTuple):
    """The commands that a reader needs: all deletes, flushes and swaps, and those with this key or at this time."""

    key: bytes | None = None
    at_ms: int = -1
    # Whether to add a DEL for each key that a client has tried to delete, but that did not exist.
    absent_keys: bool = False


class Hole(NamedTuple):
    """Times whose data a node's files do not tell. `is_damage`: the commands that they have may be wrong, too."""

    from_ms: int
    until_ms: int
    reason: str
    is_damage: bool = False


@attrs.define
class Interruption:
    """A primary has stopped, or a replica has lost its link, at this offset of the replication stream.

    The times are a hole if other files show that the stream went further.
    """

    replication_id: str
    offset: int
    from_ms: int
    until_ms: int = FOREVER_MS


class ClockStep(NamedTuple):
    """The clock was set from one time to another, when the journal had `span_count` spans. Either may be right."""

    old_ms: int
    new_ms: int
    span_count: int


class Checkpoint(NamedTuple):
    """An offset between two commands, with the time and the selected database there."""

    at_ms: int
    offset: int
    database: int


@attrs.define(eq=False)
class Span:
    """A part of a file in which the node has one state. It lasts from its first checkpoint to the offset `end`."""

    file: OpenFile
    state: NodeState
    checkpoints: list[Checkpoint]
    end: int
    # Whether it begins with the promotion of a running replica.
    is_promotion: bool
    # What the clock showed at its beginning. That is less than `from_ms` after the clock was set back.
    clock_ms: int
    has_commands: bool = False
    # The checkpoints after which a command of _DELETING comes before the next one.
    deleting: set[Checkpoint] = attrs.Factory(set)

    @property
    def from_ms(self) -> int:
        return self.checkpoints[0].at_ms

    @property
    def slots(self) -> int:
        return self.state.slots if self.state.node_id else ALL_SLOTS

    def offset_after(self, at_ms: int) -> int:
        """Return where the commands after a time begin. No time is inside a transaction."""
        marks = MarkDecoder()
        for begin, _, words in _requests(self.file, self._checkpoint_before(at_ms + 1).offset, self.end, skims=True):
            mark = marks.decode(words[0]) if words[0].startswith(MARK_PREFIXES) else None
            if isinstance(mark, Time) and mark.at_ms > at_ms:
                return begin
        return self.end

    def offset_beyond(self, stream_offset: int, from_ms: int) -> int:
        """Return where a replica's commands since a time go beyond an offset of the replication stream.

        The replica notes its offset after each burst, so this counts back from there. The file lacks the stream's
        messages, which can make the result too early, but not too late.
        """
        burst: list[tuple[int, int]] = []
        for begin, end, words in _requests(self.file, self._checkpoint_before(from_ms).offset, self.end):
            if not words[0].startswith(b"#"):
                # The file selects its databases by itself.
                burst.append((begin, 0 if words[0].lower() == b"select" else end - begin))
            elif is_offset_annotation(words[0]):
                new_bytes, first = _annotated_offset(words[0]) - stream_offset, begin
                if new_bytes > 0:
                    while burst and burst[-1][1] <= new_bytes:
                        first, size_bytes = burst.pop()
                        new_bytes -= size_bytes
                    return first
                burst.clear()
        return burst[0][0] if burst else self.end

    def changes(
        self, from_ms: int, until_ms: int, progress: Progress | None = None, wanted: Wanted | None = None
    ) -> Iterator[Change]:
        """Yield the commands between two times, under their original names. Unwanted ones may be missing."""
        first = self._checkpoint_before(from_ms)
        at_ms, _, database = first
        marks = MarkDecoder()
        flushes: list[Flush] = []
        transaction: int | None = None
        sender = 0
        originals = aof_marks.decode_aliases(self.state.aliases)
        for begin, end, words in self._wanted_requests(first, progress, wanted):
            name = words[0].lower()
            if name in originals:
                name = originals[name]
                words[0] = name.upper()
            if name.startswith(MARK_PREFIXES):
                mark = marks.decode(words[0])
                if isinstance(mark, Flush):
                    flushes.append(mark)
                if (at_ms := max(at_ms, marks.last_ms)) > until_ms:
                    return
            elif name.startswith(aof_marks.DELETE_MARK):
                sender = parse_integer(name.removeprefix(aof_marks.DELETE_MARK)) or 0
            elif wanted and wanted.absent_keys and at_ms >= from_ms and (found := _ABSENT.fullmatch(name)):
                delete, position = [b"DEL", bytes.fromhex(found[3].decode())], Position(self.file.path, begin)
                client, index = int(found[1]), int(found[2])
                yield Change(at_ms, index, delete, position, None, self.state, sender=client, found_nothing=True)
            elif name == b"select":
                database = int(words[1])
            elif name in (b"multi", b"exec"):
                transaction, sender = (begin, sender) if name == b"multi" else (None, 0)
            elif name not in _NO_CHANGES and not name.startswith(b"#"):
                flush = _take_flush(flushes, words) if flushes else None
                if at_ms >= from_ms:
                    position = Position(self.file.path, begin if transaction is None else transaction)
                    may_replace = transaction is not None and name == b"del" and len(words) == 2
                    is_replacing = may_replace and self._has_zadd_at(end, words[1])
                    yield Change(at_ms, database, words, position, flush, self.state, is_replacing, sender)
                if transaction is None:
                    sender = 0

    def _has_zadd_at(self, offset: int, key: bytes) -> bool:
        """This looks into the file, because a listing skips such commands."""
        words = b"$4\r\nZADD\r\n$%d\r\n%b" % (len(key), key)
        command = self.file.reader(offset, self.end)(_COUNT_LINE_MAX_BYTES + len(words))
        return command.partition(b"\n")[2].startswith(words)

    def _wanted_requests(
        self, first: Checkpoint, progress: Progress | None, wanted: Wanted | None
    ) -> Iterator[tuple[int, int, list[bytes]]]:
        for one, after in pairwise(
            [*self.checkpoints[self.checkpoints.index(first) :], Checkpoint(FOREVER_MS, self.end, 0)]
        ):
            size_bytes = after.offset - one.offset
            needs_all = wanted is None or bool(self.state.aliases) or one.at_ms <= wanted.at_ms <= after.at_ms
            if not needs_all and wanted is not None and wanted.key is not None:
                read = self.file.reader(one.offset, after.offset)
                needs_all = size_bytes > _SEARCHED_MAX_BYTES or b"\n%s\r" % wanted.key in read(size_bytes)
            if needs_all or one in self.deleting:
                # The part before may have been left out.
                yield one.offset, one.offset, [(aof_marks.TIME_LINE % one.at_ms).rstrip()]
                yield one.offset, one.offset, [b"select", b"%d" % one.database]
                for request in _requests(self.file, one.offset, after.offset, progress, skims=not needs_all):
                    if needs_all or (name := request[2][0].lower()) in _NOTABLE or name.startswith(b"#"):
                        yield request
            elif progress is not None:
                progress.advance(size_bytes)

    def _checkpoint_before(self, at_ms: int) -> Checkpoint:
        return self.checkpoints[max(0, bisect_left(self.checkpoints, at_ms, key=itemgetter(0)) - 1)]


def _annotated_offset(word: bytes) -> int:
    return int(word.partition(b"=")[2])


def _take_flush(flushes: list[Flush], words: list[bytes]) -> Flush | None:
    """The marks of all flushes in a transaction stand before it, in their order."""
    name = flushes[0].command.encode().split()
    return flushes.pop(0) if [word.upper() for word in words[: len(name)]] == name else None


def span_at(spans: list[Span], at_ms: int) -> Span | None:
    """Return the last span that has begun by a time."""
    count = bisect_right(spans, at_ms, key=attrgetter("from_ms"))
    return spans[count - 1] if count else None


@attrs.define(eq=False)
class Journal:
    directory: Path
    spans: list[Span] = attrs.Factory(list)
    # The last time at which the node is known to have run.
    until_ms: int = 0
    holes: list[Hole] = attrs.Factory(list)
    clock_steps: list[ClockStep] = attrs.Factory(list)
    interruptions: list[Interruption] = attrs.Factory(list)
    # For each replication ID: some times with the offset that the node had reached then, always including the last.
    offsets: defaultdict[str, list[tuple[int, int]]] = attrs.Factory(lambda: defaultdict(list))
    # For each replication ID: the IDs that it continues, each up to an offset.
    ancestors: defaultdict[str, dict[str, int]] = attrs.Factory(lambda: defaultdict(dict))
    # When each atomic move to this node has begun, and its slots.
    imports: list[tuple[int, int]] = attrs.Factory(list)

    def offset_at(self, replication_id: str, at_ms: int) -> int:
        """Return an offset that the node had reached by a time, or 0."""
        samples = self.offsets.get(replication_id, [])
        count = bisect_right(samples, at_ms, key=itemgetter(0))
        return samples[count - 1][1] if count else 0

    def spans_between(self, from_ms: int, until_ms: int) -> list[Span]:
        begin = attrgetter("from_ms")
        first = max(0, bisect_left(self.spans, from_ms, key=begin) - 1)
        return self.spans[first : bisect_right(self.spans, until_ms, key=begin)]


def read_journal(files: NodeFiles, progress: Progress) -> Journal:
    """Raises HistoryError and OSError. Damage is no error, but a hole."""
    scan = _Scan(Journal(files.directory))
    for file in files.increments:
        scan.read(file, progress)
        alive = files.alive
        if alive is not None and alive.increment == file.increment and alive.size_bytes <= file.size_bytes:
            scan.note_alive(alive.at_ms)
            if alive.size_bytes == file.size_bytes:
                scan.note_clock(alive.at_ms)
    return scan.finish()


def _bulk_pattern(digits: str) -> str:
    """Match the rest of a length that begins with these digits, and that many bytes."""
    longer = [f"{digit}{_bulk_pattern(f'{digits}{digit}')}" for digit in range(10) if digits != "0" and len(digits) < 3]
    branches = [f"\r\n.{{{digits}}}"] * bool(digits) + longer
    return f"(?:{'|'.join(branches)})" if longer else branches[0]


@functools.cache
def _plain_commands() -> re.Pattern[bytes]:
    """Match an annotation, or a run of commands whose names do not matter and whose words are below 1000 bytes.

    That is many times faster than a loop in Python. It follows the lengths, so no value can pass for a command.
    """
    names = b"|".join(sorted(_NOTABLE)).decode()
    command = rf"\*\d+\r\n(?!\$\d\r\n(?i:{names})\r)(?:\${_bulk_pattern('')}\r\n)+(?=[*#])"
    return re.compile(f"(#[!-~]*)\r\n|(?:{command}){{1,256}}".encode(), re.DOTALL)


def _requests(
    file: OpenFile, start: int, end: int, progress: Progress | None = None, *, skims: bool = False
) -> Iterator[tuple[int, int, list[bytes]]]:
    """Yield the complete commands and annotations, each after its two offsets. Raises ProtocolError.

    With `skims`, a run of _plain_commands() can come as the one word _SKIPPED.
    """
    parser = RequestParser(bulk_max=ANY_BULK_LEN)
    skip = _plain_commands().match if skims else None
    # `start` is the offset of the piece, and `begin` that of the request.
    begin = start
    for piece in iter(functools.partial(file.reader(start, end, progress), _PIECE_BYTES), b""):
        at, size = 0, len(piece)
        while at < size:
            found = skip(piece, at) if skip and begin == start + at else None
            if found:
                at = found.end()
                yield begin, start + at, [found[1] or _SKIPPED]
                begin = start + at
                continue
            # Where one command needs the parser, the next ones often do, and each switch takes time.
            found = _POSSIBLE_END.search(piece, at + parser.missing() + _PARSED_BYTES) if skip else None
            until = found.end() if found else size
            parser.feed(piece[at:until])
            at = until
            while True:
                if parser.next_byte() not in _FIRST_BYTES:
                    raise ProtocolError("expected a command")
                if (words := parser.next()) is None:
                    break
                after = start + at - parser.buffered()
                yield begin, after, words
                begin = after
        start += size


def _has_checksum(file: OpenFile, size_bytes: int, line: bytes) -> bool:
    checksum = 0
    for piece in iter(functools.partial(file.reader(0, size_bytes), _PIECE_BYTES), b""):
        checksum = zlib.crc32(piece, checksum)
    return line == CHECKSUM_MARK + b"%08x" % checksum


class _Scan:
    """Fills a journal from the files for commands, in their order."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._now_ms = self._clock_ms = self._command_ms = 0
        # The number of the file that continues the last one.
        self._next_increment: int | None = None
        self._damaged: set[OpenFile] = set()
        # None from an End or a Begin until the next state.
        self._span: Span | None = None
        # The hole that the next Begin ends.
        self._hole: Hole | None = None
        # Those of a primary last until it serves again.
        self._stops: list[Interruption] = []
        self._database = 0
        # The stream of the last line with a point. The commands in a primary's file add to the offset.
        self._replication_id = ""
        self._offset = 0
        self._counts_commands = False
        self._reached: dict[str, int] = {}

    def read(self, file: OpenFile, progress: Progress) -> None:
        if file.increment != self._next_increment:
            self._open_hole(self._now_ms, "the files of that time are gone")
        self._next_increment, self._span, self._database = None, None, 0
        if self._damaged.intersection(file.earlier):
            return
        first_span = len(self._journal.spans)
        try:
            end, checksum = self._read_requests(file, progress)
        except (ProtocolError, ValueError, IndexError):
            self._note_damage(file, self._now_ms, "is damaged")
            return
        spans = self._journal.spans[first_span:]
        if spans and checksum is not None and not _has_checksum(file, *checksum):
            self._note_damage(file, spans[0].from_ms, "does not match its checksum")
        elif end == file.size_bytes and file.increment is not None:
            # Only the last file may end inside a command, while the node writes it or after a crash.
            self._next_increment = file.increment + 1

    def note_alive(self, at_ms: int) -> None:
        self._journal.until_ms = max(self._journal.until_ms, at_ms)

    def note_clock(self, at_ms: int) -> None:
        """A step has no mark of its own if the node was down, or of release 0.7."""
        if at_ms < self._clock_ms - CLOCK_ERROR_MS or at_ms < self._now_ms - CLOCK_ERROR_MS <= self._clock_ms:
            self._note_step(self._now_ms, at_ms)
        self._clock_ms = at_ms

    def finish(self) -> Journal:
        self._sample()
        self.note_alive(self._now_ms)
        self._note_stop()
        self._close_hole(FOREVER_MS)
        return self._journal

    def _read_requests(self, file: OpenFile, progress: Progress) -> tuple[int, tuple[int, bytes] | None]:
        """Return where the complete transactions end, and the last line with a checksum after its offset."""
        marks = MarkDecoder()
        checksum: tuple[int, bytes] | None = None
        is_in_transaction = False
        complete = 0
        for begin, end, words in _requests(file, 0, file.size_bytes, progress, skims=True):
            name = words[0].lower()
            if not name.startswith(b"#"):
                is_in_transaction = name == b"multi" or (is_in_transaction and name != b"exec")
                self._note_command(name, words)
                if is_in_transaction:
                    continue
                self._offset += (end - complete) * self._counts_commands
            elif name.startswith(CHECKSUM_MARK):
                checksum = begin, name
            elif name.startswith(MARK_PREFIXES):
                self._note_mark(marks.decode(words[0]), file, end)
            elif is_history_annotation(name):
                self._note_point(words)
            elif name.startswith(aof_marks.ABSENT_MARK) and self._span is not None:
                self._span.deleting.add(self._span.checkpoints[-1])
            elif name.startswith(aof_marks.STEP_MARK):
                old_ms, new_ms, within_ms = map(int, name.removeprefix(aof_marks.STEP_MARK).split(b","))
                self._note_step(old_ms, new_ms, within_ms)
            complete = end
            if self._span is not None:
                self._span.end = end
        return complete, checksum

    def _note_command(self, name: bytes, words: list[bytes]) -> None:
        if name == b"select":
            self._database = int(words[1])
        elif name == b"cluster" and words[2].upper() == b"ESTABLISH":
            bounds = [int(word) for word in words[5:]]
            slots = slots_of_ranges(list(zip(bounds[::2], bounds[1::2], strict=True)))
            self._journal.imports.append((self._now_ms, slots))
        if self._span is None:
            self._open_hole(self._journal.until_ms + 1, _WAS_OFF)
            return
        self._span.has_commands = True
        if name in _DELETING:
            self._span.deleting.add(self._span.checkpoints[-1])
        self._command_ms = self._now_ms

    def _note_mark(self, mark: object, file: OpenFile, offset: int) -> None:
        self._sample()
        if isinstance(mark, Time):
            self._note_time(mark.at_ms, offset)
        elif isinstance(mark, NodeState):
            self._note_state(mark, file, offset)
        elif isinstance(mark, Flush) and self._span is not None:
            self._span.deleting.add(self._span.checkpoints[-1])
        elif isinstance(mark, Gap):
            self._journal.holes.append(Hole(mark.since_ms, self._now_ms, mark.reason))
        elif isinstance(mark, Begin):
            self._note_begin(mark)
        elif isinstance(mark, End):
            self._span = None
            self.note_alive(self._now_ms)
            if mark.cause == aof_marks.SETTING:
                self._open_hole(self._now_ms, _WAS_OFF)

    def _note_step(self, old_ms: int, new_ms: int, within_ms: int = 0) -> None:
        journal = self._journal
        journal.clock_steps.append(ClockStep(old_ms, new_ms, len(journal.spans)))
        if new_ms < old_ms:
            journal.holes.append(Hole(new_ms - within_ms, old_ms, "the clock was set back, so that time came twice"))
        else:
            journal.holes.append(Hole(old_ms - within_ms, new_ms - 1, "the clock was set forward"))

    def _note_time(self, at_ms: int, offset: int) -> None:
        self.note_clock(at_ms)
        # The new time may be that of a restart, so only the previous one shows that the process has run.
        self.note_alive(self._now_ms)
        self._now_ms = max(at_ms, self._now_ms)
        if self._span is not None and offset - self._span.checkpoints[-1].offset >= _PIECE_BYTES:
            self._span.checkpoints.append(Checkpoint(self._now_ms, offset, self._database))

    def _note_begin(self, mark: Begin) -> None:
        self._span = None
        if mark.cause == aof_marks.START:
            self.note_alive(mark.alive_ms)
            self._note_stop()
        elif mark.cause != aof_marks.REWRITE:
            reason = _WAS_OFF if mark.cause == aof_marks.SETTING else "the node was copying its primary's data"
            self._open_hole(self._journal.until_ms + 1, reason)
        self._close_hole(self._now_ms - 1)

    def _note_state(self, state: NodeState, file: OpenFile, offset: int) -> None:
        journal = self._journal
        before = None if self._span is None else self._span.state
        is_promotion = before is not None and state.is_primary and not before.is_primary
        while self._stops and (is_promotion or state.is_serving):
            self._stops.pop().until_ms = self._now_ms - 1
        if before is not None and before.is_linked and not state.is_linked:
            self._interrupt_link(before, self._now_ms)
        if state.previous_end > 0:
            journal.ancestors[state.replication_id][state.previous_id] = state.previous_end - 1
        first = Checkpoint(self._now_ms, offset, self._database)
        self._span = Span(file, state, [first], offset, is_promotion, self._clock_ms)
        journal.spans.append(self._span)

    def _note_point(self, words: list[bytes]) -> None:
        self._sample()
        if is_offset_annotation(words[0]):
            self._offset = _annotated_offset(words[0])
            return
        line = b" ".join(words)
        point, after_command = annotated_point(line, 0, 0), annotated_point(line, 1, 0)
        self._replication_id = "" if point is None else point.replication_id.decode()
        if point is not None and after_command is not None:
            self._offset, self._counts_commands = point.offset, not after_command.has_more
            self._journal.ancestors[self._replication_id] |= {name.decode(): end - 1 for name, end in point.earlier_ids}

    def _sample(self) -> None:
        if self._replication_id and self._offset != self._reached.get(self._replication_id):
            self._reached[self._replication_id] = self._offset
            samples = self._journal.offsets[self._replication_id]
            if len(samples) > 1 and self._now_ms - samples[-2][0] < _SAMPLE_EVERY_MS:
                samples.pop()
            samples.append((self._now_ms, self._offset))

    def _note_stop(self) -> None:
        """Note that the process has ended, or that its files do."""
        journal = self._journal
        if not journal.spans:
            return
        state = journal.spans[-1].state
        if state.is_primary and state.replication_id in self._reached:
            stop = Interruption(state.replication_id, self._reached[state.replication_id], journal.until_ms)
            self._stops.append(stop)
            journal.interruptions.append(stop)
        elif state.is_linked and self._now_ms > journal.until_ms:
            self._interrupt_link(state, journal.until_ms)

    def _interrupt_link(self, state: NodeState, noticed_ms: int) -> None:
        from_ms = max(self._command_ms + 1, noticed_ms - _SILENCE_MAX_MS)
        offset = self._reached.get(state.replication_id, 0)
        self._journal.interruptions.append(Interruption(state.replication_id, offset, from_ms, self._now_ms - 1))

    def _note_damage(self, file: OpenFile, from_ms: int, problem: str) -> None:
        self._damaged.add(file)
        self._close_hole(self._now_ms)
        self._open_hole(from_ms, f"{file.path.name} {problem}", is_damage=True)

    def _open_hole(self, from_ms: int, reason: str, *, is_damage: bool = False) -> None:
        self._hole = self._hole or Hole(from_ms, FOREVER_MS, reason, is_damage)

    def _close_hole(self, until_ms: int) -> None:
        if self._hole is not None:
            self._journal.holes.append(self._hole._replace(until_ms=until_ms))
        self._hole = None
