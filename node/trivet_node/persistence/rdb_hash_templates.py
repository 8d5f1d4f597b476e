"""Hashes with templates, which Redis 8.10 writes. Trivet only reads them, and stores them as plain hashes.

A template is a list of field names that many hashes share. A snapshot has each template once, before the keys, and its
hashes refer to it by a number. A DUMP payload has the names itself.

    F2 number names              a template
    PACKED_REFERENCE             a listpack of number, value ...
    SEPARATE_REFERENCE           number, value ...
    PACKED_WITH_NAMES            form, names in that form, a listpack of number, value ...; the number is unused
    SEPARATE_WITH_NAMES          form, names in that form, value ...

Names are their count and then each as a string. In the form 0, they are one listpack instead.
(Redis' pull request 15364 and its tests; librdb's pull request 107.)
"""

from typing import Final

from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.persistence.rdb_unsupported import unsupported
from trivet_node.values import listpack
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.hashes import Hash, from_pairs
from trivet_node.values.progress import PROGRESS
from trivet_node.values.strings import parse_integer

PACKED_WITH_NAMES: Final = 29
PACKED_REFERENCE: Final = 30
SEPARATE_WITH_NAMES: Final = 31
SEPARATE_REFERENCE: Final = 32
_NAMES_PACKED: Final = 0
_NAMES_SEPARATE: Final = 1

# The field names of each template of a snapshot, by its number.
Templates = dict[int, list[bytes]]


def read_template(source: RdbSource, templates: Templates) -> None:
    """Read the record of a template, and add it to `templates`."""
    number = source.number()
    if number in templates:
        raise source.error(f"the hash template {number} is there twice")
    templates[number] = _checked_names(_strings(source, source.length()), source)


def read_with_reference(rdb_type: int, source: RdbSource, limits: EncodingLimits, templates: Templates) -> Hash:
    """Read a hash of a snapshot, whose field names are in one of `templates`."""
    if rdb_type == PACKED_REFERENCE:
        number, values = _packed_values(source)
        return _hash(_names_of(number, templates, source), values, source, limits)
    names = _names_of(source.number(), templates, source)
    return _hash(names, _strings(source, len(names)), source, limits)


def read_with_names(rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Hash:
    """Read a hash that brings its own field names."""
    begin = source.offset()
    form = source.length()
    if form not in (_NAMES_PACKED, _NAMES_SEPARATE):
        raise unsupported(begin, f"a hash template of the unknown form {form}")
    names = listpack.texts(source.listpack()) if form == _NAMES_PACKED else _strings(source, source.length())
    _checked_names(names, source)
    values = _packed_values(source)[1] if rdb_type == PACKED_WITH_NAMES else _strings(source, len(names))
    return _hash(names, values, source, limits)


def _strings(source: RdbSource, count: int) -> list[bytes]:
    found: list[bytes] = []
    while len(found) < count:
        PROGRESS.step()
        found.append(source.string())
    return found


def _checked_names(names: list[bytes], source: RdbSource) -> list[bytes]:
    if not names:
        raise source.error("a hash template has no fields")
    if len(set(names)) != len(names):
        raise source.error("a hash template has a field twice")
    return names


def _names_of(number: int, templates: Templates, source: RdbSource) -> list[bytes]:
    if number not in templates:
        raise source.error(f"the hash template {number} is missing")
    return templates[number]


def _packed_values(source: RdbSource) -> tuple[int, list[bytes]]:
    """Return the number of the template and the values."""
    texts = listpack.texts(source.listpack())
    number = parse_integer(texts[0]) if texts else None
    if number is None:
        raise source.error("a hash does not begin with the number of its template")
    return number, texts[1:]


def _hash(names: list[bytes], values: list[bytes], source: RdbSource, limits: EncodingLimits) -> Hash:
    if len(values) != len(names):
        raise source.error(f"a hash has {len(values)} values for the {len(names)} fields of its template")
    pairs: list[bytes] = []
    for index in range(len(names)):
        pairs.append(names[index])
        pairs.append(values[index])
    return from_pairs(pairs, limits)
