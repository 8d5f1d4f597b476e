"""Measures clusters in virtual time, with the settings of `trivet up`. Each server has a machine of its own.

The simulation runs the code of the servers, and counts the CPU time of each. That leaves out the kernel's work, and
includes that of the simulated sockets. Work takes no virtual time, so the times are those of the protocols alone.

A whole cluster has two connections for each pair of nodes. Above WHOLE_NODES_MAX they need too much time and memory.
Then two parts are measured:

    bus only         one shard among stand-ins for all other nodes: the idle cost of a node, without sentinels
    sentinels only   all primaries and replicas without cluster mode: the sentinels' cost, and their failovers

Stand-ins for further nodes answer on the bus as idle nodes do, and talk to no other stand-in.
Of two nodes only one needs to ping. So a node among stand-ins has as many messages as in a whole cluster.
"""

import contextlib
import gc
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from random import Random
from typing import Final

from trivet_deploy.admin.cluster.placement import slot_ranges
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.large.figures import SENTINELS, Figures, Load
from trivet_deploy.model.settings import Configuration, Purpose, Shape
from trivet_deploy.servers.simulated_host.clients import ClientMachine
from trivet_deploy.servers.simulated_host.machine import BrokenRule, Machine, World
from trivet_deploy.servers.simulated_host.process import SimulatedHost
from trivet_deploy.servers.simulated_host.servers import NODE_PORT, SimulatedNode, SimulatedSentinel, SimulatedServer
from trivet_node.cluster import messages
from trivet_node.cluster.config_file import decode_config
from trivet_node.cluster.messages import encode_gossip
from trivet_node.cluster.nodes import ClusterNode
from trivet_node.cluster.options import ClusterOptions
from trivet_node.cluster.sending import GOSSIP_SAMPLE
from trivet_node.cluster.state import ClusterState
from trivet_node.values.progress import PROGRESS
from trivet_sentinel.machine.timing import Timing
from trivet_wire.addresses import BUS_PORT_OFFSET
from trivet_wire.connection import Argument
from trivet_wire.host.streams import Stream, accept_streams
from trivet_wire.requests import RequestParser
from trivet_wire.units import MS_PER_S

_RECEIVE_BYTES: Final = 65536
WHOLE_NODES_MAX: Final = 300
_HOSTS_PER_NETWORK: Final = 250
_STEP_MS: Final = 20
_LIMIT_MS: Final = 60_000
_SETTLING_MS: Final = 1000
# Nodes ping each other at least every three seconds, and sentinels send a hello message every two.
_IDLE_MS: Final = 6000


class StandIn(Machine):
    """Plays `node` of the cluster that `state` describes. `gossip` has the records of all nodes."""

    def __init__(self, world: World, node: ClusterNode, state: ClusterState, gossip: list[bytes]) -> None:
        super().__init__(world, f"stand-in {node.host}", node.host)
        self._bus_port = node.bus_port
        self._header = messages.encode_header(node, "", state.shard_primary(node) or node, state.current_epoch)
        self._gossip = gossip
        self._choice = Random(node.id)

    async def main(self, host: SimulatedHost) -> None:
        (listener,) = host.listen((), self._bus_port, 0)
        async with host.open_nursery() as nursery:
            await accept_streams(host, listener, nursery, self._answer)

    async def _answer(self, stream: Stream) -> None:
        parser = RequestParser()
        with contextlib.suppress(OSError):
            while data := await stream.receive_some(_RECEIVE_BYTES):
                parser.feed(data)
                while (message := parser.next()) is not None:
                    kind = message[0].decode().lower()
                    if kind == messages.PING:
                        about = self._choice.sample(self._gossip, GOSSIP_SAMPLE)
                        await stream.send_all(messages.encode_message(messages.PONG, self._header, about))
                    elif kind == messages.CLAIM_REQUEST:
                        await stream.send_all(messages.encode_message(messages.CLAIM_ACK, self._header, message[2:]))


class _OverBudget(Exception):
    """The CPU time for a simulation is used up."""


class _Metered(SimulatedServer):
    """A server that counts its CPU time. It checks no invariants, which would take most of that."""

    cpu_s = 0.0
    _entered_s = 0.0

    def entered(self) -> None:
        super().entered()
        self._entered_s = time.thread_time()

    def rested(self) -> None:
        self.cpu_s += time.thread_time() - self._entered_s

    def logged(self, level: str, message: str) -> None:
        pass

    def traffic_bytes(self) -> int:
        return sum(each.output.total_bytes + each.other.output.total_bytes for each in self.interface.connections())


class _Node(SimulatedNode, _Metered):
    def entered(self) -> None:
        super().entered()
        _Metered.entered(self)


class _Sentinel(SimulatedSentinel, _Metered):
    pass


class LargeSystem:
    """Primaries with a replica each, and sentinels. Methods raise BrokenRule if they wait in vain."""

    def __init__(self, nodes: int, budget_s: float) -> None:
        self.world = World(seed=nodes)
        self.shape = Shape(nodes // 2, 1, SENTINELS)
        self.nodes: list[_Node] = []
        self.sentinels: list[_Sentinel] = []
        self.operator = ClientMachine(self.world, "operator", "127.3.0.1")
        self._end_s = time.process_time() + budget_s

    def close(self) -> None:
        self.world.close()
        PROGRESS.attach(None)

    def form_cluster(self) -> None:
        """Start all servers, and send the commands of `trivet form`."""
        self._add_nodes(range(self.shape.node_count), is_cluster=True)
        self._start(self.nodes)
        self._start_sentinels([("monitor-cluster", "large", self.nodes[0])])
        for epoch, node in enumerate(self.nodes, 1):
            self._call(node, "CLUSTER", "SET-CONFIG-EPOCH", epoch)
        for node, (first, last) in zip(self.nodes, slot_ranges(self.shape.primaries), strict=False):
            self._call(node, "CLUSTER", "ADDSLOTSRANGE", first, last)
        for node in self.nodes[1:]:
            self._call(node, "CLUSTER", "MEET", self.nodes[0].address, NODE_PORT)
        self.wait(lambda: all(len(node.state.nodes) == len(self.nodes) for node in self.nodes), "the nodes to meet")
        for primary, replica in self.shards():
            self._call(replica, "CLUSTER", "REPLICATE", primary.state.myself.id)
        self.wait(lambda: all(node.state.healthy for node in self.nodes), "all slots to be served")
        self._wait_until_watched()

    def form_groups(self) -> None:
        """Start all servers without cluster mode."""
        self._add_nodes(range(self.shape.node_count), is_cluster=False)
        for primary, replica in self.shards():
            replica.lines.append(f"replicaof {primary.address} {NODE_PORT}")
        self._start(self.nodes)
        self._start_sentinels([("monitor", primary.name, primary) for primary, _ in self.shards()])
        self._wait_until_watched()
        # Outside a cluster, sentinels ask a new primary for INFO every second at first.
        self.run(Timing().info_period_ms)

    def form_among_stand_ins(self) -> None:
        """Start the first shard with the nodes.conf of a whole cluster."""
        numbers = (0, self.shape.primaries)
        self._add_nodes(numbers, is_cluster=True)
        for node, number in zip(self.nodes, numbers, strict=True):
            node.storage.put("nodes.conf", _nodes_conf(self.shape, number).encode())
        state = decode_config(_nodes_conf(self.shape, 0), ClusterOptions(), Random(0))
        gossip = [encode_gossip(each) for each in state.nodes.values()]
        for number, each in enumerate(state.nodes.values()):
            if number not in numbers:
                StandIn(self.world, each, state, gossip).start()
        self._start(self.nodes)
        self.wait(lambda: all(node.state.healthy for node in self.nodes), "the shard to serve")

    def shards(self) -> list[tuple[_Node, _Node]]:
        """Return the first primary of each shard with its replica."""
        half = len(self.nodes) // 2
        return list(zip(self.nodes[:half], self.nodes[half:], strict=True))

    def idle_loads(self, duration_ms: int) -> tuple[Load | None, Load | None]:
        """Return the load of a node and of a sentinel."""
        servers: list[_Metered] = [*self.nodes, *self.sentinels]
        before = {server: (server.cpu_s, server.traffic_bytes()) for server in servers}
        self.run(duration_ms)

        def load_of(kind: Sequence[_Metered]) -> Load | None:
            server_s = len(kind) * duration_ms / MS_PER_S
            cpu_s = sum(server.cpu_s - before[server][0] for server in kind)
            moved = sum(server.traffic_bytes() - before[server][1] for server in kind)
            return Load(100 * cpu_s / server_s, moved / server_s) if kind else None

        return load_of(self.nodes), load_of(self.sentinels)

    def fail_over(self, shards: Sequence[tuple[_Node, _Node]]) -> float:
        """Kill the primaries of some shards. Return the seconds until all of their replicas run writes."""
        killed_ms = self.world.now_ms
        for primary, _ in shards:
            primary.kill()
        self.wait(lambda: all(_runs_writes(replica) for _, replica in shards), "the failovers")
        return (self.world.now_ms - killed_ms) / MS_PER_S

    def cpu_s(self) -> Counter[str]:
        """Return the CPU time of each server so far, by name."""
        servers: list[_Metered] = [*self.nodes, *self.sentinels]
        return Counter({server.name: server.cpu_s for server in servers})

    def run(self, duration_ms: float) -> None:
        end_ms = self.world.now_ms + duration_ms
        self.wait(lambda: self.world.now_ms >= end_ms, "the time to pass")

    def wait(self, condition: Callable[[], object], what: str) -> None:
        def is_over() -> object:
            self._check_budget(what)
            return condition()

        if not self.world.run_until(is_over, _LIMIT_MS, _STEP_MS):
            raise BrokenRule(f"waited {_LIMIT_MS // MS_PER_S} s in vain for {what}")

    def _check_budget(self, what: str) -> None:
        if time.process_time() > self._end_s:
            raise _OverBudget(f"the budget ended in the wait for {what}")

    def _add_nodes(self, numbers: Sequence[int], *, is_cluster: bool) -> None:
        settings: dict[str, object] = {"save": ""}
        if is_cluster:
            settings |= {
                "cluster-enabled": "yes",
                **Configuration(self.shape, Purpose.LOCAL).failover_settings(),
            }
        self.nodes += [_Node(self.world, f"node{number}", _address(number), settings) for number in numbers]

    def _start(self, nodes: Sequence[_Node]) -> None:
        for node in nodes:
            node.start()
        self.wait(lambda: all(node.is_ready for node in nodes), "the nodes to start")

    def _start_sentinels(self, monitored: Sequence[tuple[str, str, _Node]]) -> None:
        lines = []
        for directive, name, node in monitored:
            lines.append(f"sentinel {directive} {name} {node.address} {NODE_PORT} {self.shape.quorum}")
            lines.append(f"sentinel down-after-milliseconds {name} {self.shape.down_after_ms}")
        for number in range(1, SENTINELS + 1):
            self.sentinels.append(_Sentinel(self.world, f"sentinel{number}", f"127.2.0.{number}", lines))
            self.sentinels[-1].start()
        self.world.run(1)

    def _wait_until_watched(self) -> None:
        def knows_all(sentinel: _Sentinel) -> bool:
            groups = sentinel.state.groups.values()
            whole = [
                group
                for group in groups
                if len(group.peers) == SENTINELS - 1 and any(each.primary_link_up for each in group.replicas.values())
            ]
            return len(whole) == self.shape.primaries

        self.wait(lambda: all(map(knows_all, self.sentinels)), "the sentinels to know all shards")

    def _call(self, node: _Node, *request: Argument) -> None:
        self._check_budget("the commands that form the cluster")
        reply = self.operator.complete(self.operator.call(node, *request))
        if reply != b"OK":
            raise BrokenRule(f"{node.name} has answered {request} with {reply!r}")


def measure_simulated(nodes: int, budget_s: float) -> list[Figures]:
    """Return the figures for a size, as far as `budget_s` of CPU time allows. Raises BenchError."""
    if nodes <= WHOLE_NODES_MAX:
        return [_measure(Figures(nodes, "simulated"), budget_s, partial(_all_phases, LargeSystem.form_cluster))]
    started_s = time.process_time()
    bus = _measure(Figures(nodes, "bus only"), budget_s, _idle_shard)
    left_s = budget_s - (time.process_time() - started_s)
    sentinels = _measure(Figures(nodes, "sentinels only"), left_s, partial(_all_phases, LargeSystem.form_groups))
    # Without the bus, these say nothing about a cluster.
    sentinels.node = sentinels.ready_s = sentinels.ready_cpu_s = None
    return [bus, sentinels]


def _measure(figures: Figures, budget_s: float, phases: Callable[[LargeSystem, Figures], None]) -> Figures:
    system = LargeSystem(figures.nodes, budget_s)
    try:
        with _without_collections():
            phases(system, figures)
    except _OverBudget as error:
        figures.remark = str(error)
    except BrokenRule as error:
        raise BenchError(f"the simulation of {figures.nodes} nodes has failed: {error}") from error
    finally:
        system.close()
    return figures


@contextmanager
def _without_collections() -> Iterator[None]:
    """A collection would visit the objects of all servers, in the time of one."""
    gc.collect()
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


def _all_phases(form: Callable[[LargeSystem], None], system: LargeSystem, figures: Figures) -> None:
    form(system)
    figures.ready_s, figures.ready_cpu_s = system.world.now_ms / MS_PER_S, system.cpu_s().total()
    system.run(_SETTLING_MS)
    figures.node, figures.sentinel = system.idle_loads(_IDLE_MS)
    first, *others = system.shards()
    figures.failover_s = system.fail_over([first])
    before = system.cpu_s()
    figures.third_lost_s = system.fail_over(others[: system.shape.primaries // 3])
    figures.third_lost_cpu_s = max((system.cpu_s() - before).values())


def _idle_shard(system: LargeSystem, figures: Figures) -> None:
    system.form_among_stand_ins()
    system.run(_SETTLING_MS)
    figures.node, _ = system.idle_loads(_IDLE_MS)


def _runs_writes(node: _Node) -> bool:
    if not node.is_primary or node.server.cluster is None:
        return node.is_primary
    return node.state.healthy and node.state.myself.is_voter() and not node.state.must_hold_writes()


def _address(number: int) -> str:
    return f"127.1.{number // _HOSTS_PER_NETWORK}.{number % _HOSTS_PER_NETWORK + 1}"


def _nodes_conf(shape: Shape, own_number: int) -> str:
    """Return the nodes.conf of one node. The primaries have the first numbers."""
    random = Random(0)
    ids = [random.randbytes(20).hex() for _ in range(shape.node_count)]
    ranges = slot_ranges(shape.primaries)
    lines = []
    for number, node_id in enumerate(ids):
        shard = number % shape.primaries
        address = f"{_address(number)}:{NODE_PORT}@{NODE_PORT + BUS_PORT_OFFSET},,shard-id={ids[shard]}"
        role, slots = ("master -", " {}-{}".format(*ranges[shard])) if number == shard else (f"slave {ids[shard]}", "")
        lines.append(
            f"{node_id} {address} {'myself,' * (number == own_number)}{role} 0 0 {shard + 1} connected{slots}\n"
        )
    return "".join(lines) + f"vars currentEpoch {shape.primaries} lastVoteEpoch 0\n"
