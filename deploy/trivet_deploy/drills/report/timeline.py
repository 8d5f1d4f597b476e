"""The events of a drill in order: faults, what sentinels saw, new roles of nodes, and what workers noticed."""

import math
import re
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

import attrs

from trivet_deploy.admin.watch.sentences import SentinelSentences
from trivet_deploy.drills.checkers.application import ending, outage_periods
from trivet_deploy.drills.checkers.findings import Findings
from trivet_deploy.drills.checkers.responses import CALM_S, SLOW_PROBE_MS
from trivet_deploy.drills.recording import FAULT, NOTE, REPAIR, Event, Probe, Recording, Role
from trivet_deploy.tables import printable
from trivet_wire.addresses import Address

# Several sentinels report the same event within this time. Votes can arrive after the announcement of the leader.
_SAME_EVENT_S: Final = 1.0
# The other events of sentinels are routine.
_NOTABLE_EVENTS: Final = ("+odown", "-failover-abort-no-good-slave", "-failover-abort-slave-timeout")
_DATA_ROLES: Final = (Role.PRIMARY, Role.REPLICA)


@attrs.frozen
class Entry:
    """One line of the timeline. `source` is `fault`, `repair`, `sentinels`, `nodes`, `drill`,
    `drill's clients`, or `application` for the user's own.

    `event` is the name of a sentinel's event, such as `+switch-master`. An entry `is_routine` if it is a usual step of
    each failover, such as a vote. The page of the report folds those.
    """

    time_s: float
    source: str
    text: str
    event: str = ""
    is_routine: bool = False


def make_timeline(findings: Findings) -> list[Entry]:
    """Return all entries in the order of their times."""
    recording = findings.recording
    entries = recorded_entries(recording)
    entries += _probe_entries(recording)
    entries += _traffic_entries(recording)
    for double in findings.double_primaries:
        text = f"{' and '.join(double.processes)} both take writes for {double.ended_s - double.started_s:.2f} s"
        entries.append(Entry(double.started_s, "nodes", text))
    for outage in findings.outages:
        slots = slots_text(recording.shards[outage.shard])
        entries.append(Entry(outage.started_s, "drill's clients", f"writes to {slots} stop"))
        if outage.ended_s is not None:
            duration_s = outage.ended_s - outage.started_s
            entries.append(
                Entry(outage.ended_s, "drill's clients", f"writes to {slots} succeed again after {duration_s:.2f} s")
            )
    return sorted(entries, key=lambda entry: entry.time_s)


def recorded_entries(recording: Recording) -> list[Entry]:
    """Return the entries in order, without those that need the end of the drill: what workers noticed."""
    entries = [
        *_drill_entries(recording),
        *_sentinel_entries(recording),
        *_role_entries(recording),
        *_exit_entries(recording),
    ]
    return sorted(entries, key=lambda entry: entry.time_s)


def slots_text(slots: tuple[int, int]) -> str:
    return f"slots {slots[0]}\N{EN DASH}{slots[1]}"


def _drill_entries(recording: Recording) -> Iterator[Entry]:
    for event in recording.events:
        if event.kind in (FAULT, REPAIR, NOTE):
            yield Entry(event.time_s, "drill" if event.kind == NOTE else event.kind, f"{event.source}: {event.text}")


def _exit_entries(recording: Recording) -> Iterator[Entry]:
    if recording.application is not None:
        for name, command in recording.application.commands.items():
            if command.ended_s is not None:
                yield Entry(command.ended_s, "application", f"the {name} {ending(command)}")


def _traffic_entries(recording: Recording) -> Iterator[Entry]:
    if recording.application is None or (traffic := recording.application.traffic) is None:
        return
    for start_s, end_s in outage_periods(traffic):
        yield Entry(start_s, "application", "the application's outage begins")
        if all(gap.is_over for gap in traffic.gaps if gap.started_s < end_s):
            yield Entry(end_s, "application", f"the application works again after {end_s - start_s:.2f} s")


def _probe_entries(recording: Recording) -> Iterator[Entry]:
    """Yield the beginning and the end of each period in which the probes of a URL have failed or were slow."""
    for name, probes in recording.application.probes_by_url().items() if recording.application else ():
        url = printable(name)
        last_bad: Probe | None = None
        for probe in probes:
            if probe.error or probe.latency_ms >= SLOW_PROBE_MS:
                if last_bad is None:
                    text = printable(probe.error) or f"a response takes {probe.latency_ms / 1000:.2f} s"
                    yield Entry(probe.started_s, "application", f"probes of {url}: {text}")
                last_bad = probe
            elif last_bad and (probe.started_s - last_bad.started_s >= CALM_S or probe is probes[-1]):
                yield Entry(last_bad.ended_s, "application", f"probes of {url} succeed again")
                last_bad = None


def _sentinel_entries(recording: Recording) -> Iterator[Entry]:
    """Yield the sentences for the events of sentinels, one for all that report the same."""
    events = sorted((event for event in recording.events if event.kind[0] in "+-"), key=lambda event: event.time_s)
    sentences = SentinelSentences(_names(recording, events), len({event.source for event in events}))
    yielded_s: dict[str, float] = {}
    votes = iter(events)
    vote = next(votes, None)
    # By sentinel and group: the last event that tells whether the primary is down.
    states: dict[tuple[str, str], str] = {}
    for event in events:
        while vote is not None and vote.time_s <= event.time_s + _SAME_EVENT_S:
            sentences.note_vote(vote.source, vote.kind, vote.text)
            vote = next(votes, None)
        text = sentences.sentence(event.source, event.kind, event.text)
        group = (event.source, event.text.removeprefix("master ").partition(" ")[0])
        if event.kind in ("+odown", "-odown", "+switch-master"):
            states[group] = event.kind
        elif event.kind == "+try-failover" and recording.uses_sync and states.get(group) == "+odown":
            text += ", but with --sync the takeover does not wait for them"
        if text and event.time_s - yielded_s.get(text, -math.inf) > _SAME_EVENT_S:
            yielded_s[text] = event.time_s
            yield Entry(event.time_s, "sentinels", text, event.kind, event.kind not in _NOTABLE_EVENTS)


def _names(recording: Recording, events: Sequence[Event]) -> dict[Address, str]:
    """Return the names of the processes by their addresses in the texts of events."""
    # Servers on several hosts can have the same port.
    ports = list(recording.ports.values())
    by_port = {str(port): name for name, port in recording.ports.items() if ports.count(port) == 1}
    words = [event.text.split(" ") for event in events]
    words += [re.split("[ ,:]", event.text) for event in events if event.kind == "+record"]
    return {
        Address(host, int(port)): by_port[port] for each in words for host, port in pairwise(each) if port in by_port
    }


def _role_entries(recording: Recording) -> Iterator[Entry]:
    """Yield the times when a process became a primary or a replica, and was the other one before."""
    roles: dict[str, Role] = {}
    for change in recording.roles:
        if change.role in _DATA_ROLES:
            if roles.get(change.process, change.role) != change.role:
                text = f"{change.process} is a {change.role}"
                yield Entry(change.time_s, "nodes", text, is_routine=change.role == Role.REPLICA)
            roles[change.process] = change.role
