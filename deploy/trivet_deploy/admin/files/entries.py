"""The entries of `trivet aof --history`: what a user may want to undo. No I/O.

A name such as `flush-1798646400123-9c4e07` consists of the kind, and of the time and a checksum of the place of the
entry's first command. So it stays the same while the history grows. A number in a list would mean another entry as soon
as old files are deleted.

A client flushes a cluster shard by shard, and deletes keys on all shards. Each such action is one entry, which has its
first command on each shard.
"""

import re
import statistics
import zlib
from collections import Counter, defaultdict, deque
from collections.abc import Iterable, Iterator
from enum import StrEnum
from itertools import takewhile
from typing import Final

import attrs

from trivet_deploy.admin.undo.journal import Change
from trivet_deploy.tables import key_text
from trivet_node.persistence.aof_marks import Flush
from trivet_wire.slots import key_slot
from trivet_wire.units import MS_PER_S

# The same flush on a further shard belongs to an entry if it follows within this time.
_FLUSH_GAP_MS: Final = 30_000
# A program gets from one shard to the next within this time.
_FLUSH_STEP_MS: Final = 1000
# A burst deletes at least this many keys within the window, and this many times the median of the minute before.
_BURST_KEYS_MIN: Final = 100
_BURST_FACTOR: Final = 5
# A second with at most this many deletes begins no burst. Otherwise a stray DEL would move the entry back by seconds,
# and a restore would lack the keys that were written in between.
_STRAY_KEYS_MAX: Final = 4
# A connection has a part in a burst only with this many deletes.
_SENDER_KEYS_MIN: Final = 10
_WINDOW_S: Final = 5
_USUAL_S: Final = 60
_SHOWN_WORDS: Final = 8
_SHOWN_BYTES: Final = 60


class Kind(StrEnum):
    FLUSH = "flush"
    DELETES = "deletes"
    CHANGE = "change"


# A shard, and the ID of a client there.
Sender = tuple[str, int]

_NAME: Final = re.compile(rf"({'|'.join(Kind)})-([0-9]{{1,13}})-[0-9a-f]{{6}}")


@attrs.define
class Entry:
    """`firsts` has the first command of each shard, in their order. `deleted` counts keys, or function libraries."""

    kind: Kind
    firsts: dict[str, Change] = attrs.Factory(dict)
    deleted: int = 0
    last_ms: int = 0
    example_key: bytes = b""

    @property
    def first(self) -> Change:
        return next(iter(self.firsts.values()))

    @property
    def name(self) -> str:
        # One transaction can have several flushes. The path is left out, because it differs in a container.
        place = f"{self.first.shard} {self.first.position.offset} {_flush_command(self.first)}"
        return f"{self.kind}-{self.first.at_ms}-{zlib.crc32(place.encode()) >> 8:06x}"

    def add(self, change: Change, deleted: int) -> None:
        self.firsts.setdefault(change.shard, change)
        self.deleted += deleted
        self.last_ms = change.at_ms

    def text(self) -> str:
        """Return what has happened. It contains users' text."""
        first = self.first
        shards = f" on {len(self.firsts)} shard{'s' * (len(self.firsts) > 1)}" if first.shard else ""
        if self.kind is Kind.DELETES:
            seconds = (self.last_ms - first.at_ms) / MS_PER_S
            return f"{self.deleted:,} keys were deleted{shards} in {seconds:.1f} s, such as {_word(self.example_key)}"
        if not (command := _flush_command(first)):
            more = ["..."] if len(first.arguments) > _SHOWN_WORDS else []
            database = [f"(database {first.database})"] if first.database else []
            return " ".join([*map(_word, first.arguments[:_SHOWN_WORDS]), *more, *database])
        senders = dict.fromkeys(_sender(each.flush) for each in self.firsts.values() if each.flush)
        if not senders:
            return f"{command}{shards}"
        noun = "libraries" if command == "FUNCTION FLUSH" else "keys"
        return f"{command} deleted {self.deleted:,} {noun}{shards}, from {' and '.join(senders)}"


def time_in_name(text: str) -> int | None:
    """Return the time of the entry with this name, or None if the text is no name."""
    return int(match[2]) if (match := _NAME.fullmatch(text)) else None


def find_entry(changes: Iterable[Change], name: str) -> Entry | None:
    """If the name is that of a flush on one key's shard, return the entry with all its shards.

    Otherwise a restore would find those shards empty that the client had flushed first.
    """
    if not name.startswith(Kind.CHANGE):
        return next((entry for entry in flushes_and_bursts(changes) if entry.name == name), None)
    at_ms = time_in_name(name)
    relevant = [change for change in changes if change.at_ms == at_ms or _flush_command(change)]
    named = next((change for change in relevant if _single(change).name == name), None)
    if named is None:
        return None
    flushes = flushes_and_bursts(filter(_flush_command, relevant))
    return next((entry for entry in flushes if entry.firsts.get(named.shard) is named), _single(named))


def flushes_and_bursts(changes: Iterable[Change]) -> list[Entry]:
    """Return them in the order of their times."""
    flushes: list[Entry] = []
    latest: dict[str, Entry] = {}
    bursts = _Bursts()
    for change in changes:
        if command := _flush_command(change):
            entry = latest.get(command)
            if entry is None or change.shard in entry.firsts or change.at_ms > entry.last_ms + _FLUSH_GAP_MS:
                entry = latest[command] = Entry(Kind.FLUSH) if entry is None else _begin_next_flush(entry, change)
                flushes.append(entry)
            entry.add(change, _flushed(change))
        elif change.is_delete:
            bursts.add(change)
    bursts.end_second()
    return sorted([*flushes, *bursts.entries], key=lambda entry: entry.first.at_ms)


def _begin_next_flush(earlier: Entry, change: Change) -> Entry:
    """Return the entry for `change`, and move to it the shards that `earlier` has got by mistake.

    Someone flushes shard A, and ten seconds later B, A and C. Only the second flush of A shows that B has begun a new
    action. If B stayed in the earlier entry, a restore of the later one would find B empty.
    """
    changes = [*earlier.firsts.values(), change]
    start = len(changes) - 1
    while start and changes[start].at_ms - changes[start - 1].at_ms <= _FLUSH_STEP_MS:
        start -= 1
    moved, entry = changes[start:-1], Entry(Kind.FLUSH)
    if all(each.shard != change.shard for each in moved):
        for each in moved:
            entry.add(earlier.firsts.pop(each.shard), _flushed(each))
        earlier.deleted -= entry.deleted
    return entry


def _flushed(change: Change) -> int:
    return change.flush.deleted if change.flush else 0


def changes_of_key(changes: Iterable[Change], key: bytes) -> Iterator[Entry]:
    """Yield the writes to a key in any database, and the flushes and swaps of databases on its shard."""
    slot = int(key_slot(key))
    for change in changes:
        if change.arguments[0].upper() in (b"FLUSHALL", b"FLUSHDB", b"SWAPDB"):
            if not change.shard or (change.state.slots | change.state.importing) >> slot & 1:
                yield _single(change)
        elif key in change.arguments and key in change.keys():  # noqa: SIM118 (no dict)
            yield _single(change)


def senders_of_burst(burst: Entry, changes: Iterable[Change]) -> set[Sender]:
    """Return the connections that have made a burst. The set is empty if those that stand out explain less than half.

    Other clients go on deleting meanwhile. A logout now and then is too little to stand out, and a busy worker has
    deleted just as much before.
    """
    first_s = burst.first.at_ms // MS_PER_S
    before: defaultdict[Sender, Counter[int]] = defaultdict(Counter)
    during: defaultdict[Sender, Counter[int]] = defaultdict(Counter)
    for change in takewhile(lambda each: each.at_ms <= burst.last_ms, changes):
        if change.is_delete and (second := change.at_ms // MS_PER_S) >= first_s - _USUAL_S:
            counts = during if change.at_ms >= burst.first.at_ms else before
            counts[change.shard, change.sender][second] += len(change.deleted_keys())
    senders = set()
    for sender, by_second in during.items():
        usual_per_s = statistics.median(before[sender][first_s - age] for age in range(1, _USUAL_S + 1))
        active_s = max(by_second) - min(by_second) + 1
        if by_second.total() >= max(_SENDER_KEYS_MIN, active_s * max(1, _BURST_FACTOR * usual_per_s)):
            senders.add(sender)
    return senders if 2 * sum(during[each].total() for each in senders) >= burst.deleted else set()


def keys_ended_apart(entry: Entry, senders: set[Sender], changes: Iterable[Change]) -> set[tuple[int, bytes]]:
    """Return the keys, with their databases, that were deleted since the entry began, but not as a part of it.

    `senders` are the connections of a burst. Their DEL that finds nothing belongs to the burst for some seconds more,
    because SCAN can return a key twice. A later one can be a logout, because a pool reuses its connections.
    """
    ended: set[tuple[int, bytes]] = set()
    # The shards on which the entry has begun. In one millisecond, a delete can come before or after a flush.
    begun: set[str] = set()
    for change in changes:
        if (first := entry.firsts.get(change.shard)) and change.position == first.position:
            begun.add(change.shard)
        end_ms = entry.last_ms + (_WINDOW_S * MS_PER_S if change.found_nothing else 0)
        is_own = (change.shard, change.sender) in senders and change.at_ms <= end_ms
        if change.is_delete and (change.shard in begun or change.at_ms > entry.last_ms) and not is_own:
            ended.update((change.database, key) for key in change.deleted_keys())
    return ended


class _Bursts:
    """Finds bursts of deletes, second by second.

    Expired and evicted keys are a DEL in the files, too, so a busy cache deletes all the time. Only a rise above the
    usual rate is a burst. It lasts until the rate falls again, or until a further rise begins the next one.
    """

    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self._current = Entry(Kind.DELETES)
        # The latest seconds that had deletes.
        self._seconds: deque[Entry] = deque(maxlen=_USUAL_S + _WINDOW_S)
        # The keys in a window that have begun the latest burst; None once that burst has ended.
        self._burst_keys: float | None = None
        self._was_unusual = False

    def add(self, change: Change) -> None:
        if keys := change.deleted_keys():
            if change.at_ms // MS_PER_S != _second_of(self._current):
                self.end_second()
            self._current.add(change, len(keys))
            self._current.example_key = keys[0]

    def end_second(self) -> None:
        ended, self._current = self._current, Entry(Kind.DELETES)
        if not ended.deleted:
            return
        self._seconds.append(ended)
        by_age = {_second_of(ended) - _second_of(each): each for each in self._seconds}
        counts = [by_age[age].deleted if age in by_age else 0 for age in range(_WINDOW_S + _USUAL_S)]
        keys, usual_per_s = sum(counts[:_WINDOW_S]), statistics.median(counts[_WINDOW_S:])
        if keys == ended.deleted:
            # A pause separates two bursts.
            self._burst_keys, self._was_unusual = None, False
        unusual_keys = max(_BURST_KEYS_MIN, _BURST_FACTOR * usual_per_s * _WINDOW_S)
        if keys >= unusual_keys and not self._was_unusual:
            # The first deletes of the burst can be at the end of the second before the first busy one.
            oldest = 1 + max(age for age in range(_WINDOW_S) if counts[age] > max(2 * usual_per_s, _STRAY_KEYS_MAX))
            seconds = [by_age[age] for age in range(oldest, -1, -1) if age in by_age]
            self.entries.append(Entry(Kind.DELETES, example_key=ended.example_key))
            self._burst_keys = unusual_keys
            self._extend(seconds)
        elif self._burst_keys is not None and keys >= self._burst_keys:
            self._extend([ended])
        else:
            self._burst_keys = None
        self._was_unusual = keys >= unusual_keys

    def _extend(self, seconds: list[Entry]) -> None:
        burst = self.entries[-1]
        for second in seconds:
            for shard, change in second.firsts.items():
                burst.firsts.setdefault(shard, change)
            burst.deleted += second.deleted
            burst.last_ms = second.last_ms


def _second_of(entry: Entry) -> int:
    return entry.last_ms // MS_PER_S


def _single(change: Change) -> Entry:
    return Entry(Kind.CHANGE, {change.shard: change}, _flushed(change), change.at_ms)


def _flush_command(change: Change) -> str | None:
    command = change.arguments[0].upper()
    if command == b"FLUSHDB":
        return f"FLUSHDB of database {change.database}"
    if command == b"FUNCTION" and change.arguments[1].upper() == b"FLUSH":
        return "FUNCTION FLUSH"
    return "FLUSHALL" if command == b"FLUSHALL" else None


def _sender(flush: Flush) -> str:
    """The client's port is left out, because it differs on each shard."""
    if flush.via == "primary":
        return "a client that only the primary's files name"
    name = f" ({flush.name})" if flush.name else ""
    via = f" in a {flush.via}" if flush.via else ""
    return f"user {flush.user} at {flush.address.rpartition(':')[0] or flush.address}{name}{via}"


def _word(argument: bytes) -> str:
    text = key_text(argument[:_SHOWN_BYTES]) + ("..." if len(argument) > _SHOWN_BYTES else "")
    return text if text and " " not in text else f'"{text}"'
