"""The annotations by which an append-only file tells its history. Redis and earlier releases ignore them.

    #ms:1798646400123                     the time of the commands and marks below, in Unix milliseconds
    #begin:cause=rewrite&alive=0          from here on, each command has a time
    #node:role=primary&slots=0-5460&...   the node's place in its shard and cluster from here on
    #flush:command=FLUSHALL&user=app&...  who has sent the flush in the next command or transaction
    #del:17                               the ID of the client that has sent the DEL or UNLINK in the next one
    #absent:17,0,6b6579                   this client's DEL has found nothing in database 0 for the key in hexadecimal
    #gap:since=1798646399000&reason=...   the files do not tell the data between that time and this one
    #step:OLD,NEW,100                     in the last 100 ms the clock was set, so that it shows NEW instead of OLD
    #end:cause=shutdown                   commands below have no time, until the next #begin

The node reads its clock after a burst of commands, before their replies leave. So a write that a client has sent after
some moment has no earlier time, and a write whose reply has arrived before that moment has no later one. No mark is
inside a transaction. Times go back only if the clock does.

Redis reads at most 1024 bytes of a line. So a long mark begins in lines `#part:`, and ends in the line with its name.
"""

from typing import Final, NamedTuple, final
from urllib.parse import parse_qsl, urlencode

from trivet_node.cluster.slots import format_slots, parse_slots

TIME_LINE: Final = b"#ms:%d\r\n"
# Only a restore reads these three marks, so they are not among MARK_PREFIXES.
STEP_MARK: Final = b"#step:"
DELETE_MARK: Final = b"#del:"
ABSENT_MARK: Final = b"#absent:"
# The mark of a longer key would not fit into a line.
ABSENT_KEY_MAX_BYTES: Final = 480
# The greatest error of a clock that counts as inexactness, and not as a fault.
CLOCK_ERROR_MS: Final = 1000
_TIME: Final = b"#ms:"
_PART: Final = b"#part:"
MARK_PREFIXES: Final = (_TIME, _PART, b"#begin:", b"#node:", b"#flush:", b"#gap:", b"#end:")
_PART_BYTES: Final = 1000

# The causes of a Begin. A rewrite has opened this file, which continues the previous one:
REWRITE: Final = "rewrite"
# The process has started, with the data of the files up to here.
START: Final = "start"
# The causes of a Begin or an End. A full synchronization has replaced the data:
SYNCHRONIZATION: Final = "synchronization"
# The history or the append-only file was switched on or off. Any writes between the two marks are unknown.
SETTING: Final = "setting"
# Only for an End.
SHUTDOWN: Final = "shutdown"


class Time(NamedTuple):
    at_ms: int


class Begin(NamedTuple):
    """After a START, `alive_ms` is the last time at which the previous process is known to have run; otherwise 0."""

    cause: str
    alive_ms: int


class NodeState(NamedTuple):
    """Outside a cluster, the fields from `node_id` to `assigned` are empty or 0. A set of slots has a bit for each."""

    is_primary: bool
    port: int
    databases: int
    # A replica's primary as `host:port`, and whether the replica follows its stream.
    primary: str
    is_linked: bool
    # The replication ID, and the one that it continues with the first offset that they do not share, or -1.
    replication_id: str
    previous_id: str
    previous_end: int
    node_id: str
    shard_id: str
    # The config epoch and the slots of the shard's primary, as this node knows them.
    epoch: int
    slots: int
    # The slots that move key by key, from this node and to it.
    migrating: int
    importing: int
    # The slots that have any owner.
    assigned: int
    # A primary does not serve while it recovers, hands over, waits for a vote, or finds its claim or cluster in doubt.
    is_serving: bool
    # A replica has moved to this shard, and still has the data of another one.
    has_foreign_data: bool
    # The names that `rename-command` has given to writes, for decode_aliases().
    aliases: str
    # The replication offset at this mark. It is the last field, because its growth causes no new mark.
    offset: int


class Flush(NamedTuple):
    """`command` is FLUSHALL, FLUSHDB or FUNCTION FLUSH, and `deleted` the number of its keys or libraries.

    `via` is `script`, `transaction`, `primary` for the replication stream, or empty.
    """

    command: str
    database: int
    deleted: int
    client_id: int
    address: str
    name: str
    user: str
    via: str


class Gap(NamedTuple):
    since_ms: int
    reason: str


class End(NamedTuple):
    cause: str


def has_changed(earlier: NodeState, later: NodeState) -> bool:
    return list(earlier)[:-1] != list(later)[:-1]


def encode_aliases(originals: dict[bytes, bytes]) -> str:
    return urlencode(originals)


def decode_aliases(text: str) -> dict[bytes, bytes]:
    """Return the original name of each renamed command by its new one, both in lower case."""
    return {new.encode("latin-1"): old.encode("latin-1") for new, old in parse_qsl(text, encoding="latin-1")}


def encode_begin(mark: Begin) -> bytes:
    return _encode(b"begin", {"cause": mark.cause, "alive": mark.alive_ms})


def encode_node(mark: NodeState) -> bytes:
    fields: dict[str, object] = {
        "role": "primary" if mark.is_primary else "replica",
        "port": mark.port,
        "databases": mark.databases,
        "primary": mark.primary,
        "linked": int(mark.is_linked),
        "replid": mark.replication_id,
        "replid2": mark.previous_id,
        "offset2": mark.previous_end,
        "id": mark.node_id,
        "shard": mark.shard_id,
        "epoch": mark.epoch,
        "slots": format_slots(mark.slots),
        "migrating": format_slots(mark.migrating),
        "importing": format_slots(mark.importing),
        "assigned": format_slots(mark.assigned),
        "serving": int(mark.is_serving),
        "foreign": int(mark.has_foreign_data),
        "aliases": mark.aliases,
        "offset": mark.offset,
    }
    return _encode(b"node", fields)


def encode_flush(mark: Flush) -> bytes:
    fields: dict[str, object] = {
        "command": mark.command,
        "db": mark.database,
        "deleted": mark.deleted,
        "id": mark.client_id,
        "addr": mark.address,
        "name": mark.name,
        "user": mark.user,
        "via": mark.via,
    }
    return _encode(b"flush", fields)


def encode_gap(mark: Gap) -> bytes:
    return _encode(b"gap", {"since": mark.since_ms, "reason": mark.reason})


def encode_end(mark: End) -> bytes:
    return _encode(b"end", {"cause": mark.cause})


def _encode(name: bytes, fields: dict[str, object]) -> bytes:
    """Return the lines of a mark. They have no spaces or quotes, which the parser of requests would interpret."""
    text = urlencode({key: value for key, value in fields.items() if value != ""}, safe=",:", errors="replace").encode()
    parts = [text[start : start + _PART_BYTES] for start in range(0, len(text), _PART_BYTES)]
    return b"".join([_PART + part + b"\r\n" for part in parts[:-1]]) + b"#%s:%s\r\n" % (name, parts[-1])


@final
class MarkDecoder:
    """Decodes the lines of one file that begin with one of MARK_PREFIXES, in their order."""

    def __init__(self) -> None:
        # The time of the next command; None if it has none.
        self.at_ms: int | None = None
        # The first and the last time in the file, or 0.
        self.first_ms: int = 0
        self.last_ms: int = 0
        self._parts: bytes = b""

    def decode(self, line: bytes) -> object:
        """Return the Time, Begin, NodeState, Flush, Gap or End of a line without its line break; None for a part.

        A damaged mark gives a Gap, because it must not keep a node from loading the commands.
        """
        name, _, text = line.partition(b":")
        if name == b"#part":
            self._parts += text
            return None
        parts, self._parts = self._parts, b""
        try:
            if name == b"#ms":
                self.last_ms = int(text)
                self.first_ms = self.first_ms or self.last_ms
                self.at_ms = self.last_ms
                return Time(self.last_ms)
            if name == b"#end":
                self.at_ms = None
            return _decode(name, dict(parse_qsl((parts + text).decode())))
        except (ValueError, KeyError):
            self.at_ms = None
            return Gap(self.last_ms, "an annotation is damaged")


def _decode(name: bytes, fields: dict[str, str]) -> object:
    if name == b"#begin":
        return Begin(fields["cause"], int(fields["alive"]))
    if name == b"#end":
        return End(fields["cause"])
    if name == b"#gap":
        return Gap(int(fields["since"]), fields["reason"])
    if name == b"#flush":
        return Flush(
            fields["command"],
            int(fields["db"]),
            int(fields["deleted"]),
            int(fields["id"]),
            fields.get("addr", ""),
            fields.get("name", ""),
            fields.get("user", ""),
            fields.get("via", ""),
        )
    return NodeState(
        fields["role"] == "primary",
        int(fields["port"]),
        int(fields["databases"]),
        fields.get("primary", ""),
        fields["linked"] == "1",
        fields["replid"],
        fields.get("replid2", ""),
        int(fields["offset2"]),
        fields.get("id", ""),
        fields.get("shard", ""),
        int(fields["epoch"]),
        parse_slots(fields.get("slots", "")),
        parse_slots(fields.get("migrating", "")),
        parse_slots(fields.get("importing", "")),
        parse_slots(fields.get("assigned", "")),
        fields["serving"] == "1",
        fields["foreign"] == "1",
        fields.get("aliases", ""),
        int(fields["offset"]),
    )
