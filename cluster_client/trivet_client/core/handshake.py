"""The first requests on a connection: protocol, authentication, name, database, and what the connection is for."""

import enum
from collections.abc import Generator
from typing import Final

from trivet_client.errors import AuthenticationError, ConnectionRejected, DatabaseRefused
from trivet_client.options import Credentials, Options
from trivet_wire.reply_reader import ErrorReply, Reply

# Yields requests and receives their replies. Raises ConnectionRejected, or ConnectionError if a retry may help.
Handshake = Generator[tuple[str | int, ...], Reply, None]

PASSING_ERRORS: Final = ("ERR max number of clients", "LOADING", "BUSY", "MASTERDOWN", "TRYAGAIN")
_AUTHENTICATION_CODES: Final = ("NOAUTH", "WRONGPASS", "NOPERM")


class Purpose(enum.Enum):
    PLAIN = enum.auto()
    # Reads from a replica that has its data. Other connections lack READONLY, so that a demoted primary redirects them.
    REPLICA_READS = enum.auto()
    TRACKING = enum.auto()
    # The owner reads all replies, so the client must not send an AUTH of its own.
    RAW = enum.auto()


def handshake(options: Options, credentials: Credentials, purpose: Purpose) -> Handshake:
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
        if not has_resp3 and (_may_pass(reply) or reply.code not in ("ERR", "NOPROTO", "NOPERM")):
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


def _without_hello(options: Options, credentials: Credentials) -> Handshake:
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


def _require_data() -> Handshake:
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


def _may_pass(error: ErrorReply) -> bool:
    return str(error).startswith(PASSING_ERRORS)


def _check(reply: Reply, rejection: type[ConnectionRejected], password: str | None = None) -> None:
    if not isinstance(reply, ErrorReply):
        return
    if _may_pass(reply):
        raise ConnectionError(str(reply))
    # A server that does not know a command quotes its arguments.
    text = str(reply).partition(", with args")[0]
    if isinstance(password, str) and password and password in text:
        text = f"{reply.code} the server refuses the credentials"
    raise (AuthenticationError if reply.code in _AUTHENTICATION_CODES else rejection)(text)
