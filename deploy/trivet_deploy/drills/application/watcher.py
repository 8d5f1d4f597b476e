"""Follows the application's traffic through the relay, and waits for what a drill must see in it.

start()          before the application starts
choose_shard()   before the first fault: learns what the application keeps doing, and where
run()            from then on: measures its outages
changed()        after each fault and repair
has_recovered()  again and again while the drill keeps a fault
finish()         when all servers are back

The relay has a clock of its own. Summaries and waits have its times; gaps and samples have those of the drill.
"""

import math
import random
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from itertools import cycle, islice
from typing import Final

import trio

from trivet_deploy.drills.checkers.application import (
    REDIRECTIONS,
    activities_text,
    is_refused,
    is_waiting,
    missing_activities,
    needs_faulty_node,
)
from trivet_deploy.drills.checkers.availability import OUTAGE_MIN_S
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import NOTE, Gap, Sample, TrafficRecord, Wait
from trivet_deploy.faults.links import Links
from trivet_deploy.faults.traffic import NEVER, Activity, ActivityId, Layout, Summary, Work

# The drill's own clients have this name, by which the relay tells them from the application.
OWN_NAME: Final = "trivet-drill"
_INTERVAL_S: Final = 0.1
_ROUNDS: Final = 3
_ROUNDS_MAX: Final = 5
_BETWEEN_ROUNDS_S: Final = 0.2
# An activity that pauses for longer, while others go on, is not expected to return after the fault.
_PATIENCE_S: Final = 2.0
# Many applications send PING long before they begin to work.
_ONLY_PINGS_S: Final = 10.0
_RETURN_S: Final = 5.0
_LOST_REPLIES_MIN: Final = 3
LOST_REPLIES_MAX: Final = 8


class Watcher:
    """`timeout_s` limits each wait for a request. `has_exited` tells whether the application has ended."""

    def __init__(
        self, links: Links, layout: Layout, recorder: Recorder, timeout_s: float, has_exited: Callable[[], bool]
    ) -> None:
        self.record = TrafficRecord()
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
        # The longest pause between two successes of each activity before the fault.
        self._pauses_s: dict[ActivityId, float] = {}

    async def start(self) -> None:
        await self._ask(partial(self._links.watch_traffic, self._layout))

    async def has_connected(self) -> bool:
        """Return whether the application has sent anything. The proxy connects to the other servers by itself."""
        summary, proxy = await self._ask(), self._layout.proxy
        if proxy is None:
            return bool(summary.connected_s)
        return str(proxy) in summary.connected_s or any(each.work is not Work.PINGS for each in summary.activities)

    async def choose_shard(self, primaries: Sequence[int], chosen: int | None, rng: random.Random) -> int:
        """Return `chosen`, or else a shard whose primary has the most kinds of activities. `primaries` are ports."""
        lasting = await self._lasting_activities()
        kinds = [len({each.work for each in lasting if _uses(each, [port])}) for port in primaries]
        if chosen is None:
            chosen = rng.choice([shard for shard, count in enumerate(kinds) if count == max(kinds)])
        self._primary = primaries[chosen]
        self.record.shard, self.record.before, self.record.spared = chosen, self._summary, lasting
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
        self.record.wait = Wait(summary, began_s, since_s, self._faulty_ports, timeout_s, has_exited, seen)
        return not missing_activities(self.record.expected, self.record.wait)

    async def is_refused(self) -> bool:
        summary, expected = await self._ask(), {each.id for each in self.record.expected}
        return any(each.id in expected and is_refused(each, summary.time_s) for each in summary.activities)

    def commands_to_lose(self) -> list[str]:
        """Return each command that can change data. If the application has none, return its other commands."""
        expected = self.record.expected
        changing = [each for each in expected if each.work in (Work.WRITES, Work.SCRIPTS, Work.BLOCKING)]
        used = [pair for each in changing for pair in each.commands.items()]
        used = used or [pair for each in expected for pair in each.commands.items()]
        # The latest come first, because the application may have sent others only at its start.
        names = list(dict.fromkeys(name for name, _ in sorted(used, key=lambda pair: -pair[1])))
        return list(islice(cycle(names), min(max(len(names), _LOST_REPLIES_MIN), LOST_REPLIES_MAX)))

    async def lose_reply(self, port: int, command: str) -> bool:
        """Return whether a reply was lost. If not, the application has not sent this command again."""
        await self._ask(partial(self._links.lose_reply, port, command))
        patience_s = _PATIENCE_S + 2 * max(self._pauses_s.values(), default=0)
        await self._until(lambda now: now.has_struck, patience_s if self._summary.lost_replies else self._timeout_s)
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
            summary, expected = await self._ask(), {each.id for each in self.record.expected}
            wait = Wait(summary, self.record.before.time_s, summary.time_s, self._faulty_ports)
            idle = {each.id for each in missing_activities(self.record.expected, wait)}
            for each in (each for each in summary.activities if each.id in expected):
                if is_waiting(each, self._faulty_ports) and summary.time_s > (self._changed_s or math.inf):
                    self._seen_waiting.add(activities_text([each]))
                worked_s = self._drill_time_s(each.worked_s if each.id in idle else summary.time_s)
                meter.note(each, worked_s, self._drill_time_s(summary.time_s), self._pauses_s.get(each.id, 0.0))

    async def finish(self) -> None:
        wait = self.record.wait
        if wait is not None and wait.faulty_ports and (missing := missing_activities(self.record.expected, wait)):
            # If the application comes to the node that has returned, that tells the cause of its failure.
            has_come = partial(needs_faulty_node, missing[0], wait)
            if not await self._until(has_come, _RETURN_S) and not missing[0].stuck_at:
                await self._until(lambda now: has_come(now) or missing[0].id not in _unanswered(now), self._timeout_s)
        self.record.final = await self._ask()

    def _expect(self, ports: Collection[int | None]) -> None:
        record = self.record
        record.expected += [each for each in record.spared if _uses(each, ports)]
        record.spared = [each for each in record.spared if not _uses(each, ports)]

    async def _lasting_activities(self) -> list[Activity]:
        """Return what the application does again and again, or waits for, as opposed to what it does at its start.

        Each round waits until the activities of the round before have worked once more. So the fault follows right
        after a sign of life from each activity that it must not end, however slow the machine is.
        """
        self.record.samples.clear()
        await self._until(lambda now: bool(_active(now, NEVER)), min(_ONLY_PINGS_S, self._timeout_s))
        with_pings = not _active(self._summary, NEVER)
        if with_pings and not self._has_exited():
            self._recorder.add_event("drill", NOTE, "waits until the application uses the servers (--timeout)")
        active, lasting = _active(self._summary, NEVER, with_pings), list[Activity]()
        for number in range(1, _ROUNDS_MAX + 1):
            await trio.sleep(_BETWEEN_ROUNDS_S)
            earlier, active = active, await self._round(active.keys(), with_pings)
            lasting = [each for each in active.values() if each.id in earlier or each.waits_at]
            if not active or (number >= _ROUNDS and active.keys() == earlier.keys()):
                break
        return lasting or list(active.values())

    async def _round(self, earlier: Collection[ActivityId], with_pings: bool) -> dict[ActivityId, Activity]:
        previous_s = self._summary.time_s
        first = await self._ask()
        awaited = {*earlier, *_active(first, previous_s, with_pings)}
        active = partial(_active, since_s=first.time_s, with_pings=with_pings)
        await self._until(lambda now: bool(active(now)), self._timeout_s)
        await self._until(lambda now: active(now).keys() >= awaited, _PATIENCE_S)
        # If a server is slow to reply, the application has not paused.
        await self._until(lambda now: active(now).keys() >= _unanswered(now), self._timeout_s)
        return active(self._summary)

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
            if not self._primary:
                self._pauses_s = dict(self._longest_pauses(summary))
            self._summary = summary
            self._add_sample(summary)
        return summary

    def _longest_pauses(self, summary: Summary) -> Iterator[tuple[ActivityId, float]]:
        earlier = {each.id: each.worked_s for each in self._summary.activities if each.worked_s > NEVER}
        for each in summary.activities:
            yield each.id, max(self._pauses_s.get(each.id, 0.0), each.worked_s - earlier.get(each.id, each.worked_s))

    def _add_sample(self, summary: Summary) -> None:
        samples, now_s = self.record.samples, self._drill_time_s(summary.time_s)
        if not samples or now_s - samples[-1].time_s >= OUTAGE_MIN_S:
            errors = sum(count for code, count in summary.errors.items() if code not in REDIRECTIONS)
            samples.append(Sample(now_s, summary.successes, errors + summary.unanswered))

    def _drill_time_s(self, relay_s: float) -> float:
        return round(relay_s + self._offset_s + self._recorder.now_s() - trio.current_time(), 3)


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
                self._open[activity.id] = Gap(activities_text([activity]), worked_s, now_s)
                self._gaps.append(self._open[activity.id])
        elif worked_s > gap.started_s + OUTAGE_MIN_S:
            gap.ended_s, gap.is_over = worked_s, True
            del self._open[activity.id]
        else:
            gap.ended_s = now_s


def _active(summary: Summary, since_s: float, with_pings: bool = False) -> dict[ActivityId, Activity]:
    """Return what waits now, or has worked since then. PING counts only if the application does nothing else."""
    found = [
        each
        for each in summary.activities
        if each.waits_at or (each.worked_s > since_s and each.work is not Work.SUBSCRIPTION)
    ]
    with_data = [each for each in found if each.work is not Work.PINGS]
    return {each.id: each for each in with_data or (found if with_pings else [])}


def _unanswered(summary: Summary) -> set[ActivityId]:
    """Return the activities to which a server owes a reply."""
    return {each.id for each in summary.activities if each.stuck_at and each.work is not Work.PINGS}


def _uses(activity: Activity, ports: Collection[int | None]) -> bool:
    return any(port in ports for port in activity.waits_at or activity.ports)
