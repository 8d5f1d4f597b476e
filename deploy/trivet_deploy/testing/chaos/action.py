"""What the faults that need time have in common. They block, and run beside the application."""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from trivet_deploy.faults.exchanges import Exchange, Verdict
from trivet_deploy.testing.chaos.draw import Draw, Moment
from trivet_deploy.testing.chaos.record import Request
from trivet_deploy.testing.chaos.stage import Stage
from trivet_wire.connection import ErrorReply, Reply

_POLL_INTERVAL_S: Final = 0.05
_GAPS_S: Final = (0, 0.002, 0.02, 0.2, 0.8)


class Action:
    """Carries out one fault. A subclass has a method for each of its kinds, such as `_kill`.

    `release` lets the request or the reply go on, if it is held.
    """

    def __init__(self, stage: Stage, fault: Draw, request: Request, release: Callable[[Verdict], None]) -> None:
        self._stage = stage
        self._group = stage.group
        self._fault = fault
        self._request = request
        self._exchange = request.exchange
        self._release = release
        self._node = stage.server(request.exchange.port)

    def run(self) -> None:
        try:
            if self._fault.moment is Moment.ANSWERED:
                self._wait_after_reply()
            if not self._stage.is_ending:
                getattr(self, f"_{self._fault.kind}")()
        finally:
            self._release(Verdict.PASS)

    def _wait_after_reply(self) -> None:
        self._sleep(self._fault.random.choice(_GAPS_S))

    def _keys(self, exchange: Exchange) -> Iterator[bytes]:
        for request in exchange.requests:
            with contextlib.suppress(ErrorReply):
                yield from map(bytes, self._stage.server(exchange.port).call("COMMAND", "GETKEYS", *request))

    def _call_all(self, exchange: Exchange, *requests: Sequence[bytes]) -> list[Reply]:
        """Send requests to the node and the database of an exchange."""
        selection = [(b"SELECT", b"%d" % exchange.database)] if exchange.database else []
        return self._stage.server(exchange.port).call_all(*selection, *requests)[len(selection) :]

    def _sleep(self, duration_s: float) -> None:
        """Wait for some time, or until the block ends. The long steps let a simulation skip most of it."""
        for _ in self._polls(duration_s, max(_POLL_INTERVAL_S, min(duration_s / 10, 2))):
            if self._stage.is_ending:
                return

    def _polls(self, duration_s: float, interval_s: float = _POLL_INTERVAL_S) -> Iterator[None]:
        end_s = self._stage.now_s() + duration_s
        while (left_s := round(end_s - self._stage.now_s(), 4)) > 0:
            yield
            self._group.environment.sleep(min(left_s, interval_s))
