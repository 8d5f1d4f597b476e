"""Tests find only the outside programs that they declare, and are skipped on a machine that lacks them."""

import os
import subprocess
import sys

import pytest

from tests.support import tools

pytestmark = pytest.mark.long

CONFTEST = """
from tests.support import programs, tools
tools.UNPACKED = "nothing"
def pytest_configure(config): config.pluginmanager.register(programs.PLUGIN)
"""
DECLARATIONS = """
import os, pytest
from tests.support import programs, tools

@pytest.fixture(scope="session")
def brewing():
    programs.require("tea")
    yield
    assert os.system("tea") == 0

@pytest.mark.needs("tea")
def test_marker(): assert os.system("tea") == 0
def test_fixture(brewing): assert os.system("tea") == 0
def test_same_fixture(brewing): assert os.system("tea") == 0
def test_undeclared(): assert os.system("tea") == 0
def test_quick_download(): tools.newer_server("valkey")
"""
WITH_REDIS = """
import os, pytest
@pytest.mark.needs("redis-server")
def test_it(): assert os.system("redis-cli") == 0
"""


def run_tests(directory, tests, programs, printed="", **variables):
    """Run pytest on a machine that has only these programs, which all print the same."""
    for name in programs:
        (directory / name).write_text(f"#!/bin/sh\necho {printed}\n")
        (directory / name).chmod(0o755)
    (directory / "conftest.py").write_text(CONFTEST)
    (directory / "test_it.py").write_text(tests)
    variables |= {"PATH": directory, "PYTHONPATH": tools.ROOT, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-q"]
    return subprocess.run(command, cwd=directory, env=variables, capture_output=True, text=True, check=False).stdout


def test_a_test_fails_if_it_has_not_declared_a_program(tmp_path):
    output = run_tests(tmp_path, DECLARATIONS, ["tea"])
    assert "2 failed, 3 passed in" in output
    assert "FAILED test_it.py::test_undeclared" in output
    assert "this test needs the marker `long`" in output


@pytest.mark.parametrize(
    ("printed", "outcome"),
    [
        ("Redis server v=7.0.15 sha=0", "1 passed"),
        ("Valkey server v=9.1.0 sha=0", "skipped: 1 (needs Redis 7.0: redis-server is Valkey 9.1)"),
        (None, "skipped: 1 (needs Redis 7.0: redis-server is not installed)"),
    ],
)
def test_only_one_version_of_redis_is_compared(tmp_path, printed, outcome):
    assert outcome in run_tests(tmp_path, WITH_REDIS, tools.REDIS_PROGRAMS if printed else (), printed)


def test_ci_skips_nothing(tmp_path):
    assert "1 error" in run_tests(tmp_path, WITH_REDIS, (), CI="true")


@pytest.mark.release
@pytest.mark.needs("apt-get", "unshare", "mount")
def test_redis_is_unpacked_although_the_system_is_read_only(tmp_path):
    if os.geteuid() != 0:
        tools.give_up("needs root, for a mount namespace")
    source = f"from tests.support import tools; tools.UNPACKED = tools.Path({str(tmp_path)!r}); tools.unpack_redis()"
    protect = 'for each in /etc /usr /var; do mount --rbind $each $each; mount -o remount,bind,ro $each; done; "$@"'
    command = ["unshare", "--mount", "sh", "-ec", protect, "sh", sys.executable, "-c", source]
    subprocess.run(command, cwd=tools.ROOT, env=tools.machine_environment(), check=True)
    assert b"Redis server v=7.0." in subprocess.check_output([tmp_path / "bin/redis-server", "--version"])
