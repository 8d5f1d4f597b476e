"""Parses a long text in pieces, because one call of the parser cannot report progress.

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
from typing import Any, Final

from trivet_node.values.json.sizes import MOST_BYTES_PER_TEXT_BYTE, Allowance, tree_bytes
from trivet_node.values.json.trees import MAX_LOADED_DEPTH, children
from trivet_node.values.progress import PROGRESS

_PIECE_BYTES: Final = 256 * 1024
_NO_STRUCTURE: Final = bytes([byte for byte in range(256) if byte not in b'"[]{}'])


def parse_in_pieces(
    text: bytes, parse: Callable[[bytes], object], piece_bytes: int = _PIECE_BYTES, allowance: Allowance | None = None
) -> object:
    """Return the same as parse(text), for a text that is not empty. Raises ValueError, and the errors of `parse`.

    Raises JsonError soon after the tree has outgrown `allowance`. The caller must still check the finished tree.
    """
    if allowance is not None and len(text) * MOST_BYTES_PER_TEXT_BYTE <= allowance.value_bytes():
        allowance = None
    estimate_bytes = 0
    masked = _mask_escapes(text)
    root: object = None
    # The containers in which the next piece begins, outermost first, and their opening brackets.
    containers: list[Any] = []
    brackets = b""
    start = 0
    while start < len(text):
        stop = _piece_end(masked, start, piece_bytes)
        piece = text[start:stop]
        digest = hashlib.blake2b(piece, digest_size=16).hexdigest()
        begin_mark, end_mark = "<" + digest, ">" + digest
        head = brackets.replace(b"{", b'{"%b":' % begin_mark.encode()) + b"0" if brackets else b""
        brackets = _open_brackets(brackets + masked[start:stop]) if stop < len(text) else b""
        marked = b',"%b"' % end_mark.encode()
        tail = brackets[::-1].replace(b"[", marked + b"]").replace(b"{", marked + b":0}")
        PROGRESS.report()
        tree = parse(head + piece + tail)
        if start == 0:
            root = tree
        unfinished = _take_end_marks(tree, end_mark)
        if allowance is not None:
            estimate_bytes += tree_bytes(tree)
        _graft(tree, begin_mark, containers, unfinished)
        # The sum of the pieces also counts their heads, and values that a repeated name has replaced. So only a count
        # of the whole tree may refuse it. The margin of an eighth keeps these counts rare.
        if allowance is not None and estimate_bytes > allowance.value_bytes() * 9 // 8:
            estimate_bytes = tree_bytes(root)
            allowance.require(estimate_bytes)
        containers, start = unfinished, stop
    return root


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
            raise ValueError("a string has no end")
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


def _graft(tree: Any, mark: str, containers: list[Any], unfinished: list[Any]) -> None:
    """Move the values from the containers of a piece's head to `containers`, which replace them in `unfinished`."""
    for level, container in enumerate(containers):
        if level < len(unfinished) and unfinished[level] is tree:
            unfinished[level] = container
        if isinstance(container, list):
            inner = tree.pop(0)
            container.extend(tree)
        else:
            inner = tree.pop(mark)
            container.update(tree)
        tree = inner
