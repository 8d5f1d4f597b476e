"""FT.TAGVALS: the tags of the documents that a request may see, in sorted order."""

from collections.abc import Callable
from random import Random
from typing import cast, final

from trivet_node.search import parts
from trivet_node.search.definitions import TAG, FieldDefinition, IndexDefinition
from trivet_node.search.index import Index
from trivet_node.search.indexes.tags import TagIndex
from trivet_node.search.requests import Request
from trivet_node.search.views import View
from trivet_node.values.progress import sort_in_runs, with_progress
from trivet_wire.errors import CommandError
from trivet_wire.replies import ReplyBuffer


@final
class TagValuesRequest(Request[list[bytes], list[bytes]]):
    def __init__(self, field: FieldDefinition) -> None:
        super().__init__()
        self._field = field
        self.needed_fields = field.position + 1

    def run_part(self, index: Index, view: View) -> list[bytes]:
        terms = cast(TagIndex, index.columns[self._field.position].index).terms
        tags = terms.all(view.check_time)
        visible = index.visible(index.documents, view)
        if len(visible) == len(index):
            return tags
        return [tag for tag in with_progress(tags) if (found := terms.documents(tag)) and found.intersect(visible)]

    def encode_part(self, part: list[bytes]) -> bytes:
        return parts.encode(part)

    def decode_part(self, data: bytes) -> list[bytes]:
        return cast(list[bytes], parts.decode(data, parts.TAGS))

    def merge(self, parts: list[list[bytes]], check_time: Callable[[], None], random: Random) -> list[bytes]:
        return list(dict.fromkeys(sort_in_runs([tag for part in parts for tag in part])))

    def write_reply(self, reply: ReplyBuffer, result: list[bytes]) -> None:
        reply.set(len(result))
        for tag in with_progress(result):
            reply.bulk(tag)


def parse_tag_values(definition: IndexDefinition, arguments: list[bytes], default_dialect: int = 1) -> TagValuesRequest:
    if len(arguments) != 3:
        raise CommandError(b"ERR wrong number of arguments for 'ft.tagvals' command")
    field = definition.field(arguments[2])
    if field is None:
        raise CommandError(b"No such field")
    if field.kind != TAG:
        raise CommandError(b"Not a tag field")
    return TagValuesRequest(field)
