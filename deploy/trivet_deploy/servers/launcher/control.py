"""Kills, pauses, resumes and restarts single servers of a cluster."""

import contextlib
import sys
from pathlib import Path
from typing import Final

import attrs
import trio

from trivet_client import ConnectionRejected
from trivet_deploy.admin.queries.connection import UNREACHABLE, server_connections
from trivet_deploy.admin.queries.sampling import ask_node
from trivet_deploy.errors import LocalServerError
from trivet_deploy.model.cluster_nodes import owner_of
from trivet_deploy.servers.control import run_tool
from trivet_deploy.servers.launcher import members, temporary
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.known import KnownCluster, TemporaryCluster
from trivet_deploy.servers.launcher.lifecycle import StopError, launch, stop
from trivet_deploy.servers.launcher.login import login_of
from trivet_deploy.servers.launcher.plan import AddedNode, ClusterPlan, ServerPlan
from trivet_deploy.servers.supervisor.port_holders import holder_of
from trivet_deploy.servers.supervisor.processes import ProcessId, identify
from trivet_deploy.signals import interrupt_delayed
from trivet_deploy.tables import echo
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import info_fields
from trivet_wire.slots import key_slot

# No process has this start time.
_ENDED: Final = ProcessId(0, -1)
_REPORTS: Final = {
    "kill": "killed {server}\n{way_back}",
    "pause": "paused {server}\n`trivet resume {name}` lets it continue",
    "resume": "{server} continues",
    "restart": "started {server}",
}


@attrs.define
class UpServer:
    """A server of `trivet up`, as a `Member`. Each restart gives it another process, which the state file names."""

    name: str
    directory: Path
    restart_obstacle: str | None = None

    @property
    def description(self) -> str:
        return f"`trivet up` in {self.directory}"

    def is_running(self) -> bool:
        return self._process().is_running()

    def kill(self) -> None:
        self._process().kill()

    def stop(self) -> None:
        self._process().stop()

    def pause(self) -> None:
        self._process().pause()

    def resume(self) -> None:
        self._process().resume()

    def restart(self) -> None:
        # The launcher forks, which a process with threads must not do.
        run_tool([sys.executable, "-P", "-m", "trivet_deploy.cli", "restart", self.name, "--dir", str(self.directory)])

    def _process(self) -> ProcessId:
        try:
            state = state_file.load(self.directory)
        except state_file.StateError as error:
            raise LocalServerError(str(error)) from error
        return _ENDED if state is None else state.processes.get(self.name, _ENDED)


def find_server(plan: ClusterPlan, text: str) -> ServerPlan:
    """Return the server with a name or port. Raises LocalServerError."""
    if server := plan.find_server(text):
        return server
    names = ", ".join(server.name for server in (*plan.servers, *plan.added))
    raise LocalServerError(f"there is no server {text!r}: choose {names}")


async def find_primary(plan: ClusterPlan, key: str) -> ServerPlan:
    """Return the primary that serves `key`. Raises LocalServerError."""
    if len(plan.nodes) == 1 and not plan.added:
        # While it is paused or dead, no other node could name it.
        return plan.nodes[0]
    servers = [(node.name, node.address) for node in (*plan.nodes, *plan.added)]
    async with server_connections(servers, login_of(plan)) as nodes:
        for node in nodes:
            try:
                sample = await ask_node(node, "replication")
            except (ErrorReply, ConnectionRejected, *UNREACHABLE):
                continue
            if owner := owner_of(key_slot(key.encode()), sample.known):
                added = next((each for each in plan.added if each.id == owner.id), None)
                return added or find_server(plan, str(owner.address.port))
            if not plan.shape.is_cluster:
                port = (sample.followed or sample.address).port
                linked = next((each for each in plan.nodes if plan.link_port(each) == port), None)
                return linked or find_server(plan, str(port))
    raise LocalServerError(f"no node names a primary for {key!r}: `trivet status` shows which nodes answer")


def act(verb: str, cluster: KnownCluster, server: ServerPlan) -> None:
    """Kill, pause, resume or restart a server, and tell the user. Raises LocalServerError, LaunchError or StopError."""

    def report(detail: str) -> None:
        echo(_REPORTS[verb].format(server=f"{server.name} {detail}", name=server.name, way_back=_way_back(server)))

    if isinstance(server, AddedNode):
        if verb == "restart":
            raise LocalServerError(f"cannot restart {server.name}. {_way_back(server)}")
    elif verb != "restart" and server.name not in cluster.running_names:
        raise LocalServerError(f"{server.name} does not run: `trivet restart {server.name}` starts it")
    if isinstance(cluster, TemporaryCluster):
        temporary.act(verb, server.port)
        report(f"of `{cluster.servers.owner}`")
        return
    lock = state_file.locked(cluster.folder) if verb == "restart" else contextlib.nullcontext()
    # Halfway, a restart has ended its server, and the search for an added node has resumed a paused process.
    with lock, interrupt_delayed() as signals:
        try:
            if verb == "restart":
                process = _restart(cluster, server)
            else:
                process = trio.run(_process_of, server, cluster.state)
                getattr(process, verb)()
        except Exception:
            # The error ends the command as well, and a signal would hide it.
            signals.clear()
            raise
        report(f"(process {process.pid})")


def _restart(cluster: KnownCluster, server: ServerPlan) -> ProcessId:
    state = members.load(cluster.folder) or cluster.state
    if former := state.running().get(server.name):
        try:
            stop(cluster.folder, state.plan, {server.name: former})
        except StopError as error:
            if former.is_running():
                raise
            launch(cluster.folder, state, die_with_parent=False, only=[server.name])
            raise StopError(f"{error}\n{server.name} was started again") from error
    return launch(cluster.folder, state, die_with_parent=False, only=[server.name]).processes[server.name]


def _way_back(server: ServerPlan) -> str:
    if isinstance(server, AddedNode):
        return "`trivet up` has not started this node: start it again with the command that you used"
    return f"`trivet restart {server.name}` brings it back"


async def _process_of(node: ServerPlan, state: state_file.ClusterState) -> ProcessId:
    """Raises LocalServerError if another process has the port of an added node, such as a proxy."""
    if not isinstance(node, AddedNode):
        return state.processes[node.name]
    plan = state.plan
    if not plan.is_own_host(node.host):
        raise LocalServerError(f"{node.name} has another host: send the signal there")
    holder = holder_of(node.port)
    if holder is None:
        raise LocalServerError(f"{node.name} does not run, or as another user. {_way_back(node)}")
    process = identify(holder.pid)
    was_paused = process.is_paused()
    # Only the node's own answer shows that this is its process.
    if was_paused:
        process.resume()
    async with server_connections([(node.name, node.address)], login_of(plan)) as [server]:
        with contextlib.suppress(ErrorReply, ConnectionRejected, *UNREACHABLE):
            pid = info_fields(await server.call("INFO", "server")).get("process_id")
            if pid == str(holder.pid) and await server.call("CLUSTER", "MYID") == node.id.encode():
                return process
    if was_paused:
        process.pause()
    raise LocalServerError(f"{holder} has the port of {node.name}, but does not answer as that node")
