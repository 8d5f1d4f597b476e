"""The fixtures in a project of their own, which pytest runs in a process of its own. Nothing is left behind."""

import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.processes import require_redis_server, wait_until
from tests.support.pytest_project import PytestProject

pytestmark = pytest.mark.long

FAILOVERS = """
import pytest
from redis.backoff import ConstantBackoff
from redis.cluster import RedisCluster
from redis.retry import Retry

@pytest.mark.parametrize("number", range(5))
def test_the_cart_survives(trivet_cluster, number):
    shop = RedisCluster.from_url(trivet_cluster.url, retry=Retry(ConstantBackoff(0.1), 200))
    assert shop.get("cart:1") is None
    shop.set("cart:1", "tea")
    with trivet_cluster.primary_killed("cart:1"):
        shop.append("cart:1", ", milk")
        assert shop.get("cart:1") == b"tea, milk"
"""

CONFIGURED_SERVER = """
from redis import Redis

def test_the_server_has_the_settings(trivet_server):
    info = Redis.from_url(trivet_server.url).info()
    assert "trivet_version" not in info and info["maxmemory"] == 5 * 1024 * 1024
"""

SHAPES = """
import pytest, redis

def test_configured(trivet_cluster):
    roles = [node.role for node in trivet_cluster.nodes]
    assert roles == ["primary", "primary", "replica", "replica"]
    assert redis.Redis(port=trivet_cluster.nodes[0].port).config_get("databases") == {"databases": "3"}

@pytest.mark.trivet_cluster(primaries=1, replicas=0, settings={"maxclients": 99})
def test_marked(trivet_cluster):
    (node,) = trivet_cluster.nodes
    expected = {"maxclients": "99", "databases": "3"}
    assert redis.Redis(port=node.port).config_get("maxclients", "databases") == expected

def test_configured_again(trivet_cluster):
    assert len(trivet_cluster.nodes) == 4

def test_other_servers(trivet_server, trivet_sentinels):
    assert redis.Redis.from_url(trivet_server.url).set("a", 1)
    assert redis.Redis.from_url(trivet_sentinels.url).set("a", 1)
    assert len(trivet_sentinels.nodes) == 2
"""

FAILING = """
import pytest

@pytest.fixture(scope="session")
def application(trivet_cluster):
    return trivet_cluster.url

def test_that_fails(application, trivet_cluster):
    trivet_cluster.failover("cart:1")
    raise AssertionError("the cart is lost")
"""

# The first two tests want servers that cannot start.
WRONG = """
import pytest

@pytest.mark.trivet_server(settings={"maxclients": "many"})
@pytest.mark.parametrize("number", range(2))
def test_wrong_settings(trivet_server, number): ...

@pytest.mark.trivet_server("many")
def test_arguments_without_names(trivet_server): ...

def test_that_passes(trivet_server):
    assert trivet_server.url
"""

SKIPPED = """
import pytest

@pytest.mark.skip
@pytest.mark.trivet_server(settings={"maxclients": "many"})
def test_that_is_skipped(trivet_server): ...
"""

SLEEPING = """
import time

def test_that_sleeps(trivet_cluster):
    print("the cluster is ready", flush=True)
    time.sleep(60)
"""


@pytest.fixture
def project(tmp_path: Path) -> PytestProject:
    return PytestProject(tmp_path)


@pytest.mark.release
def test_five_failovers_in_a_session(project: PytestProject) -> None:
    assert "5 passed" in project.run(FAILOVERS)


@pytest.mark.release
def test_options_and_markers_choose_the_servers(project: PytestProject) -> None:
    options = ["--trivet-primaries", "2", "-o", "trivet_settings=databases 3", "--strict-markers"]
    assert "4 passed" in project.run(SHAPES, *options)


def test_a_failed_test_shows_what_the_nodes_have_logged(project: PytestProject) -> None:
    output = project.run(FAILING)
    assert "the cart is lost" in output
    assert re.search(r"(?s)- Log of node-\d+ -+\n.*Manual failover", output)


@pytest.mark.release
def test_wrong_markers_are_named_and_other_tests_pass(project: PytestProject) -> None:
    output = project.run(WRONG)
    assert "1 passed, 3 errors" in output
    assert output.count("argument couldn't be parsed into an integer") >= 2
    assert "the marker trivet_server takes arguments by name" in output


@pytest.mark.release
def test_a_skipped_test_starts_no_servers(project: PytestProject) -> None:
    assert "\n1 skipped in" in project.run(SKIPPED)


def test_nothing_is_left_if_pytest_is_killed(project: PytestProject) -> None:
    running = project.start(SLEEPING, "-s")
    assert running.stdout is not None
    assert "ready" in running.stdout.readline()
    running.kill()
    running.wait()
    running.stdout.close()
    wait_until(lambda: project.left_behind() == [], 20.0, "nothing is left")


def test_the_plugin_imports_nothing_before_it_is_used() -> None:
    program = (
        "import sys, pytest; old = set(sys.modules); import trivet_deploy.pytest_plugin; print(*set(sys.modules) - old)"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert set(done.stdout.split()) == {
        "trivet_deploy",
        "trivet_deploy.pytest_plugin",
        "trivet_deploy.pytest_plugin.hints",
        "trivet_deploy.pytest_plugin.servers",
    }


@pytest.mark.release
@pytest.mark.parametrize("place", ["arguments", "PYTEST_ADDOPTS"])
def test_the_path_of_a_server_does_not_hide_the_configuration(project: PytestProject, place: str) -> None:
    """pytest takes the path for that of a test, and looks for pytest.ini beside it."""
    require_redis_server()
    (project.folder / "pytest.ini").write_text("[pytest]\ntrivet_settings = maxmemory 5mb\npythonpath = source\n")
    (project.folder / "source").mkdir()
    (project.folder / "source/shop.py").write_text("NAME = 'shop'\n")
    (project.folder / "conftest.py").write_text(
        "import shop\ndef pytest_addoption(parser): parser.addoption('--' + shop.NAME, action='store_true')\n"
    )
    (project.folder / "test_shop.py").write_text(CONFIGURED_SERVER)
    # pytest does not look further if it finds a project there.
    other = project.folder.parent / "other project"
    other.mkdir()
    (other / "pytest.ini").touch()
    (other / "redis-server").symlink_to(shutil.which("redis-server"))
    option = shlex.join(["--trivet-server", str(other / "redis-server")])
    command = f"pytest {option}" if place == "arguments" else f'PYTEST_ADDOPTS="$PYTEST_ADDOPTS {option}" pytest'
    assert "1 passed" in project.run_command("sh", "-c", f"{command} --shop")


@pytest.mark.release
@pytest.mark.parametrize(("table", "value"), [("tool.pytest", "0"), ("tool.pytest.ini_options", '"0"')])
def test_numbers_in_pyproject_toml_need_no_quotes(project: PytestProject, table: str, value: str) -> None:
    (project.folder / "pyproject.toml").write_text(f"[{table}]\ntrivet_primaries = 1\ntrivet_replicas = {value}\n")
    assert "1 passed" in project.run("def test_shape(trivet_cluster): assert len(trivet_cluster.nodes) == 1")


@pytest.mark.release
def test_another_type_in_pyproject_toml_is_named(project: PytestProject) -> None:
    (project.folder / "pyproject.toml").write_text("[tool.pytest]\ntrivet_replicas = 1.5\n")
    assert "trivet_replicas is a whole number" in project.run("def test_shape(trivet_cluster): pass")
