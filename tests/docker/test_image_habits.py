"""The image under the commands and flags that people use with the images of Redis and Valkey."""

import json
import subprocess
from contextlib import contextmanager

import pytest

from tests.support.containers import IMAGE, docker, require_docker
from tests.support.processes import HOST, call, wait_until

pytestmark = pytest.mark.long
LOCKED = ("--read-only", "--cap-drop=ALL", "--security-opt=no-new-privileges", "--init")


@pytest.fixture(autouse=True)
def _image():
    require_docker()


@contextmanager
def healthy(*arguments):
    name = docker("run", "--detach", "--health-interval=1s", *map(str, arguments))

    def is_healthy():
        state = json.loads(docker("inspect", name))[0]["State"]
        assert state["Running"], subprocess.run(["docker", "logs", name], capture_output=True, check=False)
        return state["Health"]["Status"] == "healthy"

    try:
        wait_until(is_healthy, 120.0, "the container is healthy")
        yield name
    finally:
        docker("rm", "--force", "--volumes", name)


def test_a_single_server_takes_a_mounted_directory_serves_other_machines_and_saves(tmp_path):
    assert_serves_and_saves(f"--volume={tmp_path}/missing:/data", IMAGE, "redis-server", "--appendonly", "yes")


@pytest.mark.release
@pytest.mark.parametrize(
    ("flags", "command"),
    [
        (["--user=1000:1000"], "--appendonly yes"),
        (["--volume={owned}:/data", "--entrypoint=valkey-server"], "--appendonly yes"),
        (["--volume={owned}:/data", "--user=1000:1000", *LOCKED], "redis-server"),
        (["--volume={missing}:/data", "--user=root"], "valkey-server"),
        (["--volume={missing}:/data", "--user=valkey:valkey", "--env=TRIVET_COMMAND=redis-server", "--init"], ""),
    ],
)
def test_a_single_server_runs_with_these_flags(tmp_path, flags, command):
    (tmp_path / "owned").mkdir()
    docker("run", "--rm", "--user=0", f"--volume={tmp_path}:/mounted", IMAGE, "chown", "1000:1000", "/mounted/owned")
    flags = [flag.format(missing=tmp_path / "missing", owned=tmp_path / "owned") for flag in flags]
    assert_serves_and_saves(*flags, IMAGE, *command.split())


def assert_serves_and_saves(*arguments):
    with healthy(f"--publish={HOST}::6379", *arguments) as name:
        port = int(docker("port", name, "6379").rpartition(":")[2])
        assert [call(port, "SET", "key", "1"), call(port, "SAVE")] == [b"OK", b"OK"]
        assert docker("exec", name, "valkey-cli", "get", "key") == "1"
        assert docker("exec", name, "stat", "--format=%u", "/data/dump.rdb") != "0"
        assert docker("exec", name, "stat", "--format=%a", "/data/dump.rdb") == "600"
        assert docker("exec", name, "find", "/data", "-path", "/data/appendonlydir*", "-perm", "/077") == ""


@pytest.mark.release
@pytest.mark.parametrize("flags", [["--volume={data}:/data"], ["--user=1234", *LOCKED]])
def test_a_whole_cluster_runs_with_these_flags(tmp_path, flags):
    flags = [flag.format(data=tmp_path / "data") for flag in flags]
    shape = ("--primaries=1", "--replicas=0", "--sentinels=0")
    with healthy("--env=TRIVET_SETTINGS=--maxmemory 9mb --save '60 5'", *flags, IMAGE, "up", *shape) as name:
        assert docker("exec", name, "redis-cli", "-p", "7000", "config", "get", "maxmemory").split()[1] == str(9 << 20)
        assert "node-7000" in docker("exec", name, "trivet", "status")


@pytest.mark.release
def test_root_runs_a_sentinel_with_a_mounted_file(tmp_path):
    (tmp_path / "s.conf").write_text("port 5000\nlogfile /var/log/s.log\nsentinel monitor mymaster 127.0.0.1 6379 2\n")
    with healthy(
        "--user=root", f"--volume={tmp_path}/s.conf:/etc/s.conf", IMAGE, "redis-sentinel", "/etc/s.conf"
    ) as name:
        assert docker("exec", name, "redis-cli", "-p", "5000", "sentinel", "flushconfig") == "OK"


@pytest.mark.release
def test_a_server_with_its_own_port_and_password_becomes_healthy():
    with healthy(IMAGE, "sh", "-c", "redis-server --port 6380 --requirepass word --cluster-enabled yes; true") as name:
        assert "NOAUTH" in docker("exec", name, "redis-cli", "-p", "6380", "get", "key")


@pytest.mark.release
def test_a_server_that_does_not_listen_is_not_healthy():
    """It waits for its configuration file, which is a pipe."""
    start = "mkfifo pipe; redis-server pipe & until grep -qx redis-server /proc/$!/comm; do sleep 0.1; done"
    assert docker("run", "--rm", IMAGE, "sh", "-c", f"{start}; trivet-health || echo unhealthy") == "unhealthy"


@pytest.mark.release
def test_a_server_that_is_stopped_during_its_start_ends():
    """It waits for its configuration on standard input."""
    name = docker("run", "--detach", "--interactive", IMAGE, "redis-server", "-")
    try:
        wait_until(lambda: docker("exec", name, "cat", "/proc/1/comm") == "redis-server", 120.0, "it has started")
        docker("stop", "--time=60", name)
        assert docker("wait", name) == "143"
    finally:
        docker("rm", "--force", "--volumes", name)


@pytest.mark.release
def test_root_without_capabilities_still_serves():
    with healthy("--user=root", "--cap-drop=ALL", IMAGE, "redis-server") as name:
        assert docker("exec", name, "redis-cli", "save") == "OK"


def test_other_programs_run_as_commands():
    assert docker("run", "--rm", IMAGE, "sh", "-c", "yes | head -n 1; redis-cli --version").startswith("y\nredis-cli")
    assert docker("run", "--rm", IMAGE, "redis-cli", "--version").startswith("redis-cli")
    # These are programs of Debian, too.
    assert "trivet kill" in docker("run", "--rm", IMAGE, "kill", "--help")


@pytest.mark.release
def test_a_user_who_cannot_write_the_directory_gets_the_remedy(tmp_path):
    command = ["docker", "run", "--rm", "--user=1000", f"--volume={tmp_path}/data:/data", IMAGE, "up"]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode != 0
    assert "chown -R 1000" in done.stderr


@pytest.mark.release
def test_the_user_of_the_image_can_do_nothing_else_as_root():
    script = "for each in id '/usr/bin/chown -fhR trivet: /etc'; do doas -n $each 2>/dev/null || echo refused; done"
    assert docker("run", "--rm", IMAGE, "sh", "-c", script).split() == ["refused"] * 2


def test_a_start_compiles_no_module():
    """A storage driver may change the times of the sources."""
    touch = "touch -c /opt/trivet/lib/*/site-packages/trivet_node/shell/*.py"
    script = f"{touch} && PYTHONVERBOSE=1 redis-server --version 2>&1"
    lines = docker("run", "--rm", "--user=root", IMAGE, "sh", "-c", script).splitlines()
    loaded = [line for line in lines if line.startswith("# code object from")]
    assert len(loaded) > 100
    assert [line for line in loaded if line.endswith(".py")] == []


@pytest.mark.release
def test_the_paced_check_notices_a_node_that_stops_answering():
    """The node is not the first process, which a signal from inside could not stop. The check's pauses are skipped."""
    with healthy(IMAGE, "sh", "-c", "trivet node & echo $! >pid; until redis-cli ping; do sleep 1; done; wait") as name:
        wait_until(lambda: "PONG" in docker("logs", name), 120.0, "the node answers")
        script = """
            mkdir bin; ln -s /bin/true bin/sleep; PATH=$PWD/bin:$PATH
            trivet-health --paced && kill -STOP $(cat pid) && (trivet-health --paced || echo unhealthy)
        """
        assert docker("exec", name, "sh", "-c", script) == "unhealthy"
