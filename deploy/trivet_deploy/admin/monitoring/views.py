"""A table that the terminal and the page show alike."""

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import Final

import attrs
from rich.console import JustifyMethod
from rich.table import Table
from rich.text import Text

from trivet_deploy.model.health import OK, WARNING
from trivet_deploy.model.sample import Failover
from trivet_deploy.tables import styled
from trivet_wire.units import MS_PER_S

STATE: Final = "state"
SEVERITY: Final = "severity"
# Its cells are our own text, with commands in backticks.
ADVICE: Final = "what to do"
# The columns whose cells have a color.
COLORED: Final = (STATE, SEVERITY)
# On a narrow terminal, only these columns are folded.
_FOLDED: Final = ("key", STATE)
_NUMBERS: Final = ("slots", "slot", "lag", "copies", "wait", "ops/s", "hits", "memory", "keys", "size")
_FAILOVERS_SHOWN_MAX: Final = 5
_FAILOVER_HEADINGS: Final = ("time", "old primary", "new primary")


@attrs.frozen
class View:
    """A title, the headings, and rows with a cell for each heading. Unknown cells are empty."""

    title: str
    headings: Sequence[str]
    rows: Sequence[Sequence[str]] = ()


def is_text(heading: str) -> bool:
    """Return whether a column has words, not numbers."""
    return heading not in _NUMBERS


def terminal_table(view: View) -> Table:
    """Return the table for a terminal."""
    table = Table(title=view.title, title_justify="left", box=None, pad_edge=False, padding=(0, 1, 0, 0))
    for heading in view.headings:
        justify: JustifyMethod = "left" if is_text(heading) else "right"
        table.add_column(heading, justify=justify, no_wrap=heading not in _FOLDED, overflow="fold")
    for row in view.rows:
        table.add_row(*(terminal_cell(heading, cell) for heading, cell in zip(view.headings, row, strict=True)))
    return table


def colored(state: str) -> Text:
    """Return a state or a severity in its color."""
    return styled(state, {OK: "green", WARNING: "yellow"}.get(state, "red"))


def terminal_cell(heading: str, cell: str) -> Text:
    return colored(cell) if heading in COLORED else styled(cell, "")


def failovers_view(failovers: Iterable[Failover]) -> View:
    rows = [
        [f"{datetime.fromtimestamp(each.time_ms / MS_PER_S, UTC):%Y-%m-%d %H:%M:%S} UTC", each.primary, each.successor]
        for each in failovers
    ]
    return View("last failovers", _FAILOVER_HEADINGS, rows[:_FAILOVERS_SHOWN_MAX])
