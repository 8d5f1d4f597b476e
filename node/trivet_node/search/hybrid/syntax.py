"""Reads the arguments of FT.HYBRID.

    FT.HYBRID index
        SEARCH query [SCORER name] [YIELD_SCORE_AS name]
        VSIM @field $vector [KNN count K k ... | RANGE count RADIUS radius ...] [FILTER query] [YIELD_SCORE_AS name]
        [COMBINE RRF|LINEAR count ...] [NOSORT] [step or option of FT.AGGREGATE ...]

A FILTER directly after VSIM is a query that limits the vectors. Any later FILTER is a step, with an expression.
"""

import math
from typing import Final, final

from trivet_node.search.aggregation import syntax as aggregation
from trivet_node.search.arguments import (
    OUT_OF_BOUNDS,
    UNKNOWN,
    Arguments,
    bad_arguments,
    parse_integer,
    shown,
    unsupported,
)
from trivet_node.search.query.filters import is_vector_tuning
from trivet_node.search.query.options import QueryOptions
from trivet_wire.errors import CommandError

_YIELD: Final = b"YIELD_SCORE_AS"
_OLDEST_DIALECT: Final = 2
_REFUSED: Final = frozenset(
    b"WITHCURSOR ADDSCORES WITHSCORES WITHSORTKEYS WITHPAYLOADS WITHRAWIDS NOCONTENT RETURN SUMMARIZE HIGHLIGHT".split()
)


@final
class VectorClause:
    """VSIM. It finds the vectors within `radius`, or the `count` nearest if that is None."""

    def __init__(self, reader: Arguments) -> None:
        name = reader.text(b"VSIM")
        if not name.startswith(b"@"):
            raise CommandError(b"Missing @ prefix for vector field name")
        self.field_name = name[1:]
        # The name of a parameter after `$`, or the vector itself.
        self.vector = reader.text(b"VSIM")
        self.count = 10
        self.radius: float | None = None
        self.filter: bytes | None = None
        self.alias = b""
        if reader.peek() in (b"KNN", b"RANGE"):
            self._read_method(reader.text(b"VSIM").upper(), reader)
        while True:
            if self.filter is None and reader.accept(b"FILTER"):
                self.filter = _read_filter(reader)
            elif not self.alias and reader.accept(_YIELD):
                self.alias = reader.text(_YIELD)
            else:
                return

    def _read_method(self, method: bytes, reader: Arguments) -> None:
        options = _read_pairs(reader, method)
        required = b"K" if method == b"KNN" else b"RADIUS"
        if required not in options:
            raise CommandError(b"Missing required argument " + required)
        for name, value in options.items():
            if name == required == b"K":
                self.count = Arguments([value], 0).integer(name, 1)
            elif name == required:
                self.radius = _number(name, value, 0.0)
            elif name == _YIELD:
                self.alias = value
            elif name != b"SHARD_K_RATIO" and not is_vector_tuning(name, value):
                raise _unknown(name, method)


@final
class Fusion:
    """COMBINE. Each ranking contributes its first `window` documents."""

    def __init__(self) -> None:
        self.is_linear = False
        self.window = 20
        # RRF adds this to each rank.
        self.constant = 60.0
        # LINEAR multiplies the score of the text by alpha, and the similarity of the vector by beta.
        self.alpha, self.beta = 0.3, 0.7
        self.alias = b""

    def read(self, reader: Arguments) -> None:
        method = reader.text(b"COMBINE").upper()
        if method not in (b"RRF", b"LINEAR"):
            raise CommandError(b"Unknown COMBINE method `%b`" % shown(method))
        self.is_linear = method == b"LINEAR"
        options = _read_pairs(reader, method)
        if self.is_linear and (b"ALPHA" in options) != (b"BETA" in options):
            raise CommandError(b"Missing value for " + (b"BETA" if b"ALPHA" in options else b"ALPHA"))
        for name, value in options.items():
            if name == b"WINDOW":
                self.window = Arguments([value], 0).integer(name, 1)
            elif name == _YIELD:
                self.alias = value
            elif name == b"CONSTANT" and not self.is_linear:
                self.constant = _number(name, value, 0.0)
            elif name == b"ALPHA" and self.is_linear:
                self.alpha = _number(name, value, -math.inf)
            elif name == b"BETA" and self.is_linear:
                self.beta = _number(name, value, -math.inf)
            else:
                raise _unknown(name, method)
        if not self.alias and reader.accept(_YIELD):
            self.alias = reader.text(_YIELD)


@final
class Statement:
    """A whole FT.HYBRID, before its names are compared with the index. The constructor raises CommandError."""

    def __init__(self, arguments: list[bytes], default_dialect: int) -> None:
        reader = Arguments(arguments, 2)
        if not reader.accept(b"SEARCH"):
            raise CommandError(b"SEARCH argument is required")
        self.text = reader.text(b"SEARCH")
        self.text_alias = b""
        scorer: list[bytes] = []
        while not reader.accept(b"VSIM"):
            if reader.accept(b"SCORER"):
                scorer = [b"SCORER", reader.text(b"SCORER")]
            elif reader.accept(_YIELD):
                self.text_alias = reader.text(_YIELD)
            elif reader.remaining():
                raise _unknown(reader.text(b"SEARCH"), b"SEARCH")
            else:
                raise CommandError(b"VSIM argument is required")
        self.vectors = VectorClause(reader)
        self.fusion = Fusion()
        # Whether the reply has only the first 10 rows, unless a LIMIT says otherwise.
        self.has_default_limit = True
        self._has_fusion = False
        rest = [*arguments[:2], self.text, *scorer, *arguments[reader.position :]]
        pipeline = aggregation.Statement(rest, max(default_dialect, _OLDEST_DIALECT), self._read_option)
        self.steps = pipeline.steps
        self.options: QueryOptions = pipeline.options
        if self.options.dialect < _OLDEST_DIALECT:
            raise unsupported(b"DIALECT 1 in FT.HYBRID")

    def _read_option(self, word: bytes, reader: Arguments) -> bool:
        if word in _REFUSED:
            raise unsupported(word + b" in FT.HYBRID")
        if word == b"NOSORT":
            self.has_default_limit = False
        elif word == b"COMBINE":
            if self._has_fusion:
                raise CommandError(b"COMBINE: Argument specified multiple times")
            self._has_fusion = True
            self.fusion.read(reader)
        return word in (b"NOSORT", b"COMBINE")


def _read_filter(reader: Arguments) -> bytes:
    """Take a query, or a count with a query and options that only tune the search."""
    if parse_integer(reader.peek()) is None:
        return reader.text(b"FILTER")
    own = Arguments(reader.counted(b"FILTER"), 0)
    query = own.text(b"FILTER")
    while own.remaining():
        name = own.text(b"FILTER")
        if name.upper() not in (b"POLICY", b"BATCH_SIZE"):
            raise _unknown(name, b"FILTER")
        own.text(name)
    return query


def _read_pairs(reader: Arguments, clause: bytes) -> dict[bytes, bytes]:
    """Take a count and that many arguments. Return them as names in upper case with their values."""
    own = Arguments(reader.counted(clause), 0)
    pairs: dict[bytes, bytes] = {}
    while own.remaining():
        name = own.text(clause).upper()
        if name in pairs:
            raise CommandError(b"Duplicate %b argument" % shown(name))
        pairs[name] = own.text(name)
    return pairs


def _number(name: bytes, value: bytes, smallest: float) -> float:
    number = Arguments([value], 0).double(name)
    if not math.isfinite(number) or number < smallest:
        raise bad_arguments(name, OUT_OF_BOUNDS)
    return number


def _unknown(name: bytes, clause: bytes) -> CommandError:
    return CommandError(b"%b `%b` in %b" % (UNKNOWN, shown(name), clause))
