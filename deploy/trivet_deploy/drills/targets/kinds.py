"""The kinds of targets: the servers that `trivet drill` can start, and what scenarios can do to them."""

from collections.abc import Mapping
from pathlib import Path

import attrs

from trivet_deploy.drills.recording import target_title
from trivet_deploy.drills.targets.target import Ability, GroupTarget, Target
from trivet_deploy.faults import clock, disk, links
from trivet_deploy.model.info import ASYNC, MODE_SETTING, SYNC
from trivet_deploy.model.settings import APPENDFSYNC
from trivet_deploy.servers.backends.backend import Backend
from trivet_deploy.servers.backends.compose import DockerBackend
from trivet_deploy.testing.group_spec import CLUSTER, WITH_SENTINELS, GroupSpec

# Of fewer voters, no majority is left when one has failed.
_VOTERS_MIN = 3


@attrs.frozen
class TargetKind:
    """The servers that each drill of one command starts anew. They also listen at `bridge`, an address of Docker's."""

    layout: GroupSpec
    in_docker: bool = False
    bridge: str | None = None
    # --set and a scenario can name another.
    appendfsync: str = APPENDFSYNC[ASYNC]

    @property
    def name(self) -> str:
        """A word for reports and the names of their files. For the kinds in TARGETS, it is the value of --target."""
        layout = self.layout
        if self.in_docker:
            return "docker"
        if layout.is_trivet:
            name = "processes" if layout.shape.is_cluster else "no-cluster"
        else:
            name = Path(layout.server).name.removesuffix("-server") + "-cluster" * layout.shape.is_cluster
        return name + "-with-proxy" * layout.proxy + "-with-endpoint" * layout.endpoint

    @property
    def title(self) -> str:
        """How an application reaches these servers."""
        shape = self.layout.shape
        directly = "a cluster" if shape.is_cluster else "sentinels" if shape.sentinels else "a single server"
        return target_title(self.name, directly)

    @property
    def explanation(self) -> str:
        return f"{self.layout}, in the containers of docker-compose.yml" if self.in_docker else str(self.layout)

    @property
    def abilities(self) -> Ability:
        """What a scenario can ask of these servers."""
        shape, is_local = self.layout.shape, not self.in_docker
        has_files = self._chosen.get("appendonly") == "yes" or self._chosen.get("save", "").strip('"')
        conditions = {
            Ability.CLUSTER: shape.primaries > 1,
            Ability.SENTINELS: shape.sentinels > 0,
            Ability.ISOLATION: self.in_docker or links.is_available(),
            Ability.LINKS: is_local and links.is_available(),
            Ability.DISK: is_local and disk.is_available(),
            Ability.CLOCK: is_local and clock.is_available(),
            Ability.REPLICAS: shape.replicas > 0,
            Ability.FAILOVER: shape.replicas > 0 and (shape.sentinels > 0 or shape.primaries >= _VOTERS_MIN),
            Ability.MAJORITY: shape.sentinels >= _VOTERS_MIN,
            Ability.PEERS: shape.node_count + shape.sentinels > 1,
            Ability.ENDPOINT: self.layout.endpoint,
            Ability.VOLATILE: is_local and shape.node_count == 1 and not has_files,
        }
        return Ability(sum(ability.value for ability, holds in conditions.items() if holds))

    def make(self, settings: Mapping[str, str], needs: Ability) -> Target:
        """Return a target that has not started, with the settings of a scenario. Raises LocalServerError."""
        settings = {"appendfsync": self.appendfsync, **self.layout.settings, **self._adapted(settings)}
        layout = attrs.evolve(self.layout, settings=settings)
        group = layout.group(_docker(layout) if self.in_docker else None)
        target = GroupTarget(group, layout.shape.primaries, needs, self.bridge)
        target.has_chosen_ports = bool(layout.port or layout.endpoint_port)
        return target

    def obstacle(self, settings: Mapping[str, str], needs: Ability) -> str:
        """Return why a scenario with these settings and needs cannot run, or an empty text."""
        for name, value in self._adapted(settings).items():
            if self._chosen.get(name, value) != value:
                return f"the scenario needs {name} {value}, and --set changes that"
        return missing_ability(self, needs)

    @property
    def _chosen(self) -> dict[str, str]:
        """The settings of --set."""
        return {name.strip().lower(): value.lower() for name, value in self.layout.settings.items()}

    def _adapted(self, settings: Mapping[str, str]) -> Mapping[str, str]:
        return {**settings, "appendonly": "yes"} if self.layout.sync else settings


def _docker(layout: GroupSpec) -> Backend:
    return DockerBackend({**layout.settings, MODE_SETTING: SYNC if layout.sync else ASYNC})


_WATCHED_CLUSTER = GroupSpec(attrs.evolve(CLUSTER, sentinels=3))
TARGETS = {
    kind.name: kind
    for kind in (
        TargetKind(_WATCHED_CLUSTER),
        TargetKind(_WATCHED_CLUSTER, in_docker=True),
        TargetKind(GroupSpec(WITH_SENTINELS)),
        TargetKind(GroupSpec(WITH_SENTINELS, "redis-server")),
        TargetKind(GroupSpec(CLUSTER, "redis-server")),
    )
}
# What a target lacks if it cannot run a scenario.
MISSING = {
    Ability.CLUSTER: "it has only one primary",
    Ability.SENTINELS: "it has no sentinels",
    Ability.ISOLATION: "its processes cannot be cut off. That needs Linux, the address ::1, or Docker",
    Ability.LINKS: "its links cannot be cut one by one. That needs local processes, and Linux or the address ::1",
    Ability.DISK: "its processes share a disk. A full one needs local processes on Linux",
    Ability.CLOCK: "its processes share a clock. On this machine, libfaketime changes that (Debian's package faketime)",
    Ability.REPLICAS: "it has no replicas",
    Ability.FAILOVER: "no node can replace a primary. That needs a replica, and sentinels or three primaries to vote",
    Ability.MAJORITY: "it has fewer than three sentinels, so the others are no majority if one fails",
    Ability.PEERS: "it has only one server",
    Ability.ENDPOINT: "it has no endpoint. Add --endpoint",
    Ability.VOLATILE: "its data survive a restart. Use --no-cluster --replicas 0, and set neither appendonly nor save",
}


def missing_ability(kind: TargetKind, needs: Ability) -> str:
    """Return why a target of this kind lacks something of `needs`, or an empty text if it has all."""
    return next((MISSING[ability] for ability in needs & ~kind.abilities), "")
