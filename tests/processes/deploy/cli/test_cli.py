"""The `trivet` command itself."""

import os
import re
import subprocess
import sys
from importlib import metadata
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.support.commands import run_trivet
from tests.support.forked_commands import run_forked
from tests.support.processes import TRIVET
from trivet_deploy.cli import main
from trivet_deploy.cli.up import up

pytestmark = pytest.mark.long


def run(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*TRIVET, *arguments], capture_output=True, text=True, check=False, timeout=30)


def test_the_version_says_how_the_hot_modules_are_installed() -> None:
    version = re.escape(metadata.version("trivet"))
    assert re.match(rf"trivet {version} \((compiled|interpreted)\)\n", run("--version").stdout)


def test_help_lists_every_command() -> None:
    text = run("--help").stdout
    for command in ("node", "sentinel", "up", "down", "status", "form", "demo", "hotkeys", "bench"):
        assert re.search(rf"^  {command} ", text, re.MULTILINE), command
    assert run_trivet("up", "--help").returncode == 0


def test_help_groups_the_commands_by_task_and_begins_with_the_demo() -> None:
    sections = re.findall(r"(?m)^(\w.*):\n((?:  \w.*\n)+)", run("--help").stdout)
    tasks = {task: re.findall(r"(?m)^  (\w+)", lines) for task, lines in sections}
    assert next(iter(tasks.values()))[:2] == ["demo", "up"]
    assert tasks["Test your application"] == ["run", "lint", "fault", "drill"]


def test_an_unknown_command_is_an_error() -> None:
    result = run_trivet("upp")
    assert result.returncode == 2
    assert "No such command 'upp'" in result.stderr


@pytest.mark.parametrize(("typed", "meant"), [("start", "up"), ("stop", "down")])
def test_the_usual_name_of_a_command_points_to_ours(typed, meant):
    result = run_trivet(typed)
    assert result.returncode == 2
    assert f"`trivet {meant}`" in result.stderr


def test_d_is_short_for_detach():
    assert up.make_context("up", ["-d"]).params["detach"]


def test_servers_get_their_arguments_untouched() -> None:
    node = run("node", "--no-such-option", "yes")
    assert node.returncode == 1
    assert "no-such-option" in node.stderr
    sentinel = run("sentinel", "/no/such/file.conf")
    assert sentinel.returncode == 1
    assert "/no/such/file.conf" in sentinel.stderr


@pytest.mark.parametrize(
    ("arguments", "foreign"),
    [
        (["node", "--no-such-option", "yes"], ["click", "rich", "docker", "trivet_client", "trivet_sentinel"]),
        (["sentinel", "/no/such/file.conf"], ["click", "rich", "docker", "trivet_client", "trivet_node"]),
    ],
)
def test_a_server_imports_nothing_that_only_the_other_commands_need(arguments: list[str], foreign: list[str]) -> None:
    code = f"""
import sys
from trivet_deploy.cli import main
main({arguments!r})
print([name for name in {foreign!r} if name in sys.modules])
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, timeout=30)
    assert done.stdout == "[]\n"


SERVERS = ["trivet_node", "trivet_sentinel", "trivet_proxy"]
CONNECTIONS = ["trivet_client", "trio", "asyncio", "ssl", "logging"]


@pytest.mark.parametrize(
    ("arguments", "foreign"),
    [
        (["--help"], [*SERVERS, *CONNECTIONS, "rich", "attrs", "importlib.metadata"]),
        (["--version"], [*CONNECTIONS, "rich", "attrs", "trivet_node.config"]),
        (["cli", "--help"], [*SERVERS, *CONNECTIONS, "rich", "importlib.metadata"]),
        (["list"], [*SERVERS, *CONNECTIONS, "importlib.metadata"]),
        (["status", "--help"], [*SERVERS, "trivet_deploy.admin.cluster", "trivet_deploy.servers.backends"]),
    ],
)
def test_a_short_command_imports_only_what_it_needs(arguments: list[str], foreign: list[str], tmp_path: Path) -> None:
    """Imports are most of its time."""
    code = (
        "import atexit, sys; atexit.register(lambda: print(*sys.modules)); from trivet_deploy.cli import main; main()"
    )
    environment = os.environ | {"XDG_STATE_HOME": str(tmp_path)}
    output = subprocess.check_output([sys.executable, "-c", code, *arguments], text=True, env=environment, timeout=30)
    modules = set(output.splitlines()[-1].split())
    assert "click" in modules
    assert modules & set(foreign) == set()


def test_forming_refuses_nodes_that_cannot_be_shared_out() -> None:
    result = run_trivet("form", "a:1", "b:2", "c:3", "--replicas", "1")
    assert result.returncode == 2
    assert "3 nodes cannot be split" in result.stderr
    assert "not an address" in run_trivet("form", "a", "b:2").stderr


def test_windows_is_refused_with_a_sentence(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.platform", "win32")
    assert main(["up"]) == 1
    assert "`trivet up` needs Linux or macOS. On Windows, use `trivet run`" in capsys.readouterr().err


def test_the_version_says_if_checksums_are_slow() -> None:
    """Without a C compiler, pip installs crcmod without its extension."""
    program = "import sys; sys.modules['crcmod._crcfunext'] = None; from trivet_deploy.cli import main; main()"
    done = subprocess.run([sys.executable, "-c", program, "--version"], capture_output=True, text=True, check=True)
    version, warning = done.stdout.splitlines()
    usual = run_trivet("--version").stdout
    assert version == usual.splitlines()[0]
    assert "crcmod has no C extension" in warning
    assert (warning in usual) == (find_spec("crcmod._crcfunext") is None)


@pytest.mark.parametrize("server", ["node", "sentinel", "proxy"])
def test_each_server_prints_its_build(server):
    assert re.search(r" v=\S+ \((compiled|interpreted)\)", run_forked(server, "--version").stdout)
