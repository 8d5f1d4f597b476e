"""Who a node is in the shard configuration, and what it saves about that. Each start checks these rules:

same       The process has crashed, or all that it has acknowledged was on disk. Both IDs stay.
data id    The files may lack the last writes: the machine has started again, their end was cut off, or someone may
           have copied older files over them. The data ID is new. The node is no member, but its history competes if all
           members return like this.
replaced   The files are missing, are a copy, or end before a point that was on disk. The node ID is new, too.
edited     An operator has declared an edit or a rollback. The primary keeps both IDs, and its members copy its data. On
           other nodes, the files count as replaced.
"""

import json
from random import Random

import attrs

from trivet_wire.json_messages import convert, load
from trivet_wire.record.messages import Member, Record, check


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
    boot_id: str = ""
    files_id: str = ""
    # A power failure loses no acknowledged write: the node syncs before it acknowledges, or has ended cleanly.
    is_durable: bool = False
    # The files reach at least this offset. After a clean end, also their replication ID is known.
    offset: int = 0
    history_id: str = ""
    # See shell/in_sync.py. Empty if the files have none.
    stamp: str = ""

    def member_nodes(self) -> list[str]:
        return [] if self.record is None else [one.node for one in self.record.members]


@attrs.frozen
class LoadedData:
    """What a start has found. `history_id` is empty if the files name no point of the replication history."""

    has_files: bool
    boot_id: str
    files_id: str
    history_id: str
    offset: int
    was_edited: bool = False
    was_repaired: bool = False
    # The stamp is not as the state file describes it.
    may_be_overwritten: bool = False
    # The file has ended in the middle of a write.
    was_torn: bool = False


def new_member(random: Random) -> Member:
    return Member(f"{random.getrandbits(64):016x}", f"{random.getrandbits(64):016x}")


def member_after_start(saved: SavedState, loaded: LoadedData, random: Random) -> tuple[Member, str]:
    """Return who the node is now, and why that has changed; an empty text if it has not."""
    same = Member(saved.node_id, saved.data_id)
    if loaded.was_edited:
        is_primary = saved.record is not None and saved.record.primary == same
        return (same, "") if is_primary else (new_member(random), "its append-only file was edited")
    if not loaded.has_files:
        return new_member(random), "its append-only file is missing or empty"
    if loaded.files_id != saved.files_id or saved.history_id not in ("", loaded.history_id):
        return new_member(random), "its append-only file was replaced"
    if (loaded.history_id or loaded.was_repaired) and loaded.offset < saved.offset:
        return new_member(random), f"its append-only file ends at offset {loaded.offset}, before {saved.offset}"
    is_same_boot = loaded.boot_id != "" and loaded.boot_id == saved.boot_id
    if loaded.was_repaired:
        reason = "a repair may have cost it the last writes"
    elif loaded.may_be_overwritten:
        reason = "its files were overwritten, or their owner or permissions were set, so they may be an older copy"
    elif loaded.was_torn and is_same_boot:
        # The crash of a process hardly ever tears a write, so someone may have cut off many.
        reason = "its append-only file ends in the middle of a write"
    elif saved.is_durable or is_same_boot:
        return same, ""
    else:
        reason = "a power failure may have cost it the last writes"
    return Member(saved.node_id, new_member(random).data_id), reason


def encode_state(saved: SavedState) -> str:
    return json.dumps(attrs.asdict(saved), indent=1) + "\n"


def parse_state(text: str) -> SavedState:
    """Raises ValueError. Unknown fields are ignored."""
    # Up to release 0.10, the file lacks the stamp.
    saved = convert(load(text), SavedState, optional=("record", "stamp"))
    check(saved.record)
    return saved
