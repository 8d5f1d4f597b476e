"""Compares an application's work before and after a fault.

Work that was steady before must return. Each activity passes through four tables at the end of this file, and in each
the first rule that applies decides:

ENDINGS  the application has ended or replaced the activity on purpose, so nothing is missing
LOSSES   the activity is missing, or a part of it
EXCUSES  the activity was not due, so its loss is only a remark
SIGNS    the traffic shows why the activity is silent

A rule is one function and one row. tests/unit/deploy/drills/test_rules.py has a case on each side of each threshold.
"""

import re
from collections.abc import Callable, Collection
from fnmatch import fnmatchcase
from typing import Final, Generic, TypeVar

import attrs

from trivet_deploy.drills.checkers.causes import Cause
from trivet_deploy.drills.recording import TrafficRecord, Wait
from trivet_deploy.faults.activities import NEVER, Activity, Rhythm, Work
from trivet_deploy.faults.traffic import REDIRECTIONS, Summary

# One process can write to the new primary while another still writes to the old one. Busy ones do so within this time.
_WITHOUT_READONLY_S: Final = 1.0
# A start can repeat a command for a moment. The limit must stay below the one second that a batch job is watched.
_STEADY_SPAN_S: Final = 0.7
# If one pause fills more of the time than this, there were only two bursts, as when two processes start in turn.
_PAUSE_SHARE_MAX: Final = 0.8
# Work may skip one beat without having ended, and a busy machine may delay the next one by this much.
_PAUSES_TO_END: Final = 2
_LATE_S: Final = 0.5
# The pauses of a timer differ only by the time of its work. Random pauses are seldom this alike.
_JITTER: Final = 0.05
# The equal pauses of a timer fill most of the time. The rest allows for its start, and for one stall of the machine.
_TIMER_SHARE: Final = 0.6
# A drill compares up to a few hundred activities. With a higher chance, sound applications would often fail by one.
_CHANCE_MAX: Final = 1e-4
# Clients pause for a second or two before they connect again. An earlier excuse would end the wait for them.
_GRACE_S: Final = 3.0
# Nearly each write to a cache follows a miss. The rest allows for a warm-up and for threads that overtake each other.
_FILL_SHARE: Final = 0.8
# The retries after a fault can send a new command a few times. A phase of a batch goes on, without longer pauses.
_PHASE_BEATS: Final = 5
_PHASE_PAUSE_S: Final = 1.0
# A heartbeat runs beside the phases, and is not one of them. It shows by being this much slower than they are.
_PHASE_SLOWDOWN: Final = 2
# A pool keeps connections that it has used once. Only those that took a job this recently stand for a worker.
_TAKER_IDLE_S: Final = 2.0
# The rate of jobs varies with the machine's load, but falls below this share if a third of the workers are gone.
_RATE_SHARE: Final = 0.7
# Until the failover is known everywhere, sentinels and an endpoint lead a sound client to the faulty node, too.
_NEWS_S: Final = 1.0
# What `*` can stand for in another pattern: a token in base64, but no further part of a key.
_TOKEN: Final = r"[\w+/=*-]*"
_WORD: Final = re.compile(r"[A-Za-z*]+")
DATA_MAY_BE_GONE: Final = "the data that it needs may be gone"
_CAUSES_BY_REFUSAL: Final = {
    "READONLY": Cause.OLD_PRIMARY,
    "NOSCRIPT": Cause.MISSING_SCRIPT,
    "NOAUTH": Cause.NO_LOGIN,
    **dict.fromkeys(REDIRECTIONS, Cause.IGNORES_REDIRECT),
}
_CAUSES_BY_WORK: Final = {
    Work.SUBSCRIPTION: Cause.NOT_RESUBSCRIBED,
    Work.TRACKING: Cause.LOST_STATE,
    Work.NOTIFICATIONS: Cause.NO_NOTIFICATIONS,
}

_Found = TypeVar("_Found")


@attrs.frozen
class Rule(Generic[_Found]):
    """`find` returns something false if the rule does not apply. `reason` explains the rule to users."""

    name: str
    find: Callable[["Case"], _Found]
    reason: str


@attrs.frozen
class Lack:
    """What a rule of LOSSES has found. If only a part is missing, `detail` says which, and `cause` why."""

    detail: str = ""
    cause: Cause | None = None


@attrs.frozen
class Loss:
    """An activity, in its latest state, that has not returned. With an `excuse`, that does not fail the drill."""

    activity: Activity
    rule: Rule[Lack | None]
    detail: str
    cause: Cause
    excuse: str | None

    @property
    def text(self) -> str:
        return f"{self.activity.text} ({self.detail})" if self.detail else self.activity.text


def is_steady(rhythm: Rhythm, now_s: float) -> bool:
    """Return whether it has recurred, in more than two bursts, and has not ended since."""
    if rhythm.span_s < _STEADY_SPAN_S:
        return False
    has_ended = now_s - rhythm.last_s > _PAUSES_TO_END * rhythm.pause_s + _LATE_S
    return rhythm.pauses_s[0] <= _PAUSE_SHARE_MAX * rhythm.span_s and not has_ended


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


def needs_faulty_node(activity: Activity, wait: Wait, final: Summary) -> bool:
    """Nobody sees the attempts to connect to a dead node. They show when the node returns, and the activity with it."""
    later = next((each for each in final.activities if each.id == activity.id), activity)
    return _has_connected_to_faulty(wait, final) and max(later.refused_s, later.worked_s) > wait.summary.time_s


def _has_connected_to_faulty(wait: Wait, summary: Summary) -> bool:
    since_s = max(wait.since_s, wait.started_s + _NEWS_S)
    return any(summary.connected_s.get(str(port), NEVER) > since_s for port in wait.faulty_ports)


class Comparison:
    """The expected activities of `traffic`, at the end of a wait. `others` are those that were not steady before."""

    def __init__(self, traffic: TrafficRecord, wait: Wait) -> None:
        self.traffic = traffic
        self.wait = wait
        self.waited_s = wait.summary.time_s - wait.started_s
        self.latest = {each.id: each for each in wait.summary.activities}
        self.before = {each.id: each for each in traffic.before.activities}
        steady = {each.id for each in (*traffic.expected, *traffic.spared)}
        self.others = [each for each in self.latest.values() if each.id not in steady and each.work is not Work.PINGS]

    def losses(self) -> list[Loss]:
        # A connection to a replica fails its next user, however rare the write that has shown it.
        compared = (*self.traffic.expected, *(each for each in self.others if each.on_replica))
        required = (each for each in compared if not may_end(each, self.traffic.may_end))
        cases = (Case(self, each, self.latest.get(each.id, each)) for each in required)
        return [loss for each in cases if (loss := _loss(each)) is not None]

    def missing(self) -> list[Loss]:
        return [each for each in self.losses() if each.excuse is None]

    def new_work(self) -> list[Activity]:
        """Return what has first appeared after the fault, unless it is known work in a new shard or with a new name."""
        new = (each for each in self.others if each.successes and each.id not in self.before)
        new = (each for each in new if not any(_is_alike(old, each) for old in self.before.values()))
        return [each for each in new if not any(_is_renamed(old, each) for old in self.traffic.expected)]

    def works(self, activity: Activity) -> bool:
        """Return whether it waits at a working server, or a request has succeeded since the last fault or repair."""
        wait = self.wait
        if is_waiting(activity, wait.faulty_ports):
            return True
        if wait.has_exited:
            return activity.asked_s > wait.since_s or activity.text in wait.seen_waiting
        if activity.work in (Work.SUBSCRIPTION, Work.TRACKING) and self.traffic.waiters.get(activity.text):
            return False
        return activity.asked_s > wait.since_s and not is_refused(activity, wait.summary.time_s)

    def has_any_work(self) -> bool:
        return any(self.works(each) for each in self.latest.values() if each.work is not Work.PINGS)

    def is_due(self, rhythm: Rhythm) -> bool:
        return is_due(rhythm, self.traffic.watched_s, self.wait.timeout_s)


@attrs.frozen
class Case:
    """One activity: `old` is its state before the fault, and `now` that at the end of the wait."""

    comparison: Comparison
    old: Activity
    now: Activity

    @property
    def wait(self) -> Wait:
        return self.comparison.wait

    @property
    def old_waiters(self) -> int:
        """How many connections usually blocked or subscribed for it before the fault."""
        return self.comparison.traffic.waiters.get(self.old.text, 0)

    @property
    def takers(self) -> int:
        """How many connections have taken from this queue since the fault."""
        return sum(each > self.wait.since_s for each in self.now.taken_s)

    @property
    def working(self) -> list[Activity]:
        """What works in the same database, without PING."""
        alike = (each for each in self.comparison.latest.values() if each.database == self.old.database)
        return [each for each in alike if each.work is not Work.PINGS and self.comparison.works(each)]


def _loss(case: Case) -> Loss | None:
    if any(rule.find(case) for rule in ENDINGS):
        return None
    for rule in LOSSES:
        if lack := rule.find(case):
            cause = lack.cause or next(filter(None, (each.find(case) for each in SIGNS)), Cause.GAVE_UP)
            return Loss(case.now, rule, lack.detail, cause, _excuse(case) if rule.find not in _FACTS else None)
    return None


def _excuse(case: Case) -> str | None:
    wait, now = case.wait, case.now
    is_early = case.comparison.waited_s < min(wait.timeout_s, _GRACE_S + case.old.rhythm.pause_s)
    # Work that hangs or is refused was due, and so is a connection that has only ever waited.
    was_due = now.stuck_at or case.old_waiters or is_refused(now, wait.summary.time_s)
    if was_due or (is_early and not wait.has_exited):
        return None
    return next((rule.reason for rule in EXCUSES if rule.find(case)), None)


# Endings.


def unsubscribed(case: Case) -> bool:
    return case.now.has_left and case.now.leaves - case.old.leaves >= max(1, case.old_waiters)


def renamed(case: Case) -> bool:
    comparison, old = case.comparison, case.old
    # A new key of the same pattern, such as a new session, can be in a shard that the application has used before.
    new = (
        each for each in comparison.others if each.id not in comparison.before or (_is_alike(old, each) and old.keys)
    )
    return not comparison.works(case.now) and any(
        _is_renamed(old, each) and comparison.works(each) and len(each.waiters) >= case.old_waiters for each in new
    )


def _is_alike(first: Activity, second: Activity) -> bool:
    """Return whether the two differ only in their shards, or in how much of an ID has become `*`.

    A random token can begin like a word. So `sess:VKLP_*` is one of `sess:*`, but `sess:*:error` is not.
    """
    if (first.work, first.command, first.database) != (second.work, second.command, second.database):
        return False
    general, special = sorted((first.name, second.name), key=len)
    pattern = _TOKEN.join(map(re.escape, re.split(r"\*+", general)))
    # A slash can be part of a token, unless the name uses it as its separator.
    has_more_parts = 0 < general.count("/") < special.count("/")
    return general == special or ("*" in special and not has_more_parts and bool(re.fullmatch(pattern, special)))


def _is_renamed(old: Activity, new: Activity) -> bool:
    """Return whether the two are alike, or wait for names that differ in one word."""
    if _is_alike(old, new):
        return True
    old_words, new_words = _WORD.findall(old.name), _WORD.findall(new.name)
    if (old.command, old.database, len(old_words)) != (new.command, new.database, len(new_words)):
        return False
    changed = [first for first, second in zip(old_words, new_words, strict=True) if first != second]
    return bool(new.waiters) and len(changed) <= 1


# Losses.


def silent(case: Case) -> Lack | None:
    return None if case.comparison.works(case.now) else Lack()


def kept_replica(case: Case) -> Lack | None:
    count = case.now.on_replica
    return Lack(f"on {count} connection{'s' * (count > 1)} kept after READONLY", Cause.OLD_PRIMARY) if count else None


def lost_setting(case: Case) -> Lack | None:
    lost = [each for each in case.old.state if each not in case.now.last_state]
    return Lack(f"without {', '.join(lost)}", Cause.LOST_STATE) if lost else None


def fewer_waiters(case: Case) -> Lack | None:
    wanted = case.old_waiters - (case.now.leaves - case.old.leaves)
    # Workers do not block while they clear the backlog of the outage. They get the whole wait to block again.
    has_backlog = not case.now.waiters and case.takers >= wanted
    if case.old.work is Work.BLOCKING and has_backlog and case.comparison.waited_s >= case.wait.timeout_s:
        return None
    return _fewer(case, max(1, case.wait.waiters.get(case.old.text, 0)), wanted, "connections")


def fewer_workers(case: Case) -> Lack | None:
    old, wait = case.old, case.wait
    rate = (case.now.successes - wait.successes.get(str(old.id), 0)) / max(case.comparison.waited_s, _GRACE_S)
    old_rate = old.successes / max(wait.began_s - old.first_s, _STEADY_SPAN_S)
    # Fewer connections alone can be a smaller pool, and fewer requests alone a busy machine.
    if case.now.waits_at or rate >= _RATE_SHARE * old_rate:
        return None
    old_takers = sum(each > wait.began_s - _TAKER_IDLE_S for each in old.taken_s)
    return _fewer(case, max(1, case.takers), old_takers, "connections")


def fewer_keys(case: Case) -> Lack | None:
    comparison, old, wait = case.comparison, case.old, case.wait
    alike = [each for each in comparison.latest.values() if each.text == old.text]
    if not old.keys or any(each.keys is None for each in alike):
        return None
    before = [key for each in comparison.before.values() if each.text == old.text for key in (each.keys or {}).values()]
    found = sum(key.last_s > wait.since_s for each in alike for key in (each.keys or {}).values())
    return _fewer(case, found, sum(is_steady(key, wait.began_s) and comparison.is_due(key) for key in before), "keys")


def _fewer(case: Case, found: int, wanted: int, unit: str) -> Lack | None:
    # An application that has ended has no connections to count.
    if found >= wanted or case.wait.has_exited:
        return None
    cause = Cause.NOT_RESUBSCRIBED if case.old.work is Work.SUBSCRIPTION else Cause.GAVE_UP
    is_stuck = any(port in case.wait.faulty_ports for port in case.now.waiters)
    return Lack(f"{wanted - found} of {wanted} {unit}", Cause.NO_TIMEOUT if is_stuck else cause)


# Excuses.


def rare(case: Case) -> bool:
    return not case.comparison.is_due(case.old.rhythm) and bool(case.working)


def full_cache(case: Case) -> bool:
    old = case.old
    reads = [each for each in case.working if each.text == old.filled]
    if not reads or old.fills < _FILL_SHARE * old.successes:
        return False
    # In a cluster, the misses of the other shards go on meanwhile.
    reads = [each for each in reads if each.shard == old.shard] or reads
    return all(each.missed_s <= max(case.wait.since_s, case.now.worked_s) for each in reads)


def lost_data(case: Case) -> bool:
    # An earlier excuse would end the wait before a slow client has got its errors.
    is_late = case.wait.has_exited or case.comparison.waited_s >= case.wait.timeout_s - _GRACE_S
    return case.comparison.traffic.has_lost_data and is_late and case.now.failed_s < case.now.worked_s


def next_phase(case: Case) -> bool:
    working = {each.id for each in case.working if each.work is not Work.BLOCKING}
    later = (each for each in case.comparison.others if each.id in working and each.first_s >= case.now.worked_s)
    phases = (
        each.rhythm for each in later if each.rhythm.beats >= _PHASE_BEATS and each.rhythm.pause_s <= _PHASE_PAUSE_S
    )
    return any(case.now.rhythm.pause_s <= max(_LATE_S, _PHASE_SLOWDOWN * each.span_s / each.beats) for each in phases)


# Signs.


def refused(case: Case) -> Cause | None:
    # An early refusal that has not come again is no reason for the silence since then.
    is_recent = case.now.refused_s > max(case.wait.since_s, case.wait.summary.time_s - case.wait.timeout_s)
    return _CAUSES_BY_REFUSAL.get(case.now.refusal, Cause.REFUSED) if is_recent else None


def other_database(case: Case) -> Cause | None:
    new = (each for each in case.wait.summary.activities if each.first_s > case.wait.began_s)
    has_moved = any(each.text == case.now.text and each.database != case.now.database for each in new)
    return Cause.WRONG_DATABASE if has_moved else None


def calls_faulty_node(case: Case) -> Cause | None:
    # A client that has given up no request has had no error that could make it look for another node.
    has_only_waited = case.now.stuck_at and case.wait.summary.unanswered == case.comparison.traffic.before.unanswered
    return Cause.DEAD_NODE if _has_connected_to_faulty(case.wait, case.wait.summary) and not has_only_waited else None


def still_waits(case: Case) -> Cause | None:
    return Cause.NO_TIMEOUT if case.now.stuck_at or case.now.waits_at else None


def returns_with_node(case: Case) -> Cause | None:
    return Cause.DEAD_NODE if needs_faulty_node(case.now, case.wait, case.comparison.traffic.final) else None


ENDINGS: Final = (
    Rule("unsubscribed", unsubscribed, "the application has unsubscribed"),
    Rule("renamed", renamed, "the same work goes on under a new name, or in another shard"),
)
LOSSES: Final = (
    Rule("silent", silent, "no request has succeeded since the fault, or a refusal has followed it"),
    Rule("kept-replica", kept_replica, "a connection to the endpoint is still open after its READONLY"),
    Rule("lost-setting", lost_setting, "its new connection lacks a setting that the old ones always had"),
    Rule("fewer-waiters", fewer_waiters, "fewer connections block or subscribe than before"),
    Rule("fewer-workers", fewer_workers, "fewer connections take from the queue, and they take less than before"),
    Rule("fewer-keys", fewer_keys, "it uses fewer keys than before, such as one heartbeat for each thread"),
)
EXCUSES: Final = (
    Rule("rare", rare, "too rare to judge"),
    Rule("full-cache", full_cache, "the cache no longer misses"),
    Rule("next-phase", next_phase, "other work has followed"),
    Rule("lost-data", lost_data, DATA_MAY_BE_GONE),
)
SIGNS: Final = (
    Rule("refused", refused, "a server has lately refused it"),
    Rule("other-database", other_database, "the same work has begun in another database"),
    Rule("calls-faulty-node", calls_faulty_node, "the application still connects to a faulty node"),
    Rule("still-waits", still_waits, "a request or a subscription still waits"),
    Rule("returns-with-node", returns_with_node, "it has come back only with the faulty node"),
    Rule("kind-of-work", lambda case: _CAUSES_BY_WORK.get(case.now.work), "a new connection must ask for such work"),
)
# These losses do not rest on silence, and so have no excuse.
_FACTS: Final = (kept_replica, lost_setting)
