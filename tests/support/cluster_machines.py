"""A few cluster machines that pass messages to each other in virtual time, for tests of these machines alone.

nodes.conf is a text, and data is only an offset: a primary counts its writes, and a replica follows a little later.
Tests of whole nodes use trivet_deploy.servers.simulated_host.
"""

from collections.abc import Callable
from functools import partial
from random import Random

from trivet_deploy.servers.simulated_host.scheduler import Scheduler, Timer
from trivet_node.cluster import administration, effects
from trivet_node.cluster.config_file import decode_config, encode_config
from trivet_node.cluster.machine import ClusterMachine
from trivet_node.cluster.nodes import ClusterNode, new_id
from trivet_node.cluster.options import ClusterOptions
from trivet_node.cluster.slots import range_of_slots
from trivet_node.cluster.state import ClusterState, new_state
from trivet_wire.requests import RequestParser
from trivet_wire.slots import SLOT_COUNT

NODE_TIMEOUT_MS = 1000
PORT = 6379
BUS_PORT = 16379
_REPLICATION_PERIOD_MS = 200

Action = Callable[[], object]


def cluster_options(node_timeout_ms: int, replica_no_failover: bool) -> ClusterOptions:
    options = ClusterOptions()
    options.port, options.bus_port = PORT, BUS_PORT
    options.node_timeout_ms = node_timeout_ms
    options.replica_no_failover = replica_no_failover
    return options


class LinkEnd:
    other: "LinkEnd"

    def __init__(self, node: "Peer", number: int) -> None:
        self.node = node
        self.number = number

    def send(self, data: bytes) -> None:
        parser = RequestParser()
        parser.feed(data)
        self.tell(effects.Received(self.other.number, parser.next() or [], self.node.host, self.other.node.host))

    def close(self) -> None:
        del self.node.links[self.number]
        self.tell(effects.LinkDown(self.other.number))

    def tell(self, event: effects.Event) -> None:
        """Send an event to the other end."""
        target = self.other.node
        self.node.cluster.transmit(self.node, target, partial(target.when_running, partial(self.other.handle, event)))

    def handle(self, event: effects.Event) -> None:
        if self.node.links.get(self.number) is self:
            if isinstance(event, effects.LinkDown):
                del self.node.links[self.number]
            self.node.handle_event(event)

    def accept(self) -> None:
        if self.node.is_up:
            self.node.links[self.number] = self
            self.tell(effects.LinkUp(self.other.number))
        else:
            self.tell(effects.LinkDown(self.other.number, refused=True))


class Peer:
    """Anything with links. A subclass handles their events."""

    def __init__(self, cluster: "MachineCluster", host: str) -> None:
        self.cluster = cluster
        self.host = host
        self.is_up = self.is_running = True
        self.links: dict[int, LinkEnd] = {}
        self.accepted = 0
        self.waiting: list[Action] = []
        cluster.by_host[host] = self

    def handle_event(self, event: effects.Event) -> None:
        raise NotImplementedError

    def when_running(self, action: Action) -> None:
        if self.is_running:
            action()
        elif self.is_up:
            self.waiting.append(action)

    def connect(self, number: int, target: "Peer") -> None:
        target.accepted += 1
        near, far = LinkEnd(self, number), LinkEnd(target, -target.accepted)
        near.other, far.other = far, near
        self.links[number] = near
        self.cluster.transmit(self, target, far.accept)


class MachineNode(Peer):
    """`followed` is the host of its primary; empty on a primary."""

    def __init__(self, cluster: "MachineCluster", host: str) -> None:
        super().__init__(cluster, host)
        self.options = cluster.options
        self.disk = ""
        self.offset = 0
        self.can_synchronize = True
        self.steps = 0
        self._tick: Timer | None = None
        self._boot(new_state(self.options, cluster.random, new_id(cluster.random), new_id(cluster.random)))

    @property
    def is_serving(self) -> bool:
        """Whether the node runs writes on its slots."""
        return self.is_up and self.state.healthy and self.state.myself.is_voter() and not self.state.must_hold_writes()

    def _boot(self, state: ClusterState) -> None:
        administration.apply_options(state, self.options)
        self.state, self.machine = state, ClusterMachine(state)
        self.followed = ""
        self._synchronized_ms = self.cluster.now_ms
        self._after(0, lambda: self.handle_event(effects.Tick()))
        self._after(_REPLICATION_PERIOD_MS, self._replicate)

    def _after(self, delay_ms: int, action: Action) -> Timer:
        machine = self.machine
        return self.cluster.after(delay_ms, lambda: machine is self.machine and self.when_running(action))

    def crash(self) -> None:
        self.is_up = self.is_running = False
        self.waiting.clear()
        for end in list(self.links.values()):
            end.close()

    def restart(self, loading_ms: int = 0) -> None:
        """Start from nodes.conf. The node accepts links at once, and reads from them after `loading_ms`."""
        self.is_up = True
        self._boot(decode_config(self.disk, self.options, self.cluster.random))
        self.cluster.after(loading_ms, self.resume)

    def pause(self) -> None:
        self.is_running = False

    def resume(self) -> None:
        self.is_running = self.is_up
        while self.waiting:
            self.waiting.pop(0)()

    def write(self) -> bool:
        """Return whether a write of a client is acknowledged."""
        if not self.is_running:
            return False
        self._notice_absence()
        self.offset += self.is_serving
        return self.is_serving

    def _notice_absence(self) -> None:
        if self.machine.was_absent(self.cluster.now_ms):
            self.handle_event(effects.Tick())

    def handle_event(self, event: effects.Event) -> None:
        self.steps += 1
        self.state.myself.offset = self.offset
        self.perform(self.machine.step(event, self.cluster.now_ms))
        assert self._plan_tick() > 0, f"{self.host} would tick forever"

    def command(self, change: Callable[[ClusterState], None]) -> None:
        """Change the machine's state as a CLUSTER subcommand does."""
        self.state.now_ms = self.cluster.now_ms
        change(self.state)
        self.machine.process_changes()
        self.perform(self.machine.take_effects())
        self._plan_tick()

    def _plan_tick(self) -> int:
        """Replace the planned tick, and return the delay of the new one."""
        if self._tick is not None:
            self._tick.cancel()
        delay_ms = self.machine.next_deadline() - self.cluster.now_ms
        self._tick = self._after(max(0, delay_ms), lambda: self.handle_event(effects.Tick()))
        return delay_ms

    def perform(self, wanted: list[effects.Effect]) -> None:
        for effect in wanted:
            if isinstance(effect, effects.Send) and effect.link in self.links:
                self.links[effect.link].send(effect.data)
            elif isinstance(effect, effects.Connect):
                self.connect(effect.link, self.cluster.by_host[effect.host])
            elif isinstance(effect, effects.Disconnect) and effect.link in self.links:
                self.links[effect.link].close()
            elif isinstance(effect, effects.SaveConfig):
                self.disk = encode_config(self.state)
            elif isinstance(effect, effects.BecomeReplica | effects.BecomePrimary):
                self.followed = effect.host if isinstance(effect, effects.BecomeReplica) else ""
            elif isinstance(effect, effects.PauseWrites):
                self.state.myself.offset = self.offset
                self.machine.writes_paused()
                self.perform(self.machine.take_effects())

    def _replicate(self) -> None:
        self._notice_absence()
        primary = self.cluster.by_host.get(self.followed, self)
        assert isinstance(primary, MachineNode)
        is_reached = primary.is_up and not primary.followed and (self, primary) not in self.cluster.held
        if primary is self or (is_reached and self.can_synchronize):
            self.offset, self._synchronized_ms = primary.offset, self.cluster.now_ms
        self.state.primary_link_down_ms = self.cluster.now_ms - self._synchronized_ms
        self._after(_REPLICATION_PERIOD_MS, self._replicate)


class MachineCluster:
    """`nodes` holds the primaries, then their first replicas in the same order, then their second ones.

    A message takes a time in the range `delays_ms`. As with TCP, a cut only holds messages back.
    """

    def __init__(self, shards: int, replicas: int = 0, *, no_failover: bool = True, seed: int = 1) -> None:
        self.random = Random(seed)
        self.options = cluster_options(NODE_TIMEOUT_MS, no_failover)
        self.delays_ms = (0, 0)
        self.nodes: list[MachineNode] = []
        self.by_host: dict[str, Peer] = {}
        # By source and target: what waits at a cut, and when the last message arrives.
        self.held: dict[tuple[Peer, Peer], list[Action]] = {}
        self._arrivals_ms: dict[tuple[Peer, Peer], int] = {}
        self._scheduler = Scheduler()
        for _ in range(shards * (1 + replicas)):
            self.add()
        self.run(10)
        for node in self.nodes[1:]:
            self.meet(node, self.nodes[0])
        self.run(100)
        for number, node in enumerate(self.nodes[:shards]):
            self.add_slots(node, number * SLOT_COUNT // shards, (number + 1) * SLOT_COUNT // shards - 1)
        for number, node in enumerate(self.nodes[shards:]):
            self.replicate(node, self.nodes[number % shards])
        self.run(100)

    @property
    def now_ms(self) -> int:
        return self._scheduler.now_us // 1000

    def after(self, delay_ms: int, action: Action) -> Timer:
        return self._scheduler.call_later(delay_ms * 1000, action)

    def run(self, duration_ms: int) -> None:
        self._scheduler.run(duration_ms * 1000)

    def run_until(self, condition: Callable[[], object], limit_ms: int, every_ms: int = 1) -> int:
        """Run until `condition` holds. Return how many milliseconds that took."""
        begin_ms = self.now_ms
        while not condition():
            assert self.now_ms - begin_ms < limit_ms, f"not within {limit_ms} ms"
            self.run(every_ms)
        return self.now_ms - begin_ms

    def transmit(self, source: Peer, target: Peer, arrive: Action) -> None:
        pair = (source, target)
        if pair in self.held:
            self.held[pair].append(arrive)
            return
        shortest_ms, longest_ms = self.delays_ms
        delay_ms = self.random.randint(shortest_ms, longest_ms) if shortest_ms < longest_ms else longest_ms
        self._arrivals_ms[pair] = arrival_ms = max(self._arrivals_ms.get(pair, 0), self.now_ms + delay_ms)
        self.after(arrival_ms - self.now_ms, arrive)

    def cut(self, one: Peer, other: Peer) -> None:
        self.held.setdefault((one, other), [])
        self.held.setdefault((other, one), [])

    def isolate(self, *group: Peer) -> None:
        for inside in group:
            for outside in self.nodes:
                if outside not in group:
                    self.cut(inside, outside)

    def heal(self, but: Peer | None = None) -> None:
        for source, target in [pair for pair in self.held if but not in pair]:
            for arrive in self.held.pop((source, target)):
                self.transmit(source, target, arrive)

    def add(self) -> MachineNode:
        """Return a new node that knows no other node."""
        self.nodes.append(MachineNode(self, f"10.0.0.{len(self.nodes) + 1}"))
        return self.nodes[-1]

    def meet(self, node: MachineNode, other: MachineNode) -> None:
        node.command(lambda state: administration.meet(state, other.host, PORT, BUS_PORT))

    def add_slots(self, node: MachineNode, first: int, last: int) -> None:
        node.command(lambda state: administration.add_slots(state, [range_of_slots(first, last)]))

    def replicate(self, node: MachineNode, primary: MachineNode) -> None:
        node.command(lambda state: administration.replicate(state, primary.state.myself.id, False))

    def take_over(self, node: MachineNode, epoch: int | None = None) -> None:
        node.command(lambda state: administration.take_over_shard(state, epoch, is_by_sentinel=epoch is not None))

    def view(self, viewer: MachineNode, node: MachineNode) -> ClusterNode:
        """Return the entry for `node` in the view of `viewer`."""
        return viewer.state.nodes[node.state.myself.id]

    def all_healthy(self, *but: MachineNode) -> bool:
        return all(node.state.healthy for node in self.nodes if node not in but)
