"""`trivet demo`: the scenario `kill-primary` with a short result.

Its exit status is 0 only if the drill has passed, no operation has failed, and the counters are exact. With --no-sync,
it is enough that all slots are served again.
"""

import click

from trivet_deploy.cli.drill_plan import (
    kind_of,
    seed_or_random,
)
from trivet_deploy.cli.drill_runs import try_drill
from trivet_deploy.cli.server_options import ServerChoice
from trivet_deploy.drills.checkers.findings import Findings
from trivet_deploy.drills.drill import DrillOptions
from trivet_deploy.drills.progress import Progress
from trivet_deploy.drills.report.terminal import print_outcome
from trivet_deploy.drills.scenarios import SCENARIOS
from trivet_deploy.tables import Terminal


@click.command("demo")
@click.option("--seed", type=int, help="Number that chooses the primary to kill, to repeat a run.")
@click.option(
    "--sync/--no-sync",
    default=True,
    help="Replicate synchronously, and fail if a write is lost or operations are not linearizable.  [default: --sync]",
)
def demo(seed: int | None, sync: bool) -> None:
    """Kill a primary of a cluster under load and watch the failover.

    The cluster is temporary and uses free ports. `trivet drill` has more ways to break it.
    """
    console = Terminal()
    seed = seed_or_random(seed)
    console.print("The cluster has three primaries, a replica for each, and three sentinels.")
    console.print(f"Under load, one primary is killed, and restarted at the end (seed {seed}).", highlight=False)
    options = DrillOptions(use_sync=sync, is_patient=sync)
    findings = try_drill(
        SCENARIOS["kill-primary"],
        kind_of("processes", ServerChoice(sync=sync), is_durable=sync),
        seed,
        options,
        console,
        progress=Progress(console),
    )
    if not isinstance(findings, Findings):
        raise SystemExit(1)
    print_outcome(console, findings)
    raise SystemExit(0 if findings.healed and (not sync or (findings.passed and findings.went_unnoticed)) else 1)
