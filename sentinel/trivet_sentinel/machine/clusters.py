"""Clusters: finds the shards of a cluster and their nodes, and keeps a group for each shard.

The sentinel asks one node for CLUSTER SHARDS, and another one if that node is silent or cut off.
The group of a shard is named CLUSTER-ID: the ID is the first eight hexadecimal digits of the shard's ID, from CLUSTER
SHARD-IDS. Redis does not have that command. Then the ID is the shard's first slot.

The node's view may be old, so the sentinel checks some of it. It accepts new nodes and shards at once. It accepts a new
primary only if that node's own INFO says so. In addition, the present primary must be down or report that it is a
replica. A new primary that is down is accepted if the present one follows it. The sentinel removes a shard only after
several replies in a row have given all slots to other shards.
(Redis documentation, CLUSTER SHARDS and CLUSTER INFO.)
"""

from typing import Final

import attrs

from trivet_sentinel.machine import election, groups, isolation, links, record
from trivet_sentinel.machine.events import Reply
from trivet_sentinel.machine.shards import belongs_elsewhere
from trivet_sentinel.machine.state import Cluster, Group, Link, Sentinel, Settings
from trivet_wire.addresses import Address, host_as_heard
from trivet_wire.cluster_shards import Shard, ShardNode, parse_shards
from trivet_wire.reply_parsing import as_dict, info_fields
from trivet_wire.slots import SLOT_COUNT

POLL_PERIOD_MS: Final = 2000
POLL_PERIOD_TROUBLE_MS: Final = 500
POLL_PERIOD_FORMING_MS: Final = 100
# After this time without an answer, another node is asked.
SILENCE_MS: Final = 1000
MISSING_POLLS_MAX: Final = 3
MISSING_POLLS_MAX_DEMOTED: Final = 300


def add_cluster(sentinel: Sentinel, name: str, seed: Address, settings: Settings) -> Cluster:
    """Start to monitor the cluster of the node at `seed`."""
    cluster = Cluster(name, seed, settings)
    sentinel.clusters[name] = cluster
    return cluster


def remove_cluster(sentinel: Sentinel, cluster: Cluster) -> None:
    """Stop monitoring a cluster and its shards."""
    for group in groups_of(sentinel, cluster):
        groups.remove_group(sentinel, group)
    del sentinel.clusters[cluster.name]
    sentinel.topology_changed = True
    sentinel.save()


def groups_of(sentinel: Sentinel, cluster: Cluster) -> list[Group]:
    """Return the groups of the cluster's shards."""
    return [group for group in sentinel.groups.values() if group.cluster == cluster.name]


def poll_if_due(sentinel: Sentinel, cluster: Cluster) -> None:
    """Ask one of the cluster's nodes for the shards, if the latest reply is too old."""
    link = _choose_link(sentinel, cluster)
    links.open_if_due(sentinel, link)
    period_ms = _poll_period_ms(sentinel, cluster)
    due = (cluster.asked_ms or 0) + period_ms
    if cluster.asked_ms is not None and sentinel.now_ms < due - links.slack_ms(sentinel, period_ms):
        sentinel.wake_at(due)
    elif link.is_open:
        links.send(sentinel, link, ("CLUSTER", "INFO"), lambda reply: _handle_cluster_info(sentinel, cluster, reply))
        links.send(sentinel, link, ("CLUSTER", "SHARD-IDS"), lambda reply: _handle_shard_ids(cluster, reply))
        request = ("CLUSTER", "SHARDS")
        if links.send(sentinel, link, request, lambda reply: _handle_shards(sentinel, cluster, link, reply)):
            cluster.asked_ms = sentinel.now_ms
        sentinel.wake_at(sentinel.now_ms + period_ms)


def _poll_period_ms(sentinel: Sentinel, cluster: Cluster) -> int:
    """Return the time between requests: shorter while there are no shards, or a shard lacks a primary or replicas."""
    shards = groups_of(sentinel, cluster)
    if not shards:
        return POLL_PERIOD_TROUBLE_MS if cluster.refusal else POLL_PERIOD_FORMING_MS
    is_primary_missing = any(
        group.primary.down_since_ms is not None or group.primary.role != "master" or group.primary.has_failed_on_bus
        for group in shards
    )
    is_replica_missing = any(not group.replicas for group in shards)
    return POLL_PERIOD_TROUBLE_MS if is_primary_missing or is_replica_missing or cluster.is_cut_off else POLL_PERIOD_MS


def _choose_link(sentinel: Sentinel, cluster: Cluster) -> Link:
    """Return a link to a node that answers: the latest one, else one of the known nodes, else the seed."""
    if cluster.heard_primaries and not cluster.known_addresses:
        # The seed has lost its files too, and cannot rejoin before a failover that may need this sentinel.
        addresses = [cluster.seed, *cluster.heard_primaries.values()]
        address = addresses[sentinel.now_ms // SILENCE_MS % len(addresses)]
        link = links.link_to(sentinel, address, cluster.settings.credentials)
    elif cluster.link is not None and _is_responsive(sentinel, cluster.link):
        return cluster.link
    else:
        link = _next_link(sentinel, cluster) or links.link_to(sentinel, cluster.seed, cluster.settings.credentials)
    _use_link(sentinel, cluster, link)
    return link


def _next_link(sentinel: Sentinel, cluster: Cluster) -> Link | None:
    """Return a link to the known node after the present one that answers, or None if there is no other."""
    known = cluster.known_addresses
    start = known.index(cluster.link.address) if cluster.link is not None and cluster.link.address in known else 0
    for address in known[start:] + known[:start]:
        link = sentinel.links.get((address, False, cluster.settings.credentials))
        if link is not None and link is not cluster.link and _is_responsive(sentinel, link):
            return link
    return None


def _use_link(sentinel: Sentinel, cluster: Cluster, link: Link) -> None:
    if cluster.link is not link:
        cluster.link = link
        cluster.asked_ms = None
        sentinel.topology_changed = True


def _is_responsive(sentinel: Sentinel, link: Link) -> bool:
    since = link.waiting_since_ms
    return link.is_open and (since is None or sentinel.now_ms - since < SILENCE_MS)


def _handle_cluster_info(sentinel: Sentinel, cluster: Cluster, reply: Reply) -> None:
    """Raise our epoch to the cluster's. A promoted node takes our epoch as its config epoch."""
    cluster.is_cut_off = isolation.seems_cut_off(reply)
    cluster.loading_error = reply if isinstance(reply, Exception) and str(reply).startswith("LOADING") else None
    if isinstance(reply, bytes):
        epoch = info_fields(reply).get("cluster_current_epoch", "")
        if epoch.isdigit():
            election.raise_epoch(sentinel, int(epoch))


def _handle_shard_ids(cluster: Cluster, reply: Reply) -> None:
    if isinstance(reply, list):
        cluster.shard_ids = {node.decode(): shard.decode() for node, shard in as_dict(reply).items()}


def _shards_as_heard(reply: Reply, link: Link) -> list[Shard]:
    """Nodes of one machine can know each other by loopback addresses, which other sentinels cannot use."""

    def as_heard(node: ShardNode) -> ShardNode:
        host = host_as_heard(node.address.host, link.address.host)
        return node if host == node.address.host else attrs.evolve(node, address=Address(host, node.address.port))

    return [Shard(each.slots, tuple(map(as_heard, each.nodes)), each.id) for each in parse_shards(reply, link.address)]


def _handle_shards(sentinel: Sentinel, cluster: Cluster, link: Link, reply: Reply) -> None:
    if sentinel.clusters.get(cluster.name) is not cluster:
        return
    cluster.answered_ms = sentinel.now_ms
    if cluster.loading_error is not None or isinstance(reply, Exception):
        _handle_refusal(sentinel, cluster, link, str(cluster.loading_error or reply))
        return
    cluster.refusal = ""
    shards = _monitored_shards(sentinel, cluster, _shards_as_heard(reply, link)) if isinstance(reply, list) else []
    member = _link_to_member(sentinel, cluster, link, shards)
    if member is not None:
        _use_link(sentinel, cluster, member)
        cluster.asked_ms = sentinel.now_ms
        return
    known = [node.address for shard in shards for node in shard.nodes]
    sentinel.external_endpoints.update(
        {node.address: node.external_endpoint for shard in shards for node in shard.nodes if node.external_endpoint}
    )
    if known and known != cluster.known_addresses:
        cluster.known_addresses = known
        sentinel.save()
    headless = {_shard_id(cluster, each) for each in shards if not each.primary or each.primary.has_failed}
    for group in groups_of(sentinel, cluster):
        # A successor that has lost its files is not listed, but the former primary still follows its address.
        if group.shard_id in headless and group.primary.role == "slave":
            _update_primary(sentinel, group, Address(group.primary.primary_host, group.primary.primary_port))
    for shard in shards:
        if shard.primary is not None:
            isolation.check(sentinel, _update_group(sentinel, cluster, shard, shard.primary), shard, link)
        elif shard.nodes and _needs_first_group(sentinel, cluster, shard):
            _update_group(sentinel, cluster, shard, shard.nodes[0])
    if sum(last + 1 - first for shard in shards for first, last in shard.slots) == SLOT_COUNT:
        _remove_missing_shards(sentinel, cluster, {_shard_id(cluster, shard) for shard in shards})
    if cluster.is_cut_off or any(_is_only_witness(group, link) for group in groups_of(sentinel, cluster)):
        _ask_another_later(sentinel, cluster, link)


def _needs_first_group(sentinel: Sentinel, cluster: Cluster, shard: Shard) -> bool:
    """A primary that has lost its files is not listed. Its synchronous replica needs the votes of new sentinels."""
    ours = groups_of(sentinel, cluster)
    is_known = _shard_id(cluster, shard) in {group.shard_id for group in ours}
    return not is_known and any(record.active(sentinel, group) is not None for group in ours)


def _is_only_witness(group: Group, link: Link) -> bool:
    """Return whether we know the primary's last offset only from its replica at `link`, which may have missed it."""
    return group.primary.link.last_ready_ms < 0 and any(node.link is link for node in group.replicas.values())


def _link_to_member(sentinel: Sentinel, cluster: Cluster, link: Link, shards: list[Shard]) -> Link | None:
    """Return the link to a better node to ask, if the reply on `link` has none of our shards.

    That node has lost its files, or belongs to another cluster. If all nodes are such, the cluster was formed anew.
    """
    ours = groups_of(sentinel, cluster)
    if not {group.shard_id for group in ours}.isdisjoint(_shard_id(cluster, shard) for shard in shards):
        return None
    members = (node for group in ours for node in group.nodes() if node.own_shard_id == group.shard_id)
    others = [node.link for node in members if node.link is not link and _is_responsive(sentinel, node.link)]
    return sentinel.random.choice(others) if others else None


def _monitored_shards(sentinel: Sentinel, cluster: Cluster, listed: list[Shard]) -> list[Shard]:
    """Return the shards with slots. With synchronous replication also the others: they need a record to get slots."""
    shards = [shard for shard in listed if shard.slots]
    if any(record.active(sentinel, group) for group in groups_of(sentinel, cluster)):
        ids = {"", *(_shard_id(cluster, shard) for shard in shards)}
        for shard in listed:
            shard_id = cluster.shard_ids.get(shard.primary.id, "") if shard.primary else ""
            if not shard.slots and shard_id not in ids:
                ids.add(shard_id)
                shards.append(shard)
    return shards


def _handle_refusal(sentinel: Sentinel, cluster: Cluster, link: Link, refusal: str) -> None:
    """Log why a node refuses to name the shards. Ask another one after the usual time: each has users of its own."""
    if refusal != cluster.refusal:
        sentinel.log(f"{link.address} refuses CLUSTER SHARDS for cluster {cluster.name}: {refusal}")
    cluster.refusal = refusal
    _ask_another_later(sentinel, cluster, link)


def _ask_another_later(sentinel: Sentinel, cluster: Cluster, link: Link) -> None:
    other = _next_link(sentinel, cluster)
    if other is not None and link is cluster.link:
        _use_link(sentinel, cluster, other)
        cluster.asked_ms = sentinel.now_ms


def _shard_id(cluster: Cluster, shard: Shard) -> str:
    """Return the shard's ID: 40 hexadecimal digits, or 8 made from the first slot if the nodes do not tell it."""
    told = [cluster.shard_ids[node.id] for node in shard.nodes if node.id in cluster.shard_ids]
    return told[0] if told else f"{min(shard.slots)[0]:08x}"


def _update_group(sentinel: Sentinel, cluster: Cluster, shard: Shard, listed: ShardNode) -> Group:
    shard_id = _shard_id(cluster, shard)
    name = f"{cluster.name}-{shard_id[:8]}"
    group = sentinel.groups.get(name)
    if group is None:
        settings = attrs.evolve(cluster.settings)
        group = groups.add_group(sentinel, name, listed.address, settings, cluster=cluster.name, shard_id=shard_id)
        groups.announce_monitor(sentinel, group)
    for listed_node in shard.nodes:
        node = sentinel.find_node(group, listed_node.address)
        if node is None:
            node = groups.add_replica(sentinel, group, listed_node.address)
        node.node_id = listed_node.id
        node.other_port = listed_node.other_port
        node.gossiped_offset = max(node.gossiped_offset, listed_node.offset)
        node.missing_polls = 0
    _remove_missing_replicas(sentinel, group, shard)
    _update_primary(sentinel, group, listed.address)
    return group


def _remove_missing_replicas(sentinel: Sentinel, group: Group, shard: Shard) -> None:
    """Remove replicas that have left the shard or their address. A former primary gets more time to come back."""
    present = [sentinel.find_node(group, node.address) for node in shard.nodes]
    for replica in list(group.replicas.values()):
        if any(replica is node for node in present):
            continue
        replica.missing_polls += 1
        may_return = replica.was_demoted and not belongs_elsewhere(sentinel, group, replica)
        limit = MISSING_POLLS_MAX_DEMOTED if may_return else MISSING_POLLS_MAX
        if replica.missing_polls > limit and group.failover is None and group.primary.down_since_ms is None:
            groups.remove_replica(sentinel, group, replica)


def _update_primary(sentinel: Sentinel, group: Group, listed: Address) -> None:
    """Switch to the listed primary, if the cluster or an operator has replaced the primary without a sentinel."""
    node = sentinel.find_node(group, listed)
    if node is None or node is group.primary or not record.may_be_primary(sentinel, group, node):
        return
    if group.failover is not None and group.failover.promoted is not None:
        return
    has_stepped_down = group.primary.role == "slave" or group.primary.down_since_ms is not None
    if node.down_since_ms is not None and group.primary.role == "slave" and sentinel.follows(group.primary, node):
        # It has failed before it could report its new role. Only as the group's primary can it be replaced.
        groups.switch_primary(sentinel, group, node)
    elif node.role != "master":
        node.info_sent_ms = None
        group.primary.info_sent_ms = None
        sentinel.request_review(group)
    elif has_stepped_down and not (node.was_demoted and node.down_since_ms is not None):
        # A replaced primary that is still down has never reported another role.
        groups.switch_primary(sentinel, group, node)


def _remove_missing_shards(sentinel: Sentinel, cluster: Cluster, present: set[str]) -> None:
    """Stop monitoring shards that are missing in several replies in a row. The replies must cover all slots."""
    for group in groups_of(sentinel, cluster):
        if group.shard_id in present:
            cluster.missing_polls.pop(group.shard_id, None)
            continue
        missing = cluster.missing_polls.get(group.shard_id, 0) + 1
        cluster.missing_polls[group.shard_id] = missing
        if missing > MISSING_POLLS_MAX and group.failover is None:
            groups.remove_group(sentinel, group)
            del cluster.missing_polls[group.shard_id]
