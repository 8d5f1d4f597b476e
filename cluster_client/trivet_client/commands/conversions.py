"""Conversions of replies that several families need. Each gives the same result for RESP2 and RESP3."""

from typing import Any

from trivet_client.commands.base import Reply
from trivet_wire.reply_parsing import as_dict


def as_str(reply: bytes | str) -> str:
    return reply if isinstance(reply, str) else reply.decode(errors="replace")


def as_record(reply: Reply) -> dict[str, Any]:
    """Return a map whose names the server defines. The names are str, also without decode_responses."""
    return {as_str(name): value for name, value in as_dict(reply).items()}


def as_pairs(reply: Reply) -> list[tuple[Any, Any]]:
    """Return the pairs of a list of pairs, or of a flat list."""
    if reply and isinstance(reply[0], list):
        return list(map(tuple, reply))
    return list(zip(reply[::2], reply[1::2], strict=True))


def as_scan_step(reply: Reply) -> tuple[int, Any]:
    return int(reply[0]), reply[1]


def as_bools(reply: Reply) -> list[bool]:
    return [bool(each) for each in reply]


def float_or_none(reply: Reply) -> float | None:
    return None if reply is None else float(reply)


def tuple_or_none(reply: Reply) -> Any:
    return None if reply is None else tuple(reply)
