"""DEBUG commands that end the process."""

from pathlib import Path
from signal import SIGABRT

import pytest

from tests.support.processes import ServerProcess, start_trivet_node, wait_until

pytestmark = pytest.mark.long


def run_node(directory: Path, *options: str) -> ServerProcess:
    return start_trivet_node(directory, "--enable-debug-command", "yes", *options)


def test_debug_panic_ends_the_process_with_a_signal(tmp_path: Path) -> None:
    with run_node(tmp_path) as server:
        assert server.process is not None
        with pytest.raises(OSError):
            server.call("DEBUG", "PANIC")
        assert server.process.wait(10) == -SIGABRT
        assert "Guru Meditation: DEBUG PANIC called at Unix time" in server.log()


def test_a_restart_saves_the_data_and_a_crash_does_not(tmp_path: Path) -> None:
    path = tmp_path / "node.conf"
    path.write_text("# mine\n")
    # The path of the file must be the first argument.
    with run_node(tmp_path) as first:
        options = first.command[first.command.index("--port") :]
    server = ServerProcess([*first.command[:3], str(path), *options, "--save", "60 1"], first.port, first.directory)
    with server:
        server.start()
        pid = server.pid
        server.call("SET", "a", "1")
        run_id = server.call("INFO", "server").decode().partition("run_id:")[2][:40]
        with pytest.raises(OSError):
            server.call("DEBUG", "RESTART", "10")
        wait_until(lambda: _is_another(server, run_id), 20, "the node has started again")
        assert server.call("GET", "a") == b"1"
        assert "# mine\n" in path.read_text()
        server.call("SET", "b", "2")
        run_id = server.call("INFO", "server").decode().partition("run_id:")[2][:40]
        with pytest.raises(OSError):
            server.call("DEBUG", "CRASH-AND-RECOVER")
        wait_until(lambda: _is_another(server, run_id), 20, "the node has recovered")
        assert server.call("MGET", "a", "b") == [b"1", None]
        assert server.call("DEBUG", "CONFIG-REWRITE-FORCE-ALL") == b"OK"
        assert {"# mine", "save 60 1", "hz 10", "maxclients 10000"} <= set(path.read_text().splitlines())
        assert server.process is not None and server.process.poll() is None and server.pid == pid


def _is_another(server: ServerProcess, run_id: str) -> bool:
    try:
        reply = server.call("INFO", "server", "persistence")
    except OSError:
        return False
    return isinstance(reply, bytes) and run_id not in reply.decode() and b"\nloading:0" in reply
