"""Decides what a drill may do to the user's own servers. No I/O.

A drill begins only on a healthy system, and at every moment one running node has all data of each shard. Files do not
count as a copy: the drill cannot know how old they are, or whether the node would load them.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from trivet_deploy.drills.targets.controls import Control
from trivet_deploy.model.health import check, no_failover
from trivet_deploy.model.sample import FleetSample, Sample, SentinelSample
from trivet_wire.addresses import Address

# The health rules that make no fault of a drill more dangerous. Each scenario checks `no-failover` if it needs one.
_HARMLESS_RULES: Final = (
    *("replaced-data", "no-failover", "certificate", "certificate-urgent", "memory", "settings", "no-persistence"),
    *("open-bus", "one-host", "one-zone", "voters-on-one-host"),
)
# Several times what the keys and connections of a drill need on one node.
_ROOM_BYTES: Final = 16 * 2**20

Controls = Mapping[Address, Control]
_Condition = Callable[[FleetSample, Controls], Iterator[str]]


def health_problems(sample: FleetSample) -> list[str]:
    """Return why the servers are not ready for a fault, or have not recovered from one."""
    return [finding.problem for finding in check(sample, _HARMLESS_RULES)] or list(_disagreements(sample))


def lack_of_room(sample: FleetSample) -> Iterator[str]:
    for node in sample.nodes:
        limit = int(node.info.get("maxmemory", 0))
        if limit and limit - int(node.info["used_memory"]) < _ROOM_BYTES:
            yield f"{node.address} has less than 16 MB left below maxmemory, so the drill's keys could displace yours"


def own_groups(sample: FleetSample, sentinel: SentinelSample) -> list[Mapping[str, str]]:
    """Return the groups of a sentinel whose primaries are in the sample. It may also watch other systems."""
    run_ids = {primary.info["run_id"] for primary in sample.owners}
    return [group for group in sentinel.groups if group["runid"] in run_ids]


def _disagreements(sample: FleetSample) -> Iterator[str]:
    """Yield what shows that a failover is under way, or that an announced address leads to another system."""
    if len(sample.owners) > 1 and not all(primary.view for primary in sample.owners):
        names = " and ".join(str(primary.address) for primary in sample.owners)
        yield f"{names} are primaries of no common cluster; if that is intended, name the one to drill"
    for node in sample.nodes:
        if sample.primary_of(node) is None:
            yield f"{node.address} follows none of these primaries"
    replicas = {primary.info["run_id"]: len(sample.replicas_of(primary)) for primary in sample.owners}
    for sentinel in sample.sentinels:
        groups = own_groups(sample, sentinel)
        if len(groups) < len(sample.owners):
            yield f"sentinel {sentinel.address} does not know all current primaries"
        for group in groups:
            if group["flags"] != "master":
                yield f"sentinel {sentinel.address} reports {group['flags']} for {group['name']}"
            elif int(group["num-slaves"]) < replicas[group["runid"]]:
                yield f"sentinel {sentinel.address} does not know all replicas of {group['name']} yet"


def _unidentified(servers: Sequence[Sample], controls: Controls) -> Iterator[str]:
    for server in servers:
        if server.address not in controls:
            yield f"{server.address} is identified neither as a container's main program nor as a server of `trivet up`"


def _without_return(servers: Sequence[Sample], controls: Controls) -> Iterator[str]:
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
    quorums = [int(group["quorum"]) for sentinel in sample.sentinels for group in sentinel.groups]
    if len(sample.sentinels) <= max([len(sample.sentinels) // 2 + 1, *quorums]):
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
