"""Which primary the proxy follows if the sentinels disagree."""

from trivet_proxy.machine.primary import SILENT_REPORT_MS, PrimaryChoice
from trivet_wire.addresses import Address

A, B, C, OLD, NEW = (Address("127.0.0.1", port) for port in range(1, 6))


def test_a_stale_sentinel_that_answers_first_is_not_followed():
    choice = PrimaryChoice(3)
    choice.report(A, OLD, 1, 0)
    assert choice.address is None
    choice.report(B, NEW, 2, 0)
    assert choice.address == NEW


def test_the_only_sentinel_that_answers_is_followed_until_another_knows_more():
    choice = PrimaryChoice(3)
    choice.report(A, OLD, 1, 0)
    choice.tried(B, 0)
    choice.tried(C, 0)
    assert choice.address == OLD
    choice.report(C, NEW, 2, 0)
    assert choice.address == NEW


def test_a_stale_minority_never_outlasts_a_silent_majority():
    choice = PrimaryChoice(3)
    choice.report(A, NEW, 2, 0)
    choice.report(B, NEW, 2, 0)
    choice.report(C, OLD, 1, 10 * SILENT_REPORT_MS)
    assert choice.address == NEW


def test_sentinels_that_begin_anew_outlast_a_silent_one():
    choice = PrimaryChoice(3)
    choice.report(A, OLD, 7, 0)
    for now_ms, expected in ((SILENT_REPORT_MS - 1, OLD), (SILENT_REPORT_MS, NEW)):
        choice.report(B, NEW, 0, now_ms)
        choice.report(C, NEW, 0, now_ms)
        assert choice.address == expected
