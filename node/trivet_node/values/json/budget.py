"""The limit on the work of a path.

Paths such as `$..*..*..*` need a time that grows with a power of the document's size. The limit counts steps instead of
time, so that a replica decides as its primary did. It grows with the document: no path is refused that looks at each
value only a few times.
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.values.json.errors import JsonError
from trivet_node.values.json.sizes import tree_bytes
from trivet_node.values.progress import PROGRESS

BASE_STEPS: Final = 1_000_000
# A document gets one further step for so many bytes of its memory. That is at least 4 for each value, and mostly 30.
_BYTES_PER_STEP: Final = 2
TOO_MUCH_WORK: Final = b"ERR the path needs too many steps for this document"


@final
class Budget:
    """The steps that are left for the paths of one command on the document `root`."""

    def __init__(self, root: object) -> None:
        self.root: object = root
        self._left: i64 = BASE_STEPS
        self._is_extended: bool = False

    def spend(self, steps: i64) -> None:
        """Count steps before they are done. Raises JsonError if none are left."""
        PROGRESS.step()
        self._left -= steps
        if self._left < 0:
            self._extend()

    def _extend(self) -> None:
        if not self._is_extended:
            self._is_extended = True
            self._left += tree_bytes(self.root) // _BYTES_PER_STEP
        if self._left < 0:
            raise JsonError(TOO_MUCH_WORK)
