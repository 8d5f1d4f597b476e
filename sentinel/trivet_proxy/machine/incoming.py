"""Sorts the frames of a link: replies to the proxy, frames for the client, and those that wait for a bookmark."""

from mypy_extensions import i64

from trivet_proxy.machine import own_replies
from trivet_proxy.machine.bookmarks import OF_MESSAGES, text_in
from trivet_proxy.machine.delivery import deliver, deliver_frame
from trivet_proxy.machine.state import UP, RelayState


def receive(relay: RelayState, frames: bytes, count: i64, has_push: bool) -> None:
    """Handle `count` whole frames."""
    if not (has_push or relay.is_alone or relay.state.is_subscribed):
        deliver(relay, frames, count)
        return
    bookmarks = relay.bookmarks
    position: i64 = 0
    while count > 0 and relay.link == UP:
        start = position
        position = relay.scanner.end_of(frames, start, 1)
        count -= 1
        frame = frames[start:position]
        if bookmarks.are_sent and relay.state.is_message(frame):
            if not bookmarks.is_behind:
                bookmarks.hold(frame)
        elif frame.startswith(OF_MESSAGES):
            if not bookmarks.is_behind:
                _release(relay, text_in(frame, OF_MESSAGES))
        elif bookmarks.held:
            bookmarks.hold(frame)
        else:
            _take(relay, frame)


def _release(relay: RelayState, bookmark: bytes) -> None:
    relay.bookmarks.text = bookmark
    for frame in relay.bookmarks.take_held():
        # A reply can break the link. The bookmark covers the messages after it, too.
        if relay.state.is_message(frame):
            relay.to_client.append(frame)
        elif relay.link == UP:
            _take(relay, frame)


def _take(relay: RelayState, frame: bytes) -> None:
    if relay.awaits_own_replies() and not relay.state.is_unasked(frame):
        own_replies.take_reply(relay, relay.in_flight[0], frame)
    else:
        deliver_frame(relay, frame)
