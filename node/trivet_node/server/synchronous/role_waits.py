"""Commands that change a role at once in Redis, and need a vote here. Their reply waits for its outcome."""

from collections.abc import Callable
from typing import Final

from trivet_node.clients.blocking import Wait
from trivet_node.clients.client import IN_TRANSACTION, Client
from trivet_node.server.state import Server

WAIT_MS: Final = 3000
_NO_MAJORITY: Final = (
    b"ERR The voters of this shard have not agreed yet, and this node keeps asking them. If most of them are gone for "
    b"good, FAILOVER ACCEPT-LOSS makes this node the only member, and loses what another primary has acknowledged since"
)


class RoleWait(Wait):
    """`finish` appends the reply."""

    def __init__(self, client: Client, until_ms: int, is_over: Callable[[], bool], finish: Callable[[], None]) -> None:
        super().__init__(client, until_ms)
        self.can_be_unblocked = False
        self.is_over = is_over
        self.finish = finish

    def time_out(self) -> None:
        self.client.reply.error(_NO_MAJORITY)


def may_wait(server: Server, client: Client) -> bool:
    """A sentinel needs its connection for its vote, and checks the outcome itself."""
    return not client.is_sentinel() and client.flags & IN_TRANSACTION == 0 and server.call_depth <= 1


def wait(server: Server, client: Client, is_over: Callable[[], bool], finish: Callable[[], None]) -> None:
    server.blocking.block(RoleWait(client, server.monotonic_ms + WAIT_MS, is_over, finish))


def end_waits(server: Server) -> None:
    for each in server.blocking.keyless_waits():
        if isinstance(each, RoleWait) and each.is_over():
            size = len(each.client.reply)
            each.finish()
            server.blocking.release(each, size)
