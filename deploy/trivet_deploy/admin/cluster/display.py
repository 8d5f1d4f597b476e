"""Shows plans and progress: with a bar on a terminal, else line by line."""

from collections import Counter
from collections.abc import Sequence
from typing import Any

from attrs import field, frozen
from rich.console import Console
from rich.table import Table

from trivet_deploy.admin.cluster.costs import SLOTS
from trivet_deploy.admin.cluster.plan import Move
from trivet_deploy.admin.cluster.view import ClusterView
from trivet_deploy.meter import Meter
from trivet_deploy.model.cluster_nodes import range_texts, slots_text


@frozen
class Proposal:
    """What a command would do. The owners in `view` are those after the `unfinished` moves of earlier calls."""

    view: ClusterView
    by: str
    costs: Sequence[int]
    moves: Sequence[Move]
    unfinished: Sequence[Move] = field(factory=list)
    # Sentences about other steps, in their order.
    before: Sequence[str] = ()
    after: Sequence[str] = ()

    @property
    def is_empty(self) -> bool:
        return not (self.moves or self.unfinished or self.before or self.after)

    def totals(self, costs: Sequence[int]) -> list[tuple[str, int, int]]:
        """Return for each primary its ID and the sum of its slots' costs, before and after the moves."""
        # The owner of a slot can be a shard that is down.
        sums = Counter[str]()
        for owner, cost in zip(self.view.owners, costs, strict=True):
            sums[owner] += cost
        after = sums.copy()
        for move in self.moves:
            cost = sum(costs[slot] for slot in move.slots)
            after[move.source] -= cost
            after[move.target] += cost
        return [(node.id, sums[node.id], after[node.id]) for node in self.view.primaries]


def show(console: Console, proposal: Proposal) -> None:
    """Print what will be done."""
    view = proposal.view
    for move in proposal.unfinished:
        end = f"to {view.name(move.target)} is finished" if move.target else "is undone, because no key has moved"
        _print(console, f"first, the interrupted move of slots {slots_text(move.slots)} {end}")
    for sentence in proposal.before:
        _print(console, sentence)
    if proposal.moves:
        console.print(_table_of_nodes(proposal))
        console.print(_table_of_moves(proposal))
    for sentence in proposal.after:
        _print(console, sentence)


def _table_of_nodes(proposal: Proposal) -> Table:
    table = Table(title="slots of each primary", title_justify="left")
    table.add_column("node", no_wrap=True)
    headings = ["before", "after"]
    if proposal.by != SLOTS:
        headings += [f"{proposal.by} before", f"{proposal.by} after"]
    for heading in headings:
        table.add_column(heading, justify="right")
    total = max(sum(proposal.costs), 1)
    rows = zip(proposal.totals([1] * len(proposal.costs)), proposal.totals(proposal.costs), strict=True)
    for (node_id, *slots), (_, *costs) in rows:
        cells = [str(count) for count in slots]
        if proposal.by != SLOTS:
            cells += [f"{100 * cost / total:.1f} %" for cost in costs]
        table.add_row(proposal.view.name(node_id), *cells)
    return table


def _table_of_moves(proposal: Proposal) -> Table:
    table = Table(title="moves", title_justify="left")
    for heading in ("from", "to"):
        table.add_column(heading, no_wrap=True)
    table.add_column("slots", justify="right")
    table.add_column("which")
    for move in proposal.moves:
        names = [proposal.view.name(node_id) for node_id in (move.source, move.target)]
        table.add_row(*names, str(len(move.slots)), slots_text(move.slots))
    return table


def document(proposal: Proposal, is_done: bool) -> dict[str, Any]:
    """Return a plan for JSON."""
    name = proposal.view.name
    nodes: dict[str, dict[str, Any]] = {
        node.id: {"id": node.id, "address": name(node.id)} for node in proposal.view.primaries
    }
    for unit, costs in {SLOTS: [1] * len(proposal.costs), proposal.by: proposal.costs}.items():
        for node_id, before, after in proposal.totals(costs):
            nodes[node_id] |= {f"{unit}_before": before, f"{unit}_after": after}
    return {
        "by": proposal.by,
        "done": is_done,
        "steps": [*proposal.before, *proposal.after],
        "nodes": list(nodes.values()),
        "moves": [
            {"from": name(move.source), "to": name(move.target), "slots": range_texts(move.slots)}
            for move in proposal.moves
        ],
    }


class ProgressDisplay:
    """Shows how many slots have moved."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self.meter = Meter(console)
        self.moved = 0
        self._total = 0

    def expect(self, slots: int) -> None:
        self._total = self.moved + slots

    def advance(self, fraction: float) -> None:
        self.meter.show("moving", self.moved + fraction, self._total, "slots")

    def finish_step(self, text: str, slots: int) -> None:
        self.moved += slots
        if self._console.is_terminal and self.moved < self._total:
            self.advance(0)
        else:
            self.meter.hide()
        if not self._console.is_terminal:
            _print(self._console, f"{self.moved} of {self._total} slots moved: {slots} {text}")

    def note(self, text: str) -> None:
        _print(self._console, text)


def _print(console: Console, text: str) -> None:
    console.print(text, highlight=False, soft_wrap=True)
