"""Kills, pauses, resumes and restarts single servers of a cluster.

kill(), pause(), resume() and restart() return a message for the user.
"""

import contextlib

import trio

from trivet_client import ConnectionRejected
from trivet_deploy.admin.queries.connection import UNREACHABLE, server_connections
from trivet_deploy.admin.queries.sampling import ask_node
from trivet_deploy.model.cluster_nodes import owner_of
from trivet_deploy.servers.launcher import members, temporary
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.known import KnownCluster, TemporaryCluster
from trivet_deploy.servers.launcher.lifecycle import StopError, launch, stop
from trivet_deploy.servers.launcher.plan import AddedNode, ClusterPlan, ServerPlan
from trivet_deploy.servers.supervisor.port_holders import holder_of
from trivet_deploy.servers.supervisor.processes import ProcessId, identify
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import info_fields
from trivet_wire.slots import key_slot


class ControlError(Exception):
    """The server is unknown or in another state. The message says what to do."""


def find_server(plan: ClusterPlan, text: str) -> ServerPlan:
    """Return the server with a name or port. Raises ControlError."""
    if server := plan.find_server(text):
        return server
    names = ", ".join(server.name for server in (*plan.servers, *plan.added))
    raise ControlError(f"there is no server {text!r}: choose {names}")


async def find_primary(plan: ClusterPlan, key: str) -> ServerPlan:
    """Return the primary that serves `key`. Raises ControlError."""
    if len(plan.nodes) == 1 and not plan.added:
        # While it is paused or dead, no other node could name it.
        return plan.nodes[0]
    servers = [(node.name, node.address) for node in (*plan.nodes, *plan.added)]
    async with server_connections(servers, plan.options.client_options()) as nodes:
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
    raise ControlError(f"no node names a primary for {key!r}: `trivet status` shows which nodes answer")


def kill(cluster: KnownCluster, server: ServerPlan) -> str:
    """End a server at once with SIGKILL, as in a crash. Raises ControlError if it does not run."""
    process = _running(cluster, server)
    process.kill()
    return f"killed {server.name} (process {process.pid})\n{_way_back(server)}"


def pause(cluster: KnownCluster, server: ServerPlan) -> str:
    """Stop a server with SIGSTOP. Its connections stay open, but it does not answer. Raises ControlError."""
    process = _running(cluster, server)
    process.pause()
    return f"paused {server.name} (process {process.pid})\n`trivet resume {server.name}` lets it continue"


def resume(cluster: KnownCluster, server: ServerPlan) -> str:
    """Let a paused server continue. Raises ControlError if it does not run."""
    process = _running(cluster, server)
    process.resume()
    return f"{server.name} (process {process.pid}) continues"


def restart(cluster: KnownCluster, server: ServerPlan) -> str:
    """Start a server with its data. If it runs, end it first. Raises LaunchError, StopError or ControlError."""
    if isinstance(server, AddedNode):
        raise ControlError(f"cannot restart {server.name}. {_way_back(server)}")
    with state_file.locked(cluster.folder):
        state = members.load(cluster.folder) or cluster.state
        if former := state.running().get(server.name):
            try:
                stop(cluster.folder, state.plan, {server.name: former})
            except StopError as error:
                if former.is_running():
                    raise
                launch(cluster.folder, state, die_with_parent=False, only=[server.name])
                raise StopError(f"{error}\n{server.name} was started again") from error
        started = launch(cluster.folder, state, die_with_parent=False, only=[server.name])
    return f"started {server.name} (process {started.processes[server.name].pid})"


def ask_owner(verb: str, cluster: TemporaryCluster, server: ServerPlan) -> str:
    """Do to a temporary server what the function named `verb` does to others. Also raises LocalServerError."""
    if verb != "restart" and server.name not in cluster.running_names:
        raise _not_running(server)
    temporary.act(verb, server.port)
    name = f"{server.name} of `{cluster.servers.owner}`"
    return {
        "kill": f"killed {name}\n{_way_back(server)}",
        "pause": f"paused {name}\n`trivet resume {server.name}` lets it continue",
        "resume": f"{name} continues",
        "restart": f"started {name}",
    }[verb]


def _not_running(server: ServerPlan) -> ControlError:
    return ControlError(f"{server.name} does not run: `trivet restart {server.name}` starts it")


def _way_back(server: ServerPlan) -> str:
    if isinstance(server, AddedNode):
        return "`trivet up` has not started this node: start it again with the command that you used"
    return f"`trivet restart {server.name}` brings it back"


async def _process_of(node: AddedNode, plan: ClusterPlan) -> ProcessId:
    """Return the process of an added node. Raises ControlError if another process has its port, such as a proxy."""
    if not plan.is_own_host(node.host):
        raise ControlError(f"{node.name} has another host: send the signal there")
    holder = holder_of(node.port)
    if holder is None:
        raise ControlError(f"{node.name} does not run, or as another user. {_way_back(node)}")
    process = identify(holder.pid)
    was_paused = process.is_paused()
    # Only the node's own answer shows that this is its process.
    if was_paused:
        process.resume()
    async with server_connections([(node.name, node.address)], plan.options.client_options()) as [server]:
        with contextlib.suppress(ErrorReply, ConnectionRejected, *UNREACHABLE):
            pid = info_fields(await server.call("INFO", "server")).get("process_id")
            if pid == str(holder.pid) and await server.call("CLUSTER", "MYID") == node.id.encode():
                return process
    if was_paused:
        process.pause()
    raise ControlError(f"{holder} has the port of {node.name}, but does not answer as that node")


def _running(cluster: KnownCluster, server: ServerPlan) -> ProcessId:
    if isinstance(server, AddedNode):
        return trio.run(_process_of, server, cluster.state.plan)
    process = cluster.running.get(server.name)
    if process is None:
        raise _not_running(server)
    return process
