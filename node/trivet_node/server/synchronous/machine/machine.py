"""The machine of synchronous replication: events in, ordered effects out.

An event is a call of a method here, or of `voting`. After events, and as time passes, the driver calls observe() and
carries out effects(). Their order protects acknowledged writes. In the examples, A is the primary and B its replica.

1. Fence. If B acknowledged a write of A after it has learned of another primary, A would reply to its client, and the
   new primary would lack the write.
2. Save. If B proposed itself and forgot that in a restart, it would acknowledge A's writes again, although the
   voters may have made B the primary. The save runs in the background. Until its end, B asks no voter to accept a
   proposal, and does not begin to serve.
3. Change the role. A replaced A closes its held replies before it follows B. They may concern writes that B lacks, and
   that A is about to drop.
4. Sync to disk. Before A proposes to go on without B, its disk has all data. Otherwise a power failure of A would lose
   writes that were safe only because B had them.
5. Decide on replies. A waits for a new member before it proposes that member. The voters may accept the proposal
   without A hearing of it, and may then promote that member.
6. Propose. This comes last, because a proposal cannot be taken back once a voter was asked to accept it.

effects() is a generator: the driver finishes an effect, and reports the outcome, before the next one is decided.
(etcd raft, doc.go: Step and Ready.)
"""

from collections.abc import Iterator
from random import Random
from typing import Final

import attrs

from trivet_node.server.synchronous.machine.acknowledgements import LEASE_MAX_MS
from trivet_node.server.synchronous.machine.effects import (
    Acknowledge,
    Action,
    ChangePrimary,
    Effect,
    Log,
    NodeFacts,
    Reach,
    Serve,
    Suspend,
    TakeRole,
)
from trivet_node.server.synchronous.machine.electorate import Absences
from trivet_node.server.synchronous.machine.handshake import HandshakeMessage
from trivet_node.server.synchronous.machine.identity import Change, SavedState, Start, judge, new_member
from trivet_node.server.synchronous.machine.in_sync_set import (
    Facts,
    InSyncSet,
    State,
    has_returned,
    may_reconnect,
    member_name,
)
from trivet_node.server.synchronous.machine.suspicion import Suspicion
from trivet_node.server.synchronous.machine.voter import Voter
from trivet_node.server.synchronous.machine.voting import Voting
from trivet_wire.host.steps import declare_step
from trivet_wire.lineage import Lineage
from trivet_wire.record.messages import Member, Record, Report, Watermark, members_of, version_of
from trivet_wire.silence import NO_LIMIT_MS

# While a member may connect again, the primary checks this often whether replies wait for it.
_RECONNECT_POLL_MS: Final = 10
# For how long commands wait on a primary that does not serve, before they get an error.
_PATIENCE_MS: Final = 3000
# Held replies wait for down-after, and this time more for the removal of a silent member.
_REMOVAL_MS: Final = 2000
# The least time between two watermarks. Each one costs all voters work.
_WATERMARK_MS: Final = 80
# An accepted loss skips at least this many versions, which is more than others can have decided without this node.
_SKIPPED_VERSIONS: Final = 1_000_000

_LEARNED: Final = declare_step("sync: a node knows a new configuration, and has not saved it")
_WAITS_FOR_LEASES: Final = declare_step("sync: a new primary waits for its leases to end")
_PROMOTED: Final = declare_step("sync: a new primary serves")
_REPLACED: Final = declare_step("sync: a primary knows that it is replaced")
_ADDED: Final = declare_step("sync: the primary has added a member")
_REMOVED: Final = declare_step("sync: the primary has removed a member")
MODE_ENDED: Final = declare_step("sync: the primary has ended the mode")
_PROPOSES_MEMBERS: Final = declare_step("sync: the primary proposes a configuration")
_PROPOSES_ITSELF: Final = declare_step("sync: a node proposes itself as the primary")


class SyncMachine:
    # The latest facts. observe() comes before effects().
    _node: NodeFacts

    def __init__(self, run_id: str, random: Random) -> None:
        self.in_sync = InSyncSet(Member(run_id[:16], run_id[-16:]))
        self.voting = Voting(run_id, random)
        self.voter = Voter(run_id[16:24])
        # On a member whose voters are nodes, while it hears nothing from its primary.
        self.suspicion: Suspicion | None = None
        self.absences = Absences()
        # The content of the state file; None if there is none.
        self.saved_state: SavedState | None = None
        self.save_error = ""
        # What is being written to that file, and whether a step has found that the file has all that it must have.
        self.saving: SavedState | None = None
        self._is_saved = True
        # Whether this node has been the primary since it last found that.
        self._has_saved_role = False
        # See SavedState.
        self.is_edited = False
        # What the start has found, until the node has compared that with its shard; and the IDs that it has changed.
        self._start: Start | None = None
        self._change = Change.NONE
        # On a primary: the IDs of the nodes whose acknowledged writes it certainly has, with spaces between them.
        self.former_members = ""
        # On a replica: in the latest handshake, the primary has named this node among its `former_members`.
        self.source_has_all_acknowledged = False
        # Whether this process has ever accepted a primary as its source.
        self._has_followed = False
        self._random = random
        # The cluster's shard to which the configuration belongs.
        self._shard_id = ""
        self._has_diverged = False
        self._is_data_stored = False
        # This primary has served before the mode was switched on, and goes on until the first version is decided.
        self._was_serving = True
        # When the leases end that the process before this one may have granted.
        self._earlier_leases_end_ms = 0
        self._changed_ms = 0
        # The latest value that a sentinel has told.
        self._down_after_ms = 30_000
        # Whether the node has started without data files, as on a new host.
        self.is_first_start = False
        # The user has named no `replication-mode`, and the node has `sync`. A user has named that for its primary.
        self.is_mode_adopted = self.is_shard_mode_chosen = False
        # Until then, an operator's command needs the shard to be asynchronous.
        self.gives_way_until_ms = 0
        # An operator has promoted this node since its start.
        self._is_promoted_by_hand = False
        # The IDs of the nodes whose handshakes have shown that they have no more data than this primary.
        self._lesser_nodes: set[str] = set()
        # Why this primary does not begin the mode by itself, since when, and what the log has last said.
        self.obstacle, self._obstacle_since_ms, self._logged_obstacle = "", 0, ""
        # Why a primary with the mode has not proposed its first version at the last step.
        self.first_obstacle = ""
        # The count of the node's changes at the last step, if that has left nothing to wait for. Otherwise -1.
        self.settled_at = -1
        self.watermark_due_ms = 0

    def restore(self, start: Start) -> str:
        """Go on from the state file. Return a warning for the log, or an empty text."""
        saved = start.saved
        self.in_sync.restore(Member(saved.node_id, saved.data_id), saved.record, saved.is_candidate)
        self.saved_state, self._shard_id, self._start = saved, saved.shard_id, start
        told = self.voting.decided()
        if saved.record is not None or told is None:
            self.voting.reset(saved.record)
            self.voting.learn(told)
        warning = self._judge(start)
        self.is_edited = start.is_edited() and self._change is Change.NONE
        return warning

    def _judge(self, start: Start) -> str:
        """Take the new IDs that identity.py demands. Return a warning if this costs the node its membership."""
        in_sync, record = self.in_sync, self.voting.decided()
        change, reason = judge(start, record, self.voting.watermark)
        if change <= self._change:
            return ""
        fresh, is_listed = new_member(self._random), any(one.node == in_sync.myself.node for one in members_of(record))
        in_sync.leave(fresh if change is Change.BOTH_IDS else Member(in_sync.myself.node, fresh.data_id))
        self._change = change
        return f"This node is no member of the in-sync set: {reason}" if is_listed else ""

    def _compare_with_shard(self) -> str:
        """Judge the start by what the node knows now. Return a warning for the log, or an empty text."""
        start, record, myself = self._start, self.voting.decided(), self.in_sync.myself
        warning = self._judge(start) if start is not None and start.saved.node_id == myself.node else ""
        # A copy of the primary's directory has its IDs, and must not resume while the primary works.
        if record is not None and self.voting.has_majority(as_primary=record.primary == myself):
            self._start = None
        has_most = all(one.node == myself.node or one.node in self._lesser_nodes for one in members_of(record))
        if self._may_end() or (self._is_promoted_by_hand and has_most and self.voting.members_can_decide()):
            self._start = None
        return warning

    def has_compared(self) -> bool:
        return self._start is None

    def _may_end(self) -> bool:
        """Return whether the members can end the mode without the voters, and this primary is told to end it."""
        return self._node.is_primary and not self._node.is_mode_on and self.voting.members_can_decide()

    def receive(self, link: int, report: Report, now_ms: int) -> None:
        self.voting.receive(link, report, now_ms)
        if self.suspicion is not None and report.vote.decided == self.suspicion.record:
            self.suspicion.note_silence(report.voter, report.primary_silent_ms, now_ms)

    def suspect(self, suspicion: Suspicion | None) -> None:
        self.suspicion = suspicion

    def may_be_member(self) -> bool:
        """Return whether this node is a member, or the primary was adding it."""
        return self.in_sync.is_member() or any(self.in_sync.myself in one.members for one in self.voting.accepted())

    def belongs_to(self, shard_id: str) -> bool:
        """Return False if the node has moved to this shard, and still has the configuration of its former one."""
        return shard_id == self._shard_id or not (self.in_sync.configuration or self.in_sync.proposal)

    def needs_own_vote(self) -> bool:
        return bool(members_of(self.voting.decided())) or self.voting.has_node_voters() or self.voting.wants_nodes()

    def accept_loss(self) -> None:
        """Make this node the primary and the only member. That needs no vote, because the voters may be gone.

        The version is random, so that one of two such nodes wins when they meet.
        """
        known, myself = self.voting.decided(), self.in_sync.myself
        assert known is not None
        version = known.version + self._random.randrange(_SKIPPED_VERSIONS, 2 * _SKIPPED_VERSIONS)
        decided = attrs.evolve(known.successor(myself, (myself,)), version=version)
        self._start = None
        self.in_sync.declare(decided)
        self.voting.learn(decided)

    def adopt_mode(self, is_on: bool) -> None:
        self.is_mode_adopted, self.is_shard_mode_chosen = is_on, self.is_shard_mode_chosen and is_on

    def give_way(self, until_ms: int) -> None:
        self.gives_way_until_ms = until_ms

    def promote_by_hand(self) -> None:
        self._is_promoted_by_hand = True
        self.in_sync.request_promotion()

    def note_lesser_node(self, node: str) -> None:
        if not self.has_compared():
            self._lesser_nodes.add(node)

    def candidacy(self) -> Record | None:
        """Return the proposal of this node to replace the primary, as soon as voters may be asked to accept it."""
        is_ready = self.in_sync.is_candidate() and self.has_compared() and self.may_ask_to_accept()
        return self.in_sync.proposal if is_ready else None

    def note_obstacle(self, obstacle: str, now_ms: int, patience_ms: int) -> bool:
        """Return whether the log must name the obstacle now: once, when it has lasted for `patience_ms`."""
        if obstacle != self.obstacle:
            self.obstacle, self._obstacle_since_ms = obstacle, now_ms
        is_due = obstacle not in ("", self._logged_obstacle) and now_ms - self._obstacle_since_ms >= patience_ms
        if is_due or self.in_sync.members():
            self._logged_obstacle = obstacle if is_due else ""
        return is_due

    def note_stored(self, offset: int, lineage: Lineage, now_ms: int) -> None:
        """Take the end of a write that this serving primary and all members have stored.

        Other offsets are no watermarks, because the files of members may lack the end of the stream after a write.
        """
        # A member has the current ID. A copy of its files from before an idle restart has the oldest one.
        names = [name for name, end in lineage if end >= offset]
        ids = tuple(dict.fromkeys((names[0], names[-1])))
        self.voting.raise_watermark(Watermark(version_of(self.in_sync.configuration), offset, ids))
        self.watermark_due_ms = now_ms + _WATERMARK_MS

    def start(self, now_ms: int, *, has_files: bool = True) -> None:
        """Begin after the data is loaded."""
        self.is_first_start = not has_files
        self._earlier_leases_end_ms = now_ms + LEASE_MAX_MS
        self._changed_ms = now_ms
        self._was_serving = False

    def rests(self, is_mode_on: bool) -> bool:
        """Return whether the mode is off and has no configuration. Then the driver may skip observe() and effects()."""
        is_off = self.in_sync.state is State.OFF and not is_mode_on and self.voting.decided() is None
        self._was_serving = self._was_serving or is_off
        return is_off

    def is_shard_synchronous(self) -> bool:
        """Return the mode for a node that names none. A shard that never had a configuration follows its cluster."""
        decided = self.voting.decided()
        # A proposal cannot be withdrawn. If it wins later, the shard returns to the data of the node that it names.
        if any(one is not None and one.members for one in (decided, self.in_sync.proposal, *self.voting.accepted())):
            return True
        return decided is None and any(
            one.is_cluster_synchronous and one.is_to_primary for one in self.voting.reports()
        )

    def observe(self, node: NodeFacts) -> None:
        self._node = node

    def end_step(self, changes: int, *, is_waiting: bool = False) -> None:
        """Call this after effects(), with the count of the node's changes."""
        in_sync, node = self.in_sync, self._node
        is_waiting |= (
            self.voting.may_push() or in_sync.proposal is not None or not self._is_saved or bool(node.successor)
        )
        has_role = in_sync.state is (State.LEADS if node.is_primary else State.FOLLOWS)
        are_peers_members = all(peer.is_connected and peer.member in in_sync.members() for peer in node.peers)
        # The facts of a step lack the members for which the primary has only begun to wait in that step.
        knows_peers = not node.is_primary or len(node.peers) == len(in_sync.waits_for())
        self.settled_at = changes if has_role and are_peers_members and knows_peers and not is_waiting else -1

    def skip_step(self) -> None:
        self.settled_at = -1

    def due_ms(self) -> int | None:
        """Return the time of the next step, if clients may wait for it. Call this after effects()."""
        in_sync, node = self.in_sync, self._node
        if in_sync.proposal is not None:
            return None
        if in_sync.state is State.PROMOTING:
            return max(self._leases_end_ms(), node.now_ms + 1)
        silent = [peer for peer in node.peers if 0 < peer.silent_ms < peer.silence_limit_ms < NO_LIMIT_MS]
        due_ms = [max(node.now_ms + 1, node.peers_seen_ms + one.silence_limit_ms - one.silent_ms) for one in silent]
        due_ms += [node.now_ms + _RECONNECT_POLL_MS for peer in node.peers if may_reconnect(peer)]
        return min(due_ms, default=None)

    def _leases_end_ms(self) -> int:
        return max(self._node.granted_until_ms, self._earlier_leases_end_ms)

    def saved(self, state: SavedState | None) -> None:
        """Record that the state file is up to date."""
        self.saved_state, self.save_error, self._is_saved = state, "", True

    def begin_save(self, state: SavedState) -> None:
        self.saving, self._is_saved = state, False

    def end_save(self, error: str) -> None:
        """The state may have changed meanwhile, so only the next step can call saved()."""
        if not error:
            self.saved_state = self.saving
        self.saving, self.save_error = None, error

    def may_ask_to_accept(self) -> bool:
        """Return whether the disk has what a proposal needs (steps 2 and 4). Promises can be collected before that."""
        return self._is_saved and (self._is_data_stored or not self.in_sync.is_only_copy())

    def data_stored(self, has_succeeded: bool) -> None:
        self._is_data_stored = has_succeeded

    def learn_from_primary(self, answer: HandshakeMessage, is_gone: bool) -> None:
        """Take the configuration from a handshake. A node whose shard does not need it may change to another shard."""
        self.in_sync.set_source(None)
        self.source_has_all_acknowledged = False
        known, told = self.voting.decided(), answer.record
        is_other = known is not None and (told is None or told.id != known.id)
        if is_other and not (is_gone or answer.waits or self.in_sync.is_listed()):
            self._leave_shard()
        self.voting.learn(told, answer.watermark)
        if answer.leads and told == self.voting.decided():
            self.is_shard_mode_chosen = answer.is_mode_chosen is not False
        is_copy = answer.is_duplicate or (told is not None and told.primary == self.in_sync.myself)
        if is_copy and answer.leads and told == self.voting.decided():
            # Another running node has these IDs. If both kept them, one would acknowledge writes for the other.
            self.in_sync.leave(new_member(self._random))

    def choose_source(self, answer: HandshakeMessage, is_gone: bool, may_take_over: bool) -> str:
        """Decide whether to copy the node that has answered the handshake. Return why not; empty if it may.

        A member copies only the primary of the latest configuration that either of them knows. So a primary that was
        replaced, or has returned without its data, cannot overwrite a member. Any other node may copy anyone, and gets
        new IDs for that. `is_gone`: another node has the primary's address now.
        """
        in_sync = self.in_sync
        configuration = in_sync.configuration
        if configuration is None or not configuration.members:
            return ""
        if configuration.primary == in_sync.myself:
            return "This node copies no data: the record of its shard names it as the primary"
        has_lost_data = is_gone or (answer.record == configuration and answer.lacks_data)
        if has_lost_data and in_sync.is_member() and may_take_over:
            # The node at the primary's address answers PING, so the sentinels may never start a failover.
            in_sync.request_promotion()
            return "The primary may lack writes that this member of the in-sync set has. Taking over"
        return "" if is_gone else self._accept_source(answer, configuration)

    def _accept_source(self, answer: HandshakeMessage, configuration: Record) -> str:
        in_sync = self.in_sync
        if answer.record == configuration and answer.leads:
            in_sync.set_source(configuration.primary)
            self._has_followed, self._start = True, None
            self.source_has_all_acknowledged = in_sync.myself.node in answer.former_members.split()
        elif in_sync.is_listed() or answer.waits or answer.leads:
            # A later version may have overtaken the answer. On this link, the replica could then never become a member.
            return "This replica keeps its data: that node does not serve as the primary of the in-sync set"
        else:
            # A version that this node has not heard of may list its IDs. They must not stand for the copied data.
            in_sync.rename(new_member(self._random))
        return ""

    def effects(self) -> Iterator[Effect]:
        """Yield what the driver must do now, in the order that the top of this file explains."""
        in_sync = self.in_sync
        self._check_identity()
        if warning := self._compare_with_shard():
            yield Log("warning", warning)
        state_before, known = in_sync.state, in_sync.configuration
        in_sync.step(self._facts())
        configuration = in_sync.configuration
        self._note_takeover(known, configuration)
        self.is_edited = self.is_edited and in_sync.state is State.PROMOTING
        yield from self._fence_and_save(configuration != known)
        if in_sync.state is not state_before:
            yield from self._change_state(state_before)
        if configuration is not None and configuration != known:
            yield from self._change_configuration(known, configuration)
        yield from self._take_role(state_before)
        had_saved_role = self._has_saved_role
        self._has_saved_role = in_sync.state is State.LEADS and (had_saved_role or self._is_saved)
        yield from self._treat_replies()
        if self._has_saved_role and not had_saved_role:
            yield Reach(_PROMOTED)
        if in_sync.is_listed() and not self._may_end() and (replacement := self.voting.replacement(self._node.now_ms)):
            # It adds no member, so a node may propose it before it has compared its data.
            yield from self._propose(replacement)
        elif in_sync.proposal is not None and (self._start is None or not in_sync.members()):
            yield from self._propose(in_sync.proposal)

    def _note_takeover(self, before: Record | None, now: Record | None) -> None:
        """Remember the members among which this node has taken over, for as long as it stays their primary.

        As a member, it had all acknowledged writes, and no other node can have acknowledged one since. That is not
        certain for a node that has only its files from before its start: someone may have cut off their end.
        """
        myself = self.in_sync.myself
        if before is None or now is None or now.primary != myself or not now.members:
            self.former_members = ""
        elif before.primary != myself and myself in before.members and self._has_followed:
            self.former_members = " ".join([one.node for one in before.members])

    def _fence_and_save(self, has_new_configuration: bool) -> Iterator[Effect]:
        if not self.in_sync.may_acknowledge():
            yield Action.FENCE
        if has_new_configuration:
            yield Reach(_LEARNED)
        yield Action.SAVE_STATE

    def _propose(self, proposal: Record) -> Iterator[Effect]:
        in_sync = self.in_sync
        if not self.save_error and self.voting.propose(proposal):
            yield Reach(_PROPOSES_ITSELF if in_sync.state is State.PROMOTING else _PROPOSES_MEMBERS)

    def state_to_save(self) -> SavedState:
        """Return the machine's part of the state file."""
        in_sync = self.in_sync
        myself, record = in_sync.myself, in_sync.configuration
        compares_from = version_of(record) + (not in_sync.is_member())
        if self._start is not None:
            compares_from = self._start.saved.compares_from
        is_candidate = in_sync.is_candidate()
        return SavedState(
            myself.node, myself.data_id, record, is_candidate, self._shard_id, compares_from, self.is_edited
        )

    def wait_reason(self, node: NodeFacts, is_linked: bool) -> str:
        """Return for what this node waits; empty if it leads, or follows the primary over a link that is up."""
        in_sync = self.in_sync
        if self.save_error:
            return f"the state file cannot be written: {self.save_error}"
        if in_sync.state is State.STARTING:
            obstacle = self._first_obstacle(node) if node.is_primary else "its primary has not begun it"
            return f"synchronous replication has not begun: {obstacle or f'{self.voters_name()} are voting'}"
        if in_sync.state is State.PROMOTING:
            return self.wait_for_voters() if in_sync.proposal else "waiting for leases to end"
        if in_sync.state is not State.FOLLOWS or (in_sync.may_acknowledge() and is_linked):
            return f"waiting for the users that {self.voters_name()} have decided" if node.lacks_users else ""
        if in_sync.is_member() and self.voting.lacks_voters():
            return self.wait_for_voters()
        missing = [one.address for one in in_sync.members() if not has_returned(one) and one != in_sync.myself]
        text = f"waiting for the data of {' or '.join(missing) or 'the member with the most writes'}"
        may_be_stuck = node.is_primary and node.now_ms - self._changed_ms >= _PATIENCE_MS and not in_sync.is_listed()
        return f"{text}. Only if all members have lost their data: FAILOVER ACCEPT-LOSS" if may_be_stuck else text

    def wait_for_voters(self) -> str:
        """Return the text for a node that needs a vote, with the remedy that loses nothing first."""
        text = f"waiting for a majority of {self.voters_name()}"
        if not self.voting.lacks_voters():
            return text
        absent = [one.address for one in self.voting.absent_members() if one.node != self.in_sync.myself.node]
        remedy = f"If they have lost their files: start {' and '.join(absent)}. " if absent else ""
        return f"{text}. {remedy}Only if these servers are gone for good: FAILOVER ACCEPT-LOSS"

    def voters_name(self) -> str:
        return "the voting nodes" if self.voting.has_node_voters() or self.voting.wants_nodes() else "the sentinels"

    def _check_identity(self) -> None:
        """Take new IDs if the data are no longer those for which a configuration lists this node.

        For example, a replica that could not apply a write would otherwise stay a member, and could be promoted.
        """
        in_sync, node = self.in_sync, self._node
        if not self.belongs_to(node.shard_id):
            self._leave_shard()
        if node.has_diverged and not self._has_diverged:
            in_sync.rename(new_member(self._random))
        if self._is_replaced_by_copy():
            in_sync.leave(new_member(self._random))
        self._shard_id, self._has_diverged = node.shard_id, node.has_diverged
        if in_sync.state is not State.LEADS:
            in_sync.rename(attrs.evolve(in_sync.myself, address=node.address))

    def _is_replaced_by_copy(self) -> bool:
        """Return whether a copy of this primary's directory has resumed elsewhere, while no voter reached this node.

        Other servers keep the primary only in two kinds of versions: the return of a member, and a reset of the voters.
        """
        in_sync, known, decided = self.in_sync, self.in_sync.configuration, self.voting.decided()
        if in_sync.state is not State.LEADS or known is None or decided is None or decided in (known, in_sync.proposal):
            return False
        is_explained = decided.voters != known.voters or any(map(has_returned, decided.members))
        return decided.primary == in_sync.myself and not is_explained

    def _leave_shard(self) -> None:
        self.voting.reset(None)
        self.in_sync.leave(new_member(self._random))

    def _facts(self) -> Facts:
        in_sync, node, voting = self.in_sync, self._node, self.voting
        self._down_after_ms = min((one.down_after_ms for one in voting.reports()), default=0) or self._down_after_ms
        is_first = not in_sync.members() and in_sync.proposal is None
        self.first_obstacle = self._first_obstacle(node) if is_first else ""
        return Facts(
            voting.decided(),
            node.is_primary,
            node.is_mode_on,
            self._down_after_ms,
            node.peers,
            has_granted_lease=node.now_ms < self._leases_end_ms(),
            has_voters=voting.has_majority() or self._may_end(),
            has_compared=self.has_compared(),
            may_take_over=node.may_take_over,
            first=voting.first(in_sync.myself, self._random, node.now_ms)
            if is_first and not self.first_obstacle
            else None,
            new_voters=voting.wanted_voters(node.now_ms),
            successor=node.successor,
            now_ms=node.now_ms,
            waiting_ms=node.waiting_ms,
            min_replicas=node.min_replicas,
        )

    def _first_obstacle(self, node: NodeFacts) -> str:
        return node.obstacle or self.voting.first_obstacle(node.now_ms)

    def _change_state(self, before: State) -> Iterator[Effect]:
        in_sync = self.in_sync
        self._changed_ms = self._node.now_ms
        # The successor may have ended the mode already.
        has_other_primary = in_sync.configuration is not None and in_sync.configuration.primary != in_sync.myself
        is_replaced = before in (State.LEADS, State.PROMOTING) and has_other_primary
        if self._node.is_primary and (in_sync.state is State.FOLLOWS or is_replaced):
            self._was_serving = False
            yield from (Suspend(""), Action.CLOSE_HELD, Action.GIVE_UP_LEASES, Reach(_REPLACED))
        if in_sync.state is State.PROMOTING:
            yield Log("notice", f"Asking {self.voters_name()} to record this node as the primary")
        elif in_sync.state is State.LEADS:
            text = "Synchronous replication is active: no failover loses a write that this primary acknowledges"
            yield Log("notice", text)

    def _change_configuration(self, before: Record | None, now: Record) -> Iterator[Effect]:
        yield _describe(now)
        if before is not None and before.voters != now.voters:
            yield Log("notice", f"The voters are now {len(now.voters)} of {self.voters_name()}")
        if before is None or not before.members:
            return
        if 0 < len(now.members) < len(before.members) and len(now.members) <= self._node.min_replicas:
            # These writes have fewer copies than min-replicas-to-write demands.
            yield Action.CLOSE_HELD
        myself = self.in_sync.myself
        if now.primary != before.primary:
            yield ChangePrimary(now)
            if now.primary == myself and myself not in before.members:
                yield from self._accept_loss([one.node for one in before.members])
        yield from self._name_step(before, now)

    def _name_step(self, before: Record, now: Record) -> Iterator[Effect]:
        """Tell a simulation which change this node has made, so that it can aim a fault at this moment."""
        myself = self.in_sync.myself
        if self.in_sync.state is State.PROMOTING and self.in_sync.proposal is None:
            yield Reach(_WAITS_FOR_LEASES)
        elif now.primary == before.primary == myself and len(now.members) != len(before.members):
            yield Reach(_ADDED if len(now.members) > len(before.members) else _REMOVED if now.members else MODE_ENDED)

    def _accept_loss(self, former_nodes: list[str]) -> Iterator[Effect]:
        """Become the primary without having been a member."""
        if former_nodes != [self.in_sync.myself.node]:
            yield Log(
                "warning",
                "No member of the in-sync set has certainly all data. This node becomes the primary with offset "
                f"{self._node.offset}. Acknowledged writes after that offset are lost, if there were any",
            )
        if self.in_sync.myself.node not in former_nodes:
            # Its ledger may name slots that have moved since.
            yield Action.FORGET_LEDGER

    def _take_role(self, state_before: State) -> Iterator[Effect]:
        in_sync = self.in_sync
        yield TakeRole(in_sync.state is State.LEADS and not self.save_error, bool(in_sync.members()))
        if (in_sync.state is State.LEADS) != (state_before is State.LEADS):
            yield Action.REPEAT_HANDSHAKES
        successor = self._node.successor
        if successor and not (successor in map(member_name, in_sync.members()) and self.voting.has_majority()):
            yield Action.ABORT_HANDOVER

    def _treat_replies(self) -> Iterator[Effect]:
        in_sync, node = self.in_sync, self._node
        is_starting = in_sync.state is State.STARTING and node.is_primary
        self._was_serving = in_sync.state in (State.OFF, State.LEADS) or (self._was_serving and is_starting)
        # A node without slots can import some before the sentinels know it.
        serves_alone = is_starting and node.lacks_slots
        yield Action.SYNC_EACH_BURST if in_sync.is_only_copy() or serves_alone else Action.SYNC_AS_CONFIGURED
        yield self._replies_of_primary(serves_alone) if node.is_primary else self._acknowledgements()
        if not in_sync.members() and (self._was_serving or not node.is_primary) and not serves_alone:
            # Without the mode, slots move without an entry in the ledger, which would be wrong when the mode returns.
            yield Action.FORGET_LEDGER

    def _acknowledgements(self) -> Effect:
        """Decide whether this replica acknowledges writes.

        A member does so even if its own setting is `async` already. An operator switches one node after the other, and
        the primary would otherwise hold all replies until it has removed this member. A node that is about to
        stop does not become a member, because the primary would then wait for it.
        """
        in_sync, node = self.in_sync, self._node
        is_willing = ((node.is_mode_on and not node.is_stopping) or in_sync.is_member()) and not self.save_error
        if not (is_willing and in_sync.may_acknowledge()):
            return Action.FENCE
        return Acknowledge(member_name(in_sync.myself))

    def _replies_of_primary(self, serves_alone: bool) -> Effect:
        in_sync, node = self.in_sync, self._node
        timeout_ms = self._down_after_ms + _REMOVAL_MS
        if self._has_saved_role and not (self.save_error or node.successor or node.lacks_users):
            return Serve([member_name(one) for one in in_sync.waits_for()], timeout_ms)
        if serves_alone:
            self._changed_ms = node.now_ms
            return Serve([], timeout_ms)
        if self._was_serving and not in_sync.members():
            # CONFIG SET replication-mode sync must not stop a working primary while the sentinels vote.
            return Action.SWITCH_OFF
        # Most votes end within moments, so clients first wait. Later they get the reason as an error.
        return Suspend("" if node.now_ms - self._changed_ms < _PATIENCE_MS else self.wait_reason(node, False))


def _describe(configuration: Record) -> Log:
    if not configuration.members:
        return Log("warning", "Synchronous replication has ended: a failover can lose acknowledged writes from now on")
    primary, members = configuration.primary.address, " ".join(one.address for one in configuration.members)
    return Log("notice", f"In-sync set, version {configuration.version}: primary {primary}, members {members}")
