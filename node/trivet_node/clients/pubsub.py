"""The subscriptions of a node's clients: to channels, patterns and shard channels.

A client holds the names that it has subscribed to, such as `Client.channels`. `Subscriptions` holds the clients of each
name. Both keep the order of subscribing. A shard channel belongs to the slot of its name. It is independent of the
ordinary channel with the same name. (Redis: "Redis Pub/Sub", pubsub.c.)
"""

from typing import final

from mypy_extensions import i64

from trivet_node.clients.client import Client
from trivet_wire.glob import glob_match


@final
class Subscriptions:
    """All subscriptions of one kind. `own` is the client's own record of them, such as `Client.channels`."""

    def __init__(self, counts: dict[int, int]) -> None:
        self._counts: dict[int, int] = counts
        # name -> client ID -> client.
        self.subscribers: dict[bytes, dict[int, Client]] = {}

    def add(self, client: Client, own: dict[bytes, None], name: bytes) -> None:
        if name not in own:
            self._counts[client.id] = self._counts.get(client.id, 0) + 1
        own[name] = None
        self.subscribers.setdefault(name, {})[client.id] = client

    def remove(self, client: Client, own: dict[bytes, None], name: bytes) -> None:
        """Remove a subscription. Do nothing if there is none."""
        if name in own:
            del own[name]
            self._counts[client.id] -= 1
            if self._counts[client.id] == 0:
                del self._counts[client.id]
        subscribers = self.subscribers.get(name)
        if subscribers is not None:
            subscribers.pop(client.id, None)
            if not subscribers:
                del self.subscribers[name]

    def remove_all(self, client: Client, own: dict[bytes, None]) -> None:
        for name in list(own):
            self.remove(client, own, name)

    def matching_names(self, pattern: bytes) -> list[bytes]:
        """Return the subscribed names that match the glob `pattern`."""
        return [name for name in self.subscribers if glob_match(pattern, name)]

    def count(self, name: bytes) -> int:
        """Return the number of clients that have subscribed to `name`."""
        return len(self.subscribers.get(name, {}))


@final
class PubSub:
    """All subscriptions of a node's clients."""

    def __init__(self) -> None:
        # For the ID of each subscriber, the number of its subscriptions of all kinds.
        self.counts: dict[int, int] = {}
        self.channels: Subscriptions = Subscriptions(self.counts)
        self.patterns: Subscriptions = Subscriptions(self.counts)
        self.shard_channels: Subscriptions = Subscriptions(self.counts)
        # How often PUBLISH and SPUBLISH have run. They change no data, but need receipts.
        self.published: i64 = 0
        # The messages for the client whose EXEC runs. They would split its reply.
        self.deferred: list[bytes] = []

    def forget(self, client: Client) -> None:
        """Remove all subscriptions of a client."""
        self.channels.remove_all(client, client.channels)
        self.patterns.remove_all(client, client.patterns)
        self.shard_channels.remove_all(client, client.shard_channels)
