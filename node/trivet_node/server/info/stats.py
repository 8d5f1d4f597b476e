"""INFO stats: counters since the start or the last CONFIG RESETSTAT, and rates."""

from typing import Final

from trivet_node.server.info.fields import Fields, ratio, zero_fields
from trivet_node.server.state import Server
from trivet_wire.units import US_PER_MS

_KIB: Final = 1024
# How many keys of each database are sampled to estimate the share of expired ones.
_EXPIRY_SAMPLES: Final = 100


def stats_info(server: Server) -> Fields:
    return [*_traffic_fields(server), *_key_fields(server), *_other_fields(server)]


def _traffic_fields(server: Server) -> Fields:
    stats = server.stats
    return [
        ("total_connections_received", str(int(stats.connections_received))),
        ("total_commands_processed", str(int(stats.commands_processed))),
        ("instantaneous_ops_per_sec", f"{stats.command_rate.per_second():.0f}"),
        ("total_net_input_bytes", str(int(stats.input_bytes))),
        ("total_net_output_bytes", str(int(stats.output_bytes))),
        ("total_net_repl_input_bytes", str(int(stats.replication_input_bytes))),
        ("total_net_repl_output_bytes", str(int(stats.replication_output_bytes))),
        ("instantaneous_input_kbps", f"{stats.input_rate.per_second() / _KIB:.2f}"),
        ("instantaneous_output_kbps", f"{stats.output_rate.per_second() / _KIB:.2f}"),
        ("instantaneous_input_repl_kbps", f"{stats.replication_input_rate.per_second() / _KIB:.2f}"),
        ("instantaneous_output_repl_kbps", f"{stats.replication_output_rate.per_second() / _KIB:.2f}"),
        ("rejected_connections", str(int(stats.connections_rejected))),
        ("sync_full", str(int(stats.full_syncs))),
        ("sync_partial_ok", str(int(stats.partial_syncs_accepted))),
        ("sync_partial_err", str(int(stats.partial_syncs_refused))),
    ]


def _key_fields(server: Server) -> Fields:
    stats = server.stats
    keyspace = server.keyspace
    since_us = int(stats.memory_exceeded_since_us)
    exceeded_us = max(0, server.stopwatch.clock.now_us() - since_us) if since_us else 0
    return [
        ("expired_subkeys", str(int(keyspace.expired_fields_total))),
        ("expired_keys", str(int(keyspace.expired_total))),
        ("expired_stale_perc", f"{_stale_percentage(server):.2f}"),
        ("expired_time_cap_reached_count", str(int(stats.expire_cycles_timed_out))),
        ("expire_cycle_cpu_milliseconds", str(int(stats.expire_cycle_us) // US_PER_MS)),
        ("evicted_keys", str(int(stats.keys_evicted))),
        ("evicted_clients", str(int(stats.clients_evicted))),
        ("evicted_scripts", str(int(stats.scripts_evicted))),
        ("total_eviction_exceeded_time", str((int(stats.memory_exceeded_us) + exceeded_us) // US_PER_MS)),
        ("current_eviction_exceeded_time", str(exceeded_us // US_PER_MS)),
        ("keyspace_hits", str(int(keyspace.hits))),
        ("keyspace_misses", str(int(keyspace.misses))),
    ]


def _other_fields(server: Server) -> Fields:
    stats = server.stats
    burst_us = ratio(stats.burst_us_rate.per_second(), stats.burst_rate.per_second())
    return [
        ("pubsub_channels", str(len(server.pubsub.channels.subscribers))),
        ("pubsub_patterns", str(len(server.pubsub.patterns.subscribers))),
        ("pubsubshard_channels", str(len(server.pubsub.shard_channels.subscribers))),
        ("latest_fork_usec", str(int(stats.latest_fork_us))),
        ("total_forks", str(int(stats.forks))),
        ("migrate_cached_sockets", str(server.drivers.migrate.connection_count())),
        ("slave_expires_tracked_keys", str(len(server.keyspace.replica_expiries))),
        *zero_fields("active_defrag_hits active_defrag_misses active_defrag_key_hits active_defrag_key_misses"),
        *zero_fields("total_active_defrag_time current_active_defrag_time"),
        ("tracking_total_keys", str(server.tracking.key_count())),
        ("tracking_total_items", str(int(server.tracking.items))),
        ("tracking_total_prefixes", str(len(server.tracking.prefixes))),
        ("unexpected_error_replies", str(int(stats.unexpected_errors))),
        ("total_error_replies", str(int(stats.error_replies))),
        ("dump_payload_sanitizations", str(int(stats.payloads_checked))),
        ("total_reads_processed", str(int(stats.reads))),
        ("total_writes_processed", str(int(stats.writes))),
        *zero_fields("io_threaded_reads_processed io_threaded_writes_processed"),
        ("client_output_buffer_limit_disconnections", str(int(stats.output_buffer_limit_disconnections))),
        ("client_query_buffer_limit_disconnections", str(int(stats.query_buffer_limit_disconnections))),
        *zero_fields("reply_buffer_shrinks reply_buffer_expands"),
        ("eventloop_cycles", str(int(stats.bursts))),
        ("eventloop_duration_sum", str(int(stats.burst_us))),
        ("eventloop_duration_cmd_sum", str(int(stats.command_us))),
        ("instantaneous_eventloop_cycles_per_sec", f"{stats.burst_rate.per_second():.0f}"),
        ("instantaneous_eventloop_duration_usec", f"{burst_us:.0f}"),
        ("acl_access_denied_auth", str(stats.denials["auth"])),
        ("acl_access_denied_cmd", str(stats.denials["command"])),
        ("acl_access_denied_key", str(stats.denials["key"])),
        ("acl_access_denied_channel", str(stats.denials["channel"])),
        # Trivet's own.
        ("total_sentinel_hellos", str(int(stats.sentinel_hellos))),
    ]


def _stale_percentage(server: Server) -> float:
    """Estimate the percentage of expired keys among all keys with a time to live."""
    now_ms = int(server.keyspace.now_ms)
    expiry_times = [
        expires_at_ms
        for database in server.keyspace.expiring_databases
        for expires_at_ms in database.table.some_expiry_times(_EXPIRY_SAMPLES)
    ]
    stale = len([1 for expires_at_ms in expiry_times if expires_at_ms < now_ms])
    return 100 * stale / len(expiry_times) if expiry_times else 0.0
