"""The faults of processes, networks, disks and clocks. Each returns whether it was possible."""

import errno
import itertools
from functools import partial
from typing import Final

from trivet_deploy.internal.selftest.seeds.strike import LOST_FILES, Strike
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS
from trivet_deploy.servers.simulated_host.clock import DRIFT_MAX, STOPPED
from trivet_deploy.servers.simulated_host.machine import Machine
from trivet_deploy.servers.simulated_host.servers import SimulatedNode, SimulatedServer

_AOF_DIRECTORY: Final = "appendonlydir"
_STATE_FILE: Final = "appendonlydir-appendonly.aof.in-sync"
_CLIENT_TYPES: Final = ("normal", "pubsub", "replica", "master")
_CLOCK_STEPS_MS: Final = (500, 30_000, 3_600_000)
_CLOCK_JUMPS_MS: Final = (150, 700, 3000, 60_000, 3_600_000, 40 * 86_400_000)
# A faster clock would only make the run slow: a jump has the same effect.
_CLOCK_RATES: Final = (STOPPED, STOPPED, 0.01, 0.1, 0.5, 0.8, 1.25, 2, 5, 20)
# The time in which what a process has just sent gets to the others.
_SOON_MS: Final = 30


# Processes.


def kill(strike: Strike) -> bool:
    victim = strike.victim
    if not victim.is_up:
        return False
    victim.kill()
    return strike.may_last_for_ever("is killed", victim.start)


def terminate(strike: Strike) -> bool:
    victim = strike.victim
    strike.scene.promise.terminated.add(victim.host)
    victim.terminate()
    return victim.is_up and strike.lasts("gets SIGTERM", victim.start)


def pause(strike: Strike) -> bool:
    victim = strike.victim
    victim.pause()
    return victim.is_up and strike.may_last_for_ever("is paused", victim.resume)


def slow_scripts(strike: Strike) -> bool:
    """Scripts take so long that the node serves its peers inside them, and other faults strike there."""
    for node in strike.system.nodes:
        node.script_ms = strike.random.choice((5, 40, 150))
        strike.tell(f"needs {node.script_ms} ms for each step of a script", node)
    return True


def slow_work(strike: Strike) -> bool:
    """Writes, the replication stream and loading take time, so that other faults strike in the middle of them."""
    for node in strike.system.nodes:
        change_ms = strike.random.choice((2, 10, 30))
        node.slow_down(change_ms)
        strike.tell(f"needs {change_ms} ms for each change of its data", node)
    return True


# The network.


def isolate(strike: Strike) -> bool:
    """Clients may still reach the victim, which makes it more dangerous."""
    system, victim = strike.system, strike.victim
    far = system.servers if strike.random.random() < 0.7 else system.others(victim)
    return strike.may_last_for_ever("is cut off", system.world.cut([victim], far))


def partition(strike: Strike) -> bool:
    random, system, victim = strike.random, strike.system, strike.victim
    others = system.others(victim)
    if len(others) < 2:
        return False
    some = random.sample(others, random.randint(1, len(others) - 1))
    strangers = [node for node in system.nodes if node not in system.shard_of(strike.node)]
    choices: list[list[list[Machine]]] = [[[victim], [*far]] for far in (some, system.sentinels, strangers) if far]
    choices += [[[strike.node], [*(strike.peers or others)]], [system.others(*some), some], [[victim], others]]
    near, far = random.sample(random.choice(choices), 2)
    both_ways = random.random() < 0.5
    text = f"nothing passes {'between' if both_ways else 'from'} {near} {'and' if both_ways else 'to'} {far}"
    return strike.lasts(text, system.world.cut(near, far, both_ways=both_ways))


def abandon(strike: Strike) -> bool:
    """The victim tells others what the rest of its shard does not learn, and then it dies."""
    random, system = strike.random, strike.system
    if strike.victim is not strike.node:
        return False
    for peer in strike.peers:
        if random.random() < 0.25 and peer.is_up:
            peer.kill()
            strike.lasts("is killed", peer.start, peer, random.randint(_SOON_MS, 300))
        else:
            far = random.choice(([strike.node], system.nodes))
            duration_ms = random.randint(DOWN_AFTER_MS, 3 * DOWN_AFTER_MS) * system.shape.time_scale
            strike.lasts(f"is cut off from {far}", system.world.cut([peer], far), peer, duration_ms)
    strike.later(random.uniform(0, random.choice((_SOON_MS, 10 * _SOON_MS))), partial(kill, strike))
    return True


def reset_connections(strike: Strike) -> bool:
    connections = strike.victim.interface.connections()
    broken = strike.random.sample(connections, strike.random.choice((len(connections), len(connections) // 2)))
    for each in broken:
        each.reset()
    strike.tell(f"loses {len(broken)} connections")
    return True


def close_connections(strike: Strike) -> bool:
    """A node that works closes its connections in good order. That is no reason for a failover."""
    for kind in strike.random.sample(_CLIENT_TYPES, strike.random.randint(1, len(_CLIENT_TYPES))):
        strike.system.ask(strike.node, "CLIENT", "KILL", "TYPE", kind)
        strike.tell(f"closes its connections of the type {kind}", strike.node)
    return strike.node.is_running


def refuse_connections(strike: Strike) -> bool:
    """A firewall makes a node that works look as if it had ended. Clients may still reach it."""
    random, system, node = strike.random, strike.system, strike.node
    if system.mode != "sync":
        return False
    voters = [each for each in system.voters if each is not node]
    choices: list[list[Machine]] = [
        [*random.sample(voters, random.randint(1, len(voters)))],
        [*voters],
        system.others(node),
    ]
    far = random.choice(choices)
    addresses = [each.address for each in far]
    for each in node.interface.connections():
        if each.getsockname()[1] == node.port and each.getpeername()[0] in addresses:
            each.reset()
    end = system.world.network.refuse([(address, node.address) for address in addresses], node.port)
    return strike.lasts(f"resets and refuses the connections of {far}", end, node)


# Disks.


def power_failure(strike: Strike) -> bool:
    system, victim = strike.system, strike.victim
    is_harmless = system.shape.appendfsync == "always" or not isinstance(victim, SimulatedNode)
    is_allowed = is_harmless or (system.mode == "async" and not strike.scene.promise.has_switched)
    if not (is_allowed or strike.scene.promise.allow_damage(strike.node, also_only_copy=True)):
        return False
    victim.lose_power(loses_all_unsynced=strike.random.random() < 0.5)
    return strike.may_last_for_ever("loses power", victim.start)


def shard_power_failure(strike: Strike) -> bool:
    """This goes beyond the promise, unless each write is synced. The shard must heal all the same."""
    scene = strike.scene
    if scene.operator.running or not scene.struck.isdisjoint({*LOST_FILES, "slot move", "key move"}):
        return False
    if strike.system.shape.appendfsync != "always" and scene.promise.has_removed_member(strike.node):
        # The shard would rightly wait for that member, until an operator accepts the loss.
        return False
    if scene.promise.holds and strike.system.shape.appendfsync != "always":
        scene.load.void_promise()
        scene.load.renew_promise()
    for node in strike.system.shard_of(strike.node):
        node.lose_power()
        strike.lasts("loses power", node.start, node)
    return True


def lost_files(strike: Strike) -> bool:
    scene, node = strike.scene, strike.node
    if not scene.promise.holds or not scene.promise.allow_loss_of_files(node, scene.struck):
        return False
    what = strike.random.choice(("disk", "disk", "data", "newer data", "state file"))
    node.kill()
    if what == "disk" and not scene.operator.running:
        wipe(strike, node)
        take_back(strike)
    else:
        node.storage.remove(_STATE_FILE if what == "state file" else _AOF_DIRECTORY)
        if what == "newer data":
            # Beside a later snapshot, the node would rightly refuse to choose.
            node.storage.remove("dump.rdb")
        for path, data in scene.backups.get(node, {}).items() if what == "newer data" else ():
            if path.startswith(f"{_AOF_DIRECTORY}/"):
                node.storage.put(path, data)
    return strike.lasts(f"is killed, and loses its {what}", node.start, node)


def wipe(strike: Strike, node: SimulatedNode) -> None:
    node.kill()
    node.storage.wipe()
    strike.scene.load.conditions.note_lost_files(node)
    strike.scene.load.losses.note_lost_files(node)


def take_back(strike: Strike) -> None:
    if strike.system.shape.shards:
        strike.scene.operator.start(strike.scene.operator.form())


def bad_disk(strike: Strike) -> bool:
    victim = strike.victim
    name, value = strike.random.choice(
        (("write_error", errno.ENOSPC), ("write_error", errno.EIO), ("sync_error", errno.EIO))
    )
    # A crash after a failed sync counts as a power failure.
    may_lose_writes = name == "sync_error" and victim is strike.node and strike.system.mode == "sync"
    if may_lose_writes and not strike.scene.promise.allow_damage(strike.node):
        return False
    setattr(victim.storage, name, value)
    victim.storage.forgets_after_error = True
    return strike.lasts(f"has a disk with {name} {value}", partial(repair_disk, victim, name))


def repair_disk(server: SimulatedServer, name: str) -> None:
    setattr(server.storage, name, 0)
    if server.exit_status is not None:
        server.start()


# Clocks.


def clock_step(strike: Strike) -> bool:
    _step_clock(strike, strike.victim)
    return True


def different_clocks(strike: Strike) -> bool:
    for server in strike.system.servers:
        _step_clock(strike, server)
    return True


def _step_clock(strike: Strike, server: SimulatedServer) -> None:
    random, clock = strike.random, server.clock
    clock.offset_ms += random.choice((-1, 1)) * random.choice(_CLOCK_STEPS_MS)
    clock.set_rate(random.uniform(1 - DRIFT_MAX, 1 + DRIFT_MAX))
    strike.tell(f"has a clock that is {abs(clock.offset_ms)} ms {'behind' if clock.offset_ms < 0 else 'ahead'}", server)


# Clocks without a bound. Only synchronous replication without leases keeps its promise with these.


def freeze(strike: Strike) -> bool:
    """A frozen machine may also drop packets. TCP repeats them late, so clients can be the first to reach it again."""
    system, victim, duration_ms = strike.system, strike.victim, strike.duration_ms()
    if not victim.is_up:
        return False
    victim.freeze()
    if strike.random.random() < 0.6:
        # That is long enough for a failover.
        duration_ms += DOWN_AFTER_MS * system.shape.time_scale
        strike.scene.end_ms = max(strike.scene.end_ms, system.world.now_ms + duration_ms + _SOON_MS)
        repair = system.world.cut([victim], system.servers)
        strike.lasts("is cut off", repair, duration_ms=duration_ms + strike.random.randint(_SOON_MS, 1000))
    return strike.lasts("is paused with its clocks", partial(_thaw, strike), duration_ms=duration_ms)


def _thaw(strike: Strike) -> None:
    """The random requests would seldom hit the first moment, in which a replaced primary knows least."""
    load = strike.scene.load
    strike.victim.thaw()
    for slot, workload in itertools.product(load.slots, load.workloads):
        if strike.victim is strike.node and strike.node.claims(slot):
            load.send(strike.node, workload, slot, is_write=False)


def clock_jump(strike: Strike) -> bool:
    jump_ms = strike.random.choice(_CLOCK_JUMPS_MS)
    strike.victim.clock.jump(jump_ms)
    strike.tell(f"has clocks that jump ahead by {jump_ms} ms")
    return True


def clock_drift(strike: Strike) -> bool:
    """The victim may be cut off meanwhile: with a slow clock, it then notices that long after the others."""
    system, victim, duration_ms = strike.system, strike.victim, strike.duration_ms()
    rate = strike.random.choice(_CLOCK_RATES)
    victim.clock.set_rate(rate)
    if strike.random.random() < 0.4:
        strike.lasts("is cut off", system.world.cut([victim], system.servers), duration_ms=duration_ms)
    text = "has clocks that stand still" if rate == STOPPED else f"has clocks that run at {rate} times their rate"
    return strike.lasts(text, partial(victim.clock.set_rate, 1), duration_ms=duration_ms)
