"""What operators do while faults strike. Each returns whether it was possible."""

from typing import Final

from trivet_deploy.internal.selftest.operator import primary_of
from trivet_deploy.internal.selftest.seeds.strike import LOST_FILES, Scene, Strike
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS
from trivet_deploy.servers.simulated_host.machine import BrokenRule, Machine
from trivet_deploy.servers.simulated_host.servers import NODE_PORT, SimulatedNode
from trivet_node.server.synchronous.machine.machine import MODE_ENDED
from trivet_wire.record.messages import VOTERS_MIN

# After these, a switch of the mode could begin with a primary that lacks data.
_DAMAGE: Final = frozenset(
    [*LOST_FILES, "power failure", "replica power failure", "restart of everything", "quick restart"]
)


def failover(strike: Strike) -> bool:
    """A command for a failover, on one node or on all nodes of a shard at once."""
    system, random = strike.system, strike.random
    shard = system.shard_of(strike.node)
    if not strike.peers or not (system.shape.shards or system.sentinels):
        return False
    for node in random.choice(([random.choice(shard)], shard)) if strike.scene.promise.holds else strike.peers[:1]:
        if system.shape.shards:
            system.ask(node, "CLUSTER", "FAILOVER", *random.choice(([], [], ["FORCE"], ["TAKEOVER"])))
        elif not strike.scene.promise.holds or (node.is_primary and random.random() < 0.7):
            primary = next((each for each in shard if each.is_primary), node)
            system.ask(primary, "FAILOVER", "TIMEOUT", DOWN_AFTER_MS)
        else:
            other = random.choice([other for other in shard if other is not node])
            system.ask(node, "REPLICAOF", *random.choice(["NO ONE", "NO ONE", f"{other.address} {NODE_PORT}"]).split())
    return True


def handover(strike: Strike) -> bool:
    """FAILOVER outside a cluster, to the best replica or to any. In a cluster, CLUSTER FAILOVER."""
    primaries = [node for node in strike.system.shard_of(strike.node) if node.is_primary]
    system, primary = strike.system, (primaries or [strike.node])[0]
    replicas = [node for node in system.shard_of(primary) if node is not primary]
    if not replicas or not (system.shape.shards or system.sentinels):
        return False
    replica = strike.random.choice(replicas)
    if system.shape.shards:
        system.ask(replica, "CLUSTER", "FAILOVER")
    else:
        target = strike.random.choice(((), ("TO", replica.address, NODE_PORT)))
        system.ask(primary, "FAILOVER", *target, "TIMEOUT", DOWN_AFTER_MS)
    return True


def sentinel_failover(strike: Strike) -> bool:
    """Some sentinels start a failover without an election."""
    system, random = strike.system, strike.random
    addresses = [node.address for node in system.shard_of(strike.node)]
    count = random.randint(1, 3) if strike.scene.promise.holds else 1
    for each in random.sample(system.sentinels, min(count, len(system.sentinels))):
        for name, group in each.state.groups.items():
            if group.primary.address.host in addresses:
                system.ask(each, "SENTINEL", "FAILOVER", name)
    return len(system.sentinels) != 0


def sentinel_reset(strike: Strike) -> bool:
    """A sentinel forgets the replicas. Only the configuration of a shard lets it find them without their primary."""
    if not (strike.scene.promise.holds and strike.system.sentinels):
        return False
    strike.system.ask(strike.random.choice(strike.system.sentinels), "SENTINEL", "RESET", "*")
    return True


def mode_switch(strike: Strike) -> bool:
    scene, shape = strike.scene, strike.system.shape
    has_voters = strike.system.voters and not scene.promise.has_lost_votes()
    is_possible = has_voters and shape.appendfsync
    if not is_possible or scene.operator.running or scene.handicaps or not scene.struck.isdisjoint(_DAMAGE):
        return False
    scene.promise.has_switched = True
    modes = ["sync"] if scene.system.mode == "async" else strike.random.choice((["async"], *[["async", "sync"]] * 2))
    scene.operator.start(switch_modes(scene, modes, waits_between=strike.random.random() < 0.3))
    return True


async def switch_modes(scene: Scene, modes: list[str], *, waits_between: bool) -> None:
    """The promise ends with the first step, and begins when INFO says so."""
    scene.promise.holds = False
    scene.load.void_promise()
    for mode in modes:
        await scene.operator.switch_mode(mode)
        if waits_between or mode == modes[-1]:
            await scene.operator.wait_for_mode()
    if scene.system.mode == "sync":
        scene.promise.holds = True
        scene.load.renew_promise()
        world, primaries = scene.system.world, [node for node in scene.system.nodes if node.is_primary]

        def check(machine: Machine, step: str) -> None:
            if step == MODE_ENDED and machine in primaries and scene.promise.holds:
                world.fail(BrokenRule(f"false promise: {machine} ends the mode, although its INFO has said `active`"))

        world.step_watchers.append(check)


def rewrite(strike: Strike) -> bool:
    strike.system.ask(strike.node, strike.random.choice(("BGREWRITEAOF", "BGREWRITEAOF", "BGSAVE")))
    return True


def client_pause(strike: Strike) -> bool:
    strike.system.ask(strike.node, "CLIENT", "PAUSE", strike.duration_ms(), "WRITE")
    return True


def slot_move(strike: Strike) -> bool:
    move = _choose_move(strike)
    if move is None:
        return False
    slot, source, target = move
    if strike.random.random() < 0.3:
        operator = strike.scene.operator
        operator.start(operator.move_slot(slot, strike.system.shard_of(target), is_atomic=True))
    else:
        strike.system.ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target.state.myself.id)
    return True


def key_move(strike: Strike) -> bool:
    move = _choose_move(strike)
    if move is None or any(node.server.slot_exports for node in strike.system.nodes if node.is_ready):
        return False
    slot, _, target = move
    operator = strike.scene.operator
    operator.start(operator.move_slot(slot, strike.system.shard_of(target), is_atomic=False))
    return True


def _choose_move(strike: Strike) -> tuple[int, SimulatedNode, SimulatedNode] | None:
    """Return a slot with keys, its primary, and another primary."""
    primaries = [primary_of(shard) for shard in strike.system.shards] if strike.system.shape.shards else []
    running = [node for node in primaries if node is not None]
    moves = [
        (slot, source, target)
        for slot in strike.scene.load.slots
        for source in running
        for target in running
        if source is not target and source.claims(slot)
    ]
    return strike.random.choice(moves) if moves and not strike.scene.operator.running else None


def new_replica(strike: Strike) -> bool:
    scene, system = strike.scene, strike.system
    if scene.operator.running or scene.handicaps or "new replica" in scene.struck:
        return False
    shard = system.shard_of(strike.node)
    primary = next((each for each in shard if each.is_primary), shard[0])
    node = system.add_node(shard)
    node.job_s, node.load_ms = primary.job_s, primary.load_ms
    node.start()
    strike.tell("joins", node)
    if system.shape.shards:
        scene.operator.start(scene.operator.add_replica(node, shard))
    else:
        node.lines = [f"replicaof {primary.address} {NODE_PORT}"]
        scene.operator.start(scene.operator.introduce_replica(node))
    return True


def removed_replica(strike: Strike) -> bool:
    """One of two replicas is stopped and forgotten."""
    scene, system = strike.scene, strike.system
    shard = system.shard_of(strike.node)
    node = shard[-1]
    is_spare = len(shard) > 2 and all(each.is_running and each.is_ready for each in shard) and not node.is_primary
    if not is_spare or scene.operator.running or scene.handicaps or system.defect():
        return False
    if system.has_node_voters and (len(system.nodes) <= VOTERS_MIN or not scene.promise.allow_loss_of_votes(node)):
        return False
    if system.mode == "sync" and not scene.promise.allow_damage(node):
        return False
    scene.promise.note_removal(node)
    node.lose_power()
    shard.remove(node)
    strike.tell("is removed", node)
    if system.shape.shards:
        scene.operator.start(scene.operator.forget(node.state.myself.id))
    return True
