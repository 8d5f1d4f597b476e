"""Leads the links through their handshakes, and decides when to call the user's function `credentials`.

That function may ask a slow service with a quota. So only one call runs at a time, and all links share its result:

- A new link tries the latest result. If there is none, or the server refuses it, the link waits for the next call.
  The refusal of that call's result is final.
- While links are open, the function is called every `credentials_refresh_s`. They send a changed result by AUTH,
  because some servers close a connection when its token expires.
- After a call that has failed or whose result was refused, the next one follows a growing pause. The latest result
  stays in use meanwhile: a token usually outlasts an outage of its service.
"""

import math
from collections.abc import Callable
from functools import partial
from typing import Final

from trivet_client.arguments import pack_command
from trivet_client.core.handshake import Handshake, Purpose, auth_request, handshake
from trivet_client.core.link import Exchange, Host, Link, LinkState
from trivet_client.errors import AuthenticationError, ConnectionRejected
from trivet_client.events import CredentialsFailed
from trivet_client.options import Credentials, Options
from trivet_wire.reply_reader import ErrorReply

# A call that takes longer counts as failed, unless `connect_timeout_s` is longer still.
LONGEST_CALL_S: Final = 30.0
_FIRST_PAUSE_S: Final = 0.1
# The longest pause while a link waits. Otherwise the pause grows up to `credentials_refresh_s`.
_LONGEST_PAUSE_S: Final = 2.0


class NoCredentials(ConnectionError):
    """The user's function has failed. The text names no secret."""


class Login:
    """The credentials of all links that use the same options. `retire` takes a link out of use."""

    def __init__(
        self, host: Host, options: Options, retire: Callable[[Link], None], on_ready: Callable[[Link], None]
    ) -> None:
        self._host = host
        self._options = options
        self._retire = retire
        self._on_ready = on_ready
        self._used: dict[Link, Credentials] = {}
        self._limit_s = max(LONGEST_CALL_S, options.connect_timeout_s)
        self._latest: Credentials | None = (options.username, options.password) if options.credentials is None else None
        self._failure: Exception | None = None
        # The links that wait for the next result, and those that have waited for the one that they try.
        self._waiting: dict[Link, None] = {}
        self._have_waited: set[Link] = set()
        # The number of the latest result that each open link has been offered, and the links whose AUTH is unanswered.
        self._offered: dict[Link, int] = {}
        self._renewing: set[Link] = set()
        self._results = 0
        self._calls = 0
        self._calls_in_vain = 0
        # None unless a call runs.
        self._cancel: Callable[[], object] | None = None
        self._deadline = math.inf
        self._ended_at = self._released_at = -math.inf

    @property
    def obstacle(self) -> str | None:
        """Why links wait for credentials, or None if none does."""
        return str(self._failure or "credentials() has not returned yet") if self._waiting else None

    @property
    def delayed_until(self) -> float:
        """The time until which links may have waited for credentials. It is infinite while they wait."""
        return math.inf if self._waiting else self._released_at

    def has_new_user(self, link: Link) -> bool:
        """Return whether a new link would log in as another user than this one has."""
        return self._latest is not None and self._latest[0] != self._used.get(link, self._latest)[0]

    def supply(self, link: Link) -> None:
        """Make a link that awaits credentials ready, or close it, now or later."""
        if self._latest is None:
            self._wait(link)
        else:
            self._log_in(link, self._latest)

    def forget(self, link: Link) -> None:
        self._waiting.pop(link, None)
        self._have_waited.discard(link)
        self._offered.pop(link, None)
        self._used.pop(link, None)

    def tick(self, now: float) -> float:
        """Return the time of the next tick."""
        if now >= self._deadline:
            self._give_up_call()
            self._call_ended(self._calls, NoCredentials(f"credentials() has not returned within {self._limit_s:g} s"))
        elif self._cancel is None and now >= self._next_call_at():
            self._deadline = now + self._limit_s
            self._cancel = self._host.fetch_credentials(self._options, partial(self._call_ended, self._calls))
        for link, number in list(self._offered.items()):
            if number < self._results and link not in self._renewing and not link.is_closed:
                self._renew(link)
        return self._next_call_at() if self._cancel is None else self._deadline

    def stop(self) -> None:
        """Forget all links and the running call."""
        self._waiting, self._have_waited, self._offered, self._renewing = {}, set(), {}, set()
        self._used.clear()
        self._give_up_call()

    def _log_in(self, link: Link, credentials: Credentials) -> None:
        if not link.is_closed:
            self._used[link] = credentials
            link.enter(LinkState.HANDSHAKING)
            self._greet(link, handshake(self._options, credentials, link.purpose), None)

    def _greet(self, link: Link, steps: Handshake, answered: Exchange | None) -> None:
        if link.is_closed:
            return
        try:
            request = steps.send(None if answered is None else answered.replies[0])
            link.greet(Exchange(pack_command(request), 1, partial(self._greet, link, steps)))
        except StopIteration:
            self._accepted(link)
        except AuthenticationError as error:
            self._refused(link, error.with_traceback(None))
        except (ConnectionRejected, ConnectionError) as error:
            link.close(error.with_traceback(None))
        except (TypeError, UnicodeError):
            link.close(ConnectionRejected("ERR username, password and client_name must be text"))

    def _refused(self, link: Link, refusal: Exception) -> None:
        link.enter(LinkState.AWAITING_CREDENTIALS)
        if self._options.credentials is None or link in self._have_waited:
            link.close(refusal)
        elif self._used[link] != self._latest:
            self.supply(link)
        else:
            self._wait(link)

    def _accepted(self, link: Link) -> None:
        link.enter(LinkState.READY)
        self._host.flush_soon(link)
        if link in self._have_waited:
            self._calls_in_vain = 0
        if self._options.credentials is not None and link.purpose is not Purpose.RAW:
            self._offered[link] = 0
        self._on_ready(link)

    def _wait(self, link: Link) -> None:
        self._waiting[link] = None
        self._host.tick_by(self._host.now())

    def _next_call_at(self) -> float:
        pause_s = _FIRST_PAUSE_S * 2.0 ** min(self._calls_in_vain - 1, 20) if self._calls_in_vain else 0.0
        if self._waiting:
            return self._ended_at + min(pause_s, _LONGEST_PAUSE_S)
        if not self._offered:
            return math.inf
        period_s = self._options.credentials_refresh_s
        return self._ended_at + (period_s if self._failure is None else min(pause_s, period_s))

    def _give_up_call(self) -> None:
        """A thread cannot be cancelled, so its late result must not match the number of the next call."""
        cancel, self._cancel, self._deadline = self._cancel, None, math.inf
        self._calls += 1
        if cancel is not None:
            cancel()

    def _call_ended(self, number: int, result: Credentials | Exception) -> None:
        if number != self._calls:
            return
        self._cancel, self._deadline, self._ended_at = None, math.inf, self._host.now()
        waiting, self._waiting = self._waiting, {}
        if waiting:
            self._released_at = self._ended_at
        self._host.tick_by(self._ended_at)
        if isinstance(result, Exception):
            self._failure = result
            self._calls_in_vain += 1
            self._host.report(CredentialsFailed(str(result)))
            for link in waiting:
                link.close(result)
            return
        self._latest, self._failure = result, None
        self._results += 1
        # A result for waiting links counts as in vain until a server has accepted it.
        self._calls_in_vain = self._calls_in_vain + 1 if waiting else 0
        self._have_waited.update(waiting)
        for link in waiting:
            self._log_in(link, result)

    def _renew(self, link: Link) -> None:
        latest = self._latest
        self._offered[link] = self._results
        if latest is None or latest == self._used[link]:
            return
        if latest[0] != self._used[link][0] and (link.session is not None or link.purpose is Purpose.TRACKING):
            # A session and the near cache belong to the former user.
            self._retire(link)
        if not link.is_closed:
            self._renewing.add(link)
            link.submit(Exchange(pack_command(auth_request(latest)), 1, partial(self._renewed, link, latest)))

    def _renewed(self, link: Link, credentials: Credentials, exchange: Exchange) -> None:
        """After a refusal the link keeps its former login, and tries again with the result of the next call."""
        self._renewing.discard(link)
        for reply in exchange.replies:
            if not isinstance(reply, ErrorReply):
                self._used[link] = credentials
            elif reply.code == "WRONGPASS":
                self._host.report(CredentialsFailed(f"{link.address} refuses the new result of credentials()"))
