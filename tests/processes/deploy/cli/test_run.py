"""`trivet run` gives a command servers, passes on its signals and its status, and leaves nothing behind."""

import contextlib
import fcntl
import os
import pty
import select
import signal
import socket
import subprocess
import sys
import termios
from pathlib import Path

import psutil
import pytest

from tests.support.manual import examples, run_block
from tests.support.processes import HOST, TRIVET, wait_until
from trivet_deploy.network import free_ports, release_ports

pytestmark = pytest.mark.long

PRELUDE = "import os, signal, sys, time, redis\nurl = os.environ['REDIS_URL']\n"
# It tells where its node is, and ends with the number of the signals that it has got before SIGUSR1.
WAITING = """
client, awaited = redis.Redis.from_url(url), {signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1}
awaited |= {signal.SIGALRM, signal.SIGWINCH}
parent, count = os.getppid(), 0
signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
print(client.info()["process_id"], client.config_get("dir")["dir"], flush=True)
while (number := signal.sigwait(awaited)) != signal.SIGUSR1:
    count += 1
    is_alone = os.getppid() != parent
    assert is_alone or client.ping()
    print(number.name, flush=True)
    if is_alone:
        break
sys.exit(count)
"""


def command(code, *options):
    return [*TRIVET, "run", *options, "--", sys.executable, "-c", PRELUDE + code]


def run(words, **options):
    return subprocess.run(words, capture_output=True, text=True, check=False, timeout=120, **options)


@contextlib.contextmanager
def waiting(first_line="", **options):
    """Yield `trivet run` with the program WAITING. Afterwards, its node and the node's files must disappear."""
    words = command(first_line + WAITING)
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True, start_new_session=True, **options) as process:
        try:
            pid, directory = process.stdout.readline().rstrip().split(" ", 1)
            node = psutil.Process(int(pid))
            yield process
        finally:
            process.kill()
    wait_until(lambda: not node.is_running() and not Path(directory).exists(), 60, "the node and its files are gone")


def test_the_command_gets_a_node_its_arguments_and_the_streams():
    code = """
client = redis.Redis.from_url(url)
print(client.info()["role"], client.config_get("hz"), input(), sys.argv[1:], "REDIS_SENTINELS" in os.environ)
sys.exit(7)
"""
    words = [*command(code, "--password", "p@ss/ w", "--set", "hz=20"), "--port", "$HOME; *"]
    done = run(words, input="typed", env=os.environ | {"REDIS_URL": "other", "REDIS_SENTINELS": "others"})
    assert (done.stdout, done.stderr) == ("master {'hz': '20'} typed ['--port', '$HOME; *'] False\n", "")
    assert done.returncode == 7


@pytest.mark.release
def test_the_example_of_the_manual(tmp_path):
    test = "class Test(unittest.TestCase):\n    def test(self): assert redis.from_url(url).incr('visits') == 1"
    (tmp_path / "test_visits.py").write_text(f"import unittest\n{PRELUDE}{test}")
    [block] = examples("docs/testing.md", "sh", "Servers for any command")
    assert run_block(block * 2, tmp_path).count("Ran 1 test") == 2


@pytest.mark.release
@pytest.mark.parametrize(
    ("options", "expression", "expected"),
    [
        (
            "--replicas 2",
            "len(redis.Sentinel([each.split(':') for each in os.environ['REDIS_SENTINELS'].split(',')])"
            ".discover_slaves(os.environ['REDIS_SENTINEL_SERVICE']))",
            "2",
        ),
        ("--proxy --sync", "b'total_receipts_used' in redis.from_url(url).execute_command('PROXY', 'INFO')", "True"),
    ],
    ids=["sentinels", "proxy"],
)
def test_the_other_topologies(options, expression, expected):
    done = run(command(f"print({expression})", *options.split()))
    assert done.stdout.strip() == expected, done.stderr


@pytest.mark.release
def test_a_setting_can_have_several_lines():
    options = [f"--set={each}" for each in ("user=app on", "hz=20", "user=jobs on", "hz=30")]
    done = run(
        command("client = redis.from_url(url); print(sorted(client.acl_users()), client.info()['hz'])", *options)
    )
    assert done.stdout == "['app', 'default', 'jobs'] 30\n", done.stderr


@pytest.mark.release
def test_a_chosen_port_is_used_and_a_taken_one_keeps_the_command_from_running():
    with socket.create_server((HOST, 0)) as other:
        port = str(other.getsockname()[1])
        refused = run(command("print(url)", "--port", port))
    assert (refused.returncode, refused.stdout) == (1, "")
    assert f"port {port} is in use" in refused.stderr
    [port] = free_ports(1)
    release_ports([port])
    assert run(command("print(url)", "--port", str(port))).stdout == f"redis://{HOST}:{port}\n"


@pytest.mark.release
@pytest.mark.parametrize(
    ("words", "status", "text"),
    [
        (["no-such-program"], 127, "cannot run 'no-such-program'"),
        (["sh", "-c", "kill -9 $$"], 137, ""),
        (["--cluster", "--proxy", "true"], 2, "cannot serve a cluster"),
        (["--replicas", "-1", "true"], 1, "must not be negative"),
        (["--set", "maxmemory=much", "true"], 1, "--set maxmemory=much"),
    ],
)
def test_failures(words, status, text):
    done = run([*TRIVET, "run", *words])
    assert done.returncode == status
    assert text in done.stderr and "Traceback" not in done.stderr


@pytest.mark.parametrize("portable", ["", pytest.param("1", marks=pytest.mark.release)])
def test_signals_and_ctrl_c_arrive_once_while_the_servers_still_run(portable):
    keyboard, terminal = pty.openpty()
    options = {"stdin": terminal, "env": os.environ | {"TRIVET_PORTABLE": portable}}
    with waiting(preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0), **options) as process:
        # Meanwhile `trivet run` stands still, so that a second SIGINT could not merge with the first.
        process.send_signal(signal.SIGSTOP)
        os.write(keyboard, b"\x03")
        assert process.stdout.readline() == "SIGINT\n"
        process.send_signal(signal.SIGCONT)
        for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGALRM, signal.SIGWINCH):
            process.send_signal(number)
            assert process.stdout.readline() == f"{number.name}\n"
        process.send_signal(signal.SIGUSR1)
        assert process.wait(60) == 5
    os.close(keyboard)
    os.close(terminal)


@pytest.mark.release
def test_ctrl_c_reaches_a_command_with_a_process_group_of_its_own():
    keyboard, terminal = pty.openpty()
    with waiting(
        "os.setpgid(0, 0)", preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0), stdin=terminal
    ) as process:
        os.write(keyboard, b"\x03")
        assert select.select([process.stdout], [], [], 60)[0]
        assert process.stdout.readline() == "SIGINT\n"
        process.send_signal(signal.SIGUSR1)
        assert process.wait(60) == 1
    os.close(keyboard)
    os.close(terminal)


def test_nothing_outlives_kill_9():
    with waiting() as process:
        process.send_signal(signal.SIGINT)
        assert process.stdout.readline() == "SIGINT\n"
        process.kill()
        assert process.stdout.read() == "SIGTERM\n"
