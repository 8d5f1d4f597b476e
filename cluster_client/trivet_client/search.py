"""The fields of an index, the steps of an aggregation, and the functions that put users' text and vectors in a query.

A field's `path` is the field of a hash, or a path such as `$.title` in a document. Queries call it `@name`, which a
path needs. The steps of an aggregation run in their order, and name a property as `@name`.
"""

import re
from collections.abc import Sequence
from typing import Final, Literal

from attrs import frozen

from trivet_client.arguments import Argument
from trivet_client.commands.base import counted, flags, listed, option
from trivet_client.vectors import VectorType, pack_vector, unpack_vector

__all__ = [
    "TextField",
    "TagField",
    "NumericField",
    "GeoField",
    "VectorField",
    "Load",
    "GroupBy",
    "Reduce",
    "Apply",
    "Filter",
    "SortBy",
    "Limit",
    "escape_tag",
    "escape_words",
    "pack_vector",
    "unpack_vector",
]

_PUNCTUATION_OR_SPACE: Final = re.compile(r"[\t-\r -/:-@\[-^`{-~]")
# No backslash protects these, but quotes do.
_CONTROL: Final = re.compile(r"[\x00-\x08\x0e-\x1f\x7f]")
# ASCII's punctuation, spaces and control characters separate words. An underscore does not.
_WORD: Final = re.compile(r"[0-9A-Za-z_\x80-\U0010ffff]+")
# In a document, a backslash protects the next character, and control characters other than a tab separate nothing.
_INDEXED_WORD: Final = re.compile(r"(?:[^\t -/:-@\[-^`{-~]|\\.?)+", re.DOTALL)
_ESCAPE: Final = re.compile(r"\\(.?)", re.DOTALL)
_LINE_BREAK: Final = re.compile(r"[\x00\n-\r\x85\u2028\u2029]")
_INVISIBLE: Final = re.compile(r"[\x00-\x1f\x7f]")
# The syntax has no empty query. A text contains this word only if it has the backslash, too.
_NO_WORD: Final = r"\?"


@frozen
class _Named:
    path: str
    name: str | None = None


@frozen(kw_only=True)
class _Field(_Named):
    index_missing: bool = False

    def _arguments(self, *words: Argument, sortable: bool = False) -> list[Argument]:
        return [self.path, *option("AS", self.name), *words, *flags(INDEXMISSING=self.index_missing, SORTABLE=sortable)]


@frozen(kw_only=True)
class TextField(_Field):
    """Words, for queries such as `@title:(red shoes)`. With `stem`, a word also finds its other forms."""

    weight: float | None = None
    stem: bool = True
    sortable: bool = False
    index_empty: bool = False

    def arguments(self) -> list[Argument]:
        options = [*option("WEIGHT", self.weight), *flags(NOSTEM=not self.stem, INDEXEMPTY=self.index_empty)]
        return self._arguments("TEXT", *options, sortable=self.sortable)


@frozen(kw_only=True)
class TagField(_Field):
    """Exact values, for queries such as `@user:{ada}`. In a hash, the default `separator` of tags is a comma."""

    separator: str | None = None
    case_sensitive: bool = False
    sortable: bool = False
    index_empty: bool = False

    def arguments(self) -> list[Argument]:
        options = flags(CASESENSITIVE=self.case_sensitive, INDEXEMPTY=self.index_empty)
        return self._arguments("TAG", *option("SEPARATOR", self.separator), *options, sortable=self.sortable)


@frozen(kw_only=True)
class NumericField(_Field):
    """A number, for queries such as `@price:[10 20]`."""

    sortable: bool = False

    def arguments(self) -> list[Argument]:
        return self._arguments("NUMERIC", sortable=self.sortable)


@frozen
class GeoField(_Field):
    """A text `longitude,latitude`, for queries such as `@place:[13.4 52.5 10 km]`."""

    def arguments(self) -> list[Argument]:
        return self._arguments("GEO")


@frozen(kw_only=True)
class VectorField(_Field):
    """A vector, for queries such as `*=>[KNN 5 @embedding $vector AS distance]`. Trivet's results are always exact."""

    dimensions: int
    metric: Literal["COSINE", "L2", "IP"] = "COSINE"
    type: VectorType = "FLOAT32"
    algorithm: Literal["FLAT", "HNSW"] = "FLAT"

    def arguments(self) -> list[Argument]:
        attributes = counted(["TYPE", self.type, "DIM", self.dimensions, "DISTANCE_METRIC", self.metric])
        return self._arguments("VECTOR", self.algorithm, *attributes)


@frozen
class Load:
    """Reads a field or a path of each document into its row, as the property `name`. `*` reads all fields."""

    path: str
    name: str | None = None

    def arguments(self) -> list[Argument]:
        return ["LOAD", "*"] if self.path == "*" else ["LOAD", *counted([self.path, *option("AS", self.name)])]


@frozen
class Reduce:
    """Computes the property `name` of a group, as in `Reduce("total", "SUM", "@price")` or `Reduce("n", "COUNT")`."""

    name: str
    function: str
    operands: Argument | Sequence[Argument] = ()

    def arguments(self) -> list[Argument]:
        return ["REDUCE", self.function, *counted(self.operands), "AS", self.name]


@frozen
class GroupBy:
    """Makes one row of all rows with the same properties. Without properties, all rows are one group."""

    properties: str | Sequence[str]
    reducers: Sequence[Reduce] = ()

    def arguments(self) -> list[Argument]:
        return ["GROUPBY", *counted(self.properties), *(word for each in self.reducers for word in each.arguments())]


@frozen
class Apply:
    """Computes the property `name` of each row, as in `Apply("gross", "@price * 1.2")`."""

    name: str
    expression: str

    def arguments(self) -> list[Argument]:
        return ["APPLY", self.expression, "AS", self.name]


@frozen
class Filter:
    """Keeps the rows for which an expression such as `@price > 10` is true."""

    expression: str

    def arguments(self) -> list[Argument]:
        return ["FILTER", self.expression]


@frozen
class SortBy:
    """Sorts the rows, and keeps the first `count`. `-@price` sorts downwards. Give a `count`, or a server keeps 10."""

    properties: str | Sequence[str]
    count: int | None = None

    def arguments(self) -> list[Argument]:
        names = [str(each) for each in listed(self.properties)]
        order = [word for name in names for word in (name.removeprefix("-"), "DESC" if name[:1] == "-" else "ASC")]
        return ["SORTBY", *counted(order), *option("MAX", self.count)]


@frozen
class Limit:
    """Keeps `count` rows after the first `offset`."""

    count: int
    offset: int = 0

    def arguments(self) -> list[Argument]:
        return ["LIMIT", self.offset, self.count]


def escape_tag(text: str) -> str:
    """Return the text as one tag between the braces of a query: `f"@user:{{{escape_tag(name)}}}"`.

    No character acts as syntax. An empty text needs a field with `index_empty`.
    """
    escaped = _PUNCTUATION_OR_SPACE.sub(r"\\\g<0>", text)
    return f'"{escaped}"' if not text or _CONTROL.search(text) else escaped


def escape_words(text: str, match: Literal["all", "any", "phrase"] = "all") -> str:
    """Return a query for the words of a text: `f"@title:{escape_words(question)}"`.

    No character acts as syntax, and the query finds a document with this text. In a document, a backslash makes the
    next character a part of its word, and on Redis a line break joins two words. The query also finds documents that
    have spaces in these places. A text without words finds nothing, and an index ignores its stop words.
    """
    form, separator = {"all": ("({})", " "), "any": ("({})", "|"), "phrase": ('"{}"', " ")}[match]
    lines = _LINE_BREAK.split(text)
    on_redis, on_trivet = _indexed_words(text), [word for line in lines for word in _indexed_words(line)]
    readings = list(dict.fromkeys(map(tuple, (on_redis, on_trivet, _WORD.findall(text)))))
    if match == "any":
        readings = [tuple(dict.fromkeys(word for words in readings for word in words))]
    queries = [form.format(separator.join(words)) for words in readings if words] or [form.format(_NO_WORD)]
    return queries[0] if len(queries) == 1 else f"({'|'.join(queries)})"


def _indexed_words(text: str) -> list[str]:
    """Return the words that Redis makes of a document with this text, escaped for a query. A NUL ends the text."""
    words = [_ESCAPE.sub(r"\1", word) for word in _INDEXED_WORD.findall(text.partition("\0")[0])]
    visible = [_INVISIBLE.sub("", word) for word in words]
    return [_PUNCTUATION_OR_SPACE.sub(r"\\\g<0>", word) for word in visible if word]
