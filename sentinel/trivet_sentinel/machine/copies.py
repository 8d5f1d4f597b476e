"""Judges what each node has of the primary's data, for the rule in trivet_wire/promotion.py.

The first row of RULES that applies to a node gives its copy, and the reason for the log. A node is stale if it may lack
the writes of any length of time. No row makes a node stale that has been promoted, or has the primary's last write.

What a replica has after the primary has fallen silent is final. So a node whose data contain such a final point is as
good as that replica was, also the same node after a restart.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from trivet_sentinel.machine import record, shards, sightings, successors
from trivet_sentinel.machine.state import FinalPoint, Group, Node, Sentinel
from trivet_wire.lineage import contains
from trivet_wire.promotion import Copy

_DISK_ERROR_VALID_MS: Final = 5000

Condition = Callable[[Sentinel, Group, Node], bool]


class Rule(NamedTuple):
    """`reason` completes a sentence that begins with the node."""

    name: str
    applies: Condition
    copy: Copy
    reason: str

    def __str__(self) -> str:
        return f"{self.reason} (rule {self.name})"


def _is_member(sentinel: Sentinel, group: Group, node: Node) -> bool:
    current = record.active(sentinel, group)
    return current is not None and node.member in current.members


def lacks_first_copy(node: Node) -> bool:
    if node.role != "slave":
        return False
    if node.own_copy is not None:
        return node.own_copy is Copy.NONE
    # Redis begins with offset 1.
    return not node.has_had_stream and node.offset <= 1


def _has_other_origin(sentinel: Sentinel, group: Group, node: Node) -> bool:
    if node.own_copy is Copy.CURRENT and sentinel.follows(node, group.primary):
        return False
    known = {group.history_id, *group.primary.history_ids} - {""}
    if known and node.history_ids and not shards.has_stranger_as_primary(sentinel, group):
        return known.isdisjoint(node.history_ids)
    # The name of a failed primary may have no address any more, so only a link that is up counts against the node.
    has_other_primary = node.primary_link_up and not any(sentinel.follows(node, each) for each in group.nodes())
    return node.own_copy is Copy.BEHIND or has_other_primary


def _has_earlier_history(_: Sentinel, group: Group, node: Node) -> bool:
    """If the primary has failed before it reported its replication ID, those of the replicas stand for it."""
    followers = [each for each in group.replicas.values() if each.role == "slave" and each.history_ids]
    latest = {group.history_id} if group.history_id else {each.history_ids[0] for each in followers}
    return bool(latest) and latest.isdisjoint(node.history_ids)


def _has_last_write(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """A primary that has only lost its disk has its data, and a replica with a link to it has them too."""
    if has_only_lost_its_disk(sentinel, group.primary):
        return node.role == "slave" and node.primary_link_up
    return sightings.has_last_write(sentinel, group, node)


# In the short conditions, `s` is the sentinel, `g` the group and `n` the node.
RULES: Final = (
    Rule("member", _is_member, Copy.CURRENT, "is in the in-sync set"),
    Rule("no-member", lambda s, g, _: record.active(s, g) is not None, Copy.NONE, "is not in the in-sync set"),
    Rule("successor", lambda s, g, n: n is successors.find(s, g), Copy.CURRENT, "has taken over already"),
    Rule("first-copy", lambda _s, _g, n: lacks_first_copy(n), Copy.NONE, "has no complete copy of the data"),
    Rule("other-shard", shards.belongs_elsewhere, Copy.NONE, "belongs to another shard"),
    Rule("no-link", lambda s, g, _: has_only_lost_its_disk(s, g.primary), Copy.STALE, "has no link to the primary"),
    Rule("own-primary", lambda _s, _g, n: n.role == "master", Copy.STALE, "has started as a primary, or was replaced"),
    Rule(
        "restarted",
        lambda _s, _g, n: not n.has_had_stream or n.own_copy is Copy.STALE,
        Copy.STALE,
        "has not synchronized since its start or demotion, and its files do not tell how much was written after them",
    ),
    Rule("missed", lambda _, g, n: sightings.lacks_writes(g, n, n.lineage), Copy.STALE, "lacks writes of the primary"),
    Rule("left-early", sightings.has_left_early, Copy.STALE, "may have lost its link long before the failure"),
    Rule("other-origin", _has_other_origin, Copy.STALE, "has its data from a primary outside this group"),
    Rule("earlier-primary", _has_earlier_history, Copy.BEHIND, "has not followed the latest primary yet"),
    Rule("follower", lambda *_: True, Copy.CURRENT, "has followed the primary"),
)


def judge(sentinel: Sentinel, group: Group, node: Node) -> Copy:
    copy = deciding_rule(sentinel, group, node).copy
    if copy in (Copy.CURRENT, Copy.NONE) or has_only_lost_its_disk(sentinel, group.primary):
        return copy
    for other in group.replicas.values():
        point = other.final_point
        if point is None or point.silent_since_ms != _silent_since_ms(group):
            continue
        if point.is_after_return and contains(point.lineage, node.lineage):
            # The primary serves again, so only a node with more data than it has returned with may replace it.
            continue
        if contains(node.lineage, point.lineage) and not sightings.lacks_writes(group, other, point.lineage):
            copy = min(copy, point.copy)
    return max(copy, Copy.BEHIND) if node.was_demoted else copy


def deciding_rule(sentinel: Sentinel, group: Group, node: Node) -> Rule:
    """Return the rule for `node` alone, without the final points of the replicas."""
    lacks_nothing = node is group.primary or node.was_promoted or _has_last_write(sentinel, group, node)
    rules = (rule for rule in RULES if not (lacks_nothing and rule.copy is Copy.STALE))
    return next(rule for rule in rules if rule.applies(sentinel, group, node))


def note_final_point(sentinel: Sentinel, group: Group, node: Node) -> None:
    """Remember how far a replica has come, if the primary is silent. Call this after its INFO."""
    since_ms = _silent_since_ms(group)
    if not node.primary_link_up:
        node.seen_without_link_ms = sentinel.now_ms
    if since_ms is not None and node.has_had_stream:
        has_reconnected = node.primary_link_up and node.seen_without_link_ms >= since_ms
        is_after_return = has_reconnected and sentinel.follows(node, group.primary)
        copy = deciding_rule(sentinel, group, node).copy
        node.final_point = FinalPoint(since_ms, node.lineage, copy, is_after_return)


def _silent_since_ms(group: Group) -> int | None:
    times_ms = (group.primary.link.waiting_since_ms, group.primary.down_since_ms)
    return min((each for each in times_ms if each is not None), default=None)


def has_older_data(group: Group, node: Node) -> bool:
    """Return whether `node` follows a primary that had less data than another replica, and has not written since."""
    return any(
        contains(other.lineage, node.lineage) and not contains(node.lineage, other.lineage)
        for other in group.replicas.values()
        if other.role == "slave" and set(node.history_ids[:1]).isdisjoint(other.history_ids)
    )


def expects_better(group: Group, copy: Copy) -> bool:
    """Return whether files can bring back better data. If the primary has never answered, the others are the guide."""
    primary = group.primary
    if primary.keeps_files is None:
        return any(node.keeps_files for node in group.replicas.values())
    if primary.keeps_files and not group.cluster and lacks_first_copy(primary):
        # It has returned empty, as the replica that its configuration makes it. Its predecessor may still be away, or
        # may be back and have yet to answer INFO. So only if all nodes are empty is there nothing to wait for.
        others = group.replicas.values()
        return copy is Copy.NONE and any(
            each.down_since_ms is not None or not lacks_first_copy(each) for each in others
        )
    return primary.keeps_files


def has_only_lost_its_disk(sentinel: Sentinel, primary: Node) -> bool:
    """Return whether the primary refuses writes because of its files. It has its data, and replicas can copy that."""
    link = primary.link
    # The connection may be closed: it is renewed again and again while no valid answer comes.
    is_current = sentinel.now_ms - link.last_pong_ms <= _DISK_ERROR_VALID_MS
    return is_current and primary.role == "master" and link.last_disk_error_ms == link.last_pong_ms
