"""Throughput, latency, memory and failovers of the last minutes. No I/O."""

from collections import deque
from typing import Final

import attrs

from trivet_deploy.admin.monitoring.load import loads, total
from trivet_deploy.model.sample import FleetSample
from trivet_wire.addresses import Address

KEPT_S: Final = 300


@attrs.frozen
class Period:
    """The time between two samples, on their clock. None is a value that no node has reported.

    The memory is that at the end. `promoted` are the replicas that have become primaries.
    """

    start_s: float
    end_s: float
    operations_per_s: float | None
    mean_us: float | None
    p99_us: float | None
    memory_bytes: int | None
    primaries_memory_bytes: int | None
    promoted: tuple[Address, ...]


class History:
    """The `periods` of the last KEPT_S seconds, the oldest first."""

    def __init__(self) -> None:
        self.periods: deque[Period] = deque()
        # The run IDs of the nodes that were replicas when they last answered.
        self._replicas: dict[Address, str] = {}

    def add(self, before: FleetSample, now: FleetSample) -> None:
        """Add the period between two samples, and forget the periods that are too old."""
        measured = loads(before, now)
        load = total(measured.values())
        memory = [(node.is_primary, int(node.info["used_memory"])) for node in now.nodes if node.info]
        period = Period(
            before.time_s,
            now.time_s,
            load.operations / (now.time_s - before.time_s) if measured else None,
            load.mean_us,
            load.percentile_us(0.99),
            sum(used for _, used in memory) or None,
            sum(used for is_primary, used in memory if is_primary) or None,
            self._promoted(before, now),
        )
        self.periods.append(period)
        while self.periods[0].end_s <= now.time_s - KEPT_S:
            self.periods.popleft()

    def _promoted(self, before: FleetSample, now: FleetSample) -> tuple[Address, ...]:
        """Compare the roles, because the servers of Redis do not report failovers."""
        for node in before.nodes:
            if node.info:
                self._replicas[node.address] = "" if node.is_primary else node.info["run_id"]
        self._replicas = {node.address: self._replicas.get(node.address, "") for node in now.nodes}
        return tuple(node.address for node in now.owners if self._replicas[node.address] == node.info["run_id"])
