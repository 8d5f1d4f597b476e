"""What an operator meets on an ordinary day. Each function returns whether it was possible.

These faults are slower than those of faults.py: a server can stay away until all timeouts have passed.
"""

import errno
from collections.abc import Callable
from functools import partial
from typing import Final

import attrs

from trivet_deploy.internal.selftest.seeds import faults
from trivet_deploy.internal.selftest.seeds.strike import Strike
from trivet_deploy.servers.simulated_host.machine import Machine
from trivet_deploy.servers.simulated_host.servers import BUS_PORT, SimulatedNode, SimulatedServer

_RESTART_MS: Final = (20, 400)
# The time that a piece needs to and from a node in another region, and back.
_ROUND_TRIPS_MS: Final = (60, 220, 300, 300)


def _replica(strike: Strike) -> SimulatedNode | None:
    replicas = [each for each in strike.system.shard_of(strike.node) if each.is_ready and not each.is_primary]
    return strike.random.choice(replicas) if replicas else None


# Servers that stay away.


def outage(strike: Strike) -> bool:
    victim = strike.victim
    if not victim.is_up:
        return False
    victim.kill()
    if strike.is_permanent:
        return strike.may_last_for_ever("is killed", victim.start)
    return strike.lasts_long("is killed", victim.start, victim)


def quick_restart(strike: Strike) -> bool:
    """A supervisor starts a node again before anybody has replaced it. Its files can be older than its replicas."""
    node = strike.node
    if strike.random.random() < 0.5 and strike.system.shape.appendfsync and not strike.system.was_sync:
        node.lose_power()
        return strike.lasts("loses power", node.start, node, strike.random.randint(*_RESTART_MS))
    node.kill()
    return strike.lasts("is killed", node.start, node, strike.random.randint(*_RESTART_MS))


def absent_replica(strike: Strike) -> bool:
    """One replica of a shard, or all, miss everything until the faults end, or until everything restarts."""
    node = _replica(strike)
    if node is None:
        return False
    replicas = [each for each in strike.system.shard_of(node) if each.is_ready and not each.is_primary]
    for each in replicas if strike.random.random() < 0.5 else [node]:
        each.kill()
        strike.tell("is killed, until the faults end", each)
    return True


def replica_power_failure(strike: Strike) -> bool:
    """A replica's file can end in the middle of a write."""
    node = _replica(strike)
    return node is not None and faults.power_failure(attrs.evolve(strike, victim=node, node=node, is_permanent=False))


def restart_of_everything(strike: Strike) -> bool:
    """All servers stop, and return in any order. Often the primaries are the last."""
    system, random = strike.system, strike.random
    ways: list[Callable[[SimulatedServer], None]] = [Machine.kill, partial(_terminate, strike)]
    if system.shape.appendfsync == "always" or not system.was_sync:
        ways.append(Machine.lose_power)
    stop, primaries = random.choice(ways), [node for node in system.nodes if node.is_primary]
    servers = random.sample(system.servers, len(system.servers))
    if random.random() < 0.6:
        servers.sort(key=primaries.__contains__)
    late = servers[-random.randint(1, len(primaries) or 1) :]
    for server in servers:
        stop(server)
        if server in late:
            strike.lasts_long("stops", server.start, server)
        else:
            strike.lasts("stops", server.start, server, random.randint(300, 2500))
    return True


def _terminate(strike: Strike, server: SimulatedServer) -> None:
    strike.scene.promise.terminated.add(server.host)
    server.terminate()


def taken_address(strike: Strike) -> bool:
    """Two nodes restart, each at the address of the other, as containers can."""
    system, node = strike.system, strike.node
    if system.shape.shards:
        # A node with a new address finds the others only if they have kept theirs.
        others = [each for each in system.nodes if each is not node] if len(system.nodes) > 3 else []
    else:
        # Outside a cluster, the address of the primary is its name.
        others = [each for each in strike.peers if each.is_ready and not each.is_primary]
        node = others.pop() if others else node
    if (
        not others
        or strike.scene.operator.running
        or strike.scene.struck & {"taken address", "lost votes", "new voters"}
    ):
        return False
    other = strike.random.choice(others)
    node.exchange_addresses(other)
    for one, former in ((node, other), (other, node)):
        strike.lasts(f"is killed, and gets the address of {former}", one.start, one)
    return True


# Nodes with no data, or with those of another shard.


def empty_disk(strike: Strike) -> bool:
    """A node returns with an empty directory. A supervisor often starts it at once."""
    return _empty(strike, strike.node)


def empty_replica(strike: Strike) -> bool:
    node = _replica(strike)
    return node is not None and _empty(strike, node)


def _empty(strike: Strike, node: SimulatedNode) -> bool:
    scene = strike.scene
    if scene.operator.running or scene.handicaps or not scene.promise.allow_loss_of_files(node, scene.struck):
        return False
    was_primary = node.is_primary
    faults.wipe(strike, node)
    if was_primary and strike.is_permanent:
        strike.stays(node, lambda: partial(faults.take_back, strike))
    else:
        faults.take_back(strike)
    duration_ms = strike.random.choice((20, 20, strike.duration_ms()))
    return strike.lasts("is killed, and loses its disk", node.start, node, duration_ms)


def other_shard(strike: Strike) -> bool:
    """A replica gets a primary in another shard."""
    scene, system, node = strike.scene, strike.system, _replica(strike)
    if node is None or len(system.shards) < 2 or scene.operator.running or scene.handicaps:
        return False
    if not scene.promise.allow_loss_of_files(node, scene.struck):
        return False
    scene.promise.note_removal(node)
    shard = strike.random.choice([each for each in system.shards if node not in each])
    strike.tell(f"joins the shard of {shard[0]}", node)
    scene.operator.start(scene.operator.add_replica(node, shard))
    return True


# Faults that leave a node running.


def blocked_bus_port(strike: Strike) -> bool:
    """A firewall drops the traffic of the cluster bus: only to the node's own port, or also that to the others'."""
    system, node = strike.system, strike.node
    if not system.shape.shards:
        return False
    if system.shape.shards == 2:
        # One of two primaries is no majority, and cannot declare that the other has failed.
        strike = attrs.evolve(strike, is_permanent=False)
    is_total = strike.is_permanent or strike.random.random() < 0.5

    def block() -> Callable[[], object]:
        others = [each.address for each in system.nodes if each is not node]
        routes = [(other, node.address) for other in others] + [(node.address, other) for other in others if is_total]
        return system.world.network.block(routes, BUS_PORT)

    return strike.handicap(f"has {'no bus' if is_total else 'a blocked bus port'}", node, block)


def full_disk(strike: Strike) -> bool:
    node = strike.node

    def fill() -> Callable[[], object]:
        node.storage.write_error = errno.ENOSPC
        return partial(faults.repair_disk, node, "write_error")

    return strike.handicap("has a full disk", node, fill)


def failed_fsyncs(strike: Strike) -> bool:
    """The volume of a whole shard fails its fsyncs, and Linux keeps those bytes only in its cache.

    A later power failure shows whether a node has written them again. With `always`, none of them was acknowledged.
    """
    if strike.system.shape.appendfsync != "always":
        return False
    duration_ms = strike.random.randint(*_RESTART_MS)
    for node in strike.system.shard_of(strike.node):
        node.storage.sync_error, node.storage.forgets_after_error = errno.EIO, True
        strike.lasts("fails its fsyncs", partial(faults.repair_disk, node, "sync_error"), node, duration_ms)
    return True


def distant_replica(strike: Strike) -> bool:
    node, round_trip_ms = _replica(strike), strike.random.choice(_ROUND_TRIPS_MS)
    if node is None:
        return False
    network = strike.system.world.network
    return strike.handicap(f"is {round_trip_ms} ms away", node, lambda: network.delay(node.address, round_trip_ms / 2))
