"""What becomes of the requests in flight when a link breaks: they get their receipts, or are sent again."""

from collections import deque
from typing import Final

from mypy_extensions import i64

from trivet_proxy.machine import answers
from trivet_proxy.machine.bookmarks import OF_MESSAGES
from trivet_proxy.machine.delivery import deliver_frame
from trivet_proxy.machine.link import ATTACHED, UNATTACHED, UP
from trivet_proxy.machine.replies import ERROR
from trivet_proxy.machine.requests import may_block
from trivet_proxy.machine.state import TunnelState

# A request can be the cause of a break, for example by exceeding a limit of the node.
BREAKS_MAX: Final = 16
# A write is sent again only if it has not run. A read may run each time, and its reply may be huge.
READ_BREAKS_MAX: Final = 5
NO_BOOKMARKS: Final = "the primary is Redis or Valkey"


def break_link(tunnel: TunnelState) -> None:
    """Give the link up, and decide what can be decided without a new one."""
    link = tunnel.link
    if link.has_snapshot:
        # The primary closes the link after the snapshot. The client can tell whether it has got all of it.
        tunnel.close()
        return
    if link.status == UP:
        tunnel.proxy.scripts.generation += 1
        if tunnel.hold.failures == 0:
            invalidate_keys(tunnel)
    if link.session == ATTACHED:
        tunnel.session.detach(sum([batch.count - batch.answered for batch in link.in_flight]))
        link.session = UNATTACHED
    # A node that does not serve closes the link at each read, and a read fails after a few breaks.
    # So the next link asks for a session, which it gets only from a node that serves.
    tunnel.session.first_reads_left = 0
    obstacle = _obstacle(tunnel)
    if tunnel.has_request_in_flight():
        tunnel.in_doubt, link.in_flight = link.in_flight, deque()
        tunnel.breaks += 1
    tunnel.end_link()
    link.output.clear()
    tunnel.hold.note_failure()
    tunnel.watch_lateness()
    if tunnel.has_left:
        tunnel.fail(answers.CLIENT_LEFT)
    elif obstacle is not None:
        tunnel.warn(f"a new link cannot continue {obstacle}")
        tunnel.end()
    elif tunnel.state.is_subscribed and not tunnel.bookmarks.text:
        tunnel.lose_messages(NO_BOOKMARKS)
    elif not tunnel.session.id:
        _repeat(tunnel, has_receipts=False)


def is_failed_disk(tunnel: TunnelState, reply: bytes) -> bool:
    """Return whether a synchronous primary refuses a request for its disk. A member with a working disk takes over."""
    return tunnel.bookmarks.is_synchronous and reply.startswith(answers.DISK_ERRORS)


def _obstacle(tunnel: TunnelState) -> str | None:
    """Return what would differ on a new link, in a way that the client could not notice."""
    if tunnel.state.is_monitor:
        return "MONITOR"
    if tunnel.link.is_for_snapshot:
        return "its request for a snapshot"
    if tunnel.state.redirects_tracking():
        return "CLIENT TRACKING with REDIRECT"
    wait = tunnel.link.in_flight[0].wait if tunnel.link.in_flight else None
    if wait is not None and wait.reads_from_end() and not tunnel.bookmarks.are_sent:
        return f"XREAD with $, because {NO_BOOKMARKS}"
    return None


def invalidate_keys(tunnel: TunnelState) -> None:
    """Tell a client that tracks keys that all may have changed."""
    if tunnel.state.tracking and tunnel.state.is_resp3:
        tunnel.to_client.append(answers.INVALIDATE_ALL)


def take_receipts(tunnel: TunnelState, reply: bytes) -> None:
    """Settle the requests in doubt by the reply to RECEIPTS RESUME."""
    if reply[0] == ERROR:
        tunnel.end_session()
        _repeat(tunnel, has_receipts=False)
        return
    tunnel.proxy.resumed_sessions += 1
    link, restored = tunnel.link, _restored(tunnel)
    tunnel.link.in_flight, tunnel.in_doubt = tunnel.in_doubt, tunnel.link.in_flight
    # The proxy's own requests have numbers, too. They are never in flight together with those of the client.
    for receipt in tunnel.session.receipts(reply) if tunnel.link.in_flight else []:
        if receipt is None:
            tunnel.give_up()
            return
        tunnel.proxy.receipts_used += 1
        _deliver_receipt(tunnel, receipt)
    tunnel.link.in_flight, tunnel.in_doubt = tunnel.in_doubt, tunnel.link.in_flight
    tunnel.session.attach()
    link.session = ATTACHED
    _repeat(tunnel, has_receipts=True)
    if tunnel.link.status == UP and _restored(tunnel) != restored:
        # The old link has run something that this one lacks, such as a SELECT in a transaction. The next gets it.
        break_link(tunnel)
        tunnel.hold.retry_at_once()


def _deliver_receipt(tunnel: TunnelState, receipt: bytes) -> None:
    """A subscriber has got the messages in it already, among those that it had missed."""
    position: i64 = 0
    while position < len(receipt) and tunnel.link.status == UP:
        start = position
        position = tunnel.link.scanner.end_of(receipt, start, 1)
        frame = receipt[start:position]
        if not tunnel.state.is_message(frame) and not frame.startswith(OF_MESSAGES):
            deliver_frame(tunnel, frame)


def _restored(tunnel: TunnelState) -> tuple[list[bytes], int]:
    """Return a value that changes with what the handshake gives a new link."""
    return [batch.data for batch in tunnel.state.restoration()], tunnel.proxy.scripts.additions


def _repeat(tunnel: TunnelState, has_receipts: bool) -> None:
    """Make the requests in doubt the next to send, unless one of them may have run."""
    in_doubt, transaction = tunnel.in_doubt, tunnel.transaction
    if tunnel.may_have_run(has_receipts):
        tunnel.give_up()
        return
    if not in_doubt:
        return
    if in_doubt[0].answered != 0:
        answered = in_doubt[0].take_first(in_doubt[0].answered)
        tunnel.kept_bytes -= len(answered.data)
        if transaction.is_open:
            transaction.add(answered)
    breaks_max = BREAKS_MAX if tunnel.may_have_run(has_receipts=False) else READ_BREAKS_MAX
    is_hopeless = tunnel.breaks >= breaks_max and not may_block(in_doubt)
    tunnel.proxy.repeated_requests += sum([batch.count for batch in in_doubt])
    tunnel.unsent.extendleft(reversed(in_doubt))
    in_doubt.clear()
    if tunnel.busy_at_ms > tunnel.replied_at_ms:
        # Otherwise one endless transaction would take down each node of the shard in turn.
        tunnel.warn("its request has kept the primary busy until the link broke, and is not sent again")
        tunnel.fail(answers.TOO_LONG)
    elif is_hopeless:
        tunnel.warn(f"the primary has closed the connection {breaks_max} times at the same request")
        tunnel.fail(answers.TOO_MANY_BREAKS)
