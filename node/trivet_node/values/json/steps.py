"""The steps of a path and the conditions of its filters, each with what it selects.

Each step maps the places that the steps before it have found to new places, in the order of the document. The rules
are RedisJSON's where they differ from RFC 9535: an index before the beginning of an array means its first element, and
a comparison with several values holds if it holds for one of them.
"""

from collections.abc import Callable
from typing import Final, final

from mypy_extensions import i64

from trivet_node.values.json.budget import Budget
from trivet_node.values.json.sizes import tree_bytes
from trivet_node.values.json.trees import are_equal, count_values, is_number

# The results of _order().
_LESS: Final = 1
_EQUAL: Final = 2
_GREATER: Final = 4
_UNORDERED: Final = 0
_ACCEPTED: Final[dict[str, int]] = {"<": _LESS, "<=": _LESS | _EQUAL, ">": _GREATER, ">=": _GREATER | _EQUAL}
# To compare so many characters counts as one step.
_CHARACTERS_PER_STEP: Final = 256


@final
class Place:
    """A value in a tree. `key` is its name or index in the value of `parent`, which is None for the root."""

    def __init__(self, parent: "Place | None", key: object, value: object) -> None:
        self.parent: Place | None = parent
        self.key: object = key
        self.value: object = value

    def depth(self) -> i64:
        """Return the number of containers around this place."""
        depth: i64 = 0
        parent = self.parent
        while parent is not None:
            depth += 1
            parent = parent.parent
        return depth

    def identity(self) -> tuple[int, object]:
        """Return a key that is equal for two places of a tree if they are the same."""
        return 0 if self.parent is None else id(self.parent.value), self.key

    def location(self) -> list[object]:
        """Return the names and indices that lead from the root to this place."""
        keys: list[object] = []
        place = self
        while place.parent is not None:
            keys.append(place.key)
            place = place.parent
        keys.reverse()
        return keys


@final
class Walk:
    """The state of the paths of one command on one document."""

    def __init__(self, root: object) -> None:
        self.root: object = root
        self.budget: Budget = Budget(root)
        self._matches: Callable[[str, str], bool] | None = None

    def follow(self, steps: "list[Step]", start: object) -> list[Place]:
        """Return the places to which the steps lead from the value `start`."""
        places = [Place(None, None, start)]
        for step in steps:
            found: list[Place] = []
            for place in places:
                self.budget.spend(1)
                step.collect(self, place, found)
            if not found:
                return found
            places = found
        return places

    def matches(self, pattern: str, text: str) -> bool:
        """Return whether a regular expression matches anywhere in `text`."""
        if self._matches is None:
            from trivet_node.values.json.regex import Regexes  # noqa: PLC0415 (few paths have a pattern)

            self._matches = Regexes(self.budget).matches
        return self._matches(pattern, text)


class Step:
    def collect(self, walk: Walk, place: Place, found: list[Place]) -> None:
        """Append the places that this step selects from `place`."""
        raise NotImplementedError


@final
class Names(Step):
    """`.name` and `['one','two']`."""

    def __init__(self, names: list[str]) -> None:
        self.names: list[str] = names

    def collect(self, walk: Walk, place: Place, found: list[Place]) -> None:
        members = place.value
        if isinstance(members, dict):
            if len(self.names) > 1:
                walk.budget.spend(len(self.names))
            for name in self.names:
                if name in members:
                    found.append(Place(place, name, members[name]))


@final
class Indices(Step):
    """`[0]` and `[1,-1]`."""

    def __init__(self, indices: list[int]) -> None:
        self.indices: list[int] = indices

    def collect(self, walk: Walk, place: Place, found: list[Place]) -> None:
        elements = place.value
        if isinstance(elements, list):
            walk.budget.spend(len(self.indices))
            for given in self.indices:
                index = _position(given, len(elements))
                if index < len(elements):
                    found.append(Place(place, index, elements[index]))


@final
class Slice(Step):
    """`[start:stop:stride]`."""

    def __init__(self, start: int, stop: int, stride: int) -> None:
        self._start: int = start
        self._stop: int = stop
        self._stride: int = stride

    def collect(self, walk: Walk, place: Place, found: list[Place]) -> None:
        elements = place.value
        if isinstance(elements, list):
            index, stop = _position(self._start, len(elements)), _position(self._stop, len(elements))
            while index < stop:
                walk.budget.spend(1)
                found.append(Place(place, index, elements[index]))
                index += self._stride


@final
class Children(Step):
    """`*`, or with a condition `[?(...)]`."""

    def __init__(self, condition: "Condition | None") -> None:
        self._condition: Condition | None = condition

    def collect(self, walk: Walk, place: Place, found: list[Place]) -> None:
        container = place.value
        if isinstance(container, dict):
            for name, member in container.items():
                if self._accepts(walk, member):
                    found.append(Place(place, name, member))
        elif isinstance(container, list):
            for index, element in enumerate(container):
                if self._accepts(walk, element):
                    found.append(Place(place, index, element))

    def _accepts(self, walk: Walk, value: object) -> bool:
        walk.budget.spend(1)
        return self._condition is None or self._condition.holds(walk, value)


@final
class Descendants(Step):
    """`..`: a value and all containers in it. Scalars are left out, because the step that follows needs children."""

    def collect(self, walk: Walk, place: Place, found: list[Place]) -> None:
        found.append(place)
        container = place.value
        if isinstance(container, dict):
            walk.budget.spend(len(container))
            for name, member in container.items():
                if isinstance(member, (dict, list)):
                    self.collect(walk, Place(place, name, member), found)
        elif isinstance(container, list):
            walk.budget.spend(len(container))
            for index, element in enumerate(container):
                if isinstance(element, (dict, list)):
                    self.collect(walk, Place(place, index, element), found)


def _position(index: int, length: int) -> int:
    """Return an index from 0 to `length`. A negative one counts from the end."""
    return min(index, length) if index >= 0 else max(index + length, 0)


class Term:
    """One side of a comparison."""

    def values(self, walk: Walk, current: object) -> list[object]:
        """Return the values of the term. `current` is the value of `@`."""
        raise NotImplementedError


@final
class Constant(Term):
    def __init__(self, value: object) -> None:
        self._values: list[object] = [value]

    def values(self, walk: Walk, current: object) -> list[object]:
        return self._values


@final
class Subpath(Term):
    """A path that begins with `@` or `$`."""

    def __init__(self, steps: list[Step], is_from_root: bool) -> None:
        self._steps: list[Step] = steps
        self._is_from_root: bool = is_from_root

    def values(self, walk: Walk, current: object) -> list[object]:
        return [place.value for place in walk.follow(self._steps, walk.root if self._is_from_root else current)]


class Condition:
    def holds(self, walk: Walk, current: object) -> bool:
        """Return whether the filter accepts the value `current`."""
        raise NotImplementedError


@final
class Junction(Condition):
    """Conditions that are joined by `&&` if `needs_all`, else by `||`."""

    def __init__(self, parts: list[Condition], needs_all: bool) -> None:
        self._parts: list[Condition] = parts
        self._needs_all: bool = needs_all

    def holds(self, walk: Walk, current: object) -> bool:
        for part in self._parts:
            walk.budget.spend(1)
            if part.holds(walk, current) != self._needs_all:
                return not self._needs_all
        return self._needs_all


@final
class Exists(Condition):
    """A term alone. It holds if the term has a value, even false or null."""

    def __init__(self, term: Term) -> None:
        self._term: Term = term

    def holds(self, walk: Walk, current: object) -> bool:
        return len(self._term.values(walk, current)) > 0


@final
class Comparison(Condition):
    """Two terms and an operator. `!=` is the opposite of `==`, so it also holds if a term has no value."""

    def __init__(self, left: Term, operator: str, right: Term) -> None:
        self._left: Term = left
        self._right: Term = right
        self._is_regex: bool = operator == "=~"
        self._is_negated: bool = operator == "!="
        self._accepted: i64 = _ACCEPTED.get(operator, _UNORDERED)

    def holds(self, walk: Walk, current: object) -> bool:
        rights = self._right.values(walk, current)
        for left in self._left.values(walk, current):
            for right in rights:
                if self._compare(walk, left, right):
                    return not self._is_negated
        return self._is_negated

    def _compare(self, walk: Walk, left: object, right: object) -> bool:
        walk.budget.spend(1 + len(left) // _CHARACTERS_PER_STEP if isinstance(left, str) else 1)
        if self._is_regex:
            return isinstance(left, str) and isinstance(right, str) and walk.matches(right, left)
        if self._accepted != _UNORDERED:
            return _order(left, right) & self._accepted != 0
        if isinstance(left, (dict, list)) and isinstance(right, (dict, list)) and len(left) == len(right):
            walk.budget.spend(count_values(left) + tree_bytes(left) // _CHARACTERS_PER_STEP)
        return are_equal(left, right, True)


def _order(left: object, right: object) -> i64:
    """Compare two numbers, strings, booleans or nulls. All other pairs have no order."""
    if isinstance(left, str) and isinstance(right, str):
        return _LESS if left < right else _EQUAL if left == right else _GREATER
    if is_number(left) != is_number(right):
        return _UNORDERED
    if isinstance(left, int) and isinstance(right, int):
        return _LESS if left < right else _EQUAL if left == right else _GREATER
    if isinstance(left, (int, float)) and isinstance(right, (int, float)):
        first, second = float(left), float(right)
        return _LESS if first < second else _EQUAL if first == second else _GREATER
    return _EQUAL if left is None and right is None else _UNORDERED
