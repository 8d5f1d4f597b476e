"""What `Lock` and `Redlock` share: the lease with its watchdog, waiting, and the release under cancellation.

A lease is valid for the TTL less the clocks' drift, counted from the moment before its request was sent. So it ends
before the key expires, and its holder needs no server to learn that. A lease that has ended never becomes valid again.

A lease is abandoned when the thread or task that acquired it has ended, and nothing else refers to it. Nobody can
release it then, so its watchdog stops. One condition alone would not do: a program may pass a lease to another thread,
or hold a lock for its whole life without keeping the lease.
"""

import functools
import logging
import weakref
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from types import EllipsisType
from typing import Any, Final, Generic, TypeVar, cast

from trivet_client.client import BaseClient
from trivet_client.clock import monotonic
from trivet_client.errors import ClientError, ClusterUnavailable
from trivet_client.recipes.base import log_failure
from trivet_client.recipes.shared import checks
from trivet_client.recipes.shared.failures import is_temporary, unique_id
from trivet_client.recipes.shared.lock import LockLost, LockTimeout
from trivet_client.recipes.waiting import Pauses
from trivet_client.runtime import checked_callback
from trivet_client.tasks import Event, Task, Timer, caller, has_ended, shielded

_LOG: Final = logging.getLogger("trivet_client")
# For how long a release delays a cancellation. Then it continues in the background.
_CLEAN_UP_S: Final = 1.0
_EXPIRY_PRECISION_S: Final = 0.002


class Lease:
    """The right to a lock, from acquire() until the release or the loss. It does not interrupt its holder."""

    def __init__(self, lock: "BaseLock[Any]", owner: bytes, sent_at: float) -> None:
        self._lock = lock
        self._owner = owner
        self._valid_until = sent_at + lock._validity_s
        self._is_lost = self._is_released = False
        self._waiters: list[Event] = []
        self._watchdog: Timer | None = None
        # The end of a block clears this before any call, because a signal handler can run at each call.
        self._is_wanted = True

    @property
    def is_lost(self) -> bool:
        """Whether the lease has ended before its release."""
        if not self._is_released and monotonic() >= self._valid_until:
            self._is_lost = True
        return self._is_lost

    @property
    def valid_for_s(self) -> float:
        """The time that is left without another renewal. 0 after a loss or release."""
        return 0.0 if self._is_released or self.is_lost else max(0.0, self._valid_until - monotonic())

    def check(self) -> None:
        """Raise LockLost unless the lease is valid. This asks no server."""
        if not self.valid_for_s:
            raise LockLost(f"the lock {self._lock.name!r} is no longer held")

    async def wait_lost(self) -> bool:
        """Wait for the end of the lease. Return True if it was lost, False if it was released."""
        self._waiters.append(ended := Event())
        try:
            while left_s := self.valid_for_s:
                await ended.wait(left_s)
        finally:
            self._waiters.remove(ended)
        return self.is_lost

    async def renew(self) -> None:
        """Start the TTL anew. Raises LockLost."""
        self.check()
        sent_at = await self._lock._renew(self)
        self.check()
        if sent_at is None:
            self._is_lost = True
            self._end()
        else:
            self._valid_until = max(self._valid_until, sent_at + self._lock._validity_s)
        self.check()

    async def release(self) -> None:
        """Free the lock. Raises LockLost if the lease had ended before. A second call does nothing.

        A cancelled caller also frees the lock, and waits at most a second for that. If the servers cannot be reached,
        this raises no error, and the lock expires.
        """
        if self._is_released:
            return
        try:
            self._start_release()
            if not await self._lock._release(self._owner):
                self._is_lost = True
        except ClientError as error:
            if not is_temporary(error):
                raise
            log_failure(self._lock._client, error, "Could not release the lock %r, so it will expire", self._lock.name)
        except BaseException:
            self._is_released = True
            await self._lock._release_shielded(self._owner)
            raise
        if self._is_lost:
            raise LockLost(f"the lock {self._lock.name!r} was lost before its release")

    async def _abort(self) -> None:
        """Release after an error, which is more important than LockLost."""
        if not self._is_released:
            self._start_release()
            await self._lock._release_shielded(self._owner)

    def _start_release(self) -> None:
        self._is_lost, self._is_released = self.is_lost, True
        self._end()

    def _end(self) -> None:
        if self._watchdog is not None:
            self._watchdog.cancel()
        for ended in self._waiters.copy():
            ended.set()


class _Watchdog:
    """Renews a lease until it has ended or is abandoned."""

    def __init__(self, lease: Lease) -> None:
        self._name = lease._lock.name
        self._lease = weakref.ref(lease)
        # The caller who has acquired the lease. Until it ends, this also keeps the lease alive.
        self._holder: tuple[object, Lease] | None = caller(), lease
        self._plan(lease)

    def _plan(self, lease: Lease) -> None:
        """Renew when a third of the validity is over, and soon again after a failure."""
        validity_s = lease._lock._validity_s
        lease._watchdog = Timer(max(lease.valid_for_s - validity_s * 2 / 3, min(validity_s / 20, 1)), self._renew)

    async def _renew(self) -> None:
        if self._holder is not None and has_ended(self._holder[0]):
            self._holder = None
        lease = self._lease()
        if lease is None:
            _LOG.warning("The holder of the lock %r has ended without a release, so the lock will expire", self._name)
            return
        if not lease._is_wanted:
            return
        try:
            await lease.renew()
        except ClientError as error:
            if not lease._is_released:
                message = "Could not renew the lock %r, %.1f s left"
                log_failure(lease._lock._client, error, message, self._name, lease.valid_for_s)
        if lease.valid_for_s:
            self._plan(lease)


L = TypeVar("L", bound=Lease)
F = TypeVar("F", bound=Callable[..., Any])


class Hold(Generic[L]):
    """The result of hold(). Unchecked, a blocking lock would be free again before a decorated coroutine has begun."""

    def __init__(self, block: Any) -> None:
        self._block = block

    async def __aenter__(self) -> L:
        return cast(L, await self._block.__aenter__())

    async def __aexit__(self, *error: object) -> None:
        await self._block.__aexit__(*error)

    def __call__(self, function: F) -> F:
        return cast(F, functools.wraps(function)(self._block(checked_callback("a locked function", function))))


class BaseLock(ABC, Generic[L]):
    """Any number of callers can share a lock object. It is not reentrant."""

    _client: BaseClient[bytes]

    def __init__(self, name: str | bytes, ttl_s: float, timeout_s: float | None, watchdog: bool, drift: float) -> None:
        checks.name("name", name)
        self.name = name
        self._ttl_ms = checks.milliseconds("ttl_s", ttl_s, 0.01)
        self._validity_s = ttl_s * (1 - checks.number("drift", drift, 0, 0.5)) - _EXPIRY_PRECISION_S
        self._timeout_s = checks.timeout("timeout_s", timeout_s)
        self._has_watchdog = checks.choice("watchdog", watchdog, True, False)
        # The leases of the open blocks, with their callers. All but the last have ended.
        self._blocks: dict[L, object] = {}

    async def acquire(self, timeout_s: float | EllipsisType | None = ...) -> L:
        """Wait until the lock is free, and take it. Raises LockTimeout. `timeout_s` replaces that of the lock."""
        timeout_s = self._timeout_s if isinstance(timeout_s, EllipsisType) else checks.timeout("timeout_s", timeout_s)
        started_at, waiter = monotonic(), self._waiter()
        while True:
            # With one owner for all attempts, the delayed release of one could free the next.
            owner = unique_id()
            outcome: L | float = 0
            try:
                outcome = await self._attempt(owner)
                if not isinstance(outcome, float | int):
                    waiter.leave()
                    if self._has_watchdog:
                        _Watchdog(outcome)
                    return outcome
                left_s = started_at + timeout_s + self._outage_s(started_at) - monotonic()
                if left_s <= 0:
                    waiter.leave()
                    break
                await waiter.wait(min(outcome, left_s), left_s)
            except ClusterUnavailable:
                # Nothing has changed. A release would only keep the caller waiting for the same shard.
                waiter.leave()
                raise
            except BaseException:
                if isinstance(outcome, Lease):
                    outcome._is_wanted = False
                waiter.leave()
                await self._release_shielded(owner)
                raise
        raise LockTimeout(f"could not acquire the lock {self.name!r} within {timeout_s:g} s")

    def hold(self, timeout_s: float | EllipsisType | None = ...) -> Hold[L]:
        """Hold the lock during an `async with` block, which gets the lease, or as a decorator during each call."""
        return Hold(self._held(timeout_s))

    @asynccontextmanager
    async def _held(self, timeout_s: float | EllipsisType | None) -> AsyncIterator[L]:
        lease = await self.acquire(timeout_s)
        try:
            yield lease
            await lease.release()
        except BaseException:
            lease._is_wanted = False
            await lease._abort()
            raise

    async def __aenter__(self) -> L:
        me = caller()
        lease = await self.acquire()
        self._blocks[lease] = me
        return lease

    async def __aexit__(self, kind: object, error: object, traceback: object) -> None:
        lease = None
        try:
            lease = self._lease_of_block()
            del self._blocks[lease]
            if kind is None:
                await lease.release()
        finally:
            # An exception from a signal handler can also come before the release has begun.
            lease = lease or self._lease_of_block()
            lease._is_wanted = False
            self._blocks.pop(lease, None)
            await lease._abort()

    def _lease_of_block(self) -> L:
        blocks, me = self._blocks.copy(), caller()
        # A framework can end a block in another thread. Then the oldest lease is the one that is safe to release.
        return next((lease for lease in blocks if blocks[lease] is me), next(iter(blocks)))

    def _is_fresh(self, sent_at: float) -> bool:
        """Return whether an attempt was quick enough to leave time for work and renewal."""
        return monotonic() - sent_at < self._validity_s / 2

    def _outage_s(self, since: float) -> float:
        """Return the time that does not count towards `timeout_s`, because nobody could take or release the lock."""
        return 0.0

    def _waiter(self) -> Pauses:
        return Pauses()

    async def _release_shielded(self, owner: bytes) -> None:
        await shielded(Task(self._release, owner).done.wait, _CLEAN_UP_S)

    @abstractmethod
    async def _attempt(self, owner: bytes) -> L | float:
        """Return a lease, or the seconds until the next attempt. After ClusterUnavailable, `owner` holds nothing."""

    @abstractmethod
    async def _renew(self, lease: Lease) -> float | None:
        """Return when the successful request was sent, or None if the lock is no longer that of the lease."""

    @abstractmethod
    async def _release(self, owner: bytes) -> bool:
        """Return False if `owner` is known to have lost the lock."""
