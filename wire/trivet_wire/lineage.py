r"""Whether one data set contains all writes of another, by their replication IDs and offsets.

Two data sets with the same ID and offset are equal. A node that is promoted, or restarts as a primary, takes a new ID,
and remembers at which offset it has left the old one. So the histories of a shard form a tree, and a data set is a path
from its root:

    a  0 ------- 100 ------- 180        the old primary: [(a, 180)]
                  \
    b              100 ------- 200      its successor:   [(b, 200), (a, 100)]

Neither of these two contains the other. Both contain a replica that has stopped at [(a, 90)].
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

# The length of PING in the stream. Every write is longer, and a replica's files may lack the last PING.
PING_BYTES: Final = 14


class Position(NamedTuple):
    """The stream with the ID `history_id`, up to and including the byte at `offset`."""

    history_id: str
    offset: int


# A data set's own position, then those at which it has left its earlier histories, the latest first.
Lineage = Sequence[Position]


def contains(whole: Lineage, part: Lineage) -> bool:
    """Return whether `whole` provably has every write of `part`. An empty lineage is unknown, and proves nothing.

    Histories in which `part` has written nothing do not count, and neither does one PING at its end. A single byte does
    count: it stands for the unknown writes of a torn file.
    """
    reached = dict(whole)
    return any(
        history_id in reached and part[0].offset - min(offset, reached[history_id]) in (0, PING_BYTES)
        for history_id, offset in part
    )


def format_lineage(lineage: Lineage) -> str:
    """Return `ID:OFFSET,ID:OFFSET`."""
    return ",".join(f"{history_id}:{offset}" for history_id, offset in lineage)


def parse_lineage(text: str) -> Lineage:
    """Return the lineage in a text of format_lineage(). Raises ValueError, also if it is empty."""
    pairs = (word.split(":") for word in text.split(","))
    return tuple(Position(history_id, int(offset)) for history_id, offset in pairs)
