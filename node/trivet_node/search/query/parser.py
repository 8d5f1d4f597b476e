"""Parses a query by precedence climbing.

Each operator has a power, and so has each token that can follow an operand. An operator takes more of the text as its
right operand while the next token has more power than it. Two operands side by side mean AND, so a token that begins
an operand has a power too. The powers are those that RediSearch's two grammars result in:

    query         dialect 1       dialects 2 to 4
    -a b          -(a b)          (-a) b
    @f:a b        @f:(a b)        (@f:a) b
    @f:a|b        @f:(a|b)        (@f:a)|b
    (a) b|c       a (b|c)         (a b)|c
    -a b*         -(a b*)         -(a b*)

A stop word is None, and vanishes from the operator around it.
"""

from typing import Final, final

from trivet_node.search.arguments import parse_integer, shown, unsupported
from trivet_node.search.definitions import TEXT, IndexDefinition, lower_case
from trivet_node.search.query import filters, lexer, tree
from trivet_node.search.query.lexer import Token, unescaped
from trivet_node.search.query.options import QueryOptions
from trivet_node.search.query.patterns import checked_pattern
from trivet_node.search.query.tokens import Tokens, error_at, pattern_kind
from trivet_node.search.query.tree import And, Nearest, Node, Not, Or, Query, VectorRange, Word, Words
from trivet_node.search.words import split_phrase, stem
from trivet_node.values.doubles import parse_double
from trivet_wire.errors import CommandError

DEPTH_MAX: Final = 100
WEIGHT_MAX: Final = 1e9
_EDITS_MAX: Final = 3
_TRUE: Final[list[bytes]] = [b"true", b"1"]
_BOOLEANS: Final[list[bytes]] = [b"true", b"1", b"false", b"0"]


@final
class _Powers:
    def __init__(self, both: int, field: int, tokens: list[tuple[int, list[int]]]) -> None:
        # Of AND, and of the colon after a field.
        self.both: int = both
        self.field: int = field
        self.tokens: dict[int, int] = {kind: power for power, kinds in tokens for kind in kinds}


_AFFIXES: Final[list[int]] = [lexer.STARTS, lexer.ENDS, lexer.CONTAINS, lexer.PERCENT]
_OLD_POWERS: Final = _Powers(
    both=5,
    field=4,
    tokens=[
        (1, [lexer.TILDE]),
        (2, [lexer.QUOTE]),
        (3, [lexer.MINUS]),
        (4, [lexer.WORD, lexer.NUMBER, lexer.OPEN, lexer.FIELD, *_AFFIXES]),
        (6, [lexer.BAR]),
        (7, [lexer.ARROW]),
    ],
)
_POWERS: Final = _Powers(
    both=4,
    field=6,
    tokens=[
        (1, [lexer.BAR]),
        (2, [lexer.WORD, lexer.QUOTED, lexer.OPEN, lexer.FIELD]),
        (3, [lexer.TILDE, lexer.MINUS]),
        (5, [lexer.ARROW]),
        (7, [lexer.NUMBER, lexer.PARAMETER, lexer.WILD, *_AFFIXES]),
    ],
)


def parse_query(definition: IndexDefinition, text: bytes, options: QueryOptions) -> Query:
    """Raises CommandError."""
    return _Parser(definition, text, options).query()


@final
class _Parser:
    def __init__(self, definition: IndexDefinition, text: bytes, options: QueryOptions) -> None:
        self._definition: IndexDefinition = definition
        self._options: QueryOptions = options
        self._tokens: Tokens = Tokens(text, options.dialect, options.parameters)
        self._is_old: bool = options.dialect == 1
        self._powers: _Powers = _OLD_POWERS if self._is_old else _POWERS
        self._depth: int = 0
        self._phrase_words: int = 0
        self._distance_names: list[bytes] = []
        # The TEXT fields that a word is looked for in at this place, and whether the query has named them.
        self._positions: tuple[int, ...] = definition.text_positions
        self._is_in_field: bool = False
        if options.in_fields:
            self._positions = tuple([at for at in self._positions if definition.fields[at].name in options.in_fields])

    def query(self) -> Query:
        tokens = self._tokens
        root: Node | None = None
        if self._accept_star():
            root = tree.Everything()
        elif tokens.next.kind != lexer.END:
            root = self._expression(0)
        nearest: Nearest | None = None
        if not self._is_old and tokens.accept(lexer.ARROW):
            nearest = self._nearest()
            root = root or tree.Everything()
        if tokens.next.kind != lexer.END:
            raise error_at(tokens.next)
        root = root or tree.Nothing()
        others = self._options.filters
        if self._options.in_keys is not None:
            others = [*others, tree.Keys(self._options.in_keys)]
        return Query(And([root, *others]) if others else root, nearest, self._distance_names, self._options.scorer)

    def _accept_star(self) -> bool:
        """Take `*`, which may stand in parentheses, but only alone."""
        tokens = self._tokens
        depth = 0
        while not self._is_old and tokens.kind_after(depth) == lexer.OPEN:
            depth += 1
        if tokens.kind_after(depth) != lexer.STAR:
            return False
        for kind in [lexer.OPEN] * depth + [lexer.STAR] + [lexer.CLOSE] * depth:
            tokens.expect(kind)
        return True

    def _nested(self, power: int, is_level: bool) -> Node | None:
        """Parse what follows a parenthesis, a sign or a field. `-(` and `@field:(` are one level, and not two."""
        self._depth += int(is_level)
        if self._depth > DEPTH_MAX:
            raise CommandError(b"ERR A query is limited to %d levels of nesting" % DEPTH_MAX)
        node = self._expression(power)
        self._depth -= int(is_level)
        return node

    def _expression(self, power: int) -> Node | None:
        tokens = self._tokens
        node = self._operand()
        while self._powers.tokens.get(tokens.next.kind, 0) > power:
            if tokens.next.kind == lexer.ARROW:
                if power == 0 and self._depth == 0 and tokens.kind_after(1) == lexer.OPEN_BRACKET:
                    break
                tokens.take()
                self._apply_attributes(node)
            elif tokens.accept(lexer.BAR):
                node = _either(node, self._expression(self._powers.tokens[lexer.BAR]))
            elif power == self._powers.both:
                # The caller joins the next operand just as well, without more nesting.
                break
            else:
                node = self._both(node, self._expression(self._powers.both))
        return node

    def _both(self, left: Node | None, right: Node | None) -> Node | None:
        if left is None or right is None:
            return left or right
        if not isinstance(left, And) or left.is_closed:
            left = And([left], self._options.slop, self._options.in_order)
        left.children.extend(right.children if isinstance(right, And) and not right.is_closed else [right])
        return left

    def _operand(self) -> Node | None:
        tokens = self._tokens
        kind = tokens.next.kind
        if kind == lexer.FIELD and (self._is_old or not self._is_in_field):
            return self._field(tokens.take())
        if tokens.accept(lexer.OPEN):
            node = self._nested(0, True)
            tokens.expect(lexer.CLOSE)
            return node
        if kind not in (lexer.MINUS, lexer.TILDE):
            return self._text()
        tokens.take()
        child = self._nested(self._powers.tokens[kind], tokens.next.kind != lexer.OPEN)
        if child is None:
            return None
        if kind == lexer.TILDE:
            return tree.Maybe(child)
        return child.child if isinstance(child, Not) else Not(child)

    def _text(self) -> Node | None:
        tokens = self._tokens
        token = tokens.next
        if token.kind == lexer.QUOTED:
            return self._phrase(split_phrase(tokens.take().text) if token.text else [tokens.take().text])
        if token.kind == lexer.QUOTE and self._is_old:
            return self._old_phrase()
        if token.kind == lexer.PERCENT:
            return self._fuzzy()
        kind = pattern_kind(token)
        if kind >= 0:
            text = tokens.value(tokens.take())
            pattern = checked_pattern(kind, lower_case(text if kind == tree.WILDCARD else unescaped(text)), 0)
            return Words(pattern, self._positions)
        if self._is_old:
            return self._old_words()
        is_call = tokens.kind_after(1) == lexer.OPEN and token.kind == lexer.WORD
        return self._missing() if is_call and token.text.lower() == b"ismissing" else self._next_word()

    def _next_word(self) -> Node | None:
        token = self._tokens.next
        text = lower_case(unescaped(self._tokens.term()))
        if token.kind in (lexer.WORD, lexer.NUMBER) and self._is_stop_word(text):
            return None
        return self._word(text, token.kind != lexer.NUMBER and not self._options.is_verbatim)

    def _is_stop_word(self, text: bytes) -> bool:
        return self._options.has_stop_words and text in self._definition.stop_words

    def _word(self, text: bytes, may_stem: bool) -> Node:
        fields = self._definition.fields
        if not text:
            if self._positions and not any(fields[at].indexes_empty for at in self._positions):
                raise CommandError(filters.NO_EMPTY_STRINGS)
        elif may_stem and any(fields[at].is_stemmed for at in self._positions):
            return Word(text, self._positions, stem(self._options.language or self._definition.language, text))
        return Word(text, self._positions, None)

    def _old_words(self) -> Node | None:
        """In dialect 1, words side by side are one operand, up to a stop word or a later number."""
        tokens = self._tokens
        node = self._next_word()
        if node is not None and tokens.next.kind == lexer.NUMBER:
            node = self._both(node, self._next_word())
        while node is not None and tokens.next.kind == lexer.WORD:
            if self._is_stop_word(lower_case(tokens.next.text)):
                break
            node = self._both(node, self._next_word())
        return node

    def _old_phrase(self) -> Node | None:
        tokens = self._tokens
        tokens.expect(lexer.QUOTE)
        words = [lower_case(unescaped(tokens.term()))]
        while not tokens.accept(lexer.QUOTE):
            words.append(lower_case(unescaped(tokens.term())))
        return self._phrase(words)

    def _phrase(self, given: list[bytes]) -> Node:
        self._phrase_words += len(given)
        if self._phrase_words > lexer.TOKENS_MAX:
            raise CommandError(lexer.TOO_MANY_TOKENS)
        # An index has no stop words, so a phrase that kept one could never match: "Bank of America" is "bank america".
        words = [word for word in given if not self._is_stop_word(word)]
        if len(words) < 2:
            return self._word(words[0], False) if words else tree.Nothing()
        node = And([self._word(word, False) for word in words], 0, True)
        node.is_phrase = node.is_closed = True
        return node

    def _fuzzy(self) -> Node:
        tokens = self._tokens
        edits = 0
        while edits < _EDITS_MAX and tokens.accept(lexer.PERCENT):
            edits += 1
        pattern = checked_pattern(tree.FUZZY, lower_case(unescaped(tokens.term())), edits)
        for kind in [lexer.PERCENT] * edits:
            tokens.expect(kind)
        return Words(pattern, self._positions)

    def _missing(self) -> Node:
        tokens = self._tokens
        tokens.take()
        tokens.expect(lexer.OPEN)
        name = tokens.expect(lexer.FIELD)
        tokens.expect(lexer.CLOSE)
        field = self._definition.field(unescaped(name.text))
        if field is None:
            raise error_at(name, b"Unknown field")
        if not field.indexes_missing:
            raise error_at(name, b"'ismissing' requires defining the field with 'INDEXMISSING'")
        return tree.Missing(field)

    def _field(self, name: Token) -> Node | None:
        tokens = self._tokens
        if not self._is_old and self._definition.field(unescaped(name.text)) is None:
            raise error_at(name, b"Unknown field")
        if tokens.next.kind == lexer.COMPARISON:
            return filters.parse_comparison(self._definition, tokens, name)
        names = [name]
        while tokens.accept(lexer.BAR):
            names.append(tokens.take() if tokens.next.kind == lexer.NUMBER else tokens.expect(lexer.WORD))
        tokens.expect(lexer.COLON)
        if len(names) == 1 and tokens.next.kind == lexer.OPEN_BRACE:
            return filters.parse_tags(self._definition, tokens, name)
        if len(names) == 1 and tokens.next.kind == lexer.OPEN_BRACKET:
            return filters.parse_brackets(self._definition, tokens, name)
        return self._in_fields(names)

    def _in_fields(self, names: list[Token]) -> Node | None:
        fields = [filters.field_of(self._definition, self._tokens, name, TEXT) for name in names]
        named = {field.position for field in fields if field is not None}
        positions, was_in_field = self._positions, self._is_in_field
        self._positions, self._is_in_field = tuple([at for at in positions if at in named]), True
        node = self._nested(self._powers.field, self._tokens.next.kind != lexer.OPEN)
        self._positions, self._is_in_field = positions, was_in_field
        if node is not None:
            node.is_closed = True
        return node

    def _attributes(self) -> list[tuple[bytes, bytes]]:
        """Parse `{$name: value; ...}`."""
        tokens = self._tokens
        attributes: list[tuple[bytes, bytes]] = []
        tokens.expect(lexer.OPEN_BRACE)
        while tokens.next.kind == lexer.PARAMETER:
            name = tokens.take().text
            tokens.expect(lexer.COLON)
            attributes.append((name, tokens.term()))
            if not tokens.accept(lexer.SEMICOLON):
                break
        tokens.expect(lexer.CLOSE_BRACE)
        return attributes

    def _apply_attributes(self, node: Node | None) -> None:
        for name, value in self._attributes():
            if isinstance(node, VectorRange) and name.lower() == b"yield_distance_as" and not node.name:
                node.name = self._distance_name(value)
            elif node is not None and not (isinstance(node, VectorRange) and filters.is_vector_tuning(name, value)):
                _apply_attribute(node, name, value)

    def _nearest(self) -> Nearest:
        nearest = filters.parse_nearest(self._definition, self._tokens)
        for name, value in self._attributes() if self._tokens.accept(lexer.ARROW) else []:
            if name.lower() == b"yield_distance_as":
                if nearest.name:
                    problem = b"Distance field was specified twice for vector query: %s and %s"
                    raise CommandError(problem % (shown(nearest.name), shown(value)))
                nearest.name = value
            elif not filters.is_vector_tuning(name, value):
                raise CommandError(b"Invalid attribute " + shown(name))
        nearest.name = self._distance_name(nearest.name or b"__%s_score" % nearest.field.name)
        return nearest

    def _distance_name(self, name: bytes) -> bytes:
        if self._definition.field(name) is not None:
            raise CommandError(b"Property `%s` already exists in schema" % shown(name))
        if name in self._distance_names:
            raise CommandError(b"Property `%s` specified more than once" % shown(name))
        self._distance_names.append(name)
        return name


def _either(left: Node | None, right: Node | None) -> Node | None:
    if left is None or right is None:
        return left or right
    if not isinstance(left, Or) or left.is_closed:
        left = Or([left])
    left.children.extend(right.children if isinstance(right, Or) and not right.is_closed else [right])
    return left


def _apply_attribute(node: Node, given: bytes, value: bytes) -> None:
    name = given.lower()
    invalid = CommandError(b"Invalid value (%s) for `%s`" % (shown(value), shown(given)))
    node.is_closed = True
    if name == b"weight":
        weight = parse_double(value)
        if weight is None or not 0.0 <= weight <= WEIGHT_MAX:
            raise invalid
        node.weight = weight
    elif name == b"slop":
        slop = parse_integer(value)
        if slop is None or slop < tree.NO_SLOP:
            raise invalid
        if isinstance(node, And) and not node.is_phrase and slop != tree.NO_SLOP:
            node.slop = slop
    elif name not in (b"inorder", b"phonetic"):
        raise CommandError(b"Invalid attribute " + shown(given))
    elif value.lower() not in _BOOLEANS:
        raise invalid
    elif value.lower() in _TRUE and name == b"phonetic":
        raise unsupported(b"$phonetic")
    elif value.lower() in _TRUE and isinstance(node, And):
        node.in_order = True
