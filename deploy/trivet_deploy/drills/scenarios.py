"""The scenarios of `trivet drill`. The docstring of each one explains it to users, in two lines.

When a scenario returns, the drill waits until all shards take writes and the user's application works. Then it brings
all processes back. A scenario that brings back a replaced primary by itself waits for the application first, because
the old primary would redirect an application that cannot find the new one.

With --outage, the servers take that long to notice a failure. So a failover is slow for the same reason as in
production, and only a fault that ends by itself has to ask for its length, by `faults.outage()`.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from random import Random
from typing import Any, Final

import attrs
import trio

from trivet_deploy.admin.cluster.plan import Move
from trivet_deploy.admin.cluster.rebalancing import carry_out
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem, ClusterView
from trivet_deploy.drills.application.watcher import OWN_NAME
from trivet_deploy.drills.faults import CLIENTS, Faults
from trivet_deploy.drills.keys import keys_between
from trivet_deploy.drills.targets.target import Ability, Process

Run = Callable[[Faults], Awaitable[None]]
# A failover in production takes 15 to 30 seconds. The default of Redis for cluster-node-timeout is 15.
OUTAGE_S: Final = 15.0
_PROCESSES_PER_TASK: Final = 3
# Some faults end before the servers notice them, some during the failover, and some after it. --outage multiplies it.
_FAULT_S: Final = (0.2, 4.0)
_REST_S: Final = (0.0, 6.0)
_MOVE_REST_S: Final = (10.0, 30.0)
_DELAY_MS: Final = (20, 700)
_MOVE_TIMEOUT_S = 20.0


@attrs.frozen
class Scenario:
    """A scenario, what its target must be able to do, and further settings of the nodes.

    One that `has_duration` runs as long as the user says. One that `breaks_connections` aims at those of the user's
    application, or without one at those of the workers. With a `shard`, it strikes there, whatever --key says.
    Users' CI relies on the time and the verdict of `all`, so no new scenario `is_in_all`.
    """

    name: str
    explanation: str
    run: Run
    needs: Ability
    settings: Mapping[str, str]
    has_duration: bool = False
    breaks_connections: bool = False
    shard: int | None = None
    is_in_all: bool = True


SCENARIOS: dict[str, Scenario] = {}


def standard_scenarios(abilities: Ability) -> list[Scenario]:
    """Return the few faults that such servers meet in production. They run if the user names no scenario."""
    if Ability.FAILOVER not in abilities:
        names = ["restart-everything", "pause-everything", *["restart-empty"] * (Ability.VOLATILE in abilities)]
    elif Ability.ENDPOINT in abilities:
        names = ["endpoint-resets", "endpoint-refuses", "endpoint-silent", "endpoint-read-only"]
    elif Ability.CLUSTER in abilities:
        names = ["kill-seed-node", "kill-primary", "pause-primary", "planned-failover"]
    elif Ability.MAJORITY in abilities:
        # A sentinel often shares its host with a node, and some clients know only the first sentinel.
        names = ["kill-primary-and-sentinel", "pause-primary", "planned-failover"]
    else:
        names = ["kill-primary", "pause-primary", "planned-failover"]
    return [SCENARIOS[name] for name in names]


def _scenario(
    needs: Ability = Ability.NONE, settings: Mapping[str, str] | None = None, **traits: Any
) -> Callable[[Run], Run]:
    def add(run: Run) -> Run:
        name = getattr(run, "__name__", "").replace("_", "-")
        explanation = " ".join((run.__doc__ or "").split())
        SCENARIOS[name] = Scenario(name, explanation, run, needs, settings or {}, **traits)
        return run

    return add


@_scenario(Ability.FAILOVER)
async def kill_primary(faults: Faults) -> None:
    """A primary is killed.

    Its replica has to take its place.
    """
    await faults.kill(await faults.primary())
    await faults.hold_outage()


@_scenario(Ability.SENTINELS | Ability.FAILOVER | Ability.MAJORITY)
async def kill_primary_and_sentinel(faults: Faults) -> None:
    """A primary and one of the sentinels are killed at the same time.

    The other sentinels are still a majority.
    """
    await faults.kill(await faults.primary(), faults.sentinels[0])
    await faults.hold_outage()


@_scenario(Ability.CLUSTER | Ability.FAILOVER, shard=0, is_in_all=False)
async def kill_seed_node(faults: Faults) -> None:
    """The node of a cluster that REDIS_URL names is killed.

    A client that knows only this node cannot find the others.
    """
    await faults.kill_seed_node()
    await faults.hold_outage()


@_scenario(Ability.FAILOVER)
async def pause_primary(faults: Faults) -> None:
    """A primary stops, as a virtual machine can, and continues after its replica has replaced it.

    It must not accept writes then.
    """
    old = await faults.primary()
    await faults.pause(old)
    await faults.replaced(old)
    # Until then, the clients have learned of the new primary.
    await faults.wait(3)
    await faults.application_recovered()
    await faults.resume(old)


@_scenario(Ability.REPLICAS)
async def planned_failover(faults: Faults) -> None:
    """A primary hands over to its replica, as before maintenance.

    It stays up as a replica, so clients must notice that it refuses writes.
    """
    await faults.fail_over(await faults.primary())


@_scenario(Ability.ENDPOINT | Ability.FAILOVER, is_in_all=False)
async def endpoint_resets(faults: Faults) -> None:
    """A primary is killed, and for 15 seconds the endpoint resets each connection.

    So does a load balancer without a healthy server.
    """
    await _lose_primary_behind_endpoint(faults, "resets", "resets each connection")


@_scenario(Ability.ENDPOINT | Ability.FAILOVER, is_in_all=False)
async def endpoint_refuses(faults: Faults) -> None:
    """A primary is killed, and for 15 seconds nothing listens at the endpoint.

    A client that gives up after a few attempts never returns.
    """
    await _lose_primary_behind_endpoint(faults, "refuses", "refuses connections")


@_scenario(Ability.ENDPOINT | Ability.FAILOVER, is_in_all=False)
async def endpoint_silent(faults: Faults) -> None:
    """A primary is killed, and for 15 seconds the endpoint answers nothing, like a host that has failed.

    Open connections stay silent for ever.
    """
    await faults.leave_connections_at(await faults.primary())
    await _lose_primary_behind_endpoint(faults, "silent", "goes silent")


async def _lose_primary_behind_endpoint(faults: Faults, how: str, text: str) -> None:
    old = await faults.primary()
    async with faults.endpoint_failing(how, text):
        await faults.kill(old)
        await faults.outage(OUTAGE_S)
        await faults.replaced(old)
        await faults.served()


@_scenario(Ability.ENDPOINT | Ability.FAILOVER, is_in_all=False)
async def endpoint_read_only(faults: Faults) -> None:
    """After a failover, the endpoint leads to the old primary for 15 seconds.

    Open connections then stay on that replica, and get READONLY for ever.
    """
    async with faults.endpoint_failing("read-only", "stays with the old primary, which becomes a replica"):
        await faults.outage(OUTAGE_S)


@_scenario(Ability.LINKS, breaks_connections=True)
async def lost_replies(faults: Faults) -> None:
    """Some commands run, but their connections close before the replies arrive.

    A write that a client sends again runs twice.
    """
    await faults.lose_replies(await faults.primary())


@_scenario(Ability.LINKS, breaks_connections=True)
async def hanging_connection(faults: Faults) -> None:
    """Open connections to a primary go silent, as when a firewall forgets them.

    New ones work, but only a client with a timeout finds that out.
    """
    async with faults.connections_hanging(await faults.primary()):
        await faults.application_recovered()


@_scenario(Ability.REPLICAS, settings={"appendonly": "no"})
async def restart_primary(faults: Faults) -> None:
    """A primary without an append-only file is killed, and starts again at once.

    It has only an old snapshot, but its replica has all data.
    """
    primary = await faults.primary()
    await faults.ask(primary, "SAVE")
    await faults.wait(1)
    await faults.kill(primary)
    await faults.restart(primary)


@_scenario(Ability.ISOLATION | Ability.FAILOVER)
async def partition_primary(faults: Faults) -> None:
    """A primary is cut off from all servers and from most clients. Some reach only this primary.

    Without --sync, what they write there is lost.
    """
    primary = await faults.primary()
    async with faults.clients_of(primary):
        await faults.cut([primary], [CLIENTS, *faults.others(primary)])
        await faults.replaced(primary)
        await faults.wait(3)
    await faults.application_recovered()
    await faults.heal_links()


@_scenario(Ability.SENTINELS | Ability.LINKS | Ability.MAJORITY)
async def partition_sentinels(faults: Faults) -> None:
    """Most sentinels are cut off from all nodes, but not from each other.

    They must not replace a primary, not even by an order that arrives when the cut ends.
    """
    await faults.cut(faults.sentinels[1:], faults.nodes)
    await faults.wait(4 + faults.target.failover_timeout_s)
    await faults.heal_links()


@_scenario(Ability.LINKS | Ability.FAILOVER)
async def one_way_partition(faults: Faults) -> None:
    """A primary still hears the other servers, but they do not hear it. Clients reach it.

    Until it learns of its successor, there are two primaries.
    """
    primary = await faults.primary()
    await faults.cut([primary], faults.others(primary), one_way=True)
    await faults.replaced(primary)
    await faults.wait(2)
    await faults.heal_links()


@_scenario(Ability.LINKS | Ability.PEERS)
async def slow_link(faults: Faults) -> None:
    """Everything between a primary and the other servers takes up to 300 ms in each direction.

    That is slow, but no failure.
    """
    primary = await faults.primary()
    await faults.slow([primary], faults.others(primary), round(300 * min(1, faults.target.failover_timeout_s)))
    await faults.wait(5)
    await faults.heal_links()


@_scenario(Ability.DISK, {"appendonly": "yes"})
async def disk_full(faults: Faults) -> None:
    """The disk of a primary with an append-only file is full for three seconds.

    It must not acknowledge writes that it cannot store.
    """
    primary = await faults.primary()
    await faults.fill_disk(primary)
    await faults.outage(3)
    await faults.free_disk(primary)


@_scenario(Ability.CLOCK)
async def clock_jump(faults: Faults) -> None:
    """The clock of a primary is an hour ahead for four seconds, then an hour behind.

    Keys expire too early or too late, but nothing else may happen.
    """
    primary = await faults.primary()
    for seconds in (3600, -3600, 0):
        await faults.set_clock(primary, seconds)
        await faults.wait(4)


@_scenario()
async def rolling_restart(faults: Faults) -> None:
    """All nodes restart, one after the other, as for an update.

    Each one is ended cleanly. The next one follows when the shard is complete again.
    """
    for node in faults.nodes:
        await faults.restart(node)
        await faults.in_sync(node)


@_scenario(Ability.REPLICAS)
async def kill_all_replicas(faults: Faults) -> None:
    """All replicas are killed, and start again after two seconds.

    The primaries continue meanwhile.
    """
    replicas = await faults.all_replicas()
    await faults.kill(*replicas)
    await faults.outage(2)
    await faults.restart(*replicas)


@_scenario(Ability.CLUSTER | Ability.FAILOVER)
async def kill_during_reshard(faults: Faults) -> None:
    """A primary is killed while half of its slots move to another primary, as by `trivet cluster rebalance`.

    The move continues with its replica.
    """
    async with trio.open_nursery() as nursery:
        nursery.start_soon(move_half_of_shard, faults)
        await faults.wait(0.3)
        await faults.kill(await faults.primary())


@_scenario(Ability.REPLICAS, settings={"enable-debug-command": "yes", "rdb-key-save-delay": "200"})
async def kill_during_full_sync(faults: Faults) -> None:
    """A primary is killed while its replica copies all data, and returns a little later.

    If the replica takes over with its older data, writes are lost.
    """
    primary = await faults.primary()
    # With the hash tag, the keys are in a slot of this primary, so that the drill can delete them.
    tag = next(keys_between("filler", faults.target.shards[faults.shard]))
    # On a busy machine, one long command would cause a failover before the fault.
    for part in range(40):
        await faults.ask(primary, "DEBUG", "POPULATE", 500, f"{faults.target.key_prefix}{{{tag}}}:{part}", 100)
    # The replica connects again, and cannot continue the stream.
    await faults.ask(primary, "DEBUG", "CHANGE-REPL-ID")
    await faults.ask(primary, "CLIENT", "KILL", "TYPE", "replica")
    await faults.wait(1)
    await faults.kill(primary)
    await faults.outage(3)
    await faults.application_recovered()
    await faults.restart(primary)


@_scenario(Ability.ISOLATION)
async def flapping(faults: Faults) -> None:
    """A primary is cut off from all servers and clients five times.

    Each cut is a little shorter than the time after which it counts as failed.
    """
    primary = await faults.primary()
    for _ in range(5):
        await faults.cut([primary], [CLIENTS, *faults.others(primary)])
        await faults.wait(0.8 * faults.target.failover_timeout_s)
        await faults.heal_links()
        await faults.wait(0.5)


@_scenario()
async def restart_everything(faults: Faults) -> None:
    """All processes are killed at the same time, and start again after one second.

    All acknowledged writes are in the append-only files.
    """
    await faults.kill(*faults.target.processes)
    await faults.outage(1)
    await faults.hold_outage()
    await faults.restart(*faults.target.processes)


@_scenario(Ability.VOLATILE, {"appendonly": "no"}, is_in_all=False)
async def restart_empty(faults: Faults) -> None:
    """A single server without an append-only file is killed, and returns empty.

    Consumer groups, indexes and scripts are gone with its keys.
    """
    faults.expect_data_loss()
    await restart_everything(faults)


@_scenario(is_in_all=False)
async def pause_everything(faults: Faults) -> None:
    """All processes stop for 15 seconds, as a virtual machine can, and then continue.

    A client without a timeout hangs.
    """
    await faults.pause(*faults.target.processes)
    await faults.outage(OUTAGE_S)
    await faults.resume(*faults.target.processes)


@_scenario(Ability.LINKS | Ability.DISK | Ability.PEERS, has_duration=True, is_in_all=False)
async def random(faults: Faults) -> None:
    """Kills, restarts, pauses, partitions, slow links, full disks and slot moves overlap.

    It lasts for --duration, and is not in `all`.
    """
    await overlap_faults(faults)


# In `random`, several tasks each choose a process without a fault, break it for a while, and repair it. In a
# cluster, slots move there and back meanwhile. No fault destroys files. The seed repeats the tasks' choices only as
# far as the timing repeats.


async def overlap_faults(faults: Faults) -> None:
    """Begin faults for `faults.duration_s`. Return when all are repaired."""
    until_s = trio.current_time() + faults.duration_s
    intact = list(faults.target.processes)
    async with trio.open_nursery() as nursery:
        for _ in range(0, len(intact), _PROCESSES_PER_TASK):
            nursery.start_soon(_break_processes, faults, faults.new_rng(), intact, until_s)
        if len(faults.target.shards) > 1:
            nursery.start_soon(_move_slots, faults, faults.new_rng(), until_s)


async def _break_processes(faults: Faults, rng: Random, intact: list[Process], until_s: float) -> None:
    while trio.current_time() < until_s:
        process = intact.pop(rng.randrange(len(intact)))
        fault = rng.choice(_OF_SENTINELS if process.is_sentinel else _OF_NODES)
        await faults.restart_if_ended(process)
        await fault(faults, process, rng)
        await faults.restart_if_ended(process)
        intact.append(process)
        await _rest(rng.uniform(*_REST_S), until_s)


async def _move_slots(faults: Faults, rng: Random, until_s: float) -> None:
    back = False
    while await _rest(rng.uniform(*_MOVE_REST_S), until_s):
        await move_half_of_shard(faults, back)
        back = not back


async def _rest(seconds: float, until_s: float) -> bool:
    """Return whether time is left afterwards."""
    await trio.sleep_until(min(trio.current_time() + seconds, until_s))
    return trio.current_time() < until_s


async def _let_fault_last(faults: Faults, rng: Random) -> None:
    await faults.wait(rng.uniform(*_FAULT_S) * (faults.outage_s or 1))


async def _kill(faults: Faults, process: Process, rng: Random) -> None:
    await faults.kill(process)
    await _let_fault_last(faults, rng)
    await faults.restart(process)


async def _restart(faults: Faults, process: Process, _rng: Random) -> None:
    await faults.restart(process)


async def _pause(faults: Faults, process: Process, rng: Random) -> None:
    await faults.pause(process)
    await _let_fault_last(faults, rng)
    await faults.resume(process)


async def _fill_disk(faults: Faults, node: Process, rng: Random) -> None:
    await faults.fill_disk(node)
    await _let_fault_last(faults, rng)
    await faults.free_disk(node)


async def _isolate(faults: Faults, node: Process, rng: Random) -> None:
    async with faults.clients_of(node):
        cut = await faults.cut([node], [CLIENTS, *faults.others(node)])
        await _let_fault_last(faults, rng)
    await faults.heal(cut)


async def _cut_some(faults: Faults, process: Process, rng: Random) -> None:
    others = faults.others(process)
    cut = await faults.cut([process], rng.sample(others, rng.randint(1, len(others))))
    await _let_fault_last(faults, rng)
    await faults.heal(cut)


async def _cut_one_way(faults: Faults, process: Process, rng: Random) -> None:
    senders, receivers = rng.sample([[process], faults.others(process)], 2)
    cut = await faults.cut(senders, receivers, one_way=True)
    await _let_fault_last(faults, rng)
    await faults.heal(cut)


async def _slow(faults: Faults, process: Process, rng: Random) -> None:
    delay = await faults.slow([process], faults.others(process), rng.randint(*_DELAY_MS))
    await _let_fault_last(faults, rng)
    await faults.heal(delay)


_OF_SENTINELS: Final = (_kill, _restart, _pause, _cut_some, _cut_one_way, _slow)
_OF_NODES: Final = (*_OF_SENTINELS, _isolate, _fill_disk)


# Moves of slots, as `trivet cluster rebalance` does them.


@attrs.frozen
class _EventProgress:
    """Shows the progress as events of the drill."""

    faults: Faults

    def expect(self, slots: int) -> None:
        self.faults.note("reshard", f"{slots} slots are left to move")

    def advance(self, fraction: float) -> None:
        pass

    def finish_step(self, text: str, slots: int) -> None:
        self.faults.note("reshard", f"{slots} slots have moved {text}")

    def note(self, text: str) -> None:
        self.faults.note("reshard", text)


async def move_half_of_shard(faults: Faults, back: bool = False) -> None:
    """Move the first half of the drill's shard to the primary of the next shard, or back. Give up after 20 seconds."""
    shards = faults.target.shards
    first, last = shards[faults.shard]
    slots = range(first, (first + last) // 2)
    other_slot = last if back else shards[(faults.shard + 1) % len(shards)][0]

    def plan(view: ClusterView) -> Sequence[Move]:
        target = view.owners[other_slot]
        left = tuple(slot for slot in slots if view.owners[slot] != target)
        return [Move(view.owners[left[0]], target, left)] if left else []

    entry = next(node for node in faults.nodes if node.shard != faults.shard)
    cluster = ClusterConnections(
        entry.address, attrs.evolve(faults.target.options_of(entry), client_name=OWN_NAME, protocol=3)
    )
    try:
        with trio.move_on_after(_MOVE_TIMEOUT_S) as limit:
            await carry_out(cluster, plan, _EventProgress(faults))
        if limit.cancelled_caught:
            faults.note("reshard", "given up")
    except ClusterProblem as error:
        faults.note("reshard", f"given up: {error}")
    finally:
        await cluster.close()
