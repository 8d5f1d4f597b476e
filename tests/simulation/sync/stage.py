"""A system in which a test sends each request itself, to a node of its choice, and causes each fault."""

from collections.abc import Callable

from trivet_deploy.histories.operations import Kind, Operation
from trivet_deploy.internal.selftest.load import Load
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, HEALED_LIMIT_MS, Deployment, System
from trivet_deploy.servers.simulated_host.machine import BrokenRule
from trivet_deploy.servers.simulated_host.servers import SimulatedNode, SimulatedServer
from trivet_node.server.synchronous.machine.in_sync_set import State
from trivet_wire.slots import key_slot

# Long enough for a reply that nothing holds, and much shorter than a lease.
REPLY_MS = 20
REACTION_MS = 2 * DOWN_AFTER_MS
# The first shard has this slot.
SLOT = int(key_slot(b"b"))
LEASE_MS = 150
WITH_LEASES = Deployment(settings={"replica-lease-milliseconds": LEASE_MS})


def cluster(shards: int, mode: str = "sync") -> Deployment:
    """Return a cluster without the two settings that would keep the promise in place of some rules."""
    return Deployment(shards, mode=mode, settings={"cluster-replica-no-failover": "no", "cluster-isolation-timeout": 0})


def leads(node: SimulatedNode) -> bool:
    return node.is_ready and node.server.synchronous.in_sync.state is State.LEADS


class Stage:
    """`primary` and `replica` are the first two nodes, whatever roles they get. There is one write at the start."""

    def __init__(self, system: System) -> None:
        self.system = system
        self.primary, self.replica, *_ = system.nodes
        self.sentinels = system.sentinels
        self.run, self.cut = system.world.run, system.world.cut
        self.ask, self.call, self.info, self.expect = system.ask, system.call, system.info, system.expect
        self.load = Load(system, ["log"])
        self.load.renew_promise()
        self.write(self.primary)
        [self.key] = self.load.history.operations

    def append(self, node: SimulatedNode) -> Operation:
        return self._send(node, Kind.APPEND)

    def read(self, node: SimulatedNode) -> Operation:
        return self._send(node, Kind.READ)

    def _send(self, node: SimulatedNode, kind: Kind) -> Operation:
        operation = self.load.request(node, kind, SLOT)
        self.run(REPLY_MS)
        return operation

    def write(self, node: SimulatedNode, count: int = 1) -> None:
        """Write until the node has acknowledged `count` writes."""
        for _ in range(count):
            self.expect(lambda: self.append(node).succeeded, f"a write on {node}")

    def reach(self, server: SimulatedServer, step: str) -> None:
        """Run until a server has reached a step. What it sends right after the step is then under way."""
        world = self.system.world
        end_ms = world.now_ms + HEALED_LIMIT_MS
        world.step_watchers.append(lambda *reached: reached == (server, step) and world.scheduler.stop())
        world.run(HEALED_LIMIT_MS)
        world.step_watchers.pop()
        if world.now_ms >= end_ms - 1:
            raise BrokenRule(f"{server} has not reached '{step}'")

    def has_logged(self, text: str) -> bool:
        return any(text in line.text for line in self.system.world.timeline)

    def isolate(self, node: SimulatedNode) -> None:
        self.cut([node], self.system.servers)

    def restart(self, *servers: SimulatedServer) -> None:
        for server in servers:
            server.kill()
            server.start()
        self.run(REPLY_MS)

    def stall_replica_disk(self) -> Callable[[], None]:
        """Let the replica answer, but store nothing. The result kills the primary, and reboots the replica."""
        storage, usual_ms = self.replica.storage, self.replica.storage.sync_ms
        storage.sync_ms = REACTION_MS

        def fail() -> None:
            self.primary.kill()
            self.replica.lose_power(loses_all_unsynced=True)
            storage.sync_ms = usual_ms
            self.restart(self.replica)
            self.run(DOWN_AFTER_MS // 2)

        return fail

    def remove_replica(self) -> Callable[[], None]:
        """Cut the replica off until it is no member. Return the repair."""
        repair = self.cut([self.primary], [self.replica])
        self.reach(self.primary, "sync: the primary has removed a member")
        self.run(REPLY_MS)
        return repair

    def promote(self, node: SimulatedNode) -> None:
        """Ask a node to take over, and wait until it has, or has had enough time."""
        command = "CLUSTER FAILOVER TAKEOVER" if self.system.shape.shards else "REPLICAOF NO ONE"
        self.ask(node, *command.split())
        self.system.world.run_until(lambda: leads(node), REACTION_MS, every_ms=1)

    def read_after_failover(self, shard: int = 0) -> None:
        primary, replica = self.system.shards[shard]
        primary.kill()
        self.promote(replica)
        self.run(REACTION_MS)
        self.read(replica)

    def check(self) -> None:
        """Check what the client has seen, before and after the end of all faults. Raises BrokenRule."""
        self.load.check_histories()
        self.system.heal()
        self.system.wait_until_whole()
        self.load.check()
