"""The bookmarks that one link has got, and whether they count on another link."""

from collections.abc import Callable

from trivet_wire.bookmarks import BOOKMARK, IDS
from trivet_wire.reply_reader import ErrorReply, PushNotification, Reply


class Bookmarks:
    """`process` is empty until the node has agreed to send bookmarks."""

    def __init__(self) -> None:
        self.asked_at = 0.0
        self.process = b""
        self.is_synchronous = False
        # The error with which the server has refused to send them.
        self.refusal: ErrorReply | None = None
        # The latest bookmark of the link's watch or subscriptions, or empty.
        self.text = b""
        # Gets the IDs after which the link's blocked XREAD reads.
        self.on_ids: Callable[[bytes], None] | None = None

    def take(self, reply: Reply) -> bool:
        """Note a bookmark. Return whether `reply` is any push."""
        if type(reply) is not PushNotification:
            return False
        if len(reply) == 3 and reply[0] == BOOKMARK:
            if reply[1] != IDS:
                self.text = reply[2]
            elif self.on_ids is not None:
                self.on_ids(reply[2])
        return True

    def obstacle(self, former: "Bookmarks") -> ErrorReply | None:
        """Return why this link cannot continue the `former` one, or None. The node must have answered."""
        if (
            self.refusal is not None
            or self.process == former.process
            or (self.is_synchronous and former.is_synchronous)
        ):
            return self.refusal
        return ErrorReply("NOHISTORY the primary has restarted or changed without synchronous replication")
