"""The files for Docker and Kubernetes give the servers the settings of model/settings.py, and no others."""

import functools
import os
import shlex
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.support.entry_point import Volume
from tests.support.tools import KUBECTL, ROOT, conda_program
from trivet_deploy.model.settings import SHIPPED, Purpose
from trivet_node.config.loading import load_config
from trivet_node.config.settings import SETTINGS
from trivet_wire.addresses import Address
from trivet_wire.config_text import config_line, option_lines, words_of

pytestmark = pytest.mark.long

PASSWORD = "secret"
COMPOSE = [name for name, each in SHIPPED.items() if each.purpose is Purpose.COMPOSE]
KUBERNETES = [name for name, each in SHIPPED.items() if each.purpose is Purpose.KUBERNETES]
# The model leaves addresses, paths and sizes to each deployment.
OF_THE_PLACE = {
    *(
        "port",
        "bind",
        "protected-mode",
        "dir",
        "host-id",
        "replicaof",
        "maxmemory",
        "external-port",
        "external-endpoint",
    ),
    # Where the volume keeps users and the password. tests/unit/deploy/test_container.py checks these.
    *("aclfile", "aclfile-auto-save", "sentinel-pass"),
    *("cluster-announce-ip", "replica-announce-ip", "announce-ip", "announce-hostnames", "resolve-hostnames"),
}


@functools.cache
def resources(name):
    kubectl = conda_program(*KUBECTL).with_name("kubectl")
    built = subprocess.check_output([kubectl, "kustomize", ROOT / name], text=True)
    return {(each["kind"], each["metadata"]["name"]): each["spec"] for each in yaml.safe_load_all(built)}


def containers(name):
    """Yield the entry point, the arguments, the variables and the directory of the files of each container."""
    image = ROOT / "deploy/image"
    if name in COMPOSE:
        path = ROOT / name.removesuffix("docker-compose.yml") / "docker-compose.yml"
        for each in yaml.safe_load(path.read_text())["services"].values():
            if "profiles" not in each and isinstance(each.get("command"), str):
                is_mounted = any(":/etc/trivet/" in volume for volume in each.get("volumes", ()))
                variables = {key: value for key, value in each["environment"].items() if not value.endswith(":-}")}
                arguments = [word if "${" not in word else "host:1" for word in shlex.split(each["command"])]
                yield None, arguments, variables, path.parent if is_mounted else image
        return
    for (kind, _), spec in resources(name).items():
        for _ in range(spec.get("replicas", 1) if kind in ("StatefulSet", "Deployment") else 0):
            (each,) = spec["template"]["spec"]["containers"]
            variables = {one["name"]: one["value"] for one in each["env"] if "value" in one}
            yield each.get("command"), [word if "$(" not in word else "host" for word in each["args"]], variables, image


def first_start(container, directory):
    """Run the image's entry point up to the server's start. Return the server's file and options, as lists of words."""
    entry, arguments, variables, files = container
    directory.mkdir()
    script = directory / "trivet-entrypoint"
    script.write_text('#!/bin/sh\nprintf "%s\\n" "${TRIVET_REPLICA_OF:-}" "$@"')
    script.chmod(0o700)
    command = [word.replace("/data/", f"{directory}/") for word in (*(entry or [script.name]), *arguments)]
    output = subprocess.check_output(command, env={"PATH": f"{directory}:{os.defpath}", **variables}, text=True)
    primary, program, *words = output.replace("/etc/trivet/", f"{files}/").splitlines()
    variables = {"TRIVET_PASSWORD": PASSWORD, "TRIVET_REPLICA_OF": primary, **variables}
    path, *options = Volume(directory, files).arguments(program, *words, **variables)
    lines = map(words_of, [*Path(path).read_text().splitlines(), *option_lines(options)])
    return [words for words in lines if words and words[0] != "#"]


def node_values(lines):
    config = load_config([f"--{config_line(*line)}" for line in lines], lambda _: [])
    rows = [row for row in SETTINGS.values() if config.cluster_enabled or not row.name.startswith("cluster-")]
    return {row.name: getattr(config, row.attribute) for row in rows}


def sentinel_values(lines):
    values = {}
    for line in lines:
        name, *words = map(str, line[line[0] == "sentinel" :])
        values[name] = [words[0], words[-1]] if name.startswith("monitor") else words
    return values


def differences(name, program, lines):
    if program == "node":
        # `form` gives the default mode to the nodes of a cluster.
        if any("--no-cluster" not in arguments for _, arguments, _, _ in running(name, "form")):
            lines = [["replication-mode", "sync"], *lines]
        found, wanted = map(node_values, (lines, SHIPPED[name].node_settings(PASSWORD).items()))
    else:
        found, wanted = map(sentinel_values, (lines, SHIPPED[name].sentinel_lines("trivet", Address("", 0), PASSWORD)))
    return {key for key in found | wanted if found.get(key) != wanted.get(key)} - OF_THE_PLACE


def running(name, program):
    return [each for each in containers(name) if each[1][0] == program]


@pytest.mark.parametrize("name", COMPOSE + KUBERNETES)
def test_each_server_has_the_settings_of_the_model(name, tmp_path):
    shape = SHIPPED[name].shape
    assert bool(running(name, "proxy")) == SHIPPED[name].has_proxy
    for program, count in (("node", shape.node_count), ("sentinel", shape.sentinels)):
        starts = [
            first_start(each, tmp_path / f"{program}{index}") for index, each in enumerate(running(name, program))
        ]
        assert [differences(name, program, lines) for lines in starts] == [set()] * count


@pytest.mark.parametrize(
    ("program", "setting", "replacement"),
    [
        ("node", "shutdown-on-sigterm", []),
        ("node", "appendfsync", [["appendfsync", "no"]]),
        ("sentinel", "down-after-milliseconds", []),
        ("sentinel", "monitor", [["sentinel", "monitor", "trivet", "node-1", "6379", "1"]]),
    ],
)
def test_a_missing_further_or_changed_setting_is_found(program, setting, replacement, tmp_path):
    lines = first_start(running("deploy/proxy", program)[0], tmp_path / program)
    assert differences("deploy/proxy", program, [each for each in lines if setting not in each] + replacement) == {
        setting
    }


@pytest.mark.parametrize("name", KUBERNETES)
def test_kubernetes_reserves_the_memory_of_a_node(name, tmp_path):
    sizes = resources(name)["StatefulSet", "trivet"]["template"]["spec"]["containers"][0]["resources"]
    assert sizes["requests"]["memory"] == sizes["limits"]["memory"]
    maxmemory = node_values(first_start(running(name, "node")[0], tmp_path / "node"))["maxmemory"]
    assert maxmemory > 0
    assert 2.5 * maxmemory / 2**20 + 400 <= int(sizes["requests"]["memory"].removesuffix("Mi"))


@pytest.mark.parametrize("name", KUBERNETES)
def test_evictions_leave_each_shard_a_node(name):
    assert resources(name)["PodDisruptionBudget", "trivet"]["maxUnavailable"] <= SHIPPED[name].shape.replicas


def test_no_server_has_rewritten_a_shipped_file():
    """All users of the image would get its secret."""
    paths = [*ROOT.glob("deploy/*/*.conf"), *ROOT.glob("examples/**/*.conf")]
    assert ROOT / "deploy/image/node.conf" in paths
    assert [path for path in paths if "server-secret" in path.read_text() or "Generated by" in path.read_text()] == []
