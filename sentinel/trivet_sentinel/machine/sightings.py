"""Collects the evidence of what a replica lacks: positions in the stream at which someone has seen the primary.

A replica cannot know what it has missed. After a pause, or behind a network that drops packets, its link looks sound.
So each INFO of the primary is a sighting of its last write. PINGs, hellos and expiries are no writes. A replica must
have reached:

- each sighting from the time in which the replica was down;
- each sighting that is older than the permitted lag, counted back from the primary's last service.

The latest of these that a replica lacks is `Node.missed`. The sentinel saves it, and a candidate asks its voters for
theirs, so that a sentinel that was away does not promote such a replica.

Sightings also speak for a replica. A primary reports its first write after each INFO, so without such a report the
sighting is final. A replica that has reached it lacks nothing. But a primary that is cut off cannot report, so that
counts only where Redis would promote the replica too: not if its link has been down for longer than the permitted lag.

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
# Each write raises the first of these fields of INFO. Whatever resets that one changes another.
_COUNTERS: Final = ("rdb_changes_since_last_save", "rdb_last_save_time", "rdb_saves", "run_id", "master_replid")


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


def has_last_write(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether the primary is down, and witnesses know that it has written nothing that `node` lacks."""
    primary = group.primary
    if primary.down_since_ms is None or node.role != "slave" or _ends_before(node.lineage, node.missed):
        return False
    if not group.sightings or has_left_early(sentinel, group, node):
        # The voters of a cluster may still vouch for it, within the limit of Redis Cluster.
        return node.has_last_write
    last = group.sightings[-1]
    if not last.is_final or primary.role != "master" or last.lineage[0].history_id != group.history_id:
        return False
    # The report of a write is lost if the primary has served while the subscription was broken.
    both = (primary.link, primary.subscription or primary.link)
    was_broken = any(last.time_ms < link.opened_ms <= primary.link.last_ready_ms for link in both)
    return not was_broken and last.time_ms == primary.info_received_ms and contains(node.lineage, last.lineage)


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
    primary, served_ms = group.primary, group.primary.link.last_ready_ms
    # A restarted primary that copies newer data answers PING, but has let its clients wait since its start.
    ended_ms = primary.restarted_ms if primary.recovered_id else primary.missing_since_ms()
    return min(served_ms, ended_ms or served_ms) - _LAG_FACTOR * group.settings.down_after_ms


def note_primary(sentinel: Sentinel, group: Group, fields: dict[str, str]) -> None:
    """Call this with the fields of an INFO in which the primary has that role."""
    primary, told = group.primary, fields.get("last_write_offset", "")
    counters = tuple(fields[name] for name in _COUNTERS) if all(name in fields for name in _COUNTERS) else ()
    if told.isdecimal():
        end = int(told)
    elif counters and group.sightings and group.sightings[-1].counters == counters:
        # Redis does not tell its last write, but there has been none since the previous INFO.
        end = group.sightings[-1].lineage[0].offset
    else:
        end = primary.offset
    lineage = tuple(Position(history_id, min(offset, end)) for history_id, offset in primary.lineage)
    _add(sentinel, group, Sighting(sentinel.now_ms, lineage, told.isdecimal() and primary.is_connected(), counters))


def receive_write(sentinel: Sentinel, report: str) -> None:
    """Handle the message with which a primary reports its first write after an INFO."""
    run_id, _, text = report.partition(" ")
    try:
        lineage = parse_lineage(text)
    except ValueError:
        return
    for group in sentinel.groups.values():
        if group.primary.run_id == run_id:
            _add(sentinel, group, Sighting(sentinel.now_ms, lineage))


def _add(sentinel: Sentinel, group: Group, sighting: Sighting) -> None:
    lineage, sightings = sighting.lineage, group.sightings
    if sightings and sightings[-1].lineage[0].offset > lineage[0].offset:
        are_from_info = sightings[-1].counters and sighting.counters
        if sightings[-1].lineage[0].history_id == lineage[0].history_id and not are_from_info:
            # INFO and reports arrive on two connections, so one can overtake the other.
            return
        # The primary has returned with older data, has replaced one with more, or has begun to tell its last write.
        sightings.clear()
    sightings.append(sighting)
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
    if group.sightings and group.primary.down_since_ms is not None and _needs_witness(sentinel, group, node):
        # The leader may have lost the primary earlier than this sentinel, and take an old sighting for final.
        _require(sentinel, node, group.sightings[-1].lineage)


def _needs_witness(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether nothing but a final sighting could show that a replica is current."""
    if node.has_had_stream:
        return has_left_early(sentinel, group, node)
    return node.final_point is None or node.final_point.silent_since_ms < group.primary.link.last_ready_ms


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
            # The replica has missed nothing, or the peer is Redis.
            continue
        if node is not None:
            _require(sentinel, node, seen)
