"""A group of local servers as a drill sees it. The methods block, so a drill calls them in threads."""

from collections.abc import Sequence
from enum import Flag, auto
from urllib.parse import urlsplit

import attrs

from trivet_client import BaseClient, Client, ClusterClient, OptionArguments, SentinelClient
from trivet_deploy.admin.cluster.placement import slot_ranges
from trivet_deploy.local.launcher.plan import PRIMARY_NAME
from trivet_deploy.network import LOOPBACK
from trivet_deploy.testing.faults.rules import CLIENTS
from trivet_deploy.testing.group import ServerGroup
from trivet_deploy.testing.standalone import LocalSentinels, sentinel_variables
from trivet_wire.addresses import Address


class Ability(Flag):
    """What only some targets have, or can do.

    CLUSTER     several primaries, which share the slots
    SENTINELS   sentinels
    ISOLATION   processes that can be cut off from everything
    LINKS       links between single processes that can be cut or slow, also in one direction
    DISK        a disk that can be full for one process
    CLOCK       a clock for each process
    SYNC        synchronous replication
    """

    NONE = 0
    CLUSTER = auto()
    SENTINELS = auto()
    ISOLATION = auto()
    LINKS = auto()
    DISK = auto()
    CLOCK = auto()
    SYNC = auto()


@attrs.frozen
class Process:
    """A server of a target. `address` is where the drill reaches it, also if all its links are cut.

    `shard` is the index of its slot range when the drill starts, or None for a sentinel.
    """

    name: str
    address: Address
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


class Target:
    """Servers that a drill starts, breaks and ends. Methods raise LocalServerError if they cannot do that.

    group       the servers, with all their faults
    shards      the first and last slot of each primary at the start
    processes   the servers as scenarios name them; none before start()
    """

    def __init__(self, group: ServerGroup, primaries: int, needs: Ability) -> None:
        group.uses_links = bool(needs & (Ability.LINKS | Ability.ISOLATION))
        group.uses_clocks = bool(needs & Ability.CLOCK)
        self.group = group
        self.shards = slot_ranges(primaries)
        self.processes: Sequence[Process] = ()

    def start(self) -> None:
        """Start all servers, and return when they are healthy."""
        self.group.start()
        primaries = len(self.shards)
        self.processes = [
            Process(
                server.name,
                server.direct_address,
                None if server.is_sentinel else number % primaries,
                number < primaries,
            )
            for number, server in enumerate(self.group.servers)
        ]

    def close(self) -> None:
        self.group.close()

    def restore(self) -> None:
        self.group.restore()

    def client(self, options: OptionArguments) -> BaseClient[bytes]:
        """Return a client that finds the primaries as applications do."""
        if isinstance(self.group, LocalSentinels):
            sentinels = [self.address_for_clients(each) for each in self.processes if each.is_sentinel]
            return SentinelClient(sentinels).client(PRIMARY_NAME, **options)
        nodes = [self.address_for_clients(each) for each in self.processes if not each.is_sentinel]
        return ClusterClient(nodes, **options)

    def environment(self) -> dict[str, str]:
        """Return the variables by which an application finds the servers now."""
        port = urlsplit(self.group.url).port
        node = next(process for process in self.processes if process.address.port == port)
        variables = {"REDIS_URL": f"redis://{self.address_for_clients(node)}"}
        if isinstance(self.group, LocalSentinels):
            variables |= sentinel_variables(
                self.address_for_clients(each) for each in self.processes if each.is_sentinel
            )
        return variables

    def client_of(self, process: Process, options: OptionArguments) -> BaseClient[bytes]:
        """Return a client that reaches only this node, over a link that no fault changes."""
        return Client(process.address.host, process.address.port, **options)

    def address_for_clients(self, process: Process) -> Address:
        """Return where applications reach a server. Faults of links apply there."""
        return Address(LOOPBACK, process.address.port)
