"""Which primary the proxy follows if the sentinels disagree."""

from trivet_proxy.machine.primary import MINORITY_WAIT_MS, SILENT_REPORT_MS, PrimaryChoice
from trivet_wire.addresses import Address

A, B, C, OLD, NEW = (Address("127.0.0.1", port) for port in range(1, 6))


def test_a_stale_sentinel_that_answers_first_is_not_followed():
    choice = PrimaryChoice([A, B, C])
    choice.report(A, OLD, 1, 0)
    assert choice.address is None
    choice.report(B, NEW, 2, 0)
    assert choice.address == NEW


def only_a_answers():
    choice = PrimaryChoice([A, B, C])
    choice.report(A, OLD, 1, 0)
    choice.failed(B, "unreachable", 0)
    choice.failed(C, "login_refused", 0)
    return choice


def test_the_only_sentinel_that_answers_is_followed_after_a_wait_until_another_knows_more():
    choice = only_a_answers()
    for now_ms, expected in ((MINORITY_WAIT_MS - 1, None), (MINORITY_WAIT_MS, OLD)):
        choice.report(A, OLD, 1, now_ms)
        assert choice.address == expected
    choice.report(C, NEW, 2, MINORITY_WAIT_MS)
    assert choice.address == NEW


def test_a_minority_that_sees_two_primaries_is_not_followed():
    choice = only_a_answers()
    for now_ms in (500, 10 * MINORITY_WAIT_MS):
        choice.report(A, OLD, 1, now_ms, sees_rival=True)
        assert choice.address is None
    choice.report(B, OLD, 1, 10 * MINORITY_WAIT_MS, sees_rival=True)
    assert choice.address == OLD


def test_the_wait_begins_again_when_the_only_sentinel_restarts():
    choice = only_a_answers()
    choice.failed(A, "unreachable", MINORITY_WAIT_MS)
    choice.report(A, OLD, 1, MINORITY_WAIT_MS + 1)
    assert choice.address is None


def test_the_fields_say_why_a_sentinel_is_lost():
    assert only_a_answers().info() == {
        "known_sentinels": "3",
        "answering_sentinels": "1",
        "sentinel0": f"address={A},status=ok",
        "sentinel1": f"address={B},status=unreachable",
        "sentinel2": f"address={C},status=login_refused",
    }


def test_a_stale_minority_never_outlasts_a_silent_majority():
    choice = PrimaryChoice([A, B, C])
    choice.report(A, NEW, 2, 0)
    choice.report(B, NEW, 2, 0)
    choice.report(C, OLD, 1, 10 * SILENT_REPORT_MS)
    assert choice.address == NEW


def test_sentinels_that_begin_anew_outlast_a_silent_one():
    choice = PrimaryChoice([A, B, C])
    choice.report(A, OLD, 7, 0)
    for now_ms, expected in ((SILENT_REPORT_MS - 1, OLD), (SILENT_REPORT_MS, NEW)):
        choice.report(B, NEW, 0, now_ms)
        choice.report(C, NEW, 0, now_ms)
        assert choice.address == expected
