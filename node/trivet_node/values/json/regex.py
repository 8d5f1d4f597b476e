r"""The regular expressions of filters, in a time that is linear in the length of the text.

Python's `re` backtracks and cannot be interrupted, so a pattern such as `(a+)+b` would hang the node. Here a pattern
becomes an automaton (Thompson's construction). A search follows all its states at once, and remembers each transition
between two sets of states. `re` only tests single characters.

The syntax is that of Rust's regex crate, which RedisJSON uses. It has neither back references nor look-around. As
there, an invalid pattern matches nothing. These valid parts are refused: `\p{...}`, `\b{...}`, `\<`, `\>`, classes
within classes and their operators, and all flags but `i`, `m`, `s` and `U`.
"""

import re
from dataclasses import dataclass, field
from typing import Final, NoReturn, final

from trivet_node.values.json.budget import Budget
from trivet_node.values.json.errors import JsonError

MAX_STATES: Final = 10_000
_MAX_GROUP_DEPTH: Final = 50
# To follow so many remembered transitions counts as one step of the budget. To compile a character test counts as many.
_CHARACTERS_PER_STEP: Final = 4
_STEPS_PER_TEST: Final = 50
_CHUNK: Final = 1024

_GROUP: Final = re.compile(r"\?(?:P?<[A-Za-z_][\w.\[\]]*>|(?P<on>[a-zA-Z]*)(?:-(?P<off>[a-zA-Z]+))?(?P<end>[:)]))")
_COUNTS: Final = re.compile(r"\{ *([0-9]{1,9}) *(?:(,) *([0-9]{0,9}) *)?\}")
_CODE: Final = re.compile(r"x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|[xuU]\{([0-9a-fA-F]{1,8})\}")
_NAMED_CLASS: Final = re.compile(r"\[:([a-z]+):\]")
_NAMED_CLASSES: Final[dict[str, str]] = {
    "alnum": "0-9A-Za-z",
    "alpha": "A-Za-z",
    "ascii": r"\x00-\x7f",
    "blank": r" \t",
    "cntrl": r"\x00-\x1f\x7f",
    "digit": "0-9",
    "graph": "!-~",
    "lower": "a-z",
    "print": " -~",
    "punct": r"!-/:-@\[-`{-~",
    "space": r" \t-\r",
    "upper": "A-Z",
    "word": "0-9A-Za-z_",
    "xdigit": "0-9A-Fa-f",
}
_REPEATS: Final[dict[str, tuple[int, int]]] = {"*": (0, -1), "+": (1, -1), "?": (0, 1)}
_CLASS_ESCAPES: Final = frozenset("dDsSwW")


@dataclass
class _Node:
    """A part of a pattern. `kind` is `test`, `anchor`, `sequence`, `choice` or `repeat`; `most` is -1 for no limit."""

    kind: str
    parts: "list[_Node]" = field(default_factory=list)
    test: re.Pattern[str] | None = None
    anchor: str = ""
    least: int = 0
    most: int = 0


def _refuse(what: str) -> NoReturn:
    raise JsonError(f"ERR regular expressions with {what} are not supported".encode())


def _range_width(first: str, last: str) -> int:
    """Return how many characters `re` visits to compile the range between two members of a class."""
    low, high = [int(each[2:], 16) if each.startswith("\\U") else ord(each[-1]) for each in (first, last)]
    return max(0, min(high, 0xFFFF) - low)


@final
class _Parser:
    """Parses a pattern. Raises re.error if it is invalid."""

    def __init__(self, pattern: str, budget: Budget) -> None:
        self._pattern: str = pattern
        self._budget: Budget = budget
        self._position: int = 0
        self._flags: set[str] = set()

    def parse(self) -> _Node:
        node = self._choice(0)
        if self._peek():
            raise re.error("unopened group")
        return node

    def _choice(self, depth: int) -> _Node:
        if depth > _MAX_GROUP_DEPTH:
            _refuse(f"more than {_MAX_GROUP_DEPTH} nested groups or repetitions")
        options = [_Node("sequence")]
        while self._peek() not in ("", ")"):
            self._budget.spend(1)
            if self._accept("|"):
                options.append(_Node("sequence"))
            else:
                options[-1].parts.append(self._repeated(self._atom(depth)))
        return _Node("choice", options)

    def _repeated(self, node: _Node) -> _Node:
        while self._peek() in ("*", "+", "?", "{"):
            self._budget.spend(_STEPS_PER_TEST)
            least, most = self._counts() if self._peek() == "{" else _REPEATS[self._take()]
            # Whether a repetition is lazy does not change whether the pattern matches.
            self._accept("?")
            node = _Node("repeat", [node], least=least, most=most)
        return node

    def _counts(self) -> tuple[int, int]:
        counts = self._match(_COUNTS)
        if counts is None or (counts[3] and int(counts[3]) < int(counts[1])):
            raise re.error("invalid repetition")
        return int(counts[1]), int(counts[3] or -1) if counts[2] else int(counts[1])

    def _atom(self, depth: int) -> _Node:
        character = self._take()
        if character in "*+?{":
            raise re.error("nothing to repeat")
        if character == "(":
            return self._group(depth)
        if character in "^$":
            return _Node("anchor", anchor=character if "m" in self._flags else "A" if character == "^" else "z")
        if character == "[":
            return self._test(self._class())
        if character != "\\":
            return self._test("." if character == "." else re.escape(character))
        if self._pattern.startswith(("b{", "<", ">"), self._position):
            _refuse("one-sided word boundaries")
        if self._peek() in ("A", "z", "b", "B"):
            return _Node("anchor", anchor=self._take())
        return self._test(self._escape())

    def _group(self, depth: int) -> _Node:
        outer = self._flags
        header = self._match(_GROUP)
        if header is not None and header["end"]:
            added, removed = set(header["on"]), set(header["off"] or "")
            if not added | removed <= set("imsUuxR"):
                raise re.error("unknown flag")
            if added & set("xR") or "u" in removed:
                _refuse("the flags x, R or -u")
            self._flags = (outer | added) - removed
            if header["end"] == ")":
                return _Node("sequence")
        node = self._choice(depth + 1)
        self._take()
        self._flags = outer
        return node

    def _class(self) -> str:
        """Read a class after its bracket, and return it in the syntax of `re`."""
        parts = ["[^" if self._accept("^") else "["]
        while len(parts) == 1 or not self._accept("]"):
            self._budget.spend(_STEPS_PER_TEST)
            named = self._match(_NAMED_CLASS)
            if named is not None and named[1] in _NAMED_CLASSES:
                parts.append(_NAMED_CLASSES[named[1]])
                continue
            if named is not None or self._pattern.startswith(("[", "&&", "--", "~~"), self._position):
                _refuse("nested classes or operators on classes")
            parts.append(self._class_member())
            if not self._pattern.startswith(("-]", "--"), self._position) and self._accept("-"):
                parts += ["-", self._class_member()]
                self._budget.spend(_range_width(parts[-3], parts[-1]) // _CHARACTERS_PER_STEP)
        return "".join(parts) + "]"

    def _class_member(self) -> str:
        return self._escape() if self._accept("\\") else re.escape(self._take())

    def _escape(self) -> str:
        """Read what follows a backslash, and return it in the syntax of `re`."""
        code = self._match(_CODE)
        if code is not None:
            number = int(code[code.lastindex or 0], 16)
            if number >= 1 << 31:
                # `re` would overflow. It calls the smaller codes beyond Unicode invalid.
                _refuse("character codes of 32 bits")
            return f"\\U{number:08x}"
        character = self._take()
        if character in "pP":
            _refuse("Unicode classes")
        if character in _CLASS_ESCAPES or character in "afnrtv":
            return "\\" + character
        if character.isalnum() or not character.isascii():
            raise re.error("unknown escape")
        return re.escape(character)

    def _test(self, source: str) -> _Node:
        self._budget.spend(_STEPS_PER_TEST)
        flags = (re.IGNORECASE if "i" in self._flags else 0) | (re.DOTALL if "s" in self._flags else 0)
        return _Node("test", test=re.compile(source, flags))

    def _peek(self) -> str:
        return self._pattern[self._position : self._position + 1]

    def _take(self) -> str:
        character = self._peek()
        if not character:
            raise re.error("unexpected end")
        self._position += 1
        return character

    def _accept(self, character: str) -> bool:
        is_next = self._peek() == character
        self._position += is_next
        return is_next

    def _match(self, pattern: re.Pattern[str]) -> re.Match[str] | None:
        found = pattern.match(self._pattern, self._position)
        if found is not None:
            self._position = found.end()
        return found


@final
class _StateSet:
    """The states that a search has reached, and the kind of character that has led there (see _kind)."""

    def __init__(self, states: frozenset[int], before: str) -> None:
        self.states: frozenset[int] = states
        self.before: str = before
        # By character, or "" for the end of the text. None: the pattern has matched.
        self.following: dict[str, _StateSet | None] = {}


@final
class _Automaton:
    """A state is an index into `_nodes` and `_next`. State 0 accepts."""

    def __init__(self, pattern: _Node, budget: Budget) -> None:
        self._budget: Budget = budget
        self._nodes: list[_Node] = [_Node("choice")]
        self._next: list[list[int]] = [[]]
        self._start: int = self._build(pattern, 0, 0)
        self._sets: dict[tuple[frozenset[int], str], _StateSet] = {}
        self._first: _StateSet = _StateSet(frozenset(), "")

    def _build(self, node: _Node, after: int, depth: int) -> int:
        """Add the states of `node`, which lead to the state `after`. Return the first."""
        self._budget.spend(1)
        if depth > 4 * _MAX_GROUP_DEPTH:
            _refuse(f"more than {_MAX_GROUP_DEPTH} nested groups or repetitions")
        if node.kind == "sequence":
            for part in reversed(node.parts):
                after = self._build(part, after, depth + 1)
            return after
        if node.kind == "choice":
            return self._add(node, [self._build(part, after, depth + 1) for part in node.parts])
        if node.kind != "repeat":
            return self._add(node, [after])
        first = after
        if node.most < 0:
            first = self._add(node, [after])
            self._next[first].append(self._build(node.parts[0], first, depth + 1))
        for _ in range(node.most - node.least):
            first = self._add(node, [after, self._build(node.parts[0], first, depth + 1)])
        for _ in range(node.least):
            first = self._build(node.parts[0], first, depth + 1)
        return first

    def _add(self, node: _Node, following: list[int]) -> int:
        if len(self._nodes) >= MAX_STATES:
            _refuse(f"more than {MAX_STATES} states")
        self._nodes.append(node)
        self._next.append(following)
        return len(self._nodes) - 1

    def finds(self, text: str) -> bool:
        """Return whether the pattern matches anywhere in `text`."""
        current = self._first
        for begin in range(0, len(text), _CHUNK):
            chunk = text[begin : begin + _CHUNK]
            self._budget.spend(len(chunk) // _CHARACTERS_PER_STEP)
            for character in chunk:
                following = current.following.get(character) or self._follow(current, character)
                if following is None:
                    return True
                current = following
        return self._follow(current, "") is None

    def _follow(self, current: _StateSet, character: str) -> _StateSet | None:
        if character not in current.following:
            states = self._advance(current, character)
            current.following[character] = None if states is None else self._set_of(states, _kind(character))
        return current.following[character]

    def _set_of(self, states: frozenset[int], before: str) -> _StateSet:
        if (states, before) not in self._sets:
            self._sets[states, before] = _StateSet(states, before)
        return self._sets[states, before]

    def _advance(self, current: _StateSet, character: str) -> frozenset[int] | None:
        """Return the states after `character`; None if the pattern has matched before it."""
        reached: list[int] = []
        pending = [self._start, *current.states]
        seen: set[int] = set()
        while pending:
            state = pending.pop()
            if state in seen:
                continue
            seen.add(state)
            node = self._nodes[state]
            if node.test is not None:
                if node.test.match(character) is not None:
                    reached += self._next[state]
            elif not node.anchor or _anchor_holds(node.anchor, current.before, _kind(character)):
                pending += self._next[state]
        self._budget.spend(2 * len(seen))
        return None if 0 in seen else frozenset(reached)


def _kind(character: str) -> str:
    """Return what anchors need to know of a character: "w" for part of a word, a line feed, "" for none, else " "."""
    if character in ("", "\n"):
        return character
    return "w" if character.isalnum() or character == "_" else " "


def _anchor_holds(anchor: str, before: str, after: str) -> bool:
    if anchor in "bB":
        return ((before == "w") != (after == "w")) == (anchor == "b")
    beside = before if anchor in "A^" else after
    return beside == "" or (beside == "\n" and anchor in "^$")


@final
class Regexes:
    """The patterns of one command. No other command shares them, so that the steps are the same on each node."""

    def __init__(self, budget: Budget) -> None:
        self._budget: Budget = budget
        self._automata: dict[str, _Automaton | None] = {}

    def matches(self, pattern: str, text: str) -> bool:
        """Return whether `pattern` matches anywhere in `text`. Raises JsonError for a limit or a refused part."""
        if pattern not in self._automata:
            try:
                self._automata[pattern] = _Automaton(_Parser(pattern, self._budget).parse(), self._budget)
            except re.error:
                self._automata[pattern] = None
        automaton = self._automata[pattern]
        return automaton is not None and automaton.finds(text)
