"""Write the reference at the end of docs/faults.md from the table of faults: `make docs`. The guide above it stays."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from trivet_deploy.drills.scenarios import SCENARIOS
from trivet_deploy.faults.table import CHOICES, DURATION, FAULTS, ROWS, Fault, Parameter, spelled_as
from trivet_deploy.testing.chaos.draw import Kind

PAGE: Final = Path(__file__).parents[1] / "faults.md"
_MARK: Final = "<!-- `make docs` writes the rest of this page. -->"
_STRUCK: Final = {"primary": "the primary", "all": "all nodes", None: ""}
_COMMON: Final = """Each fault that lasts takes `duration_s`. A fault with an entry under "strikes by default" also
takes one of the three other arguments below, which choose the nodes. A cluster has several primaries, so a fault that
strikes "the primary" needs such a choice there.
In place of a list, you can give a single value. On the command line, repeat the option."""
_NAMES: Final = """HTTP, `trivet fault`, [`chaos()`](seeds.md#faults) and [drills](drills.md) accept a fault's name and
its aliases, with hyphens or with underscores. A drill's report has the name of the scenario."""


def faults_page() -> str:
    guide = PAGE.read_text().partition(_MARK)[0]
    index = ["| fault | effect | lasts | strikes by default |", "| --- | --- | --- | --- |"]
    index += [
        f"| [`{name}`](#{name}) | {row.summary} | {'yes' if row.lasts else 'no'} | {_STRUCK[row.default_nodes]} |"
        for name, row in FAULTS.items()
    ]
    sections = [part for row in FAULTS.values() for part in _section(row)]
    parts = [_MARK, "## All faults", "\n".join(index), _COMMON, _table([DURATION, *CHOICES]), *sections, *_names()]
    return guide + "\n\n".join(parts) + "\n"


def _names() -> list[str]:
    lines = ["| name | aliases | a kind of `chaos()` | scenario of `trivet drill` |", "| --- | --- | --- | --- |"]
    for row in ROWS:
        aliases, drill = ", ".join(f"`{each}`" for each in row.aliases), spelled_as(row.name, SCENARIOS)
        chaos = "yes" * (spelled_as(row.name, Kind) in list(Kind)) if row.kit else f"only there. {row.summary}"
        if chaos or drill in SCENARIOS:
            lines.append(f"| `{row.name}` | {aliases} | {chaos} | {f'`{drill}`' * (drill in SCENARIOS)} |")
    return ["## Names", _NAMES, "\n".join(lines)]


def _section(fault: Fault) -> Iterator[str]:
    yield f"### {fault.name}"
    yield " ".join(filter(None, [fault.summary, fault.details, f"In Python, this is `{fault.kit[0]}()`."]))
    if fault.own_parameters:
        yield _table(fault.own_parameters)


def _table(parameters: Sequence[Parameter]) -> str:
    lines = ["| argument | option | type | meaning |", "| --- | --- | --- | --- |"]
    for each in parameters:
        kind = f"list of {each.kind}s" if each.is_list else ", ".join(f"`{word}`" for word in each.choices) or each.kind
        lines.append(f"| `{each.name}` | `{each.flag}` | {kind} | {each.meaning}{' Required.' * each.is_required} |")
    return "\n".join(lines)


if __name__ == "__main__":
    PAGE.write_text(faults_page())
