"""Parses the parts of a query that are about TAG, NUMERIC, GEO and VECTOR fields.

Dialect 1 finds nothing in a field that is unknown or has another type. The later dialects give an error.
"""

import math
from typing import Final

from trivet_node.search.arguments import Arguments, parse_integer, shown, unsupported
from trivet_node.search.definitions import GEO, NUMERIC, TAG, VECTOR, FieldDefinition, IndexDefinition, lower_case
from trivet_node.search.query import lexer
from trivet_node.search.query.lexer import Token, unescaped
from trivet_node.search.query.patterns import checked_pattern
from trivet_node.search.query.tokens import Tokens, error_at, pattern_kind
from trivet_node.search.query.tree import WILDCARD, Circle, Nearest, Node, Not, Nothing, Range, Tags, VectorRange
from trivet_node.values.doubles import parse_double
from trivet_node.values.geohash import LATITUDE_MAX, LONGITUDE_MAX
from trivet_wire.errors import CommandError

NO_EMPTY_STRINGS: Final = b"Use `INDEXEMPTY` in field creation in order to index and query for empty strings"

_UNITS_M: Final[dict[bytes, float]] = {b"m": 1.0, b"km": 1000.0, b"mi": 1609.34, b"ft": 0.3048}
_VECTOR_ERROR: Final = b"Error parsing vector similarity query: "
_SHAPE_PREDICATES: Final[list[bytes]] = [b"WITHIN", b"CONTAINS", b"INTERSECTS", b"DISJOINT"]
# They tune an approximate search, and so have no effect.
_VECTOR_TUNING: Final[list[bytes]] = [b"EF_RUNTIME", b"EPSILON", b"BATCH_SIZE", b"SHARD_K_RATIO"]


def field_of(definition: IndexDefinition, tokens: Tokens, name: Token, kind: bytes) -> FieldDefinition | None:
    """Return the field of a type. Only dialect 1 returns None."""
    field = definition.field(unescaped(name.text))
    if field is not None and field.kind == kind:
        return field
    if tokens.is_old:
        return None
    raise error_at(name, b"Unknown field" if field is None else b"Expected a %s field" % kind)


def parse_tags(definition: IndexDefinition, tokens: Tokens, name: Token) -> Node:
    """Parse `{a | b c | d*}`."""
    field = field_of(definition, tokens, name, TAG)
    node = Tags(field or FieldDefinition(b"", b"", TAG, 0))
    tokens.expect(lexer.OPEN_BRACE)
    _add_tag(node, tokens)
    while tokens.accept(lexer.BAR):
        _add_tag(node, tokens)
    tokens.expect(lexer.CLOSE_BRACE)
    return node if field is not None and field.is_indexed else Nothing()


def _add_tag(node: Tags, tokens: Tokens) -> None:
    kind = pattern_kind(tokens.next)
    if kind >= 0:
        text = tokens.value(tokens.take())
        text = text if kind == WILDCARD else unescaped(text)
        node.patterns.append(checked_pattern(kind, text if node.field.is_case_sensitive else lower_case(text), 0))
        return
    words = [unescaped(tokens.term())]
    while tokens.is_at_term():
        words.append(unescaped(tokens.term()))
    tag = b" ".join(words)
    if not tag and not node.field.indexes_empty:
        raise CommandError(NO_EMPTY_STRINGS)
    node.tags.append(tag if node.field.is_case_sensitive else lower_case(tag))


def parse_brackets(definition: IndexDefinition, tokens: Tokens, name: Token) -> Node:
    """Parse a range of numbers, a circle or a range of vectors."""
    tokens.expect(lexer.OPEN_BRACKET)
    if tokens.next.kind == lexer.WORD and not tokens.is_old:
        return _parse_vector_range(definition, tokens, name)
    low = tokens.bound()
    is_single = tokens.next.kind == lexer.CLOSE_BRACKET and not low[1] and not tokens.is_old
    high = low if is_single else tokens.bound()
    if tokens.accept(lexer.CLOSE_BRACKET):
        return _range(field_of(definition, tokens, name, NUMERIC), low, high)
    radius = tokens.number()
    unit = tokens.term()
    tokens.expect(lexer.CLOSE_BRACKET)
    return _circle(field_of(definition, tokens, name, GEO), low[0], high[0], radius, unit)


def parse_comparison(definition: IndexDefinition, tokens: Tokens, name: Token) -> Node:
    """Parse the rest of `@price >= 5`."""
    field = field_of(definition, tokens, name, NUMERIC)
    sign = tokens.take().text
    bound = (tokens.number(), len(sign) == 1)
    low = (-math.inf, False) if sign.startswith(b"<") else bound
    high = (math.inf, False) if sign.startswith(b">") else bound
    node = _range(field, low, high)
    return Not(node) if sign == b"!=" else node


def read_filter(definition: IndexDefinition, reader: Arguments) -> Node:
    """Take the arguments of FT.SEARCH's FILTER."""
    if reader.remaining() < 3:
        raise CommandError(b"FILTER requires 3 arguments")
    field = _field_of_option(definition, reader.text(b"FILTER"), NUMERIC)
    return _range(field, _read_bound(reader, b"lower"), _read_bound(reader, b"upper"))


def read_geo_filter(definition: IndexDefinition, reader: Arguments) -> Node:
    """Take the arguments of FT.SEARCH's GEOFILTER."""
    if reader.remaining() < 5:
        raise CommandError(b"GEOFILTER requires 5 arguments")
    field = _field_of_option(definition, reader.text(b"GEOFILTER"), GEO)
    longitude, latitude, radius = reader.double(b"<lon>"), reader.double(b"<lat>"), reader.double(b"<radius>")
    return _circle(field, longitude, latitude, radius, reader.text(b"GEOFILTER"))


def _field_of_option(definition: IndexDefinition, name: bytes, kind: bytes) -> FieldDefinition | None:
    field = definition.field(name)
    return field if field is not None and field.kind == kind else None


def _read_bound(reader: Arguments, side: bytes) -> tuple[float, bool]:
    text = reader.text(b"FILTER")
    number = parse_double(text.removeprefix(b"("))
    if number is None:
        raise CommandError(b"Bad %s range: %s" % (side, shown(text)))
    return number, text.startswith(b"(")


def _range(field: FieldDefinition | None, low: tuple[float, bool], high: tuple[float, bool]) -> Node:
    if field is None or not field.is_indexed or (low[1] and low[0] == math.inf) or (high[1] and high[0] == -math.inf):
        return Nothing()
    first = math.nextafter(low[0], math.inf) if low[1] else low[0]
    last = math.nextafter(high[0], -math.inf) if high[1] else high[0]
    return Range(field, first, last) if first <= last else Nothing()


def _circle(field: FieldDefinition | None, longitude: float, latitude: float, radius: float, unit: bytes) -> Node:
    unit_m = _UNITS_M.get(unit.lower())
    if unit_m is None:
        raise CommandError(b"Invalid GeoFilter unit")
    if abs(longitude) > LONGITUDE_MAX or abs(latitude) > LATITUDE_MAX:
        raise CommandError(b"Invalid GeoFilter lat/lon")
    if radius <= 0.0:
        raise CommandError(b"Invalid GeoFilter radius")
    return Circle(field, longitude, latitude, radius * unit_m) if field is not None and field.is_indexed else Nothing()


def _parse_vector_range(definition: IndexDefinition, tokens: Tokens, name: Token) -> Node:
    command = tokens.take()
    if command.text.upper() in _SHAPE_PREDICATES:
        raise unsupported(b"queries on GEOSHAPE fields")
    if command.text.upper() != b"VECTOR_RANGE":
        raise error_at(command)
    field = _vector_field(definition, tokens, name)
    radius = tokens.number()
    if radius < 0.0:
        raise CommandError(_VECTOR_ERROR + b"negative radius (%g) given in a range query" % radius)
    node = VectorRange(field, _blob(field, tokens), radius)
    tokens.expect(lexer.CLOSE_BRACKET)
    return node


def parse_nearest(definition: IndexDefinition, tokens: Tokens) -> Nearest:
    """Parse `[KNN 10 @field $vector EF_RUNTIME 20 AS name]`."""
    tokens.expect(lexer.OPEN_BRACKET)
    command = tokens.expect(lexer.WORD)
    if command.text.upper() != b"KNN":
        raise error_at(command, b"Syntax error: Expecting Vector Similarity command")
    size = tokens.take()
    count = parse_integer(tokens.value(size))
    if count is None or count < 0 or size.kind not in (lexer.NUMBER, lexer.PARAMETER):
        raise tokens.invalid_number(size) if size.is_parameter else error_at(size)
    field = _vector_field(definition, tokens, tokens.expect(lexer.FIELD))
    nearest = Nearest(field, _blob(field, tokens), count)
    while not nearest.name and tokens.next.kind == lexer.WORD:
        attribute = tokens.take().text
        value = tokens.term()
        if attribute.upper() == b"AS":
            nearest.name = value
        elif not is_vector_tuning(attribute, value):
            raise CommandError(b"Invalid option (Error parsing vector similarity parameters)")
    tokens.expect(lexer.CLOSE_BRACKET)
    return nearest


def is_vector_tuning(name: bytes, value: bytes) -> bool:
    """Return whether an attribute only tunes the search for vectors. Raises CommandError if its value is invalid."""
    if name.upper() == b"HYBRID_POLICY":
        is_valid = value.upper() in (b"BATCHES", b"ADHOC_BF")
    elif name.upper() in _VECTOR_TUNING:
        number = parse_double(value)
        is_valid = number is not None and number > 0.0
    else:
        return False
    if not is_valid:
        raise CommandError(b"Invalid value was given (Error parsing vector similarity parameters)")
    return True


def _vector_field(definition: IndexDefinition, tokens: Tokens, name: Token) -> FieldDefinition:
    field = field_of(definition, tokens, name, VECTOR)
    assert field is not None
    return field


def _blob(field: FieldDefinition, tokens: Tokens) -> bytes:
    blob = tokens.value(tokens.expect(lexer.PARAMETER))
    assert field.vector is not None
    if len(blob) != field.vector.blob_bytes():
        problem = b"query vector blob size (%d) does not match index's expected size (%d)."
        raise CommandError(_VECTOR_ERROR + problem % (len(blob), field.vector.blob_bytes()))
    return blob
