"""Evaluates a query by looking at every document. It shares the parsers with the index, and nothing else.

A document is a dict of bytes for a hash, or a tree for JSON. It is slow and plain on purpose.
"""

import itertools
import math
import re
import string
import struct
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any

import Stemmer

from trivet_node.search.definitions import FieldDefinition, IndexDefinition, VectorDefinition
from trivet_node.search.query import tree
from trivet_node.search.searching import parse_search
from trivet_node.values import geohash
from trivet_node.values.json.paths import parse_path, select

_SEPARATORS = set(string.punctuation + " \t") - set("_\\")
_FORMATS = {b"FLOAT32": "f", b"FLOAT64": "d", b"FLOAT16": "e", b"INT8": "b", b"UINT8": "B"}


@dataclass
class Document:
    key: bytes
    # By the position of a field in the schema. A missing field has no entry.
    values: dict[int, list[Any]] = field(default_factory=dict)
    # The field, the word and its position.
    words: list[tuple[int, str, int]] = field(default_factory=list)


def plain_search(definition: IndexDefinition, arguments: list[bytes], documents: Mapping[bytes, Any]) -> list[bytes]:
    """Return the sorted keys that a whole FT.SEARCH matches, before its LIMIT. The definition must have no FILTER."""
    query = parse_search(definition, arguments).query
    scan = PlainScan(definition, documents)
    return sorted(document.key for document in scan.matches(query))


class PlainScan:
    def __init__(self, definition: IndexDefinition, documents: Mapping[bytes, Any]) -> None:
        assert not definition.filter
        self.definition = definition
        self.documents: list[Document] = []
        for key, content in documents.items():
            if any(key.startswith(prefix) for prefix in definition.prefixes):
                try:
                    self.documents.append(self._read(key, content))
                except ValueError:
                    continue

    def matches(self, query: tree.Query) -> list[Document]:
        found = [document for document in self.documents if self.positions(query.root, document) is not None]
        nearest = query.nearest
        if nearest is None:
            return found
        found = [document for document in found if document.values.get(nearest.field.position)]
        found.sort(key=lambda document: (distance(nearest.field, nearest.blob, document), document.key))
        return found[: nearest.count]

    def positions(self, node: tree.Node, document: Document) -> set[int] | None:
        """Return where the words of a node are in a document, or None if it does not match."""
        if isinstance(node, tree.Word | tree.Words):
            terms = self._terms(node, document)
            return {position for term in terms for position in self._occurrences(term, document)} if terms else None
        if isinstance(node, tree.And):
            return self._positions_of_all(node, document)
        if isinstance(node, tree.Or):
            found = [each for child in node.children if (each := self.positions(child, document)) is not None]
            return set().union(*found) if found else None
        if isinstance(node, tree.Maybe):
            return self.positions(node.child, document) or set()
        if isinstance(node, tree.Not):
            return set() if self.positions(node.child, document) is None else None
        return set() if _passes(node, document) else None

    def score(self, node: tree.Node, document: Document) -> float:
        """Return BM25STD for a document that the node matches."""
        total = 0.0
        if isinstance(node, tree.Word | tree.Words):
            terms = self._terms(node, document)
            for term in terms[:1] if isinstance(node, tree.Words) else terms:
                having = sum(bool(self._occurrences(term, other)) for other in self.documents)
                total += self._bm25(self._rarity(having), sum(self._occurrences(term, document).values()), document)
        elif isinstance(node, tree.And | tree.Or | tree.Maybe):
            children = [node.child] if isinstance(node, tree.Maybe) else node.children
            total = sum(self.score(each, document) for each in children if self.positions(each, document) is not None)
        elif isinstance(node, tree.Tags):
            for tag in _matching_tags(node, document):
                having = sum(tag in other.values.get(node.field.position, []) for other in self.documents)
                total += self._bm25(self._rarity(having), 1, document)
        elif isinstance(node, tree.Everything):
            total = self._bm25(1.0, 1, document)
        return total * node.weight

    def _rarity(self, having: int) -> float:
        return math.log(1 + (len(self.documents) - having + 0.5) / (having + 0.5))

    def _bm25(self, rarity: float, frequency: int, document: Document) -> float:
        average = sum(map(self._length, self.documents)) / len(self.documents) or 1
        return rarity * frequency * 2.2 / (frequency + 1.2 * (0.25 + 0.75 * self._length(document) / average))

    def _length(self, document: Document) -> int:
        return sum(max(1, int(self.definition.fields[at].weight)) for at, _, _ in document.words)

    def _positions_of_all(self, node: tree.And, document: Document) -> set[int] | None:
        found = [self.positions(child, document) for child in node.children]
        placed = [each for each in found if each]
        if None in found:
            return None
        is_free = len(placed) < 2 or (node.slop < 0 and not node.in_order)
        if is_free or any(_is_near(node, choice) for choice in itertools.product(*placed)):
            return set().union(*placed)
        return None

    def _terms(self, node: tree.Word | tree.Words, document: Document) -> list[tuple[bool, str]]:
        """Return the terms of a node that a document has. A term says whether it is a stem, and has a text."""
        words = [(at, word) for at, word, _ in document.words if at in node.positions]
        if isinstance(node, tree.Words):
            return [(False, word) for word in sorted({word for _, word in words}) if _fits(node.pattern, word)]
        text = _letters(node.text)
        terms = [(False, text)] if any(word == text for _, word in words) else []
        if node.stem is not None:
            stem = _letters(node.stem)
            if any(self._stem(at, word) == stem for at, word in words):
                terms.append((True, stem))
            if stem != text and any(word == stem and self.definition.fields[at].is_stemmed for at, word in words):
                terms.append((False, stem))
        return terms

    def _occurrences(self, term: tuple[bool, str], document: Document) -> dict[int, int]:
        """Return how often the term counts at each of its positions."""
        is_stem, text = term
        return {
            position: max(1, int(self.definition.fields[at].weight * (0.2 if is_stem else 1)))
            for at, word, position in document.words
            if (self._stem(at, word) if is_stem else word) == text
        }

    def _stem(self, at: int, word: str) -> str | None:
        if not self.definition.fields[at].is_stemmed or len(_bytes(word)) < 4:
            return None
        stem = _stem(self.definition.language.decode(), word)
        return None if stem == word else stem

    def _read(self, key: bytes, content: Any) -> Document:
        """Raises ValueError if the document cannot be indexed."""
        document = Document(key)
        position = 0
        for each in self.definition.fields:
            if self.definition.on_json:
                values = select(parse_path(each.path), content)
            else:
                values = [content[each.path]] if each.path in content else []
            if not values:
                continue
            document.values[each.position] = _converted(each, values)
            for at, text in enumerate(
                document.values[each.position] if each.kind == b"TEXT" and each.is_indexed else []
            ):
                position += 99 if at else 0
                words = [word for word in _words(text) if _bytes(word) not in self.definition.stop_words]
                for word in words if text or not each.indexes_empty else [""]:
                    position += 1
                    document.words.append((each.position, word, position))
        return document


def distance(vector_field: FieldDefinition, blob: bytes, document: Document) -> float:
    """Return the distance of a document's nearest vector; infinity if that has none."""
    vector = vector_field.vector
    assert vector is not None
    target = _unpacked(vector, blob)
    distances = [_distance(vector, target, other) for other in document.values.get(vector_field.position, [])]
    return min(distances, default=math.inf)


def _distance(vector: VectorDefinition, target: list[float], other: list[float]) -> float:
    if vector.metric == b"L2":
        return _rounded(vector, math.fsum((a - b) ** 2 for a, b in zip(target, other, strict=True)))
    product = math.fsum(a * b for a, b in zip(target, other, strict=True))
    if vector.metric == b"COSINE":
        lengths = math.sqrt(math.fsum(a * a for a in target) * math.fsum(b * b for b in other))
        if lengths == 0:
            return math.inf
        product /= lengths
    return _rounded(vector, 1 - _rounded(vector, product))


def _rounded(vector: VectorDefinition, number: float) -> float:
    return number if vector.element_type == b"FLOAT64" else float(struct.unpack("f", struct.pack("f", number))[0])


def _passes(node: tree.Node, document: Document) -> bool:
    if isinstance(node, tree.Tags):
        return bool(_matching_tags(node, document))
    if isinstance(node, tree.Range):
        return any(node.low <= number <= node.high for number in document.values.get(node.field.position, []))
    if isinstance(node, tree.Circle):
        places = document.values.get(node.field.position, [])
        return any(geohash.distance_m(node.longitude, node.latitude, *place) <= node.radius_m for place in places)
    if isinstance(node, tree.VectorRange):
        assert node.field.vector is not None
        found = distance(node.field, node.blob, document)
        return found < math.inf and found <= _rounded(node.field.vector, node.radius)
    if isinstance(node, tree.Missing):
        return node.field.position not in document.values
    return document.key in node.keys if isinstance(node, tree.Keys) else isinstance(node, tree.Everything)


def _matching_tags(node: tree.Tags, document: Document) -> list[str]:
    """Return a tag of the document for each alternative that matches."""
    tags = sorted(document.values.get(node.field.position, []))
    found = [tag for tag in map(_letters, node.tags) if tag in tags]
    return found + [tag for pattern in node.patterns for tag in [each for each in tags if _fits(pattern, each)][:1]]


def _is_near(node: tree.And, choice: tuple[int, ...]) -> bool:
    if not (list(choice) == sorted(choice) if node.in_order else len(set(choice)) > 1):
        return False
    return node.slop < 0 or max(choice) - min(choice) - (len(choice) - 1) <= node.slop


def _fits(pattern: tree.Pattern, word: str) -> bool:
    text = _letters(pattern.text)
    if pattern.kind == tree.FUZZY:
        return word != "" and _edits(text, word) <= pattern.edits
    if pattern.kind == tree.WILDCARD:
        parts = re.findall(r"\\.|.", text, re.DOTALL)
        expression = "".join({"*": ".*", "?": "."}.get(part) or re.escape(part[-1]) for part in parts)
        return re.fullmatch(expression, word, re.DOTALL) is not None
    fits = {tree.PREFIX: word.startswith(text), tree.SUFFIX: word.endswith(text), tree.INFIX: text in word}
    return len(pattern.text) > 1 and fits[pattern.kind]


@cache
def _edits(a: str, b: str) -> int:
    if not a or not b:
        return len(a) + len(b)
    return min(_edits(a[1:], b) + 1, _edits(a, b[1:]) + 1, _edits(a[1:], b[1:]) + (a[0] != b[0]))


@cache
def _stem(language: str, word: str) -> str:
    is_text = _bytes(word).decode(errors="replace") == word
    return str(Stemmer.Stemmer(language).stemWord(word)) if is_text else word


def _words(text: str) -> list[str]:
    words = [""]
    is_escaped = False
    for letter in _lower(text):
        if letter in "\0\n\v\f\r\x85\u2028\u2029" or (letter in _SEPARATORS and not is_escaped):
            words.append("")
        elif letter >= " " and letter != "\x7f" and (letter != "\\" or is_escaped):
            words[-1] += letter
        is_escaped = letter == "\\" and not is_escaped
    return [word for word in words if word]


def _converted(each: FieldDefinition, values: list[Any]) -> list[Any]:
    if each.vector is not None:
        return [_vector(each.vector, value) for value in values if value is not None]
    if each.kind == b"TAG":
        values = [str(value).lower() if isinstance(value, bool) else value for value in values]
    if len(values) == 1 and isinstance(values[0], list):
        values = values[0]
    values = [value for value in values if value is not None]
    if each.kind == b"NUMERIC":
        return [_number(value) for value in values]
    if not all(isinstance(value, bytes | str) for value in values):
        raise ValueError(values)
    texts = [_letters(value) if isinstance(value, bytes) else value for value in values]
    if each.kind == b"GEO":
        texts = [text.split("\0")[0] for text in texts]
    if each.kind == b"TAG":
        return [tag for text in texts for tag in _tags(each, text)]
    return [_place(text) for text in texts] if each.kind == b"GEO" else texts


def _tags(each: FieldDefinition, text: str) -> list[str]:
    tags = [tag.strip(" \t\n\r\v\f") for tag in text.split(_letters(each.separator))] if each.separator else [text]
    return [tag if each.is_case_sensitive else _lower(tag) for tag in tags if tag or each.indexes_empty]


def _number(value: Any) -> float:
    if type(value) not in (bytes, int, float) or math.isnan(float(value)):
        raise ValueError(value)
    if isinstance(value, bytes) and re.search(rb"[\s_]", value):
        raise ValueError(value)
    return float(value)


def _place(text: str) -> tuple[float, float]:
    longitude, latitude = map(float, text.replace(",", " ", 1).split())
    if not (abs(longitude) <= 180 and abs(latitude) <= geohash.LATITUDE_MAX):
        raise ValueError(text)
    return geohash.decode(float(geohash.encode(longitude, latitude)))


def _vector(vector: VectorDefinition, value: Any) -> list[float]:
    """A JSON array of BFLOAT16 must need no rounding."""
    if isinstance(value, bytes):
        return _unpacked(vector, value)
    if not isinstance(value, list) or any(type(each) not in (int, float) for each in value):
        raise ValueError(value)
    layout = f"<{vector.dimensions}{_FORMATS.get(vector.element_type, 'f')}"
    try:
        return list(struct.unpack(layout, struct.pack(layout, *value)))
    except struct.error as error:
        raise ValueError(value) from error


def _unpacked(vector: VectorDefinition, blob: bytes) -> list[float]:
    if len(blob) != vector.blob_bytes():
        raise ValueError(blob)
    if vector.element_type == b"BFLOAT16":
        return [struct.unpack("<f", b"\0\0" + blob[at : at + 2])[0] for at in range(0, len(blob), 2)]
    return list(struct.unpack(f"<{vector.dimensions}{_FORMATS[vector.element_type]}", blob))


def _lower(text: str) -> str:
    return "".join(letter.lower() for letter in text)


def _letters(text: bytes) -> str:
    return text.decode("utf-8", "surrogateescape")


def _bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")
