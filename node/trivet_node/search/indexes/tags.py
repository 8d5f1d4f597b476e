"""The index of a TAG field.

The record of a document is one string, which takes less memory than a list: its tags, with two NULs between them.
Inside a tag, each NUL is followed by an added byte 1, so that no tag contains the separator.
"""

from typing import cast, final

from trivet_node.search.definitions import FieldDefinition
from trivet_node.search.indexes.base import FieldIndex, texts_of
from trivet_node.search.indexes.tables import free_last
from trivet_node.search.indexes.terms import Terms
from trivet_node.search.words import split_tags
from trivet_node.values.allocation import bytes_object_size
from trivet_node.values.progress import PROGRESS


@final
class TagIndex(FieldIndex):
    def __init__(self, field: FieldDefinition) -> None:
        super().__init__(field)
        self.terms: Terms = Terms()
        self._records: list[bytes | None] = []
        self._record_bytes: int = 0

    def parse(self, values: list[object]) -> object:
        tags: list[bytes] = []
        for text in texts_of([_without_booleans(value) for value in values]):
            tags += split_tags(self.field, text)
        if not tags or not self.field.is_indexed:
            return None
        return b"\0\0".join([tag.replace(b"\0", b"\0\1") for tag in set(tags)])

    def add_document(self) -> None:
        self._records.append(None)

    def put(self, document: int, parsed: object) -> None:
        old, new = self._records[document], cast(bytes | None, parsed)
        if old == new:
            return
        self._records[document] = new
        if old is not None:
            self._record_bytes -= int(bytes_object_size(old))
            for tag in _tags_in(old):
                PROGRESS.step()
                self.terms.remove(tag, document)
        if new is not None:
            self._record_bytes += int(bytes_object_size(new))
            for tag in _tags_in(new):
                PROGRESS.step()
                self.terms.add(tag, document)

    def terms_of(self, document: int) -> list[bytes]:
        record = self._records[document]
        return [] if record is None else _tags_in(record)

    def used_bytes(self) -> int:
        return self.terms.used_bytes + self._record_bytes

    def free_some(self, count: int) -> bool:
        return free_last(self._records, count) or self.terms.free_some(count)


def _tags_in(record: bytes) -> list[bytes]:
    return [tag.replace(b"\0\1", b"\0") for tag in record.split(b"\0\0")]


def _without_booleans(value: object) -> object:
    """A boolean is a tag, but not inside an array."""
    if isinstance(value, bool):
        return b"true" if value else b"false"
    return value
