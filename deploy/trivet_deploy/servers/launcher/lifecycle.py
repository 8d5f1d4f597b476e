"""The steps of `trivet up` and `trivet down`, without their output.

prepare()       creates the folder
launch()        checks the ports, writes the configuration files and starts the processes that do not run
make_ready()    forms the cluster, unless that has been done, and waits until it is ready
watch()         reports processes that end
stop()          ends all processes, the nodes last
wipe()          kills the processes, and deletes the files
"""

import contextlib
import shlex
import shutil
import socket
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from pathlib import Path

import attrs
import trio

from trivet_client import ConnectionRejected
from trivet_deploy.admin.cluster.formation import (
    Member,
    NotReady,
    Progress,
    Roster,
    form,
    wait_until_answering,
    wait_until_ready,
)
from trivet_deploy.admin.queries.connection import UNREACHABLE, describe, server_connections
from trivet_deploy.errors import ExplainedError
from trivet_deploy.meter import Meter
from trivet_deploy.model.info import SYNC
from trivet_deploy.network import LOOPBACK, can_listen
from trivet_deploy.servers.backends.backend import ServerSpec
from trivet_deploy.servers.backends.trivet import TrivetBackend
from trivet_deploy.servers.launcher import settings
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.certificates import NoCertificates, make_certificates
from trivet_deploy.servers.launcher.folders import config_path, saved_mode, server_secret_of, write_configuration
from trivet_deploy.servers.launcher.known import remember
from trivet_deploy.servers.launcher.login import login_of
from trivet_deploy.servers.launcher.plan import (
    CERTIFICATE_FOLDER,
    AddedNode,
    ClusterPlan,
    ProxyPlan,
    SentinelPlan,
    ServerPlan,
    start_options,
)
from trivet_deploy.servers.launcher.state import ClusterState
from trivet_deploy.servers.supervisor.fork import start_all
from trivet_deploy.servers.supervisor.port_holders import holder_of
from trivet_deploy.servers.supervisor.processes import Answer, ProcessId, how_it_ended, kill_all, log_tail, stop_all
from trivet_deploy.servers.supervisor.programs import Program
from trivet_deploy.signals import Interrupted, interrupt_delayed, run_until_signal
from trivet_deploy.tables import Terminal, echo
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.failures import unwrap_group
from trivet_wire.process.linux import default_gateway
from trivet_wire.reply_parsing import info_fields

# For each step of the forming. The nodes of a large cluster share this machine, so it gets a second for each.
_READY_TIMEOUT_S = 30.0
# If a server cannot start, the others may never get ready.
_REST_READY_TIMEOUT_S = 10.0
_POLL_INTERVAL_S = 0.2
_POLL_INTERVAL_PER_PROCESS_S = 0.02


class LaunchError(ExplainedError):
    """The cluster cannot start or has failed. The message names the port or process."""


class StopError(ExplainedError):
    """Servers had to be killed, or still run. The message names them."""


@attrs.frozen
class Missing:
    """The servers that a started cluster lacks: added nodes that do not answer, and why own servers have ended."""

    added: list[AddedNode]
    failures: dict[str, str]

    def is_serious(self) -> bool:
        return bool(self.failures) or any(node.has_slots for node in self.added)


@attrs.frozen
class UpCluster:
    """A cluster with running processes, by their names in the plan."""

    folder: Path
    plan: ClusterPlan
    processes: dict[str, ProcessId]
    formed: bool
    # The replication mode that this start has written to the nodes' files, if any.
    mode: str = ""

    def log_path(self, name: str) -> Path:
        return log_path(self.folder, name)


def log_path(folder: Path, name: str) -> Path:
    return folder / name / "log"


def prepare(folder: Path) -> None:
    """Create the folder of a cluster, and let `trivet list` find it. Raises LaunchError."""
    with _write_errors(folder):
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        remember(folder)


def launch(
    folder: Path, state: ClusterState, die_with_parent: bool, only: Collection[str] | None = None, mode: str = ""
) -> UpCluster:
    """Start the processes of the cluster in `folder` that do not run. `only` limits this to the servers with its names.

    With `mode`, that becomes the replication mode of all nodes.
    Raises LaunchError if a port is in use, or if a write or a fork fails. After any error, no new process runs.
    A signal undoes the start of a whole cluster, but not that of `only` some servers, which have run before.
    """
    running = state.running()
    wanted = state.plan.servers if only is None else [each for each in state.plan.own_servers if each.name in only]
    missing = [server for server in wanted if server.name not in running]
    for port, use in state.plan.listening_ports(missing).items():
        if not can_listen(port):
            holder = holder_of(port) or "another process, which is not visible here"
            raise LaunchError(f"port {port} for {use} is in use by {holder}. End it, or {_other_ports(folder, state)}")
    with _write_errors(folder):
        new = [node for node in state.plan.own_nodes if not config_path(folder, node).exists()]
        secret = server_secret_of(folder.resolve(), state.plan)
        for server in missing:
            write_configuration(folder.resolve(), server, state.plan, secret)
        state = attrs.evolve(state, plan=settings.save_given(folder.resolve(), state.plan, new))
        if only is None:
            state = attrs.evolve(state, plan=settings.save_password(folder.resolve(), state.plan))
        if mode:
            settings.save_mode(folder.resolve(), state.plan, mode, durably=state.formed)
        if state.plan.options.tls:
            _make_certificates(folder, state.plan)
        # Save first, so that `trivet down` finds the cluster even if this launch is interrupted.
        state_file.save(folder, attrs.evolve(state, processes=running))
    processes = _start(
        folder, attrs.evolve(state, processes=running), missing, die_with_parent, is_restart=only is not None
    )
    return UpCluster(folder, state.plan, processes, state.formed, mode)


def _start(
    folder: Path, state: ClusterState, servers: list[ServerPlan], die_with_parent: bool, is_restart: bool
) -> dict[str, ProcessId]:
    """Start servers, and return all processes of the cluster. Raises LaunchError.

    Sentinels replace a synchronous primary that loads for longer than its replica. If an operator has edited its files,
    that would undo the edit. So they start when the nodes have loaded.
    """
    groups = [servers]
    has_sentinels = any(isinstance(server, SentinelPlan) for server in servers)
    if has_sentinels and state.formed and saved_mode(folder, state.plan) == SYNC:
        nodes: list[ServerPlan] = [server for server in servers if server in state.plan.own_nodes]
        groups = [nodes, [server for server in servers if server not in nodes]]
    started: dict[str, ProcessId] = {}
    # Nobody could find a process that is missing from the state file, and a second signal must not skip kill_all().
    with interrupt_delayed() as signals:
        try:
            for group in filter(None, groups):
                if started:
                    run_until_signal(partial(_wait_for_loads, state.plan, started))
                processes = start_all(_programs(folder, state.plan, group), die_with_parent)
                started |= {server.name: process for server, process in zip(group, processes, strict=True)}
                with _write_errors(folder):
                    state_file.save(folder, attrs.evolve(state, processes=state.processes | started))
            if signals and not is_restart:
                raise Interrupted
        except BaseException as error:
            kill_all(started.values())
            if isinstance(error, OSError):
                raise LaunchError(f"cannot start the servers: {error}") from error
            raise
    return state.processes | started


async def _wait_for_loads(plan: ClusterPlan, nodes: dict[str, ProcessId]) -> None:
    """Return when each node has loaded its files, has ended, or makes no progress. make_ready() reports failures."""
    layout = attrs.evolve(_layout_of(plan), sentinels=())

    async def cancel_at_end(process: ProcessId, scope: trio.CancelScope) -> None:
        await _wait_for_end(process, len(nodes))
        scope.cancel()

    for member in (each for each in layout.members if each.name in nodes):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cancel_at_end, nodes[member.name], nursery.cancel_scope)
            with contextlib.suppress(NotReady):
                await wait_until_answering(attrs.evolve(layout, members=(member,)), _READY_TIMEOUT_S)
            nursery.cancel_scope.cancel()


def _other_ports(folder: Path, state: ClusterState) -> str:
    if not state.formed:
        return "choose free ports by --port 0"
    command = f"`trivet up --dir {shlex.quote(str(folder))} --port 0`"
    return f"move the cluster with its data to free ports: {'`trivet down`, then ' * bool(state.running())}{command}"


async def make_ready(cluster: UpCluster, *, needs_all: bool) -> Missing:
    """Form the cluster, unless that has been done, and wait until it is ready.

    If a server ends, or an added node with slots does not answer, the other servers need only answer.
    Raises LaunchError if all nodes end, or with `needs_all` any server, and formation.NotReady if this takes too long.
    """
    failures: dict[str, str] = {}
    absent: list[AddedNode] | None = None

    async def note_end(name: str, scope: trio.CancelScope) -> None:
        process = cluster.processes[name]
        how = await _end_of(cluster, process)
        log = log_tail(cluster.log_path(name))
        failures[name] = f"{name} (process {process.pid}) has ended ({how}). The end of its log:\n{log}"
        if needs_all or all(node.name in failures for node in cluster.plan.nodes):
            raise LaunchError(failures[name])
        scope.cancel()

    while absent is None:
        with unwrap_group(LaunchError, NotReady):
            async with trio.open_nursery() as nursery:
                for name in cluster.processes.keys() - failures.keys():
                    nursery.start_soon(note_end, name, nursery.cancel_scope)
                absent = await (_wait_without(cluster, failures) if failures else _form_and_wait(cluster))
                nursery.cancel_scope.cancel()
    state_file.save(cluster.folder, ClusterState(cluster.plan, formed=True, processes=cluster.processes))
    return Missing(absent, failures)


async def _wait_without(cluster: UpCluster, failed: Collection[str]) -> list[AddedNode]:
    layout = _layout_of(cluster.plan)
    rest = attrs.evolve(
        layout,
        members=tuple(member for member in layout.members if member.name not in failed),
        sentinels=tuple(sentinel for sentinel in layout.sentinels if sentinel[0] not in failed),
        proxies=tuple(proxy for proxy in layout.proxies if proxy[0] not in failed),
    )
    await wait_until_answering(rest, max(_READY_TIMEOUT_S, len(layout.members)))
    try:
        await wait_until_ready(attrs.evolve(rest, sentinels=()), _REST_READY_TIMEOUT_S)
    except NotReady as error:
        echo(str(error), err=True)
    return [node for node in cluster.plan.added if not await _answers(node, cluster.plan)]


async def _form_and_wait(cluster: UpCluster) -> list[AddedNode]:
    layout = _layout_of(cluster.plan)
    timeout_s = max(_READY_TIMEOUT_S, len(layout.members))
    absent = [node for node in cluster.plan.added if not await _answers(node, cluster.plan)]
    if any(node.has_slots for node in absent):
        await wait_until_answering(layout, timeout_s)
        return absent
    if layout.is_cluster:
        await form(layout, timeout_s)
    if cluster.mode and cluster.formed:
        await wait_until_answering(layout, timeout_s)
        await _switch_mode(cluster, [node.address for node in cluster.plan.added if node not in absent])
    await wait_until_ready(layout, timeout_s)
    if cluster.formed and not layout.is_cluster:
        # A primary without replicas looks ready while it still loads, and may yet find its files damaged.
        await wait_until_answering(layout, timeout_s)
    if not (
        absent or saved_mode(cluster.folder, cluster.plan) or settings.obstacle_to_sync(cluster.folder, cluster.plan)
    ):
        await _switch_mode(cluster, [node.address for node in cluster.plan.added])
    return absent


async def _switch_mode(cluster: UpCluster, added: list[Address]) -> None:
    """Give the cluster's mode to the nodes that have not read it from their files. Without one, give the default.

    Nodes that have run without a mode get the default only when they are ready, because synchronous replication
    must not begin during a failure.
    """
    # A new cluster does not need these modules, and should start fast.
    from trivet_deploy.admin.cluster import replication_mode, view  # noqa: PLC0415

    folder, plan = cluster.folder.resolve(), cluster.plan
    nodes = [*(node.address for node in plan.nodes), *added]
    servers = view.ClusterConnections(nodes[0], login_of(plan), echo)
    try:
        if not cluster.mode and (obstacle := await replication_mode.obstacle_to_default(servers, nodes)):
            echo(obstacle)
            return
        mode = cluster.mode or SYNC
        fsync = settings.mode_settings(folder, plan, mode).get("appendfsync", "")
        await replication_mode.set_mode(servers, nodes, mode, fsync if cluster.mode else "")
        await replication_mode.save_settings(servers, added, mode)
        await replication_mode.wait_for_mode(servers, nodes, mode, _READY_TIMEOUT_S)
        if not cluster.mode:
            with _write_errors(folder):
                settings.save_mode(folder, plan, mode)
    except (view.ClusterProblem, ErrorReply, ConnectionRejected, *UNREACHABLE) as error:
        raise NotReady(describe(error)) from error
    finally:
        await servers.close()


async def _answers(node: AddedNode, plan: ClusterPlan) -> bool:
    async with server_connections([(node.name, node.address)], login_of(plan)) as [server]:
        try:
            await server.call_all([("PING",)])
        except (ConnectionRejected, *UNREACHABLE):
            return False
    return True


async def watch(cluster: UpCluster, report: Callable[[str], None]) -> None:
    """Report each process that ends, and those that another command starts again. Return when all have ended."""
    alive = set(cluster.processes)
    async with trio.open_nursery() as nursery:

        async def follow(name: str, process: ProcessId) -> None:
            while True:
                how = await _end_of(cluster, process)
                alive.discard(name)
                report(f"{name} has ended" + (f": {how}" if how else ""))
                if not alive and await trio.to_thread.run_sync(_has_ended, cluster.folder, abandon_on_cancel=True):
                    nursery.cancel_scope.cancel()
                process = await _next_process(cluster.folder, name, process)
                alive.add(name)
                report(f"{name} runs again (process {process.pid})")

        for name, process in cluster.processes.items():
            nursery.start_soon(follow, name, process)


def _has_ended(folder: Path) -> bool:
    """Return whether no process runs. A command that restarts a server keeps the folder locked meanwhile."""
    try:
        with state_file.locked(folder):
            state = state_file.load(folder)
    except FileNotFoundError:
        return True
    return state is None or not state.running()


async def _next_process(folder: Path, name: str, former: ProcessId) -> ProcessId:
    while True:
        await trio.sleep(_POLL_INTERVAL_S)
        state = state_file.load(folder)
        process = None if state is None else state.processes.get(name)
        if process is not None and process != former:
            return process


def stop(folder: Path, plan: ClusterPlan, processes: dict[str, ProcessId]) -> None:
    """End all processes, and show the progress of slow ones. Raises StopError after it has tried all.

    Sentinels end before the nodes, so that they do not start a failover.
    """
    problems: dict[str, str] = {}
    for servers in ((*plan.proxies, *plan.sentinels), plan.own_nodes):
        chosen = {each.name: processes[each.name] for each in servers if each.name in processes}
        problems |= stop_all(chosen, _show_progress, lambda name: trio.run(_ask_about_shutdown, plan, name))
    lines = []
    for name, problem in problems.items():
        lines.append(f"{name} {problem}. The end of its log:\n{log_tail(log_path(folder, name))}")
        if processes[name].is_running():
            place = f"--dir {shlex.quote(str(folder))}"
            lines.append(f"Remove the cause and stop it again, or give up those data: `trivet kill {name} {place}`")
    if lines:
        raise StopError("\n".join(lines))


def _show_progress(line: str) -> None:
    # Ctrl-C also ends a reader such as `tee`, and the servers must still be stopped.
    with contextlib.suppress(OSError):
        echo(line, err=True)


async def _ask_about_shutdown(plan: ClusterPlan, name: str) -> Answer:
    nodes = [(name, node.address) for node in plan.own_nodes if node.name == name]
    if not nodes:
        return Answer.NONE
    async with server_connections(nodes, login_of(plan)) as [node]:
        try:
            info = info_fields(await node.call("INFO"))
        except (ErrorReply, ConnectionRejected, *UNREACHABLE):
            return Answer.NONE
    if "shutdown_in_milliseconds" in info:
        return Answer.WAITS_FOR_REPLICAS if int(info["shutdown_in_milliseconds"]) > 0 else Answer.NONE
    if info.get("loading") == "1":
        return Answer.NONE
    is_rewriting = "1" in (info.get("aof_rewrite_in_progress"), info.get("aof_rewrite_scheduled"))
    return Answer.REWRITES if is_rewriting else Answer.SERVES


def wipe(folder: Path, plan: ClusterPlan, processes: Collection[ProcessId] = ()) -> None:
    """Kill the processes of a cluster. Delete its files, and its folder if nothing else is in it."""
    kill_all(processes)
    for server in plan.own_servers:
        shutil.rmtree(folder / server.name, ignore_errors=True)
    shutil.rmtree(folder / CERTIFICATE_FOLDER, ignore_errors=True)
    state_file.remove(folder)
    with contextlib.suppress(OSError):
        folder.rmdir()


@contextlib.contextmanager
def _write_errors(folder: Path) -> Iterator[None]:
    """Raise LaunchError for each OSError in the block."""
    try:
        yield
    except OSError as error:
        raise LaunchError(f"cannot write to {error.filename or folder}: {error.strerror}") from error


def _make_certificates(folder: Path, plan: ClusterPlan) -> None:
    hosts = {LOOPBACK, "localhost", socket.gethostname(), plan.options.announce} - {""}
    try:
        make_certificates(folder, sorted(hosts))
    except NoCertificates as error:
        raise LaunchError(str(error)) from error


def _programs(folder: Path, plan: ClusterPlan, servers: Iterable[ServerPlan]) -> list[Program]:
    folder, gateway = folder.resolve(), default_gateway()
    specs = [
        ServerSpec(
            server.name,
            server.port,
            isinstance(server, SentinelPlan),
            config_path(folder, server),
            start_options(server, plan, gateway, settings.set_by_user(folder, plan, server)),
            is_proxy=isinstance(server, ProxyPlan),
        )
        for server in servers
    ]
    return list(map(TrivetBackend().program, specs))


async def _wait_for_end(process: ProcessId, watched: int) -> None:
    """If the caller watches many processes, look at each one less often."""
    while process.is_running():  # noqa: ASYNC110 (there is no portable event)
        await trio.sleep(max(_POLL_INTERVAL_S, _POLL_INTERVAL_PER_PROCESS_S * watched))


async def _end_of(cluster: UpCluster, process: ProcessId) -> str:
    """Wait for the end of a process, and return the reason."""
    await _wait_for_end(process, len(cluster.processes))
    return how_it_ended(process.pid)


def _layout_of(plan: ClusterPlan) -> Roster:
    """Return the layout of a cluster of local processes."""
    return Roster(
        tuple(Member(node.name, node.address, node.primary) for node in plan.nodes),
        tuple((sentinel.name, sentinel.address) for sentinel in plan.sentinels),
        plan.shape.is_cluster,
        login_of(plan),
        may_have_moved=False,
        progress=Progress(partial(echo, err=True), meter=Meter(Terminal(stderr=True))),
        proxies=tuple((proxy.name, proxy.address) for proxy in plan.proxies),
    )
