"""Compares an application's work before and after a fault.

Work that was steady before must return: with as many connections that wait for it, on as many keys, and with the same
settings of its connections. Silence is excused only by evidence that the work was not due: it was rare and random, it
has filled a cache that no longer misses, or the next phase has taken its place.
"""

import re
from collections.abc import Collection
from fnmatch import fnmatchcase
from typing import Final

import attrs

from trivet_deploy.drills.recording import TrafficRecord, Wait
from trivet_deploy.faults.activities import Activity, Rhythm, Work

# One process of an application can write to the new primary while another still writes to the old one.
_WITHOUT_READONLY_S: Final = 1.0
_STEADY_BEATS: Final = 3
_STEADY_SPAN_S: Final = 0.7
_LATE_S: Final = 0.5
# The pauses of a timer differ by at most this fraction, and fill at least this share of the time.
_JITTER: Final = 0.05
_TIMER_SHARE: Final = 0.6
_CHANCE_MAX: Final = 1e-4
# Work gets this long to return before an excuse counts.
_GRACE_S: Final = 3.0
_FILL_SHARE: Final = 0.8
_PHASE_BEATS: Final = 5
_TAKER_IDLE_S: Final = 2.0
_RATE_SHARE: Final = 0.7
_WORD: Final = re.compile(r"[A-Za-z*]+")


@attrs.frozen
class Loss:
    """An activity, in its latest state, that has not returned. If only a part is missing, `detail` and `cause` say so.

    With an `excuse`, the loss does not fail the drill.
    """

    activity: Activity
    detail: str = ""
    cause: str | None = None
    excuse: str | None = None

    @property
    def text(self) -> str:
        return f"{self.activity.text} ({self.detail})" if self.detail else self.activity.text


def is_steady(rhythm: Rhythm, now_s: float) -> bool:
    """Return whether it has recurred, in more than two bursts, and has not ended since."""
    if rhythm.beats < _STEADY_BEATS or rhythm.span_s < max(_STEADY_SPAN_S, 1.25 * rhythm.pauses_s[0]):
        return False
    return now_s - rhythm.last_s <= 2 * rhythm.pause_s + _LATE_S


def is_due(rhythm: Rhythm, watched_s: float, silence_s: float) -> bool:
    """Return whether chance cannot explain this long a silence of work that the drill has watched for `watched_s`."""
    equal = [each for each in rhythm.pauses_s if abs(each - rhythm.pause_s) <= _JITTER * rhythm.pause_s]
    if len(equal) > 1 and sum(equal) >= _TIMER_SHARE * watched_s:
        return True
    # The chance that requests at random times have all fallen into the time before the silence.
    return (watched_s / (watched_s + silence_s)) ** rhythm.beats < _CHANCE_MAX


def is_waiting(activity: Activity, faulty_ports: Collection[int]) -> bool:
    """Return whether it is blocked or subscribed at a server that can answer."""
    return any(port not in faulty_ports for port in activity.waits_at)


def is_refused(activity: Activity, now_s: float) -> bool:
    is_recent = activity.refusal == "READONLY" and now_s - activity.refused_s < _WITHOUT_READONLY_S
    return is_recent or activity.refused_s > activity.worked_s


def may_end(activity: Activity, patterns: Collection[str]) -> bool:
    keys = [activity.name, *(activity.keys or ())]
    names = {name.lower() for key in keys for name in (activity.command, key, f"{activity.command} {key}".strip())}
    return any(each.lower() == name or fnmatchcase(name, each.lower()) for each in patterns for name in names)


class Comparison:
    """The expected activities of `traffic`, at the end of a wait."""

    def __init__(self, traffic: TrafficRecord, wait: Wait) -> None:
        self._traffic = traffic
        self._wait = wait
        self._waited_s = wait.summary.time_s - wait.started_s
        self._latest = {each.id: each for each in wait.summary.activities}
        self._before = {each.id: each for each in traffic.before.activities}
        steady = {each.id for each in (*traffic.expected, *traffic.spared)}
        self._others = [each for each in self._latest.values() if each.id not in steady and each.work is not Work.PINGS]

    def losses(self) -> list[Loss]:
        required = (each for each in self._traffic.expected if not may_end(each, self._traffic.may_end))
        return [loss for each in required if (loss := self._loss(each, self._latest.get(each.id, each))) is not None]

    def missing(self) -> list[Loss]:
        return [each for each in self.losses() if each.excuse is None]

    def new_work(self) -> list[Activity]:
        """Return what has first appeared after the fault, unless it is known work under a new name."""
        new = (each for each in self._others if each.id not in self._before and each.successes)
        return [each for each in new if not any(_is_renamed(old, each) for old in self._traffic.expected)]

    def _loss(self, old: Activity, now: Activity) -> Loss | None:
        if now.has_left and now.leaves - old.leaves >= max(1, self._traffic.waiters.get(old.text, 0)):
            return None
        if not self._works(now):
            return None if self._has_new_name(old) else Loss(now, excuse=self._excuse(old, now))
        if lost := [each for each in old.state if each not in now.last_state]:
            return Loss(now, f"without {', '.join(lost)}", "lost-state")
        if self._wait.has_exited:
            return None
        for (found, wanted), unit in ((self._connections(old, now), "connections"), (self._keys(old), "keys")):
            if found < wanted:
                cause = "not-resubscribed" if old.work is Work.SUBSCRIPTION else "gave-up"
                is_stuck = any(port in self._wait.faulty_ports for port in now.waiters)
                detail = f"{wanted - found} of {wanted} {unit}"
                return Loss(now, detail, "no-timeout" if is_stuck else cause, self._excuse(old, now))
        return None

    def _works(self, activity: Activity) -> bool:
        wait = self._wait
        if is_waiting(activity, wait.faulty_ports):
            return True
        if wait.has_exited:
            return activity.asked_s > wait.since_s or activity.text in wait.seen_waiting
        if activity.work in (Work.SUBSCRIPTION, Work.TRACKING) and self._traffic.waiters.get(activity.text):
            return False
        return activity.asked_s > wait.since_s and not is_refused(activity, wait.summary.time_s)

    def _has_new_name(self, old: Activity) -> bool:
        """A channel or a queue can get a random name with each connection, and a new key can be in another shard."""
        return any(
            _is_renamed(old, new) and self._works(new) and len(new.waiters) >= self._traffic.waiters.get(old.text, 0)
            for new in self._others
            if new.id not in self._before or (new.name == old.name and old.keys)
        )

    def _connections(self, old: Activity, now: Activity) -> tuple[int, int]:
        """Return how many connections work for it now, and how many did before."""
        wait, wanted = self._wait, self._traffic.waiters.get(old.text, 0) - (now.leaves - old.leaves)
        takers = sum(each > wait.since_s for each in now.taken_s)
        rate = (now.successes - wait.successes.get(str(old.id), 0)) / max(self._waited_s, _GRACE_S)
        old_rate = old.successes / max(wait.began_s - old.first_s, _STEADY_SPAN_S)
        # Workers do not block while they clear the backlog of the outage.
        has_backlog = not now.waiters and (takers >= wanted or _RATE_SHARE * rate > old_rate)
        is_busy = old.work is Work.BLOCKING and has_backlog and self._waited_s >= wait.timeout_s
        if (found := max(1, wait.waiters.get(old.text, 0))) < wanted and not is_busy:
            return found, wanted
        # Fewer connections alone can be a smaller pool, and fewer requests alone a busy machine.
        old_takers = sum(each > wait.began_s - _TAKER_IDLE_S for each in old.taken_s)
        return max(1, takers), old_takers if rate < _RATE_SHARE * old_rate and not now.waits_at else 0

    def _keys(self, old: Activity) -> tuple[int, int]:
        """Return on how many keys it works now, and did steadily before, such as one heartbeat for each thread."""
        wait, alike = self._wait, [each for each in self._latest.values() if each.text == old.text]
        if not old.keys or any(each.keys is None for each in alike):
            return 0, 0
        before = [key for each in self._before.values() if each.text == old.text for key in (each.keys or {}).values()]
        found = sum(key.last_s > wait.since_s for each in alike for key in (each.keys or {}).values())
        return found, sum(is_steady(key, wait.began_s) and self._is_due(key) for key in before)

    def _is_due(self, rhythm: Rhythm) -> bool:
        return is_due(rhythm, self._traffic.watched_s, self._wait.timeout_s)

    def _excuse(self, old: Activity, now: Activity) -> str | None:
        wait = self._wait
        is_early = self._waited_s < min(wait.timeout_s, _GRACE_S + old.rhythm.pause_s) and not wait.has_exited
        if is_early or now.stuck_at or self._traffic.waiters.get(old.text) or is_refused(now, wait.summary.time_s):
            return None
        working = [each for each in self._latest.values() if each.database == old.database and self._works(each)]
        if not self._is_due(old.rhythm) and any(each.work is not Work.PINGS for each in working):
            return "too rare to judge"
        reads = [each for each in working if each.text == old.filled]
        if reads and old.fills >= _FILL_SHARE * old.successes:
            # In a cluster, the misses of the other shards go on meanwhile.
            reads = [each for each in reads if each.shard == old.shard] or reads
            if all(each.missed_s <= max(wait.since_s, now.worked_s) for each in reads):
                return "the cache no longer misses"
        if any(each in working and self._is_next_phase(each, now) for each in self._others):
            return "other work has followed"
        return None

    def _is_next_phase(self, new: Activity, ended: Activity) -> bool:
        """Return whether `new` has begun when the other ended, or is an earlier phase that has come round again."""
        earlier = self._before.get(new.id, Activity(new.work)).rhythm
        phase = new.rhythm if new.first_s >= ended.worked_s else earlier
        # Slow work, such as a heartbeat, runs beside the phases of fast work, and is not one of them.
        if ended.rhythm.pause_s > max(_LATE_S, 2 * phase.span_s / max(1, phase.beats)):
            return False
        is_dense = phase.beats >= _PHASE_BEATS and phase.pause_s <= (_LATE_S if phase is earlier else 2 * _LATE_S)
        return new.work is not Work.BLOCKING and is_dense and new.rhythm.beats - earlier.beats >= _PHASE_BEATS


def _is_renamed(old: Activity, new: Activity) -> bool:
    """Return whether the two differ only in their shards, or wait for names that differ in one word."""
    old_words, new_words = _WORD.findall(old.name), _WORD.findall(new.name)
    if (old.command, old.database, len(old_words)) != (new.command, new.database, len(new_words)):
        return False
    changed = [first for first, second in zip(old_words, new_words, strict=True) if first != second]
    return new.name == old.name or (bool(new.waiters) and len(changed) <= 1)
