"""The writes that were sent, and whose callers have stopped waiting: after a cancellation, or at their deadline.

Such a write can still run. A later call on another link could run first, as when the release of a lock overtakes the
cancelled acquisition, and the lock then stays held by nobody. So later calls on its keys wait for its reply.

The keys stand for the caller, because a clean-up often runs in another task.
"""

from collections.abc import Sequence
from typing import NamedTuple

from trivet_client.core.calls import Call
from trivet_client.core.link import Exchange, Link


class Write(NamedTuple):
    link: Link
    exchange: Exchange

    @property
    def is_pending(self) -> bool:
        return len(self.exchange.replies) < self.exchange.count and not self.link.is_closed


class AbandonedWrites:
    def __init__(self) -> None:
        # A link answers in order, so its latest write to each key is enough. The key None stands for all keys.
        self.links: dict[Link, dict[bytes | None, Write]] = {}

    def add(self, link: Link, exchange: Exchange, calls: Sequence[Call]) -> None:
        """An exchange that blocks does not count. Its link must close at once, or its BLPOP could take an element."""
        write = Write(link, exchange)
        for call in calls if exchange.is_sent and not exchange.block_s and write.is_pending else ():
            for key in () if call.info.reads_only else call.keys_or_all:
                self.links.setdefault(link, {})[key] = write

    def before(self, calls: Sequence[Call]) -> set[Write]:
        """Return the writes that share a key with these calls."""
        found: set[Write] = set()
        for keys in [call.keys for call in calls]:
            for writes in self.links.values() if keys != [] else ():
                found.update(writes.values() if keys is None else filter(None, map(writes.get, [None, *keys])))
        return found

    def forget_answered(self) -> None:
        for link, writes in list(self.links.items()):
            self.links[link] = {key: write for key, write in writes.items() if write.is_pending}
            if not self.links[link]:
                del self.links[link]
