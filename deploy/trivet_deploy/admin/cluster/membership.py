"""Joins nodes to a cluster, and removes them. Each step can be repeated after an interruption."""

from collections.abc import Callable, Collection, Sequence
from typing import Final

from trivet_client import ConnectionRejected
from trivet_deploy.admin.cluster import placement
from trivet_deploy.admin.cluster.rebalancing import SETTLE_TIMEOUT_S, Progress
from trivet_deploy.admin.cluster.transfers import Advances, ask_transfer
from trivet_deploy.admin.cluster.view import (
    ClusterConnections,
    ClusterProblem,
    ClusterView,
    connection_problem,
    wait_until_none,
)
from trivet_deploy.admin.queries.connection import UNREACHABLE
from trivet_deploy.admin.queries.sampling import ask_cluster_nodes, ask_info, ask_places, meeting_addresses
from trivet_deploy.model import readiness
from trivet_deploy.model.cluster_nodes import NodeView, own_view
from trivet_wire.addresses import Address, can_pass_on, parse_address
from trivet_wire.connection import ErrorReply
from trivet_wire.places import Place
from trivet_wire.reply_parsing import info_fields

_POLL_INTERVAL_S: Final = 0.1


async def find_candidate(cluster: ClusterConnections, view: ClusterView, address: Address) -> NodeView:
    """Return a node that is empty and alone, or a member already. Raises ClusterProblem for others."""
    server = cluster.connection(address)
    try:
        nodes = await ask_cluster_nodes(server)
        has_keys = bool(info_fields(await server.call("INFO", "keyspace")))
    except (*UNREACHABLE, ErrorReply, ConnectionRejected) as error:
        raise connection_problem(address, error) from error
    itself = own_view(nodes)
    if itself.id in view.nodes:
        return itself
    # An earlier call may have introduced it to some members. A removed member can return with its old keys.
    strangers = [node for node in nodes if not node.is_myself and node.id not in view.nodes and node.is_usable]
    obstacles = {"knows nodes of another cluster": strangers, "owns slots": itself.slots, "has keys": has_keys}
    if not any(obstacles.values()):
        return itself
    what = next(text for text, is_present in obstacles.items() if is_present)
    remedies = ["FLUSHALL"] if has_keys and not itself.is_replica else []
    if strangers or itself.slots or itself.is_replica:
        remedies.append("CLUSTER RESET HARD")
    raise ClusterProblem(f"{address} {what}. Empty it first, by {' and '.join(remedies)}")


async def join(
    cluster: ClusterConnections, view: ClusterView, address: Address, node_id: str, absent: Collection[str] = ()
) -> None:
    """Introduce a node to the cluster, and wait until all but the `absent` ones know it. Raises ClusterProblem."""
    server = cluster.connection(address)
    member = next((node for node in view.primaries if node.id != node_id), view.primaries[0])

    async def meet() -> None:
        other = cluster.connection(member.address)
        theirs, *_ = await meeting_addresses(other)
        own = address if can_pass_on(theirs, address) else (await meeting_addresses(server))[0]
        if not can_pass_on(theirs, own):
            # The newcomer sees where the connection comes from.
            await other.call("CLUSTER", "MEET", *own, own_view(await ask_cluster_nodes(server)).bus_port)
        else:
            await server.call("CLUSTER", "MEET", *theirs, member.bus_port)

    knows_members = any(node.id in view.nodes and not node.is_myself for node in await ask_cluster_nodes(server))
    if not (knows_members and node_id in view.nodes):
        await meet()

    async def missing() -> str:
        # Ask each time: the former node at this address counts as usable until the members notice its end.
        listed = await ask_cluster_nodes(cluster.connection(member.address))
        members = [node for node in listed if node.is_usable and node.id not in absent]
        own_list = await ask_cluster_nodes(server)
        known = {node.id for node in own_list if node.is_usable}
        if not known.issuperset(node.id for node in members):
            if len(own_list) == 1:
                # Its handshake has timed out, or a restart has ended it.
                await meet()
            return f"{address} does not know all nodes yet"
        for each in members:
            nodes = await ask_cluster_nodes(cluster.connection(each.address))
            if not any(node.id == node_id and node.is_usable for node in nodes):
                return f"{each.address} does not know {address} yet. Can it connect to that address and its bus port?"
        return ""

    await wait_until_none(missing, runtime=cluster.runtime)


async def replicate(cluster: ClusterConnections, address: Address, primary_id: str) -> None:
    """Make a node a replica, and wait until it has the data and may take over. Raises ClusterProblem."""
    server = cluster.connection(address)
    advances, advanced_at_s = Advances(), cluster.runtime.now_s()

    def note(step: str, done: int) -> None:
        nonlocal advanced_at_s
        if advances.note(step, done):
            advanced_at_s = cluster.runtime.now_s()

    async def follow_copy() -> None:
        if transfer := await ask_transfer(server, cluster.options):
            transfer.show(cluster.meter, str(address))
            note(transfer.step, transfer.progress)

    async def missing() -> str:
        # Copying may take any time.
        while (node := await ask_info(server)).info.get("master_sync_in_progress") == "1":
            await follow_copy()
            await cluster.runtime.sleep(_POLL_INTERVAL_S)
        if not node.is_linked:
            await follow_copy()
            return f"{address} is not in sync with its primary yet, and keeps trying. See its log"
        note("link", 1)
        if problem := readiness.member_problem(node):
            await follow_copy()
            return f"{address} cannot replace its primary yet, and keeps trying: {problem}"
        return ""

    if own_view(await ask_cluster_nodes(server)).primary_id != primary_id:
        await server.call("CLUSTER", "REPLICATE", primary_id)
    with cluster.meter:
        await wait_until_none(missing, runtime=cluster.runtime, advanced_at_s=lambda: advanced_at_s)


async def places_with(cluster: ClusterConnections, view: ClusterView, address: Address) -> dict[str, Place]:
    """Return the places of all members and of the node at `address`, which need not have joined, by their IDs."""
    of_members = await ask_places(cluster.connection(view.primaries[0].address))
    return await ask_places(cluster.connection(address)) | of_members


async def choose_primary(
    cluster: ClusterConnections, view: ClusterView, address: Address, node_id: str, gone: Collection[str] = ()
) -> str:
    """Return the ID of the primary that the node at `address` should copy. The replicas in `gone` do not count."""
    shards = [[primary, *(each for each in replicas if each not in gone)] for primary, *replicas in view.shards]
    return placement.primary_for(shards, await places_with(cluster, view, address), node_id)


async def find_member(cluster: ClusterConnections, view: ClusterView, name: str) -> NodeView:
    """Return the node with an address or an ID, also if only the node itself still knows that it is a member."""
    try:
        return view.find(name)
    except ClusterProblem:
        try:
            nodes = await ask_cluster_nodes(cluster.connection(parse_address(name)))
        except (ValueError, *UNREACHABLE, ErrorReply, ConnectionRejected):
            nodes = []
        if not any(node.id in view.nodes for node in nodes):
            raise
    return own_view(nodes)


async def leave(cluster: ClusterConnections, leaver: NodeView, progress: Progress) -> None:
    """Remove a node without slots from the cluster: give its replicas away, forget it, and reset it."""
    view = await cluster.settled_view(SETTLE_TIMEOUT_S)
    if leaver.id in view.owners:
        raise ClusterProblem(f"{leaver.address} owns slots again, after a failover. Repeat the command")
    others = [node for node in view.nodes.values() if node.id != leaver.id]
    await _give_replicas_away(cluster, view, leaver, progress)
    await forget(cluster, leaver.id, others, progress.note)
    server = cluster.connection(leaver.address)

    async def problem_of_reset() -> str:
        # A new node can have taken the address.
        if (await server.call("CLUSTER", "MYID")).decode() == leaver.id:
            # This is an error until the node has deleted the keys that it gave away.
            try:
                await server.call("CLUSTER", "RESET", "REDIRECT")
            except ErrorReply as error:
                # Redis cannot send the remaining clients on.
                if "syntax" not in str(error):
                    raise
                await server.call("CLUSTER", "RESET", "HARD")
        return ""

    if leaver.is_usable:
        await wait_until_none(problem_of_reset, runtime=cluster.runtime)
    else:
        progress.note(f"{leaver.name} has failed, so it is not reset. If it returns, empty it by CLUSTER RESET HARD")


async def forget(
    cluster: ClusterConnections, node_id: str, others: Sequence[NodeView], note: Callable[[str], None]
) -> None:
    """Let the other nodes forget a node. Raises ClusterProblem."""
    for node in others:
        if node.flags & {"noaddr", "handshake"}:
            # The first kind of entry has no server, and the second is no member yet.
            continue
        try:
            (reply,) = await cluster.connection(node.address).call_all([("CLUSTER", "FORGET", node_id)])
        except (*UNREACHABLE, ConnectionRejected):
            note(f"{node.address} does not answer, and still knows the node. Repeat this when it is back")
        else:
            if isinstance(reply, ErrorReply) and "Unknown node" not in str(reply):
                raise ClusterProblem(f"{node.address}: {reply}")


async def _give_replicas_away(
    cluster: ClusterConnections, view: ClusterView, leaver: NodeView, progress: Progress
) -> None:
    """Assign the node's replicas to the primaries that have fewest."""
    shards = {shard[0]: shard for shard in view.shards if shard[0] != leaver.id}
    for replica in view.nodes.values():
        if replica.primary_id == leaver.id and replica.is_usable:
            places = await places_with(cluster, view, replica.address)
            target = placement.primary_for(list(shards.values()), places, replica.id)
            shards[target].append(replica.id)
            await cluster.connection(replica.address).call("CLUSTER", "REPLICATE", target)
            progress.note(f"{replica.address} is now a replica of {view.name(target)}")
