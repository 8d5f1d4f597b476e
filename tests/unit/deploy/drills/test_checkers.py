"""Checkers on recordings that are written by hand."""

import attrs
import pytest

from trivet_deploy.drills.checkers.availability import (
    Failover,
    Outage,
    find_outages,
    measure_failovers,
    measure_latencies,
    unavailable_s,
)
from trivet_deploy.drills.checkers.consistency import DoublePrimary, check_registers, double_primaries
from trivet_deploy.drills.recording import FAULT, MINORITY, REPAIR, Event, Recording, Role, RoleChange
from trivet_deploy.histories.operations import Kind, Operation

SHARDS = [(0, 8191), (8192, 16383)]


def new_recording(**parts: object) -> Recording:
    return Recording("test", "none", 1, SHARDS, **parts)  # type: ignore[arg-type]


def write(started_s: float, ended_s: float | None, value: str = "", slot: int = 0, error: str = "") -> Operation:
    return Operation("a", Kind.REGISTER_WRITE, "key", slot, value, started_s, ended_s, error=error)


def read(started_s: float, ended_s: float, value: str | None) -> Operation:
    return Operation("b", Kind.REGISTER_READ, "key", 0, None, started_s, ended_s, value)


@pytest.mark.parametrize(
    "operations",
    [
        # A read during a write may return the old or the new value.
        [write(1, 4, "x"), read(2, 3, None)],
        [write(1, 4, "x"), read(2, 3, "x")],
        # Two writes at once can take effect in either order.
        [write(1, 4, "x"), write(2, 3, "y"), read(5, 6, "x")],
        [write(1, 4, "x"), write(2, 3, "y"), read(5, 6, "y")],
        # An unanswered write can take effect much later, or never.
        [write(1, None, "x"), read(2, 3, None), read(4, 5, "x")],
        [write(1, 2, "x", error="lost"), read(3, 4, None), read(5, 6, "x")],
        [write(1, None, "x"), read(2, 3, None)],
    ],
)
def test_these_histories_are_linearizable(operations: list[Operation]) -> None:
    [check] = check_registers(new_recording(operations=operations))
    assert check.unexplained is None
    assert check.is_decided


@pytest.mark.parametrize(
    "operations",
    [
        # The last operation does not fit.
        [write(1, 2, "x"), read(3, 4, None)],
        [write(1, 2, "x"), write(3, 4, "y"), read(5, 6, "x")],
        [write(1, 5, "x"), read(2, 3, "x"), read(4, 6, None)],
        [write(1, None, "x"), read(2, 3, "x"), read(4, 5, None)],
        [read(1, 2, "never written")],
    ],
)
def test_these_histories_are_not_linearizable(operations: list[Operation]) -> None:
    [check] = check_registers(new_recording(operations=operations))
    assert check.unexplained == operations[-1]


def test_the_value_after_the_drill_belongs_to_the_history() -> None:
    recording = new_recording(operations=[write(1, 2, "x")], final_values={"key": None})
    [check] = check_registers(recording)
    assert check.unexplained is not None
    assert check.unexplained.worker == "final state"


def test_a_search_with_too_many_states_decides_nothing() -> None:
    # Each value is read, so no two writes have the same effect.
    together = [each for number in range(30) for each in (write(1, 100, str(number)), read(1, 100, str(number)))]
    [check] = check_registers(new_recording(operations=[*together, read(101, 102, "other")]), states_max=1000)
    assert not check.is_decided
    assert check.unexplained is None


def roles(*changes: tuple[float, str, Role]) -> list[RoleChange]:
    return [RoleChange(time_s, process, role, 0) for time_s, process, role in changes]


def test_two_primaries_count_only_while_both_take_writes() -> None:
    recording = new_recording(roles=roles((0, "a", Role.PRIMARY), (3, "b", Role.PRIMARY)), ended_s=9)
    assert double_primaries(recording) == []
    recording.double_writes = [DoublePrimary(0, *times, ["a", "b"]) for times in ((5, 5.4), (5.5, 6), (8, 9))]
    assert double_primaries(recording) == [DoublePrimary(0, 5, 6, ["a", "b"]), DoublePrimary(0, 8, 9, ["a", "b"])]


def steady_writes(slot: int, *periods: tuple[int, int]) -> list[Operation]:
    """Return a write in every tenth of a second of these periods."""
    return [
        write(tenth / 10, tenth / 10 + 0.01, slot=slot)
        for start_s, end_s in periods
        for tenth in range(10 * start_s, 10 * end_s)
    ]


def test_an_outage_lasts_from_the_last_success_to_the_next_one() -> None:
    broken = steady_writes(0, (0, 2), (5, 10))
    errors = [write(3, 4, error="refused")]
    ended = steady_writes(9000, (0, 7))
    recording = new_recording(operations=[*broken, *errors, *ended], ended_s=10)
    first, second = outages = find_outages(recording)
    assert first == Outage(0, pytest.approx(1.91), pytest.approx(5.01))
    assert second == Outage(1, pytest.approx(6.91), None)
    assert [unavailable_s(outages, shard, recording.ended_s) for shard in (0, 1)] == pytest.approx([3.1, 3.09])


def test_a_short_silence_at_the_end_is_no_outage() -> None:
    assert find_outages(new_recording(operations=steady_writes(0, (0, 9)), ended_s=9.8)) == []


def test_writes_on_the_smaller_side_of_a_partition_do_not_end_an_outage() -> None:
    recording = new_recording(operations=steady_writes(0, (0, 2), (5, 10)), ended_s=10)
    outages = find_outages(recording)
    for operation in steady_writes(0, (2, 5)):
        recording.operations.append(attrs.evolve(operation, worker=f"{MINORITY}-unique-0"))
    assert find_outages(recording) == outages


def test_each_step_of_a_failover_is_measured_from_its_fault() -> None:
    events = [
        Event(1, "sentinel-1", "+odown", "an earlier one"),
        Event(2, "node-1", FAULT, "killed"),
        Event(3.2, "sentinel-2", "+odown", ""),
        Event(3, "sentinel-1", "+odown", ""),
        Event(3.5, "sentinel-1", "+elected-leader", ""),
        Event(6, "node-1", REPAIR, "started"),
        Event(7, "node-2", FAULT, "killed"),
    ]
    changes = roles((0, "node-1", Role.PRIMARY), (0, "node-2", Role.REPLICA), (4, "node-2", Role.PRIMARY))
    outages = [Outage(0, 1.9, 4.5), Outage(0, 6.9, None)]
    assert measure_failovers(new_recording(events=events, roles=changes), outages) == [
        Failover(events[1], detected_s=1, elected_s=1.5, promoted_s=2, recovered_s=2.5, stopped_s=0),
        Failover(events[-1], detected_s=None, elected_s=None, promoted_s=None, recovered_s=None, stopped_s=0),
    ]


def test_a_later_stall_does_not_prolong_the_outage_of_a_fault() -> None:
    recording = new_recording(events=[Event(2, "node-1", FAULT, "killed")])
    outages = [Outage(0, 2, 3.5), Outage(1, 3, 3.75), Outage(1, 5, 5.25)]
    (failover,) = measure_failovers(recording, outages)
    assert (failover.stopped_s, failover.recovered_s) == (0, 1.75)
    (failover,) = measure_failovers(recording, [Outage(0, 3, 4.5), Outage(1, 2, 2.25)])
    assert (failover.stopped_s, failover.recovered_s) == (1, 2.5)


def test_restarts_of_running_processes_count_as_faults() -> None:
    restarts = [Event(2, "node-1", REPAIR, "restarted"), Event(4, "node-2", REPAIR, "restarted")]
    failovers = measure_failovers(new_recording(events=restarts), [Outage(0, 1.9, 2.5)])
    assert [(failover.fault, failover.recovered_s) for failover in failovers] == [(restarts[0], 0.5), (restarts[1], 0)]


def test_latencies_are_those_of_each_phase() -> None:
    operations = [write(0.1 * number, 0.1 * number + 0.001 * number) for number in range(1, 20)]
    slow = [write(2, 5), write(3, 4, error="refused")]
    events = [Event(1.95, "node-1", FAULT, ""), Event(3.5, "node-1", REPAIR, "")]
    recording = new_recording(operations=[*operations, *slow, write(6, 6.5)], events=events)
    before, during, after = measure_latencies(recording, [Outage(0, 1.9, 5)])
    assert (before.phase, before.operations, before.errors) == ("before", 19, 0)
    assert (before.p50_ms, before.p99_ms, before.max_ms) == pytest.approx((10, 19, 19))
    assert (during.operations, during.errors, during.max_ms) == (2, 1, 3000)
    assert (after.operations, after.p50_ms) == (1, pytest.approx(500))


def test_the_length_of_a_history_does_not_end_the_search() -> None:
    operations = [write(number, number + 0.5, str(number)) for number in range(100)]
    [check] = check_registers(new_recording(operations=[*operations, read(101, 102, "0")]), states_max=10)
    assert check.unexplained is not None
