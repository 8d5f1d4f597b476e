"""A node's part of the voting on a record: reports and time in, requests out.

prepare   The node asks the voters to promise a ballot that is higher than all it has seen.
adopt     If a quorum has promised, it asks them to accept the proposal with the highest ballot among their votes. Only
          if there is none, it sends its own.
decide    If a quorum has accepted in this ballot, the version is decided. The node tells all sentinels.
quorum    A majority of the voters of the decided version. The first version needs all the voters that it names, so two
          nodes that know different sentinels cannot both begin, if they share one.
outcome   A proposal cannot be withdrawn and has no timeout: another node may complete it at any time, also after this
          one has restarted. It ends when `record` has a later version, with this content or another.
"""

from random import Random
from typing import Final

from trivet_wire.record.messages import Ballot, Record, Report, Request, version_of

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
        self._name = name
        self._random = random
        self._is_reading = False
        self._round = 0
        # The request of the present phase, and who has agreed to it. None between two ballots.
        self._request: Request | None = None
        self._agreed: dict[str, Report] = {}
        self._due_ms = 0
        self._backoff_ms = _BACKOFF_MS

    def is_busy(self) -> bool:
        return self.proposal is not None or self._is_reading

    def has_promises(self) -> bool:
        """Return whether the next request asks the voters to accept a proposal."""
        return self._request is not None and self._request.proposal is not None

    def propose(self, proposal: Record) -> None:
        """Try to decide the next version. If this replaces a proposal, the earlier one can still win."""
        assert proposal.version == version_of(self.record) + 1, "a proposal is based on the latest known version"
        if proposal != self.proposal:
            self.proposal = proposal
            self._request = None
            self._due_ms = 0

    def read(self) -> None:
        """Find all versions that are decided by now. `record` is that recent when is_busy() ends."""
        if self.record is not None and not self._is_reading:
            self._is_reading = True
            self._request = None
            self._due_ms = 0

    def learn(self, record: Record | None) -> None:
        """Take a decided version from any source. Earlier versions and records of other shards are ignored."""
        if record is not None and record.version > version_of(self.record) and self.concerns(record):
            is_reading = self._is_reading
            self.reset(record)
            self._is_reading = is_reading

    def concerns(self, record: Record | None) -> bool:
        """Return whether `record` can be a version of this node's record."""
        return record is None or self.record is None or record.id == self.record.id

    def reset(self, record: Record | None) -> None:
        """Go on from `record`: after a start, or in another shard."""
        self.record = record
        self.proposal = self._request = None
        self._is_reading = False
        self._due_ms = 0
        self._backoff_ms = _BACKOFF_MS

    def receive(self, report: Report, now_ms: int) -> None:
        """Take a sentinel's report. Reports may be lost, repeated or late."""
        vote = report.vote
        self.learn(vote.decided)
        if vote.decided != self.record:
            return
        self._round = max(self._round, vote.promised.round)
        request = self._request
        if request is None or report.voter not in self._voters():
            return
        if request.ballot == (vote.promised if request.proposal is None else vote.accepted_in):
            self._agreed[report.voter] = report
            if len(self._agreed) >= self._quorum():
                self._end_phase(request)
        elif vote.promised > request.ballot:
            self._request = None
            self._due_ms = now_ms + self._random.randint(0, self._backoff_ms)
            self._backoff_ms = min(2 * self._backoff_ms, _BACKOFF_MAX_MS)

    def due_request(self, now_ms: int) -> Request | None:
        """Return the request for all sentinels, if one is due. Call this after all other calls, and as time passes."""
        # If the wait seems longer than any that is set here, the clock was set back.
        if not self.is_busy() or 0 < self._due_ms - now_ms <= _BACKOFF_MAX_MS:
            return None
        if self._request is None:
            self._round += 1
            self._begin_phase(Request(self.record, Ballot(self._round, self._name)))
        self._due_ms = now_ms + RESEND_MS
        return self._request

    def _voters(self) -> tuple[str, ...]:
        record = self.record or self.proposal
        return () if record is None else record.voters

    def _quorum(self) -> int:
        count = len(self._voters())
        return count if self.record is None else count // 2 + 1

    def _begin_phase(self, request: Request) -> None:
        self._request = request
        self._agreed = {}
        self._due_ms = 0

    def _end_phase(self, request: Request) -> None:
        if request.proposal is not None:
            self.learn(request.proposal)
            return
        proposal = self._earlier_proposal() or self.proposal
        if proposal is None:
            self.reset(self.record)
        else:
            self._begin_phase(Request(self.record, request.ballot, proposal))

    def _earlier_proposal(self) -> Record | None:
        return max((report.vote for report in self._agreed.values()), key=lambda vote: vote.accepted_in).accepted
