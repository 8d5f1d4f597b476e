"""The converse of the rule for losses: a shard whose reachable replica has every acknowledged write serves again.

A shard that never promotes anything loses nothing, so load/losses.py alone would reward needless waits. Under load, an
absent replica always misses writes. So this check has a phase of its own, in which nobody writes. It judges a replica
by its keys, and not by the offsets on which sentinels and voters rely. The absences are short enough for Redis to
promote the replica too (rule E5).
"""

from collections.abc import Callable
from random import Random
from typing import Final

from trivet_deploy.internal.selftest.load.copies import check_copies, log_of
from trivet_deploy.internal.selftest.seeds.heavy_work import is_calm
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, HEALED_LIMIT_MS, System
from trivet_deploy.servers.simulated_host.machine import BrokenRule
from trivet_deploy.servers.simulated_host.servers import SimulatedNode
from trivet_wire.slots import key_slot

_KEY: Final = "{b}last"
# After the first time a replica counts as down, and after the second its data count as too old.
_AWAY_MS: Final = (4 * DOWN_AFTER_MS, 14 * DOWN_AFTER_MS)

# Each function gets the primary and one of its replicas.
ABSENCES: Final[dict[str, Callable[[System, SimulatedNode, SimulatedNode], object]]] = {
    "is cut off": lambda system, _, replica: system.world.cut([replica], system.others(replica)),
    "loses its primary": lambda system, primary, replica: system.world.cut([replica], [primary]),
    "is paused": lambda _, __, replica: replica.pause(),
    "is killed": lambda _, __, replica: replica.kill(),
}


def check_idle_shard(system: System, absence: str, random: Random) -> None:
    """Let the replicas of a whole system's shard be absent until its primary fails. Raises BrokenRule."""
    world = system.world
    system.expect(lambda: is_calm(system), "the end of all suspicions")
    primary = next(node for node in system.nodes if node.claims(key_slot(_KEY.encode())))
    replicas = [node for node in system.shard_of(primary) if node is not primary]
    # As in Redis, the cluster's vote elects no replica that has had no link since its start.
    if not replicas or (absence == "is killed" and not system.sentinels):
        return
    system.expect(lambda: _are_watched(system, primary, replicas), "the sentinels to know all replicas")
    if (reply := system.call(primary, "SET", _KEY, "written", limit_ms=HEALED_LIMIT_MS)) != b"OK":
        raise BrokenRule(f"a healed shard refuses a write: {primary} answers {reply!r}")
    check_copies(system, [primary, *replicas])
    for replica in replicas:
        world.note(f"{absence}, and nobody writes", replica.name, "fault")
        ABSENCES[absence](system, primary, replica)
    world.run(random.choice(_AWAY_MS))
    world.note("fails", primary.name, "fault")
    random.choice((primary.kill, primary.lose_power))()
    system.heal(without=frozenset([primary]))
    system.expect(lambda: all(node.is_ready for node in replicas), "the replicas to start")
    # With only snapshots, a replica that was killed has lost the write. Then the shard may wait.
    complete = [node for node in replicas if log_of(node, _KEY)]

    def serves() -> bool:
        # A replica of another shard may have migrated here meanwhile, and copied the write.
        return any(node.claims(key_slot(_KEY.encode())) and log_of(node, _KEY) for node in system.nodes)

    if complete and not world.run_until(serves, HEALED_LIMIT_MS, 100):
        raise BrokenRule(f"needless wait: {complete[0]} has every write of {primary}, and is not promoted")


def _are_watched(system: System, primary: SimulatedNode, replicas: list[SimulatedNode]) -> bool:
    groups = [group for each in system.sentinels for group in each.state.groups.values()]
    known = [{node.address.host for node in group.nodes()} for group in groups]
    return all(node.address in hosts for hosts in known if primary.address in hosts for node in replicas)
