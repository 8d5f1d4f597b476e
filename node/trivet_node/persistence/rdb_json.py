"""JSON documents in RDB files: the module type ReJSON-RL (rdb_modules.py).

    encoding 0   an item for each value (rdb_json_trees.py)    RedisJSON 1
    encoding 2   the text, and the name of an index            previews of RedisJSON 2
    encoding 3   the text                                      RedisJSON 2 to 8.6, valkey-json, Trivet
    encoding 4   CBOR (rdb_json_trees.py)                      RedisJSON 8.8

All of them load encoding 3, except RedisJSON 1. A server without such a module refuses the file.
"""

from collections.abc import Iterator
from typing import Final, final

from mypy_extensions import i64

from trivet_node.persistence.rdb_format import DONE, VERSION, RdbError
from trivet_node.persistence.rdb_json_trees import tree_from_cbor, tree_from_items
from trivet_node.persistence.rdb_modules import (
    ITEM_END,
    ITEM_STRING,
    MODULE_VALUE,
    Item,
    module_encoding,
    module_identifier,
    module_name,
    read_items,
    unsupported_module,
)
from trivet_node.persistence.rdb_sink import RdbSink
from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.persistence.rdb_unsupported import unsupported
from trivet_node.persistence.value_format import ValueFormat
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.json.documents import JsonDocument, new_document, parse_document
from trivet_node.values.json.errors import JsonError
from trivet_node.values.json.sizes import OVER_MAXMEMORY, UNLIMITED, Allowance
from trivet_node.values.json.trees import MAX_DEPTH, nests_deeper

_NAME: Final = "ReJSON-RL"
_ITEMS: Final = 0
_TEXT_AND_INDEX: Final = 2
_TEXT: Final = 3
_CBOR: Final = 4
_WRITTEN: Final = module_identifier(_NAME, _TEXT)


@final
class JsonFormat(ValueFormat[JsonDocument]):
    def readable_types(self) -> list[int]:
        return [MODULE_VALUE]

    def rdb_type(self, value: JsonDocument) -> i64:
        return MODULE_VALUE

    def write(self, sink: RdbSink, value: JsonDocument, part: i64, limits: EncodingLimits) -> i64:
        _write_text(sink, value.text())
        return DONE

    def read(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> JsonDocument | None:
        begin = source.offset()
        identifier = source.number()
        if identifier != _WRITTEN and module_name(identifier) != _NAME:
            raise unsupported_module(identifier, begin)
        encoding = module_encoding(identifier)
        if encoding not in (_ITEMS, _TEXT_AND_INDEX, _TEXT, _CBOR):
            raise unsupported(begin, f"a JSON document in the encoding {encoding}")
        items = read_items(source)
        allowance = Allowance(source.json_limit_bytes, UNLIMITED)
        try:
            document = _document(encoding, items, allowance)
            allowance.require(int(document.tree_bytes))
            return document
        except (JsonError, ValueError) as error:
            if isinstance(error, JsonError) and error.text == OVER_MAXMEMORY:
                raise
            reason = error.text.decode(errors="replace") if isinstance(error, JsonError) else str(error)
            raise RdbError(begin, f"a JSON document is malformed: {reason}") from None

    def commands(self, key: bytes, value: JsonDocument) -> Iterator[list[bytes]]:
        text = value.text()
        if text.count(b"[") + text.count(b"{") <= MAX_DEPTH or not nests_deeper(value.root(), MAX_DEPTH):
            yield [b"JSON.SET", key, b"$", text]
            return
        # JSON.SET would refuse this document, which comes from the snapshot of another server.
        sink = RdbSink(False)
        sink.byte(MODULE_VALUE)
        _write_text(sink, text)
        yield [b"RESTORE", key, b"0", sink.take_payload(VERSION)]


def _write_text(sink: RdbSink, text: bytes) -> None:
    sink.number(_WRITTEN)
    sink.length(ITEM_STRING)
    sink.string(text)
    sink.length(ITEM_END)


def _document(encoding: int, items: list[Item], allowance: Allowance) -> JsonDocument:
    """Return the document of a value's items. Raises JsonError or ValueError."""
    if encoding == _ITEMS:
        return new_document(tree_from_items(items, allowance))
    data = items[0] if len(items) == 1 or (items and encoding == _TEXT_AND_INDEX) else None
    if not isinstance(data, bytes):
        raise ValueError("it is not one string")
    return new_document(tree_from_cbor(data, allowance)) if encoding == _CBOR else parse_document(data, allowance)
