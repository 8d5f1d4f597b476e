"""Which node's files have the data of a shard at a time.

They are the files of the node that was the primary then. A *term* is the time of one node as a primary, across its
restarts. Terms overlap, because a primary that is cut off learns only later that it was replaced:

    a1   ====================-------         the writes at `-` were never the shard's data
    a2                       ==============
                             ^ promotion

So each term counts from its promotion until the next one. If a primary is down, its last data count.

Directories can be missing. If replicas have followed a replication ID that no given primary has had, that ID is a term
without files, and the replicas' files stand in. Nothing tells when such a term began. But it has continued its
predecessor's stream up to a known offset, so it began after the predecessor wrote that offset.

Only the successor's clock dates a promotion. If that clock was set, or differs from the predecessor's, the promotion
has several possible times. Between them, nothing tells which node was the primary, so no files count.
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator
from itertools import combinations, groupby, pairwise, takewhile
from operator import attrgetter, itemgetter
from typing import Final, NamedTuple

import attrs

from trivet_deploy.admin.undo.files import HistoryError, format_time
from trivet_deploy.admin.undo.journal import CLOCK_ERROR_MS, FOREVER_MS, Hole, Journal, Span, span_at
from trivet_wire.lineage import PING_BYTES

# A snapshot without keys is smaller.
_EMPTY_BASE_BYTES: Final = 128
# A replica's last offsets that show how its clock differs. Under load, they span about a minute.
_CLOCK_SAMPLES: Final = 1000


@attrs.define(eq=False)
class Term:
    """`journal` is None, and there are no `spans`, if only replicas tell of this primary."""

    shard_id: str
    journal: Journal | None
    spans: list[Span] = attrs.Factory(list)
    replication_ids: set[str] = attrs.Factory(set)
    ancestors: dict[str, int] = attrs.Factory(dict)
    demoted_ms: int | None = None
    # When replicas have connected to it.
    links: list[tuple[int, Journal]] = attrs.Factory(list)

    @property
    def is_promoted(self) -> bool:
        return bool(self.spans) and self.spans[0].is_promotion

    @property
    def until_ms(self) -> int:
        return self.demoted_ms or (0 if self.journal is None else self.journal.until_ms)

    def served_until_ms(self) -> int:
        """Return when this primary has last served. Since then, it may have been replaced without knowing it."""
        idle = list(takewhile(lambda span: not span.state.is_serving, reversed(self.spans)))
        if self.journal is None or len(idle) in (0, len(self.spans)):
            return self.until_ms
        served_ms = self.spans[-len(idle) - 1].from_ms
        stops = [each.from_ms for each in self.journal.interruptions if each.from_ms >= served_ms]
        return min([idle[-1].from_ms, *stops])

    def continues(self, other: "Term") -> bool:
        return not other.replication_ids.isdisjoint(self.ancestors)


@attrs.define
class _Period:
    """The time in which a term counts. After `certain_until_ms`, a primary whose files are missing may have served."""

    from_ms: int
    term: Term
    certain_until_ms: int


class Source(NamedTuple):
    """Where the data of a shard are. With a `problem`, `span` only tells which slots the shard has had last."""

    journal: Journal
    span: Span
    problem: str = ""


class Stretch(NamedTuple):
    """The commands of a span between two times, without those before the offset `start`."""

    span: Span
    from_ms: int
    until_ms: int
    start: int


class Shard:
    """Outside a cluster, all nodes form one shard, whose ID is empty."""

    def __init__(self, terms: list[Term], stream_ends: dict[str, int]) -> None:
        self.id = terms[0].shard_id
        self._terms = terms
        self._stream_ends = stream_ends
        self._periods = _periods(terms)
        self._unclear = [hole for term in terms if (hole := _unclear_promotion(term, terms))]
        journals = [term.journal for term in terms] + [journal for term in terms for _, journal in term.links]
        self._holes = {each: self._holes_of(each) for each in journals if each is not None}

    def source(self, at_ms: int) -> Source | None:
        """Return the files with the data of a time; None if it is before all of them."""
        source = self._source_by_clock(at_ms)
        for hole in self._unclear:
            if source is not None and hole.from_ms <= at_ms <= hole.until_ms:
                return source._replace(problem=hole.reason)
        return source

    def _source_by_clock(self, at_ms: int) -> Source | None:
        count = bisect_right(self._periods, at_ms, key=attrgetter("from_ms"))
        if count == 0:
            return None
        period = self._periods[count - 1]
        primary = self._primary(period, at_ms)
        if primary is not None and not primary.problem:
            return primary
        replicas = self._replicas(period, at_ms)
        usable = [each for each in replicas if not each.problem]
        if usable:
            return max(usable, key=lambda each: each.journal.offset_at(each.span.state.replication_id, at_ms))
        return primary or next(iter(replicas), None)

    def has_ended(self, at_ms: int) -> bool:
        """Return whether the shard's last primary has left it, or its files end, before a time."""
        last = self._periods[-1]
        return last.term.journal is not None and last.certain_until_ms < at_ms

    def rivals(self, source: Source, at_ms: int) -> list[Journal]:
        """Return the other nodes that regarded themselves as the primary at a time, and have written since."""
        count = bisect_right(self._periods, at_ms, key=attrgetter("from_ms"))
        since_ms = self._periods[max(0, count - 1)].from_ms + 1
        return [
            term.journal
            for term in self._terms
            if term.journal is not None and term.journal is not source.journal and at_ms < term.until_ms
            if any(
                span.state.is_primary and next(span.changes(since_ms, at_ms), None)
                for span in term.journal.spans_between(since_ms, at_ms)
            )
        ]

    def turning_points(self) -> set[int]:
        """Return all times at which source() can differ from the millisecond before."""
        times = {at_ms for period in self._periods for at_ms in (period.from_ms, period.certain_until_ms + 1)}
        times.update(at_ms for hole in self._unclear for at_ms in (hole.from_ms, hole.until_ms + 1))
        for journal, holes in self._holes.items():
            times.update([journal.until_ms + 1], [span.from_ms for span in journal.spans])
            times.update(at_ms for hole in holes for at_ms in (hole.from_ms, hole.until_ms + 1))
            times.update(
                _caught_up_ms(term, journal, name) + 1
                for term in self._terms
                for name in term.replication_ids & journal.offsets.keys()
            )
        return times

    def stretches(self) -> Iterator[Stretch]:
        """Yield the parts of the files that have the shard's commands, in their order."""
        ranges = pairwise(sorted(self.turning_points()))
        previous: Journal | None = None
        previous_ms = 0
        for journal, group in groupby(ranges, key=lambda each: self._journal_with_commands(each[0])):
            if journal is None:
                continue
            joined = list(group)
            from_ms, next_ms = joined[0][0], joined[-1][1]
            # The last millisecond of the files can be incomplete, but only a primary's files name who has flushed.
            until_ms = next_ms if next_ms == journal.until_ms else next_ms - 1
            until_ms = max(until_ms, self._inherited_until_ms(journal, next_ms))
            for span in journal.spans_between(from_ms, until_ms):
                if span.has_commands and span.state.shard_id == self.id:
                    start = 0
                    if previous is not None and not span.state.is_primary:
                        # A replica runs commands later than its primary, so by time alone it would repeat the last.
                        start = span.offset_beyond(previous.offset_at(span.state.replication_id, previous_ms), from_ms)
                    yield Stretch(span, from_ms, until_ms, start)
            previous, previous_ms = journal, until_ms

    def _inherited_until_ms(self, journal: Journal, promoted_ms: int) -> int:
        """Return the time of a primary's last write that its successor has, if their clocks disagree. Otherwise 0.

        A clock that is behind dates the promotion before that write.
        """
        for before, after in pairwise(self._periods):
            is_meant = before.term.journal is journal and after.from_ms == promoted_ms
            if is_meant and (hole := _unclear_promotion(after.term, self._terms)):
                return min(_shared_until_ms(journal, before.term, after.term), hole.until_ms)
        return 0

    def _journal_with_commands(self, at_ms: int) -> Journal | None:
        """In a hole, times are wrong or commands are missing. The commands that the primary has did still run."""
        source = self._source_by_clock(at_ms)
        if source is None or not source.problem:
            return None if source is None else source.journal
        holes = self._holes_at(source.journal, at_ms)
        is_intact = bool(holes) and not any(hole.is_damage for hole in holes)
        return source.journal if is_intact and source.span.state.is_primary else None

    def _primary(self, period: _Period, at_ms: int) -> Source | None:
        journal, span = period.term.journal, span_at(period.term.spans, at_ms)
        if journal is None or span is None:
            return None
        problem = self._describe_hole(journal, at_ms)
        if not problem and at_ms > period.certain_until_ms:
            last = format_time(period.certain_until_ms)
            if period.certain_until_ms == journal.until_ms:
                problem = f"the files in {journal.directory} end at {last}, and no other directory continues them"
            else:
                problem = f"{journal.directory} may have been replaced after {last}, by a node whose files are missing"
        return Source(journal, span, problem)

    def _replicas(self, period: _Period, at_ms: int) -> list[Source]:
        found: list[Source] = []
        for journal in self._holes:
            span = span_at(journal.spans, at_ms)
            if span is None or span.state.is_primary or span.state.replication_id not in period.term.replication_ids:
                continue
            problem = self._describe_hole(journal, at_ms)
            if at_ms > journal.until_ms:
                problem = f"the files in {journal.directory} end at {format_time(journal.until_ms)}"
            elif not span.state.is_linked and not self._has_last_data(period, journal, span, at_ms):
                problem = f"the replica in {journal.directory} was not connected"
            elif period.certain_until_ms < at_ms <= _caught_up_ms(period.term, journal, span.state.replication_id):
                problem = f"the replica in {journal.directory} was still catching up"
            found.append(Source(journal, span, problem and f"the primary's files are missing, and {problem}"))
        return found

    def _has_last_data(self, period: _Period, replica: Journal, span: Span, at_ms: int) -> bool:
        """Return whether a replica has more than its primary, which has stopped and has lost the end of its file."""
        name, primary = span.state.replication_id, period.term.journal
        if primary is None or at_ms > period.certain_until_ms:
            return False
        offset = replica.offset_at(name, at_ms)
        stops = [each for each in primary.interruptions if each.replication_id == name and each.offset < offset]
        return not self._went_further(name, offset) and any(each.from_ms <= at_ms <= each.until_ms for each in stops)

    def _went_further(self, replication_id: str, offset: int) -> bool:
        return self._stream_ends.get(replication_id, 0) > offset + PING_BYTES

    def _holes_of(self, journal: Journal) -> list[Hole]:
        return journal.holes + [
            Hole(each.from_ms, each.until_ms, "other nodes had further writes")
            for each in journal.interruptions
            if self._went_further(each.replication_id, each.offset)
        ]

    def _holes_at(self, journal: Journal, at_ms: int) -> list[Hole]:
        return [hole for hole in self._holes[journal] if hole.from_ms <= at_ms <= hole.until_ms]

    def _describe_hole(self, journal: Journal, at_ms: int) -> str:
        for hole in self._holes_at(journal, at_ms):
            end = "on" if hole.until_ms == FOREVER_MS else f"to {format_time(hole.until_ms)}"
            return f"{journal.directory} lacks the time from {format_time(hole.from_ms)} {end}: {hole.reason}"
        return ""


def _unclear_promotion(term: Term, terms: list[Term]) -> Hole | None:
    """Return the times at which a term may have begun, or None if the clocks agree about that."""
    if term.journal is None or not term.is_promoted:
        return None
    journal, span = term.journal, term.spans[0]
    index = journal.spans.index(span)
    steps = [step for step in journal.clock_steps if step.span_count <= index]
    times = [span.from_ms, span.clock_ms]
    times += [min(span.from_ms, step.new_ms) for step in journal.clock_steps[len(steps) :]]
    name = span.state.previous_id
    primary = next((each.journal for each in terms if name in each.replication_ids), None)
    if primary is not None and (ahead_ms := _ahead_ms(journal, primary, name)) is not None:
        times.append(span.clock_ms - ahead_ms)
    elif steps:
        times.append(span.clock_ms + steps[-1].old_ms - steps[-1].new_ms)
    if max(times) - min(times) <= CLOCK_ERROR_MS:
        return None
    from_ms, until_ms = min(times) - CLOCK_ERROR_MS, max(times) + CLOCK_ERROR_MS
    reason = (
        f"the node in {journal.directory} became the primary between {format_time(from_ms)} and "
        f"{format_time(until_ms)}, and the clocks disagree about when"
    )
    return Hole(from_ms, until_ms, reason)


def _ahead_ms(replica: Journal, primary: Journal, replication_id: str) -> int | None:
    """Return how far a replica's clock was ahead, by the write that has reached it fastest. None: no write tells."""
    sent = _steady_offsets(primary, replication_id)
    delays = [
        at_ms - sent[index][0]
        # The first offset is where the replica began, which the primary may have reached long before.
        for at_ms, offset in _steady_offsets(replica, replication_id)[1:][-_CLOCK_SAMPLES:]
        if 0 < (index := bisect_left(sent, offset, key=itemgetter(1))) < len(sent)
    ]
    return min(delays, default=None)


def _steady_offsets(journal: Journal, replication_id: str) -> list[tuple[int, int]]:
    """Return the times and offsets of a stream since the clock was last set during it."""
    counts = {span.state.replication_id: count for count, span in enumerate(journal.spans, start=1)}
    count = counts.get(replication_id, 0)
    steps = [max(step.old_ms, step.new_ms) for step in journal.clock_steps if step.span_count <= count]
    samples = journal.offsets.get(replication_id, [])
    return samples[bisect_right(samples, max(steps, default=0), key=itemgetter(0)) :]


def _caught_up_ms(term: Term, replica: Journal, replication_id: str) -> int:
    """Return when a replica has got the last write that its primary's files have.

    A copy of the primary's files can end before that. If the replica stood in at once, the data would go back in time,
    and a flush would be listed twice.
    """
    if term.journal is None:
        return 0
    wanted = term.journal.offset_at(replication_id, FOREVER_MS) - PING_BYTES
    samples = replica.offsets.get(replication_id, [])
    return next((at_ms for at_ms, offset in samples if offset >= wanted), replica.until_ms) if wanted > 0 else 0


def find_shards(journals: list[Journal]) -> list[Shard]:
    """Raises HistoryError if nodes outside a cluster have nothing to do with each other."""
    terms = [term for journal in journals for term in _terms_of(journal)]
    by_id = {(term.shard_id, name): term for term in terms for name in term.replication_ids}
    for journal in journals:
        for span in _links_of(journal):
            key = span.state.shard_id, span.state.replication_id
            if key not in by_id:
                by_id[key] = Term(key[0], None, replication_ids={key[1]})
                terms.append(by_id[key])
            by_id[key].links.append((span.from_ms, journal))
    by_shard: defaultdict[str, list[Term]] = defaultdict(list)
    for term in terms:
        by_shard[term.shard_id].append(term)
        for journal in journals:
            for name in term.replication_ids:
                term.ancestors |= journal.ancestors.get(name, {})
    _require_related(by_shard.get("", []))
    stream_ends = _stream_ends(journals)
    return [Shard(each, stream_ends) for each in by_shard.values()]


def _terms_of(journal: Journal) -> list[Term]:
    terms: list[Term] = []
    # The replication ID that the node has last followed since it was a primary.
    followed = ""
    for span in journal.spans:
        state, term = span.state, terms[-1] if terms else None
        if term is not None and term.demoted_ms is None and not (state.is_primary and state.shard_id == term.shard_id):
            term.demoted_ms = span.from_ms
        if not state.is_primary:
            followed = state.replication_id if state.is_linked else followed
            continue
        # A restarted primary is briefly a replica if it takes its own last writes back. That is no new term.
        if term is None or (term.demoted_ms is not None and followed not in term.replication_ids):
            terms.append(term := Term(state.shard_id, journal))
        term.spans.append(span)
        term.replication_ids.add(state.replication_id)
        term.demoted_ms, followed = None, ""
    return terms


def _links_of(journal: Journal) -> Iterator[Span]:
    """Yield each span with which a replica begins to follow a stream."""
    for name, spans in groupby(journal.spans, key=lambda span: span.state.is_linked and span.state.replication_id):
        if name:
            yield next(spans)


def _stream_ends(journals: list[Journal]) -> dict[str, int]:
    """Return the greatest offset that any node has reached under each replication ID."""
    reached = [(name, samples[-1][1]) for journal in journals for name, samples in journal.offsets.items()]
    reached += [each for journal in journals for ancestors in journal.ancestors.values() for each in ancestors.items()]
    return dict(sorted(reached))


def _require_related(terms: list[Term]) -> None:
    lasting = [term for term in terms if term.spans and term.demoted_ms is None]
    for one, other in combinations(lasting, 2):
        is_related = {*one.replication_ids, *one.ancestors} & {*other.replication_ids, *other.ancestors}
        have_shared_replica = {each for _, each in one.links} & {each for _, each in other.links}
        if not is_related and not have_shared_replica:
            first, second = (term.spans[0].file.path.parent for term in (one, other))
            raise HistoryError(f"{first} and {second} belong to different primaries; give the directories of one")


def _periods(terms: list[Term]) -> list[_Period]:
    # A term begins (None), or a replica connects to it.
    events: list[tuple[int, Term, Journal | None]] = [(_first_seen_ms(term), term, None) for term in terms]
    events += [(at_ms, term, journal) for term in terms for at_ms, journal in term.links]
    periods: list[_Period] = []
    for at_ms, term, replica in sorted(events, key=itemgetter(0)):
        current = periods[-1].term if periods else None
        if replica is None:
            # With a wrong clock, a term can seem to begin after its successor.
            is_over = current is not None and current.continues(term)
            takes_over = not is_over and (term.is_promoted or _counts_without_promotion(term, current))
        else:
            # After an aborted failover, the promoted node follows the old primary again.
            is_back = current is not None and replica is current.journal and current.demoted_ms is not None
            takes_over = is_back and at_ms >= _first_seen_ms(term)
        if takes_over and term is not current:
            if current is not None:
                periods[-1].certain_until_ms = _certain_until_ms(current, term, at_ms)
            periods.append(_Period(at_ms, term, term.served_until_ms()))
    return periods


def _first_seen_ms(term: Term) -> int:
    if term.is_promoted:
        return term.spans[0].from_ms
    return min([span.from_ms for span in term.spans[:1]] + [at_ms for at_ms, _ in term.links])


def _counts_without_promotion(term: Term, current: Term | None) -> bool:
    """A new or emptied node starts as a primary, too, until somebody makes it a replica. Its data are nobody's."""
    if term.links:
        return True
    if term.shard_id:
        return current is None or any(span.slots for span in term.spans)
    has_base = sum(file.size_bytes for file in term.spans[0].file.earlier) > _EMPTY_BASE_BYTES
    has_data = has_base or any(span.has_commands for span in term.spans)
    return term.demoted_ms is None or (current is None and has_data)


def _certain_until_ms(term: Term, successor: Term, seen_ms: int) -> int:
    """Return until when no unknown primary can have served between two terms."""
    if term.journal is None:
        return 0
    if successor.journal is not None and successor.journal.spans[0] is not successor.spans[0]:
        # The successor's files reach back to before its term.
        return seen_ms
    if not successor.continues(term):
        return term.served_until_ms()
    return _shared_until_ms(term.journal, term, successor)


def _shared_until_ms(journal: Journal, term: Term, successor: Term) -> int:
    """Return until when the successor has all writes of a term, by the clock of that term's `journal`."""
    shared = [
        at_ms
        for name in term.replication_ids
        for at_ms, offset in journal.offsets.get(name, [])
        if offset <= successor.ancestors.get(name, -1)
    ]
    return min(max(shared, default=term.spans[0].from_ms - 1), term.until_ms)
