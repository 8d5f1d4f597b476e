"""A client's transaction, as far as the client has had the replies.

A node forgets queued requests with the connection, so the proxy queues them again. It cannot restore WATCH: a key may
have changed during the break. So the next EXEC aborts, as if one had.
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_proxy.machine.commands import DISCARD, EXEC, MULTI, OWN_REPLAY, UNWATCH, WATCH
from trivet_proxy.machine.replies import ERROR
from trivet_proxy.machine.requests import Batch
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
        self.is_watching: bool = False
        self.has_lost_watch: bool = False

    def note_plain(self, replies_bytes: i64, count: i64) -> None:
        """Note `count` replies of this size to PLAIN requests in the open transaction."""
        if replies_bytes != count * len(_QUEUED):
            self.is_spoiled = True

    def add(self, batch: Batch) -> None:
        self.queued.append(batch)
        self.queued_bytes += len(batch.data)

    def note(self, batch: Batch, reply: bytes) -> None:
        """Note the reply to a request that is not PLAIN."""
        kind = batch.kind
        is_error = reply[0] == ERROR
        if not self.is_open:
            if kind == MULTI:
                self.is_open = not is_error
            elif kind == WATCH and not is_error:
                self.is_watching = True
            elif (kind == UNWATCH and not is_error) or reply.startswith(b"-EXECABORT"):
                self._end()
        elif kind == EXEC or (kind == DISCARD and not is_error):
            self._end()
        elif reply == _QUEUED:
            self.add(batch)
        elif not reply.startswith((b"-ERR MULTI calls", b"-ERR WATCH inside")):
            self.is_spoiled = True

    def _end(self) -> None:
        self.is_open = self.is_spoiled = self.is_watching = self.has_lost_watch = False
        self.queued, self.queued_bytes = [], 0

    def replay(self) -> list[Batch]:
        """Return the requests that follow MULTI on a new connection."""
        if self.is_spoiled:
            return [Batch(OWN_REPLAY, SPOILER, 1, [])]
        return [Batch(OWN_REPLAY, batch.data, batch.count, []) for batch in self.queued]
