"""Connections with a session (docs/specification/receipts.md), and the check that no outcome stays unknown.

After a break, or if a reply is late, the link resumes its session at the primaries, and goes on with the new
connection. A request that has not run counts as refused, so the history fails if it ever shows.
"""

import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Final

from trivet_deploy.internal.selftest.load.history import History
from trivet_deploy.internal.selftest.load.links import Link, Links, Request
from trivet_deploy.internal.selftest.system import System
from trivet_deploy.servers.simulated_host.clients import ClientMachine
from trivet_deploy.servers.simulated_host.machine import BrokenRule, Machine
from trivet_deploy.servers.simulated_host.servers import SimulatedNode
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.host.tasks import TooSlowError
from trivet_wire.reply_reader import reply_reader
from trivet_wire.units import MS_PER_S

# The two endings of a request whose reply was lost.
RECOVERED: Final = "reply from a receipt"
NOT_RUN: Final = "known not to have run"
# With the shortest patience, a client also resumes while the primary holds its reply, or blocks its command.
_PATIENCES_S: Final = (0.08, 0.7, 4.0)
_OPEN_LIMIT_S: Final = 4.0
_RESUME_LIMIT_S: Final = 1.0
_PAUSE_MS: Final = 100
# A shard that serves has answered all sessions after this time.
_ANSWER_LIMIT_MS: Final = 10_000


class SessionLink(Link):
    """exchange() raises ErrorReply if the requests have not run, and OSError only if their outcome stays unknown."""

    sessions: "SessionLinks"
    history: History
    # How far each node's clocks had jumped when the session began.
    jumped_ms: dict[Machine, int]
    id = b""
    patience_s = 0.0
    _sent = _acknowledged = 0

    async def exchange(self, requests: Sequence[Request], replies: int) -> list[Reply]:
        if not self.id:
            return await super().exchange(requests, replies)
        before, self._sent = self._sent, self._sent + len(requests)
        if before > self._acknowledged:
            requests, self._acknowledged = [["RECEIPTS", "ACK", before], *requests], before
        received: list[Reply] = []
        with contextlib.suppress(OSError, TooSlowError), self.machine.process.fail_after(self.patience_s):
            await super().exchange(requests, 0)
            while len(received) < replies:
                received.append(await self._connection.receive())
            return received
        return received + await self._recover(before + len(received))

    async def _recover(self, received: int) -> list[Reply]:
        """Return the replies after the number `received`."""
        last, receipts = await self._resume(received)
        self._acknowledged = received
        if last < self._sent:
            self.sessions.counts[NOT_RUN] += 1
            raise ErrorReply("it has not run, as its session shows")
        missing = receipts[received - last :]
        if len(missing) < last - received or None in missing:
            raise self._unknown("a receipt is missing")
        self.sessions.counts[RECOVERED] += 1
        return list(map(_reply_in, missing))

    async def _resume(self, received: int) -> Reply:
        """The old connection stays open meanwhile, so that the node must fence it."""
        system, first = self.sessions.system, self.node
        self.sessions.resuming[self] = None
        try:
            while self.sessions.is_promised(self.history):
                shard = system.shard_of(first) if first in system.nodes else []
                nodes = sorted((each for each in system.nodes if each.is_primary), key=lambda each: each not in shard)
                for node in nodes:
                    answer = None
                    with contextlib.suppress(OSError, TooSlowError), self.machine.process.fail_after(_RESUME_LIMIT_S):
                        answer = await self._ask(node, received)
                    if isinstance(answer, list):
                        return answer
                    if isinstance(answer, ErrorReply) and answer.code == "NOSESSION":
                        raise self._unknown(f"{node} does not know the session")
                await self.machine.sleep(_PAUSE_MS)
            raise ConnectionError("the promise has ended")
        finally:
            del self.sessions.resuming[self]

    async def _ask(self, node: SimulatedNode, received: int) -> Reply:
        """Send RESUME on a new connection. If it succeeds, that becomes the link's own."""
        stream = await self.sessions.open_stream(node)
        other = Link(self.machine, node, stream)
        with contextlib.ExitStack() as cleanup:
            cleanup.enter_context(other.socket)
            [answer] = await other.exchange([["RECEIPTS", "RESUME", self.id, received, self._sent]], 1)
            if isinstance(answer, list):
                cleanup.pop_all()
                self.socket.close()
                self.use_stream(node, stream)
            return answer

    def _unknown(self, cause: str) -> Exception:
        if self.sessions.is_promised(self.history) and not self._is_too_old():
            self.node.world.fail(BrokenRule(f"unknown outcome: a request to {self.node} may have run, as {cause}"))
        return ConnectionError(cause)

    def _is_too_old(self) -> bool:
        """Return whether a node's clock has jumped past `receipts-max-age`. That node may end the session."""
        return any(
            node.clock.jumped_ms - self.jumped_ms.get(node, 0) >= node.server.config.receipts_max_age * MS_PER_S
            for node in self.sessions.system.nodes
            if node.has_run
        )


class SessionLinks(Links):
    """`history` returns the current history. A session serves one, and only while its promise holds."""

    def __init__(self, machine: ClientMachine, system: System, history: Callable[[], History]) -> None:
        super().__init__(machine)
        self.system = system
        self.counts: Counter[str] = Counter()
        self.resuming: dict[SessionLink, None] = {}
        self._history = history
        self._random = system.world.random_for("sessions")

    def is_promised(self, history: History) -> bool:
        return history is self._history() and history.has_promise

    def should_use(self) -> bool:
        """Some requests go without a session, as those of other clients do."""
        return self._history().has_promise and self._random.random() < 0.75

    async def connect(self, node: SimulatedNode) -> Link:
        link = SessionLink(self.machine, node, await self.open_stream(node))
        link.sessions, link.history = self, self._history()
        link.jumped_ms = {each: each.clock.jumped_ms for each in self.system.nodes}
        link.patience_s = self._random.choice(_PATIENCES_S)
        return link

    @contextlib.asynccontextmanager
    async def borrow(self, node: SimulatedNode) -> AsyncIterator[Link]:
        """Raises ErrorReply if there is no session: then nothing was sent."""
        async with contextlib.AsyncExitStack() as stack:
            try:
                with self.machine.process.fail_after(_OPEN_LIMIT_S):
                    link = await stack.enter_async_context(super().borrow(node))
            except (OSError, TooSlowError) as error:
                raise ErrorReply(f"no session: {error!r}") from error
            yield link

    async def _greet(self, link: Link) -> None:
        assert isinstance(link, SessionLink)
        [reply] = await link.exchange([["RECEIPTS", "OPEN", "SYNC"]], 1)
        if not isinstance(reply, bytes):
            raise ConnectionError(reply)
        link.id = reply

    def _is_usable(self, link: Link) -> bool:
        return isinstance(link, SessionLink) and link.history is self._history() and super()._is_usable(link)

    def check(self, without: frozenset[Machine]) -> None:
        """Call this when all keys are served. Only a shard that is gone need not answer. Raises BrokenRule."""
        system = self.system

        def is_owed(link: SessionLink) -> bool:
            shard = system.shard_of(link.node) if link.node in system.nodes else system.nodes
            return any(node.is_primary and node not in without for node in shard)

        if not system.world.run_until(lambda: not any(map(is_owed, self.resuming)), _ANSWER_LIMIT_MS, _PAUSE_MS):
            node = next(filter(is_owed, self.resuming)).node
            raise BrokenRule(f"unknown outcome: the shard of {node} serves, but does not resume a session")


def _reply_in(receipt: bytes) -> Reply:
    reader = reply_reader()
    reader.feed(receipt)
    return reader.gets()
