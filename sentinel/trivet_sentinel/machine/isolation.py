"""A cluster primary that answers the sentinels, but that the other nodes cannot reach on the cluster bus.

Such a primary refuses all commands on keys, and its replicas wait for the sentinels. So it counts as down while two
reports agree:

    another node    lists the primary as failed in CLUSTER SHARDS, and one of its replicas as working
    the primary     reports `cluster_state:fail`

One report is not enough. The mark of a failure outlasts the return of a node. And a primary also reports `fail` if
other shards are down, where a failover would not help.
"""

from typing import Final

from trivet_sentinel.machine import links
from trivet_sentinel.machine.events import Reply
from trivet_sentinel.machine.state import Group, Link, Node, Sentinel
from trivet_wire.cluster_shards import Shard
from trivet_wire.reply_parsing import info_fields

# The shards are listed twice a second, but the primary's own list does not count.
_REPORT_VALID_MS: Final = 2500


def check(sentinel: Sentinel, group: Group, shard: Shard, asked: Link) -> None:
    """Call this with each listing of the group's shard. `asked` is the link to the node that has sent it."""
    primary = group.primary
    if asked is primary.link:
        return
    for listed in shard.nodes:
        node = sentinel.find_node(group, listed.address)
        if node is not None:
            node.has_failed_on_bus = listed.has_failed
    if primary.has_failed_on_bus and not all(replica.has_failed_on_bus for replica in group.replicas.values()):
        links.send(sentinel, primary.link, ("CLUSTER", "INFO"), lambda reply: _note(sentinel, group, primary, reply))
    else:
        primary.isolated_since_ms = None


def _note(sentinel: Sentinel, group: Group, primary: Node, reply: Reply) -> None:
    if _fields(reply).get("cluster_state") != "fail":
        primary.isolated_since_ms = None
    elif primary.isolated_since_ms is None or sentinel.now_ms - primary.isolated_ms > _REPORT_VALID_MS:
        primary.isolated_since_ms = sentinel.now_ms
    primary.isolated_ms = sentinel.now_ms
    sentinel.request_review(group)


def seems_cut_off(reply: Reply) -> bool:
    """Return whether CLUSTER INFO is that of a node that serves no keys, and whose suspicions no majority shares."""
    fields = _fields(reply)
    return fields.get("cluster_state") == "fail" and fields.get("cluster_slots_pfail", "0") != "0"


def _fields(reply: Reply) -> dict[str, str]:
    return info_fields(reply) if isinstance(reply, bytes) else {}


def is_isolated(sentinel: Sentinel, group: Group) -> bool:
    """Return whether both reports have held for down-after-milliseconds, and are recent."""
    primary = group.primary
    if primary.isolated_since_ms is None or sentinel.now_ms - primary.isolated_ms > _REPORT_VALID_MS:
        return False
    return primary.isolated_ms - primary.isolated_since_ms >= group.settings.down_after_ms
