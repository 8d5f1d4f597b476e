"""The aux fields of an RDB file: Redis version, time, and the replication offset of its keys.

(Redis: rdb.c rdbSaveInfoAuxFields, rdbPopulateSaveInfo.)
"""

from typing import Final, final

from trivet_node.replication.state import Replication
from trivet_node.values.strings import parse_integer
from trivet_wire.units import MS_PER_S

# Snapshots have the format of this version, whichever version the node reports to clients.
_FORMAT_OF_VERSION: Final = b"7.0.15"
_ID_LENGTH: Final = 40
_POINT_MARK: Final = b"#"
_CONTINUES: Final = b"repl-continues"
_IS_FINAL: Final = b"repl-final"
# Not in Redis, which ignores it: History.earlier_ids() as `ID:end ID:end`; in an annotation with commas.
_EARLIER_IDS: Final = b"repl-earlier-ids"
# Not in Redis either: Role.data_shard_id and Replication.source.
_SHARD: Final = b"repl-shard"
_SOURCE: Final = b"repl-source"
# History.last_write and the offset, as `FROM:TO`, if they differ. It does not hold for the offset of a later line.
_IDLE: Final = b"repl-idle"
# Marks the base of an append-only file that a node has created at a start without keys.
EMPTY_START: Final = b"trivet-empty-start"
_SOURCE_MAX: Final = 262
# Redis reads annotations of up to 1024 bytes.
ANNOTATED_IDS_MAX: Final = 8
_LATER_OFFSET: Final = b"#repl-offset="
# Ends the validity of an earlier line of history_annotation() in an append-only file.
NO_POINT: Final = b"#repl-id=\r\n"


@final
class HistoryPoint:
    """A replication ID and offset, with the database that the stream had selected there."""

    def __init__(self, replication_id: bytes, offset: int, database: int) -> None:
        self.replication_id: bytes = replication_id
        self.offset: int = offset
        self.database: int = database
        # See History.last_write.
        self.last_write: int = offset
        # See History.earlier_ids().
        self.earlier_ids: list[tuple[bytes, int]] = []
        # The data has further writes, whose offset is unknown: a crash has torn the last write of a replica's file.
        self.has_more: bool = False
        # See Role.data_shard_id and Replication.source.
        self.shard_id: str = ""
        self.source: str = ""


def snapshot_aux_fields(
    replication: Replication, selected: int, now_ms: int, memory_bytes: int, *, is_aof_base: bool = False
) -> list[tuple[bytes, bytes]]:
    """Return the aux fields of a new snapshot. `selected` is the database selected in a primary's stream, or -1."""
    aux_fields = [
        (b"redis-ver", _FORMAT_OF_VERSION),
        (b"redis-bits", b"64"),
        (b"ctime", b"%d" % (now_ms // MS_PER_S)),
        (b"used-mem", b"%d" % memory_bytes),
    ]
    # The commands after the base file change the offset.
    if not is_aof_base:
        aux_fields += _history_fields(replication, selected)
        earlier = replication.history.earlier_ids()
        if earlier:
            aux_fields.append((_EARLIER_IDS, b" ".join([b"%s:%d" % each for each in earlier])))
    aux_fields.append((b"aof-base", b"%d" % is_aof_base))
    return aux_fields


def _history_fields(replication: Replication, selected: int) -> list[tuple[bytes, bytes]]:
    """Return the fields with the present point of the history; none if there is no history to continue."""
    if replication.backlog is None or (replication.role.is_replica and not replication.can_resume):
        return []
    if replication.role.is_recovering() and replication.is_empty_since_start():
        # If this primary ends before it has the copy of its replica, its next start must count as empty too (R4).
        return []
    database = max(0, selected) if replication.role.is_primary else replication.selected_database()
    fields = [
        (b"repl-stream-db", b"%d" % database),
        (b"repl-id", replication.history.id),
        (b"repl-offset", b"%d" % replication.history.offset),
    ]
    if replication.history.last_write < replication.history.offset:
        fields.append((_IDLE, b"%d:%d" % (replication.history.last_write, replication.history.offset)))
    if replication.role.data_shard_id:
        fields.append((_SHARD, replication.role.data_shard_id.encode()))
    source = replication.source
    if 0 < len(source) <= _SOURCE_MAX and source.isascii() and source.isprintable() and " " not in source:
        fields.append((_SOURCE, source.encode()))
    return fields


def history_annotation(replication: Replication, selected: int, is_final: bool) -> bytes:
    """Return a line for the append-only file: the present point of the history; empty if there is none.

    On a primary, the commands after this line are those of the replication stream, byte for byte. So they lead to
    later points. `is_final`: the node ends cleanly. Redis ignores such lines.
    """
    fields = _history_fields(replication, selected)
    if fields and replication.role.is_primary:
        fields.append((_IS_FINAL if is_final else _CONTINUES, b"1"))
    earlier = _annotated_ids(replication)
    if fields and earlier:
        fields.append((_EARLIER_IDS, b",".join([b"%s:%d" % each for each in earlier])))
    return _POINT_MARK + b" ".join([b"%s=%s" % field for field in fields]) + b"\r\n" if fields else b""


def _annotated_ids(replication: Replication) -> list[tuple[bytes, int]]:
    """Return the earlier IDs for a line. By them, the node knows after a restart that its data continues another's."""
    history = replication.history
    earlier = history.earlier_ids()
    # If this node restarts again before it writes, its replicas still have one of these IDs.
    same_data = [each for each in earlier if each[1] == history.offset + 1][:ANNOTATED_IDS_MAX]
    if replication.role.is_primary and not same_data:
        # A primary writes many lines. joined_annotation() finds the IDs in the first ones.
        return []
    older = [each for each in earlier if each[1] <= history.offset]
    return (older + same_data)[-ANNOTATED_IDS_MAX:]


def offset_annotation(replication: Replication) -> bytes:
    """Return a short line for the append-only file of a replica: the present point of the history that the last line of
    history_annotation() names.
    """
    return b"%s%d repl-stream-db=%d\r\n" % (
        _LATER_OFFSET,
        replication.applied_offset(),
        replication.selected_database(),
    )


def joined_annotation(history: bytes, line: bytes) -> bytes:
    """Return `line` of an append-only file, with the fields that it omits from `history`, the last line with an ID."""
    if line.startswith(_LATER_OFFSET):
        return history + b" " + line.removeprefix(_POINT_MARK)
    if _EARLIER_IDS in history and _EARLIER_IDS not in line:
        fields = _annotated_fields(history)
        if _annotated_fields(line).get(b"repl-id") == fields.get(b"repl-id"):
            return b"%s %s=%s" % (line, _EARLIER_IDS, fields.get(_EARLIER_IDS, b""))
    return line


def is_offset_annotation(line: bytes) -> bool:
    return line.startswith(_LATER_OFFSET)


def _annotated_fields(annotation: bytes) -> dict[bytes, bytes]:
    fields: dict[bytes, bytes] = {}
    for word in annotation.strip().removeprefix(_POINT_MARK).split(b" "):
        name, _, value = word.partition(b"=")
        fields[name] = value
    return fields


def is_history_annotation(line: bytes) -> bool:
    """Return whether a line of an append-only file tells a point of the history, or is NO_POINT."""
    return line.startswith(_POINT_MARK + b"repl-")


def annotated_point(annotation: bytes, command_bytes: int, database: int, idle_bytes: int = 0) -> HistoryPoint | None:
    """Return the point after `command_bytes` bytes of commands behind a line with a point, or None.

    If a field is there twice, the later one counts. `database` is the one that they have selected. The last
    `idle_bytes` bytes of the file's commands have no write.
    """
    fields = _annotated_fields(annotation)
    point = history_point(fields)
    if point is None:
        return None
    if command_bytes == 0:
        return point
    if _CONTINUES in fields:
        point.offset += command_bytes
        if idle_bytes < command_bytes:
            point.last_write = point.offset - idle_bytes
        point.database = database
    else:
        point.has_more = True
    return point


def history_point(aux_fields: dict[bytes, bytes]) -> HistoryPoint | None:
    """Return the replication offset in a file's aux fields, or None."""
    replication_id = aux_fields.get(b"repl-id", b"")
    offset = parse_integer(aux_fields.get(b"repl-offset", b""))
    if len(replication_id) != _ID_LENGTH or offset is None or offset < 0:
        return None
    point = HistoryPoint(replication_id, offset, stream_database(aux_fields))
    point.earlier_ids = earlier_ids(aux_fields)
    point.last_write = last_write(aux_fields, offset)
    point.shard_id = aux_fields.get(_SHARD, b"").decode(errors="replace")
    point.source = aux_fields.get(_SOURCE, b"").decode(errors="replace")
    return point


def last_write(aux_fields: dict[bytes, bytes], offset: int) -> int:
    """Return History.last_write for the data at `offset`. Without the field, any byte may belong to a write."""
    first, _, last = aux_fields.get(_IDLE, b"").partition(b":")
    begin = parse_integer(first)
    return begin if begin is not None and 0 <= begin <= offset and last == b"%d" % offset else offset


def earlier_ids(aux_fields: dict[bytes, bytes]) -> list[tuple[bytes, int]]:
    """Return the earlier replication IDs of a snapshot; see History.earlier_ids()."""
    found: list[tuple[bytes, int]] = []
    for word in aux_fields.get(_EARLIER_IDS, b"").replace(b",", b" ").split():
        replication_id, _, text = word.partition(b":")
        end = parse_integer(text)
        if len(replication_id) == _ID_LENGTH and replication_id.isalnum() and end is not None and end >= 0:
            found.append((replication_id, end))
    return found


def stream_database(aux_fields: dict[bytes, bytes]) -> int:
    """Return the database that the stream has selected at the snapshot's offset."""
    return max(0, parse_integer(aux_fields.get(b"repl-stream-db", b"0")) or 0)
