"""Both Compose files under the commands that people type, which are not those of our guides.

These tests use Compose 2, test_compose_build.py uses Compose 5, and the other files use the installed one.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import threading
import uuid

import pytest
import redis

from tests.support.containers import IMAGE, docker, require_docker
from tests.support.manual import ROOT, examples
from tests.support.processes import HOST, free_port, wait_until
from tests.support.tools import COMPOSE_2, conda_program
from trivet_client.sync import ClusterClient

pytestmark = [pytest.mark.release, pytest.mark.timeout(900)]

PROJECT = f"trivet-test-habits-{os.getpid()}"
NODES = [f"node-{number}" for number in range(1, 7)]
SENTINELS = ("sentinel-1", "sentinel-2", "sentinel-3")
[APPLICATION] = examples("docs/containers.md", "yaml", "Connect an application")
[IN_CI] = examples("docs/containers.md", "sh", "Connect an application")
PATIENCE_S = 120.0


class Project:
    """A copy of the Compose files, with ports of its own. Variables come from `.env`."""

    def __init__(self, directory):
        self.directory = directory
        self.command = [conda_program(*COMPOSE_2)]
        self.options = []
        names = ("PROXY", *(f"NODE_{n}" for n in range(1, 9)), *(f"SENTINEL_{n}" for n in range(1, 4)))
        self.ports = {f"{name}_PORT": free_port() for name in names}
        self.password = ""
        shutil.copy(ROOT / "docker-compose.yml", directory)
        for each in ("deploy/proxy", "deploy/image"):
            shutil.copytree(ROOT / each, directory / each)
        self.set()

    def set(self, **variables):
        self.password = variables.get("TRIVET_PASSWORD", "")
        variables = {"TRIVET_IMAGE": IMAGE, "COMPOSE_PROJECT_NAME": PROJECT, **self.ports, **variables}
        (self.directory / ".env").write_text("".join(f"{name}='{value}'\n" for name, value in variables.items()))

    def status(self, arguments):
        """Run Compose, and keep what it has printed in `output`."""
        command = [*self.command, *self.options, *shlex.split(arguments)]
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        done = subprocess.run(command, cwd=self.directory, text=True, timeout=600, check=False, **streams)
        self.output = done.stdout
        return done.returncode

    def run(self, arguments):
        assert self.status(arguments) == 0, self.output
        return self.output

    def container(self, service):
        label = "--filter=label=com.docker.compose"
        return docker("ps", "--all", "--quiet", f"{label}.project={PROJECT}", f"{label}.service={service}")

    def ask(self, service, *words, password=None):
        port = "26379" if service in SENTINELS else "6379"
        login = ["--env", f"REDISCLI_AUTH={password}"] if password else []
        return docker("exec", *login, self.container(service), "redis-cli", "-p", port, *words)

    def lose_volumes(self, *services):
        docker("rm", "--force", *map(self.container, services))
        docker("volume", "rm", *(f"{PROJECT}_{service}" for service in services))

    def start_for_impatient_form(self, *servers):
        """Start servers, and shorten the minute after which `form` fails. Their start must not use up that time."""
        self.run(f"up -d {' '.join(servers)}")
        for server in servers:
            ping = f"exec -T {server} redis-cli -p {26379 if server in SENTINELS else 6379} ping"
            wait_until(lambda ping=ping: self.status(ping) == 0, PATIENCE_S, f"{server} answers")
        for path in self.directory.rglob("docker-compose.yml"):
            text = path.read_text().replace("restart: on-failure:1", 'restart: "no"')
            path.write_text(re.sub(r"\bform (?=--replicas|--no-cluster)", "form --timeout 10 ", text))

    def assert_fails_over(self):
        """Kill a primary. The key `b` is in the first slots of a cluster."""

        def write():
            port = self.ports[f"{alive[0].replace('-', '_').upper()}_PORT"]
            try:
                with redis.RedisCluster(HOST, port, password=self.password, socket_timeout=10) as client:
                    return client.set("b", "written")
            except (redis.RedisError, redis.exceptions.RedisClusterException):
                return False

        [primary] = [node for node in NODES if self.ask(node, "set", "b", "before") == "OK"]
        alive = [node for node in NODES if node != primary]
        docker("kill", self.container(primary))
        wait_until(write, PATIENCE_S, "a replica has taken over")


@pytest.fixture
def project(tmp_path, monkeypatch):
    require_docker()
    monkeypatch.delenv("TRIVET_IMAGE", raising=False)
    project = Project(tmp_path)
    yield project
    project.status("logs --tail 20")
    # pytest prints this if the test fails.
    sys.stdout.write(project.output)
    project.run("--profile more down --volumes --remove-orphans --timeout 0")


def test_the_commands_of_ci_build_the_image_and_end_with_a_true_status(project, request):
    image = f"{PROJECT}:latest"
    request.addfinalizer(lambda: docker("rmi", "--force", image))
    project.set(TRIVET_IMAGE=image)
    # No cache has this step, and only its output has the word in capitals.
    dockerfile = f"FROM {IMAGE}\nRUN echo progress {uuid.uuid4()} | tr a-z A-Z\n"
    (project.directory / "deploy/image/Dockerfile").write_text(dockerfile)
    failing = APPLICATION.replace("redis-cli -c -h node-1 incr visits", "sh -c 'redis-cli -c -h node-1 incr n; exit 7'")
    (project.directory / "own.yml").write_text(f"include: [docker-compose.yml]\n{failing}")
    project.options = ["--file", "own.yml"]
    project.run("up -d ready")
    assert (project.output.count("PROGRESS"), "Pulling" in project.output) == (1, False), project.output
    for count, line in enumerate(IN_CI.splitlines(), 1):
        assert project.status(line.removeprefix("docker compose")) == 7, project.output
        assert any(each.split()[-1:] == [str(count)] for each in project.output.splitlines()), project.output

    project.run("up --wait ready")
    assert project.ask("node-1", "-c", "set", "b", "1") == "OK"
    project.lose_volumes("node-1", "node-4")
    project.start_for_impatient_form("node-1", "node-4")
    assert project.status("up -d ready") != 0
    assert "give-up-shard" in project.run("logs form")


class Shop(threading.Thread):
    """Increments counters on all shards, and logs in anew for each round, with its current `password`."""

    def __init__(self, project, password):
        super().__init__(daemon=True)
        self.addresses = [f"{HOST}:{project.ports[f'NODE_{number}_PORT']}" for number in range(1, 7)]
        self.password, self.rounds, self.errors, self.has_ended = password, 0, [], threading.Event()

    def run(self):
        while not self.has_ended.wait(0.2) and not self.errors:
            try:
                with ClusterClient(
                    self.addresses, username="default", password=self.password, retry_timeout_s=60
                ) as client:
                    assert {client.incr(f"counter:{number}") for number in range(20)} == {self.rounds + 1}
                self.rounds += 1
            except Exception as error:
                self.errors.append(error)

    def wait_for_rounds(self):
        wanted = self.rounds + 2
        wait_until(lambda: self.rounds >= wanted or self.errors, PATIENCE_S, "the shop goes on")
        assert self.errors == []


def test_a_shop_gets_and_changes_its_password_under_load_and_with_a_node_down(project):
    def password(step, new):
        project.run(f"exec -T -e TRIVET_NEW_PASSWORD={new} node-1 trivet password {step}")
        shop.wait_for_rounds()

    def recreate(*services):
        for service in services:
            project.run(f"up --wait --no-deps --force-recreate {service}")
            shop.wait_for_rounds()

    project.run("up --wait")
    shop = Shop(project, "first")
    shop.start()
    project.run("kill node-5")
    password("set", "first")
    project.set(TRIVET_PASSWORD="first", COMPOSE_PROFILES="more")
    recreate("node-5", "node-1")

    project.run("up -d --no-deps node-7 node-8")
    for node, options in (("node-7", ""), ("node-8", "--replica")):
        wait_until(lambda node=node: project.status(f"exec -T {node} redis-cli ping") == 0, PATIENCE_S, "it answers")
        project.run(f"exec -T node-1 trivet cluster add-node {node}:6379 node-1:6379 {options} --yes")
    project.lose_volumes("node-2")
    project.run("up -d --no-deps node-2")
    project.run("run --rm --no-deps form")

    project.run("kill node-6")
    password("set", "second")
    shop.password = "second"
    shop.wait_for_rounds()
    password("drop-old", "second")
    # Their variable still has the first password, or none.
    project.run("start node-6")
    project.run("restart sentinel-1")
    project.set(TRIVET_PASSWORD="second", COMPOSE_PROFILES="more")
    wait_until(lambda: project.status("exec -T node-6 redis-cli ping") == 0, PATIENCE_S, "it answers")
    wait_until(lambda: project.ask("node-6", "auth", "second") == "OK", PATIENCE_S, "the node has caught up")
    servers = (*NODES, "node-7", "node-8", *SENTINELS)
    assert [server for server in servers if project.ask(server, "auth", "first") == "OK"] == []
    recreate(*servers)
    shop.has_ended.set()
    shop.join()
    assert shop.errors == []
    for server in servers:
        assert [project.ask(server, "auth", each) == "OK" for each in ("first", "second")] == [False, True]
    assert "no problems" in project.run("exec -T node-1 trivet cluster check --ignore one-host")


def change_the_password_while_running(project):
    """Follow docs/security.md, so that the volumes have a password that no variable names."""
    for step in ("set", "drop-old"):
        project.run(f"exec -T -e TRIVET_NEW_PASSWORD=second node-1 trivet password {step}")
    for server in ("node-6", "sentinel-3"):
        assert project.ask(server, "ping", password="second") == "PONG"


def test_a_restart_with_other_variables_and_an_empty_sentinel_keeps_users_and_fails_over(project):
    volumes = set(docker("volume", "ls", "--quiet").split())
    project.set(TRIVET_PASSWORD="first", TRIVET_SETTINGS="--maxmemory 100mb", COMPOSE_PROFILES="more")
    project.run("up --wait")
    assert {project.ask(node, "config", "get", "maxmemory").split()[1] for node in NODES} == {str(100 << 20)}
    for command in ("acl setuser saved on", "acl save", "acl setuser later on", "config set hz 20", "config rewrite"):
        assert project.ask("node-2", *command.split()) == "OK"
    change_the_password_while_running(project)

    project.run("down --timeout 5")
    docker("volume", "rm", f"{PROJECT}_sentinel-3")
    project.set(TRIVET_PASSWORD="third word")
    project.run("up --wait")
    assert project.ask("sentinel-1", "auth", "second") != "OK"
    assert project.ask("node-2", "acl", "users").split() == ["default", "later", "saved"]
    assert [project.ask("node-2", "config", "get", name).split()[1] for name in ("hz", "maxmemory")] == ["20", "0"]
    # The failover now needs the vote of the new sentinel.
    docker("kill", project.container("sentinel-1"))
    project.assert_fails_over()

    project.run("down --volumes --timeout 0")
    assert set(docker("volume", "ls", "--quiet").split()) - volumes == set()


def test_up_fails_if_most_sentinels_have_lost_their_votes(project):
    project.options = ["--env-file", ".env", "--file", "deploy/proxy/docker-compose.yml"]
    project.run("up --wait")
    project.run("down --timeout 5")
    docker("volume", "rm", f"{PROJECT}_sentinel-2", f"{PROJECT}_sentinel-3")
    project.start_for_impatient_form("node-1", "node-2", *SENTINELS)
    assert project.status("up --wait") != 0
    assert "not ready" in project.run("logs ready")
