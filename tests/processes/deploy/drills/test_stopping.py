"""How a drill stops the user's commands, and how a command that cannot start stops the drill."""

import json
import shlex
import sys
from contextlib import suppress
from pathlib import Path
from xml.etree import ElementTree

import psutil
import pytest
import trio

from tests.support.pytest_project import PytestProject
from trivet_deploy.drills.application import shell
from trivet_deploy.drills.application.shell import run_in_shell

pytestmark = pytest.mark.long

APPLICATIONS = Path(__file__).parent / "applications"
# The parent asks its child to end through a pipe, so any signal that the child gets is the drill's.
FAMILY = """
import os, signal, sys
reading, writing = os.pipe()
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
if os.fork():
    signal.sigwait([signal.SIGTERM])
    os.write(writing, b"x")
    os.wait()
else:
    print("ready")
    os.read(reading, 1)
    print("signals of the child:", len(signal.sigpending()))
"""
STUBBORN = (
    "import os, signal, time; os.setsid(); signal.signal(15, signal.SIG_IGN); print(os.getpid()); time.sleep(600)"
)
POLITE = "import signal, sys, time; signal.signal(15, lambda *_: sys.exit('bye')); print('ready'); time.sleep(600)"
ONE_SERVER = "--no-cluster --replicas 0 --outage 2 --learn 1 --junit drills.xml"
VISITS = f"--run 'python {shlex.quote(str(APPLICATIONS / 'visits.py'))} sound' --probe / --probe-rate 4"


def python(program):
    return shlex.join([sys.executable, "-c", program])


async def stopped(command):
    """Stop a command after its first line, and return all its lines."""
    lines, has_printed = [], trio.Event()
    async with run_in_shell(command, {}, lambda line: (lines.append(line), has_printed.set())):
        await has_printed.wait()
    return lines


@pytest.mark.parametrize("form", ["{}", "cd . && {}; true", "{} & wait"])
async def test_only_the_main_process_gets_sigterm(form):
    assert await stopped(form.format(python(FAMILY))) == ["ready", "signals of the child: 0"]


async def test_a_program_gets_sigterm_if_its_wrapper_does_not_pass_it_on():
    assert "bye" in await stopped(shlex.join(["sh", "-c", f"{python(POLITE)}; true"]))


async def test_a_process_that_has_left_the_session_and_ignores_sigterm_is_killed(monkeypatch):
    monkeypatch.setattr(shell, "_STOP_ROUNDS_S", (0.2, 0.2))
    pid = int((await stopped(shlex.join(["sh", "-c", f"{python(STUBBORN)}; true"])))[0])
    with trio.fail_after(60):
        while any(each.pid == pid and each.info["status"] != "zombie" for each in psutil.process_iter(["status"])):  # noqa: ASYNC110
            await trio.sleep(0.05)


async def test_a_child_in_its_own_session_does_not_outlive_a_crashed_parent():
    lines, start = [], "subprocess.Popen(['sleep', '60'], start_new_session=True)"
    program = f"import os, subprocess; print(os.getpid(), {start}.pid); os.wait()"
    with trio.fail_after(30):
        async with run_in_shell(python(program), {}, lines.append) as command:
            while not lines or int(lines[0].split()[1]) not in {each.pid for each in command._known}:  # noqa: ASYNC110
                await trio.sleep(0.05)
            parent, child = (psutil.Process(int(each)) for each in lines[0].split())
            parent.kill()
            await command.wait()
            assert child.status() != psutil.STATUS_ZOMBIE
    with suppress(psutil.NoSuchProcess):
        assert child.status() == psutil.STATUS_ZOMBIE


def drill(directory, options):
    """Return the exit status, the output, and the first element of each case in JUnit. No process may stay."""
    output = PytestProject(directory).run_command("sh", "-c", f"trivet drill {options}\necho $?")
    cases = ElementTree.parse(next(directory.rglob("drills.xml"))).iter("testcase")
    return int(output.split()[-1]), output, [case[0] for case in cases]


@pytest.mark.release
def test_dramatiq_passes_with_its_defaults(tmp_path):
    run = shlex.quote(f"cd {shlex.quote(str(APPLICATIONS))} && dramatiq dramatiq_actors --processes 2")
    options = f"endpoint-resets --endpoint --run {run} --junit drills.xml --report drills"
    status, output, _ = drill(tmp_path, options)
    assert status == 0, output
    recording = json.loads(next(tmp_path.rglob("drills/*.json")).read_text())["recording"]
    assert recording["application"]["run"]["status"] == 0, output


@pytest.mark.release
@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("--load 'no-such-tool -u 5'", "the load ended with status 127 before the first fault\n"),
        ("--check no-such-tool", "the check ended with status 127, so it has not started\n"),
    ],
)
def test_a_command_that_cannot_start_stops_the_drill(tmp_path, options, error):
    status, output, (first, *others) = drill(tmp_path, f"{ONE_SERVER} {VISITS} --learn 5 {options}")
    assert (status, first.tag, {each.tag for each in others}) == (1, "error", {"skipped"}), output
    assert error in output
    assert "such" in first.text
    assert "application failed" not in output


@pytest.mark.release
def test_the_status_of_a_stopped_load_still_counts(tmp_path):
    load = shlex.quote(python(POLITE.replace("'bye'", "1")))
    options = f"pause-everything {ONE_SERVER} {VISITS} --allow-errors 1000 --load {load}"
    status, output, (case,) = drill(tmp_path, options)
    assert (status, case.tag) == (1, "failure"), output
