"""INFO persistence: snapshots, the append-only file, and the progress of loading."""

from trivet_node.persistence.aof import OFF
from trivet_node.persistence.aof_rewrites import NOT_YET
from trivet_node.replication.primary_link import TRANSFER
from trivet_node.replication.replicas import SNAPSHOT_UNDER_WAY
from trivet_node.server.info.fields import Fields, flag, ratio, zero_fields
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_wire.units import MS_PER_S


def persistence_info(server: Server) -> Fields:
    snapshots = server.snapshots
    child = snapshots.child
    aof = server.aof
    now_ms = server.monotonic_ms
    return [
        ("loading", flag(_is_loading(server))),
        ("async_loading", flag(_is_loading_beside(server))),
        ("current_cow_peak", str(child.copied_peak_bytes)),
        ("current_cow_size", str(child.copied_bytes)),
        ("current_cow_size_age", str(child.age_s(now_ms))),
        ("current_fork_perc", f"{100 * ratio(child.keys_done, child.keys_total):.2f}"),
        ("current_save_keys_processed", str(child.keys_done)),
        ("current_save_keys_total", str(child.keys_total)),
        ("rdb_changes_since_last_save", str(snapshots.changes(int(server.keyspace.dirty)))),
        ("rdb_bgsave_in_progress", flag(_is_saving(server))),
        ("rdb_last_save_time", str(snapshots.last_save_unix_ms // MS_PER_S)),
        ("rdb_last_bgsave_status", "ok" if snapshots.last_succeeded else "err"),
        ("rdb_last_bgsave_time_sec", str(snapshots.last_duration_s)),
        ("rdb_current_bgsave_time_sec", str(snapshots.running_s(now_ms))),
        ("rdb_saves", str(snapshots.count)),
        ("rdb_last_cow_size", str(snapshots.last_copied_bytes)),
        ("rdb_last_load_keys_expired", str(snapshots.keys_expired)),
        ("rdb_last_load_keys_loaded", str(snapshots.keys_loaded)),
        ("aof_enabled", flag(aof.state != OFF)),
        ("aof_rewrite_in_progress", flag(aof.is_rewriting)),
        ("aof_rewrite_scheduled", flag(aof.is_rewrite_scheduled())),
        ("aof_last_rewrite_time_sec", str(aof.rewrites.last_duration_s)),
        ("aof_current_rewrite_time_sec", str(aof.rewrites.duration_s(now_ms) if aof.is_rewriting else NOT_YET)),
        ("aof_last_bgrewrite_status", "ok" if aof.rewrites.last_succeeded else "err"),
        ("aof_rewrites", str(aof.rewrites.count)),
        ("aof_rewrites_consecutive_failures", str(aof.rewrites.failures)),
        ("aof_last_write_status", "err" if aof.refusal() else "ok"),
        ("aof_last_cow_size", str(aof.rewrites.last_copied_bytes)),
        *zero_fields("module_fork_in_progress module_fork_last_cow_size"),
        *_aof_fields(server),
        *_history_fields(server),
        *_loading_fields(server),
    ]


def _aof_fields(server: Server) -> Fields:
    """Return the fields that exist only while the append-only file is on."""
    aof = server.aof
    if not server.config.appendonly:
        return []
    return [
        ("aof_current_size", str(aof.size_bytes)),
        ("aof_base_size", str(aof.base_bytes)),
        ("aof_pending_rewrite", flag(aof.is_rewrite_scheduled())),
        ("aof_buffer_length", str(aof.buffer.size_bytes)),
        ("aof_pending_bio_fsync", flag(aof.is_syncing)),
        ("aof_delayed_fsync", str(aof.delayed_syncs)),
    ]


def _history_fields(server: Server) -> Fields:
    """Return the fields that exist only with `aof-history-seconds`."""
    history = server.aof.history
    if server.config.aof_history_seconds == 0:
        return []
    now_ms = int(server.keyspace.now_ms)
    reach_ms = now_ms - (history.since_ms() or now_ms)
    return [
        ("aof_history_enabled", flag(server.aof.is_timed)),
        ("aof_history_since_ms", str(history.since_ms())),
        ("aof_history_reach_seconds", str(max(0, reach_ms) // MS_PER_S)),
        ("aof_history_wanted_seconds", str(server.config.aof_history_seconds)),
        ("aof_history_generations", str(len(history.generations))),
        ("aof_history_size", str(history.size_bytes())),
        ("aof_history_early_deletions", str(history.early_deletions)),
    ]


def _is_saving(server: Server) -> bool:
    """Return whether a snapshot is written, for BGSAVE or for replicas."""
    replicas = server.replication.replicas
    return server.snapshots.in_progress or replicas.are_streamed_to or bool(replicas.in_state(SNAPSHOT_UNDER_WAY))


def _is_loading(server: Server) -> bool:
    """Return whether a snapshot is loaded at the start, or after a full synchronization."""
    primary_link = server.replication.primary_link
    if server.checks & CHECK_LOADING != 0:
        return True
    return primary_link is not None and primary_link.is_loading and not _loads_beside(server)


def _is_loading_beside(server: Server) -> bool:
    """Return whether a full synchronization is under way, if repl-diskless-load is `swapdb`."""
    primary_link = server.replication.primary_link
    return primary_link is not None and primary_link.state == TRANSFER and _loads_beside(server)


def _loads_beside(server: Server) -> bool:
    """Return whether INFO must show a full synchronization as async_loading. Clients can read in any case."""
    return server.config.repl_diskless_load == "swapdb"


def _loading_fields(server: Server) -> Fields:
    """Return the progress of loading a snapshot, no fields if none is loaded."""
    snapshots = server.snapshots
    if not snapshots.is_loading:
        return []
    loaded, total = snapshots.loaded_bytes, snapshots.load_bytes
    elapsed_ms = int(server.keyspace.now_ms) - snapshots.load_started_ms
    left_s = elapsed_ms * (total - loaded) // loaded // MS_PER_S if loaded else 1
    return [
        ("loading_start_time", str(snapshots.load_started_ms // MS_PER_S)),
        ("loading_total_bytes", str(total)),
        ("loading_loaded_bytes", str(loaded)),
        ("loading_loaded_perc", f"{100 * ratio(loaded, total):.2f}"),
        ("loading_eta_seconds", str(left_s)),
    ]
