"""The machine of shared users: messages and facts in, messages and the users that must be in effect out.

begin     When all nodes have the same users, a primary makes them the first version. That needs no vote.
change    A node applies its edits to the latest version, and proposes the result with the voters of its shard. If
          another proposal wins, it applies them again.
spread    A node repeats its latest version to each neighbor and sentinel until that one reports it as saved.
confirm   A change is complete when most voters of its version have saved it, and all neighbors that answer.
catch up  After a start, a node serves no data until most voters of its shard have reported, or its primary has.
lost      If most voters of a version are gone for good, the voters of the proposer's shard must all agree instead.
edit      What differs from the last start in files and options is a change. So is what has changed while the node did
          not share its users.
apart     A node with data that has never shared its users keeps them if they differ, until a version is declared.
declare   An operator makes the users of one node a much later version, without a vote.

A neighbor is another node of the cluster, or else the other end of a member's replication link.
"""

import json
from collections.abc import Callable, Collection, Mapping
from enum import Enum, auto
from random import Random
from typing import Final

import attrs

from trivet_node.server.users import edits
from trivet_node.server.users.edits import Configured
from trivet_node.server.users.lines import Edit, Lines, differing, digest, packed, patch, size_of, unpacked
from trivet_wire.json_messages import convert, fields_of, load_checked, with_checksum
from trivet_wire.record import acceptor
from trivet_wire.record.messages import (
    NO_BALLOT,
    Member,
    Record,
    Report,
    Request,
    UsersMessage,
    Vote,
    check,
    is_node,
    version_of,
    voter_id,
)
from trivet_wire.record.proposer import RESEND_MS, Proposer, is_majority

# Each message has all users.
SIZE_MAX_BYTES: Final = 256 * 1024
_VOTE_MS: Final = 3000
# For how long a reply waits for a silent neighbor, and for how long a primary does so for a replica that has proposed.
_SPREAD_MS: Final = 1000
_RELAY_MS: Final = 500
# How often a primary asks whether the users have become equal, and proposes other voters.
_COMPARE_MS: Final = 1000
_RENEW_MS: Final = 5000
_DECLARED: Final = 1_000_000


@attrs.frozen
class SavedUsers:
    """The content of the file."""

    # The record's ID for a shard outside a cluster, and else this node's ID. In another deployment, it forgets all.
    deployment: str = ""
    vote: Vote = attrs.field(factory=Vote)
    is_shared: bool = False
    # None if this node has never shared its users.
    configured: Configured | None = None
    # It had no data when it became synchronous, so it is no node of an earlier release.
    began_empty: bool = False


@attrs.frozen
class Facts:
    now_ms: int
    deployment: str
    # This node's name as a voter.
    name: str
    # Those of its shard; none while the shard is asynchronous.
    voters: tuple[str, ...]
    # It replicates synchronously, and `acl-shared` is yes.
    may_share: bool
    # Whether each neighbor can be reached. In a cluster, the keys are node IDs.
    neighbors: Mapping[str, bool]
    sentinels: Collection[str]
    # The neighbor to which this node acknowledges writes.
    primary: str = ""
    leads: bool = False
    # It leads because an operator has promoted it without the voters.
    leads_alone: bool = False
    # The lowest node ID of its cluster; empty outside one.
    cluster_id: str = ""


class Outcome(Enum):
    OPEN = auto()
    DONE = auto()
    UNCONFIRMED = auto()


@attrs.define(eq=False)
class Change:
    edit: Edit
    # None for a change of files and options, which is proposed until it is decided.
    timeout_at_ms: int | None = None
    # A digest of the command, if it must not apply twice when a program sends it to one node after the other.
    command: str = ""
    # The version that has it, once that is decided.
    version: int = 0
    outcome: Outcome = Outcome.OPEN
    client_id: int | None = None
    # It was declared, or is an ACL LOAD of these users.
    is_declared: bool = False
    loaded: Lines | None = None


@attrs.define
class _Peer:
    report: Report | None = None
    digests: tuple[str, ...] = ()
    # The latest version that it has told.
    decided: Record | None = None
    asked_ms: int | None = None
    # The request of its own that waits for an answer.
    request: Request | None = None


class SharedUsers:
    def __init__(self, run_id: str, random: Random) -> None:
        self._facts = Facts(0, "", "", (), may_share=False, neighbors={}, sentinels=())
        self.state = self._saved = SavedUsers()
        self._saving: SavedUsers | None = None
        self.save_error = ""
        self._save_due_ms = 0
        self.changes: list[Change] = []
        # This node has not caught up since its start.
        self.is_behind = False
        # While it is behind: the users of the version that it had at its start, or at the last step.
        self._users_before: tuple[str, ...] = ()
        # Why this node keeps its own users although it may share them.
        self.obstacle = ""
        # The time of the next step, apart from those after a change of the node.
        self.due_ms: int | None = None
        self.seen_changes = -1
        # The version for which `aclfile-auto-save` has last been due.
        self._auto_saved: Record | None = None
        # What effective() has depended on when the caller last applied it.
        self._applied: object = None
        self._in_effect: Record | None = None
        self._run_id, self._random = run_id, random
        self._proposer = Proposer(run_id, random)
        # The latest proposal, and the changes in it.
        self._proposed: tuple[Record, list[Change]] | None = None
        self._peers: dict[str, _Peer] = {}
        self._learned_ms = self._renew_at_ms = 0
        # It becomes a part of the state when all edits that it has are decided.
        self._configured = Configured(())
        # While the users are not shared: what they are compared with to find changes.
        self._reference: Lines | None = None
        self._has_own_data = False

    def restore(self, text: str) -> None:
        """Go on from the file. Raises ValueError."""
        saved = convert(load_checked(text), SavedUsers)
        check(saved.vote)
        self.state = self._saved = saved
        self._proposer.reset(saved.vote.decided)

    def start(self, configured: Lines, options: dict[str, str], files_version: str) -> None:
        """Take the users of the files and options. `options` is as in Configured.

        `files_version` is the saved_version() of the time when the node has last written these files.
        """
        saved, decided = self.state, self.decided()
        self._configured = Configured(packed(configured), packed(configured), options=options)
        if saved.configured is None or decided is None:
            return
        before, (record_id, _, version) = saved.configured, files_version.partition(" version ")
        if record_id == decided.id and version.isdecimal() and int(version) > decided.version:
            # The state is an older copy. It would take what the node has saved since, also revoked users, for edits.
            before = attrs.evolve(before, saved=packed(configured), started=())
        self._reference, self._configured = edits.after_start(before, self._configured, decided.users)
        if saved.is_shared:
            self._share(configured)
            self.is_behind, self._users_before = True, decided.users

    def follow_settings(self, may_share: bool) -> None:
        """The next command must find the new state, and cannot wait for a step."""
        self._facts = attrs.evolve(self._facts, may_share=may_share)
        if not may_share:
            self._keep_own_users()

    def note_changes(self, count: int) -> None:
        self.seen_changes = count

    def note_own_data(self) -> None:
        self._has_own_data = True

    def is_saved(self) -> bool:
        return self._saved.vote.decided == self.decided()

    def saved_version(self) -> str | None:
        decided = self._saved.vote.decided
        return f"{decided.id} version {decided.version}" if decided is not None and self.state.is_shared else None

    def expect_configured(self, lines: Lines) -> bool:
        """Take what the node is about to write to its files. Return whether the state must be saved before that.

        Otherwise, after a crash, the next start would take these users for an edit, and bring revoked ones back.
        """
        saved = self._saved
        known = {*(saved.configured.saved if saved.configured else ()), *users_of(saved.vote.decided)}
        unknown = tuple(line for line in packed(lines) if line not in known)
        self._remember(unknown)
        return bool(unknown)

    def _remember(self, lines: tuple[str, ...]) -> None:
        if lines and self.state.configured is not None:
            self.state = attrs.evolve(self.state, configured=attrs.evolve(self.state.configured, known=lines))

    def note_configured(self, lines: Lines) -> None:
        """The files have these users now."""
        self._configured, self.due_ms = attrs.evolve(self._configured, saved=packed(lines)), 0

    def forget(self) -> None:
        """Leave the deployment. The users in effect stay."""
        self._stop_sharing()
        self.state, self._reference, self._peers = SavedUsers(), None, {}
        self._proposer.reset(None)
        self._has_own_data, self.due_ms = False, 0

    def decided(self) -> Record | None:
        return self.state.vote.decided

    def may_share(self) -> bool:
        return self._facts.may_share and bool(self._facts.voters)

    def take_news(self) -> bool:
        """Return whether the users are shared, and effective() may differ from the last time."""
        before, self._applied = self._applied, (self.decided(), self.open_changes()) if self.state.is_shared else None
        self._in_effect = self.decided() if self.state.is_shared else None
        return self._applied not in (None, before)

    def take_missed_users(self) -> set[str]:
        """Return the names of the users that have changed since the start, or since the last call."""
        before, self._users_before = self._users_before, users_of(self.decided())
        return differing(unpacked(before), unpacked(self._users_before))

    def take_auto_save(self) -> bool:
        """Return whether to save the users in the node's other files now. This file has them then."""
        decided = self.decided()
        if not (self.state.is_shared and self.is_saved()) or self.open_changes() or decided == self._auto_saved:
            return False
        self._auto_saved = decided
        return users_of(decided) != self._configured.saved

    def has_heard(self, peer: str) -> bool:
        return peer in self._peers and (self._peers[peer].request or self._peers[peer].report) is not None

    def effective(self) -> Lines:
        """Return the shared users after this node's open changes."""
        return self._after(self.open_changes())

    def open_changes(self) -> list[Change]:
        return [change for change in self.changes if not change.version]

    def is_latest_change(self, command: str) -> bool:
        decided = self.decided()
        return decided is not None and decided.primary.data_id == command and not self.open_changes()

    def add(self, edit: Edit, command: str, now_ms: int) -> Change:
        self.changes.append(Change(edit, now_ms + _VOTE_MS, command))
        self.due_ms, self._applied = 0, None
        return self.changes[-1]

    def declare(self, lines: Lines, now_ms: int) -> Change:
        """Make these the users of all nodes. The version is random, so that one of two such nodes wins."""
        known = self.decided() or self._first(lines)
        latest = max(version_of(each) for each in (known, *(peer.decided for peer in self._peers.values())))
        version = latest + self._random.randrange(_DECLARED, 2 * _DECLARED)
        self._stop_sharing()
        self._learn(Record(known.id, version, Member(self._run_id, ""), (), self._facts.voters, packed(lines)), now_ms)
        self._reference = None
        self._share(lines)
        change = self.add(patch({}), "", now_ms)
        change.version, change.is_declared = version, True
        return change

    def receive(self, sender: str, message: UsersMessage, now_ms: int) -> None:
        peer, request, report = self._peers.setdefault(sender, _Peer()), message.request, message.report
        self.due_ms = 0
        if request is not None:
            peer.request, peer.decided = request, request.decided
            self._vote(request, now_ms)
        # A sentinel may still report on the record of this node's former deployment.
        if report is not None and (is_node(report.voter) or _is_same_record(report.vote.decided, self.decided())):
            peer.report, peer.decided, peer.digests = report, report.vote.decided, message.digests
            self._count(report, now_ms)

    def step(self, facts: Facts, own_users: Callable[[], Lines]) -> list[tuple[str, UsersMessage]]:
        """Return the messages to send. Afterwards, the caller saves the state, and applies effective()."""
        self._facts = facts
        if self.state.deployment not in ("", facts.deployment):
            self.forget()
        self.due_ms = None
        self._peers = {key: self._peers.get(key) or _Peer() for key in (*facts.neighbors, *facts.sentinels)}
        self._follow_mode(own_users)
        self._count(Report(facts.name, self._saved.vote), facts.now_ms)
        self.is_behind = self.is_behind and not self._has_caught_up()
        self._end_changes()
        messages = self._propose() if self.state.is_shared else []
        if self.decided() is not None:
            self.state = attrs.evolve(self.state, deployment=facts.deployment)
        if self.state.is_shared and all(change.timeout_at_ms is not None for change in self.open_changes()):
            self.state = attrs.evolve(self.state, configured=self._configured)
        return messages + self._ask() + self._answer(own_users)

    def begin_save(self, now_ms: int) -> str | None:
        """Return the text for the file if a save is due. The caller reports to end_save()."""
        if self._saving is not None or self.state == self._saved:
            return None
        if now_ms < self._save_due_ms:
            self._wake_at(self._save_due_ms)
            return None
        self._saving = self.state
        return json.dumps(with_checksum(fields_of(self.state)), indent=1) + "\n"

    def end_save(self, error: str, now_ms: int) -> None:
        assert self._saving is not None
        self._saved = self._saved if error else self._saving
        self._saving, self.save_error, self.due_ms = None, error, 0
        self._save_due_ms = now_ms + RESEND_MS if error else 0

    def _wake_at(self, at_ms: int) -> None:
        self.due_ms = at_ms if self.due_ms is None else min(self.due_ms, at_ms)

    def _learn(self, record: Record | None, now_ms: int) -> None:
        known = self.decided()
        if record is not None and (known is None or _replaces(record, known)):
            self.state, self._learned_ms = attrs.evolve(self.state, vote=Vote(record)), now_ms
            self._proposer.reset(record)
            for peer in self._peers.values():
                peer.asked_ms = None
            for change in self._proposed[1] if self._proposed and self._proposed[0] == record else ():
                change.version = record.version
                if change.loaded is not None:
                    self.note_configured(change.loaded)
            # The voters work, so a change that has lost against others must not fail while it waits for its turn.
            for change in self.changes:
                change.timeout_at_ms = None if change.timeout_at_ms is None else now_ms + _VOTE_MS
            self._proposed, self.due_ms = None, 0

    def _vote(self, request: Request, now_ms: int) -> None:
        self._learn(request.decided, now_ms)
        if request.decided is not None and request.decided == self.decided():
            self.state = attrs.evolve(self.state, vote=acceptor.answer(self.state.vote, request))

    def _count(self, report: Report, now_ms: int) -> None:
        decided = self.decided()
        if report.vote.decided != decided:
            if report.vote is not self._saved.vote:
                self._learn(report.vote.decided, now_ms)
        elif decided is not None and self._proposer.is_busy() and (report.voter in decided.voters or self._are_lost()):
            self._proposer.receive(report, now_ms)
            self._learn(self._proposer.record, now_ms)

    def _follow_mode(self, own_users: Callable[[], Lines]) -> None:
        facts, self.obstacle = self._facts, ""
        if not self.may_share():
            self._keep_own_users()
        elif not self.state.is_shared:
            own = own_users()
            self.state = attrs.evolve(self.state, began_empty=self.state.began_empty or not self._has_own_data)
            self._reference = own if self._reference is None else self._reference
            if self.decided() is None and facts.leads:
                self._begin(own)
            if self._may_join(own):
                self._share(own)

    def _begin(self, own: Lines) -> None:
        """The nodes compare their users as they were when the mode began, or else as they are now."""
        peers = [self._peers[key] for key in self._facts.neighbors]
        if not peers or any(peer.report is None for peer in peers):
            return
        for index, lines in enumerate((self._reference or own, own)):
            first = self._first(lines)
            if size_of(lines) > SIZE_MAX_BYTES:
                self.obstacle = f"their rules have more than {SIZE_MAX_BYTES} bytes"
                return
            if all(peer.digests[index:][:1] in ((), (digest(first.users),)) for peer in peers):
                self._learn(first, self._facts.now_ms)
                return
        self.obstacle = "the nodes have different users"

    def _first(self, lines: Lines) -> Record:
        """All primaries must make the same record. So it names no nodes as voters, because these differ by shard."""
        facts, users = self._facts, packed(lines)
        voters = () if any(map(is_node, facts.voters)) else facts.voters
        return Record(
            digest([facts.cluster_id or facts.deployment, *voters, *users]), 1, Member("", ""), (), voters, users
        )

    def _may_join(self, own: Lines) -> bool:
        decided = self.decided()
        if decided is None or self.state.configured is not None:
            return decided is not None
        is_equal = decided.users in (packed(own), packed(self._reference or own))
        if decided.version >= _DECLARED and not is_equal:
            self._reference = None
        elif not (self.state.began_empty or is_equal):
            self.obstacle = "the other nodes have different users"
        return not self.obstacle

    def _share(self, own: Lines) -> None:
        """Begin to share the users, and propose what has changed here meanwhile."""
        if self._reference is not None and self._reference != own:
            self.changes.append(Change(edits.between(self._reference, own)))
        self.state, self._reference = attrs.evolve(self.state, is_shared=True), None

    def _keep_own_users(self) -> None:
        if self.state.is_shared:
            in_effect = users_of(self._in_effect or self.decided())
            self._reference = unpacked(in_effect)
            self._remember(in_effect)
        elif self.state.configured is None:
            self._reference = None
        self._stop_sharing()

    def _stop_sharing(self) -> None:
        for change in self.changes:
            change.outcome = Outcome.UNCONFIRMED
        self.state = attrs.evolve(self.state, is_shared=False)
        self.changes, self.is_behind, self._proposed = [], False, None
        self._proposer.reset(self.decided())

    def _after(self, changes: list[Change]) -> Lines:
        decided = self.decided()
        assert decided is not None
        lines, latest = unpacked(decided.users), decided.primary.data_id
        for change in changes:
            if not change.command or change.command != latest:
                lines = change.edit(lines)
            latest = change.command
        return lines

    def _has_caught_up(self) -> bool:
        facts = self._facts
        names = {facts.name, *(peer.report.voter for peer in self._peers.values() if peer.report is not None)}
        has_primary = facts.primary in self._peers and self._peers[facts.primary].report is not None
        return facts.leads_alone or has_primary or 2 * len(names.intersection(facts.voters)) > len(facts.voters)

    def _end_changes(self) -> None:
        now_ms = self._facts.now_ms
        for change in self.changes:
            if change.version and self._is_confirmed(change):
                change.outcome = Outcome.DONE
            elif change.timeout_at_ms is not None and now_ms >= change.timeout_at_ms + _SPREAD_MS * bool(
                change.version
            ):
                change.outcome = Outcome.UNCONFIRMED
            elif change.timeout_at_ms is not None:
                self._wake_at(now_ms + RESEND_MS)
        if any(change.outcome is Outcome.UNCONFIRMED for change in self.open_changes()):
            # Voters that have accepted the proposal may still decide it for another node.
            self._proposer.reset(self.decided())
            self._proposed = None
        self.changes = [change for change in self.changes if change.outcome is Outcome.OPEN]

    def _is_confirmed(self, change: Change) -> bool:
        decided = self.decided()
        assert decided is not None
        reports = [Report(self._facts.name, self._saved.vote), *(peer.report for peer in self._peers.values())]
        names = [report.voter for report in reports if report is not None and report.vote.decided == decided]
        is_kept = self.is_saved() if change.is_declared else is_majority(decided, names)
        return is_kept and (self.is_saved() or bool(self.save_error)) and self._has_spread(_SPREAD_MS)

    def _has_spread(self, patience_ms: int) -> bool:
        facts = self._facts
        reached = [self._peers[key] for key, is_reached in facts.neighbors.items() if is_reached]
        if facts.now_ms >= self._learned_ms + patience_ms or all(peer.decided == self.decided() for peer in reached):
            return True
        self._wake_at(self._learned_ms + patience_ms)
        return False

    def _present_voters(self) -> set[str]:
        """Return the names of the shard's voters, and of all others that this node reaches."""
        facts = self._facts
        reports = [peer.report for key, peer in self._peers.items() if facts.neighbors.get(key, True)]
        return {facts.name, *facts.voters, *(report.voter for report in reports if report is not None)}

    def _are_lost(self) -> bool:
        """Return whether most voters are gone for good. A node that is only down is still a neighbor."""
        decided, facts = self.decided(), self._facts
        assert decided is not None
        names = {key: peer.report and peer.report.voter for key, peer in self._peers.items() if key in facts.neighbors}
        down = [one for one in decided.voters if is_node(one) and names.get(voter_id(one), "") in (None, one)]
        return not is_majority(decided, self._present_voters().union(down))

    def _propose(self) -> list[tuple[str, UsersMessage]]:
        facts, decided, proposer = self._facts, self.decided(), self._proposer
        assert decided is not None
        changes, proposal = self.open_changes(), proposer.proposal
        is_stale = not decided.voters or not self._present_voters().issuperset(decided.voters)
        if changes or (is_stale and facts.leads and (proposal is not None or facts.now_ms >= self._renew_at_ms)):
            if proposal is None or proposal.voters != facts.voters:
                author = Member(self._run_id, changes[-1].command if changes else decided.primary.data_id)
                users = packed(self._after(changes))
                self._proposed = Record(decided.id, decided.version + 1, author, (), facts.voters, users), changes
                proposer.nodes_majority = (1 + len(facts.neighbors)) // 2 + 1
                proposer.propose(self._proposed[0])
                self._renew_at_ms = facts.now_ms + _RENEW_MS
        elif proposal is not None:
            proposer.reset(decided)
        if proposer.is_busy():
            self._wake_at(facts.now_ms + RESEND_MS // 5)
        request = proposer.due_request(facts.now_ms)
        if request is None:
            return []
        self._vote(request, facts.now_ms)
        has_node_voters = any(map(is_node, (*decided.voters, *facts.voters)))
        nodes = [key for key, is_reached in facts.neighbors.items() if is_reached and has_node_voters]
        return [(key, UsersMessage(request)) for key in (*nodes, *facts.sentinels)]

    def _ask(self) -> list[tuple[str, UsersMessage]]:
        """Send the latest version to those that lack it, and ask those that have not reported."""
        facts, decided, messages = self._facts, self.decided(), []
        for key, peer in self._peers.items() if facts.voters else ():
            if decided is None:
                is_asked = key in facts.neighbors and (peer.report is None or (facts.leads and facts.may_share))
            else:
                told = None if peer.report is None else peer.report.vote.decided
                is_asked = told is None or _replaces(decided, told)
            if not is_asked:
                continue
            period_ms = _COMPARE_MS if decided is None and peer.report is not None else RESEND_MS
            if facts.neighbors.get(key, True) and (peer.asked_ms is None or facts.now_ms >= peer.asked_ms + period_ms):
                peer.asked_ms = facts.now_ms
                messages.append((key, UsersMessage(Request(decided))))
            self._wake_at(facts.now_ms + period_ms)
        return messages

    def _answer(self, own_users: Callable[[], Lines]) -> list[tuple[str, UsersMessage]]:
        """Report what is saved. Outside a cluster, only the primary reaches all replicas, so it answers for them."""
        facts = self._facts
        askers = {key: peer.request for key, peer in self._peers.items() if peer.request is not None}
        if not askers or (self.state.vote != self._saved.vote and not self.save_error):
            return []
        if not (facts.cluster_id or facts.primary or self._has_spread(_RELAY_MS)):
            askers = {key: request for key, request in askers.items() if request.ballot != NO_BALLOT}
        own = own_users() if facts.may_share and self.decided() is None else None
        digests = () if own is None else (digest(packed(self._reference or own)), digest(packed(own)))
        for key in askers:
            self._peers[key].request = None
        return [(key, UsersMessage(None, Report(facts.name, self._saved.vote), digests)) for key in askers]


def _replaces(record: Record, known: Record) -> bool:
    """Two groups of nodes can begin apart. Their records become one if the users are equal, or one is declared."""
    if record.id == known.id or max(record.version, known.version) >= _DECLARED:
        return record.version > known.version
    return record.users == known.users and record.id < known.id


def _is_same_record(record: Record | None, known: Record | None) -> bool:
    return record is not None and known is not None and record.id == known.id


def users_of(record: Record | None) -> tuple[str, ...]:
    return () if record is None else record.users
