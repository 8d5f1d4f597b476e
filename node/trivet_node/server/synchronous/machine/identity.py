"""Who a node is in the shard configuration, and what it saves about that. Each start checks these rules:

same       The process has crashed, or all that it has acknowledged was on disk. Both IDs stay.
data id    The machine has started again, and the end of the append-only file may be lost. The data ID is new. The node
           is no member, but its history competes if all members return like this.
replaced   The files are missing, are a copy, or end before a point that was on disk. The node ID is new, too.
edited     The primary keeps both IDs, and its members copy its data: an operator has undone a FLUSHALL, for example.
           On other nodes, and where a power failure can be the cause, the files count as replaced.
repaired   A repair has cut off the end of the files. That counts as a power failure.
"""

import json
from random import Random

import attrs

from trivet_wire.record.messages import Member, Record, encode, parse_record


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


def new_member(random: Random) -> Member:
    return Member(f"{random.getrandbits(64):016x}", f"{random.getrandbits(64):016x}")


def member_after_start(saved: SavedState, loaded: LoadedData, random: Random) -> tuple[Member, str]:
    """Return who the node is now, and why that has changed; an empty text if it has not."""
    is_same_boot = loaded.boot_id != "" and loaded.boot_id == saved.boot_id
    had_all_writes = (is_same_boot or saved.is_durable) and not loaded.was_repaired
    if not loaded.has_files:
        return new_member(random), "its append-only file is missing or empty"
    is_primary = saved.record is not None and saved.record.primary.node == saved.node_id
    if loaded.was_edited and is_primary and had_all_writes and loaded.files_id == saved.files_id:
        return Member(saved.node_id, saved.data_id), ""
    if loaded.was_edited or loaded.files_id != saved.files_id or saved.history_id not in ("", loaded.history_id):
        return new_member(random), f"its append-only file was {'edited' if loaded.was_edited else 'replaced'}"
    if (loaded.history_id or loaded.was_repaired) and loaded.offset < saved.offset:
        return new_member(random), f"its append-only file ends at offset {loaded.offset}, before {saved.offset}"
    if had_all_writes:
        return Member(saved.node_id, saved.data_id), ""
    cause = "a repair" if loaded.was_repaired else "a power failure"
    return Member(saved.node_id, new_member(random).data_id), f"{cause} may have cost it the last writes"


def encode_state(saved: SavedState) -> str:
    record = None if saved.record is None else json.loads(encode(saved.record))
    return json.dumps({**attrs.asdict(saved), "record": record}, indent=1) + "\n"


def parse_state(text: str) -> SavedState:
    """Raises ValueError. Unknown fields are ignored."""
    fields = json.loads(text)
    plain = [field for field in attrs.fields(SavedState) if field.name != "record"]
    if not isinstance(fields, dict) or not all(type(fields.get(field.name)) is field.type for field in plain):
        raise ValueError("a field is missing or not valid")
    record = None if fields.get("record") is None else parse_record(json.dumps(fields["record"]))
    return SavedState(record=record, **{field.name: fields[field.name] for field in plain})
