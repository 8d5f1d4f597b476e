"""Asks the servers of a cluster for their roles and states."""

from collections.abc import Collection, Sequence
from itertools import permutations

import attrs
import trio
from rich.table import Table

from trivet_client import ConnectionRejected
from trivet_deploy.admin.queries.connection import UNREACHABLE, ServerConnection, describe, server_connections
from trivet_deploy.admin.queries.sampling import ask_cluster_nodes, ask_difference, ask_proxy
from trivet_deploy.model.cluster_nodes import own_view
from trivet_deploy.model.info import (
    CANNOT_WRITE,
    ReportedWait,
    average_wait_ms,
    can_write,
    expiring,
    follows,
    lost_sentinels,
    member_addresses,
    pairs,
    primary_of,
    set_aside_notices,
    set_aside_warnings,
    sync_state,
    waits_of_node,
    waits_of_sentinel,
)
from trivet_deploy.servers.launcher.plan import ClusterPlan
from trivet_deploy.servers.supervisor.port_holders import Holder, holder_of
from trivet_deploy.servers.supervisor.processes import ProcessId, identify
from trivet_deploy.tables import styled
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import info_fields

OK = "ok"
DOWN = "down"
PAUSED = "paused"


@attrs.frozen
class ServerStatus:
    """One server. `serves` is a primary's slots, the primary of a replica or proxy, or a sentinel's shards."""

    name: str
    port: int
    pid: int | None
    role: str
    serves: str
    state: str
    # With synchronous replication: the nodes that have all writes of this primary, and the average wait for them.
    members: Sequence[str] = ()
    wait_ms: float | None = None
    # The shards that wait for the only copy of their data, according to this server.
    waits: Sequence[ReportedWait] = ()
    # A sentence for each file with data that this node has set aside.
    set_aside: Sequence[str] = ()


async def gather(plan: ClusterPlan, running: dict[str, ProcessId]) -> list[ServerStatus]:
    """Return the status of every server, as it answers on its port, and of removed nodes that still run.

    `running` are the processes that the launcher has started. Other processes can also hold the ports.
    """
    rows: dict[str, ServerStatus] = {}
    infos: dict[ServerConnection, dict[str, str]] = {}
    members = (*plan.nodes, *plan.added, *plan.sentinels, *plan.proxies)
    # The search blocks, so it must end before the timeout of any request begins.
    holders = {
        server.name: holder_of(server.address.port)
        for server in members
        if server.name not in running and plan.is_own_host(server.address.host)
    }

    async def add(server: ServerConnection) -> None:
        name = server.name
        rows[name], infos[server] = await _ask_status(server, plan, running.get(name), holders.get(name))

    servers = ((server.name, server.address) for server in members)
    async with server_connections(servers, plan.options.client_options()) as asked:
        async with trio.open_nursery() as nursery:
            for server in asked:
                nursery.start_soon(add, server)
        for primary, replica in permutations(infos.items(), 2):
            if follows(replica[1], primary[1]) and (difference := await ask_difference(primary, replica)):
                row = rows[replica[0].name]
                rows[row.name] = attrs.evolve(row, state=_joined(row.state, f"has {difference}"))
    removed = [node for node in plan.removed if node.name in running]
    return [
        *(rows[server.name] for server in members),
        *(ServerStatus(node.name, node.port, running[node.name].pid, "removed", "-", OK) for node in removed),
    ]


async def have_password(plan: ClusterPlan, running: Collection[str]) -> bool:
    """Return whether all running members and sentinels require a password, and accept that of `plan`."""
    servers = [(server.name, server.address) for server in (*plan.nodes, *plan.sentinels) if server.name in running]
    async with server_connections(servers, plan.options.client_options()) as asked:
        try:
            for server in asked:
                await server.call("AUTH", plan.options.password)
        except (ErrorReply, ConnectionRejected, *UNREACHABLE):
            return False
    return bool(servers)


def status_table(rows: Sequence[ServerStatus], title: str) -> Table:
    """Return the table that `trivet up` and `trivet status` show."""
    table = Table(title=title, title_justify="left")
    is_sync = any(row.members for row in rows)
    for heading in ("process", "pid", "role", "serves", "state"):
        table.add_column(heading)
    if is_sync:
        table.add_column("copies")
    for row in rows:
        color = {OK: "green", DOWN: "red"}.get(row.state, "yellow")
        pid = "-" if row.pid is None else str(row.pid)
        table.add_row(row.name, pid, row.role, row.serves, styled(row.state, color), *_copies(row))
    return table


def _copies(row: ServerStatus) -> list[str]:
    wait = "" if row.wait_ms is None else f", {row.wait_ms:.1f} ms"
    return [f"{len(row.members)}{wait}"] if row.members else []


def _joined(state: str, *problems: str) -> str:
    return ", ".join(text for text in (state, *problems) if text and text != OK) or OK


async def _ask_status(
    server: ServerConnection,
    plan: ClusterPlan,
    process: ProcessId | None,
    holder: Holder | None,
) -> tuple[ServerStatus, dict[str, str]]:
    """Return the status of a server, and the fields of its INFO."""
    role, serves, state = "-", "-", DOWN
    info: dict[str, str] = {}
    waits: list[ReportedWait] = []
    pid = None if process is None else process.pid
    if process is not None and process.is_paused():
        state = PAUSED
    elif holder is not None and identify(holder.pid).is_paused():
        pid, state = holder.pid, PAUSED
    else:
        try:
            role, serves, state = await _role_of(server, plan)
            if role == "sentinel":
                groups = [pairs(each) for each in await server.call("SENTINEL", "MASTERS")]
                waits = waits_of_sentinel(server.address, groups)
                # This makes the sentinel try its disk.
                await server.call_all([("SENTINEL", "CKQUORUM", group["name"]) for group in groups[:1]])
                info = info_fields(await server.call("INFO"))
            elif role != "proxy":
                info = info_fields(await server.call("INFO", "replication", "keyspace", "tls", "disk"))
                waits = waits_of_node(server.address, info)
            if holder is not None:
                pid = holder.pid
        except (ErrorReply, ConnectionRejected, *UNREACHABLE) as error:
            if process is not None:
                state = f"does not answer: {describe(error)}"
            elif holder is not None:
                state = f"its port is in use by {holder}"
    disk = "" if can_write(info) else CANNOT_WRITE
    state = _joined(state, sync_state(info), "waits" if waits else "", disk, *expiring(info))
    members, wait_ms = (member_addresses(info), average_wait_ms({}, info)) if role == "primary" else ((), None)
    set_aside = [*set_aside_warnings(server.address, info), *set_aside_notices(server.address, info)]
    row = ServerStatus(server.name, server.address.port, pid, role, serves, state, members, wait_ms, waits, set_aside)
    return row, info


async def _role_of(server: ServerConnection, plan: ClusterPlan) -> tuple[str, str, str]:
    """Return the role of a server, what it serves, and its state."""
    if any(sentinel.name == server.name for sentinel in plan.sentinels):
        return await _sentinel(server)
    if any(proxy.name == server.name for proxy in plan.proxies):
        return await _proxy(server)
    return await (_cluster_node(server) if plan.shape.is_cluster else _plain_node(server))


async def _cluster_node(server: ServerConnection) -> tuple[str, str, str]:
    state = info_fields(await server.call("CLUSTER", "INFO")).get("cluster_state", "unknown")
    # That is the state of the whole cluster. The node itself has just answered.
    state = "up, cluster down" if state == "fail" else state
    nodes = await ask_cluster_nodes(server)
    myself = own_view(nodes)
    if myself.is_replica:
        primary = next((node.name for node in nodes if node.id == myself.primary_id), myself.primary_id)
        return "replica", f"of {primary}", state
    return "primary", "slots " + (" ".join(myself.slots) or "none"), state


async def _plain_node(server: ServerConnection) -> tuple[str, str, str]:
    info = info_fields(await server.call("INFO", "replication"))
    if info.get("role") != "slave":
        return "primary", "all keys", OK
    state = OK if info.get("master_link_status") == "up" else "not in sync"
    return "replica", f"of {info['master_host']}:{info['master_port']}", state


async def _proxy(server: ServerConnection) -> tuple[str, str, str]:
    fields = await ask_proxy(server)
    primary, held = primary_of(fields), int(fields["held_clients"])
    problem = "knows no primary" if not primary else f"holds {held} of its clients" if held else ""
    state = _joined(problem, lost_sentinels(fields), *expiring(fields))
    return "proxy", f"for {primary}" if primary else "-", state


async def _sentinel(server: ServerConnection) -> tuple[str, str, str]:
    shards = [pairs(each) for each in await server.call("SENTINEL", "MASTERS")]
    down = [shard["port"] for shard in shards if "down" in shard.get("flags", "")]
    return (
        "sentinel",
        "1 shard" if len(shards) == 1 else f"{len(shards)} shards",
        f"sees {', '.join(down)} down" if down else OK,
    )
