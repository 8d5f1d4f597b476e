"""Clients that keep one connection for long, so that failovers and moves of slots happen under it."""

import contextlib
from collections.abc import Callable
from random import Random
from typing import Final

from trivet_deploy.internal.selftest.load.history import History
from trivet_deploy.internal.selftest.load.links import Links
from trivet_deploy.internal.selftest.system import GROUP, System
from trivet_deploy.servers.simulated_host.machine import BrokenRule, Machine
from trivet_deploy.servers.simulated_host.servers import SimulatedNode
from trivet_wire.connection import ErrorReply
from trivet_wire.host.tasks import TooSlowError
from trivet_wire.slots import key_slot

_PAUSE_MS: Final = 100
_WATCH_PAUSES: Final = 15
_WATCH_LIMIT_S: Final = 4
_READ_LIMIT_S: Final = 2
# Sentinels close the clients that connect within a second after their answer (docs/sync.md).
_CONNECT_LIMIT_S: Final = 0.6
_RECONNECT_MS: Final = 20
# A sentinel asks each node for its INFO within this time.
_MOVED_LIMIT_MS: Final = 12_000


async def watch_missing_key(system: System, links: Links, node: SimulatedNode, key: str) -> bool:
    """Watch a key, and write it later, wherever its slot is then. Return whether EXEC has shown the change.

    A node cannot know of a write on another node while it still claims the slot.
    """
    slot = key_slot(key.encode())
    with contextlib.suppress(OSError, TooSlowError, ErrorReply), links.machine.process.fail_after(_WATCH_LIMIT_S):
        link = await links.connect(node)
        with link.socket:
            await link.call(["WATCH", key])
            for _ in range(_WATCH_PAUSES):
                if node.claims(slot):
                    await link.machine.sleep(_PAUSE_MS)
            owner = next((each for each in (node, *system.nodes) if each.claims(slot)), node)
            if not node.is_primary:
                return False
            async with links.borrow(owner) as other:
                await other.call(["SET", key, "x"], ["DEL", key])
            *_, result = await link.exchange([["MULTI"], ["PING"], ["EXEC"]], 3)
            if isinstance(result, list):
                raise BrokenRule(f"missed change: EXEC has run on {node} after a write to {key} on {owner}")
            return result is None
    return False


class SentinelReader:
    """Reads where a sentinel has sent it, until the connection breaks, as redis-py's master_for() does."""

    def __init__(self, system: System, links: Links, history: Callable[[], History]) -> None:
        self._system = system
        self._links = links
        self._history = history
        # The node that answers its reads, and the history in which it connected.
        self._place: tuple[SimulatedNode, History] | None = None

    async def run(self, random: Random, count: Callable[[], None]) -> None:
        machine = self._links.machine
        while True:
            history, sentinel = self._history(), random.choice(self._system.sentinels)
            reply = await machine.call(sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP, limit_ms=2 * _PAUSE_MS)
            for node in self._system.nodes if isinstance(reply, list) else ():
                if node.address.encode() == reply[0]:
                    with contextlib.suppress(OSError, TooSlowError):
                        await self._read(node, history, count)
            self._place = None
            await machine.sleep(_RECONNECT_MS)

    async def _read(self, node: SimulatedNode, history: History, count: Callable[[], None]) -> None:
        host = self._links.machine.process
        with host.fail_after(_CONNECT_LIMIT_S):
            link = await self._links.connect(node)
        with link.socket:
            while True:
                with host.fail_after(_READ_LIMIT_S):
                    await link.exchange([["GET", "missing"]], 1)
                self._place = node, history
                count()
                # The end of the connection ends the pause.
                with host.cancel_scope(2 * _PAUSE_MS / 1000):
                    await link.exchange([], 1)

    def check(self, without: frozenset[Machine]) -> None:
        """With the promise, a reader leaves a replica. A sentinel that is gone cannot tell it. Raises BrokenRule."""

        def is_stuck() -> bool:
            place = self._place
            return (
                place is not None and place[1] is self._history() and place[1].has_promise and not place[0].is_primary
            )

        if not without and not self._system.world.run_until(lambda: not is_stuck(), _MOVED_LIMIT_MS, _PAUSE_MS):
            raise BrokenRule(
                f"reader on a replica: a client of the sentinels stays on {self._place and self._place[0]}"
            )
