"""Data nodes: asks them for INFO, and corrects their roles.

A node gets INFO every ten seconds, every second while something is wrong in the group, and every 50 ms during its
promotion. A new primary also gets it every second, because its replicas may still be connecting.

A node can have another role or another primary than in the group's configuration. The sentinel corrects it, but only
if its own configuration cannot be old. As in Redis, it waits for four periods of hello messages: a newer configuration
would have arrived by then. An old primary that comes back after a failover must change sooner, because clients may
still write to it. For that one the sentinel waits only until a majority of sentinels has confirmed the configuration.
It does so also while the new primary is silent: if that one returns, all writes to the old one are lost.
A replica that has missed the order to follow the new primary (orders.py), or that has restarted as a primary, also
needs only that confirmation.
"""

from typing import Final

from trivet_sentinel.machine import (
    copies,
    discovery,
    failover,
    groups,
    links,
    orders,
    record,
    selection,
    shards,
    sightings,
    successors,
)
from trivet_sentinel.machine.events import Reply
from trivet_sentinel.machine.state import FailoverState, Group, Node, Reconfiguration, Sentinel
from trivet_wire.addresses import Address, host_as_heard
from trivet_wire.promotion import Copy
from trivet_wire.record.messages import Member
from trivet_wire.reply_parsing import entry_fields, info_fields
from trivet_wire.units import MS_PER_S
from trivet_wire.version import release_refusal

INFO_PERIOD_TROUBLE_MS: Final = 1000
INFO_PERIOD_RECONFIGURATION_MS: Final = 200
INFO_PERIOD_SELECTED_MS: Final = 100
INFO_PERIOD_PROMOTION_MS: Final = 50
INFO_IN_FLIGHT_MAX: Final = 20
# If a PING takes longer, the replicas' INFO is asked for more often.
SLOW_PING_MS: Final = 200
CORRECTION_DELAY_PERIODS: Final = 4
# An old primary is not demoted this shortly before it may be promoted again: the two commands could cross.
PROMOTION_MARGIN_MS: Final = 500
LOOKUP_PERIOD_MS: Final = 2000


def ask_info_if_due(sentinel: Sentinel, group: Group, node: Node) -> None:
    """Ask `node` for INFO if the latest one is too old."""
    period = _info_period_ms(sentinel, group, node)
    due = (node.info_sent_ms or 0) + period
    slack = links.slack_ms(sentinel, period) if period >= INFO_PERIOD_TROUBLE_MS else 0
    if node.info_sent_ms is not None and sentinel.now_ms < due - slack and not _has_missed_loss(group, node):
        sentinel.wake_at(due)
        return
    if len(node.link.pending) >= INFO_IN_FLIGHT_MAX:
        return
    request = ("INFO", "replication") if period == INFO_PERIOD_PROMOTION_MS else ("INFO",)
    if links.send(sentinel, node.link, request, lambda reply: _handle_info(sentinel, group, node, reply)):
        node.info_sent_ms = sentinel.now_ms
        sentinel.wake_at(sentinel.now_ms + period)


def _has_missed_loss(group: Group, node: Node) -> bool:
    """Return whether the connection to the primary has broken since the latest INFO of this replica: see copies.py."""
    link = group.primary.link
    return node is not group.primary and not link.is_open and (node.info_sent_ms or 0) < (link.waiting_since_ms or 0)


def _info_period_ms(sentinel: Sentinel, group: Group, node: Node) -> int:
    running = group.failover
    if running is not None and running.promoted is node and running.state is FailoverState.WAIT_PROMOTION:
        return INFO_PERIOD_PROMOTION_MS
    if record.is_being_promoted(sentinel, group, node):
        return INFO_PERIOD_PROMOTION_MS
    if running is not None and running.promoted is node and running.state is FailoverState.SEND_PROMOTION:
        # The promotion waits for INFO, which a node refuses while it runs a long command.
        return INFO_PERIOD_SELECTED_MS
    if node.reconfiguration in (Reconfiguration.SENT, Reconfiguration.IN_PROGRESS):
        return INFO_PERIOD_RECONFIGURATION_MS
    concerned = group.replicas.values() if node is group.primary else (node,)
    if any(_has_just_returned_as_primary(sentinel, group, each) for each in concerned):
        # Its demotion needs INFO of both nodes, and must come before it lets its clients write.
        return INFO_PERIOD_RECONFIGURATION_MS
    in_trouble = (
        _is_primary_in_trouble(sentinel, group)
        if node is group.primary
        else _is_replica_in_trouble(sentinel, group, node)
    )
    period = sentinel.timing.info_period_ms
    is_urgent = in_trouble or node.is_busy or _may_be_misled(sentinel, group, node)
    return min(INFO_PERIOD_TROUBLE_MS, period) if is_urgent else period


def _has_just_returned_as_primary(sentinel: Sentinel, group: Group, node: Node) -> bool:
    is_recent = sentinel.now_ms - node.link.opened_ms < sentinel.timing.publish_period_ms
    return is_recent and not group.cluster and _is_former_primary(sentinel, node)


def _is_former_primary(sentinel: Sentinel, node: Node) -> bool:
    """Return whether a listed replica acts as the primary that it was, or that its configuration file makes it."""
    has_started_as_primary = node.role == "master" and node.has_just_restarted(sentinel.now_ms)
    return node.was_demoted or (has_started_as_primary and not node.was_promoted)


def _is_primary_in_trouble(sentinel: Sentinel, group: Group) -> bool:
    """Return whether a failover runs, replicas may be missing or miss writes, or a node has the wrong role."""
    is_new = sentinel.now_ms - group.primary.role_since_ms < sentinel.timing.info_period_ms
    if group.failover is not None or (not group.cluster and (is_new or not group.replicas)):
        return True
    if any(node.down_since_ms is not None or node.missed for node in group.replicas.values()):
        return True
    return group.primary.role != "master" or any(_has_wrong_role(group, node) for node in group.replicas.values())


def _has_wrong_role(group: Group, node: Node) -> bool:
    is_second_primary = node is not group.primary and node.role == "master"
    return node.link.is_open and (node.was_demoted or node.has_missed_order or is_second_primary)


def _is_replica_in_trouble(sentinel: Sentinel, group: Group, node: Node) -> bool:
    primary = group.primary
    waiting_since = primary.link.waiting_since_ms
    is_slow = waiting_since is not None and sentinel.now_ms - waiting_since > SLOW_PING_MS
    down = not primary.link.is_open or is_slow or group.objectively_down_since_ms is not None
    may_take_over = down or group.failover is not None or primary.role == "slave"
    return may_take_over or not node.primary_link_up or bool(node.missed) or _has_wrong_role(group, node)


def refresh_replicas(sentinel: Sentinel, group: Group) -> None:
    """Ask all replicas for INFO now. Their replication offsets decide which one is promoted."""
    for node in group.replicas.values():
        node.info_sent_ms = None
        ask_info_if_due(sentinel, group, node)


def _handle_info(sentinel: Sentinel, group: Group, node: Node, reply: Reply) -> None:
    node.is_busy = isinstance(reply, Exception) and str(reply).startswith("BUSY")
    if not isinstance(reply, bytes) or node not in group.nodes() or sentinel.groups.get(group.name) is not group:
        return
    text = reply.decode(errors="replace")
    fields = info_fields(text)
    if fields.get("role") not in ("master", "slave"):
        return
    node.info_received_ms = sentinel.now_ms
    has_restarted = False
    if "run_id" in fields:
        node.info_text, node.is_loading = text, fields.get("loading") == "1"
        _update_release(sentinel, group, node, fields)
        if not node.run_id and "uptime_in_seconds" in fields and fields.get("master_replid2", "").strip("0"):
            # The node has an earlier history, and may have restarted together with this sentinel.
            node.restarted_ms = sentinel.now_ms - MS_PER_S * _number(fields["uptime_in_seconds"])
        has_restarted = _update_run_id(sentinel, group, node, fields["run_id"])
    node.last_switch = fields.get("last_switch", "")
    _update_role(sentinel, group, node, fields["role"], has_restarted)
    _update_history(node, fields)
    if node is not group.primary and successors.has_got_role(group, node):
        node.was_demoted, node.was_promoted = False, True
    _update_replication(sentinel, node, fields)
    _update_shard(sentinel, group, node, fields)
    if not shards.belongs_elsewhere(sentinel, group, node):
        _update_files(node, fields)
        _note_position(sentinel, group, node, fields)
    if has_restarted and node is group.primary and node.has_started_empty:
        _announce_replicas(sentinel, group)
    if node is group.primary and node.role == "master" and not group.cluster:
        _discover_replicas(sentinel, group, fields)
    node.replication_mode = fields.get("replication_mode", "")
    node.is_mode_chosen = fields.get("replication_mode_named") != "0"
    node.member = Member(fields.get("sync_node_id", ""), fields.get("sync_data_id", ""))
    record.report_if_due(sentinel, group, node)
    record.follow(sentinel, group, node)
    if group.primary.down_since_ms is not None and record.active(sentinel, group) is not None:
        # The promotion of a member may wait only for this INFO.
        sentinel.request_review(group)
    if node.may_have_clients:
        node.may_have_clients = False
        record.close_stray_clients(sentinel, group, node)
    if not sentinel.in_tilt:
        _act_on_role(sentinel, group, node)
    if _may_be_misled(sentinel, group, node) and sentinel.now_ms - node.link.opened_ms >= LOOKUP_PERIOD_MS:
        links.reconnect(sentinel, node.link)


def _update_release(sentinel: Sentinel, group: Group, node: Node, fields: dict[str, str]) -> None:
    refusal = release_refusal(fields)
    if refusal is not None and node.release_refusal is None:
        sentinel.log(f"Refusing to promote node {node.address} of '{group.name}': it {refusal}")
    node.release_refusal = refusal


def _may_be_misled(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether a host name has led to another node than the cluster lists under it, or to the group's primary.

    After the restart of a host, one pod can have the former IP address of another, which DNS still gives out. Such a
    connection works and would last for ever. Only a new one looks the name up again.
    """
    is_other_node = bool(node.node_id) and node.own_node_id not in ("", node.node_id)
    return (is_other_node or _leads_to_primary(group, node)) and sentinel.ip(node.address.host) != node.address.host


def _leads_to_primary(group: Group, node: Node) -> bool:
    """Return whether the primary's process answers at the address of a listed replica, for example through a proxy."""
    primary = group.primary
    return node is not primary and primary.link.is_open and node.run_id != "" and node.run_id == primary.run_id


def _update_run_id(sentinel: Sentinel, group: Group, node: Node, run_id: str) -> bool:
    """Return whether the server has restarted since its latest INFO."""
    has_restarted = node.run_id not in ("", run_id)
    if has_restarted:
        _handle_restart(sentinel, group, node)
    node.run_id = run_id
    return has_restarted


def _handle_restart(sentinel: Sentinel, group: Group, node: Node) -> None:
    sentinel.announce_instance("+reboot", group, node)
    node.rebooted_ms = node.restarted_ms = sentinel.now_ms
    subscription = node.subscription
    if subscription is not None and subscription.is_open and subscription.opened_ms < node.link.opened_ms:
        # A power failure closes no connection, and this one sends nothing that would show it.
        links.reconnect(sentinel, subscription)
    if node is group.primary and not group.cluster:
        # A replica may have taken over before the restart.
        refresh_replicas(sentinel, group)
    sentinel.request_review(group)


def _update_role(sentinel: Sentinel, group: Group, node: Node, role: str, has_restarted: bool) -> None:
    if node.role != role:
        expected = "master" if node is group.primary else "slave"
        if node.role:
            event = "+role-change" if role == expected else "-role-change"
            sentinel.announce_instance(event, group, node, f" new reported role is {role}")
        node.was_promoted = node.role == "slave" and (node.last_switch == "failover" or not has_restarted)
        node.has_restarted_as_primary = node.role == "slave" and not node.was_promoted
        node.role = role
        node.role_since_ms = sentinel.now_ms
        sentinel.request_review(group)
    if role == "slave":
        node.was_demoted = False
        if not node.is_known_replica:
            node.is_known_replica = True
            if group.settings.forget_replicas_after_ms:
                sentinel.save()


def _update_history(node: Node, fields: dict[str, str]) -> None:
    ids = (fields.get("master_replid", ""), fields.get("master_replid2", ""))
    node.history_ids = tuple(one for one in ids if one.strip("0"))
    node.offset = _number(fields.get("master_repl_offset"))
    node.promotion_offset = _number(fields.get("second_repl_offset")) - 1
    node.recovered_id = fields.get("recovery_replid", "")
    arrived = fields.get("master_sync_arrived_offset")
    node.arrived_offset = None if arrived is None else _number(arrived)


def _announce_replicas(sentinel: Sentinel, group: Group) -> None:
    """Tell a primary that has lost its data to hold its clients, because it will get the data back from a replica."""
    if record.active(sentinel, group) is None and any(node.offset > 0 for node in group.replicas.values()):
        links.send(sentinel, group.primary.link, ("REPLCONF", "EXPECT-REPLICAS", "yes"))


def _update_shard(sentinel: Sentinel, group: Group, node: Node, fields: dict[str, str]) -> None:
    ids = (fields.get("shard_id", ""), fields.get("node_id", ""))
    if ids != (node.own_shard_id, node.own_node_id):
        node.own_shard_id, node.own_node_id = ids
        sentinel.request_review(group)


def _update_files(node: Node, fields: dict[str, str]) -> None:
    """Redis does not tell its save points, but whether it has written or loaded a snapshot."""
    node.has_started_empty = fields.get("started_empty") == "1"
    if "keeps_files" in fields:
        node.keeps_files = fields["keeps_files"] == "1"
    elif "run_id" in fields:
        # A promoted node has loaded the snapshot of its former primary.
        has_loaded = _number(fields.get("rdb_last_load_keys_loaded")) > 0 and not node.was_promoted
        node.keeps_files = has_loaded or fields.get("aof_enabled") == "1" or _number(fields.get("rdb_saves")) > 0


def _note_position(sentinel: Sentinel, group: Group, node: Node, fields: dict[str, str]) -> None:
    group.has_seen_primary |= node is group.primary and node.role == "master" and not node.is_loading
    if node is group.primary and node.recovered_id:
        group.history_id = node.recovered_id
    elif _knows_latest_history(sentinel, group, node, fields):
        group.history_id = node.history_ids[0]
        if node is group.primary:
            sightings.note_primary(sentinel, group, fields)
    if node.role == "slave":
        sightings.note_replica(sentinel, group, node)
        copies.note_final_point(sentinel, group, node)


def _knows_latest_history(sentinel: Sentinel, group: Group, node: Node, fields: dict[str, str]) -> bool:
    """Return whether `node` has the replication ID of the present primary: it is the primary, or follows it now."""
    if not node.history_ids or fields.get("loading") == "1":
        return False
    if node is group.primary:
        return node.role == "master"
    return node.role == "slave" and node.primary_link_up and sentinel.follows(node, group.primary)


def _update_replication(sentinel: Sentinel, node: Node, fields: dict[str, str]) -> None:
    if node.role != "slave":
        return
    primary = (fields.get("master_host", ""), _number(fields.get("master_port")))
    if primary != (node.primary_host, node.primary_port):
        node.primary_host, node.primary_port = primary
        node.primary_address_since_ms = sentinel.now_ms
    node.primary_link_up = fields.get("master_link_status") == "up"
    node.primary_link_down_ms = MS_PER_S * _number(fields.get("master_link_down_since_seconds"))
    node.has_had_stream = node.primary_link_down_ms >= 0
    node.own_copy = Copy.__members__.get(fields.get("copy_state", "").upper())
    node.has_last_write = fields.get("has_last_write") == "1"
    node.priority = _number(fields.get("slave_priority", "100"))
    node.offset = _number(fields.get("slave_repl_offset"))
    node.is_announced = fields.get("replica_announced", "1") == "1"


def _number(text: str | None) -> int:
    try:
        return int(text or "0")
    except ValueError:
        return 0


def _discover_replicas(sentinel: Sentinel, group: Group, fields: dict[str, str]) -> None:
    """Add the replicas that a primary lists as `slave0:ip=...,port=...`."""
    for index in range(_number(fields.get("connected_slaves"))):
        replica = entry_fields(fields.get(f"slave{index}", ""))
        address = Address(replica.get("ip", ""), _number(replica.get("port")))
        if address.host and address.port:
            meant = Address(host_as_heard(address.host, group.primary.address.host), address.port)
            # Earlier releases have saved the replicas of a group on one machine by their loopback addresses.
            node = sentinel.find_node(group, meant) or sentinel.find_node(group, address)
            node = node or groups.add_replica(sentinel, group, meant)
            node.listed_ms = sentinel.now_ms
            node.listed_as = address


def _act_on_role(sentinel: Sentinel, group: Group, node: Node) -> None:
    running = group.failover
    if running is not None and running.promoted is node:
        if not record.may_be_primary(sentinel, group, node) or shards.belongs_elsewhere(sentinel, group, node):
            return
        if node.role == "master":
            failover.handle_promotion(sentinel, group, node)
        else:
            failover.repeat_promotion(sentinel, group, node)
        return
    if node is group.primary:
        discovery.follow_replica(sentinel, group)
        return
    if node.role == "slave":
        failover.track_reconfiguration(sentinel, group, node)
    if running is None:
        _correct_role(sentinel, group, node)


def _correct_role(sentinel: Sentinel, group: Group, node: Node) -> None:
    """Make `node` a replica of the group's primary, if it is not and if that is safe."""
    if node.role == "slave" and sentinel.follows(node, group.primary):
        node.has_missed_order = False
        return
    if node.down_since_ms is not None or node.is_loading or shards.belongs_elsewhere(sentinel, group, node):
        return
    if _leads_to_primary(group, node):
        # The order would make the primary a replica of itself.
        return
    if node.reattached_ms is not None and sentinel.now_ms - node.reattached_ms < _correction_delay_ms(sentinel):
        return
    if not (_is_correction_due(sentinel, group, node) or _must_be_fenced(sentinel, group, node)):
        return
    if _reattach(sentinel, group, node):
        node.has_missed_order, node.reattached_ms = False, sentinel.now_ms
        event = "+convert-to-slave" if node.role == "master" else "+fix-slave-config"
        sentinel.announce_instance(event, group, node)


def _is_primary_healthy(sentinel: Sentinel, group: Group) -> bool:
    primary = group.primary
    if primary.role != "master" or primary.down_since_ms is not None or not primary.link.is_open:
        return False
    if not record.may_be_primary(sentinel, group, primary):
        return False
    age_max_ms = 2 * sentinel.timing.info_period_ms
    return primary.info_received_ms is not None and sentinel.now_ms - primary.info_received_ms < age_max_ms


def _correction_delay_ms(sentinel: Sentinel) -> int:
    return CORRECTION_DELAY_PERIODS * sentinel.timing.publish_period_ms


def _is_correction_due(sentinel: Sentinel, group: Group, node: Node) -> bool:
    if not _is_primary_healthy(sentinel, group):
        return False
    wrong_since = node.role_since_ms if node.role == "master" else node.primary_address_since_ms
    wrong_since = max(wrong_since, node.link.opened_ms)
    if sentinel.now_ms - wrong_since >= _correction_delay_ms(sentinel):
        return True
    is_urgent = _is_former_primary(sentinel, node) or (node.has_missed_order and node.role == "slave")
    if not is_urgent or group.cluster:
        return False
    returned_ms = node.link.opened_ms
    return _is_confirmed_since(group, returned_ms) and (group.primary.info_received_ms or 0) > returned_ms


def _must_be_fenced(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether `node` is an old primary whose writes would be lost, although the new one cannot confirm that."""
    # If the primary answers, its next INFO may still show that it has handed over to the restarted node.
    is_silent = not group.primary.link.is_open or group.primary.down_since_ms is not None
    if not node.was_demoted and not (node.has_restarted_as_primary and is_silent):
        return False
    if group.cluster or record.active(sentinel, group) is not None:
        return False
    has_latest_history = node.was_demoted and group.history_id in node.history_ids
    if group.primary.role != "master" or not group.history_id or has_latest_history:
        # The new primary may have handed the role back.
        return False
    if max([group.leader_epoch, *(peer.leader_epoch for peer in group.peers.values())]) > group.config_epoch:
        # A later leader may have promoted the node.
        return False
    promotion_ms = selection.promotion_due_ms(sentinel, group, node)
    if promotion_ms is not None and sentinel.now_ms >= promotion_ms - PROMOTION_MARGIN_MS:
        return False
    return _is_confirmed_since(group, node.link.opened_ms)


def _is_confirmed_since(group: Group, moment_ms: int) -> bool:
    """Return whether a majority of sentinels has confirmed our configuration since `moment_ms`."""
    if any(peer.config_epoch > group.config_epoch for peer in group.peers.values()):
        return False
    confirming = [peer for peer in group.peers.values() if peer.config_epoch == group.config_epoch]
    agreeing = 1 + sum(1 for peer in confirming if peer.hello_received_ms > moment_ms)
    return agreeing >= group.majority()


def _reattach(sentinel: Sentinel, group: Group, node: Node) -> bool:
    if not group.cluster:
        return failover.send_replicaof(sentinel, group, node, group.primary)
    if not group.primary.node_id:
        return False
    request = ("CLUSTER", "REPLICATE", group.primary.node_id)
    return orders.send(sentinel, node.link, [request], orders.while_chosen(group, group.primary))
