"""Tells a command that a crash has cut off from a command whose length is damaged.

Both reach beyond the end of the file. After a damaged length, complete commands follow up to that end. But a value can
contain commands, too. So the node announces the size of such an entry in an annotation, which Redis ignores. If the
file ends before the announced size, a crash has cut it off.
"""

import io
import re
from itertools import islice
from typing import Final

from trivet_node.persistence.aof_reader import AofReader, MalformedAof
from trivet_wire.requests import RequestParser

# The beginning of a command after the end of another one.
_COMMAND: Final = re.compile(rb"\n\*[1-9][0-9]*\r\n\$[0-9]+\r\n[A-Za-z]")
# How many beginnings are tried.
_TRIES: Final = 16
_STAR: Final = 42
# Up to this size, a copy takes less time than a call of rfind().
_SHORT_BYTES: Final = 400


def has_ambiguous_value(entry: bytes) -> bool:
    """Return whether a line of an argument begins like a command. `entry` is an annotation, or encoded commands."""
    # These searches are much faster than the pattern.
    has_star = _STAR in entry[1:] if 0 < len(entry) <= _SHORT_BYTES else entry.rfind(_STAR) > 0
    if not has_star:
        return False
    beginnings = len(_COMMAND.findall(entry))
    if beginnings == 0:
        return False
    parser = RequestParser(bulk_max=len(entry))
    parser.feed(entry)
    commands = 0
    while parser.next() is not None:
        commands += 1
    return beginnings >= commands


def holds_commands(rest: bytes) -> bool:
    """Return whether another command seems to begin inside `rest`, which is an incomplete command."""
    return _COMMAND.search(rest) is not None


def ends_with_commands(rest: bytes) -> bool:
    """Return whether complete commands fill the end of `rest`, which is an incomplete command."""
    file = io.BytesIO(rest)
    for found in islice(_COMMAND.finditer(rest), _TRIES):
        file.seek(found.start() + 1)
        reader = AofReader(file.read)
        try:
            while reader.next() is not None:
                pass
        except MalformedAof:
            continue
        if not reader.is_cut_off:
            return True
    return False
