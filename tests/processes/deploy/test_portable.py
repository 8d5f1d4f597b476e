"""Trivet works without what only Linux has. test_examples.py runs the README's test in the same way."""

import subprocess
import sys

import pytest

from tests.support.pytest_project import PytestProject
from tests.support.without_linux import WITHOUT_LINUX

pytestmark = pytest.mark.long

NODE_TESTS = """
import os, select, socket, time
import pytest, redis

def test_the_names_are_gone():
    assert not (hasattr(os, "fdatasync") or hasattr(select, "epoll") or hasattr(socket, "TCP_KEEPIDLE"))

def test_a_node(trivet_sentinels):
    node = redis.Redis.from_url(trivet_sentinels.url, socket_timeout=60)
    # The reply does not fit into the socket's buffer.
    node.set("large", b"x" * 8_000_000)
    assert len(node.get("large")) == 8_000_000
    node.config_set("appendfsync", "always")
    # The second "no" kills the child process of the rewrite.
    for value in ("no", "yes", "no", "yes"):
        node.config_set("appendonly", value)
    while node.info()["aof_rewrite_in_progress"] or node.info()["aof_rewrite_scheduled"]:
        time.sleep(0.01)
    assert node.eval("return redis.call('incr', 'n')", 0) == 1
    assert node.save() and node.memory_purge()
    info = node.info()
    assert info["aof_last_bgrewrite_status"] == info["aof_last_write_status"] == "ok"
    assert info["used_memory_rss"] > 8_000_000
    assert redis.Redis(*trivet_sentinels.sentinels[0]).info("cpu")["used_cpu_user_main_thread"] > 0
    with pytest.raises(redis.ResponseError, match="oom"):
        node.config_set("oom-score-adj", "yes")
"""


@pytest.fixture(autouse=True)
def without_linux(monkeypatch):
    for name, value in WITHOUT_LINUX.items():
        monkeypatch.setenv(name, value)


def trivet(*arguments):
    command = [sys.executable, "-m", "trivet_deploy.cli", *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=300)


def test_files_memory_and_large_replies(tmp_path):
    output = PytestProject(tmp_path).run(NODE_TESTS)
    assert "2 passed" in output, output


def test_scenarios_that_need_linux_say_so():
    done = trivet("drill", "disk-full")
    assert done.returncode == 1
    assert done.stdout.count("cannot run on processes") == done.stdout.count("Linux") == 1, done.stdout
