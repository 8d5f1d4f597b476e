"""What a user does on Windows, and where Windows differs. On Linux, test_wine.py runs this file."""

import _socket
import _thread
import asyncio
import contextlib
import ctypes
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import textwrap
import threading
from types import SimpleNamespace

import psutil
import pytest
import redis
from anyio.from_thread import start_blocking_portal

from tests.support.manual import examples
from tests.support.processes import HOST, TRIVET, call, run_program, unused_ports, wait_until
from tests.support.pytest_project import PytestProject
from tests.support.shells import Shell
from trivet_client import ClientError
from trivet_client.sync import Client
from trivet_client.sync.tasks import Event
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer, LocalServerError, embedded
from trivet_deploy.cli import main
from trivet_deploy.cli.group import trivet
from trivet_deploy.network import can_listen
from trivet_deploy.testing.in_process.embedded import system
from trivet_wire.process import portable

pytestmark = pytest.mark.long

PATIENCE_S = 120
OTHER_TESTS = """
import pytest

def test_without_trivet(): pass

@pytest.mark.trivet_server(server="trivet")
def test_processes(trivet_server): pass

@pytest.mark.trivet_seeds(200)
def test_seeds(trivet_server): pass

def test_afterwards(trivet_server): assert trivet_server.backend.name == "embedded"
"""


@pytest.fixture(scope="module")
def store():
    with embedded() as running:
        yield running


def test_the_readme_passes_beside_tests_that_need_unix(tmp_path):
    (test,) = examples("README.md", "python", "Break a cluster in your own tests")
    output = PytestProject(tmp_path).run(test + OTHER_TESTS)
    assert "3 passed, 2 errors" in output, output
    assert len(re.findall(r"_\n.* needs Linux or macOS. On Windows, use .*\n[_=]", output)) == 2, output


def test_missing_parts_of_the_kit_say_what_to_use(tmp_path):
    for start in (
        lambda: embedded(tmp_path),
        lambda: LocalServer(server="redis-server"),
        lambda: LocalSentinels(endpoint=True).start(),
    ):
        with pytest.raises(LocalServerError, match=r"^.* needs Linux or macOS. On Windows, use .*$"):
            start()
    with pytest.raises(ClientError, match="no Unix sockets"), Client.from_url("unix:///s?retry_timeout_s=2") as client:
        client.ping()


def run_here(*arguments):
    try:
        return main(list(map(str, arguments)))
    except SystemExit as end:
        return end.code


def test_each_command_has_help_or_says_what_to_use(capsys):
    assert run_here("--help") == run_here("--version") == 0
    names = set(trivet.list_commands(None))
    working = {name for name in names if run_here(name, "--help") == 0}
    assert working == {"run", "lint", "fault", "status", "kill", "pause", "resume", "restart"} | {
        "cluster",
        "form",
        "password",
        "top",
        "watch",
        "metrics",
        "hotkeys",
    }
    lines = capsys.readouterr().err.splitlines()
    assert {
        re.fullmatch(r"Error: `trivet (\w+)` needs .* On Windows, use .*", each)[1] for each in lines
    } == names - working


def test_lint_watches_a_command():
    code = "import os, redis; redis.Redis.from_url(os.environ['REDIS_URL']).mget('a', 'b')"
    done = subprocess.run([*TRIVET, "lint", "--", sys.executable, "-c", code], capture_output=True, check=False)
    assert (done.returncode, b"cross-slot-command: MGET" in done.stdout) == (1, True), done


def test_a_key_that_the_code_page_of_a_pipe_lacks_is_escaped(store):
    command = [*TRIVET, "hotkeys", f"{HOST}:{store.port}"]
    variables = os.environ | {"PYTHONIOENCODING": "cp1252"}
    with Client.from_url(store.url) as client, subprocess.Popen(command, env=variables, stdout=subprocess.PIPE) as tool:
        while tool.poll() is None:
            client.incr("\u952e")
        assert rb"\u952e" in tool.stdout.read()


@contextlib.contextmanager
def trivet_run(*options, **popen_options):
    """Yield the process of `trivet run`, and the variables of its command. At the end, no process may be left."""
    command = """
import json, os, sys, time
try:
    print(json.dumps({**os.environ, "PID": str(os.getpid())}), flush=True)
    time.sleep(600)
except KeyboardInterrupt:
    sys.exit(7)
"""
    words = [*TRIVET, "run", *options, "--", sys.executable, "-c", command]
    with subprocess.Popen(words, stdout=subprocess.PIPE, **popen_options) as launcher:
        try:
            variables = json.loads(launcher.stdout.readline())
            started = psutil.Process(launcher.pid).children(recursive=True)
            with redis.Redis.from_url(variables["REDIS_URL"]) as node:
                assert {node.info()["process_id"], int(variables["PID"])} <= {each.pid for each in started}
            yield launcher, variables
            assert psutil.wait_procs(started, PATIENCE_S)[1] == []
        finally:
            launcher.kill()


def test_a_cluster_with_faults_ends_with_its_killed_owner(monkeypatch, capsys):
    def states():
        capsys.readouterr()
        run_here("status", "--json")
        return {each["port"]: each["state"] for each in json.loads(capsys.readouterr().out)["servers"]}

    port = unused_ports(6)[0]
    with trivet_run("--cluster", "--faults", f"--port={port}", "--down-after-ms=60000") as (owner, variables):
        for name in ("TRIVET_FAULTS_URL", "TRIVET_TEMPORARY_SERVERS"):
            monkeypatch.setenv(name, variables[name])
        wait_until(lambda: states() == dict.fromkeys(range(port, port + 6), "ok"), PATIENCE_S, "all are ok")
        assert run_here("fault", "kill", "--node", port + 5) == 0
        assert states()[port + 5] == "down"
        assert run_here("fault", "heal") == run_here("pause", port + 4) == 0
        assert states()[port + 4].startswith("does not answer")
        assert run_here("resume", port + 4) == 0
        wait_until(lambda: set(states().values()) == {"ok"}, PATIENCE_S, "all are ok again")
        owner.kill()
    assert can_listen(port)


def test_ctrl_c_reaches_the_command_and_leaves_no_process():
    press = """
        import ctypes, sys
        kernel = ctypes.WinDLL("kernel32")
        kernel.FreeConsole()
        assert kernel.AttachConsole(int(sys.argv[1])) and kernel.SetConsoleCtrlHandler(None, True)
        assert kernel.GenerateConsoleCtrlEvent(0, 0)
    """
    # A runner of tests may ignore Ctrl-C, and children inherit that.
    ctypes.WinDLL("kernel32").SetConsoleCtrlHandler(None, False)
    with trivet_run(creationflags=subprocess.CREATE_NO_WINDOW) as (owner, variables):
        run_program(press, variables["PID"])
        assert owner.wait(PATIENCE_S) == 7


def test_the_command_of_the_guide_finds_a_batch_file(tmp_path):
    _, commands = examples("docs/install.md", "powershell", "What runs where")
    (tmp_path / "trivet.cmd").write_text(f"@{subprocess.list2cmdline(TRIVET)} %*\n")
    words = [*TRIVET, *commands.splitlines()[-1].split()[1:]]
    variables = os.environ | {"PATH": f"{tmp_path};{os.environ['PATH']}"}
    done = subprocess.run(words, env=variables, capture_output=True, check=False)
    assert done.stdout.count(b" node-") >= 6, done.stderr


def test_tools_talk_to_running_servers(capsys):
    with LocalCluster(down_after_ms=60_000) as cluster:
        address = f"{HOST}:{cluster.nodes[0].port}"
        for command in (["cluster", "check"], ["top", "--once"]):
            run_here(*command, address)
            shown = capsys.readouterr().out
            assert all(str(node.port) in shown for node in cluster.nodes if node.role == "primary"), shown
        assert shown.isascii()
        assert run_here("status", "--port", cluster.nodes[0].port) == 1
        assert "trivet top --once" in capsys.readouterr().err


def test_a_fixed_address_holds_on_the_default_loop_of_asyncio(tmp_path, store):
    tests = f"""
import asyncio, subprocess, pytest, redis.asyncio

@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_write(host):
    async def write():
        async with redis.asyncio.Redis(host=host, port={store.port}) as client:
            assert await client.set("escaped", 1)
    asyncio.run(write())

def test_tool():
    with pytest.raises(PermissionError, match="cannot lead"):
        subprocess.run([r"C:\\No Programs\\redis-cli.exe", "-p", "{store.port}", "ping"])
    with pytest.raises(FileNotFoundError):
        subprocess.run([r"C:\\No Programs\\other.exe", "-p", "{store.port}"])
"""
    output = PytestProject(tmp_path).run(tests, f"--trivet-at=localhost:{store.port}", "--trivet-allow-taken")
    assert "3 passed" in output, output
    assert call(store.port, "GET", "escaped") is None


@pytest.mark.parametrize("host", [HOST, ""])
def test_a_port_of_another_program_is_not_taken(host):
    (port,) = unused_ports(1)
    with socket.socket() as other:
        other.bind((host, port))
        with pytest.raises(LocalServerError, match="in use"):
            embedded(port=port)
    with embedded(port=port):
        assert call(port, "PING") == b"PONG"


def test_another_process_that_connects_first_gets_no_channel(monkeypatch):
    other = "import socket, sys; s = socket.create_connection(('127.0.0.1', sys.argv[1]))\n"
    other += "print(flush=True); print(s.recv(9))"
    others = []

    class Overtaken(_socket.socket):
        def connect(self, address):
            others.append(subprocess.Popen([sys.executable, "-c", other, str(address[1])], stdout=subprocess.PIPE))
            others[0].stdout.readline()
            super().connect(address)

    monkeypatch.setattr(system, "_socket", SimpleNamespace(socket=Overtaken, close=_socket.close))
    near, far = system.socket_pair()
    with contextlib.closing(near), contextlib.closing(far):
        far.sendall(b"pickle")
        assert others[0].communicate(timeout=PATIENCE_S)[0].strip() == b"b''"
        assert near.recv(9) == b"pickle"


def test_a_killed_helper_is_replaced_while_the_standard_library_is_patched():
    script = """
        import os, time, redis, trivet_deploy
        from unittest.mock import patch
        from pyfakefs.fake_filesystem_unittest import Patcher
        server = trivet_deploy.LocalServer().start()
        os.kill(redis.Redis.from_url(server.url).info()["process_id"], 9)
        while not server.backend.group.is_gone():
            time.sleep(0.01)
        print(server.clean())
        with Patcher(), patch("subprocess.Popen", None), patch("socket.socket", None):
            server.replace_by(trivet_deploy.LocalServer())
        print(redis.Redis.from_url(server.url).ping())
    """
    assert subprocess.check_output([sys.executable, "-c", textwrap.dedent(script)]).split() == [b"False", b"True"]


def test_scripts_have_integers_of_64_bits(store):
    script = (
        "return {2^40, ('%d %x'):format(-2^40, 2^40), tonumber('10000000000', 16), redis.call('INCRBY', 'n', 2^40)}"
    )
    assert call(store.port, "EVAL", script, 0) == [2**40, b"-1099511627776 10000000000", 2**40, 2**40]


def test_select_takes_no_sockets_and_more_than_512(store):
    assert portable.select_sockets([], [], 0.01) == ([], [])
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(socket.create_connection((HOST, store.port), PATIENCE_S)) for _ in range(520)]
        for client in (clients[0], clients[-1]):
            client.sendall(b"PING\r\n")
        fds = [client.fileno() for client in clients]
        wait_until(lambda: portable.select_sockets(fds, [], 1)[0] == [fds[0], fds[-1]], PATIENCE_S, "both have replies")
        assert clients[-1].recv(100) == b"+PONG\r\n"


def test_ctrl_c_ends_the_waits_of_a_blocking_client(store):
    with Client.from_url(store.url) as client:
        for wait in (lambda: client.execute("BLPOP", "nothing", 0), Event().wait):
            with pytest.raises(KeyboardInterrupt):
                # Like Ctrl-C, this interrupts no system call.
                threading.Timer(0.3, _thread.interrupt_main).start()
                wait()
        assert client.ping()


@pytest.fixture(scope="module")
def tls_url(store, tmp_path_factory):
    """Embedded servers have no TLS, so a thread ends it in front of one."""
    from tests.support.certificates import Certificates  # noqa: PLC0415 (it is slow)

    async def copy(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(65536):
                writer.write(data)

    async def forward(reader, writer):
        replies, requests = await asyncio.open_connection(HOST, store.port)
        await asyncio.gather(copy(reader, requests), copy(replies, writer))

    files = Certificates(tmp_path_factory.mktemp("tls"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files.certificate, files.key)
    with start_blocking_portal() as portal:
        server = portal.call(lambda: asyncio.start_server(forward, HOST, 0, ssl=context))
        yield f"rediss://{HOST}:{server.sockets[0].getsockname()[1]}?ssl_ca_certs={files.authority}"
        portal.call(server.close)


@pytest.mark.parametrize("shell", [Shell("sync"), Shell("asyncio"), Shell("trio")], ids=lambda shell: shell.name)
def test_tls_carries_a_large_value(shell, tls_url):
    async def use():
        value = bytes(range(256)) * 20_000
        async with shell.Client.from_url(tls_url, response_timeout_s=PATIENCE_S) as client:
            await client.set("large", value)
            assert await client.getdel("large") == value

    shell.run(use)
