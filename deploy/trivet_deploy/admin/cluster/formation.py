"""Forms a cluster of separate nodes, and waits until it is ready.

    0. choose the roles, so that copies are apart    placement.py
    1. give each node an epoch of its own            CLUSTER SET-CONFIG-EPOCH, or equal epochs cause rounds of messages
    2. assign its slots to each primary              CLUSTER ADDSLOTSRANGE
    3. introduce each node to the first one          CLUSTER MEET, in waves; gossip does the rest
    4. assign its primary to each replica            CLUSTER REPLICATE, repeated until gossip has introduced the primary
    5. let each node save the others                 CLUSTER SAVECONFIG, when it knows them all

Each step skips nodes that have done it already. So form() can continue after an interruption. It does not change the
roles in an existing cluster, because failovers may have changed them. But it takes nodes back that have lost their data
(replacement.py), and introduces nodes again that have new addresses.

A cluster is ready if each node knows all others, all slots are served and all replicas are connected to their
primaries. Each sentinel must know all shards with their replicas, and the other sentinels. With synchronous
replication, all nodes must be members. (Redis Cluster specification; commands of Redis 7.0.)
"""

import itertools
import re
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Final, TypeVar

import attrs

from trivet_client import ConnectionRejected, Options
from trivet_deploy.admin.cluster import placement
from trivet_deploy.admin.cluster.transfers import Advances, Transfer, ask_transfer
from trivet_deploy.admin.queries.connection import TIMED_OUT, UNREACHABLE, ServerConnection, server_connections
from trivet_deploy.admin.queries.runtime import TRIO, Runtime
from trivet_deploy.admin.queries.sampling import (
    ask_cluster_nodes,
    ask_info,
    ask_node,
    ask_proxy,
    ask_records,
    internal_address,
    meeting_addresses,
)
from trivet_deploy.errors import ExplainedError
from trivet_deploy.meter import Meter
from trivet_deploy.model import readiness
from trivet_deploy.model.cluster_nodes import NodeView, own_view
from trivet_deploy.model.info import pairs
from trivet_wire.addresses import Address, can_pass_on, is_local_only
from trivet_wire.connection import ErrorReply
from trivet_wire.failures import unwrap_group
from trivet_wire.places import place_of
from trivet_wire.reply_parsing import info_fields
from trivet_wire.slots import SLOT_COUNT

T = TypeVar("T")

_POLL_INTERVAL_S = 0.02
# Questions are work for the servers, which may share this machine. So all of them together get at most 200 a second.
_POLL_INTERVAL_PER_SERVER_S = 0.005
_POLL_INTERVAL_MAX_S = 0.5
# So many nodes join, or synchronize, at a time. If all did on one machine, they would seem to have failed.
_WAVE = 8
_MISSING_SHOWN_MAX = 12
# A problem tells how far its server has come in this form: "knows 7 of 30 nodes".
_COUNT = re.compile(r"(\d+) of \d+ (\w+)")
_FIRST_LINE_S: Final = 3.0
_LINE_INTERVAL_S: Final = 1.0
# A server that is missing for this long is asked whether it loads or copies.
_TRANSFER_AFTER_S: Final = 1.0


class NotReady(ExplainedError):
    """The cluster was not ready in time. The message contains the problem of each server."""


class Progress:
    """Passes a line to `show` when there is news, but at most one each second. A quick start shows none.

    `meter` shows the nodes that load or copy.
    """

    def __init__(
        self,
        show: Callable[[str], None] = lambda _: None,
        clock: Callable[[], float] = time.monotonic,
        meter: Meter | None = None,
    ) -> None:
        self.meter = meter or Meter()
        self._show = show
        self._clock = clock
        self._started_s = clock()
        self._next_line_s = self._started_s + _FIRST_LINE_S
        self._shown = ""

    def report(self, step: str, done: int, total: int) -> None:
        """Say that `done` of `total` servers have finished a step, such as `nodes answer`."""
        text = f"{done} of {total} {step}"
        now_s = self._clock()
        if text != self._shown and now_s >= self._next_line_s:
            self._shown = text
            self._next_line_s = now_s + _LINE_INTERVAL_S
            self._show(f"after {now_s - self._started_s:.0f} s: {text}")

    def report_transfers(self, transfers: Mapping[str, Transfer]) -> None:
        """Show the first of the nodes that load or copy, by their names."""
        if transfers:
            name = min(transfers)
            transfers[name].show(self.meter, name + f" (one of {len(transfers)} nodes)" * (len(transfers) > 1))
        else:
            self.meter.hide()


@attrs.frozen
class Member:
    """A node of the future cluster, and the name of its primary (empty if it is a primary itself)."""

    name: str
    address: Address
    primary: str = ""


@attrs.frozen
class Roster:
    """The nodes and sentinels of a cluster. `sentinels` and `proxies` are (name, address) pairs.

    Without `is_cluster`, they are one primary and its replicas. `options` are for the connections to all servers.
    """

    members: tuple[Member, ...]
    sentinels: tuple[tuple[str, Address], ...]
    is_cluster: bool = True
    options: Options = attrs.field(default=Options())
    # Whether the nodes' files can have outdated addresses.
    may_have_moved: bool = True
    # Further nodes that run. They can have been added to the cluster, but a new cluster does not include them.
    others: tuple[Member, ...] = ()
    progress: Progress = attrs.field(factory=Progress, eq=False)
    runtime: Runtime = TRIO
    proxies: tuple[tuple[str, Address], ...] = ()

    @property
    def primaries(self) -> list[Member]:
        """Return the members that are primaries at first."""
        return [member for member in self.members if not member.primary]


async def form(layout: Roster, timeout_s: float, notify: Callable[[str], None] = lambda _: None) -> None:
    """Form a cluster of the layout's nodes, or repair it if nodes have lost their data. `notify` gets each repair.

    Raises NotReady if a node does not answer or has errors for too long.
    """
    servers = [(member.name, member.address) for member in (*layout.members, *layout.others)]
    async with server_connections(servers, layout.options, layout.runtime) as nodes:
        steps = _Steps(timeout_s, layout)
        await steps.run("nodes answer", [(node, _ping) for node in nodes])
        views = await steps.ask("nodes have listed their cluster", nodes, ask_cluster_nodes)
        present = [own_view(view) for view in views]
        _check_distinct(nodes, present)
        if (member := _find_member(views)) is None or _is_half_introduced(layout, views):
            _check_new(views)
            count = len(layout.members)
            await _form_new(layout, nodes[:count], present[:count], steps)
            return
        if layout.may_have_moved:
            await _introduce_moved(nodes, views, steps, notify)
        by_address = {node.address: itself for node, itself in zip(nodes, present, strict=True)}
        await _repair(layout, nodes[present.index(member)].address, by_address, timeout_s, notify)


def _check_distinct(nodes: Sequence[ServerConnection], present: Sequence[NodeView]) -> None:
    """Raise NotReady if two addresses lead to one node. A name can still have an IP address that another node has."""
    names: dict[str, str] = {}
    for node, itself in zip(nodes, present, strict=True):
        if itself.id in names:
            raise NotReady(f"{names[itself.id]} and {node.name} are the same node")
        names[itself.id] = node.name


def _check_new(views: Sequence[Sequence[NodeView]]) -> None:
    """Raise NotReady if the nodes are a cluster that has lost slots. New nodes meet when they have all slots."""
    present = [own_view(view) for view in views]
    has_met = any(len(view) > 1 and own_view(view).slots for view in views)
    missing = SLOT_COUNT - sum(len(itself.owned_slots()) for itself in present)
    if missing > 0 and (has_met or any(itself.is_replica for itself in present)):
        raise NotReady(
            f"the cluster exists, but {missing} slots have no owner: assign them with CLUSTER ADDSLOTS, "
            "or repeat `trivet cluster give-up-shard` if that was interrupted"
        )


async def _form_new(
    layout: Roster, nodes: Sequence[ServerConnection], present: Sequence[NodeView], steps: "_Steps"
) -> None:
    by_id = {itself.id: node for node, itself in zip(nodes, present, strict=True)}
    infos = await steps.ask("nodes have told their place", nodes, _ask_server_info)
    shards = _choose_shards(layout, nodes, present, infos)
    # The primaries get the first epochs.
    ids = [*(shard[0] for shard in shards), *(replica for shard in shards for replica in shard[1:])]
    epochs = [(by_id[node_id], partial(_set_epoch, epoch)) for epoch, node_id in enumerate(ids, 1)]
    await steps.run("nodes have an epoch", epochs)
    shares = zip(shards, placement.slot_ranges(len(shards)), strict=True)
    await steps.run("primaries have slots", [(by_id[each[0]], partial(_assign_slots, share)) for each, share in shares])
    await _introduce(nodes, present, steps)
    followers = [(by_id[replica], primary) for primary, *replicas in shards for replica in replicas]
    for first in range(0, len(followers), _WAVE):
        wave = followers[first : first + _WAVE]
        await steps.run("", [(node, partial(_replicate, primary_id)) for node, primary_id in wave])
        if first + _WAVE < len(followers):
            await steps.run("", [(node, _ask_link) for node, _ in wave])
        layout.progress.report("replicas follow their primary", first + len(wave), len(followers))
    await steps.run("nodes have saved the cluster", [(node, partial(_save_members, len(nodes))) for node in nodes])


async def _introduce(nodes: Sequence[ServerConnection], present: Sequence[NodeView], steps: "_Steps") -> None:
    """Let the nodes join, one wave after the other.

    Those of the first wave meet each other directly: the gossip of Redis would need seconds for a small cluster.
    """
    addresses = await steps.ask("nodes have told their address", nodes, internal_address)
    # Later nodes meet earlier ones, and no node of another machine can meet one at `localhost`.
    order = sorted(range(len(nodes)), key=lambda at: is_local_only(addresses[at].host))
    nodes, targets = [nodes[at] for at in order], [(addresses[at], present[at]) for at in order]
    for first in range(0, len(nodes), _WAVE):
        wave = nodes[first : first + _WAVE]
        count = first + len(wave)
        await steps.run("", [(node, partial(_meet, targets[: 1 if first else at])) for at, node in enumerate(wave)])
        # The handshake in the other direction can time out, too.
        back = [each for each in targets[first:count] if can_pass_on(each[0], targets[0][0])]
        await steps.run("", [(nodes[0], partial(_meet, back))])
        if count < len(nodes):
            await steps.run("", [(node, partial(_ask_links, count)) for node in wave])
        steps.layout.progress.report("nodes have joined", count, len(nodes))


def _choose_shards(
    layout: Roster, nodes: Sequence[ServerConnection], present: Sequence[NodeView], infos: Sequence[dict[str, str]]
) -> placement.Shards:
    """Return the IDs of the nodes of each shard, the primary first. `infos` has INFO server of each node."""
    ids = {member.name: itself.id for member, itself in zip(layout.members, present, strict=True)}
    shards: placement.Shards = [
        [ids[each.name] for each in (primary, *(each for each in layout.members if each.primary == primary.name))]
        for primary in layout.primaries
    ]
    places = {}
    is_told = False
    for node, itself, info in zip(nodes, present, infos, strict=True):
        places[itself.id] = place_of(node.address.host, info.get("host_id", ""), info.get("availability_zone", ""))
        is_told = is_told or "host_id" in info or bool(places[itself.id].zone)
    shards = placement.arranged(shards, places, keeps_primaries=not is_told)
    # An interrupted call has given slots to some nodes, which can have moved to other hosts since.
    for index, (first, last) in enumerate(placement.slot_ranges(len(shards))):
        for itself in present:
            if itself.slots == (f"{first}-{last}",):
                shards = placement.exchanged(shards, shards[index][0], itself.id)
    return placement.arranged(shards, places, keeps_primaries=True)


async def wait_until_ready(layout: Roster, timeout_s: float) -> None:
    """Wait until the cluster is ready. Raises NotReady after `timeout_s` seconds without progress."""
    servers = [*((member.name, member.address) for member in layout.members), *layout.sentinels]
    async with server_connections(servers, layout.options, layout.runtime) as asked:
        nodes, sentinels = asked[: len(layout.members)], asked[len(layout.members) :]
        steps = _Steps(timeout_s, layout)
        await steps.run("nodes serve or replicate", [(node, partial(_ask_node, layout)) for node in nodes])
        shards, replicas = 1, len(nodes) - 1
        if layout.is_cluster and sentinels:
            shards, replicas = _present_shape(
                await steps.ask("nodes have listed their cluster", nodes, ask_cluster_nodes)
            )
        check = partial(_ask_sentinel, shards, replicas, len(sentinels))
        await steps.run("sentinels know all shards", [(sentinel, check) for sentinel in sentinels])
        await steps.run("nodes replicate in their mode", [(node, _ask_sync) for node in nodes])
    if layout.proxies:
        async with server_connections(layout.proxies, layout.options, layout.runtime) as proxies:
            await steps.run("proxies reach the primary", [(proxy, _ask_proxy) for proxy in proxies])


async def wait_for_voters(layout: Roster, timeout_s: float) -> None:
    """Wait until a failover would outlast the loss of any one sentinel. Raises NotReady."""
    async with server_connections(layout.sentinels, layout.options, layout.runtime) as sentinels:
        checks = [(sentinel, partial(_ask_voters, len(sentinels))) for sentinel in sentinels]
        await _Steps(timeout_s, layout).run("sentinels reach the voters", checks)


async def _ask_voters(count: int, sentinel: ServerConnection) -> str:
    names = [pairs(each)["name"] for each in await sentinel.call("SENTINEL", "MASTERS")]
    return readiness.voter_problem(await ask_records(sentinel, names), count)


async def _ask_proxy(proxy: ServerConnection) -> str:
    return readiness.proxy_problem(await ask_proxy(proxy)) or await _ping(proxy)


async def wait_until_answering(layout: Roster, timeout_s: float) -> None:
    """Wait until all servers accept the login, and have loaded their data. Raises NotReady."""
    servers = [*((member.name, member.address) for member in layout.members), *layout.sentinels]
    async with server_connections(servers, layout.options, layout.runtime) as asked:
        await _Steps(timeout_s, layout).run("servers answer", [(server, _ping) for server in asked])


def _present_shape(views: Sequence[Sequence[NodeView]]) -> tuple[int, int]:
    """Return the number of shards, and the smallest number of the viewing nodes that are replicas of one."""
    followed = [own_view(view).primary_id for view in views]
    replicas = [followed.count(node.id) for node in views[0] if node.owned_slots()]
    return len(replicas), min(replicas, default=0)


# Sends commands to one server, and returns the remaining problem as text. An empty text means success.
_Check = Callable[[ServerConnection], Awaitable[str]]


@attrs.frozen
class _Steps:
    """Runs the steps of the forming. `step` is the text for `progress`, or empty.

    A step fails after `timeout_s` without progress. A hundred nodes on a slow machine need minutes, but they advance:
    a server finishes, reaches a higher count than before, or has loaded or copied more.
    """

    timeout_s: float
    layout: Roster

    async def run(self, step: str, checks: Sequence[tuple[ServerConnection, _Check]]) -> None:
        """Repeat the checks until all have succeeded. Raises NotReady."""
        problems = dict.fromkeys((server.name for server, _ in checks), "no answer")
        transfers: dict[str, Transfer] = {}
        runtime, progress = self.layout.runtime, self.layout.progress

        async def repeat(server: ServerConnection, check: _Check) -> None:
            started_s = runtime.now_s()
            advances = Advances()
            while reason := await self._problem_of(server, check):
                problems[server.name] = reason
                counts = {what: int(count) for count, what in _COUNT.findall(reason)}
                is_slow = runtime.now_s() - started_s > min(_TRANSFER_AFTER_S, self.timeout_s / 3)
                if is_slow and (transfer := await ask_transfer(server, self.layout.options)):
                    transfers[server.name] = transfer
                    counts[transfer.step] = transfer.progress
                else:
                    transfers.pop(server.name, None)
                if sum(itertools.starmap(advances.note, counts.items())):
                    deadline.relative_deadline = self.timeout_s
                report()
                # A server that has been missing for seconds is asked less often.
                interval_s = min(max(_POLL_INTERVAL_S, (runtime.now_s() - started_s) / 15), _POLL_INTERVAL_MAX_S)
                await runtime.sleep(max(interval_s, _POLL_INTERVAL_PER_SERVER_S * len(problems)))
            problems.pop(server.name, None)
            transfers.pop(server.name, None)
            deadline.relative_deadline = self.timeout_s
            report()

        def report() -> None:
            progress.report_transfers(transfers)
            if step:
                progress.report(step, len(checks) - len(problems), len(checks))

        with progress.meter, runtime.move_on_after(self.timeout_s) as deadline:
            async with runtime.open_nursery() as nursery:
                for server, check in checks:
                    nursery.start_soon(repeat, server, check)
        if deadline.cancelled_caught:
            lines = [f"    {name}: {reason}" for name, reason in sorted(problems.items())]
            if len(lines) > _MISSING_SHOWN_MAX:
                lines[_MISSING_SHOWN_MAX:] = [f"    and {len(lines) - _MISSING_SHOWN_MAX} more"]
            raise NotReady(
                "\n".join([f"the cluster was not ready after {self.timeout_s:g} s without progress:", *lines])
            )

    async def _problem_of(self, server: ServerConnection, check: _Check) -> str:
        try:
            return await check(server)
        except (ErrorReply, ConnectionRejected, *UNREACHABLE) as error:
            if isinstance(error, TIMED_OUT):
                # Otherwise a server that is always a little too slow would only get the same work again and again.
                server.wait_longer(self.timeout_s / 3)
            return str(error) or "no answer (is it paused?)"

    async def ask(
        self, step: str, servers: Sequence[ServerConnection], question: Callable[[ServerConnection], Awaitable[T]]
    ) -> list[T]:
        """Return the answer of each server. Ask a silent one again. Raises NotReady, or a server's ErrorReply."""
        answers: dict[ServerConnection, T] = {}
        refusals: list[ErrorReply] = []

        async def keep_answer(server: ServerConnection) -> str:
            try:
                answers[server] = await question(server)
            except ErrorReply as error:
                refusals.append(error)
            return ""

        await self.run(step, [(server, keep_answer) for server in servers])
        if refusals:
            raise refusals[0]
        return [answers[server] for server in servers]


def _is_half_introduced(layout: Roster, views: Sequence[Sequence[NodeView]]) -> bool:
    """Return whether the forming was interrupted while a primary did not know all others. Gossip may never tell it."""
    owners = [view for view in views if own_view(view).slots]
    ids = {own_view(view).id for view in owners}
    return (
        not any(node.is_replica for view in views for node in view)
        and any(ids - {node.id for node in view} for view in owners)
        and len(owners) == len(layout.primaries)
        and sorted(each for view in owners for each in own_view(view).ranges) == placement.slot_ranges(len(owners))
    )


def _find_member(views: Sequence[Sequence[NodeView]]) -> NodeView | None:
    """Return a node that knows an owner for every slot, and so is in a cluster already. None without a cluster."""
    # An empty node comes last, because it can know the cluster while no member knows it.
    for view in sorted(views, key=lambda each: not (own_view(each).slots or own_view(each).is_replica)):
        if sum(len(node.owned_slots()) for node in view) == SLOT_COUNT and (len(view) > 1 or len(views) == 1):
            return own_view(view)
    return None


async def _introduce_moved(
    nodes: Sequence[ServerConnection],
    views: Sequence[Sequence[NodeView]],
    steps: _Steps,
    notify: Callable[[str], None],
) -> None:
    """Tell the nodes the new addresses of members. They find a moved node only if it can reach one of them."""
    for moved, itself in zip(nodes, map(own_view, views), strict=True):
        unaware = {
            node: own_view(view)
            for node, view in zip(nodes, views, strict=True)
            if node is not moved and any(_has_moved(entry, moved.address, itself) for entry in view)
        }
        if unaware:
            [addresses] = await steps.ask("", [moved], meeting_addresses)
            for node in [each for each in unaware if not can_pass_on(addresses[0], each.address)]:
                [theirs] = await steps.ask("", [node], meeting_addresses)
                if not can_pass_on(addresses[0], theirs[0]):
                    await steps.run("", [(moved, partial(_meet_again, theirs, unaware.pop(node)))])
            meet = partial(_meet_again, addresses, itself)
            await steps.run(f"nodes reach {moved.name}", [(node, meet) for node in unaware])
            notify(f"node {itself.id[:8]} is at {moved.address} now")


def _has_moved(entry: NodeView, address: Address, itself: NodeView) -> bool:
    """Return whether the node at `address` needs a MEET from the node that has `entry`."""
    if entry.id != itself.id:
        return False
    if entry.address == address and entry.bus_port == itself.bus_port:
        # A node learns its own host only from a MEET.
        return itself.address.host != address.host
    # If the link works, the nodes only use another address than the caller.
    return not entry.is_connected


async def _meet_again(addresses: Sequence[Address], moved: NodeView, node: ServerConnection) -> str:
    for address in addresses:
        await node.call("CLUSTER", "MEET", address.host, address.port, moved.bus_port)
    is_reached = any(entry.id == moved.id and entry.is_connected for entry in await ask_cluster_nodes(node))
    return "" if is_reached else f"does not reach the bus of {addresses[0]}"


async def _repair(
    layout: Roster, entry: Address, present: Mapping[Address, NodeView], timeout_s: float, notify: Callable[[str], None]
) -> None:
    """Take nodes back that have lost their data. Raises NotReady if that is impossible."""
    # A new cluster does not need these modules, and should start fast.
    from trivet_deploy.admin.cluster.replacement import take_back  # noqa: PLC0415
    from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem  # noqa: PLC0415

    cluster = ClusterConnections(entry, layout.options, notify, layout.runtime)
    cluster.meter = layout.progress.meter
    try:
        with unwrap_group(ClusterProblem):
            await take_back(cluster, present, {each.address for each in layout.members}, timeout_s)
    except (ClusterProblem, ErrorReply, *UNREACHABLE) as error:
        raise NotReady(f"the cluster is not whole: {error}") from error
    finally:
        await cluster.close()


async def _ping(node: ServerConnection) -> str:
    await node.call("PING")
    return ""


async def _ask_server_info(node: ServerConnection) -> dict[str, str]:
    return info_fields(await node.call("INFO", "server"))


async def _set_epoch(epoch: int, node: ServerConnection) -> str:
    # After an interrupted call, the node refuses this. It has an epoch then, or finds one by itself.
    await node.call_all([("CLUSTER", "SET-CONFIG-EPOCH", epoch)])
    return ""


async def _meet(targets: Sequence[tuple[Address, NodeView]], node: ServerConnection) -> str:
    """Introduce a node to the targets that it does not know. If a handshake has timed out, begin another."""
    view = await ask_cluster_nodes(node)
    known = {entry.id for entry in view}
    missing = [(address, other) for address, other in targets if other.id not in known]
    if not any("handshake" in entry.flags for entry in view):
        for address, other in missing:
            await node.call("CLUSTER", "MEET", address.host, address.port, other.bus_port)
    return f"does not reach the bus of {missing[0][0]}" if missing else ""


async def _ask_links(count: int, node: ServerConnection) -> str:
    reached = sum(entry.is_myself or entry.is_connected for entry in await ask_cluster_nodes(node))
    return "" if reached >= count else f"reaches {reached} of {count} nodes"


async def _ask_link(node: ServerConnection) -> str:
    return readiness.outage(await ask_info(node, "replication"))


async def _save_members(count: int, node: ServerConnection) -> str:
    known = int(info_fields(await node.call("CLUSTER", "INFO"))["cluster_known_nodes"])
    if known < count:
        return f"knows {known} of {count} nodes"
    # A node that refuses this saves them a moment later.
    await node.call_all([("CLUSTER", "SAVECONFIG")])
    return ""


async def _assign_slots(share: tuple[int, int], node: ServerConnection) -> str:
    if not any(other.is_myself and other.slots for other in await ask_cluster_nodes(node)):
        await node.call("CLUSTER", "ADDSLOTSRANGE", *share)
    return ""


async def _replicate(primary_id: str, node: ServerConnection) -> str:
    # The reply is an error until gossip has introduced the primary. The caller repeats this.
    if (await ask_info(node, "replication")).is_primary:
        await node.call("CLUSTER", "REPLICATE", primary_id)
    return ""


async def _ask_node(layout: Roster, node: ServerConnection) -> str:
    sample, count = await ask_node(node, "replication"), len(layout.members)
    if layout.is_cluster:
        return readiness.node_problem(sample, members=count)
    # After a failover, a former primary keeps its role until a sentinel changes it.
    return readiness.node_problem(sample, replicas=count - 1 if layout.sentinels else 0)


async def _ask_sync(node: ServerConnection) -> str:
    return readiness.member_problem(await ask_node(node, "replication"))


async def _ask_sentinel(shards: int, replicas: int, sentinels: int, sentinel: ServerConnection) -> str:
    return readiness.sentinel_problem(await sentinel.call("SENTINEL", "MASTERS"), shards, replicas, sentinels)
