"""INFO and ROLE of a sentinel. The fields are those of Redis, in the same order, because programs read them."""

import platform
import sys
from collections.abc import Callable
from importlib.metadata import version
from typing import Final

from trivet_sentinel.commands.reports import Fields
from trivet_sentinel.commands.state import Client, Command, Server, text
from trivet_sentinel.machine.state import Group, Sentinel
from trivet_wire.server_info import BUILD_FIELDS, COMPILER_FIELDS, LRU_CLOCK_SIZE, SOURCE_FIELDS
from trivet_wire.units import MS_PER_S, US_PER_MS, US_PER_S
from trivet_wire.version import MULTIPLEXING_API, REDIS_VERSION

_S_PER_DAY: Final = 86_400
_KIB: Final = 1024
# The default of Redis. This sentinel has no fixed rate: it wakes when something is due.
_HZ: Final = 10
_ALL: Final = frozenset(("all", "default", "everything"))


def _info(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Reply the named sections, or all of them if none is named."""
    wanted = {text(argument).lower() for argument in arguments[1:]}
    chosen = [name for name in _SECTIONS if not wanted or wanted & _ALL or name in wanted]
    if "tls" in chosen and not server.tls_fields():
        chosen.remove("tls")
    parts = [
        f"# {_TITLES.get(name, name.capitalize())}\r\n"
        + "".join(f"{key}:{value}\r\n" for key, value in _SECTIONS[name](server).items())
        for name in chosen
    ]
    client.reply.verbatim("\r\n".join(parts).encode())


def _role(server: Server, client: Client, _arguments: list[bytes]) -> None:
    client.reply.array(2)
    client.reply.bulk(b"sentinel")
    client.reply.bulk_array([name.encode() for name in server.sentinel.groups])


def _server_section(server: Server) -> Fields:
    uptime_s = (server.sentinel.now_ms - server.started_ms) // MS_PER_S
    system, now_us = platform.uname(), server.host.unix_us()
    return {
        "redis_version": REDIS_VERSION,
        "trivet_version": version("trivet"),
        **dict(BUILD_FIELDS),
        **dict(SOURCE_FIELDS),
        "redis_mode": "sentinel",
        "os": f"{system.system} {system.release} {system.machine}",
        "arch_bits": 64,
        "monotonic_clock": "POSIX clock_gettime",
        "multiplexing_api": MULTIPLEXING_API,
        **dict(COMPILER_FIELDS),
        "process_id": server.host.pid,
        "process_supervised": server.supervised,
        "run_id": server.sentinel.my_id,
        "tcp_port": server.sentinel.options.port,
        "server_time_usec": now_us,
        "uptime_in_seconds": uptime_s,
        "uptime_in_days": uptime_s // _S_PER_DAY,
        "hz": _HZ,
        "configured_hz": _HZ,
        "lru_clock": now_us // US_PER_S % LRU_CLOCK_SIZE,
        "executable": sys.executable,
        "config_file": server.config_path,
        "io_threads_active": 0,
        **server.listeners,
    }


def _zeros(names: str) -> Fields:
    """Return fields that count what a sentinel never has or does, such as keys."""
    return dict.fromkeys(names.split(), 0)


def _clients_section(server: Server) -> Fields:
    clients = server.clients.values()
    return {
        "connected_clients": len(clients),
        "cluster_connections": 0,
        "maxclients": server.max_clients,
        "client_recent_max_input_buffer": max((client.unparsed_bytes for client in clients), default=0),
        "client_recent_max_output_buffer": max((client.output_bytes for client in clients), default=0),
        "blocked_clients": 0,
        "tracking_clients": sum(1 for client in clients if client.tracking is not None),
        "pubsub_clients": sum(1 for client in clients if client.subscriptions),
        **_zeros("watching_clients clients_in_timeout_table total_watched_keys"),
        **_zeros("total_blocking_keys total_blocking_keys_on_nokey"),
    }


def _stats_section(server: Server) -> Fields:
    clients, stats, now_ms = server.clients.values(), server.stats, server.sentinel.now_ms
    steps_per_s, step_ms_per_s = stats.per_second("steps", now_ms), stats.per_second("step_ms", now_ms)
    return {
        "total_connections_received": stats.connections_received,
        "total_commands_processed": stats.totals.commands,
        "instantaneous_ops_per_sec": round(stats.per_second("commands", now_ms)),
        "total_net_input_bytes": stats.totals.input_bytes,
        "total_net_output_bytes": stats.totals.output_bytes,
        **_zeros("total_net_repl_input_bytes total_net_repl_output_bytes"),
        "instantaneous_input_kbps": f"{stats.per_second('input_bytes', now_ms) / _KIB:.2f}",
        "instantaneous_output_kbps": f"{stats.per_second('output_bytes', now_ms) / _KIB:.2f}",
        "instantaneous_input_repl_kbps": "0.00",
        "instantaneous_output_repl_kbps": "0.00",
        "rejected_connections": stats.connections_rejected,
        **_zeros("sync_full sync_partial_ok sync_partial_err expired_subkeys expired_keys"),
        "expired_stale_perc": "0.00",
        **_zeros("expired_time_cap_reached_count expire_cycle_cpu_milliseconds evicted_keys evicted_clients"),
        **_zeros("evicted_scripts total_eviction_exceeded_time current_eviction_exceeded_time"),
        **_zeros("keyspace_hits keyspace_misses"),
        "pubsub_channels": len({channel for client in clients for channel in client.channels}),
        "pubsub_patterns": len({pattern for client in clients for pattern in client.patterns}),
        **_zeros("pubsubshard_channels latest_fork_usec total_forks migrate_cached_sockets slave_expires_tracked_keys"),
        **_zeros("active_defrag_hits active_defrag_misses active_defrag_key_hits active_defrag_key_misses"),
        **_zeros("total_active_defrag_time current_active_defrag_time"),
        **_zeros("tracking_total_keys tracking_total_items tracking_total_prefixes unexpected_error_replies"),
        "total_error_replies": stats.earlier_errors + sum(int(client.reply.errors) for client in clients),
        "dump_payload_sanitizations": 0,
        "total_reads_processed": stats.reads,
        "total_writes_processed": stats.writes,
        **_zeros("io_threaded_reads_processed io_threaded_writes_processed client_query_buffer_limit_disconnections"),
        "client_output_buffer_limit_disconnections": stats.output_limit_disconnections,
        **_zeros("reply_buffer_shrinks reply_buffer_expands"),
        "eventloop_cycles": stats.totals.steps,
        "eventloop_duration_sum": stats.totals.step_ms * US_PER_MS,
        "eventloop_duration_cmd_sum": stats.command_ms * US_PER_MS,
        "instantaneous_eventloop_cycles_per_sec": round(steps_per_s),
        "instantaneous_eventloop_duration_usec": round(step_ms_per_s * US_PER_MS / steps_per_s) if steps_per_s else 0,
        "acl_access_denied_auth": stats.denials["auth"],
        "acl_access_denied_cmd": stats.denials["command"],
        "acl_access_denied_key": 0,
        "acl_access_denied_channel": stats.denials["channel"],
    }


def _cpu_section(server: Server) -> Fields:
    return {name: f"{seconds:.6f}" for name, seconds in server.cpu_seconds().items()}


def _sentinel_section(server: Server) -> Fields:
    sentinel = server.sentinel
    since = sentinel.tilt_since_ms
    fields: Fields = {
        "sentinel_masters": len(sentinel.groups),
        "sentinel_tilt": int(sentinel.in_tilt),
        "sentinel_tilt_since_seconds": -1 if since is None else (sentinel.now_ms - since) // MS_PER_S,
        "sentinel_running_scripts": sum(1 for job in sentinel.scripts if job.started_ms is not None),
        "sentinel_scripts_queue_length": len(sentinel.scripts),
        "sentinel_simulate_failure_flags": sentinel.simulated_failures.value,
        "sentinel_current_epoch": sentinel.current_epoch,
        "sentinel_last_save_status": "ok" if sentinel.can_save else "err",
        "sentinel_clusters": ",".join(sentinel.clusters),
    }
    for index, group in enumerate(sentinel.groups.values()):
        fields[f"master{index}"] = _summary(sentinel, group)
    return fields


def _summary(sentinel: Sentinel, group: Group) -> str:
    status = "ok"
    if group.objectively_down_since_ms is not None:
        status = "odown"
    elif group.primary.down_since_ms is not None:
        status = "sdown"
    address = sentinel.announced_address(group.current_primary().address)
    counts = f"slaves={len(group.replicas)},sentinels={group.voters()}"
    # As in Redis, an IPv6 address has no brackets here.
    return f"name={group.name},status={status},address={address.host}:{address.port},{counts}"


_SECTIONS: Final[dict[str, Callable[[Server], Fields]]] = {
    "server": _server_section,
    "tls": lambda server: {**server.tls_fields()},
    "clients": _clients_section,
    "stats": _stats_section,
    "cpu": _cpu_section,
    "sentinel": _sentinel_section,
}
_TITLES: Final = {"cpu": "CPU", "tls": "TLS"}

COMMANDS: Final = (
    Command(
        "info",
        -1,
        _info,
        "Return the state of this sentinel",
        "loading stale",
        "dangerous",
        ("nondeterministic_output", "request_policy:all_shards", "response_policy:special"),
    ),
    Command(
        "role",
        1,
        _role,
        "Return the role and the names of the monitored primaries",
        "noscript loading stale fast",
        "admin dangerous",
    ),
)
