"""The marker trivet_seeds and its options, as users run them; the examples and the guide."""

import re
import shutil
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.support.amount import scaled
from tests.support.manual import examples
from tests.support.pytest_project import PytestProject

ROOT = Path(__file__).parents[4]
pytestmark = pytest.mark.long

IMPORTS = """
import time, unittest
import pytest
from redis import Redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry

def note(*words):
    with open("notes", "a") as file:
        print(*words, file=file)

def count(server, times=10):
    with Redis.from_url(server.url, retry=Retry(ConstantBackoff(0.1), 100)) as redis:
        with server.chaos(kinds=["lost_reply", "lost_request"], rate=0.5):
            for _ in range(times):
                redis.incr("charges")
        return int(redis.get("charges"))
"""
# It needs two lost replies.
FAILING = f"""{IMPORTS}
@pytest.mark.trivet_seeds(50)
def test_counter(trivet_server, trivet_seed):
    note(trivet_seed)
    print("output of a run")
    counted = count(trivet_server)
    assert counted < 12 or trivet_seed < 2

def test_next(): pass
"""


@pytest.fixture
def project(tmp_path):
    return PytestProject(tmp_path)


def notes(project):
    path = project.folder / "notes"
    lines = path.read_text().splitlines()
    path.unlink()
    return lines


def story(output):
    return re.findall(r"^[ >]+\d+\.\d{3} s  .*", output, re.M)


def test_a_failure_is_shrunk_told_and_replayed(project):
    output = project.run(FAILING, "--junitxml=junit.xml", "--trivet-report", "pages")
    assert "1 failed, 1 passed" in output
    assert re.search(r"Of its \d+ faults, it needs 2\.", output)
    assert output.count("its reply was lost") == 2
    assert output.count("output of a run\n") == 1
    assert "cannot be repeated" not in output
    test, value = re.search(r"Replay: python -m pytest (\S+) --trivet-seed (\d+:\d+,\d+)", output).groups()
    failed, _ = ElementTree.parse(project.folder / "junit.xml").iter("testcase")
    assert "its reply was lost" in failed.find("failure").text
    assert failed.find("properties/property").attrib == {"name": "trivet_seed", "value": value}
    assert "its reply was lost" in Path(re.search(r"Timeline: (.*)", output)[1]).read_text()
    assert notes(project)[:3] == ["0", "1", "2"]

    assert story(project.run(FAILING, test, "--trivet-seed", value)) == story(output)
    assert notes(project) == [value.partition(":")[0]]
    assert "Seed 5 had no fault at command 9999" in project.run(FAILING, test, "--trivet-seed", "5:9999")


@pytest.mark.release
@pytest.mark.parametrize("how", ["check(counted)", "trio.run(in_a_task, counted)"])
def test_shrinking_does_not_end_at_another_failure(project, how):
    """Without faults, the same line of the test fails, but for another reason."""
    (project.folder / "checks.py").write_text("""
import trio

def check(counted):
    assert counted <= 10, "charged twice"
    assert counted > 10, "another reason"

async def in_a_task(counted):
    async def task(): check(counted)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(task)
""")
    output = project.run(f"""{IMPORTS}
from checks import check, in_a_task, trio

@pytest.mark.trivet_seeds(1)
def test_it(trivet_server):
    counted = count(trivet_server)
    {how}
""")
    assert re.search(r"Of its \d+ faults, it needs 1\.", output), output
    assert set(re.findall("AssertionError: (charged twice|another reason)", output)) == {"charged twice"}


@pytest.mark.release
def test_the_debugger_stops_once_at_the_shrunk_failure(project):
    (project.folder / "debugger.py").write_text(
        "import pdb\nclass Debugger(pdb.Pdb):\n"
        "    def cmdloop(self): print('stopped at', self.curframe.f_locals['counted'])"
    )
    output = project.run(FAILING, "--pdb", "--pdbcls=debugger:Debugger", "-x")
    assert re.findall(r"stopped at \d+", output) == ["stopped at 12"]
    assert "1 failed in" in output


@pytest.mark.release
def test_seeds_run_in_the_workers_of_xdist(project):
    output = project.run(FAILING, "-n", "1")
    assert "Replay: python -m pytest " in output
    assert "1 failed, 1 passed" in output
    assert output.count("its reply was lost") == 2


def test_each_seed_has_new_servers_and_fixtures_and_the_simulation_ends_with_the_test(project):
    tests = """
REAL_SLEEP = time.sleep

@pytest.fixture(scope="module")
def shared():
    note("shared")
    yield
    note("shared ends")

@pytest.fixture(scope="session")
def redis(trivet_server):
    with Redis.from_url(trivet_server.url) as client:
        yield client
        note("last count", client.incr("runs"))

def test_before(trivet_server, redis):
    assert trivet_server.backend.name == "embedded"

@pytest.mark.trivet_seeds(2)
class TestSeeds:
    def test_method(self, shared, redis, tmp_path, trivet_server, trivet_seed):
        assert not hasattr(self, "used") and not list(tmp_path.iterdir())
        self.used = (tmp_path / "used").touch()
        time.sleep(1000)
        note(trivet_server.backend.name, trivet_seed, redis.incr("runs"))

class Case(unittest.TestCase):
    @pytest.fixture(autouse=True)
    def servers(self, request):
        self.server = request.getfixturevalue("trivet_server")

    @pytest.mark.trivet_seeds(count=2)
    def test_case(self):
        note("case", self.server.seed)

def test_after(request):
    assert time.sleep is REAL_SLEEP
"""
    assert "4 passed" in project.run(IMPORTS + tests, "-o", "trivet_server=embedded")
    seeds = ["simulated 0 1", "last count 2", "simulated 1 1", "last count 2"]
    assert notes(project) == ["last count 1", "shared", *seeds, "case 0", "case 1", "shared ends"]


@pytest.mark.release
def test_skips_expected_failures_errors_and_wrong_markers_are_reported_once(project):
    tests = """
pytestmark = pytest.mark.trivet_seeds(4)

@pytest.fixture
def broken(trivet_seed):
    yield
    assert trivet_seed != 1

@pytest.mark.skip
def test_skipped(trivet_server): pass

@pytest.mark.xfail(strict=True)
def test_expected(trivet_server, trivet_seed): assert trivet_seed != 2

@pytest.mark.xfail(strict=True)
def test_unexpected(trivet_server): pass

def test_teardown(broken): pass

def test_without_faults(trivet_server): assert count(trivet_server) < 10

@pytest.mark.trivet_seeds("many")
def test_wrong(trivet_server): pass
"""
    output = project.run(IMPORTS + tests)
    assert "2 failed, 1 passed, 1 skipped, 1 xfailed, 2 errors" in output
    assert "test_teardown --trivet-seed 1\n" in output
    assert "It fails without any fault, too." in output
    assert "--trivet-seed 0:none" in output
    assert "the marker trivet_seeds takes a number from 1" in output


@pytest.mark.release
def test_a_run_that_does_not_repeat_says_why(project):
    tests = """
import subprocess
RUNS = []

@pytest.mark.trivet_seeds(2)
def test_memory(trivet_server):
    RUNS.append(count(trivet_server))
    assert len(RUNS) > 1

@pytest.mark.trivet_seeds(2)
def test_process(trivet_server):
    subprocess.run(["true"])
    assert count(trivet_server) < 10
"""
    output = project.run(IMPORTS + tests)
    assert "2 failed" in output
    assert "cannot be repeated exactly. A second one has passed" in output
    assert "cannot be repeated exactly. A subprocess was started" in output


@pytest.mark.release
def test_options_choose_the_seeds_and_the_servers(project):
    tests = f"""{IMPORTS}
@pytest.mark.trivet_seeds(5)
def test_it(trivet_server, trivet_seed):
    note(trivet_server.backend.name, trivet_seed, Redis.from_url(trivet_server.url).incr("runs"))
"""
    assert "1 passed" in project.run(tests, "--trivet-server", "embedded")
    assert notes(project) == ["embedded 0 1", "embedded 1 1", "embedded 2 1"]
    assert "1 passed" in project.run(tests, "--trivet-seeds", "2", "--trivet-fresh-seeds")
    first, second = (int(line.split()[1]) for line in notes(project))
    assert second == first + 1 > 5
    assert "--trivet-seed takes a number" in project.run(tests, "--trivet-seed", "3:x")
    assert "--trivet-seeds takes a number from 1" in project.run(tests, "--trivet-seeds", "0")


@pytest.mark.release
def test_a_test_without_the_marker_gets_its_story_too(project):
    tests = f"{IMPORTS}\ndef test_it(trivet_server): assert count(trivet_server, 50) == 50"
    output = project.run(tests, "--trivet-server", "embedded")
    assert "its reply was lost" in output
    assert "Only the simulation repeats a run exactly." in output


@pytest.mark.release
def test_simulated_tests_without_the_marker_draw_ids_of_their_own(project):
    tests = f"""{IMPORTS}
import uuid
@pytest.mark.parametrize("number", range(2))
def test_it(trivet_server, number): note(uuid.uuid4())
"""
    for _ in range(2):
        assert "2 passed" in project.run(tests, "--trivet-server", "simulated")
    first, second, *again = notes(project)
    assert first != second
    assert again == [first, second]


@pytest.mark.release
def test_a_seed_that_fails_without_an_exception_fails_the_test(project):
    (project.folder / "conftest.py").write_text("""
import pytest
@pytest.hookimpl(hookwrapper=True, trylast=True)
def pytest_runtest_makereport(item, call):
    report = (yield).get_result()
    if call.when == "call" and item.funcargs["trivet_seed"] == 1:
        report.outcome, report.longrepr = "failed", "a soft assertion"
""")
    output = project.run(f"{IMPORTS}\n@pytest.mark.trivet_seeds(3)\ndef test_it(trivet_server, trivet_seed): pass")
    assert "1 failed" in output
    assert "failed with seed 1" in output


@pytest.mark.release
def test_each_seed_has_the_whole_timeout_and_one_that_hangs_is_not_shrunk(project):
    tests = f"""{IMPORTS}
import _signal as signal

@pytest.mark.timeout(100)
@pytest.mark.trivet_seeds(5)
def test_it(trivet_server, trivet_seed):
    note(trivet_seed, signal.getitimer(signal.ITIMER_REAL)[0] > 50)
    count(trivet_server)
    signal.setitimer(signal.ITIMER_REAL, 0.01 if trivet_seed == 2 else 49)
    while trivet_seed == 2:
        pass
"""
    assert "Timeout" in project.run(tests, "-p", "pytest_timeout")
    assert notes(project) == ["0 True", "1 True", "2 True", "2 True"]


@pytest.mark.release
@pytest.mark.parametrize(
    ("plugin", "marker", "backend"),
    [
        ("pytest_trio.plugin", "trio", "trio"),
        ("anyio.pytest_plugin", "anyio", "asyncio"),
        ("pytest_asyncio.plugin", "asyncio", "asyncio"),
    ],
)
def test_async_tests_and_fixtures_run_for_each_seed(project, plugin, marker, backend):
    tests = f"""{IMPORTS}
from trivet_client import Client

@pytest.fixture
def anyio_backend(): return {backend!r}

@pytest.fixture
async def client(trivet_server):
    async with Client.from_url(trivet_server.url) as client:
        yield client

@pytest.mark.{marker}
@pytest.mark.trivet_seeds(20)
async def test_it(trivet_server, client, trivet_seed):
    async with trivet_server.chaos(kinds=["lost_reply"], rate=0.5 if trivet_seed > 1 else 0):
        for _ in range(10):
            await client.incr("charges")
"""
    output = project.run(tests, "-p", plugin, *(["--asyncio-mode=auto"] if marker == "asyncio" else []))
    assert "1 failed" in output
    assert output.count("its reply was lost") == 1
    assert "cannot be repeated" not in output


@pytest.mark.release
@pytest.mark.parametrize(
    ("name", "sign"),
    [
        ("counter", r"the client sent .* again"),
        ("lock", r"(?s)SET lock (ada|bob) .*returned OK.*SET lock (?!\1)\w+ [^\n]*returned OK"),
        ("jobs", r"had its last writes|was cut off"),
    ],
)
def test_each_example_fails_and_passes_when_it_is_mended(project, name, sign):
    shutil.copytree(ROOT / "examples/seeds", project.folder, dirs_exist_ok=True)
    command = sys.executable, "-m", "pytest", f"test_{name}.py"
    output = project.run_command(*command, "-k", "not mended")
    assert "1 failed" in output
    assert "cannot be repeated" not in output
    assert re.search(sign, output)
    assert "1 passed" in project.run_command(*command, "-k", "mended", "--trivet-seeds", str(scaled(1)))


def test_the_guides_script_prints_its_story(project):
    (script,) = examples("docs/seeds.md", "python", "Without pytest")
    assert "its reply was lost" in project.run_command(sys.executable, "-c", script)
