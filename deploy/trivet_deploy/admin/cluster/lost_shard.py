"""Gives up a shard whose data are lost for good, so that its slots are served again, empty.

    1. make sure that no node of the shard answers, here or to any other node
    2. all nodes forget the shard, and end their moves to it        CLUSTER FORGET, CLUSTER CANCELSLOTMIGRATIONS
    3. other primaries, or a new one, take the slots                CLUSTER ADDSLOTSRANGE, CLUSTER BUMPEPOCH
    4. the new primary gets its replicas                            CLUSTER REPLICATE

The new epoch outdates the lost claim for nodes that are down now. Sentinels drop a shard by themselves when others have
all its slots. The cluster is not whole meanwhile, and another shard can be down too, so this module asks each node
instead of waiting for a settled view. After an interruption, the slots without an owner show what is left to do.
"""

from collections.abc import Sequence
from typing import Final

import attrs

from trivet_client import ConnectionRejected
from trivet_deploy.admin.cluster import functions, membership, preparation
from trivet_deploy.admin.cluster.costs import SLOTS
from trivet_deploy.admin.cluster.display import Proposal
from trivet_deploy.admin.cluster.operation import Operation
from trivet_deploy.admin.cluster.plan import Move
from trivet_deploy.admin.cluster.rebalancing import Progress
from trivet_deploy.admin.cluster.sentinels import FindSentinels, wait_until_dropped, wait_until_watched
from trivet_deploy.admin.cluster.view import (
    ClusterConnections,
    ClusterProblem,
    ClusterView,
    connection_problem,
    parse_exports,
    wait_until_none,
)
from trivet_deploy.admin.queries.connection import UNREACHABLE, ServerConnection, describe, server_connections
from trivet_deploy.admin.queries.sampling import ask_cluster_nodes, ask_node
from trivet_deploy.model.cluster_nodes import NodeView, own_view, ranges_of, slots_text
from trivet_deploy.model.info import sync_problem
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import as_dict, info_fields
from trivet_wire.slots import SLOT_COUNT

# In a plan, the owner of the slots that are given up.
_LOST: Final = "lost"
# In place of a node's name: the nodes have forgotten the shard already.
FORGOTTEN: Final = "forgotten"
_SILENT_FLAGS: Final = ("fail", "fail?", "noaddr")
_IF_IT_RETURNS: Final = (
    "the cluster ignores a lost node that returns. To get its keys back, give its files to `trivet restore --replace`"
)


@attrs.define
class _Survey:
    """What the nodes say. All dicts have the IDs of nodes as their keys.

    `views` has the CLUSTER NODES of each node that answers. `refusing` nodes answer with an error.
    """

    known: dict[str, NodeView] = attrs.field(factory=dict)
    views: dict[str, list[NodeView]] = attrs.field(factory=dict)
    refusing: dict[str, str] = attrs.field(factory=dict)
    shard_ids: dict[str, str] = attrs.field(factory=dict)

    @property
    def silent(self) -> list[NodeView]:
        return [node for node in self.known.values() if node.id not in self.views and node.id not in self.refusing]

    def shard_of(self, node: NodeView) -> list[NodeView]:
        """Return all nodes that any node regards as copies of the same data."""
        entries = [entry for view in self.views.values() for entry in view]
        ids, count = {node.id}, 0
        while count != len(ids):
            count = len(ids)
            shards = {self.shard_ids.get(each) for each in ids} - {None, ""}
            ids.update(each for each, shard in self.shard_ids.items() if shard in shards)
            for entry in entries:
                if entry.primary_id and not ids.isdisjoint((entry.id, entry.primary_id)):
                    ids.update((entry.id, entry.primary_id))
        return [each for each in self.known.values() if each.id in ids]

    def without(self, lost: Sequence[NodeView]) -> ClusterView:
        """Return the nodes that answer, as they see themselves. _LOST owns the slots that only `lost` nodes claim."""
        gone = {node.id for node in lost}
        answering = [node for node in self.known.values() if node.id in self.views]
        nodes = {node.id: attrs.evolve(own_view(self.views[node.id]), address=node.address) for node in answering}
        claims = {(entry.id, entry.slots): entry for view in self.views.values() for entry in view}
        owners = [_LOST] * SLOT_COUNT
        for node in (*(entry for entry in claims.values() if entry.id not in gone), *nodes.values()):
            for slot in node.owned_slots():
                owners[slot] = node.id
        return ClusterView(nodes, owners)


def give_up_shard(entry: Address, name: str, heirs: Sequence[Address], find_sentinels: FindSentinels) -> Operation:
    """Give up the shard of the node `name`, which is an address, an ID or FORGOTTEN.

    The first of the `heirs` gets the slots, and the others become its replicas. Without any, the primaries share them.
    """

    async def propose(cluster: ClusterConnections) -> Proposal:
        survey, lost = await _find_lost(cluster, name, heirs)
        view = survey.without(lost)
        new = await _find_heirs(cluster, view, heirs)
        steps = [f"all nodes forget {', '.join(map(_label, lost))}"] if lost else []
        for node in new:
            steps += (await preparation.find_needs(cluster, view, node.address)).steps()
            steps += [] if node.id in view.nodes else [f"{node.address} joins the cluster"]
        moves = await _share_out(cluster, view, new[:1])
        if slots := sorted(slot for move in moves for slot in move.slots):
            steps.append(f"the keys of slots {slots_text(slots)} are given up, and the slots are served again, empty")
        view.nodes |= {node.id: node for node in new[:1]}
        after = [f"{node.address} becomes a replica of {new[0].address}" for node in new[1:]]
        return Proposal(view, SLOTS, [1] * SLOT_COUNT, moves, before=steps, after=[*after, _IF_IT_RETURNS])

    async def run(cluster: ClusterConnections, _costs: Sequence[int], progress: Progress) -> None:
        # A node can have returned while the user has read the plan.
        survey, lost = await _find_lost(cluster, name, heirs)
        view = survey.without(lost)
        new = await _find_heirs(cluster, view, heirs)
        absent = [node for node in survey.known.values() if node.id not in view.nodes and node not in lost]
        await _forget(cluster, lost, view, absent)
        for node in new[:1]:
            await _join(cluster, view, node, absent)
        view = (await _survey(cluster)).without(lost)
        for move in await _share_out(cluster, view, new[:1]):
            await _take(cluster, view, move)
            progress.note(f"{view.name(move.target)} has taken slots {slots_text(move.slots)}")
        await _wait_until_served(cluster, view, is_whole=not any(node.slots for node in absent))
        for node in new[1:]:
            await _join(cluster, view, node, absent, new[0].id)
            await membership.replicate(cluster, node.address, new[0].id)
        shard_ids = [survey.shard_ids[node.id] for node in lost if survey.shard_ids.get(node.id)]
        await _wait_for_sentinels(cluster, find_sentinels, view, shard_ids, heirs)

    return Operation(entry, propose, run)


def _label(node: NodeView) -> str:
    """A node has no address after another one has answered there."""
    return f"{node.id[:8]} at {node.address}" if node.address.port else node.id[:8]


async def _survey(cluster: ClusterConnections) -> _Survey:
    """Ask each node that any node knows. Raises ClusterProblem if the entry does not answer."""
    survey = _Survey()
    try:
        listed = await ask_cluster_nodes(cluster.connection(cluster.entry))
    except (*UNREACHABLE, ErrorReply, ConnectionRejected) as error:
        raise connection_problem(cluster.entry, error) from error

    async def ask(server: ServerConnection) -> None:
        try:
            nodes = await ask_cluster_nodes(server)
            (shard_ids,) = await server.call_all([("CLUSTER", "SHARD-IDS")])
        except (ErrorReply, ConnectionRejected) as error:
            survey.refusing[server.name] = describe(error)
        except UNREACHABLE:
            pass
        else:
            # Another node can have taken the address.
            if own_view(nodes).id == server.name:
                survey.views[server.name] = nodes
                if not isinstance(shard_ids, ErrorReply):
                    survey.shard_ids |= {node.decode(): shard.decode() for node, shard in as_dict(shard_ids).items()}

    while new := {node.id: node for node in listed if node.id not in survey.known and "handshake" not in node.flags}:
        survey.known |= new
        named = [(node.id, node.address) for node in new.values() if node.address.port]
        runtime = cluster.runtime
        async with server_connections(named, cluster.options, runtime) as servers, runtime.open_nursery() as nursery:
            for server in servers:
                nursery.start_soon(ask, server)
        listed = [node for view in survey.views.values() for node in view]
    return survey


async def _find_lost(
    cluster: ClusterConnections, name: str, heirs: Sequence[Address]
) -> tuple[_Survey, list[NodeView]]:
    """Return the nodes of the lost shard; none if an earlier call has removed them. Raises ClusterProblem."""
    survey = _Survey()
    lost: list[NodeView] = []

    async def still_reached() -> str:
        nonlocal survey, lost
        survey = await _survey(cluster)
        lost = _choose_shard(survey, name, heirs)
        ids = {node.id for node in lost}
        for viewer, view in survey.views.items():
            for node in view:
                if node.id in ids and node.flags.isdisjoint(_SILENT_FLAGS):
                    return f"nothing was changed, because {survey.known[viewer].address} still reaches {_label(node)}"
        return ""

    # The nodes need their `cluster-node-timeout` to notice a failure.
    await wait_until_none(still_reached, runtime=cluster.runtime)
    return survey, lost


def _choose_shard(survey: _Survey, name: str, heirs: Sequence[Address]) -> list[NodeView]:
    """Return the nodes of the shard that `name` belongs to. Raises ClusterProblem unless it can be given up."""
    named = [node for node in survey.known.values() if str(node.address) == name or node.id.startswith(name)]
    # After an interruption, an heir has the address of the lost node.
    named = [node for node in named if not (node.id in survey.views and node.address in heirs)]
    shard = survey.shard_of(named[0]) if len(named) == 1 else []
    _check_silent(survey, shard)
    view = survey.without(shard)
    if not any(node.slots for node in view.primaries):
        raise ClusterProblem(
            "no other shard answers. Name a node of a working shard as the last address. "
            "If all shards are lost, `trivet form` makes a new cluster of empty nodes"
        )
    is_begun = _LOST in view.owners or any(node.slots and node.address in heirs[:1] for node in view.primaries)
    if not shard and not (name == FORGOTTEN and is_begun):
        silent = ", ".join(map(_label, survey.silent))
        others = f"these do not answer: {silent}" if silent else "all its nodes answer"
        advice = f". To finish an interrupted call, write `{FORGOTTEN}` in its place" if is_begun else ""
        raise ClusterProblem(f"{name!r} is not one node of this cluster; {others}{advice}")
    return shard


def _check_silent(survey: _Survey, shard: Sequence[NodeView]) -> None:
    """Raise ClusterProblem if a node of the shard answers."""
    for node in shard:
        if node.id in survey.refusing:
            raise ClusterProblem(f"the shard is not lost: {node.address} answers: {survey.refusing[node.id]}")
    answering = [(node.address, own_view(survey.views[node.id])) for node in shard if node.id in survey.views]
    for address, itself in sorted(answering, key=lambda pair: pair[1].is_replica):
        if not itself.is_replica:
            advice = "`trivet cluster remove-node` removes a node, and keeps all keys"
            raise ClusterProblem(f"the shard is not lost: its primary {address} answers. {advice}")
        raise ClusterProblem(
            f"the shard is not lost: its replica {address} answers, and can take over with the keys that it has. "
            "If it does not do that by itself, `trivet cluster check` names the command"
        )


async def _find_heirs(cluster: ClusterConnections, view: ClusterView, addresses: Sequence[Address]) -> list[NodeView]:
    """Return the nodes at these addresses. Raises ClusterProblem if one is needed elsewhere."""
    heirs: list[NodeView] = []
    for address in addresses:
        node = attrs.evolve(await membership.find_candidate(cluster, view, address), address=address)
        if any(node.id == other.id for other in heirs):
            raise ClusterProblem(f"--to names the node at {address} twice")
        if (node.is_replica and node.primary_id not in [each.id for each in heirs[:1]]) or (heirs and node.slots):
            raise ClusterProblem(f"{address} belongs to another shard. Start an empty node")
        heirs.append(node)
    return heirs


async def _share_out(cluster: ClusterConnections, view: ClusterView, heirs: Sequence[NodeView]) -> list[Move]:
    """Return who takes the lost slots. A primary that has got keys of a slot in an unfinished move takes that slot."""
    left = [slot for slot, owner in enumerate(view.owners) if owner == _LOST]
    shares: dict[str, list[int]] = {}
    for node in view.primaries:
        counts = await cluster.connection(node.address).call_all([("CLUSTER", "COUNTKEYSINSLOT", one) for one in left])
        has_keys = {slot: isinstance(count, int) and count > 0 for slot, count in zip(left, counts, strict=True)}
        shares[node.id] = [slot for slot in left if has_keys[slot]]
        left = [slot for slot in left if not has_keys[slot]]
    takers = heirs or [node for node in view.primaries if node.slots]
    for index, node in enumerate(takers):
        first, end = (len(left) * each // len(takers) for each in (index, index + 1))
        shares.setdefault(node.id, []).extend(left[first:end])
    return [Move(_LOST, node_id, tuple(sorted(slots))) for node_id, slots in shares.items() if slots]


async def _forget(
    cluster: ClusterConnections, lost: Sequence[NodeView], view: ClusterView, absent: Sequence[NodeView]
) -> None:
    """Let the nodes of `view` forget the lost ones. A source holds the slots that it has offered to them until then."""
    # An interruption must leave the owner of the slots known.
    for node in sorted(lost, key=lambda node: bool(node.slots)):
        await membership.forget(cluster, node.id, list(view.nodes.values()), cluster.notify)
    for primary in view.primaries:
        server = cluster.connection(primary.address)
        (reply,) = await server.call_all([("CLUSTER", "GETSLOTMIGRATIONS")])
        exports = [] if isinstance(reply, ErrorReply) else parse_exports(reply)
        if any(not export.is_over and export.target not in view.nodes for export in exports):
            await server.call("CLUSTER", "CANCELSLOTMIGRATIONS")
    for node in absent if lost else ():
        cluster.warn(f"{_label(node)} does not answer, and still knows the shard. Repeat this when it is back")


async def _join(
    cluster: ClusterConnections, view: ClusterView, node: NodeView, absent: Sequence[NodeView], primary_id: str = ""
) -> None:
    await preparation.provide(cluster, await preparation.find_needs(cluster, view, node.address, primary_id))
    await membership.join(cluster, view, node.address, node.id, [each.id for each in absent])


async def _take(cluster: ClusterConnections, view: ClusterView, move: Move) -> None:
    target = view.nodes[move.target]
    await functions.copy_missing(cluster, next(node.address for node in view.primaries if node.slots), target.address)
    server = cluster.connection(target.address)
    # The epoch comes first, so that an interruption leaves no claim that is older than the lost one.
    await server.call("CLUSTER", "BUMPEPOCH")
    await server.call("CLUSTER", "ADDSLOTSRANGE", *(bound for limits in ranges_of(move.slots) for bound in limits))


async def _wait_until_served(cluster: ClusterConnections, view: ClusterView, *, is_whole: bool) -> None:
    """Wait until all nodes of `view` know the new owners. Only if the cluster `is_whole` can they serve keys."""
    slots = {slot for slot, owner in enumerate(view.owners) if owner == _LOST}

    async def missing() -> str:
        for node in view.nodes.values():
            server = cluster.connection(node.address)
            nodes = await ask_cluster_nodes(server)
            if slots.difference(*(each.owned_slots() for each in nodes)):
                return f"{node.address} does not know the new owners yet. See its log"
            if is_whole and (await ask_node(server)).is_cluster_down:
                return f"the slots have new owners, but {node.address} regards the cluster as down. See its log"
            problem = sync_problem(info_fields(await server.call("INFO", "replication")))
            if problem and not slots.isdisjoint(own_view(nodes).owned_slots()):
                return f"the slots have new owners, but {node.address} does not serve yet: {problem}"
        return ""

    await wait_until_none(missing, runtime=cluster.runtime)


async def _wait_for_sentinels(
    cluster: ClusterConnections,
    find: FindSentinels,
    view: ClusterView,
    shard_ids: Sequence[str],
    heirs: Sequence[Address],
) -> None:
    """Wait until the sentinels have dropped the lost shard, and watch its heirs."""
    try:
        sentinels, options = await find(next(node.address for node in view.primaries if node.slots), cluster.options)
        await wait_until_dropped(cluster, sentinels, options, shard_ids)
        for address in heirs:
            await wait_until_watched(cluster, sentinels, options, address)
    except (*UNREACHABLE, ErrorReply, ConnectionRejected) as error:
        cluster.warn(f"sentinels may still watch the lost shard: {describe(error)}")
