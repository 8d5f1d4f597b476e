"""What a subscription keeps from a broken link, until a primary has sent the messages that it has missed (B2)."""

from collections.abc import Callable
from typing import Final, Generic, TypeVar

from trivet_client.arguments import pack_command
from trivet_client.core.bookmarks.latest import Bookmarks
from trivet_client.core.link import Exchange, Link
from trivet_wire.bookmarks import MESSAGES
from trivet_wire.reply_reader import ErrorReply, Reply

T = TypeVar("T")

# A node refuses missed messages above its hard output limit. Near that limit, it may still close each link that asks.
_UNANSWERED_MAX: Final = 5


class Break(Generic[T]):
    """`topics` were confirmed on the broken link. No bookmark has followed the messages in `held`."""

    def __init__(self, bookmarks: Bookmarks, topics: set[T], held: list[list[bytes]]) -> None:
        self.topics = topics
        self.held = held
        self._bookmarks = bookmarks
        self._asked: Link | None = None
        self._questions = 0

    def ask(self, link: Link, bookmarks: Bookmarks, on_answer: Callable[[Reply], None]) -> None:
        """Ask once on a link that has all topics. `on_answer` gets `[bookmark, messages]` or an error, perhaps at once.

        It gets nothing if the link breaks.
        """
        if link is self._asked:
            return
        self._asked = link
        self._questions += 1
        if (obstacle := bookmarks.obstacle(self._bookmarks)) is not None:
            on_answer(obstacle)
        elif self._questions > _UNANSWERED_MAX:
            on_answer(ErrorReply("ERR the node does not send the missed messages (client-output-buffer-limit)"))
        else:
            request = pack_command(("RECEIPTS", "SINCE", MESSAGES, self._bookmarks.text))
            link.submit(Exchange(request, 1, lambda it: on_answer(it.replies[0]) if it.replies else None))

    def postpone(self) -> None:
        """Do not count the latest question: the node has said that it can answer later."""
        self._questions -= 1
