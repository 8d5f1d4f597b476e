"""JSON documents in RDB files: the module type ReJSON-RL (rdb_modules.py).

    encoding 0   an item for each value (rdb_json_trees.py)    RedisJSON 1
    encoding 2   the text, and the name of an index            previews of RedisJSON 2
    encoding 3   the text                                      RedisJSON 2 to 8.6, valkey-json, Trivet
    encoding 4   CBOR (rdb_json_trees.py)                      RedisJSON 8.8

All of them load encoding 3, except RedisJSON 1. A server without such a module refuses the file.
"""

from collections.abc import Iterator
from typing import Final, cast, final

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
from trivet_node.persistence.rdb_source import PIECE_BYTES, RdbSource
from trivet_node.persistence.rdb_unsupported import unsupported
from trivet_node.persistence.value_format import Loader, Step, ValueFormat
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.json.documents import JsonDocument, new_document, parse_document
from trivet_node.values.json.errors import JsonError
from trivet_node.values.json.pieces import PieceParser, PieceWriter
from trivet_node.values.json.sizes import OVER_MAXMEMORY, UNLIMITED, Allowance
from trivet_node.values.json.text import json_text, parse_json
from trivet_node.values.json.trees import MAX_DEPTH, MAX_LOADED_DEPTH, nests_deeper

_NAME: Final = "ReJSON-RL"
_NO_TEXT: Final = "it is not one string"
_ITEMS: Final = 0
_TEXT_AND_INDEX: Final = 2
_TEXT: Final = 3
_CBOR: Final = 4
_WRITTEN: Final = module_identifier(_NAME, _TEXT)
# A tree with more memory is written in parts. Its text is a long string for the sink.
_AT_ONCE_MAX_BYTES: Final = 4 * 1024 * 1024


@final
class JsonFormat(ValueFormat[JsonDocument]):
    def readable_types(self) -> list[int]:
        return [MODULE_VALUE]

    def rdb_type(self, value: JsonDocument) -> i64:
        return MODULE_VALUE

    def write(self, sink: RdbSink, value: JsonDocument, part: i64, limits: EncodingLimits) -> i64:
        if value.tree_bytes <= _AT_ONCE_MAX_BYTES:
            _write_text(sink, value.text())
            return DONE
        if part == 0:
            sink.unfinished = _LongText()
        if cast(_LongText, sink.unfinished).write_part(sink, value.root()):
            return part + 1
        sink.unfinished = None
        return DONE

    def read(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> JsonDocument | None:
        begin = source.offset()
        return _read_document(source.number(), source, begin)

    def loader(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Loader | None:
        return _DocumentLoader(source, limits)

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


@final
class _LongText:
    """The text of a large document. Its length comes first in the file, so the first parts only encode its pieces."""

    def __init__(self) -> None:
        self._writer: PieceWriter = PieceWriter(json_text)
        self._pieces: list[bytes] = []
        self._is_encoded: bool = False

    def write_part(self, sink: RdbSink, tree: object) -> bool:
        """Return whether further parts follow."""
        if self._is_encoded:
            sink.add_piece(self._pieces.pop())
            if self._pieces:
                return True
            sink.length(ITEM_END)
            return False
        piece = self._writer.next_piece(tree)
        if piece:
            self._pieces.append(piece)
            return True
        sink.number(_WRITTEN)
        sink.length(ITEM_STRING)
        if sink.begin_long_string(sum([len(each) for each in self._pieces])):
            self._pieces.reverse()
            self._is_encoded = True
            return True
        sink.string(b"".join(self._pieces))
        sink.length(ITEM_END)
        return False


@final
class _DocumentLoader(Loader):
    """Parses a long text in the encoding 3 while it arrives. `count` is the number of its bytes that are left."""

    def __init__(self, source: RdbSource, limits: EncodingLimits) -> None:
        super().__init__(source, limits)
        self._begin: int = source.offset()
        self._parser: PieceParser = PieceParser(_parse_piece, True)
        # The whole text, if the file has it compressed.
        self._text: bytes = b""

    def steps(self) -> Iterator[Step]:
        yield self._read_head
        if self.value is not None:
            return
        while self.count != 0:
            yield self._read_piece
        yield self._read_end

    def _read_head(self) -> None:
        source = self.source
        identifier = source.number()
        if identifier != _WRITTEN:
            self.value = _read_document(identifier, source, self._begin)
            return
        head = source.string_or_length() if source.length() == ITEM_STRING else b""
        if isinstance(head, bytes):
            self._text, self.count = head, len(head)
        else:
            self.count = head
        if self.count == 0:
            raise _malformed(self._begin, ValueError(_NO_TEXT))

    def _read_piece(self) -> None:
        start = len(self._text) - self.count
        piece = self._text[start : start + PIECE_BYTES] if self._text else self.source.take_some(self.count)
        self.count -= len(piece)
        try:
            self._parser.feed(piece, self.count == 0)
        except (JsonError, ValueError) as error:
            raise _malformed(self._begin, error) from None
        self.value = JsonDocument(b"", self._parser.root, self._parser.counted_bytes)

    def _read_end(self) -> None:
        if self.source.length() != ITEM_END:
            raise _malformed(self._begin, ValueError(_NO_TEXT))
        document = JsonDocument(b"", None, 0)
        document.store(self._parser.root, self._parser.size_bytes())
        self.value = document


def _parse_piece(text: bytes) -> object:
    return parse_json(text, MAX_LOADED_DEPTH)


def _read_document(identifier: int, source: RdbSource, begin: int) -> JsonDocument:
    """Read what follows the identifier of the module."""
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
        raise _malformed(begin, error) from None


def _malformed(begin: int, error: Exception) -> RdbError:
    reason = error.text.decode(errors="replace") if isinstance(error, JsonError) else str(error)
    return RdbError(begin, f"a JSON document is malformed: {reason}")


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
        raise ValueError(_NO_TEXT)
    return new_document(tree_from_cbor(data, allowance)) if encoding == _CBOR else parse_document(data, allowance)
