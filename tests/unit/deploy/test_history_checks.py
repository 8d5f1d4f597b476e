"""The check of lists, which drills and seeds share."""

from trivet_deploy.histories.appends import ListCheck, check_list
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
