"""Orders: requests that change a node's role or end its clients' work. One that comes late can cost writes.

After an ordinary close, the kernel goes on repeating what the peer has not received, for a minute or more. So an order
that was sent into a network partition would arrive after it, and could promote a replica whose primary works.

- While an order has no reply, any close of its connection is a reset, also if this process is killed. The kernel then
  discards what it has not delivered. That works with every kind of node.
- When the reason for an order has ended before its reply, the sentinel replaces the connection at once.
- A node of Trivet on Linux does not run the waiting requests of a sentinel whose connection was reset. That covers a
  node that was stopped or busy (trivet_node/shell/reactor.py).

FAILOVER is no such order: FAILOVER ABORT follows it on the same connection, and must arrive too (handover.py).
"""

from collections.abc import Callable, Sequence
from typing import Final

from trivet_sentinel.machine import links, shards
from trivet_sentinel.machine.events import Reply, ResetOnClose
from trivet_sentinel.machine.state import Group, Link, Node, OnReply, Order, Sentinel
from trivet_wire.promotion import PromotionOrder, encode_order

CLOSE_CLIENTS: Final = (("CLIENT", "KILL", "TYPE", "normal"), ("CLIENT", "KILL", "TYPE", "pubsub"))


def send(
    sentinel: Sentinel,
    link: Link,
    requests: Sequence[Sequence[str]],
    is_wanted: Callable[[], bool],
    on_reply: OnReply | None = None,
    *,
    on_loss: Callable[[], None] | None = None,
) -> bool:
    """Send all requests of an order or none, and return which. `on_reply` gets the reply to the last one.

    The order is withdrawn after the first step in which `is_wanted` returns False. If its connection ends while it
    is still wanted, `on_loss` is called: the node may or may not have run the order.
    """
    if not links.has_room(link, len(requests)):
        return False
    order = Order(link, link.id, is_wanted, on_loss)

    def answered(reply: Reply) -> None:
        sentinel.orders.remove(order)
        if all(other.link_id != link.id for other in sentinel.orders):
            sentinel.effects.append(ResetOnClose(link.id, False))
        if on_reply is not None:
            on_reply(reply)

    sentinel.orders.append(order)
    sentinel.effects.append(ResetOnClose(link.id, True))
    for request in requests[:-1]:
        links.send(sentinel, link, request)
    return links.send(sentinel, link, requests[-1], answered)


def can_describe(node: Node) -> bool:
    """Return whether `node` knows REPLCONF ORDER, and permits this sentinel's user to send it."""
    return node.own_copy is not None and not node.report_refusal.startswith("NOPERM")


def describe(sentinel: Sentinel, group: Group, node: Node) -> list[tuple[str, ...]]:
    """Return the requests that precede a promotion. They tell the node for which shard and primary it is meant.

    A member of a record checks all but the shard by its membership. Redis checks nothing.
    """
    if not can_describe(node) or node.role != "slave":
        return []
    shard = group.shard_id if group.cluster else "".join(node.history_ids[:1])
    if group.cluster and not shards.has_own_id(group):
        shard = node.own_shard_id
    vote = sentinel.votes.get(group.name)
    if vote is not None and vote.decided is not None and vote.decided.members:
        order = PromotionOrder(shard if group.cluster else "")
    else:
        order = PromotionOrder(shard, f"{node.primary_host}:{node.primary_port}", node.run_id)
    return [("REPLCONF", "ORDER", encode_order(order))]


def while_chosen(group: Group, primary: Node) -> Callable[[], bool]:
    """Return the condition of most orders: `primary` is the group's primary, or this sentinel is promoting it."""
    return lambda: (
        primary is group.current_primary() or (group.failover is not None and group.failover.promoted is primary)
    )


def withdraw_unwanted(sentinel: Sentinel) -> None:
    """Replace each connection with an order that is not wanted any more. Forget the orders of closed connections."""
    for order in sentinel.orders:
        if order.link_id in sentinel.links_by_id and not order.is_wanted():
            sentinel.log(f"Withdrawing an order that {order.link.address} has not answered: resetting the connection")
            links.reconnect(sentinel, order.link)
        if order.link_id not in sentinel.links_by_id and order.on_loss is not None and order.is_wanted():
            order.on_loss()
    sentinel.orders = [order for order in sentinel.orders if order.link_id in sentinel.links_by_id]
