"""What a group of servers needs of its back end. All methods block, and raise LocalServerError."""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path

import attrs

from trivet_deploy.errors import LocalServerError, require_unix
from trivet_deploy.servers.control import Instance
from trivet_deploy.servers.supervisor.owner import supervisor
from trivet_deploy.servers.supervisor.processes import ProcessId, kill_all
from trivet_deploy.servers.supervisor.programs import Program


@attrs.frozen
class ServerSpec:
    """A server to start. `options` override its configuration file. `environment` has further variables."""

    name: str
    port: int
    is_sentinel: bool
    config_path: Path
    options: tuple[str, ...] = ()
    environment: Mapping[str, str] = attrs.field(factory=dict)
    is_proxy: bool = False

    @property
    def log_path(self) -> Path:
        return self.config_path.with_name("log")


class Backend(ABC):
    """Runs the servers of one group.

    is_trivet           whether the servers have the settings and commands that Redis lacks
    has_own_network     whether isolate() cuts links; otherwise a relay on this machine does
    default_settings    lines of redis.conf for all nodes, which the user's settings override
    """

    name: str
    is_trivet = True
    has_own_network = False
    # The servers stand in for the user's Redis, so they have its defaults.
    default_settings = "replication-mode async\nappendfsync everysec\naclfile-auto-save no\n"
    timeout_s = 30.0
    poll_interval_s = 0.01

    @abstractmethod
    def start(self, servers: Sequence[ServerSpec]) -> Sequence[Instance]:
        """Start servers, with their data if they have run before. Do not wait until they answer."""

    @abstractmethod
    def log(self, server: ServerSpec, offset: int = 0) -> bytes:
        """Return what a server has logged, from a byte offset on."""

    @abstractmethod
    def close(self) -> None:
        """End all servers. The supervisor does that if this process ends first."""

    def server_name(self, kind: str, number: int, port: int) -> str:
        """Return the name of a `node` or `sentinel`. Those of each kind have numbers from 1."""
        return f"{kind}-{port}"

    def has_shard_ids(self) -> bool:
        """Return whether the servers read the IDs of shards in nodes.conf."""
        return True

    def isolate(self, ports: set[int]) -> None:
        """Disconnect the servers with these ports from the network, and connect all others."""
        raise LocalServerError(f"the servers of {self.name} have no network of their own")


class ProcessBackend(Backend):
    """Runs each server as a process of the supervisor."""

    def __init__(self) -> None:
        require_unix("a server in a process of its own", "the embedded servers, which are the default there")
        self._processes: list[ProcessId] = []

    @abstractmethod
    def program(self, server: ServerSpec) -> Program:
        """Return how to start a server."""

    def start(self, servers: Sequence[ServerSpec]) -> Sequence[Instance]:
        started = supervisor().start([self.program(server) for server in servers])
        self._processes.extend(started)
        return started

    def log(self, server: ServerSpec, offset: int = 0) -> bytes:
        try:
            with server.log_path.open("rb") as log:
                log.seek(offset)
                return log.read()
        except FileNotFoundError:
            return b""

    def close(self) -> None:
        kill_all(self._processes)
        self._processes.clear()
