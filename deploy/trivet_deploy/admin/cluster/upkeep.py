"""What `trivet form` does: forms or repairs a cluster, waits until it is ready, and spreads it. Once, or for ever."""

from collections.abc import Callable
from typing import Final, NoReturn

import attrs

from trivet_client import ConnectionRejected
from trivet_deploy.admin.cluster.formation import Layout, Member, NotReady, form, wait_until_answering, wait_until_ready
from trivet_deploy.admin.cluster.spreading import spread
from trivet_deploy.admin.cluster.view import Cluster, ClusterProblem
from trivet_deploy.admin.queries.cluster_nodes import NodeView, ask_cluster_nodes, own_view
from trivet_deploy.admin.queries.connection import UNREACHABLE, describe, server_connections
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.failures import unwrap_group

_ERRORS: Final = (ClusterProblem, ErrorReply, ConnectionRejected, *UNREACHABLE)
_ROUND_INTERVAL_S: Final = 3.0
# A round must end soon if a node is missing: it may return empty, at another IP address.
_ROUND_TIMEOUT_S: Final = 5.0
# In a rolling restart, the next node stops sooner than this.
_UPTIME_MIN_S: Final = 30


@attrs.frozen
class Upkeep:
    """`discover` is a name for the IP addresses of all nodes, also of those that were added to `layout` later."""

    layout: Layout
    discover: Address | None
    spreads: bool
    notify: Callable[[str], None]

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
        cluster = Cluster(self.layout.members[0].address, self.layout.options, self.notify, self.layout.runtime)
        try:
            with unwrap_group(NotReady, *_ERRORS):
                remarks: list[str] = []
                others = await self._other_nodes(timeout_s, remarks.append)
                await form(attrs.evolve(self.layout, others=tuple(others.values())), timeout_s, self.notify)
                known = {node.id for node in await ask_cluster_nodes(cluster.connection(cluster.entry))}
                added = [member for node_id, member in others.items() if node_id in known]
                await wait_until_ready(attrs.evolve(self.layout, members=(*self.layout.members, *added)), timeout_s)
                if self.spreads and (obstacle := await spread(cluster, uptime_min_s)):
                    remarks.append(f"its roles stay as they are, because {obstacle}")
                return "; ".join([_summary(await ask_cluster_nodes(cluster.connection(cluster.entry))), *remarks])
        except _ERRORS as error:
            raise NotReady(f"the cluster is not whole: {describe(error)}") from error
        finally:
            await cluster.close()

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


def _summary(nodes: list[NodeView]) -> str:
    members = [node for node in nodes if node.flags.isdisjoint(("handshake", "noaddr"))]
    text = f"a cluster of {len(members)} nodes, {sum(bool(node.slots) for node in members)} of them primaries, is ready"
    failed = sorted(str(node.address) for node in members if not node.is_usable)
    return f"{text}, without {', '.join(failed)}" if failed else text
