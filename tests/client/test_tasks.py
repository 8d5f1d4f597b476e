"""Timers on each shell."""

import subprocess
import sys

import pytest

from tests.support.client_checks import eventually
from trivet_client import tasks
from trivet_client.sync import tasks as blocking_tasks

pytestmark = [pytest.mark.long, pytest.mark.shells("asyncio", "sync", "trio", "uvloop")]

FORK = """
import os
from trivet_client.sync.tasks import Event, Timer
Timer(600, print)
if os.fork():
    os._exit(os.waitstatus_to_exitcode(os.wait()[1]))
fired = Event()
Timer(0, fired.set)
assert fired.wait(20)
"""


async def test_only_due_timers_start_and_their_errors_are_logged(shell, background_errors):
    timer = (blocking_tasks if shell.name == "sync" else tasks).Timer
    late = timer(600, lambda: int("late"))
    timer(0.2, lambda: int("cancelled")).cancel()
    timer(0.25, lambda: int("due"))
    await eventually(lambda: len(background_errors), 1)
    late.cancel()
    assert "'due'" in background_errors.pop()


@pytest.mark.unix("fork()")
def test_timers_work_after_a_fork():
    assert subprocess.run([sys.executable, "-c", FORK], check=False).returncode == 0
