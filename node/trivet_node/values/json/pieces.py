"""Parses and writes a long text in pieces, because one call of the codec can neither report progress nor pause.

A piece ends before a comma outside of strings. A head and a tail make it a whole document: the head opens the
containers in which the piece begins, and the tail closes those in which it ends. For `{"a":[1,2],"b":3}`:

    head        piece         tail
                {"a":[1       ,"END"],"END":0}
    {"BEGIN":[0 ,2],"b":3}

So the parser still checks every byte, at its true depth. The marks show which containers of two pieces belong together,
even if an object repeats a name. They contain a hash of the piece, so no string of the piece can equal them.
"""

import hashlib
from collections.abc import Callable
from typing import Any, Final, final

from mypy_extensions import i64

from trivet_node.values.json.sizes import MOST_BYTES_PER_TEXT_BYTE, Allowance, joining_bytes, tree_bytes
from trivet_node.values.json.trees import MAX_LOADED_DEPTH, children, count_fitting
from trivet_node.values.progress import PROGRESS

_PIECE_BYTES: Final = 256 * 1024
_NO_STRUCTURE: Final = bytes([byte for byte in range(256) if byte not in b'"[]{}'])
# A written piece has about this many values.
_PIECE_VALUES: Final = 8192


def parse_in_pieces(
    text: bytes, parse: Callable[[bytes], object], piece_bytes: int = _PIECE_BYTES, allowance: Allowance | None = None
) -> object:
    """Return the same as parse(text), for a text that is not empty. Raises ValueError, and the errors of `parse`.

    Raises JsonError soon after the tree has outgrown `allowance`. The caller must still check the finished tree.
    """
    if allowance is not None and len(text) * MOST_BYTES_PER_TEXT_BYTE <= allowance.value_bytes():
        allowance = None
    parser = PieceParser(parse, allowance is not None, allowance, piece_bytes)
    parser.feed(text, True)
    return parser.root


@final
class PieceParser:
    """Builds `root` from a text that arrives in parts. With `counts_memory`, size_bytes() has its memory."""

    def __init__(
        self,
        parse: Callable[[bytes], object],
        counts_memory: bool,
        allowance: Allowance | None = None,
        piece_bytes: int = _PIECE_BYTES,
    ) -> None:
        self.root: object = None
        self._parse: Callable[[bytes], object] = parse
        self._counts_memory: bool = counts_memory
        self._allowance: Allowance | None = allowance
        self._piece_bytes: int = piece_bytes
        # The text after the last piece, and the size that it must reach before the next search for a comma.
        self._rest: list[bytes] = []
        self._rest_bytes: int = 0
        self._wanted_bytes: int = 0
        # The containers in which the next piece begins, outermost first, and their opening brackets.
        self._containers: list[Any] = []
        self._brackets: bytes = b""
        # The sum of the pieces. It also counts the values that a repeated name has replaced.
        self.counted_bytes: i64 = 0
        self._repeats_names: bool = False

    def size_bytes(self) -> i64:
        """Return tree_bytes() of the finished tree."""
        return tree_bytes(self.root) if self._repeats_names else self.counted_bytes

    def feed(self, part: bytes, is_last: bool) -> None:
        """Parse the pieces that are complete. Raises what parse_in_pieces() raises."""
        self._rest.append(part)
        self._rest_bytes += len(part)
        if self._rest_bytes < self._wanted_bytes and not is_last:
            return
        text = b"".join(self._rest)
        masked = _mask_escapes(text)
        start = 0
        while start < len(text):
            stop = _piece_end(masked, start, self._piece_bytes)
            if stop == len(text) and not is_last:
                break
            left_open = _open_brackets(self._brackets + masked[start:stop]) if stop < len(text) else b""
            self._add(text[start:stop], left_open)
            start = stop
        self._rest = [text[start:]]
        self._rest_bytes = len(text) - start
        # Otherwise a long string would be searched again for each part.
        self._wanted_bytes = 2 * self._rest_bytes

    def _add(self, piece: bytes, left_open: bytes) -> None:
        digest = hashlib.blake2b(piece, digest_size=16).hexdigest()
        begin_mark, end_mark = "<" + digest, ">" + digest
        head = self._brackets.replace(b"{", b'{"%b":' % begin_mark.encode()) + b"0" if self._brackets else b""
        marked = b',"%b"' % end_mark.encode()
        tail = left_open[::-1].replace(b"[", marked + b"]").replace(b"{", marked + b":0}")
        PROGRESS.report()
        tree = self._parse(head + piece + tail)
        if not head:
            self.root = tree
        unfinished = _take_end_marks(tree, end_mark)
        if self._counts_memory:
            self.counted_bytes += tree_bytes(tree)
        self._graft(tree, begin_mark, unfinished)
        # Only a count of the whole tree may refuse it. The margin of an eighth keeps these counts rare.
        allowance = self._allowance
        if allowance is not None and int(self.counted_bytes) > allowance.value_bytes() * 9 // 8:
            self.counted_bytes = tree_bytes(self.root)
            allowance.require(int(self.counted_bytes))
        self._containers, self._brackets = unfinished, left_open

    def _graft(self, tree: Any, mark: str, unfinished: list[Any]) -> None:
        """Move the values of the containers in a piece's head to the true ones, which replace them in `unfinished`."""
        for level, container in enumerate(self._containers):
            if level < len(unfinished) and unfinished[level] is tree:
                unfinished[level] = container
            if self._counts_memory:
                self.counted_bytes += joining_bytes(container, tree, mark)
            count = len(container) + len(tree) - 1
            if isinstance(container, list):
                inner = tree.pop(0)
                container.extend(tree)
            else:
                inner = tree.pop(mark)
                container.update(tree)
            if len(container) != count:
                self._repeats_names = True
            tree = inner


def _mask_escapes(text: bytes) -> bytes:
    """Return a text of the same length, in which each quote begins or ends a string."""
    if b"\\" in text:
        for escape in (b"\\\\", b'\\"'):
            text = text.replace(escape, b"__")
            PROGRESS.report()
    return text


def _piece_end(masked: bytes, start: int, piece_bytes: int) -> int:
    """Return the position of the first comma outside of strings after `piece_bytes`, or the end of the text."""
    comma = masked.find(b",", start + piece_bytes)
    while comma >= 0:
        PROGRESS.step()
        if masked.count(b'"', start, comma) % 2 == 0:
            return comma
        start = masked.find(b'"', comma) + 1
        if start == 0:
            break
        comma = masked.find(b",", start)
    return len(masked)


def _open_brackets(masked: bytes) -> bytes:
    """Return the brackets that a text leaves open before a comma."""
    # Most strings contain no bracket. Removing their quotes first keeps the list short.
    parts = masked.translate(None, _NO_STRUCTURE).replace(b'""', b"").split(b'"')
    brackets = b"".join(parts[::2])
    for _ in range(MAX_LOADED_DEPTH):
        PROGRESS.step_bytes(len(brackets))
        brackets = brackets.replace(b"[]", b"").replace(b"{}", b"")
        if 0 < len(brackets) <= MAX_LOADED_DEPTH and not brackets.strip(b"[{"):
            return brackets
    raise ValueError("the brackets do not match, or are nested too deeply")


def _take_end_marks(tree: object, mark: str) -> list[Any]:
    """Remove what the tail has added to the tree of a piece. Return the containers that had it, outermost first."""
    found: list[Any] = []
    candidates: list[object] = [tree]
    while candidates:
        value = candidates.pop()
        if isinstance(value, list) and value and value[-1] == mark:
            value.pop()
            found.append(value)
            candidates = value[-1:]
        elif isinstance(value, dict) and mark in value:
            del value[mark]
            found.append(value)
            # The value of a repeated name is not the last one.
            candidates = list(children(value))
    return found


@final
class _Level:
    """A container that is partly written: the names of an object or the indices of an array, and how many are done."""

    def __init__(self, container: Any) -> None:
        self.is_object: bool = isinstance(container, dict)
        self.keys: Any = list(container) if self.is_object else range(len(container))
        self.done: int = 0


@final
class PieceWriter:
    """Writes the text of a tree in pieces. It refers to no container, so a copy can replace the tree in between."""

    def __init__(self, encode: Callable[[object], bytes], piece_values: int = _PIECE_VALUES) -> None:
        self._encode: Callable[[object], bytes] = encode
        self._piece_values: int = piece_values
        self._levels: list[_Level] = []
        self._has_begun: bool = False

    def next_piece(self, root: object) -> bytes:
        """Return the next piece of the text, or nothing after its end."""
        if not self._has_begun:
            self._has_begun = True
            return self._begin(root)
        if not self._levels:
            return b""
        container: Any = root
        for outer in self._levels[:-1]:
            container = container[outer.keys[outer.done - 1]]
        level = self._levels[-1]
        start = level.done
        if start == len(level.keys):
            self._levels.pop()
            return b"}" if level.is_object else b"]"
        comma = b"," if start != 0 else b""
        level.done += count_fitting(container, level.keys[start : start + self._piece_values], self._piece_values)
        if level.done == start:
            key = level.keys[start]
            level.done += 1
            return comma + (self._encode(key) + b":" if level.is_object else b"") + self._begin(container[key])
        if level.is_object:
            return comma + self._encode({name: container[name] for name in level.keys[start : level.done]})[1:-1]
        return comma + self._encode(container[start : level.done])[1:-1]

    def _begin(self, value: object) -> bytes:
        if not isinstance(value, (dict, list)):
            return self._encode(value)
        self._levels.append(_Level(value))
        return b"{" if isinstance(value, dict) else b"["
