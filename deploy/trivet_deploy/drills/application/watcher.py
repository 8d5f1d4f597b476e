"""Follows the application's traffic through the relay, and waits for what a drill must see in it.

start()          before the application starts
choose_shard()   before the first fault: learns what the application keeps doing, and where
run()            from then on: measures its outages
changed()        after each fault and repair
hold_outage()    after a kill: lets slow work meet the outage, too
has_recovered()  again and again while the drill keeps a fault
finish()         when all servers are back

The relay has a clock of its own. Summaries and waits have its times; gaps and samples have those of the drill.
"""

import math
import random
from collections import Counter, deque
from collections.abc import Callable, Collection, Sequence
from functools import partial
from itertools import cycle, islice
from typing import Final

import attrs
import trio

from trivet_deploy.drills.checkers.availability import OUTAGE_MIN_S
from trivet_deploy.drills.checkers.comparison import (
    Comparison,
    is_due,
    is_refused,
    is_steady,
    is_waiting,
    may_end,
    needs_faulty_node,
)
from trivet_deploy.drills.checkers.excess import multiplied_writes
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import NOTE, Gap, RequestCounts, TrafficRecord, Wait, WriteCounts
from trivet_deploy.faults.activities import Activity, ActivityId, Work
from trivet_deploy.faults.links import Links
from trivet_deploy.faults.traffic import REDIRECTIONS, Summary, WatchedServers

# The drill's own clients have this name, by which the relay tells them from the application.
OWN_NAME: Final = "trivet-drill"
_INTERVAL_S: Final = 0.1
# Long enough to see a job that runs every five seconds.
LEARN_S: Final = 5.5
# For the drill's own workers, and for a job that could be done before the fault.
BRIEF_LEARN_S: Final = 1.0
_COUNTS_KEPT: Final = 20
# Work with shorter pauses meets each failover anyway.
_SLOW_S: Final = 0.75
_HOLD_MAX_S: Final = 100.0
_LONG_JOB_FACTOR: Final = 3
# The relay needs a moment to notice a kill.
_NOTICE_S: Final = 0.2
_PATIENCE_S: Final = 2.0
# Many applications send PING long before they begin to work.
_ONLY_PINGS_S: Final = 10.0
_RETURN_S: Final = 5.0
# Writes count as multiplied only if they stay so in this many further periods, in which a backlog would end.
_TALLIES: Final = 3
_TALLY_S: Final = 3.0
_LOST_REPLIES_MIN: Final = 3
LOST_REPLIES_MAX: Final = 12


class Watcher:
    """`timeout_s` limits each wait for a request. `has_exited` tells whether the application has ended."""

    def __init__(
        self, links: Links, layout: WatchedServers, recorder: Recorder, timeout_s: float, has_exited: Callable[[], bool]
    ) -> None:
        self.record = TrafficRecord()
        self.learn_s = LEARN_S if layout.own_name else BRIEF_LEARN_S
        self._links = links
        self._layout = layout
        self._recorder = recorder
        self._timeout_s = timeout_s
        self._has_exited = has_exited
        self._summary = Summary()
        # The time of trio minus that of the relay. It is never too high, so no request seems later than it was.
        self._offset_s = -math.inf
        self._primary = 0
        self._faulty_ports: list[int] = []
        # When the last fault or repair took effect, and the first one of the primary.
        self._changed_s: float | None = None
        self._struck_s: float | None = None
        self._seen_waiting: set[str] = set()

    async def start(self) -> None:
        await self._ask(partial(self._links.watch_traffic, self._layout))

    async def has_connected(self) -> bool:
        """Return whether the application has sent anything. The proxy connects to the other servers by itself."""
        summary, proxy = await self._ask(), self._layout.proxy
        if proxy is None:
            return bool(summary.connected_s)
        return str(proxy) in summary.connected_s or any(each.work is not Work.PINGS for each in summary.activities)

    async def choose_shard(self, primaries: Sequence[int], chosen: int | None, rng: random.Random) -> int:
        """Return `chosen`, or else a shard whose primary has the most activities. `primaries` are ports."""
        lasting = await self._lasting_activities()
        kinds = [len({each.text for each in lasting if _uses(each, [port])}) for port in primaries]
        if chosen is None:
            chosen = rng.choice([shard for shard, count in enumerate(kinds) if count == max(kinds)])
        self._primary = primaries[chosen]
        self.record.shard, self.record.before, self.record.spared = chosen, self._summary, lasting
        self.record.offset_s = self._drill_time_s(0)
        self._add_tally(self._summary)
        self._expect([self._primary, self._layout.proxy])
        return chosen

    def changed(self, ports: Collection[int], faulty_ports: Collection[int]) -> None:
        """A fault or repair of the servers with `ports` is in effect. Clients get no reply from the faulty ones."""
        self._faulty_ports = sorted(faulty_ports)
        self._changed_s = trio.current_time() - self._offset_s
        if self._struck_s is None and self._primary in ports:
            self._struck_s = self._changed_s
            self._seen_waiting.clear()
        self._expect(ports)

    @property
    def slowest_pause_s(self) -> float:
        """The longest usual pause among the requests that must return, or 0 if all are frequent."""
        record = self.record
        rhythms = [
            each.rhythm
            for each in record.expected
            if not (record.waiters.get(each.text) or may_end(each, record.may_end))
        ]
        slow = [each for each in rhythms if each.pause_s > _SLOW_S and is_due(each, record.watched_s, self._timeout_s)]
        return max((each.pause_s for each in slow), default=0.0)

    async def hold_outage(self, ports: Sequence[int]) -> None:
        """Keep the application from the nodes that can take over, until its slowest work has met the outage."""
        if self._layout.proxy is not None:
            return
        await self._until(lambda now: not self._busy(now), _NOTICE_S)
        busy, kept_out = self._busy(self._summary), self._summary.kept_out
        pause_s = max([self.slowest_pause_s, *(each.longest_pause_s for each in busy)])
        if not (pause_s or busy):
            return
        hold_s = min(pause_s + _PATIENCE_S, _HOLD_MAX_S)
        self._recorder.add_event("drill", NOTE, f"holds the outage for {hold_s:.0f} s, to reach the slowest work")
        await self._ask(partial(self._links.keep_out, ports))
        await self._pass_time(hold_s)
        # If no node runs, the application's connections are refused, and the drill does not see its requests.
        if busy and ports and self._summary.kept_out == kept_out:
            # The current job can take longer than all that the drill has seen.
            limit_s = min(_LONG_JOB_FACTOR * hold_s, self._timeout_s)
            if await self._until(lambda now: now.kept_out > kept_out, limit_s):
                await self._pass_time(_PATIENCE_S)
            else:
                self.record.is_unmet = True
        await self.heal()

    def _busy(self, summary: Summary) -> list[Activity]:
        """Return the work that can sleep through a failover, because the kill has cut none of its requests.

        A worker's jobs count in any case. Other slow work counts only if nothing else has met the outage, or soon will.
        """
        record, listening = self.record, (Work.SUBSCRIPTION, Work.NOTIFICATIONS, Work.TRACKING)
        cut = {each.id for each in summary.activities if each.cut_s > record.before.time_s}
        requests = [each for each in record.expected if each.work not in listening]
        slow = [each for each in requests if each.id not in cut and not 0 < each.longest_pause_s <= _SLOW_S]
        return [
            each
            for each in slow
            if (each.work is Work.BLOCKING or each.taken_s or slow == requests) and not may_end(each, record.may_end)
        ]

    async def _pass_time(self, seconds: float) -> None:
        end_s = trio.current_time() + seconds
        await self._until(lambda _: trio.current_time() >= end_s, seconds)

    def restored(self) -> None:
        self._faulty_ports = []

    async def has_recovered(self, timeout_s: float) -> bool:
        """Return whether all that the faults have reached works again. The last call decides the verdict."""
        if self._changed_s is None:
            return True
        has_exited, began_s = self._has_exited(), self.record.before.time_s
        # A job that is done cannot answer later faults.
        since_s = (self._struck_s or began_s) if has_exited else self._changed_s
        summary, seen = await self._ask(), sorted(self._seen_waiting)
        if (wait := self.record.wait) is None or wait.since_s != since_s:
            successes = {str(each.id): each.successes for each in summary.activities}
            wait = Wait(summary, began_s, since_s, started_s=summary.time_s, successes=successes)
        self.record.wait = attrs.evolve(
            wait,
            summary=summary,
            faulty_ports=self._faulty_ports,
            timeout_s=timeout_s,
            has_exited=has_exited,
            seen_waiting=seen,
            waiters=dict(Counter(wait.waiters) | _count_waiters(summary, self._faulty_ports)),
        )
        return not Comparison(self.record, self.record.wait).missing()

    async def is_refused(self) -> bool:
        summary, expected = await self._ask(), {each.id for each in self.record.expected}
        return any(each.id in expected and is_refused(each, summary.time_s) for each in summary.activities)

    def commands_to_lose(self) -> list[str]:
        """Return the texts of the activities that get replies. Those that can change data come first."""
        changing = (Work.WRITES, Work.SCRIPTS, Work.BLOCKING)
        expected = sorted(self.record.expected, key=lambda each: each.work not in changing)
        names = list(dict.fromkeys(each.text for each in expected if each.commands))
        return list(islice(cycle(names), min(max(len(names), _LOST_REPLIES_MIN), LOST_REPLIES_MAX)))

    async def lose_reply(self, port: int, command: str) -> bool:
        """Return whether a reply was lost. If not, the application has not sent this command again."""
        await self._ask(partial(self._links.lose_reply, port, command))
        patience_s = _PATIENCE_S + 2 * self.slowest_pause_s
        await self._until(lambda now: now.has_struck, patience_s if self._summary.lost_replies else self._timeout_s / 3)
        return (await self._ask(self._links.heal)).has_struck

    async def hang(self, port: int) -> bool:
        """Let connections to a node and the proxy hang until heal(). Return whether the application has used one."""
        await self._ask(partial(self._links.hang, [port, self._layout.proxy or port]))
        return bool(self.record.expected) and await self._until(lambda now: now.has_struck, self._timeout_s)

    async def heal(self) -> None:
        await self._ask(self._links.heal)

    async def run(self, stop: trio.Event) -> None:
        """Record the gaps of the expected activities until the application ends, or until `stop`."""
        meter = None
        while not (self._has_exited() or stop.is_set()):
            await trio.sleep(_INTERVAL_S)
            if meter is None:
                if (fault_s := self._recorder.recording.fault_s) is None:
                    continue
                meter = GapMeter(self.record.gaps, fault_s)
            summary, record = await self._ask(), self.record
            expected = {each.id: each for each in record.expected if not may_end(each, record.may_end)}
            for each in (each for each in summary.activities if each.id in expected):
                waits = is_waiting(each, self._faulty_ports)
                if waits and summary.time_s > (self._changed_s or math.inf):
                    self._seen_waiting.add(each.text)
                worked_s = self._drill_time_s(summary.time_s if waits or each.has_left else each.worked_s)
                meter.note(each, worked_s, self._drill_time_s(summary.time_s), expected[each.id].rhythm.pause_s)

    async def finish(self) -> None:
        wait = self.record.wait
        missing = [each.activity for each in Comparison(self.record, wait).missing() if not each.detail] if wait else []
        # Work that has ended for a good reason has had no outage.
        failed = {each.text for each in missing}
        self.record.gaps[:] = [gap for gap in self.record.gaps if gap.is_over or gap.activity in failed]
        if wait is not None and wait.faulty_ports and missing:
            # If the application comes to the node that has returned, that tells the cause of its failure.
            has_come = partial(needs_faulty_node, missing[0], wait)
            is_patient = not (missing[0].stuck_at or self._recorder.recording.has_budget)
            if not await self._until(has_come, _RETURN_S) and is_patient:
                await self._until(lambda now: has_come(now) or missing[0].id not in _unanswered(now), self._timeout_s)
        elif wait is not None and not (missing or self.record.has_lost_data):
            await self._count_writes(wait)
        self.record.final = await self._ask()

    async def _count_writes(self, wait: Wait) -> None:
        application = self._recorder.recording.application
        self._add_tally(wait.summary)
        self._add_tally(await self._ask())
        for _ in range(_TALLIES):
            if application is not None and multiplied_writes(application):
                await trio.sleep(_TALLY_S)
                self._add_tally(await self._ask())

    def _add_tally(self, summary: Summary) -> None:
        writes = Counter[str]()
        for each in summary.activities:
            if each.work in (Work.WRITES, Work.SCRIPTS):
                writes[each.text] += each.successes
        self.record.tallies.append(WriteCounts(self._drill_time_s(summary.time_s), dict(writes)))

    def _expect(self, ports: Collection[int | None]) -> None:
        record = self.record
        record.expected += [each for each in record.spared if _uses(each, ports)]
        record.spared = [each for each in record.spared if not _uses(each, ports)]

    async def _lasting_activities(self) -> list[Activity]:
        """Return what the application does again and again, or waits for, as opposed to what it does at its start."""
        self.record.samples.clear()
        await self._until(lambda now: bool(_work_in(now)), min(_ONLY_PINGS_S, self._timeout_s))
        if not _work_in(self._summary) and not self._has_exited():
            self._recorder.add_event("drill", NOTE, "waits until the application uses the servers (--timeout)")
        self._add_tally(self._summary)
        picture = Picture(self._summary.time_s, self.learn_s)
        await self._until(picture.is_steady_with, max(self._timeout_s, 3 * self.learn_s))
        self.record.waiters = picture.waiters
        return picture.lasting or [each for each in self._summary.activities if each.worked_s > picture.mark_s]

    async def _until(self, holds: Callable[[Summary], bool], timeout_s: float) -> bool:
        """Only the planned pauses count as time, because the application cannot act while the machine stalls."""
        waited_s = 0.0
        while not holds(await self._ask()):
            if self._has_exited() or waited_s > timeout_s:
                return False
            await trio.sleep(_INTERVAL_S)
            waited_s += _INTERVAL_S
        return True

    async def _ask(self, order: Callable[[], Summary] | None = None) -> Summary:
        asked_s = trio.current_time()
        summary = await trio.to_thread.run_sync(order or self._links.summary)
        self._offset_s = max(self._offset_s, asked_s - summary.time_s)
        if summary.time_s >= self._summary.time_s:
            self._summary = summary
            self._add_sample(summary)
        return summary

    def _add_sample(self, summary: Summary) -> None:
        samples, now_s = self.record.samples, self._drill_time_s(summary.time_s)
        if not samples or now_s - samples[-1].time_s >= OUTAGE_MIN_S:
            errors = sum(count for code, count in summary.errors.items() if code not in REDIRECTIONS)
            samples.append(RequestCounts(now_s, summary.successes, errors + summary.unanswered))

    def _drill_time_s(self, relay_s: float) -> float:
        return round(relay_s + self._offset_s + self._recorder.now_s() - trio.current_time(), 3)


class Picture:
    """Learns which activities last, from a summary every tenth of a second.

    Work lasts if it is steady, and has gone on after `mark_s`. A command that has come once may be part of the
    application's start or a slow job, so it gets `learn_s` to come again.
    """

    def __init__(self, start_s: float, learn_s: float) -> None:
        self.lasting: list[Activity] = []
        self.waiters: dict[str, int] = {}
        self.mark_s = start_s + learn_s
        self._learn_s = learn_s
        self._counts: deque[Counter[str]] = deque(maxlen=_COUNTS_KEPT)

    def is_steady_with(self, summary: Summary) -> bool:
        """Add a summary, and return whether the drill has learned enough."""
        now_s, work = summary.time_s, _work_in(summary)
        self._counts.append(_count_waiters(summary, ()))
        # Workers do not block while they work. The upper quartile is a number that they will soon reach again.
        self.waiters = {
            text: sorted(each[text] for each in self._counts)[len(self._counts) * 3 // 4]
            for text in set[str]().union(*self._counts)
        }
        # Random traffic never stops showing something new.
        is_late = now_s > self.mark_s + 2 * self._learn_s
        self.lasting = [each for each in work if self._lasts(each, now_s)]
        if not work or (is_late and all(each.worked_s < self.mark_s for each in work)):
            self.lasting = self.lasting or [each for each in summary.activities if self._lasts(each, now_s)]
        if now_s < self.mark_s or not self.lasting or any(self._awaits_reply(each, now_s) for each in work):
            return False
        return is_late or not any(self._is_undecided(each, now_s) for each in work)

    def _lasts(self, activity: Activity, now_s: float) -> bool:
        if activity.waits_at and self.waiters.get(activity.text):
            return True
        # If a server is slow to reply, the application has not paused.
        until_s = activity.worked_s if activity.stuck_at else now_s
        return activity.worked_s > self.mark_s and is_steady(activity.rhythm, until_s)

    def _awaits_reply(self, activity: Activity, now_s: float) -> bool:
        return bool(activity.stuck_at) and not self._lasts(activity, now_s)

    def _is_undecided(self, activity: Activity, now_s: float) -> bool:
        rhythm, settled_s = activity.rhythm, min(_PATIENCE_S, self._learn_s)
        if self._lasts(activity, now_s) or activity.waits_at:
            return now_s - activity.first_s < settled_s
        was_phase = rhythm.span_s > _PATIENCE_S and rhythm.pauses_s[0] < _SLOW_S
        patience_s = settled_s if was_phase else max(self._learn_s, 1.1 * rhythm.pause_s)
        return activity.first_s <= self.mark_s and now_s - activity.worked_s < patience_s


class GapMeter:
    """Adds to `gaps` the periods after `start_s` in which an activity has paused for longer than is usual for it."""

    def __init__(self, gaps: list[Gap], start_s: float) -> None:
        self._gaps = gaps
        self._start_s = start_s
        self._worked_s: dict[ActivityId, float] = {}
        self._open: dict[ActivityId, Gap] = {}

    def note(self, activity: Activity, worked_s: float, now_s: float, usual_pause_s: float) -> None:
        worked_s = self._worked_s[activity.id] = max(worked_s, self._worked_s.get(activity.id, self._start_s))
        if (gap := self._open.get(activity.id)) is None:
            if now_s - worked_s > usual_pause_s + OUTAGE_MIN_S:
                self._open[activity.id] = Gap(activity.text, worked_s, now_s)
                self._gaps.append(self._open[activity.id])
        elif worked_s > gap.started_s + OUTAGE_MIN_S:
            gap.ended_s, gap.is_over = worked_s, True
            del self._open[activity.id]
        else:
            gap.ended_s = now_s


def _work_in(summary: Summary) -> list[Activity]:
    """PING counts only if the application does nothing else."""
    return [each for each in summary.activities if each.work is not Work.PINGS]


def _count_waiters(summary: Summary, faulty_ports: Collection[int]) -> Counter[str]:
    counts = Counter[str]()
    for each in summary.activities:
        count = sum(port not in faulty_ports for port in each.waiters)
        # All connections of a pool may track keys, and a pool may shrink.
        counts[each.text] += min(count, 1) if each.work is Work.TRACKING else count
    return +counts


def _unanswered(summary: Summary) -> set[ActivityId]:
    """Return the activities to which a server owes a reply."""
    return {each.id for each in summary.activities if each.stuck_at and each.work is not Work.PINGS}


def _uses(activity: Activity, ports: Collection[int | None]) -> bool:
    return any(port in ports for port in activity.waits_at or activity.ports)
