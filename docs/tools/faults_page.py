"""Write the tables of faults and of their arguments in docs/faults.md: `make docs`. The text around them stays."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from trivet_deploy.drills.scenarios import SCENARIOS
from trivet_deploy.faults.table import CHOICES, DURATION, ROWS, spelled_as
from trivet_deploy.testing.chaos.draw import Kind

PAGE: Final = Path(__file__).parents[1] / "faults.md"
_STRUCK: Final = {"primary": ", by default on the primary", "all": ", by default on all nodes", None: ""}


def faults_page() -> str:
    page = PAGE.read_text()
    for name, (header, *rows) in {"faults": _faults(), "arguments": _arguments()}.items():
        begin, end = f"<!-- {name} -->", f"<!-- end of the {name} -->"
        table = "\n".join(f"| {' | '.join(row)} |" for row in (header, ["---"] * len(header), *rows))
        page = f"{page[: page.index(begin)]}{begin}\n\n{table}\n\n{page[page.index(end) :]}"
    return page


def _faults() -> Iterator[Sequence[str]]:
    yield "fault", "effect", "in pytest", "by HTTP", "in `chaos()`", "scenario of a drill"
    scenarios = dict(SCENARIOS)
    for fault in ROWS:
        drill = scenarios.pop(spelled_as(fault.name, SCENARIOS), None)
        http = ("until healed" if fault.lasts else "once") + _STRUCK[fault.default_nodes]
        yield (
            f"`{fault.name}` ({_code(fault.aliases)})" if fault.aliases else f"`{fault.name}`",
            f"{fault.summary} {fault.details}".strip(),
            f"`{fault.kit[0]}()`" if fault.kit else "",
            http if fault.kit else "",
            "yes" if spelled_as(fault.name, Kind) in list(Kind) else "",
            f"`{drill.name}`" if drill else "",
        )
    for name, scenario in scenarios.items():
        yield f"`{name}`", " ".join(scenario.explanation.split()), "", "", "", f"`{name}`"


def _arguments() -> Iterator[Sequence[str]]:
    yield "faults", "argument", "option", "type", "meaning"
    takers = {DURATION: "all that last until healed", **dict.fromkeys(CHOICES, "all with default nodes")}
    for each in (each for fault in ROWS for each in fault.own_parameters):
        takers[each] = _code([fault.name for fault in ROWS if each in fault.own_parameters])
    for each, faults in takers.items():
        kind = f"list of {each.kind}s" if each.is_list else _code(each.choices) or each.kind
        yield faults, f"`{each.name}`", f"`{each.flag}`", kind, each.meaning + " Required." * each.is_required


def _code(words: Sequence[str]) -> str:
    return ", ".join(f"`{word}`" for word in words)


if __name__ == "__main__":
    PAGE.write_text(faults_page())
