"""Launched processes are identified, also if an ID is used again, watched, and ended."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.processes import wait_until
from trivet_deploy.servers.supervisor.processes import ProcessId, age_s, how_it_ended, identify, log_tail, stop_all

pytestmark = pytest.mark.long

# Prints a line when it ignores SIGTERM, then sleeps.
IGNORES_SIGTERM = """
import signal, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
print("ready", flush=True)
time.sleep(60)
"""


@pytest.fixture
def sleeper() -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(["sleep", "60"]) as process:
        yield process
        process.kill()


def test_a_process_is_identified_by_its_id_and_start_time(sleeper: subprocess.Popen[bytes]) -> None:
    process = identify(sleeper.pid)
    assert process.is_running()
    assert 0 <= age_s(process) < 30
    assert not ProcessId(sleeper.pid, process.start_ticks + 1).is_running()


@pytest.mark.linux("/proc")
def test_the_start_time_is_that_of_the_state_files_of_earlier_releases(sleeper: subprocess.Popen[bytes]) -> None:
    assert identify(sleeper.pid).start_ticks == int(Path(f"/proc/{sleeper.pid}/stat").read_text().split()[21])


def test_another_process_that_was_given_the_id_is_left_alone(sleeper: subprocess.Popen[bytes]) -> None:
    earlier = ProcessId(sleeper.pid, identify(sleeper.pid).start_ticks - 1)
    earlier.send_signal(signal.SIGKILL)
    assert stop_all({"earlier": earlier}, print) == {}
    assert earlier.wait(0.1), "the process that was meant ended long ago"
    assert sleeper.poll() is None


def test_an_ended_child_counts_as_ended_before_it_is_reaped(sleeper: subprocess.Popen[bytes]) -> None:
    process = identify(sleeper.pid)
    assert not process.wait(0.05)
    os.kill(sleeper.pid, signal.SIGKILL)
    assert process.wait(5.0)
    assert not process.is_running()
    assert how_it_ended(sleeper.pid) == "killed by SIGKILL"
    assert how_it_ended(sleeper.pid) == "", "it has been reaped"


def test_processes_that_ignore_sigterm_or_are_paused_are_ended_too(
    sleeper: subprocess.Popen[bytes], time_limit, monkeypatch
) -> None:
    monkeypatch.setattr("trivet_deploy.servers.supervisor.processes.PATIENCE_S", 1.0)
    with subprocess.Popen([sys.executable, "-c", IGNORES_SIGTERM], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        os.kill(sleeper.pid, signal.SIGSTOP)
        with time_limit(10):
            problems = stop_all({"deaf": identify(process.pid), "paused": identify(sleeper.pid)}, print)
        assert list(problems) == ["deaf"]
        assert process.wait() == -signal.SIGKILL
        assert sleeper.wait() == -signal.SIGTERM


def test_a_missing_log_is_reported(tmp_path: Path) -> None:
    assert "the log is empty" in log_tail(tmp_path / "log")
    (tmp_path / "log").write_text("".join(f"line {number}\n" for number in range(40)))
    tail = log_tail(tmp_path / "log")
    assert tail.endswith("line 39")
    assert "line 20\n" not in tail


def test_a_process_that_never_was_is_not_running() -> None:
    with subprocess.Popen(["true"]) as process:
        wait_until(lambda: process.poll() is not None, 5.0, "`true` ends")
    assert identify(process.pid) == ProcessId(process.pid, -1)
    assert not ProcessId(process.pid, 1).is_running()
