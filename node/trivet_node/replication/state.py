"""The replication state of a server: history, backlog, replicas, and the link to its primary."""

from typing import final

from trivet_node.changes import Changes
from trivet_node.clients.client import Client
from trivet_node.replication.backlog import Backlog
from trivet_node.replication.digest import Digest
from trivet_node.replication.failover import Failover
from trivet_node.replication.history import History
from trivet_node.replication.primary_link import PrimaryLinkState
from trivet_node.replication.recovery import EmptyStart, Offer, Recovery
from trivet_node.replication.replicas import Replicas
from trivet_node.replication.role import Role
from trivet_node.replication.writes import EVENTS_MARK
from trivet_wire.lineage import Position


@final
class SharedEvents:
    """The two parts of notify-keyspace-events: see server/connections/shared_events.py."""

    def __init__(self) -> None:
        # None until a proxy has set a value.
        self.shared: bytes | None = None
        self.is_unsent: bool = False
        # None while the setting is still that of the node's start.
        self.own: str | None = None

    def changes(self) -> list[bytes]:
        """Return the arguments of the PINGs that give another node the shared value."""
        return [] if self.shared is None else [EVENTS_MARK + self.shared]

    def aux_fields(self) -> list[tuple[bytes, bytes]]:
        return [] if self.shared is None else [(EVENTS_MARK, self.shared)]


@final
class Replication:
    """The replication state of one node. Times are monotonic milliseconds."""

    def __init__(self, role: Role, replication_id: bytes, now_ms: int, changes: Changes) -> None:
        self.role: Role = role
        self.history: History = History(replication_id)
        self.backlog: Backlog | None = None
        # A bookmark has created the backlog, and no replica has connected since.
        self.has_backlog_without_replica: bool = False
        # Of the end of the backlog, for clients that continue from a bookmark.
        self.digest: Digest | None = None
        self.digest_used_ms: int = 0
        self.replicas: Replicas = Replicas(changes)
        # The clients with the flag WITHHELD: see server/output.py.
        self.withheld: list[Client] = []
        self.shared_events: SharedEvents = SharedEvents()
        self.failover: Failover = Failover()
        self.recovery: Recovery = Recovery()
        # None if this node has loaded data, has been given a primary, or has dropped the history of its start.
        self.empty_start: EmptyStart | None = None
        # The last replica that this primary has told to keep its data, and the monotonic time of that.
        self.waiting_replica: tuple[Offer, int] | None = None
        # The primary whose stream has made this replica's data, as `host:port`. The files name it too. It is empty on a
        # primary, and from an operator's REPLICAOF, which gives the data up, until the next synchronization.
        self.source: str = ""
        self.is_given_up: bool = False
        # For server/replication/replaced_data.py, until the next synchronization: the ID and the offset that this node
        # has loaded as a primary, and whether it has handed over to a replica because that had later data.
        self.loaded_point: Position | None = None
        self.has_newer_replica: bool = False
        # The replicas whose newer data this primary has asked for after its wait, by name.
        self.late_replicas: set[str] = set()
        # Until the next synchronization: someone had replaced the loaded snapshot. See shell/backups.py.
        self.has_loaded_backup: bool = False
        # This node has cut off damage of its files as an asynchronous primary. It serves only with a replica's data.
        self.is_damaged: bool = False
        # Why data could not be set aside; empty if they could.
        self.set_aside_error: str = ""
        # Whether the data set is exactly at the offset of `history`, as a partial synchronization requires.
        self.can_resume: bool = False
        # Why the data differs from the primary's; empty if it does not. See server/replication/divergence.py.
        self.divergence: str = ""
        # While there is no link to a primary: the database that the stream had selected last.
        self.stream_database: int = 0
        # When the last replica disconnected. The backlog is freed after repl-backlog-ttl.
        self.no_replicas_since_ms: int = 0
        self.last_cron_ms: int = 0
        self.last_ping_ms: int = now_ms
        # For server/replication/witnesses.py: the last write that witnesses may know of, or -1; and since when, in
        # monotonic time, the last write has been at `idle_offset`.
        self.stated_write: int = -1
        self.idle_offset: int = -1
        self.idle_since_ms: int = 0
        # The sentinels with an unsent report of a write. The shell sends it before any reply.
        self.witnesses: list[Client] = []
        # The offset at the last REPLCONF GETACK to all replicas.
        self.getack_offset: int = -1
        # False if no client waits for acknowledgements.
        self.may_have_waits: bool = False
        self._changes: Changes = changes

    @property
    def primary_link(self) -> PrimaryLinkState | None:
        """The link to this node's primary; None on a primary."""
        return self.role.link

    def is_empty_since_start(self) -> bool:
        """Return whether this node has started as a primary without data, and has got none from another node."""
        return self.empty_start is not None and not self.empty_start.has_copied()

    def has_arrived_snapshot(self) -> bool:
        """Return whether this replica has received a whole snapshot, which has not replaced its data yet."""
        return self.primary_link is not None and self.primary_link.arrived_offset >= 0

    def append(self, data: bytes, has_write: bool = True) -> None:
        """Add bytes of the stream to the offset and the backlog. Without a backlog, nothing is counted."""
        if self.backlog is not None:
            history = self.history
            history.offset += len(data)
            if has_write:
                history.last_write = history.offset
            else:
                history.note_idle(len(data))
            self.backlog.append(data)

    def create_backlog(self, size: int) -> Backlog:
        """Return the backlog. Create it if there is none."""
        if self.backlog is None:
            self.backlog = Backlog(size, self.history.offset + 1)
            self._changes.report()
        return self.backlog

    def drop_backlog(self) -> None:
        self.backlog = self.digest = None
        self._changes.report()

    def selected_database(self) -> int:
        """Return the database that the primary's stream has selected."""
        if self.primary_link is None or self.primary_link.client is None:
            return self.stream_database
        return self.primary_link.client.database.index

    def applied_offset(self) -> int:
        """Return the offset of this data set, even between two requests of one batch from the primary."""
        pending = 0 if self.primary_link is None else self.primary_link.unforwarded_bytes()
        return self.history.offset + pending

    def received_offset(self) -> int:
        """Return the offset up to which the primary's stream has arrived, applied or not."""
        return self.history.offset + (0 if self.primary_link is None else self.primary_link.held_bytes())

    def resume_point(self) -> tuple[bytes, int]:
        """Return the ID and offset for PSYNC; b"?" and -1 to request a full synchronization."""
        if not self.can_resume or self.divergence:
            return b"?", -1
        return self.history.resume_id(), self.history.offset + 1
