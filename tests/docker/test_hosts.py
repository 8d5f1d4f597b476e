"""A cluster without sentinels on three hosts. A container with its own address stands for each host."""

import os
import subprocess
import uuid
from collections.abc import Iterator

import pytest

from tests.support.containers import IMAGE, docker, require_docker
from tests.support.processes import wait_until

pytestmark = [pytest.mark.release, pytest.mark.alone]

START = r"""
for port in 7001 7002; do
    docker run -d --name "$HOST-$port" --network host --volume "$HOST-$port:/data" -e TRIVET_PASSWORD \
        --restart unless-stopped --stop-timeout 600 --health-cmd "trivet-health $port" \
        trivet node /etc/trivet/node.conf --port "$port" --cluster-announce-ip "$HOST" --replica-announce-ip "$HOST" \
        --cluster-replica-no-failover no --cluster-isolation-timeout 0
done
"""
FORM = r"""
docker run --rm --network host -e TRIVET_PASSWORD trivet form --replicas 1 \
    host-a:7001 host-b:7001 host-c:7001 host-b:7002 host-c:7002 host-a:7002
"""
STOP = """
docker stop "$HOST-7001"
docker stop "$HOST-7002"
"""
START_AGAIN = """
docker start "$HOST-7001" "$HOST-7002"
"""
TAKE_OVER = """
docker exec "$HOST-7001" redis-cli -p 7001 cluster failover
"""
NETWORK = f"trivet-{uuid.uuid4().hex[:8]}"
HOSTS = [f"{NETWORK}-{letter}" for letter in "abc"]
PASSWORD = "two 'words"
NUMBERS = [str(number) for number in range(50)]


@pytest.fixture
def hosts() -> Iterator[list[str]]:
    require_docker()
    docker("network", "create", "--internal", NETWORK)
    try:
        for host in HOSTS:
            options = ["--name", host, "--network", NETWORK, "--no-healthcheck", "--env", f"REDISCLI_AUTH={PASSWORD}"]
            docker("run", "--detach", *options, "--entrypoint", "sleep", IMAGE, "600")
        yield HOSTS
    finally:
        nodes = [f"{host}-{port}" for host in HOSTS for port in (7001, 7002)]
        docker("rm", "--force", "--volumes", *nodes, *HOSTS)
        docker("volume", "rm", "--force", *nodes)
        docker("network", "rm", NETWORK)


def run_on(host: str, commands: str) -> None:
    commands = commands.replace("host-", f"{NETWORK}-").replace("--network host", f"--network container:{host}")
    variables = {**os.environ, "HOST": host, "TRIVET_PASSWORD": PASSWORD}
    subprocess.run(["sh", "-ec", commands], env=variables, check=True, timeout=120)


def ask(host: str, *commands: str) -> list[str]:
    """Return the lines of the replies from the host's first node, which may redirect."""
    script = 'printf "%s\\n" "$@" | redis-cli -c -p 7001 || true'
    lines = docker("exec", host, "sh", "-c", script, "sh", *commands).splitlines()
    return [line for line in lines if not line.startswith("-> Redirected")]


def has_all_keys(host: str) -> bool:
    return ask(host, *[f"get key:{number}" for number in NUMBERS]) == NUMBERS


def test_the_cluster_survives_maintenance_of_one_host_and_the_loss_of_another(hosts: list[str]) -> None:
    first, second, third = hosts
    for host in hosts:
        run_on(host, START)
    run_on(first, FORM)
    assert ask(third, *[f"set key:{number} {number}" for number in NUMBERS]) == ["OK"] * len(NUMBERS)
    assert ask(third, "config get cluster-secret", "config get cluster-secret-required")[1::2] == [PASSWORD, "yes"]

    run_on(first, STOP)
    assert "A replica has taken over" in docker("logs", f"{first}-7001")
    wait_until(lambda: has_all_keys(third), 60, "two hosts serve all keys")
    run_on(first, START_AGAIN)
    run_on(first, FORM)
    run_on(first, TAKE_OVER)
    wait_until(lambda: ask(first, "role")[0] == "master", 60, "each host has a primary")

    lost = [f"{second}-7001", f"{second}-7002"]
    docker("rm", "--force", *lost)
    docker("volume", "rm", *lost)
    wait_until(lambda: has_all_keys(third), 60, "a replica replaces the lost primary")
    run_on(second, START)
    run_on(second, FORM)
    assert has_all_keys(second)
    roles = [docker("exec", second, "redis-cli", "-p", port, "role").split() for port in ("7001", "7002")]
    assert sorted(role[:2] for role in roles) == [["slave", first], ["slave", third]]
