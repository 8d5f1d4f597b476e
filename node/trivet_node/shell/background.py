"""Shares a node's time between its clients and work in the background: snapshots, slot migrations and cron.

Background work runs in steps of a few milliseconds, while a burst of many clients can take hundreds. With one step for
each burst, a snapshot would hardly advance, and its copies of changed keys would pile up. So after long bursts, the
clients wait for as long again, provided that background work uses the time.
"""

from collections.abc import Callable
from typing import Final

from trivet_wire.host.host import Host

# For bursts up to this long, the steps that run between them anyway are a fair share.
_SHORT_S: Final = 0.006
_TURN_MAX_S: Final = 0.25
# Work that makes no step for this long waits for something slow, such as a disk or a replica.
_STALLED_S: Final = 0.01


class BackgroundWork:
    """`stay_alive` answers sentinels while the clients wait."""

    def __init__(self, host: Host, stay_alive: Callable[[], None]) -> None:
        self._host = host
        self._stay_alive = stay_alive
        self._has_advanced = False
        self._finished = host.event()

    def advanced(self) -> None:
        """Report a step of work, after which more is left."""
        self._has_advanced = True

    def finished(self) -> None:
        """Report that some work has ended, so that the clients do not wait for its next step."""
        self._has_advanced = False
        self._finished.set()

    async def take_turn(self, burst_s: float) -> None:
        """Let other tasks run after a burst that has taken `burst_s`."""
        end_s = self._host.monotonic_s() + min(burst_s - _SHORT_S, _TURN_MAX_S)
        while self._has_advanced and (left_s := end_s - self._host.monotonic_s()) > 0:
            self._has_advanced = False
            self._finished = self._host.event()
            with self._host.cancel_scope(min(left_s, _STALLED_S)):
                await self._finished.wait()
            # Other work may go on.
            await self._host.sleep(0)
            self._stay_alive()
