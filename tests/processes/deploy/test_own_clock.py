"""In a process with a clock of its own, threads take turns as usual. A node needs that for each fsync."""

import os
import subprocess
import sys

import pytest

from tests.support.processes import start_server
from trivet_deploy.faults import clock

pytestmark = pytest.mark.long

# The second thread gets the interpreter after a timed wait of half a second.
PROGRAM = """
import select, sys, threading, time
sys.setswitchinterval(0.5)
began_s, woken = time.monotonic(), []
threading.Thread(target=lambda: woken.append(select.select([], [], [], 0.05))).start()
while not woken:
    pass
print(time.monotonic() - began_s)
"""


@pytest.mark.skipif(not clock.is_available(), reason="libfaketime is missing")
@pytest.mark.parametrize("offset_s", [0, 3600, -3600])
def test_a_timed_wait_takes_its_time(tmp_path, offset_s):
    variables = os.environ | clock.prepare(tmp_path)
    clock.set_offset(tmp_path, offset_s)
    assert float(subprocess.check_output([sys.executable, "-c", PROGRAM], env=variables, timeout=30)) >= 0.5


@pytest.mark.skipif(not clock.is_available(), reason="libfaketime is missing")
def test_a_node_can_sleep(tmp_path):
    command = ["env", *map("=".join, clock.prepare(tmp_path).items()), sys.executable, "-m", "trivet_node"]
    clock.set_offset(tmp_path, 3600)
    with start_server(command, tmp_path, "--enable-debug-command", "yes") as node:
        assert node.call("DEBUG", "SLEEP", "0.01") == b"OK"
