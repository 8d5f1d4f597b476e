"""The operations of applications, between two samples or since a node started. No I/O.

A node counts every command, also those of sentinels, of replicas and of this monitor. These rules leave them out:

- Commands that only manage a connection or a server, such as PING and INFO, are no operations.
- A write counts on the primary, not again on each replica. The role in the later sample decides: after a failover, the
  new primary's counters include what it has replicated, so the shard's writes still count once.
- PUBLISH counts without the hello messages of the sentinels.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import accumulate
from typing import Final

import attrs

from trivet_deploy.model.sample import FleetSample, NodeSample
from trivet_wire import command_facts
from trivet_wire.addresses import Address

# With all their subcommands. The commands inside a transaction count by themselves.
_MANAGEMENT: Final = """
    acl asking auth bgrewriteaof bgsave client cluster command config dbsize debug discard echo exec failover function
    hello hotkeys info lastsave latency memory migrate module monitor multi ping psubscribe psync pubsub punsubscribe
    quit readonly readwrite replconf replicaof reset restore-asking role save script select slaveof slowlog ssubscribe
    subscribe sunsubscribe sync time unsubscribe
"""
MANAGEMENT: Final = frozenset(_MANAGEMENT.split())
# The operations that a primary never sends to its replicas.
READS: Final = command_facts.READS - MANAGEMENT
_HELLOS_FIELD: Final = "total_sentinel_hellos"
_HELLO_PERIOD_S: Final = 2


@attrs.frozen
class Load:
    """Operations of one node or of many. `durations_us` counts them by the upper bound of their duration.

    `timed` calls took `busy_us` together. They can include hello messages, whose time is not known separately.
    """

    operations: int = 0
    timed: int = 0
    busy_us: int = 0
    durations_us: Mapping[int, int] = attrs.field(factory=dict)

    @property
    def mean_us(self) -> float | None:
        """None without operations, or if the nodes do not measure durations."""
        return self.busy_us / self.timed if self.busy_us else None

    def percentile_us(self, fraction: float) -> int | None:
        """Return a duration that this fraction of the operations has not exceeded, or None if none was measured."""
        bounds = sorted(bound for bound, count in self.durations_us.items() if count > 0)
        counts = list(accumulate(self.durations_us[bound] for bound in bounds))
        return next((bound for bound, n in zip(bounds, counts, strict=True) if n >= fraction * counts[-1]), None)


def loads(before: FleetSample, now: FleetSample) -> dict[Address, Load]:
    """Return the load of each node that has answered both times, and has not restarted or reset its counters."""
    former = {node.address: node for node in before.nodes}
    hellos_max = len(now.sentinels) * (int((now.time_s - before.time_s) / _HELLO_PERIOD_S) + 1)
    return {
        node.address: _load(former[node.address], node, hellos_max)
        for node in now.nodes
        if increase(former.get(node.address), node, "total_commands_processed") is not None
    }


def operation_counts(node: NodeSample) -> dict[str, int]:
    """Return the calls since the start of each command that is an operation in the node's current role.

    If the node does not count the hello messages, they stay in PUBLISH, because one sample cannot tell their number.
    """
    others = {"publish": int(node.info.get(_HELLOS_FIELD, 0))}
    return {
        command: max(0, int(counts["calls"]) - others.get(command, 0))
        for command, counts in node.commands.items()
        if _is_operation(command, node)
    }


def total(parts: Iterable[Load]) -> Load:
    operations = timed = busy_us = 0
    durations_us: Counter[int] = Counter()
    for part in parts:
        operations += part.operations
        timed += part.timed
        busy_us += part.busy_us
        durations_us.update(part.durations_us)
    return Load(operations, timed, busy_us, durations_us)


def increase(before: NodeSample | None, now: NodeSample, field: str) -> int | None:
    """Return by how much a counter of INFO has grown, or None if the node has not counted all the time."""
    if before is None or field not in now.info or before.info.get("run_id") != now.info["run_id"]:
        return None
    grown = int(now.info[field]) - int(before.info[field])
    # CONFIG RESETSTAT sets counters to zero.
    return grown if grown >= 0 else None


def _load(before: NodeSample, now: NodeSample, hellos_max: int) -> Load:
    # Redis does not count the hello messages, so there all that the sentinels can have sent are left out.
    hellos = increase(before, now, _HELLOS_FIELD)
    others = {"publish": hellos_max if hellos is None else hellos}
    former, parts = before.commands, []
    for command, counts in now.commands.items():
        calls, busy_us = (int(counts[name]) - int(former.get(command, {}).get(name, 0)) for name in ("calls", "usec"))
        operations = calls - others.get(command, 0)
        if operations > 0 and _is_operation(command, now):
            durations_us = _durations_us(now, command) - _durations_us(before, command)
            parts.append(Load(operations, calls, busy_us, durations_us))
    return total(parts)


def _is_operation(command: str, node: NodeSample) -> bool:
    name = command.partition("|")[0]
    return name not in MANAGEMENT if node.is_primary else name in READS


def _durations_us(node: NodeSample, command: str) -> Counter[int]:
    """Return the calls at each level of a histogram, which also counts those of all lower levels."""
    counts: Counter[int] = Counter()
    for bound_us, calls in node.durations.get(command, ()):
        counts[bound_us] = calls - counts.total()
    return counts
