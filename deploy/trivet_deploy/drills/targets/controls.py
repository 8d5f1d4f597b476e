"""Finds the container, or the process of `trivet up`, in which one of the user's servers runs, and controls it.

Names, ports and process IDs prove nothing. A container that publishes the port may only forward it, the Docker engine
may be on another machine, and the servers of most containers have the process ID 1. So the drill opens a connection to
the server, and asks it for its process ID and for the two ends of that connection: its `Fingerprint`. A process is
identified only if the kernel says that it holds this very connection.

This module calls the program `docker`, so that it needs no SDK and follows the user's choice of an engine.
All methods block, and raise LocalServerError.
"""

import json
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Any, Final, Protocol

import attrs
import psutil

from trivet_deploy.errors import LocalServerError
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.known import known_clusters
from trivet_deploy.servers.supervisor.processes import ProcessId
from trivet_wire.addresses import Address
from trivet_wire.process.linux import CONTAINER_PROC

# These programs start one child, pass signals on to it, and end with it.
_INITS: Final = ("docker-init", "tini", "dumb-init", "catatonit")
# An orchestrator would replace a container that the drill has broken.
_ORCHESTRATOR_LABELS: Final = frozenset(["com.docker.swarm.task.id", "io.kubernetes.pod.uid"])
_QUESTION_TIMEOUT_S: Final = 60.0
# Time to save a large snapshot. By default, Docker kills a server after ten seconds.
_GRACE_S: Final = 600

# What `docker inspect` says about one container.
Inspection = Mapping[str, Any]


@attrs.frozen
class Fingerprint:
    """What a server says about itself and about a connection of the drill that is still open.

    address     where the drill and other servers reach it
    local       its own end of the connection
    directory   where it keeps its files, or None if it does not tell
    """

    address: Address
    pid: int
    local: Address
    peer_port: int
    directory: str | None


class Control(Protocol):
    """The means to break one server."""

    @property
    def name(self) -> str: ...

    @property
    def description(self) -> str: ...

    @property
    def restart_obstacle(self) -> str | None:
        """Why the server would not come back as it was, if it ended."""

    def kill(self) -> None: ...

    def pause(self) -> None: ...

    def restart(self) -> None:
        """End the server cleanly if it runs, and start it."""

    def revive(self) -> None:
        """Let the server continue if it is paused, and start it if it has ended."""


@attrs.frozen
class UpServer:
    """A server of `trivet up`."""

    name: str
    directory: Path
    restart_obstacle: None = None

    @property
    def description(self) -> str:
        return f"`trivet up` in {self.directory}"

    def kill(self) -> None:
        self._running().kill()

    def pause(self) -> None:
        self._running().pause()

    def restart(self) -> None:
        # The launcher forks, which a process with threads must not do.
        _run([sys.executable, "-P", "-m", "trivet_deploy.cli", "restart", self.name, "--dir", str(self.directory)])

    def revive(self) -> None:
        if process := self._process():
            process.resume()
        else:
            self.restart()

    def _process(self) -> ProcessId | None:
        try:
            state = state_file.load(self.directory)
        except state_file.StateError as error:
            raise LocalServerError(str(error)) from error
        return None if state is None else state.running().get(self.name)

    def _running(self) -> ProcessId:
        if (process := self._process()) is None:
            raise LocalServerError(f"{self.name} no longer runs")
        return process


def find_up_server(server: Fingerprint) -> UpServer | None:
    for cluster in known_clusters():
        for name, process in cluster.running.items():
            with suppress(psutil.Error):
                sockets = psutil.Process(process.pid).net_connections("tcp") if process.pid == server.pid else []
                ports = [(each.laddr[1], each.raddr[1]) for each in sockets if each.laddr and each.raddr]
                if (server.local.port, server.peer_port) in ports:
                    return UpServer(name, cluster.folder)
    return None


@attrs.frozen
class Container:
    """A container whose main program is the server."""

    name: str
    id: str
    restart_obstacle: str | None
    _engine: "Engine"

    @property
    def description(self) -> str:
        return f"container {self.id[:12]}"

    def kill(self) -> None:
        # Docker applies no restart policy after this command, and applies it again after `docker start`.
        _run(["docker", "kill", self.id])

    def pause(self) -> None:
        _run(["docker", "pause", self.id])

    def restart(self) -> None:
        _run(["docker", "restart", "-t", str(_GRACE_S), self.id])
        self._engine.refresh(self.id)

    def revive(self) -> None:
        is_paused = self._engine.refresh(self.id)["State"]["Paused"]
        _run(["docker", "unpause" if is_paused else "start", self.id])
        self._engine.refresh(self.id)


class Engine:
    """The running containers. Without Docker, there are none. `entry` is the address that the user has named."""

    def __init__(self, entry: Address) -> None:
        self._containers: dict[str, Inspection] = {}
        with suppress(LocalServerError, ValueError):
            if ids := _ask_docker("ps", "--quiet").split():
                # The command fails if a container has been removed meanwhile, but still describes the others.
                text = _run(["docker", "container", "inspect", *ids], _QUESTION_TIMEOUT_S, check=False)
                self._containers = {each["Id"]: each for each in json.loads(text)}
        publishers = [each for each in self._containers.values() if _publishes(each, entry)]
        self._entry_networks = {name for each in publishers for name in _networks(each)}

    def refresh(self, container_id: str) -> Inspection:
        (self._containers[container_id],) = json.loads(_ask_docker("container", "inspect", container_id))
        return self._containers[container_id]

    def remap(self, address: Address) -> Address:
        """Translate a name such as `node-1`, which only the network of the entry's container knows."""
        for container in self._containers.values():
            for name, network in _networks(container).items():
                names = (container["Name"].lstrip("/"), *(network.get("Aliases") or ()))
                if name in self._entry_networks and address.host in names and network["IPAddress"]:
                    return Address(network["IPAddress"], address.port)
        return address

    def find(self, server: Fingerprint) -> Container | None:
        for container_id, container in self._containers.items():
            # An image without `cat` and `ls` gives no proof.
            with suppress(LocalServerError):
                if _may_run(container, server) and _runs(container_id, server):
                    obstacle = restart_obstacle(container, server)
                    return Container(container["Name"].lstrip("/"), container_id, obstacle, self)
        return None


def restart_obstacle(container: Inspection, server: Fingerprint) -> str | None:
    """Return why a container would not come back with its files and at its address."""
    host = container["HostConfig"]
    if host["AutoRemove"]:
        return "it was started with --rm, so Docker would remove it"
    in_memory = [*(host.get("Tmpfs") or ()), *(m["Destination"] for m in container["Mounts"] if m["Type"] == "tmpfs")]
    if any(server.directory is None or PurePosixPath(server.directory).is_relative_to(each) for each in in_memory):
        return "its files are on a tmpfs, which Docker would empty"
    chosen_ports = [each["HostPort"] for bindings in (host["PortBindings"] or {}).values() for each in bindings or ()]
    if host["PublishAllPorts"] or not all(port.isdecimal() and int(port) for port in chosen_ports):
        return "Docker would publish it on another port"
    for network in _networks(container).values():
        fixed = (network["IPAMConfig"] or {}).values()
        if server.address.host in _ip_addresses(network) and server.address.host not in fixed:
            return "it is known by an IP address that Docker may change; give it a fixed one, or announce its name"
    return None


def _networks(container: Inspection) -> Mapping[str, Any]:
    return container["NetworkSettings"]["Networks"] or {}


def _ip_addresses(network: Mapping[str, Any]) -> tuple[str, str]:
    return network["IPAddress"], network["GlobalIPv6Address"]


def _publishes(container: Inspection, address: Address) -> bool:
    host = LOOPBACK if address.host == "localhost" else address.host
    hosts = (host, "0.0.0.0") if host == LOOPBACK else (host,)
    bindings = [each for port in (container["NetworkSettings"]["Ports"] or {}).values() for each in port or ()]
    return any(each["HostPort"] == str(address.port) and each["HostIp"] in hosts for each in bindings)


def _may_run(container: Inspection, server: Fingerprint) -> bool:
    """Return whether a container is worth a look inside. The drill executes nothing in the others."""
    if container["HostConfig"]["PidMode"] or not _ORCHESTRATOR_LABELS.isdisjoint(container["Config"]["Labels"] or ()):
        return False
    if container["HostConfig"]["NetworkMode"] == "host":
        words = (container["Config"]["Image"], container["Path"], *container["Args"])
        return re.search("trivet|redis|valkey", " ".join(words)) is not None
    return any(server.local.host in _ip_addresses(network) for network in _networks(container).values())


def _runs(container_id: str, server: Fingerprint) -> bool:
    """Return whether the server is the main program of a container.

    Otherwise a kill would also hit others, such as all nodes of `trivet up`, and a start might not bring it back.
    """

    def read(*paths: str) -> str:
        return _ask_docker("exec", container_id, "cat", *(f"{CONTAINER_PROC}/{path}" for path in paths))

    if server.pid != 1:
        family = read("1/comm", "1/task/1/children").split()
        if family not in ([init, str(server.pid)] for init in _INITS):
            return False
    text = read(f"{server.pid}/status", "net/tcp6" if ":" in server.local.host else "net/tcp")
    # The tenth column of a connection is the inode of its socket.
    inodes = re.findall(rf":{server.local.port:04X} \w+:{server.peer_port:04X}(?: +\S+){{6}} +(\d+)", text)
    if not inodes:
        return False
    # Containers can share a network, so the process must hold the socket. Only its own user may see that.
    user = ":".join(re.findall(r"(?m)^[UG]id:\s+(\d+)", text))
    # The command fails if the server closes another connection meanwhile.
    listing = ["docker", "exec", "--user", user, container_id, "ls", "-l", f"{CONTAINER_PROC}/{server.pid}/fd"]
    descriptors = _run(listing, _QUESTION_TIMEOUT_S, check=False)
    return any(f"socket:[{inode}]" in descriptors for inode in inodes)


def _ask_docker(*arguments: str) -> str:
    return _run(["docker", *arguments], _QUESTION_TIMEOUT_S)


def _run(command: Sequence[str], timeout_s: float = 2 * _GRACE_S, *, check: bool = True) -> str:
    """Return the output of a command. It has its own session, so that Ctrl-C cannot stop a repair halfway."""
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            errors="replace",
            timeout=timeout_s,
            check=False,
            start_new_session=True,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise LocalServerError(f"`{shlex.join(command)}` has failed: {error}") from error
    if -done.returncode in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
        # A signal to our process group also hits a child that has not yet got its session.
        return _run(command, timeout_s, check=check)
    if check and done.returncode:
        raise LocalServerError(f"`{shlex.join(command)}` has failed: {done.stderr.strip()}")
    return done.stdout
