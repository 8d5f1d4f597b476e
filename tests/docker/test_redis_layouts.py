"""Compose files as teams write them for Redis, in which only the image is Trivet's. They lose no acknowledged write.

The files are in layouts/. They publish no port, so all requests come from redis-cli in the containers.
"""

import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.containers import IMAGE, docker, require_docker
from tests.support.processes import wait_until
from trivet_deploy.servers.backends.compose import compose_command

pytestmark = pytest.mark.long

PROJECT = f"trivet-test-layouts-{os.getpid()}"
PATIENCE_S = 120.0
# Redis would first wait for `down-after-milliseconds` of 5 s, or for the node timeout of 15 s.
QUICK_S = {"sentinels": 5.0, "password": 5.0, "cluster": 7.0}
# The slot of this list belongs to the first node of the cluster.
KEY = "b"
# `docker network disconnect` would free the address, and the next container that starts could take it.
SET_LINK = """
import fcntl, socket, struct, sys
SIOCSIFFLAGS = 0x8914
fcntl.ioctl(socket.socket(), SIOCSIFFLAGS, struct.pack("16sH22x", b"eth0", sys.argv[1] == "up"))
"""


class Layout:
    """The containers of one file, and the values that the shard of KEY has acknowledged."""

    def __init__(self, name):
        self.name = name
        self.replicas = 2 if name == "password" else 1
        self.acknowledged = []

    def compose(self, *arguments):
        file = Path(__file__).parent / f"layouts/{self.name}.yml"
        command = [*compose_command(), "--project-name", PROJECT, "--file", file, *arguments]
        variables = os.environ | {"IMAGE": IMAGE, "PASSWORD": "open-sesame"}
        done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=300, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def up(self):
        self.compose("up", "-d")
        label = "com.docker.compose"
        columns = f'--format={{{{.Label "{label}.service"}}}} {{{{.ID}}}}'
        lines = docker("ps", "--all", f"--filter=label={label}.project={PROJECT}", columns).splitlines()
        self.containers = dict(line.split() for line in lines)

    def ask(self, service, *commands):
        """Return the lines of the replies. There are none if the server does not run."""
        port = "26379" if service.startswith("sentinel") else "6379"
        command = ["docker", "exec", "--interactive", self.containers[service], "redis-cli", "-p", port]
        done = subprocess.run(
            command, input="\n".join(commands), capture_output=True, text=True, timeout=60, check=False
        )
        return done.stdout.splitlines()

    def replication(self, node):
        return dict(line.split(":", 1) for line in self.ask(node, "info replication") if ":" in line)

    def wait_for_guarantee(self, primary):
        """Wait until all replicas are members, and return their names."""

        def is_active():
            info = self.replication(primary)
            state = (info.get("role"), info.get("sync_state"), info.get("sync_members"))
            return state == ("master", "active", str(self.replicas + 1))

        wait_until(is_active, PATIENCE_S, f"{primary} is synchronous with all its replicas")
        history = self.replication(primary)["master_replid"]
        others = [name for name in self.containers if name.startswith("redis") and name != primary]
        replicas = [name for name in others if self.replication(name).get("master_replid") == history]
        assert len(replicas) == self.replicas
        return replicas

    def wait_for_primary(self, nodes):
        """Return the node that takes a write."""
        found = []

        def has_written():
            found.extend(node for node in nodes if self.ask(node, f"set {{{KEY}}}probe 1") == ["OK"])
            return bool(found)

        wait_until(has_written, PATIENCE_S, f"one of {nodes} takes writes")
        [primary] = found
        return primary

    def write(self, primary):
        values = [str(len(self.acknowledged) + n) for n in range(1, 101)]
        # Each value is also the new length of the list.
        assert self.ask(primary, *(f"rpush {KEY} {value}" for value in values)) == values
        self.acknowledged += values

    def assert_has_all_writes(self, primary):
        assert self.ask(primary, f"lrange {KEY} 0 -1") == self.acknowledged

    def set_link(self, node, state):
        network = f"--network=container:{self.containers[node]}"
        rights = ("--user=root", "--cap-add=NET_ADMIN")
        docker("run", "--rm", network, *rights, "--entrypoint=python3", IMAGE, "-c", SET_LINK, state)

    def fail_over(self, primary):
        """Kill the primary, and return its successor after the former has returned as a replica."""
        replicas = self.wait_for_guarantee(primary)
        self.write(primary)
        docker("kill", self.containers[primary])
        killed = time.monotonic()
        successor = self.wait_for_primary(replicas)
        outage_s = time.monotonic() - killed
        sys.stdout.write(f"The outage took {outage_s:.1f} s.\n")
        assert outage_s < QUICK_S[self.name]
        self.assert_has_all_writes(successor)
        docker("start", self.containers[primary])
        self.wait_for_guarantee(successor)
        return successor


@pytest.fixture
def layout(request):
    require_docker()
    layout = Layout(request.param)
    try:
        layout.up()
        yield layout
    finally:
        # pytest prints this if the test fails.
        sys.stdout.write(layout.compose("logs", "--no-color", "--tail", "60"))
        layout.compose("down", "--volumes", "--timeout", "0")


def releases(*names):
    return [pytest.param(name, marks=pytest.mark.release) for name in names]


@pytest.mark.parametrize("layout", ["sentinels", *releases("cluster", "password")], indirect=True)
def test_writes_that_no_replica_has_outlast_the_primary(layout):
    replicas = layout.wait_for_guarantee("redis-1")
    for replica in replicas:
        layout.set_link(replica, "down")
    layout.write("redis-1")
    docker("kill", layout.containers["redis-1"])
    for replica in replicas:
        layout.set_link(replica, "up")

    # With Redis' rules, a replica would take over within this time.
    end = time.monotonic() + (20.0 if layout.name == "cluster" else 8.0)
    while time.monotonic() < end:
        assert {layout.replication(replica)["role"] for replica in replicas} == {"slave"}
        time.sleep(1.0)

    docker("start", layout.containers["redis-1"])
    primary = layout.wait_for_primary(["redis-1", *replicas])
    layout.assert_has_all_writes(primary)
    layout.wait_for_guarantee(primary)


@pytest.mark.parametrize("layout", releases("cluster"), indirect=True)
def test_a_killed_primary_is_replaced_before_the_node_timeout(layout):
    layout.fail_over("redis-1")


@pytest.mark.parametrize("layout", releases("sentinels", "password"), indirect=True)
def test_down_and_up_after_a_failover_keep_all_writes_and_the_quick_failover(layout):
    """The commands make redis-1 the primary again, and all sentinels are new. But redis-1 lacks the latest writes."""
    replicas = layout.wait_for_guarantee("redis-1")
    layout.write("redis-1")
    docker("kill", layout.containers["redis-1"])
    layout.write(layout.wait_for_primary(replicas))
    # `down` keeps all volumes, and nobody would find the anonymous ones of the sentinels again.
    layout.compose("rm", "--stop", "--force", "-v", "sentinel-1", "sentinel-2", "sentinel-3")
    layout.compose("down")

    layout.up()
    primary = layout.wait_for_primary(["redis-1", *replicas])
    layout.assert_has_all_writes(primary)
    layout.fail_over(primary)
