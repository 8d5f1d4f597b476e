"""Finds traffic beyond what the application sent before the fault. That never fails a drill, but gives a pass a "but".

The sentences say only what was counted, because the traffic cannot tell why.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from trivet_deploy.drills.recording import ApplicationRecord, Probe, WriteCounts
from trivet_deploy.faults.traffic import REDIRECTIONS, Summary

# The failed attempts a second that pauses can explain: those of a few threads, a few for each usual request, or the ten
# retries that clients have by default for each probe, and a margin. These overlap, so only the largest counts.
_ATTEMPTS_OF_THREADS: Final = 50
_ATTEMPTS_PER_REQUEST: Final = 5
_ATTEMPTS_PER_PROBE: Final = 14
# Each connection that has blocked or subscribed tries beside them.
_ATTEMPTS_PER_WAITER: Final = 10
# Twice the writes, less the probes and writes that fall on different sides of a period's end.
_GROWTH: Final = 1.6
# Fewer writes give no reliable rate. More for each probe come from a loop, whose rate varies with the machine's load.
_WRITES_MIN: Final = 10
_WRITES_PER_PROBE_MAX: Final = 5
# If fewer probes leave than this share, work on a timer would seem to have grown.
_PROBE_RATE_SHARE: Final = 0.7


def excesses(application: ApplicationRecord) -> dict[str, str]:
    """Return a sentence for each excess, by the words that follow "passed, but"."""
    found = {"retries without a pause": hasty_retries(application), "writes multiplied": multiplied_writes(application)}
    return {words: sentence for words, sentence in found.items() if sentence}


def hasty_retries(application: ApplicationRecord) -> str | None:
    if (traffic := application.traffic) is None or traffic.wait is None:
        return None
    before, after = traffic.before, traffic.wait.summary
    attempts, seconds = _failures(after) - _failures(before), max(1.0, after.time_s - before.time_s)
    usual_rate = (before.successes + _failures(before)) / max(1.0, traffic.watched_s)
    explained = _ATTEMPTS_PER_WAITER * sum(traffic.waiters.values()) + max(
        _ATTEMPTS_OF_THREADS, _ATTEMPTS_PER_REQUEST * usual_rate, _ATTEMPTS_PER_PROBE * (application.probe_rate or 0)
    )
    if attempts <= explained * seconds:
        return None
    return (
        f"It has made {attempts:,} failed attempts in {seconds:.0f} s, and sent {usual_rate:.0f} requests a second "
        "before. Pause after each error, and double the pause."
    )


def multiplied_writes(application: ApplicationRecord) -> str | None:
    """Name a write that came more often for each probe in all periods since the recovery. A backlog would end."""
    traffic, probes = application.traffic, application.probes
    # A load has no fixed rate.
    if traffic is None or len(traffic.tallies) < 4 or application.load or not application.probe_rate:
        return None
    start, fault, *later = traffic.tallies
    if _probe_rate(probes, later[0], later[-1]) < _PROBE_RATE_SHARE * _probe_rate(probes, start, fault):
        return None
    for activity in traffic.expected:
        text = activity.text
        # Work that has begun late shows its rate only from then on.
        first = start if start.writes.get(text) else WriteCounts(activity.first_s + traffic.offset_s, {text: 0})
        if fault.writes.get(text, 0) - first.writes[text] < _WRITES_MIN:
            continue
        usual = _per_probe(text, probes, first, fault)
        if usual <= _WRITES_PER_PROBE_MAX and all(
            _per_probe(text, probes, *period) >= _GROWTH * usual > 0 for period in pairwise(later)
        ):
            growth = _per_probe(text, probes, later[0], later[-1]) / usual
            return (
                f"It sends {text} {growth:.1f} times as often as before the fault, at the same rate of probes. "
                "See whether each reconnection adds a handler."
            )
    return None


def _failures(summary: Summary) -> int:
    errors = sum(count for code, count in summary.errors.items() if code not in REDIRECTIONS)
    return errors + summary.unanswered + summary.turned_away


def _probe_rate(probes: Sequence[Probe], first: WriteCounts, last: WriteCounts) -> float:
    count = sum(first.time_s < each.ended_s <= last.time_s for each in probes)
    return count and count / (last.time_s - first.time_s)


def _per_probe(text: str, probes: Sequence[Probe], first: WriteCounts, last: WriteCounts) -> float:
    rate = _probe_rate(probes, first, last)
    return rate and (last.writes[text] - first.writes[text]) / (last.time_s - first.time_s) / rate
