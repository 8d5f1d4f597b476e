"""A request that every shard answers in part.

    part = request.run_part(index, view)        on each shard
    result = request.merge(parts, ...)          on the node that the client has asked
    request.write_reply(reply, result)

Each shard parses the arguments itself. A part that comes from another node is encoded on its way.
"""

import importlib
from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

from mypy_extensions import mypyc_attr

from trivet_node.search.definitions import IndexDefinition
from trivet_node.search.views import View
from trivet_wire.replies import ReplyBuffer

if TYPE_CHECKING:
    from trivet_node.search.index import Index

PartT = TypeVar("PartT")
ResultT = TypeVar("ResultT")

# The module and the function that parse each command. They need the extra "search", so they are loaded at first use.
_PARSERS: Final = {
    b"FT.SEARCH": ("trivet_node.search.searching", "parse_search"),
    b"FT.AGGREGATE": ("trivet_node.search.aggregation.request", "parse_aggregate"),
    b"FT.INFO": ("trivet_node.search.info", "parse_info"),
    b"FT.TAGVALS": ("trivet_node.search.tag_values", "parse_tag_values"),
}
_LOADED: Final[dict[bytes, Any]] = {}


@mypyc_attr(allow_interpreted_subclasses=True)
class Request(Generic[PartT, ResultT]):
    """All methods but write_reply() may raise CommandError."""

    def __init__(self, timeout_ms: int | None = None) -> None:
        # None if the request has no TIMEOUT. 0 means no limit.
        self.timeout_ms: int | None = timeout_ms

    def run_part(self, index: "Index", view: View) -> PartT:
        """Return what this shard contributes. It refers to nothing that later writes change."""
        raise NotImplementedError

    def encode_part(self, part: PartT) -> bytes:
        raise NotImplementedError

    def decode_part(self, data: bytes) -> PartT:
        raise NotImplementedError

    def merge(self, parts: list[PartT], check_time: Callable[[], None], random: Random) -> ResultT:
        raise NotImplementedError

    def write_reply(self, reply: ReplyBuffer, result: ResultT) -> None:
        raise NotImplementedError


def parse_request(definition: IndexDefinition, arguments: list[bytes], default_dialect: int = 1) -> Request[Any, Any]:
    """Parse a whole FT.SEARCH, FT.AGGREGATE, FT.INFO or FT.TAGVALS. Raises CommandError."""
    command = arguments[0].upper()
    parse = _LOADED.get(command)
    if parse is None:
        module, function = _PARSERS[command]
        parse = _LOADED[command] = getattr(importlib.import_module(module), function)
    request: Request[Any, Any] = parse(definition, arguments, default_dialect)
    return request
