"""Carries out a plan. If a move fails, for example by a failover, makes a new plan for the present state.

So it does not matter whether moves were interrupted before: the next call finishes them first.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final, Protocol

from trivet_deploy.admin.cluster import atomic, functions, key_by_key
from trivet_deploy.admin.cluster.atomic import MoveFailed
from trivet_deploy.admin.cluster.plan import Move
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem, ClusterView
from trivet_deploy.admin.queries.connection import UNREACHABLE, describe
from trivet_deploy.model.cluster_nodes import slots_text
from trivet_wire.connection import ErrorReply

# How long to wait until a failover is over.
SETTLE_TIMEOUT_S: Final = 60.0
# An interruption loses the progress of one step at most.
_SLOTS_IN_STEP: Final = 512
_FAILURES_MAX: Final = 5
_PAUSE_S: Final = 0.5

# Returns the moves that the present state still needs.
Planner = Callable[[ClusterView], Sequence[Move]]


class Progress(Protocol):
    """Shows the progress of the moves."""

    def expect(self, slots: int) -> None:
        """This number of slots is left to move."""

    def advance(self, fraction: float) -> None:
        """This fraction of the present step is done."""

    def finish_step(self, text: str, slots: int) -> None:
        """Some slots have moved."""

    def note(self, text: str) -> None:
        """Tell the user about an event."""


async def unfinished_moves(cluster: ClusterConnections, view: ClusterView) -> list[Move]:
    """Return the moves that have begun already. Their target is "" if they will be undone. Raises ClusterProblem."""
    exports = [Move(export.source, export.target, export.slots) for export in view.exports]
    return exports + await key_by_key.find_half_moves(cluster, view)


def finish_in_view(view: ClusterView, moves: Sequence[Move]) -> None:
    """Change the owners in a view to those after some moves."""
    for move in moves:
        for slot in move.slots:
            view.owners[slot] = move.target or move.source


def shard_of(view: ClusterView, node_id: str) -> list[str]:
    """Return the IDs of a node's primary and of its replicas, the primary first."""
    primary_id = view.primary_of(node_id)
    return [primary_id, *(node.id for node in view.nodes.values() if node.primary_id == primary_id)]


def require_receiver(view: ClusterView, shard: Sequence[str]) -> str:
    """Return the current primary of a shard that should get slots. Raises ClusterProblem if it has none.

    The cluster is whole without a failed primary that has no slots, so a new plan would just leave that one out.
    """
    for node in view.primaries:
        if node.id in shard or node.id == view.primary_of(shard[0]):
            return node.id
    raise ClusterProblem(
        f"{view.name(shard[0])} should get slots, but is no longer a working primary. "
        "Start it again if it has failed, and repeat this command"
    )


async def carry_out(
    cluster: ClusterConnections, make_plan: Planner, progress: Progress, new_shards: Sequence[Sequence[str]] = ()
) -> None:
    """Move slots until the plan for the present state is empty. Raises ClusterProblem.

    `new_shards` have no slots yet, and must get some.
    """
    failures = 0
    while True:
        view = await cluster.settled_view(SETTLE_TIMEOUT_S)
        try:
            if await _finish_earlier_moves(cluster, view, progress):
                continue
            waiting = {require_receiver(view, shard): shard for shard in new_shards}
            moves = make_plan(view)
            if not moves:
                return
            progress.expect(sum(len(move.slots) for move in moves))
            for step in _steps(moves):
                await _run_step(cluster, view, step, progress)
                waiting.pop(step.target, None)
                new_shards, failures = list(waiting.values()), 0
        except (MoveFailed, ErrorReply, *UNREACHABLE) as error:
            failures += 1
            if failures == _FAILURES_MAX:
                raise ClusterProblem(f"{describe(error)}. The same command continues from here") from error
            progress.note(f"trying again: {describe(error)}")
            await cluster.runtime.sleep(_PAUSE_S)


async def _finish_earlier_moves(cluster: ClusterConnections, view: ClusterView, progress: Progress) -> bool:
    """Finish what an earlier call has left. Return whether there was anything."""
    for export in view.exports:
        progress.note(f"waiting until slots {slots_text(export.slots)} have moved to {view.name(export.target)}")
        source = cluster.connection(view.nodes[export.source].address)
        await atomic.follow(cluster, source, export, lambda _: None)
    half_moves = await key_by_key.find_half_moves(cluster, view)
    for move in half_moves:
        progress.note(f"finishing the interrupted move of slots {slots_text(move.slots)}")
        await key_by_key.finish_half_move(cluster, view, move)
    return bool(view.exports or half_moves)


def _steps(moves: Sequence[Move]) -> Iterator[Move]:
    for move in moves:
        for first in range(0, len(move.slots), _SLOTS_IN_STEP):
            yield Move(move.source, move.target, move.slots[first : first + _SLOTS_IN_STEP])


async def _run_step(cluster: ClusterConnections, view: ClusterView, step: Move, progress: Progress) -> None:
    await functions.copy_missing(cluster, view.nodes[step.source].address, view.nodes[step.target].address)
    move_slots = atomic.move_slots if view.is_atomic else key_by_key.move_slots
    await move_slots(cluster, view, step, lambda fraction: progress.advance(fraction * len(step.slots)))
    progress.finish_step(f"from {view.name(step.source)} to {view.name(step.target)}", len(step.slots))
