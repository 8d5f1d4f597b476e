"""`trivet up`, `down` and `status`, run as commands."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import IO

import pytest
import redis

from tests.support.commands import STARTING_COMMANDS, run_trivet
from tests.support.forked_commands import run_forked
from tests.support.processes import HOST, TRIVET, call, free_ports, wait_until
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.known import known_clusters
from trivet_deploy.servers.launcher.status import ServerStatus, status_table
from trivet_deploy.servers.supervisor.processes import running_since
from trivet_deploy.tables import Terminal

pytestmark = pytest.mark.long

# Does what iredis does with a command on its standard input. The tests run without iredis, which needs an old redis-py.
IREDIS = f"""#!{sys.executable}
import os, shlex, sys, redis
server = redis.Redis.from_url(os.environ["IREDIS_URL"])
print(server.execute_command(*shlex.split(sys.stdin.read())).decode())
"""


class Place:
    """A directory and ports for one small cluster: two primaries with a replica each, and three sentinels."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        # The ports are consecutive, and those of the sentinels come last. One test needs six node ports.
        self.port = free_ports(6 + 3)
        self.sentinel_port = self.port + 6

    def up(self, *options: str) -> list[str]:
        shape = ["--primaries", "2", "--port", str(self.port), "--sentinel-port", str(self.sentinel_port)]
        return [*TRIVET, "up", *shape, "--dir", str(self.folder), *options]

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        run = run_forked if arguments[0] in STARTING_COMMANDS else run_trivet
        return run(*arguments, "--dir", self.folder)

    def pids(self) -> dict[str, int]:
        state = state_file.load(self.folder)
        return {} if state is None else {name: process.pid for name, process in state.processes.items()}

    def running(self) -> set[str]:
        return {name for name, pid in self.pids().items() if running_since(pid) is not None}


@pytest.fixture(autouse=True)
def _own_list_of_clusters(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))


@pytest.fixture
def place(tmp_path: Path) -> Iterator[Place]:
    it = Place(tmp_path / "cluster")
    yield it
    it.run("down")
    assert it.running() == set()


def started(command: list[str]) -> subprocess.CompletedProcess[str]:
    return run_forked(*command[len(TRIVET) :]) if command[: len(TRIVET)] == TRIVET else in_new_python(command)


def in_new_python(command: list[str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)


def output_when_ready(up: subprocess.Popen[str]) -> IO[str]:
    """Wait until a cluster in the foreground is ready. Return its further output."""
    assert up.stdout is not None
    assert any("Ctrl-C" in line for line in up.stdout)
    return up.stdout


def test_a_detached_cluster_is_ready_shown_and_comes_back_with_its_data(place: Place) -> None:
    first = in_new_python(place.up("--detach"))
    assert first.returncode == 0, first.stdout + first.stderr
    ready = re.search(r"ready in (\d+\.\d) s", first.stdout)
    assert ready is not None
    shown = [first.stdout, place.run("cluster", "check").stdout, next(place.folder.glob("node*/log")).read_text()]
    assert [text.count("Trivet runs interpreted, which is slow. To compile it: make -C") for text in shown] == [1] * 3
    for port in range(place.port, place.port + 4):
        assert b"cluster_state:ok" in call(port, "CLUSTER", "INFO")
    for port in range(place.sentinel_port, place.sentinel_port + 3):
        assert len(call(port, "SENTINEL", "MASTERS")) == 2
    written = [number for number in range(20) if call(place.port, "SET", f"key:{number}", number) == b"OK"]
    assert 0 < len(written) < 20, "the first node serves half of the slots"

    status = place.run("status")
    assert status.returncode == 0, status.stdout
    assert len(re.findall(r"primary\s+│ slots", status.stdout)) == 2
    assert len(re.findall(r"replica\s+│ of 127", status.stdout)) == 2
    assert "16384 of 16384 slots served" in place.run("top").stdout

    pids = place.pids()
    again = started(place.up())
    assert again.returncode == 0
    assert "started again: nothing, because all processes run" in again.stdout
    assert place.pids() == pids

    assert place.run("down").stdout.startswith(f"stopped 7 processes; `trivet up --dir {place.folder}` starts")
    assert place.running() == set()
    assert place.run("status").returncode == 1
    assert started([*TRIVET, "up", "--detach", "--dir", str(place.folder)]).returncode == 0
    assert [call(place.port, "GET", f"key:{number}") for number in written] == [str(n).encode() for n in written]


def test_clients_can_use_tls(place: Place) -> None:
    # The place has not reserved ports for TLS.
    first = started(place.up("--tls", "--detach", "--replicas", "0", "--sentinels", "0", "--port", "0"))
    assert first.returncode == 0, first.stdout + first.stderr
    port, other_port = (node.port for node in known_clusters()[0].state.plan.nodes)
    authority = place.folder / "tls" / "ca.crt"
    assert f"--cacert {authority} -p {port + 100}" in first.stdout
    with redis.RedisCluster(HOST, port + 100, ssl=True, ssl_ca_certs=str(authority)) as client:
        for number in range(20):
            assert client.set(f"key:{number}", number)
        assert {node.port for node in client.get_nodes()} == {port + 100, other_port + 100}
    # The other ports are for clients without TLS.
    with redis.RedisCluster(HOST, port) as client:
        assert client.get("key:1") == b"1"
    assert place.run("down", "--wipe").returncode == 0
    assert not place.folder.exists()


@pytest.mark.release
def test_a_killed_process_is_reported_while_the_others_continue(place: Place) -> None:
    with subprocess.Popen(place.up(), stdout=subprocess.PIPE, text=True) as up:
        output = output_when_ready(up)
        victim = f"node-{place.port}"
        os.kill(place.pids()[victim], signal.SIGKILL)
        # The failover can be over before the launcher notices the end of the process.
        successor = f"node-{place.port + 2} is the new primary, in place of {victim}"
        missing = {f"{victim} has ended: killed by SIGKILL\n", f"{successor}\n"}
        while missing:
            line = output.readline()
            assert line, f"the output has ended without {missing}"
            missing.discard(line.rpartition("  ")[2])
        wait_until(lambda: serves_everything(place.port + 1), 30.0, "the replica takes over")
        status = place.run("status")
        assert status.returncode == 1
        assert re.search(rf"{victim}\s+│ -\s+│ -\s+│ -\s+│ down", status.stdout)

        pids = place.pids()
        up.send_signal(signal.SIGINT)
        assert up.wait(20) == 0
        assert all(running_since(pid) is None for pid in pids.values())


def serves_everything(port: int) -> bool:
    ranges = call(port, "CLUSTER", "SLOTS")
    dead = port - 1
    return sum(last - first + 1 for first, last, *_ in ranges) == 16384 and all(each[2][1] != dead for each in ranges)


@pytest.mark.release
def test_a_server_that_another_command_restarts_belongs_to_the_foreground(place: Place) -> None:
    with subprocess.Popen(place.up("--sentinels", "0"), stdout=subprocess.PIPE, text=True) as up:
        output = output_when_ready(up)
        victim = f"node-{place.port}"
        place.run("restart", victim)
        assert any(f"{victim} has ended" in line for line in output)
        assert any(f"{victim} runs again (process {place.pids()[victim]})" in line for line in output)
        up.send_signal(signal.SIGINT)
        assert up.wait(20) == 0
    assert place.running() == set()


@pytest.mark.release
def test_a_cluster_dies_with_the_terminal_that_runs_it(place: Place) -> None:
    with subprocess.Popen(place.up("--replicas", "0", "--sentinels", "1"), stdout=subprocess.PIPE, text=True) as up:
        output_when_ready(up)
        up.kill()
    wait_until(lambda: place.running() == set(), 20.0, "no process is left")


def test_a_port_in_use_is_named_and_nothing_is_started(place: Place) -> None:
    with socket.socket() as taken:
        taken.bind((HOST, place.port + 2))
        taken.listen()
        result = started(place.up())
    assert result.returncode == 1
    assert f"port {place.port + 2} for node-{place.port + 2} is in use by process {os.getpid()} (" in result.stderr
    assert place.running() == set()
    assert not place.folder.exists()


def test_a_process_that_ends_while_starting_is_named_with_its_log(place: Place) -> None:
    folder = place.folder / f"node-{place.port + 1}"
    folder.mkdir(parents=True)
    (folder / "redis.conf").write_text("no-such-option yes\n")
    result = started(place.up())
    assert result.returncode == 1
    assert f"node-{place.port + 1} (process" in result.stderr
    assert "no-such-option" in result.stderr
    assert place.running() == set()


def test_the_options_of_a_failed_start_do_not_count_for_the_next_one(place: Place) -> None:
    small = ("--detach", "--replicas", "0", "--sentinels", "0")
    place.folder.mkdir()
    (place.folder / "notes").touch()
    wrong = started(place.up(*small, "--bind", "nohost", "--password", "x"))
    assert wrong.returncode == 1
    assert "nohost" in wrong.stderr
    assert [path.name for path in place.folder.iterdir()] == ["notes"]
    assert started(place.up(*small, "--set", "Rename-Command=FLUSHALL WIPE")).returncode == 0
    assert call(place.port, "SET", "key:0", "old") == b"OK"

    assert place.run("down").returncode == 0
    assert "nohost" in started(place.up("--detach", "--bind", "nohost", "--password", "x")).stderr
    again = started(place.up("--detach"))
    assert again.returncode == 0, again.stderr
    assert call(place.port, "GET", "key:0") == b"old"
    assert call(place.port, "WIPE") == b"OK"


def test_a_failed_start_deletes_nothing_that_was_there_before(place: Place) -> None:
    own = place.folder / "tls" / "own.key"
    own.parent.mkdir(parents=True)
    own.touch()
    assert (
        started(
            place.up("--detach", "--replicas", "0", "--sentinels", "0", "--bind", "nohost", "--password", "x")
        ).returncode
        == 1
    )
    assert own.exists()
    assert started(place.up("--detach", "--replicas", "0", "--sentinels", "0")).returncode == 0


def test_options_that_change_the_cluster_need_a_fresh_one(place: Place) -> None:
    assert started(place.up("--detach", "--sentinels", "0", "--set", "maxclients=500")).returncode == 0
    assert call(place.port, "CONFIG", "GET", "maxclients") == [b"maxclients", b"500"]
    assert call(place.port, "SET", "key:0", "old") == b"OK"
    refused = started(place.up("--replicas", "2"))
    assert refused.returncode == 1
    assert "there is a cluster already, whose --replicas is 1, not 2. --fresh replaces it" in refused.stderr
    assert "whose --down-after-ms is auto:2000, not 2000" in started(place.up("--down-after-ms", "2000")).stderr
    refused = started(place.up("--set", "maxclients=600", "--password", "x", "--bind", HOST))
    assert refused.returncode == 1
    assert "--password and --set cannot change while the cluster runs: end it with `trivet down`" in refused.stderr

    assert started(place.up("--detach", "--fresh", "--sentinels", "0", "--replicas", "0")).returncode == 0
    assert place.running() == {f"node-{place.port}", f"node-{place.port + 1}"}
    assert call(place.port, "GET", "key:0") is None
    assert call(place.port, "CONFIG", "GET", "maxclients") == [b"maxclients", b"10000"]


def test_servers_are_killed_paused_and_brought_back(place: Place) -> None:
    assert started(place.up("--detach", "--sentinels", "0")).returncode == 0
    first, second = f"node-{place.port}", f"node-{place.port + 1}"
    # Slot 12182: the second primary serves it.
    assert f"killed {second}" in place.run("kill", "--primary-of", "foo").stdout
    assert place.running() == set(place.pids()) - {second}
    assert f"{second} does not run: `trivet restart {second}` starts it" in place.run("kill", second).stderr

    assert f"paused {first}" in place.run("pause", str(place.port)).stdout
    states = {row["name"]: row["state"] for row in json.loads(place.run("status", "--json").stdout)["servers"]}
    assert (states[first], states[second]) == ("paused", "down")
    assert f"{first} (process {place.pids()[first]}) continues" in place.run("resume", first).stdout
    assert call(place.port, "PING") == b"PONG"

    assert f"started {second}" in place.run("restart", second).stdout
    former = place.pids()[first]
    assert f"started {first}" in place.run("restart", first).stdout
    assert place.pids()[first] != former
    assert "choose node-" in place.run("kill", "node-1").stderr

    os.kill(place.pids()[first], signal.SIGKILL)
    assert f"paused {second}" in place.run("pause", second).stdout
    again = started(place.up())
    assert f"started again: {first}; let continue: {second}\n" in again.stdout, again.stderr
    wait_until(lambda: place.run("status").returncode == 0, 30.0, "all servers are healthy")


def test_of_several_clusters_that_with_the_named_server_is_meant() -> None:
    """The hints that `trivet kill` and `trivet pause` print work as they are."""
    free = [*TRIVET, "up", "--detach", "--port", "0", "--primaries", "1", "--sentinels", "0"]
    try:
        assert started(free).returncode == 0
        ((_, first),) = clusters().items()
        assert f"`trivet restart {first}`" in started([*TRIVET, "kill", first]).stdout
        # The only cluster is meant, although it has another port than the first one usually has.
        again = started([*TRIVET, "up", "--detach"])
        assert "ready in" in again.stdout, again.stderr
        assert len(clusters()) == 1
        assert started(free).returncode == 0
        assert len(clusters()) == 2
        for node in clusters().values():
            assert f"`trivet resume {node}`" in started([*TRIVET, "pause", node]).stdout
            assert f"{node} (process" in started([*TRIVET, "resume", node.removeprefix("node-")]).stdout
        for command in (["kill", "node-1"], ["up", "--detach"]):
            assert "there are several clusters" in started([*TRIVET, *command]).stderr
    finally:
        for folder in clusters():
            started([*TRIVET, "down", "--wipe", "--dir", folder])


def clusters() -> dict[str, str]:
    """Return the first node of each cluster of this user by the cluster's folder."""
    return {str(cluster.folder): cluster.state.plan.nodes[0].name for cluster in known_clusters()}


def test_a_returned_primary_is_a_replica_when_up_ends(place: Place) -> None:
    plain = place.up("--no-cluster", "--primaries", "1", "--down-after-ms", "500", "--detach")
    assert started(plain).returncode == 0
    old, new = place.port, place.port + 1
    place.run("kill", str(old))
    wait_until(lambda: call(new, "ROLE")[0] == b"master", 20.0, "the replica is the primary")
    again = started(plain)
    assert f"redis-cli -p {new}\n" in again.stdout, again.stderr
    assert call(old, "ROLE")[:3] == [b"slave", HOST.encode(), new]


def test_a_plain_primary_gets_tls_and_other_ports_with_its_data(place: Place) -> None:
    assert (
        started(
            place.up("--no-cluster", "--primaries", "1", "--sentinels", "1", "--down-after-ms", "20000", "--detach")
        ).returncode
        == 0
    )
    assert call(place.port, "SET", "key", "old") == b"OK"
    assert "--port cannot change while the cluster runs" in place.run("up", "--port", str(place.port + 1)).stderr
    place.run("down")
    names = sorted(place.folder.iterdir())
    with socket.create_server((HOST, place.port + 1)), socket.create_server((HOST, place.sentinel_port)):
        refused = place.run("up", "--port", str(place.port + 1))
        assert f"`trivet up --dir {place.folder} --port 0`" in refused.stderr
        assert sorted(place.folder.iterdir()) == names
        moved = place.run("up", "--detach", "--port", "0", "--tls")
    assert moved.returncode == 0, moved.stderr
    primary, replica, sentinel = known_clusters()[0].state.plan.servers
    assert call(replica.port, "GET", "key") == b"old"
    with redis.Redis(HOST, sentinel.tls_port, ssl=True, ssl_ca_certs=str(place.folder / "tls" / "ca.crt")) as client:
        assert client.sentinel_masters()["mymaster"]["port"] == primary.tls_port


@pytest.mark.release
@pytest.mark.needs("redis-server")
@pytest.mark.linux("/proc")
def test_a_plain_primary_with_a_password_on_free_ports(place: Place, tmp_path: Path) -> None:
    plain = [*TRIVET, "up", "--no-cluster", "--port", "0", "--sentinel-port", "0", "--dir", str(place.folder)]
    result = in_new_python([*plain, "--password", "a 'secret", "--detach"])
    assert result.returncode == 0, result.stderr
    status = json.loads(place.run("status", "--json").stdout)
    assert [row["role"] for row in status["servers"]] == ["primary", "replica", "sentinel", "sentinel", "sentinel"]
    for row in status["servers"]:
        assert str(call(row["port"], "INFO")) == "NOAUTH Authentication required."
    # All users of the machine see the titles.
    titles = [Path(f"/proc/{pid}/cmdline").read_text() for pid in place.pids().values()]
    assert [re.sub(r":\d+", "", title).strip("\0 ") for title in titles] == [
        *["trivet-node 127.0.0.1"] * 2,
        *["trivet-sentinel 127.0.0.1 [sentinel]"] * 3,
    ]

    assert started([*TRIVET, "cli", "set", "key", "value"]).stdout == "OK\n"
    (tmp_path / "iredis").write_text(IREDIS)
    (tmp_path / "iredis").chmod(0o755)
    without_redis_cli = {**os.environ, "PATH": str(tmp_path)}
    iredis = subprocess.run(
        [*TRIVET, "cli", "get", "key"], env=without_redis_cli, capture_output=True, text=True, check=False, timeout=60
    )
    assert iredis.stdout == "value\n", iredis.stderr

    assert str(status["servers"][0]["port"]) in started([*TRIVET, "list"]).stdout
    assert started([*TRIVET, "down"]).returncode == 0, "it is the only cluster"
    assert f"the cluster in {place.folder} is not running" in started([*TRIVET, "watch"]).stderr
    (place.folder / "notes").touch()
    assert f"deleted its files in {place.folder}" in started([*TRIVET, "down", "--wipe"]).stdout
    (place.folder / "notes").unlink()
    place.folder.rmdir()
    assert not place.folder.exists()
    assert "there are no clusters" in started([*TRIVET, "list"]).stdout


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--set", "maxclients=many"], "--set maxclients=many: argument couldn't be parsed into an integer"),
        (["--set", "port=7000"], "--set cannot change port: use --port"),
        (["--set", "Daemonize=yes"], "--set cannot change Daemonize: use --detach"),
        (["--set", "rename-command=FLUSHAL X"], "--set rename-command=FLUSHAL X: No such command"),
        (["--announce", "no host"], "'no host' is neither a host name nor an address"),
        (["--primaries", "0"], "a cluster needs at least one primary"),
        (["--no-cluster", "--primaries", "3"], "without a cluster there is exactly one primary"),
        (["--port", "65000"], "ports must lie between 1 and 55535"),
    ],
)
def test_impossible_options_are_refused(arguments: list[str], message: str) -> None:
    result = run_trivet("up", *arguments)
    assert result.returncode == 1
    assert f"Error: {message}" in result.stderr


def test_texts_in_brackets_are_shown() -> None:
    row = ServerStatus("node-7000", 7000, None, "-", "-", "its port is in use by process 1 (server [/bin])")
    console = Terminal(width=200, record=True)
    console.print(status_table([row], "/tmp/[bold]"))
    assert "/tmp/[bold]" in console.export_text(clear=False)
    assert "(server [/bin])" in console.export_text()


def test_without_a_cluster_there_is_nothing_to_stop_or_show(tmp_path: Path) -> None:
    for command in ("down", "status"):
        result = started([*TRIVET, command, "--dir", str(tmp_path)])
        assert result.returncode == 1
        assert f"there is no cluster in {tmp_path}" in result.stderr


def test_an_invalid_state_file_is_named(tmp_path: Path) -> None:
    (tmp_path / "cluster.json").write_text(json.dumps({"version": 2}))
    result = started([*TRIVET, "down", "--dir", str(tmp_path)])
    assert result.returncode == 1
    assert f"{tmp_path}/cluster.json is not a state file" in result.stderr
    known = tmp_path / "state" / "trivet" / "cluster-7000"
    known.mkdir(parents=True)
    (known / "cluster.json").touch()
    assert f"{known}/cluster.json is not a state file" in started([*TRIVET, "list"]).stderr


def test_an_impossible_folder_is_named(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    result = started([*TRIVET, "up", "--dir", str(tmp_path / "file" / "cluster")])
    assert result.returncode == 1
    assert f"Error: cannot read {tmp_path}/file/cluster/cluster.json: Not a directory" in result.stderr


@pytest.mark.release
def test_another_program_on_the_default_port_moves_a_new_cluster(tmp_path: Path) -> None:
    """On macOS, AirPlay has port 7000. Here a free port takes the place of 7000."""
    port = free_ports(2)
    program = f"from trivet_deploy.servers.launcher import ports; ports.FIRST_PORT = {port}"
    trivet = [sys.executable, "-c", f"{program}; from trivet_deploy import cli; cli.main()"]
    up = [*trivet, "up", "--detach", "--primaries", "1", "--replicas", "0", "--sentinels", "0"]
    try:
        with socket.create_server((HOST, port)):
            first = started(up)
            assert first.returncode == 0, first.stderr
            assert f"port {port} is in use by process {os.getpid()} (" in first.stdout
            [cluster] = known_clusters()
            assert first.stdout.endswith(f"redis-cli -c -p {cluster.port}\n")
            assert call(cluster.port, "SET", "kept", 1) == b"OK"
            assert started([*trivet, "down"]).returncode == 0
            assert f"port {port} for node-{port} is in use" in started([*up, "--port", str(port)]).stderr
        # It stays the cluster of `trivet up`, also when the other program has ended.
        assert started(up).returncode == 0
        assert call(cluster.port, "GET", "kept") == b"1"
        assert started([*up, "--fresh"]).returncode == 0
        [fresh] = known_clusters()
        assert call(fresh.port, "GET", "kept") is None
    finally:
        started([*trivet, "down"])
