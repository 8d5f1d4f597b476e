"""The planned failover of a cluster's shard, for `trivet cluster`, the test kit and drills. No write is lost."""

from collections.abc import Awaitable, Callable
from typing import Final

import attrs

from trivet_deploy.model.cluster_nodes import NodeView, own_view, parse_nodes
from trivet_wire.addresses import Address
from trivet_wire.connection import Reply

# A node gives a manual failover up after five seconds.
_RETRY_INTERVAL_S: Final = 6.0


@attrs.define
class Handover:
    """Lets the replica `successor` take the place of its primary. Call pursue() until it returns an empty text.

    ask         sends a request to the node with an address, and raises the caller's own errors
    asks_all    whether all nodes must agree before and after it. During a fault, only the successor may be in reach
    primary     by default the node that the successor follows at the first call
    """

    successor: Address
    ask: Callable[..., Awaitable[Reply]]
    now_s: Callable[[], float]
    asks_all: bool = False
    primary: NodeView | None = None
    _order_at_s: float = attrs.field(default=float("-inf"), init=False)

    async def pursue(self) -> str:
        """Order the failover if that is due, and return what is still missing."""
        nodes = await self._nodes_of(self.successor)
        own = own_view(nodes)
        self.primary = primary = self.primary or next((each for each in nodes if each.id == own.primary_id), None)
        if primary is None:
            return f"{self.successor} does not know its primary" if own.primary_id else ""
        members = [node for node in nodes if node.is_usable and self.asks_all]
        known = [node for each in members for node in await self._nodes_of(each.address)]
        if own.primary_id != primary.id:
            is_followed = any(node.is_usable and node.primary_id == primary.id for node in known)
            is_owner = any(node.id == primary.id and node.slots for node in known)
            return f"some nodes still regard {primary.address} as a primary" if is_followed or is_owner else ""
        # Primaries vote only for a node that they know as a replica.
        is_known = all(node.primary_id == primary.id for node in known if node.id == own.id)
        if is_known and self.now_s() >= self._order_at_s:
            await self.ask(self.successor, "CLUSTER", "FAILOVER")
            self._order_at_s = self.now_s() + _RETRY_INTERVAL_S
        return f"{self.successor} has not taken over: see its log"

    async def _nodes_of(self, address: Address) -> list[NodeView]:
        return parse_nodes(await self.ask(address, "CLUSTER", "NODES"), address)
