"""Write the first table of docs/drill-results.md from the reports in build/drills: see `make drills`."""

import json
from pathlib import Path
from typing import Final

from trivet_deploy.drills.checkers.availability import unavailable_s
from trivet_deploy.drills.checkers.findings import Findings, evaluate
from trivet_deploy.drills.recording import Recording
from trivet_deploy.drills.scenarios import SCENARIOS, Scenario
from trivet_deploy.drills.targets.kinds import TARGETS, missing_ability

PAGE: Final = Path(__file__).parents[1] / "drill-results.md"
REPORTS: Final = Path(__file__).parents[2] / "build/drills"
_TARGETS: Final = {
    "processes": "Trivet, `--no-sync`",
    "processes with --sync": "Trivet, `--sync`",
    "redis": "redis-server, redis-sentinel",
    "redis-cluster": "Redis Cluster",
}
_BEGIN: Final = "<!-- results -->\n"
_END: Final = "<!-- end of the results -->\n"


def results_table(findings: dict[tuple[str, str], Findings], former: str) -> str:
    """Return the table of all scenarios. `findings` are those of the drills by scenario and target.

    Scenarios that have not run keep their rows of the `former` table.
    """
    former_rows = {line.split(" | ")[0].removeprefix("| "): line for line in former.splitlines()}
    chosen = {name for name, _ in findings}
    lines = [f"| scenario | {' | '.join(_TARGETS.values())} |", "| --- |" + " --- |" * len(_TARGETS)]
    for name, scenario in SCENARIOS.items():
        if not scenario.is_in_all:
            continue
        cells = [_cell(scenario, target, findings.get((name, target))) for target in _TARGETS]
        row = f"| {name} | {' | '.join(cells)} |"
        lines.append(row if name in chosen else former_rows.get(name, row))
    return "\n".join(lines) + "\n"


def _cell(scenario: Scenario, target: str, findings: Findings | None) -> str:
    """Return how long writes to a shard stopped, and how many acknowledged writes were lost."""
    if findings is None:
        return "" if missing_ability(TARGETS[target.split(maxsplit=1)[0]], scenario.needs) else "no result"
    recording = findings.recording
    shards = range(len(recording.shards))
    stopped_s = max(unavailable_s(findings.outages, shard, recording.ended_s) for shard in shards)
    text = f"{stopped_s:.1f} s, {len(findings.lost_writes)} of {findings.acknowledged_writes} lost"
    return f"{text}, {findings.unserved_slots} slots not served" if findings.unserved_slots else text


def main() -> None:
    """Replace the table in the page."""
    findings = {}
    for path in sorted(REPORTS.glob("**/*.json")):
        recording = Recording.from_json(json.dumps(json.loads(path.read_text())["recording"]))
        findings[recording.scenario, recording.target_text] = evaluate(recording)
    head, _, rest = PAGE.read_text().partition(_BEGIN)
    former, _, rest = rest.partition(_END)
    PAGE.write_text(f"{head}{_BEGIN}\n{results_table(findings, former)}\n{_END}{rest}")


if __name__ == "__main__":
    main()
