"""The command line of `trivet cluster check`."""

import json
import sys
from itertools import groupby
from typing import Any, Final

import attrs
import click
import trio

from trivet_deploy.admin.monitoring import report
from trivet_deploy.admin.monitoring.comparison.walk import compare_data
from trivet_deploy.admin.monitoring.monitor import open_monitor
from trivet_deploy.admin.monitoring.views import colored
from trivet_deploy.admin.queries.connection import SERVER_ERRORS, describe
from trivet_deploy.cli.monitor_options import Target, choose_target, ignore_option, target_options
from trivet_deploy.meter import Meter
from trivet_deploy.model import health
from trivet_deploy.model.health import CRITICAL, OK, WARNING
from trivet_deploy.model.info import (
    has_tried_disk,
    set_aside_notices,
)
from trivet_deploy.model.sample import SILENCE_MAX_MS, FleetSample
from trivet_deploy.tables import Terminal, echo, printable
from trivet_node.system.installation import interpreted_notice
from trivet_wire.failures import unwrap_group
from trivet_wire.units import MS_PER_S

_UNKNOWN: Final = "unknown"
# As for the plugins of Nagios and Icinga.
_EXIT_STATUS: Final = {OK: 0, WARNING: 1, CRITICAL: 2, _UNKNOWN: 3}
_PAUSE_MS: Final = 100
# After this time, a link that was broken at the start has a PING that is overdue.
_OBSERVATION_MIN_S: Final = SILENCE_MAX_MS / MS_PER_S + 1.5


@click.command("check")
@target_options
@ignore_option
@click.option(
    "--data", is_flag=True, help="Also compare each replica's data with its primary's, and name the keys that differ."
)
@click.option(
    "--pause-ms",
    type=click.IntRange(0, 1000),
    metavar="MS",
    help="To compare keys that change all the time, --data may hold the writes of their primary back for this long "
    f"at a time. The default is {_PAUSE_MS}. With 0, it reports such keys as not compared.",
)
@click.option("--json", "as_json", is_flag=True, help="Print the findings as JSON.")
def check(*, ignored: tuple[str, ...], data: bool, pause_ms: int | None, as_json: bool, **common: Any) -> None:
    """Name what endangers the data, and what to do. It changes no data, but --data can delay writes.

    HOST:PORT is any node or sentinel. Without it, check a cluster of `trivet up`.
    The exit status is 0 without problems, 1 for warnings, 2 for critical problems, and 3 if nothing could be checked.
    """
    if pause_ms is not None and not data:
        raise click.UsageError("--pause-ms needs --data")
    try:
        with unwrap_group(KeyboardInterrupt):
            sample = trio.run(_sample, choose_target(**common), data, _PAUSE_MS if pause_ms is None else pause_ms)
    except (click.ClickException, KeyboardInterrupt, *SERVER_ERRORS) as error:
        if as_json:
            click.echo(json.dumps({"status": _UNKNOWN, "findings": [], "error": describe(error)}, indent=2))
        echo(f"Error: nothing was checked: {describe(error)}", err=True)
        if "certificate has expired" in describe(error):
            echo("Renew the certificate of the server or its authority. Trivet loads new files by itself.", err=True)
        raise SystemExit(_EXIT_STATUS[_UNKNOWN]) from error
    findings = health.check(sample, ignored)
    if as_json:
        click.echo(json.dumps(report.document(findings, sample.comparisons), indent=2))
    else:
        _show(sample, findings)
    raise SystemExit(_EXIT_STATUS[report.status(findings)])


async def _sample(target: Target, with_data: bool, pause_ms: int) -> FleetSample:
    async with open_monitor(target.entries, target.options, target.proxies) as monitor:
        end_s = trio.current_time() + _OBSERVATION_MIN_S
        sample = await monitor.sample()
        if not with_data:
            return sample
        await trio.sleep_until(end_s)
        with Meter(Terminal(stderr=True)) as meter:
            comparisons = await compare_data(await monitor.sample(), target.options, pause_ms, meter)
        # The comparison can take long, and the verdict must hold at its end.
        return attrs.evolve(await monitor.sample(), comparisons=comparisons)


def _show(sample: FleetSample, findings: list[health.Finding]) -> None:
    console = Terminal(soft_wrap=True, highlight=False)
    console.print(f"{report.summary(findings)} (nodes: {len(sample.nodes)}, sentinels: {len(sample.sentinels)})")
    if sample.comparisons is not None:
        begun = [each for each in sample.comparisons if each.primary is not None]
        keys, pauses = sum(each.keys for each in begun), sum(each.pauses for each in begun)
        console.print(f"data read (replicas: {len(begun)}, keys: {keys:,}, pauses of writes: {pauses:,})")
    if reaches_s := [int(reach) for node in sample.owners if (reach := node.info.get("aof_history_reach_seconds"))]:
        console.print(f"history (the shortest of a primary: {min(reaches_s):,} s)")
    for (rule, advice), found in groupby(findings, lambda finding: (finding.rule, finding.advice)):
        console.print()
        for finding in found:
            console.print(colored(rule.severity), f"{rule.name}: {printable(finding.problem)}")
        console.print(f"  {printable(advice)}")
    for node in sample.nodes:
        for notice in set_aside_notices(node.address, node.info):
            echo(notice)
    if count := sum(not has_tried_disk(server.info) for server in (*sample.nodes, *sample.sentinels) if server.info):
        echo(f"Disks not tried: {count}. Redis and Valkey cannot do that.")
    if count := sum(not node.users for node in sample.nodes if node.info):
        echo(f"Nodes whose users were not compared: {count}. They refuse ACL LIST.")
    # This is no finding: tests and small uses need no compiler.
    if interpreted := [node for node in sample.nodes if node.info.get("trivet_build") == "interpreted"]:
        # Nodes in containers or on other hosts run another installation than this command does.
        is_own = all(node.info.get("executable") == sys.executable for node in interpreted)
        advice = (is_own and interpreted_notice()) or "They are slow. At its start, each logs how to compile it."
        echo(f"Interpreted nodes: {len(interpreted)}. {advice}")
