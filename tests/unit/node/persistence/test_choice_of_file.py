"""Which file a start loads, for all that it can find."""

import itertools

import attrs

from trivet_node.shell.newer_file import Choice, Found, choose

ALL = [Found(*values) for values in itertools.product((False, True), repeat=len(attrs.fields(Found)))]


def choices(**facts):
    return {choose(one) for one in ALL if all(getattr(one, name) == value for name, value in facts.items())}


def test_the_own_snapshot_never_wins_against_a_file_that_has_not_ended():
    facts = {"has_file": True, "has_note": True, "is_own": True, "has_ended": False}
    assert choices(appendonly=True, **facts) == {Choice.APPEND_ONLY_FILE}
    assert choices(appendonly=False, **facts) == {Choice.REFUSE}


def test_another_snapshot_wins_only_if_the_file_can_have_no_later_write():
    facts = {"appendonly": True, "has_file": True, "has_snapshot": True, "has_note": True, "is_own": False}
    assert choices(is_later=True, **facts) == choices(has_ended=True, **facts) == {Choice.SNAPSHOT}
    assert choices(is_later=False, has_ended=False, **facts) == {Choice.REFUSE}


def test_times_alone_cost_no_member_its_file():
    assert choices(appendonly=True, has_note=False, is_backup=False, is_member=True) == {Choice.APPEND_ONLY_FILE}


def test_the_first_facts_decide_without_a_file_or_with_the_own_snapshot():
    """NewerFile then collects no others. Only a note can name a snapshot as the node's own."""
    for found in (one for one in ALL if not one.has_file or (one.is_own and one.has_note)):
        first = attrs.evolve(found, is_backup=False, is_later=False, is_earlier=False, is_member=False)
        assert choose(first) is choose(found)


def test_a_start_without_an_append_only_file_is_never_refused():
    assert Choice.REFUSE not in choices(has_file=False)
