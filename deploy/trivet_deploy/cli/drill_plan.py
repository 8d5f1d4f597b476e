"""`trivet drill`: turns the command's options into the servers to start, and the list of drills to run on them."""

import random
import secrets
from collections.abc import Iterator, Sequence

import attrs
import click
from click.core import ParameterSource
from rich.console import Console

from trivet_deploy.cli.directory_options import errors_shown
from trivet_deploy.cli.drill_on import aimed_keys
from trivet_deploy.cli.server_options import ServerChoice
from trivet_deploy.drills.application.containers import bridge_address
from trivet_deploy.drills.application.runner import Application
from trivet_deploy.drills.drill import DrillOptions
from trivet_deploy.drills.recording import target_title
from trivet_deploy.drills.report.junit import JUnitFile
from trivet_deploy.drills.scenarios import OUTAGE_S, SCENARIOS, Scenario
from trivet_deploy.drills.targets.kinds import TARGETS, TargetKind
from trivet_deploy.drills.targets.running import RunningKind
from trivet_deploy.drills.targets.safety import obstacle
from trivet_deploy.drills.targets.target import Ability
from trivet_deploy.errors import LocalServerError
from trivet_deploy.model.info import SYNC
from trivet_deploy.model.settings import APPENDFSYNC
from trivet_deploy.servers.launcher.plan import sync_obstacle
from trivet_deploy.tables import printable
from trivet_wire.units import MS_PER_S

ALL = "all"
# docker-compose.yml decides about the rest.
_OPTIONS_OF_DOCKER = ("--cluster", "--sync", "--port", "--set")
# With one of these, the user has chosen the kind of servers. --endpoint-port implies the standard drill's own choice.
_LAYOUT_FLAGS = frozenset(["--cluster", "--no-cluster", "--primaries", "--replicas", "--sentinels", "--proxy"])
# Clients that double their pauses need up to as long again as the outage.
_RECOVERY_BEYOND_OUTAGE_S = 5

Servers = TargetKind | RunningKind


@attrs.frozen
class Drill:
    """One run of a scenario. `name` is that of its test case in JUnit."""

    name: str
    scenario: Scenario
    seed: int
    options: DrillOptions


def seed_or_random(seed: int | None) -> int:
    return random.SystemRandom().randrange(10**6) if seed is None else seed


def named_scenarios(names: Sequence[str]) -> list[Scenario]:
    if ALL in names:
        return [each for each in SCENARIOS.values() if each.name in names or each.is_in_all]
    return [SCENARIOS[name] for name in names]


def without_skipped(scenarios: list[Scenario], skipped: Sequence[str]) -> list[Scenario]:
    names = [each.name for each in scenarios]
    if unknown := [name for name in skipped if name not in names]:
        raise click.UsageError(f"--skip {unknown[0]}: this drill has only {', '.join(names)}")
    return [each for each in scenarios if each.name not in skipped]


def with_standard_defaults(
    servers: ServerChoice, application: Application, outage_s: float | None, is_timed: bool, is_running: bool
) -> tuple[ServerChoice, Application, float | None]:
    """Fill in the defaults of the standard drill. Unless it `is_timed`, the servers stay as they are."""
    if not (application.run or (is_running and (application.urls or application.load or application.check))):
        raise click.UsageError("give --run the command of your application, or name a scenario of --list")
    limit_s = application.recovery_timeout_s or max(outage_s or 0, OUTAGE_S) + _RECOVERY_BEYOND_OUTAGE_S
    application = attrs.evolve(application, recovery_timeout_s=limit_s)
    if not is_timed:
        return servers, application, outage_s
    has_target = click.get_current_context().get_parameter_source("target") is not ParameterSource.DEFAULT
    if not has_target and _LAYOUT_FLAGS.isdisjoint(servers.flags):
        # Every client works with one address, and most applications have one.
        servers = attrs.evolve(servers, endpoint=True)
    return servers, application, outage_s or OUTAGE_S


def slow_to_notice(servers: ServerChoice, outage_s: float, is_timed: bool) -> ServerChoice:
    """Return servers whose failovers take as long as the outage. Raises UsageError."""
    if not is_timed:
        raise click.UsageError("--outage cannot change the servers of --on or --target docker, which keep their timing")
    if servers.down_after_ms is not None:
        raise click.UsageError(f"--outage replaces --down-after-ms, and is {outage_s:g} s in this drill")
    return attrs.evolve(servers, down_after_ms=round(outage_s * MS_PER_S))


def kind_of(target: str, choice: ServerChoice, *, is_durable: bool = False) -> TargetKind:
    """Return the servers of --target, changed by the other options. Raises ClickException if there can be none.

    If `is_durable`, servers of Trivet have the defaults of `trivet up`, and otherwise those of Redis.
    """
    kind = TARGETS[target]
    if kind.in_docker and (fixed := [flag for flag in choice.flags if flag not in _OPTIONS_OF_DOCKER]):
        raise click.UsageError(f"--target docker starts the servers of docker-compose.yml, and cannot take {fixed[0]}")
    with errors_shown():
        layout = choice.applied_to(kind.layout)
        if choice.flags:
            # This starts nothing. It finds a wrong option once, and not again in each scenario.
            layout.group().close()
    if is_durable and layout.is_trivet:
        layout = attrs.evolve(layout, sync=not sync_obstacle(layout.shape, layout.settings.items()))
        return attrs.evolve(kind, layout=layout, appendfsync=APPENDFSYNC[SYNC])
    return attrs.evolve(kind, layout=layout)


def on_docker_bridge(kind: Servers) -> TargetKind:
    """Return the same servers for an application in containers. Raises ClickException."""
    if isinstance(kind, RunningKind) or Ability.LINKS not in kind.abilities:
        raise click.UsageError("--docker-bridge is for the drill's own local servers, not for --on or --target docker")
    layout = kind.layout
    if not layout.password and layout.settings.get("protected-mode") != "no":
        # Behind the relay, each container looks local, so protected mode keeps nobody out.
        layout = attrs.evolve(layout, password=secrets.token_hex(16))
    try:
        return attrs.evolve(kind, layout=layout, bridge=bridge_address())
    except LocalServerError as error:
        raise click.ClickException(f"--docker-bridge: {printable(str(error))}") from error


def possible_scenarios(
    scenarios: Sequence[Scenario], kind: Servers, console: Console, cases: JUnitFile | None
) -> list[Scenario]:
    """Return the scenarios that the target can run. Raises ClickException if it can run none."""
    chosen = []
    for scenario in scenarios:
        if isinstance(kind, RunningKind):
            reason = obstacle(scenario.name, kind.system.sample, kind.system.controls)
        else:
            reason = kind.obstacle(scenario.settings, scenario.needs)
        if reason:
            console.print(f"{scenario.name} cannot run on {target_title(kind.name)}: {reason}")
            if cases is not None:
                cases.add_skipped(scenario.name, reason)
        else:
            chosen.append(scenario)
    if not chosen:
        raise click.ClickException("there is no scenario to run")
    return chosen


def plan_drills(
    scenarios: Sequence[Scenario], kind: Servers, rounds: int, first_seed: int, options: DrillOptions
) -> Iterator[Drill]:
    for scenario in scenarios:
        keys = [*(aimed_keys(kind, scenario, options) if isinstance(kind, RunningKind) else [options.key])] * rounds
        for number, key in enumerate(keys):
            name = scenario.name if len(keys) == 1 else f"{scenario.name}, round {number + 1}"
            yield Drill(name, scenario, first_seed + number, attrs.evolve(options, key=key))
