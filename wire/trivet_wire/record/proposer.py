"""A node's part of the voting on a record: reports and time in, requests out.

prepare   The node asks the voters to promise a ballot that is higher than all it has seen.
adopt     If a quorum has promised, it asks them to accept the proposal with the highest ballot among their votes. Only
          if there is none, it sends its own.
decide    If a quorum has accepted in this ballot, the version is decided. The node tells all voters.
quorum    A majority of the voters of the decided version, together with one of its members. If the voters are gone, all
          its members are a quorum too. Any two of these share a voter or a member, which is all that Paxos needs.
          (Howard and others, "Flexible Paxos".)
begin     Without members, the voters that the proposal names are a quorum if they all agree. So two nodes that know
          different sentinels cannot both begin the mode, if they share one. Nodes as voters also need most of their
          cluster.
add       A member accepts a proposal that adds a node before any voter does. So that node knows from the voters alone
          whether it has become a member, even if the primary has failed since.
outcome   A proposal cannot be withdrawn and has no timeout: another node may complete it at any time, also after this
          one has restarted. It ends when `record` has a later version, with this content or another.
"""

from collections import Counter
from collections.abc import Collection
from random import Random
from typing import Final

from trivet_wire.record.messages import Ballot, Record, Report, Request, is_node, member_nodes, version_of

RESEND_MS: Final = 250
# After a higher ballot, the node leaves its proposer a random time to finish. The limit doubles with each defeat.
_BACKOFF_MS: Final = 50
_BACKOFF_MAX_MS: Final = 1600


class Proposer:
    """`record` is the latest decided version that the node knows. `name` must differ for each start of each node."""

    def __init__(self, name: str, random: Random, record: Record | None = None) -> None:
        self.record = record
        # This node's proposal whose outcome is unknown.
        self.proposal: Record | None = None
        self.nodes_majority = 0
        self._name = name
        self._random = random
        self._round = 0
        # The request of the present phase, and who has agreed to it. None between two ballots.
        self._request: Request | None = None
        self._agreed: dict[str, Report] = {}
        self._due_ms = 0
        self._backoff_ms = _BACKOFF_MS

    def is_busy(self) -> bool:
        return self.proposal is not None

    def has_promises(self) -> bool:
        """Return whether the next request asks the voters to accept a proposal."""
        return self._request is not None and self._request.proposal is not None

    def is_for_members(self) -> bool:
        """Return whether only members may get the next request, because it adds a node and none has accepted it."""
        proposal = None if self._request is None else self._request.proposal
        return _adds_node(self.record, proposal) and not self._agreed_members()

    def propose(self, proposal: Record) -> None:
        """Try to decide the next version. If this replaces a proposal, the earlier one can still win."""
        assert proposal.version == version_of(self.record) + 1, "a proposal is based on the latest known version"
        if proposal != self.proposal:
            self.proposal = proposal
            self._request = None
            self._due_ms = 0

    def learn(self, record: Record | None) -> None:
        """Take a decided version from any source. Earlier versions and records of other shards are ignored."""
        if record is not None and record.version > version_of(self.record) and self.concerns(record):
            self.reset(record)

    def concerns(self, record: Record | None) -> bool:
        """Return whether `record` can be a version of this node's record."""
        return record is None or self.record is None or record.id == self.record.id

    def reset(self, record: Record | None) -> None:
        """Go on from `record`: after a start, or in another shard."""
        self.record = record
        self.proposal = self._request = None
        self._due_ms = 0
        self._backoff_ms = _BACKOFF_MS

    def receive(self, report: Report, now_ms: int, *, lacks_voters: bool = False) -> None:
        """Take a report. Reports may be lost, repeated or late. With `lacks_voters`, the members alone may decide."""
        vote = report.vote
        self.learn(vote.decided)
        if vote.decided != self.record:
            return
        self._round = max(self._round, vote.promised.round)
        request = self._request
        if request is None:
            return
        if request.ballot == (vote.promised if request.proposal is None else vote.accepted_in):
            was_for_members = self.is_for_members()
            self._agreed[report.voter] = report
            if self._has_quorum(lacks_voters):
                self._end_phase(request)
            elif was_for_members and not self.is_for_members():
                self._due_ms = 0
        elif vote.promised > request.ballot:
            self._request = None
            self._due_ms = now_ms + self._random.randint(0, self._backoff_ms)
            self._backoff_ms = min(2 * self._backoff_ms, _BACKOFF_MAX_MS)

    def due_request(self, now_ms: int) -> Request | None:
        """Return the next request, if one is due. Call this after all other calls, and as time passes."""
        # If the wait seems longer than any that is set here, the clock was set back.
        if not self.is_busy() or 0 < self._due_ms - now_ms <= _BACKOFF_MAX_MS:
            return None
        if self._request is None:
            self._round += 1
            self._begin_phase(Request(self.record, Ballot(self._round, self._name)))
        self._due_ms = now_ms + RESEND_MS
        return self._request

    def _agreed_members(self) -> set[str]:
        return member_nodes(self.record) & {report.member for report in self._agreed.values()}

    def _has_quorum(self, lacks_voters: bool) -> bool:
        assert self.proposal is not None
        has_majority, members = is_majority(self.record, self._agreed), self._agreed_members()
        if not member_nodes(self.record):
            needed = self.nodes_majority if any(map(is_node, self.proposal.voters)) else 0
            return has_majority or (self._agreed.keys() >= set(self.proposal.voters) and len(self._agreed) >= needed)
        return (has_majority and bool(members)) or (lacks_voters and members == member_nodes(self.record))

    def _begin_phase(self, request: Request) -> None:
        self._request = request
        self._agreed = {}
        self._due_ms = 0

    def _end_phase(self, request: Request) -> None:
        if request.proposal is not None:
            self.learn(request.proposal)
        else:
            self._begin_phase(Request(self.record, request.ballot, self._earlier_proposal() or self.proposal))

    def _earlier_proposal(self) -> Record | None:
        return max((report.vote for report in self._agreed.values()), key=lambda vote: vote.accepted_in).accepted


def is_majority(record: Record | None, voters: Collection[str]) -> bool:
    return record is not None and 2 * sum(name in voters for name in record.voters) > len(record.voters)


def decided_addition(record: Record | None, reports: Collection[Report]) -> Record | None:
    """Return the version after `record` if it adds a node, and the voters' reports prove that it is decided."""
    votes = [one.vote for one in reports if record and one.voter in record.voters and one.vote.decided == record]
    counts = Counter((one.accepted_in, one.accepted) for one in votes if _adds_node(record, one.accepted))
    return next((added for (_, added), count in counts.items() if record and 2 * count > len(record.voters)), None)


def _adds_node(record: Record | None, proposal: Record | None) -> bool:
    return bool(member_nodes(record)) and not member_nodes(proposal) <= member_nodes(record)
