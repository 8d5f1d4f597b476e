"""The state of the cluster machine, with the queries that its parts share.

In a small cluster, every node passes each piece of news on to all others, and saves it at once. That work grows with
the square of the nodes for each piece, so a large cluster (ClusterState.is_large()) does without the repetitions:

    news                           a large cluster                                      where
    a node has joined              only the node that it has met announces it           receiving.py
    a node has failed              only a few of the reporting primaries announce it    failure.py
    a sentinel's hello message     stays in its shard                                   machine.py
    a change in another shard      is saved with the next ones, at a limited rate       machine.py
"""

from collections import deque
from random import Random
from typing import Final, final

from mypy_extensions import i64

from trivet_node.cluster import timeline
from trivet_node.cluster.effects import Effect, Log, Reach
from trivet_node.cluster.key_moves import KeyMoves
from trivet_node.cluster.messages import Message
from trivet_node.cluster.nodes import MYSELF, NEVER, PRIMARY, REPLICA, ClusterNode, same_shard
from trivet_node.cluster.options import ClusterOptions
from trivet_node.cluster.slots import SlotTable
from trivet_node.cluster.timeline import Step, Timeline
from trivet_wire.promotion import Copy, Wait
from trivet_wire.slots import SLOT_COUNT

# Work that is left for the end of a step.
SAVE: Final = 1 << 0
SAVE_DURABLY: Final = 1 << 1
# This node's own record has changed. Send it to all nodes at once.
ANNOUNCE: Final = 1 << 2
# Records of other nodes have changed. Send them after a short delay, all together.
ANNOUNCE_SOON: Final = 1 << 3
# Links or settings have changed. Compute again when to check each node.
SCHEDULE_CHECKS: Final = 1 << 4
# Save a change that gossip would bring again after a restart. It may wait for further ones.
SAVE_SOON: Final = 1 << 5

SMALL_CLUSTER_NODES_MAX: Final = 12


@final
class Link:
    """A bus link. `node` is the node at its other end; None for an incoming link until its sender is known."""

    def __init__(self, number: int, node: ClusterNode | None, created_ms: int, unix_offset_ms: int = 0) -> None:
        self.number: int = number
        self.node: ClusterNode | None = node
        # The ID in the last message on an incoming link. That node may become known later.
        self.sender_id: str = ""
        # The kinds of messages that the node at the other end of an incoming link has announced (versions.py).
        self.kinds: list[str] = []
        self.created_ms: int = created_ms
        # Stored, because the offset varies a little.
        self.created_unix_ms: int = created_ms + unix_offset_ms
        # Bytes that the socket has not accepted yet. The shell updates it.
        self.unsent_bytes: int = 0
        # When each unanswered PING or MEET was sent, oldest first.
        self.ping_times_ms: list[int] = []
        # The chunks of the search message that is arriving, and their size (search_transport.py).
        self.chunks: list[bytes] = []
        self.chunks_bytes: int = 0


@final
class Outbox:
    """The messages for one link. `sent_bytes` of the first one are sent, and `waiting_bytes` of all are not."""

    def __init__(self) -> None:
        self.messages: deque[bytes] = deque()
        self.sent_bytes: int = 0
        self.waiting_bytes: int = 0


@final
class SearchTraffic:
    """What this node exchanges with others about search indexes (search_transport.py)."""

    def __init__(self) -> None:
        # The digest of this node's index definitions; empty if it has never had any.
        self.digest: str = ""
        # The IDs of the primaries whose heartbeats have shown another digest.
        self.differing: dict[str, None] = {}
        # Complete messages, each with the number of its link.
        self.inbox: deque[tuple[int, bytes]] = deque()
        # By the number of the link. None of them is empty.
        self.outboxes: dict[int, Outbox] = {}


@final
class MessageCounts:
    """Numbers of messages sent and received, by kind."""

    def __init__(self) -> None:
        self.sent: dict[str, int] = {}
        self.received: dict[str, int] = {}


@final
class Candidacy:
    """A replica's election, under way or scheduled (election.py)."""

    def __init__(self) -> None:
        # When to request votes, or the missing ones; NEVER if no election is scheduled.
        self.request_at_ms: int = NEVER
        # When the election fails without a majority; NEVER until votes are requested.
        self.timeout_at_ms: int = NEVER
        # A manual failover: the primary need not have failed.
        self.forced: bool = False
        self.epoch: int = 0
        self.votes: set[str] = set()


@final
class Standing:
    """What else decides whether this replica stands for election (election.py)."""

    def __init__(self) -> None:
        # How the server judges its data, apart from their age.
        self.copy: Copy = Copy.CURRENT
        # The server loads its data, or has not carried out a change of its primary yet.
        self.is_unsettled: bool = False
        # When its process has last continued after a pause that was too long for a valid copy.
        self.woken_ms: int = NEVER
        # The voters know that the failed primary has written nothing that this replica lacks, and its link is recent.
        self.has_last_write: bool = False
        # Why it does not stand, although its primary has failed.
        self.wait: Wait | None = None


@final
class ManualFailover:
    """A manual failover, as its replica or its primary sees it (manual_failover.py)."""

    def __init__(self, until_ms: int) -> None:
        # When this node gives up; NEVER if no manual failover is under way.
        self.until_ms: int = until_ms
        # The number of the replica's request. The primary repeats it in its answer.
        self.request: bytes = b""
        # On the replica: when to repeat the request; NEVER if the primary has answered, or is not asked.
        self.repeat_at_ms: int = NEVER
        # On the replica: the end of the stream of its primary, which has paused writes; NEVER until it is known.
        self.offset: int = NEVER
        # On the primary: the ID of the replica, and the link to answer it.
        self.replica_id: str = ""
        self.link: int = 0
        # On the primary: whether writes are paused, and the replica has been told the end of the stream.
        self.has_paused: bool = False


@final
class ClusterState:
    """State of one node's cluster machine. `now_ms` is monotonic milliseconds."""

    def __init__(self, options: ClusterOptions, random: Random, myself: ClusterNode) -> None:  # noqa: PLR0915
        self.options: ClusterOptions = options
        self.random: Random = random
        self.now_ms: int = 0
        # The time of the first event.
        self.started_ms: int = 0
        # Unix time minus `now_ms`.
        self.unix_offset_ms: int = 0
        self.myself: ClusterNode = myself
        self.nodes: dict[str, ClusterNode] = {myself.id: myself}
        self.table: SlotTable = SlotTable()
        self.key_moves: KeyMoves = KeyMoves()
        self.search: SearchTraffic = SearchTraffic()
        # The RECORD messages that have arrived, each with the number of its link. server/synchronous/ takes them.
        self.record_inbox: deque[tuple[int, Message]] = deque()
        # Those about shared users, for server/users/.
        self.users_inbox: deque[tuple[int, Message]] = deque()
        self.current_epoch: int = 0
        self.last_vote_epoch: int = 0
        self.healthy: bool = False
        # 1 for every slot whose commands run here without further checks: this node owns it and does not migrate it.
        # The engine's fast path reads it.
        self.served_slots: bytes = bytes(SLOT_COUNT)
        # The state was read from nodes.conf, so it may be out of date.
        self.restored: bool = False
        # nodes.conf still lacks a change on which output to clients may depend. The shell updates it.
        self.is_saving: bool = False
        # The replication ID of the data that this node has loaded, if the replication offset came with the data. Then a
        # replica can have newer data, until this node has served a write.
        self.loaded_history_id: str = ""
        self.loaded_offset: int = 0
        # If a crash has torn the loaded file, the history that its last writes came from.
        self.torn_history_id: str = ""
        # The claim was confirmed since the start. Earlier writes are no client's, such as the deletion of lost slots.
        self.has_served: bool = False
        # The replication ID that this node's offset belongs to now. `myself.history_id` can be an earlier one.
        self.stream_id: bytes = b""
        # This primary has restarted without any data, and has not served since. Any replica's data are better.
        self.has_lost_data: bool = False
        # Replication.is_damaged at the start, until the claim is confirmed.
        self.has_damaged_files: bool = False
        self.in_minority: bool = False
        # Since when this primary's claim on its slots needs confirmation; NEVER if it needs none (confirmation.py).
        self.unconfirmed_since_ms: int = NEVER
        self.claim_request_at_ms: int = NEVER
        # The epoch in which CLUSTER FAILOVER TAKEOVER has promoted this node without votes.
        self.takeover_epoch: int = 0
        # The latest config epoch that this node has taken for a slot move or a collision.
        self.raised_epoch: int = 0
        # When sentinels have promoted this node, until most voters have heard of that; otherwise NEVER.
        self.unheard_since_ms: int = NEVER
        # The primary that this node has replaced, until that one claims no slots any more (claims/).
        self.predecessor_id: str = ""
        # The last replica of this node that has become a primary.
        self.successor_id: str = ""
        # Another node may be claiming slots that this node hands over. Its claim must be newer, so this node keeps its
        # config epoch until then.
        self.is_handing_over: bool = False
        # This node's claim gets a newer epoch when it is confirmed and no handover is under way. A replica may have
        # taken over without being heard, or a command has asked for the epoch during a handover.
        self.renews_claim: bool = False
        # The epoch that this node has announced for that renewal, or 0.
        self.renewal_epoch: int = 0
        # The shard's record names its primary. Only that node may outdate the claims of the others.
        self.follows_record: bool = False
        self.may_renew_claim: bool = True
        # The record names this replica as a member. The next version may name it as the only one, at its own proposal.
        self.is_in_record: bool = False
        self.is_record_candidate: bool = False
        # When this process last took over from a primary.
        self.promoted_ms: int = NEVER
        # Since when this primary refuses writes because it cannot write its files; NEVER if it can.
        self.disk_failed_ms: int = NEVER
        # After CLUSTER RESET REDIRECT, the last owners of all slots, until this node joins a cluster. Otherwise empty.
        self.former_owners: list[ClusterNode | None] = []
        # Ids of forgotten nodes, each with the time from which gossip may add it again.
        self.forgotten: dict[str, int] = {}
        # Nodes whose changed records the next heartbeats must contain.
        self.unannounced_nodes: dict[str, ClusterNode] = {}
        self.announce_at_ms: int = NEVER
        self.candidacy: Candidacy = Candidacy()
        self.manual_failover: ManualFailover = ManualFailover(NEVER)
        # Whether this replica takes over when its primary shuts down.
        self.accepts_handover: bool = True
        # How long this replica has had no replication link to its primary; 0 while it has one.
        self.primary_link_down_ms: int = 0
        # How long this replica has received no replication stream, with or without a link.
        self.primary_silent_ms: int = 0
        # The shard whose data this replica has, as the server reports it (replication/role.py); empty on a primary.
        self.data_shard_id: str = ""
        self.standing: Standing = Standing()
        self.links: dict[int, Link] = {}
        # When the log may name a node of an older release again (versions.py).
        self.refusal_log_at_ms: int = 0
        self.next_link: int = 1
        # How many links were closed because of too much unsent data.
        self.full_links: int = 0
        self.message_counts: MessageCounts = MessageCounts()
        # Incoming messages of this kind are ignored. (DEBUG DROP-CLUSTER-PACKET-FILTER)
        self.dropped_kind: str = ""
        self.timeline: Timeline = Timeline()
        self.todo: i64 = 0
        # The result of voters() for a version of the slot table.
        self._voters: list[ClusterNode] = []
        self._voters_version: int = -1
        self.effects: list[Effect] = []

    def is_large(self) -> bool:
        return len(self.nodes) > SMALL_CLUSTER_NODES_MAX

    def save_change_of(self, node: ClusterNode) -> None:
        """Have a change of a node saved. One in this node's own shard is saved before anything is sent."""
        myself = self.myself
        is_related = node.id == myself.primary_id or node.primary_id == myself.id
        self.todo |= SAVE if is_related or same_shard(node, myself) else SAVE_SOON

    def announce_open_slots(self) -> None:
        """Call this after a change of the open slots. The replicas must know them before keys move."""
        self.table.version += 1
        self.todo |= SAVE | ANNOUNCE

    def other_nodes(self) -> list[ClusterNode]:
        """Return all nodes but this one and those still in a handshake."""
        return [node for node in self.nodes.values() if node is not self.myself and not node.is_handshaking()]

    def primary_of(self, node: ClusterNode) -> ClusterNode | None:
        """Return the node that `node` replicates; None for a primary, or if that node is not known."""
        return self.nodes.get(node.primary_id) if node.primary_id else None

    def replicas_of(self, primary: ClusterNode) -> list[ClusterNode]:
        """Return the replicas of a primary, sorted by ID."""
        names = [name for name, node in self.nodes.items() if node.primary_id == primary.id]
        return [self.nodes[name] for name in sorted(names)]

    def shard_primary(self, node: ClusterNode) -> ClusterNode | None:
        """Return the primary of the node's shard: a primary itself, or the primary that a replica replicates."""
        return node if node.is_primary() else self.primary_of(node)

    def shard_slots(self) -> int:
        """Return the slots of this node's shard."""
        primary = self.shard_primary(self.myself)
        return 0 if primary is None else primary.slots

    def may_be_only_copy(self) -> bool:
        """Return whether a synchronous shard could not go on without this replica's data, now or after a vote."""
        is_needed = self.is_record_candidate or (self.is_in_record and self.primary_link_down_ms != 0)
        return is_needed and self.myself.is_replica() and self.shard_slots() != 0

    def shard_of(self, node: ClusterNode) -> list[ClusterNode]:
        """Return the other nodes of the node's shard."""
        primary = self.shard_primary(node)
        if primary is None:
            return []
        return [
            other
            for other in self.nodes.values()
            if other is not node and (other is primary or other.primary_id == primary.id)
        ]

    def voters(self) -> list[ClusterNode]:
        """Return the primaries that own slots: only they vote. The caller must not change the list."""
        if self._voters_version != self.table.version:
            # Every message needs the voters, and a large cluster has many nodes.
            self._voters_version = self.table.version
            self._voters = [node for node in self.nodes.values() if node.is_voter()]
        return self._voters

    def quorum(self) -> int:
        """Return how many votes are a majority."""
        return len(self.voters()) // 2 + 1

    def has_foreign_data(self) -> bool:
        """Return whether this replica has moved to another shard, even if the server has not carried that out yet."""
        return self.data_shard_id not in ("", self.myself.shard_id)

    def must_hold_writes(self) -> bool:
        """Return whether writes must wait: this node's claim is unconfirmed or unsaved, or a replica takes over."""
        is_in_doubt = self.unconfirmed_since_ms != NEVER or self.unheard_since_ms != NEVER
        # With a record, the writes run, and their replies wait.
        is_unsaved = self.is_saving and not self.follows_record and self.myself.is_voter()
        return self.manual_failover.replica_id != "" or (self.healthy and is_in_doubt) or is_unsaved

    def must_keep_replicas(self) -> bool:
        """Return whether replicas must keep their data: one of them may have replaced this primary, or should."""
        return self.myself.is_voter() and (self.unconfirmed_since_ms != NEVER or self.manual_failover.replica_id != "")

    def end_failovers(self) -> None:
        """Forget this node's election and manual failover: they were for its former role or primary."""
        self.candidacy = Candidacy()
        self.manual_failover = ManualFailover(NEVER)

    def make_primary(self, node: ClusterNode) -> None:
        if node.is_replica():
            # A vote concerned its earlier time as a primary.
            node.last_vote_ms = NEVER
            self._leave_primary(node)
            node.expects_replicas = True
            # After a second failover, the successor's successor takes the slots that are left to this node.
            replaces_successor = self.successor_id != "" and node.primary_id == self.successor_id
            if node.primary_id == self.myself.id or replaces_successor:
                self.successor_id = node.id
        node.flags = (node.flags & ~REPLICA) | PRIMARY
        self.save_change_of(node)
        node.primary_id = ""

    def make_replica(self, node: ClusterNode, primary_id: str) -> None:
        """Mark a node as a replica. Its slots lose their owner."""
        if node.slots:
            if same_shard(node, self.myself):
                self.table.vacated |= node.slots
            self.table.release(node.slots)
        if node is self.myself:
            self.table.close_slots()
        if node.is_primary():
            self.record(node, timeline.DEMOTED, self.nodes.get(primary_id))
        if node.primary_id != primary_id:
            self._leave_primary(node)
        node.flags = (node.flags & ~PRIMARY) | REPLICA
        # It may leave this node's shard, or join it.
        self.save_change_of(node)
        node.primary_id = primary_id
        self.save_change_of(node)

    def remove(self, node: ClusterNode) -> None:
        """Remove a node, its slots and its failure reports. The caller has closed its links."""
        self._leave_primary(node)
        # The rest of its shard has the keys that have moved there already.
        heirs = [each for each in self.other_nodes() if each is not node and same_shard(each, node)]
        self.table.forget_node(node, max(heirs, key=lambda each: (each.is_primary(), each.config_epoch), default=None))
        del self.nodes[node.id]
        self.unannounced_nodes.pop(node.id, None)
        for other in self.nodes.values():
            other.failure_reports.pop(node.id, None)

    def _leave_primary(self, node: ClusterNode) -> None:
        """Let no replica migrate to the primary of `node` if `node` was its last one, and leaves it on purpose."""
        primary = self.primary_of(node)
        if primary is not None and self.replicas_of(primary) == [node]:
            primary.expects_replicas = False

    def record(
        self, primary: ClusterNode | None, event: str, node: ClusterNode | None = None, detail: str = ""
    ) -> None:
        """Add a step to the failover of `primary` for CLUSTER TIMELINE. `node` is by default the primary itself."""
        if primary is not None:
            step = Step(self.now_ms + self.unix_offset_ms, event, (node or primary).id, detail)
            self.timeline.add(primary.id, primary.shard_id, step)

    def reach(self, step: str) -> None:
        self.effects.append(Reach(step))

    def log(self, level: str, text: str) -> None:
        self.effects.append(Log(level, text))


def new_state(options: ClusterOptions, random: Random, node_id: str, shard_id: str) -> ClusterState:
    """Return the state of a node outside any cluster: a primary without slots."""
    myself = ClusterNode(node_id, MYSELF | PRIMARY)
    myself.shard_id = shard_id
    return ClusterState(options, random, myself)
