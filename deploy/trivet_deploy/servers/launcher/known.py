"""Finds the clusters of this user on this machine.

Each has a folder with a state file. Those outside the default place have a symbolic link there. Inside `trivet run`
or a drill, a command means the temporary servers, and gets a cluster of `trivet up` only by naming its port or folder.
"""

import contextlib
import itertools
import shlex
import zlib
from collections.abc import Collection
from pathlib import Path

import attrs

from trivet_deploy.errors import ExplainedError, LocalServerError
from trivet_deploy.servers.launcher import members, temporary
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.ports import FIRST_PORT
from trivet_deploy.servers.launcher.state import ClusterState, StateError
from trivet_deploy.servers.supervisor.processes import ProcessId
from trivet_wire.process.portable import IS_WINDOWS


class NotFound(ExplainedError):
    """There is no such cluster, or the choice is not clear. The message says what to do."""


@attrs.frozen
class KnownCluster:
    """A cluster that `trivet up` has started. It may have ended."""

    folder: Path
    state: ClusterState

    @property
    def port(self) -> int:
        """Return the port of the first node, by which people name the cluster."""
        return self.state.plan.own_nodes[0].port

    @property
    def running(self) -> dict[str, ProcessId]:
        return self.state.running()

    @property
    def running_names(self) -> Collection[str]:
        return self.running.keys()

    @property
    def start_advice(self) -> str:
        """Return how to start servers that do not run."""
        return "`trivet up` starts the servers"

    def has_port(self, port: int) -> bool:
        plan = self.state.plan
        return port in plan.listening_ports(plan.own_servers) or any(node.port == port for node in plan.added)


@attrs.frozen
class TemporaryCluster(KnownCluster):
    """The servers of the `trivet run` or drill around this process. Their folder has no state file."""

    servers: temporary.TemporaryServers

    @property
    def running_names(self) -> Collection[str]:
        return self.servers.running

    @property
    def start_advice(self) -> str:
        return "`trivet restart NODE` starts a server"


def find_temporary(port: int | None, folder: Path | None) -> TemporaryCluster | None:
    """Return the temporary servers around this process, unless there are none or the arguments name others.

    Raises NotFound if they are meant, but have ended. A command that outlives them must not hit another cluster.
    """
    if not temporary.is_inside():
        return None
    try:
        servers = temporary.describe()
    except LocalServerError as error:
        if port is None and folder is None:
            raise NotFound(str(error)) from error
        return None
    cluster = TemporaryCluster(servers.folder, servers.state, servers)
    if folder is not None:
        return cluster if folder.resolve() == cluster.folder.resolve() else None
    return cluster if port is None or cluster.has_port(port) else None


def remember(folder: Path) -> None:
    """Let known_clusters() find a cluster outside the default place. Raises OSError."""
    folder = folder.resolve()
    home = state_file.state_home()
    if folder.parent == home.resolve():
        return
    home.mkdir(parents=True, exist_ok=True)
    link = home / f"elsewhere-{zlib.crc32(bytes(folder)):08x}"
    with contextlib.suppress(FileExistsError):
        link.symlink_to(folder)


def known_clusters() -> list[KnownCluster]:
    """Return all clusters of this user whose files exist, ordered by port."""
    return read_clusters()[0]


def read_clusters() -> tuple[list[KnownCluster], list[str]]:
    """Return what known_clusters() returns, and a message for each cluster whose state file is unusable."""
    clusters, problems = [], []
    home = state_file.state_home()
    for entry in sorted(home.iterdir()) if home.is_dir() else []:
        try:
            state = members.load(entry)
        except StateError as error:
            problems.append(str(error))
            continue
        if state is not None:
            clusters.append(KnownCluster(entry.resolve(), state))
        elif entry.is_symlink():
            entry.unlink(missing_ok=True)
    return sorted(clusters, key=lambda cluster: cluster.port), problems


def folder_of(port: int) -> Path:
    """Return the folder for the cluster whose first node has `port`: the one where it runs, or the default one."""
    known, home = known_clusters(), state_file.state_home().resolve()
    same = [cluster for cluster in known if cluster.port == port]
    found = [each for each in same if each.running] or [each for each in same if each.folder.parent == home]
    if found:
        return found[0].folder
    # A cluster that has moved to other ports keeps its folder.
    taken = {cluster.folder for cluster in known if cluster.port != port}
    default = state_file.default_folder(port)
    numbered = (default.with_name(f"{default.name}-{number}") for number in itertools.count(2))
    return next(folder for folder in itertools.chain([default], numbered) if folder.resolve() not in taken)


def displaced_folder() -> Path:
    """Return the folder for the cluster of `trivet up` without a port, if another program had the default port."""
    return state_file.state_home() / "cluster-default"


def default_cluster_folder() -> Path:
    """Return the folder of the cluster that `trivet up` without a port has started, or else that of the first port."""
    folder = folder_of(FIRST_PORT)
    is_displaced = state_file.load(folder) is None and state_file.load(displaced_folder()) is not None
    return displaced_folder() if is_displaced else folder


def usual_folder() -> Path:
    """Return the folder for `trivet up` without a port: that of the default cluster, or of the only running one.

    Raises NotFound if several other clusters run.
    """
    folder = default_cluster_folder()
    if state_file.load(folder) is not None:
        return folder
    if any(cluster.running for cluster in known_clusters()):
        return find(None, None).folder
    return state_file.default_folder(FIRST_PORT)


def find(port: int | None, folder: Path | None, server: str | None = None) -> KnownCluster:
    """Return the cluster in a folder, the one with a port, the one with a server of this name, or the only one.

    Temporary servers come first. Raises NotFound, and StateError if the folder contains something else.
    """
    if (around := find_temporary(port, folder)) is not None:
        return around
    if folder is not None:
        state = members.load(folder)
        if state is None:
            raise NotFound(f"there is no cluster in {folder}: `trivet list` shows all")
        return KnownCluster(folder, state)
    known = known_clusters()
    if port is not None:
        known = [cluster for cluster in known if cluster.has_port(port)]
    # Of several clusters, those that run are meant.
    candidates = [cluster for cluster in known if cluster.running] or known
    if not candidates:
        place = "" if port is None else f" with port {port}"
        advice = "`trivet up` starts one, and `trivet list` shows all"
        if IS_WINDOWS:
            advice = "`trivet run --cluster` starts one, and `trivet top --once HOST:PORT` shows any other"
        raise NotFound(f"there is no cluster{place}: {advice}")
    if server is not None and len(candidates) > 1:
        candidates = [cluster for cluster in candidates if cluster.state.plan.find_server(server)] or candidates
    if len(candidates) > 1:
        choices = "\n".join(
            f"    --dir {shlex.quote(str(cluster.folder))}    port {cluster.port}" for cluster in candidates
        )
        raise NotFound(f"there are several clusters; choose one with --port or --dir:\n{choices}")
    return candidates[0]
