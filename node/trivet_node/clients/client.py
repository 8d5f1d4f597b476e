"""The engine's state of one connection. The shell owns the socket."""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.permissions import QuickPermissions
from trivet_node.command import Command
from trivet_node.keyspace.keyspace import Database
from trivet_node.keyspace.watches import Watch
from trivet_node.receipts.numbering import Numbering
from trivet_node.values.progress import report_progress
from trivet_wire.acl.users import User
from trivet_wire.addresses import came_through_unix_socket, parse_address
from trivet_wire.replies import ReplyBuffer
from trivet_wire.requests import RequestParser
from trivet_wire.tracking import Tracking

# Flags in SPECIAL. A client with any of them takes the slow path: every command passes server/connections/admission.py.
IN_TRANSACTION: Final = 1 << 0
SUBSCRIBED: Final = 1 << 1
UNAUTHENTICATED: Final = 1 << 2
BLOCKED: Final = 1 << 3
# The connection to this node's primary: its commands always run and get no reply.
PRIMARY: Final = 1 << 4
# A replica of this node: its reply buffer carries the replication stream.
REPLICA: Final = 1 << 5
REPLY_OFF: Final = 1 << 6
# CLIENT REPLY SKIP: the next request gets no reply.
REPLY_SKIP_NEXT: Final = 1 << 7
CLOSE_AFTER_REPLY: Final = 1 << 8
CLOSE_NOW: Final = 1 << 9
# CLIENT TRACKING: the server records the keys that the client reads.
TRACKING: Final = 1 << 10
# ASKING: the next request may use keys of a slot that this node imports.
CLUSTER_ASKING: Final = 1 << 11
# The client's user may not run every command with all keys and channels.
RESTRICTED: Final = 1 << 12
# CLIENT NO-TOUCH: the client's commands record no access to keys.
NO_TOUCH: Final = 1 << 13
# The node has left the shard of the client's session, so the client must not write any more.
SESSION_ENDED: Final = 1 << 14
# A request of the client's session was refused, and the client has not acknowledged that.
HAS_REFUSALS: Final = 1 << 15
SPECIAL: Final = (1 << 16) - 1

# Flags that do not need the slow path.
TRANSACTION_BROKEN: Final = 1 << 16
CLUSTER_READONLY: Final = 1 << 17
NO_EVICT: Final = 1 << 18
# A sentinel that has sent REPLCONF RECORD.
SENTINEL: Final = 1 << 28
# MONITOR: the client receives every request.
MONITOR: Final = 1 << 20
# The client is in Server.pending: it has output, or must be closed, although it has not sent a request.
PENDING: Final = 1 << 19
# Its output waits until the cluster has confirmed that this node still owned its slots when it ran the requests.
WITHHELD: Final = 1 << 21
# It has sent more requests than it may run in one turn: it is in Engine.unfinished.
UNFINISHED: Final = 1 << 22
# Synchronous replication has state for this client: see server/output.py.
GATED: Final = 1 << 23

CLOSING: Final = CLOSE_AFTER_REPLY | CLOSE_NOW
SILENT: Final = REPLY_OFF | PRIMARY


@final
class Client:
    """One connection. Times are monotonic milliseconds. Addresses are `host:port`, or `path:0` for a unix socket."""

    def __init__(self, client_id: int, database: Database, address: str, local_address: str, now_ms: int) -> None:
        self.id: int = client_id
        # For containers. Compiled code would make a new object of `id` for each of their entries.
        self.shared_id: object = client_id
        self.flags: i64 = 0
        self.database: Database = database
        self.parser: RequestParser = RequestParser()
        self.reply: ReplyBuffer = ReplyBuffer(report_progress)
        self.address: str = address
        self.local_address: str = local_address
        self.name: bytes = b""
        # What a sentinel has sent by REPLCONF ORDER, until its next promotion.
        self.order: bytes = b""
        self.library_name: bytes = b""
        self.library_version: bytes = b""
        self.created_ms: int = now_ms
        self.last_active_ms: i64 = now_ms
        self.last_command: Command | None = None
        # Whether the engine is running its requests now.
        self.has_turn: bool = False
        # The end of this client's last write in the replication stream: the offset that WAIT waits for.
        self.write_offset: int = 0
        # The number of the write to the append-only file that has it, for WAITAOF.
        self.aof_write: i64 = 0
        # The shell updates these: the file descriptor, and the output that the socket has not accepted yet.
        self.fd: int = -1
        self.unsent_bytes: i64 = 0
        # Whether ClientMemory lists the client as active, and how much memory it has counted for the client.
        self.is_active: bool = False
        self.counted_bytes: i64 = 0
        # Output that waits for the members, which also counts as unsent, and output that may leave now.
        self.held_chunks: i64 = 0
        self.released: list[bytes] = []
        # How many of those chunks wait for no disk.
        self.held_reads: i64 = 0
        # How many bytes at the beginning of `reply` need not wait for the members. -1: see omit_reply().
        self.dataless_bytes: i64 = 0
        # If `reply` ends at this position, it shows no write that a member may lack.
        self.settled_position: i64 = 0
        # All of `reply` need not wait, with the part that the running request adds.
        self.runs_dataless_request: bool = False
        # Since when its output exceeds the soft limit of its class. 0: it does not.
        self.over_soft_limit_since_ms: int = 0
        # The commands that EXEC will run, and the number and size of their arguments.
        self.queued: list[QueuedCommand] = []
        self.queued_arguments: int = 0
        self.queued_bytes: int = 0
        self.watch: Watch = Watch()
        # Subscriptions in the order in which they were made: see pubsub.py.
        self.channels: dict[bytes, None] = {}
        self.patterns: dict[bytes, None] = {}
        self.shard_channels: dict[bytes, None] = {}
        # None: the client may run everything, like the primary of this node.
        self.user: User | None = None
        # Of a client with the flag RESTRICTED.
        self.permissions: QuickPermissions | None = None
        # The options of CLIENT TRACKING. None without the flag TRACKING.
        self.tracking: Tracking | None = None
        # None without a session: see RECEIPTS.
        self.numbering: Numbering | None = None
        # RECEIPTS BOOKMARKS; the offset of the latest bookmark, and the position in `reply` after one for messages.
        self.wants_bookmarks: bool = False
        self.bookmark_offset: int = 0
        self.bookmarked_output: i64 = 0
        # The option UNORDERED of RECEIPTS BOOKMARKS.
        self.takes_refusals: bool = False
        # With its option DELAYS: the monotonic time from which the client may get the next notice of a delay.
        self.delay_notice_at_ms: int | None = None

    def set_user(self, user: User | None) -> None:
        """Make the client a user's, and apply the present rules of that user."""
        self.user = user
        if user is None or user.is_unrestricted():
            self.flags &= ~RESTRICTED
            self.permissions = None
        else:
            self.flags |= RESTRICTED
            self.permissions = QuickPermissions(user)

    def omit_reply(self) -> None:
        """Record that a command on data has ended without a reply, as after CLIENT REPLY OFF.

        The client's next reply tells it that the command has run. So all its output of this burst waits for the members
        of synchronous replication, even if it is empty.
        """
        self.dataless_bytes = -1
        self.flags |= GATED

    def queue(self, command: Command, arguments: list[bytes]) -> None:
        """Add a command for EXEC."""
        self.queued.append(QueuedCommand(command, arguments))
        self.queued_arguments += len(arguments)
        for argument in arguments:
            self.queued_bytes += len(argument)

    def drop_queued(self) -> None:
        self.queued = []
        self.queued_arguments = 0
        self.queued_bytes = 0

    def user_name(self) -> bytes:
        return b"default" if self.user is None else self.user.name

    def host(self) -> str:
        """Return the client's IP address, or the path of its unix socket."""
        return parse_address(self.address).host

    def is_on_unix_socket(self) -> bool:
        """Return whether the client is connected through a unix socket. Only its addresses have port 0."""
        return came_through_unix_socket(self.local_address)

    def is_sentinel(self) -> bool:
        """Return whether it has the name that the sentinels of Trivet and of Redis give their connections."""
        return self.name.startswith(b"sentinel-")

    def may_time_out(self) -> bool:
        """Return whether the setting `timeout` applies to this client."""
        return self.flags & (PRIMARY | REPLICA | SUBSCRIBED | MONITOR | BLOCKED | GATED) == 0

    def is_closing(self) -> bool:
        return self.flags & CLOSING != 0


@final
class QueuedCommand:
    """A command of a transaction, to be run by EXEC."""

    def __init__(self, command: Command, arguments: list[bytes]) -> None:
        self.command: Command = command
        self.arguments: list[bytes] = arguments
