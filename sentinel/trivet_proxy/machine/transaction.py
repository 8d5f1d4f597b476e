"""A client's transaction, as far as the client has had the replies.

A node forgets queued requests with the connection, so the proxy queues them again. It also watches the keys again, and
asks the node whether they have changed since the latest bookmark. If the node cannot tell, the watch is lost, and EXEC
gets an error. A null would claim that another client has changed a key.
"""

from collections import deque
from typing import Final, final

from mypy_extensions import i64

from trivet_proxy.machine.commands import (
    ADMIN,
    DISCARD,
    EXEC,
    MULTI,
    OWN_REPLAY,
    OWN_RESTORE,
    OWN_WATCH,
    OWN_WATCH_SINCE,
    PLAIN,
    READS,
    UNWATCH,
    WATCH,
)
from trivet_proxy.machine.replies import ERROR
from trivet_proxy.machine.requests import Batch, batch_of
from trivet_wire import bookmarks
from trivet_wire.replies import encode_command

# No server knows this command, so it makes EXEC fail.
SPOILER: Final = encode_command([b"refused-by-proxy"])
DISCARD_REQUEST: Final = encode_command([b"DISCARD"])
_QUEUED: Final = b"+QUEUED\r\n"


@final
class Transaction:
    def __init__(self) -> None:
        self.is_open: bool = False
        self.queued: list[Batch] = []
        self.queued_bytes: i64 = 0
        # The node has refused a request, so EXEC fails.
        self.is_spoiled: bool = False
        # Each request WATCH, with its database.
        self.watches: list[tuple[bytes, Batch]] = []
        self.bookmark: bytes = b""
        self.has_lost_watch: bool = False

    def note_plain(self, replies_bytes: i64, count: i64) -> None:
        """Note `count` replies of this size to PLAIN requests in the open transaction."""
        if replies_bytes != count * len(_QUEUED):
            self.is_spoiled = True

    def add(self, batch: Batch) -> None:
        self.queued.append(batch)
        self.queued_bytes += len(batch.data)

    def note(self, batch: Batch, reply: bytes, database: bytes) -> None:
        """Note the reply to a request that is not PLAIN."""
        kind = batch.kind
        is_error = reply[0] == ERROR
        if not self.is_open:
            if kind == MULTI:
                self.is_open = not is_error
            elif kind == WATCH and not is_error:
                self.watches.append((database, batch))
                self.queued_bytes += len(batch.data)
            elif (kind == UNWATCH and not is_error) or reply.startswith(b"-EXECABORT"):
                self._end()
        elif kind == EXEC or (kind == DISCARD and not is_error):
            self._end()
        elif reply == _QUEUED:
            self.add(batch)
        elif not reply.startswith((b"-ERR MULTI calls", b"-ERR WATCH inside")):
            self.is_spoiled = True

    def _end(self) -> None:
        self.is_open = self.is_spoiled = self.has_lost_watch = False
        self.queued, self.queued_bytes = [], 0
        self.watches, self.bookmark = [], b""

    def watch_again(self, database: bytes) -> list[Batch]:
        """Return the requests that continue the watch on a new connection, which has selected `database`."""
        requests: list[Batch] = []
        selected = database
        for wanted, batch in self.watches:
            if wanted != selected:
                selected = wanted
                requests.append(batch_of(OWN_RESTORE, [b"SELECT", selected]))
            requests.append(Batch(OWN_WATCH, batch.data, 1, []))
        if selected != database:
            requests.append(batch_of(OWN_RESTORE, [b"SELECT", database]))
        return [*requests, batch_of(OWN_WATCH_SINCE, [b"RECEIPTS", b"SINCE", bookmarks.WATCH, self.bookmark])]

    def replay(self) -> list[Batch]:
        """Return the requests that follow MULTI on a new connection."""
        if self.is_spoiled:
            return [Batch(OWN_REPLAY, SPOILER, 1, [])]
        return [Batch(OWN_REPLAY, batch.data, batch.count, []) for batch in self.queued]


def can_repeat(batches: deque[Batch], transaction: Transaction, has_receipts: bool) -> bool:
    """Return whether none of `batches` can have changed the server. `transaction` is the state before the first.

    `has_receipts`: the node has told that no write among them has run. A queued request runs only with its EXEC. But
    an unanswered MULTI does not count: if the server has refused it, the next requests have run at once.
    """
    is_open = transaction.is_open
    is_unsafe = any(_is_unsafe(batch, has_receipts, 0) for batch in transaction.queued)
    for batch in batches:
        if batch.kind == EXEC and is_unsafe and not batch.substitute:
            return False
        if batch.kind in (EXEC, DISCARD):
            is_open = is_unsafe = False
        # In a transaction, a request that has its reply is only queued.
        elif _is_unsafe(batch, has_receipts, 0 if is_open else batch.answered):
            if not is_open:
                return False
            is_unsafe = True
    return True


def _is_unsafe(batch: Batch, has_receipts: bool, answered: int) -> bool:
    if batch.kind == PLAIN and not has_receipts:
        return not READS.issuperset(batch.names()[answered:])
    return batch.kind == ADMIN
