"""A few cluster nodes in one process, whose bus and slot migrations the test drives step by step."""

from tests.support.node import Connection, TestNode
from trivet_node.cluster import administration
from trivet_node.cluster.effects import Received, Send, Tick
from trivet_node.cluster.messages import KINDS
from trivet_node.cluster.nodes import PRIMARY, ClusterNode
from trivet_node.cluster.slot_export import SNAPSHOT, WAITS_FOR_SNAPSHOT, Export
from trivet_node.cluster.state import ANNOUNCE, Link
from trivet_node.config.settings import Config
from trivet_node.persistence.slot_migration import SlotWriter
from trivet_node.server import cluster, output
from trivet_node.server.persistence import aof
from trivet_node.server.replication.replica import link_connected
from trivet_node.server.slot_migration import exports, invariants
from trivet_node.server.synchronous import output_commit
from trivet_wire.requests import RequestParser


class BusNode(TestNode):
    """A node with the state of its cluster machine. Its host is `10.0.0.<number>`."""

    __test__ = False

    def __init__(self, number: int) -> None:
        super().__init__(
            Config(cluster_enabled=True, cluster_databases=2, appendfsync="everysec"), seed=number, monotonic_ms=1000
        )
        self.number = number
        self.is_up = True
        cluster.join(self.server, "")
        assert self.server.cluster is not None
        self.state = self.server.cluster.state
        self.state.myself.host = f"10.0.0.{number}"
        cluster.handle_event(self.server, Tick(), self.now_ms)

    @property
    def now_ms(self) -> int:
        return self.server.monotonic_ms

    @property
    def id(self) -> str:
        return self.state.myself.id

    def know(self, other: "BusNode") -> None:
        """Add another node with an open link. The number of the link is that of the node."""
        node = ClusterNode(other.id, PRIMARY)
        node.shard_id = other.state.myself.shard_id
        node.host, node.port, node.bus_port = other.state.myself.host, 6379, 16379
        node.pong_received_ms = node.data_received_ms = self.now_ms
        node.link, node.link_is_up = other.number, True
        node.kinds = list(KINDS)
        self.state.nodes[node.id] = node
        self.state.links[node.link] = Link(node.link, node, self.now_ms)

    def receive(self, sender: "BusNode", link: int, data: bytes) -> None:
        """Handle a message of `sender` that has come on a link."""
        parser = RequestParser()
        parser.feed(data)
        arguments = parser.next()
        assert arguments is not None
        event = Received(link, arguments, sender.state.myself.host, self.state.myself.host)
        cluster.handle_event(self.server, event, self.now_ms)

    def serve_alone(self) -> None:
        """Serve as the only member of a shard with synchronous replication, which has a ledger of its slots."""
        self.host.has_instant_syncs = True
        self.run("CONFIG SET appendonly yes")
        aof.rewrite_ended(self.server, True)
        # A ledger begins when the other primaries have confirmed the slots.
        for node in self.state.other_nodes():
            node.claim_confirmed_ms = self.state.now_ms
        output_commit.serve(self.server, [], 3000)
        output.prepare(self.server)

    def keys_in(self, slots: int) -> int:
        """Return how many keys of some slots this node shows."""
        sizes = [database.table.slot_sizes for database in self.server.keyspace.used_databases()]
        return sum(size for each in sizes for slot, size in enumerate(each) if slots >> slot & 1)


class Bus:
    """Connected nodes with the numbers 1, 2, 3 ... `slots` gives each one its slots."""

    def __init__(self, *slots: int) -> None:
        self.nodes = [BusNode(number + 1) for number in range(len(slots))]
        for node in self.nodes:
            for other in self.nodes:
                if other is not node:
                    node.know(other)
        for number, (owner, owned) in enumerate(zip(self.nodes, slots, strict=True)):
            for node in self.nodes:
                entry = node.state.nodes[owner.id]
                entry.config_epoch = number + 1
                node.state.table.assign(owned, entry)
                node.state.current_epoch = len(slots)
        for node in self.nodes:
            cluster.commit(node.server)
        self.deliver()

    def add_replica(self, primary: BusNode) -> "Replica":
        """Return a new replica that is on the bus, too."""
        replica = Replica(self, primary)
        for node in self.nodes:
            node.know(replica)
        self.nodes.append(replica)
        self.deliver()
        self.announce()
        return replica

    def announce(self) -> None:
        """Let each node that is up send a heartbeat to all others."""
        for node in self.nodes:
            node.state.todo |= ANNOUNCE
            cluster.commit(node.server)
        self.deliver()

    def deliver(self) -> None:
        """Deliver all messages, and the answers to them. Those of nodes that are down are lost."""
        while any(node.host.effects for node in self.nodes):
            for node in self.nodes:
                effects, node.host.effects = node.host.effects, []
                for effect in effects:
                    if isinstance(effect, Send) and node.is_up:
                        self._deliver(node, effect)
        for node in self.nodes:
            invariants.check_invariants(node.server)

    def _deliver(self, sender: BusNode, effect: Send) -> None:
        receiver = self.nodes[abs(effect.link) - 1]
        if receiver.is_up:
            # The answer to a message takes the link on which it came.
            receiver.receive(sender, -sender.number if effect.link > 0 else sender.number, effect.data)

    def crash(self, node: BusNode) -> None:
        """End a node. The others notice that its port is closed."""
        node.is_up = False
        for other in self.nodes:
            if other is not node:
                other.state.nodes[node.id].refuses_connections = True
                other.state.nodes[node.id].link_is_up = False

    def run(self, milliseconds: int) -> None:
        """Let time pass, with a tick of every node each 50 ms."""
        for _ in range(0, milliseconds, 50):
            for node in self.nodes:
                if node.is_up:
                    node.tick(50)
                    cluster.handle_event(node.server, Tick(), node.now_ms)
                    node.engine.resume_released()
            self.deliver()


class Transfer:
    """The connection of an export to its target. The test sends the requests one by one."""

    def __init__(self, source: BusNode, target: BusNode) -> None:
        self.source = source
        self.target = target
        self.export: Export = source.host.exports[-1]
        self.connection: Connection = target.connect()
        self.export.connected(source.server.monotonic_ms)

    def next_request(self) -> bytes:
        """Return the next request; empty if there is none now. The keys of the slots are one request."""
        if self.export.state == WAITS_FOR_SNAPSHOT:
            source = self.source
            name = self.export.migration.name
            writer = SlotWriter(source.keyspace, self.export.flags, source.server.encoding_limits, name)
            keys = b"".join(writer.chunks())
            exports.snapshot_started(source.server, self.export)
            return keys
        return exports.next_request(self.source.server, self.export)

    def handle_reply(self, reply: bytes) -> None:
        """Let the source handle the replies to next_request()."""
        if self.export.state == SNAPSHOT:
            self.export.snapshot_sent(self.source.server.monotonic_ms)
            return
        for line in reply.split(b"\r\n")[:-1]:
            if exports.handle_reply(self.source.server, self.export, line):
                cluster.commit(self.source.server)
        self.source.engine.resume_released()

    def step(self) -> bool:
        """Exchange one request and its reply. Return False if there is no request now."""
        is_snapshot = self.export.state == WAITS_FOR_SNAPSHOT
        request = self.next_request()
        if request or is_snapshot:
            self.handle_reply(self.connection.send(request))
        return bool(request) or is_snapshot

    def finish(self) -> None:
        """Exchange requests until there is none."""
        while self.step():
            pass

    def break_connection(self) -> None:
        """Close the connection. Both sides notice it."""
        self.target.disconnect(self.connection)
        if self.source.is_up:
            exports.connection_lost(self.source.server, self.export, "closed by the test")


class Replica(BusNode):
    """A replica of `primary`, which has no keys yet. update() carries the replication stream."""

    __test__ = False

    def __init__(self, bus: Bus, primary: BusNode) -> None:
        super().__init__(len(bus.nodes) + 1)
        self.primary = primary
        for node in bus.nodes:
            self.know(node)
            self.state.table.assign(node.state.myself.slots, self.state.nodes[node.id])
        administration.replicate(self.state, primary.id, has_keys=False)
        cluster.commit(self.server)
        self.stream = self.connect()
        link_connected(self.server, self.stream.client)
        primary.record_stream()

    def update(self) -> None:
        """Apply the stream since the last call."""
        self.stream.send(self.primary.take_stream_bytes())

    def take_over(self) -> None:
        """Become the primary of the shard."""
        administration.take_over_shard(self.state, None)
        cluster.commit(self.server)
