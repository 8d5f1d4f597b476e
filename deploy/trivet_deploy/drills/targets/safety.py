"""Decides what a drill may do to the user's own servers. No I/O.

A drill begins only on a healthy system, and at every moment one running node has all data of each shard. Files do not
count as a copy: the drill cannot know how old they are, or whether the node would load them.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from trivet_deploy.model import readiness
from trivet_deploy.model.health import check, no_failover, voters
from trivet_deploy.model.sample import FleetSample, ServerSample
from trivet_deploy.servers.control import Member
from trivet_wire.addresses import Address

# The health rules that make no fault of a drill more dangerous. Each scenario checks `no-failover` if it needs one.
_HARMLESS_RULES: Final = (
    *("replaced-data", "no-failover", "certificate", "certificate-urgent", "memory", "settings", "no-persistence"),
    *("users", "short-history", "open-bus", "one-host", "one-zone", "voters-on-one-host"),
)
# Several times what the keys and connections of a drill need on one node.
_ROOM_BYTES: Final = 16 * 2**20

Controls = Mapping[Address, Member]
_Condition = Callable[[FleetSample, Controls], Iterator[str]]


def health_problems(sample: FleetSample) -> list[str]:
    """Return why the servers are not ready for a fault, or have not recovered from one."""
    return [finding.problem for finding in check(sample, _HARMLESS_RULES)] or list(readiness.disagreements(sample))


def lack_of_room(sample: FleetSample) -> Iterator[str]:
    for node in sample.nodes:
        limit = int(node.info.get("maxmemory", 0))
        if limit and limit - int(node.info["used_memory"]) < _ROOM_BYTES:
            yield f"{node.address} has less than 16 MB left below maxmemory, so the drill's keys could displace yours"


def _unidentified(servers: Sequence[ServerSample], controls: Controls) -> Iterator[str]:
    for server in servers:
        if server.address not in controls:
            yield f"{server.address} is identified neither as a container's main program nor as a server of `trivet up`"


def _without_return(servers: Sequence[ServerSample], controls: Controls) -> Iterator[str]:
    yield from _unidentified(servers, controls)
    for server in servers:
        if (control := controls.get(server.address)) and control.restart_obstacle:
            yield f"{control.name} must not end: {control.restart_obstacle}"


def _can_pause(sample: FleetSample, controls: Controls) -> Iterator[str]:
    return _unidentified(sample.nodes, controls)


def _can_kill(sample: FleetSample, controls: Controls) -> Iterator[str]:
    return _without_return(sample.nodes, controls)


def _fails_over(sample: FleetSample, _controls: Controls) -> Iterator[str]:
    return no_failover(sample)


def _hands_over(sample: FleetSample, _controls: Controls) -> Iterator[str]:
    if not sample.owners[0].view:
        yield from no_failover(sample)


def _can_spare_sentinel(sample: FleetSample, controls: Controls) -> Iterator[str]:
    answering, needed = voters(sample)
    if not sample.sentinels or len(answering) <= needed:
        yield "too few sentinels would remain for a failover" if sample.sentinels else "there are no sentinels"
    yield from _without_return(sample.sentinels, controls)


def _survives_restarts(sample: FleetSample, _controls: Controls) -> Iterator[str]:
    for node in sample.nodes:
        if "trivet_version" not in node.info or node.settings.get("appendonly") != "yes":
            yield (
                "a primary that restarts could overwrite its replica with older data. That is ruled out only for "
                f"Trivet with appendonly yes, and so not for {node.address}"
            )


def _keeps_no_copy(_sample: FleetSample, _controls: Controls) -> Iterator[str]:
    yield "it could destroy the only copy of your data"


# What each scenario needs. A scenario that is not listed never runs on the user's servers.
_CONDITIONS: Final[Mapping[str, Sequence[_Condition]]] = {
    "planned-failover": [_hands_over],
    "pause-primary": [_can_pause, _fails_over],
    "kill-primary": [_can_kill, _fails_over],
    "kill-primary-and-sentinel": [_can_kill, _fails_over, _can_spare_sentinel],
    "kill-all-replicas": [_can_kill, _hands_over],
    "rolling-restart": [_can_kill, _fails_over, _survives_restarts],
    "restart-primary": [_keeps_no_copy],
    "restart-everything": [_keeps_no_copy],
    "kill-during-full-sync": [_keeps_no_copy],
}


def obstacle(scenario: str, sample: FleetSample, controls: Controls) -> str | None:
    """Return why a scenario must not run on healthy servers, or None if it may."""
    if scenario not in _CONDITIONS:
        return "it needs servers that the drill has started itself"
    return next((reason for condition in _CONDITIONS[scenario] for reason in condition(sample, controls)), None)
