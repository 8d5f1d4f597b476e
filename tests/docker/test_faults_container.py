"""The image's command `faults` serves clients and their faults through published ports, whatever their numbers."""

import contextlib
import json
import subprocess

import pytest
import redis

from tests.support.containers import IMAGE, docker, require_docker
from tests.support.manual import ROOT, examples, run_block
from tests.support.processes import HOST, call, free_ports, wait_until
from tests.support.remote_faults import FaultsClient

pytestmark = pytest.mark.long

TOKEN = "token-of-this-test"


@pytest.fixture(autouse=True)
def _docker():
    require_docker()


@contextlib.contextmanager
def ready(container):
    try:
        wait_until(lambda: "Ready to accept connections" in docker("logs", container), 120, "the servers start")
        yield container
    finally:
        docker("rm", "--force", "--volumes", container)


@contextlib.contextmanager
def with_random_ports(count, *arguments):
    """Start a container as testcontainers does. Provide its ID, a client for its faults, and its ports."""
    inner = range(6999, 7000 + count)
    published = [f"--publish={HOST}::{port}" for port in inner]
    with ready(docker("run", "--detach", f"--env=TRIVET_FAULTS_TOKEN={TOKEN}", *published, *arguments)) as container:
        ports = {port: int(docker("port", container, str(port)).rpartition(":")[2]) for port in inner}
        faults = FaultsClient(f"http://{HOST}:{ports.pop(6999)}/{TOKEN}")
        faults.ask("PUT", "/addresses", {"ports": ports})
        yield container, faults, ports


def test_a_cluster_behind_random_ports():
    command = "--env=TRIVET_COMMAND=faults --primaries 2 --replicas 0 --down-after-ms 60000"
    with with_random_ports(2, command, IMAGE) as (container, faults, ports):
        assert str(call(ports[7000], "GET", "a")) == f"MOVED 15495 {HOST}:{ports[7001]}"
        assert f"{HOST}:{ports[7001]}@".encode() in call(ports[7000], "CLUSTER", "NODES")
        assert f"b'port', {ports[7001]}," in repr(call(ports[7000], "CLUSTER", "SHARDS"))
        assert {row[2][1] for row in call(ports[7000], "CLUSTER", "SLOTS")} == set(ports.values())
        with redis.RedisCluster.from_url(faults.ask("POST", "/reset")["url"]) as client:
            with faults.during("reply-lost", command="INCR"):
                assert client.incr("a") == 2
            with faults.during("slot-half-moved", key="a"):
                assert client.incr("a") == 3
        address = docker("inspect", "--format", "{{.NetworkSettings.IPAddress}}", container)
        from_other_container = ("run", "--rm", "--entrypoint", "redis-cli", IMAGE, "-c", "-h", address)
        assert docker(*from_other_container, "-p", "7001", "get", "a") == "3"
        assert FaultsClient(faults.url.removesuffix(TOKEN) + "wrong").send("POST", "/reset")[0] == 403
        faults.begin("kill", nodes=list(ports))
        docker("exec", container, "trivet-health")
        docker("stop", "--time", "100", container)
        assert docker("wait", container) == "0"


def test_there_is_no_default_token():
    words = ["docker", "run", "--rm", IMAGE, "faults"]
    done = subprocess.run(words, capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 2
    assert "set TRIVET_FAULTS_TOKEN" in done.stderr


@pytest.mark.release
def test_sentinels_behind_random_ports():
    with with_random_ports(5, "--env=TRIVET_PASSWORD=two 'words", IMAGE, "faults", "--sync") as (_, faults, ports):
        addresses, login = [(HOST, ports[port]) for port in (7002, 7003, 7004)], {"password": "two 'words"}
        sentinels = redis.Sentinel(addresses, sentinel_kwargs=login, **login)
        assert sentinels.discover_master("mymaster") == (HOST, ports[7000])
        assert sentinels.master_for("mymaster").incr("a") == 1
        faults.begin("failover")
        wait_until(lambda: sentinels.discover_master("mymaster") == (HOST, ports[7001]), 60, "the sentinel knows")
        assert sentinels.master_for("mymaster").incr("a") == 2
        assert redis.Redis.from_url(faults.ask("POST", "/reset")["url"]).incr("a") == 1


@pytest.mark.release
def test_the_commands_of_the_guide():
    start, use = examples("docs/containers.md", "sh", "Faults for tests in one container")
    first = free_ports(7)
    published = f"{first}:6999 -p {HOST}:{first + 1}-{first + 6}:{first + 1}-{first + 6} {IMAGE}"
    start = start.strip().replace("6999-7005:6999-7005 trivet", published).replace("--name faults ", "")
    with ready(run_block(f"{start} --port {first + 1}", ROOT, TRIVET_FAULTS_TOKEN=TOKEN).strip()) as container:
        use = use.replace("6999", str(first)).replace("exec faults", f"exec {container}")
        assert json.loads(run_block(use, ROOT, TRIVET_FAULTS_TOKEN=TOKEN))["active"]
        with redis.RedisCluster(HOST, first + 1) as client:
            assert {node.host for node in client.get_nodes()} == {HOST}
            assert [client.incr(key) for key in "abc"] == [1, 1, 1]
