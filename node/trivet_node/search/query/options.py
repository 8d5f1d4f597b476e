"""The arguments of FT.SEARCH and FT.AGGREGATE that say how to read and to evaluate the query."""

from typing import Final, final

from trivet_node.search.arguments import Arguments, parse_integer, shown, unsupported
from trivet_node.search.definitions import parse_language
from trivet_node.search.query.tree import NO_SLOP, Node
from trivet_wire.errors import CommandError

BM25STD: Final = b"BM25STD"
BM25STD_TANH: Final = b"BM25STD.TANH"
BM25STD_NORM: Final = b"BM25STD.NORM"
BM25: Final = b"BM25"
TFIDF: Final = b"TFIDF"
TFIDF_DOCNORM: Final = b"TFIDF.DOCNORM"
DISMAX: Final = b"DISMAX"
DOCSCORE: Final = b"DOCSCORE"

_SCORERS: Final[list[bytes]] = [BM25STD, BM25STD_TANH, BM25STD_NORM, BM25, TFIDF, TFIDF_DOCNORM, DISMAX, DOCSCORE]
_REFUSED: Final[list[bytes]] = [b"EXPANDER", b"PAYLOAD", b"EXPLAINSCORE", b"BM25STD_TANH_FACTOR"]
_DIALECT_MAX: Final = 4


@final
class QueryOptions:
    def __init__(self, dialect: int = 1) -> None:
        self.dialect: int = dialect
        self.timeout_ms: int | None = None
        self.parameters: dict[bytes, bytes] = {}
        self.scorer: bytes = BM25STD
        # Empty for the language of the index.
        self.language: bytes = b""
        self.is_verbatim: bool = False
        self.has_stop_words: bool = True
        self.slop: int = NO_SLOP
        self.in_order: bool = False
        self.in_keys: list[bytes] | None = None
        self.in_fields: list[bytes] = []
        # What a document must match besides the query: FILTER and GEOFILTER.
        self.filters: list[Node] = []

    def read(self, option: bytes, reader: Arguments) -> bool:
        """Take the arguments of `option`, which is in upper case. Return False if it is not one of these options."""
        if option == b"DIALECT":
            self.dialect = _read_dialect(reader)
        elif option == b"PARAMS":
            self._read_parameters(reader)
        elif option == b"TIMEOUT":
            self.timeout_ms = _read_timeout_ms(reader)
        elif option == b"SCORER":
            self.scorer = _read_scorer(reader)
        elif option == b"FORMAT":
            _read_format(reader)
        elif option == b"INKEYS":
            self.in_keys = reader.counted(option)
        elif option in _REFUSED:
            raise unsupported(option)
        else:
            # A total is always exact.
            return option in (b"WITHCOUNT", b"WITHOUTCOUNT") or self._read_option_of_text(option, reader)
        return True

    def _read_option_of_text(self, option: bytes, reader: Arguments) -> bool:
        if option == b"VERBATIM":
            self.is_verbatim = True
        elif option == b"NOSTOPWORDS":
            self.has_stop_words = False
        elif option == b"LANGUAGE":
            self.language = parse_language(reader.text(option), b"No such language")
        elif option == b"SLOP":
            self.slop = reader.integer(option, NO_SLOP)
        elif option == b"INORDER":
            self.in_order = True
        elif option == b"INFIELDS":
            self.in_fields = reader.counted(option)
        else:
            return False
        return True

    def _read_parameters(self, reader: Arguments) -> None:
        items = reader.counted(b"PARAMS")
        if self.parameters:
            raise CommandError(b"Multiple PARAMS are not allowed. Parameters can be defined only once")
        if not items or len(items) % 2 == 1:
            raise CommandError(b"Parameters must be specified in PARAM VALUE pairs")
        for at in range(0, len(items), 2):
            if items[at] in self.parameters:
                raise CommandError(b"Duplicate parameter `%s`" % shown(items[at]))
            self.parameters[items[at]] = items[at + 1]


def _read_dialect(reader: Arguments) -> int:
    if reader.remaining() == 0:
        raise CommandError(b"Need an argument for DIALECT")
    dialect = parse_integer(reader.text(b"DIALECT"))
    if dialect is None or not 1 <= dialect <= _DIALECT_MAX:
        raise CommandError(b"DIALECT requires a non negative integer >=1 and <= %d" % _DIALECT_MAX)
    return dialect


def _read_timeout_ms(reader: Arguments) -> int:
    if reader.remaining() == 0:
        raise CommandError(b"Need argument for TIMEOUT")
    timeout_ms = parse_integer(reader.text(b"TIMEOUT"))
    if timeout_ms is None or timeout_ms < 0:
        raise CommandError(b"TIMEOUT requires a non negative integer")
    return timeout_ms


def _read_scorer(reader: Arguments) -> bytes:
    scorer = reader.text(b"SCORER")
    if scorer == b"HAMMING":
        raise unsupported(b"SCORER HAMMING")
    if scorer not in _SCORERS:
        raise CommandError(b"No such scorer " + shown(scorer))
    return scorer


def _read_format(reader: Arguments) -> None:
    name = reader.text(b"FORMAT")
    if name.upper() == b"EXPAND":
        raise unsupported(b"FORMAT EXPAND")
    if name.upper() != b"STRING":
        raise CommandError(b"FORMAT %s is not supported" % shown(name))
