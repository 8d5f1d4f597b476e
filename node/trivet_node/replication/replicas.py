"""The replicas of a primary, with their states and acknowledged offsets.

A replica sends REPLCONF and then PSYNC. If it cannot continue from the backlog, it waits until a snapshot begins and
ends, and then receives it. The stream is held for it from the begin of the snapshot until the snapshot is sent. After
that the stream goes directly to its reply buffer, and it acknowledges offsets by REPLCONF ACK.
"""

from typing import Final, final

from trivet_node.changes import Changes
from trivet_node.clients.client import CLOSING, Client
from trivet_wire.units import MS_PER_S

# The client has sent REPLCONF, but no PSYNC yet.
NO_PSYNC: Final = 0
WAITS_FOR_SNAPSHOT: Final = 1
SNAPSHOT_UNDER_WAY: Final = 2
RECEIVES_SNAPSHOT: Final = 3
ONLINE: Final = 4

_STATE_NAMES: Final = ["", "wait_bgsave", "wait_bgsave", "send_bulk", "online"]


@final
class Replica:
    """One replica of this primary. Times are monotonic milliseconds."""

    def __init__(self, client: Client) -> None:
        self.client: Client = client
        self.state: int = NO_PSYNC
        self.listening_port: int = 0
        self.announced_host: str = ""
        self.supports_psync2: bool = False
        # The replica uses SYNC, not PSYNC: it expects no +FULLRESYNC line and never acknowledges.
        self.uses_sync: bool = False
        # What REPLCONF rdb-filter-only and rdb-only ask for: a snapshot without keys, and no stream after the snapshot.
        self.wants_keys: bool = True
        self.wants_functions: bool = True
        self.wants_stream: bool = True
        # The replica can receive a snapshot of unknown length, which ends with a mark.
        self.accepts_eof: bool = False
        # See OWN_DATA, KEEPS_DATA and EARLIER_DATA in handshake.py.
        self.own_ids: list[bytes] = []
        self.keeps_data: bool = False
        self.has_earlier_data: bool = False
        # The version of Valkey that it has announced, and the form of streams that it reads: None if it must be asked.
        # See persistence/back_lengths.py.
        self.valkey_version: str = ""
        self.short_back_lengths: bool | None = False
        # Its handshake has told it whether this node leads the in-sync set, and that has not changed since.
        self.knows_who_leads: bool = False
        self.asked_ms: int = 0
        # The stream begins when the replica has acknowledged the snapshot.
        self.must_acknowledge_snapshot: bool = False
        self.acknowledged: int = 0
        self.acknowledged_ms: int = 0
        # The offset that it has on disk, in its append-only file; -1 if it has reported none.
        self.synced: int = -1
        # Its name in synchronous replication; empty if it has sent none.
        self.member: str = ""
        # Whether it can become a member (member_messages.py); empty if it has not said so.
        self.readiness: bytes = b""
        # The node ID that its handshake has named.
        self.node_id: str = ""
        # The offset of its snapshot, and the stream that waits for the snapshot or for this node's append-only file.
        self.snapshot_offset: int = 0
        self.held: list[bytes] = []
        self.held_bytes: int = 0

    def is_member_link(self) -> bool:
        """Return whether this link carries the questions and answers of synchronous replication."""
        return self.member != "" and self.state == ONLINE and self.client.flags & CLOSING == 0

    def host(self) -> str:
        return self.announced_host or self.client.host()

    def name(self) -> str:
        """Return the replica's address for the log."""
        port = str(self.listening_port) if self.listening_port else "<unknown-replica-port>"
        return f"{self.host()}:{port}"

    def state_name(self) -> str:
        return _STATE_NAMES[self.state]

    def lag_s(self, now_ms: int) -> int:
        """Return the seconds since the replica's last acknowledgement."""
        return max(0, (now_ms - self.acknowledged_ms) // MS_PER_S)

    def hold(self, data: bytes) -> None:
        """Hold a part of the stream, unless the replica wants only the snapshot."""
        if self.wants_stream:
            self.held.append(data)
            self.held_bytes += len(data)

    def acknowledge(self, offset: int, now_ms: int) -> None:
        """Record that the replica has applied the stream up to `offset`."""
        self.acknowledged = max(self.acknowledged, offset)
        self.acknowledged_ms = now_ms


@final
class Replicas:
    """All replicas of a primary."""

    def __init__(self, changes: Changes) -> None:
        # The replicas that have sent PSYNC, the oldest first.
        self.connected: list[Replica] = []
        # A snapshot is sent while it is written.
        self.are_streamed_to: bool = False
        # This stays set when such a replica leaves, because it can return for the backlog.
        self.may_need_short_back_lengths: bool = False
        self._by_client: dict[int, Replica] = {}
        self._changes: Changes = changes

    def get_or_create(self, client: Client) -> Replica:
        """Return the replica of a client. A new client gets an entry in state NO_PSYNC."""
        replica = self._by_client.get(client.id)
        if replica is None:
            replica = Replica(client)
            self._by_client[client.id] = replica
        return replica

    def find(self, client: Client) -> Replica | None:
        """Return the replica of a client, or None if the client is none."""
        return self._by_client.get(client.id)

    def with_handshakes(self) -> list[Replica]:
        """Return all replicas, also those that have not sent PSYNC yet."""
        return list(self._by_client.values())

    def add(self, replica: Replica, state: int) -> None:
        """Add a replica that has sent PSYNC."""
        replica.state = state
        self.connected.append(replica)
        self._changes.report()

    def mark_online(self, replica: Replica, now_ms: int) -> None:
        """Record that a replica has its snapshot."""
        replica.state = ONLINE
        replica.acknowledged_ms = now_ms
        self._changes.report()

    def remove(self, client: Client) -> Replica | None:
        """Remove a client's replica. Return it if it had sent PSYNC, else None."""
        replica = self._by_client.pop(client.id, None)
        if replica is None or replica.state == NO_PSYNC:
            return None
        self.connected = [other for other in self.connected if other is not replica]
        self._changes.report()
        return replica

    def in_state(self, state: int) -> list[Replica]:
        return [replica for replica in self.connected if replica.state == state]

    def count_acknowledged(self, offset: int) -> int:
        """Return how many replicas have acknowledged `offset`. (Redis: WAIT.)"""
        return sum([1 for replica in self.connected if replica.state == ONLINE and replica.acknowledged >= offset])

    def count_synced(self, offset: int) -> int:
        """Return how many replicas have `offset` on disk. (Redis: WAITAOF.)"""
        return sum([1 for replica in self.connected if replica.state == ONLINE and replica.synced >= offset])

    def count_good(self, max_lag_s: int, now_ms: int) -> int:
        """Return how many replicas have a lag of at most `max_lag_s` seconds. (Redis: min-replicas-max-lag.)"""
        return sum([1 for replica in self.connected if replica.state == ONLINE and replica.lag_s(now_ms) <= max_lag_s])
