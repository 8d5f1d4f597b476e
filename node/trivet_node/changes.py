"""How the parts of a node's state report that something has changed from which server/checks.py derives state."""

from collections.abc import Callable
from typing import final

from mypy_extensions import i64


@final
class Changes:
    """One object for each node. The method that changes an input calls report(), so that its callers need not."""

    def __init__(self) -> None:
        self.listener: Callable[[], None] | None = None
        self.count: i64 = 0

    def report(self) -> None:
        self.count += 1
        if self.listener is not None:
            self.listener()
