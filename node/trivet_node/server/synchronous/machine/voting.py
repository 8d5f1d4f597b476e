"""A node's part in deciding the shard configuration: reports of voters in, requests to them out.

Each report comes over a link, and requests go back over the same one:

    above 0   A client's ID. A sentinel sends `REPLCONF RECORD report`, and the node pushes requests on that connection.
              So both use the sentinel's credentials and TLS, and PUBLISH cannot imitate a request. Outside a cluster,
              a member does the same while it lacks the sentinels.
    0         This node's own vote (voter.py).
    below 0   A link of the cluster bus to another node, negated.

Sentinels are the voters wherever there are enough of them, and otherwise the nodes that electorate.py chooses.
trivet_wire/record/proposer.py runs Paxos. The outcome of a proposal is the next change of decided().
"""

from collections.abc import Collection, Iterable
from random import Random
from typing import Final, NamedTuple

import attrs

from trivet_node.server.synchronous.machine.electorate import next_voters
from trivet_wire.record.messages import (
    VOTERS_MIN,
    Member,
    Record,
    Report,
    Request,
    Watermark,
    is_node,
    later,
    member_nodes,
    members_of,
    version_of,
    voter_id,
)
from trivet_wire.record.proposer import Proposer, decided_addition, is_majority

# For how long the first version waits for sentinels that the others name. Those of Redis never report.
_ARRIVAL_WAIT_MS: Final = 3000
# After a start, the voters connect within this time. Only then do the members decide without them.
_VOTERS_WAIT_MS: Final = 1000
# After this time without a majority, the shard gives up on its sentinels if something else can take their place.
_SENTINELS_WAIT_MS: Final = 5000


class Push(NamedTuple):
    link: int
    group: str
    request: Request


class Voting:
    def __init__(self, run_id: str, random: Random) -> None:
        self.proposer = Proposer(run_id, random)
        # The latest one of this shard that the node knows.
        self.watermark: Watermark | None = None
        self._run_id = run_id
        # By the link and the group's name. A node that has moved is in two groups for a while.
        self._reports: dict[tuple[int, str], Report] = {}
        self._shard_id = ""
        # When a sentinel has last sent its first report.
        self._arrival_ms = 0
        # Since when no majority of the voters is connected, and for how long that was so at the last look.
        self._lost_since_ms: int | None = None
        self._lost_ms = 0
        # The IDs of the nodes that should be the voters without sentinels, and why they cannot begin the mode now.
        self._wanted_nodes: tuple[str, ...] = ()
        self._nodes_obstacle = ""
        self._proposed: Record | None = None
        self._pushes: list[Push] = []

    def note_shard(self, shard_id: str) -> None:
        """From now on, only reports about this shard count."""
        self._shard_id = shard_id

    def observe(self, open_links: Iterable[int], now_ms: int) -> None:
        """Forget the voters whose links have closed."""
        still_open = set(open_links)
        self._reports = {key: report for key, report in self._reports.items() if key[0] in still_open}
        if self.decided() is None or self.has_majority():
            self._lost_since_ms = None
        elif self._lost_since_ms is None:
            self._lost_since_ms = now_ms
        self._lost_ms = 0 if self._lost_since_ms is None else now_ms - self._lost_since_ms

    def want_nodes(self, node_ids: tuple[str, ...], obstacle: str, majority: int = 0) -> None:
        """`majority` is that of all nodes of the cluster."""
        self._wanted_nodes, self._nodes_obstacle = node_ids, obstacle
        self.proposer.nodes_majority = majority or self.proposer.nodes_majority

    def wants_nodes(self) -> bool:
        return bool(self._wanted_nodes)

    def receive(self, link: int, report: Report, now_ms: int) -> None:
        if not is_node(report.voter) and all(known.voter != report.voter for known in self._reports.values()):
            self._arrival_ms = now_ms
        self._reports[link, report.group] = report
        if self._connections().get(link) is not report:
            return
        before = self.decided()
        self.proposer.receive(report, now_ms, lacks_voters=self.lacks_voters())
        self.watermark = later(report.watermark, self.watermark)
        lacks_watermark = report.watermark != self.watermark and self._keeps_watermark(report)
        if self.decided() is not before:
            self._push_to_all(Request(self.decided()))
        elif version_of(report.vote.decided) < version_of(before) or lacks_watermark:
            self._pushes.append(Push(link, report.group, Request(before, watermark=self.watermark)))

    def reset(self, configuration: Record | None) -> None:
        """Go on from `configuration`: after a start, or in another shard."""
        if configuration is None or not self.proposer.concerns(configuration):
            self.watermark = None
            self._reports = {key: report for key, report in self._reports.items() if key[0] > 0}
        self.proposer.reset(configuration)

    def ask(self, link: int) -> None:
        """Have a node report from now on."""
        self._pushes.append(Push(link, "", Request(self.decided())))

    def raise_watermark(self, watermark: Watermark) -> None:
        """Have the voters remember a watermark of this primary."""
        if watermark != self.watermark:
            self.watermark = later(self.watermark, watermark)
            self._push_to_voters(Request(self.decided(), watermark=self.watermark))

    def alert(self) -> None:
        """Have the voters find out now whether the primary answers."""
        self._push_to_voters(Request(self.decided(), misses_primary=True))

    def derives_limits(self) -> bool:
        reports = self.reports()
        return bool(reports) and all(report.derives_limits for report in reports)

    def learn(self, configuration: Record | None, watermark: Watermark | None = None) -> None:
        """Take a decided version, and a watermark of its record, from another source than a report."""
        before = self.decided()
        self.proposer.learn(configuration)
        if configuration is not None and self.proposer.concerns(configuration):
            self.watermark = later(watermark, self.watermark)
        if self.decided() is not before:
            self._push_to_all(Request(configuration))

    def learn_addition(self) -> None:
        """Find out whether the primary has added a member, and has failed before it could tell anyone."""
        self.learn(decided_addition(self.decided(), self.reports()))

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
        if proposal is not None and self._needs_first_voters() and not self.first_obstacle(now_ms):
            # Such a version needs all its voters, so it must not name one that has left.
            self.proposer.propose(attrs.evolve(proposal, voters=self._first_voters(now_ms)))
        # A ballot that cannot reach a quorum would only outbid those of a node that can.
        is_hopeless = self.lacks_voters() and bool(self.absent_members())
        may_ask = not is_hopeless and (may_ask_to_accept or not self.proposer.has_promises())
        request = self.proposer.due_request(now_ms) if may_ask else None
        if request is not None:
            members = member_nodes(self.decided()) if self.proposer.is_for_members() else None
            connections = self._connections().items()
            self._pushes += [
                Push(link, one.group, request) for link, one in connections if members is None or one.member in members
            ]
        pushes, self._pushes = self._pushes, []
        return pushes

    def decided(self) -> Record | None:
        """Return the latest decided version that this node knows."""
        return self.proposer.record

    def links(self) -> list[int]:
        return [link for link, _ in self._reports]

    def reporting_links(self) -> Collection[int]:
        """Return the links with a report about this shard. The others may still report on the node's former shard."""
        return self._connections().keys()

    def sentinel_links(self) -> list[int]:
        """Return the links of this shard's sentinels, without those of 0.11."""
        return [link for link, report in self._connections().items() if report.replaces_voters is not None]

    def has_node_voters(self) -> bool:
        decided = self.decided()
        return decided is not None and any(map(is_node, decided.voters))

    def reports(self) -> list[Report]:
        """Return the latest report of each connected sentinel; of each node instead if nodes are the voters."""
        return self._latest(of_nodes=self.has_node_voters())

    def sentinels(self) -> list[Report]:
        return self._latest(of_nodes=False)

    def accepted(self) -> list[Record]:
        """Return the proposals for the next version that a voter has accepted."""
        votes = [report.vote for report in self._connections().values()]
        return [vote.accepted for vote in votes if vote.accepted is not None and vote.decided == self.decided()]

    def best_offer(self) -> int:
        """Return the greatest offset with which a connected member would take over; -1 if none would."""
        reports = [one for one in self._latest(of_nodes=True) if one.vote.decided == self.decided()]
        return max((one.offered_offset for one in reports), default=-1)

    def has_majority(self, *, as_primary: bool = False) -> bool:
        """With `as_primary`, voters do not count if they see another process work as the record's primary."""
        reports = [one for one in self.reports() if not as_primary or one.working_primary in ("", self._run_id)]
        return is_majority(self.decided(), [report.voter for report in reports])

    def lacks_voters(self) -> bool:
        """Return whether no majority of the voters has been connected for some time."""
        return self._lost_ms >= _VOTERS_WAIT_MS

    def lacks_voters_for_long(self) -> bool:
        return self._lost_ms >= _SENTINELS_WAIT_MS

    def members_can_decide(self) -> bool:
        return self.lacks_voters() and bool(members_of(self.decided())) and not self.absent_members()

    def absent_members(self) -> list[Member]:
        """Return the members that have not offered their vote to this node."""
        present = {report.member for report in self._latest(of_nodes=True)}
        return [member for member in members_of(self.decided()) if member.node not in present]

    def sentinels_obstacle(self, now_ms: int) -> str:
        """Return why the sentinels cannot become the voters now; empty if they can."""
        reports = self.sentinels()
        known = {name for report in reports for name in (voter_id(report.voter), *report.peers)}
        if len(reports) < VOTERS_MIN:
            sentinels = f"{VOTERS_MIN} sentinels of Trivet"
            return f"it needs {sentinels} that may send REPLCONF, and has {len(reports)}"
        may_arrive = now_ms - self._arrival_ms < _ARRIVAL_WAIT_MS
        if 2 * len(reports) <= len(known) or (len(reports) < len(known) and may_arrive):
            return f"only {len(reports)} of {len(known)} sentinels have offered their vote"
        return ""

    def first_obstacle(self, now_ms: int) -> str:
        """Return why this primary has no voters with which it could begin the mode; empty if it has."""
        obstacle = self.sentinels_obstacle(now_ms)
        if not obstacle:
            return "" if self._is_regarded_as_primary() else "the sentinels know another primary"
        if not self._wanted_nodes:
            return obstacle
        return self._nodes_obstacle or ("" if self._node_voters() else "some nodes have not offered their vote")

    def first(self, primary: Member, random: Random, now_ms: int) -> Record:
        """Return a proposal that begins the mode. If the shard has a later version, that one will be the outcome."""
        ended = self.decided()
        if ended is None:
            return Record(f"{random.getrandbits(64):016x}", 1, primary, (primary,), self._first_voters(now_ms))
        voters = self._first_voters(now_ms) if self._needs_first_voters() else ended.voters
        return attrs.evolve(ended.successor(primary, (primary,)), voters=voters)

    def wanted_voters(self, now_ms: int) -> Record | None:
        """Return the proposal for a change of voters that the present ones can decide, or None."""
        ours = self.decided()
        if ours is None:
            return None
        if not self.has_node_voters():
            asking = [one for one in self.reports() if one.vote.decided and one.vote.decided.voters == ours.voters]
            return _with_voters(ours, next((one.wanted_voters for one in asking if one.wanted_voters), ()))
        if not self.sentinels_obstacle(now_ms):
            return _with_voters(ours, _names(self.sentinels()))
        wanted = self._node_voters()
        return _with_voters(ours, wanted and next_voters(ours.voters, wanted, _names(self.reports())))

    def replacement(self, now_ms: int) -> Record | None:
        """Return what the members must decide because the voters have lost their majority, or None.

        That is a member's candidacy, because outside a cluster only its primary reaches all members, or new voters.
        """
        ours, sentinels = self.decided(), self.sentinels()
        if ours is None or not self.members_can_decide():
            return None
        for report in self._latest(of_nodes=True):
            if report.candidacy is not None and report.vote.decided == ours:
                return report.candidacy
        if not self.sentinels_obstacle(now_ms):
            may_replace = self.has_node_voters() or all(one.replaces_voters for one in sentinels)
            return _with_voters(ours, _names(sentinels) if may_replace else ())
        return _with_voters(ours, self._node_voters() if self.has_node_voters() or self.lacks_voters_for_long() else ())

    def _needs_first_voters(self) -> bool:
        return self.decided() is None or (self.lacks_voters() and not member_nodes(self.decided()))

    def _first_voters(self, now_ms: int) -> tuple[str, ...]:
        return tuple(sorted(self._node_voters())) if self.sentinels_obstacle(now_ms) else _names(self.sentinels())

    def _node_voters(self) -> tuple[str, ...]:
        """Return the names of the wanted nodes, the best first; none until they have all reported."""
        names = {voter_id(report.voter): report.voter for report in self._latest(of_nodes=True)}
        return tuple(names[each] for each in self._wanted_nodes) if names.keys() >= set(self._wanted_nodes) else ()

    def _is_regarded_as_primary(self) -> bool:
        reports = self.sentinels()
        return 2 * sum(report.is_to_primary for report in reports) > len(reports)

    def _keeps_watermark(self, report: Report) -> bool:
        decided = self.decided()
        return not is_node(report.voter) or (decided is not None and report.voter in decided.voters)

    def _latest(self, *, of_nodes: bool) -> list[Report]:
        reports = [report for report in self._connections().values() if is_node(report.voter) == of_nodes]
        return list({voter_id(report.voter): report for report in reports}.values())

    def _connections(self) -> dict[int, Report]:
        """Return one report about this shard for each link, the oldest connection of a sentinel first."""
        found: dict[int, Report] = {}
        for (link, _), report in sorted(self._reports.items()):
            decided = report.vote.decided
            is_newer = link not in found or version_of(decided) > version_of(found[link].vote.decided)
            if is_newer and report.shard_id == self._shard_id and self.proposer.concerns(decided):
                found[link] = report
        return found

    def _push_to_all(self, request: Request) -> None:
        self._pushes += [Push(link, report.group, request) for link, report in self._connections().items()]

    def _push_to_voters(self, request: Request) -> None:
        connections = self._connections().items()
        self._pushes += [Push(link, one.group, request) for link, one in connections if self._keeps_watermark(one)]


def _names(reports: Iterable[Report]) -> tuple[str, ...]:
    return tuple(sorted(report.voter for report in reports))


def _with_voters(record: Record, voters: tuple[str, ...]) -> Record | None:
    """Return the next version with these voters; None if there are none, or the same."""
    is_change = bool(voters) and set(voters) != set(record.voters)
    return attrs.evolve(record, version=record.version + 1, voters=tuple(sorted(voters))) if is_change else None
