"""The replies of the proxy itself, and the errors of a server on which it acts."""

from typing import Final

from trivet_proxy.machine.commands import REFUSED, SNAPSHOT
from trivet_proxy.machine.proxy import Proxy
from trivet_proxy.machine.requests import Batch
from trivet_wire import errors

OK: Final = b"+OK\r\n"
INVALIDATE_ALL: Final = b">2\r\n$10\r\ninvalidate\r\n_\r\n"
HOLD_TIMEOUT: Final = b"MASTERDOWN The proxy has found no primary within hold-timeout. The request has not run."
TOO_MANY_BREAKS: Final = b"ERR The primary closes the connection at this request. The request has changed nothing."
TOO_LONG: Final = b"ERR The primary was replaced while this request kept it busy. The request has no effect."
CLIENT_LEFT: Final = b"ERR The client has closed its side while the proxy held the request. The request has not run."
REQUESTS_TOO_LARGE: Final = b"ERR The requests exceed client-query-buffer-limit of the proxy. The request has not run."
REPLY_TOO_LARGE: Final = b"ERR The request has run, but its reply exceeds reply-buffer-limit of the proxy."
OUTCOME_UNKNOWN: Final = errors.OUTCOME_UNKNOWN.encode() + b" The proxy has lost the reply. The request may have run."
LOST_WATCH: Final = (
    b"EXECABORT Transaction discarded because of: the proxy has lost its connection to the primary, and cannot tell "
    b"whether the watched keys have changed."
)
NOT_AUTHENTICATED: Final = b"ERR Protocol error: unauthenticated bulk length"
PROTECTED_MODE: Final = (
    b"DENIED The proxy is running in protected mode, and the default user of the primary has no password. In this mode "
    b"it accepts connections only from the loopback interface. Set a password on the nodes, or start the proxy with "
    b"'--protected-mode no' if no untrusted client can reach it."
)
# The server may serve soon, or the sentinels may name another.
TRANSIENT_ERRORS: Final = (b"-READONLY ", b"-MASTERDOWN ", b"-LOADING ", b"-CLUSTERDOWN ", b"-BUSY ", b"-TRYAGAIN ")
DISK_ERRORS: Final = (b"-MISCONF ", b"-EXECABORT Transaction discarded because of: MISCONF ")
# A server sends these to a new connection, and closes it.
REFUSALS: Final = (b"-DENIED ", b"-ERR max number of clients")
REPLICA_ROLE: Final = b"$4\r\nrole\r\n$7\r\nreplica\r\n"


def error(text: bytes) -> bytes:
    return b"-" + text + b"\r\n"


def failing_over(number: int) -> bytes:
    """Return a push with its number, the seconds until the failover, and the list of the shards."""
    return b'>4\r\n$12\r\nFAILING_OVER\r\n:%d\r\n:2\r\n$5\r\n["1"]\r\n' % number


def failed_over(number: int) -> bytes:
    return b'>3\r\n$11\r\nFAILED_OVER\r\n:%d\r\n$5\r\n["1"]\r\n' % number


def refusal(batch: Batch) -> bytes:
    """Return the error for a request that the proxy never forwards, or not inside a transaction."""
    if batch.kind in (REFUSED, SNAPSHOT):
        return error(b"ERR unknown command '%b', the proxy does not forward it" % batch.arguments[0])
    return error(b"ERR Command not allowed inside a transaction")


def proxy_command(proxy: Proxy, arguments: list[bytes], is_resp3: bool) -> bytes:
    """Return the reply to PROXY."""
    if [word.lower() for word in arguments[1:]] != [b"info"]:
        return error(b"ERR unknown subcommand or wrong number of arguments. Try PROXY INFO.")
    text = proxy.info()
    return b"=%d\r\ntxt:%b\r\n" % (len(text) + 4, text) if is_resp3 else b"$%d\r\n%b\r\n" % (len(text), text)
