"""Groups: adds and removes nodes and sentinels, and switches to another primary."""

from typing import Final

from trivet_sentinel.machine import links
from trivet_sentinel.machine.state import Group, Node, Peer, Sentinel, Settings
from trivet_wire.addresses import Address
from trivet_wire.host.steps import declare_step

_SWITCH_ANNOUNCED: Final = declare_step("sentinel failover: a sentinel has announced the new primary")


def add_group(
    sentinel: Sentinel, name: str, address: Address, settings: Settings, *, cluster: str = "", shard_id: str = ""
) -> Group:
    """Start to monitor the primary at `address` under `name`. Its INFO and hello messages name the others."""
    primary = new_node(sentinel, address, settings)
    group = Group(name, primary, settings, cluster=cluster, shard_id=shard_id)
    sentinel.groups[name] = group
    sentinel.topology_changed = True
    sentinel.request_review(group)
    return group


def announce_monitor(sentinel: Sentinel, group: Group) -> None:
    sentinel.announce_instance("+monitor", group, group.primary, f" quorum {group.settings.quorum}")


def remove_group(sentinel: Sentinel, group: Group) -> None:
    sentinel.announce_instance("-monitor", group, group.primary)
    del sentinel.groups[group.name]
    sentinel.topology_changed = True
    sentinel.save()


def reset_group(sentinel: Sentinel, group: Group) -> None:
    """Forget the replicas, the other sentinels and the failover of a group (SENTINEL RESET)."""
    group.replicas.clear()
    group.peers.clear()
    group.failover = None
    group.objectively_down_since_ms = None
    group.wait = None
    group.leader = ""
    group.history_id = ""
    group.failed_attempts = 0
    group.next_attempt_ms = None
    group.primary = new_node(sentinel, group.primary.address, group.settings)
    sentinel.announce_instance("+reset-master", group, group.primary)
    sentinel.topology_changed = True
    sentinel.request_review(group)


def new_node(sentinel: Sentinel, address: Address, settings: Settings) -> Node:
    node = Node(address, links.link_to_node(sentinel, address, settings))
    node.subscription = links.link_to_node(sentinel, address, settings, subscribes=True)
    node.role_since_ms = node.primary_address_since_ms = sentinel.now_ms
    return node


def reconnect_peers(sentinel: Sentinel) -> None:
    """Use links with the present credentials for the other sentinels."""
    for group in sentinel.groups.values():
        for peer in group.peers.values():
            peer.link = links.link_to(sentinel, peer.address, sentinel.options.peer_credentials)
        sentinel.request_review(group)
    sentinel.topology_changed = True


def reconnect_nodes(sentinel: Sentinel, group: Group) -> None:
    """Use links with the group's present credentials for all its nodes."""
    for node in group.nodes():
        node.link = links.link_to_node(sentinel, node.address, group.settings)
        node.subscription = links.link_to_node(sentinel, node.address, group.settings, subscribes=True)
    sentinel.topology_changed = True


def add_replica(sentinel: Sentinel, group: Group, address: Address) -> Node:
    replica = new_node(sentinel, address, group.settings)
    group.replicas[address] = replica
    sentinel.announce_instance("+slave", group, replica)
    sentinel.topology_changed = True
    sentinel.request_review(group)
    sentinel.save_discovery()
    return replica


def remove_replica(sentinel: Sentinel, group: Group, replica: Node) -> None:
    group.replicas = {address: node for address, node in group.replicas.items() if node is not replica}
    sentinel.announce_instance("-slave", group, replica)
    sentinel.topology_changed = True
    sentinel.save()


def add_peer(sentinel: Sentinel, group: Group, run_id: str, address: Address) -> Peer:
    """Add another sentinel to a group, or replace the entry with the same run ID."""
    link = links.link_to(sentinel, address, sentinel.options.peer_credentials)
    peer = Peer(address, link, run_id=run_id)
    group.peers[run_id] = peer
    sentinel.topology_changed = True
    return peer


def remove_peer(sentinel: Sentinel, group: Group, peer: Peer) -> None:
    del group.peers[peer.run_id]
    sentinel.announce_instance("-sentinel", group, peer)
    sentinel.topology_changed = True
    sentinel.save()


def move_peer(sentinel: Sentinel, group: Group, peer: Peer, address: Address) -> Peer:
    """Replace the entry of a sentinel that has another address now. Its vote stays."""
    moved = add_peer(sentinel, group, peer.run_id, address)
    moved.leader, moved.leader_epoch = peer.leader, peer.leader_epoch
    moved.added_ms = peer.added_ms
    return moved


def switch_primary(sentinel: Sentinel, group: Group, new_primary: Node) -> None:
    """Make `new_primary` the group's primary and the old one a replica, and announce it (+switch-master).

    If the primary itself has been promoted again, it stays, and only the judgements start anew.
    """
    if new_primary is not group.primary:
        _exchange_primary(sentinel, group, new_primary)
    group.timeline.end(str(sentinel.announced_address(new_primary.address)))
    group.objectively_down_since_ms = None
    group.handover_until_ms = sentinel.now_ms
    group.failover = None
    group.next_attempt_ms = None
    group.failed_attempts = 0
    group.wait = None
    for peer in group.peers.values():
        peer.says_down = False
    for node in group.nodes():
        _reset_judgement(sentinel, node)
    for replica in group.replicas.values():
        sentinel.announce_instance("+slave", group, replica)
    sentinel.request_review(group)
    sentinel.save()
    sentinel.reach(_SWITCH_ANNOUNCED)


def _exchange_primary(sentinel: Sentinel, group: Group, new_primary: Node) -> None:
    old_primary = group.primary
    old, new = (sentinel.announced_address(node.address) for node in (old_primary, new_primary))
    sentinel.announce("+switch-master", f"{group.name} {old.host} {old.port} {new.host} {new.port}", group)
    _run_reconfiguration_script(sentinel, group, old, new)
    replicas = [node for node in group.replicas.values() if node is not new_primary]
    group.primary = new_primary
    group.replicas = {node.address: node for node in (*replicas, old_primary)}
    group.history_id = new_primary.history_ids[0] if new_primary.role == "master" and new_primary.history_ids else ""
    old_primary.was_demoted = old_primary.role != "slave"
    old_primary.was_promoted = False
    old_primary.may_have_clients = True
    old_primary.replaced_ms = sentinel.now_ms
    old_primary.is_known_replica = old_primary.role == "slave"
    new_primary.was_demoted = False


def _reset_judgement(sentinel: Sentinel, node: Node) -> None:
    """Forget the judgement of a node in its old role. An unanswered PING still counts."""
    node.down_since_ms = None
    node.info_sent_ms = None
    node.reattached_ms = None
    node.restarted_ms = None
    node.reconfiguration = type(node.reconfiguration).NOT_SENT
    node.primary_address_since_ms = sentinel.now_ms
    node.role_since_ms = sentinel.now_ms


def _run_reconfiguration_script(sentinel: Sentinel, group: Group, old: Address, new: Address) -> None:
    script = group.settings.client_reconfig_script
    if script:
        role = "leader" if group.failover is not None else "observer"
        addresses = (old.host, str(old.port), new.host, str(new.port))
        sentinel.schedule_script(script, group.name, role, "start", *addresses)
