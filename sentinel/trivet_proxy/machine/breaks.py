"""What becomes of the requests in flight when a link breaks: they get their receipts, or are sent again."""

from collections import deque
from typing import Final

from mypy_extensions import i64

from trivet_proxy.machine import answers
from trivet_proxy.machine.bookmarks import OF_MESSAGES
from trivet_proxy.machine.delivery import deliver_frame
from trivet_proxy.machine.outcomes import may_block
from trivet_proxy.machine.replies import ERROR
from trivet_proxy.machine.state import UP, RelayState

# A request can be the cause of a break, for example by exceeding a limit of the node.
BREAKS_MAX: Final = 16
NO_BOOKMARKS: Final = "the primary is Redis, Valkey or an older Trivet"


def break_link(relay: RelayState) -> None:
    """Give the link up, and decide what can be decided without a new one."""
    if relay.link == UP:
        relay.proxy.scripts.generation += 1
        if relay.hold.failures == 0:
            invalidate_keys(relay)
    relay.session.detach(sum([batch.count - batch.answered for batch in relay.in_flight]))
    obstacle = _obstacle(relay)
    if relay.is_flying():
        relay.in_doubt, relay.in_flight = relay.in_flight, deque()
        relay.breaks += 1
    relay.end_link()
    relay.to_primary.clear()
    relay.hold.note_failure()
    if relay.has_left:
        relay.fail(answers.CLIENT_LEFT)
    elif obstacle is not None:
        relay.warn(f"a new link cannot continue {obstacle}")
        relay.end()
    elif relay.state.is_subscribed and not relay.bookmarks.text:
        relay.lose_messages(NO_BOOKMARKS)
    elif not relay.session.id:
        _repeat(relay, has_receipts=False)


def _obstacle(relay: RelayState) -> str | None:
    """Return what would differ on a new link, in a way that the client could not notice."""
    if relay.state.is_monitor:
        return "MONITOR"
    if relay.state.redirects_tracking():
        return "CLIENT TRACKING with REDIRECT"
    wait = relay.in_flight[0].wait if relay.in_flight else None
    if wait is not None and wait.reads_from_end() and not relay.bookmarks.are_sent:
        return f"XREAD with $, because {NO_BOOKMARKS}"
    return None


def invalidate_keys(relay: RelayState) -> None:
    """Tell a client that tracks keys that all may have changed."""
    if relay.state.tracking and relay.state.is_resp3:
        relay.to_client.append(answers.INVALIDATE_ALL)


def take_receipts(relay: RelayState, reply: bytes) -> None:
    """Settle the requests in doubt by the reply to RECEIPTS RESUME."""
    if reply[0] == ERROR:
        relay.session.forget()
        _repeat(relay, has_receipts=False)
        return
    relay.proxy.resumed_sessions += 1
    restored = _restored(relay)
    relay.in_flight, relay.in_doubt = relay.in_doubt, relay.in_flight
    # The proxy's own requests have numbers, too. They are never in flight together with those of the client.
    for receipt in relay.session.receipts(reply) if relay.in_flight else []:
        if receipt is None:
            relay.give_up()
            return
        relay.proxy.receipts_used += 1
        _deliver_receipt(relay, receipt)
    relay.in_flight, relay.in_doubt = relay.in_doubt, relay.in_flight
    relay.session.attach()
    _repeat(relay, has_receipts=True)
    if relay.link == UP and _restored(relay) != restored:
        # The old link has run something that this one lacks, such as a SELECT in a transaction. The next gets it.
        break_link(relay)
        relay.hold.retry_at_ms = 0


def _deliver_receipt(relay: RelayState, receipt: bytes) -> None:
    """A subscriber has got the messages in it already, among those that it had missed."""
    position: i64 = 0
    while position < len(receipt) and relay.link == UP:
        start = position
        position = relay.scanner.end_of(receipt, start, 1)
        frame = receipt[start:position]
        if not relay.state.is_message(frame) and not frame.startswith(OF_MESSAGES):
            deliver_frame(relay, frame)


def _restored(relay: RelayState) -> tuple[list[bytes], int]:
    """Return a value that changes with what the handshake gives a new link."""
    return [batch.data for batch in relay.state.restoration()], relay.proxy.scripts.additions


def _repeat(relay: RelayState, has_receipts: bool) -> None:
    """Make the requests in doubt the next to send, unless one of them may have run."""
    in_doubt, transaction = relay.in_doubt, relay.transaction
    if relay.may_have_run(has_receipts):
        relay.give_up()
        return
    if not in_doubt:
        return
    if in_doubt[0].answered != 0:
        answered = in_doubt[0].take_first(in_doubt[0].answered)
        relay.kept_bytes -= len(answered.data)
        if transaction.is_open:
            transaction.add(answered)
    is_hopeless = relay.breaks >= BREAKS_MAX and not may_block(in_doubt)
    relay.proxy.repeated_requests += sum([batch.count for batch in in_doubt])
    relay.unsent.extendleft(reversed(in_doubt))
    in_doubt.clear()
    if is_hopeless:
        relay.warn(f"the primary has closed the connection {BREAKS_MAX} times at the same request")
        relay.fail(answers.TOO_MANY_BREAKS)
