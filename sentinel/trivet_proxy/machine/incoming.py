"""Sorts the frames of a link: replies to the proxy, frames for the client, and those that wait for a bookmark."""

from mypy_extensions import i64

from trivet_proxy.machine import own_replies
from trivet_proxy.machine.bookmarks import OF_MESSAGES, text_in
from trivet_proxy.machine.delivery import deliver, deliver_frame
from trivet_proxy.machine.link import RESUBSCRIBE, UP
from trivet_proxy.machine.state import TunnelState


def receive(tunnel: TunnelState, frames: bytes, count: i64, has_push: bool) -> None:
    """Handle `count` whole frames."""
    if not (has_push or tunnel.link.is_alone or tunnel.state.is_subscribed):
        deliver(tunnel, frames, count)
        return
    link = tunnel.link
    position: i64 = 0
    while count > 0 and link.status == UP:
        start = position
        position = link.scanner.end_of(frames, start, 1)
        count -= 1
        frame = frames[start:position]
        if tunnel.bookmarks.are_sent and tunnel.state.is_message(frame):
            if not link.needs(RESUBSCRIBE):
                link.hold(frame)
        elif frame.startswith(OF_MESSAGES):
            if not link.needs(RESUBSCRIBE):
                _release(tunnel, text_in(frame, OF_MESSAGES))
        elif link.held:
            link.hold(frame)
        else:
            _take(tunnel, frame)


def _release(tunnel: TunnelState, bookmark: bytes) -> None:
    tunnel.bookmarks.text = bookmark
    for frame in tunnel.link.take_held():
        # A reply can break the link. The bookmark covers the messages after it, too.
        if tunnel.state.is_message(frame):
            tunnel.to_client.append(frame)
        elif tunnel.link.status == UP:
            _take(tunnel, frame)


def _take(tunnel: TunnelState, frame: bytes) -> None:
    if tunnel.awaits_own_replies() and not tunnel.state.is_unasked(frame):
        own_replies.take_reply(tunnel, tunnel.link.in_flight[0], frame)
    else:
        deliver_frame(tunnel, frame)
