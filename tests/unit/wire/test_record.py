"""The voting on a record, with competing nodes and messages that are lost, repeated and reordered."""

import json
from random import Random

import attrs
import pytest

from trivet_wire.record import acceptor, proposer
from trivet_wire.record.messages import (
    NO_BALLOT,
    Ballot,
    Member,
    Record,
    Report,
    Request,
    Vote,
    encode,
    member_nodes,
    parse_report,
    parse_request,
    version_of,
)
from trivet_wire.record.proposer import Proposer, decided_addition

SEEDS = range(60)
MEMBER = Member("node", "data", "[::1]:6379", 7)
RECORD = Record("id", 1, MEMBER, (MEMBER,), ("a", "b", "c"))
REPORT = Report("a", Vote(RECORD, Ballot(2, "n"), Ballot(1, "n"), RECORD.successor(MEMBER, ())), "m", "", ("b",), 5)


MEMBERS = tuple(Member(str(index), "data") for index in range(3))


class Voting:
    """Three nodes and five sentinels. Every proposal differs, and names other voters and members."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.now_ms = 0
        self.votes = {name: Vote() for name in "abcde012"}
        self.nodes = [Proposer(str(index), self.random) for index in range(3)]
        self.messages: list[tuple[int, str, Request | Report]] = []
        self.decided: dict[int, Record] = {}

    def run(self) -> None:
        for _ in range(2000):
            index = self.random.randrange(3)
            chance = self.random.random()
            if chance < 0.005:
                # It restarts with an earlier record, or with none.
                saved = self.random.choice([None, *self.decided.values()])
                self.nodes[index] = Proposer(f"{index}-{self.now_ms}", self.random, saved)
            elif chance < 0.3 and not self.nodes[index].is_busy():
                self.begin(self.nodes[index])
            self.step(loss=0.15)
        for _ in range(20_000):
            if not any(node.is_busy() for node in self.nodes):
                return
            self.step(loss=0)
        pytest.fail("proposals do not end in a healthy network")

    def begin(self, node: Proposer) -> None:
        members = tuple(self.random.sample(MEMBERS, self.random.choice((1, 2, 2, 3))))
        voters = tuple(self.random.sample("abcde", self.random.choice((3, 3, 4, 5))))
        node.propose(Record("id", version_of(node.record) + 1, Member("node", str(self.now_ms)), members, voters))

    def step(self, loss: float) -> None:
        self.now_ms += 2
        if self.messages:
            message = self.messages.pop(self.random.randrange(len(self.messages)))
            if self.random.random() < loss:
                self.messages.append(message)
            if self.random.random() >= loss:
                self.deliver(*message)
        for index, node in enumerate(self.nodes):
            if request := node.due_request(self.now_ms):
                names = sorted(member_nodes(node.record)) if node.is_for_members() else self.votes
                self.messages += [(index, name, request) for name in names]

    def deliver(self, index: int, name: str, message: Request | Report) -> None:
        if isinstance(message, Request):
            self.votes[name] = acceptor.answer(self.votes[name], message)
            self.messages.append((index, name, Report(name, self.votes[name], member=name * name.isdigit())))
            return
        node = self.nodes[index]
        node.receive(message, self.now_ms, lacks_voters=index == 0)
        for record in (node.record, decided_addition(node.record, [Report(*each) for each in self.votes.items()])):
            if record is not None:
                assert self.decided.setdefault(record.version, record) == record, "disagreement"


def run_all() -> int:
    """Return how many versions were decided."""
    votings = [Voting(seed) for seed in SEEDS]
    for voting in votings:
        voting.run()
    return sum(len(voting.decided) for voting in votings)


@pytest.mark.long
def test_each_version_is_decided_once() -> None:
    assert run_all() > 5 * len(SEEDS)


_answer, _agreed_members = acceptor.answer, Proposer._agreed_members
MISTAKES = {
    "promise": (acceptor, "answer", lambda vote, request: _answer(attrs.evolve(vote, promised=NO_BALLOT), request)),
    "save": (acceptor, "answer", lambda vote, request: _answer(Vote(vote.decided), request)),
    "adopt": (Proposer, "_earlier_proposal", lambda _: None),
    "majority": (proposer, "is_majority", lambda record, voters: record and len({*voters} & {*record.voters}) > 0),
    "a member in each quorum": (Proposer, "_agreed_members", lambda self: _agreed_members(self) or {"none"}),
    "old voters decide": (Proposer, "_has_quorum", lambda self, _: proposer.is_majority(self.proposal, self._agreed)),
}


@pytest.mark.parametrize("rule", MISTAKES)
def test_each_rule_is_needed(rule: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*MISTAKES[rule])
    with pytest.raises(AssertionError, match="disagreement"):
        run_all()


def test_the_first_version_needs_all_its_voters() -> None:
    node = Proposer("n", Random(1))
    node.propose(RECORD)
    for now_ms, names in enumerate(("ab", "abd", "c", "abd", "c")):
        request = node.due_request(1000 * now_ms)
        assert request is not None
        for name in names:
            node.receive(Report(name, acceptor.answer(Vote(), request)), 1000 * now_ms)
    assert node.record == RECORD


@pytest.mark.parametrize(
    ("names", "lacks_voters", "is_quorum"),
    [("ab0", False, True), ("abc", False, False), ("a01", False, False), ("01", True, True), ("a0", True, False)],
)
def test_a_quorum_is_most_voters_with_a_member_or_all_members(names, lacks_voters, is_quorum) -> None:
    record = attrs.evolve(RECORD, members=MEMBERS[:2])
    node = Proposer("n", Random(1), record)
    node.propose(record.successor(MEMBER, MEMBERS[:1]))
    vote = acceptor.answer(Vote(record), node.due_request(0))
    for name in names:
        node.receive(Report(name, vote, member=name), 0, lacks_voters=lacks_voters)
    assert node.has_promises() == is_quorum


def test_a_proposal_goes_on_if_the_clock_is_set_back() -> None:
    node = Proposer("n", Random(1))
    node.propose(RECORD)
    request = node.due_request(100_000)
    assert node.due_request(100_001) is None
    assert node.due_request(50_000) == request is not None


def test_messages_keep_all_fields() -> None:
    assert encode(parse_report(encode(REPORT))) == encode(REPORT)
    request = Request(None, Ballot(1, "n"), RECORD)
    assert parse_request(encode(request)) == request
    assert parse_report(json.dumps({**attrs.asdict(REPORT), "later": 1})) == REPORT


def test_damaged_messages_are_refused() -> None:
    changes = [('"version":2', '"version":3'), ('[2,"n"]', "[2]"), ('"id":"id"', '"id":"a\\r\\n"'), ('["b"]', "[1]")]
    changes += [(f'"{name}"', '"other"') for name in ("promised", "accepted_in", "returned_offset", "peers")]
    for text in (b"", b"\xff", "[]", "{}", "[" * 100_000, *(encode(REPORT).replace(*change) for change in changes)):
        with pytest.raises(ValueError, match=r"."):
            parse_report(text)
