"""Tells a client that its reply is late, so that it keeps waiting. If it gave up, it might send its request again.

A client asks for that by CLIENT MAINT_NOTIFICATIONS ON, as redis-py, go-redis, Lettuce and node-redis do in RESP3.
After the push FAILING_OVER they use a longer timeout, until FAILED_OVER. The proxy cannot tell a hung primary from a
slow one, so it announces every late reply. It pushes only while a reply is due, and FAILED_OVER precedes the reply: a
pool takes a connection with unread bytes for broken. Some clients count both pushes, so a renewal is a pair of them.

A blocked request gets pushes only in trouble, because a client that waits for the socket by poll(), as Celery does,
then reads until the reply comes. Trouble is a break, a silent primary, or the primary's notice that a replica is late.

The first push must precede the client's read timeout, which may be a fraction of a second. To check thousands of idle
or blocked clients that often would be expensive. So check_new() runs at each tick for the clients with a recent request
or event, and check() runs less often for all.

A new connection asks only after the reply to its HELLO. So the proxy answers a late HELLO 3 in advance, if a primary
has accepted the same request before. The request still runs, and the connection ends with its error if it fails.
"""

import hashlib
import re
from typing import Final

from trivet_proxy.machine import answers, commands
from trivet_proxy.machine.replies import ERROR
from trivet_proxy.machine.requests import Batch
from trivet_proxy.machine.state import TunnelState

# The driver calls check() this often.
CHECK_MS: Final = 250
LATE_MS: Final = 50
# A healthy server ends a blocked request only at its next tick after the timeout.
_TIMEOUT_LATE_MS: Final = 250
# The primary repeats its notice of a delay twice in this time.
_DELAY_NOTICE_MS: Final = 1000
RENEWAL_MS: Final = 1000
_BLOCKED_MS: Final = 2000
_LONG_WAIT_MS: Final = 10_000
_HELLO_LATE_MS: Final = 500
_HELLOS_MAX: Final = 1000
_ID_FIELD: Final = re.compile(rb"\$2\r\nid\r\n:[0-9]+")


def switch(tunnel: TunnelState, arguments: list[bytes]) -> bytes:
    """Return the reply to CLIENT MAINT_NOTIFICATIONS. Its options concern servers that move, and a proxy does not."""
    mode = _mode_of(arguments)
    if mode not in (b"on", b"off"):
        return answers.error(b"ERR syntax error")
    if mode == b"on" and not tunnel.state.is_resp3:
        return answers.error(b"ERR Maintenance notifications need RESP3: send HELLO 3 first")
    tunnel.state.wants_notifications = mode == b"on"
    return answers.OK


def check(tunnel: TunnelState) -> None:
    """Begin, renew or end the announcement."""
    first = None if tunnel.has_left else tunnel.first_waiting()
    proxy = tunnel.proxy
    if first is not None and _is_hello(first) and tunnel.waited_ms(first) >= _hello_late_ms(tunnel):
        _answer_hello(tunnel, first)
    if first is None or not _needs_announcement(tunnel, first) or not _is_wanted(tunnel, first):
        tunnel.end_announcement()
    elif tunnel.announced == 0 or proxy.now_ms - tunnel.announced_at_ms >= RENEWAL_MS:
        tunnel.end_announcement()
        proxy.notifications += 1
        tunnel.announced, tunnel.announced_at_ms = proxy.notifications, proxy.now_ms
        tunnel.to_client.append(answers.failing_over(tunnel.announced))


def check_new(tunnel: TunnelState) -> bool:
    """Begin the announcement if it is due. Return whether one can become due before the next regular check()."""
    first = tunnel.first_waiting()
    if first is None or tunnel.announced != 0:
        return False
    if tunnel.waited_ms(first) < LATE_MS:
        return True
    check(tunnel)
    if _is_hello(first):
        return tunnel.waited_ms(first) < _HELLO_LATE_MS
    # The request behind a blocked one can become the first at any time.
    return first.wait is not None and len(tunnel.sent()) + len(tunnel.unsent) > 1


def note_departure(tunnel: TunnelState) -> None:
    """Tell the operator if a client has given up on a late write. The proxy cannot recognize the client's retry."""
    first = tunnel.first_waiting()
    if first is None or first.wait is not None or first.is_muted:
        return
    waited_ms = tunnel.waited_ms(first)
    if waited_ms >= LATE_MS and tunnel.may_have_run(has_receipts=False):
        tunnel.proxy.abandoned_writes += 1
        tunnel.proxy.warnings.append(
            f"Client {tunnel.name} has left after waiting {waited_ms} ms for the reply to a write. If it sends the "
            "write again, that can run twice. Give it a read timeout above hold-timeout."
        )


def may_time_out_early(tunnel: TunnelState) -> bool:
    """Return whether the client is blocked, and needs pushes even before its request is late.

    After FAILED_OVER, redis-py uses the timeout with which its pool was created, for good. A worker of rq has raised
    its timeout later, and blocks for minutes.
    """
    first = tunnel.first_waiting()
    wait = None if first is None else first.wait
    return tunnel.announced_at_ms != 0 and wait is not None and not 0 < wait.timeout_ms <= _LONG_WAIT_MS


def note_hello(tunnel: TunnelState, batch: Batch, reply: bytes) -> None:
    """Note the primary's reply to a request that may be HELLO."""
    if not _is_hello(batch):
        return
    hellos = tunnel.proxy.hellos
    hellos.pop(_digest(batch), None)
    if reply[0] != ERROR:
        hellos[_digest(batch)] = reply
        if len(hellos) > _HELLOS_MAX:
            del hellos[next(iter(hellos))]
    elif batch.is_answered_in_advance:
        tunnel.warn("the primary refuses its HELLO, which the proxy has answered in advance")
        tunnel.fail(reply[1:-2])


def _needs_announcement(tunnel: TunnelState, first: Batch) -> bool:
    waited_ms = late_ms = tunnel.waited_ms(first)
    if first.wait is not None:
        late_ms = waited_ms - first.wait.timeout_ms if first.wait.timeout_ms != 0 else 0
    proxy = tunnel.proxy
    if late_ms >= (LATE_MS if first.wait is None else _TIMEOUT_LATE_MS):
        if tunnel.link.is_read:
            proxy.note_silence(late_ms)
        return tunnel.hold.is_on or late_ms < proxy.hold_timeout_ms
    if first.wait is None:
        return False
    # It may have taken an element, which would be lost if the client gave up.
    is_in_trouble = tunnel.hold.is_on or proxy.suspects_primary() or _is_delayed(tunnel)
    return is_in_trouble or (waited_ms >= _BLOCKED_MS and may_time_out_early(tunnel))


def _is_delayed(tunnel: TunnelState) -> bool:
    """Return whether the primary has recently said that it holds replies, and has not replied since."""
    return tunnel.link.delayed_at_ms > max(tunnel.replied_at_ms, tunnel.proxy.now_ms - _DELAY_NOTICE_MS)


def _hello_late_ms(tunnel: TunnelState) -> int:
    """A reply in advance lacks the connection's ID, so a primary that is merely busy gets more time."""
    proxy = tunnel.proxy
    is_outage = proxy.primary is None or tunnel.hold.failures != 0 or proxy.suspects_primary()
    return LATE_MS if is_outage else _HELLO_LATE_MS


def _is_wanted(tunnel: TunnelState, first: Batch) -> bool:
    """The request for notifications can itself wait behind others."""
    if not tunnel.state.is_resp3 and not first.is_answered_in_advance:
        return False
    return tunnel.state.wants_notifications or any(
        batch.kind == commands.NOTIFICATIONS and _mode_of(batch.arguments) == b"on" for batch in tunnel.unsent
    )


def _answer_hello(tunnel: TunnelState, batch: Batch) -> None:
    if batch.is_muted or tunnel.state.replies_are_off or tunnel.state.skips_reply or tunnel.transaction.is_open:
        return
    reply = tunnel.proxy.hellos.get(_digest(batch))
    if reply is not None and (batch.kind == commands.LOGIN or not tunnel.is_remote):
        # No connection has the ID 0.
        tunnel.reply(batch, _ID_FIELD.sub(b"$2\r\nid\r\n:0", reply))
        batch.is_muted = batch.is_answered_in_advance = True


def _is_hello(batch: Batch) -> bool:
    return len(batch.arguments) > 1 and batch.arguments[0].lower() == b"hello" and batch.arguments[1] == b"3"


def _digest(batch: Batch) -> bytes:
    """The request can have a password."""
    return hashlib.sha256(batch.data).digest()


def _mode_of(arguments: list[bytes]) -> bytes:
    return arguments[2].lower() if len(arguments) > 2 else b""
