"""The bookmarks of one client's subscriptions. (Specification: Bookmarks.)

A message reaches the client only when a bookmark has followed it. Later frames wait behind it. A break drops all these
frames, as if they had never arrived: the next link asks for the messages since the bookmark, and gets the replies from
receipts or by repeating the requests.
"""

from typing import Final, final

from trivet_proxy.machine.commands import OWN_BOOKMARKS, OWN_MESSAGES_SINCE
from trivet_proxy.machine.replies import ERROR, ReplyScanner, text_of
from trivet_proxy.machine.requests import Batch, batch_of
from trivet_wire.bookmarks import BUSY, DELAY, IDS, MESSAGES, PREFIX, WATCH

# How the frames of each kind begin.
OF_MESSAGES: Final = b"%b$%d\r\n%b\r\n" % (PREFIX, len(MESSAGES), MESSAGES)
OF_WATCH: Final = b"%b$%d\r\n%b\r\n" % (PREFIX, len(WATCH), WATCH)
OF_IDS: Final = b"%b$%d\r\n%b\r\n" % (PREFIX, len(IDS), IDS)
OF_DELAY: Final = b"%b$%d\r\n%b\r\n" % (PREFIX, len(DELAY), DELAY)
OF_BUSY: Final = b"%b$%d\r\n%b\r\n" % (PREFIX, len(BUSY), BUSY)


@final
class Bookmarks:
    def __init__(self) -> None:
        # Of the latest link: whether the server sends bookmarks, a name for its process, and its mode.
        self.are_sent: bool = False
        self.process: bytes = b""
        self.is_synchronous: bool = False
        # The client has all messages up to this bookmark.
        self.text: bytes = b""

    def ask(self) -> Batch:
        return batch_of(OWN_BOOKMARKS, [b"RECEIPTS", b"BOOKMARKS", b"DELAYS"])

    def take_answer(self, reply: bytes, address: bytes) -> None:
        """Note the reply to ask(). A server without bookmarks is only known by its `address`."""
        self.are_sent = reply[0] != ERROR
        if self.are_sent:
            process, mode = ReplyScanner().elements(reply)[:2]
            self.process, self.is_synchronous = text_of(process) or b"", text_of(mode) == b"sync"
        else:
            self.process, self.is_synchronous, self.text = address, False, b""

    def ask_for_missed(self) -> Batch:
        return batch_of(OWN_MESSAGES_SINCE, [b"RECEIPTS", b"SINCE", MESSAGES, self.text])

    def take_missed(self, reply: bytes, is_resp3: bool) -> list[bytes]:
        """Return the messages in the reply to ask_for_missed(), as frames for the client."""
        scanner = ReplyScanner()
        text, messages = scanner.elements(reply)
        self.text = text_of(text) or b""
        return [b">" + frame[1:] if is_resp3 else frame for frame in scanner.elements(messages)]


def text_in(frame: bytes, start: bytes) -> bytes:
    """Return the text of a bookmark that begins with `start`."""
    return text_of(frame[len(start) :]) or b""
