"""Work that keeps a healthy node busy for longer than the others wait for an answer. Nobody may suspect the node."""

from collections.abc import Callable, Sequence
from itertools import product
from random import Random
from typing import Final

from trivet_deploy.internal.selftest.load.copies import check_copies
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, HEALED_LIMIT_MS, System
from trivet_deploy.servers.simulated_host.machine import BrokenRule
from trivet_deploy.servers.simulated_host.servers import SimulatedNode
from trivet_node.cluster.nodes import NEVER
from trivet_wire.connection import Argument, ErrorReply, encode_request
from trivet_wire.slots import key_slot

_KEY: Final = "{b}heavy"
_WORK_MS: Final = 5 * DOWN_AFTER_MS // 2
_WRITES: Final = 50
_CHANGE_MIN_BYTES: Final = 20
_WRITE: Final = ("SETRANGE", _KEY, 0, "x")
_SCRIPT: Final = "for i = 1, ARGV[1] do redis.call('SETRANGE', KEYS[1], 0, 'x') end"

Requests = Sequence[Sequence[Argument]]

# What each connection sends. Replicas need as long for it as their primary, and so does a load of the append-only file.
WORKS: Final[dict[str, Sequence[Requests]]] = {
    "a script": [[("EVAL", _SCRIPT, 1, _KEY, _WRITES)]],
    "a transaction": [[("MULTI",), *[_WRITE] * _WRITES, ("EXEC",)]],
    "a pipeline": [[_WRITE] * _WRITES],
    "many clients": [[_WRITE]] * _WRITES,
}


def check_heavy_work(system: System, work: str, random: Random) -> None:
    """Give one of WORKS to a whole system, and then restart a replica. Raises BrokenRule."""
    world = system.world
    system.expect(lambda: is_calm(system), "the end of all suspicions")
    primary = next(node for node in system.nodes if node.claims(key_slot(_KEY.encode())))
    shard = system.shard_of(primary)
    work_ms = _WORK_MS * system.shape.time_scale
    first_line = len(world.timeline)

    def is_unsuspected() -> bool:
        if not primary.is_primary:
            raise BrokenRule(f"a busy node is suspected: {primary} has lost its role")
        for node, other in product(shard, system.nodes) if system.shape.shards else ():
            if node.is_ready and other.is_ready and other.state.nodes[node.state.myself.id].is_failing():
                raise BrokenRule(f"a busy node is suspected: {other} regards {node} as failing")
        return True

    def run_until(condition: Callable[[], object], what: str, extra_ms: float = 0) -> None:
        if random.random() < 0.5:
            world.after(random.uniform(0, work_ms / 2), lambda: _reset_sentinel_links(system))
        system.expect(lambda: is_unsuspected() and condition(), what, HEALED_LIMIT_MS + extra_ms)
        for line in world.timeline[first_line:]:
            # The event has the role, the name and the address of its instance.
            if line.text.startswith("+sdown") and any(node.address == line.text.split()[3] for node in shard):
                raise BrokenRule(f"a busy node is suspected: {line}")

    def is_copied() -> bool:
        offset = primary.server.replication.history.offset
        return all(node.is_ready and node.server.replication.history.offset >= offset for node in shard)

    world.note(f"works for {work_ms} ms on {work}", primary.name, "fault")
    for node in shard:
        node.slow_down(work_ms / _WRITES)
    endings: list[str] = []
    for requests in WORKS[work]:
        system.operator.begin(_send(system, primary, requests, endings))
    run_until(lambda: len(endings) == len(WORKS[work]) and is_copied(), f"the end of {work}")
    if any(endings):
        raise BrokenRule(f"heavy work fails: {max(endings)}")
    for replica in [node for node in shard if node is not primary][:1]:
        world.note("restarts, and loads slowly", replica.name, "fault")
        replica.kill()
        # Its file also has all earlier writes, many of which are quick in reality.
        change_ms = min(work_ms / _WRITES, DOWN_AFTER_MS / 128)
        replica.slow_down(change_ms)
        file_bytes = sum(len(data) for path, data in replica.storage.files().items() if path.endswith(".aof"))
        replica.start()
        # The time that this check imposes on a long file does not count against the node.
        run_until(is_copied, f"{replica.name} to load its data", change_ms * file_bytes / _CHANGE_MIN_BYTES)
    for node in shard:
        node.slow_down(0)
    system.wait_until_whole()
    check_copies(system, system.nodes)


def is_calm(system: System) -> bool:
    groups = [group for each in system.sentinels for group in each.state.groups.values()]
    running = {node.address for node in system.nodes}
    watched = [node for group in groups for node in group.nodes() if node.address.host in running]
    return (
        not system.defect()
        and not any(server.clock.has_fault for server in system.servers)
        # A message that a partition has held up can still report a node as failed.
        and system.world.scheduler.now_us > system.world.network.repeats_until_us
        and not (system.shape.shards and any(node.state.manual_failover.until_ms != NEVER for node in system.nodes))
        and all(group.failover is None for group in groups)
        and all(node.link.waiting_since_ms is None and node.down_since_ms is None for node in watched)
    )


def _reset_sentinel_links(system: System) -> None:
    system.world.note("the sentinels lose their connections", level="fault")
    for sentinel in system.sentinels:
        for connection in sentinel.interface.connections():
            connection.reset()


async def _send(system: System, node: SimulatedNode, requests: Requests, endings: list[str]) -> None:
    """Add the first error to `endings`, or an empty text."""
    try:
        async with system.operator.connection(node) as connection:
            await connection.send(b"".join(map(encode_request, requests)))
            replies = [await connection.receive() for _ in requests]
        endings.append(next((str(reply) for reply in replies if isinstance(reply, ErrorReply)), ""))
    except OSError as error:
        endings.append(repr(error))
