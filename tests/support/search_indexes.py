"""Runs requests on search indexes without a node."""

from collections.abc import Mapping
from random import Random
from typing import Any

from tests.support.node import parse_replies
from trivet_node.search.definitions import IndexDefinition
from trivet_node.search.index import Index
from trivet_node.search.parsers import parse_request
from trivet_node.search.views import View
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.hashes import from_pairs
from trivet_node.values.json.documents import new_document
from trivet_wire.replies import ReplyBuffer


def value_of(definition: IndexDefinition, content: Any) -> object:
    """Return the value of a key for a JSON tree, or for a dict with the fields of a hash."""
    if definition.on_json:
        return new_document(content)
    return from_pairs([item for pair in content.items() for item in pair], EncodingLimits())


def view_of(values: Mapping[bytes, object]) -> View:
    return View(values.get)


def answer(shards: list[Index], view: View, arguments: list[bytes], protocol: int = 2) -> Any:
    """Return the reply to a request. The parts of several shards are encoded, as in a cluster."""
    request = parse_request(shards[0].definition, arguments)
    view.is_only_part = len(shards) == 1
    parts = [request.run_part(index, view) for index in shards]
    if len(shards) > 1:
        parts = [request.decode_part(request.encode_part(part)) for part in parts]
    reply = ReplyBuffer()
    reply.protocol = protocol
    request.write_reply(reply, request.merge(parts, view.check_time, Random(0)))
    # FT.HYBRID leaves its last item, the duration, to the caller.
    reply.integer(0)
    return parse_replies(reply.take())[0]
