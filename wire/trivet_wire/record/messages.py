"""The record, the two messages about it, and their form as one line of JSON.

A sentinel sends `REPLCONF RECORD report` to a node. From then on the node may push `[record, group, request]` on
that connection, between two replies. The nodes of a cluster exchange the same two messages over their bus.
Readers ignore fields that they do not know. Parse functions raise ValueError.
"""

import json
from typing import Final, NamedTuple, TypeVar

import attrs

from trivet_wire.json_messages import ADDED_LATER, convert, load, load_checked, with_checksum

PUSH: Final = b"record"
# It stands for PUSH, and on the bus for the shard's ID, if the message is about the users that nodes share.
USERS: Final = b"users"
VOTERS_MIN: Final = 3
_OPTIONAL: Final = (
    "decided",
    "accepted",
    "proposal",
    "watermark",
    "working_primary",
    "misses_primary",
    "derives_limits",
    "replaces_voters",
    "member",
    "primary_silent_ms",
    "candidacy",
    "offered_offset",
)
# The random part of a voter's name begins with this if the voter is a node.
NODE_MARK: Final = "node"

_T = TypeVar("_T")


@attrs.frozen
class Member:
    """A node with one state of its files. Comparisons ignore the other fields. `address` is `host:port`."""

    node: str
    data_id: str
    address: str = attrs.field(default="", eq=False)
    # The replication offset with which it has returned from a power failure; -1: it has not.
    returned_offset: int = attrs.field(default=-1, eq=False)


@attrs.frozen
class Record:
    """One version of a shard's record. `members` includes the primary. Without members, the mode is off."""

    id: str
    version: int
    primary: Member
    members: tuple[Member, ...]
    voters: tuple[str, ...]
    # Only in the record of shared users, which has no members. Its `primary` names the proposer and the command.
    users: tuple[str, ...] = attrs.field(default=(), metadata=ADDED_LATER)

    def successor(self, primary: Member, members: tuple[Member, ...]) -> "Record":
        """Return the next version, with the same voters."""
        return attrs.evolve(self, version=self.version + 1, primary=primary, members=members)


class Ballot(NamedTuple):
    """One attempt to decide a version. `proposer` differs for each start of each node."""

    round: int
    proposer: str


NO_BALLOT: Final = Ballot(0, "")


class Watermark(NamedTuple):
    """How far a shard has come: all members of `version` have stored the write that ends at `offset`.

    `history_ids` are replication IDs under which the stream has that write. Offsets alone cannot be compared, because
    an accepted loss or an edit lets them begin again.
    """

    version: int
    offset: int
    history_ids: tuple[str, ...]


@attrs.frozen
class Vote:
    """What a voter saves: the latest decided record that it knows, and its part in deciding the next version."""

    decided: Record | None = None
    promised: Ballot = NO_BALLOT
    accepted_in: Ballot = NO_BALLOT
    accepted: Record | None = None


@attrs.frozen
class Request:
    """From a node: `decided` is decided. With a ballot: promise it. With a proposal too: accept that."""

    decided: Record | None
    ballot: Ballot = NO_BALLOT
    proposal: Record | None = None
    # From the primary: remember this.
    watermark: Watermark | None = None
    # From a member: a message of the primary is overdue, so find out whether it answers.
    misses_primary: bool = False


@attrs.frozen
class Report:
    """From a sentinel or a node, about one shard: after each request, and whenever a field changes."""

    # The sender's ID, a hyphen, and a random number that is saved and lost together with its votes.
    voter: str
    vote: Vote
    group: str = ""
    # Empty outside a cluster.
    shard_id: str = ""
    # The IDs of the group's other sentinels.
    peers: tuple[str, ...] = ()
    down_after_ms: int = 0
    # An operator wants these voters in place of those of `vote.decided`.
    wanted_voters: tuple[str, ...] = ()
    # The sentinel regards the receiver as the group's primary.
    is_to_primary: bool = False
    # A shard of the group's cluster has members.
    is_cluster_synchronous: bool = False
    # The run ID of the record's primary, if that works and the receiver is another node.
    working_primary: str = ""
    # The latest that the sentinel knows. It changes with each write, so it causes no report of its own.
    watermark: Watermark | None = attrs.field(default=None, eq=False)
    # No user has chosen `down_after_ms`, so it is only the longest limit of silence: see silence.py.
    derives_limits: bool = False
    # The sentinel's `replace-lost-voters`. None from a sentinel of 0.11.
    replaces_voters: bool | None = None
    # From a node: its ID in records, and in the answer to an alert, for how long the primary has owed it an answer.
    member: str = ""
    primary_silent_ms: int = 0
    # From a member that cannot reach a quorum itself: its proposal to replace the primary.
    candidacy: Record | None = None
    # From a member that misses the primary of this shard, and would take over: the offset of its data.
    offered_offset: int = -1


@attrs.frozen
class UsersMessage:
    """A request or a report about the record of shared users."""

    request: Request | None
    report: Report | None = None
    # From a node that could share its users, but has no record: see the node's server/users/machine.py.
    digests: tuple[str, ...] = ()


def version_of(record: Record | None) -> int:
    return 0 if record is None else record.version


def members_of(record: Record | None) -> tuple[Member, ...]:
    return () if record is None else record.members


def member_nodes(record: Record | None) -> set[str]:
    return {member.node for member in members_of(record)}


def later(known: Watermark | None, told: Watermark | None) -> Watermark | None:
    """Return the later one of two watermarks of the same record; `told` if they are at the same point."""
    return known if told is None or (known is not None and known[:2] > told[:2]) else told


def voter_id(voter: str) -> str:
    return voter.partition("-")[0]


def is_node(voter: str) -> bool:
    return voter.partition("-")[2].startswith(NODE_MARK)


def encode(value: Record | Request | Report | UsersMessage) -> str:
    return json.dumps(value, separators=(",", ":"), default=_fields_of)


def _fields_of(value: attrs.AttrsInstance) -> dict[str, object]:
    return attrs.asdict(value, recurse=False)


def parse_record(text: str | bytes) -> Record:
    return _parse(text, Record)


def encode_votes(votes: dict[str, Vote], token: str) -> dict[str, str]:
    """Return the text to save for each vote of a sentinel.

    The checksum also covers the random part of the voter's name and the number of votes, so that a sentinel cannot
    keep its name after it has lost one vote.
    """
    fields = {name: with_checksum(attrs.asdict(vote), f"{token} {len(votes)}") for name, vote in votes.items()}
    return {name: json.dumps(each, separators=(",", ":")) for name, each in fields.items()}


def parse_vote(text: str | bytes, token: str, count: int) -> Vote:
    """Read one of the `count` results of encode_votes()."""
    vote = convert(load_checked(text, f"{token} {count}"), Vote, _OPTIONAL)
    check(vote)
    return vote


def parse_request(text: str | bytes) -> Request:
    return _parse(text, Request)


def parse_report(text: str | bytes) -> Report:
    return _parse(text, Report)


def parse_users_message(text: str | bytes) -> UsersMessage:
    return _parse(text, UsersMessage)


def _parse(text: str | bytes, kind: type[_T]) -> _T:
    value = convert(load(text), kind, _OPTIONAL)
    check(value)
    return value


def check(value: object, name: str = "") -> None:
    """Raise ValueError for what the types allow, but no server sends.

    Texts appear in INFO and in logs, and the numbers of compiled code have 64 bits.
    """
    match value:
        case str() if not value.isprintable():
            raise ValueError(f"'{name}' is missing or not valid")
        case int() if abs(value) >= 2**63:
            raise ValueError(f"'{name}' is missing or not valid")
        case (
            Vote(decided, accepted=Record(version=version))
            | Request(decided, proposal=Record(version=version))
            | Report(vote=Vote(decided), candidacy=Record(version=version))
        ):
            if version != version_of(decided) + 1:
                raise ValueError("the proposal is not the next version")
        case tuple():
            for item in value:
                check(item, name)
    if attrs.has(kind := type(value)):
        for field in attrs.fields(kind):
            check(getattr(value, field.name), field.name)
