"""The manifests for Kubernetes: they match the published schemas, and their nodes form a cluster.

tests/kubernetes runs them on real kubelets.
"""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import kubernetes_validate
import pytest
import yaml

from tests.support.processes import TRIVET, call, free_port, require_redis_server, start_server, wait_until
from trivet_deploy.cli.group import trivet

pytestmark = pytest.mark.long

ROOT = Path(__file__).resolve().parents[3]
FOLDER = ROOT / "deploy/kubernetes"
RESOURCES = [
    resource
    for name in yaml.safe_load((FOLDER / "kustomization.yaml").read_text())["resources"]
    for resource in yaml.safe_load_all((FOLDER / name).read_text())
]


def resource(kind: str, name: str) -> Any:
    return next(each for each in RESOURCES if (each["kind"], each["metadata"]["name"]) == (kind, name))


def containers() -> Iterator[tuple[dict[str, str], Any]]:
    """Yield the labels and the container of each pod."""
    for each in RESOURCES:
        if "template" in each["spec"]:
            template = each["spec"]["template"]
            (container,) = template["spec"]["containers"]
            yield template["metadata"]["labels"], container


@pytest.mark.parametrize("version", ["1.28", kubernetes_validate.latest_version()])
@pytest.mark.parametrize("each", RESOURCES, ids=lambda each: f"{each['kind']}-{each['metadata']['name']}")
def test_a_resource_matches_its_schema(each: Any, version: str) -> None:
    kubernetes_validate.validate(each, version, strict=True)


@pytest.mark.parametrize("name", ["common/sentinels.yaml", "proxy/proxies.yaml"])
def test_the_further_servers_of_the_overlays_admit_the_same_clients(name: str) -> None:
    service, budget, policy, servers = yaml.safe_load_all((ROOT / "deploy/kubernetes-sync" / name).read_text())
    for each in (service, budget, policy, servers):
        kubernetes_validate.validate(each, "1.28", strict=True)
    clients = resource("NetworkPolicy", "trivet")["spec"]["ingress"][1]["from"]
    (port,) = servers["spec"]["template"]["spec"]["containers"][0]["ports"]
    assert policy["spec"]["podSelector"] == servers["spec"]["selector"]
    assert policy["spec"]["ingress"] == [{"ports": [{"port": port["containerPort"]}], "from": clients}]


def test_no_pod_starts_without_the_password() -> None:
    for kind, name in (("StatefulSet", "trivet"), ("Deployment", "trivet-form"), ("Deployment", "trivet-metrics")):
        variables = resource(kind, name)["spec"]["template"]["spec"]["containers"][0]["env"]
        (password,) = [each["valueFrom"] for each in variables if each["name"] == "TRIVET_PASSWORD"]
        assert password == {"secretKeyRef": {"name": "trivet", "key": "password"}}


def test_the_pod_for_restores_has_the_password_of_the_nodes() -> None:
    pod = yaml.safe_load((FOLDER / "tools.yaml").read_text())
    kubernetes_validate.validate(pod, "1.28", strict=True)
    (password,) = pod["spec"]["containers"][0]["env"]
    assert password in resource("StatefulSet", "trivet")["spec"]["template"]["spec"]["containers"][0]["env"]


def test_the_schemas_find_a_wrong_field() -> None:
    wrong = {**resource("StatefulSet", "trivet"), "spec": {"replica": 6}}
    with pytest.raises(kubernetes_validate.ValidationError):
        kubernetes_validate.validate(wrong, "1.28", strict=True)


def test_each_service_leads_to_a_port_of_a_pod() -> None:
    for service in (each for each in RESOURCES if each["kind"] == "Service"):
        selected = [pod for labels, pod in containers() if service["spec"]["selector"].items() <= labels.items()]
        assert len(selected) == 1, service["metadata"]["name"]
        ports = {port["containerPort"] for port in selected[0]["ports"]}
        assert {port["port"] for port in service["spec"]["ports"]} <= ports


def test_each_container_has_a_memory_limit() -> None:
    assert all("memory" in container["resources"]["limits"] for _, container in containers())


def test_no_container_pulls_an_image_that_its_machine_has() -> None:
    assert {container.get("imagePullPolicy") for _, container in containers()} == {"IfNotPresent"}


def test_only_nodes_may_connect_to_the_bus() -> None:
    nodes = resource("StatefulSet", "trivet")["spec"]["selector"]
    policy = resource("NetworkPolicy", "trivet")["spec"]
    sources = {port["port"]: rule["from"] for rule in policy["ingress"] for port in rule["ports"]}
    assert policy["podSelector"] == nodes
    assert sources[16379] == [{"podSelector": nodes}]
    assert {"podSelector": {}} in sources[6379]


def is_ready(port: int) -> bool:
    return subprocess.run(["sh", ROOT / "deploy/image/health.sh", str(port)], check=False).returncode == 0


@pytest.mark.release
@pytest.mark.needs("timeout")
def test_the_nodes_form_a_cluster_that_stays_ready_without_one_shard(tmp_path: Path) -> None:
    """Here all names of nodes are `localhost`. Ports take their place."""
    require_redis_server()
    nodes = resource("StatefulSet", "trivet")["spec"]
    (node,) = nodes["template"]["spec"]["containers"]
    announced = next(text for text in node["args"] if text.startswith("$(POD)"))
    ports = [free_port() for _ in range(nodes["replicas"])]
    names = {announced.replace("$(POD)", f"trivet-{index}") + ":6379": port for index, port in enumerate(ports)}
    (form,) = resource("Deployment", "trivet-form")["spec"]["template"]["spec"]["containers"]
    assert [text for text in form["args"] if text.endswith(":6379")][1:] == list(names)
    trivet.get_command(None, form["args"][0]).make_context("form", form["args"][1:]).close()

    command, _, *options = ["localhost" if text == announced else text for text in node["args"]]
    with ExitStack() as stack:
        servers = []
        for port in ports:
            # `trivet form` lets each node rewrite its file.
            file = shutil.copy(ROOT / "deploy/image/node.conf", tmp_path / f"{port}.conf")
            program = [*TRIVET, command, str(file)]
            servers.append(stack.enter_context(start_server(program, tmp_path, *options, port=port)))
        assert not is_ready(ports[0])
        arguments = ["form", *(f"localhost:{port}" for port in ports)]
        done = subprocess.run([*TRIVET, *arguments], capture_output=True, text=True, check=False, timeout=60)
        assert "a cluster of 6 nodes, 3 of them primaries, is ready" in done.stdout, done.stderr
        # Without sentinels, the replicas must be able to replace their primaries.
        assert call(ports[0], "CONFIG", "GET", "cluster-replica-no-failover") == [b"cluster-replica-no-failover", b"no"]
        assert {each[2][0] for each in call(ports[0], "CLUSTER", "SLOTS")} == {b"localhost"}

        for index in (5, 2):
            servers.pop(index).kill()
        for server in servers:
            server.call("CONFIG", "SET", "cluster-node-timeout", 2000)
        wait_until(
            lambda: all(b"slots_fail:0" not in server.call("CLUSTER", "INFO") for server in servers),
            60,
            "the shard is lost",
        )
        wait_until(lambda: all(is_ready(server.port) for server in servers), 30, "the other nodes are ready")
