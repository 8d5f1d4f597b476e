"""Fixtures for several folders of tests, their selection by tests/tiers.py, their order, and summaries."""

import functools
import gc
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import Final

import pytest

from tests import tiers, timing
from tests.support import programs, systems, tools
from tests.support.amount import COMPARED_COMMANDS
from tests.support.processes import ServerProcess, require_redis_server, start_redis_server
from trivet_wire.build import BUILD

_TESTS: Final = Path(__file__).parent
# Folders with slow files. They run first, so that the test processes end at about the same time.
_FIRST_FOLDERS: Final = (
    "windows/",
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
# The tests of these directories need not declare their outside programs one by one.
_BESIDE_REDIS: Final = ("differential/", "docker/", "interop/", "operation/")
_WITH_WHOLE_PATH: Final = ("docker/", "installation/", "kubernetes/", "machines/")
_SHOWN_LOGS: Final = 9
_SHOWN_LINES: Final = 20
_CPU_S: Final = pytest.StashKey[float]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--stage", choices=tiers.STAGES, help="run the tests of one stage of tests/tiers.py")
    parser.addoption("--area", help="run the tests with this word in their path or name; without --stage, up to `long`")
    parser.addoption("--up-to", choices=tiers.TIERS, help="omit the tests of later tiers")
    parser.addoption("--resume", action="store_true", help="omit the files that passed in the last run of --stage")


def pytest_configure(config: pytest.Config) -> None:
    for tier in tiers.TIERS[1:]:
        config.addinivalue_line("markers", f"{tier}: the test runs in the {tier} tier")
    config.addinivalue_line("markers", "alone: the test is for a release, and no other test runs meanwhile")
    config.addinivalue_line("markers", "interpreted: it replaces functions or tests only interpreted code")
    # With the default of 700 objects, the garbage collector takes 7% of the time.
    gc.set_threshold(10_000, 5, 5)
    config.pluginmanager.register(programs.PLUGIN)
    config.pluginmanager.register(systems)
    if not hasattr(config, "workerinput"):
        stage = config.getoption("stage", None)
        config.pluginmanager.register(timing.Times(stage))
        if stage and not config.option.collectonly and not config.option.area:
            config.pluginmanager.register(timing.PassedTests(stage, resumes=config.option.resume))


@functools.cache
def _name_of(path: Path) -> str:
    return path.relative_to(_TESTS).as_posix()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import a file that has no tests for the stage or the area."""
    stage, area = config.getoption("stage", None), config.getoption("area", None)
    if collection_path.match("test_*.py"):
        path = _name_of(collection_path)
        if (stage and stage not in tiers.possible_stages(path)) or (area and not tiers.is_in_area(area, path)):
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
        tools.wait_for_lock(file)
        return (yield)


def _is_chosen(item: pytest.Item, traits: set[str], stage: str | None, area: str | None) -> bool:
    path = _name_of(item.path)
    if (latest := item.config.getoption("up_to", None)) and tiers.TIERS.index(item.tier) > tiers.TIERS.index(latest):
        return False
    if area and not tiers.is_in_area(area, path, item.originalname):
        return False
    if stage:
        return stage in tiers.stages_of(path, traits)
    return not area or (item.tier in ("quick", "long") and not path.startswith(tiers.CONTAINERS))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Give each test its tier, keep the chosen tests, and put the folders with slow files first."""
    stage, area = config.getoption("stage", None), config.getoption("area", None)
    ranks = {}
    for item in items:
        path, traits = _name_of(item.path), tiers.traits_of(item)
        item.tier = tiers.tier_of(traits)
        if item.tier != "quick" and path.startswith(_BESIDE_REDIS):
            item.add_marker(pytest.mark.needs("redis-server"))
        if path.startswith(_WITH_WHOLE_PATH):
            item.add_marker("whole_path")
        if _is_chosen(item, traits, stage, area):
            ranks[item] = next(rank for rank, folder in enumerate((*_FIRST_FOLDERS, "")) if path.startswith(folder))
    if stage and config.option.resume:
        # The tests of a file can share servers, so a file is repeated whole.
        passed = timing.PassedTests.of(stage)
        unfinished = {item.path for item in ranks if item.nodeid not in passed}
        ranks = {item: rank for item, rank in ranks.items() if item.path in unfinished}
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
    """`with time_limit(seconds):` asserts a speed in the stages whose tests run alone."""

    @contextmanager
    def limit(seconds: float) -> Iterator[None]:
        started_s = time.monotonic()
        yield
        if (pytestconfig.getoption("stage", None) or "").endswith("-alone"):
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
