"""Findings for people and for programs."""

from collections.abc import Mapping, Sequence
from itertools import groupby
from typing import Final

from trivet_deploy.admin.monitoring.views import ADVICE, SEVERITY, View
from trivet_deploy.model.health import CRITICAL, OK, WARNING, Finding
from trivet_deploy.model.sample import Comparison
from trivet_deploy.tables import key_text

_HEADINGS: Final = (SEVERITY, "rule", "problem", ADVICE)


def status(findings: Sequence[Finding]) -> str:
    """Return the highest severity, or OK."""
    severities = {finding.rule.severity for finding in findings}
    return next((severity for severity in (CRITICAL, WARNING) if severity in severities), OK)


def summary(findings: Sequence[Finding]) -> str:
    critical = sum(finding.rule.severity == CRITICAL for finding in findings)
    text = "1 problem" if len(findings) == 1 else f"{len(findings) or 'no'} problems"
    return f"{text}, {critical} critical" if critical else text


def findings_view(findings: Sequence[Finding]) -> View:
    """Return a row for each rule that has found something."""
    rows = [
        [rule.severity, rule.name, "; ".join(finding.problem for finding in found), advice]
        for (rule, advice), found in groupby(findings, lambda finding: (finding.rule, finding.advice))
    ]
    return View(summary(findings), _HEADINGS, rows)


def document(findings: Sequence[Finding], comparisons: Sequence[Comparison] | None = None) -> dict[str, object]:
    """Return the JSON of `trivet cluster check`."""
    entries = [
        {"rule": each.rule.name, "severity": each.rule.severity, "problem": each.problem, "advice": each.advice}
        for each in findings
    ]
    data = {} if comparisons is None else {"data": [_comparison_entry(each) for each in comparisons]}
    return {"status": status(findings), "findings": entries, **data}


def _comparison_entry(comparison: Comparison) -> dict[str, object]:
    return {
        "replica": str(comparison.replica),
        "primary": None if comparison.primary is None else str(comparison.primary),
        "keys": comparison.keys,
        "pauses": comparison.pauses,
        "differences": _key_entries(comparison.differences),
        "not_compared": _key_entries(comparison.skipped),
        "error": comparison.obstacle,
    }


def _key_entries(reasons: Mapping[tuple[int, bytes | None], str]) -> list[dict[str, object]]:
    return [
        {"database": database, "key": None if key is None else key_text(key), "reason": reason}
        for (database, key), reason in reasons.items()
    ]
