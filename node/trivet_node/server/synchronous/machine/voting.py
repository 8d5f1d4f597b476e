"""A node's part in deciding the shard configuration: reports of sentinels in, requests to them out.

The node opens no connection. A sentinel sends `REPLCONF RECORD report`, and the node pushes requests on that
connection. So both use the sentinel's credentials and TLS, and PUBLISH cannot imitate a request.

trivet_wire/record/proposer.py runs Paxos. The outcome of a proposal is the next change of decided().
"""

from collections.abc import Iterable
from random import Random
from typing import Final, NamedTuple

import attrs

from trivet_wire.record.messages import (
    VOTERS_MIN,
    Member,
    Record,
    Report,
    Request,
    Watermark,
    later,
    sentinel_id,
    version_of,
)
from trivet_wire.record.proposer import Proposer

# For how long the first version waits for sentinels that the others name. Those of Redis never report.
_ARRIVAL_WAIT_MS: Final = 3000


class Push(NamedTuple):
    client_id: int
    group: str
    request: Request


class Voting:
    def __init__(self, run_id: str, random: Random) -> None:
        self.proposer = Proposer(run_id, random)
        # The latest one of this shard that the node knows.
        self.watermark: Watermark | None = None
        self._run_id = run_id
        # By the client's ID and the group's name. A node that has moved is in two groups for a while.
        self._reports: dict[tuple[int, str], Report] = {}
        self._shard_id = ""
        # When a sentinel has last sent its first report.
        self._arrival_ms = 0
        self._proposed: Record | None = None
        self._pushes: list[Push] = []

    def observe(self, shard_id: str, open_client_ids: Iterable[int]) -> None:
        """Forget the sentinels whose connections have closed. Only reports about `shard_id` count."""
        self._shard_id = shard_id
        still_open = set(open_client_ids)
        self._reports = {key: report for key, report in self._reports.items() if key[0] in still_open}

    def receive(self, client_id: int, report: Report, now_ms: int) -> None:
        if all(known.voter != report.voter for known in self._reports.values()):
            self._arrival_ms = now_ms
        self._reports[client_id, report.group] = report
        if self._connections().get(client_id) is not report:
            return
        before = self.decided()
        self.proposer.receive(report, now_ms)
        self.watermark = later(report.watermark, self.watermark)
        if self.decided() is not before:
            self._push_to_all(Request(self.decided()))
        elif version_of(report.vote.decided) < version_of(before) or report.watermark != self.watermark:
            self._pushes.append(Push(client_id, report.group, Request(before, watermark=self.watermark)))

    def reset(self, configuration: Record | None) -> None:
        """Go on from `configuration`: after a start, or in another shard."""
        if configuration is None or not self.proposer.concerns(configuration):
            self.watermark = None
        self.proposer.reset(configuration)

    def raise_watermark(self, watermark: Watermark) -> None:
        """Have the sentinels remember a watermark of this primary."""
        if watermark != self.watermark:
            self.watermark = later(self.watermark, watermark)
            self._push_to_all(Request(self.decided(), watermark=self.watermark))

    def alert(self) -> None:
        """Have the sentinels find out now whether the primary answers."""
        self._push_to_all(Request(self.decided(), misses_primary=True))

    def derives_limits(self) -> bool:
        reports = self.reports()
        return bool(reports) and all(report.derives_limits for report in reports)

    def learn(self, configuration: Record | None, watermark: Watermark | None = None) -> None:
        """Take a decided version, and a watermark of its record, from another source than a sentinel."""
        before = self.decided()
        self.proposer.learn(configuration)
        if configuration is not None and self.proposer.concerns(configuration):
            self.watermark = later(watermark, self.watermark)
        if self.decided() is not before:
            self._push_to_all(Request(configuration))

    def propose(self, proposal: Record) -> bool:
        """Try to decide the next version, until some next version is decided. Return whether the proposal is new."""
        is_new = proposal != self._proposed or not self.proposer.is_busy()
        if is_new:
            self._proposed = proposal
            self.proposer.propose(proposal)
        return is_new

    def may_push(self) -> bool:
        """Return False if take_pushes() would return nothing at any time."""
        return bool(self._pushes) or self.proposer.is_busy()

    def take_pushes(self, now_ms: int, may_ask_to_accept: bool = True) -> list[Push]:
        """Return the requests that are due. Call this after all other calls, and as time passes."""
        proposal = self.proposer.proposal
        if proposal is not None and self.decided() is None and not self.first_obstacle(now_ms):
            # The first version needs all its voters, so it must not name one that has left.
            self.proposer.propose(attrs.evolve(proposal, voters=self._connected_voters()))
        request = self.proposer.due_request(now_ms) if may_ask_to_accept or not self.proposer.has_promises() else None
        if request is not None:
            self._push_to_all(request)
        pushes, self._pushes = self._pushes, []
        return pushes

    def decided(self) -> Record | None:
        """Return the latest decided version that this node knows."""
        return self.proposer.record

    def client_ids(self) -> list[int]:
        return [client_id for client_id, _ in self._reports]

    def reports(self) -> list[Report]:
        """Return the latest report of each connected sentinel about this shard."""
        return list({sentinel_id(report.voter): report for report in self._connections().values()}.values())

    def has_majority(self, *, as_primary: bool = False) -> bool:
        """With `as_primary`, voters do not count if they see another process work as the record's primary."""
        decided = self.decided()
        voters = () if decided is None else decided.voters
        reports = [one for one in self.reports() if not as_primary or one.working_primary in ("", self._run_id)]
        return 2 * sum(report.voter in voters for report in reports) > len(voters)

    def first_obstacle(self, now_ms: int) -> str:
        """Return why the sentinels cannot keep a first version now; empty if they can."""
        reports = self.reports()
        known = {name for report in reports for name in (sentinel_id(report.voter), *report.peers)}
        if len(reports) < VOTERS_MIN:
            sentinels = f"{VOTERS_MIN} sentinels of Trivet"
            return f"it needs {sentinels} that may send REPLCONF, and has {len(reports)}"
        may_arrive = now_ms - self._arrival_ms < _ARRIVAL_WAIT_MS
        if 2 * len(reports) <= len(known) or (len(reports) < len(known) and may_arrive):
            return f"only {len(reports)} of {len(known)} sentinels have offered their vote"
        return ""

    def is_regarded_as_primary(self) -> bool:
        reports = self.reports()
        return 2 * sum(report.is_to_primary for report in reports) > len(reports)

    def first(self, primary: Member, random: Random) -> Record:
        """Return a proposal that begins the mode. If the shard has a later version, that one will be the outcome."""
        ended = self.decided()
        if ended is not None:
            return ended.successor(primary, (primary,))
        return Record(f"{random.getrandbits(64):016x}", 1, primary, (primary,), self._connected_voters())

    def wanted_voters(self) -> Record | None:
        """Return the proposal for a change of voters that an operator has asked a sentinel for, or None."""
        ours = self.decided()
        for report in self.reports():
            theirs = report.vote.decided
            if report.wanted_voters and ours is not None and theirs is not None and theirs.voters == ours.voters:
                return attrs.evolve(ours, version=ours.version + 1, voters=report.wanted_voters)
        return None

    def _connected_voters(self) -> tuple[str, ...]:
        return tuple(sorted(report.voter for report in self.reports()))

    def _connections(self) -> dict[int, Report]:
        """Return one report for each connection of this shard's sentinels, the oldest connection first."""
        found: dict[int, Report] = {}
        for (client_id, _), report in sorted(self._reports.items()):
            decided = report.vote.decided
            is_newer = client_id not in found or version_of(decided) > version_of(found[client_id].vote.decided)
            if is_newer and report.shard_id == self._shard_id and self.proposer.concerns(decided):
                found[client_id] = report
        return found

    def _push_to_all(self, request: Request) -> None:
        self._pushes += [Push(client_id, report.group, request) for client_id, report in self._connections().items()]
