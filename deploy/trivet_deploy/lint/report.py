"""The findings of a run, as text and as JSON, and its exit status."""

import textwrap
from collections.abc import Iterator
from typing import Any, Final

import attrs

from trivet_deploy.lint.rules import RULES, RULES_BY_NAME, WARNING
from trivet_deploy.tables import printable

# click ends with 2 for a wrong command line.
EXIT_STATUS: Final = {"ok": 0, "findings": 1, "unknown": 3, "command-failed": 4}
_PATTERNS_MAX: Final = 12
_FINDINGS_MAX: Final = 500
_OTHERS: Final = "(others)"
_WIDTH: Final = 120


@attrs.define
class Finding:
    """A group of cases. The example, the remedy and the test are those of the first."""

    rule: str
    command: str
    count: int
    patterns: list[str]
    example: str
    remedy: str
    test: str | None = None


@attrs.define
class Report:
    """`gaps` say why commands may be missing, and `notes` what the linter could not judge for certain."""

    commands: int = 0
    ignored: int = 0
    gaps: set[str] = attrs.Factory(set)
    notes: set[str] = attrs.Factory(set)
    command_status: int | None = None
    _groups: dict[tuple[str, ...], Finding] = attrs.field(factory=dict, init=False)

    def add(self, finding: Finding) -> None:
        """Add cases to their group. When there are too many groups, each rule gets one for all further cases."""
        patterns = finding.patterns[:_PATTERNS_MAX]
        group = (finding.rule, finding.command, *(patterns if RULES_BY_NAME[finding.rule].groups_by_keys else ()))
        if finding.command == _OTHERS or (group not in self._groups and len(self._groups) >= _FINDINGS_MAX):
            group = (finding.rule, _OTHERS)
        known = self._groups.setdefault(group, attrs.evolve(finding, command=group[1], count=0))
        known.count += finding.count
        known.patterns = sorted({*known.patterns, *patterns})[:_PATTERNS_MAX]

    def merge(self, document: dict[str, Any]) -> None:
        """Add the document() of another process."""
        self.commands += document["commands"]
        self.ignored += document["ignored"]
        self.gaps.update(document["gaps"])
        self.notes.update(document["notes"])
        for fields in document["findings"]:
            self.add(Finding(**{name: fields[name] for name in attrs.fields_dict(Finding)}))

    @property
    def findings(self) -> list[Finding]:
        return sorted(self._groups.values(), key=lambda each: (RULES.index(RULES_BY_NAME[each.rule]), -each.count))

    @property
    def _obstacles(self) -> int:
        return sum(RULES_BY_NAME[each.rule].severity != WARNING for each in self._groups.values())

    @property
    def status(self) -> str:
        if self.command_status:
            return "command-failed"
        if self._obstacles:
            return "findings"
        return "ok" if self.commands and not self.gaps else "unknown"

    def document(self) -> dict[str, Any]:
        findings = [{**attrs.asdict(each), "severity": RULES_BY_NAME[each.rule].severity} for each in self.findings]
        counts = {"command_status": self.command_status, "commands": self.commands, "ignored": self.ignored}
        doubts = {"gaps": sorted(self.gaps), "notes": sorted(self.notes)}
        return {"status": self.status, **counts, **doubts, "findings": findings}

    def lines(self) -> Iterator[str]:
        """Yield the report for people, without control characters."""
        for each in self.findings:
            rule = RULES_BY_NAME[each.rule]
            yield printable(f"{rule.severity} {rule.name}: {each.command}, {_counted(each.count, 'time')}")
            rows = {"problem": rule.problem, "keys": "  ".join(each.patterns), "example": each.example}
            for label, text in (rows | {"test": each.test or "", "remedy": each.remedy}).items():
                line = f"  {label:9}{printable(text)}"
                if label == "remedy":
                    yield from textwrap.wrap(line, _WIDTH, subsequent_indent=" " * 11, break_on_hyphens=False)
                elif text:
                    yield line
            yield ""
        yield from (printable(f"Note: {note}") for note in sorted(self.notes))
        yield from (printable(f"Error: commands are missing, because {gap.rstrip('.')}.") for gap in sorted(self.gaps))
        if self.commands:
            findings = _counted(self._obstacles, "finding")
            warnings = _counted(len(self._groups) - self._obstacles, "warning")
            ignored = f" Ignored: {_counted(self.ignored, 'case')}." if self.ignored else ""
            yield f"{findings} and {warnings} in {_counted(self.commands, 'command')}.{ignored}"
        elif self.gaps:
            yield "Error: nothing was checked."
        else:
            yield "Error: nothing was checked, because no client has worked with the server."
        if self.command_status:
            yield f"Error: the command has failed with status {self.command_status}, so its work may be incomplete."


def _counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"
