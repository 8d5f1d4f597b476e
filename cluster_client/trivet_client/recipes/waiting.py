"""The waiters of one client share their waits at the server, so that a crowd needs only a few connections.

The waiters for one wake-up list stand in a line. Only the first ones, the leaders, block on the server. A waiter keeps
its place between its attempts. When it leaves, the next one moves up and makes an attempt.

A leader can be stuck, as in an outage or under a signal handler. Then the line dissolves, and each waiter makes its own
attempt. So each gets its own error in time.
"""

import math
from contextlib import suppress
from typing import Final
from weakref import WeakValueDictionary

from trivet_client.client import BaseClient
from trivet_client.clock import monotonic
from trivet_client.runtime import sleep
from trivet_client.tasks import Event, scheduler

# A leader that needs longer for an attempt is stuck.
_ATTEMPT_S: Final = 2.0
# Redis 7.0 rounds down to milliseconds, and 0 would wait for ever.
_SHORTEST_BLOCK_S: Final = 0.002


class _Line(list["Waiter"]):
    """Threads change it without a lock, each time by a single operation of the list."""


_LINES: Final[WeakValueDictionary[object, _Line]] = WeakValueDictionary()


class Pauses:
    """The pauses between the attempts of one caller, who must call leave() after the last one."""

    async def wait(self, leading_s: float, following_s: float) -> None:
        """Return when an attempt may succeed, or after the time for a leader or for one of the others."""
        await sleep(leading_s)

    def leave(self) -> None:
        pass


class Waiter(Pauses):
    """An element of the list `key` ends the pause of one leader."""

    def __init__(self, client: BaseClient[bytes], key: bytes, leaders: int) -> None:
        self._client = client
        self._key = key
        self._leaders = leaders
        self._line: _Line | None = None
        self._is_stuck_at = math.inf

    async def wait(self, leading_s: float, following_s: float) -> None:
        turn = self._turn = Event()
        line = self._line
        if line is None or self not in line:
            line = self._line = _LINES.setdefault((self._client._dispatcher.runtime, scheduler(), self._key), _Line())
            self._is_stuck_at = math.inf
            line.append(self)
        if self in line[: self._leaders]:
            await self._block(max(leading_s, _SHORTEST_BLOCK_S))
            return
        deadline = monotonic() + following_s
        while (now := monotonic()) < deadline:
            self._start_leaders(line)
            is_stuck_at = min([now + _ATTEMPT_S, *(leader._is_stuck_at for leader in line[:1])])
            if now >= is_stuck_at:
                _dissolve(line)
            if await turn.wait(min(deadline, is_stuck_at) - now) or now >= is_stuck_at:
                return

    def leave(self) -> None:
        if self._line is not None:
            with suppress(ValueError):
                self._line.remove(self)
            self._start_leaders(self._line)

    def _start_leaders(self, line: _Line) -> None:
        for leader in line[: self._leaders]:
            if leader._is_stuck_at == math.inf:
                leader._is_stuck_at = monotonic() + _ATTEMPT_S
                leader._turn.set()

    async def _block(self, seconds: float) -> None:
        self._is_stuck_at = monotonic() + seconds + _ATTEMPT_S
        call = self._client._dispatcher.calls.call(("BLPOP", self._key, f"{seconds:.3f}"))
        call.is_pause = True
        await self._client._dispatcher.reply(call)


def _dissolve(line: _Line) -> None:
    with suppress(IndexError):
        while True:
            line.pop()._turn.set()
