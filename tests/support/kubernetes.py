"""A real Kubernetes for tests, in namespaces of its own. It needs root, and no registry."""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support import kubernetes_machines as machines
from tests.support.containers import IMAGE, docker, require_docker
from tests.support.processes import wait_until
from tests.support.tools import KUBERNETES_PACKAGES, ROOT, install_from_conda

_PROGRAMS = ("containerd", "ctr", "runc", "ip", "iptables", "nsenter", "openssl", "unshare")
_UNSHARE = ("unshare", "--net", "--mount", "--pid", "--uts", "--ipc", "--fork", "--kill-child", "--mount-proc")
_TIMEOUT_S = 300


def kubernetes_problem() -> str:
    """Return what this machine lacks, apart from Docker and the image, or an empty text. Downloads what it can."""
    if sys.platform != "linux" or os.geteuid() != 0:
        return "it needs root on Linux"
    if missing := [name for name in (*_PROGRAMS, f"{machines.CNI_PLUGINS}/ptp") if shutil.which(name) is None]:
        return f"it needs {', '.join(missing)}"
    if subprocess.run([*_UNSHARE, "true"], capture_output=True, check=False).returncode != 0:
        return "this system does not allow new namespaces"
    if missing := [package for package, version in KUBERNETES_PACKAGES if install_from_conda(package, version) is None]:
        return f"micromamba is missing, or could not install {', '.join(missing)}"
    return ""


class Kubernetes:
    """The running system. Only commands that enter its network can reach it."""

    def __init__(self, process: subprocess.Popen[bytes], environment: dict[str, str]) -> None:
        self._process = process
        self._enter = ["nsenter", f"--target={process.pid}", "--net"]
        self._kubectl = [*self._enter, "kubectl"]
        self._environment = environment

    def start(self, *arguments: str | Path) -> subprocess.Popen[str]:
        """Start kubectl, with pipes for its input and its output."""
        pipes: dict[str, Any] = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        return subprocess.Popen([*self._kubectl, *arguments], env=self._environment, text=True, **pipes)

    def attempt(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        command = [*self._kubectl, *arguments]
        return subprocess.run(
            command, env=self._environment, capture_output=True, text=True, check=False, timeout=_TIMEOUT_S + 30
        )

    def kubectl(self, *arguments: str | Path) -> str:
        """Return the output of a command that must succeed."""
        done = self.attempt(*arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def follow(self, commands: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Run a block of the manual in the project's directory, until a line fails."""
        return subprocess.run(
            [*self._enter, "sh", "-ec", commands],
            cwd=ROOT,
            env=self._environment | variables,
            capture_output=True,
            text=True,
            check=False,
            timeout=_TIMEOUT_S + 30,
        )

    def items(self, *arguments: str) -> list[Any]:
        """Return the resources that `kubectl get` lists."""
        return json.loads(self.kubectl("get", *arguments, "--output=json"))["items"]

    def wait_for_rollout(self, resource: str) -> None:
        self.kubectl("rollout", "status", resource, f"--timeout={_TIMEOUT_S}s")

    def print_state(self) -> None:
        """pytest shows this if the test fails."""
        logs = ("logs", "--selector=app.kubernetes.io/name=trivet", "--prefix", "--tail=40", "--ignore-errors")
        for command in (("get", "pods", "--output=wide"), ("events", "--types=Warning"), logs):
            sys.stdout.write(self.attempt(*command).stdout)

    @contextmanager
    def without(self, host: str) -> Iterator[None]:
        """Switch a machine off for the block. Its peers hear nothing more."""
        self._order("switch-off", host)
        try:
            yield
        finally:
            self._order("return", host)

    def _order(self, order: str, host: str) -> None:
        self._process.stdin.write(f"{order} {host}\n".encode())
        self._process.stdin.flush()
        assert self._process.stdout.readline() == b"done\n", "the machines have ended; see the captured stderr"


@contextmanager
def running_kubernetes(folder: Path) -> Iterator[Kubernetes]:
    """Provide three machines that have IMAGE as trivet:latest. Skips or fails if it cannot."""
    require_docker()
    if problem := kubernetes_problem():
        (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)(f"Kubernetes cannot run: {problem}")
    _save_images(folder / machines.IMAGES)
    programs = [str(install_from_conda(*package).parent) for package in KUBERNETES_PACKAGES]
    # It inherits no proxy, and no credentials for another Kubernetes.
    environment = {
        "PATH": os.pathsep.join([*programs, os.environ["PATH"]]),
        "HOME": str(folder),
        "KUBECONFIG": str(folder / machines.KUBECONFIG),
    }
    command = [*_UNSHARE, sys.executable, "-P", machines.__file__, folder]
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout.readline() == b"started\n", f"see the logs in {folder}"
            kubernetes = Kubernetes(process, environment)
            wait_until(lambda: _is_ready(kubernetes), _TIMEOUT_S, f"the machines are ready; see the logs in {folder}")
            yield kubernetes
        finally:
            process.stdin.close()
            try:
                process.wait(60)
            finally:
                process.kill()
                (folder / machines.IMAGES).unlink()


def _save_images(path: Path) -> None:
    """Each pod also needs a container that only waits."""
    sandbox = f'FROM {IMAGE}\nUSER 65535\nENTRYPOINT ["sleep"]\nCMD ["infinity"]\n'
    build = ["docker", "build", "--quiet", "--tag", machines.SANDBOX_IMAGE, "-"]
    subprocess.run(build, input=sandbox, text=True, capture_output=True, check=True, timeout=_TIMEOUT_S)
    docker("tag", IMAGE, machines.SAVED_IMAGE)
    try:
        docker("save", "--output", str(path), machines.SAVED_IMAGE, machines.SANDBOX_IMAGE)
    finally:
        docker("rmi", machines.SAVED_IMAGE, machines.SANDBOX_IMAGE)


def _is_ready(kubernetes: Kubernetes) -> bool:
    """Return whether pods can be created, and all machines take them."""
    ready = [
        node
        for node in kubernetes.items("nodes")
        if not node["spec"].get("taints")
        and any((each["type"], each["status"]) == ("Ready", "True") for each in node["status"].get("conditions", ()))
    ]
    return len(ready) == len(machines.ZONES) and bool(kubernetes.items("serviceaccounts"))
