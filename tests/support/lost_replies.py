"""A proxy for one server that loses the first reply to each script, after the server has run it.

Unlike reply_lost() of the fixtures, it runs in the process of the test, which can act before the client repeats.
"""

from collections.abc import Callable

from tests.support.tcp_proxy import Break, Filter, TcpProxy
from trivet_deploy.faults.conversation import Conversation
from trivet_deploy.faults.rules import Rule


class LosingProxy(TcpProxy):
    """`lost` has the requests whose replies were lost. `meanwhile` runs before the client can repeat one."""

    def __init__(self, server_port: int) -> None:
        super().__init__(server_port, self._converse)
        self.lost: set[tuple[bytes, ...]] = set()
        self.meanwhile: Callable[[], object] = lambda: None

    def _converse(self, _host: str) -> tuple[Filter, Filter]:
        conversation = Conversation(self._loses)
        conversation.rules = [Rule("lose", [], commands=["eval", "evalsha", "eval_ro", "evalsha_ro"])]

        def replies(data: bytes) -> bytes:
            passed = conversation.from_server(data)
            if conversation.is_lost:
                self.meanwhile()
                raise Break(passed)
            return passed

        return conversation.from_client, replies

    def _loses(self, _rule: Rule, request: list[bytes]) -> bool:
        is_first = tuple(request) not in self.lost
        self.lost.add(tuple(request))
        return is_first
