"""The keys of the commands that name them in options, such as STORE.

A key specification finds only the first argument that equals the option's word. But an option can be repeated, and the
value of another option can be that word. A key that is missed here escapes the checks of permissions and slots, so
these functions step through the options as the handlers do. Each returns the indices of the keys, for any arguments.
(Redis: db.c georadiusGetKeys, sortGetKeys, migrateGetKeys, xreadGetKeys.)
"""

from collections.abc import Callable, Sequence
from typing import Final

KeyFinder = Callable[[Sequence[bytes]], list[int]]

# The options that have values, with the numbers of their values.
STREAM_OPTIONS: Final[dict[bytes, int]] = {
    **dict.fromkeys([b"block", b"claim", b"count", b"maxcount", b"maxsize"], 1),
    b"group": 2,
}
_GEO_OPTIONS: Final[dict[bytes, int]] = {b"count": 1, b"store": 1, b"storedist": 1}
_SORT_OPTIONS: Final[dict[bytes, int]] = {b"by": 1, b"get": 1, b"limit": 2, b"store": 1}
_MIGRATE_OPTIONS: Final[dict[bytes, int]] = {b"auth": 1, b"auth2": 2}


def _after(wanted: bytes, arguments: Sequence[bytes], at: int, options: dict[bytes, int]) -> int:
    """Return the index behind the next option `wanted` from `at` on, or 0 if there is none."""
    while at < len(arguments):
        word = arguments[at].lower()
        if 0 in word:
            # For the handlers, as for Redis, the word of an option ends at a NUL.
            word = word[: word.index(0)]
        if word == wanted:
            return at + 1
        at += 1 + options.get(word, 0)
    return 0


def _values(wanted: bytes, arguments: Sequence[bytes], at: int, options: dict[bytes, int]) -> list[int]:
    """Return the index of the value of each option `wanted`."""
    found: list[int] = []
    at = _after(wanted, arguments, at, options)
    while 0 < at < len(arguments):
        found.append(at)
        at = _after(wanted, arguments, at + 1, options)
    return found


def _first(arguments: Sequence[bytes]) -> list[int]:
    return [1] if len(arguments) > 1 else []


def _georadius(arguments: Sequence[bytes]) -> list[int]:
    """Only the last target is written, but Redis also checks the first of each kind. So all of them count."""
    # GEORADIUS has its unit at this index, which is no option.
    targets = _values(b"store", arguments, 5, _GEO_OPTIONS) + _values(b"storedist", arguments, 5, _GEO_OPTIONS)
    return _first(arguments) + targets


def _sort(arguments: Sequence[bytes]) -> list[int]:
    return _first(arguments) + _values(b"store", arguments, 2, _SORT_OPTIONS)[-1:]


def _migrate(arguments: Sequence[bytes]) -> list[int]:
    """Return no keys if they are given in both ways."""
    first = _after(b"keys", arguments, 6, _MIGRATE_OPTIONS)
    if len(arguments) <= 3 or (first != 0 and arguments[3]):
        return []
    return list(range(first, len(arguments))) if 0 < first < len(arguments) else [3]


def _xread(arguments: Sequence[bytes]) -> list[int]:
    """Return the first half of the arguments after STREAMS."""
    first = _after(b"streams", arguments, 1, STREAM_OPTIONS)
    return list(range(first, (first + len(arguments)) // 2)) if first != 0 else []


KEY_FINDERS: Final[dict[bytes, KeyFinder]] = {
    b"georadius": _georadius,
    b"georadiusbymember": _georadius,
    b"migrate": _migrate,
    b"sort": _sort,
    b"sort_ro": _first,
    b"xread": _xread,
    b"xreadgroup": _xread,
}
