"""Which shard has each slot at a moment, and which times are covered.

Each shard tells which slots it has claimed. Around a move, the claims do not fit together:

    claims                                        where the keys are
    two shards claim the slot                     in the one with the greater epoch
    the owner moves it key by key                 in both shards; of two copies, clients see the owner's
    the source has ended a move key by key first  in the shard that still imports it
    the source has ended an atomic move first     in the target, as soon as it claims the slot; nobody writes until then

Any other slot that has an owner, but no claim in the files, belongs to a shard whose directories are missing.
"""

import heapq
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import reduce
from itertools import combinations, groupby, pairwise
from operator import attrgetter, or_
from pathlib import Path
from textwrap import shorten
from typing import Final, Self

import attrs

from trivet_deploy.admin.undo.files import (
    HistoryError,
    Progress,
    find_manifests,
    format_time,
    open_node,
    wait_until_marked,
)
from trivet_deploy.admin.undo.journal import CLOCK_ERROR_MS, Change, Journal, Position, Span, Wanted, read_journal
from trivet_deploy.admin.undo.shards import Source, Stretch, find_shards
from trivet_node.cluster.slots import ALL_SLOTS, format_slots
from trivet_wire.units import MS_PER_S

_SLOTS_TEXT_MAX: Final = 80
# A shard whose change comes later than this after the first one is cut at the time of the first one.
_SPREAD_MAX_MS: Final = 5000


@attrs.frozen
class Moment:
    """The data after all writes up to and including `at_ms`. A shard with one of the `changes` ends before it."""

    at_ms: int
    changes: tuple[Change, ...] = ()

    @classmethod
    def before(cls, changes: Iterable[Change]) -> Self:
        """Return the moment just before some changes, such as the FLUSHALL of each shard."""
        first: dict[str, Change] = {}
        for change in sorted(changes, key=attrgetter("at_ms")):
            first.setdefault(change.shard, change)
        at_ms = min(change.at_ms for change in first.values())
        return cls(at_ms, tuple(change for change in first.values() if change.at_ms <= at_ms + _SPREAD_MAX_MS))


@attrs.frozen(eq=False)
class Cut:
    """Where the replay of a node's files ends: in `span`, at `offset` if there is one, otherwise after `at_ms`."""

    journal: Journal
    span: Span
    at_ms: int
    offset: int | None = None

    def end(self) -> int:
        return self.span.offset_after(self.at_ms) if self.offset is None else self.offset


@attrs.frozen
class Part:
    """The keys of some slots in one node's data. With a `sender`, the node was importing them from it, key by key."""

    cut: Cut
    slots: int
    sender: Cut | None = None


@attrs.frozen
class RebuildPlan:
    """A part with a sender comes after the sender's own part."""

    moment: Moment
    parts: list[Part]
    warnings: list[str]


@contextmanager
def open_history(paths: Sequence[Path], progress: Progress, until_ms: int | None = None) -> Iterator["History"]:
    """Read the files in or below some directories, as they are now. Raises HistoryError and OSError.

    If `until_ms` is within the last seconds, first wait until the running nodes have confirmed that time.
    """
    manifests = find_manifests(paths)
    if until_ms is not None:
        wait_until_marked(manifests, until_ms)
    with ExitStack() as stack:
        nodes = [open_node(manifest, stack) for manifest in manifests]
        progress.begin("Reading the history", sum(file.size_bytes for node in nodes for file in node.increments))
        yield History([read_journal(node, progress) for node in nodes])


class History:
    """Times are Unix milliseconds. The methods raise HistoryError and OSError."""

    def __init__(self, journals: list[Journal]) -> None:
        self.directories = [journal.directory for journal in journals]
        self._journals = [journal for journal in journals if journal.spans]
        self._shards = find_shards(self._journals)
        self._require_one_cluster()

    def coverage(self) -> list[tuple[int, int]]:
        """Return the first and the last time of each period in which all slots can be restored."""
        periods: list[tuple[int, int]] = []
        for from_ms, next_ms in pairwise(sorted({at_ms for each in self._shards for at_ms in each.turning_points()})):
            if self.why_uncovered(from_ms) is None:
                is_adjacent = periods and periods[-1][1] == from_ms - 1
                periods.append((periods.pop()[0] if is_adjacent else from_ms, next_ms - 1))
        return periods

    def why_uncovered(self, at_ms: int | None = None) -> str | None:
        """Return why a time cannot be restored, or None if it can. The default is the last time that all nodes have."""
        if at_ms is None:
            at_ms = min((journal.until_ms for journal in self._journals), default=0)
        try:
            self._parts(Moment(at_ms))
        except HistoryError as error:
            return str(error)
        return None

    def changes(self, progress: Progress, wanted: Wanted | None = None) -> Iterator[Change]:
        """Yield the commands of all shards by their time, without replicas' copies and deposed primaries' writes."""
        shards = [list(shard.stretches()) for shard in self._shards]
        spans = {each.span for stretches in shards for each in stretches}
        progress.begin("Reading the commands", sum(span.end - span.checkpoints[0].offset for span in spans))

        def changes_in(stretches: list[Stretch]) -> Iterator[Change]:
            earliest_ms = 0
            for (from_ms, until_ms), group in groupby(stretches, attrgetter("from_ms", "until_ms")):
                # As within one node, times never fall, even if a successor's clock is behind.
                is_redated = wanted is not None and from_ms < wanted.at_ms == earliest_ms
                for span, _, _, start in group:
                    for each in span.changes(from_ms, until_ms, progress, None if is_redated else wanted):
                        if each.position.offset >= start:
                            yield each if each.at_ms >= earliest_ms else each._replace(at_ms=earliest_ms)
                earliest_ms = max(earliest_ms, until_ms)

        return heapq.merge(*map(changes_in, shards), key=attrgetter("at_ms"))

    def plan(self, moment: Moment) -> RebuildPlan:
        """Choose the files for a moment."""
        try:
            parts = self._parts(moment)
        except HistoryError as error:
            raise HistoryError(f"the history does not cover {format_time(moment.at_ms)}: {error}") from None
        warnings = [
            f"The primary's files lack this time, so the replica in {part.cut.journal.directory} stands in. "
            "Writes that had not reached it by then are missing."
            for part in parts
            if not part.cut.span.state.is_primary
        ]
        if any(part.cut.offset is None for part in parts):
            warnings += [
                f"The clock of the node in {part.cut.journal.directory} was set by "
                f"{(new_ms - old_ms) / MS_PER_S:+.0f} s. If it was wrong before, the moment is off by that much."
                for part in parts
                for old_ms, new_ms, _ in part.cut.journal.clock_steps[-1:]
                if moment.at_ms <= max(old_ms, new_ms)
            ]
        for shard in self._shards:
            source = shard.source(moment.at_ms)
            if source is not None and source.span.state.is_primary:
                warnings += [
                    f"The node in {rival.directory} took writes, although the one in {source.journal.directory} had "
                    "become the primary. These writes are left out."
                    for rival in shard.rivals(source, moment.at_ms)
                ]
        return RebuildPlan(moment, parts, list(dict.fromkeys(warnings)))

    def _parts(self, moment: Moment) -> list[Part]:
        claims = self._claims(moment)
        parts: list[Part] = []
        found = 0
        for cut, problem in claims:
            if slots := cut.span.slots & ~found:
                if problem:
                    raise HistoryError(problem)
                parts.append(Part(cut, slots))
                found |= slots
        cuts = [cut for cut, problem in claims if not problem]
        for owner in list(parts):
            parts += _receivers(owner, cuts)
        missing = (_union(cut.span.state.assigned for cut in cuts) if found else ALL_SLOTS) & ~found
        for part in self._between_owners(missing, cuts, moment.at_ms) if missing else ():
            if part.slots & missing:
                parts.append(attrs.evolve(part, slots=part.slots & missing))
                missing &= ~part.slots
        if missing:
            raise HistoryError(self._why_missing(missing, moment.at_ms))
        return parts

    def _claims(self, moment: Moment) -> list[tuple[Cut, str]]:
        """Return the files of each shard with their problem, if any. Of two claims on a slot, the first one counts."""
        at_ms = moment.at_ms
        exact: dict[str, Cut] = {}
        for change in moment.changes:
            cut = self._cut_at(change.position, change.at_ms)
            # With different times, a key that has moved between them would be in neither shard.
            if cut.at_ms == at_ms or not _moves_slots(cut.journal.spans_between(at_ms, cut.at_ms)):
                exact[change.shard] = cut
        claims = [(False, cut, "") for cut in exact.values()]
        for shard in self._shards:
            if shard.id not in exact and (source := shard.source(at_ms)) is not None:
                is_gone = bool(source.problem) and shard.has_ended(at_ms)
                claims.append((is_gone, Cut(source.journal, source.span, at_ms), source.problem))
        claims.sort(key=lambda claim: (claim[0], -claim[1].span.state.epoch))
        return [(cut, problem) for _, cut, problem in claims]

    def _cut_at(self, position: Position, at_ms: int) -> Cut:
        for journal in self._journals:
            for span in journal.spans:
                if span.file.path == position.path and span.checkpoints[0].offset <= position.offset < span.end:
                    return Cut(journal, span, at_ms, position.offset)
        raise HistoryError(f"{position.path} is no longer a part of the history")

    def _between_owners(self, slots: int, cuts: list[Cut], at_ms: int) -> Iterator[Part]:
        """Yield the parts for slots that a source has given up, and that their target does not claim yet."""
        releases = [
            (after.from_ms, lost, before)
            for journal in self._journals
            for before, after in pairwise(journal.spans)
            if after.from_ms <= at_ms and (lost := slots & before.slots & ~after.slots)
        ]
        for released_ms, lost, before in sorted(releases, key=lambda release: -release[0]):
            sender = next((cut for cut in cuts if cut.span.state.shard_id == before.state.shard_id), None)
            for cut in cuts:
                yield Part(cut, lost & before.state.migrating & cut.span.state.importing, sender)
            for source in self._next_owners(lost, at_ms):
                # If the import began after the release, the slots have come through a shard that is missing.
                begun = [each for each in source.journal.imports if each[0] <= source.span.from_ms and each[1] & lost]
                if begun and begun[-1][0] <= released_ms + CLOCK_ERROR_MS:
                    cut = Cut(source.journal, source.span, at_ms, source.span.checkpoints[0].offset)
                    yield Part(cut, lost & source.span.slots & begun[-1][1])

    def _next_owners(self, slots: int, at_ms: int) -> list[Source]:
        """Return the first primary that claims each of some slots after a time."""
        later = [Source(journal, span) for journal in self._journals for span in journal.spans if span.from_ms > at_ms]
        owners: list[Source] = []
        for source in sorted(later, key=lambda each: each.span.from_ms):
            if source.span.state.is_primary and source.span.slots & slots:
                owners.append(source)
                slots &= ~source.span.slots
        return owners

    def _why_missing(self, slots: int, at_ms: int) -> str:
        if not self._journals:
            return "the files have no times; a node writes them only with aof-history-seconds"
        subject = "the data" if slots == ALL_SLOTS else _name_slots(slots)
        later = [
            span.from_ms
            for journal in self._journals
            for span in journal.spans
            if span.from_ms > at_ms and span.slots & slots and (span.state.is_primary or span.state.is_linked)
        ]
        if later:
            return f"these directories have {subject} only from {format_time(min(later))} on"
        return f"a shard is missing: no directory has {subject} at that time; give the directories of all nodes"

    def _require_one_cluster(self) -> None:
        """Within one cluster, two shards claim a slot only briefly, and not in all their files."""
        lasting: dict[str, list[Source]] = {}
        for journal in self._journals:
            for span in journal.spans:
                if span.slots:
                    lasting.setdefault(span.state.shard_id, []).append(Source(journal, span))
        for one, other in combinations(lasting.values(), 2):
            shared = ALL_SLOTS & ~_union(~source.span.slots for source in one + other)
            begun_ms = max(min(source.span.from_ms for source in each) for each in (one, other))
            is_simultaneous = all(
                any(source.span is source.journal.spans[-1] and source.journal.until_ms >= begun_ms for source in each)
                for each in (one, other)
            )
            if shared and is_simultaneous:
                raise HistoryError(
                    f"{one[0].journal.directory} and {other[0].journal.directory} both have {_name_slots(shared)}; "
                    "give the directories of one cluster"
                )


def _moves_slots(spans: list[Span]) -> bool:
    return any(span.slots != spans[0].slots or span.state.migrating | span.state.importing for span in spans)


def _receivers(owner: Part, cuts: list[Cut]) -> list[Part]:
    """Return the parts with the keys that an owner has already sent away. Raises HistoryError."""
    moving = owner.slots & owner.cut.span.state.migrating
    parts: list[Part] = []
    for cut in cuts:
        if cut is not owner.cut and (slots := moving & (cut.span.state.importing | cut.span.slots)):
            parts.append(Part(cut, slots, owner.cut))
            moving &= ~slots
    if moving:
        raise HistoryError(
            f"{owner.cut.journal.directory} was moving {_name_slots(moving)} key by key, and no directory shows the "
            "target at that time; give the directories of all nodes"
        )
    return parts


def _union(sets: Iterable[int]) -> int:
    return reduce(or_, sets, 0)


def _name_slots(slots: int) -> str:
    noun = "slot" if slots.bit_count() == 1 else "the slots"
    return f"{noun} {shorten(format_slots(slots, ', '), _SLOTS_TEXT_MAX, placeholder=' ...')}"
