"""FT.TAGVALS: the tags of the documents that a request may see, in sorted order."""

from collections.abc import Callable
from random import Random
from typing import Any, Final, cast, final

from trivet_node.search import parts
from trivet_node.search.definitions import TAG, FieldDefinition, IndexDefinition
from trivet_node.search.index import Index
from trivet_node.search.indexes.tags import TagIndex
from trivet_node.search.matching import Matches
from trivet_node.search.query.options import BM25STD
from trivet_node.search.query.tree import Everything, Query
from trivet_node.search.requests import Request
from trivet_node.search.scans import Scan, following
from trivet_node.search.turns import Work, mapped_in_turns, release_in_turns, sorted_in_turns
from trivet_node.search.views import View
from trivet_node.values.progress import with_progress
from trivet_wire.errors import CommandError
from trivet_wire.replies import ReplyBuffer

# About the microseconds to sort and write a tag, and to look for a document of it that the request may see.
_TAG_US: Final = 1
_VISIBLE_TAG_US: Final = 3


@final
class _Tags(Scan):
    def __init__(self, index: Index, view: View, field: TagIndex) -> None:
        super().__init__(index, Query(Everything(), None, [], BM25STD), view)
        self._field = field
        # Not a list for each document: the garbage collector would have to visit them all.
        self.records: dict[int, tuple[bytes, ...]] = {}

    def add(self, matches: Matches) -> None:
        self.records.update((document, tuple(self._field.terms_of(document))) for document in matches.documents)

    def forget(self, document: int, key: bytes) -> None:
        self.records.pop(document, None)


@final
class TagValuesRequest(Request[list[bytes], list[bytes]]):
    def __init__(self, field: FieldDefinition) -> None:
        super().__init__()
        self._field = field
        self.needed_fields = field.position + 1

    def run_part(self, index: Index, view: View) -> list[bytes]:
        terms = cast(TagIndex, index.columns[self._field.position].index).terms
        view.expect_work(len(terms) * _TAG_US)
        tags = terms.all(view.check_time)
        visible = index.visible(index.documents, view)
        if len(visible) == len(index):
            return tags
        view.expect_work(len(tags) * _VISIBLE_TAG_US)
        return [tag for tag in with_progress(tags) if (found := terms.documents(tag)) and found.intersect(visible)]

    def part_in_turns(self, index: Index, view: View) -> Work[list[bytes]]:
        scan = _Tags(index, view, cast(TagIndex, index.columns[self._field.position].index))
        yield from following([scan], scan.run())
        records = list(scan.records.values())
        scan.records.clear()
        tags: set[bytes] = set()
        yield from mapped_in_turns(records, tags.update)
        yield from release_in_turns(records)
        return (yield from sorted_in_turns(list(tags), None))

    def encode_in_turns(self, part: list[bytes]) -> Work[bytes]:
        yield
        return parts.encode(part)

    def decode_in_turns(self, data: bytes) -> Work[list[bytes]]:
        yield
        return cast(list[bytes], parts.decode(data, parts.TAGS))

    def merge_in_turns(
        self, parts: list[list[bytes]], check_time: Callable[[], None], random: Random
    ) -> Work[list[bytes]]:
        if len(parts) == 1:
            return parts[0]
        tags = yield from sorted_in_turns([tag for part in parts for tag in part], None)
        return list(dict.fromkeys(tags))

    def write_in_turns(self, reply: ReplyBuffer, result: list[bytes]) -> Work[None]:
        reply.set(len(result))
        yield from mapped_in_turns(result, reply.bulk)

    def rows_in(self, part_or_result: Any) -> list[Any]:
        return cast(list[bytes], part_or_result)


def parse_tag_values(definition: IndexDefinition, arguments: list[bytes], default_dialect: int = 1) -> TagValuesRequest:
    if len(arguments) != 3:
        raise CommandError(b"ERR wrong number of arguments for 'ft.tagvals' command")
    field = definition.field(arguments[2])
    if field is None:
        raise CommandError(b"No such field")
    if field.kind != TAG:
        raise CommandError(b"Not a tag field")
    return TagValuesRequest(field)
