"""The progress of a search with trivet_seeds, in a pseudo-terminal."""

import re
import sys

import pytest

from tests.support.pytest_project import PytestProject

pytestmark = pytest.mark.release

PASSING = """
import pytest

@pytest.mark.trivet_seeds(3)
def test_passes(): print("output of a run")
"""
FAILING = """
import pytest
from redis import Redis
from redis.backoff import NoBackoff
from redis.retry import Retry

@pytest.mark.trivet_seeds(9)
def test_fails(trivet_server, trivet_seed):
    with Redis.from_url(trivet_server.url, retry=Retry(NoBackoff(), 100)) as redis:
        with trivet_server.chaos(kinds=["lost_reply"], rate=0.5):
            counts = [redis.incr("charges") for _ in range(10)]
    assert counts[-1] == 10 or trivet_seed < 2
"""
# It makes room below the cursor, saves the cursor, replaces the next line, and restores the cursor.
UPDATE = re.compile(r"\x1bD\x1b\[A\x1b7\x1b\[E(.*?)\x1b\[K\x1b8")


def in_terminal(project, tests, *options, term="xterm"):
    (project.folder / "test_shop.py").write_text(tests)
    spawn = (sys.executable, "-c", "import pty, sys; pty.spawn(sys.argv[1:])")
    pytest_command = (sys.executable, "-m", "pytest", "-q", "--color=no", *options)
    return project.run_command(*spawn, "env", f"TERM={term}", "COLUMNS=80", *pytest_command)


@pytest.fixture
def project(tmp_path):
    return PytestProject(tmp_path)


def test_a_terminal_shows_the_seeds_and_the_shrinking_and_ends_with_the_usual_output(project):
    output = in_terminal(project, PASSING + FAILING)
    shown = UPDATE.findall(output)
    assert shown[:4] == ["0 of 3 seeds done", "1 of 3 seeds done", "2 of 3 seeds done", ""]
    assert shown[4:7] == ["0 of 9 seeds done", "1 of 9 seeds done", "2 of 9 seeds done"]
    assert shown[7:-3] == [f"seed 2 has failed, shrinking: run {n}" for n in range(1, len(shown) - 9)]
    assert shown[-3:] == ["", "seed 2 has failed, replaying it in a new process", ""]
    assert len(shown) > 11

    def report(text):
        return re.sub(r" in \d.*|0x\w+", "", text)

    piped = project.run_command("env", "COLUMNS=80", sys.executable, "-m", "pytest", "-q", "--color=no")
    assert report(UPDATE.sub("", output)) == report(piped)


def test_an_interruption_erases_the_progress(project):
    output = in_terminal(project, PASSING.replace('print("output of a run")', "raise KeyboardInterrupt"))
    assert UPDATE.findall(output) == ["0 of 3 seeds done", ""]


@pytest.mark.parametrize(("option", "term"), [("-n1", "xterm"), ("-s", "xterm"), ("-q", "dumb")])
def test_progress_is_left_out_where_it_would_disturb(project, option, term):
    output = in_terminal(project, PASSING, option, "-rp", term=term)
    assert "PASSED test_shop.py::test_passes" in output
    assert "\x1b7" not in output
