"""Tables and lines for people.

Keys, paths and the errors of servers can contain anything. None of it may act as markup or control the terminal.
"""

from typing import Any, Final

import click
from rich.console import Console
from rich.measure import Measurement
from rich.table import Table
from rich.text import Text

_QUOTED_KEY_MAX: Final = 128
# Wider than any table.
_WIDTH_MAX: Final = 1000


class Terminal(Console):
    """A console that shows strings as they are, without markup and emoji codes. Use styled() for colors."""

    def render_str(self, text: str, **options: Any) -> Text:
        return super().render_str(printable_lines(text), **options | {"markup": False, "emoji": False})


def styled(text: str, style: str) -> Text:
    return Text(printable(text), style)


def echo(text: str, *, err: bool = False) -> None:
    """Print lines without control characters. `err`: to the standard error stream."""
    click.echo(printable_lines(text), err=err)


def printable(text: str) -> str:
    """Return a text as one line, with Python's escapes for control characters and invisible ones."""
    return "".join(each if each.isprintable() else repr(each)[1:-1] for each in text)


def printable_lines(text: str) -> str:
    """Like printable(), but keep the line breaks."""
    return "\n".join(map(printable, text.split("\n")))


def print_table(console: Console, wanted: Table) -> None:
    """Print a table. If the terminal is too narrow, lines are longer than it is, but no cell is cut."""
    needed = Measurement.get(console, console.options.update(width=_WIDTH_MAX), wanted).minimum
    console.width = max(console.width, needed)
    console.print(wanted)


def quoted_key(key: bytes) -> str:
    """Return the beginning of a key, for a message."""
    return f"'{printable(key_text(key[:_QUOTED_KEY_MAX]))}'"


def key_text(key: bytes) -> str:
    """Return a key as text. Bytes that are not UTF-8 become escapes."""
    return key.decode(errors="backslashreplace")
