"""Failovers from seeds, with asynchronous replication: by votes of the primaries, and by sentinels."""

from functools import partial

import attrs
import pytest

from tests.simulation.failover_rules import NODE_TIMEOUT_MS, Witness, data_of, voting_cluster
from tests.support.amount import scaled
from trivet_deploy.internal.selftest.rules import served
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment
from trivet_deploy.servers.simulated_host.servers import NODE_FILE
from trivet_node.cluster.heartbeats import next_check_ms
from trivet_node.cluster.nodes import NEVER
from trivet_sentinel.machine import copies, selection
from trivet_wire.promotion import Copy

pytestmark = pytest.mark.long

ROUNDS = 3
GROUP = Deployment(replicas=2, mode="async")
WATCHED_CLUSTER = attrs.evolve(GROUP, shards=3)
SHAPES = [voting_cluster(3, 2), voting_cluster(5, 2), WATCHED_CLUSTER, GROUP, attrs.evolve(GROUP, sentinels=5)]
# A second for down-after-milliseconds, five for a stale replica, and the rest for elections.
SERVED_LIMIT_MS = 10_000
IMPATIENT = ("sentinel stale-replica-delay group 5000",)


def primary_in(system, shard):
    """Return the primary that serves a shard. If there are sentinels, most of them must name it."""
    named = [
        group.current_primary().address.host
        for sentinel in system.sentinels
        if sentinel.is_running
        for group in sentinel.state.groups.values()
    ]
    for node in shard:
        if system.sentinels and node.is_primary and named.count(node.address) > len(system.sentinels) // 2:
            return node
        if not system.sentinels and served(node):
            return node
    return None


def check_deadline(node):
    """The cluster machine computes when to check its nodes only if that can have changed. It must not be too late."""
    if node.is_ready:
        state, deadline_ms = node.state, node.server.cluster.next_deadline()
        checks_ms = [next_check_ms(state, other) for other in state.nodes.values() if other is not state.myself]
        assert all(deadline_ms <= check_ms for check_ms in checks_ms if check_ms != NEVER)
        assert state.voters() == [other for other in state.nodes.values() if other.is_voter()]


def stop(system, server, random):
    """Kill, pause or cut off a server. Return a function that ends this fault."""
    way = random.choice(("kill", "kill", "pause", "cut"))
    system.world.note(way, server.name, "fault")
    if way == "cut":
        return system.world.cut([server], system.others(server))
    getattr(server, way)()
    return server.start if way == "kill" else server.resume


def lose_primaries(system, random):
    """Stop as many primaries as can be replaced, and disturb other servers during the elections."""
    world, timers = system.world, []
    world.network.latency_us = random.choice((2, 10, 50)) * 1000
    most = len(system.shards) if system.sentinels else (len(system.shards) - 1) // 2
    lost = random.sample([node for node in system.nodes if node.is_primary], random.randint(1, most))
    for node in lost:
        timers.append(world.after(random.randint(0, 500), partial(stop, system, node, random)))

    def interrupt(server):
        timers.append(world.after(random.randint(10, random.choice((400, 4000))), stop(system, server, random)))

    others = [node for node in system.nodes if node not in lost]
    disturbed = random.sample(others, random.choice((0, 1, 1, 2)))
    if system.sentinels and random.random() < 0.75:
        disturbed.append(random.choice(system.sentinels))
    for server in disturbed:
        timers.append(world.after(random.randint(0, 2 * NODE_TIMEOUT_MS), partial(interrupt, server)))
    system.expect(
        lambda: all(primary_in(system, [node for node in shard if node not in lost]) for shard in system.shards),
        f"successors of {lost}",
    )
    world.run(random.choice((0, 2500)))
    for timer in timers:
        timer.cancel()
    world.network.latency_us = 5000
    system.heal()


@pytest.mark.parametrize("shape", SHAPES, ids=str)
@pytest.mark.parametrize("seed", range(scaled(1)))
def test_primaries_that_fail_together_are_replaced(simulate, shape, seed):
    system = simulate(shape, seed)
    witness, random = Witness(system), system.world.random_for("faults")
    for node in system.nodes if shape.shards == 3 else ():
        node.watchers.append(partial(check_deadline, node))
    for _ in range(ROUNDS):
        system.world.run(700)
        begin_ms = system.world.now_ms
        lose_primaries(system, random)
        witness.settle(may_lose=lambda write, begin_ms=begin_ms: write.time_ms > begin_ms - 100)


class Outage:
    """The nodes of a shard are killed and started in any order, until some are left."""

    def __init__(self, system, shard, random):
        self.system, self.shard, self.random = system, shard, random
        # The replicas that have run since they followed the last primary, and the writes that all of them had.
        self.survivors, self.latest = [], set()
        self.checked_epochs = set()
        self.duration_ms = 0
        for _ in range(random.randint(2, 6)):
            system.world.after(self.duration_ms, self._kill_or_start)
            self.duration_ms += random.choice((10, 500, 1500, 3000, 8000))
        system.world.after(self.duration_ms, lambda: any(node.is_up for node in shard) or self._kill_or_start())

    def _kill_or_start(self):
        node = self.random.choice(self.shard)
        self.system.world.note("kill" if node.is_up else "start", node.name, "fault")
        if not node.is_up:
            if self.random.random() < 0.3:
                # A node whose role is on its command line returns in its first role.
                node.storage.put(NODE_FILE, "".join(f"{line}\n" for line in node.lines).encode())
            node.start()
            return
        if node is primary_in(self.system, self.shard):
            links = {other: other.server.role.link for other in self.shard if other.is_ready}
            self.survivors = [
                each for each, link in links.items() if link and link.client and link.host == node.address
            ]
            self.latest = data_of(node).intersection(*map(data_of, self.survivors))
        elif node in self.survivors:
            self.survivors.remove(node)
        node.kill()

    def check_promotions(self, sentinel):
        for group in sentinel.state.groups.values():
            failover = group.failover
            if failover is None or failover.promoted is None or failover.epoch in self.checked_epochs:
                continue
            for node in self.shard:
                if node.address == failover.promoted.address.host:
                    self.checked_epochs.add(failover.epoch)
                    assert not self.survivors or self.latest <= data_of(node), f"{node} is outdated"


def run_outages(system):
    witness, random = Witness(system), system.world.random_for("faults")
    outages = []
    for sentinel in system.sentinels:
        sentinel.watchers.append(lambda sentinel=sentinel: [outage.check_promotions(sentinel) for outage in outages])
    for _ in range(ROUNDS):
        system.world.run(DOWN_AFTER_MS)
        outages[:] = [Outage(system, shard, random) for shard in system.shards]
        system.world.run(max(outage.duration_ms for outage in outages) + 1)
        system.expect(lambda: all(primary_in(system, shard) for shard in system.shards), "primaries", SERVED_LIMIT_MS)
        system.heal()
        witness.settle(may_lose=lambda write: True)


@pytest.mark.release
@pytest.mark.parametrize("seed", range(scaled(3)))
def test_after_any_order_of_kills_and_returns_the_latest_data_is_served(simulate, seed):
    shape = WATCHED_CLUSTER if seed % 5 == 4 else GROUP
    run_outages(simulate(attrs.evolve(shape, sentinel_lines=IMPATIENT), seed))


def test_the_promotion_of_an_outdated_node_is_found(simulate, monkeypatch):
    monkeypatch.setattr(copies, "judge", lambda *_: Copy.CURRENT)
    monkeypatch.setattr(selection, "_rank", lambda _sentinel, _group, node: node.offset)
    with pytest.raises(AssertionError, match="is outdated"):
        # Seed 19 finds it, unless a change of the timing has moved it to another seed.
        for seed in (19, *range(30)):
            run_outages(simulate(attrs.evolve(GROUP, sentinel_lines=IMPATIENT), seed))
