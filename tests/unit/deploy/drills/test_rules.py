"""The rules of comparison.py, with a case just on each side of each threshold.

The application is watched until second 10, when the fault comes. The wait for its recovery begins at once.
"""

from itertools import accumulate
from pathlib import Path

import attrs
import pytest

from trivet_deploy.drills.checkers.causes import Cause
from trivet_deploy.drills.checkers.comparison import ENDINGS, EXCUSES, LOSSES, Comparison, is_due, is_refused, is_steady
from trivet_deploy.drills.recording import TrafficRecord, Wait
from trivet_deploy.faults.activities import Activity, Rhythm, Work
from trivet_deploy.faults.traffic import Summary

FAULT_S, NEW = 10, 7002


def rhythm(*pauses_s, first_s=0.0):
    result = Rhythm()
    for time_s in accumulate(pauses_s, initial=first_s):
        result.beat(time_s)
    return result


def work(name, beats=None, kind=Work.WRITES, **fields):
    """By default, it has come ten times a second until the fault."""
    beats = beats or rhythm(*[0.1] * 99)
    times = {"first_s": beats.first_s, "asked_s": beats.last_s, "worked_s": beats.last_s, "successes": beats.beats}
    return Activity(kind, name=name, command="X", rhythm=beats, **times | fields)


def again(old, **fields):
    return attrs.evolve(old, asked_s=FAULT_S + 1, worked_s=FAULT_S + 1, **fields)


def compare(before, after, waited_s=10, waiters=None, now_waiters=None):
    traffic = TrafficRecord(expected=before, before=Summary(FAULT_S, before), waiters=waiters or {})
    successes = {str(each.id): each.successes for each in before}
    wait = Wait(Summary(FAULT_S + waited_s, after), FAULT_S, FAULT_S, timeout_s=10, started_s=FAULT_S)
    return Comparison(traffic, attrs.evolve(wait, successes=successes, waiters=now_waiters or {}))


def outcome(*arguments, **options):
    """Return the excuse or else the rule of the only loss, or None."""
    (result,) = [each.excuse or each.rule.name for each in compare(*arguments, **options).losses()] or [None]
    return result


@pytest.mark.parametrize(
    ("steady", "not_steady"),
    [
        pytest.param(((0.5, 0.5), 0), ((1,), 0), id="beats"),
        pytest.param(((0.36, 0.36), 0), ((0.34, 0.34), 0), id="span"),
        pytest.param(((0.79, 0.21), 0), ((0.81, 0.19), 0), id="two bursts"),
        pytest.param(((1, 1), 2.48), ((1, 1), 2.52), id="slow work has ended"),
        pytest.param(((0.1,) * 10, 0.68), ((0.1,) * 10, 0.72), id="fast work has ended"),
    ],
)
def test_steady_work(steady, not_steady):
    results = [is_steady(rhythm(*pauses_s), sum(pauses_s) + since_s) for pauses_s, since_s in (steady, not_steady)]
    assert results == [True, False]


@pytest.mark.parametrize(
    ("due", "not_due"),
    [
        pytest.param(((5.24, 5), 11, 1), ((5.26, 5), 11, 1), id="jitter of a timer"),
        pytest.param(((5, 5), 16.5, 1), ((5, 5), 16.8, 1), id="share of a timer"),
        # Four requests in one second: (1 / 10.1) ** 4 is just below 1 in 10,000.
        pytest.param(((0.1, 0.2, 0.4), 1, 9.1), ((0.1, 0.2, 0.4), 1, 8.9), id="chance"),
    ],
)
def test_work_that_is_due(due, not_due):
    assert [is_due(rhythm(*pauses_s), *times_s) for pauses_s, *times_s in (due, not_due)] == [True, False]


@pytest.mark.parametrize(
    ("refusal", "since_s", "counts"), [("READONLY", 0.98, True), ("READONLY", 1.02, False), ("MOVED", 0.1, False)]
)
def test_a_success_does_not_hide_a_recent_readonly(refusal, since_s, counts):
    assert is_refused(work("a", refusal=refusal, refused_s=20, worked_s=20.05), 20 + since_s) == counts


@pytest.mark.parametrize(("waited_s", "result"), [(3.95, "silent"), (4.05, "too rare to judge")])
def test_rare_work_gets_time_to_return_before_it_is_excused(waited_s, result):
    rare, other = work("rare", rhythm(0.5, 1, 7)), work("other")
    assert outcome([rare, other], [rare, again(other)], waited_s) == result


def test_rare_work_has_no_excuse_if_nothing_works():
    rare = work("rare", rhythm(0.5, 1, 7))
    assert outcome([rare], [rare, again(work("", kind=Work.PINGS))]) == "silent"


@pytest.mark.parametrize(
    ("fills", "missed_s", "result"), [(81, 9, "the cache no longer misses"), (79, 9, "silent"), (81, 11, "silent")]
)
def test_writes_may_end_when_a_cache_is_full(fills, missed_s, result):
    read = work("read", kind=Work.READS)
    write = work("write", fills=fills, filled=read.text)
    of_other_shard = again(read, shard=1, missed_s=19)
    assert outcome([read, write], [again(read, missed_s=missed_s), of_other_shard, write]) == result


@pytest.mark.parametrize(
    ("old_pause_s", "new_pauses_s", "is_excused"),
    [
        (0.1, [0.1] * 4, True),
        (0.1, [0.1] * 3, False),
        (0.1, [0.98] * 4, True),
        (0.1, [1.02] * 4, False),
        (0.49, [0.1] * 4, True),
        (0.51, [0.1] * 4, False),
        (0.78, [0.5] * 4, True),
        (0.82, [0.5] * 4, False),
    ],
)
def test_work_may_end_when_the_next_phase_follows(old_pause_s, new_pauses_s, is_excused):
    old = work("old", rhythm(*[old_pause_s] * int(9.9 / old_pause_s)))
    new = work("new", rhythm(*new_pauses_s, first_s=11))
    assert outcome([old], [old, new]) == ("other work has followed" if is_excused else "silent")


@pytest.mark.parametrize(
    ("jobs", "idle_s", "result"), [(69, 1.95, "fewer-workers"), (71, 1.95, None), (69, 2.05, None)]
)
def test_workers_are_missing_if_fewer_connections_take_fewer_jobs(jobs, idle_s, result):
    old = work("jobs", taken_s=[FAULT_S - idle_s, FAULT_S])
    assert outcome([old], [again(old, taken_s=[19], successes=100 + jobs)]) == result


@pytest.mark.parametrize(
    ("blocked", "takers", "waited_s", "result"),
    [
        (3, 0, 1, None),
        (2, 0, 10, "fewer-waiters"),
        (0, 3, 10, None),
        (0, 2, 10, "fewer-waiters"),
        (0, 3, 9, "fewer-waiters"),
    ],
)
def test_workers_block_again_or_clear_a_backlog(blocked, takers, waited_s, result):
    old = work("jobs", kind=Work.BLOCKING)
    now = again(old, waiters=[NEW] * blocked, taken_s=[11] * takers)
    assert outcome([old], [now], waited_s, {old.text: 3}, {old.text: blocked}) == result


@pytest.mark.parametrize(("left", "result"), [(2, None), (1, "silent")])
def test_a_subscription_ends_when_all_listeners_have_left(left, result):
    old = work("news", kind=Work.SUBSCRIPTION)
    assert outcome([old], [attrs.evolve(old, has_left=True, leaves=left)], waiters={old.text: 2}) == result


@pytest.mark.parametrize(("name", "result"), [("inbox.bob", None), ("outbox.bob", "silent")])
def test_a_new_channel_stands_in_if_one_word_differs(name, result):
    old, new = work("inbox.ada", kind=Work.SUBSCRIPTION), Activity(Work.SUBSCRIPTION, name=name, command="X")
    assert outcome([old], [old, attrs.evolve(new, waits_at=[NEW], waiters=[NEW])], waiters={old.text: 1}) == result


@pytest.mark.parametrize(("state", "result"), [(["HELLO 3"], None), ([], "lost-setting")])
def test_a_setting_must_return(state, result):
    old = work("a", state=["HELLO 3"])
    assert outcome([old], [again(old, last_state=state)]) == result


@pytest.mark.parametrize(("second_s", "result"), [(11, None), (9, "fewer-keys")])
def test_each_steady_key_must_return(second_s, result):
    old = work("beat:*", keys={name: rhythm(*[0.1] * 99) for name in "ab"})
    assert outcome([old], [again(old, keys={"a": Rhythm(last_s=11), "b": Rhythm(last_s=second_s)})]) == result


def test_a_new_session_in_another_shard_is_no_new_work():
    steady, login = work("page"), work("session:*", rhythm(), shard=0)
    comparison = compare([steady], [again(steady), again(login, shard=1), again(work("report"))])
    comparison.before[login.id] = login
    assert [each.name for each in comparison.new_work()] == ["report"]


def test_the_specification_names_each_rule_and_cause():
    text = (Path(__file__).parents[4] / "docs/specification/drills.md").read_text()
    names = [*(rule.name for rule in (*ENDINGS, *LOSSES, *EXCUSES)), *Cause]
    assert [name for name in names if f"`{name}`" not in text] == []
