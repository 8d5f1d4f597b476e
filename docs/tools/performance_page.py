"""Write the tables of docs/performance.md from the newest results in bench-results: see `make bench`.

The page is about a compiled build without tuning. A table without a result stays as it is.
"""

import json
import re
import sys
import textwrap
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from statistics import geometric_mean, median
from typing import Any, Final

from trivet_deploy.internal.bench.cases import held_out_cases, leading_cases
from trivet_deploy.internal.bench.failovers import gap_cells
from trivet_deploy.internal.bench.features import INTERFACES, feature_cells
from trivet_deploy.internal.bench.growth.scenes import CROWD, VALUE_SCENES
from trivet_deploy.internal.bench.growth.verdict import RATIO_MAX, Row
from trivet_deploy.internal.bench.libraries.loads import LIBRARIES
from trivet_deploy.internal.bench.replication import SYNC

PAGE: Final = Path(__file__).parents[1] / "performance.md"
_BUILDS: Final = ("compiled", "interpreted")
_CASES: Final = sorted(case.name for case in (*leading_cases(1), *held_out_cases(1)))
_SCENES: Final = {scene.name for scene in (CROWD, *VALUE_SCENES)}

Result = dict[str, Any]


class NoResult(Exception):
    """The folder has no result of this kind."""


class Results:
    """The JSON files of `trivet bench` in a folder."""

    def __init__(self, folder: Path) -> None:
        self._all = [json.loads(path.read_text()) for path in sorted(folder.glob("*.json"), reverse=True)]

    def newest(self, is_wanted: Callable[[Result], object], build: str = "compiled") -> Result:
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

    def speed(self, build: str) -> Result:
        """Return the newest run that has all cases of a cache's work."""
        return self.newest(lambda result: {row["case"] for row in result.get("summary", ())} >= set(_CASES), build)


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


def leading(results: Results) -> str:
    peers = _peers(results.speed("compiled"))
    fast, slow = ({row["case"]: row for row in results.speed(build)["summary"]} for build in _BUILDS)
    rows: list[tuple[str, ...]] = [
        (
            _label(case),
            _ratio(fast[case]),
            _ratio(slow[case]),
            f"{_number(fast[case]['node_cpu_us'])} / {_number(fast[case]['redis_cpu_us'])}",
            f"{fast[case]['node_p99_ms']:.1f} / {fast[case]['redis_p99_ms']:.1f}",
            peers[fast[case]["peer"]],
        )
        for case in _CASES
    ]
    means = (geometric_mean(build[case]["throughput_ratio"]["median"] for case in _CASES) for build in (fast, slow))
    rows.append(("geometric mean", *(f"**{mean:.2f}**" for mean in means), "", "", ""))
    headings = ("CPU in µs: compiled / peer", "p99 latency in ms: compiled / peer", "fastest peer")
    return table(("case", *_BUILDS, *headings), rows)


def libraries(results: Results) -> str:
    result = results.newest(lambda result: len(result.get("libraries", ())) == len(LIBRARIES))
    peers = _peers(result)

    def cells(row: Result) -> tuple[str, ...]:
        times = (_number(median(row["cpu_us"][server])) for server in ("node", *peers))
        return row["load"], f"{row['ratio']['median']:.2f}", *times

    mean = ("geometric mean of all", f"**{result['libraries_mean']:.2f}**", *[""] * (len(peers) + 1))
    return table(("load", "ratio", "CPU in µs: Trivet", *peers.values()), [*map(cells, result["libraries"]), mean])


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


def durable(results: Results) -> str:
    result = results.newest(lambda result: "durable" in result)
    peers = _peers(result)
    rows = (
        (
            _label(row["case"]),
            *(f"{round(row[name], -1):,.0f}" for name in ("node_requests_per_s", "redis_requests_per_s")),
            _ratio(row),
            peers[row["peer"]],
        )
        for row in result["durable"]
    )
    return table(("requests a second", "Trivet", "peer", "ratio", "fastest peer"), rows)


def failovers(results: Results) -> str:
    result = results.newest(lambda result: "gaps_s" in result)
    peers = _peers(result)
    headings, *rows = gap_cells({peers.get(client, client): row for client, row in result["gaps_s"].items()})
    return table(headings, rows)


def delays(results: Results) -> str:
    result = results.newest(lambda result: "delays" in result)
    servers = {"node": "Trivet", **_peers(result)}
    cells: dict[str, dict[str, str]] = {}
    for row in result["delays"]:
        cells.setdefault(row["work"], {})[row["server"]] = f"{row['duration_ms']:,.0f} / {row['longest_wait_ms']:,.0f}"
    rows = ((work, *(row.get(name, "") for name in servers)) for work, row in cells.items())
    return table(("duration / longest wait, in ms", *servers.values()), rows)


def all_data(results: Results) -> str:
    result = results.newest(lambda result: "all_data" in result)
    peers = _peers(result)
    rows = (
        (
            row["work"],
            f"{row['node_cpu_s']:.2f}",
            f"{row['reference']} of {peers[row['peer']]}: {row['peer_cpu_s']:.2f}",
            f"{row['ratio']:.1f}",
        )
        for row in result["all_data"]
    )
    return table(("work", "CPU seconds", "compared with", "ratio"), rows)


def _number(value: float) -> str:
    """Return two significant digits, or all before the point."""
    return f"{value:,.0f}" if value >= 9.95 else f"{value:#.2g}"


def clients(results: Results) -> str:
    cells = results.figures("client_cpu_us")
    loads = list(next(iter(cells.values())))
    rows = ((name, *(_number(median(row[load])) for load in loads)) for name, row in cells.items())
    return table(("CPU time in µs", *loads), rows)


def features(results: Results) -> str:
    result = results.newest(lambda result: {row["scene"] for row in result.get("features", ())} == set(INTERFACES))
    headings, *rows = feature_cells([Row(**row) for row in result["features"]])
    return table(headings, rows)


def growth(results: Results) -> str:
    """Return each command once, with the ratio of its worst case."""
    result = results.newest(lambda result: {row["scene"] for row in result.get("growth", ())} >= _SCENES)
    worst: dict[str, float] = {}
    for row in sorted(result["growth"], key=lambda row: -row["ratio"]):
        if row["ratio"] > RATIO_MAX and (command := re.match(r"[A-Z][A-Z._]+(?: [A-Z-]{3,}\b)?", row["case"])):
            worst.setdefault(command[0], row["ratio"])
    return textwrap.fill(", ".join(f"`{command}` {_number(ratio)}" for command, ratio in worst.items()), 160) + "\n"


def documents(results: Results) -> str:
    rows = (
        (
            row["case"],
            f"{_number(row['node'])} {row['unit']}",
            f"{row['reference_name']}: {_number(row['reference'])}",
            f"{row['node'] / row['reference']:.2f}",
        )
        for row in results.newest(lambda result: "documents" in result)["documents"]
        if " 10,000 " not in row["case"]
    )
    return table(("case", "cost on the node", "reference", "node / reference"), rows)


def main(folder: Path) -> None:
    results, text = Results(folder), PAGE.read_text()
    of_nodes = (leading, libraries, documents, memory, all_data, delays, synchronous, durable, failovers)
    for make in (*of_nodes, features, growth, clients):
        try:
            rows = make(results)
        except NoResult:
            sys.stderr.write(f"{folder} has no result for the table '{make.__name__}'\n")
            continue
        [former] = re.findall(rf"<!-- {make.__name__} -->\n.*?<!-- end -->", text, re.DOTALL)
        text = text.replace(former, f"<!-- {make.__name__} -->\n\n{rows}\n<!-- end -->")
    PAGE.write_text(text)


if __name__ == "__main__":
    main(Path(sys.argv[1] if sys.argv[1:] else "bench-results"))
