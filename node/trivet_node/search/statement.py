"""Reads the options of FT.SEARCH."""

from typing import Final, final

from trivet_node.search.arguments import UNKNOWN, Arguments, parse_integer, shown, unsupported
from trivet_node.search.definitions import IndexDefinition
from trivet_node.search.query.filters import read_filter, read_geo_filter
from trivet_node.search.query.options import QueryOptions
from trivet_node.search.ranking import Order
from trivet_wire.errors import CommandError

RESULTS_MAX: Final = 1_000_000

_REFUSED: Final[list[bytes]] = [b"SUMMARIZE", b"HIGHLIGHT", b"WITHCURSOR", b"WITHRAWIDS"]


@final
class Statement:
    """The arguments after the query."""

    def __init__(self, definition: IndexDefinition, arguments: list[bytes], dialect: int) -> None:
        self.options: QueryOptions = QueryOptions(dialect)
        self.offset: int = 0
        self.limit: int = 10
        self.has_content: bool = True
        self.with_scores: bool = False
        self.with_sort_keys: bool = False
        # No document has a payload, so each is null.
        self.with_payloads: bool = False
        self.order: Order | None = None
        # With RETURN: what each name in the reply shows.
        self.returned: dict[bytes, bytes] | None = None
        reader = Arguments(arguments, 3)
        while reader.remaining() > 0:
            given = reader.text(b"")
            option = given.upper()
            if not (self._read_flag(option) or self._read(definition, option, reader)):
                raise CommandError(b"%s `%s` at position %d for <main>" % (UNKNOWN, shown(given), reader.position - 3))

    def _read_flag(self, option: bytes) -> bool:
        if option == b"NOCONTENT":
            self.has_content = False
        elif option == b"WITHSCORES":
            self.with_scores = True
        elif option == b"WITHSORTKEYS":
            self.with_sort_keys = True
        elif option == b"WITHPAYLOADS":
            self.with_payloads = True
        else:
            return False
        return True

    def _read(self, definition: IndexDefinition, option: bytes, reader: Arguments) -> bool:
        if option == b"LIMIT":
            self._read_limit(reader)
        elif option == b"RETURN":
            self._read_return(Arguments(reader.counted(option), 0))
        elif option == b"SORTBY":
            self._read_order(definition, reader)
        elif option == b"FILTER":
            self.options.filters.append(read_filter(definition, reader))
        elif option == b"GEOFILTER":
            self.options.filters.append(read_geo_filter(definition, reader))
        elif option in _REFUSED:
            raise unsupported(option)
        else:
            return self.options.read(option, reader)
        return True

    def _read_limit(self, reader: Arguments) -> None:
        if reader.remaining() < 2:
            raise CommandError(b"LIMIT requires two arguments")
        offset, limit = parse_integer(reader.text(b"LIMIT")), parse_integer(reader.text(b"LIMIT"))
        if offset is None or limit is None or offset < 0 or limit < 0:
            raise CommandError(b"LIMIT needs two numeric arguments")
        if limit == 0 and offset != 0:
            raise CommandError(b"The `offset` of the LIMIT must be 0 when `num` is 0")
        if limit > RESULTS_MAX or offset > RESULTS_MAX:
            raise CommandError(
                b"%s exceeds maximum of %d" % (b"LIMIT" if limit > RESULTS_MAX else b"OFFSET", RESULTS_MAX)
            )
        self.offset, self.limit = offset, limit

    def _read_return(self, reader: Arguments) -> None:
        returned: dict[bytes, bytes] = {}
        while reader.remaining() > 0:
            source = name = reader.text(b"RETURN")
            if reader.accept(b"AS"):
                if reader.remaining() == 0:
                    raise CommandError(b"RETURN path AS name - must be accompanied with NAME")
                if reader.peek() == b"AS":
                    raise CommandError(b"Alias for RETURN cannot be `AS`")
                name = reader.text(b"RETURN")
            returned.setdefault(name, source)
        self.returned = returned
        if not returned:
            self.has_content = False

    def _read_order(self, definition: IndexDefinition, reader: Arguments) -> None:
        if self.order is not None:
            raise CommandError(b"Multiple SORTBY steps are not allowed")
        if reader.remaining() == 0:
            raise CommandError(b"Bad SORTBY arguments")
        name = reader.text(b"SORTBY")
        self.order = Order(definition, name, not reader.accept(b"ASC") and reader.accept(b"DESC"))
