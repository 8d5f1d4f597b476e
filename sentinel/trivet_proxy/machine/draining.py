"""How the proxy shuts down: each request that has run gets its reply, and no other runs.

A worker that has taken a job needs further requests to finish it. So the proxy first settles: it serves all but the
requests that wait for an element, until its clients are quiet. It withdraws these. If one has blocked already, a new
link resumes the session, which fences the old link and tells whether the request has taken an element.

A client sends a whole pipeline again if one of its replies is missing. So a withdrawn request inside a pipeline times
out at once, and each connection ends between two pipelines:

    COLLECTING   The tunnel sends and delivers nothing, until the client is quiet because it waits for its replies.
    FINISHING    It serves the requests that it has, and ignores further ones. It withdraws a blocked XREAD, too.
    LINGERING    All is answered. Closing a socket with unread input would destroy the replies that are still in it.

The client then finds its connection closed, without an error. Libraries connect again after that, and repeat safely.
"""

from typing import Final

from mypy_extensions import i64

from trivet_proxy.machine.breaks import break_link
from trivet_proxy.machine.link import ATTACHED
from trivet_proxy.machine.proxy import Proxy
from trivet_proxy.machine.state import COLLECTING, FINISHING, LINGERING, SERVING, TunnelState

SETTLING_MIN_MS: Final = 1000
SETTLING_MAX_MS: Final = 3000
QUIET_MS: Final = 40
# A connection that many callers share is never quiet. Its library matches each reply with its request.
COLLECTING_MAX_MS: Final = 1000
LINGERING_MS: Final = 100


def has_settled(proxy: Proxy) -> bool:
    """Return whether the tunnels may begin to end."""
    assert proxy.stopping_since_ms is not None
    elapsed_ms = proxy.now_ms - proxy.stopping_since_ms
    is_quiet = elapsed_ms >= SETTLING_MIN_MS and proxy.now_ms - proxy.heard_at_ms >= QUIET_MS
    return is_quiet or elapsed_ms >= SETTLING_MAX_MS or proxy.clients == 0


def begin(tunnel: TunnelState) -> None:
    _enter(tunnel, COLLECTING)
    tunnel.hold.keep_ticking()


def withholds_next(tunnel: TunnelState) -> bool:
    """Withdraw the first unsent request if it would wait for an element. Return whether it must stay unsent."""
    if not tunnel.unsent or tunnel.in_doubt or tunnel.transaction.is_open:
        return False
    batch = tunnel.unsent[0]
    if batch.wait is not None and batch.wait.takes_element:
        batch.is_withdrawn = True
    return batch.is_withdrawn and (tunnel.has_request_in_flight() or not tunnel.is_inside_pipeline)


def step(tunnel: TunnelState, heard_at_ms: int) -> None:
    """Take the next step if it is due. `heard_at_ms` is the time of the client's latest bytes."""
    now_ms = tunnel.proxy.now_ms
    elapsed_ms = now_ms - tunnel.draining_since_ms
    if tunnel.draining == COLLECTING:
        is_quiet = min(elapsed_ms, now_ms - heard_at_ms) >= QUIET_MS and tunnel.splitter.partial_bytes == 0
        if is_quiet or elapsed_ms >= COLLECTING_MAX_MS:
            _enter(tunnel, FINISHING)
    elif tunnel.draining == LINGERING:
        if elapsed_ms >= LINGERING_MS:
            tunnel.close()
    elif tunnel.has_request_in_flight():
        _withdraw_blocked(tunnel)
    elif tunnel.draining == FINISHING and (tunnel.first_waiting() is None or withholds_next(tunnel)):
        tunnel.unsent.clear()
        _enter(tunnel, LINGERING)


def _withdraw_blocked(tunnel: TunnelState) -> None:
    first = tunnel.link.in_flight[0]
    wait = first.wait
    if wait is None or wait.waits_for_replicas or first.is_withdrawn or tunnel.waited_ms(first) < QUIET_MS:
        return
    # Without receipts, only the reply can tell whether the request has taken an element.
    if tunnel.link.session == ATTACHED if wait.takes_element else tunnel.draining != SERVING:
        first.is_withdrawn = True
        break_link(tunnel)


def _enter(tunnel: TunnelState, phase: i64) -> None:
    tunnel.draining, tunnel.draining_since_ms = phase, tunnel.proxy.now_ms
