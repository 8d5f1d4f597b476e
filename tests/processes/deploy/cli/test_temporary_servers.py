"""Inside `trivet run` or a drill, commands mean the temporary servers, and leave a cluster of `trivet up` alone."""

import contextlib
import json
import os
import re
import shlex
import subprocess
import sys
import urllib.request

import attrs
import click
import psutil
import pytest
import redis

from tests.support.commands import run_trivet
from tests.support.forked_commands import run_forked
from tests.support.processes import HOST, TRIVET, wait_until
from trivet_deploy.cli.group import trivet
from trivet_deploy.servers.launcher.temporary import NO_OWNER, VARIABLE

pytestmark = pytest.mark.long

# The commands that choose servers by default, with the arguments that they need.
CHOOSING = {
    "up": "--fresh --detach",
    "down": "--wipe",
    "status": "",
    "cli": "FLUSHALL",
    "watch": "",
    "top": "--once",
    "metrics": f"--listen {HOST}:0",
    "kill": "--primary-of a",
    "pause": "--primary-of a",
    "resume": "--primary-of a",
    "restart": "--primary-of a",
    "cluster check": "",
    "cluster replication": "async",
    "password set": "",
    "password drop-old": "",
}
# These always need the address of a server, or a file.
NAMING = {"form", "backup", "restore", "hotkeys", "rdb"} | {
    f"cluster {name}" for name in ("add-node", "call", "give-up-shard", "rebalance", "remove-node", "replace-node")
}
# These start their own servers, or reach none. `fault` reaches only those at $TRIVET_FAULTS_URL.
OTHERS = {"node", "sentinel", "proxy", "run", "demo", "drill", "simulate", "bench", "list", "configure", "aof", "fault"}
# This one does either.
OTHERS |= {"lint"}
LENDING = "import json, os, sys; print(json.dumps(dict(os.environ)), flush=True); sys.stdin.read()"


def commands_of(group, prefix=""):
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group) and name not in OTHERS:
            yield from commands_of(command, f"{prefix}{name} ")
        else:
            yield prefix + name, command


@attrs.frozen
class Lasting:
    variables: dict
    folder: str
    port: int

    @contextlib.contextmanager
    def untouched(self):
        """Fail if the node gets a connection in the block, or ends."""
        with redis.Redis(HOST, self.port, socket_timeout=60) as client:
            before = client.info()
            yield
            after = client.info()
        assert all(before[name] == after[name] for name in ("run_id", "total_connections_received"))


@pytest.fixture(scope="module")
def lasting(tmp_path_factory):
    variables = {"XDG_STATE_HOME": str(tmp_path_factory.mktemp("state")), "COLUMNS": "200"}
    done = run_forked("up", "-d", "--port=0", "--no-cluster", "--replicas=0", "--sentinels=0", variables=variables)
    try:
        assert done.returncode == 0, done.stderr
        status = json.loads(run_trivet("status", "--json", variables=variables).stdout)
        yield Lasting(variables, status["folder"], status["servers"][0]["port"])
    finally:
        run_trivet("down", "--wipe", variables=variables)


@contextlib.contextmanager
def inside_run(lasting, options=""):
    """Yield the environment that `trivet run` gives its command."""
    words = [*TRIVET, "run", *options.split(), "--", sys.executable, "-c", LENDING]
    environment = os.environ | lasting.variables
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment) as process:
        yield json.loads(process.stdout.readline())


def output(line, variables, statuses=(0,)):
    run = run_forked if line.startswith(("up", "cli")) else run_trivet
    done = run(*shlex.split(line), variables=variables)
    assert done.returncode in statuses, (line, done.stdout, done.stderr)
    return done.stdout + done.stderr


def servers(variables):
    return json.loads(output("status --json", variables, (0, 1)))["servers"]


@contextlib.contextmanager
def first_line(line, variables):
    with subprocess.Popen([*TRIVET, *line.split()], stdout=subprocess.PIPE, text=True, env=variables) as process:
        try:
            yield process.stdout.readline()
        finally:
            process.kill()


def test_each_command_has_decided_which_servers_it_means():
    """A new command belongs into one of the three tables. The next tests try those that choose servers."""
    commands = dict(commands_of(trivet))
    assert commands.keys() == CHOOSING.keys() | NAMING | OTHERS
    for name in NAMING:
        arguments = [each for each in commands[name].params if isinstance(each, click.Argument)]
        assert arguments and all(each.required or each.name in ("port", "sources") for each in arguments), name


def test_no_command_turns_to_the_lasting_cluster_when_the_temporary_servers_have_ended(lasting):
    with inside_run(lasting) as variables:
        pass
    with lasting.untouched():
        for name, arguments in CHOOSING.items():
            assert "has ended" in output(f"{name} {arguments}", variables, (1, 3))
        assert "is not valid" in output("down", variables | {VARIABLE: "x"}, (1,))
        assert "name the servers" in output("down", variables | {VARIABLE: NO_OWNER}, (1,))
    assert f"node-{lasting.port}" in output(f"status --port {lasting.port}", variables)


@pytest.mark.release
@pytest.mark.needs("redis-server")
@pytest.mark.parametrize("options", ["--proxy --sentinels 1", "--primaries 1 --faults"])
def test_each_command_means_the_temporary_servers(lasting, options):
    with lasting.untouched(), inside_run(lasting, f"{options} --password p@ss --down-after-ms 60000") as variables:
        untried = {name: f"{name} {arguments}" for name, arguments in CHOOSING.items()}
        node, *_, last = servers(variables)
        refused = [untried.pop(name) for name in ("up", "down", "password set", "password drop-old")]
        for line in (*refused, f"up --fresh --port {node['port']}"):
            assert "those of `trivet run`" in output(line, variables, (1,))
        assert node["name"] in output(untried.pop("status"), variables, (0, 1))
        assert f"`trivet run` on port {node['port']}" in output("list", variables)
        assert output(untried.pop("cli"), variables) == "OK\n"
        assert str(node["port"]) in output(untried.pop("top"), variables)
        assert "nodes: 2" in output(untried.pop("cluster check"), variables, (0, 1, 2))
        output(untried.pop("cluster replication"), variables)
        with first_line(untried.pop("watch"), variables) as line:
            assert line.startswith("watching 2 nodes")
        with first_line(untried.pop("metrics"), variables) as line:
            direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with direct.open(re.search(r"http://\S+", line)[0], timeout=60) as page:
                assert f":{node['port']}" in page.read().decode()
        for name, state in (("pause", "paused"), ("resume", "ok"), ("kill", "down")):
            assert node["name"] in output(untried.pop(name), variables)
            wait_until(lambda state=state: servers(variables)[0]["state"] == state, 60, f"the node is {state}")
        assert "does not run" in output(f"kill {node['name']}", variables, (1,))
        assert f"started {node['name']}" in output(untried.pop("restart"), variables)
        output(f"restart {last['name']}", variables)
        processes = [psutil.Process(each["pid"]) for each in servers(variables)]
        assert {node["pid"], last["pid"]}.isdisjoint(each.pid for each in processes)
        assert not untried
    wait_until(lambda: not any(each.is_running() for each in processes), 60, "the restarted servers have ended, too")


@pytest.mark.release
def test_only_its_port_or_folder_names_the_lasting_cluster(lasting):
    with inside_run(lasting) as variables:
        with lasting.untouched():
            assert "there is no server" in output(f"kill node-{lasting.port}", variables, (1,))
            assert "no failovers to watch" in output("watch", variables, (1,))
            for verb in ("kill", "restart"):
                assert "of `trivet run`" in output(f"{verb} --primary-of a", variables)
            wrong_token = variables | {VARIABLE: f"0{variables[VARIABLE]}"}
            assert "does not answer" in output("kill --primary-of a", wrong_token, (1,))
        for name in (f"--port {lasting.port}", f"--dir {shlex.quote(lasting.folder)}"):
            assert f"node-{lasting.port}" in output(f"resume --primary-of a {name}", variables)
        assert "running already" in output(f"up -d --port {lasting.port}", variables)
