"""A lock on one shard, with fencing tokens. `shared/lock.py` describes its keys."""

from typing import Any, Final

from trivet_client.client import BaseClient
from trivet_client.errors import ConnectionLost
from trivet_client.recipes.base import Stepping, once_view, repeating_view, step_view
from trivet_client.recipes.lease import BaseLock, Lease
from trivet_client.recipes.replication import Confirmed, ReplicatedScript
from trivet_client.recipes.shared import checks
from trivet_client.recipes.shared.keys import tagged_key
from trivet_client.recipes.shared.lock import ACQUIRE, LOOK, RELEASE, RENEW, LockLost
from trivet_client.recipes.waiting import Waiter
from trivet_client.slots import key_slot

_SLOW_ATTEMPTS: Final = 5


class FencedLease(Lease):
    """The lease of a `Lock`."""

    def __init__(self, lock: "Lock", owner: bytes, step: Confirmed) -> None:
        super().__init__(lock, owner, step.sent_at)
        # The fencing token. It is greater than the tokens of earlier holders.
        self.token: int = step.reply
        # How many replicas have confirmed the lease.
        self.replicas: int = step.replicas


class Lock(BaseLock[FencedLease], Stepping):
    """A lock on one shard, whose holders get fencing tokens. It is not reentrant.

    `async with lock as lease:` gives a `FencedLease`. The start of the block can raise LockTimeout, and its end
    LockLost.

    ttl_s       the lock expires this long after its last renewal
    timeout_s   how long to wait for other holders; None: for ever, 0: one attempt. While the shard is down, the
                client's `retry_timeout_s` applies instead.
    watchdog    renew in the background after a third of the TTL, and retry after errors. Without it, the holder
                calls `lease.renew()`.
    replicas    how many replicas must confirm the lock and each renewal; None: all that are up
    drift       the lease ends early by this share of the TTL, because the server's clock may run faster
    remember_s  the server keeps the last token for this long, and after that relies on its clock to give a greater one.
                It must exceed the difference between the clocks of the servers, and any step back of a clock.

    A release wakes one waiter, but a new caller can come first. The waiters of one client share one connection.

    The watchdog stops when the task or thread that acquired the lease has ended and nothing refers to the lease. The
    thread of a pool does not end with its job, so use a block there.
    """

    def __init__(
        self,
        client: BaseClient[Any],
        name: str | bytes,
        *,
        ttl_s: float = 30,
        timeout_s: float | None = None,
        watchdog: bool = True,
        replicas: int | None = None,
        drift: float = 0.01,
        remember_s: float = 86400,
    ) -> None:
        super().__init__(name, ttl_s, timeout_s, watchdog, drift)
        self._client = repeating_view(client)
        self._remember_ms = checks.milliseconds("remember_s", remember_s, 1)
        self._key = tagged_key("lock", name)
        self._wanted_key = self._key + b":wanted"
        self._wake_key = self._key + b":wake"
        self._acquire_script = ReplicatedScript(self._for("acquire"), ACQUIRE, replicas, is_exclusive=True)
        self._replicas = replicas
        self._release_once = step_view(once_view(client), self, "release").register_script(RELEASE)

    async def locked(self) -> bool:
        """Return whether anyone holds the lock."""
        return bool(await self._for("locked").exists(self._key))

    def _outage_s(self, since: float) -> float:
        shell = self._client._dispatcher.runtime.shell()
        lost_s = shell.apply(shell.machine.shards.outages.lost_s, key_slot(self._key), since)
        return min(lost_s, self._client.options.retry_timeout_s)

    async def _attempt(self, owner: bytes) -> FencedLease | float:
        keys = self._key, self._key + b":token", self._wanted_key
        args = owner, self._ttl_ms, self._remember_ms
        # An attempt would stand behind the WAIT of other callers, only to learn that the lock is held.
        if self._acquire_script.is_delayed() and (held := await self._for("acquire").eval(LOOK, len(keys), *keys)):
            return -int(held) / 1000
        for attempt in range(_SLOW_ATTEMPTS):
            step = await self._acquire_script(keys, args, lambda reply: reply > 0, has_run=attempt > 0)
            if step.reply < 0:
                return -int(step.reply) / 1000
            if self._is_fresh(step.sent_at):
                return FencedLease(self, owner, step)
        raise LockLost(f"acquiring the lock {self.name!r} takes more than half of its TTL: increase ttl_s")

    def _waiter(self) -> Waiter:
        return Waiter(self._for("wait"), self._wake_key, leaders=1)

    async def _renew(self, lease: Lease) -> float | None:
        script = ReplicatedScript(self._for("renew"), RENEW, self._replicas, is_exclusive=True)
        # Each attempt extends the key. After the end of the lease, that would only keep other callers out.
        step = await script((self._key,), (lease._owner, self._ttl_ms), timeout_s=lease.valid_for_s)
        return step.sent_at if step.reply else None

    async def _release(self, owner: bytes) -> bool:
        keys = self._key, self._wanted_key, self._wake_key
        try:
            return bool(await self._release_once(keys, (owner,)))
        except ConnectionLost:
            # The first attempt may have freed the lock, so this reply does not show a loss.
            await self._for("release").eval(RELEASE, len(keys), *keys, owner)
            return True
