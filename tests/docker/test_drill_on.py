"""`trivet drill --on` with containers: the example for Compose, and which containers the drill may break."""

import os
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
import trio

from tests.support.containers import IMAGE, docker, require_docker
from tests.support.manual import ROOT
from tests.support.processes import HOST, call, wait_until
from trivet_client import Options
from trivet_deploy.drills.targets.controls import Engine
from trivet_deploy.drills.targets.survey import identify
from trivet_deploy.model.sample import NodeSample
from trivet_deploy.network import free_port
from trivet_wire.addresses import Address
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

PATIENCE_S = 120
NODE = ("node", "--bind", "0.0.0.0", "--protected-mode", "no")


@pytest.fixture
def start():
    """Starts a container in a network of this test, and returns its ID."""
    require_docker()
    network, started = docker("network", "create", f"trivet-test-on-{os.getpid()}"), []

    def run(*arguments):
        own = () if "--network" in arguments else ("--network", network)
        started.append(docker("run", "--detach", "--no-healthcheck", *own, *arguments))
        return started[-1]

    yield run
    docker("rm", "--force", "--volumes", *started)
    docker("network", "rm", network)


def info_at(port):
    def ask():
        with suppress(OSError, AssertionError):
            return info_fields(call(port, "INFO", "server"))

    return wait_until(ask, PATIENCE_S, "the node answers")


def control_at(port):
    address = Address(HOST, port)
    return trio.run(identify, NodeSample(address, info_at(port)), Options(protocol=2), Engine(address))


def state_of(container):
    return docker("inspect", "--format", "{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}", container)


def test_a_killed_container_stays_down_despite_its_restart_policy_and_its_look_alike_runs_on(start):
    port = free_port()
    real = start("--restart", "always", "--publish", f"{HOST}:{port}:6379", IMAGE, *NODE)
    # It has the same image, command, ports and process ID, and Docker lists it first.
    twin = start("--restart", "always", "--publish", f"127.0.0.2:{port}:6379", IMAGE, *NODE)
    control, run_id = control_at(port), info_at(port)["run_id"]
    assert (control.id, control.restart_obstacle) == (real, None)
    control.kill()
    assert (state_of(real), state_of(twin)) == ("exited always", "running always")
    control.restart()
    assert info_at(port)["run_id"] != run_id
    assert state_of(real) == "running always"


@pytest.mark.release
def test_a_container_that_only_lends_its_address_to_the_server_is_not_taken_for_it(start):
    port = free_port()
    holder = start("--publish", f"{HOST}:{port}:6379", "--entrypoint", "sleep", IMAGE, "600")
    start("--network", f"container:{holder}", IMAGE, *NODE)
    assert control_at(port) is None


@pytest.mark.release
def test_a_container_that_runs_more_than_the_server_is_left_alone(start):
    port = free_port()
    container = start("--init", "--publish", f"{HOST}:{port}:6379", "--entrypoint", "sleep", IMAGE, "600")
    docker("exec", "--detach", container, "trivet", *NODE)
    assert control_at(port) is None


@pytest.mark.release
def test_a_container_with_rm_can_only_be_paused(start):
    port = free_port()
    container = start("--rm", "--init", "--publish", f"{HOST}:{port}:6379", IMAGE, *NODE)
    control = control_at(port)
    assert "--rm" in control.restart_obstacle
    control.pause()
    assert state_of(container).startswith("paused")
    control.resume()
    assert state_of(container).startswith("running")


@pytest.mark.release
def test_a_redis_that_gives_up_root_as_in_its_official_image(start):
    port = free_port()
    # In Debian, this tool and the server are one program, which looks at its own name.
    server = ("bash", "-c", "exec -a redis-server redis-check-rdb --protected-mode no")
    user = ("--reuid", "trivet", "--regid", "trivet", "--clear-groups")
    container = start(
        "--publish", f"{HOST}:{port}:6379", "--user", "0", "--entrypoint", "setpriv", IMAGE, *user, *server
    )
    assert control_at(port).id == container


def run(command, variables):
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False)
    # pytest prints this if the test fails.
    sys.stdout.write(done.stdout + done.stderr)
    assert done.returncode == 0
    return " ".join(done.stdout.split())


@pytest.mark.release
def test_the_example(tmp_path):
    require_docker()
    shutil.copytree(ROOT / "examples/compose", tmp_path / "examples/compose")
    shutil.copy(ROOT / "docker-compose.yml", tmp_path)
    names = ["VISITS", *(f"NODE_{n}" for n in range(1, 7)), *(f"SENTINEL_{n}" for n in range(1, 4))]
    variables = {f"{name}_PORT": str(free_port()) for name in names}
    variables |= {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "TRIVET_PASSWORD": "two words"}
    output = run([tmp_path / "examples/compose/drill.sh", "kill-primary", "--yes"], variables)
    assert "not identified" not in output
    assert "killed" in output
    assert "the drill's keys are removed" in output
