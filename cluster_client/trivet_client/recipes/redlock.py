"""A lock on a majority of independent servers (Redis documentation, "Distributed Locks with Redis")."""

import random
from collections.abc import Iterable
from typing import Any, Final

from trivet_client.client import BaseClient
from trivet_client.clock import monotonic
from trivet_client.errors import ClientError, ClusterUnavailable
from trivet_client.recipes.base import repeating_view, step_view, warn
from trivet_client.recipes.lease import BaseLock, Lease
from trivet_client.recipes.shared import checks
from trivet_client.recipes.shared.failures import is_temporary
from trivet_client.recipes.shared.keys import tagged_key
from trivet_client.recipes.shared.lock import CLAIM, RELEASE, RENEW
from trivet_client.tasks import Task, shielded

# Random pauses separate callers that have split the votes.
_PAUSE_S: Final = (0.02, 0.2)


class Redlock(BaseLock[Lease]):
    """A lock on a majority of independent servers. It is used like `Lock`, but its `Lease` has no token.

    clients           one client for each server
    server_timeout_s  how long a step waits for a server; by default a tenth of the TTL, and at most 0.25

    Each step asks all servers at once. A failed attempt is released everywhere, and the next follows within 0.2
    seconds. If no majority answers, acquire() logs a warning and tries until it raises LockTimeout.
    """

    def __init__(
        self,
        clients: Iterable[BaseClient[Any]],
        name: str | bytes,
        *,
        ttl_s: float = 30,
        timeout_s: float | None = None,
        watchdog: bool = True,
        drift: float = 0.01,
        server_timeout_s: float | None = None,
    ) -> None:
        super().__init__(name, ttl_s, timeout_s, watchdog, drift)
        clients = list(clients)
        if not clients or len(set(clients)) < len(clients):
            raise ValueError("clients must have one client for each server")
        if server_timeout_s is None:
            server_timeout_s = min(ttl_s / 10, 0.25)
        checks.number("server_timeout_s", server_timeout_s, 0.001, self._validity_s / 3)
        self._clients = [repeating_view(client).with_options(retry_timeout_s=server_timeout_s) for client in clients]
        self._client = self._clients[0]
        self._key = tagged_key("redlock", name)
        self._majority = len(clients) // 2 + 1
        self._dispensable = len(clients) - self._majority

    async def _attempt(self, owner: bytes) -> Lease | float:
        sent_at = monotonic()
        # The release after a cancellation must not overtake these requests.
        votes = await shielded(self._ask_all, "acquire", CLAIM, owner)
        if votes.count(1) >= self._majority and self._is_fresh(sent_at):
            return Lease(self, owner, sent_at)
        # A server that has not replied may have granted the lock.
        await self._release(owner)
        return random.SystemRandom().uniform(*_PAUSE_S)

    async def _renew(self, lease: Lease) -> float | None:
        sent_at = monotonic()
        votes = await self._ask_all("renew", RENEW, lease._owner)
        if votes.count(1) >= self._majority:
            return sent_at
        if votes.count(0) > self._dispensable:
            return None
        raise ClusterUnavailable(f"only {votes.count(1)} of {len(self._clients)} servers have renewed the lock")

    async def _release(self, owner: bytes) -> bool:
        # A repeated release finds no lock, so the replies do not show a loss.
        await self._ask_all("release", RELEASE, owner)
        return True

    async def _ask_all(self, step: str, script: str, owner: bytes) -> list[int]:
        """Return the replies that arrive in time. Raise a lasting error if such errors rule a majority out."""
        # With its own value for each client, a server that two clients lead to has only one vote.
        tasks = [
            Task(
                step_view(client, self, step).eval,
                script,
                1,
                self._key,
                b"%b:%d" % (owner, number),
                self._ttl_ms,
            )
            for number, client in enumerate(self._clients)
        ]
        votes, lasting = [], []
        for task in tasks:
            try:
                votes.append(await task.result())
            except ClientError as error:
                if not is_temporary(error):
                    lasting.append(error)
        if len(lasting) > self._dispensable:
            raise lasting[0]
        if len(votes) < self._majority:
            warn(self._client, "Only %d of %d servers of the lock %r reply", len(votes), len(self._clients), self.name)
        return votes
