"""Takes nodes back that have lost their data, such as a container whose volume was deleted.

Such a node has a new ID, and the other nodes still know the former one at its address.

    1. a replica replaces the former node, if that owned slots          a failover, or CLUSTER FAILOVER TAKEOVER
    2. the empty node joins, and copies a primary with few replicas     CLUSTER MEET, CLUSTER REPLICATE
    3. all nodes forget the former node                                 CLUSTER FORGET

The sentinels or the primaries' vote usually do the first step. It is done here only if they cannot, or have not for ten
seconds: two promotions at once would lose writes. Each step can be repeated after an interruption.
"""

import re
from collections.abc import Mapping, Sequence, Set
from typing import Final

import attrs

from trivet_deploy.admin.cluster import membership, preparation
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem
from trivet_deploy.admin.queries.connection import UNREACHABLE
from trivet_deploy.admin.queries.sampling import ask_cluster_nodes
from trivet_deploy.model.cluster_nodes import NodeView, own_view
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.lineage import PING_BYTES, Lineage, Position, contains
from trivet_wire.promotion import Copy, describe_copy
from trivet_wire.reply_parsing import as_dict, info_fields

_POLL_INTERVAL_S: Final = 0.1
_FAILOVER_WAIT_S: Final = 10


@attrs.frozen
class _Copy:
    """What a node says about its copy of a shard's data. `info` has the fields of INFO."""

    address: Address
    primary_id: str
    info: Mapping[str, str]

    @property
    def state(self) -> Copy:
        if "copy_state" in self.info:
            return Copy.__members__.get(self.info["copy_state"].upper(), Copy.NONE)
        # Redis does not say it.
        if self.link_down_s != -1:
            return Copy.CURRENT
        return Copy.STALE if any(re.fullmatch(r"db\d+", name) for name in self.info) else Copy.NONE

    @property
    def link_down_s(self) -> int:
        """-1 if it has never reached this primary. Its offset can then be that of another shard."""
        return int(self.info.get("master_link_down_since_seconds", "0"))

    @property
    def rank(self) -> tuple[bool, int, bool, int]:
        return self.is_member, -self.state, self.link_down_s != -1, self.offset

    @property
    def is_member(self) -> bool:
        return self.info.get("sync_is_member") == "1"

    @property
    def offset(self) -> int:
        return int(self.info.get("slave_repl_offset") or self.info.get("master_repl_offset", "0"))

    @property
    def lineage(self) -> Lineage:
        lineage = [Position(self.info.get("master_replid", ""), self.offset)]
        if (end := int(self.info.get("second_repl_offset", "-1"))) > 0:
            lineage.append(Position(self.info["master_replid2"], end - 1))
        return lineage

    def continues(self, other: "_Copy") -> bool:
        """Return whether this copy has all writes of `other`, and more. A member of an in-sync set needs no more."""
        if other.is_member or Copy.NONE in (self.state, other.state):
            return False
        return contains(self.lineage, other.lineage) and not contains(other.lineage, self.lineage)

    @property
    def command_for_loss(self) -> str:
        return "FAILOVER ACCEPT-LOSS" if "sync_state" in self.info else "CLUSTER FAILOVER TAKEOVER"


def former_nodes(nodes: Sequence[NodeView], present_ids: Set[str], addresses: Set[Address]) -> list[NodeView]:
    """Return the nodes that do not exist any more: their addresses belong to nodes with other IDs."""
    return [
        node for node in nodes if node.id not in present_ids and (not node.address.port or node.address in addresses)
    ]


async def take_back(
    cluster: ClusterConnections, present: Mapping[Address, NodeView], wanted: Set[Address], timeout_s: float
) -> None:
    """Let the nodes at the `wanted` addresses be members, and forget the predecessors of all `present` ones.

    `present` are the running nodes as they see themselves. An empty one that is not wanted joins only in the place of
    a former node: otherwise it waits for `add-node`, or has been removed.
    Raises ClusterProblem, and what ServerConnection.call() raises.
    """
    entry = cluster.connection(cluster.entry)
    present_ids, addresses = {node.id for node in present.values()}, present.keys()
    vacancies = len(former_nodes(await ask_cluster_nodes(entry), present_ids, addresses))
    empty = [address for address, node in present.items() if not (node.is_replica or node.slots)]
    empty.sort(key=lambda address: (address not in wanted, address))
    joining = [address for index, address in enumerate(empty) if address in wanted or index < vacancies]
    if not (joining or vacancies):
        return
    deadline = cluster.runtime.now_s() + timeout_s
    while lost := [node for node in former_nodes(await ask_cluster_nodes(entry), present_ids, addresses) if node.slots]:
        is_emptied = _are_all_emptied(await ask_cluster_nodes(entry), present, wanted & set(empty))
        problem = await _replace(cluster, lost[0], joining, is_emptied=is_emptied)
        if cluster.runtime.now_s() > deadline:
            raise ClusterProblem(problem)
        await cluster.runtime.sleep(_POLL_INTERVAL_S)
    for address in joining:
        view = await cluster.settled_view(timeout_s)
        node = await membership.find_candidate(cluster, view, address)
        if node.is_replica or node.slots:
            continue
        # A former node is not marked as failed at once.
        gone = {each.id for each in former_nodes(list(view.nodes.values()), present_ids, addresses)}
        primary_id = await membership.choose_primary(cluster, view, address, node.id, gone)
        await preparation.provide(cluster, await preparation.find_needs(cluster, view, address, primary_id))
        if node.id not in view.nodes:
            await membership.join(cluster, view, address, node.id)
        await membership.replicate(cluster, address, primary_id)
        cluster.notify(f"{address} was empty, and is a replica now")
    view = await cluster.settled_view(timeout_s)
    members = [node for node in view.nodes.values() if node.is_usable]
    for former in former_nodes(list(view.nodes.values()), present_ids, addresses):
        await membership.forget(cluster, former.id, members, cluster.notify)


def _are_all_emptied(nodes: Sequence[NodeView], present: Mapping[Address, NodeView], empty: Set[Address]) -> bool:
    """Return whether the operator has named an `empty` node for each member that is missing.

    Otherwise a missing primary may only be down, while another node has its address, and can return with newer data.
    """
    present_ids = {node.id for node in present.values()}
    missing = {node.id for node in former_nodes(nodes, present_ids, present.keys())}
    silent = [node for node in nodes if not node.is_connected and "handshake" not in node.flags]
    missing.update(node.id for node in silent if node.id not in present_ids)
    return len(missing) <= len(empty)


async def _replace(cluster: ClusterConnections, former: NodeView, empty: Sequence[Address], *, is_emptied: bool) -> str:
    """Let a replica take over, unless a failover does that. Return what the slots still wait for.

    `empty` are the nodes that have lost their files. An old copy takes over only if `former` certainly `is_emptied`.
    Raises ClusterProblem if only the operator can go on.
    """
    slots = " ".join(former.slots)
    shard = await _rest_of_shard(cluster, former)
    copies = [copy for node in shard if node.is_usable and (copy := await _ask_copy(cluster, node.address))]
    answering = {*empty, *(copy.address for copy in copies)}
    down = [node for node in shard if node.address.port and node.address not in answering]
    if not copies:
        heirs = "".join(f" --to {address}" for address in empty[: 1 + len(shard)])
        command = f"trivet cluster give-up-shard {former.id[:8]} {cluster.entry}{heirs}"
        raise ClusterProblem(
            f"the node that owned slots {slots} has lost its data, and no replica {'answers' if down else 'has them'}. "
            f"Start {_names(down) or 'a node of that shard'} with its files. "
            "If they are lost for good, this command serves those slots "
            f"again, empty, and keeps all other keys: `{command}`"
        )
    waiting = f"no replica has taken over slots {slots}"
    if any(copy.primary_id != former.id for copy in copies):
        # A failover has happened, and not all nodes know that yet.
        return waiting
    best = max(copies, key=lambda copy: copy.rank)
    if best.state < Copy.STALE and best.link_down_s < _FAILOVER_WAIT_S and await _can_fail_over(cluster, best):
        return waiting
    # A replica that has restarted calls its copy stale, although it may have more than one that has only lost its link.
    best = max((copy for copy in copies if copy.continues(best)), key=lambda copy: copy.offset, default=best)
    if better := await _may_have_more(cluster, down, best):
        raise ClusterProblem(
            f"slots {slots} wait for node {former.id[:8]} or its replica {_names(better)}, which is down: "
            f"{best.address} {'has less data' if best.state is Copy.CURRENT else describe_copy(best.state)}. "
            "Start one of the missing nodes with its files, and repeat this command. Only if all their files are lost "
            f"for good, send `{best.command_for_loss}` to {best.address}"
        )
    if best.state is Copy.NONE or (best.state is Copy.STALE and not is_emptied):
        lacks = describe_copy(best.state)
        raise ClusterProblem(
            f"slots {slots} wait for node {former.id[:8]}, because its replica {best.address} {lacks}. Start that "
            f"node with its files. If they are lost for good, send `{best.command_for_loss}` to {best.address}"
        )
    (reply,) = await cluster.connection(best.address).call_all([("CLUSTER", "FAILOVER", "TAKEOVER")])
    if isinstance(reply, ErrorReply):
        return f"{waiting}: {best.address} says: {reply}"
    cluster.notify(f"{best.address} takes over slots {slots}, whose primary has lost its data")
    if best.state is Copy.STALE:
        cluster.warn(f"{best.address} was not in sync at that time, so it can lack the latest writes")
    return waiting


def _names(nodes: Sequence[NodeView]) -> str:
    return " or ".join(node.name for node in nodes)


async def _may_have_more(cluster: ClusterConnections, down: Sequence[NodeView], best: _Copy) -> list[NodeView]:
    """Return the replicas that are `down` and worth the wait. Beside a current copy, their last offsets decide that."""
    if not down or best.is_member:
        return []
    if best.state is not Copy.CURRENT:
        return list(down)
    (reply,) = await cluster.connection(cluster.entry).call_all([("CLUSTER", "SHARDS")])
    shards = [] if isinstance(reply, ErrorReply) else reply
    entries = [as_dict(entry) for shard in shards for entry in as_dict(shard)[b"nodes"]]
    offsets = {entry[b"id"].decode(): entry[b"replication-offset"] for entry in entries}
    return [node for node in down if offsets.get(node.id, 0) > best.offset + PING_BYTES]


async def _rest_of_shard(cluster: ClusterConnections, former: NodeView) -> list[NodeView]:
    """Return the replicas of a node, and those that have just taken its place."""
    entry = cluster.connection(cluster.entry)
    nodes = await ask_cluster_nodes(entry)
    (reply,) = await entry.call_all([("CLUSTER", "SHARD-IDS")])
    shards = {} if isinstance(reply, ErrorReply) else as_dict(reply)
    shard = shards.get(former.id.encode())
    others = [node for node in nodes if node.id != former.id]
    return [
        node for node in others if node.primary_id == former.id or (shard and shards.get(node.id.encode()) == shard)
    ]


async def _ask_copy(cluster: ClusterConnections, address: Address) -> _Copy | None:
    """Return None if the node does not answer, or if an empty one answers in its place."""
    server = cluster.connection(address)
    try:
        info = info_fields(await server.call("INFO"))
        itself = own_view(await ask_cluster_nodes(server))
    except (*UNREACHABLE, ErrorReply):
        return None
    return _Copy(address, itself.primary_id, info) if itself.is_replica or itself.slots else None


async def _can_fail_over(cluster: ClusterConnections, copy: _Copy) -> bool:
    """Return whether sentinels watch a replica, or it may ask for votes."""
    requests = [("PUBSUB", "NUMSUB", "__sentinel__:hello"), ("CONFIG", "GET", "cluster-replica-no-failover")]
    sentinels, setting = await cluster.connection(copy.address).call_all(requests)
    if isinstance(sentinels, ErrorReply) or isinstance(setting, ErrorReply):
        return True
    return any(as_dict(sentinels).values()) or b"no" in as_dict(setting).values()
