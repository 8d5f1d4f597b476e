"""The errors that the tools share."""

import sys


class ExplainedError(Exception):
    """The message tells the user the cause, so a command shows it without a traceback."""


class LocalServerError(ExplainedError):
    """The local servers cannot do what you asked. The message says why, and what helps."""


class NeedsUnix(LocalServerError):
    """Windows lacks this part of Trivet."""


def require_unix(what: str, instead: str) -> None:
    """Raise NeedsUnix on Windows, with one line that says what to use instead."""
    if sys.platform == "win32":
        raise NeedsUnix(f"{what} needs Linux or macOS. On Windows, use {instead}.")
