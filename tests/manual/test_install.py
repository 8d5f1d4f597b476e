"""A newcomer's first steps: docs/install.md, the commands of the README, and the first failing seed."""

import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from tests.support.manual import ROOT, Shell, examples
from tests.support.processes import call, require_redis_server, wait_until
from tests.support.pytest_project import PytestProject

pytestmark = pytest.mark.long

# `trivet status` fails if a server seems to be down, which a busy machine could cause with the usual timeout.
PATIENT = "--down-after-ms 20000"


@pytest.mark.release
@pytest.mark.whole_path
def test_a_new_installation_passes_the_readmes_test_and_finds_a_failing_seed(tmp_path):
    (install,) = examples("docs/install.md", "sh", "Install")
    (install_and_test,) = examples("README.md", "sh", "Break a cluster in your own tests")
    install_for_seeds, search = examples("docs/seeds.md", "sh", "Your first failing seed")
    assert install_and_test.startswith(install)
    assert install_for_seeds == install
    ignored = [line.rstrip("/") for line in (ROOT / ".gitignore").read_text().split()]
    shutil.copytree(ROOT, tmp_path / "trivet", ignore=shutil.ignore_patterns(".git", *ignored))
    project = tmp_path / "shop"
    project.mkdir()
    programs = examples("README.md", "python", "Break a cluster in your own tests")
    programs += examples("docs/seeds.md", "python", "Your first failing seed")
    for name, program in zip(("test_cart.py", "shop.py", "test_shop.py"), programs, strict=True):
        (project / name).write_text(program)
    shell = Shell(project, PIP_COMPILE="0")
    # pip needs its configuration and its cache, which are in the real home directory.
    kept = {name: value for name, value in shell.environment.items() if not re.match("PYTHON|PYTEST|TRIVET", name)}
    shell.environment = kept | {"HOME": str(Path.home())}
    assert "1 passed" in shell.run(install_and_test, timeout_s=500)

    def story(command):
        # Any change of the servers can move a line by a millisecond.
        return re.sub(r"\d+\.\d{3} s", "", shell.run(f". .venv/bin/activate\n{command}", check=False))

    (printed,) = examples("docs/seeds.md", "text", "Your first failing seed")
    expected = re.sub(r"\d+\.\d{3} s", "", printed)
    assert expected in story(search)
    assert expected in story(re.search("Replay: (.*)", printed)[1])


def test_the_first_cluster_keeps_a_value(tmp_path):
    start, stop = examples("docs/install.md", "sh", "Start a cluster")
    (program,) = examples("docs/install.md", "python", "Start a cluster")
    with Shell(tmp_path) as shell:
        assert "ready in" in shell.run(start.replace("trivet up", f"trivet up {PATIENT}"))
        assert (tmp_path / shell.with_free_ports(".local/state/trivet/cluster-7000")).is_dir()
        assert shell.run(f"python - <<'END'\n{program}END") == "b'hello'\n"
        assert "stopped 9 processes" in shell.run(stop)


@contextmanager
def terminal(shell, commands):
    """Run commands that do not end by themselves, until the end of the block."""
    arguments = ["bash", "-e", "-c", shell.with_free_ports(commands)]
    with subprocess.Popen(arguments, cwd=shell.folder, env=shell.environment, start_new_session=True) as process:
        try:
            yield
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def test_a_sentinel_watches_a_single_node(tmp_path):
    shell = Shell(tmp_path)
    sentinel_port = int(shell.with_free_ports("7011"))

    def is_watched():
        with suppress(OSError):
            fields = call(sentinel_port, "SENTINEL", "MASTER", "mymaster")
            return dict(zip(fields[::2], fields[1::2], strict=True))[b"runid"]

    with ExitStack() as terminals:
        for commands in examples("docs/install.md", "sh", "Run a single node or sentinel"):
            terminals.enter_context(terminal(shell, commands))
        wait_until(is_watched, 120, "the sentinel has heard from the node")


@pytest.mark.needs("make")
def test_make_up_starts_a_cluster(tmp_path):
    """This environment stands in for the compiled one. tests/run.py runs the real scripts of deploy/."""
    require_redis_server()
    shutil.copy(ROOT / "Makefile", tmp_path)
    (tmp_path / "deploy").mkdir()
    for name, text in (("venv.sh", f"ln -s '{sys.prefix}' \"$1\""), ("compiled.sh", 'test -x "$1"')):
        script = tmp_path / "deploy" / name
        script.write_text(f"#!/bin/sh\n{text}\n")
        script.chmod(0o755)
    (commands,) = examples("README.md", "sh", "Without Docker")
    with Shell(tmp_path) as shell:
        shell.environment["OPTIONS"] = shell.with_free_ports(f"--port 7000 --sentinel-port 7015 {PATIENT}")
        output = shell.run(commands)
    assert "\nOK\n" in output
    assert "stopped 9 processes" in output


def test_the_fixture_keeps_the_tests_of_anyio_on_asyncio(tmp_path):
    project = PytestProject(tmp_path)
    tests = "import asyncio, pytest\n@pytest.mark.anyio\nasync def test_it(): await asyncio.sleep(0.001)\n"
    (fixture,) = examples("docs/install.md", "python", "If your tests use anyio")
    (project.folder / "conftest.py").write_text(fixture)
    assert "\n1 passed in" in project.run(tests, "-p", "anyio.pytest_plugin")
