"""Decides which costs the growth benchmark lists."""

from typing import Final

import attrs

FACTOR: Final = 10
RATIO_MAX: Final = 3.0
# How much more than its documented power of ten a cost may grow: logarithms, and data that outgrow the CPU's caches.
GROWTH_ALLOWANCE: Final = 2.5

# CPU time of one operation in µs, at the usual size and at ten times that.
Costs = tuple[float, float]


@attrs.frozen
class Row:
    """The costs of a case in a scene. A peer that lacks the command is not in `peers_us`."""

    case: str
    scene: str
    size: int
    power: int
    node_us: Costs
    peers_us: dict[str, Costs]

    @property
    def growth(self) -> float:
        return self.node_us[1] / self.node_us[0]

    @property
    def best_us(self) -> Costs | None:
        """Return the lowest cost of any peer at each size."""
        costs = self.peers_us.values()
        return (min(each[0] for each in costs), min(each[1] for each in costs)) if costs else None

    @property
    def ratio(self) -> float:
        """Return the ratio to the best peer at the size where it is worse, or 0 without a peer."""
        best = self.best_us
        return 0.0 if best is None else max(self.node_us[0] / best[0], self.node_us[1] / best[1])

    @property
    def grows_too_fast(self) -> bool:
        return bool(self.growth > GROWTH_ALLOWANCE * FACTOR**self.power)

    @property
    def is_listed(self) -> bool:
        return self.grows_too_fast or self.ratio > RATIO_MAX

    def lowest_with(self, other: "Row") -> "Row":
        """Combine two measurements. Other work on the machine only ever adds to a cost."""
        peers = {name: _lowest(costs, other.peers_us.get(name, costs)) for name, costs in self.peers_us.items()}
        return attrs.evolve(self, node_us=_lowest(self.node_us, other.node_us), peers_us=peers)


def _lowest(one: Costs, other: Costs) -> Costs:
    return min(one[0], other[0]), min(one[1], other[1])
