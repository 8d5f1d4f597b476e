"""Write the tables and the chart of docs/performance.md from the newest results in bench-results: see `make bench`.

The page is about a tuned build, so run `make tuned` first. A table without a result stays as it is.
"""

import json
import math
import re
import sys
import tomllib
from collections.abc import Callable, Iterable, Sequence
from html import escape
from pathlib import Path
from statistics import median
from typing import Any, Final

from trivet_deploy.internal.bench import outages as client_outages
from trivet_deploy.internal.bench.cases import held_out_cases, leading_cases
from trivet_deploy.internal.bench.libraries.loads import LIBRARIES
from trivet_deploy.internal.bench.replication import SYNC

PAGE: Final = Path(__file__).parents[1] / "performance.md"
_CAUSES: Final[list[dict[str, Any]]] = tomllib.loads(Path(__file__).with_name("growth_causes.toml").read_text())[
    "cause"
]
_BUILDS: Final = ("tuned", "interpreted")
_HELD_OUT: Final = [case.name for case in held_out_cases(1)]
_LEADING: Final = [*_HELD_OUT, *(case.name for case in leading_cases(1))]
_COLORS: Final = {"tuned": "#1f6fb2", "interpreted": "#e08a1e"}
# The geometry of the chart, in pixels.
_LEFT, _TOP, _ROW, _BAR, _RATIO_WIDTH = 130, 56, 30, 11, 360

Result = dict[str, Any]


class NoResult(Exception):
    """The folder has no result of this kind."""


class Results:
    """The JSON files of `trivet bench` in a folder."""

    def __init__(self, folder: Path) -> None:
        self._all = [json.loads(path.read_text()) for path in sorted(folder.glob("*.json"), reverse=True)]

    def newest(self, is_wanted: Callable[[Result], object], build: str = "tuned") -> Result:
        """Raises NoResult if there is none."""
        for result in self._all:
            if result["builds"].get("node") == build and is_wanted(result):
                return dict(result)
        raise NoResult

    def figures(self, name: str) -> Any:
        """Return the newest figures of a benchmark that does not record its builds. Raises NoResult."""
        for result in self._all:
            if name in result:
                return result[name]
        raise NoResult

    def speed(self, part: str, build: str = "tuned") -> Result:
        """Return the newest run of the "other" cases, or of all "leading" cases."""

        def is_wanted(result: Result) -> bool:
            cases = {row["case"] for row in result.get("summary", ())}
            return part in result.get("geometric_mean", ()) and (part != "leading" or cases.issuperset(_LEADING))

        return self.newest(is_wanted, build)


def table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return "".join(f"| {' | '.join(cells)} |\n" for cells in (headings, ["---"] * len(headings), *rows))


def _label(case: str) -> str:
    return case.partition(" -c ")[0]


def _ratio(row: Result) -> str:
    return f"{row['throughput_ratio']['median']:.2f}"


def _peers(result: Result) -> dict[str, str]:
    """Return a heading for each peer's name."""
    peers = {name: build for name, build in result["builds"].items() if name != "node"}
    return {name: f"{name.partition('-')[0].title()} {build.rpartition('.')[0]}" for name, build in peers.items()}


def _leading_rows(results: Results) -> list[tuple[Result, Result]]:
    compiled, interpreted = (
        {row["case"]: row for row in results.speed("leading", build)["summary"]} for build in _BUILDS
    )
    return [(compiled[case], interpreted[case]) for case in _HELD_OUT]


def leading(results: Results) -> str:
    peers = _peers(results.speed("leading"))
    rows: list[tuple[str, ...]] = [
        (
            _label(fast["case"]),
            _ratio(fast),
            _ratio(slow),
            f"{fast['node_cpu_us']:.1f} / {slow['node_cpu_us']:.0f} / {fast['redis_cpu_us']:.1f}",
            f"{fast['node_p99_ms']:.1f} / {fast['redis_p99_ms']:.1f}",
            peers[fast["peer"]],
        )
        for fast, slow in _leading_rows(results)
    ]
    means = [results.speed("leading", build)["geometric_mean"] for build in _BUILDS]
    rows.append(("geometric mean", *(f"**{mean['held-out']:.2f}**" for mean in means), "", "", ""))
    trained = f"geometric mean of {len(leading_cases(1))} other cases, which are in the training"
    rows.append((trained, *(f"{mean['leading']:.2f}" for mean in means), "", "", ""))
    headings = ("CPU in µs: tuned / interpreted / peer", "p99 latency in ms: tuned / peer", "fastest peer")
    return table(("case", *_BUILDS, *headings), rows)


def libraries(results: Results) -> str:
    result = results.newest(lambda result: len(result.get("libraries", ())) == len(LIBRARIES))
    peers = _peers(result)

    def cells(row: Result) -> tuple[str, ...]:
        times = (_number(median(row["cpu_us"][server])) for server in ("node", *peers))
        return row["load"], f"{row['ratio']['median']:.2f}", *times

    def mean(label: str, name: str) -> tuple[str, ...]:
        return label, f"**{result[name]:.2f}**", *[""] * (len(peers) + 1)

    rows = [
        *map(cells, sorted(result["libraries"], key=lambda row: row["load"] in result["held_out"])),
        mean(f"geometric mean of the last {len(result['held_out'])}, which are not in the training", "held_out_mean"),
        mean("geometric mean of all", "libraries_mean"),
        *map(cells, result["handshakes"]),
    ]
    return table(("load", "ratio", "CPU in µs: Trivet", *peers.values()), rows)


def others(results: Results) -> str:
    """Return the cases with pipelines of 16, in three pairs of columns."""
    summary = results.speed("other")["summary"]
    rows = [row for row in summary if row["case"].endswith(" -c 50 -P 16") and row["case"] not in _LEADING]
    cells = [(_label(row["case"]), _ratio(row)) for row in rows]
    height = -(-len(cells) // 3)
    cells += [("", "")] * (3 * height - len(cells))
    return table(("case", "ratio") * 3, (sum(cells[first::height], ()) for first in range(height)))


def memory(results: Results) -> str:
    result = results.newest(lambda result: len(result.get("memory", ())) > 1)
    rows = (
        (row["kind"], *(f"{size:.0f}" for size in (row["node_bytes"], min(row["peer_bytes"]), max(row["peer_bytes"]))))
        for row in result["memory"]
    )
    return table(("bytes for each", "Trivet", "smallest peer", "largest peer"), rows)


def synchronous(results: Results) -> str:
    result = results.newest(lambda result: any(each["server"] == SYNC for each in result.get("samples", ())))
    peers = _peers(result)
    rows = (
        (
            _label(row["case"]).removesuffix(", WAIT") + ("" if row["case"].endswith("-P 1") else ", pipelines of 16"),
            f"{round(row['node_requests_per_s'], -3):,.0f}",
            _ratio(row),
            f"{peers[row['peer']]} with `WAIT 1`" if row["peer"] in peers else "asynchronous",
        )
        for row in result["summary"]
    )
    return table(("case", "requests a second", "ratio", "compared with"), rows)


def delays(results: Results) -> str:
    result = results.newest(lambda result: "delays" in result)
    servers = {"node": "Trivet", **_peers(result)}
    cells: dict[str, dict[str, str]] = {}
    for row in result["delays"]:
        cells.setdefault(row["work"], {})[row["server"]] = f"{row['duration_ms']:,.0f} / {row['longest_wait_ms']:,.0f}"
    rows = ((work, *(row.get(name, "") for name in servers)) for work, row in cells.items())
    return table(("duration / longest wait, in ms", *servers.values()), rows)


def growth(results: Results) -> str:
    """Return the listed cases by their cause. Ends the program if a case has none."""
    rows = results.newest(lambda result: "growth" in result)["growth"]
    listed = [row for row in rows if row["is_listed"]]
    lines = []
    for cause in _CAUSES:
        if found := [row for row in listed if _cause(row) is cause]:
            names = sorted({name for row in found for name in _commands(row, cause)})
            worst = max(found, key=lambda row: row["ratio"])
            lines.append(
                (cause["text"], str(len(found)), ", ".join(f"`{name}`" for name in names), _costs(worst, cause))
            )
    headings = ("cause", "cases", "commands", "highest ratio, in µs: node / best peer")
    return f"The list has {len(listed)} of {len(rows):,} cases.\n\n{table(headings, lines)}"


def _cause(row: Result) -> Result:
    for cause in _CAUSES:
        is_in_scene = any(text in row["scene"] for text in cause.get("scenes", [""]))
        if is_in_scene and _commands(row, cause) and max(row["node_us"]) <= cause.get("max_us", math.inf):
            return cause
    sys.exit(f"growth_causes.toml has no cause for '{row['case']}' in the scene '{row['scene']}'")


def _commands(row: Result, cause: Result) -> list[str]:
    """Return those commands of a case that a cause names. A cause without names stands for the first one."""
    names = [request.split()[0] for request in row["case"].split(" ; ")]
    return [name for name in names if name in cause.get("commands", names[:1])]


def _costs(row: Result, cause: Result) -> str:
    best_us = map(min, zip(*row["peers_us"].values(), strict=True))
    node_us, peer_us = max(zip(row["node_us"], best_us, strict=True), key=lambda pair: pair[0] / pair[1])
    return f"`{_commands(row, cause)[0]}` ({row['scene']}): {_number(node_us)} / {_number(peer_us)}"


def _number(value: float) -> str:
    """Return two significant digits, or all before the point."""
    return f"{value:,.0f}" if value >= 9.95 else f"{value:#.2g}"


def _seconds(value: float | None) -> str:
    return "" if value is None else f"{value:.1f} s"


def _load(load: Result | None) -> str:
    return "" if load is None else f"{load['cpu_percent']:.2f}%, {load['bytes_per_s'] / 1000:.0f} KB/s"


def _peer_loads(row: Result, name: str) -> tuple[str, str]:
    peer = next((each for each in row.get("peers", ()) if each["name"] == name), None)
    return ("", "") if peer is None else (_load(peer["watched"]), _load(peer["alone"]))


def large(results: Results) -> str:
    figures = results.figures("large")
    peers = list({peer["name"]: None for row in figures for peer in row.get("peers", ())})
    rows = (
        (
            f"{row['nodes']:,}, {row['kind']}",
            _seconds(row["ready_s"]),
            _load(row["node"]),
            *(cell for name in peers for cell in _peer_loads(row, name)),
            _load(row["sentinel"]),
            _seconds(row["failover_s"]),
            " / ".join(filter(None, map(_seconds, (row["third_lost_s"], row["third_lost_cpu_s"])))),
        )
        for row in figures
    )
    third = "a third of the primaries fail: failover / CPU time of the busiest server"
    of_peers = (text for name in peers for text in (f"an idle node of {name}", "the same without sentinels"))
    return table(("nodes", "ready", "an idle node", *of_peers, "an idle sentinel", "failover", third), rows)


def _grid(corner: str, cells: dict[str, dict[str, Any]], value: Callable[[Any], float]) -> str:
    """`cells` has the rows, each by its columns."""
    columns = list({column: None for row in cells.values() for column in row})
    rows = (
        (name, *(_number(value(row[column])) if column in row else "" for column in columns))
        for name, row in cells.items()
    )
    return table((corner, *columns), rows)


def clients(results: Results) -> str:
    return _grid("CPU time in µs", results.figures("client_cpu_us"), median)


def recipes(results: Results) -> str:
    return _grid("elapsed time in µs", results.figures("recipe_us"), float)


def outages(results: Results) -> str:
    return table(client_outages.HEADINGS, map(client_outages.cells, results.figures("outages")))


def embedded(results: Results) -> str:
    return _grid("CPU time in ms", results.figures("embedded"), lambda costs: costs["cpu_ms"])


def documents(results: Results) -> str:
    rows = (
        (
            row["case"],
            f"{_number(row['node'])} {row['unit']}",
            f"{row['reference_name']}: {_number(row['reference'])}",
            f"{row['node'] / row['reference']:.2f}",
        )
        for row in results.newest(lambda result: "documents" in result)["documents"]
    )
    return table(("case", "cost on the node", "reference", "node / reference"), rows)


def chart(results: Results) -> str:
    """Return an SVG image with two bars for each held-out case."""
    rows = _leading_rows(results)
    highest = max(1, *(fast["throughput_ratio"]["median"] for fast, _ in rows))
    width, bottom = round(_LEFT + highest * _RATIO_WIDTH + 50), _TOP + len(rows) * _ROW
    peer_x = _LEFT + _RATIO_WIDTH
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{bottom + 8}" '
        'font-family="sans-serif" font-size="12">',
        '<rect width="100%" height="100%" fill="white"/>',
        '<text x="8" y="18" font-size="14">Throughput of Trivet divided by that of the fastest peer</text>',
        f'<path d="M{peer_x} {_TOP - 8}V{bottom}" stroke="#777" stroke-dasharray="4"/>',
        f'<text x="{peer_x}" y="{_TOP - 14}" text-anchor="middle" fill="#555">fastest peer</text>',
    ]
    for place, build in enumerate(_BUILDS):
        parts.append(f'<text x="{_LEFT + 80 * place}" y="{_TOP - 14}" fill="{_COLORS[build]}">{build}</text>')
    for number, pair in enumerate(rows):
        top = _TOP + number * _ROW
        parts.append(f'<text x="{_LEFT - 8}" y="{top + 15}" text-anchor="end">{escape(_label(pair[0]["case"]))}</text>')
        for place, (build, row) in enumerate(zip(_BUILDS, pair, strict=True)):
            length, y = round(row["throughput_ratio"]["median"] * _RATIO_WIDTH), top + place * (_BAR + 1)
            parts.append(f'<rect x="{_LEFT}" y="{y}" width="{length}" height="{_BAR}" fill="{_COLORS[build]}"/>')
            parts.append(f'<text x="{_LEFT + length + 4}" y="{y + 10}" font-size="11">{_ratio(row)}</text>')
    return "\n".join([*parts, "</svg>\n"])


def main(folder: Path) -> None:
    results, text = Results(folder), PAGE.read_text()
    of_a_node = (leading, libraries, others, documents, memory, growth, delays)
    for make in (*of_a_node, synchronous, large, clients, recipes, outages, embedded):
        try:
            rows = make(results)
        except NoResult:
            sys.stderr.write(f"{folder} has no result for the table '{make.__name__}'\n")
            continue
        [former] = re.findall(rf"<!-- {make.__name__} -->\n.*?<!-- end -->", text, re.DOTALL)
        text = text.replace(former, f"<!-- {make.__name__} -->\n\n{rows}\n<!-- end -->")
        if make is leading:
            PAGE.with_suffix(".svg").write_text(chart(results))
    PAGE.write_text(text)


if __name__ == "__main__":
    main(Path(sys.argv[1] if sys.argv[1:] else "bench-results"))
