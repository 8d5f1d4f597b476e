"""Questions about trees. Python regards True as an integer and 1.0 as equal to 1, so `==` does not compare them."""

from collections.abc import Collection, Iterable
from typing import Any, Final

from mypy_extensions import i64

from trivet_node.values.progress import PROGRESS, with_progress

# A command may nest this many arrays and objects.
MAX_DEPTH: Final = 128
# Other servers and older versions of RedisJSON allow more, and their snapshots and commands must load.
MAX_LOADED_DEPTH: Final = 256
# For count_fitting(), sixteen characters of a string count as one value.
_CHARACTERS_SHIFT: Final = 4


def is_number(value: object) -> bool:
    return isinstance(value, float) or (isinstance(value, int) and not isinstance(value, bool))


def kind_name(value: object) -> bytes:
    """Return the name of a value's type for JSON.TYPE."""
    if isinstance(value, str):
        return b"string"
    if isinstance(value, bool):
        return b"boolean"
    if isinstance(value, int):
        return b"integer"
    if isinstance(value, float):
        return b"number"
    if isinstance(value, list):
        return b"array"
    return b"null" if value is None else b"object"


def children(value: object) -> Collection[object]:
    """Return the elements of an array or the values of an object; none for a scalar."""
    if isinstance(value, dict):
        return value.values()
    return value if isinstance(value, list) else ()


def nests_deeper(tree: object, allowed: i64) -> bool:
    """Return whether a tree nests more than `allowed` arrays and objects."""
    if not isinstance(tree, (dict, list)):
        return allowed < 0
    if allowed <= 0:
        return True
    PROGRESS.step()
    for child in with_progress(children(tree)):
        if isinstance(child, (dict, list)) and nests_deeper(child, allowed - 1):
            return True
    return False


def count_values(tree: object) -> i64:
    """Return the number of values in a tree, with the tree itself."""
    PROGRESS.step()
    count: i64 = 1
    for child in with_progress(children(tree)):
        count += count_values(child) if isinstance(child, (dict, list)) else 1
    return count


def count_fitting(container: Any, keys: Iterable[object], most_values: i64) -> int:
    """Return how many children of a container, in the order of `keys`, have at most this many values together."""
    count = 0
    left = most_values
    for key in keys:
        left = _left_after(container[key], left - _weight(key))
        if left < 0:
            break
        count += 1
    return count


def _weight(value: object) -> i64:
    return len(value) >> _CHARACTERS_SHIFT if isinstance(value, str) else 0


def _left_after(value: object, left: i64) -> i64:
    """Subtract the values of a tree from `left`. Stop as soon as the result is negative."""
    left -= 1 + _weight(value)
    if isinstance(value, list):
        for element in value:
            if left < 0:
                break
            left = _left_after(element, left)
    elif isinstance(value, dict):
        for name, member in value.items():
            if left < 0:
                break
            left = _left_after(member, left - _weight(name))
    return left


def are_equal(left: object, right: object, mixes_numbers: bool) -> bool:
    """Return whether two trees are equal. `mixes_numbers`: 1 equals 1.0. The order of members does not matter."""
    PROGRESS.step()
    if type(left) is not type(right):
        return mixes_numbers and is_number(left) and is_number(right) and left == right
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and _have_equal_elements(left, right, mixes_numbers)
    if isinstance(left, dict) and isinstance(right, dict):
        return left.keys() == right.keys() and _have_equal_elements(
            list(left.values()), [right[name] for name in left], mixes_numbers
        )
    return left == right


def _have_equal_elements(left: list[object], right: list[object], mixes_numbers: bool) -> bool:
    for index in range(len(left)):  # noqa: SIM110 (a generator would deepen the stack)
        if not are_equal(left[index], right[index], mixes_numbers):
            return False
    return True
