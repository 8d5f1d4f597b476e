"""Finds the fewest faults of a plan that still cause its failure."""

import math
from collections.abc import Sequence

import attrs

from trivet_deploy.histories import shrinking
from trivet_deploy.internal.selftest.seeds.run import Outcome, run_plan


def shrink(failed: Outcome) -> Outcome:
    """Return a run with the same kind of failure, in whose plan each fault is needed."""
    smallest, plan = failed, failed.plan

    def fails_with(indexes: Sequence[int]) -> Sequence[int] | None:
        nonlocal smallest
        smaller = run_plan(attrs.evolve(plan, faults=tuple(plan.faults[index] for index in indexes)))
        if not smaller.failure or smaller.kind != failed.kind:
            return None
        smallest = smaller
        return indexes

    shrinking.shrink(range(len(plan.faults)), fails_with, math.inf)
    return smallest
