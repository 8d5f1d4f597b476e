"""The in-sync set: what a node proposes as the shard configuration, whom it waits for, and when it may be the primary.

remove late    The primary waits for a silent member until the version without it is decided.
add early      It waits for a new member before it proposes it, and proposes it when it has all acknowledged writes.
compare        A proposal is based on the latest known version. It stands until the next version is decided.
members only   Only a member proposes itself as the primary, and then as the only member.
fence          A replica acknowledges only to the primary of the latest version that it knows.
lease          A new primary serves when the leases that it has granted have ended.
resume         After a restart or a time as a replica, the configured primary needs a new version before it serves. That
               decides its earlier proposals, and shows that it was not replaced.
one copy       A node syncs each burst to disk from before it proposes to be the only member, until it has another one.
return         A member with a new data ID (identity.py) writes its offset into the configuration. When all members
               have done so, the one with the greatest offset proposes itself.
end            The primary waits for its members until the version without members is decided.

(Lin and others, "PacificA: Replication in Log-Based Distributed Storage Systems", section 2.)
"""

from enum import Enum
from typing import Final

import attrs

from trivet_wire.record.messages import Member, Record, version_of
from trivet_wire.silence import NO_LIMIT_MS

# A member whose connection has closed is removed after this time, or after down-after if that is shorter.
_RECONNECT_MS: Final = 500
# It is removed sooner if a reply has waited this long. An idle shard whose nodes all stop keeps its members.
_REPLY_WAIT_MS: Final = 20
# For how long a replica may be late, and still become a member.
_KEEP_UP_MS: Final = 500
# Each crash of a member delays the replies. So the primary begins to wait for one address only once in this time.
_REJOIN_MS: Final = 2000
# The target of a handover is silent because the primary has closed its connection, so down-after does not apply. It
# has this time to win its vote, and then its removal aborts the handover. Sentinels wait for five seconds.
_HANDOVER_MS: Final = 3000


class State(Enum):
    # No configuration has members, and this node does not ask for one.
    OFF = "off"
    # The mode is on, but no configuration has members yet.
    STARTING = "starting"
    # This node proposes itself as the primary, or waits for leases.
    PROMOTING = "promoting"
    # This node is the configuration's primary, and serves.
    LEADS = "leads"
    # Another node is the configuration's primary.
    FOLLOWS = "follows"


@attrs.frozen
class Peer:
    """A replica that has acknowledged to this primary, or that it waits for."""

    member: Member
    # See acknowledgements.py. The limit follows from how long its answers usually take, unless a user has chosen one.
    late_ms: int = 0
    is_connected: bool = True
    has_disconnected: bool = False
    has_all_acknowledged: bool = True
    silent_ms: int = 0
    silence_limit_ms: int = NO_LIMIT_MS


@attrs.frozen
class Facts:
    """The input of a step. `decided` is the latest decided version that the node knows."""

    decided: Record | None
    is_primary: bool
    is_mode_on: bool = True
    down_after_ms: int = 0
    peers: tuple[Peer, ...] = ()
    has_granted_lease: bool = False
    # A majority of the voters is connected, or the members can end the mode without them.
    has_voters: bool = True
    # The node has compared its data with the shard since its start: see identity.py.
    has_compared: bool = True
    # replica-priority is not 0.
    may_take_over: bool = True
    # The proposals for a first version and for other voters, if the voters are ready for them.
    first: Record | None = None
    new_voters: Record | None = None
    # The member_name() of the replica that this primary has invited to take over, if any.
    successor: str = ""
    now_ms: int = 0
    # For how long the oldest output has been held, and min-replicas-to-write.
    waiting_ms: int = 0
    min_replicas: int = 0


class InSyncSet:
    """One node's part in the in-sync set of its shard."""

    def __init__(self, myself: Member) -> None:
        self.myself = myself
        self.state = State.OFF
        self.configuration: Record | None = None
        self.proposal: Record | None = None
        # The offset of the data that the node has loaded at its start.
        self.loaded_offset = 0
        # The node at the other end of this replica's link, if it has answered as the configured primary.
        self._source: Member | None = None
        self._joining: list[Member] = []
        # When the primary has begun to wait for the replicas at these addresses, within the last _REJOIN_MS.
        self._joined_ms: dict[str, int] = {}
        # The primary that this node was asked to replace.
        self._replaces: Member | None = None
        # A proposal of this process has made or kept it the primary.
        self._is_confirmed = False
        self._had_role = False

    def members(self) -> tuple[Member, ...]:
        return () if self.configuration is None else self.configuration.members

    def is_member(self) -> bool:
        return self.myself in self.members()

    def is_listed(self) -> bool:
        """Return whether the shard may need this node's data: it is a member, or was one until a power failure."""
        return any(member.node == self.myself.node for member in self.members())

    def is_candidate(self) -> bool:
        """Return whether this node has proposed to replace another primary."""
        proposal = self.proposal
        return self.state is State.PROMOTING and proposal is not None and proposal.members == (self.myself,)

    def waits_for(self) -> list[Member]:
        """Return the nodes that must acknowledge a write before this primary replies."""
        proposed = () if self.proposal is None else self.proposal.members
        return [one for one in dict.fromkeys([*self.members(), *proposed, *self._joining]) if one != self.myself]

    def is_only_copy(self) -> bool:
        """Return whether the decided version may have this node as its only member."""
        return any(one is not None and one.members == (self.myself,) for one in (self.configuration, self.proposal))

    def proposes_end(self) -> bool:
        """Return whether the mode can end at any moment: a proposal cannot be withdrawn."""
        return self.proposal is not None and not self.proposal.members

    def may_acknowledge(self) -> bool:
        decided = self.configuration
        return decided is not None and bool(decided.members) and self._source == decided.primary

    def has_source(self) -> bool:
        return self._source is not None

    def restore(self, myself: Member, configuration: Record | None, is_candidate: bool) -> None:
        self.myself, self.configuration = myself, configuration
        if is_candidate:
            self.request_promotion()

    def set_loaded_offset(self, offset: int) -> None:
        self.loaded_offset = offset

    def rename(self, myself: Member) -> None:
        self.myself = myself

    def leave(self, myself: Member) -> None:
        """Take a name that the configuration does not have, and drop what was proposed under the old one."""
        self.myself, self.proposal = myself, None

    def set_source(self, source: Member | None) -> None:
        self._source = source

    def request_promotion(self) -> None:
        """Replace the present primary, if this node is a member."""
        if self.configuration is not None and self.configuration.members:
            self._replaces = self.configuration.primary

    def declare(self, decided: Record) -> None:
        """Regard a version that makes this node the primary without a vote as its own proposal."""
        self.proposal = decided

    def step(self, facts: Facts) -> None:
        if facts.decided != self.configuration:
            self._learn(facts.decided)
        if not facts.has_compared or ((self._had_role or self.state is State.LEADS) and not facts.is_primary):
            self._is_confirmed = False
        self._had_role = facts.is_primary
        decided, earlier = self.configuration, self.proposal
        if decided is None or not decided.members:
            self._begin(facts)
        elif decided.primary == self.myself:
            self._lead(decided, facts)
        else:
            self._follow(decided, facts)
        if self.proposal != earlier:
            assert self.proposal is not None, "compare: a proposal stands until the next version is decided"
            self._assert_permitted(self.proposal)

    def _assert_permitted(self, proposal: Record) -> None:
        """Assert the rules for a new proposal."""
        decided, myself = self.configuration, self.myself
        assert proposal.version == version_of(decided) + 1, "compare: a proposal follows the latest known version"
        if decided is None or not decided.members or proposal.primary != decided.primary:
            assert (proposal.primary, proposal.members) == (myself, (myself,)), "members only: a primary begins alone"
        if decided is None or not decided.members:
            return
        if proposal.primary != decided.primary:
            have_returned = all(has_returned(one) or one.node == myself.node for one in decided.members)
            may_replace = myself in decided.members or (self.is_listed() and have_returned)
            assert may_replace, "members only: no other node replaces the primary"
        elif proposal.members != decided.members:
            assert self.state is State.LEADS, "compare: only the serving primary changes the members"

    def _learn(self, decided: Record | None) -> None:
        proposal = self.proposal
        if decided is None or decided.primary != self.myself or not decided.members:
            self._is_confirmed = False
        elif proposal is not None and proposal.version == version_of(decided) and proposal.members == decided.members:
            self._is_confirmed = True
        if decided is None or decided.primary != self._replaces or not decided.members:
            self._replaces = None
        self.configuration = decided
        self.proposal = None

    def _begin(self, facts: Facts) -> None:
        self.state = State.STARTING if facts.is_mode_on else State.OFF
        if facts.is_mode_on and facts.is_primary and self.proposal is None:
            self.proposal = facts.first

    def _lead(self, decided: Record, facts: Facts) -> None:
        if not self._is_confirmed:
            self.state = State.PROMOTING
            self.proposal = self.proposal or decided.successor(self.myself, decided.members)
        elif self.state is not State.LEADS:
            self.state = State.PROMOTING if facts.has_granted_lease else State.LEADS
            self._joining, self._joined_ms = [], {}
        else:
            self._update_joining(decided, facts)
            self.proposal = self.proposal or self._next_members(decided, facts)

    def _update_joining(self, decided: Record, facts: Facts) -> None:
        """Wait for the replicas that keep up. Without voters, the primary could not get rid of them again."""
        recent = {address: at_ms for address, at_ms in self._joined_ms.items() if facts.now_ms - at_ms < _REJOIN_MS}
        self._joining = [
            peer.member
            for peer in facts.peers
            if facts.has_voters and peer.member not in decided.members and _keeps_up(peer, facts)
            if peer.member in self._joining or peer.member.address not in recent
        ]
        self._joined_ms = {one.address: facts.now_ms for one in self._joining} | recent

    def _next_members(self, decided: Record, facts: Facts) -> Record | None:
        if not facts.has_voters:
            return None
        if not facts.is_mode_on:
            return decided.successor(self.myself, ())
        silent = [peer.member for peer in facts.peers if _is_silent(peer, facts, decided)]
        # A member that has restarted with new IDs will never answer under the old ones.
        taken = {peer.member.address for peer in facts.peers if peer.member in self._joining}
        away = [peer.member for peer in facts.peers if not peer.is_connected]
        silent += [one for one in decided.members if one in away and one.address in taken]
        kept = [one for one in decided.members if one not in silent and not has_returned(one)]
        added = [peer.member for peer in facts.peers if peer.member in self._joining and peer.has_all_acknowledged]
        # A member can return at another address.
        present = {one: one for one in (self.myself, *[peer.member for peer in facts.peers if peer.is_connected])}
        members = tuple(present.get(one, one) for one in (*kept, *added))
        if [(one, one.address) for one in members] == [(one, one.address) for one in decided.members]:
            return facts.new_voters
        return decided.successor(self.myself, members)

    def _follow(self, decided: Record, facts: Facts) -> None:
        if self._may_replace(decided, facts):
            # The former primary has seen at which address other nodes reach this one.
            known = [one.address for one in decided.members if one.node == self.myself.node]
            myself = attrs.evolve(self.myself, address=known[0]) if known else self.myself
            self.proposal = decided.successor(myself, (myself,))
        else:
            self._replaces = None
            if not self.is_member():
                self.proposal = self.proposal or self._return_notice(decided)
        self.state = (
            State.PROMOTING if self.proposal is not None and self.proposal.primary == self.myself else State.FOLLOWS
        )

    def _may_replace(self, decided: Record, facts: Facts) -> bool:
        if self.is_member():
            is_primary_lost = any(has_returned(one) for one in decided.members if one == decided.primary)
            return self._replaces is not None or (is_primary_lost and facts.may_take_over)
        members = self._with_own_offset(decided)
        longest = max(members, key=lambda one: one.returned_offset)
        return longest.node == self.myself.node and all(has_returned(one) for one in members)

    def _return_notice(self, decided: Record) -> Record | None:
        """Return None if `decided` has this node's offset already, or does not list the node."""
        if all(has_returned(one) for one in decided.members if one.node == self.myself.node):
            return None
        return decided.successor(decided.primary, self._with_own_offset(decided))

    def _with_own_offset(self, decided: Record) -> tuple[Member, ...]:
        return tuple(
            attrs.evolve(one, returned_offset=self.loaded_offset)
            if one.node == self.myself.node and not has_returned(one)
            else one
            for one in decided.members
        )


def member_name(member: Member) -> str:
    """Return the name under which a member acknowledges."""
    return f"{member.node}.{member.data_id}"


def has_returned(member: Member) -> bool:
    """Return whether a member has reported a power failure."""
    return member.returned_offset >= 0


def _keeps_up(peer: Peer, facts: Facts) -> bool:
    is_late = peer.late_ms >= min(facts.down_after_ms // 2, _KEEP_UP_MS)
    return peer.is_connected and not is_late and not _has_vanished(peer)


def _has_vanished(peer: Peer) -> bool:
    return peer.silent_ms >= peer.silence_limit_ms


def may_reconnect(peer: Peer) -> bool:
    return peer.has_disconnected and peer.late_ms < _RECONNECT_MS


def _is_silent(peer: Peer, facts: Facts, decided: Record) -> bool:
    if member_name(peer.member) == facts.successor:
        return peer.late_ms >= _HANDOVER_MS
    if peer.late_ms >= facts.down_after_ms or (peer.has_disconnected and not may_reconnect(peer)):
        return True
    # An idle shard keeps its members. With too few of them, the clients would get errors instead of late replies.
    gone = [one.member for one in facts.peers if one.has_disconnected or _has_vanished(one)]
    left = sum(one.member in decided.members and one.member not in gone for one in facts.peers)
    return peer.member in gone and facts.waiting_ms >= _REPLY_WAIT_MS and left >= facts.min_replicas
