"""State of a replica's link to its primary, and the applied part of the stream.

A replica forwards the stream to its own replicas byte for byte, so that all have the same offsets. The offset advances
only after a whole request, or a whole MULTI/EXEC. If the link breaks inside a transaction, the replica requests the
stream again from MULTI on.
"""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.replication.member_messages import Question
from trivet_wire.requests import ProtocolError, RequestParser

CONNECT: Final = 0
CONNECTING: Final = 1
HANDSHAKE: Final = 2
TRANSFER: Final = 3
CONNECTED: Final = 4

# A busy replica leaves the stream in its socket when so much of it waits.
_READ_AHEAD_MAX_BYTES: Final = 8 * 1024 * 1024
_STATE_NAMES: Final = ["connect", "connecting", "handshake", "sync", "connected"]


@final
class PrimaryLinkState:
    """The link to the primary at `host`:`port`. Times are monotonic milliseconds; 0 means never."""

    def __init__(self, host: str, port: int) -> None:
        self.host: str = host
        self.port: int = port
        self.state: int = CONNECT
        # The primary as a client of the engine, while state is CONNECTED.
        self.client: Client | None = None
        self.down_since_ms: int = 0
        # When the primary last sent something on a connection that has ended; see contact_ms().
        self.earlier_contact_ms: int = 0
        # The snapshot of a full synchronization: its size (0 if unknown) and the bytes received.
        self.transfer_bytes: int = 0
        self.transferred_bytes: int = 0
        self.last_io_ms: int = 0
        # The offset of a snapshot from its last byte until it has replaced the data; otherwise -1.
        self.arrived_offset: int = -1
        # The snapshot has arrived, and is being loaded.
        self.is_loading: bool = False
        # The primary has lost the data that this replica has, and does not take them back: see KEEP_DATA.
        self.keeps_only_copy: bool = False
        # The node at the other end has answered a handshake as Trivet does since 0.12.
        self.is_recent: bool = False
        # The primary has requested an acknowledgement.
        self.acknowledgement_due: bool = False
        # The last offset that this node has acknowledged as a member, or -1, and the question that it has to answer.
        self.stored_offset: int = -1
        self.question: Question | None = None
        # Whether this node has told the primary that it lives, but cannot answer that question yet.
        self.is_answer_deferred: bool = False
        # What has arrived during a long command, and follows `_received`. The scanner has parsed both.
        self.early: list[bytes] = []
        self._scanner: RequestParser | None = None
        self._is_scanner_lost: bool = False
        # The last offset that this node has reported as on disk, and one that it will report when it is; or -1.
        self.synced_offset: int = -1
        self.owed_offset: int = -1
        # Whether the commands that have arrived, and are not forwarded yet, contain a write.
        self.has_write: bool = False
        self._received: list[bytes] = []
        # Bytes of the stream that were forwarded and applied since the link was connected.
        self._forwarded: int = 0
        self._applied: int = 0

    def state_name(self) -> str:
        """Return the name of the state in ROLE."""
        return _STATE_NAMES[self.state]

    def name(self) -> str:
        """Return the primary's address for the log."""
        return f"{self.host}:{self.port}"

    def mark_connected(self, client: Client) -> None:
        """Start the stream: `client` receives it from now on."""
        self.client = client
        self.state = CONNECTED
        self.down_since_ms = 0
        self.keeps_only_copy = False
        self.acknowledgement_due = False
        self.stored_offset = -1
        self.question = None
        self.take_early()
        self._received = []
        self._forwarded = 0
        self._applied = 0

    def mark_closing(self, now_ms: int) -> None:
        """Count the link as down from now on. A long command can run before its socket is closed."""
        self.down_since_ms = self.down_since_ms or now_ms

    def mark_lost(self, now_ms: int) -> None:
        """End the stream. Bytes of an incomplete request are dropped: the primary sends them again."""
        self.mark_closing(now_ms)
        self.earlier_contact_ms = self.contact_ms()
        self.client = None
        self.state = CONNECT
        self.take_early()

    def has_had_stream(self) -> bool:
        """Return whether this node has followed a primary since it started or was a primary itself."""
        return self.client is not None or self.down_since_ms != 0

    def contact_ms(self) -> int:
        """Return when the last part of the stream arrived. The age of the data counts from then."""
        return self.earlier_contact_ms if self.client is None else int(self.client.last_active_ms)

    def receive(self, data: bytes) -> None:
        """Record received bytes, before the engine executes them."""
        self._received.append(data)

    def may_read_ahead(self) -> bool:
        size_bytes = self.held_bytes() + sum([len(data) for data in self.early])
        return size_bytes < _READ_AHEAD_MAX_BYTES and not self._is_scanner_lost

    def read_ahead(self, data: bytes) -> list[list[bytes]]:
        """Keep bytes for take_early(), and return the requests that no earlier call has returned. None is applied.

        The client's parser may be in use. So a second one begins at the first request that is not forwarded yet.
        """
        self.early.append(data)
        if self._scanner is None:
            self._scanner = RequestParser()
            data = b"".join([*self._received, data])
        self._scanner.feed(data)
        requests: list[list[bytes]] = []
        try:
            while (request := self._scanner.next()) is not None:
                requests.append(request)
        except ProtocolError:
            self._is_scanner_lost = True
        return requests

    def take_early(self) -> bytes:
        data = b"".join(self.early)
        self.early, self._scanner, self._is_scanner_lost = [], None, False
        return data

    def set_applied(self, consumed: int) -> None:
        """Record that the first `consumed` bytes of this link are applied."""
        self._applied = consumed

    def unforwarded_bytes(self) -> int:
        """Return how many applied bytes take_applied() will return."""
        return self._applied - self._forwarded

    def held_bytes(self) -> int:
        """Return how many bytes of the present connection were received, but not forwarded."""
        return 0 if self.client is None else sum([len(data) for data in self._received])

    def take_applied(self) -> bytes:
        """Return the bytes applied since the last call, to be forwarded."""
        count = self._applied - self._forwarded
        if count == 0:
            return b""
        self._forwarded = self._applied
        data = self._received[0] if len(self._received) == 1 else b"".join(self._received)
        if count == len(data):
            self._received = []
            return data
        self._received = [data[count:]]
        return data[:count]
