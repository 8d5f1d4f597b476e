"""A simulated cluster with one index, for the tests of search."""

import shlex

from tests.simulation.operating import demand
from trivet_deploy.internal.selftest.operator import primary_of
from trivet_deploy.servers.simulated_host.servers import NODE_PORT
from trivet_wire.slots import key_slot

CREATE = "FT.CREATE books PREFIX 1 book: SCHEMA year NUMERIC SORTABLE shelf TAG"
# With three shards, the first has the slot of {b}, the second that of {c}, and the third that of {a}.
YEARS = {
    f"book:{{{shelf}}}{number}".encode(): 1900 + 3 * number + place
    for place, shelf in enumerate("bca")
    for number in range(4)
}
BY_YEAR = sorted(YEARS, key=YEARS.get)
SLOT = key_slot(b"b")
ALL = "FT.SEARCH books * NOCONTENT SORTBY year LIMIT 0 100"
EVERYTHING = [len(BY_YEAR), *BY_YEAR]


class Library:
    def __init__(self, system):
        self.system, self.world = system, system.world
        # The first node of each shard, and the second.
        self.primaries = [shard[0] for shard in system.shards]
        self.replicas = [shard[1] for shard in system.shards if len(shard) > 1]

    def filled(self):
        assert self.call(self.primaries[0], CREATE) == b"OK"
        for key, year in YEARS.items():
            assert self.system.call(self.owner(key), "HSET", key, "year", year, "shelf", key[6:7]) == 2
        self.world.run(20)
        return self

    def owner(self, key):
        return next(node for node in map(primary_of, self.system.shards) if node and node.claims(key_slot(key)))

    def call(self, node, command):
        """Send a command that is quoted as in a shell, and return its reply."""
        return self.system.call(node, *shlex.split(command), limit_ms=15_000)

    def ask(self, node, command):
        return self.system.ask(node, *shlex.split(command), limit_ms=15_000)

    def error(self, node, command):
        reply = self.call(node, command)
        assert isinstance(reply, Exception), f"{command} gives {reply}"
        return str(reply)

    def wait_for_indexes(self, nodes, names):
        """Run until each of the nodes lists exactly these indexes."""
        for node in nodes:
            assert self.world.run_until(lambda node=node: self.call(node, "FT._LIST") == names, 3000, 50), node.name

    def fail_over(self, primary):
        """Kill the primary of a shard, and run until its replica serves."""
        primary.kill()
        self.system.expect(lambda: primary_of(self.system.shard_of(primary)), "the failover")
        self.world.run(100)

    def add_primary(self):
        """Return a new node of the cluster, without slots."""
        self.system.shards.append([])
        node = self.system.add_node(self.system.shards[-1])
        node.start()
        self.system.expect(lambda: node.is_ready, "the new node")
        demand(self.system, node, "CLUSTER", "MEET", self.primaries[0].address, NODE_PORT)
        count = len(self.system.nodes)
        self.system.expect(
            lambda: all(len(each.state.other_nodes()) == count - 1 for each in self.system.nodes), "MEET"
        )
        self.system.expect(lambda: node.state.healthy, "the slots")
        return node

    def open_slot(self, source, target):
        demand(self.system, target, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.state.myself.id)
        demand(self.system, source, "CLUSTER", "SETSLOT", SLOT, "MIGRATING", target.state.myself.id)

    def migrate(self, source, target, key, *options):
        demand(self.system, source, "MIGRATE", target.address, NODE_PORT, key, 0, 1000, *options)
