"""Apply changed settings to the running engine. Drivers.config.apply() applies them to the shell.

Settings that the code reads each time it needs them have no row in _EFFECTS. Nor do those of the cluster machine,
which gets all its settings again after each change.
"""

from collections.abc import Callable
from typing import Final

from trivet_node.clients.client import PRIMARY
from trivet_node.command import add_to_table
from trivet_node.keyspace import usage
from trivet_node.server import cluster
from trivet_node.server.checks import follow_changes
from trivet_node.server.connections import acl, notifications
from trivet_node.server.execution import receipts
from trivet_node.server.memory import eviction
from trivet_node.server.monitoring import metrics
from trivet_node.server.persistence import aof
from trivet_node.server.state import Server
from trivet_wire.config_text import to_bytes

_HZ_MIN: Final = 1
_HZ_MAX: Final = 500
_BACKLOG_MIN_BYTES: Final = 16 * 1024


def apply_settings(server: Server, attributes: list[str]) -> None:
    """Apply the new values of these attributes of Config."""
    server.changes.report()
    for effect in dict.fromkeys([_EFFECTS[attribute] for attribute in attributes if attribute in _EFFECTS]):
        effect(server)
    cluster.apply_settings(server)


def apply_at_start(server: Server) -> None:
    """Apply the settings of a new engine."""
    follow_changes(server)
    _clamp_hz(server)
    _apply_eviction_policy(server)
    _apply_encoding_limits(server)
    _configure_stopwatch(server)
    receipts.apply_settings(server)
    notifications.update_event_classes(server)


def rename_commands(server: Server) -> None:
    """Rename and remove commands in the table as `rename-command` says.

    The stream contains both names: requests as clients have sent them, and commands that the node adds itself.
    """
    table = server.command_table
    for name, new_name in server.config.renamed_commands:
        old = to_bytes(name)
        command = table.pop(old.lower())
        table.pop(old.upper(), None)
        if new_name:
            add_to_table(table, to_bytes(new_name), command)
    server.list_commands()
    server.propagated_commands = {**server.propagated_commands, **table}


def _limit_bulk_length(server: Server) -> None:
    for client in server.clients.values():
        if client.flags & PRIMARY == 0:
            client.parser.bulk_max = server.config.proto_max_bulk_len


def _clamp_hz(server: Server) -> None:
    server.config.hz = min(max(server.config.hz, _HZ_MIN), _HZ_MAX)


def _apply_save_points(server: Server) -> None:
    server.snapshots.points = server.config.save


def _apply_eviction_policy(server: Server) -> None:
    key_usage = server.keyspace.usage
    key_usage.log_factor = server.config.lfu_log_factor
    key_usage.decay_minutes = server.config.lfu_decay_time
    policy = server.config.maxmemory_policy
    if policy.endswith("-lfu"):
        key_usage.mode = usage.FREQUENCY
    elif policy.endswith("-lru"):
        key_usage.mode = usage.IDLE_TIME
    elif key_usage.mode == usage.FREQUENCY:
        key_usage.mode = usage.OFF
    eviction.apply_settings(server)


def _configure_stopwatch(server: Server) -> None:
    config = server.config
    server.stopwatch.configure(
        config.latency_tracking, config.slowlog_log_slower_than, config.latency_monitor_threshold
    )


def _apply_encoding_limits(server: Server) -> None:
    limits = server.encoding_limits
    for attribute in _ENCODING_LIMITS:
        setattr(limits, attribute, getattr(server.config, attribute))


def _resize_backlog(server: Server) -> None:
    server.config.repl_backlog_size = max(server.config.repl_backlog_size, _BACKLOG_MIN_BYTES)
    backlog = server.replication.backlog
    if backlog is not None:
        backlog.resize(server.config.repl_backlog_size)


def _apply_maxmemory(server: Server) -> None:
    receipts.apply_settings(server)
    eviction.apply_settings(server)


def _apply_bus_secrets(server: Server) -> None:
    server.drivers.cluster_bus.apply_secrets()


# The attributes of EncodingLimits. The settings have the same names.
_ENCODING_LIMITS: Final = (
    "hash_max_listpack_entries",
    "hash_max_listpack_value",
    "list_max_listpack_size",
    "set_max_intset_entries",
    "zset_max_listpack_entries",
    "zset_max_listpack_value",
    "hll_sparse_max_bytes",
    "stream_node_max_bytes",
    "stream_node_max_entries",
)

_EFFECTS: Final[dict[str, Callable[[Server], None]]] = {
    "proto_max_bulk_len": _limit_bulk_length,
    "requirepass": acl.apply_password,
    "acl_pubsub_default": acl.apply_settings,
    "acllog_max_len": acl.apply_settings,
    "hz": _clamp_hz,
    "aof_disable_auto_gc": aof.delete_history,
    "save": _apply_save_points,
    "maxmemory": _apply_maxmemory,
    **dict.fromkeys(("maxclients", "receipts_max_memory", "receipts_max_sessions"), receipts.apply_settings),
    "maxmemory_eviction_tenacity": eviction.apply_settings,
    "maxmemory_samples": eviction.apply_settings,
    "replica_ignore_maxmemory": eviction.apply_settings,
    "maxmemory_policy": _apply_eviction_policy,
    "lfu_log_factor": _apply_eviction_policy,
    "lfu_decay_time": _apply_eviction_policy,
    "repl_backlog_size": _resize_backlog,
    "latency_tracking": _configure_stopwatch,
    "slowlog_log_slower_than": _configure_stopwatch,
    "latency_monitor_threshold": _configure_stopwatch,
    "notify_keyspace_events": notifications.update_event_classes,
    **dict.fromkeys(_ENCODING_LIMITS, _apply_encoding_limits),
    "server_secret": _apply_bus_secrets,
    "cluster_secret": _apply_bus_secrets,
    "cluster_secret_previous": _apply_bus_secrets,
    "cluster_secret_required": _apply_bus_secrets,
    "cluster_slot_stats_enabled": metrics.apply_settings,
}
