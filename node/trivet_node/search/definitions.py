"""The definition of an index, which FT.CREATE and FT.ALTER give. It is all that a node stores and replicates.

A definition never changes: FT.ALTER makes a new one. Options that only tune RediSearch's data structures are accepted
and shown by FT.INFO. Options that would change a result, and that Trivet does not have, are refused by name.
"""

import math
from typing import Final, final

from trivet_node.search.aggregation.parser import parse_condition
from trivet_node.search.arguments import UNKNOWN, Arguments, bad_arguments, shown, unsupported
from trivet_node.values.doubles import parse_double
from trivet_node.values.json.paths import parse_path
from trivet_wire.errors import CommandError

TEXT: Final = b"TEXT"
TAG: Final = b"TAG"
NUMERIC: Final = b"NUMERIC"
GEO: Final = b"GEO"
VECTOR: Final = b"VECTOR"

L2: Final = b"L2"
INNER_PRODUCT: Final = b"IP"
COSINE: Final = b"COSINE"

ELEMENT_BYTES: Final = {b"FLOAT32": 4, b"FLOAT64": 8, b"FLOAT16": 2, b"BFLOAT16": 2, b"INT8": 1, b"UINT8": 1}
FIELDS_MAX: Final = 1024
TEXT_FIELDS_MAX: Final = 128
DIMENSIONS_MAX: Final = 32768

DEFAULT_STOP_WORDS: Final = frozenset(
    b"a an and are as at be but by for if in into is it no not of on or such that the their then there these they this "
    b"to was will with".split()
)
LANGUAGES: Final = frozenset(
    b"arabic armenian basque catalan danish dutch english finnish french german greek hindi hungarian indonesian irish "
    b"italian lithuanian nepali norwegian portuguese romanian russian serbian spanish swedish tamil turkish "
    b"yiddish".split()
)
_REFUSED_LANGUAGES: Final = (b"chinese", b"malay", b"tagalog")
_REFUSED_OPTIONS: Final = frozenset(
    b"LANGUAGE_FIELD PAYLOAD_FIELD TEMPORARY NOOFFSETS NOFIELDS NOFREQS SKIPINITIALSCAN".split()
)
_OPTIONS_WITHOUT_EFFECT: Final = (b"NOHL", b"MAXTEXTFIELDS", b"NOSCOREIDX", b"ASYNC")
_FIELD_OPTIONS: Final = frozenset(
    b"NOSTEM WEIGHT PHONETIC SEPARATOR CASESENSITIVE WITHSUFFIXTRIE INDEXEMPTY INDEXMISSING SORTABLE UNF "
    b"NOINDEX".split()
)
# The attributes that tune each algorithm. Every search is exact, so they have no effect.
_TUNING: Final = {
    b"FLAT": b"INITIAL_CAP BLOCK_SIZE".split(),
    b"HNSW": b"INITIAL_CAP BLOCK_SIZE M EF_CONSTRUCTION EF_RUNTIME EPSILON".split(),
}
# In arguments(), it stands before an added field whose name would be read as an option of the field before it.
_END_OF_OPTIONS: Final = b"\0"


@final
class VectorDefinition:
    def __init__(self, algorithm: bytes) -> None:
        self.algorithm: bytes = algorithm
        self.element_type: bytes = b""
        self.dimensions: int = 0
        self.metric: bytes = b""
        self.tuning: dict[bytes, float] = {}

    def blob_bytes(self) -> int:
        return self.dimensions * ELEMENT_BYTES[self.element_type]


@final
class FieldDefinition:
    """`path` is the field of a hash or the path in a document. Queries use `name`, which AS gives."""

    def __init__(self, path: bytes, name: bytes, kind: bytes, position: int) -> None:
        self.path: bytes = path
        self.name: bytes = name
        self.kind: bytes = kind
        # The index in IndexDefinition.fields.
        self.position: int = position
        self.weight: float = 1.0
        self.is_stemmed: bool = True
        # Empty if a tag is never split.
        self.separator: bytes = b""
        self.is_case_sensitive: bool = False
        self.is_sortable: bool = False
        # Whether the value for sorting keeps its case (UNF).
        self.is_unnormalized: bool = False
        self.is_indexed: bool = True
        self.indexes_empty: bool = False
        self.indexes_missing: bool = False
        self.has_suffix_trie: bool = False
        self.vector: VectorDefinition | None = None


@final
class IndexDefinition:
    def __init__(self, arguments: list[bytes]) -> None:
        self._arguments: list[bytes] = arguments
        self.name: bytes = arguments[1]
        self.on_json: bool = False
        self.prefixes: tuple[bytes, ...] = (b"",)
        # An expression of FT.AGGREGATE that a document must satisfy, or empty.
        self.filter: bytes = b""
        self.language: bytes = b"english"
        self.score: float = 1.0
        self.score_field: bytes = b""
        self.stop_words: frozenset[bytes] = DEFAULT_STOP_WORDS
        self.has_own_stop_words: bool = False
        self.options_without_effect: list[bytes] = []
        self.fields: list[FieldDefinition] = []
        self.fields_by_name: dict[bytes, FieldDefinition] = {}
        # The positions of the TEXT fields that can be searched.
        self.text_positions: tuple[int, ...] = ()

    def covers(self, key: bytes) -> bool:
        return key.startswith(self.prefixes)

    def field(self, name: bytes) -> FieldDefinition | None:
        return self.fields_by_name.get(name)

    def arguments(self) -> list[bytes]:
        """Return an FT.CREATE, with the command's name, from which parse_create() makes the same definition."""
        return self._arguments[:]

    def is_part_of(self, words: list[bytes]) -> bool:
        """Return whether an FT.CREATE gives this definition, perhaps with further fields, as after FT.ALTER."""
        size = len(self._arguments)
        return words[:size] == self._arguments and (len(words) == size or words[size].upper() not in _FIELD_OPTIONS)


def parse_create(arguments: list[bytes]) -> IndexDefinition:
    """Parse `FT.CREATE name ...`. Raises CommandError."""
    if len(arguments) < 2:
        raise CommandError(b"ERR wrong number of arguments for 'ft.create' command")
    definition = IndexDefinition([b"FT.CREATE", *arguments[1:]])
    reader = Arguments(arguments, 2)
    while not reader.accept(b"SCHEMA"):
        if reader.remaining() == 0:
            raise CommandError(b"No schema found")
        _read_option(definition, reader)
    if reader.remaining() == 0:
        raise CommandError(b"Fields arguments are missing")
    while reader.remaining() > 0:
        _add_field(definition, _read_field(definition, reader))
    if definition.on_json:
        _check_paths_of_options(definition)
    return definition


def altered(definition: IndexDefinition, arguments: list[bytes]) -> IndexDefinition:
    """Return the definition after `FT.ALTER name SCHEMA ADD ...`. Raises CommandError."""
    reader = Arguments(arguments, 2)
    if reader.accept(b"SKIPINITIALSCAN"):
        raise unsupported(b"SKIPINITIALSCAN")
    if not reader.accept(b"SCHEMA"):
        raise CommandError(b"ALTER must be followed by SCHEMA")
    if not reader.accept(b"ADD"):
        raise CommandError(b"Unknown action passed to ALTER SCHEMA")
    if reader.remaining() == 0:
        raise CommandError(b"No fields provided")
    between = [_END_OF_OPTIONS] if reader.peek() in _FIELD_OPTIONS else []
    return parse_create(definition.arguments() + between + arguments[reader.position :])


def parse_language(text: bytes, error: bytes) -> bytes:
    """Return the name of a stemmer."""
    language = text.lower()
    if language in _REFUSED_LANGUAGES:
        raise unsupported(b"LANGUAGE " + language)
    if language not in LANGUAGES:
        raise CommandError(error)
    return language


def lower_case(text: bytes) -> bytes:
    """Return UTF-8 in lower case. Bytes that are not UTF-8 stay as they are."""
    if text.isascii():
        return text.lower()
    # str.lower() would choose between two small sigmas by the letters around it.
    letters = text.decode("utf-8", "surrogateescape").replace("\u03a3", "\u03c3")
    return letters.lower().encode("utf-8", "surrogateescape")


def _read_option(definition: IndexDefinition, reader: Arguments) -> None:
    given = reader.text(b"")
    option = given.upper()
    if option == b"ON":
        definition.on_json = _is_json(reader.text(option))
    elif option == b"PREFIX":
        definition.prefixes = tuple(reader.counted(option)) or (b"",)
    elif option == b"FILTER":
        definition.filter = reader.text(option)
        parse_condition(definition.filter)
    elif option == b"LANGUAGE":
        definition.language = parse_language(reader.text(option), b"Invalid language")
    elif option == b"SCORE":
        definition.score = _default_score(reader.text(option))
    elif option == b"SCORE_FIELD":
        definition.score_field = reader.text(option)
    elif option == b"STOPWORDS":
        definition.stop_words = frozenset(lower_case(word) for word in reader.counted(option))
        definition.has_own_stop_words = True
    elif option == b"INDEXALL":
        if reader.text(option).upper() not in (b"ENABLE", b"DISABLE"):
            raise CommandError(b"Invalid argument for `INDEXALL`, use ENABLE/DISABLE")
    elif option in _OPTIONS_WITHOUT_EFFECT:
        definition.options_without_effect.append(option)
    elif option in _REFUSED_OPTIONS:
        raise unsupported(option)
    else:
        raise CommandError(b"%s `%s`" % (UNKNOWN, shown(given)))


def _is_json(text: bytes) -> bool:
    if text.upper() not in (b"HASH", b"JSON"):
        raise CommandError(b"Invalid rule type: " + shown(text))
    return text.upper() == b"JSON"


def _default_score(text: bytes) -> float:
    score = parse_double(text)
    if score is None or not 0.0 <= score <= 1.0:
        raise CommandError(b"Invalid score")
    return score


def _add_field(definition: IndexDefinition, field: FieldDefinition) -> None:
    if field.name in definition.fields_by_name:
        raise CommandError(b"Duplicate field in schema - " + shown(field.name))
    if len(definition.fields) == FIELDS_MAX:
        raise CommandError(b"Schema is limited to %d fields" % FIELDS_MAX)
    if field.kind == TEXT and field.is_indexed:
        if len(definition.text_positions) == TEXT_FIELDS_MAX:
            raise CommandError(b"Schema is limited to %d TEXT fields" % TEXT_FIELDS_MAX)
        definition.text_positions = (*definition.text_positions, field.position)
    if definition.on_json:
        _check_path(definition, field)
    definition.fields.append(field)
    definition.fields_by_name[field.name] = field


def _check_path(definition: IndexDefinition, field: FieldDefinition) -> None:
    try:
        parse_path(field.path)
    except CommandError:
        names = (shown(field.path), shown(field.name), shown(definition.name))
        raise CommandError(b"Invalid JSONPath '%s' in attribute '%s' in index '%s'" % names) from None


def _check_paths_of_options(definition: IndexDefinition) -> None:
    """FILTER and SCORE_FIELD can name a path instead of an attribute."""
    names = parse_condition(definition.filter).names if definition.filter else []
    for name in [*names, definition.score_field]:
        if name.startswith(b"$") and definition.field(name) is None:
            parse_path(name)


def _read_field(definition: IndexDefinition, reader: Arguments) -> FieldDefinition:
    reader.accept(_END_OF_OPTIONS)
    path = reader.text(b"SCHEMA")
    name = _required(reader, b"AS") if reader.accept(b"AS") else path
    if not name:
        raise CommandError(b"Field name cannot be empty")
    if 0 in name or 0 in path:
        raise CommandError(b"Field name cannot contain null bytes")
    if reader.remaining() == 0:
        raise CommandError(b"Field `%s` does not have a type" % shown(name))
    field = FieldDefinition(path, name, reader.text(b"").upper(), len(definition.fields))
    if field.kind == VECTOR:
        field.vector = _read_vector(reader)
        field.indexes_missing = reader.accept(b"INDEXMISSING")
        return field
    if field.kind == b"GEOSHAPE":
        raise unsupported(b"GEOSHAPE fields")
    if field.kind not in (TEXT, TAG, NUMERIC, GEO):
        raise CommandError(b"Invalid field type for field `%s`" % shown(name))
    if field.kind == TAG and not definition.on_json:
        field.separator = b","
    while _read_option_of_type(field, reader):
        pass
    _read_last_options(field, reader, definition.on_json)
    return field


def _required(reader: Arguments, option: bytes) -> bytes:
    if reader.remaining() == 0:
        raise CommandError(option + b" requires an argument")
    return reader.text(option)


def _read_option_of_type(field: FieldDefinition, reader: Arguments) -> bool:
    """Return False if the next argument is no option of this type. It may then be the name of the next field."""
    is_text, is_tag = field.kind == TEXT, field.kind == TAG
    if reader.accept(b"INDEXMISSING"):
        field.indexes_missing = True
    elif (is_text or is_tag) and reader.accept(b"INDEXEMPTY"):
        field.indexes_empty = True
    elif (is_text or is_tag) and reader.accept(b"WITHSUFFIXTRIE"):
        field.has_suffix_trie = True
    elif is_text and reader.accept(b"NOSTEM"):
        field.is_stemmed = False
    elif is_text and reader.accept(b"WEIGHT"):
        field.weight = reader.double(b"weight")
        if not 0.0 <= field.weight < 2.0**32:
            raise bad_arguments(b"weight", b"Value is outside acceptable bounds")
    elif is_text and reader.accept(b"PHONETIC"):
        raise unsupported(b"PHONETIC")
    elif is_tag and reader.accept(b"CASESENSITIVE"):
        field.is_case_sensitive = True
    elif is_tag and reader.accept(b"SEPARATOR"):
        field.separator = _required(reader, b"SEPARATOR")
        if len(field.separator) != 1:
            raise CommandError(b"Tag separator must be a single character. Got `%s`" % shown(field.separator))
    else:
        return False
    return True


def _read_last_options(field: FieldDefinition, reader: Arguments, on_json: bool) -> None:
    while True:
        if reader.accept(b"SORTABLE"):
            field.is_sortable = True
            keeps_case = on_json or field.kind == NUMERIC or field.is_case_sensitive
            field.is_unnormalized = reader.accept(b"UNF") or keeps_case
        elif reader.accept(b"NOINDEX"):
            field.is_indexed = False
        else:
            break
    if field.indexes_missing and not field.is_indexed:
        raise CommandError(b"Field cannot be defined with both `NOINDEX` and `INDEXMISSING` `%s`" % shown(field.name))


def _read_vector(reader: Arguments) -> VectorDefinition:
    algorithm = reader.text(b"vector similarity algorithm").upper()
    if algorithm == b"SVS-VAMANA":
        raise unsupported(b"the algorithm SVS-VAMANA. FLAT and HNSW are exact")
    if algorithm not in _TUNING:
        raise bad_arguments(b"vector similarity algorithm", UNKNOWN)
    attributes = Arguments(reader.counted(b"vector similarity number of parameters"), 0)
    if attributes.remaining() % 2 == 1:
        raise CommandError(
            b"Bad number of arguments for vector similarity index: got %d but expected even number as algorithm "
            b"parameters (should be submitted as named arguments)" % attributes.remaining()
        )
    vector = VectorDefinition(algorithm)
    while attributes.remaining() > 0:
        _read_vector_attribute(vector, attributes)
    given = {b"TYPE": bool(vector.element_type), b"DIM": vector.dimensions > 0, b"DISTANCE_METRIC": bool(vector.metric)}
    for name, is_given in given.items():
        if not is_given:
            raise CommandError(
                b"Missing mandatory parameter: cannot create %s index without specifying %s argument"
                % (algorithm, name)
            )
    return vector


def _read_vector_attribute(vector: VectorDefinition, reader: Arguments) -> None:
    given = reader.text(b"")
    attribute = given.upper()
    name = b"vector similarity %s index `%s`" % (vector.algorithm, attribute)
    if attribute == b"TYPE":
        vector.element_type = reader.text(name).upper()
        if vector.element_type not in ELEMENT_BYTES:
            raise bad_arguments(name, UNKNOWN)
    elif attribute == b"DIM":
        vector.dimensions = reader.integer(name, 1)
        if vector.dimensions > DIMENSIONS_MAX:
            raise bad_arguments(name, b"A vector is limited to %d dimensions" % DIMENSIONS_MAX)
    elif attribute == b"DISTANCE_METRIC":
        vector.metric = reader.text(name).upper()
        if vector.metric not in (L2, INNER_PRODUCT, COSINE):
            raise bad_arguments(name, UNKNOWN)
    elif attribute in _TUNING[vector.algorithm]:
        number = reader.double(name) if attribute == b"EPSILON" else float(reader.integer(name))
        if not 0.0 <= number < math.inf:
            raise bad_arguments(name, b"Value is outside acceptable bounds")
        vector.tuning[attribute] = number
    else:
        raise bad_arguments(b"algorithm " + vector.algorithm, shown(given))
