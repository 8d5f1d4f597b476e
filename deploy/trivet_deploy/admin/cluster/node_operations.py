"""The operations that add, replace and remove a node. `entry` is the address of any member."""

from collections.abc import Sequence
from functools import partial

import attrs

from trivet_client import ConnectionRejected
from trivet_deploy.admin.cluster import membership, placement, preparation, replication_mode, succession
from trivet_deploy.admin.cluster.costs import SLOTS
from trivet_deploy.admin.cluster.display import Proposal
from trivet_deploy.admin.cluster.operation import PLAN_TIMEOUT_S, Metric, Operation, propose_moves, weights_of
from trivet_deploy.admin.cluster.plan import Move, plan_drain, plan_rebalancing
from trivet_deploy.admin.cluster.rebalancing import Progress, carry_out, require_receiver, shard_of
from trivet_deploy.admin.cluster.sentinels import FindSentinels, wait_until_watched
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem, ClusterView
from trivet_deploy.admin.queries.connection import UNREACHABLE, describe
from trivet_deploy.admin.queries.sampling import ask_info
from trivet_deploy.model.cluster_nodes import NodeView
from trivet_deploy.model.info import ASYNC, VOTING_NODES_MIN, has_node_voters, is_mode_named, promise
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.slots import SLOT_COUNT


def add_node(
    entry: Address,
    address: Address,
    metric: Metric,
    find_sentinels: FindSentinels,
    *,
    replica_of: str | None = None,
    replica: bool = False,
) -> Operation:
    """Join the empty node at `address`: as a replica of a given or chosen primary, or with its share of slots."""

    def plan(shard: Sequence[str], view: ClusterView, costs: Sequence[int]) -> list[Move]:
        return plan_rebalancing(view.owners, costs, weights_of(view, {}), [require_receiver(view, shard)])

    async def survey(cluster: ClusterConnections) -> tuple[ClusterView, NodeView, str]:
        cluster.newcomer = address
        view = await cluster.settled_view(PLAN_TIMEOUT_S)
        primary_id = "" if replica_of is None else view.primary_of(view.find(replica_of).id)
        node = await _find_new(cluster, view, address)
        if replica and node.slots:
            primary_id = node.id
        elif replica:
            primary_id = node.primary_id or await membership.choose_primary(cluster, view, address, node.id)
        return view, node, primary_id

    async def propose(cluster: ClusterConnections) -> Proposal:
        view, node, primary_id = await survey(cluster)
        steps = await _joining_steps(cluster, view, node, primary_id)
        if primary_id:
            await _warn_if_together(cluster, view, node, primary_id)
            return _without_moves(view, steps)
        view.nodes.setdefault(node.id, node)
        proposal = await propose_moves(cluster, metric, view, partial(plan, shard_of(view, node.id)))
        return attrs.evolve(proposal, before=steps)

    async def run(cluster: ClusterConnections, costs: Sequence[int], progress: Progress) -> None:
        view, node, primary_id = await survey(cluster)
        await _join(cluster, view, node, primary_id)
        if not primary_id:
            shard = shard_of(view, node.id)
            await carry_out(cluster, lambda view: plan(shard, view, costs), progress)
        await _wait_for_sentinels(cluster, find_sentinels, view, node)

    return Operation(entry, propose, run)


def replace_node(entry: Address, node: str, address: Address, find_sentinels: FindSentinels) -> Operation:
    """Let the empty node at `address` take the place of `node`, which is an address or an ID."""

    async def survey(cluster: ClusterConnections) -> tuple[ClusterView, NodeView, NodeView, str]:
        cluster.newcomer = address
        view = await cluster.settled_view(PLAN_TIMEOUT_S)
        leaver = await membership.find_member(cluster, view, node)
        successor = await _find_new(cluster, view, address)
        return view, leaver, successor, await _primary_for(cluster, view, leaver, successor)

    async def propose(cluster: ClusterConnections) -> Proposal:
        view, leaver, successor, primary_id = await survey(cluster)
        steps = [] if primary_id == successor.id else await _joining_steps(cluster, view, successor, primary_id)
        await _warn_if_together(cluster, view, successor, primary_id, leaver.id)
        return _without_moves(view, steps + _leaving_steps(leaver, successor))

    async def run(cluster: ClusterConnections, _costs: Sequence[int], progress: Progress) -> None:
        view, leaver, successor, primary_id = await survey(cluster)
        if primary_id != successor.id:
            await _join(cluster, view, successor, primary_id)
        if primary_id == leaver.id:
            await succession.hand_over(cluster, leaver, successor)
        await _wait_for_sentinels(cluster, find_sentinels, view, successor)
        await membership.leave(cluster, leaver, progress)

    return Operation(entry, propose, run)


def remove_node(entry: Address, node: str, metric: Metric, find_sentinels: FindSentinels) -> Operation:
    """Let `node`, which is an address or an ID, give its slots and replicas away and leave."""
    # Whether the plan that the user has seen removes a shard.
    drains = False
    # The IDs of that shard's other nodes, if it has slots.
    heirs: list[str] = []

    def plan(node_id: str, view: ClusterView, costs: Sequence[int]) -> list[Move]:
        for heir in heirs:
            if heir in view.owners:
                raise ClusterProblem(
                    f"{view.name(heir)} has taken over from {node}, and has {view.owners.count(heir)} slots. "
                    f"Remove {view.name(heir)} first to remove the shard. "
                    f"If you run this command again, it removes only {node}"
                )
        is_due = drains and node_id in view.owners
        return plan_drain(view.owners, costs, weights_of(view, {node_id: 0})) if is_due else []

    async def survey(cluster: ClusterConnections) -> tuple[ClusterView, NodeView]:
        view = await cluster.settled_view(PLAN_TIMEOUT_S)
        leaver = await membership.find_member(cluster, view, node)
        return view, leaver

    async def propose(cluster: ClusterConnections) -> Proposal:
        nonlocal drains
        view, leaver = await survey(cluster)
        drains = not leaver.is_replica
        proposal = await propose_moves(cluster, metric, view, partial(plan, leaver.id))
        steps = _leaving_steps(leaver, None)
        primary_id = view.primary_of(leaver.id)
        shard = [each for each in view.nodes.values() if each.is_usable and view.primary_of(each.id) == primary_id]
        if proposal.moves:
            heirs.extend(each.id for each in view.nodes.values() if each.primary_id == leaver.id)
            steps.append(f"the shard of {leaver.name} is removed. `trivet cluster replace-node` would keep it")
        elif len(rest := [each for each in shard if each.id != leaver.id]) == 1:
            cluster.warn(f"{rest[0].address} will have no replica")
        if await _lose_their_voters(cluster, view, leaver):
            steps.insert(0, f"fewer than {VOTING_NODES_MIN} nodes are left to vote, so {promise(ASYNC)}")
        return attrs.evolve(proposal, after=steps)

    async def run(cluster: ClusterConnections, costs: Sequence[int], progress: Progress) -> None:
        view, leaver = await survey(cluster)
        await carry_out(cluster, lambda view: plan(leaver.id, view, costs), progress)
        if leaver.primary_id in view.owners:
            # After a recent failover, sentinels could keep the emptied node as their primary.
            await _wait_for_sentinels(cluster, find_sentinels, view, view.nodes[leaver.primary_id])
        if nodes := await _lose_their_voters(cluster, view, leaver):
            await replication_mode.set_mode(cluster, nodes, ASYNC)
            await replication_mode.save_settings(cluster, nodes, ASYNC)
            await replication_mode.wait_for_mode(cluster, nodes, ASYNC, PLAN_TIMEOUT_S)
        await membership.leave(cluster, leaver, progress)

    return Operation(entry, propose, run)


async def _lose_their_voters(cluster: ClusterConnections, view: ClusterView, leaver: NodeView) -> list[Address]:
    """Return the nodes that must end a named `sync`, because too few nodes could vote without `leaver`.

    Otherwise the failure of a replica would stop its primary. A mode that has begun by itself also ends by itself.
    """
    if len(view.nodes.keys() - {leaver.id}) >= VOTING_NODES_MIN:
        return []
    nodes = [node.address for node in view.nodes.values() if node.is_usable]
    infos = [(await ask_info(cluster.connection(address), "replication")).info for address in nodes]
    return nodes if any(has_node_voters(info) and is_mode_named(info) for info in infos) else []


async def _find_new(cluster: ClusterConnections, view: ClusterView, address: Address) -> NodeView:
    return attrs.evolve(await membership.find_candidate(cluster, view, address), address=address)


async def _primary_for(cluster: ClusterConnections, view: ClusterView, leaver: NodeView, successor: NodeView) -> str:
    """Return the ID of the primary in whose shard the successor replaces the leaver. Raises ClusterProblem."""
    if successor.id == leaver.id:
        raise ClusterProblem(f"{leaver.name} cannot replace itself. Start an empty node")
    primary = await succession.primary_of_shard(cluster, view, leaver)
    if primary is None:
        return successor.primary_id or await membership.choose_primary(cluster, view, successor.address, successor.id)
    if (successor.slots or successor.is_replica) and (successor.primary_id or successor.id) != primary.id:
        raise ClusterProblem(f"{successor.address} belongs to another shard. Start an empty node")
    return primary.id


async def _joining_steps(cluster: ClusterConnections, view: ClusterView, node: NodeView, primary_id: str) -> list[str]:
    """Return sentences about what _join() would do. Raises ClusterProblem if the node does not fit."""
    address = node.address
    if primary_id and node.slots:
        raise ClusterProblem(f"{address} owns slots. `trivet cluster rebalance --weight {address}=0` moves them")
    steps = (await preparation.find_needs(cluster, view, address, primary_id or node.primary_id)).steps()
    if node.id not in view.nodes:
        steps.append(f"{address} joins the cluster")
    if primary_id:
        steps.append(f"{address} becomes a replica of {view.name(primary_id)}")
    return steps


async def _warn_if_together(
    cluster: ClusterConnections, view: ClusterView, node: NodeView, primary_id: str, leaver_id: str = ""
) -> None:
    """Warn if one host or zone will have all copies of the shard that `node` joins."""
    members = next((shard for shard in view.shards if shard[0] == primary_id), [])
    copies = {*members, node.id} - {leaver_id}
    place = placement.shared_place(copies, await membership.places_with(cluster, view, node.address))
    if place and len(copies) > 1:
        cluster.warn(f"all copies of {view.name(primary_id)} will be {place}. `trivet form --spread` can separate them")


async def _join(cluster: ClusterConnections, view: ClusterView, node: NodeView, primary_id: str) -> None:
    """Prepare a node and join it: as a replica of `primary_id`, or else as a primary without slots."""
    needs = await preparation.find_needs(cluster, view, node.address, primary_id or node.primary_id)
    await preparation.provide(cluster, needs)
    await membership.join(cluster, view, node.address, node.id)
    if primary_id:
        cluster.notify(f"{node.address} copies the data of {view.name(primary_id)}")
        await membership.replicate(cluster, node.address, primary_id)


def _leaving_steps(leaver: NodeView, successor: NodeView | None) -> list[str]:
    steps = [f"{successor.address} takes over the slots of {leaver.name}"] if successor and leaver.slots else []
    return [*steps, f"{leaver.name} leaves the cluster{', and is reset' if leaver.is_usable else ''}"]


def _without_moves(view: ClusterView, steps: list[str]) -> Proposal:
    return Proposal(view, SLOTS, [1] * SLOT_COUNT, moves=[], before=steps)


async def _wait_for_sentinels(
    cluster: ClusterConnections, find_sentinels: FindSentinels, view: ClusterView, node: NodeView
) -> None:
    """Wait until the sentinels of the nodes in `view` also watch `node`."""
    try:
        sentinels, options = await find_sentinels(view.nodes[view.owners[0]].address, cluster.options)
        await wait_until_watched(cluster, sentinels, options, node.address)
    except (*UNREACHABLE, ErrorReply, ConnectionRejected) as error:
        cluster.warn(f"sentinels may not watch {node.address}: {describe(error)}")
