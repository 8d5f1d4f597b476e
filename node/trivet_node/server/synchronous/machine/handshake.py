"""What a replica and its primary tell each other about the shard configuration, before any data is copied.

The replica sends `REPLCONF in-sync message`, and the reply is `+message`. Other servers reply with an error.
"""

import json
from typing import Final

import attrs

from trivet_wire.json_messages import convert, load
from trivet_wire.record.messages import Record, Watermark, encode, parse_record

_SINCE_0_12: Final = ("node", "watermark", "is_duplicate", "is_mode_chosen", "follows")


@attrs.frozen
class HandshakeMessage:
    """`record` is the latest decided version that the sender knows."""

    record: Record | None = None
    # From the replica: its arguments of PSYNC.
    history_id: str = "?"
    next_offset: int = -1
    # From the replica: its node ID.
    node: str = ""
    # From the primary: it serves as the primary of `record`; it needs no snapshot to continue the replica's data; it
    # asks the replica to take over; it may lack acknowledged writes; it has the role, but does not serve.
    leads: bool = False
    continues: bool = False
    hands_over: bool = False
    lacks_data: bool = False
    waits: bool = False
    # From the primary, before a snapshot: SyncMachine.former_members.
    former_members: str = ""
    # From the primary: the latest one that it knows; another replica has the same node ID.
    watermark: Watermark | None = None
    is_duplicate: bool = False
    # From the primary: a user has chosen the shard's `replication-mode`. None from 0.11, where that is always so.
    is_mode_chosen: bool | None = None
    # From a replica that is asked as if it were the primary: `host:port` of its own primary.
    follows: str = ""


def encode_message(message: HandshakeMessage) -> bytes:
    record = "" if message.record is None else encode(message.record)
    return json.dumps({**attrs.asdict(message), "record": record}).encode()


def parse_message(text: bytes) -> HandshakeMessage:
    """Raises ValueError. Unknown fields are ignored."""
    fields = load(text)
    record = convert(fields.pop("record", None), str)
    message = convert(fields, HandshakeMessage, optional=("record", *_SINCE_0_12))
    return attrs.evolve(message, record=parse_record(record) if record else None)
