"""Moves slots during a drill, as `trivet cluster rebalance` does."""

from collections.abc import Sequence

import attrs
import trio

from trivet_deploy.admin.cluster.plan import Move
from trivet_deploy.admin.cluster.rebalancing import carry_out
from trivet_deploy.admin.cluster.view import Cluster, ClusterProblem, ClusterView
from trivet_deploy.drills.application.watcher import OWN_NAME
from trivet_deploy.drills.faults import Faults

_TIMEOUT_S = 20.0


@attrs.frozen
class _EventProgress:
    """Shows the progress as events of the drill."""

    faults: Faults

    def expect(self, slots: int) -> None:
        self.faults.note("reshard", f"{slots} slots are left to move")

    def advance(self, fraction: float) -> None:
        pass

    def finish_step(self, text: str, slots: int) -> None:
        self.faults.note("reshard", f"{slots} slots have moved {text}")

    def note(self, text: str) -> None:
        self.faults.note("reshard", text)


async def move_half_of_shard(faults: Faults, back: bool = False) -> None:
    """Move the first half of the drill's shard to the primary of the next shard, or back. Give up after 20 seconds."""
    shards = faults.target.shards
    first, last = shards[faults.shard]
    slots = range(first, (first + last) // 2)
    other_slot = last if back else shards[(faults.shard + 1) % len(shards)][0]

    def plan(view: ClusterView) -> Sequence[Move]:
        target = view.owners[other_slot]
        left = tuple(slot for slot in slots if view.owners[slot] != target)
        return [Move(view.owners[left[0]], target, left)] if left else []

    entry = next(node for node in faults.nodes if node.shard != faults.shard)
    cluster = Cluster(entry.address, attrs.evolve(faults.target.options_of(entry), client_name=OWN_NAME, protocol=3))
    try:
        with trio.move_on_after(_TIMEOUT_S) as limit:
            await carry_out(cluster, plan, _EventProgress(faults))
        if limit.cancelled_caught:
            faults.note("reshard", "given up")
    except ClusterProblem as error:
        faults.note("reshard", f"given up: {error}")
    finally:
        await cluster.close()
