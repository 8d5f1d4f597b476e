"""Finds the fewest faults that still cause a failure."""

import attrs

from trivet_deploy.simulation.seeds.run import Outcome, run_plan


def shrink(failed: Outcome) -> Outcome:
    """Return a run with the same kind of failure, in whose plan each fault is needed."""
    index = since_success = 0
    while since_success < len(failed.plan.faults):
        faults = failed.plan.faults
        index %= len(faults)
        smaller = run_plan(attrs.evolve(failed.plan, faults=faults[:index] + faults[index + 1 :]))
        if smaller.failure and smaller.kind == failed.kind:
            failed, since_success = smaller, 0
        else:
            index, since_success = index + 1, since_success + 1
    return failed
