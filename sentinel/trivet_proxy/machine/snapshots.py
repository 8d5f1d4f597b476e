"""Passes the primary's snapshot to a client such as `trivet backup` or `redis-cli --rdb`.

The client first sends REPLCONF rdb-only 1. Otherwise it would become a replica, which the primary and the sentinels
would know by the proxy's address. SYNC or PSYNC is then an ordinary request until a reply begins that is no error.
A snapshot is not RESP, so from then on the primary's bytes pass as they are, and the client's are ignored.

No other link can continue a snapshot, so the client's connection ends with the link.
"""

from trivet_proxy.machine.commands import SNAPSHOT
from trivet_proxy.machine.replies import ERROR
from trivet_proxy.machine.state import TunnelState


def may_ask(tunnel: TunnelState) -> bool:
    """Return whether the client may ask for a snapshot. Messages, or the bookmarks of a watch, would damage it."""
    return tunnel.link.is_for_snapshot and not tunnel.state.listens() and not tunnel.transaction.watches


def pass_on(tunnel: TunnelState, data: bytes) -> bool:
    """Give the client these bytes of the primary if they belong to a snapshot. Return whether they do."""
    link = tunnel.link
    if not link.has_snapshot:
        first = link.in_flight[0] if link.in_flight else None
        if first is None or first.kind != SNAPSHOT or first.substitute:
            return False
        if link.scanner.partial_bytes != 0 or data[0] == ERROR:
            return False
        tunnel.end_announcement()
        tunnel.count_replies(first, 1)
        tunnel.unsent.clear()
        link.has_snapshot = True
    tunnel.to_client.append(data)
    return True
