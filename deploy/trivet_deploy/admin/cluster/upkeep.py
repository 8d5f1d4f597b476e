"""What `trivet form` does: forms or repairs a cluster, waits until it is ready, and spreads it. Once, or for ever."""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Final, NoReturn

import attrs

from trivet_client import ConnectionRejected
from trivet_deploy.admin.cluster import membership, placement, preparation, replication_mode, server_secret, succession
from trivet_deploy.admin.cluster.formation import (
    Member,
    NotReady,
    Roster,
    form,
    wait_for_voters,
    wait_until_answering,
    wait_until_ready,
)
from trivet_deploy.admin.cluster.sentinels import FindSentinels
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem, ClusterView
from trivet_deploy.admin.queries.connection import (
    SERVER_ERRORS,
    UNREACHABLE,
    ServerConnection,
    describe,
    server_connections,
)
from trivet_deploy.admin.queries.sampling import ask_cluster_nodes, ask_info, ask_node, ask_places
from trivet_deploy.model.cluster_nodes import NodeView, own_view
from trivet_deploy.model.info import ASYNC, SENTINELS_MIN, SYNC, is_active, is_mode_named, promise, sync_problem
from trivet_deploy.model.readiness import node_voters_problem
from trivet_deploy.model.sample import NodeSample
from trivet_deploy.model.settings import APPENDFSYNC
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.failures import unwrap_group

_ERRORS: Final = (ClusterProblem, ErrorReply, ConnectionRejected, *UNREACHABLE)
_ROUND_INTERVAL_S: Final = 3.0
# A round must end soon if a node is missing: it may return empty, at another IP address.
_ROUND_TIMEOUT_S: Final = 5.0
# In a rolling restart, the next node stops sooner than this.
_UPTIME_MIN_S: Final = 30
_SECRET_RETRY_S: Final = 1.0


@attrs.frozen
class Upkeep:
    """`discover` is a name for the IP addresses of all nodes, also of those that were added to `layout` later.

    Nodes that name no replication mode get `sync`, if they can have it. Without `is_sync`, all get `async`.
    With `find_sentinels`, all servers get one `server-secret`, also sentinels that the layout does not name.
    """

    layout: Roster
    discover: Address | None
    spreads: bool
    notify: Callable[[str], None]
    is_sync: bool = True
    find_sentinels: FindSentinels | None = None
    _found_sentinels: list[Address] = attrs.field(factory=list, init=False)
    _warnings: set[str] = attrs.field(factory=set, init=False)
    # The run IDs of the nodes that _prepare_new_nodes() has finished with. Later changes are the operator's.
    _prepared: set[str] = attrs.field(factory=set, init=False)

    async def run_once(self, timeout_s: float) -> None:
        """Raises NotReady."""
        self.notify(await self._round(timeout_s, 0))

    async def run_for_ever(self, timeout_s: float) -> NoReturn:
        """Repeat the work every few seconds, and report each change of the result."""
        reported = ""
        while True:
            try:
                result = await self._round(min(timeout_s, _ROUND_TIMEOUT_S), _UPTIME_MIN_S)
            except NotReady as error:
                result = str(error)
            if result != reported:
                self.notify(result)
            reported = result
            await self.layout.runtime.sleep(_ROUND_INTERVAL_S)

    async def _round(self, timeout_s: float, uptime_min_s: int) -> str:
        """Return a sentence about the cluster. Raises NotReady."""
        cluster = ClusterConnections(
            self.layout.members[0].address, self.layout.options, self.notify, self.layout.runtime
        )
        cluster.meter = self.layout.progress.meter
        try:
            with unwrap_group(NotReady, *_ERRORS):
                async with self._offering_secret():
                    if self.layout.is_cluster:
                        result, members = await self._keep_cluster(cluster, timeout_s, uptime_min_s)
                    else:
                        result, members = await self._keep_replicas(cluster, timeout_s), self.layout.members
                await self._settle_secret(members)
                return result
        except _ERRORS as error:
            raise NotReady(f"the cluster is not whole: {describe(error)}") from error
        finally:
            await cluster.close()

    async def _keep_cluster(
        self, cluster: ClusterConnections, timeout_s: float, uptime_min_s: int
    ) -> tuple[str, tuple[Member, ...]]:
        """Return a sentence about the cluster, and its nodes with those that were added later."""
        remarks: list[str] = []
        others = await self._other_nodes(timeout_s, remarks.append)
        await form(attrs.evolve(self.layout, others=tuple(others.values())), timeout_s, self.notify)
        known = {node.id for node in await ask_cluster_nodes(cluster.connection(cluster.entry))}
        added = [member for node_id, member in others.items() if node_id in known]
        whole = attrs.evolve(self.layout, members=(*self.layout.members, *added))
        nodes = [member.address for member in whole.members]
        if not self.is_sync:
            await _end_sync(cluster, nodes, timeout_s)
        await wait_until_ready(whole, timeout_s)
        losses = await self._begin_sync(cluster, nodes, timeout_s)
        await wait_for_voters(self.layout, timeout_s)
        if self.spreads and (obstacle := await spread(cluster, uptime_min_s)):
            remarks.append(f"its roles stay as they are, because {obstacle}")
        summary = _summary(await ask_cluster_nodes(cluster.connection(cluster.entry)))
        return "\n".join(filter(None, (losses, "; ".join([summary, *remarks])))), whole.members

    @asynccontextmanager
    async def _offering_secret(self) -> AsyncIterator[None]:
        """Give the secret also to servers that start during the block. If passwords differ, none gets ready without."""
        offer = partial(self._share_secret, self.layout.members, replaces=False)

        async def repeat() -> None:
            while True:
                await self.layout.runtime.sleep(_SECRET_RETRY_S)
                if await offer():
                    return

        if await offer():
            yield
            return
        async with self.layout.runtime.open_nursery() as nursery:
            nursery.start_soon(repeat)
            yield
            nursery.cancel_scope.cancel()

    async def _settle_secret(self, members: Sequence[Member]) -> None:
        """Only a ready deployment has shown that all these servers belong to it, so only now another secret goes."""
        is_whole = await self._share_secret(members, replaces=True)
        if self.find_sentinels is None or self.layout.sentinels:
            return
        if not is_whole or len(self._found_sentinels) < SENTINELS_MIN:
            with suppress(*SERVER_ERRORS):
                self._found_sentinels[:], _ = await self.find_sentinels(members[0].address, self.layout.options)
            if self._found_sentinels:
                await self._share_secret(members, replaces=True)

    async def _share_secret(self, members: Sequence[Member], *, replaces: bool) -> bool:
        """Return whether all servers have answered."""
        if self.find_sentinels is None:
            return True
        named = [(each.name, each.address) for each in members]
        named += self.layout.sentinels or [(str(each), each) for each in self._found_sentinels]
        async with server_connections(named, self.layout.options, self.layout.runtime) as servers:
            nodes, sentinels = servers[: len(members)], servers[len(members) :]
            return len(await server_secret.share(nodes, sentinels, self._warn_once, replaces=replaces)) == len(servers)

    def _warn_once(self, text: str) -> None:
        if text not in self._warnings:
            self._warnings.add(text)
            self.notify(f"warning: {text}")

    async def _begin_sync(self, cluster: ClusterConnections, nodes: Sequence[Address], timeout_s: float) -> str:
        """Give a ready cluster the default mode. If it stays asynchronous, return a line that says so, and why."""
        # An asynchronous replica of a synchronous shard is active, too.
        infos = await _replication_of(cluster, nodes)
        has_begun = all(info.get("replication_mode") == SYNC or is_active(info) for info in infos)
        # The nodes do not store a mode that has begun by itself, and end it if they lose their voters.
        if has_begun and all(map(is_mode_named, infos)):
            return ""
        if not has_begun and not any(member.primary for member in self.layout.members):
            return "without replicas, the loss of a disk loses acknowledged writes"
        obstacle = "" if has_begun else await self._missing_voters(cluster, nodes)
        if obstacle := obstacle or await replication_mode.obstacle_to_default(cluster, nodes):
            return "" if has_begun else f"{promise(ASYNC)}; {obstacle}"
        await replication_mode.set_mode(cluster, nodes, SYNC)
        # If the sentinels cannot vote, a primary that restarts with `sync` would not serve. So the files come last.
        await replication_mode.wait_for_mode(cluster, nodes, SYNC, max(timeout_s, _SETTLE_TIMEOUT_S))
        await replication_mode.save_settings(cluster, nodes, SYNC)
        self.notify(promise(SYNC))
        return ""

    async def _missing_voters(self, cluster: ClusterConnections, nodes: Sequence[Address]) -> str:
        if len(self.layout.sentinels) >= SENTINELS_MIN:
            return ""
        problem = node_voters_problem([await ask_node(cluster.connection(each), "server") for each in nodes])
        return problem and f"synchronous replication needs --sentinel for {SENTINELS_MIN} sentinels, because {problem}"

    async def _keep_replicas(self, cluster: ClusterConnections, timeout_s: float) -> str:
        """Outside a cluster, the sentinels assign the roles. But neither they nor replication carry users."""
        named = [(each.name, each.address) for each in self.layout.members]
        async with server_connections(named, self.layout.options, self.layout.runtime) as servers:
            # A new node can be promoted while another node is missing, so it must not wait for all.
            await self._prepare_new_nodes(cluster, servers)
            await wait_until_ready(self.layout, timeout_s)
            await wait_for_voters(self.layout, timeout_s)
            await self._prepare_new_nodes(cluster, servers)
        return f"{len(named)} nodes are ready"

    async def _prepare_new_nodes(self, cluster: ClusterConnections, servers: Sequence[ServerConnection]) -> None:
        nodes = []
        for server in servers:
            with suppress(*UNREACHABLE):
                nodes.append(await ask_node(server, "server", "replication", "commandstats"))
        for node in nodes:
            if node.view or node.info.get("replication_mode") != "sync":
                raise ClusterProblem(f"{node.address} needs replication-mode sync and cluster-enabled no")
            record = node.info.get("sync_record_id")
            if not record or not _is_new(node) or node.info["run_id"] in self._prepared:
                continue
            shard = [each for each in nodes if each.info.get("sync_record_id") == record]
            source = max(shard, key=_rank_as_source)
            needs = await preparation.find_users_and_settings(cluster, node.address, source.address)
            await preparation.provide(cluster, needs)
            for step in needs.steps():
                self.notify(step)
            if len(shard) == len(servers):
                self._prepared.add(node.info["run_id"])

    async def _other_nodes(self, timeout_s: float, remark: Callable[[str], None]) -> dict[str, Member]:
        """Return the nodes behind `discover` that the layout lacks, by their IDs. Raises NotReady and _ERRORS."""
        if self.discover is None:
            return {}
        named = await self._identify(self.layout.members, timeout_s)
        try:
            found = await self.layout.runtime.resolve(self.discover)
        except OSError as error:
            # Containers of an earlier release lack the name until they are upgraded.
            remark(f"added nodes were not checked, because {self.discover.host} has no address: {describe(error)}")
            return {}
        addresses = sorted(set(found))
        nodes = await self._identify(tuple(Member(str(each), each) for each in addresses), timeout_s)
        return {node.id: Member(str(node.address), node.address) for node in nodes.values() if node.id not in named}

    async def _identify(self, members: tuple[Member, ...], timeout_s: float) -> dict[str, NodeView]:
        """Return nodes as they see themselves, by their IDs."""
        await wait_until_answering(attrs.evolve(self.layout, members=members, sentinels=()), timeout_s)
        named = [(each.name, each.address) for each in members]
        async with server_connections(named, self.layout.options, self.layout.runtime) as nodes:
            return {itself.id: itself for itself in [own_view(await ask_cluster_nodes(node)) for node in nodes]}


async def _end_sync(cluster: ClusterConnections, nodes: Sequence[Address], timeout_s: float) -> None:
    infos = await _replication_of(cluster, nodes)
    if any(info.get("replication_mode") == SYNC or not is_mode_named(info) for info in infos):
        await replication_mode.set_mode(cluster, nodes, ASYNC, APPENDFSYNC[ASYNC])
        await replication_mode.save_settings(cluster, nodes, ASYNC)
        await replication_mode.wait_for_mode(cluster, nodes, ASYNC, timeout_s)


async def _replication_of(cluster: ClusterConnections, nodes: Sequence[Address]) -> list[Mapping[str, str]]:
    return [(await ask_info(cluster.connection(address), "replication")).info for address in nodes]


def _is_new(node: NodeSample) -> bool:
    """Any other node may lack a user because the operator has deleted it, by a command or from a file."""
    has_own_users = any(f"acl|{verb}" in node.commands for verb in ("setuser", "deluser", "load"))
    return node.info.get("sync_first_start") == "1" and not has_own_users


def _rank_as_source(node: NodeSample) -> tuple[bool, bool, int]:
    is_old = not _is_new(node)
    return is_old, is_old and node.is_primary, int(node.info["uptime_in_seconds"])


def _summary(nodes: list[NodeView]) -> str:
    members = [node for node in nodes if node.flags.isdisjoint(("handshake", "noaddr"))]
    text = f"a cluster of {len(members)} nodes, {sum(bool(node.slots) for node in members)} of them primaries, is ready"
    failed = sorted(str(node.address) for node in members if not node.is_usable)
    return f"{text}, without {', '.join(failed)}" if failed else text


# Changes the roles in a running cluster, so that copies and primaries are apart (placement.py).
#
#     1. a primary without a replica gets one that another can spare      CLUSTER REPLICATE
#     2. two replicas exchange their primaries                            CLUSTER REPLICATE
#     3. a replica takes over from its primary                            CLUSTER FAILOVER
#
# A replica that changes its primary copies all data again. Its former shard lacks this copy meanwhile. So a step begins
# only if all nodes work and no slot moves. The first step also completes an interrupted exchange.


_SETTLE_TIMEOUT_S: Final = 10.0


async def spread(cluster: ClusterConnections, uptime_min_s: int = 0) -> str:
    """Make all steps that help. Return why that is not possible now, or an empty text.

    No step begins until each node has run for `uptime_min_s`, so that a rolling restart can end first.
    Raises ClusterProblem, and what ServerConnection.call() raises.
    """
    while True:
        view = await cluster.settled_view(_SETTLE_TIMEOUT_S)
        if view.exports or view.open_slots:
            return "slots are moving"
        infos: dict[str, Mapping[str, str]] = {}
        for node in list(view.nodes.values()):
            if not node.is_usable:
                return f"{node.name} has failed"
            sample = await ask_node(cluster.connection(node.address), "server", "replication")
            # The other nodes may not know about the last step yet.
            view.nodes[node.id] = attrs.evolve(own_view(sample.known), address=node.address)
            infos[node.id] = sample.info
            if sample.lacks_link or sync_problem(sample.info):
                return f"{node.address} is not in sync"
            if int(sample.info["uptime_in_seconds"]) < uptime_min_s:
                return f"{node.address} has just started"
        if len({"host_id" in info for info in infos.values()}) > 1:
            return "only some nodes have a host-id"
        if not await _make_step(cluster, view, infos):
            return ""


async def _make_step(cluster: ClusterConnections, view: ClusterView, infos: Mapping[str, Mapping[str, str]]) -> bool:
    """Return False if no step helps."""
    shards = view.shards
    places = await ask_places(cluster.connection(view.primaries[0].address))
    eligible = [node for node, info in infos.items() if info.get("slave_priority") != "0"]
    if move := placement.replica_to_move(shards, places):
        await _follow(cluster, view, dict([move]))
    elif pair := placement.replicas_to_exchange(shards, places):
        first, second = pair
        await _follow(cluster, view, {first: view.primary_of(second), second: view.primary_of(first)})
    elif pair := placement.failover_to_make(shards, places, eligible):
        await succession.hand_over(cluster, view.nodes[pair[0]], view.nodes[pair[1]])
    else:
        return False
    return True


async def _follow(cluster: ClusterConnections, view: ClusterView, primaries: Mapping[str, str]) -> None:
    """Give replicas new primaries, and wait until they have the data. Both are given by their IDs."""
    for replica, primary in primaries.items():
        cluster.notify(f"{view.name(replica)} becomes a replica of {view.name(primary)}, to keep copies apart")
        await cluster.connection(view.nodes[replica].address).call("CLUSTER", "REPLICATE", primary)
    for replica, primary in primaries.items():
        await membership.replicate(cluster, view.nodes[replica].address, primary)
