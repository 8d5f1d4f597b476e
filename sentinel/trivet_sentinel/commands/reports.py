"""The fields of SENTINEL MASTERS, REPLICAS and SENTINELS.

The fields are those of Redis, in the same order, because programs read them. Times are milliseconds ago. While a group
waits for its primary, three fields of Trivet follow. A primary in cluster mode has one more, by which a proxy refuses
it, and so has a replica that has missed writes.
"""

from collections.abc import Iterable
from typing import Final

from trivet_sentinel.machine.record import refusing_nodes
from trivet_sentinel.machine.sightings import MISSED_FIELD
from trivet_sentinel.machine.state import (
    Failover,
    FailoverState,
    Group,
    Instance,
    Node,
    Peer,
    Reconfiguration,
    Sentinel,
)
from trivet_wire.addresses import Address
from trivet_wire.lineage import format_lineage

Fields = dict[str, str | int]

_RECONFIGURATION_FLAGS: Final = {
    Reconfiguration.SENT: "reconf_sent",
    Reconfiguration.IN_PROGRESS: "reconf_inprog",
    Reconfiguration.DONE: "reconf_done",
}


def primary_fields(sentinel: Sentinel, group: Group, address: Address) -> Fields:
    """Return the fields of SENTINEL MASTER. `address` is the primary's address for this client."""
    primary = group.primary
    fields: Fields = {
        "name": group.name,
        **_instance_fields(sentinel, group, primary, address),
        **_role_fields(sentinel, primary),
    }
    fields["config-epoch"] = group.config_epoch
    fields["num-slaves"] = len(group.replicas)
    fields["num-other-sentinels"] = len(group.peers)
    fields["quorum"] = group.settings.quorum
    fields["failover-timeout"] = group.settings.failover_timeout_ms
    fields["parallel-syncs"] = group.settings.parallel_syncs
    if group.settings.notification_script:
        fields["notification-script"] = group.settings.notification_script
    if group.settings.client_reconfig_script:
        fields["client-reconfig-script"] = group.settings.client_reconfig_script
    if group.cluster or "\ncluster_enabled:1" in primary.info_text:
        fields["cluster-enabled"] = 1
    if group.wait is not None:
        fields["waits-for"], fields["wait-reason"], fields["wait-command"] = group.wait
    if refusing := refusing_nodes(group):
        fields["votes-refused-by"] = refusing
    return fields


def replica_fields(sentinel: Sentinel, group: Group, node: Node, address: Address) -> Fields:
    """Return the fields of one replica in SENTINEL REPLICAS. `address` is its address for this client."""
    fields: Fields = {
        "name": str(address),
        **_instance_fields(sentinel, group, node, address),
        **_role_fields(sentinel, node),
    }
    fields["master-link-down-time"] = node.primary_link_down_ms
    fields["master-link-status"] = "ok" if node.primary_link_up else "err"
    fields["master-host"] = node.primary_host or "?"
    fields["master-port"] = node.primary_port
    fields["slave-priority"] = node.priority
    fields["slave-repl-offset"] = node.offset
    fields["replica-announced"] = int(node.is_announced)
    if node.missed:
        fields[MISSED_FIELD] = format_lineage(node.missed)
    return fields


def peer_fields(sentinel: Sentinel, group: Group, peer: Peer, address: Address) -> Fields:
    """Return the fields of one sentinel in SENTINEL SENTINELS. The client reaches it at `address`."""
    fields: Fields = {"name": peer.run_id, **_instance_fields(sentinel, group, peer, address)}
    fields["last-hello-message"] = sentinel.now_ms - peer.hello_received_ms
    fields["voted-leader"] = peer.leader or "?"
    fields["voted-leader-epoch"] = peer.leader_epoch
    return fields


def _instance_fields(sentinel: Sentinel, group: Group, instance: Instance, address: Address) -> Fields:
    link, now = instance.link, sentinel.now_ms
    fields: Fields = {
        "ip": address.host,
        "port": address.port,
        "runid": instance.run_id,
        "flags": ",".join(_flags(group, instance)),
        "link-pending-commands": len(link.pending),
        "link-refcount": link.users,
    }
    if group.failover is not None and instance is group.primary:
        fields["failover-state"] = group.failover.state.value
    fields["last-ping-sent"] = 0 if link.waiting_since_ms is None else now - link.waiting_since_ms
    fields["last-ok-ping-reply"] = now - link.last_valid_pong_ms
    fields["last-ping-reply"] = now - link.last_pong_ms
    if instance.down_since_ms is not None:
        fields["s-down-time"] = now - instance.down_since_ms
    if instance is group.primary and group.objectively_down_since_ms is not None:
        fields["o-down-time"] = now - group.objectively_down_since_ms
    fields["down-after-milliseconds"] = group.settings.down_after_ms
    return fields


def _role_fields(sentinel: Sentinel, node: Node) -> Fields:
    now = sentinel.now_ms
    return {
        "info-refresh": 0 if node.info_received_ms is None else now - node.info_received_ms,
        "role-reported": node.role or "?",
        "role-reported-time": now - node.role_since_ms,
    }


def _flags(group: Group, instance: Instance) -> Iterable[str]:
    """Yield the words of the `flags` field, in Redis' order."""
    if instance.down_since_ms is not None:
        yield "s_down"
    if instance is group.primary and group.objectively_down_since_ms is not None:
        yield "o_down"
    yield "sentinel" if isinstance(instance, Peer) else "master" if instance is group.primary else "slave"
    if not instance.is_connected():
        yield "disconnected"
    if isinstance(instance, Peer) and instance.says_down:
        yield "master_down"
    yield from _failover_flags(group, group.failover, instance)
    if isinstance(instance, Node) and instance.script_kill_sent:
        yield "script_kill_sent"


def _failover_flags(group: Group, failover: Failover | None, instance: Instance) -> Iterable[str]:
    if failover is None:
        return
    if instance is group.primary:
        yield "failover_in_progress"
        if failover.is_forced:
            yield "force_failover"
        if failover.is_coordinated:
            yield "coordinated_failover"
    if instance is failover.promoted and failover.state is not FailoverState.SELECT_REPLICA:
        yield "promoted"
    if isinstance(instance, Node) and instance.reconfiguration in _RECONFIGURATION_FLAGS:
        yield _RECONFIGURATION_FLAGS[instance.reconfiguration]
