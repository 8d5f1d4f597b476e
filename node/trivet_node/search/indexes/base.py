"""What the index of every field can do.

A write has two steps. parse() reads every field of a document and changes nothing, so that a document with one bad
field leaves no trace. Then put() stores what parse() has returned.
"""

from collections.abc import Callable

from mypy_extensions import mypyc_attr
from pyroaring import BitMap

from trivet_node.search.definitions import FieldDefinition


class UnfitValue(Exception):
    """A value does not suit its field, so that the document is not indexed. FT.INFO shows `reason`."""

    def __init__(self, reason: bytes) -> None:
        self.reason: bytes = reason


@mypyc_attr(allow_interpreted_subclasses=True)
class FieldIndex:
    def __init__(self, field: FieldDefinition) -> None:
        self.field: FieldDefinition = field

    def parse(self, values: list[object]) -> object:
        """Check the value of a hash's field, or all that a path selects. Return None if there is nothing to index."""
        raise NotImplementedError

    def add_document(self) -> None:
        """Make room for a document with the next number."""
        raise NotImplementedError

    def put(self, document: int, parsed: object) -> None:
        """Replace what a document has in this field. None removes it."""
        raise NotImplementedError

    def used_bytes(self) -> int:
        """Return the memory of the values in constant time, without the place that add_document() has made."""
        raise NotImplementedError

    def free_some(self, count: int) -> bool:
        """Free about `count` objects of an index that is no longer used. Return False if few are left."""
        return False


def flattened(values: list[object]) -> list[object]:
    """Return the values of a field without nulls. If a path selects one array, they are its elements."""
    first = values[0]
    if len(values) == 1 and not isinstance(first, list):
        return values if first is not None else []
    items: list[object] = first if len(values) == 1 and isinstance(first, list) else values
    return [item for item in items if item is not None]


def texts_of(values: list[object]) -> list[bytes]:
    texts: list[bytes] = []
    for value in flattened(values):
        if isinstance(value, bytes):
            texts.append(value)
        elif isinstance(value, str):
            texts.append(value.encode("utf-8", "surrogatepass"))
        else:
            raise UnfitValue(b"Invalid JSON type: TEXT, TAG and GEO fields can only contain strings or nulls")
    return texts


@mypyc_attr(allow_interpreted_subclasses=True)
class Products:
    """The products of one vector with all those of an index. Once complete, they speed up searches for it."""

    def advance(self) -> bool:
        """Compute some more. Return False if all were there. The index may change between the calls, and later."""
        raise NotImplementedError

    def close(self) -> None:
        raise NotImplementedError


@mypyc_attr(allow_interpreted_subclasses=True)
class DistanceIndex(FieldIndex):
    """What a search needs of the index of vectors. A search returns the distance of each document that it finds.

    `within` is None for all documents. A document with several vectors has the distance of its nearest.
    """

    def prepare(self, blob: bytes) -> Products:
        """The caller must close the result."""
        raise NotImplementedError

    def nearest(
        self, blob: bytes, count: int, within: BitMap | None, check_time: Callable[[], None]
    ) -> dict[int, float]:
        """Find the `count` nearest documents, all that tie with them, and perhaps a few more."""
        raise NotImplementedError

    def in_range(
        self, blob: bytes, radius: float, within: BitMap | None, check_time: Callable[[], None]
    ) -> dict[int, float]:
        raise NotImplementedError
