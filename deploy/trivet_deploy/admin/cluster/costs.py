"""Measures the cost of each slot: its keys, its memory, or the processor time of the commands on it."""

from collections.abc import Sequence
from typing import Final

from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem, ClusterView
from trivet_deploy.admin.queries.connection import ServerConnection
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import as_dict
from trivet_wire.slots import SLOT_COUNT

SLOTS: Final = "slots"
KEYS: Final = "keys"
MEMORY: Final = "memory"
LOAD: Final = "load"
METRICS: Final = (SLOTS, KEYS, MEMORY, LOAD)

# The memory of a slot is estimated from this number of its keys.
_SAMPLED_KEYS: Final = 3
_STATS_REQUEST: Final = ("CLUSTER", "SLOT-STATS", "SLOTSRANGE", 0, SLOT_COUNT - 1)
_ENABLED: Final = "cluster-slot-stats-enabled"


async def measure(cluster: ClusterConnections, view: ClusterView, by: str, seconds: float) -> list[int]:
    """Return the cost of each slot. `load` counts for some seconds. Raises ClusterProblem."""
    if by == SLOTS:
        return [1] * SLOT_COUNT
    servers = [(cluster.connection(node.address), node.owned_slots()) for node in view.primaries]
    costs = [0] * SLOT_COUNT
    if by == LOAD:
        await _measure_load(cluster, [server for server, _ in servers], costs, seconds)
    else:
        for server, slots in servers:
            sizes = await _sizes(server, slots)
            if by == MEMORY:
                sizes = await _memory(server, slots, sizes)
            for slot, size in zip(slots, sizes, strict=True):
                costs[slot] = size
    return costs


async def _sizes(server: ServerConnection, slots: Sequence[int]) -> list[int]:
    """Return the number of keys of each slot, in all databases if the node has SLOT-STATS."""
    (stats,) = await server.call_all([_STATS_REQUEST])
    if not isinstance(stats, ErrorReply):
        by_slot = {slot: as_dict(fields)[b"key-count"] for slot, fields in stats}
        return [by_slot.get(slot, 0) for slot in slots]
    return [int(size) for size in await server.call_all([("CLUSTER", "COUNTKEYSINSLOT", slot) for slot in slots])]


async def _memory(server: ServerConnection, slots: Sequence[int], sizes: Sequence[int]) -> list[int]:
    """Return the bytes of each slot: the mean of a few keys, times their number."""
    samples = await server.call_all([("CLUSTER", "GETKEYSINSLOT", slot, _SAMPLED_KEYS) for slot in slots])
    usages = iter(await server.call_all([("MEMORY", "USAGE", key) for keys in samples for key in keys]))
    result = []
    for keys, size in zip(samples, sizes, strict=True):
        # A key may have gone in the meantime.
        found = [usage for usage in [next(usages) for _ in keys] if isinstance(usage, int)]
        result.append(sum(found) * size // len(found) if found else 0)
    return result


async def _measure_load(
    cluster: ClusterConnections, servers: Sequence[ServerConnection], costs: list[int], seconds: float
) -> None:
    """Add the microseconds that commands took in each slot, during some seconds."""
    enabled: list[ServerConnection] = []
    try:
        for server in servers:
            if await _enable(server):
                enabled.append(server)
        before = [await _times(server) for server in servers]
        await cluster.runtime.sleep(seconds)
        for server, earlier in zip(servers, before, strict=True):
            for slot, time_us in (await _times(server)).items():
                costs[slot] += max(time_us - earlier.get(slot, 0), 0)
    finally:
        with cluster.runtime.move_on_after(1, shield=True):
            for server in enabled:
                await server.call("CONFIG", "SET", _ENABLED, "no")
    if not any(costs):
        raise ClusterProblem(f"no commands ran in {seconds:g} s, so there is no load to balance. Use --by slots")


async def _enable(server: ServerConnection) -> bool:
    """Enable the statistics. Return whether they were off."""
    setting = as_dict(await server.call("CONFIG", "GET", _ENABLED))
    if not setting:
        raise ClusterProblem(f"{server.address} does not have CLUSTER SLOT-STATS. Use --by keys")
    if setting[_ENABLED.encode()] == b"yes":
        return False
    await server.call("CONFIG", "SET", _ENABLED, "yes")
    return True


async def _times(server: ServerConnection) -> dict[int, int]:
    try:
        reply = await server.call(*_STATS_REQUEST)
    except ErrorReply as error:
        raise ClusterProblem(f"{server.address}: {error}") from error
    return {slot: as_dict(stats)[b"cpu-usec"] for slot, stats in reply}
