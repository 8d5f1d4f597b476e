"""Chooses the slots to move, so that each node gets its share of the cost.

Costs are whole numbers for each slot: 1, or its keys, bytes or microseconds. A node's share is in proportion to its
weight. A node with weight 0 gives all its slots away.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

import attrs

from trivet_deploy.model.cluster_nodes import ranges_of
from trivet_wire.slots import SLOT_COUNT

# If no node is further from its share than this fraction of it, nothing moves.
THRESHOLD: Final = 0.02
# Once slots move, the aim is this fraction of the threshold.
_PRECISION: Final = 0.25
# A piece suffices if its cost differs by this fraction from the wanted one.
_TOLERANCE: Final = 0.02


@attrs.frozen
class Move:
    """Slots to move between two nodes, which are named by their IDs."""

    source: str
    target: str
    slots: tuple[int, ...]


@attrs.frozen
class _Piece:
    """Adjacent slots that could move, and their cost."""

    first: int
    last: int
    cost: int


def plan_rebalancing(
    owners: Sequence[str],
    costs: Sequence[int],
    weights: Mapping[str, float],
    receivers: Collection[str] | None = None,
    threshold: float = THRESHOLD,
) -> list[Move]:
    """Return few moves after which each node has its share.

    `owners` and `costs` have an entry for each slot, `weights` one for each primary. With `receivers`, only these nodes
    get slots.
    """
    draft = _Draft(owners, costs, weights)
    draft.drain()
    if draft.imbalance() > threshold:
        draft.balance(weights if receivers is None else receivers, threshold * _PRECISION)
    return draft.moves()


def plan_drain(owners: Sequence[str], costs: Sequence[int], weights: Mapping[str, float]) -> list[Move]:
    """Return the moves that take all slots from the nodes with weight 0. Other nodes keep theirs."""
    draft = _Draft(owners, costs, weights)
    draft.drain()
    return draft.moves()


class _Draft:
    """The owners of all slots while a plan is made."""

    def __init__(self, owners: Sequence[str], costs: Sequence[int], weights: Mapping[str, float]) -> None:
        self._before = owners
        self._owners = list(owners)
        # Without any cost, all slots count alike.
        self._costs = costs if any(costs) else [1] * SLOT_COUNT
        total, all_weights = sum(self._costs), sum(weights.values())
        self._shares = {node: total * weight / all_weights for node, weight in weights.items()}
        self._has = dict.fromkeys(weights, 0)
        for owner, cost in zip(self._owners, self._costs, strict=True):
            self._has[owner] += cost

    def moves(self) -> list[Move]:
        """Return the differences from the present owners."""
        changed: dict[tuple[str, str], list[int]] = {}
        for slot, pair in enumerate(zip(self._before, self._owners, strict=True)):
            if pair[0] != pair[1]:
                changed.setdefault(pair, []).append(slot)
        return [Move(source, target, tuple(slots)) for (source, target), slots in changed.items()]

    def imbalance(self) -> float:
        """Return the largest distance of a node from its share, as a fraction of the share."""
        return max(abs(self._excess(node)) / share for node, share in self._shares.items() if share)

    def _excess(self, node: str) -> float:
        return self._has[node] - self._shares[node]

    def _give(self, slot: int, target: str) -> None:
        self._has[self._owners[slot]] -= self._costs[slot]
        self._has[target] += self._costs[slot]
        self._owners[slot] = target

    def drain(self) -> None:
        """Give the slots of nodes without a share to the others, in long ranges."""
        receivers = [node for node, share in self._shares.items() if share]
        target = min(receivers, key=self._excess)
        for slot, owner in enumerate(self._owners):
            if self._shares[owner]:
                continue
            if self._excess(target) + self._costs[slot] / 2 > 0:
                neediest = min(receivers, key=self._excess)
                if self._excess(neediest) + self._costs[slot] / 2 <= 0:
                    target = neediest
            self._give(slot, target)

    def balance(self, receivers: Collection[str], precision: float) -> None:
        """Move pieces until all nodes are close to their shares, or no piece would help."""
        while self.imbalance() > precision and self._move_pieces(receivers):
            pass

    def _move_pieces(self, receivers: Collection[str]) -> bool:
        """Move pieces between two nodes, from the one that has most too much, if possible. Return whether any moved."""
        by_excess = sorted(self._shares, key=self._excess)
        for source in reversed(by_excess):
            for target in by_excess:
                if target in receivers and self._settle(source, target):
                    return True
        return False

    def _settle(self, source: str, target: str) -> bool:
        """Move pieces until one of two nodes has its share. A remainder would need a move between two other nodes."""
        has_moved = False
        while (amount := min(self._excess(source), -self._excess(target))) > 0:
            pieces = self._pieces(source, amount)
            best = min(pieces, key=lambda piece: self._rank(piece, source, target, amount), default=None)
            if best is None:
                break
            for slot in range(best.first, best.last + 1):
                self._give(slot, target)
            has_moved = True
        return has_moved

    def _pieces(self, source: str, amount: float) -> Iterator[_Piece]:
        """Yield pieces of the source's ranges that cost up to about `amount`, but not nothing."""
        slots = [slot for slot, owner in enumerate(self._owners) if owner == source]
        for first, last in ranges_of(slots):
            yield from self._cut(range(first, last + 1), amount)
            yield from self._cut(range(last, first - 1, -1), amount)

    def _cut(self, slots: range, amount: float) -> Iterator[_Piece]:
        """Yield a piece from the beginning of a range. Where a slot costs too much, begin again after it."""
        first, end, cost = slots[0], slots[0], 0
        for slot in slots:
            # With this slot, the nodes would be no closer to their shares.
            if self._costs[slot] >= 2 * (amount - cost):
                if cost:
                    break
                first = slot + slots.step
            elif self._costs[slot]:
                cost += self._costs[slot]
                end = slot
        if cost:
            yield _Piece(min(first, end), max(first, end), cost)

    def _rank(self, piece: _Piece, source: str, target: str, amount: float) -> tuple[bool, float, float]:
        """Rank a piece: first those that suffice, then those that leave the fewest ranges."""
        missing = abs(amount - piece.cost)
        before = self._owners[piece.first - 1] if piece.first else ""
        after = self._owners[piece.last + 1] if piece.last + 1 < SLOT_COUNT else ""
        further_ranges = [before, after].count(source) - [before, after].count(target)
        if missing <= max(amount * _TOLERANCE, 1):
            return False, further_ranges, missing
        return True, missing, further_ranges
