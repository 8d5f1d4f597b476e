"""How the proxy shuts down: each request that has run gets its reply, and no other runs.

A worker that has taken a job needs further requests to finish it. So the proxy first settles: it serves all but the
requests that wait for an element, until its clients are quiet. It withdraws these. If one has blocked already, a new
link resumes the session, which fences the old link and tells whether the request has taken an element.

A client sends a whole pipeline again if one of its replies is missing. So a withdrawn request inside a pipeline times
out at once, and each connection ends between two pipelines:

    COLLECTING   The relay sends and delivers nothing, until the client is quiet because it waits for its replies.
    FINISHING    It serves the requests that it has, and ignores further ones. It withdraws a blocked XREAD, too.
    LINGERING    All is answered. Closing a socket with unread input would destroy the replies that are still in it.

The client then finds its connection closed, without an error. Libraries connect again after that, and repeat safely.
"""

from typing import Final

from mypy_extensions import i64

from trivet_proxy.machine.breaks import break_link
from trivet_proxy.machine.proxy import Proxy
from trivet_proxy.machine.state import COLLECTING, FINISHING, LINGERING, SERVING, RelayState

SETTLING_MIN_MS: Final = 1000
SETTLING_MAX_MS: Final = 3000
QUIET_MS: Final = 40
# A connection that many callers share is never quiet. Its library matches each reply with its request.
COLLECTING_MAX_MS: Final = 1000
LINGERING_MS: Final = 100


def has_settled(proxy: Proxy) -> bool:
    """Return whether the relays may begin to end."""
    assert proxy.stopping_since_ms is not None
    elapsed_ms = proxy.now_ms - proxy.stopping_since_ms
    is_quiet = elapsed_ms >= SETTLING_MIN_MS and proxy.now_ms - proxy.heard_at_ms >= QUIET_MS
    return is_quiet or elapsed_ms >= SETTLING_MAX_MS or proxy.clients == 0


def begin(relay: RelayState) -> None:
    _enter(relay, COLLECTING)
    relay.hold.keep_ticking()


def withholds_next(relay: RelayState) -> bool:
    """Withdraw the first unsent request if it would wait for an element. Return whether it must stay unsent."""
    if not relay.unsent or relay.in_doubt or relay.transaction.is_open:
        return False
    batch = relay.unsent[0]
    if batch.wait is not None and batch.wait.takes_element:
        batch.is_withdrawn = True
    return batch.is_withdrawn and (relay.is_flying() or not relay.is_inside_pipeline)


def step(relay: RelayState, heard_at_ms: int) -> None:
    """Take the next step if it is due. `heard_at_ms` is the time of the client's latest bytes."""
    now_ms = relay.proxy.now_ms
    elapsed_ms = now_ms - relay.draining_since_ms
    if relay.draining == COLLECTING:
        is_quiet = min(elapsed_ms, now_ms - heard_at_ms) >= QUIET_MS and relay.splitter.partial_bytes == 0
        if is_quiet or elapsed_ms >= COLLECTING_MAX_MS:
            _enter(relay, FINISHING)
    elif relay.draining == LINGERING:
        if elapsed_ms >= LINGERING_MS:
            relay.close()
    elif relay.is_flying():
        _withdraw_blocked(relay)
    elif relay.draining == FINISHING and (relay.first_waiting() is None or withholds_next(relay)):
        relay.unsent.clear()
        _enter(relay, LINGERING)


def _withdraw_blocked(relay: RelayState) -> None:
    first = relay.in_flight[0]
    wait = first.wait
    if wait is None or wait.waits_for_replicas or first.is_withdrawn or relay.waited_ms(first) < QUIET_MS:
        return
    # Without receipts, only the reply can tell whether the request has taken an element.
    if relay.session.is_attached if wait.takes_element else relay.draining != SERVING:
        first.is_withdrawn = True
        break_link(relay)


def _enter(relay: RelayState, phase: i64) -> None:
    relay.draining, relay.draining_since_ms = phase, relay.proxy.now_ms
