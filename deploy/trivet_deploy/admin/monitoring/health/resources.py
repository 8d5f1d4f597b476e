"""Rules about the disk, the memory, the certificates and the settings of servers."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

from rich.filesize import decimal

from trivet_deploy.admin.monitoring.samples import SETTINGS, FleetSample, NodeSample
from trivet_deploy.admin.queries import certificates
from trivet_deploy.admin.queries.disks import CANNOT_WRITE, can_write

_MEMORY_SHARE_MAX: Final = 0.9
_DISK_STATUSES: Final = {
    "aof_last_write_status": "write to the append-only file",
    "aof_last_bgrewrite_status": "rewrite of the append-only file",
    "rdb_last_bgsave_status": "snapshot",
    "disk_trial_status": "trial write to the data directory",
}


def disk(sample: FleetSample) -> Iterator[str]:
    for node in sample.nodes:
        for field, operation in _DISK_STATUSES.items():
            if node.info.get(field, "ok") != "ok":
                yield f"the last {operation} failed on {node.address}"


def sentinel_disk(sample: FleetSample) -> Iterator[str]:
    for sentinel in sample.sentinels:
        if not can_write(sentinel.info):
            yield f"sentinel {sentinel.address} {CANNOT_WRITE}, so it cannot vote"


def certificate_urgent(sample: FleetSample) -> Iterator[str]:
    return _expiring(sample, 0, certificates.CRITICAL_S)


def certificate(sample: FleetSample) -> Iterator[str]:
    return _expiring(sample, certificates.CRITICAL_S, certificates.WARNING_S)


def _expiring(sample: FleetSample, from_s: int, before_s: int) -> Iterator[str]:
    for kind, server in sample.servers:
        if texts := list(certificates.expiring(server.info, from_s, before_s)):
            yield f"{kind} {server.address}: its {', and its '.join(texts)}"


def no_persistence(sample: FleetSample) -> Iterator[str]:
    for node in sample.owners:
        if node.settings.get("appendonly") == "no" and node.settings.get("save") == "":
            yield f"primary {node.address} writes neither an append-only file nor snapshots"


def memory(sample: FleetSample) -> Iterator[str]:
    for node in sample.nodes:
        limits = [("the host's memory", _number(node, "used_memory_rss"), _number(node, "total_system_memory"))]
        # A cache that may evict any key is meant to be full.
        if not node.info.get("maxmemory_policy", "").startswith("allkeys"):
            counted = _number(node, "used_memory") - _number(node, "mem_not_counted_for_evict")
            limits.append(("maxmemory", counted, _number(node, "maxmemory")))
        for name, used, limit in limits:
            if limit and used >= _MEMORY_SHARE_MAX * limit:
                yield f"{node.address} uses {100 * used // limit} % of {name} ({decimal(limit)})"


def settings(sample: FleetSample) -> Iterator[str]:
    shards = [[primary, *sample.replicas_of(primary)] for primary in sample.owners]
    is_cluster = any(node.cluster for node in sample.nodes)
    for name in SETTINGS:
        # Shards can have different sizes. Outside a cluster, they are independent.
        groups: Sequence[Sequence[NodeSample]] = [sample.nodes] if is_cluster and name != "maxmemory" else shards
        for nodes in groups:
            yield from _difference(name, nodes)


def open_bus(sample: FleetSample) -> Iterator[str]:
    if names := [str(node.address) for node in sample.nodes if node.has_open_bus]:
        yield f"clients need a password, but every peer may use the cluster bus of {', '.join(names)}"


def unchecked(sample: FleetSample) -> Iterator[str]:
    for server in (*sample.nodes, *sample.sentinels):
        if server.is_out_of_reach:
            yield f"{server.address} accepts no connection from here, but other servers reach it"
        if server.refused:
            yield f"{server.address} refuses {', '.join(server.refused)}"


def _difference(name: str, nodes: Sequence[NodeSample]) -> Iterator[str]:
    by_value = defaultdict(list)
    for node in nodes:
        if name in node.settings:
            by_value[node.settings[name]].append(str(node.address))
    if len(by_value) > 1:
        usual, *others = sorted(by_value, key=lambda value: -len(by_value[value]))
        exceptions = "; ".join(f'"{value}" on {", ".join(by_value[value])}' for value in others)
        yield f'{name} is {exceptions}, but "{usual}" on {by_value[usual][0]}'


def _number(node: NodeSample, field: str) -> int:
    return int(node.info.get(field, 0))
