"""Paths into documents.

A path that is `$`, or begins with `$.` or `$[`, is JSONPath. Any other is a legacy path, such as `.` or `a.b[0]`. It
has the same grammar without the `$`, but commands reply with one of its matches instead of all.
"""

from typing import Final, final

from trivet_node.values.json.errors import JsonError, decoded
from trivet_node.values.json.path_parser import PathParser
from trivet_node.values.json.steps import Descendants, Indices, Names, Place, Step, Walk

MAX_PATH_BYTES: Final = 1024 * 1024
# Applications repeat a few short paths, so these stay parsed.
_CACHED_PATHS: Final = 512
_CACHED_BYTES: Final = 200
_ELEMENTS_PER_STEP: Final = 8


@final
class JsonPath:
    """A parsed path. It never changes, and holds no state of a search."""

    def __init__(self, steps: list[Step], is_legacy: bool) -> None:
        self.steps: list[Step] = steps
        self.is_legacy: bool = is_legacy
        self.is_root: bool = not steps
        # It consists of single names and indices, and so has at most one match.
        self.is_static: bool = all(_choices(step) == 1 for step in steps)
        # A value may be part of several matches.
        self.may_overlap: bool = any(isinstance(step, Descendants) or _choices(step) > 1 for step in steps)
        # The names of a path that consists of nothing else.
        self.names: list[str] | None = None
        if self.is_static and all(isinstance(step, Names) for step in steps):
            self.names = [step.names[0] for step in steps if isinstance(step, Names)]


_PARSED: Final[dict[bytes, JsonPath]] = {}


def is_legacy_path(text: bytes) -> bool:
    return not (text == b"$" or text.startswith((b"$.", b"$[")))


def parse_path(text: bytes) -> JsonPath:
    """Return the path of a text. Raises JsonError."""
    path = _PARSED.get(text)
    if path is not None:
        return path
    if len(text) > MAX_PATH_BYTES:
        raise JsonError(b"ERR the path is longer than 1 MB")
    source = decoded(text)
    is_legacy = is_legacy_path(text)
    if is_legacy:
        source = "$" if source == "." else "$" + source if source.startswith(".") else "$." + source
    path = JsonPath(PathParser(source).parse(), is_legacy)
    if len(text) <= _CACHED_BYTES:
        if len(_PARSED) >= _CACHED_PATHS:
            _PARSED.clear()
        _PARSED[text] = path
    return path


def select(path: JsonPath, root: object) -> list[object]:
    """Return the values that a path matches. Raises JsonError if that needs too many steps (budget.py)."""
    if path.names is None:
        return [place.value for place in locate(path, root)]
    value = root
    for name in path.names:
        if not isinstance(value, dict) or name not in value:
            return []
        value = value[name]
    return [value]


def locate(path: JsonPath, root: object) -> list[Place]:
    """Like select(), but return the places of the values."""
    return locate_in(Walk(root), path)


def locate_in(walk: Walk, path: JsonPath) -> list[Place]:
    """Like locate(), for one of several paths that share a budget."""
    places = walk.follow(path.steps, walk.root)
    if path.may_overlap:
        # The caller may work on each element of each match, and a path can match one large value many times.
        for place in places:
            value = place.value
            if isinstance(value, (str, list, dict)):
                walk.budget.spend(len(value) // _ELEMENTS_PER_STEP)
    return places


def _choices(step: Step) -> int:
    """Return the number of names or indices in a step; 0 for the other kinds."""
    if isinstance(step, Names):
        return len(step.names)
    return len(step.indices) if isinstance(step, Indices) else 0
