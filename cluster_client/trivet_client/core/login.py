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
from collections.abc import Callable, Generator
from functools import partial
from typing import Final

from trivet_client.arguments import pack_command
from trivet_client.core.link import Exchange, Host, Link, LinkState, OnLink, Purpose
from trivet_client.errors import AuthenticationError, ConnectionRejected, DatabaseRefused
from trivet_client.events import CredentialsFailed
from trivet_client.options import Credentials, Options
from trivet_wire.reply_reader import ErrorReply, Reply

# A call that takes longer counts as failed, unless `connect_timeout_s` is longer still.
LONGEST_CALL_S: Final = 30.0
_FIRST_PAUSE_S: Final = 0.1
# The longest pause while a link waits. Otherwise the pause grows up to `credentials_refresh_s`.
_LONGEST_PAUSE_S: Final = 2.0
PASSING_ERRORS: Final = ("ERR max number of clients", "LOADING", "BUSY", "MASTERDOWN", "TRYAGAIN")
_AUTHENTICATION_CODES: Final = ("NOAUTH", "WRONGPASS", "NOPERM")

# Yields requests and receives their replies. Raises ConnectionRejected, or ConnectionError if a retry may help.
_Handshake = Generator[tuple[str | int, ...], Reply, None]


class NoCredentials(ConnectionError):
    """The user's function has failed. The text names no secret."""


class Login:
    """The credentials of all links that use the same options. `retire` takes a link out of use."""

    def __init__(self, host: Host, options: Options, retire: OnLink, on_ready: OnLink) -> None:
        self._host = host
        self._options = options
        self._retire = retire
        self._on_ready = on_ready
        self._limit_s = max(LONGEST_CALL_S, options.connect_timeout_s)
        self._latest: Credentials | None = (options.username, options.password) if options.credentials is None else None
        self._failure: Exception | None = None
        self._used: dict[Link, Credentials] = {}
        # The links that wait for the next result.
        self._waiting: dict[Link, None] = {}
        # The open links that get each changed result, and whether their AUTH is unanswered.
        self._renewing: dict[Link, bool] = {}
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
        if self._latest is None or self._latest == self._used.get(link):
            self._waiting[link] = None
            self._host.tick_by(self._host.now())
        else:
            self._log_in(link, self._latest, has_waited=False)

    def forget(self, link: Link) -> None:
        for links in (self._used, self._waiting, self._renewing):
            links.pop(link, None)

    def tick(self, now: float) -> float:
        """Return the time of the next tick."""
        if now >= self._deadline:
            self._give_up_call()
            self._use_result(NoCredentials(f"credentials() has not returned within {self._limit_s:g} s"))
        elif self._cancel is None and now >= self._next_call_at():
            self._deadline = now + self._limit_s
            self._cancel = self._host.fetch_credentials(self._options, partial(self._call_ended, self._deadline))
        return self._next_call_at() if self._cancel is None else self._deadline

    def stop(self) -> None:
        """Forget all links and the running call."""
        self._used, self._waiting, self._renewing = {}, {}, {}
        self._give_up_call()

    def _log_in(self, link: Link, credentials: Credentials, has_waited: bool) -> None:
        if not link.is_closed:
            self._used[link] = credentials
            link.enter(LinkState.HANDSHAKING)
            self._greet(link, _handshake(self._options, credentials, link.purpose), has_waited, None)

    def _greet(self, link: Link, steps: _Handshake, has_waited: bool, answered: Exchange | None) -> None:
        if link.is_closed:
            return
        try:
            request = steps.send(None if answered is None else answered.replies[0])
            link.greet(Exchange(pack_command(request), 1, partial(self._greet, link, steps, has_waited)))
        except StopIteration:
            self._accepted(link, has_waited)
        except (ConnectionRejected, ConnectionError) as error:
            if isinstance(error, AuthenticationError) and self._options.credentials is not None and not has_waited:
                link.enter(LinkState.AWAITING_CREDENTIALS)
                self.supply(link)
            else:
                link.close(error.with_traceback(None))
        except (TypeError, UnicodeError):
            link.close(ConnectionRejected("ERR username, password and client_name must be text"))

    def _accepted(self, link: Link, has_waited: bool) -> None:
        link.enter(LinkState.READY)
        self._host.flush_soon(link)
        if has_waited:
            self._calls_in_vain = 0
        if self._options.credentials is not None and link.purpose is not Purpose.RAW:
            self._renewing[link] = False
            self._renew(link)
        self._on_ready(link)

    def _next_call_at(self) -> float:
        pause_s = _FIRST_PAUSE_S * 2.0 ** min(self._calls_in_vain - 1, 20) if self._calls_in_vain else 0.0
        if self._waiting:
            return self._ended_at + min(pause_s, _LONGEST_PAUSE_S)
        if not self._renewing:
            return math.inf
        period_s = self._options.credentials_refresh_s
        return self._ended_at + (period_s if self._failure is None else min(pause_s, period_s))

    def _give_up_call(self) -> None:
        cancel, self._cancel, self._deadline = self._cancel, None, math.inf
        if cancel is not None:
            cancel()

    def _call_ended(self, deadline: float, result: Credentials | Exception) -> None:
        """A thread cannot be cancelled. The deadline tells its late result from that of the next call."""
        if deadline == self._deadline:
            self._use_result(result)

    def _use_result(self, result: Credentials | Exception) -> None:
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
        # A result for waiting links counts as in vain until a server has accepted it.
        self._calls_in_vain = self._calls_in_vain + 1 if waiting else 0
        for link in waiting:
            self._log_in(link, result, has_waited=True)
        for link in list(self._renewing):
            self._renew(link)

    def _renew(self, link: Link) -> None:
        latest = self._latest
        if link.is_closed or self._renewing[link] or latest is None or latest == self._used[link]:
            return
        if latest[0] != self._used[link][0] and (link.session is not None or link.purpose is Purpose.TRACKING):
            # A session and the near cache belong to the former user.
            self._retire(link)
        if not link.is_closed:
            self._renewing[link] = True
            link.submit(Exchange(pack_command(auth_request(latest)), 1, partial(self._renewed, link, latest)))

    def _renewed(self, link: Link, credentials: Credentials, exchange: Exchange) -> None:
        """After a refusal the link keeps its former login, and tries again with the result of the next call."""
        for reply in exchange.replies:
            self._renewing[link] = False
            if not isinstance(reply, ErrorReply):
                self._used[link] = credentials
            elif reply.code == "WRONGPASS":
                self._host.report(CredentialsFailed(f"{link.address} refuses the new result of credentials()"))
        if credentials != self._latest:
            self._renew(link)


def _handshake(options: Options, credentials: Credentials, purpose: Purpose) -> _Handshake:
    """The first requests on a connection: protocol, authentication, name, database, and what it is for."""
    username, password = credentials
    hello: tuple[str | int, ...] = ("HELLO", 3)
    if password is not None or username:
        hello += ("AUTH", username or "default", password or "")
    if options.client_name is not None:
        hello += ("SETNAME", options.client_name)
    has_resp3 = options.protocol == 3
    if has_resp3:
        reply = yield hello
        has_resp3 = not isinstance(reply, ErrorReply)
        if not has_resp3 and (str(reply).startswith(PASSING_ERRORS) or reply.code not in ("ERR", "NOPROTO", "NOPERM")):
            _check(reply, ConnectionRejected, password)
    if not has_resp3:
        yield from _without_hello(options, credentials)
    if options.database:
        _check((yield ("SELECT", options.database)), DatabaseRefused)
    if purpose is Purpose.REPLICA_READS:
        yield from _require_data()
        # If the replica of a cluster refuses this, it redirects each read to its primary. Others do not need it.
        yield ("READONLY",)
    elif purpose is Purpose.TRACKING:
        if not has_resp3:
            raise ConnectionRejected("NOPROTO near_cache needs a server with RESP3")
        _check((yield ("CLIENT", "TRACKING", "ON")), ConnectionRejected)


def auth_request(credentials: Credentials) -> tuple[str, ...]:
    username, password = credentials
    user = (username,) if username and username != "default" else ()
    return ("AUTH", *user, password or "")


def _without_hello(options: Options, credentials: Credentials) -> _Handshake:
    username, password = credentials
    if password is not None or username:
        reply = yield auth_request(credentials)
        # A server without a password accepts any in HELLO, so it does here too.
        if not (isinstance(reply, ErrorReply) and "without any password configured" in str(reply)):
            _check(reply, AuthenticationError, password)
    else:
        # Without a first request, the caller's command would get the refusal of the connection as its reply.
        reply = yield ("PING",)
        if isinstance(reply, ErrorReply) and str(reply).startswith(("NOAUTH", "DENIED", PASSING_ERRORS[0])):
            _check(reply, ConnectionRejected)
    if options.client_name is not None:
        _check((yield ("CLIENT", "SETNAME", options.client_name)), ConnectionRejected)


def _require_data() -> _Handshake:
    """Fail unless the server is a replica with its primary's data.

    A replica that has restarted empty answers "no such key" until its snapshot arrives, and the client's topology may
    be older than the restart. A restart breaks all connections, so one check for each connection is enough.
    """
    info = yield ("INFO", "replication")
    if isinstance(info, bytes):
        if b"master_link_status:up" in info:
            return
        if b"role:master" in info or b"master_link_down_since_seconds:-1" in info:
            raise ConnectionError("it has not yet got the data of a primary, so it gets no reads")
    elif isinstance(role := (yield ("ROLE",)), list) and b"connected" in role:
        return
    # A replica that has only lost its primary must go on serving. Also, `-@dangerous` forbids both commands above.
    keys = yield ("DBSIZE",)
    if isinstance(keys, ErrorReply):
        raise ConnectionError(f"the replica gets no reads until INFO, ROLE or DBSIZE shows that it has data: {keys}")
    if not keys:
        raise ConnectionError("the replica has no keys, so it gets no reads")


def _check(reply: Reply, rejection: type[ConnectionRejected], password: str | None = None) -> None:
    if not isinstance(reply, ErrorReply):
        return
    if str(reply).startswith(PASSING_ERRORS):
        raise ConnectionError(str(reply))
    # A server that does not know a command quotes its arguments.
    text = str(reply).partition(", with args")[0]
    if isinstance(password, str) and password and password in text:
        text = f"{reply.code} the server refuses the credentials"
    raise (AuthenticationError if reply.code in _AUTHENTICATION_CODES else rejection)(text)
