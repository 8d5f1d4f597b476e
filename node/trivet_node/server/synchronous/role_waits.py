"""Clients whose command acts at once in Redis, and needs a vote here. The reply waits for its outcome."""

from collections.abc import Callable
from typing import Final

from trivet_node.clients.blocking import Wait
from trivet_node.clients.client import IN_TRANSACTION, SILENT, Client
from trivet_node.server.state import Server
from trivet_node.server.synchronous.output_commit import let_pass

WAIT_MS: Final = 3000


class RoleWait(Wait):
    """`finish` appends the reply when the vote `is_over`. Otherwise the client gets `late_error` after WAIT_MS."""

    def __init__(
        self, server: Server, client: Client, is_over: Callable[[], bool], finish: Callable[[], None], late_error: bytes
    ) -> None:
        super().__init__(client, server.monotonic_ms + WAIT_MS)
        self.can_be_unblocked = False
        self.is_over = is_over
        self.finish = finish
        self._late_error = late_error

    def time_out(self) -> None:
        client = self.client
        if not self.skips_reply and client.flags & SILENT == 0:
            begin = len(client.reply)
            client.reply.error(self._late_error)
            # The members may be gone, and the error says what to do then.
            let_pass(client, begin)


def may_wait(server: Server, client: Client) -> bool:
    """A sentinel needs its connection for its vote, and checks the outcome itself."""
    return not client.is_sentinel() and client.flags & IN_TRANSACTION == 0 and server.call_depth <= 1


def end_waits(server: Server) -> None:
    for each in server.blocking.keyless_waits():
        if isinstance(each, RoleWait) and each.is_over():
            size = len(each.client.reply)
            each.finish()
            server.blocking.release(each, size)
