"""Clusters for tests. A test forms one by hand only if it tests the forming.

kit_cluster() starts one with the test kit. If a test must start the nodes itself, for example with other options for
each, form_cluster() joins them as `trivet up` does.
"""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import trio

from tests.support.processes import HOST, ServerProcess, call, require_redis_server, wait_until
from trivet_deploy import LocalCluster
from trivet_deploy.admin.cluster import formation
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import info_fields
from trivet_wire.slots import key_slot

KINDS: Final = ("redis", "trivet")
NODE_TIMEOUT_MS: Final = 1000
_STEADY_TIMEOUT_MS: Final = 10_000
FORMING_TIMEOUT_S: Final = 30.0
_REDIS_SETTINGS: Final = {
    # CLUSTER SLOTS shows a replica after its first replicated byte, which is a ping here.
    "repl-ping-replica-period": 1,
    # The kit prefers host names, but clients must work with this default of Redis.
    "cluster-preferred-endpoint-type": "ip",
}


class RunningCluster:
    """A running cluster of one of the KINDS that serves all slots. Ports identify its nodes."""

    def __init__(self, kind: str, ports: list[int], group: LocalCluster | None = None) -> None:
        # It kills and pauses the nodes of kit_cluster().
        self.group = group
        self.kind = kind
        self.ports = ports

    @property
    def startup_nodes(self) -> list[tuple[str, int]]:
        """The addresses of all nodes, for clients."""
        return [(HOST, port) for port in self.ports]

    def call(self, port: int, *arguments: str | bytes | int) -> Any:
        """Send one command to one node and return its reply. Errors are returned."""
        return call(port, *arguments)

    def primary_port(self, key: bytes) -> int:
        """Return the port of the node that serves `key`, according to the first node that replies."""
        slot = int(key_slot(key))
        for first, last, primary, *_ in self._slots():
            if first <= slot <= last:
                return int(primary[1])
        raise AssertionError(f"no node serves slot {slot}")

    def primary_ports(self) -> list[int]:
        """Return the ports of the nodes that serve slots."""
        return sorted({int(primary[1]) for _, _, primary, *_ in self._slots()})

    def replica_port(self, key: bytes) -> int:
        """Return the port of the first replica of the node that serves `key`."""
        slot = int(key_slot(key))
        return next(int(nodes[1][1]) for first, last, *nodes in self._slots() if first <= slot <= last)

    def key_of(self, port: int) -> bytes:
        """Return a key that the node at `port` serves."""
        return next(key for key in (b"key:%d" % number for number in range(10_000)) if self.primary_port(key) == port)

    def kill(self, port: int) -> None:
        self.group.kill(port)

    def pid(self, port: int) -> int:
        """Return the process ID of the node, from INFO."""
        return int(info_fields(self.call(port, "INFO", "server"))["process_id"])

    def node_id(self, port: int) -> bytes:
        """Return the node's ID in the cluster."""
        return bytes(self.call(port, "CLUSTER", "MYID"))

    def is_whole(self) -> bool:
        """Return whether every node is up and has its role, and all nodes agree about the slots."""
        try:
            infos = [bytes(self.call(port, "CLUSTER", "INFO")) for port in self.ports]
            if not all(b"cluster_state:ok" in info for info in infos):
                return False
            views = {self._view(port) for port in self.ports}
            return len(views) == 1 and sorted(self.ports) == sorted({p for *_, ports in views.pop() for p in ports})
        except (OSError, ErrorReply, TypeError):
            return False

    def _view(self, port: int) -> tuple[tuple[int, int, tuple[int, ...]], ...]:
        slots = self.call(port, "CLUSTER", "SLOTS")
        return tuple(
            sorted(
                (first, last, (nodes[0][1], *sorted(node[1] for node in nodes[1:]))) for first, last, *nodes in slots
            )
        )

    def _slots(self) -> list[Any]:
        for port in self.ports:
            with contextlib.suppress(OSError):
                reply = self.call(port, "CLUSTER", "SLOTS")
                if isinstance(reply, list) and reply:
                    return reply
        raise AssertionError("no node returns the slots")


def form_cluster(servers: Sequence[ServerProcess], replicas: int = 0) -> None:
    """Join running nodes, and return when they are ready. The first ones become primaries, with `replicas` each."""
    shards = len(servers) // (1 + replicas)
    names = [str(server.port) for server in servers]
    members = tuple(
        formation.Member(names[index], Address(*server.address), names[index % shards] if index >= shards else "")
        for index, server in enumerate(servers)
    )
    layout = formation.Roster(members, sentinels=())
    trio.run(formation.form, layout, FORMING_TIMEOUT_S)
    trio.run(formation.wait_until_ready, layout, FORMING_TIMEOUT_S)
    if replicas:
        _when_whole(RunningCluster("", [server.port for server in servers]))


@contextlib.contextmanager
def kit_cluster(
    kind: str,
    down_after_ms: int = NODE_TIMEOUT_MS,
    settings: Mapping[str, str | int] | None = None,
    program: str = "redis-server",
) -> Iterator[RunningCluster]:
    """Run three primaries with a replica each: Trivet's with three sentinels, or for the kind "redis" `program`."""
    if kind == "trivet":
        cluster = LocalCluster(sentinels=3, down_after_ms=down_after_ms, settings=settings)
    else:
        if program == "redis-server":
            require_redis_server()
        settings = {**_REDIS_SETTINGS, **(settings or {})}
        cluster = LocalCluster(down_after_ms=down_after_ms, settings=settings, server=program)
    cluster.uses_links = False
    with cluster:
        yield _when_whole(RunningCluster(kind, [node.port for node in cluster.nodes], cluster))


@contextlib.contextmanager
def steady_cluster(kind: str, program: str = "redis-server") -> Iterator[RunningCluster]:
    """Run a cluster for tests without faults. A node that stalls on a busy machine does not count as failed."""
    if kind == "trivet":
        with kit_cluster(kind, _STEADY_TIMEOUT_MS) as running:
            yield running
        return
    # Redis gossips more often with the short timeout, so the cluster forms sooner.
    with kit_cluster(kind, settings={"cluster-replica-no-failover": "yes"}, program=program) as running:
        for port in running.ports:
            assert running.call(port, "CONFIG", "SET", "cluster-node-timeout", _STEADY_TIMEOUT_MS) == b"OK"
        yield _when_whole(running)


def _when_whole(cluster: RunningCluster) -> RunningCluster:
    # Each node lists a replica only after it has heard the replica's offset.
    wait_until(cluster.is_whole, FORMING_TIMEOUT_S, "the cluster is whole")
    return cluster
