"""Which slots have moved between which shards, and when."""

from typing import Final

import attrs

from trivet_deploy.internal.selftest.system import System
from trivet_deploy.servers.simulated_host.machine import Machine
from trivet_deploy.servers.simulated_host.servers import SimulatedNode

_SAMPLE_MS: Final = 100
# If no primary shows a move for so long, the next one is another move.
_PAUSE_MS: Final = 1000


@attrs.define(eq=False)
class Move:
    """`nodes` has the names of the nodes of both shards. `end_ms` grows while the move goes on."""

    slot: int
    is_atomic: bool
    nodes: frozenset[str]
    start_ms: float
    end_ms: float


class Moves:
    def __init__(self, system: System) -> None:
        self.all: list[Move] = []
        self._system = system
        # By slot and `is_atomic`. One migration has thousands of slots.
        self._latest: dict[tuple[int, bool], Move] = {}
        if system.shape.shards > 1:
            system.world.step_watchers.append(self._note_step)
            self._sample()

    def _note_step(self, node: Machine, step: str) -> None:
        if step.startswith(("key move:", "slot move:")) and isinstance(node, SimulatedNode):
            self._look_at(node)

    def _sample(self) -> None:
        self._system.world.after(_SAMPLE_MS, self._sample)
        for node in self._system.nodes:
            self._look_at(node)

    def _look_at(self, node: SimulatedNode) -> None:
        if not node.is_primary:
            return
        for slot, other in (*node.state.table.migrating.items(), *node.state.table.importing.items()):
            self._note(slot, self._names(node, other.id), is_atomic=False)
        for export in node.server.slot_exports:
            slots, nodes = export.migration.slots, self._names(node, export.migration.target_id)
            while slots:
                slot = slots.bit_length() - 1
                slots ^= 1 << slot
                self._note(slot, nodes, is_atomic=True)

    def _names(self, node: SimulatedNode, other_id: str) -> frozenset[str]:
        ends = [node, *filter(None, [self._system.node_with_id(other_id)])]
        return frozenset(each.name for end in ends for each in self._system.shard_of(end))

    def _note(self, slot: int, nodes: frozenset[str], *, is_atomic: bool) -> None:
        move, now_ms = self._latest.get((slot, is_atomic)), self._system.world.now_ms
        if move is not None and now_ms - move.end_ms < _PAUSE_MS:
            move.nodes, move.end_ms = move.nodes | nodes, now_ms
        else:
            move = self._latest[slot, is_atomic] = Move(slot, is_atomic, nodes, now_ms, now_ms)
            self.all.append(move)
