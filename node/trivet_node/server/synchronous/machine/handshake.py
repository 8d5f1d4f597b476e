"""What a replica and its primary tell each other about the shard configuration, before any data is copied.

The replica sends `REPLCONF in-sync message`, and the reply is `+message`. Other servers reply with an error.
"""

import json

import attrs

from trivet_wire.record.messages import Record, encode, parse_record


@attrs.frozen
class HandshakeMessage:
    """`record` is the latest decided version that the sender knows."""

    record: Record | None = None
    # From the replica: its arguments of PSYNC.
    history_id: str = "?"
    next_offset: int = -1
    # From the primary: it serves as the primary of `record`; it needs no snapshot to continue the replica's data; it
    # asks the replica to take over; it may lack acknowledged writes; it has the role, but does not serve.
    leads: bool = False
    continues: bool = False
    hands_over: bool = False
    lacks_data: bool = False
    waits: bool = False
    # From the primary, before a snapshot: SyncMachine.former_members. It is optional, as releases before 0.7 lack it.
    former_members: str = ""


def encode_message(message: HandshakeMessage) -> bytes:
    record = "" if message.record is None else encode(message.record)
    fields = {**attrs.asdict(message), "record": record}
    if not message.former_members:
        del fields["former_members"]
    return json.dumps(fields).encode()


def parse_message(text: bytes) -> HandshakeMessage:
    """Raises ValueError. Unknown fields are ignored."""
    try:
        fields = json.loads(text)
    except RecursionError as error:
        raise ValueError("it is nested too deeply") from error
    if isinstance(fields, dict):
        fields.setdefault("former_members", "")
    kinds = {field.name: field.type for field in attrs.fields(HandshakeMessage)} | {"record": str}
    if not isinstance(fields, dict) or not all(type(fields.get(name)) is kind for name, kind in kinds.items()):
        raise ValueError("a field is missing or not valid")
    fields["record"] = parse_record(fields["record"]) if fields["record"] else None
    return HandshakeMessage(**{name: fields[name] for name in kinds})
