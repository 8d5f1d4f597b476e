"""What a node says about the data that it has set aside. No I/O."""

from collections.abc import Iterator, Mapping
from typing import Final

from trivet_wire.addresses import Address
from trivet_wire.replaced_files import Replaced, kind_of

ADVICE: Final = (
    "`trivet restore FILE ADDRESS --missing --dry-run` shows what only such a file has. Take what you need, and "
    "delete it."
)
_HARMLESS: Final = (Replaced.UNACKNOWLEDGED, Replaced.MOVED)
_CONTENTS: Final = {
    Replaced.UNACKNOWLEDGED: "data with writes that were never acknowledged",
    Replaced.MOVED: "the keys of its former shard",
    Replaced.LOADED: "the backup or outdated data that it had started with",
    Replaced.SLOTS: "keys of slots that another shard has claimed or sent again",
    Replaced.WRITES: "data with writes that its shard may lack",
}


def warnings(address: Address, info: Mapping[str, str]) -> Iterator[str]:
    """Yield a sentence for each file that may have missing data, and for a failure to write one."""
    yield from (_describe(address, name) for name in _names(info) if kind_of(name) not in _HARMLESS)
    if error := info.get("replaced_file_error"):
        yield f"{address} cannot set its old data aside: {error}. Free its disk, or set replica-replaced-files to 0"


def notices(address: Address, info: Mapping[str, str]) -> Iterator[str]:
    """Yield a sentence for each of the other files. A healthy cluster has them after a failover or a replica's move."""
    yield from (_describe(address, name) for name in _names(info) if kind_of(name) in _HARMLESS)


def _names(info: Mapping[str, str]) -> list[str]:
    """`info` has the fields of INFO replication. Release 0.5 names only its latest file."""
    return info.get("replaced_files", info.get("replaced_file", "")).split()


def _describe(address: Address, name: str) -> str:
    return f"{address} has set aside {_CONTENTS[kind_of(name)]}, in {name}"
