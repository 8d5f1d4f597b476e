"""The parser of each request that shards answer. They need the extra "search", so a node imports this at first use."""

from collections.abc import Callable
from typing import Any, Final

from trivet_node.search.aggregation.request import parse_aggregate
from trivet_node.search.definitions import IndexDefinition
from trivet_node.search.hybrid.request import parse_hybrid
from trivet_node.search.info import parse_info
from trivet_node.search.requests import Request
from trivet_node.search.searching import parse_search
from trivet_node.search.tag_values import parse_tag_values

_PARSERS: Final[dict[bytes, Callable[[IndexDefinition, list[bytes], int], Request[Any, Any]]]] = {
    b"FT.SEARCH": parse_search,
    b"FT.AGGREGATE": parse_aggregate,
    b"FT.HYBRID": parse_hybrid,
    b"FT.INFO": parse_info,
    b"FT.TAGVALS": parse_tag_values,
}


def parse_request(definition: IndexDefinition, arguments: list[bytes], default_dialect: int = 1) -> Request[Any, Any]:
    """Parse a whole FT.SEARCH, FT.AGGREGATE, FT.HYBRID, FT.INFO or FT.TAGVALS. Raises CommandError."""
    return _PARSERS[arguments[0].upper()](definition, arguments, default_dialect)
