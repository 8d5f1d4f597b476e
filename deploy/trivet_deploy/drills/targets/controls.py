"""Finds the container, or the process of `trivet up`, in which one of the user's servers runs.

Names, ports and process IDs prove nothing. A container that publishes the port may only forward it, the Docker engine
may be on another machine, and the servers of most containers have the process ID 1. So the drill opens a connection to
the server, and asks it for its process ID and for the two ends of that connection: its `Fingerprint`. A process is
identified only if the kernel says that it holds this very connection.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import PurePosixPath
from typing import Any, Final

import attrs
import psutil

from trivet_deploy.errors import LocalServerError
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.control import (
    Container,
    Inspection,
    ask_docker,
    list_containers,
)
from trivet_deploy.servers.launcher.control import UpServer
from trivet_deploy.servers.launcher.known import known_clusters
from trivet_wire.addresses import Address
from trivet_wire.process.linux import CONTAINER_PROC

# These programs start one child, pass signals on to it, and end with it.
_INITS: Final = ("docker-init", "tini", "dumb-init", "catatonit")
# An orchestrator would replace a container that the drill has broken.
_ORCHESTRATOR_LABELS: Final = frozenset(["com.docker.swarm.task.id", "io.kubernetes.pod.uid"])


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


def find_up_server(server: Fingerprint) -> UpServer | None:
    for cluster in known_clusters():
        for name, process in cluster.running.items():
            with suppress(psutil.Error):
                sockets = psutil.Process(process.pid).net_connections("tcp") if process.pid == server.pid else []
                ports = [(each.laddr[1], each.raddr[1]) for each in sockets if each.laddr and each.raddr]
                if (server.local.port, server.peer_port) in ports:
                    return UpServer(name, cluster.folder)
    return None


class Engine:
    """The running containers. Without Docker, there are none. `entry` is the address that the user has named."""

    def __init__(self, entry: Address) -> None:
        self._containers: list[Container] = []
        with suppress(LocalServerError, ValueError):
            self._containers = list_containers()
        publishers = [each.inspection for each in self._containers if _publishes(each.inspection, entry)]
        self._entry_networks = {name for each in publishers for name in _networks(each)}

    def remap(self, address: Address) -> Address:
        """Translate a name such as `node-1`, which only the network of the entry's container knows."""
        for container in self._containers:
            for name, network in _networks(container.inspection).items():
                names = (container.name, *(network.get("Aliases") or ()))
                if name in self._entry_networks and address.host in names and network["IPAddress"]:
                    return Address(network["IPAddress"], address.port)
        return address

    def find(self, server: Fingerprint) -> Container | None:
        for container in self._containers:
            # An image without `cat` and `ls` gives no proof.
            with suppress(LocalServerError):
                if _may_run(container.inspection, server) and _runs(container.id, server):
                    container.restart_obstacle = restart_obstacle(container.inspection, server)
                    return container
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
        return ask_docker("exec", container_id, "cat", *(f"{CONTAINER_PROC}/{path}" for path in paths))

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
    listing = ["exec", "--user", user, container_id, "ls", "-l", f"{CONTAINER_PROC}/{server.pid}/fd"]
    descriptors = ask_docker(*listing, check=False)
    return any(f"socket:[{inode}]" in descriptors for inode in inodes)
