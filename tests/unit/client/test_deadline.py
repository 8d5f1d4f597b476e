"""Each credit of time, and its limit."""

import math

import pytest

from trivet_client.core.deadline import Deadline, Stalls


@pytest.fixture
def deadline():
    return Deadline(100, 10)


def test_a_timeout_of_zero_never_ends():
    assert Deadline(100, 0).after_stalls(Stalls(), 200) == math.inf


@pytest.mark.parametrize(("ended_at", "allowed_s", "expected"), [(102, 5, 112), (109, 5, 115), (102, 0, 110)])
def test_a_block_counts_for_as_long_as_it_has_rightly_lasted(deadline, ended_at, allowed_s, expected):
    deadline.expect_block(5)
    assert deadline.at == 115
    deadline.end_block(ended_at, allowed_s, is_last=True)
    deadline.end_round()
    assert deadline.at == expected


def test_the_trouble_before_a_long_block_is_forgiven(deadline):
    deadline.next_lap(108)
    deadline.expect_block(math.inf)
    deadline.end_block(208, math.inf, is_last=True)
    assert deadline.at == 218


def test_a_block_that_waits_unsent_keeps_its_deadline(deadline):
    deadline.expect_block(5)
    deadline.shorten_block(2)
    assert (deadline.at, deadline.block_s) == (115, 2)


def test_progress_starts_the_time_anew_and_congestion_only_for_a_while(deadline):
    deadline.credit_congestion(109, 5)
    assert deadline.at == 115
    deadline.credit_progress(109)
    deadline.credit_progress(101)
    assert deadline.at == 119


@pytest.mark.parametrize(
    ("until", "may_have_written", "expected"), [(130, False, 130), (104, False, 113), (130, True, 115)]
)
def test_stalls_count_until_a_fault_and_only_briefly_for_a_repeated_write(deadline, until, may_have_written, expected):
    stalls = Stalls()
    stalls.expect_tick(101)
    stalls.note_tick(121)
    assert deadline.after_stalls(stalls, until, may_have_written) == expected
