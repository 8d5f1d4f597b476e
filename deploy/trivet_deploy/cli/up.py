"""The command line of `trivet up`."""

import os
import shlex
import signal
from pathlib import Path
from typing import Any
from urllib.parse import quote

import attrs
import click
import trio
from click.core import ParameterSource

from trivet_deploy.admin.cluster.formation import NotReady
from trivet_deploy.admin.watch.event_writer import EventWriter
from trivet_deploy.admin.watch.observers import observe
from trivet_deploy.cli.directory_options import errors_shown, refuse_temporary
from trivet_deploy.cli.server_options import parse_setting, server_options
from trivet_deploy.model.info import ASYNC, SYNC, promise
from trivet_deploy.model.settings import PlanError, Shape
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.launcher import members, renames, settings
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.folders import config_path, saved_mode
from trivet_deploy.servers.launcher.known import default_cluster_folder, displaced_folder, folder_of, usual_folder
from trivet_deploy.servers.launcher.lifecycle import (
    LaunchError,
    Missing,
    UpCluster,
    launch,
    make_ready,
    prepare,
    stop,
    watch,
    wipe,
)
from trivet_deploy.servers.launcher.plan import (
    AUTHORITY,
    CERTIFICATE_FOLDER,
    TLS_PORT_OFFSET,
    ClusterPlan,
    Options,
    check_access,
    check_ports,
    conflict_with_sync,
    make_plan,
    proxy_obstacle,
)
from trivet_deploy.servers.launcher.ports import (
    FIRST_PORT,
    PROXY_PORT,
    choose_ports,
    is_in_use,
    moved_plan,
    other_first_port,
    with_proxy,
)
from trivet_deploy.servers.launcher.reconfiguration import reconfigure
from trivet_deploy.servers.launcher.state import ClusterState
from trivet_deploy.servers.launcher.status import gather, have_password, status_table
from trivet_deploy.servers.launcher.watching import watched_of
from trivet_deploy.servers.supervisor.port_holders import holder_of
from trivet_deploy.servers.supervisor.processes import ProcessId, age_s, identify
from trivet_deploy.signals import Interrupted, interrupt_dropped, run_until_signal
from trivet_deploy.tables import Terminal, echo
from trivet_node.system.installation import interpreted_notice
from trivet_wire.addresses import Address
from trivet_wire.failures import unwrap_group
from trivet_wire.process.linux import usable_processors
from trivet_wire.silence import AUTO_PREFIX

_ADVICE = (
    "\nWith --detach, the servers keep running, and `trivet cluster check` says what they wait for, and what to do"
)
_PROXY_HINT = "for one address that outlasts failovers, as Celery and rq need it: trivet up --no-cluster --proxy"
# redis-py gives up on a reply after 5 s, and repeats the request. A failover behind the proxy must end well before.
_DOWN_AFTER_WITH_PROXY_MS = 1000
# An idle node of a large cluster needs about 1% of a processor. The rest is for sentinels, forming and failovers.
_NODES_PER_PROCESSOR = 45


class _Incomplete(click.ClickException):
    """Servers run, but the cluster lacks some that the user must repair or start."""


@click.command("up")
@server_options(
    cluster="--cluster",
    sync="--sync, where the servers can have it",
    sentinels=Shape().sentinels,
    port=FIRST_PORT,
    down_after_ms=f"{Shape().down_after_ms}, or {_DOWN_AFTER_WITH_PROXY_MS} with --proxy; less for a vanished host",
)
@click.option(
    "--sentinel-port", type=int, help="Port of the first sentinel. 0: free ports.  [default: 26379, or free ports]"
)
@click.option(
    "--proxy-port", type=int, help=f"Port of the proxy. 0: a free port.  [default: {PROXY_PORT}, or a free port]"
)
@click.option(
    "--bind",
    default=LOOPBACK,
    show_default=True,
    help="Addresses to listen on, or * for all. Other machines need --password.",
)
@click.option("--announce", default="", metavar="HOST", help="Name or address of this machine for clients.")
@click.option(
    "--tls", is_flag=True, help=f"Also listen for TLS, {TLS_PORT_OFFSET} ports higher, with new certificates."
)
@click.option(
    "--dir",
    "folder",
    type=click.Path(path_type=Path),
    help="Folder for data, logs and configuration.  [default: a folder for each port in ~/.local/state/trivet]",
)
@click.option("--fresh", is_flag=True, help="Delete the cluster of an earlier call first, with its data.")
@click.option("--detach", "-d", is_flag=True, help="Return when the cluster is ready, and leave it running.")
@click.pass_context
def up(
    context: click.Context, /, *, folder: Path | None, fresh: bool, detach: bool, sync: bool | None, **options: Any
) -> None:
    """Start a whole cluster as local processes.

    If there is one already, start its processes that do not run, with their data, and let paused ones continue. It
    keeps all options and settings that you do not give again. --sync and --no-sync switch it while it runs.
    The sentinels need --password, too.
    With --dir and other ports, a stopped cluster moves there.
    If a server of an unchanged cluster cannot start, the others keep running, and --detach exits with 1.
    You start added nodes yourself. If one has slots and is down, --detach exits with 1.
    """
    given = {name for name in options if context.get_parameter_source(name) is not ParameterSource.DEFAULT}
    with errors_shown():
        refuse_temporary(options["port"], folder, "`trivet restart NODE` starts one that has died")
        is_default = folder is None and "port" not in given
        if is_default:
            # --fresh deletes only the cluster that the options name.
            folder = default_cluster_folder() if fresh else usual_folder()
        elif folder is None and options["port"]:
            folder = folder_of(options["port"])
        if folder is not None and renames.is_unfinished(folder):
            with state_file.locked(folder):
                renames.finish(folder)
        state = None if folder is None else members.load(folder)
        existing = None if fresh or state is None else state.plan
        _check_proxy(existing, options)
        if existing is None:
            # --fresh must not delete a cluster for options that are refused.
            shape = _new_shape(options)
            _check(None, make_plan(shape, range(shape.node_count), (), Options(**_changeable(options))), sync)
        if fresh and folder is not None and state is not None:
            wipe(folder, state.plan, state.running().values())
            state = None
        if state is None or folder is None:
            if "port" not in given:
                options["port"] = _default_port(_new_shape(options))
            if is_default:
                folder = folder_of(FIRST_PORT) if options["port"] == FIRST_PORT else displaced_folder()
            state = ClusterState(_new_plan(options), formed=False, processes={})
        else:
            state = attrs.evolve(state, plan=_same_plan(folder, state, options, given))
            _check(folder, state.plan, sync)
        state = attrs.evolve(state, plan=_plan_with_proxy(state, options))
        check_ports(state.plan)
        _warn_of_size(len(state.plan.nodes))
        folder = folder or folder_of(state.plan.nodes[0].port)
        _start_or_undo(folder, state, detach, _mode_to_save(folder, state.plan, sync))


def _warn_of_size(node_count: int) -> None:
    processors = usable_processors()
    carried = max(1, int(processors * _NODES_PER_PROCESSOR))
    if node_count > carried:
        echo(
            f"warning: {node_count} nodes may overload this machine, whose usable processors ({processors:.3g}) carry "
            f"about {carried}. The cluster may not form, or replace primaries that work. "
            "Use fewer nodes, more processors, or a longer --down-after-ms",
            err=True,
        )


def _default_port(shape: Shape) -> int:
    """Return the first port of a new cluster. On macOS, AirPlay has port 7000."""
    if not is_in_use(FIRST_PORT):
        return FIRST_PORT
    echo(f"port {FIRST_PORT} is in use by {holder_of(FIRST_PORT) or 'another process'}: the cluster gets other ports")
    return other_first_port(shape)


def _check(folder: Path | None, plan: ClusterPlan, sync: bool | None) -> None:
    """Raise PlanError if the servers would be open, or cannot keep their mode. A new cluster has no `folder`."""
    check_access(plan)
    if sync and (obstacle := settings.obstacle_to_sync(folder, plan)):
        raise PlanError(obstacle)
    # Only new settings count. Saved ones can be those of a replica that is no member, and replicas can have been added.
    if folder and saved_mode(folder, plan) == SYNC and (conflict := conflict_with_sync(plan.options.settings)):
        raise PlanError(f"{conflict}. End that mode first, by `trivet up --no-sync` without this setting")


def _mode_to_save(folder: Path, plan: ClusterPlan, sync: bool | None) -> str:
    """Return the mode that the nodes' files get before the start, or an empty text."""
    if sync is not None:
        return SYNC if sync else ASYNC
    has_run = any(config_path(folder, node).exists() for node in plan.nodes)
    return "" if has_run or settings.obstacle_to_sync(None, plan) else SYNC


def _check_proxy(existing: ClusterPlan | None, options: dict[str, Any]) -> None:
    """Raise PlanError if the options ask for a proxy that the servers cannot have."""
    if options["proxy"]:
        if obstacle := proxy_obstacle(existing.shape if existing else _new_shape(options)):
            beside = ". These servers exist already; --port and --dir start others beside them" if existing else ""
            raise PlanError(obstacle + beside)
    elif options["proxy_port"] is not None and not (existing and existing.proxies):
        raise PlanError("--proxy-port needs --proxy")


def _plan_with_proxy(state: ClusterState, options: dict[str, Any]) -> ClusterPlan:
    """Return the plan with the proxy that it has, or that the options add. Raises PlanError."""
    plan, port = state.plan, options["proxy_port"]
    if plan.proxies and state.running():
        if port and port != plan.proxies[0].port:
            raise PlanError("--proxy-port cannot change while the cluster runs: end it with `trivet down` first")
        return plan
    if not plan.proxies and not options["proxy"]:
        return plan
    return with_proxy(plan, 0 if port is None and options["port"] == 0 else port)


def _new_shape(options: dict[str, Any]) -> Shape:
    is_cluster = options["cluster"] is not False
    default_primaries = Shape().primaries if is_cluster else 1
    default_down_after_ms = _DOWN_AFTER_WITH_PROXY_MS if options["proxy"] else Shape().down_after_ms
    return Shape(
        default_primaries if options["primaries"] is None else options["primaries"],
        Shape().replicas if options["replicas"] is None else options["replicas"],
        Shape().sentinels if options["sentinels"] is None else options["sentinels"],
        default_down_after_ms if options["down_after_ms"] is None else options["down_after_ms"],
        is_cluster=is_cluster,
        derives_limits=options["down_after_ms"] is None,
    )


def _new_plan(options: dict[str, Any]) -> ClusterPlan:
    """Return the cluster that the command line asks for."""
    shape = _new_shape(options)
    changeable = Options(**_changeable(options), sentinel_tls=options["tls"])
    return make_plan(shape, *choose_ports(shape, options["port"], options["sentinel_port"], changeable.tls), changeable)


def _same_plan(folder: Path, state: ClusterState, options: dict[str, Any], given: set[str]) -> ClusterPlan:
    """Return the plan of an existing cluster with the options that were given again. Raises PlanError."""
    plan = state.plan
    fixed = {**attrs.asdict(plan.shape), "no_cluster": not plan.shape.is_cluster}
    if plan.shape.derives_limits:
        fixed["down_after_ms"] = f"{AUTO_PREFIX}{plan.shape.down_after_ms}"
    if "cluster" in given:
        options, given = {**options, "no_cluster": not options["cluster"]}, given | {"no_cluster"}
    for name in sorted(given & fixed.keys()):
        if options[name] != fixed[name]:
            raise PlanError(
                f"there is a cluster already, whose --{name.replace('_', '-')} is {fixed[name]}, not {options[name]}. "
                "--fresh replaces it and deletes its data; --port and --dir start another one beside it"
            )
    current = attrs.asdict(plan.options, recurse=False)
    changed = {name: value for name, value in _changeable(options).items() if name in given and value != current[name]}
    is_running = bool(state.running())
    wanted = changed.pop("settings", ())
    if wanted and (not is_running or settings.would_change(folder, plan, wanted)):
        changed["settings"] = settings.merged(plan.options.settings, wanted)
    if "password" not in given and (password := settings.rewritten_password(folder, plan)) != plan.options.password:
        changed["password"] = password
    changeable = attrs.evolve(plan.options, **changed)
    port, sentinel_port = (options[name] if name in given else None for name in ("port", "sentinel_port"))
    if not is_running:
        changeable = attrs.evolve(changeable, sentinel_tls=changeable.sentinel_tls or options["tls"])
        return moved_plan(attrs.evolve(plan, options=changeable), port, sentinel_port)
    plan = attrs.evolve(plan, options=changeable)
    if port and port != plan.own_nodes[0].port:
        changed["port"] = port
    if sentinel_port and plan.sentinels and sentinel_port != plan.sentinels[0].port:
        changed["sentinel-port"] = sentinel_port
    if "password" in changed and trio.run(have_password, plan, state.running()):
        del changed["password"]
    if changed:
        names = " and ".join(f"--{name.replace('settings', 'set')}" for name in sorted(changed))
        raise PlanError(f"{names} cannot change while the cluster runs: end it with `trivet down` first")
    return plan


def _changeable(options: dict[str, Any]) -> dict[str, Any]:
    """Return the arguments of Options. Raises PlanError for a wrong setting."""
    pairs = tuple(parse_setting(text) for text in options["settings"])
    return {name: options[name] for name in ("bind", "announce", "password", "tls")} | {"settings": pairs}


def _start_or_undo(folder: Path, state: ClusterState, detach: bool, mode: str) -> None:
    """Call _start(). If a process cannot start, its options do not count for the next call."""
    former = members.load(folder)
    # What wipe() would delete.
    names = [CERTIFICATE_FOLDER, *(server.name for server in state.plan.servers)]
    has_data = any((folder / name).exists() for name in names)
    undo_settings = settings.prepare_undo(folder, (former or state).plan, state.plan.options.settings)
    try:
        _start(folder, state, detach, mode, needs_all=_is_new_or_changed(folder, former, state.plan))
    except LaunchError:
        latest = state_file.load(folder)
        if latest is not None and latest.running():
            # Another command has started the cluster meanwhile.
            raise
        if former is not None:
            if latest is not None:
                reconfigure(folder, latest, former.plan)
            undo_settings()
            state_file.save(folder, former)
        elif has_data:
            undo_settings()
            state_file.remove(folder)
        else:
            # The message contains the end of the log.
            wipe(folder, state.plan)
        raise


def _is_new_or_changed(folder: Path, former: ClusterState | None, plan: ClusterPlan) -> bool:
    """Return whether this call's options can be the reason if a server does not start. Then they must be undone."""
    if former is None or not former.formed:
        return True
    options = attrs.evolve(plan.options, settings=former.plan.options.settings)
    is_same = attrs.evolve(plan, options=options) == former.plan
    return not is_same or settings.would_change(folder, former.plan, plan.options.settings)


def _start(folder: Path, state: ClusterState, detach: bool, mode: str, *, needs_all: bool) -> None:
    """Start the processes that do not run. In the foreground, stay until all of them end."""
    before = state.running()
    # Processes that run already belong to another command.
    detach = detach or bool(before)
    paused = [name for name, process in before.items() if process.is_paused()]
    for name in paused:
        before[name].send_signal(signal.SIGCONT)
    prepare(folder)
    # As Ctrl-C does, SIGTERM ends the processes of an unfinished start.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with state_file.locked(folder):
        former = state_file.load(folder)
        if former is not None and not former.running():
            reconfigure(folder, former, state.plan)
        # Until the command ends, a signal only cancels the start or the wait. If a second one could skip stop(), the
        # next `trivet up` would take a node that still saves for one that runs.
        click.get_current_context().with_resource(interrupt_dropped())
        before = _without_outdated_proxies(folder, (former or state).plan, state.plan, before)
        cluster = launch(folder, state, die_with_parent=not detach, mode=mode)
    for old, new in zip((former or state).plan.own_servers, state.plan.own_servers, strict=False):
        if old.port != new.port:
            echo(f"{old.name} has moved to port {new.port}")
    if state.plan.options.settings and (added := ", ".join(node.name for node in state.plan.added)):
        echo(f"--set does not reach the nodes that were added, so change their own files: {added}")
    started = {name: process for name, process in cluster.processes.items() if name not in before}
    finished = False
    try:
        _wait(cluster, detach, needs_all)
        finished = True
    except _Incomplete:
        finished = True
        raise
    except NotReady as error:
        # A shard can wait for a decision, and the operator needs running servers to make it.
        finished = cluster.formed
        raise NotReady(f"{error}\nlogs are in {folder}{_ADVICE * finished}") from error
    finally:
        if not (detach and finished):
            stop(folder, cluster.plan, started if before else started | _running_in(folder))
    if before:
        echo(f"it was running already; {_changes(list(started), paused)}")


def _without_outdated_proxies(
    folder: Path, former: ClusterPlan, plan: ClusterPlan, running: dict[str, ProcessId]
) -> dict[str, ProcessId]:
    """End the proxies if the password has changed, because they read it only at their start. Return what still runs."""
    names = {proxy.name for proxy in plan.proxies if former.options.password != plan.options.password}
    stop(folder, plan, {name: process for name, process in running.items() if name in names})
    return {name: process for name, process in running.items() if name not in names}


def _running_in(folder: Path) -> dict[str, ProcessId]:
    """Return the processes in the state file, where another command can have replaced some. Empty if it is unusable."""
    try:
        latest = state_file.load(folder)
    except state_file.StateError:
        return {}
    return {} if latest is None else latest.running()


def _changes(started: list[str], continued: list[str]) -> str:
    """Return a text about the servers that have been started again, and those that were paused."""
    changes = {"started again": started, "let continue": continued}
    texts = [f"{change}: {', '.join(names)}" for change, names in changes.items() if names]
    return "; ".join(texts) or "started again: nothing, because all processes run"


def _wait(cluster: UpCluster, detach: bool, needs_all: bool) -> None:
    """Run _wait_and_show(). In the foreground, a signal is its usual end. With `detach`, a signal raises Abort."""
    try:
        with unwrap_group(LaunchError, NotReady, _Incomplete):
            run_until_signal(lambda: _wait_and_show(cluster, detach, needs_all))
    except Interrupted:
        if detach:
            raise click.Abort from None


async def _wait_and_show(cluster: UpCluster, detach: bool, needs_all: bool) -> None:
    """Wait until the cluster is ready and show it. In the foreground, then wait for the cluster's end."""
    missing = await make_ready(cluster, needs_all=needs_all)
    ready_s = age_s(identify(os.getpid()))
    await _show_status(cluster, ready_s, missing)
    if detach and missing.failures:
        raise _Incomplete(f"the other servers run, but not {', '.join(sorted(missing.failures))}")
    if detach and missing.is_serious():
        raise _Incomplete("the other servers run, but the slots of added nodes are not served")
    if not detach:
        await _show_events(cluster)


async def _show_events(cluster: UpCluster) -> None:
    """Show failovers, and processes that end, until all have ended."""
    writer = EventWriter(echo)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(writer.run)
        await nursery.start(observe, watched_of(cluster.plan), writer)
        echo("press Ctrl-C to stop it")
        await watch(cluster, writer.add_now)
        nursery.cancel_scope.cancel()


async def _show_status(cluster: UpCluster, ready_s: float, missing: Missing) -> None:
    rows = await gather(cluster.plan, cluster.processes)
    console = Terminal()
    console.print(status_table(rows, str(cluster.folder)))
    for node in missing.added:
        echo(f"{node.name} was added to the cluster, and does not answer: start it with the command that you used")
    for name, failure in sorted(missing.failures.items()):
        command = f"trivet restart {name} --dir {shlex.quote(str(cluster.folder))}"
        echo(f"{failure}\nRemove the cause, and then run `{command}`", err=True)
    if missing.is_serious():
        return
    if notice := interpreted_notice():
        echo(notice)
    echo(_durability(cluster))
    if cluster.plan.proxies:
        port = cluster.plan.proxies[0].port
        echo(f"URL for applications: {_proxy_url(cluster)}")
    else:
        own = rows[: len(cluster.plan.nodes)]
        port = next((row for row in own if row.role == "primary"), own[0]).port
        echo(_PROXY_HINT)
    console.print(f"ready in {ready_s:.1f} s: {_client_command(cluster, port)}", highlight=False, soft_wrap=True)


def _durability(cluster: UpCluster) -> str:
    """Return a line about the acknowledged writes that these servers can lose."""
    folder, plan = cluster.folder, cluster.plan
    if mode := saved_mode(folder, plan):
        return promise(mode)
    if ("appendonly", "no") in settings.current(folder, plan, "appendonly"):
        return "with appendonly no, a restart or a failover can lose acknowledged writes"
    if not plan.shape.replicas:
        return "without replicas, the loss of a disk loses acknowledged writes"
    return "; ".join(filter(None, (promise(ASYNC), settings.obstacle_to_sync(folder, plan))))


def _proxy_url(cluster: UpCluster) -> str:
    """Return the URL in the form of redis-py. The word PASSWORD stands for the password, which logs must not get."""
    plan = cluster.plan
    (proxy,) = plan.proxies
    place = (":PASSWORD@" if plan.options.password else "") + str(
        Address(plan.options.announce or LOOPBACK, plan.link_port(proxy))
    )
    if not plan.has_tls(proxy):
        return f"redis://{place}"
    authority = cluster.folder.resolve() / CERTIFICATE_FOLDER / AUTHORITY
    return f"rediss://{place}?ssl_cert_reqs=required&ssl_ca_certs={quote(str(authority))}"


def _client_command(cluster: UpCluster, port: int) -> str:
    plan = cluster.plan
    options = ["-c"] * plan.shape.is_cluster + ["--askpass"] * (plan.options.password != "")
    if plan.options.tls:
        port += TLS_PORT_OFFSET
        options += ["--tls", "--cacert", shlex.quote(str(cluster.folder / CERTIFICATE_FOLDER / AUTHORITY))]
    return " ".join(["redis-cli", *options, "-p", str(port)])
