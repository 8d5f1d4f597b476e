"""Servers as a drill sees them. The methods block, so a drill calls them in threads."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import ExitStack
from enum import Flag, auto
from typing import Protocol

import attrs

from trivet_client import BaseClient, Client, ClusterClient, OptionArguments, Options, SentinelClient
from trivet_deploy.admin.cluster.placement import slot_ranges
from trivet_deploy.drills.recording import shard_of
from trivet_deploy.faults import links
from trivet_deploy.faults.rules import CLIENTS
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.launcher.certificates import client_context
from trivet_deploy.servers.launcher.plan import PRIMARY_NAME
from trivet_deploy.testing.breakable import BreakableGroup
from trivet_deploy.testing.group import listen_on_bridge, plan_of, protect_sentinels
from trivet_deploy.testing.lending import ADDRESS_VARIABLES, Lender
from trivet_deploy.testing.standalone import endpoint_port_of
from trivet_wire.addresses import Address
from trivet_wire.units import MS_PER_S


class Ability(Flag):
    """What only some targets have, or can do.

    CLUSTER     several primaries, which share the slots
    SENTINELS   sentinels
    ISOLATION   processes that can be cut off from everything
    LINKS       links between single processes that can be cut or slow, also in one direction
    DISK        a disk that can be full for one process
    CLOCK       a clock for each process
    REPLICAS    a replica for each primary
    FAILOVER    replicas, and enough sentinels or other primaries to vote for one
    MAJORITY    so many sentinels that a majority remains without one of them
    PEERS       more than one server
    ENDPOINT    one address that follows the primary
    VOLATILE    a single node, for which the user has asked for no files
    """

    NONE = 0
    CLUSTER = auto()
    SENTINELS = auto()
    ISOLATION = auto()
    LINKS = auto()
    DISK = auto()
    CLOCK = auto()
    REPLICAS = auto()
    FAILOVER = auto()
    MAJORITY = auto()
    PEERS = auto()
    ENDPOINT = auto()
    VOLATILE = auto()


class Breakable(Protocol):
    """A server of the test kit, or one of the user's own. Methods raise LocalServerError."""

    def kill(self) -> None:
        """End it at once, as in a crash."""

    def pause(self) -> None:
        """Stop it without closing its connections."""

    def resume(self) -> None:
        """End pause()."""

    def restart(self) -> None:
        """Start it again. If it runs, end it cleanly first."""


@attrs.frozen
class Process:
    """A server of a target. `address` is where the drill reaches it, also if all its links are cut.

    `shard` is the index of its slot range when the drill starts, or None for a sentinel.
    """

    name: str
    address: Address
    server: Breakable = attrs.field(eq=False, repr=False)
    shard: int | None
    starts_as_primary: bool = False

    @property
    def is_sentinel(self) -> bool:
        return self.shard is None


# One end of a link: a process, or None for all clients.
End = Process | None


def port_of(end: End) -> int:
    """Return the port by which the group knows an end."""
    return CLIENTS if end is None else end.address.port


class Target(ABC):
    """Servers that a drill breaks. Methods raise LocalServerError if they cannot do that.

    group       for the faults of links, disks and clocks; only servers that the drill starts have it
    shards      the first and last slot of each primary at the start
    processes   the servers as scenarios name them; none before start()
    failover_timeout_s  after this time without an answer, a node counts as failed
    has_relay           whether clients reach the servers through the relay
    has_chosen_ports    whether the user has chosen a port of temporary servers
    primary_name        the name by which sentinels know the primary, without a cluster
    key_prefix          the beginning of all keys that the drill writes
    workers_use_proxy   whether client() goes through the proxy or the endpoint, if there is one
    """

    group: BreakableGroup
    shards: list[tuple[int, int]]
    processes: Sequence[Process] = ()
    is_cluster: bool
    failover_timeout_s: float
    has_relay = False
    has_chosen_ports = False
    key_prefix = "trivet-drill:"
    primary_name = PRIMARY_NAME
    workers_use_proxy = False

    @abstractmethod
    def start(self) -> None:
        """Return when all servers run and are healthy."""

    @abstractmethod
    def close(self) -> None:
        """Leave nothing of the drill behind, wherever it has stopped."""

    @abstractmethod
    def restore(self) -> None:
        """End all faults, and wait until the servers are healthy."""

    @abstractmethod
    def needs_handover(self) -> bool:
        """Return whether SENTINEL FAILOVER alone would lose writes, and the drill may prevent that."""

    def address_for_clients(self, process: Process) -> Address:
        """Return the address that a server announces."""
        return process.address

    @abstractmethod
    def shard_of(self, slot: int) -> int:
        """Return the index of the shard that had a slot at the start."""

    @abstractmethod
    def options_of(self, process: Process) -> Options:
        """Return the options of a direct connection to a server."""

    @abstractmethod
    def client(self, options: OptionArguments) -> BaseClient[bytes]:
        """Return a client that finds the primaries as applications do."""

    @abstractmethod
    def client_of(self, process: Process, options: OptionArguments) -> BaseClient[bytes]:
        """Return a client that reaches only this node, over a link that no fault changes."""

    @abstractmethod
    def environment(self) -> dict[str, str]:
        """Return the variables by which an application finds the servers now, as under `trivet run`."""


class GroupTarget(Target):
    """Temporary servers, which the drill starts and ends. With a `bridge`, the application gets that address."""

    def __init__(self, group: BreakableGroup, primaries: int, needs: Ability, bridge: str | None = None) -> None:
        self._bridge = bridge
        if bridge is not None:
            listen_on_bridge(group, bridge)
            protect_sentinels(group)
        group.uses_links = bool(needs & (Ability.LINKS | Ability.ISOLATION))
        group.uses_clocks = bool(needs & Ability.CLOCK)
        group.relays_proxy = True
        self.group = group
        self.is_cluster = plan_of(group).shape.is_cluster
        self.has_relay = group.uses_links and not group.backend.has_own_network and links.is_available()
        self.shards = slot_ranges(primaries)
        self.failover_timeout_s = plan_of(group).shape.down_after_ms / MS_PER_S
        self._password = plan_of(group).options.password or None
        self._sentinel_password = self._password if bridge else None
        self._lender = Lender(group, "trivet drill")
        self._lending = ExitStack()

    def start(self) -> None:
        self.group.start()
        self._lending.enter_context(self._lender)
        primaries = len(self.shards)
        self.processes = [
            Process(
                server.name,
                server.direct_address,
                server,
                None if server.is_sentinel else number % primaries,
                number < primaries,
            )
            for number, server in enumerate(self.group.servers)
        ]

    def close(self) -> None:
        self._lending.close()
        self.group.close()

    def restore(self) -> None:
        self.group.restore()

    def needs_handover(self) -> bool:
        return not self.group.backend.is_trivet

    def shard_of(self, slot: int) -> int:
        return shard_of(slot, self.shards)

    def options_of(self, process: Process) -> Options:
        return Options(password=self._sentinel_password if process.is_sentinel else self._password, protocol=2)

    def client(self, options: OptionArguments) -> BaseClient[bytes]:
        plan, options = plan_of(self.group), {**options, "password": self._password}
        if plan.proxies and self.workers_use_proxy:
            return Client(LOOPBACK, plan.proxies[0].port, **options)
        if (endpoint := endpoint_port_of(self.group)) and self.workers_use_proxy:
            options["tls"] = client_context(self.group.environment.folder()) if self.group.uses_tls else None
            return Client(LOOPBACK, endpoint, **options)
        nodes = [self.address_for_clients(each) for each in self.processes if not each.is_sentinel]
        if self.is_cluster:
            return ClusterClient(nodes, **options)
        if sentinels := [self.address_for_clients(each) for each in self.processes if each.is_sentinel]:
            watcher = SentinelClient(
                sentinels, client_name=options.get("client_name"), password=self._sentinel_password
            )
            return watcher.client(self.primary_name, **options)
        return Client(nodes[0].host, nodes[0].port, **options)

    def environment(self) -> dict[str, str]:
        variables = self._lender.variables()
        for name in variables.keys() & ADDRESS_VARIABLES if self._bridge else ():
            variables[name] = variables[name].replace(f"{LOOPBACK}:", f"{self._bridge}:")
        return variables

    def client_of(self, process: Process, options: OptionArguments) -> BaseClient[bytes]:
        options = {**options, "password": self._password}
        return Client(process.address.host, process.address.port, **options)

    def address_for_clients(self, process: Process) -> Address:
        """Return where applications reach a server. Faults of links apply there."""
        return Address(LOOPBACK, process.address.port)
