"""Fixtures for several folders of tests, which tests are long, their order, and summaries."""

import fcntl
import gc
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import pytest

from tests.support.amount import COMPARED_COMMANDS
from tests.support.processes import ServerProcess, require_redis_server, start_redis_server
from trivet_node.version import BUILD

_TESTS: Final = Path(__file__).parent
# Tests whose paths begin like this get the marker `long`, so `make test` leaves them out.
_LONG: Final = (
    "crashes/",
    "differential/",
    "docker/",
    "installation/",
    "interop/",
    "kubernetes/",
    "manual/",
    "operation/",
    "releases/",
    "simulation/sync/test_omitted_rules.py",
    "processes/deploy/drills/test_application.py",
    "processes/deploy/drills/test_clocks.py",
    "processes/deploy/test_bench.py",
    "processes/deploy/test_demo.py",
    "processes/deploy/test_hosts_and_zones.py",
    "processes/deploy/test_out_of_reach.py",
    "processes/deploy/test_portable.py",
    "processes/deploy/test_pytest_plugin.py",
    "processes/deploy/test_starts.py",
    "processes/deploy/test_tour.py",
    "processes/deploy/test_up.py",
)
# The exceptions: `make test` runs some tests of each kind.
_QUICK: Final = (
    "differential/test_server_commands.py",
    "differential/test_transactions.py",
    "interop/test_clients.py",
)
# tests/run.py runs the long tests of these folders only compiled, unless they have the marker `interpreted`.
_ALSO_COMPILED: Final = ("simulation/", "unit/node/", "unit/wire/")
# Folders with slow files. They run first, so that the test processes end at about the same time.
_FIRST_FOLDERS: Final = (
    "installation/",
    "releases/",
    "operation/",
    "manual/",
    "simulation/",
    "interop/",
    "differential/",
    "client/",
    "processes/deploy/",
    "processes/",
)
_SLOW_FILE_S: Final = 10
_SHOWN_LOGS: Final = 9
_SHOWN_LINES: Final = 20


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "release: an expensive variant, which only `make test-release` runs")


def _is_long(path: Path) -> bool:
    name = path.relative_to(_TESTS).as_posix()
    return name.startswith(_LONG) and name not in _QUICK


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import a file if `make test` would leave out all its tests."""
    is_quick_run = config.option.markexpr == "not long"
    return True if is_quick_run and collection_path.suffix == ".py" and _is_long(collection_path) else None


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector):
    """Let one process at a time import a file. So in a fresh clone only the first worker compiles it."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    # Nearly all objects of an import stay.
    gc.freeze()
    with collector.path.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


# `-m` selects tests in the same hook.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the long tests, and put the folders with slow files first."""
    ranks, cases = {}, Counter()
    for item in items:
        path = item.path.relative_to(_TESTS).as_posix()
        if _is_long(item.path) or item.get_closest_marker("release"):
            item.add_marker(pytest.mark.long)
        elif (sweep := item.get_closest_marker("sweep")) and not item.get_closest_marker("long"):
            if cases[path, item.originalname] % sweep.args[0]:
                item.add_marker(pytest.mark.long)
            cases[path, item.originalname] += 1
        if path.startswith(_ALSO_COMPILED):
            item.add_marker(pytest.mark.also_compiled)
        ranks[item] = next(rank for rank, folder in enumerate((*_FIRST_FOLDERS, "")) if path.startswith(folder))
    items.sort(key=ranks.__getitem__)


def pytest_collection_finish():
    """Hide the collected tests from the garbage collector. Each visit of them stalls a test for 0.2 s or more."""
    gc.collect()
    gc.freeze()


def pytest_runtest_setup(item):
    if item.get_closest_marker("interpreted") and BUILD == "compiled":
        pytest.skip("compiled functions cannot be replaced")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Add the last lines of the logs in `tmp_path` to the report of a failed test: CI does not keep the files."""
    report = yield
    if report.failed and (folder := (item.funcargs or {}).get("tmp_path")):
        for path in sorted(folder.rglob("*.log"))[:_SHOWN_LOGS]:
            with suppress(OSError):
                lines = path.read_text(errors="replace").splitlines()[-_SHOWN_LINES:]
                report.sections.append((str(path.relative_to(folder)), "\n".join(lines)))
    return report


def pytest_terminal_summary(terminalreporter: "pytest.TerminalReporter") -> None:
    """Print the slow files, and how many commands all test processes have compared with redis-server."""
    passed = terminalreporter.stats.get("passed", [])
    seconds: Counter[str] = Counter()
    # Reports about the set-up and the end of fixtures have no category.
    for report in (*passed, *terminalreporter.stats.get("", [])):
        seconds[report.fspath] += report.duration
    for path, duration in seconds.most_common():
        if duration >= _SLOW_FILE_S:
            terminalreporter.write_line(f"{duration:6.1f} s  {path}")
    numbers = [value for report in passed for name, value in report.user_properties if name == COMPARED_COMMANDS]
    if numbers:
        terminalreporter.write_line(f"{sum(numbers)} commands compared with redis-server in {len(numbers)} sequences")


@pytest.fixture(scope="session")
def redis_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """One real redis-server for the whole run; tests leave its configuration as they found it."""
    require_redis_server()
    with start_redis_server(tmp_path_factory.mktemp("redis")) as server:
        yield server


@pytest.fixture
def own_redis_server(tmp_path: Path) -> Iterator[ServerProcess]:
    """A real redis-server for one test, which may change it freely."""
    require_redis_server()
    with start_redis_server(tmp_path) as server:
        yield server


@pytest.fixture(scope="session")
def redis_cluster_node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A real redis-server in cluster mode that serves no slot."""
    require_redis_server()
    with start_redis_server(tmp_path_factory.mktemp("redis-cluster-node"), "--cluster-enabled", "yes") as server:
        yield server
