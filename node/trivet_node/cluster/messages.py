"""Messages of the cluster bus <-> bytes.

A message is a RESP array of bulk strings: the kind, the header, and further parts.

    PING PONG MEET   gossip: a record for each node mentioned
    FAIL             the ID of the failed node
    UPDATE           the record of a node that has a newer claim on slots than the receiver
    MFSTART          a replica's request to its primary to pause writes for a manual failover; the number of the request
    MFPAUSED         the primary has paused writes; the number of the request, the end of the replication stream
    PUBLISH          channel, message
    PUBLISHSHARD     shard channel, message
    AUTH-REQ         a replica's vote request; "forced" if the primary need not have failed
    AUTH-ACK         a vote
    CLAIM-REQ        a returned primary's request to confirm its claim on slots; the time of the request
    CLAIM-ACK        the confirmation; the time of the request
    SEARCH           a chunk of a search message (search_transport.py): its offset, the message's size, the bytes.
                     Without parts: the sender has dropped a chunk, because it does not know the receiver
    RECORD           a shard's ID, and a message about its configuration (trivet_wire/record/): a request if the sender
                     has opened the link, and otherwise a report

The header and the records are words `name=value`, separated by spaces. A reader skips unknown names, so that nodes of
different versions understand each other. Names that start with `x-` are metadata that nodes publish about themselves.
`kinds` lists the kinds that the sender understands beyond the basic ones (versions.py).
`recent` says that the sender runs release 0.11 or later (versions.py).
`search` is a digest of the sender's index definitions, if it has any.
`stream` is the replication ID of a primary that has paused writes for a manual failover.
`written` is the position of the last write of an idle primary: in its own header, and in reports of its failure.
(Redis Cluster has the same messages in binary form: "Heartbeat packet content".)
"""

from typing import Final, final

from trivet_node.cluster.nodes import (
    MYSELF,
    PRIMARY,
    REPLICA,
    ClusterNode,
    format_flags,
    is_id,
    parse_flags,
)
from trivet_node.cluster.slots import SlotTable, format_slots, parse_slots, slots_by_node
from trivet_wire.addresses import fits_in_address
from trivet_wire.lineage import format_lineage, parse_lineage
from trivet_wire.replies import encode_command

PING: Final = "ping"
PONG: Final = "pong"
MEET: Final = "meet"
FAIL: Final = "fail"
PUBLISH: Final = "publish"
AUTH_REQUEST: Final = "auth-req"
AUTH_ACK: Final = "auth-ack"
UPDATE: Final = "update"
MANUAL_START: Final = "mfstart"
MANUAL_PAUSED: Final = "mfpaused"
PUBLISH_SHARD: Final = "publishshard"
CLAIM_REQUEST: Final = "claim-req"
CLAIM_ACK: Final = "claim-ack"
SEARCH: Final = "search"
RECORD: Final = "record"

# In the order of CLUSTER INFO.
KINDS: Final = (
    PING,
    PONG,
    MEET,
    FAIL,
    PUBLISH,
    AUTH_REQUEST,
    AUTH_ACK,
    UPDATE,
    MANUAL_START,
    MANUAL_PAUSED,
    PUBLISH_SHARD,
    CLAIM_REQUEST,
    CLAIM_ACK,
    SEARCH,
    RECORD,
)
# The kinds that every version understands. This list never changes.
BASIC_KINDS: Final = (PING, PONG, MEET, FAIL, PUBLISH, AUTH_REQUEST, AUTH_ACK, UPDATE, PUBLISH_SHARD)
_ANNOUNCEMENT: Final = "kinds=" + ",".join([kind for kind in KINDS if kind not in BASIC_KINDS])
HEARTBEATS: Final = (PING, PONG, MEET)
PUBLISHING: Final = (PUBLISH, PUBLISH_SHARD)
# How many numbers the messages of a manual failover have.
_MANUAL_PARTS: Final[dict[str, int]] = {MANUAL_START: 1, MANUAL_PAUSED: 2}
_METADATA: Final = "x-"
_PORT_MAX: Final = 65535
_DOUBT_MAX: Final = 9
_KNOWN_RECORDS_MAX: Final = 1000
# A node's header, its record in gossip, and room for changes.
_KNOWN_RECORDS_PER_NODE: Final = 3


class MessageError(ValueError):
    """Invalid message on the cluster bus. The text contains the reason."""


@final
class NodeRecord:
    """The record of one node in a message. Fields that the message omits are empty."""

    def __init__(self) -> None:
        self.id: str = ""
        self.shard_id: str = ""
        self.host: str = ""
        self.port: int = 0
        self.bus_port: int = 0
        self.hostname: str = ""
        self.flags: int = 0
        self.primary_id: str = ""
        self.config_epoch: int = 0
        self.offset: int = 0
        self.is_synced: bool = False
        self.history_id: str = ""
        self.earlier_ids: dict[str, int] = {}
        self.idle_at: str = ""
        self.is_loading: bool = False
        self.slots: int = 0
        # How doubtful a primary's claim on its slots is (epochs.py).
        self.doubt: int = 0
        # The open slots of a primary, for its replicas: the slots that move to or from each node.
        self.migrating: dict[str, int] = {}
        self.importing: dict[str, int] = {}
        self.current_epoch: int = 0
        self.kinds: list[str] = []
        self.is_recent: bool = False
        self.search_digest: str = ""
        self.stream_id: bytes = b""
        self.metadata: dict[str, str] = {}


@final
class Message:
    """One message. `records` or `payload` holds the parts behind the header."""

    def __init__(self, kind: str, sender: NodeRecord, records: list[NodeRecord], payload: list[bytes]) -> None:
        self.kind: str = kind
        self.sender: NodeRecord = sender
        self.records: list[NodeRecord] = records
        self.payload: list[bytes] = payload


def encode_message(kind: str, header: bytes, parts: list[bytes]) -> bytes:
    """Return an encoded message. `header` comes from encode_header()."""
    return encode_command([kind.upper().encode(), header, *parts])


def encode_short_header(myself: ClusterNode, announced_host: str, primary: ClusterNode, current_epoch: int) -> bytes:
    """Return the header of published messages. It omits slots and metadata, because these messages are many.

    `primary` is the shard's primary. If `announced_host` is empty, receivers use the address that the message comes
    from.
    """
    return " ".join(_status_words(myself, announced_host, primary, current_epoch)).encode()


def encode_header(
    myself: ClusterNode,
    announced_host: str,
    primary: ClusterNode,
    current_epoch: int,
    table: SlotTable | None = None,
    *,
    doubt: int = 0,
    search_digest: str = "",
    stream_id: bytes = b"",
) -> bytes:
    """Return the complete header. A primary gives its `table` if slots are open. See also encode_short_header().

    `doubt`: how doubtful the sender's claim on its slots is (epochs.py).
    """
    words = _status_words(myself, announced_host, primary, current_epoch)
    words += [_ANNOUNCEMENT, "recent=1"]
    if primary.slots:
        words.append(f"slots={format_slots(primary.slots)}")
    if doubt:
        words.append(f"doubt={doubt}")
    if myself.idle_at:
        words.append(f"written={myself.idle_at}")
    if search_digest:
        words.append(f"search={search_digest}")
    if stream_id:
        words.append(f"stream={stream_id.decode()}")
    if table is not None:
        words.append(f"migrating={_format_moves(slots_by_node(table.migrating))}")
        words.append(f"importing={_format_moves(slots_by_node(table.importing))}")
    for name, value in myself.metadata.items():
        words.append(f"{_METADATA}{name}={value}")
    return " ".join(words).encode()


def _format_moves(moves: dict[str, int]) -> str:
    return ";".join([f"{node_id}:{format_slots(slots)}" for node_id, slots in moves.items()])


def _parse_moves(text: str) -> dict[str, int]:
    moves: dict[str, int] = {}
    for part in text.split(";") if text else []:
        node_id, _, slots = part.partition(":")
        moves[_id(node_id)] = parse_slots(slots)
    return moves


def _parse_earlier_ids(text: str) -> dict[str, int]:
    ends: dict[str, int] = {}
    for part in text.split(";"):
        history_id, _, end = part.partition(":")
        ends[history_id] = _number(end, 2**63 - 1)
    return ends


def _status_words(myself: ClusterNode, announced_host: str, primary: ClusterNode, current_epoch: int) -> list[str]:
    words = _node_words(myself, announced_host)
    words.append(f"epoch={primary.config_epoch}")
    words.append(f"current={current_epoch}")
    words.append(f"offset={myself.offset}")
    if myself.is_synced:
        words.append("synced=1")
    if myself.history_id:
        words.append(f"history={myself.history_id}")
    if myself.earlier_ids:
        words.append("earlier=" + ";".join([f"{name}:{end}" for name, end in myself.earlier_ids.items()]))
    if myself.is_loading:
        words.append("loading=1")
    return words


def encode_gossip(node: ClusterNode) -> bytes:
    """Return the record of another node for a heartbeat."""
    words = _node_words(node, node.host)
    if node.idle_at and node.is_failing():
        words.append(f"written={node.idle_at}")
    return " ".join(words).encode()


def encode_claim(node: ClusterNode, slots: int) -> bytes:
    """Return the record for an UPDATE: a node's config epoch and the slots that it claims."""
    return f"id={node.id} epoch={node.config_epoch} slots={format_slots(slots)}".encode()


def _node_words(node: ClusterNode, host: str) -> list[str]:
    words = [f"id={node.id}", f"flags={format_flags(int(node.flags) & ~MYSELF)}", f"port={node.port}"]
    words.append(f"bus={node.bus_port}")
    if host:
        words.append(f"host={host}")
    if node.hostname:
        words.append(f"hostname={node.hostname}")
    if node.shard_id:
        words.append(f"shard={node.shard_id}")
    if node.primary_id:
        words.append(f"primary={node.primary_id}")
    return words


def decode_message(arguments: list[bytes], known: dict[bytes, NodeRecord], nodes: int = 0) -> Message:
    """Decode a message. Raises MessageError.

    `known` caches decoded records by their bytes, because most heartbeats repeat records of the one before. It has
    room for a cluster of so many `nodes`.
    """
    if len(known) > max(_KNOWN_RECORDS_MAX, _KNOWN_RECORDS_PER_NODE * nodes):
        known.clear()
    try:
        return _decode(arguments, known)
    except MessageError:
        raise
    except ValueError as error:
        raise MessageError(str(error)) from error


def _decode(arguments: list[bytes], known: dict[bytes, NodeRecord]) -> Message:
    if len(arguments) < 2:
        raise MessageError("a message has a kind and a header")
    kind = arguments[0].decode().lower()
    if kind not in KINDS:
        raise MessageError(f"unknown kind {kind!r}")
    sender = _known_record(arguments[1], known)
    if sender.flags & (PRIMARY | REPLICA) == 0 or sender.port == 0 or sender.bus_port == 0:
        raise MessageError("the header has no role or port of the sender")
    parts = arguments[2:]
    if kind in HEARTBEATS or kind == UPDATE:
        return Message(kind, sender, [_known_record(part, known) for part in parts], [])
    if ((kind in PUBLISHING or kind == RECORD) and len(parts) != 2) or (kind == FAIL and len(parts) != 1):
        raise MessageError(f"{kind} with {len(parts)} parts")
    if kind in (CLAIM_REQUEST, CLAIM_ACK) and not (len(parts) == 1 and parts[0].isdigit()):
        raise MessageError(f"{kind} without the time of the request")
    if kind in _MANUAL_PARTS and not (len(parts) == _MANUAL_PARTS[kind] and all(part.isdigit() for part in parts)):
        raise MessageError(f"{kind} with wrong numbers")
    if kind == SEARCH and parts and not (len(parts) == 3 and all(_is_size(part) for part in parts[:2])):
        raise MessageError(f"{kind} without an offset and a size")
    return Message(kind, sender, [], parts)


def _is_size(part: bytes) -> bool:
    return part.isdigit() and len(part) < 19


def _known_record(data: bytes, known: dict[bytes, NodeRecord]) -> NodeRecord:
    record = known.get(data)
    if record is None:
        record = decode_record(data)
        known[data] = record
    return record


def decode_record(data: bytes) -> NodeRecord:
    """Decode a record. Raises ValueError."""
    record = NodeRecord()
    for word in data.decode().split(" "):
        name, _, value = word.partition("=")
        if name == "kinds":
            record.kinds = value.split(",")
        elif name == "search":
            record.search_digest = value
        elif name == "stream":
            record.stream_id = value.encode()
        elif name == "written":
            record.idle_at = format_lineage(parse_lineage(value))
        elif name not in ("host", "hostname") and not name.startswith(_METADATA):
            _set_field(record, name, value)
        elif fits_in_address(word):
            # Other text would break CLUSTER NODES and nodes.conf.
            _set_address_part(record, name, value)
    if not is_id(record.id):
        raise MessageError(f"{record.id!r} is not the id of a node")
    return record


def _set_address_part(record: NodeRecord, name: str, value: str) -> None:
    if name == "host":
        record.host = value
    elif name == "hostname":
        record.hostname = value
    else:
        record.metadata[name.removeprefix(_METADATA)] = value


def _set_field(record: NodeRecord, name: str, value: str) -> None:
    if name == "id":
        record.id = value
    elif name == "flags":
        record.flags = parse_flags(value)
    elif name == "shard":
        record.shard_id = _id(value)
    elif name == "primary":
        record.primary_id = _id(value)
    elif name == "history":
        record.history_id = value
    elif name == "earlier":
        record.earlier_ids = _parse_earlier_ids(value)
    elif name == "slots":
        record.slots = parse_slots(value)
    elif name == "migrating":
        record.migrating = _parse_moves(value)
    elif name == "importing":
        record.importing = _parse_moves(value)
    else:
        _set_number(record, name, value)


def _set_number(record: NodeRecord, name: str, value: str) -> None:
    if name == "port":
        record.port = _number(value, _PORT_MAX)
    elif name == "bus":
        record.bus_port = _number(value, _PORT_MAX)
    elif name == "epoch":
        record.config_epoch = _number(value, 2**63 - 1)
    elif name == "current":
        record.current_epoch = _number(value, 2**63 - 1)
    elif name == "offset":
        record.offset = _number(value, 2**63 - 1)
    elif name == "synced":
        record.is_synced = _number(value, 1) == 1
    elif name == "recent":
        record.is_recent = _number(value, 1) == 1
    elif name == "loading":
        record.is_loading = _number(value, 1) == 1
    elif name == "doubt":
        record.doubt = _number(value, _DOUBT_MAX)


def _number(text: str, largest: int) -> int:
    if not text.isdecimal() or len(text) > 19 or int(text) > largest:
        raise MessageError(f"{text[:32]!r} is not a number up to {largest}")
    return int(text)


def _id(text: str) -> str:
    if not is_id(text):
        raise MessageError(f"{text!r} is not an id")
    return text
