"""Who a node is in the shard configuration after a start, and the state file from which it knows that.

A member must have every acknowledged write. So a start compares the replication IDs and the offset of the loaded data
with two points: the one in the state file, and the shard's watermark, which the voters and the primary keep. Only the
watermark shows that the whole disk was rolled back. Inodes, times and owners of files do not count.

judge() has the table. The machine asks it at the start, and again whenever it hears of the shard, until a majority of
the voters or the serving primary has answered. Until then, the node neither proposes nor serves.
"""

import json
from enum import IntEnum
from random import Random

import attrs

from trivet_node.persistence.aux_fields import ANNOTATED_IDS_MAX, HistoryPoint
from trivet_wire.json_messages import convert, load_checked, with_checksum
from trivet_wire.record.messages import Member, Record, Watermark, check, member_nodes, members_of, version_of


class Change(IntEnum):
    NONE = 0
    # The node is no member, but its history competes if all members return like this.
    DATA_ID = 1
    # The shard does not count on the node's data any more.
    BOTH_IDS = 2


@attrs.frozen
class SavedState:
    """The content of the state file. Without such a file, the IDs are empty."""

    node_id: str
    data_id: str
    record: Record | None = None
    # The node has proposed to become the primary after `record`, and does not know the outcome.
    is_candidate: bool = False
    # Empty outside a cluster.
    shard_id: str = ""
    # Watermarks of earlier versions do not concern these data: an accepted loss may have dropped their writes.
    compares_from: int = 0
    # An operator has declared an edit of this primary's files, and the node has not served since.
    is_edited: bool = False
    boot_id: str = ""
    # A power failure loses no acknowledged write: the node syncs before it acknowledges, or has ended cleanly.
    is_durable: bool = False
    # The files reach at least this offset. After a clean end, also their replication ID is known.
    offset: int = 0
    history_id: str = ""

    def is_member(self) -> bool:
        return self.node_id in member_nodes(self.record)


@attrs.frozen
class Start:
    """What a start has found. `point` is the last one of the replication history that the loaded file names."""

    saved: SavedState
    boot_id: str = ""
    has_files: bool = False
    point: HistoryPoint | None = None
    was_edited: bool = False
    was_repaired: bool = False
    # The file has ended in the middle of a write.
    was_torn: bool = False

    def reached(self) -> dict[str, int]:
        """Return the offset up to which the data have each replication ID."""
        point = self.point
        ends = [] if point is None else [*point.earlier_ids, (point.replication_id, point.offset + 1)]
        return {name.decode(errors="replace"): min(end, ends[-1][1]) - 1 for name, end in ends}

    def is_edited(self) -> bool:
        return self.was_edited or (self.saved.is_edited and self.has_files and not self.was_repaired)


def judge(start: Start, record: Record | None, watermark: Watermark | None) -> tuple[Change, str]:
    """Return which IDs the node must change, and why. `record` and `watermark` are the latest that it knows."""
    saved, myself = start.saved, Member(start.saved.node_id, start.saved.data_id)
    members, offset = members_of(record), 0 if start.point is None else start.point.offset
    is_same_boot = start.boot_id != "" and start.boot_id == saved.boot_id
    has_kept_writes = saved.is_durable or is_same_boot
    # The only member fsyncs each write, whatever its settings say.
    must_have_all = (myself in members and has_kept_writes) or [one.node for one in members] == [myself.node]
    is_behind = watermark is not None and _is_behind(start, watermark)
    behind = f"its data end at offset {offset}, and lack writes that the shard has acknowledged"
    table = (
        (start.is_edited() and saved.record is not None and saved.record.primary == myself, Change.NONE, ""),
        (start.is_edited(), Change.BOTH_IDS, "its append-only file was edited"),
        (not start.has_files, Change.BOTH_IDS, "its append-only file is missing or empty"),
        (saved.history_id not in ("", *start.reached()), Change.BOTH_IDS, "its append-only file was replaced"),
        (offset < saved.offset, Change.BOTH_IDS, f"its append-only file ends before offset {saved.offset}"),
        (is_behind and must_have_all, Change.BOTH_IDS, behind),
        (start.was_repaired, Change.DATA_ID, "a repair may have cost it the last writes"),
        # The crash of a process hardly ever tears a write, so someone may have cut off many.
        (start.was_torn and is_same_boot, Change.DATA_ID, "its append-only file ends in the middle of a write"),
        (not has_kept_writes, Change.DATA_ID, "a power failure may have cost it the last writes"),
        # A proposal that adds this node may be undecided.
        (is_behind, Change.DATA_ID, behind),
    )
    return next(((change, reason) for applies, change, reason in table if applies), (Change.NONE, ""))


def _is_behind(start: Start, watermark: Watermark) -> bool:
    if watermark.version < start.saved.compares_from:
        return False
    reached = start.reached()
    if offsets := [reached[name] for name in watermark.history_ids if name in reached]:
        return max(offsets) < watermark.offset
    # The files keep only the latest IDs. Within the version of the last comparison, only own restarts can drop one.
    may_have_had_id = not reached or (len(reached) > ANNOTATED_IDS_MAX and min(reached.values()) >= watermark.offset)
    return watermark.version > start.saved.compares_from or not may_have_had_id


def new_member(random: Random) -> Member:
    return Member(f"{random.getrandbits(64):016x}", f"{random.getrandbits(64):016x}")


def encode_state(saved: SavedState) -> str:
    return json.dumps(with_checksum(attrs.asdict(saved)), indent=1) + "\n"


def parse_state(text: str) -> SavedState:
    """Raises ValueError. Unknown fields are ignored."""
    # Up to release 0.11, the file lacks the checksum and these two fields.
    saved = convert(load_checked(text), SavedState, optional=("record", "compares_from", "is_edited"))
    check(saved.record)
    return attrs.evolve(saved, compares_from=saved.compares_from or version_of(saved.record))
