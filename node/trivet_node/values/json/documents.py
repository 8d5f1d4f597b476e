"""The value of a key that holds JSON.

A small document is its canonical text. That needs a fifth of a tree's memory, and JSON.GET only has to send it. A path
parses the text, and a change writes it anew. The process remembers the tree of the latest such text, so an index that
reads a document after a write does not parse it again.

A large document is a tree that changes in place (edits.py), so a change costs the same at any size. Only writes change
the form of a document.
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.values.allocation import bytes_object_size, instance_bytes
from trivet_node.values.digests import MODULE_TYPE, mix, mix_type
from trivet_node.values.json.freeing import freeing_steps
from trivet_node.values.json.sizes import Allowance, tree_bytes
from trivet_node.values.json.text import copy_tree, json_text, parse_canonical, parse_json, text_to_keep
from trivet_node.values.json.trees import MAX_LOADED_DEPTH
from trivet_node.values.value import NOT_PACKED, TypeName, Value

# A longer text becomes a tree. A tree becomes text again when it needs less memory than this.
MAX_TEXT_BYTES: Final = 8 * 1024


@final
class _LatestTree:
    """The tree of the small document that was used last. The identity of `text` tells whose it is."""

    def __init__(self) -> None:
        self.text: bytes = b""
        self.tree: object = None


_LATEST: Final = _LatestTree()


@final
class JsonDocument(Value):
    """A document: either `small_text`, or a tree if that is empty."""

    def __init__(self, small_text: bytes, tree: object, size: i64) -> None:
        self.small_text: bytes = small_text
        self._tree: object = tree
        # The memory of the tree; 0 for a small document.
        self.tree_bytes: i64 = size

    def text(self) -> bytes:
        """Return the compact text."""
        return self.small_text or json_text(self._tree)

    def root(self) -> object:
        """Return the tree. The caller must not change it, nor keep it beyond the next write."""
        text = self.small_text
        if not text:
            return self._tree
        if _LATEST.text is not text:
            _LATEST.tree = parse_canonical(text)
            _LATEST.text = text
        return _LATEST.tree

    def root_to_change(self) -> object:
        """Return the tree for a caller that changes it, and then calls store()."""
        tree = self.root()
        _LATEST.text = b""
        return tree

    def store(self, tree: object, size: i64) -> None:
        """Hold `tree` from now on. `size` is its memory, or 0 if that is unknown."""
        text = json_text(tree) if size < MAX_TEXT_BYTES else b""
        if 0 < len(text) <= MAX_TEXT_BYTES:
            text = text_to_keep(text)
            self.small_text, self._tree, self.tree_bytes = text, None, 0
            _LATEST.text, _LATEST.tree = text, tree
        else:
            self.small_text, self._tree, self.tree_bytes = b"", tree, size or tree_bytes(tree)

    def __len__(self) -> int:
        """Return 1: a document is one element, whatever it contains."""
        return 1

    def type_name(self) -> TypeName:
        return b"ReJSON-RL"

    def encoding(self) -> bytes:
        return b"raw"

    def copy(self) -> "JsonDocument":
        return JsonDocument(self.small_text, copy_tree(self._tree), self.tree_bytes)

    def memory_bytes(self) -> i64:
        return _DOCUMENT_BYTES + (bytes_object_size(self.small_text) if self.small_text else self.tree_bytes)

    def recount_bytes(self) -> i64:
        return self.memory_bytes() if self.small_text else _DOCUMENT_BYTES + tree_bytes(self._tree)

    def part_lists(self) -> list[list[object]]:
        return [] if self.small_text else [freeing_steps(self._tree, self.tree_bytes)]

    def packed(self) -> tuple[i64, bytes]:
        return NOT_PACKED, b""

    def digest(self, start: int) -> int:
        return mix(mix_type(start, MODULE_TYPE), self.text())


_DOCUMENT_BYTES: Final = instance_bytes(JsonDocument(b"", None, 0))


def new_document(tree: object) -> JsonDocument:
    """Return a document that owns `tree`."""
    document = JsonDocument(b"", None, 0)
    document.store(tree, 0)
    return document


def parse_document(text: bytes, allowance: Allowance | None = None) -> JsonDocument:
    """Return the document of a text from a file. Raises JsonError. It may be deeper than commands allow."""
    return new_document(parse_json(text, MAX_LOADED_DEPTH, allowance))
