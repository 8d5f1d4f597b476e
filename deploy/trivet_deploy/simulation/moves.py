"""Which slots have moved between which shards, and when."""

from typing import Final

import attrs

from trivet_deploy.simulation.host.machine import Machine
from trivet_deploy.simulation.servers import SimulatedNode
from trivet_deploy.simulation.system import System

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
            self._note(slot, node, other.id, is_atomic=False)
        for export in node.server.slot_exports:
            slots = export.migration.slots
            while slots:
                slot = slots.bit_length() - 1
                slots ^= 1 << slot
                self._note(slot, node, export.migration.target_id, is_atomic=True)

    def _note(self, slot: int, node: SimulatedNode, other_id: str, *, is_atomic: bool) -> None:
        system, now_ms = self._system, self._system.world.now_ms
        ends = [node, *filter(None, [system.node_with_id(other_id)])]
        nodes = frozenset(each.name for end in ends for each in system.shard_of(end))
        for move in self.all:
            if (move.slot, move.is_atomic) == (slot, is_atomic) and now_ms - move.end_ms < _PAUSE_MS:
                move.nodes, move.end_ms = move.nodes | nodes, now_ms
                return
        self.all.append(Move(slot, is_atomic, nodes, now_ms, now_ms))
