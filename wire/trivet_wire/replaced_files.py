"""The names of the files in which a node sets data aside before it replaces them. Nodes and tools share them."""

from enum import Enum


class Replaced(Enum):
    """What a file has. The value ends its name."""

    # All data of a node with writes that its new primary lacks, and that were never acknowledged to a client.
    UNACKNOWLEDGED = "-unacknowledged.rdb"
    # The data of the shard from which a replica has moved to another one.
    MOVED = "-moved.rdb"
    # What a primary has loaded at its start, although it had written more before: a backup, or files after a crash.
    LOADED = "-loaded.rdb"
    # The keys of slots that another shard has claimed without getting these keys, or that a move overwrites.
    SLOTS = "-slots.rdb"
    # All data of a node that had writes which its new primary may lack.
    WRITES = ".rdb"


def kind_of(name: str) -> Replaced:
    return next((kind for kind in Replaced if name.endswith(kind.value)), Replaced.WRITES)
