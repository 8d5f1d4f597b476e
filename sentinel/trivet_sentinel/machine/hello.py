"""Hello messages: with them sentinels find each other and learn the address of a new primary.

Every two seconds each sentinel publishes a message for each group on the channel `__sentinel__:hello` of its nodes. It
also sends the message to the other sentinels. The message contains the sentinel's address, ID and epoch, and the
group's name, primary and config epoch. A sentinel that receives a higher config epoch switches to the primary in that
message.
(Redis Sentinel documentation, "Sentinels and replicas auto discovery".)
"""

from functools import lru_cache, partial
from typing import Final

import attrs

from trivet_sentinel.machine import discovery, election, groups, handover, links, record, sightings
from trivet_sentinel.machine.events import Reply
from trivet_sentinel.machine.state import Group, Instance, Peer, Sentinel
from trivet_wire import sentinel_endpoints
from trivet_wire.addresses import Address, host_as_heard
from trivet_wire.pushes import CHANGE_PREFIX, HANDOVER_PREFIX, HELLO_CHANNEL, WRITE_PREFIX

# The same messages come again and again, and over several nodes. So this many short ones are kept decoded.
_KNOWN_MAX: Final = 2048
_KNOWN_BYTES_MAX: Final = 512


@attrs.frozen
class Hello:
    """One hello message: the sentinel that sends it, and its configuration of one group."""

    address: Address
    run_id: str
    current_epoch: int
    group: str
    primary: Address
    config_epoch: int


def encode(message: Hello) -> str:
    """Return the message as the eight comma-separated fields that Redis publishes."""
    me, primary = message.address, message.primary
    epochs = (message.current_epoch, message.config_epoch)
    return f"{me.host},{me.port},{message.run_id},{epochs[0]},{message.group},{primary.host},{primary.port},{epochs[1]}"


def decode(payload: bytes) -> Hello | None:
    """Return the message in `payload`, or None if it is not a hello message."""
    return _decode_known(payload) if len(payload) <= _KNOWN_BYTES_MAX else _decode(payload)


def _decode(payload: bytes) -> Hello | None:
    fields = payload.decode(errors="replace").split(",")
    if len(fields) != 8:
        return None
    host, port, run_id, epoch, name, primary_host, primary_port, config_epoch = fields
    try:
        primary = Address(primary_host, int(primary_port))
        return Hello(Address(host, int(port)), run_id, int(epoch), name, primary, int(config_epoch))
    except ValueError:
        return None


_decode_known: Final = lru_cache(_KNOWN_MAX)(_decode)


def publish_if_due(sentinel: Sentinel, group: Group, instance: Instance) -> None:
    """Send a hello message to `instance` if the latest one is two seconds old."""
    period_ms = sentinel.timing.publish_period_ms
    due = (instance.hello_sent_ms or 0) + period_ms
    if instance.hello_sent_ms is not None and sentinel.now_ms < due - links.slack_ms(sentinel, period_ms):
        sentinel.wake_at(due)
    elif _publish(sentinel, group, instance):
        sentinel.wake_at(sentinel.now_ms + period_ms)


def publish_everywhere(sentinel: Sentinel, group: Group) -> None:
    """Send a hello message to all instances now, because the configuration has changed."""
    for instance in (*group.nodes(), *group.peers.values()):
        _publish(sentinel, group, instance)


def _publish(sentinel: Sentinel, group: Group, instance: Instance) -> bool:
    if instance is group.primary and group.failover is not None and group.failover.handover is not None:
        # While Redis pauses writes, PUBLISH would block the link.
        return False
    primary = group.current_primary().address
    host = sentinel.options.announce_ip or host_as_heard(instance.link.local_host, sentinel.ip(instance.address.host))
    message = Hello(
        Address(host, sentinel.options.announce_port or sentinel.options.port),
        sentinel.my_id,
        sentinel.current_epoch,
        group.name,
        sentinel.announced_address(primary),
        group.config_epoch,
    )
    if (external := sentinel.options.external_endpoint) is not None:
        endpoint = sentinel_endpoints.encode(message.address, external)
        links.send(sentinel, instance.link, ("PUBLISH", HELLO_CHANNEL, endpoint))
    request = ("PUBLISH", HELLO_CHANNEL, encode(message))
    on_reply = partial(_note_reply, instance) if isinstance(instance, Peer) else None
    if not links.send(sentinel, instance.link, request, on_reply):
        return False
    instance.hello_sent_ms = sentinel.now_ms
    return True


def _note_reply(peer: Peer, reply: Reply) -> None:
    """A sentinel that cannot write its file replies 0. Those of Redis always reply 1, and ignore the number."""
    peer.can_save = reply != 0


def receive(sentinel: Sentinel, payload: bytes) -> None:
    """Handle a hello message, the external endpoint of a sentinel, or the message of a primary."""
    if (endpoint := sentinel_endpoints.decode(payload)) is not None:
        address, external = endpoint
        sentinel.external_endpoints[address] = external
        return
    if payload.startswith(HANDOVER_PREFIX):
        handover.receive_request(sentinel, payload.removeprefix(HANDOVER_PREFIX).decode(errors="replace"))
        return
    if payload.startswith(CHANGE_PREFIX):
        _receive_change(sentinel, payload.removeprefix(CHANGE_PREFIX).decode(errors="replace"))
        return
    if payload.startswith(WRITE_PREFIX):
        sightings.receive_write(sentinel, payload.removeprefix(WRITE_PREFIX).decode(errors="replace"))
        return
    if (message := decode(payload)) is not None:
        _receive_hello(sentinel, message)


def _receive_hello(sentinel: Sentinel, message: Hello) -> None:
    group = sentinel.groups.get(message.group)
    if message.run_id == sentinel.my_id:
        if group is not None:
            # A late message can have made a peer of the process that has had this address before.
            _remove_others_at(sentinel, group, message.address, message.run_id)
        return
    if group is None:
        cluster = sentinel.clusters.get(message.group.rpartition("-")[0])
        if cluster is not None and cluster.answered_ms is not None and not cluster.known_addresses:
            cluster.heard_primaries[message.group] = message.primary
        return
    peer = _find_or_add_peer(sentinel, group, message)
    election.raise_epoch(sentinel, max(message.current_epoch, message.config_epoch), group)
    peer.config_epoch = message.config_epoch
    peer.hello_received_ms = sentinel.now_ms
    is_other_primary = not sentinel.same_address(group.current_primary().address, message.primary)
    if is_other_primary and record.knows_better(sentinel, group, message.primary, message.config_epoch):
        record.overrule(sentinel, group, message.config_epoch)
    elif message.config_epoch > group.config_epoch or (
        is_other_primary
        and message.config_epoch == group.config_epoch
        and discovery.is_better_guess(sentinel, group, message.primary)
    ):
        _adopt_configuration(sentinel, group, peer, message)


def _receive_change(sentinel: Sentinel, run_id: str) -> None:
    """Ask the nodes for INFO now, because their primary has a new replica, has handed over, or is another node."""
    for group in sentinel.groups.values():
        has_taken_over = any(
            node.run_id == run_id and record.is_primary(sentinel, group, node) for node in group.nodes()
        )
        if group.primary.run_id == run_id or has_taken_over:
            for node in group.nodes():
                node.info_sent_ms = None
            sentinel.request_review(group)


def _find_or_add_peer(sentinel: Sentinel, group: Group, message: Hello) -> Peer:
    """Return the peer that sent the message. Add it if it is new or has another address."""
    known = group.peers.get(message.run_id)
    if known is not None and sentinel.same_address(known.address, message.address):
        return known
    _remove_others_at(sentinel, group, message.address, message.run_id)
    if known is not None:
        address = message.address
        text = f" ip {address.host} port {address.port} for {message.run_id}"
        sentinel.announce_instance("+sentinel-address-switch", group, group.primary, text)
        new_peer = groups.move_peer(sentinel, group, known, address)
        _move_elsewhere(sentinel, group, new_peer)
    else:
        new_peer = groups.add_peer(sentinel, group, message.run_id, message.address)
        new_peer.added_ms = sentinel.now_ms
        sentinel.announce_instance("+sentinel", group, new_peer)
    # The new peer may have missed our latest hello message: send the next one now.
    group.primary.hello_sent_ms = None
    sentinel.request_review(group)
    sentinel.save_discovery()
    return new_peer


def _move_elsewhere(sentinel: Sentinel, group: Group, moved: Peer) -> None:
    """Tell the other groups the new address of a sentinel."""
    changed = 0
    for other in sentinel.groups.values():
        peer = other.peers.get(moved.run_id)
        if other is not group and peer is not None and not sentinel.same_address(peer.address, moved.address):
            groups.move_peer(sentinel, other, peer, moved.address)
            changed += 1
    if changed:
        sentinel.announce_instance(
            "+sentinel-address-update", group, moved, f" {changed} additional matching instances"
        )


def _remove_others_at(sentinel: Sentinel, group: Group, address: Address, run_id: str) -> None:
    """Remove sentinels whose address now belongs to the one with `run_id`. Otherwise its vote would count twice."""
    for peer in list(group.peers.values()):
        if peer.run_id != run_id and sentinel.same_address(peer.address, address):
            sentinel.announce_instance("+sentinel-invalid-addr", group, peer)
            for other in sentinel.groups.values():
                other.peers.pop(peer.run_id, None)
            sentinel.topology_changed = True


def _adopt_configuration(sentinel: Sentinel, group: Group, peer: Peer, message: Hello) -> None:
    # The primary of a later epoch is no guess: see discovery.py.
    group.has_seen_primary |= message.config_epoch > group.config_epoch
    group.config_epoch = message.config_epoch
    sentinel.save()
    same_primary = sentinel.same_address(group.current_primary().address, message.primary)
    if same_primary and (group.failover is None or group.failover.is_promoted()):
        return
    sentinel.announce_instance("+config-update-from", group, peer)
    # A failover in a later epoch has replaced ours.
    group.failover = None
    new_primary = sentinel.find_node(group, message.primary)
    if new_primary is None:
        new_primary = groups.new_node(sentinel, message.primary, group.settings)
    if new_primary is not group.primary:
        groups.switch_primary(sentinel, group, new_primary)
