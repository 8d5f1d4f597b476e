"""The compose project of this repository, under a name and with ports of its own: six nodes and three sentinels.

Compose creates and removes the containers. They have the configuration of the image. The Docker SDK starts them again,
reads their logs and cuts their network.
"""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.backends.backend import Backend, ServerSpec
from trivet_deploy.servers.control import Container, Instance, list_containers
from trivet_deploy.servers.supervisor.owner import supervisor
from trivet_deploy.servers.supervisor.processes import log_tail
from trivet_deploy.servers.supervisor.programs import COMMAND, Program
from trivet_wire.config_text import setting_lines

_COMPOSE_FILE: Final = Path("docker-compose.yml")
_NODE_CONFIG: Final = Path("deploy/image/node.conf")
_DOWN: Final = ("down", "--volumes", "--remove-orphans", "--timeout", "0")


def compose_command() -> list[str]:
    """Return version 2, a plugin of docker, or version 1, a program. Raises LocalServerError without either."""
    if shutil.which("docker") is None:
        raise LocalServerError("docker is not installed")
    if subprocess.run(["docker", "compose", "version"], capture_output=True, check=False).returncode == 0:
        return ["docker", "compose"]
    if shutil.which("docker-compose") is None:
        raise LocalServerError("docker-compose is not installed")
    return ["docker-compose"]


@contextmanager
def _engine() -> Iterator[Any]:
    """Provide the SDK's client of the engine's API. Raises LocalServerError, also for a failed call."""
    try:
        import docker  # noqa: PLC0415 (the Docker SDK is optional)
    except ImportError as error:
        raise LocalServerError("the Docker SDK is missing: pip install 'trivet[docker]'") from error
    try:
        with docker.from_env().api as engine:
            yield engine
    except (docker.errors.DockerException, OSError) as error:
        raise LocalServerError(f"Docker: {error}") from error


class DockerBackend(Backend):
    """`settings` are further settings of redis.conf for all nodes."""

    name = "docker"
    has_own_network = True
    timeout_s = 120.0
    poll_interval_s = 0.2

    def __init__(self, settings: Mapping[str, str]) -> None:
        self._settings = settings
        self._project = f"trivet-drill-{os.getpid()}"
        self._command: list[str] = []
        # By the ports of their servers.
        self._containers: dict[int, Container] = {}
        self._isolated: set[int] = set()

    def server_name(self, kind: str, number: int, port: int) -> str:
        return f"{kind}-{number}"

    def start(self, servers: Sequence[ServerSpec]) -> Sequence[Instance]:
        if not self._containers:
            self._create(servers)
        else:
            with _engine() as engine:
                for server in servers:
                    engine.start(self._containers[server.port].id)
        return [self._containers[server.port] for server in servers]

    def log(self, server: ServerSpec, offset: int = 0) -> bytes:
        with _engine() as engine:
            return bytes(engine.logs(self._containers[server.port].id)[offset:])

    def isolate(self, ports: set[int]) -> None:
        for port in ports ^ self._isolated:
            container, network = self._containers[port], f"{self._project}_default"
            with _engine() as engine:
                if port in ports:
                    engine.disconnect_container_from_network(container.id, network)
                else:
                    engine.connect_container_to_network(container.id, network, aliases=[container.name])
            self._isolated ^= {port}

    def close(self) -> None:
        if self._command:
            self._compose(_DOWN, {})
            supervisor().set_cleanup(self._project, [])
            shutil.rmtree(self._folder)
            self._command, self._containers, self._isolated = [], {}, set()

    def _create(self, servers: Sequence[ServerSpec]) -> None:
        if not _COMPOSE_FILE.exists():
            raise LocalServerError(f"there is no {_COMPOSE_FILE} here; run this command in a clone of Trivet")
        compose = compose_command()
        # Without an engine, the clean-up would fail as well, and hide the reason.
        with _engine() as engine:
            engine.ping()
        self._folder = supervisor().folder / self._project
        files = ["--file", str(_COMPOSE_FILE.resolve()), "--file", str(self._write_override(servers))]
        self._command = [*compose, *files, "--project-name", self._project]
        # After `up` was killed, the engine can still be creating containers, which the first `down` misses.
        supervisor().set_cleanup(self._project, ["sh", "-c", '"$@"; "$@"', "sh", *self._command, *_DOWN])
        ports = {f"{server.name.upper().replace('-', '_')}_PORT": str(server.port) for server in servers}
        # With the service `ready`, a server that does not start would fail `up` after minutes, and without its log.
        self._compose(("up", "--detach", "form", *(server.name for server in servers)), ports)
        self._containers = {server.port: self._find(server.name) for server in servers}

    def _find(self, service: str) -> Container:
        labels = [f"com.docker.compose.project={self._project}", f"com.docker.compose.service={service}"]
        containers = list_containers("--all", *(f"--filter=label={label}" for label in labels))
        if len(containers) != 1:
            raise LocalServerError(f"{service} has {len(containers)} containers instead of one")
        return attrs.evolve(containers[0], name=service)

    def _write_override(self, servers: Sequence[ServerSpec]) -> Path:
        """Write a compose file that gives the nodes their settings. Return its path."""
        self._folder.mkdir(exist_ok=True)
        config, override = self._folder / "node.conf", self._folder / "override.yml"
        config.write_text(_NODE_CONFIG.read_text() + setting_lines(self._settings))
        # Processes in the containers have another user.
        config.chmod(0o644)
        mount = f"{config}:/etc/trivet/node.conf:ro,z"
        # A restart by Docker would hide that a server has exited.
        services = {each.name: {"restart": "no", "volumes": [] if each.is_sentinel else [mount]} for each in servers}
        override.write_text(json.dumps({"services": services}))
        return override

    def _compose(self, arguments: Sequence[str], variables: Mapping[str, str]) -> None:
        command, log_path = (*self._command, *arguments), self._folder / f"{arguments[0]}.log"
        program = Program("compose", COMMAND, command, log_path, Path.cwd(), {**os.environ, **variables})
        if supervisor().spawn(program).wait():
            raise LocalServerError(f"{' '.join(command)} has failed:\n{log_tail(log_path)}")
