"""All workers use a store with a planted fault, and the checkers find this fault and no other one."""

import random
from typing import Any

import attrs
import pytest
import trio
import trio.testing

from tests.support.drill_stores import EngineStore, FailingStore, drill
from tests.support.node import TestNode
from trivet_deploy.drills.checkers.findings import Findings
from trivet_deploy.drills.report.tables import verdict
from trivet_deploy.drills.workers.store import CallFailed
from trivet_deploy.histories.operations import Kind
from trivet_wire.connection import Argument

pytestmark = pytest.mark.long


@pytest.fixture(autouse=True)
def same_order_of_tasks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let trio run tasks in one order, as pytest-trio does for Hypothesis. Each run then finds the same faults."""
    monkeypatch.setattr("trio._core._run._ALLOW_DETERMINISTIC_SCHEDULING", True)
    monkeypatch.setattr("trio._core._run._r", random.Random(7))


def faults(findings: Findings) -> set[str]:
    """Return the names of everything that is wrong."""
    found = {
        "lost writes": findings.lost_writes,
        "stale reads": findings.stale_reads,
        "not linearizable": [check for check in findings.registers if check.unexplained],
        "undecided": [check for check in findings.registers if not check.is_decided],
        "lost increments": [check for check in findings.counters if check.lost],
        "surplus increments": [check for check in findings.counters if check.surplus],
        "lost appends": [check for check in findings.appends if check.lost],
        "doubled appends": [check for check in findings.appends if check.doubled],
        "reordered appends": [check for check in findings.appends if check.reordered],
        "stale tokens": findings.fencing.stale_writes,
        "repeated tokens": findings.fencing.repeated_tokens,
        "outages": findings.outages,
    }
    names = {name for name, evidence in found.items() if evidence}
    # With --sync, each of them but an outage fails the drill.
    with_sync = attrs.evolve(findings, recording=attrs.evolve(findings.recording, uses_sync=True))
    assert with_sync.passed == (verdict(with_sync) == "passed") == (names <= {"outages"})
    return names


@pytest.mark.parametrize("store", [EngineStore, FailingStore])
async def test_a_correct_store_has_no_faults(store: type[EngineStore], autojump_clock: trio.testing.MockClock) -> None:
    recording, findings = await drill(store)
    assert faults(findings) == set()
    assert findings.passed
    assert {operation.kind for operation in recording.operations} == set(Kind)
    assert findings.acknowledged_writes > 300
    assert all(check.acknowledged > 50 for check in findings.counters)
    assert findings.fencing.accepted > 30
    assert bool(findings.errors) == (store is FailingStore)


class _DropsWrites(EngineStore):
    """Acknowledges some unique writes without running them."""

    def run(self, *arguments: Argument) -> Any:
        if arguments[0] == "SET" and "unique" in str(arguments[1]) and self.rng.random() < 0.01:
            return b"OK"
        return super().run(*arguments)


async def test_dropped_writes_are_lost(autojump_clock: trio.testing.MockClock) -> None:
    recording, findings = await drill(_DropsWrites)
    assert faults(findings) == {"lost writes", "stale reads"}
    assert not findings.passed
    assert all(recording.final_values[write.key] is None for write in findings.lost_writes)


class _ServesOldValues(EngineStore):
    """Some reads of registers return the value before the last write."""

    def __init__(self, rng: random.Random) -> None:
        super().__init__(rng)
        self._old: dict[Argument, Any] = {}

    def run(self, *arguments: Argument) -> Any:
        key = arguments[1]
        if arguments[0] == "SET":
            self._old[key] = super().run("GET", key)
        if arguments[0] == "GET" and "register" in str(key) and self.rng.random() < 0.1:
            return self._old.get(key)
        return super().run(*arguments)


async def test_old_values_are_stale_and_not_linearizable(autojump_clock: trio.testing.MockClock) -> None:
    _, findings = await drill(_ServesOldValues)
    assert faults(findings) == {"stale reads", "not linearizable"}
    assert verdict(findings) == "passed, but not linearizable"


class _ForgetsTokens(EngineStore):
    """A resource that accepts every token."""

    def run(self, *arguments: Argument) -> Any:
        if str(arguments[3:4]).startswith("('resource"):
            super().run("DEL", arguments[3])
        return super().run(*arguments)


async def test_a_resource_without_fencing_accepts_stale_tokens(autojump_clock: trio.testing.MockClock) -> None:
    _, findings = await drill(_ForgetsTokens)
    assert faults(findings) == {"stale tokens"}


class _RunsTwice(EngineStore):
    """Runs some increments and appends twice."""

    def run(self, *arguments: Argument) -> Any:
        if arguments[0] in ("INCR", "RPUSH") and self.rng.random() < 0.05:
            super().run(*arguments)
        return super().run(*arguments)


async def test_commands_that_run_twice_are_found(autojump_clock: trio.testing.MockClock) -> None:
    _, findings = await drill(_RunsTwice)
    assert faults(findings) == {"surplus increments", "doubled appends"}


class _AppendsLate(EngineStore):
    """Acknowledges some appends, and runs them with a later one."""

    def __init__(self, rng: random.Random) -> None:
        super().__init__(rng)
        self._held: list[tuple[Argument, ...]] = []

    def run(self, *arguments: Argument) -> Any:
        if arguments[0] == "RPUSH" and self.rng.random() < 0.05:
            self._held.append(arguments)
            return 1
        reply = super().run(*arguments)
        if arguments[0] == "RPUSH" and len(self._held) > 3:
            super().run(*self._held.pop(0))
        return reply


async def test_late_appends_are_reordered(autojump_clock: trio.testing.MockClock) -> None:
    _, findings = await drill(_AppendsLate)
    # The last ones have never run.
    assert faults(findings) == {"reordered appends", "lost appends"}


class _FailsOver(EngineStore):
    """After 4 s the node fails. A second later, a replica without the last second of its writes takes over."""

    def __init__(self, rng: random.Random) -> None:
        super().__init__(rng)
        self._replica: TestNode | None = None

    def run(self, *arguments: Argument) -> Any:
        age_s = trio.current_time() - self._start_s
        if age_s > 3 and self._replica is None:
            self._replica = _copy(self.node)
        if 4 < age_s < 5:
            raise CallFailed("ClusterUnavailable: test")
        if age_s > 5 and self._replica is not None:
            self.node = self._replica
        return super().run(*arguments)


def _copy(node: TestNode) -> TestNode:
    copy = TestNode(now_ms=int(node.keyspace.now_ms))
    for key in node.call("KEYS", "*"):
        assert copy.call("RESTORE", key, max(0, node.call("PTTL", key)), node.call("DUMP", key)) == b"OK"
    return copy


async def test_a_failover_loses_the_latest_writes(autojump_clock: trio.testing.MockClock) -> None:
    recording, findings = await drill(_FailsOver)
    assert faults(findings) >= {"lost writes", "stale reads", "not linearizable", "lost increments", "lost appends"}
    assert all(2.9 < write.started_s < 4 for write in findings.lost_writes)
    assert sorted(outage.shard for outage in findings.outages) == [0, 1]
    for outage in findings.outages:
        assert outage.started_s == pytest.approx(4, abs=0.2)
        assert outage.ended_s == pytest.approx(5, abs=0.2)
    for check in findings.registers:
        assert check.unexplained is None or check.unexplained.started_s > 2.9
    assert recording.unserved_slots == []
