"""The checks of lists and registers, which drills and seeds share."""

from itertools import permutations
from random import Random

import pytest

from trivet_deploy.histories.appends import ListCheck, check_list
from trivet_deploy.histories.linearizability import RegisterCheck, check_register
from trivet_deploy.histories.operations import Kind, Operation


def append(time_s, value, length=None, *, is_answered=True):
    return Operation("a", Kind.APPEND, "key", 0, value, time_s, time_s + 0.5 if is_answered else None, length)


def read(time_s, values):
    return Operation("b", Kind.READ, "key", 0, None, time_s, time_s + 0.5), list(values)


def test_overlapping_and_unanswered_appends_may_have_any_order():
    appends = [append(1, "a"), append(1.2, "b"), append(0, "c", is_answered=False), append(0, "d", is_answered=False)]
    assert check_list(appends, [read(1.1, "b"), read(3, "bac")]) == ListCheck([], [], [], [])


def test_an_append_after_the_last_read_is_not_lost():
    assert check_list([append(2, "a", 1)], [read(1, "")], lambda each: each.result).lost == []


def test_lost_and_doubled_values_are_found():
    a, b = append(1, "a"), append(2, "b")
    found = check_list([a, b], [read(3, "bb")])
    assert (found.lost, found.doubled) == ([a], ["b"])


def test_an_append_must_be_where_its_reply_said():
    a, b = append(1, "a", 1), append(1, "b", 2)
    assert check_list([a, b], [read(3, "ba")], lambda each: each.result).lost == [a, b]


def test_a_read_of_another_past_is_found():
    first = read(1, "a")
    assert check_list([], [first, read(2, "b")]).diverged == [first[0]]


def test_an_old_read_and_a_reordered_append_name_the_operation_before_them():
    a, b, old = append(1, "a"), append(2, "b"), read(1.7, "")
    assert check_list([a], [old, read(3, "a")]).outdated == [(old[0], a)]
    assert check_list([a, b], [read(3, "ba")]).outdated == [(b, a)]


def put(started_s, ended_s, value):
    return Operation("a", Kind.REGISTER_WRITE, "key", 0, value, started_s, ended_s)


def get(started_s, ended_s, value):
    return Operation("b", Kind.REGISTER_READ, "key", 0, None, started_s, ended_s, value)


@pytest.mark.parametrize(("last_value", "is_linearizable"), [("new", True), (None, True), ("old", False)])
def test_many_deletions_and_unread_writes_at_once_are_decided(last_value, is_linearizable):
    unanswered = [put(0, None, None) for _ in range(20)]
    slow = [put(3, 10 + number, value) for number in range(20) for value in (None, f"unread {number}")]
    # Only an order in which "new" follows all slow writes explains the first read.
    reads = [get(40, 41, "new"), get(42, 43, last_value)]
    operations = [*unanswered, put(1, 2, "old"), *slow, put(4, 5.5, None), put(5, 35, "new"), *reads]
    expected = RegisterCheck("key", len(operations), None if is_linearizable else reads[-1])
    assert check_register("key", operations, states_max=50_000) == expected


def explains(order):
    value = None
    for index, operation in enumerate(order):
        if any(later.acknowledged_s < operation.started_s for later in order[index:]):
            return False
        if operation.kind == Kind.REGISTER_WRITE:
            value = operation.argument
        elif operation.result != value:
            return False
    return True


def test_the_search_of_a_register_agrees_with_a_trial_of_all_orders():
    random = Random(0)
    for _ in range(500):
        operations = []
        for _ in range(random.randint(2, 6)):
            start_s = random.randrange(8)
            end_s, value = start_s + random.randrange(5), random.choice([None, None, "x", "y", "z"])
            # A write without a reply that never runs is like one that runs last.
            choices = [get(start_s, end_s, value), put(start_s, end_s, value), put(start_s, None, value)]
            operations += random.choices(choices, [2, 3, 1])
        is_linearizable = any(map(explains, permutations(operations)))
        assert (check_register("key", operations).unexplained is None) == is_linearizable, operations
