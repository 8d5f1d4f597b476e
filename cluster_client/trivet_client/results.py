"""The results of commands that have several parts. `V` is bytes, or str with decode_responses."""

import json
from collections.abc import Iterator
from typing import Any, Generic, NamedTuple, TypeVar

from attrs import frozen

V = TypeVar("V", bytes, str)


class StreamEntry(NamedTuple, Generic[V]):
    """An entry of a stream. `fields` is empty if the entry was deleted while it was pending."""

    id: V
    fields: dict[V, V]


class DeliveredEntry(NamedTuple, Generic[V]):
    """An entry from XREADGROUP with CLAIM: the milliseconds since its last delivery, and its earlier deliveries.

    Both are 0 unless the entry was claimed.
    """

    id: V
    fields: dict[V, V]
    time_since_delivered: int = 0
    times_delivered: int = 0


@frozen
class StreamInfo(Generic[V]):
    """The result of XINFO STREAM. `entries_added` includes deleted entries."""

    length: int
    groups: int
    entries_added: int
    last_generated_id: V
    max_deleted_entry_id: V
    first_entry: StreamEntry[V] | None
    last_entry: StreamEntry[V] | None


@frozen
class GroupInfo(Generic[V]):
    """A consumer group. `lag` counts the entries that it has yet to read. None means that the server cannot tell."""

    name: V
    consumers: int
    pending: int
    last_delivered_id: V
    entries_read: int | None
    lag: int | None


@frozen
class ConsumerInfo(Generic[V]):
    """A consumer of a group."""

    name: V
    pending: int
    idle_ms: int


@frozen
class PendingSummary(Generic[V]):
    """A group's unacknowledged entries: their number, their lowest and highest ID, and their number by consumer."""

    pending: int
    min: V | None
    max: V | None
    consumers: dict[V, int]


@frozen
class PendingEntry(Generic[V]):
    """An entry that a consumer received `idle_ms` ago and has not acknowledged."""

    id: V
    consumer: V
    idle_ms: int
    times_delivered: int


class Position(NamedTuple):
    """A place on Earth, in degrees."""

    longitude: float
    latitude: float


@frozen
class GeoMatch(Generic[V]):
    """A member that a search has found. Parts that the caller has not asked for are None, and unpacking skips them."""

    member: V
    distance: float | None = None
    hash: int | None = None
    position: Position | None = None

    def __iter__(self) -> Iterator[Any]:
        return (part for part in (self.member, self.distance, self.hash, self.position) if part is not None)


@frozen
class LcsMatch:
    """A run of bytes that two values share, with its first and last offset in each."""

    one: tuple[int, int]
    other: tuple[int, int]
    length: int


@frozen
class LcsMatches:
    """The runs of a longest common subsequence, from the last to the first, and its whole length."""

    matches: list[LcsMatch]
    length: int


@frozen
class Function(Generic[V]):
    """A function for FCALL."""

    name: V
    description: V | None
    flags: set[V]


@frozen
class Library(Generic[V]):
    """A library of functions. `code` is None unless the caller has asked for it."""

    name: V
    engine: V
    functions: list[Function[V]]
    code: V | None


@frozen
class SlowCommand(Generic[V]):
    """An entry of the slow log. The server shortens long arguments."""

    id: int
    unix_s: int
    duration_us: int
    arguments: list[V]
    client_address: V
    client_name: V


@frozen
class User(Generic[V]):
    """A user's rights, in the syntax of ACL SETUSER. `passwords` are SHA-256 hashes."""

    flags: set[V]
    passwords: list[V]
    commands: V
    keys: V
    channels: V
    selectors: list[dict[V, V]]


class Document(NamedTuple, Generic[V]):
    """A match of FT.SEARCH. `score` is None unless it was asked for. All values in `fields` are text."""

    key: V
    score: float | None
    fields: dict[str, V]

    @property
    def value(self) -> Any:
        """The JSON document as a Python value. Raises KeyError if the search has not returned the path `$`."""
        return json.loads(self.fields["$"])


@frozen
class SearchResult(Generic[V]):
    """The result of FT.SEARCH. `total` counts all matches, also those outside `offset` and `count`."""

    total: int
    documents: list[Document[V]]


class IndexField(NamedTuple):
    """A field of an index. `type` is a word such as `TAG`."""

    name: str
    path: str
    type: str


@frozen
class IndexInfo(Generic[V]):
    """The result of FT.INFO. `failures` counts values that did not fit their fields. `reply` is the whole reply."""

    name: V
    on: str
    prefixes: list[V]
    fields: list[IndexField]
    documents: int
    failures: int
    is_indexing: bool
    reply: dict[str, Any]
