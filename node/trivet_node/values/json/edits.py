"""Changes of a document.

A command is atomic because it works in three stages. It finds its places in `Edit.root`. It checks all that can fail,
with require_depth(), Edit.require_room() and checks of its own. Only then does it call the methods that change the
tree, none of which fails, and finish().

The methods keep the memory figure of a large document true by counting what they add and remove. So they must never
work on a part that an earlier change has removed: matches inside other matches come first (inner_first), or are left
out (outermost), or are looked up again (Edit.find).
"""

import sys
from collections import Counter
from typing import Any, Final, final

from mypy_extensions import i64

from trivet_node.values.allocation import REFERENCE_BYTES
from trivet_node.values.json.budget import TOO_MUCH_WORK
from trivet_node.values.json.documents import JsonDocument
from trivet_node.values.json.errors import TOO_DEEP, JsonError
from trivet_node.values.json.sizes import TOO_LARGE, Allowance, member_bytes, table_bytes, tree_bytes
from trivet_node.values.json.steps import Place
from trivet_node.values.json.text import copy_tree
from trivet_node.values.json.trees import nests_deeper
from trivet_node.values.progress import PROGRESS, sort_in_runs, with_progress

_MAX_RECOPIED_BYTES: Final = 1 << 30
# More elements leave an array in one pass, instead of one by one.
_FEW_REMOVALS: Final = 16
# Python does not shrink a dict. One that is so many times too large is built anew.
_WASTE_FACTOR: Final = 4


@final
class Edit:
    """The changes of one command in one document. The document takes over each value that a method gets."""

    def __init__(self, document: JsonDocument) -> None:
        self._document: JsonDocument = document
        self.root: object = document.root_to_change()
        self._size: i64 = document.tree_bytes
        # A small document is measured by its new text.
        self._counts: bool = self._size > 0

    def require_room(self, growth: int, allowance: Allowance) -> None:
        """Raise JsonError if the document cannot grow by this many bytes."""
        allowance.require(growth)
        self.require_size(growth, allowance.document_bytes)

    def require_size(self, growth: int, limit_bytes: int) -> None:
        """The part of require_room() that concerns the size of the whole document."""
        is_far_below = not self._counts and growth < limit_bytes // 2
        if not is_far_below and growth > limit_bytes - int(self._size or tree_bytes(self.root)):
            raise JsonError(TOO_LARGE)

    def find(self, location: list[object]) -> Place | None:
        """Return the place that now has a location (Place.location), or None."""
        PROGRESS.step()
        place = Place(None, None, self.root)
        for key in location:
            container: Any = place.value
            if not _has_key(container, key):
                return None
            place = Place(place, key, container[key])
        return place

    def replace(self, place: Place, value: object) -> None:
        PROGRESS.step()
        if place.parent is None:
            self._count(self.root, value)
            self.root = value
        else:
            container: Any = place.parent.value
            self._count(container[place.key], value)
            container[place.key] = value

    def put_member(self, members: dict[str, Any], name: str, value: object) -> None:
        """Add a member to an object, or replace it."""
        PROGRESS.step()
        is_new = name not in members
        self._count(members.get(name), value)
        members[name] = value
        if is_new and self._counts:
            self._size += member_bytes(members, name)

    def splice(self, elements: list[object], start: int, stop: int, values: list[object]) -> None:
        """Replace the elements of an array from `start` to before `stop`, which must not be smaller."""
        PROGRESS.step()
        self._count(elements[start:stop], values)
        elements[start:stop] = values

    def merge(self, place: Place, patch: object) -> None:
        """Apply a copy of a merge patch (RFC 7396) to the value at `place`."""
        if not isinstance(patch, dict):
            self.replace(place, copy_tree(patch))
        elif isinstance(place.value, dict):
            self._merge_members(place.value, patch)
        else:
            members: dict[str, Any] = {}
            self.replace(place, members)
            self._merge_members(members, patch)

    def remove(self, places: list[Place]) -> None:
        """Remove the values at the result of outermost(). The root must not be among them."""
        arrays: dict[int, list[object]] = {}
        indices: dict[int, set[int]] = {}
        for place in with_progress(places):
            assert place.parent is not None
            container, key = place.parent.value, place.key
            if isinstance(container, dict) and isinstance(key, str):
                self._remove_member(container, key)
            elif isinstance(container, list) and isinstance(key, int):
                arrays[id(container)] = container
                indices.setdefault(id(container), set()).add(key)
        for identity, elements in arrays.items():
            self._remove_elements(elements, indices[identity])

    def finish(self) -> None:
        self._document.store(self.root, self._size)

    def _merge_members(self, members: dict[str, Any], patch: dict[str, Any]) -> None:
        for name, value in patch.items():
            PROGRESS.step()
            if value is None:
                if name in members:
                    self._remove_member(members, name)
            elif isinstance(value, dict):
                if not isinstance(members.get(name), dict):
                    self.put_member(members, name, {})
                self._merge_members(members[name], value)
            else:
                self.put_member(members, name, copy_tree(value))

    def _remove_member(self, members: dict[str, Any], name: str) -> None:
        if self._counts:
            self._size -= member_bytes(members, name) + tree_bytes(members[name])
        del members[name]
        if self._counts and sys.getsizeof(members) > _WASTE_FACTOR * table_bytes(len(members)):
            kept = list(members.items())
            members.clear()
            members.update(kept)

    def _remove_elements(self, elements: list[object], indices: set[int]) -> None:
        if self._counts:
            for index in indices:
                self._size -= REFERENCE_BYTES + tree_bytes(elements[index])
        if len(indices) <= _FEW_REMOVALS:
            for index in sorted(indices, reverse=True):
                del elements[index]
        else:
            elements[:] = [elements[index] for index in with_progress(range(len(elements))) if index not in indices]

    def _count(self, old: object, new: object) -> None:
        if self._counts:
            self._size += tree_bytes(new) - tree_bytes(old)


def _has_key(container: object, key: object) -> bool:
    if isinstance(container, list):
        return isinstance(key, int) and key < len(container)
    return isinstance(container, dict) and key in container


def require_depth(value: object, depth: i64, allowance: Allowance) -> None:
    """Raise JsonError if `value` cannot lie inside `depth` containers."""
    if nests_deeper(value, allowance.depth - depth):
        raise JsonError(TOO_DEEP)


def require_few_repeats(places: list[Place], added_bytes: int) -> None:
    """Raise JsonError if it would take too long to add so many bytes to the value at each place.

    A path such as `$[0,0,0][0,0,0]` matches one value many times. Each change then copies what the earlier ones added.
    """
    count: int = len(places)
    if count > 1 and count * count * added_bytes > _MAX_RECOPIED_BYTES:
        repeats = Counter([place.identity() for place in with_progress(places)])
        if sum([times * (times - 1) // 2 for times in repeats.values()]) * added_bytes > _MAX_RECOPIED_BYTES:
            raise JsonError(TOO_MUCH_WORK)


def greatest_depth(places: list[Place]) -> i64:
    greatest: i64 = 0
    for place in places:
        PROGRESS.step()
        greatest = max(greatest, place.depth())
    return greatest


def outermost(places: list[Place]) -> list[Place]:
    """Return the places without repeats, and without those that lie inside another."""
    if len(places) <= 1:
        return places
    unique = {place.identity(): place for place in with_progress(places)}
    containers = {id(place.value) for place in with_progress(places) if isinstance(place.value, (dict, list))}
    return [place for place in with_progress(unique.values()) if not _lies_in(place, containers)]


def _lies_in(place: Place, containers: set[int]) -> bool:
    parent = place.parent
    while parent is not None and id(parent.value) not in containers:
        parent = parent.parent
    return parent is not None


def inner_first(places: list[Place]) -> list[int]:
    """Return the indices of the places in an order in which each comes before those around it."""
    if len(places) <= 1:
        return list(range(len(places)))
    heights = [-int(place.depth()) for place in with_progress(places)]
    return sort_in_runs(list(range(len(places))), heights.__getitem__)


def change_rank(place: Place) -> list[tuple[int, object]]:
    """Return a key for the order in which RedisJSON changes arrays: names ascending, indices descending."""
    PROGRESS.step()
    # The keys within one container are all names or all indices. The last pair puts a container after its contents.
    rank: list[tuple[int, object]] = [(0, -key if isinstance(key, int) else key) for key in place.location()]
    rank.append((1, 0))
    return rank
