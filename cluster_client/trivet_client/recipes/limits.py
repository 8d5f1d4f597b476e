"""Rate limits. `shared/limits.py` has their algorithms."""

from typing import Any, ClassVar, Final, Literal

from trivet_client.arguments import Argument
from trivet_client.client import BaseClient
from trivet_client.errors import ClientError
from trivet_client.recipes.base import Recipe, hasty_view, warn
from trivet_client.recipes.shared import checks
from trivet_client.recipes.shared.failures import CALLERS, is_temporary, repeat_window_ms
from trivet_client.recipes.shared.limits import FIXED_WINDOW, SLIDING_WINDOW, TOKEN_BUCKET, Decision

OnFailure = Literal["raise", "allow", "deny"]

_FAILURE_S: Final = 1.0


class RateLimit(Recipe):
    """The base class of the rate limits. Each subject, such as a user or an address, has its own allowance.

    limit, period_s  a subject may spend a cost of `limit` in `period_s` seconds
    on_failure       what a hit does if the server cannot decide within `timeout_s`: "raise", "allow" or "deny". The
                     last two log a warning and set `Decision.error`. After one such hit they apply at once, until
                     the server answers again.
    timeout_s        by default the client's `retry_timeout_s` with "raise", and otherwise one second
    """

    _KIND: ClassVar[str]
    _SOURCE: ClassVar[str]

    def __init__(
        self,
        client: BaseClient[Any],
        name: str | bytes,
        *,
        limit: int,
        period_s: float,
        on_failure: OnFailure = "raise",
        timeout_s: float | None = None,
    ) -> None:
        super().__init__(client, self._KIND, name)
        self._limit = self._burst = checks.count("limit", limit)
        self._period_ms = checks.milliseconds("period_s", period_s)
        self._on_failure = checks.choice("on_failure", on_failure, "raise", "allow", "deny")
        if timeout_s is not None or on_failure != "raise":
            timeout_s = _FAILURE_S if timeout_s is None else checks.number("timeout_s", timeout_s, 0.001)
            self._client = self._client.with_options(retry_timeout_s=timeout_s)
        if on_failure != "raise":
            self._client = hasty_view(self._client, self._client.options.retry_timeout_s)
        self._remember_ms = repeat_window_ms(self._client.options)
        self._script = self._for("hit").register_script(self._SOURCE)

    async def hit(self, subject: Argument = "", cost: int = 1) -> Decision:
        """Spend `cost` if all of it is available. A refused hit costs nothing, and a cost of 0 only looks.

        Raises ValueError for a cost that can never pass.
        """
        checks.count("cost", cost, 0, self._burst)
        key = self._key(self._period_ms, subject)
        caller, number = CALLERS.borrow()
        try:
            arguments = self._limit, self._period_ms, self._burst, self._remember_ms, cost, caller, number
            reply = await self._script((key,), arguments)
        except ClientError as error:
            if self._on_failure == "raise" or not is_temporary(error):
                raise
            message = f"The limit %r will {self._on_failure} hits while it is unavailable: %s"
            warn(self._client, message, self.name, error)
            allowed = self._on_failure == "allow"
            return Decision(allowed, 0, 0.0 if allowed else _FAILURE_S, error)
        finally:
            CALLERS.give_back(caller, number)
        return Decision(True, reply) if isinstance(reply, int) else Decision(False, reply[0], reply[1] / 1000)

    async def reset(self, subject: Argument = "") -> None:
        """Forget the hits of a subject."""
        # A repeated UNLINK could delete the hits that came in between.
        await self._for("reset").with_options(retry_lost="auto").unlink(self._key(self._period_ms, subject))


class FixedWindow(RateLimit):
    """Admits `limit` in a window that starts with its first hit. `RateLimit` describes the arguments."""

    _KIND = "fixed-window"
    _SOURCE = FIXED_WINDOW


class SlidingWindow(RateLimit):
    """Admits `limit` in any span of `period_s`, and stores each admitted hit. `RateLimit` describes the arguments."""

    _KIND = "sliding-window"
    _SOURCE = SLIDING_WINDOW


class TokenBucket(RateLimit):
    """A bucket of `burst` tokens (by default `limit`) that evenly gains `limit` in `period_s`. See `RateLimit`."""

    _KIND = "token-bucket"
    _SOURCE = TOKEN_BUCKET

    def __init__(
        self,
        client: BaseClient[Any],
        name: str | bytes,
        *,
        limit: int,
        period_s: float,
        burst: int | None = None,
        on_failure: OnFailure = "raise",
        timeout_s: float | None = None,
    ) -> None:
        super().__init__(client, name, limit=limit, period_s=period_s, on_failure=on_failure, timeout_s=timeout_s)
        if burst is not None:
            self._burst = checks.count("burst", burst)
            checks.milliseconds("the seconds to refill burst", burst / limit * period_s, 0)
