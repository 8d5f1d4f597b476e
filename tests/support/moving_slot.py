"""The test kit's SlotMove for a RunningCluster."""

import re
from typing import Self

from tests.support.clusters import RunningCluster
from tests.support.processes import HOST
from trivet_deploy.calls import call_all
from trivet_deploy.faults.slots import SlotMove
from trivet_deploy.testing.environment import Environment
from trivet_wire.addresses import Address
from trivet_wire.slots import key_slot


class MovingSlot(SlotMove):
    """The slot of `key`, which moves to another primary. The end of a `with` block empties it and gives it back."""

    def __init__(self, cluster: RunningCluster, key: bytes, target: int | None = None) -> None:
        self._cluster = cluster
        self._has_moved = False
        source = cluster.primary_port(key)
        self._plan(key_slot(key), source, target or next(port for port in cluster.primary_ports() if port != source))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for port in (self.source, self.target):
            self._cluster.call(port, "FLUSHALL")
            self._set_slot(port, "STABLE")
        if self._has_moved:
            self._plan(self.slot, self.target, self.source)
            self.move()

    def move_atomically(self) -> None:
        """Move the whole slot with a command that Redis 7 lacks."""
        request = ("MIGRATESLOTS", "SLOTSRANGE", self.slot, self.slot, "NODE", self._cluster.node_id(self.target))
        assert self._cluster.call(self.source, "CLUSTER", *request) == b"OK"
        self.wait_for_agreement()

    def count_refusals(self) -> int:
        """Return how many requests both nodes have refused with TRYAGAIN."""
        statistics = b"".join(self._cluster.call(port, "INFO", "errorstats") for port in (self.source, self.target))
        return sum(int(count) for count in re.findall(rb"errorstat_TRYAGAIN:count=(\d+)", statistics))

    def wait_for_agreement(self) -> None:
        self._has_moved = True
        super().wait_for_agreement()

    def _plan(self, slot: int, source: int, target: int) -> None:
        super().__init__(
            slot,
            source,
            target,
            lambda port, requests: call_all(Address(HOST, port), requests, 20.0),
            lambda: self._cluster.ports,
            Address(HOST, target),
            Environment(),
        )
