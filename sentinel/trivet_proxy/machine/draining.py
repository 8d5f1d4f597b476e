"""How a relay ends when the proxy shuts down: each request that has run gets its reply, and no other runs.

A client sends a whole pipeline again if one of its replies is missing. So the connection must end between two
pipelines:

    COLLECTING   The relay sends and delivers nothing, until the client is quiet because it waits for its replies.
    FINISHING    It serves the requests that it has, and ignores further ones. A blocked request is withdrawn: a new
                 link resumes the session, which fences the old one, and tells whether the request has taken an element.
                 Inside a pipeline, it then times out at once, so that the earlier requests are not repeated.
    LINGERING    All is answered. Closing a socket with unread input would destroy the replies that are still in it.

The client then finds its connection closed, without an error. Libraries connect again after that, and repeat safely.
"""

from typing import Final

from trivet_proxy.machine.breaks import break_link
from trivet_proxy.machine.state import COLLECTING, FINISHING, LINGERING, RelayState

QUIET_MS: Final = 50
# A connection that many callers share is never quiet. Its library matches each reply with its request.
COLLECTING_MAX_MS: Final = 1000
LINGERING_MS: Final = 100


def begin(relay: RelayState) -> None:
    _enter(relay, COLLECTING)
    relay.hold.keep_ticking()


def step(relay: RelayState, heard_at_ms: int) -> None:
    """Take the next step if it is due. `heard_at_ms` is the time of the client's latest bytes."""
    now_ms = relay.proxy.now_ms
    elapsed_ms = now_ms - relay.draining_since_ms
    if relay.draining == COLLECTING:
        is_quiet = min(elapsed_ms, now_ms - heard_at_ms) >= QUIET_MS and relay.splitter.partial_bytes == 0
        if is_quiet or elapsed_ms >= COLLECTING_MAX_MS:
            _enter(relay, FINISHING)
    elif relay.draining == FINISHING:
        _finish(relay)
    elif elapsed_ms >= LINGERING_MS:
        relay.close()


def _finish(relay: RelayState) -> None:
    first = relay.first_waiting()
    is_unsent = len(relay.unsent) != 0 and first is relay.unsent[0]
    if first is None or (first.is_withdrawn and is_unsent and not relay.is_inside_pipeline):
        relay.unsent.clear()
        _enter(relay, LINGERING)
        return
    wait = first.wait
    if wait is None or wait.waits_for_replicas or first.is_withdrawn or not relay.is_flying():
        return
    # The node answers at once if it has an element. Without receipts, only the reply can tell whether it had one.
    has_blocked = relay.proxy.now_ms - max(relay.draining_since_ms, relay.replied_at_ms) >= QUIET_MS
    if has_blocked and (relay.session.is_attached or not wait.takes_element):
        first.is_withdrawn = True
        break_link(relay)


def _enter(relay: RelayState, phase: int) -> None:
    relay.draining, relay.draining_since_ms = phase, relay.proxy.now_ms
