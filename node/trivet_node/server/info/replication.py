"""INFO replication. Redis lacks master_link_error, last_switch, _recovery_fields() and _promotion_fields()."""

from typing import Final

from trivet_node.replication.primary_link import CONNECTED, TRANSFER, PrimaryLinkState
from trivet_node.replication.replicas import Replica
from trivet_node.replication.role import Cause
from trivet_node.server.checks import count_good_replicas
from trivet_node.server.failover import promotion, recovery
from trivet_node.server.replication import witnesses
from trivet_node.server.replication.divergence import info_text
from trivet_node.server.state import Server
from trivet_node.server.synchronous.info import in_sync_fields
from trivet_wire.units import MS_PER_S

_NEVER: Final = -1
# A replica that keeps its data asks again at least once in this time.
_WAITING_VALID_MS: Final = 5000


def replication_info(server: Server) -> list[tuple[str, str]]:
    replication = server.replication
    history = replication.history
    backlog = replication.backlog
    primary_link = server.role.reported_link()
    fields = [("role", "master" if primary_link is None else "slave")]
    if primary_link is not None:
        fields += _primary_link_fields(server, primary_link)
    fields += _recovery_fields(server)
    if server.role.cause is Cause.FAILOVER:
        fields.append(("last_switch", "failover"))
    elif server.role.cause is Cause.REPLICAOF and server.role.is_primary:
        fields.append(("last_switch", "promotion"))
    fields.append(("connected_slaves", str(len(replication.replicas.connected))))
    if server.config.min_replicas_to_write and server.config.min_replicas_max_lag:
        fields.append(("min_slaves_good_slaves", str(count_good_replicas(server))))
    for index, replica in enumerate(replication.replicas.connected):
        fields.append((f"slave{index}", _replica_text(replica, server.monotonic_ms)))
    fields += [
        ("master_failover_state", replication.failover.state_name()),
        ("master_replid", history.id.decode()),
        ("master_replid2", history.reported_previous()[0].decode()),
        ("master_repl_offset", str(history.offset)),
        ("second_repl_offset", str(history.reported_previous()[1])),
        ("repl_backlog_active", "0" if backlog is None else "1"),
        ("repl_backlog_size", str(server.config.repl_backlog_size)),
        ("repl_backlog_first_byte_offset", "0" if backlog is None else str(backlog.first_offset())),
        ("repl_backlog_histlen", "0" if backlog is None else str(backlog.length)),
        *_promotion_fields(server),
        *in_sync_fields(server),
    ]
    return fields


def _recovery_fields(server: Server) -> list[tuple[str, str]]:
    replication = server.replication
    if recovery.is_copying(server):
        source = replication.recovery.source
        replication_id = source.replication_id.decode("latin-1")
        return [("recovery_source", info_text(source.name())), ("recovery_replid", info_text(replication_id))]
    if replication.waiting_replica is None or server.role.is_replica:
        return []
    offer, asked_ms = replication.waiting_replica
    is_served = any(replica.name() == offer.name() for replica in replication.replicas.connected)
    if is_served or server.monotonic_ms - asked_ms > _WAITING_VALID_MS:
        return []
    return [("waiting_replica", f"ip={offer.host},port={offer.port}")]


def _promotion_fields(server: Server) -> list[tuple[str, str]]:
    replication = server.replication
    fields = [("keeps_files", "1" if promotion.keeps_files(server) else "0")]
    is_replica = server.role.reported_link() is not None
    if is_replica or (server.cluster is not None and server.cluster.state.myself.is_replica()):
        fields.append(("copy_state", promotion.copy_of(server).name.lower()))
    if server.cluster is not None:
        fields += [("shard_id", promotion.shard_of(server)), ("node_id", server.cluster.state.myself.id)]
    elif replication.is_empty_since_start():
        fields.append(("started_empty", "1"))
    fields += witnesses.info_fields(server)
    fields += _replaced_fields(server)
    wait = promotion.wait(server)
    if wait is not None:
        fields += [("waits_for", wait.address), ("wait_reason", wait.reason), ("wait_command", wait.command)]
    return fields


def _replaced_fields(server: Server) -> list[tuple[str, str]]:
    names = server.drivers.replaced_data.names()
    fields = [("replaced_file", names[-1]), ("replaced_files", " ".join(names))] if names else []
    if server.replication.set_aside_error:
        fields.append(("replaced_file_error", server.replication.set_aside_error))
    return fields


def _primary_link_fields(server: Server, primary_link: PrimaryLinkState) -> list[tuple[str, str]]:
    now_ms = server.monotonic_ms
    client = primary_link.client
    replication = server.replication
    fields = [
        ("master_host", primary_link.host),
        ("master_port", str(primary_link.port)),
        ("master_link_status", "up" if primary_link.state == CONNECTED else "down"),
        (
            "master_last_io_seconds_ago",
            str(_NEVER if client is None else (now_ms - client.last_active_ms) // MS_PER_S),
        ),
        ("master_sync_in_progress", "1" if primary_link.state == TRANSFER else "0"),
        ("slave_read_repl_offset", str(replication.received_offset())),
        ("slave_repl_offset", str(replication.applied_offset())),
    ]
    if primary_link.state == TRANSFER:
        fields += _transfer_fields(primary_link, now_ms)
    if replication.has_arrived_snapshot():
        fields.append(("master_sync_arrived_offset", str(primary_link.arrived_offset)))
    if primary_link.state != CONNECTED:
        down_s = (now_ms - primary_link.down_since_ms) // MS_PER_S if primary_link.down_since_ms else _NEVER
        fields.append(("master_link_down_since_seconds", str(down_s)))
    if replication.divergence:
        fields.append(("master_link_error", replication.divergence))
    fields += [
        ("slave_priority", "0" if replication.divergence else str(server.config.replica_priority)),
        ("slave_read_only", "1" if server.config.replica_read_only else "0"),
        ("replica_announced", "1" if server.config.replica_announced else "0"),
    ]
    return fields


def _transfer_fields(primary_link: PrimaryLinkState, now_ms: int) -> list[tuple[str, str]]:
    total = primary_link.transfer_bytes
    read = primary_link.transferred_bytes
    return [
        ("master_sync_total_bytes", str(total)),
        ("master_sync_read_bytes", str(read)),
        ("master_sync_left_bytes", str(total - read)),
        ("master_sync_perc", f"{100 * read / total if total else 0:.2f}"),
        ("master_sync_last_io_seconds_ago", str((now_ms - primary_link.last_io_ms) // MS_PER_S)),
    ]


def _replica_text(replica: Replica, now_ms: int) -> str:
    lag_s = replica.lag_s(now_ms) if replica.acknowledged_ms else 0
    return (
        f"ip={replica.host()},port={replica.listening_port},state={replica.state_name()},"
        f"offset={replica.acknowledged},lag={lag_s}"
    )
