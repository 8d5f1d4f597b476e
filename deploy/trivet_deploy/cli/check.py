"""The command line of `trivet cluster check`."""

import json
from itertools import groupby
from typing import Any, Final

import click
import trio

from trivet_deploy.admin.monitoring.health import report, rules
from trivet_deploy.admin.monitoring.monitor import open_monitor
from trivet_deploy.admin.monitoring.samples import FleetSample
from trivet_deploy.admin.monitoring.servers import SERVER_ERRORS
from trivet_deploy.admin.monitoring.views import CRITICAL, OK, WARNING, colored
from trivet_deploy.admin.queries import replaced_files
from trivet_deploy.admin.queries.connection import describe
from trivet_deploy.cli.monitor_options import Target, choose_target, ignore_option, target_options
from trivet_deploy.tables import Terminal, echo, printable
from trivet_node.system.installation import interpreted_notice

_UNKNOWN: Final = "unknown"
# As for the plugins of Nagios and Icinga.
_EXIT_STATUS: Final = {OK: 0, WARNING: 1, CRITICAL: 2, _UNKNOWN: 3}


@click.command("check")
@target_options
@ignore_option
@click.option("--json", "as_json", is_flag=True, help="Print the findings as JSON.")
def check(*, ignored: tuple[str, ...], as_json: bool, **common: Any) -> None:
    """Name what endangers the data, and what to do. It changes nothing.

    HOST:PORT is any node or sentinel. Without it, check a cluster of `trivet up`.
    The exit status is 0 without problems, 1 for warnings, 2 for critical problems, and 3 if nothing could be checked.
    """
    try:
        sample = trio.run(_sample, choose_target(**common))
    except (click.ClickException, *SERVER_ERRORS) as error:
        if as_json:
            click.echo(json.dumps({"status": _UNKNOWN, "findings": [], "error": describe(error)}, indent=2))
        echo(f"Error: nothing was checked: {describe(error)}", err=True)
        raise SystemExit(_EXIT_STATUS[_UNKNOWN]) from error
    findings = rules.check(sample, ignored)
    if as_json:
        click.echo(json.dumps(report.document(findings), indent=2))
    else:
        _show(sample, findings)
    raise SystemExit(_EXIT_STATUS[report.status(findings)])


async def _sample(target: Target) -> FleetSample:
    async with open_monitor(target.entries, target.options) as monitor:
        return await monitor.sample()


def _show(sample: FleetSample, findings: list[rules.Finding]) -> None:
    console = Terminal(soft_wrap=True, highlight=False)
    console.print(f"{report.summary(findings)} (nodes: {len(sample.nodes)}, sentinels: {len(sample.sentinels)})")
    for (rule, advice), found in groupby(findings, lambda finding: (finding.rule, finding.advice)):
        console.print()
        for finding in found:
            console.print(colored(rule.severity), f"{rule.name}: {printable(finding.problem)}")
        console.print(f"  {advice}")
    for node in sample.nodes:
        for notice in replaced_files.notices(node.address, node.info):
            echo(notice)
    # This is no finding: tests and small uses need no compiler.
    if count := sum(node.info.get("trivet_build") == "interpreted" for node in sample.nodes):
        advice = interpreted_notice() or "To compile them, install Trivet there with TRIVET_COMPILED=1."
        echo(f"Interpreted nodes: {count}. {advice}")
