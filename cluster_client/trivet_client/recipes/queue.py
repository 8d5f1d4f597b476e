"""A work queue on a stream. `shared/queue.py` describes its keys."""

import hashlib
import logging
import math
from collections.abc import Awaitable, Callable
from datetime import datetime
from typing import Any, Final

from trivet_client.callbacks import NotAwaited, not_async
from trivet_client.client import BaseClient
from trivet_client.clock import monotonic
from trivet_client.errors import ClientError
from trivet_client.recipes.base import Recipe, log_failure
from trivet_client.recipes.renewal import Renewal
from trivet_client.recipes.replication import ReplicatedScript
from trivet_client.recipes.shared import checks
from trivet_client.recipes.shared import queue as scripts
from trivet_client.recipes.shared.failures import is_temporary, repeat_window_ms, unique_id
from trivet_client.recipes.shared.queue import DeadLetter, Job, QueueCounts, Receipt
from trivet_client.recipes.waiting import Waiter
from trivet_client.runtime import checked_callback, sleep

_LOG: Final = logging.getLogger("trivet_client")
_LOOK_EVERY_S: Final = scripts.LOOK_EVERY_MS / 1000
# This many idle workers of a client block on the server. A burst of jobs wakes as many in each round trip.
_BLOCKED_WORKERS: Final = 16
_MAX_REASON: Final = 1000
# In the year 2286. A larger number is probably in milliseconds.
_LATEST_UNIX_S: Final = 10**10


class WorkQueue(Recipe):
    """A queue that delivers each job to a worker at least once. A job stays until it is done.

    visibility_s       another worker takes a job over if its worker has been silent for this long
    max_attempts       after so many deliveries without success, a job becomes a dead letter
    retry_delay_s      the pause after the first failed attempt; by default one second, or a shorter `visibility_s`
    retry_backoff      each further pause is longer by this factor
    max_retry_delay_s  no pause grows beyond this
    replicas           how many replicas must confirm a new job; None: all that are up

    A new job wakes one idle worker. A delayed job joins the end of the queue at its time. An idle worker notices that
    at once, or within a second if the worker that waited for this time has stopped. A failed job also returns at the
    end of the queue if its pauses grow, or are longer than `visibility_s`.
    """

    def __init__(
        self,
        client: BaseClient[Any],
        name: str | bytes,
        *,
        visibility_s: float = 30,
        max_attempts: int = 5,
        retry_delay_s: float | None = None,
        retry_backoff: float = 1,
        max_retry_delay_s: float = 3600,
        replicas: int | None = None,
    ) -> None:
        super().__init__(client, "queue", name)
        self._visibility_ms = checks.milliseconds("visibility_s", visibility_s, 0.01)
        self._max_attempts = checks.count("max_attempts", max_attempts)
        delay_s = min(1, visibility_s) if retry_delay_s is None else retry_delay_s
        self._retry_delay_ms = checks.milliseconds("retry_delay_s", delay_s, 0)
        self._retry_backoff = float(checks.number("retry_backoff", retry_backoff, 1, 1000))
        self._max_retry_delay_ms = checks.milliseconds("max_retry_delay_s", max_retry_delay_s, 0)
        self._keys = [self._key() + end for end in (b"", b":dead", b":delayed", b":retries", b":wake", b":alarm")]
        self._jobs, self._dead, _, _, self._wake, _ = self._keys
        self._enqueue = ReplicatedScript(self._for("enqueue"), scripts.ENQUEUE, replicas)
        self._take = self._for("take").register_script(scripts.TAKE)
        self._ack = self._for("ack").register_script(scripts.ACK)
        self._extend = self._for("extend").register_script(scripts.EXTEND)
        self._fail = self._for("fail").register_script(scripts.FAIL)
        self._is_stopped = False

    async def enqueue(
        self,
        data: bytes | str,
        *,
        delay_s: float | None = None,
        at: datetime | float | None = None,
        idempotency_key: str | bytes | None = None,
        remember_s: float = 3600,
    ) -> Receipt:
        """Add a job. It is due at once, after `delay_s`, or `at` a datetime or Unix time on the server's clock.

        After ConnectionLost or its subclass NotReplicated, the job may or may not be delivered. To retry safely, give
        each attempt the same `idempotency_key`, such as an order number. For at least `remember_s` after a call with
        that key, another adds no job and returns the ID of the first one, even if that job is done or has other data.
        """
        if not isinstance(data, bytes | str):
            raise TypeError(f"data must be bytes or str, not {type(data).__name__}")
        if delay_s is not None and at is not None:
            raise ValueError("give either delay_s or at")
        delay_ms = 0 if delay_s is None else checks.milliseconds("delay_s", delay_s, 0)
        unix_s = 0 if at is None else at.timestamp() if isinstance(at, datetime) else at
        at_ms = math.ceil(1000 * checks.number("at", unix_s, 0, _LATEST_UNIX_S))
        call_id, keep_ms = unique_id(), repeat_window_ms(self._client.options)
        if idempotency_key is not None:
            # The caller's text could name another key of the queue, and its end becomes a part of a delayed job's ID.
            call_id = hashlib.sha256(checks.name("idempotency_key", idempotency_key)).hexdigest()[:32].encode()
            keep_ms = max(keep_ms, checks.milliseconds("remember_s", remember_s))
        keys = *self._keys, b"%b:%b" % (self._jobs, call_id)
        step = await self._enqueue(keys, (data, keep_ms, delay_ms, at_ms))
        return Receipt(step.reply.decode(), step.replicas)

    async def take(self, timeout_s: float | None = None) -> Job | None:
        """Return the next job, or None after the timeout. Call ack(), fail() or extend() within `visibility_s`."""
        return await self._next_job(monotonic() + checks.timeout("timeout_s", timeout_s), lambda: False)

    async def ack(self, job: Job) -> None:
        """Delete a job that is done. Like fail(), this does nothing if another worker has taken the job over."""
        await self._ack((self._jobs,), (job.consumer, job.entry_id))

    async def fail(self, job: Job, reason: str = "", *, retry: bool = True) -> None:
        """Give a job back for a retry. After its last attempt, or without `retry`, it becomes a dead letter."""
        if not isinstance(reason, str):
            raise TypeError(f"reason must be str, not {type(reason).__name__}")
        text = reason[:_MAX_REASON].encode(errors="backslashreplace")
        delay_ms = self._delay_after_ms(job.attempt)
        # Workers of all releases find a job that stays in the stream, but only when they next look.
        stays = self._retry_backoff == 1 and delay_ms <= self._visibility_ms
        limits = self._visibility_ms - delay_ms if stays else -1, self._max_attempts if retry else 0
        await self._fail(self._keys, (job.consumer, job.entry_id, *limits, text, delay_ms))

    async def extend(self, job: Job) -> bool:
        """Start `visibility_s` anew. Return False if the job is no longer the caller's."""
        return bool(await self._extend((self._jobs,), (job.consumer, job.entry_id)))

    async def work(self, handler: Callable[[Job], Awaitable[object]]) -> None:
        """Handle one job after the other until stop(), also across outages. Several calls can run at once.

        The job is extended while `handler` runs. It has failed if `handler` raises an exception, else it is done.
        """
        handler = checked_callback("handler", handler)
        while not self._is_stopped:
            try:
                if job := await self._next_job(math.inf, lambda: self._is_stopped):
                    await self._handle(job, handler)
            except ClientError as error:
                if not is_temporary(error):
                    raise
                log_failure(self._client, error, "The queue %r is unavailable, the worker keeps trying", self.name)
                await sleep(_LOOK_EVERY_S)

    def stop(self) -> None:
        """Let each work() of this object return after its current job. Signal handlers and threads may call this."""
        self._is_stopped = True

    async def counts(self) -> QueueCounts:
        """Return how many jobs wait, are taken, are dead and are delayed."""
        return QueueCounts(*await self._for("counts").eval(scripts.COUNTS, len(self._keys), *self._keys))

    async def dead_letters(self, count: int = 100, after: DeadLetter | None = None) -> list[DeadLetter]:
        """Return the oldest dead letters, or those that follow `after`. They stay until requeue() or discard()."""
        start = "-" if after is None else f"({after.id}"
        entries = await self._for("dead_letters").xrange(self._dead, start, "+", count=checks.count("count", count))
        return [
            DeadLetter(key.decode(), row[b"job"].decode(), row[b"data"], int(row[b"attempts"]), row[b"reason"].decode())
            for key, row in entries
        ]

    async def requeue(self, letter: DeadLetter) -> None:
        """Turn a dead letter into a new job."""
        await self._for("requeue").eval(scripts.REQUEUE, len(self._keys), *self._keys, letter.id)

    async def discard(self, letter: DeadLetter) -> None:
        """Delete a dead letter."""
        await self._for("discard").xdel(self._dead, letter.id)

    async def _next_job(self, deadline: float, is_stopped: Callable[[], bool]) -> Job | None:
        name, waiter = unique_id(), Waiter(self._for("wait"), self._wake, _BLOCKED_WORKERS)
        try:
            while not is_stopped():
                consumer = unique_id()
                match await self._take(self._keys, (consumer, self._visibility_ms, self._max_attempts, name)):
                    case [job_id, data, attempt, entry_id]:
                        return Job(job_id.decode(), data, attempt, consumer, entry_id.decode())
                    case [longest_ms]:
                        wait_s = min(deadline - monotonic(), longest_ms / 1000, self._visibility_ms / 2000)
                        if wait_s <= 0:
                            break
                        await waiter.wait(wait_s, wait_s)
            return None
        finally:
            waiter.leave()

    def _delay_after_ms(self, attempt: int) -> int:
        longest_ms = max(self._max_retry_delay_ms, self._retry_delay_ms)
        try:
            return round(min(longest_ms, self._retry_delay_ms * self._retry_backoff ** (attempt - 1)))
        except OverflowError:
            return longest_ms if self._retry_delay_ms else 0

    async def _handle(self, job: Job, handler: Callable[[Job], Awaitable[object]]) -> None:
        heartbeat = Renewal(self._visibility_ms / 3000, lambda: self._send_heartbeat(job))
        try:
            not_async("handler", await handler(job))
        except NotAwaited:
            raise
        except Exception as error:
            _LOG.exception("Attempt %d of job %s in the queue %r has failed", job.attempt, job.id, self.name)
            await self.fail(job, f"{type(error).__name__}: {error}")
        else:
            await self.ack(job)
        finally:
            heartbeat.stop()

    async def _send_heartbeat(self, job: Job) -> bool:
        try:
            return await self.extend(job)
        except ClientError as error:
            log_failure(self._client, error, "Could not extend job %s in the queue %r", job.id, self.name)
            return True
