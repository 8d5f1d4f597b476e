"""Lets a node answer sentinels and other nodes while it imports large packages, which can take seconds."""

import sys
from collections.abc import Sequence
from types import ModuleType

from trivet_node.values.progress import PROGRESS


class _Reporter:
    """A finder of modules that finds none. Python asks it before each module that it loads."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> None:
        PROGRESS.report()


_REPORTER = _Reporter()


def report_imports(is_on: bool) -> None:
    """Count each imported module as progress, or stop doing that."""
    # An import may be iterating over the old list.
    others = [finder for finder in sys.meta_path if finder is not _REPORTER]
    sys.meta_path = [_REPORTER, *others] if is_on else others
