"""What a sentinel knows that a replica lacks (E4), and tells the other sentinels as `missed-position`."""

import pytest

from tests.support.sentinel_harness import PRIMARY, REPLICA, SentinelHarness
from tests.support.watched_pair import HISTORY, OF_PRIMARY, OF_REPLICA, RESTARTED, lose_primary, watching
from trivet_sentinel.machine import sightings

OF_TRIVET = {**OF_PRIMARY, "last_write_offset": "100"}


def missed(harness):
    """Return the offset that the replica has missed, or None."""
    (words,) = harness.command("SENTINEL", "REPLICAS", "m")
    text = dict(zip(words[::2], words[1::2], strict=True)).get("missed-position")
    return int(text.split(",")[0].partition(":")[2]) if text else None


def report_write(harness, offset, run_id="p", history=HISTORY):
    harness.machine.run(lambda: sightings.receive_write(harness.sentinel, f"{run_id} {history}:{offset}"), 0)


def write(harness, offset):
    harness.info[PRIMARY.host] = {**OF_TRIVET, "master_repl_offset": str(offset), "last_write_offset": str(offset)}
    harness.run(1000)


def with_absent_replica():
    harness = watching({}, OF_TRIVET)
    harness.dead.add(REPLICA.host)
    harness.run(2500)
    return harness


@pytest.mark.parametrize(("run_id", "expected"), [("p", 200), ("of another group", None)])
def test_a_replica_that_is_down_misses_the_reported_writes_of_its_primary(run_id, expected):
    harness = with_absent_replica()
    report_write(harness, 200, run_id)
    assert missed(harness) == expected


def test_a_replica_that_has_never_answered_misses_all_writes():
    harness = SentinelHarness(quorum=1)
    harness.dead.add(REPLICA.host)
    harness.info = {PRIMARY.host: OF_TRIVET}
    harness.run(3000)
    assert missed(harness) == 100


@pytest.mark.parametrize(("history", "offsets"), [(HISTORY, [100, 200]), ("5" * 40, [150])])
def test_an_earlier_offset_is_a_late_message_unless_the_primary_has_another_history(history, offsets):
    harness = watching({}, OF_TRIVET)
    report_write(harness, 200)
    report_write(harness, 150, history=history)
    assert sorted({each.lineage[0].offset for each in harness.group.sightings}) == offsets


@pytest.mark.parametrize(
    ("of_replica", "expected"),
    [
        ({"slave_repl_offset": "200"}, None),
        ({"slave_repl_offset": "150"}, 200),
        ({**RESTARTED, "master_replid": "5" * 40, "slave_repl_offset": "1"}, 200),
    ],
    ids=["caught up", "lagging", "restarted empty"],
)
def test_the_evidence_ends_when_the_replica_has_caught_up(of_replica, expected):
    harness = with_absent_replica()
    write(harness, 200)
    harness.info[REPLICA.host] = {**OF_REPLICA, **of_replica}
    harness.dead.clear()
    harness.run(2000)
    assert missed(harness) == expected


def test_the_evidence_is_saved_only_when_the_gap_has_doubled():
    harness, saves = with_absent_replica(), []
    for offset in (164, 190, 227, 228):
        before = harness.save_count()
        write(harness, offset)
        saves.append(harness.save_count() - before)
    assert saves == [1, 0, 0, 1]


@pytest.mark.parametrize(
    ("restarts", "expected"), [("never", None), ("before the failure", 200), ("after the failure", None)]
)
def test_after_a_failure_it_testifies_against_a_replica_that_only_a_witness_could_make_current(restarts, expected):
    """The leader may have missed the last write. A replica that has followed until the failure may lack that."""
    harness = watching({}, OF_TRIVET)
    harness.group.settings.quorum = 2
    if restarts == "before the failure":
        harness.info[REPLICA.host] = {**OF_REPLICA, **RESTARTED}
        harness.run(11_000, step_ms=200)
    report_write(harness, 200)
    harness.run(1000 if restarts == "before the failure" else 0)
    assert missed(harness) is None
    lose_primary(harness)
    if restarts == "after the failure":
        harness.info[REPLICA.host] = {**OF_REPLICA, **RESTARTED}
        harness.run(2000)
    assert missed(harness) == expected
