"""Plugins of pytest that record a run in build/times: where the time has gone, and which tests have passed."""

import os
import sys
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

DIRECTORY: Final = Path(__file__).resolve().parents[1] / "build/times"
_SLOW_FILE_S: Final = 10


def write_table(name: str, rows: Iterable[tuple[float, float, str]]) -> None:
    """Write rows of elapsed seconds, CPU seconds and a name to build/times/NAME.tsv."""
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    lines = [f"{elapsed_s:.2f}\t{cpu_s:.2f}\t{what}\n" for elapsed_s, cpu_s, what in rows]
    (DIRECTORY / f"{name}.tsv").write_text("".join(["elapsed_s\tcpu_s\tname\n", *lines]))


def machine_cpu_s() -> float:
    """Return for how long the processors of this machine have been busy."""
    import psutil  # noqa: PLC0415 (tests/run.py imports this module before it has installed anything)

    times = psutil.cpu_times()
    return times.user + times.nice + times.system


def cpu_s() -> float:
    """Return the CPU time of this process and its descendants. Without Linux, only the ended children count."""
    ticks = _ticks_below(os.getpid()) if sys.platform == "linux" else 0
    return sum(os.times()[:4]) + (ticks and ticks / os.sysconf("SC_CLK_TCK"))


def _ticks_below(pid: int) -> int:
    # psutil would read the status of all processes of the machine, for each test.
    ticks = 0
    with suppress(OSError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            for child in Path(f"/proc/{pid}/task/{thread}/children").read_text().split():
                # utime, stime, cutime and cstime in proc(5).
                times = Path(f"/proc/{child}/stat").read_bytes().rpartition(b")")[2].split()[11:15]
                ticks += sum(map(int, times)) + _ticks_below(int(child))
    return ticks


class Times:
    """Adds up the reports of the tests, which can come from other processes."""

    def __init__(self, stage: str | None) -> None:
        self._stage = stage
        self._elapsed_s: Counter[str] = Counter()
        self._cpu_s: Counter[str] = Counter()

    def pytest_runtest_logreport(self, report) -> None:
        for name in {report.nodeid, report.fspath}:
            self._elapsed_s[name] += report.duration
            # tests/conftest.py adds it to the report.
            self._cpu_s[name] += getattr(report, "cpu_s", 0)

    def pytest_terminal_summary(self, terminalreporter) -> None:
        rows = [(elapsed_s, self._cpu_s[name], name) for name, elapsed_s in self._elapsed_s.most_common()]
        files = [row for row in rows if "::" not in row[2]]
        for elapsed_s, used_s, name in files:
            if elapsed_s >= _SLOW_FILE_S:
                terminalreporter.write_line(f"{elapsed_s:6.1f} s  {used_s:6.1f} s of CPU  {name}")
        # `--collect-only` runs no test, and must not erase the tables of the last run.
        if self._stage and rows:
            write_table(f"{self._stage}-files", files)
            write_table(f"{self._stage}-tests", (row for row in rows if "::" in row[2]))


class PassedTests:
    """Notes each passed test of a stage at once, so that even a killed run can resume."""

    def __init__(self, stage: str, *, resumes: bool) -> None:
        DIRECTORY.mkdir(parents=True, exist_ok=True)
        self._path = self.path_of(stage)
        self._failed: set[str] = set()
        if not resumes:
            self._path.unlink(missing_ok=True)

    @staticmethod
    def path_of(stage: str) -> Path:
        return DIRECTORY / f"{stage}.outcomes"

    @staticmethod
    def of(stage: str) -> set[str]:
        """Return the tests of a stage whose latest run has passed. A skipped test may have its program by now."""
        path = PassedTests.path_of(stage)
        lines = path.read_text().splitlines() if path.exists() else []
        outcomes = {name: outcome for outcome, _, name in (line.partition(" ") for line in lines)}
        return {name for name, outcome in outcomes.items() if outcome == "passed"}

    def pytest_runtest_logreport(self, report) -> None:
        if report.failed or (report.skipped and not hasattr(report, "wasxfail")):
            self._failed.add(report.nodeid)
        if report.failed or report.when == "teardown":
            with self._path.open("a") as file:
                file.write(f"{'failed' if report.nodeid in self._failed else 'passed'} {report.nodeid}\n")
