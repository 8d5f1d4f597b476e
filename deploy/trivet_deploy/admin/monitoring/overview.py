"""The present state of all servers for people, from two samples."""

from collections.abc import Iterator
from typing import Final

from rich.filesize import decimal

from trivet_deploy.admin.monitoring.load import increase, loads, total
from trivet_deploy.admin.monitoring.views import View
from trivet_deploy.model import readiness
from trivet_deploy.model.health import OK
from trivet_deploy.model.info import CANNOT_WRITE, average_wait_ms, can_write, key_counts, member_count, sync_state
from trivet_deploy.model.sample import FleetSample, NodeSample, ServerSample
from trivet_wire.process.portable import IS_WINDOWS
from trivet_wire.slots import SLOT_COUNT

_HEADINGS: Final = ("server", "role", "slots", "lag", "ops/s", "hits", "memory", "keys", "state")
# Members have no lag that matters.
_SYNC_HEADINGS: Final = ("server", "role", "slots", "copies", "wait", "ops/s", "hits", "memory", "keys", "state")
# On Windows, a pipe has a code page without lines.
REPLICA_PREFIX: Final = "- " if IS_WINDOWS else "└ "


def overview(before: FleetSample, now: FleetSample) -> View:
    """Return the state in the sample `now`, with rates since the sample `before`."""
    former = {node.address: node for node in before.nodes}
    seconds = max(now.time_s - before.time_s, 0.001)
    measured = loads(before, now)
    headings = _SYNC_HEADINGS if any(member_count(node.info) for node in now.nodes) else _HEADINGS
    rows = []
    for node in _by_shard(now):
        load = measured.get(node.address)
        cells = _node_cells(now, node, _hit_rate(former.get(node.address), node))
        cells["ops/s"] = "" if load is None else f"{load.operations / seconds:,.0f}"
        cells |= _sync_cells(former.get(node.address), node)
        rows.append([cells.get(heading, "") for heading in headings])
    for sentinel in now.sentinels:
        cells = {"server": str(sentinel.address), "role": "sentinel", "state": _sentinel_state(sentinel)}
        rows.append([cells.get(heading, "") for heading in headings])
    return View(_summary(now, total(measured.values()).operations / seconds), headings, rows)


def _summary(sample: FleetSample, ops_per_s: float) -> str:
    primaries = [node for node in sample.nodes if node.is_primary]
    keys = sum(map(_keys, primaries))
    parts = [f"{ops_per_s:,.0f} operations/s", "1 key" if keys == 1 else f"{keys:,} keys"]
    if any(node.slots is not None for node in sample.nodes):
        served = {slot for node in sample.serving if node.view for slot in node.view.owned_slots()}
        by_whom = " by the nodes in reach" if any(node.is_out_of_reach for node in sample.nodes) else ""
        parts.append(f"{len(served)} of {SLOT_COUNT} slots served{by_whom}")
    return ", ".join(parts)


def _by_shard(sample: FleetSample) -> Iterator[NodeSample]:
    """Return each primary with its replicas behind it, then the nodes without a known primary."""
    listed = []
    for primary in (node for node in sample.nodes if node.is_primary):
        listed += [primary, *(node for node in sample.nodes if _follows(sample, node, primary))]
    yield from listed
    yield from (node for node in sample.nodes if node not in listed)


def _follows(sample: FleetSample, node: NodeSample, primary: NodeSample) -> bool:
    return bool(node.info) and not node.is_primary and sample.primary_of(node) is primary


def _node_cells(sample: FleetSample, node: NodeSample, hits: float | None) -> dict[str, str]:
    if node.problem:
        return {"server": str(node.address), "state": node.problem}
    lag = None if node.is_primary else sample.lag_bytes(node)
    prefix = "" if node.is_primary or sample.primary_of(node) is None else REPLICA_PREFIX
    return {
        "server": f"{prefix}{node.address}",
        "role": "primary" if node.is_primary else "replica",
        "slots": str(node.slots) if node.is_primary and node.slots is not None else "",
        "lag": "" if lag is None else decimal(lag).replace("bytes", "B"),
        "hits": "" if hits is None else f"{100 * hits:.0f} %",
        "memory": decimal(int(node.info["used_memory"])),
        "keys": f"{_keys(node):,}",
        "state": _node_state(node),
    }


def _sync_cells(before: NodeSample | None, node: NodeSample) -> dict[str, str]:
    if not (node.is_primary and member_count(node.info)):
        return {}
    wait_ms = average_wait_ms({} if before is None else before.info, node.info)
    return {"copies": str(member_count(node.info)), "wait": "" if wait_ms is None else f"{wait_ms:.1f} ms"}


def _node_state(node: NodeSample) -> str:
    disk = "" if can_write(node.info) else CANNOT_WRITE
    return readiness.outage(node) or disk or ("differs" if node.count_difference else sync_state(node.info)) or OK


def _sentinel_state(sentinel: ServerSample) -> str:
    if sentinel.problem:
        return sentinel.problem
    if not can_write(sentinel.info):
        return CANNOT_WRITE
    down = sum(shard["status"] != OK for shard in sentinel.numbered("master").values())
    return f"sees {down} down" if down else OK


def _keys(node: NodeSample) -> int:
    return sum(key_counts(node.info).values())


def _hit_rate(before: NodeSample | None, now: NodeSample) -> float | None:
    """Return the fraction of reads that found their key, or None without reads."""
    hits, misses = (increase(before, now, field) for field in ("keyspace_hits", "keyspace_misses"))
    return None if hits is None or misses is None or hits + misses == 0 else hits / (hits + misses)
