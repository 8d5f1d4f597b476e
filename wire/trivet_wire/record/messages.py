"""The record, the two messages about it, and their form as one line of JSON.

A sentinel sends `REPLCONF RECORD report` to a node. From then on the node may push `[record, group, request]` on
that connection, between two replies. Readers ignore fields that they do not know. Parse functions raise ValueError.
"""

import json
from typing import Any, Final, NamedTuple, TypeVar

import attrs

PUSH: Final = b"record"
VOTERS_MIN: Final = 3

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

    def successor(self, primary: Member, members: tuple[Member, ...]) -> "Record":
        """Return the next version, with the same voters."""
        return attrs.evolve(self, version=self.version + 1, primary=primary, members=members)


class Ballot(NamedTuple):
    """One attempt to decide a version. `proposer` differs for each start of each node."""

    round: int
    proposer: str


NO_BALLOT: Final = Ballot(0, "")


@attrs.frozen
class Vote:
    """What a sentinel saves: the latest decided record that it knows, and its part in deciding the next version."""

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


@attrs.frozen
class Report:
    """From a sentinel, about one group: after each request, and whenever a field changes."""

    # The sentinel's ID, a hyphen, and a random number that is saved and lost together with its votes.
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
    # A shard of the group's cluster has members. Sentinels of release 0.10 do not send this field.
    is_cluster_synchronous: bool = False


def version_of(record: Record | None) -> int:
    return 0 if record is None else record.version


def sentinel_id(voter: str) -> str:
    return voter.partition("-")[0]


def encode(value: Record | Vote | Request | Report) -> str:
    return json.dumps(value, separators=(",", ":"), default=_fields_of)


def _fields_of(value: attrs.AttrsInstance) -> dict[str, object]:
    return attrs.asdict(value, recurse=False)


def parse_record(text: str | bytes) -> Record:
    return _record(_load(text))


def parse_vote(text: str | bytes) -> Vote:
    return _vote(_load(text))


def parse_request(text: str | bytes) -> Request:
    fields = _load(text)
    decided = _optional_record(fields, "decided")
    return Request(decided, _ballot(fields, "ballot"), _successor(fields, "proposal", decided))


def parse_report(text: str | bytes) -> Report:
    fields = _load(text)
    return Report(
        _field(fields, "voter", str),
        _vote(fields.get("vote")),
        _field(fields, "group", str),
        _field(fields, "shard_id", str),
        _names(fields, "peers"),
        _field(fields, "down_after_ms", int),
        _names(fields, "wanted_voters"),
        _field(fields, "is_to_primary", bool),
        fields.get("is_cluster_synchronous") is True,
    )


def _load(text: str | bytes) -> dict[str, Any]:
    try:
        return _checked(json.loads(text), "message", dict)
    except RecursionError as error:
        raise ValueError("the message is nested too deeply") from error


def _checked(value: object, name: str, kind: type[_T]) -> _T:
    # Texts appear in INFO and in logs.
    is_bad = (isinstance(value, str) and not value.isprintable()) or (isinstance(value, int) and abs(value) >= 2**63)
    if is_bad or not isinstance(value, kind):
        raise ValueError(f"'{name}' is missing or not valid")
    return value


def _field(fields: object, name: str, kind: type[_T]) -> _T:
    return _checked(fields.get(name) if isinstance(fields, dict) else None, name, kind)


def _names(fields: object, name: str) -> tuple[str, ...]:
    return tuple(_checked(one, name, str) for one in _field(fields, name, list))


def _ballot(fields: object, name: str) -> Ballot:
    number, proposer = _field(fields, name, list)
    return Ballot(_checked(number, name, int), _checked(proposer, name, str))


def _member(fields: object) -> Member:
    node, data_id, address = (_field(fields, name, str) for name in ("node", "data_id", "address"))
    return Member(node, data_id, address, _field(fields, "returned_offset", int))


def _record(fields: object) -> Record:
    return Record(
        _field(fields, "id", str),
        _field(fields, "version", int),
        _member(_field(fields, "primary", dict)),
        tuple(_member(one) for one in _field(fields, "members", list)),
        _names(fields, "voters"),
    )


def _optional_record(fields: dict[str, Any], name: str) -> Record | None:
    return None if fields.get(name) is None else _record(fields[name])


def _successor(fields: dict[str, Any], name: str, decided: Record | None) -> Record | None:
    record = _optional_record(fields, name)
    if record is not None and record.version != version_of(decided) + 1:
        raise ValueError(f"'{name}' is not the next version")
    return record


def _vote(value: object) -> Vote:
    fields = _checked(value, "vote", dict)
    decided = _optional_record(fields, "decided")
    accepted = _successor(fields, "accepted", decided)
    return Vote(decided, _ballot(fields, "promised"), _ballot(fields, "accepted_in"), accepted)
