"""A link: one connection of a tunnel to the primary.

Everything that is true of only one such connection is in its Link. A break replaces the whole object, so no half-read
reply and no finished step of a handshake can leak into the next connection.

Each request tests the states below, so they are integers instead of an Enum.
"""

from collections import deque
from typing import Final, final

from mypy_extensions import i64

from trivet_proxy.machine.replies import ReplyScanner
from trivet_proxy.machine.requests import Batch

# Link.status. It only moves forward, and the driver changes WANTED to CONNECTING.
UNUSED: Final = 0
WANTED: Final = 1
CONNECTING: Final = 2
UP: Final = 3
ENDED: Final = 4

# Link.session: what the primary has answered when this link asked for the client's session.
UNATTACHED: Final = 0
# The link has the session, so the primary numbers its requests and keeps their receipts.
ATTACHED: Final = 1
# The server knows no sessions, or the client has not logged in.
DECLINED: Final = 2
# The node has paused writes. The next read may go without a session.
DEFERRED: Final = 3

# The steps of handshake.py that a link has yet to take, as bits.
SET_EVENTS: Final = 1
RESUBSCRIBE: Final = 2
WAIT_FOR_OTHERS: Final = 4
REPLAY: Final = 8


@final
class Link:
    def __init__(self) -> None:
        self.status: i64 = UNUSED
        self.session: i64 = UNATTACHED
        self.output: list[bytes] = []
        self.in_flight: deque[Batch] = deque()
        # Later requests wait for the replies to those in flight.
        self.is_alone: bool = False
        # False while the client is too slow for more replies. Late replies then say nothing about the primary.
        self.is_read: bool = True

        # The primary has accepted REPLCONF rdb-only 1, and it has begun to send the snapshot.
        self.is_for_snapshot: bool = False
        self.has_snapshot: bool = False

        self.scanner: ReplyScanner = ReplyScanner()
        # The confirmations so far of a request such as SUBSCRIBE. The client gets all or none.
        self.confirmations: list[bytes] = []
        # The messages that no bookmark has followed yet, and the frames behind them.
        self.held: list[bytes] = []
        self.held_bytes: i64 = 0
        # When the primary has last said that its replies wait for a replica.
        self.delayed_at_ms: int = 0

        # The handshake is complete, so requests of all kinds skip it.
        self.is_ready: bool = False
        self._steps: i64 = SET_EVENTS | WAIT_FOR_OTHERS | REPLAY
        self.waits_until_ms: int | None = None
        self.scripts_generation: int = 0
        # The primary has not yet told what the former link's watch has missed. Until then, bookmarks do not count.
        self.is_watch_behind: bool = False

    def needs(self, step: i64) -> bool:
        return self._steps & step != 0

    def require(self, steps: i64) -> None:
        self._steps |= steps
        self.is_ready = False

    def finish(self, step: i64) -> None:
        self._steps &= ~step

    def hold(self, frame: bytes) -> None:
        self.held.append(frame)
        self.held_bytes += len(frame)

    def take_held(self) -> list[bytes]:
        held = self.held
        self.held, self.held_bytes = [], 0
        return held
