"""Writes the results of drills into a folder."""

import json
import math
from pathlib import Path
from typing import Any, Final

import attrs
import jinja2

from trivet_deploy.drills.checkers.findings import Findings
from trivet_deploy.drills.report.chart import Chart, make_chart
from trivet_deploy.drills.report.tables import (
    APPLICATION,
    RESPONSES,
    TIMELINE,
    SummaryRow,
    Table,
    make_tables,
    printed_errors,
    summary_row,
    summary_table,
    verdict,
    verdict_color,
)
from trivet_deploy.faults.activities import Activity
from trivet_deploy.tables import printable

_LOST_WRITES_MAX: Final = 100


@attrs.frozen
class Section:
    """The part of the page for one drill. The times of its events have `time_digits` after the point."""

    title: str
    verdict: str
    color: str
    failures: list[str]
    chart: Chart
    tables: list[Table]
    time_digits: int = 2
    advice: list[str] = attrs.Factory(list)
    application: Table | None = None
    responses: Table | None = None
    anchor: str = "drill"


class Report:
    """A folder with a JSON file for each drill, and `index.html` for all.

    The page is complete after each drill, so an interruption loses nothing. It has the worst failures first.
    """

    def __init__(self, folder: Path, heading: str = "Drills") -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.page = folder / "index.html"
        self._folder = folder
        self._heading = heading
        self._drills: list[tuple[float, SummaryRow, Section]] = []

    def add(self, findings: Findings) -> None:
        """Write the results of one more drill."""
        recording = findings.recording
        number, headline = len(self._drills) + 1, findings.headline
        title = recording.scenario + ("" if recording.has_budget else f" on {recording.target_text}")
        tables = make_tables(findings, _LOST_WRITES_MAX)
        section = Section(
            title,
            verdict(findings),
            verdict_color(findings),
            [*map(printable, findings.application_failures), *printed_errors(findings)],
            make_chart(findings),
            # The chart has its own list of the events.
            [table for table in tables if table.title not in (RESPONSES, APPLICATION, TIMELINE)],
            advice=findings.advice,
            application=next((table for table in tables if table.title == APPLICATION), None),
            responses=next((table for table in tables if table.title == RESPONSES), None),
            anchor=f"drill-{number}",
        )
        row = attrs.evolve(summary_row(findings), anchor=section.anchor)
        self._drills.append((headline.severity if headline else math.inf, row, section))
        self._drills.sort(key=lambda each: each[0])
        name = f"{number:02}-{recording.scenario}-{recording.target}.json"
        content = attrs.asdict(findings, value_serializer=_without_keys)
        content["application"] = findings.application and findings.application.as_json()
        (self._folder / name).write_text(json.dumps(content))
        summary = summary_table([row for _, row, _ in self._drills])
        write_sections(self.page, self._heading, summary, [each for _, _, each in self._drills])


def _without_keys(owner: object, field: "attrs.Attribute[object] | None", value: Any) -> Any:
    """Number the keys behind an activity's pattern. Such a key can be a session's ID, or a token."""
    if isinstance(owner, Activity) and field is not None and field.name == "keys" and value:
        return {str(number): rhythm for number, rhythm in enumerate(value.values(), 1)}
    return value


def write_sections(page: Path, heading: str, summary: Table, sections: list[Section]) -> None:
    environment = jinja2.Environment(
        loader=jinja2.PackageLoader(__package__, "."), autoescape=True, trim_blocks=True, lstrip_blocks=True
    )
    text = environment.get_template("page.html").render(heading=heading, summary=summary, sections=sections)
    page.write_text(text, encoding="utf-8", errors="replace")
