"""A line in the terminal that tells how far the search of a test has come.

It stands below the line that pytest is writing, and the cursor returns to where it was. So pytest needs to know nothing
of it, and its own line may have any length. No clock and no thread take part: the search writes between its runs, when
pytest captures nothing.

The line is left out with pytest-xdist, and with options that let a test write to the terminal, such as `-s`.
"""

from __future__ import annotations

import os
import shutil
import sys
from typing import Final

import pytest

# Down and up again, which scrolls if the cursor is in the last line. Then save the cursor, and go to the next line.
_ENTER: Final = "\x1bD\x1b[A\x1b7\x1b[E"
# Erase the rest of the line, and restore the cursor.
_LEAVE: Final = "\x1b[K\x1b8"


class Progress:
    """The line of one test. It stays empty unless pytest writes to a terminal that nothing else writes to."""

    def __init__(self, config: pytest.Config) -> None:
        self._is_visible = _has_terminal(config) and not _has_live_output(config)
        self._text = ""

    def show(self, text: str) -> None:
        if self._is_visible and text != self._text:
            self._text = text
            # A text that wraps could not be erased.
            sys.stdout.write(f"{_ENTER}{text[: shutil.get_terminal_size().columns - 1]}{_LEAVE}")
            sys.stdout.flush()

    def erase(self) -> None:
        self.show("")


def _has_terminal(config: pytest.Config) -> bool:
    is_xdist_worker = hasattr(config, "workerinput")
    is_reporting = config.pluginmanager.has_plugin("terminalreporter") and not is_xdist_worker
    return is_reporting and sys.stdout.isatty() and os.environ.get("TERM") != "dumb"


def _has_live_output(config: pytest.Config) -> bool:
    """Return whether a run can write to the terminal, where its output would mix with the line."""
    has_live_logs = config.pluginmanager.has_plugin("logging") and (
        config.getoption("log_cli_level") is not None or config.getini("log_cli")
    )
    is_captured = config.getoption("capture", "no") in ("fd", "sys")
    return bool(has_live_logs or config.getoption("setupshow", False) or not is_captured)
