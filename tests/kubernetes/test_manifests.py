"""deploy/kubernetes on three machines with real kubelets, as docs/kubernetes.md describes it. The tests share it."""

import json
import os
import time
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from tests.support.kubernetes import Kubernetes, running_kubernetes
from tests.support.kubernetes_machines import NEXT_IMAGE, ZONES
from tests.support.manual import examples
from tests.support.processes import wait_until
from tests.support.tools import ROOT
from trivet_deploy.model.cluster_nodes import NodeView, parse_nodes
from trivet_wire.addresses import Address

pytestmark = [pytest.mark.release, pytest.mark.alone]

MANIFESTS = ROOT / "deploy/kubernetes"
PASSWORD = "two 'words"
NODES = "--selector=app.kubernetes.io/component=node"
TIMEOUT_S = 180
INSTALL, CHECK = examples("docs/kubernetes.md", "sh", "A cluster without sentinels")
[DELETE_VOLUME] = examples("docs/kubernetes.md", "sh", "Automatic repairs")
# Appends to a list in each shard until its input ends. Then it prints how many appends were acknowledged, and lost.
WRITER = """
import os, select, sys
from trivet_client import ConnectionLost
from trivet_client.sync import ClusterClient

with ClusterClient([("trivet", 6379)], password=os.environ["TRIVET_PASSWORD"], retry_timeout_s=120) as client:
    acknowledged, number = {key: set() for key in ("list:{a}", "list:{b}", "list:{c}")}, 0
    print("connected", flush=True)
    while not select.select([sys.stdin], [], [], 0.02)[0]:
        number += 1
        for key, numbers in acknowledged.items():
            try:
                client.rpush(key, number)
            except ConnectionLost:
                continue
            numbers.add(number)
    lost = [numbers - set(map(int, client.lrange(key, 0, -1))) for key, numbers in acknowledged.items()]
    print(sum(map(len, acknowledged.values())), sum(map(len, lost)))
"""


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kubernetes]:
    """The manifests as they are, and a pod for clients."""
    with running_kubernetes(tmp_path_factory.mktemp("kubernetes")) as kubernetes:
        options = (f"--image={NEXT_IMAGE}", "--image-pull-policy=Never", f"--env=TRIVET_PASSWORD={PASSWORD}")
        kubernetes.kubectl("run", "client", *options, "--command", "--", "sleep", "infinity")
        done = kubernetes.follow(INSTALL, PASSWORD=PASSWORD)
        assert done.returncode == 0, done.stdout + done.stderr
        yield kubernetes


@pytest.fixture
def kubernetes(installed: Kubernetes) -> Iterator[Kubernetes]:
    try:
        installed.wait_for_rollout("statefulset/trivet")
        installed.kubectl("wait", "--for=condition=Ready", "pod/client", f"--timeout={TIMEOUT_S}s")
        yield installed
    finally:
        installed.print_state()


def redis_cli(kubernetes: Kubernetes, host: str, *arguments: str) -> str:
    return kubernetes.kubectl("exec", "client", "--", "redis-cli", "-c", "-h", host, *arguments).strip()


def members(kubernetes: Kubernetes) -> list[NodeView]:
    reply = redis_cli(kubernetes, "trivet", "cluster", "nodes")
    return parse_nodes(reply.encode(), Address("trivet", 6379))


def pod_of(node: NodeView) -> str:
    return node.address.host.partition(".")[0]


def pods(kubernetes: Kubernetes) -> dict[str, Any]:
    return {pod["metadata"]["name"]: pod for pod in kubernetes.items("pods", NODES)}


def wait_until_healthy(kubernetes: Kubernetes, *options: str) -> None:
    """Wait until `trivet cluster check` finds nothing."""
    deadline = time.monotonic() + TIMEOUT_S
    check = " ".join([CHECK.strip(), *options])
    while not (done := kubernetes.follow(check)).stdout.startswith("no problems (nodes: 6, sentinels: 0)\n"):
        assert time.monotonic() < deadline, done.stdout + done.stderr
        time.sleep(2)


def assert_apart(kubernetes: Kubernetes) -> None:
    """Ask Kubernetes, not the nodes, where the copies and the primaries are."""
    nodes, running = members(kubernetes), pods(kubernetes)
    hosts = {node.id: running[pod_of(node)]["spec"]["nodeName"] for node in nodes}
    assert [hosts[node.id] != hosts[node.primary_id] for node in nodes if node.is_replica] == [True] * 3
    assert sorted(hosts[node.id] for node in nodes if node.slots) == list(ZONES)


def test_an_installation_keeps_copies_and_primaries_apart(kubernetes: Kubernetes) -> None:
    wait_until_healthy(kubernetes)
    assert_apart(kubernetes)
    host = pods(kubernetes)["trivet-0"]["spec"]["nodeName"]
    info = kubernetes.kubectl("exec", "trivet-0", "--", "redis-cli", "info", "server").split()
    assert {f"host_id:{host}", f"availability_zone:{ZONES[host]}"} <= set(info)


def test_the_metrics_have_all_nodes(kubernetes: Kubernetes) -> None:
    fetch = "import urllib.request as web; print(web.urlopen('http://trivet-metrics:9121/metrics').read().decode())"

    def nodes_that_are_up() -> int:
        lines = kubernetes.attempt("exec", "client", "--", "python", "-c", fetch).stdout.splitlines()
        return sum(line.startswith("trivet_node_up{") and line.endswith(" 1.0") for line in lines)

    wait_until(lambda: nodes_that_are_up() == 6, TIMEOUT_S, "the exporter shows six nodes")


def test_a_primary_that_loses_its_volume_returns_without_a_command(kubernetes: Kubernetes) -> None:
    victim = next(node for node in members(kubernetes) if 0 in node.owned_slots())
    # This key is in slot 0.
    key = "{06S}"
    assert redis_cli(kubernetes, victim.address.host, "set", key, "kept") == "OK"
    replica = next(node for node in members(kubernetes) if node.primary_id == victim.id)
    wait_until(lambda: redis_cli(kubernetes, replica.address.host, "dbsize") != "0", TIMEOUT_S, "the replica has it")
    # It must not hand over, as it would if it had time to stop.
    assert redis_cli(kubernetes, victim.address.host, "config", "set", "shutdown-on-sigterm", "now") == "OK"
    done = kubernetes.follow(DELETE_VOLUME.replace("trivet-2", pod_of(victim)))
    assert done.returncode == 0, done.stdout + done.stderr

    def is_replaced() -> bool:
        listed = kubernetes.attempt("exec", pod_of(replica), "--", "redis-cli", "cluster", "nodes").stdout
        return len(listed.splitlines()) == 6 and victim.id not in listed

    wait_until(is_replaced, TIMEOUT_S, "a new node has taken the place of the former one")
    wait_until_healthy(kubernetes, "--ignore=voters-on-one-host", "--ignore=one-host")
    assert redis_cli(kubernetes, "trivet", "get", key) == "kept"


def test_a_new_image_goes_node_by_node_and_loses_no_write(kubernetes: Kubernetes, tmp_path: Path) -> None:
    name, tag = NEXT_IMAGE.split(":")
    images = [{"name": "trivet", "newName": name, "newTag": tag}]
    overlay = {"resources": [os.path.relpath(MANIFESTS, tmp_path)], "images": images}
    (tmp_path / "kustomization.yaml").write_text(json.dumps(overlay))
    with kubernetes.start("exec", "--stdin", "client", "--", "python", "-c", WRITER) as writer:
        try:
            assert writer.stdout.readline() == "connected\n", writer.stderr.read()
            kubernetes.kubectl("apply", "--kustomize", tmp_path)
            kubernetes.wait_for_rollout("statefulset/trivet")
            # The handovers have changed the roles. `trivet-form` spreads the primaries again.
            wait_until_healthy(kubernetes)
            output, errors = writer.communicate(timeout=TIMEOUT_S)
        finally:
            writer.kill()
    assert writer.returncode == 0, errors
    acknowledged, lost = map(int, output.split())
    assert (acknowledged > 100, lost) == (True, 0)
    assert_apart(kubernetes)
    updated = pods(kubernetes)
    assert {pod["spec"]["containers"][0]["image"] for pod in updated.values()} == {NEXT_IMAGE}
    for number in range(5):
        started = updated[f"trivet-{number + 1}"]["status"]["containerStatuses"][0]["state"]["running"]["startedAt"]
        next_created = updated[f"trivet-{number}"]["metadata"]["creationTimestamp"]
        assert (datetime.fromisoformat(next_created) - datetime.fromisoformat(started)).total_seconds() >= 10
