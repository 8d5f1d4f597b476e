"""Collects the evidence that a replica lacks writes: positions in the stream at which someone has seen the primary.

A replica cannot know what it has missed. After a pause, or behind a network that drops packets, its link looks sound.
So each INFO of the primary is a sighting, and a replica must have reached:

- each sighting from the time in which the replica was down;
- each sighting that is older than the permitted lag, counted back from the primary's last service.

The latest of these that a replica lacks is `Node.missed`. The sentinel saves it, and a candidate asks its voters for
theirs, so that a sentinel that was away does not promote such a replica.

A sentinel that has never seen the primary serve cannot tell the age of a write. It permits no lag behind the offsets
that the cluster and the other replicas report.
"""

from typing import Final

from trivet_sentinel.machine import links
from trivet_sentinel.machine.events import Reply
from trivet_sentinel.machine.state import Group, Node, Peer, Sentinel, Sighting
from trivet_wire.addresses import Address
from trivet_wire.lineage import Lineage, Position, contains, parse_lineage
from trivet_wire.reply_parsing import as_dict

# The field of SENTINEL REPLICAS with `Node.missed`.
MISSED_FIELD: Final = "missed-position"
# A replica may lag by so many times down-after-milliseconds. Redis permits a broken link for that time.
_LAG_FACTOR: Final = 10


def lacks_writes(group: Group, node: Node, lineage: Lineage) -> bool:
    """Return whether `lineage`, which `node` has or had, ends before a position that the node must have reached."""
    required = [node.missed]
    if group.primary.link.last_ready_ms < 0 and lineage:
        required += [other.lineage for other in group.replicas.values() if other.role == "slave"]
        required.append([Position(lineage[0].history_id, group.primary.gossiped_offset)])
    return any(_ends_before(lineage, each) for each in required)


def _ends_before(lineage: Lineage, seen: Lineage) -> bool:
    """A sighting says nothing about a history that has begun later. So an old one does no harm."""
    return bool(lineage) and lineage[0].history_id in dict(seen) and not contains(lineage, seen)


def has_left_early(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether the primary has served for longer than the permitted lag after a replica had lost its link."""
    if node.primary_link_up:
        return False
    lost_ms = (node.info_received_ms or 0) - node.primary_link_down_ms
    if group.primary.link.last_ready_ms < 0 and not (group.cluster and sentinel.follows(node, group.primary)):
        # No cluster has seen how far this replica's primary has come. It may have served until this sentinel started.
        return lost_ms < group.primary.link.last_pong_ms - _LAG_FACTOR * group.settings.down_after_ms
    return lost_ms < _lag_limit_ms(group)


def _lag_limit_ms(group: Group) -> int:
    """Return the time up to which a replica must have the primary's writes."""
    served_ms = group.primary.link.last_ready_ms
    return min(served_ms, group.primary.missing_since_ms() or served_ms) - _LAG_FACTOR * group.settings.down_after_ms


def note_primary(sentinel: Sentinel, group: Group) -> None:
    """Call this after an INFO in which the primary has that role."""
    lineage, sightings = group.primary.lineage, group.sightings
    if sightings and sightings[-1].lineage[0].offset > group.primary.offset:
        # The primary has returned with older data, or has replaced one with more.
        sightings.clear()
    sightings.append(Sighting(sentinel.now_ms, lineage))
    while len(sightings) > 1 and sightings[1].time_ms <= _lag_limit_ms(group):
        sightings.popleft()
    group.primary.missed = ()
    for node in group.replicas.values():
        if node.down_since_ms is not None:
            _require(sentinel, node, lineage)


def note_replica(sentinel: Sentinel, group: Group, node: Node) -> None:
    """Call this after each INFO of a replica."""
    if node.missed and node.has_had_stream and not _ends_before(node.lineage, node.missed):
        node.missed = ()
        sentinel.save_discovery()
    limit_ms = _lag_limit_ms(group)
    due = [each.lineage for each in group.sightings if each.time_ms <= limit_ms]
    if due:
        _require(sentinel, node, due[-1])


def _require(sentinel: Sentinel, node: Node, seen: Lineage) -> None:
    if (node.lineage and not _ends_before(node.lineage, seen)) or contains(node.missed, seen):
        return
    before, node.missed = node.missed, seen
    # A replica can be down for days, so the file is written only each time that the gap has doubled.
    if not before or (before[0].offset - node.offset).bit_length() != (seen[0].offset - node.offset).bit_length():
        sentinel.save_discovery()


def ask_peer(sentinel: Sentinel, group: Group, peer: Peer) -> None:
    """Ask what the replicas have missed. Call this before the request for a vote, so that this reply comes first."""
    links.send(sentinel, peer.link, ("SENTINEL", "REPLICAS", group.name), lambda reply: _adopt(sentinel, group, reply))


def _adopt(sentinel: Sentinel, group: Group, reply: Reply) -> None:
    for entry in reply if isinstance(reply, list) else ():
        try:
            fields = as_dict(entry)
            seen = parse_lineage(fields[MISSED_FIELD.encode()].decode())
            node = sentinel.find_node(group, Address(fields[b"ip"].decode(), int(fields[b"port"])))
        except (AttributeError, LookupError, TypeError, ValueError):
            # The replica has missed nothing, or the peer is Redis or an earlier release.
            continue
        if node is not None:
            _require(sentinel, node, seen)
