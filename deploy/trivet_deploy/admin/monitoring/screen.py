"""The screen of `trivet top`, for a terminal of any size. No I/O.

If the terminal is too narrow, the screen shortens names and drops columns. If it is too low, the screen leaves out
advice, older failovers and healthy servers, in this order, and says which servers it does not show.
"""

import re
import textwrap
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import attrs
from rich.cells import cell_len
from rich.console import Console, ConsoleOptions
from rich.text import Text

from trivet_deploy.admin.monitoring.overview import REPLICA_PREFIX, overview
from trivet_deploy.admin.monitoring.report import findings_view, status, summary
from trivet_deploy.admin.monitoring.views import STATE, View, colored, failovers_view, is_text, terminal_cell
from trivet_deploy.model.health import OK, Finding
from trivet_deploy.model.sample import FleetSample
from trivet_deploy.tables import printable, styled

_KEYS: Final = "q: quit  h: hot keys"
# A narrow table drops its columns in this order.
_DROPPED: Final = ("hits", "size", "type", "slot", "memory", "wait", "lag", "keys", "copies", "slots", "role")
# These columns are cut to this width before others are dropped. The first column is cut further after that.
_CUT_TO: Final = {STATE: 12, "key": 24, "server": 24}
# What follows the first part of a host name, up to the port. IP addresses do not match.
_DOMAIN: Final = re.compile(r"(?<=\w)\.[a-zA-Z][\w.-]*(?=:\d)")
_ELLIPSIS: Final = "\N{HORIZONTAL ELLIPSIS}"
_ROLES: Final = ("primary", "replica", "sentinel")
_PLURALS: Final = {"primary": "primaries", "replica": "replicas", "sentinel": "sentinels"}
# The lines that each part keeps while servers are left out. Each has an empty line before it.
_PROBLEM_LINES_MIN: Final = 3
_SERVER_LINES_MIN: Final = 5

# Returns at most so many lines.
_Part = Callable[[int], list[Text]]


@attrs.frozen
class Screen:
    """What `trivet top` shows. rich lays it out again for each size of the terminal."""

    servers: View
    problems: View
    failovers: View
    headline: Text
    hot_keys: View | None = None

    @classmethod
    def of(cls, before: FleetSample, now: FleetSample, findings: Sequence[Finding], hot_keys: View | None) -> "Screen":
        headline = Text.assemble(colored(status(findings)), f": {summary(findings)}")
        return cls(overview(before, now), findings_view(findings), failovers_view(now.failovers), headline, hot_keys)

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> Iterator[Text]:
        yield from self.lines(options.max_width, options.height or console.height)

    def lines(self, width: int, height: int) -> list[Text]:
        """Return at most `height` lines, none of them wider than `width`."""
        screen = self._with_short_names(width)
        gap = width - self.headline.cell_len - len(_KEYS)
        lines = [self.headline + styled(" " * gap + _KEYS if gap > 1 else "", "dim"), styled(self.servers.title, "")]
        for part in screen._parts(width, height - len(lines)):
            lines += [Text(), *part]
        for line in lines:
            line.truncate(width, overflow="ellipsis")
        return lines[:height]

    def _parts(self, width: int, height: int) -> list[list[Text]]:
        """Share the height: each detail gets a few lines, the servers what they need, and the details the rest."""
        details: list[tuple[_Part, int]] = [
            (lambda most: _hot_key_lines(self.hot_keys, width, most), height // 3 + 1),
            (lambda most: problem_lines(self.problems, width, most), min(len(self.problems.rows), _PROBLEM_LINES_MIN)),
            (lambda most: _failover_lines(self.failovers, most), 1),
        ]
        parts: list[list[Text]] = [_server_lines(self.servers, width, _SERVER_LINES_MIN), [], [], []]

        def room(place: int) -> int:
            return height - 1 - sum(len(part) + 1 for other, part in enumerate(parts) if part and other != place)

        for place, (part, least) in enumerate(details, 1):
            parts[place] = part(min(least, room(place))) if room(place) > 0 else []
        parts[0] = _server_lines(self.servers, width, room(0))
        for place, (part, _) in enumerate(details, 1):
            parts[place] = part(room(place)) if room(place) > 0 else []
        return [part for part in parts if part]

    def _with_short_names(self, width: int) -> "Screen":
        """Return the screen without the domains of hosts, if it is too wide and the names stay distinct."""
        names = {row[0].removeprefix(REPLICA_PREFIX) for row in self.servers.rows}
        short = {_DOMAIN.sub(_ELLIPSIS, name) for name in names}
        if _table_width(_widths(self.servers)) <= width or len(short) < len(names):
            return self
        return attrs.evolve(
            self,
            servers=_without_domains(self.servers),
            problems=_without_domains(self.problems),
            failovers=_without_domains(self.failovers),
            hot_keys=self.hot_keys and _without_domains(self.hot_keys),
        )


def _without_domains(view: View) -> View:
    rows = [
        [cell if heading == "key" else _DOMAIN.sub(_ELLIPSIS, cell) for heading, cell in _cells(view, row).items()]
        for row in view.rows
    ]
    return attrs.evolve(view, rows=rows)


def _cells(view: View, row: Sequence[str]) -> dict[str, str]:
    return dict(zip(view.headings, row, strict=True))


def _server_lines(view: View, width: int, most: int) -> list[Text]:
    """Return the table. If it is too long, its last line counts the servers that it leaves out."""
    if len(view.rows) < most:
        return _table(view, width)
    rows = [_cells(view, row) for row in view.rows]
    shown = _most_important(rows, max(most - 2, 0))
    hidden = [row for number, row in enumerate(rows) if number not in shown]
    healthy = Counter(row["role"] for row in hidden if row[STATE] == OK)
    counts = [f"{healthy[role]} {role if healthy[role] == 1 else _PLURALS[role]}" for role in _ROLES if healthy[role]]
    others = len(hidden) - healthy.total()
    note = Text.assemble(
        styled("not shown: ", "dim"),
        styled(f"{others} not ok{'; ' if counts else ''}" if others else "", "red"),
        styled(f"{', '.join(counts)} ok" if counts else "", "dim"),
    )
    return [*_table(attrs.evolve(view, rows=[view.rows[number] for number in sorted(shown)]), width), note]


def _most_important(rows: Sequence[dict[str, str]], most: int) -> list[int]:
    """Return the numbers of rows: first the servers that are not ok, then primaries, replicas and sentinels.

    A replica appears only below its primary. Healthy replicas appear all or none, lest a shard seem to lack one.
    """
    troubled: list[int] = []
    primary = 0
    for number, row in enumerate(rows):
        primary = primary if row["server"].startswith(REPLICA_PREFIX) else number
        troubled += [primary, number] if row[STATE] != OK else []
    # A server that does not answer has no role, and is the most urgent.
    silent = [number for number in troubled if not rows[number]["role"]]
    primaries, replicas, sentinels = ([n for n, row in enumerate(rows) if row["role"] == role] for role in _ROLES)
    shown = list(dict.fromkeys([*silent, *troubled, *primaries]))[:most]
    for group in (replicas, sentinels):
        if len({*shown, *group}) <= most:
            shown = list({*shown, *group})
    return shown


def problem_lines(view: View, width: int, most: int | None = None) -> list[Text]:
    """Return the rows of findings_view(). To fit `most` lines, leave out the advice, then cut the problems."""
    firsts, problems, advised = [], [], []
    for severity, rule, problem, advice in view.rows:
        text = printable(f"{severity} {rule}: {problem}")
        first, *others = _wrapped(text, width, "")
        lines = [Text.assemble(colored(severity), first.removeprefix(severity)), *map(Text, others)]
        firsts.append(Text.assemble(colored(severity), text.removeprefix(severity)))
        problems += lines
        advised += [*lines, *(Text(line, "dim") for line in _wrapped(advice, width, "  "))]
    if most is None or len(advised) <= most:
        return advised
    if len(problems) <= most:
        return problems
    if len(firsts) <= most or most == 1:
        return firsts[:most]
    return [*firsts[: most - 1], styled(f"and {', '.join(row[1] for row in view.rows[most - 1 :])}", "")]


def _wrapped(text: str, width: int, indent: str) -> list[str]:
    return textwrap.wrap(text, max(width, 20), initial_indent=indent, subsequent_indent="  ", break_on_hyphens=False)


def _failover_lines(view: View, most: int) -> list[Text]:
    return [styled(f"failover {time}: {new} replaced {old}", "") for time, old, new in view.rows[:most]]


def _hot_key_lines(view: View | None, width: int, most: int) -> list[Text]:
    return [] if view is None else [styled(view.title, ""), *(_table(view, width) if view.rows else [])][:most]


def _table(view: View, width: int) -> list[Text]:
    widths = _fitted(_widths(view), width)
    gap = Text("  " if _table_width(widths) + len(widths) <= width else " ")
    headings = gap.join(_padded(Text(heading, "bold"), heading, each) for heading, each in widths.items())
    lines = [
        gap.join(_padded(terminal_cell(heading, cells[heading]), heading, widths[heading]) for heading in widths)
        for cells in (_cells(view, row) for row in view.rows)
    ]
    return [headings, *lines]


def _widths(view: View) -> dict[str, int]:
    return {
        heading: max(cell_len(printable(cell)) for cell in (heading, *(row[number] for row in view.rows)))
        for number, heading in enumerate(view.headings)
    }


def _table_width(widths: dict[str, int]) -> int:
    return sum(widths.values()) + len(widths) - 1


def _fitted(wanted: dict[str, int], width: int) -> dict[str, int]:
    """Return the columns that fit, with their widths."""
    widths = {heading: min(each, _CUT_TO.get(heading, each)) for heading, each in wanted.items()}
    for heading in _DROPPED:
        if _table_width(widths) > width:
            widths.pop(heading, None)
    # Give what is left to the columns that were cut, or take what is missing from the first one.
    for heading, each in widths.items():
        widths[heading] = max(len(heading), min(wanted[heading], each + width - _table_width(widths)))
    return widths


def _padded(cell: Text, heading: str, width: int) -> Text:
    if heading == "server" and cell.cell_len > width:
        # The end of an address tells it from the others.
        start = width // 3
        cell = Text(f"{cell.plain[:start]}{_ELLIPSIS}{cell.plain[start + 1 - width :]}")
    cell.truncate(width, overflow="ellipsis")
    cell.align("left" if is_text(heading) else "right", width)
    return cell
