"""The cluster machine turns events into effects.

    step(event, now_ms)     handles an event; returns the effects, which the caller performs in this order
    next_deadline()         returns when to call step(Tick()) if no event comes before
    was_absent(now_ms)      returns whether to call step(Tick()) now, before any command runs

CLUSTER subcommands change the state through administration.py. Their caller then calls process_changes() and performs
what take_effects() returns. Times are monotonic milliseconds.
"""

from typing import Final, final

from trivet_node.cluster import confirmation, election, manual_failover, messages, sending
from trivet_node.cluster.claims.ownership import follow_new_primary
from trivet_node.cluster.effects import (
    BecomePrimary,
    BecomeReplica,
    Effect,
    Event,
    LeaveSlots,
    LinkDown,
    LinkFull,
    LinkUp,
    Received,
    SaveConfig,
)
from trivet_node.cluster.health import update_health
from trivet_node.cluster.heartbeats import RANDOM_PING_INTERVAL_MS, check_nodes, next_check_ms, ping_random_node
from trivet_node.cluster.membership import forget_failed_nodes
from trivet_node.cluster.messages import NodeRecord
from trivet_node.cluster.nodes import NEVER, ClusterNode, earliest
from trivet_node.cluster.receiving import link_down, link_up, receive, replace_full_link
from trivet_node.cluster.replica_migration import migrate_if_needed
from trivet_node.cluster.slots import slot_flags
from trivet_node.cluster.state import (
    ANNOUNCE,
    ANNOUNCE_SOON,
    SAVE,
    SAVE_DURABLY,
    SAVE_SOON,
    SCHEDULE_CHECKS,
    ClusterState,
)
from trivet_wire.pushes import HELLO_CHANNEL

# Changes within this time are announced together. A large cluster waits longer: a millisecond more for each node.
_ANNOUNCE_DELAY_MS: Final = 10
# A process that did nothing for this time was absent. Its failure may have been detected, and a replica promoted.
_ABSENCE_MS: Final = 500
# In a large cluster, a change of another shard is saved after this time for each node, with all changes until then.
_SAVE_DELAY_MS_PER_NODE: Final = 30
_HELLO: Final = HELLO_CHANNEL.encode()


@final
class ClusterMachine:
    """The cluster machine of one node. Only this package changes `state`; other packages may read it."""

    def __init__(self, state: ClusterState) -> None:
        self.state: ClusterState = state
        # When the process was last seen running; NEVER before the first step.
        self._last_seen_ms: int = NEVER
        self._next_random_ping_ms: int = NEVER
        # No node needs a check before this time; 0 if not computed yet.
        self._next_node_check_ms: int = 0
        # The node that needs it then, and the version of the slot table for which that was computed.
        self._next_checked: ClusterNode | None = None
        self._checks_version: int = -1
        # When to save the changes that wait; NEVER if there are none.
        self._save_at_ms: int = NEVER
        self._records: dict[bytes, NodeRecord] = {}
        # Host, port and shard of the primary that the server replicates; the host is empty if the server is a primary.
        self._replicated_from: tuple[str, int, str] = ("", 0, "")
        self._served_version: int = -1
        self._served_as: tuple[bool, bool] = (False, False)
        # Version of the slot table and ID of the primary at the last check of the shard channels.
        self._checked_shard: tuple[int, str] = (-1, "")
        # The primary of this node's shard at that time, and its slots.
        self._channel_owner: ClusterNode | None = None
        self._channel_slots: int = 0

    def step(self, event: Event, now_ms: int) -> list[Effect]:
        """Handle an event and return the effects to perform."""
        state = self.state
        state.now_ms = now_ms
        if self._last_seen_ms == NEVER:
            self._next_random_ping_ms = now_ms + RANDOM_PING_INTERVAL_MS
            state.started_ms = now_ms
            if state.restored:
                confirmation.require_confirmation(state)
        elif self.was_absent(now_ms):
            self._end_absence(now_ms - self._last_seen_ms)
        self._last_seen_ms = now_ms
        self._handle(event)
        if not isinstance(event, Received):
            state.todo |= SCHEDULE_CHECKS
        if now_ms >= self._next_node_check_ms:
            state.todo |= SCHEDULE_CHECKS
            check_nodes(state)
            if now_ms >= self._next_random_ping_ms:
                self._next_random_ping_ms = now_ms + RANDOM_PING_INTERVAL_MS
                ping_random_node(state)
                migrate_if_needed(state)
                forget_failed_nodes(state)
        manual_failover.tick(state)
        election.tick(state)
        self.process_changes()
        return self.take_effects()

    def _handle(self, event: Event) -> None:
        state = self.state
        if isinstance(event, Received):
            receive(state, event, self._records)
            self._reschedule_check(event.link)
        elif isinstance(event, LinkUp):
            link_up(state, event.link)
        elif isinstance(event, LinkDown):
            link_down(state, event.link, event.refused)
        elif isinstance(event, LinkFull):
            replace_full_link(state, event.link)

    def was_absent(self, now_ms: int) -> bool:
        """Return whether the process has just been absent: stopped, or busy with one command.

        Call this before commands run, and at least every 250 ms.
        """
        if self._last_seen_ms == NEVER:
            return False
        if now_ms - self._last_seen_ms > _ABSENCE_MS:
            return True
        self._last_seen_ms = now_ms
        return False

    def _end_absence(self, absence_ms: int) -> None:
        state = self.state
        election.note_absence(state, absence_ms)
        if state.myself.is_voter():
            state.log("notice", f"This node did nothing for {absence_ms} ms. Checking that it still owns its slots")
            confirmation.require_confirmation(state)
        for node in state.nodes.values():
            if node.ping_sent_ms != NEVER:
                # The answer may have arrived during the absence, so its time begins again.
                node.ping_sent_ms = state.now_ms

    def process_changes(self) -> None:
        """Update all that depends on a changed state, and announce the changes."""
        state = self.state
        if state.former_owners and (len(state.nodes) > 1 or state.table.assigned):
            state.former_owners = []
        follow_new_primary(state)
        update_health(state)
        self._update_served_slots()
        self._check_shard_channels()
        self._update_role()
        self._announce()

    def take_effects(self) -> list[Effect]:
        """Remove and return the collected effects. SaveConfig comes first, if it is needed."""
        state = self.state
        effects = state.effects
        state.effects = []
        if state.todo & SAVE_SOON != 0 and self._save_at_ms == NEVER:
            may_wait = state.is_large() and not state.follows_record
            self._save_at_ms = state.now_ms + (_SAVE_DELAY_MS_PER_NODE * len(state.nodes) if may_wait else 0)
        is_urgent = state.todo & (SAVE | SAVE_DURABLY) != 0
        if is_urgent or (self.has_unsaved_changes() and state.now_ms >= self._save_at_ms):
            effects.insert(0, SaveConfig(state.todo & SAVE_DURABLY != 0, is_urgent))
            state.todo &= ~(SAVE | SAVE_DURABLY | SAVE_SOON)
            self._save_at_ms = NEVER
        return effects

    def has_unsaved_changes(self) -> bool:
        """Return whether changes wait for their SaveConfig. A process that ends should save them."""
        return self._save_at_ms != NEVER

    def next_deadline(self) -> int:
        """Return when to call step(Tick()) if no other event comes before."""
        state = self.state
        if state.todo & SCHEDULE_CHECKS != 0 or self._checks_version != state.table.version:
            self._schedule_checks()
        announce_ms = state.now_ms if state.todo & ANNOUNCE != 0 else state.announce_at_ms
        due_ms = earliest(self._next_node_check_ms, earliest(announce_ms, election.due_ms(state)))
        due_ms = earliest(earliest(due_ms, self._save_at_ms), manual_failover.due_ms(state))
        return earliest(due_ms, confirmation.due_ms(state))

    def _schedule_checks(self) -> None:
        """Compute when the next node needs a check. In a large cluster that takes long."""
        state = self.state
        state.todo &= ~SCHEDULE_CHECKS
        self._checks_version = state.table.version
        self._next_node_check_ms = self._next_random_ping_ms
        self._next_checked = None
        for node in state.nodes.values():
            self._add_check(node)

    def _add_check(self, node: ClusterNode) -> None:
        """Check nodes earlier if `node` needs that."""
        if node is not self.state.myself:
            check_ms = next_check_ms(self.state, node)
            if check_ms != NEVER and check_ms < self._next_node_check_ms:
                self._next_node_check_ms = check_ms
                self._next_checked = node

    def _reschedule_check(self, link_number: int) -> None:
        """Update the time of the next check after a message, which changes only that of its sender."""
        link = self.state.links.get(link_number)
        sender = link.node if link is not None else None
        if sender is None or sender is self._next_checked:
            self.state.todo |= SCHEDULE_CHECKS
        elif self.state.todo & SCHEDULE_CHECKS == 0:
            self._add_check(sender)

    def writes_paused(self) -> None:
        """Continue a manual failover: the caller has performed PauseWrites. The effects are in take_effects()."""
        manual_failover.report_paused(self.state)

    def publish(self, channel: bytes, message: bytes) -> None:
        """Send a published message to all nodes. The effects are in take_effects().

        Sentinels publish their hello messages on every node, and each is about the shard of that node.
        """
        state = self.state
        receivers = state.shard_of(state.myself) if channel == _HELLO and state.is_large() else state.other_nodes()
        sending.publish(state, messages.PUBLISH, channel, message, receivers)

    def publish_to_shard(self, channel: bytes, message: bytes) -> None:
        """Send a message published to a shard channel to the other nodes of the shard."""
        shard = self.state.shard_of(self.state.myself)
        sending.publish(self.state, messages.PUBLISH_SHARD, channel, message, shard)

    def _update_served_slots(self) -> None:
        state = self.state
        serve_as = (state.healthy, state.myself.is_primary())
        if self._served_version == state.table.version and self._served_as == serve_as:
            return
        self._served_version = state.table.version
        self._served_as = serve_as
        served = state.myself.slots if state.healthy else 0
        for slot in state.table.migrating:
            served &= ~(1 << slot)
        state.served_slots = slot_flags(served)

    def _check_shard_channels(self) -> None:
        """Close the channels of slots that the primary of this node's shard has lost, unless this node owns them now.

        That includes a failover in the shard. As in Redis, the subscribers then choose a node again.
        """
        state = self.state
        shard = (state.table.version, state.myself.primary_id)
        if shard == self._checked_shard:
            return
        self._checked_shard = shard
        former_owner, closed = self._channel_owner, self._channel_slots
        self._channel_owner = state.shard_primary(state.myself)
        self._channel_slots = state.shard_slots()
        if self._channel_owner is former_owner or self._channel_owner is state.myself:
            closed &= ~self._channel_slots
        if closed:
            state.effects.append(LeaveSlots(closed))

    def _update_role(self) -> None:
        state = self.state
        primary = state.primary_of(state.myself)
        if state.myself.is_primary():
            wanted = ("", 0, "")
        elif primary is None or not primary.host:
            return
        else:
            wanted = (primary.host, primary.port, state.myself.shard_id)
        if wanted == self._replicated_from:
            return
        self._replicated_from = wanted
        state.effects.append(BecomeReplica(wanted[0], wanted[1], wanted[2]) if wanted[0] else BecomePrimary())

    def _announce(self) -> None:
        """Announce changes: this node's own record at once, other nodes' records after a short delay."""
        state = self.state
        if state.todo & ANNOUNCE_SOON != 0 and state.announce_at_ms == NEVER:
            state.announce_at_ms = state.now_ms + _ANNOUNCE_DELAY_MS + len(state.nodes)
        is_due = state.announce_at_ms != NEVER and state.now_ms >= state.announce_at_ms
        if state.todo & ANNOUNCE == 0 and not is_due:
            state.todo &= ~ANNOUNCE_SOON
            return
        sending.announce(state)
        state.unannounced_nodes.clear()
        state.announce_at_ms = NEVER
        state.todo &= ~(ANNOUNCE | ANNOUNCE_SOON)
