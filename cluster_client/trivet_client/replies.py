"""Decodes the bytes in replies.

Decoding is cheapest while hiredis parses, so a link does it for the calls that ask. But the near cache, receipts,
pushes and the replies that the client joins are bytes for all callers, and need a second pass.
"""

from collections.abc import Callable, Sequence
from itertools import repeat
from typing import Final, NamedTuple

from trivet_wire.reply_reader import Reply

_CONTAINERS: Final = (list, dict, set)

# Returns the function for the values of a type, or None to keep them.
Converter = Callable[[type], Callable[[Reply], Reply] | None]


class Undecodable(NamedTuple):
    """A reply that a link could not decode. It is no exception, because the command has succeeded."""

    error: UnicodeDecodeError


def as_text(reply: Reply) -> Reply:
    """Return the reply with all its bytes decoded as UTF-8. Raises UnicodeDecodeError."""
    return with_leaves(reply, lambda kind: bytes.decode if kind is bytes else None)


def outcome_as_text(reply: Reply) -> Reply:
    """As as_text(), for one reply of a server, which its link has decoded either wholly or not at all."""
    if type(reply) is Undecodable:
        raise reply.error
    first = reply
    while isinstance(first, _CONTAINERS) and first:
        first = next(iter(first))
    return reply if type(first) is str else as_text(reply)


def with_leaves(reply: Reply, converter: Converter) -> Reply:
    """Return a copy of the reply with converted leaves."""
    if isinstance(reply, list):
        return _all_with_leaves(reply, converter)
    if isinstance(reply, dict):
        keys, values = (_all_with_leaves(list(each), converter) for each in (reply, reply.values()))
        return dict(zip(keys, values, strict=True))
    if isinstance(reply, set):
        return set(_all_with_leaves(list(reply), converter))
    convert = converter(type(reply))
    return reply if convert is None else convert(reply)


def _all_with_leaves(values: Sequence[Reply], converter: Converter) -> list[Reply]:
    """A call in Python for each value would cost several times as much as parsing it."""
    kinds = set(map(type, values))
    if kinds == {list} and len(set(map(len, values))) == 1 and 0 < len(values[0]) < len(values):
        # The values of a column, such as the scores or the IDs, have one type.
        columns = [_all_with_leaves(column, converter) for column in zip(*values, strict=True)]
        return list(map(list, zip(*columns, strict=True)))
    if len(kinds) == 1 and not issubclass(kind := kinds.pop(), _CONTAINERS):
        convert = converter(kind)
        return list(values if convert is None else map(convert, values))
    return list(map(with_leaves, values, repeat(converter)))
