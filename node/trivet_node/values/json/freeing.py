"""Frees a large tree in steps, without changing it: a reply or a snapshot may still use the tree.

Python frees a container together with all that only this container refers to. So a step takes references to the
children of a container before it drops the container, which then costs no more than a copy of its references.
"""

from typing import Final, final

from mypy_extensions import i64

_VALUES_PER_STEP: Final = 256
# The memory of so many values if they are numbers. Smaller values are shared objects, and quick to free.
_STEP_BYTES: Final = 32 * _VALUES_PER_STEP


@final
class _Remains:
    """The values of a tree that are not freed yet."""

    def __init__(self, tree: object) -> None:
        self._values: list[object] = [tree]

    def free_some(self) -> None:
        values = self._values
        left: i64 = _VALUES_PER_STEP
        while values and left > 0:
            left -= 1
            value = values.pop()
            if isinstance(value, list):
                values.extend(value)
            elif isinstance(value, dict):
                values.extend(value)
                values.extend(value.values())


def freeing_steps(tree: object, size_bytes: i64) -> list[object]:
    """Return functions that each free a part of a tree of this size. What is left goes with the last of them."""
    step: object = _Remains(tree).free_some
    return [step] * int(size_bytes // _STEP_BYTES)
