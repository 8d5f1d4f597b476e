"""The results of drills as JUnit XML, which CI systems show: one test case for each drill."""

from pathlib import Path
from typing import Final
from xml.etree import ElementTree

from trivet_deploy.drills.checkers.findings import Findings
from trivet_deploy.drills.report.tables import make_tables, printed_errors, verdict
from trivet_deploy.tables import printable_lines

_LOST_WRITES_MAX: Final = 100
# The attributes of the suite, and the elements that they count.
_COUNTS: Final = {"tests": "testcase", "failures": "*/failure", "errors": "*/error", "skipped": "*/skipped"}


class JUnitFile:
    """A file that is complete after each drill. All methods raise OSError if they cannot write it."""

    def __init__(self, path: Path, target: str) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        self.path = path
        self._target = target
        self._root = ElementTree.Element("testsuites")
        self._suite = ElementTree.SubElement(self._root, "testsuite", name="trivet drill")
        self._write()

    def add(self, name: str, findings: Findings, duration_s: float) -> None:
        case = self._add_case(name, duration_s)
        if not findings.passed:
            reasons = [*findings.application_failures, *printed_errors(findings), *findings.advice]
            # Many CI systems show only the message.
            message = "; ".join([verdict(findings), *findings.application_failures[:1], *findings.advice[:1]])
            _add_problem(case, "failure", "\n".join([verdict(findings), *reasons]), message)
        lines = [f"{verdict(findings)}, seed {findings.recording.seed}"]
        for table in make_tables(findings, _LOST_WRITES_MAX):
            lines += ["", table.title, "  ".join(table.headings), *("  ".join(row.cells) for row in table.rows)]
            lines += [table.note] if table.note else []
        ElementTree.SubElement(case, "system-out").text = printable_lines("\n".join(lines))
        self._write()

    def add_error(self, name: str, reason: str, duration_s: float) -> None:
        """Add a drill that did not run to its end."""
        _add_problem(self._add_case(name, duration_s), "error", reason)
        self._write()

    def add_skipped(self, name: str, reason: str) -> None:
        _add_problem(self._add_case(name, 0), "skipped", reason)
        self._write()

    def _add_case(self, name: str, duration_s: float) -> ElementTree.Element:
        return ElementTree.SubElement(
            self._suite, "testcase", classname=f"drill.{self._target}", name=name, time=f"{duration_s:.3f}"
        )

    def _write(self) -> None:
        for attribute, elements in _COUNTS.items():
            self._suite.set(attribute, str(len(self._suite.findall(elements))))
        self._suite.set("time", f"{sum(float(case.attrib['time']) for case in self._suite):.3f}")
        ElementTree.ElementTree(self._root).write(self.path, encoding="utf-8", xml_declaration=True)


def _add_problem(case: ElementTree.Element, kind: str, text: str, message: str = "") -> None:
    # XML cannot hold control characters.
    text = printable_lines(text)
    ElementTree.SubElement(case, kind, message=printable_lines(message or text).partition("\n")[0]).text = text
