"""Fixtures for several folders of tests, their selection by tests/tiers.py, their order, and summaries."""

import fcntl
import functools
import gc
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import Final

import pytest

from tests import tiers, timing
from tests.support import programs
from tests.support.amount import COMPARED_COMMANDS
from tests.support.processes import ServerProcess, require_redis_server, start_redis_server
from trivet_wire.build import BUILD

_TESTS: Final = Path(__file__).parent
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
_SHOWN_LOGS: Final = 9
_SHOWN_LINES: Final = 20
_CPU_S: Final = pytest.StashKey[float]()


def pytest_addoption(parser: pytest.Parser) -> None:
    stages = [stage.value for stage in tiers.Stage]
    parser.addoption("--stage", choices=stages, help="run the tests of one stage of tests/tiers.py")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "release: an expensive variant, which only `make test-release` runs")
    config.addinivalue_line("markers", "variants: after its first case, the long ones get the marker `release`")
    config.addinivalue_line("markers", "sample(n): of its long cases, all but each nth get the marker `release`")
    config.addinivalue_line("markers", "other_python: the release tier repeats this file on a newer Python")
    config.addinivalue_line("markers", "heavy: this file of the release tier saturates the machine, so it runs alone")
    config.addinivalue_line("markers", "benchmark: it uses the fixture `time_limit`")
    # With the default of 700 objects, the garbage collector takes 7% of the time.
    gc.set_threshold(10_000, 5, 5)
    config.pluginmanager.register(programs.PLUGIN)
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(timing.Times(config.getoption("stage", None)))


@functools.cache
def _name_of(path: Path) -> str:
    return path.relative_to(_TESTS).as_posix()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import a file that has no tests for the stage."""
    stage = config.getoption("stage", None)
    if stage and collection_path.suffix == ".py" and stage not in tiers.possible_stages(_name_of(collection_path)):
        return True
    return None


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
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Mark each test with its tier, keep those of the stage, and put the folders with slow files first."""
    stage = config.getoption("stage", None)
    ranks, cases, long_cases, varied = {}, Counter(), Counter(), set()
    for item in items:
        path = _name_of(item.path)
        given = {marker.name for marker in item.iter_markers()}
        markers = given | tiers.file_markers(path)
        if "time_limit" in item.fixturenames:
            markers.add("benchmark")
        if "variants" in markers and "release" not in markers:
            if (path, item.originalname) in varied and "long" in markers:
                markers.add("release")
            varied.add((path, item.originalname))
        if "release" in markers:
            markers.add("long")
        if "sweep" in markers and "long" not in markers:
            if cases[path, item.originalname] % item.get_closest_marker("sweep").args[0]:
                markers.add("long")
            cases[path, item.originalname] += 1
        if "sample" in markers and "long" in markers and "release" not in markers:
            if long_cases[path, item.originalname] % item.get_closest_marker("sample").args[0]:
                markers.add("release")
            long_cases[path, item.originalname] += 1
        for name in markers - given:
            item.add_marker(name)
        if "long" in markers and path.startswith(tiers.BESIDE_REDIS):
            item.add_marker(pytest.mark.needs("redis-server"))
        if not stage or stage in tiers.stages_of(path, markers):
            ranks[item] = next(rank for rank, folder in enumerate((*_FIRST_FOLDERS, "")) if path.startswith(folder))
    config.hook.pytest_deselected(items=[item for item in items if item not in ranks])
    items[:] = sorted(ranks, key=ranks.__getitem__)


def pytest_collection_finish():
    """Hide the collected tests from the garbage collector. Each visit of them stalls a test for 0.2 s or more."""
    gc.collect()
    gc.freeze()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    item.stash[_CPU_S] = timing.cpu_s()
    if item.get_closest_marker("interpreted") and BUILD == "compiled":
        pytest.skip("compiled functions cannot be replaced")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Add the CPU time. If the test has failed, add the ends of the logs in `tmp_path`: CI does not keep the files."""
    report = yield
    if report.when == "teardown" and _CPU_S in item.stash:
        report.cpu_s = timing.cpu_s() - item.stash[_CPU_S]
    if report.failed and (folder := (item.funcargs or {}).get("tmp_path")):
        for path in sorted(folder.rglob("*.log"))[:_SHOWN_LOGS]:
            with suppress(OSError):
                lines = path.read_text(errors="replace").splitlines()[-_SHOWN_LINES:]
                report.sections.append((str(path.relative_to(folder)), "\n".join(lines)))
    return report


def pytest_terminal_summary(terminalreporter: "pytest.TerminalReporter") -> None:
    """Print how many commands all test processes have compared with redis-server."""
    passed = terminalreporter.stats.get("passed", [])
    numbers = [value for report in passed for name, value in report.user_properties if name == COMPARED_COMMANDS]
    if numbers:
        terminalreporter.write_line(f"{sum(numbers)} commands compared with redis-server in {len(numbers)} sequences")


@pytest.fixture
def time_limit(pytestconfig: pytest.Config) -> Callable[[float], AbstractContextManager[None]]:
    """`with time_limit(seconds):` asserts a speed in `--stage benchmarks`, which has the machine for itself."""

    @contextmanager
    def limit(seconds: float) -> Iterator[None]:
        started_s = time.monotonic()
        yield
        if pytestconfig.getoption("stage", None) == tiers.Stage.BENCHMARKS:
            assert time.monotonic() - started_s < seconds

    return limit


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
