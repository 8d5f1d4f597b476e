"""The questions that a coordinator asks a primary, and their answers <-> bytes.

    question       what the primary does                                              answer
    Compare        sends its catalog, unless it has the same digest                   Entries, Same
    Store          stores the entries that are newer than its own                     Same
    Decide         makes a change to the catalog, as a lone node would                Entries, Refused
    ShardRequest   runs a query, or deletes documents, in some slots                  ShardResponse
    Confirm        checks that its slot table has not changed since a ShardRequest    Same

The answer to any question can also be Later. A message is a RESP array: the number of the question, the name of the
class, and its fields in the order below. Numbers are decimal, sets of slots are ranges, and a list is a RESP array
inside one string. A reader skips further fields.

Until a primary can answer a long query, it sends Working, so that the coordinator keeps waiting. A coordinator that no
longer needs the answer replies Cancel. Both have the number of the question.
"""

from collections.abc import Callable
from typing import Any, Final, NamedTuple, NewType, get_args

from trivet_node.cluster.slots import format_slots, parse_slots
from trivet_node.search.catalog import Entry
from trivet_wire.replies import encode_command
from trivet_wire.requests import ANY_BULK_LEN, ProtocolError, RequestParser

# A set of slots (cluster/slots.py).
Slots = NewType("Slots", int)
NO_SLOTS: Final = Slots(0)

# Which of the wanted slots a ShardRequest is for: those that the primary owns and keeps; those that it moves key by key
# to one target; those that it gets key by key.
AS_OWNER: Final = b"owner"
AS_SOURCE: Final = b"source"
AS_TARGET: Final = b"target"


class Compare(NamedTuple):
    digest: bytes
    # The answer is Later if the primary could not store entries now.
    must_be_writable: bool


class Store(NamedTuple):
    entries: bytes


class Decide(NamedTuple):
    # The origin of the new entries. If the catalog has them already, the question is a repetition.
    change_id: bytes
    arguments: list[bytes]
    # The patterns of the keys that the caller may use; None: all keys.
    rights: list[bytes] | None = None


class ShardRequest(NamedTuple):
    # A query, or FT.DROPINDEX to delete the documents.
    arguments: list[bytes]
    # The patterns of the keys that the caller may use; None: all keys.
    rights: list[bytes] | None
    # The version of the index that the coordinator knows.
    version: bytes
    # The coordinator's defaults for a query.
    dialect: int = 0
    timeout_ms: int = 0
    role: bytes = AS_OWNER
    slots: Slots = NO_SLOTS
    # For a target: the keys that the source has answered for.
    hidden: list[bytes] | None = None
    # The primary refuses the question if it has waited behind others for longer. 0: no limit.
    queue_limit_ms: int = 0
    # The part needs no fields if a cursor can make its rows later.
    may_defer_rows: bool = False
    # For a read of such a cursor: the keys whose rows are wanted.
    cursor_keys: list[bytes] | None = None
    # Whether the coordinator understands Working.
    accepts_working: bool = False


class Confirm(NamedTuple):
    table_version: bytes


class Same(NamedTuple):
    pass


class Working(NamedTuple):
    pass


class Cancel(NamedTuple):
    pass


class Entries(NamedTuple):
    entries: bytes


class Refused(NamedTuple):
    error: bytes


class Later(NamedTuple):
    """The primary cannot answer now. `reason` continues a sentence that begins with the node."""

    reason: bytes
    # The primary builds the index, so that waiting will help.
    is_building: bool = False


class ShardResponse(NamedTuple):
    # The slots that this answer stands for.
    slots: Slots
    # Empty if the primary has no such index.
    version: bytes
    # The FT.CREATE of the index, if the coordinator knows another version.
    definition: list[bytes] | None = None
    # The command's error, or else the encoded part.
    error: bytes = b""
    part: bytes = b""
    # For FT.INFO: how much of the index is built, and the number of its queries.
    built_percent: int = 100
    uses: int = 0
    # From an owner: the wanted slots that it moves key by key.
    open_slots: Slots = NO_SLOTS
    # From a source: the target, the keys of these slots that it has, and the argument of Confirm.
    target_id: bytes = b""
    keys: list[bytes] | None = None
    table_version: bytes = b""
    # Whether the primary has used `may_defer_rows`.
    has_deferred_rows: bool = False


Question = Compare | Store | Decide | ShardRequest | Confirm
Answer = Same | Entries | Refused | Later | ShardResponse
Message = Question | Answer | Working | Cancel

_KINDS: Final[dict[bytes, Any]] = {kind.__name__.upper().encode(): kind for kind in get_args(Message)}
_EMPTY_LIST: Final = b"*0\r\n"


def version_of(entry: Entry | None) -> bytes:
    """Return what tells an index from all others, and from its other versions; empty for a missing index."""
    return b"" if entry is None else b"%d %b %b" % (entry.counter, entry.origin, entry.name)


def encode(number: int, message: Message) -> bytes:
    """Return the bytes of a question with this number, or of its answer."""
    kinds = type(message).__annotations__.values()
    fields = [_CODECS[kind][0](value) for kind, value in zip(kinds, message, strict=True)]
    return encode_command([b"%d" % number, type(message).__name__.upper().encode(), *fields])


def decode(data: bytes) -> tuple[int, Message]:
    """Return the number of the question, and the message. Raises ValueError."""
    number, name, *fields = _decode_list(data)
    if name not in _KINDS:
        raise ValueError(f"unknown message {name[:32]!r}")
    kinds = list(_KINDS[name].__annotations__.values())
    values = [_CODECS[kind][1](field) for kind, field in zip(kinds, fields[: len(kinds)], strict=True)]
    return int(number), _KINDS[name](*values)


def _encode_list(words: list[bytes] | None) -> bytes:
    if words is None:
        return b""
    return encode_command(words) if words else _EMPTY_LIST


def _decode_list(data: bytes) -> list[bytes]:
    if data == _EMPTY_LIST:
        return []
    parser = RequestParser(bulk_max=ANY_BULK_LEN)
    parser.feed(data)
    try:
        words = parser.next()
    except ProtocolError as error:
        raise ValueError(str(error)) from error
    if words is None:
        raise ValueError("an incomplete list")
    return words


# For each type of a field, the functions that encode and decode it.
_CODECS: Final[dict[object, tuple[Callable[[Any], bytes], Callable[[bytes], object]]]] = {
    bytes: (bytes, bytes),
    int: (lambda number: b"%d" % number, int),
    bool: (lambda flag: b"%d" % flag, lambda data: data == b"1"),
    Slots: (lambda slots: format_slots(slots).encode(), lambda data: parse_slots(data.decode())),
    list[bytes]: (_encode_list, _decode_list),
    list[bytes] | None: (_encode_list, lambda data: _decode_list(data) if data else None),
}
