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

from trivet_wire.json_messages import convert, load_checked, with_checksum
from trivet_wire.record.messages import Member, Record, Watermark, check, members_of, version_of


class Change(IntEnum):
    NONE = 0
    # The node is no member, but its history competes if all members return like this.
    DATA_ID = 1
    # The shard does not count on the node's data any more.
    BOTH_IDS = 2


@attrs.frozen
class SavedState:
    """The content of the state file."""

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

    def member_nodes(self) -> list[str]:
        return [one.node for one in members_of(self.record)]


@attrs.frozen
class Start:
    """What a start has found."""

    saved: SavedState
    boot_id: str = ""
    has_files: bool = True
    # The offset up to which the data have each replication ID. Empty if the files name no point of the history.
    reached: dict[str, int] = attrs.field(factory=dict)
    # The files keep only the latest IDs, and may have dropped one.
    may_lack_ids: bool = False
    was_edited: bool = False
    was_repaired: bool = False
    # The file has ended in the middle of a write.
    was_torn: bool = False

    def offset(self) -> int:
        return max(self.reached.values(), default=0)


def judge(start: Start, record: Record | None, watermark: Watermark | None) -> tuple[Change, str]:
    """Return which IDs the node must change, and why. `record` and `watermark` are the latest that it knows."""
    saved, myself = start.saved, Member(start.saved.node_id, start.saved.data_id)
    members = members_of(record)
    is_same_boot = start.boot_id != "" and start.boot_id == saved.boot_id
    has_kept_writes = saved.is_durable or is_same_boot
    # The only member fsyncs each write, whatever its settings say.
    must_have_all = (myself in members and has_kept_writes) or [one.node for one in members] == [myself.node]
    is_behind = watermark is not None and _is_behind(start, watermark)
    behind = f"its data end at offset {start.offset()}, and lack writes that the shard has acknowledged"
    table = (
        (start.was_edited and saved.record is not None and saved.record.primary == myself, Change.NONE, ""),
        (start.was_edited, Change.BOTH_IDS, "its append-only file was edited"),
        (not start.has_files, Change.BOTH_IDS, "its append-only file is missing or empty"),
        (saved.history_id not in ("", *start.reached), Change.BOTH_IDS, "its append-only file was replaced"),
        (start.offset() < saved.offset, Change.BOTH_IDS, f"its append-only file ends before offset {saved.offset}"),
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
    if offsets := [start.reached[name] for name in watermark.history_ids if name in start.reached]:
        return max(offsets) < watermark.offset
    # Within the version in which the node has last compared, only its own restarts can have cost it the ID.
    may_have_had_id = not start.reached or (start.may_lack_ids and min(start.reached.values()) >= watermark.offset)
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
