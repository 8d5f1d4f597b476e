"""The documents of each word or tag of one field.

Most terms are rare, and an empty bitmap needs as much memory as 25 references. So the documents of a term are a number
if there is one, a tuple if there are few, and otherwise a bitmap. The numbers are the objects that the index has
anyway.
"""

from collections.abc import Callable
from typing import Any, Final, final

from pyroaring import BitMap

from trivet_node.search.indexes.tables import ENTRY_BYTES, SortedTexts, Table
from trivet_node.search.query.patterns import Matcher
from trivet_node.search.query.tree import Pattern
from trivet_node.values.allocation import REFERENCE_BYTES, bytes_object_size

_TUPLE_MAX: Final = 24
# A bitmap becomes a tuple again at this size.
_BITMAP_MIN: Final = 12
_TUPLE_BYTES: Final = 48
_BITMAP_BYTES: Final = 240
# Two bytes, and spare room.
_BITMAP_ENTRY_BYTES: Final = 3


@final
class Terms:
    def __init__(self) -> None:
        self._documents: Table = Table()
        self._sorted: SortedTexts = SortedTexts()
        # The number of pairs of a term and a document.
        self.records: int = 0
        self.used_bytes: int = 0

    def __len__(self) -> int:
        return self._documents.size

    def add(self, term: bytes, document: object) -> bool:
        """Add a document that the term does not have. Return whether the term is new.

        `document` is not declared as an int, because compiled code would then make a new object of it for each term.
        """
        self.records += 1
        known: Any = self._documents.get(term)
        if known is None:
            self._documents.add(term, document)
            self._sorted.add(term)
            self.used_bytes += _term_bytes(term)
            return True
        if isinstance(known, int):
            self._replace(term, known, tuple([known, document]))  # noqa: C409
        elif isinstance(known, tuple):
            more = known + (document,)  # noqa: RUF005
            self._replace(term, known, more if len(more) <= _TUPLE_MAX else BitMap(more, optimize=False))
        else:
            known.add(document)
            self.used_bytes += _BITMAP_ENTRY_BYTES
        return False

    def remove(self, term: bytes, document: object) -> bool:
        """Remove a document that the term has. Return whether it was the last."""
        self.records -= 1
        known: Any = self._documents.get(term)
        if isinstance(known, int):
            self._documents.remove(term)
            self._sorted.remove(term)
            self.used_bytes -= _term_bytes(term)
            return True
        if isinstance(known, tuple):
            others = list(known)
            others.remove(document)
            self._replace(term, known, others[0] if len(others) == 1 else tuple(others))
        else:
            known.remove(document)
            self.used_bytes -= _BITMAP_ENTRY_BYTES
            if len(known) <= _BITMAP_MIN:
                self._replace(term, known, tuple(known))
        return False

    def documents(self, term: bytes) -> BitMap | None:
        """Return the documents of a term. The caller must not change them."""
        known: Any = self._documents.get(term)
        if isinstance(known, int):
            return BitMap([known])
        found: BitMap | None = BitMap(known) if isinstance(known, tuple) else known
        return found

    def all(self, check_time: Callable[[], None]) -> list[bytes]:
        terms: list[bytes] = []
        for block in self._sorted.starting_with(b""):
            check_time()
            terms += block
        return terms

    def next_from(self, start: bytes, lowest: bytes) -> list[bytes]:
        """Return the first terms from `lowest` on that begin with `start`: some hundred, or none at the end."""
        for block in self._sorted.starting_with(start, lowest):
            return block
        return []

    def fitting(self, pattern: Pattern, limit: int, check_time: Callable[[], None]) -> list[bytes]:
        """Return the terms of a pattern in sorted order. Stop once they are more than `limit`."""
        matcher = Matcher(pattern)
        terms: list[bytes] = []
        if matcher.is_hopeless:
            return terms
        for block in self._sorted.starting_with(matcher.start):
            check_time()
            terms += [term for term in block if matcher.fits(term)]
            if len(terms) > limit:
                break
        return terms

    def free_some(self, count: int) -> bool:
        return self._documents.free_some(count) or self._sorted.free_some(count)

    def _replace(self, term: bytes, old: object, new: object) -> None:
        self._documents.replace(term, new)
        self.used_bytes += _documents_bytes(new) - _documents_bytes(old)


def _term_bytes(term: bytes) -> int:
    return int(bytes_object_size(term)) + ENTRY_BYTES + REFERENCE_BYTES


def _documents_bytes(documents: Any) -> int:
    if isinstance(documents, int):
        return 0
    if isinstance(documents, tuple):
        return _TUPLE_BYTES + REFERENCE_BYTES * len(documents)
    return _BITMAP_BYTES + _BITMAP_ENTRY_BYTES * len(documents)
