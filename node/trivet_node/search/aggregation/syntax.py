"""Reads the arguments of FT.AGGREGATE: its steps in their order, and its options, which may stand anywhere."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, final

from trivet_node.search.aggregation.parser import parse_expression
from trivet_node.search.aggregation.reducers import read_reducer, unknown_argument
from trivet_node.search.aggregation.steps import Apply, Arrange, Filter, Group, Step
from trivet_node.search.arguments import Arguments, bad_arguments, parse_integer, shown, unsupported
from trivet_node.search.query.options import QueryOptions
from trivet_node.search.requests import CursorOptions
from trivet_wire.errors import CommandError

MAX_ARGUMENTS: Final = 10_000
# The limit on the tokens of all expressions together.
MAX_TOKENS: Final = 100_000
_MAX_SORT_PROPERTIES: Final = 8
# Each GROUPBY can put a list into another, and the functions on values are recursive.
_MAX_GROUP_STEPS: Final = 64
_REFUSED: Final = frozenset(b"WITHSCORES WITHSORTKEYS WITHPAYLOADS WITHRAWIDS NOCONTENT".split())
_ONLY_FOR_SEARCH: Final = (b"RETURN", b"SUMMARIZE", b"HIGHLIGHT")


@dataclass(frozen=True)
class Load:
    """`fields` has the path and the name of each field. None stands for LOAD *."""

    fields: list[tuple[bytes, bytes]] | None


@final
class Statement:
    """A whole FT.AGGREGATE, before its names are compared with the index. The constructor raises CommandError."""

    def __init__(
        self, arguments: list[bytes], default_dialect: int, read_own: Callable[[bytes, Arguments], bool] | None = None
    ) -> None:
        """`read_own` sees each keyword first, in upper case, and returns whether it has read it. FT.HYBRID uses it."""
        if len(arguments) > MAX_ARGUMENTS:
            raise CommandError(b"ERR FT.AGGREGATE exceeds the limit of %d arguments" % MAX_ARGUMENTS)
        self.query = arguments[2]
        self.options = QueryOptions(default_dialect)
        self.steps: list[Step | Load] = []
        self.adds_scores = False
        self.cursor: CursorOptions | None = None
        self._reader = Arguments(arguments, 3)
        # The SORTBY or LIMIT since the last GROUPBY.
        self._arrange: Arrange | None = None
        self._tokens = 0
        while self._reader.remaining():
            argument = self._reader.text(b"FT.AGGREGATE")
            if read_own is None or not read_own(argument.upper(), self._reader):
                self._read(argument)

    def _read(self, argument: bytes) -> None:
        word = argument.upper()
        if word == b"LOAD":
            self.steps.append(Load(None if self._reader.accept(b"*") else self._read_loaded_fields()))
        elif word in (b"APPLY", b"FILTER"):
            self._read_expression(word)
        elif word == b"GROUPBY":
            self._read_group()
        elif word == b"SORTBY":
            self._read_order()
        elif word == b"LIMIT":
            self._read_limit()
        elif not self._read_option(word):
            raise unknown_argument(argument, self._reader.position - 3, b"<main>")

    def _read_option(self, word: bytes) -> bool:
        if word in _REFUSED:
            raise unsupported(word + b" in FT.AGGREGATE")
        if word in _ONLY_FOR_SEARCH:
            raise CommandError(word + b" is not supported on FT.AGGREGATE")
        if word == b"ADDSCORES":
            self.adds_scores = True
        elif word == b"WITHCURSOR":
            self._read_cursor()
        else:
            return self.options.read(word, self._reader)
        return True

    def _read_cursor(self) -> None:
        self.cursor = CursorOptions()
        while True:
            if self._reader.accept(b"COUNT"):
                self.cursor.count = self._reader.integer(b"COUNT", 1)
            elif self._reader.accept(b"MAXIDLE"):
                self.cursor.idle_ms = self._reader.integer(b"MAXIDLE", 1)
            else:
                return

    def _read_loaded_fields(self) -> list[tuple[bytes, bytes]]:
        if self._reader.remaining() and parse_integer(self._reader.peek()) is None:
            raise bad_arguments(b"LOAD", b"Expected number of fields or `*`")
        own = Arguments(self._reader.counted(b"LOAD"), 0)
        fields = []
        while own.remaining():
            path = name = own.text(b"LOAD").removeprefix(b"@")
            if own.accept(b"AS"):
                if not own.remaining():
                    raise CommandError(b"LOAD path AS name - must be accompanied with NAME")
                if own.peek() == b"AS":
                    raise CommandError(b"Alias for LOAD cannot be `AS`")
                name = own.text(b"AS")
            fields.append((path, name))
        return fields

    def _read_expression(self, word: bytes) -> None:
        text = self._reader.text(b"APPLY/FILTER")
        formula = parse_expression(text)
        self._tokens += formula.token_count
        if self._tokens > MAX_TOKENS:
            raise CommandError(b"ERR The expressions exceed the limit of %d tokens" % MAX_TOKENS)
        if word == b"FILTER":
            self.steps.append(Filter(formula))
        elif not self._reader.accept(b"AS"):
            self.steps.append(Apply(formula, text))
        elif self._reader.remaining():
            self.steps.append(Apply(formula, self._reader.text(b"AS")))
        else:
            raise CommandError(b"AS needs argument")

    def _read_group(self) -> None:
        if sum(isinstance(step, Group) for step in self.steps) == _MAX_GROUP_STEPS:
            raise CommandError(b"ERR FT.AGGREGATE exceeds the limit of %d GROUPBY steps" % _MAX_GROUP_STEPS)
        group = Group([], [])
        for name in self._reader.counted(b"GROUPBY"):
            if not name.startswith(b"@"):
                hint = b"Unknown property `%b`. Did you mean `@%b`?" % (shown(name), shown(name))
                raise bad_arguments(b"GROUPBY", hint)
            group.properties.append(name[1:])
        while self._reader.accept(b"REDUCE"):
            group.reducers.append(read_reducer(self._reader))
        self.steps.append(group)
        self._arrange = None

    def _read_order(self) -> None:
        if self._arrange is not None and self._arrange.order:
            raise CommandError(b"Multiple SORTBY steps are not allowed. Sort multiple fields in a single step")
        order = _parse_order(self._reader.counted(b"SORTBY"))
        limit = self._reader.integer(b"MAX") if self._reader.accept(b"MAX") else 0
        if order or limit:
            arrange = self._current_arrange()
            arrange.order, arrange.limit = order, limit or arrange.limit

    def _read_limit(self) -> None:
        if self._reader.remaining() < 2:
            raise CommandError(b"LIMIT requires two arguments")
        offset, limit = parse_integer(self._reader.text(b"LIMIT")), parse_integer(self._reader.text(b"LIMIT"))
        if offset is None or limit is None or offset < 0 or limit < 0:
            raise CommandError(b"LIMIT needs two numeric arguments")
        if offset and not limit:
            raise CommandError(b"The `offset` of the LIMIT must be 0 when `num` is 0")
        arrange = self._current_arrange()
        arrange.offset, arrange.limit = offset, limit

    def _current_arrange(self) -> Arrange:
        if self._arrange is None:
            self._arrange = Arrange()
            self.steps.append(self._arrange)
        return self._arrange


def _parse_order(words: list[bytes]) -> list[tuple[bytes, bool]]:
    order: list[tuple[bytes, bool]] = []
    for word in words:
        if word.startswith(b"@"):
            order.append((word[1:], False))
        elif order and word.upper() in (b"ASC", b"DESC"):
            order[-1] = (order[-1][0], word.upper() == b"DESC")
        else:
            raise CommandError(b"MISSING ASC or DESC after sort field (%b)" % shown(word))
    if len(order) > _MAX_SORT_PROPERTIES:
        raise CommandError(b"Cannot sort by more than %d fields" % _MAX_SORT_PROPERTIES)
    return order
