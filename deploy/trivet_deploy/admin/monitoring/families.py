"""Metrics of Prometheus from a sample of all servers.

Times are in seconds and sizes in bytes. Counters begin at zero when a server starts, and after CONFIG RESETSTAT.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Final, TypeVar

import attrs
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, InfoMetricFamily
from prometheus_client.metrics_core import Metric

from trivet_deploy.admin.monitoring.load import operation_counts
from trivet_deploy.model.health import RULES, check
from trivet_deploy.model.info import primary_of, seconds_left, sentinels_of, watched_primary
from trivet_deploy.model.sample import FleetSample, NodeSample
from trivet_wire.units import US_PER_S

# The ends of the histogram's buckets in microseconds: every second one of LATENCY HISTOGRAM, except the shortest.
BUCKETS_US: Final = (16, 66, 264, 1056, 4227, 16908, 67633, 270532)
# The words for success in INFO. Others are `err`, `fail` and `down`.
_SUCCESS: Final = ("ok", "up", "active")

_NO_KEYS: Final = {"keys": "0", "expires": "0"}

_Family = TypeVar("_Family", GaugeMetricFamily, CounterMetricFamily)


@attrs.frozen
class _Field:
    """A metric with the value of one field of INFO, CLUSTER INFO or PROXY INFO."""

    name: str
    help: str
    field: str
    divisor: int = 1


_GAUGES: Final = (
    _Field("uptime_seconds", "Time since the node started.", "uptime_in_seconds"),
    _Field("connected_clients", "Connections of clients.", "connected_clients"),
    _Field("blocked_clients", "Clients that wait in a command such as BLPOP.", "blocked_clients"),
    _Field("memory_used_bytes", "Memory that counts towards maxmemory.", "used_memory"),
    _Field("memory_resident_bytes", "Memory of the process as the system sees it.", "used_memory_rss"),
    _Field("memory_limit_bytes", "The setting maxmemory. 0 means no limit.", "maxmemory"),
    _Field("connected_replicas", "Replicas that are connected to this node.", "connected_slaves"),
    _Field("replication_offset_bytes", "Position in the replication stream.", "master_repl_offset"),
    _Field("replication_link_up", "Whether the replica is connected to its primary.", "master_link_status"),
    _Field("sync_active", "Whether synchronous replication holds on the node.", "sync_state"),
    _Field("sync_members", "Nodes of the shard that have all acknowledged writes.", "sync_members"),
    _Field("sync_voters", "Sentinels or nodes that decide who is a member.", "sync_voters"),
    _Field("sync_is_member", "Whether the node is one of them.", "sync_is_member"),
    _Field("sync_held_bytes", "Output that waits for the members.", "sync_held_bytes"),
    _Field("loading", "Whether the node is loading its data from disk.", "loading"),
    _Field("snapshot_running", "Whether the node is saving a snapshot.", "rdb_bgsave_in_progress"),
    _Field("snapshot_ok", "Whether the last snapshot succeeded.", "rdb_last_bgsave_status"),
    _Field("snapshot_timestamp_seconds", "Unix time of the last snapshot.", "rdb_last_save_time"),
    _Field("changes_since_snapshot", "Changes since the last snapshot.", "rdb_changes_since_last_save"),
    _Field("aof_enabled", "Whether the node writes an append-only file.", "aof_enabled"),
    _Field("aof_write_ok", "Whether the last write to the append-only file succeeded.", "aof_last_write_status"),
    _Field("aof_rewrite_ok", "Whether the last rewrite succeeded.", "aof_last_bgrewrite_status"),
    _Field("aof_size_bytes", "Size of the append-only file.", "aof_current_size"),
    _Field("aof_history_reach_seconds", "How far back the node's history reaches.", "aof_history_reach_seconds"),
)
_COUNTERS: Final = (
    _Field("connections", "Connections that the node has accepted.", "total_connections_received"),
    _Field("rejected_connections", "Connections refused because of maxclients.", "rejected_connections"),
    _Field("received_bytes", "Bytes received from clients.", "total_net_input_bytes"),
    _Field("sent_bytes", "Bytes sent to clients.", "total_net_output_bytes"),
    _Field("keyspace_hits", "Reads that found their key.", "keyspace_hits"),
    _Field("keyspace_misses", "Reads that found no key.", "keyspace_misses"),
    _Field("expired_keys", "Keys deleted because their time was over.", "expired_keys"),
    _Field("evicted_keys", "Keys evicted because of maxmemory.", "evicted_keys"),
    _Field("full_synchronizations", "Full copies of the data sent to replicas.", "sync_full"),
    _Field("sync_waits", "Times that output has waited for the members.", "sync_waits"),
    _Field("sync_wait_seconds", "Total time of these waits.", "sync_wait_usec", US_PER_S),
    _Field("aof_delayed_syncs", "Times that a sync of the append-only file took too long.", "aof_delayed_fsync"),
)
_CLUSTER_GAUGES: Final = (
    _Field("cluster_ok", "Whether the node regards the cluster as able to serve.", "cluster_state"),
    _Field("cluster_assigned_slots", "Slots with an owner, as this node sees it.", "cluster_slots_assigned"),
    _Field("cluster_failed_slots", "Slots whose owner has failed, as this node sees it.", "cluster_slots_fail"),
    _Field("cluster_known_nodes", "Nodes that this node knows, itself included.", "cluster_known_nodes"),
    _Field("cluster_epoch", "The latest epoch that this node knows.", "cluster_current_epoch"),
)
_COMMAND_COUNTERS: Final = (
    _Field("commands", "Commands that have run.", "calls"),
    _Field("failed_commands", "Commands that have run and returned an error.", "failed_calls"),
    _Field("rejected_commands", "Commands refused before they ran.", "rejected_calls"),
)
_PROXY_GAUGES: Final = (
    _Field("proxy_uptime_seconds", "Time since the proxy started.", "uptime_in_seconds"),
    _Field("proxy_connected_clients", "Connections of clients to the proxy.", "connected_clients"),
    _Field("proxy_held_clients", "Clients whose requests wait for a primary.", "held_clients"),
    _Field("proxy_known_sentinels", "Sentinels in the proxy's settings.", "known_sentinels"),
    _Field("proxy_answering_sentinels", "Sentinels that tell the proxy the primary.", "answering_sentinels"),
)
_PROXY_COUNTERS: Final = (
    _Field("proxy_connections", "Connections that the proxy has accepted.", "total_connections_received"),
    _Field("proxy_failovers", "Changes of the primary that the proxy has followed.", "total_failovers"),
    _Field("proxy_resumed_sessions", "Sessions resumed after a broken connection.", "total_resumed_sessions"),
    _Field("proxy_receipts_used", "Lost replies that a receipt has replaced.", "total_receipts_used"),
    _Field("proxy_repeated_requests", "Requests that the proxy has sent again.", "total_repeated_requests"),
    _Field("proxy_unknown_outcomes", "Times that a request may or may not have run.", "total_unknown_outcomes"),
    _Field("proxy_abandoned_writes", "Times that a client has given up on a late write.", "total_abandoned_writes"),
    _Field("proxy_hold_timeouts", "Times that no primary came within hold-timeout.", "total_hold_timeouts"),
    _Field("proxy_recovered_messages", "Messages that subscribers have got after a break.", "total_recovered_messages"),
    _Field("proxy_lost_subscriptions", "Subscribers closed because of a break.", "total_lost_subscriptions"),
    _Field("proxy_lost_watches", "Transactions failed because a break has ended their WATCH.", "total_lost_watches"),
)


def families(sample: FleetSample, ignored: Collection[str] = ()) -> Iterator[Metric]:
    """Return all metrics. Fields that a server does not have are left out. The `ignored` rules find nothing."""
    yield from _node_families(sample)
    yield from _replication_families(sample)
    yield from _command_families(sample)
    yield from _sentinel_families(sample)
    yield from _proxy_families(sample)
    yield _certificates(sample)
    yield _problems(sample, ignored)


def _certificates(sample: FleetSample) -> Metric:
    left = _gauge("certificate_expiry_seconds", "Time until a certificate expires.", "server", "certificate")
    for _, server in sample.servers:
        for kind, seconds in seconds_left(server.info).items():
            left.add_metric([str(server.address), kind], seconds)
    return left


def _problems(sample: FleetSample, ignored: Collection[str]) -> Metric:
    problems = _gauge("problems", "Findings of a rule of trivet cluster check.", "rule", "severity")
    found = [finding.rule for finding in check(sample, ignored)]
    for rule in RULES:
        problems.add_metric([rule.name, rule.severity], found.count(rule))
    return problems


def _node_families(sample: FleetSample) -> Iterator[Metric]:
    up = _gauge("node_up", "Whether the node answers.", "node")
    build = InfoMetricFamily("trivet_node", "Versions of the node.", labels=["node"])
    role = _gauge("node_role", "1 for the present role of the node.", "node", "role")
    slots = _gauge("slots", "Slots that the node serves.", "node")
    keys = _gauge("keys", "Keys in a database.", "node", "database")
    expiring = _gauge("expiring_keys", "Keys in a database that will expire.", "node", "database")
    cpu = _counter("cpu_seconds", "Processor time of the node.", "node", "mode")
    for node in sample.nodes:
        name = str(node.address)
        up.add_metric([name], not node.problem)
        if node.problem:
            continue
        versions = {"version": node.info.get("trivet_version", ""), "redis_version": node.info["redis_version"]}
        build.add_metric([name], versions)
        role.add_metric([name, "primary"], node.is_primary)
        role.add_metric([name, "replica"], not node.is_primary)
        if node.slots is not None:
            slots.add_metric([name], node.slots)
        # INFO leaves out empty databases. Without a value, an emptied node would look like one without an answer.
        for database, counts in ({"0": _NO_KEYS} | node.numbered("db")).items():
            keys.add_metric([name, database], int(counts["keys"]))
            expiring.add_metric([name, database], int(counts["expires"]))
        cpu.add_metric([name, "system"], float(node.info["used_cpu_sys"]))
        cpu.add_metric([name, "user"], float(node.info["used_cpu_user"]))
    yield from (up, build, role, slots, keys, expiring, cpu)
    yield from _field_families(sample, _gauge, _GAUGES, lambda node: node.info)
    yield from _field_families(sample, _counter, _COUNTERS, lambda node: node.info)
    yield from _field_families(sample, _gauge, _CLUSTER_GAUGES, lambda node: node.cluster)


def _field_families(
    sample: FleetSample,
    create: Callable[..., _Family],
    fields: tuple[_Field, ...],
    source: Callable[[NodeSample], Mapping[str, str]],
) -> Iterator[_Family]:
    for field in fields:
        family = create(field.name, field.help, "node")
        for node in sample.nodes:
            if field.field in source(node):
                family.add_metric([str(node.address)], _number(source(node)[field.field]) / field.divisor)
        yield family


def _replication_families(sample: FleetSample) -> Iterator[Metric]:
    lag = _gauge("replication_lag_bytes", "Bytes of the stream that the replica has not processed.", "node", "primary")
    for node in sample.nodes:
        primary, lag_bytes = sample.primary_of(node), sample.lag_bytes(node)
        if primary is not None and lag_bytes is not None:
            lag.add_metric([str(node.address), str(primary.address)], lag_bytes)
    yield lag


def _command_families(sample: FleetSample) -> Iterator[Metric]:
    for field in _COMMAND_COUNTERS:
        counter = _counter(field.name, field.help, "node", "command")
        for node in sample.nodes:
            for command, counts in node.commands.items():
                counter.add_metric([str(node.address), command], int(counts[field.field]))
        yield counter
    operations = _counter("operations", "Commands of applications. Replicas count only reads.", "node", "command")
    for node in sample.nodes:
        for command, count in operation_counts(node).items():
            operations.add_metric([str(node.address), command], count)
    yield operations
    durations = HistogramMetricFamily(
        "trivet_command_duration_seconds", "Durations of commands in the node.", labels=["node", "command"]
    )
    for node in sample.nodes:
        sums_us = {command: int(counts["usec"]) for command, counts in node.commands.items()}
        for command, levels in node.durations.items():
            buckets = [(str(end_us / US_PER_S), _count_up_to(end_us, levels)) for end_us in BUCKETS_US]
            buckets.append(("+Inf", levels[-1][1]))
            durations.add_metric([str(node.address), command], buckets, sums_us.get(command, 0) / US_PER_S)
    yield durations


def _count_up_to(end_us: int, levels: Sequence[tuple[int, int]]) -> int:
    """Return the number of calls up to a duration. Levels without new calls are missing."""
    return max((count for level_us, count in levels if level_us <= end_us), default=0)


def _sentinel_families(sample: FleetSample) -> Iterator[Metric]:
    up = _gauge("sentinel_up", "Whether the sentinel answers.", "sentinel")
    tilt = _gauge("sentinel_tilt", "Whether the sentinel distrusts its clock, and does not act.", "sentinel")
    epoch = _gauge("sentinel_epoch", "The latest epoch that the sentinel knows.", "sentinel")
    write_ok = _gauge("sentinel_write_ok", "Whether the sentinel can write its file, and so can vote.", "sentinel")
    primary_up = _gauge(
        "sentinel_primary_up", "Whether the sentinel regards a primary as up.", "sentinel", "shard", "primary"
    )
    replicas = _gauge("sentinel_known_replicas", "Replicas that the sentinel knows.", "sentinel", "shard")
    others = _gauge("sentinel_known_sentinels", "Sentinels it knows, itself included.", "sentinel", "shard")
    for sentinel in sample.sentinels:
        name = str(sentinel.address)
        up.add_metric([name], not sentinel.problem)
        if sentinel.problem:
            continue
        tilt.add_metric([name], int(sentinel.info["sentinel_tilt"]))
        if "sentinel_current_epoch" in sentinel.info:
            epoch.add_metric([name], int(sentinel.info["sentinel_current_epoch"]))
        if "sentinel_last_save_status" in sentinel.info:
            write_ok.add_metric([name], _number(sentinel.info["sentinel_last_save_status"]))
        for shard in sentinel.numbered("master").values():
            # The labels of nodes have IPv6 addresses in brackets.
            primary = str(watched_primary(shard) or shard["address"])
            primary_up.add_metric([name, shard["name"], primary], shard["status"] == "ok")
            replicas.add_metric([name, shard["name"]], int(shard["slaves"]))
            others.add_metric([name, shard["name"]], int(shard["sentinels"]))
    yield from (up, tilt, epoch, write_ok, primary_up, replicas, others)


def _proxy_families(sample: FleetSample) -> Iterator[Metric]:
    up = _gauge("proxy_up", "Whether the proxy answers.", "proxy")
    primary = _gauge("proxy_primary", "1 for the primary to which the proxy sends requests.", "proxy", "primary")
    lost = _gauge("proxy_lost_sentinel", "1 for a sentinel that the proxy cannot ask.", "proxy", "sentinel", "reason")
    for proxy in sample.proxies:
        up.add_metric([str(proxy.address)], not proxy.problem)
        if address := primary_of(proxy.info):
            primary.add_metric([str(proxy.address), address], 1)
        for sentinel, status in sentinels_of(proxy.info).items():
            if status != "ok":
                lost.add_metric([str(proxy.address), sentinel, status], 1)
    yield from (up, primary, lost)
    for create, fields in ((_gauge, _PROXY_GAUGES), (_counter, _PROXY_COUNTERS)):
        for field in fields:
            family = create(field.name, field.help, "proxy")
            for proxy in sample.proxies:
                if field.field in proxy.info:
                    family.add_metric([str(proxy.address)], _number(proxy.info[field.field]))
            yield family


def _gauge(name: str, text: str, *labels: str) -> GaugeMetricFamily:
    return GaugeMetricFamily(f"trivet_{name}", text, labels=labels)


def _counter(name: str, text: str, *labels: str) -> CounterMetricFamily:
    return CounterMetricFamily(f"trivet_{name}", text, labels=labels)


def _number(text: str) -> float:
    """Return a field as a number: 1 for success, 0 for another word."""
    try:
        return float(text)
    except ValueError:
        return float(text in _SUCCESS)
