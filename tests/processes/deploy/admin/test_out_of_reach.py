"""What `trivet cluster check` cannot reach is unchecked, and what has failed is down."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.cluster_processes import start_node
from tests.support.commands import run_trivet
from tests.support.processes import HOST, TRIVET, ServerProcess, call, free_port, start_sentinel, wait_until
from trivet_deploy import LocalSentinels

pytestmark = pytest.mark.long


def trivet(*arguments: str) -> str:
    return subprocess.run([*TRIVET, *arguments], capture_output=True, text=True, check=False, timeout=120).stdout


def findings(port: int) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    ignored = [f"--ignore={rule}" for rule in ("no-persistence", "one-host")]
    for each in json.loads(trivet("cluster", "check", f"{HOST}:{port}", "--json", *ignored))["findings"]:
        found.setdefault(each["rule"], []).append(each["problem"])
    return found


class Site:
    """A primary and its replica, with ports for clients from outside."""

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self._stack, self._folder = stack, folder
        self.outside = [free_port(), free_port()]
        self.nodes = [stack.enter_context(start_node(folder, *self._options(port))) for port in self.outside]
        assert "is ready" in trivet("form", *(f"{HOST}:{port}" for port in self.outside))

    def _options(self, port: int) -> list[str]:
        options = f"--external-port {port} --external-endpoint {HOST}:{port} --cluster-announce-ip {HOST}"
        return f"{options} --cluster-node-timeout 30000 --repl-diskless-sync-delay 0".split()

    def add_sentinel(self, *lines: str) -> ServerProcess:
        monitor = f"sentinel monitor-cluster trivet {HOST} {self.nodes[0].port} 2"
        return self._stack.enter_context(start_sentinel(self._folder, monitor, *lines))


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(stack, tmp_path)


def test_a_node_out_of_reach_is_unchecked_until_it_fails(site: Site) -> None:
    closed = f"{HOST}:{free_port()}"
    site.nodes[0].call("CONFIG", "SET", "external-endpoint", closed)
    wait_until(lambda: closed.encode() in str(site.nodes[1].call("CLUSTER", "SHARDS")).encode(), 30, "gossip has it")
    unchecked = [f"{closed} accepts no connection from here, but other servers reach it"]
    assert findings(site.outside[1]) == {"unchecked": unchecked}
    site.nodes[0].kill()
    wait_until(lambda: {"no-primary", "server-down"} <= findings(site.outside[1]).keys(), 30, "it is down")


def test_the_failed_primary_is_down_just_after_a_promotion():
    def is_down(node):
        report = json.loads(run_trivet("cluster", "check", f"{HOST}:{replica.port}", "--json").stdout)
        down = [each["problem"] for each in report["findings"] if each["rule"] == "server-down"]
        return any(f"node {HOST}:{node.port}:" in problem for problem in down)

    with LocalSentinels() as group:
        primary = group.primary
        [replica] = [node for node in group.nodes if node.role == "replica"]
        # This call also does the imports, which would delay the next one.
        assert not is_down(replica)
        group.kill(primary)
        wait_until(lambda: call(replica.port, "ROLE")[0] == b"master", 30, "the promotion")
        assert is_down(primary)


@pytest.mark.release
def test_sentinels_out_of_reach_are_unchecked(site: Site) -> None:
    closed = free_port()
    site.add_sentinel(f"sentinel announce-port {closed}")
    unchecked = [f"{HOST}:{closed} accepts no connection from here, but other servers reach it"]
    wait_until(lambda: findings(site.nodes[0].port) == {"unchecked": unchecked}, 60, "the sentinel is heard")


@pytest.mark.release
def test_sentinels_are_found_at_their_external_endpoints(site: Site) -> None:
    ports = [free_port() for _ in range(3)]
    sentinels = [site.add_sentinel(f"external-port {port}", f"external-endpoint {HOST}:{port}") for port in ports]
    wait_until(lambda: "sentinels: 3" in trivet("cluster", "check", f"{HOST}:{site.outside[0]}"), 60, "they have met")
    wait_until(lambda: findings(site.outside[0]) == {}, 60, "all sentinels know each other")
    sentinels[2].kill()
    for entry, port in ((site.outside[0], ports[2]), (site.nodes[0].port, sentinels[2].port)):
        expected = {"server-down": [f"sentinel {HOST}:{port}: no answer"]}
        wait_until(lambda: findings(entry) == expected, 60, "it is down")  # noqa: B023
