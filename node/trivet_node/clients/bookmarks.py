"""The clients that get bookmarks regularly. server/replication/bookmarks.py has the theory."""

from collections import OrderedDict
from typing import final

from mypy_extensions import i64

from trivet_node.clients.client import Client


@final
class BookmarkedClients:
    def __init__(self) -> None:
        # The clients that watch or have subscribed, by their IDs. The first one has the oldest bookmark.
        self.clients: OrderedDict[int, Client] = OrderedDict()
        # The subscribers that have got messages of a script that still runs.
        self.overdue: list[Client] = []
        # How many idle clients may get a bookmark before the next tick.
        self.budget: i64 = 0
        # Up to this offset, the stream lacks effects that a script has kept from it.
        self.incomplete_until: int = -1
        # Until when publishers may still take this node for a primary with synchronous replication.
        self.stray_until_ms: int = 0
        # When a connection with bookmarks has last ended. Its client may return, and then needs the backlog.
        self.lost_at_ms: int = 0

    def oldest(self) -> Client:
        return self.clients[next(iter(self.clients))]

    def note(self, client: Client, offset: int) -> None:
        """Note that the client has got a bookmark at this offset of the replication stream."""
        client.bookmark_offset = offset
        self.clients[client.id] = client
        self.clients.move_to_end(client.id)

    def forget(self, client: Client) -> None:
        self.clients.pop(client.id, None)
