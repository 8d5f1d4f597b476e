"""deploy/proxy/docker-compose.yml: an undo, failovers and a drill through its proxy. The tests share the servers."""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.support.containers import IMAGE, docker, require_docker
from tests.support.manual import ROOT, examples
from tests.support.processes import HOST, TRIVET, wait_until
from tests.support.undo import compose_commands, with_last_entry
from trivet_deploy.network import free_port
from trivet_deploy.servers.backends.compose import compose_command

pytestmark = pytest.mark.release

FILE = "deploy/proxy/docker-compose.yml"
PASSWORD = "two words"
PATIENCE_S = 120.0


@pytest.fixture(scope="module")
def port() -> int:
    return free_port()


@pytest.fixture(scope="module")
def compose(port: int) -> Iterator[Callable[..., str]]:
    require_docker()
    command = [*compose_command(), "--file", FILE, "--project-name", f"trivet-test-proxy-{os.getpid()}"]
    variables = os.environ | {"PROXY_PORT": str(port), "TRIVET_PASSWORD": PASSWORD, "TRIVET_IMAGE": IMAGE}

    def run(*arguments: str) -> str:
        done = subprocess.run(
            [*command, *arguments], cwd=ROOT, env=variables, capture_output=True, text=True, timeout=300, check=False
        )
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    try:
        run("up", "--detach")
        yield run
    finally:
        # pytest prints this if the test fails.
        sys.stdout.write(run("logs", "--tail", "20"))
        run("down", "--volumes", "--timeout", "0")


def has_two_copies(client: redis.Redis) -> bool:
    try:
        info = client.info("replication")
    except redis.RedisError:
        return False
    return (info.get("sync_state"), info.get("sync_members")) == ("active", 2)


def primary_of(client: redis.Redis) -> str:
    return client.execute_command("PROXY", "INFO").partition("primary_address:")[2].partition(":")[0]


def test_a_flush_is_undone_through_the_proxy(compose, port):
    find, undo = (line.removeprefix("docker compose").replace("node-1:", "proxy:") for line in compose_commands())
    with redis.Redis(HOST, port, password=PASSWORD, socket_timeout=PATIENCE_S) as client:
        wait_until(lambda: has_two_copies(client), PATIENCE_S, "both nodes have all writes")
        client.mset({"a": "before", "b": "before"})
        client.flushall()
        client.set("a", "after")
        compose(*with_last_entry(undo, compose(*find.split())).split())
        assert client.mget("a", "b") == [b"after", b"before"]


def test_one_connection_counts_exactly_through_failovers(compose, port):
    (shown,) = examples("docs/containers.md", "sh", "One address for an application")
    assert shown.split() == ["docker", "compose", "-f", FILE, "up", "-d"]
    options = {"password": PASSWORD, "socket_timeout": PATIENCE_S, "retry": Retry(NoBackoff(), 0)}
    with redis.Redis(HOST, port, decode_responses=True, **options) as client:
        count = 0
        # The second round shows that the first primary has come back in its new role.
        for fault, repair in (("kill", "start"), ("pause", "unpause")):
            wait_until(lambda: has_two_copies(client), PATIENCE_S, "both nodes have all writes")
            former = primary_of(client)
            container = compose("ps", "--quiet", former)
            assert client.incr("count") == count + 1
            docker(fault, container)
            assert client.incr("count") == count + 2
            assert primary_of(client) != former
            docker(repair, container)
            count += 2
    proxy = compose("ps", "--quiet", "proxy")
    assert docker("exec", proxy, "trivet-health") == ""


def test_a_drill_breaks_servers_that_publish_only_their_proxy(compose, port):
    def drill(option):
        command = [*TRIVET, "drill", "--on", f"{HOST}:{port}", "--sync", "kill-primary", option]
        variables = os.environ | {"REDISCLI_AUTH": PASSWORD}
        return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=300, check=False)

    wait_until(lambda: "The plan" in drill("--dry-run").stdout, PATIENCE_S, "the servers are healthy")
    with redis.Redis(HOST, port, password=PASSWORD, socket_timeout=PATIENCE_S) as client:
        keys = set(client.keys())
        done = drill("--yes")
        assert done.returncode == 0, done.stdout + done.stderr
        assert "the drill's keys are removed" in " ".join(done.stdout.split())
        assert set(client.keys()) == keys
