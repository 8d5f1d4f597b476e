"""Asks the servers of a cluster for their roles and states."""

from collections.abc import Collection, Sequence

import attrs
from rich.table import Table

from trivet_client import ConnectionRejected
from trivet_deploy.admin.queries.connection import UNREACHABLE, ConnectionPool, server_connections
from trivet_deploy.admin.queries.sampling import take_sample
from trivet_deploy.model import readiness
from trivet_deploy.model.info import (
    CANNOT_WRITE,
    ReportedWait,
    average_wait_ms,
    can_write,
    expiring,
    has_node_voters,
    lost_sentinels,
    member_addresses,
    member_count,
    primary_of,
    set_aside_notices,
    set_aside_warnings,
    sync_state,
)
from trivet_deploy.model.sample import FleetSample, NodeSample, SentinelSample, ServerSample
from trivet_deploy.servers.launcher.login import login_of
from trivet_deploy.servers.launcher.plan import ClusterPlan, ServerPlan
from trivet_deploy.servers.supervisor.port_holders import holder_of
from trivet_deploy.servers.supervisor.processes import ProcessId, identify
from trivet_deploy.tables import styled
from trivet_wire.connection import ErrorReply

OK = "ok"
DOWN = "down"
PAUSED = "paused"
_NOT_FOUND = "none was found"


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


async def gather(
    plan: ClusterPlan, running: dict[str, ProcessId], embedded: Collection[str] = ()
) -> list[ServerStatus]:
    """Return the status of every server, as it answers on its port, and of removed nodes that still run.

    `running` are the processes that the launcher has started. Other processes can also hold the ports.
    `embedded` names running servers that need not have a process of their own.
    """
    kinds = ((*plan.nodes, *plan.added), plan.sentinels, plan.proxies)
    members = [server for kind in kinds for server in kind]
    own = {*running, *embedded}
    # The search blocks, so it must end before the timeout of any request begins.
    others = [server for server in members if server.name not in own and plan.is_own_host(server.address.host)]
    holders = {server.name: holder for server in others if (holder := holder_of(server.port))}
    processes = running | {name: identify(holder.pid) for name, holder in holders.items()}
    paused = {name for name, process in processes.items() if process.is_paused()}
    async with ConnectionPool(login_of(plan)) as pool:
        asked = ([server.address for server in kind if server.name not in paused] for kind in kinds)
        samples = {each.address: each for _, each in (await take_sample(pool, *asked, is_full=False)).servers}

    def row_of(server: ServerPlan) -> ServerStatus:
        name = server.name
        row = ServerStatus(name, server.port, processes[name].pid if name in processes else None, "-", "-", DOWN)
        if name in paused:
            return attrs.evolve(row, state=PAUSED)
        sample = samples[server.address]
        if not sample.problem:
            return _described(row, sample)
        if name in holders:
            return attrs.evolve(row, pid=None, state=f"its port is in use by {holders[name]}")
        return attrs.evolve(row, state=f"does not answer: {sample.error}") if name in own else row

    removed = [node for node in plan.removed if node.name in running]
    return [
        *map(row_of, members),
        *(ServerStatus(node.name, node.port, running[node.name].pid, "removed", "-", OK) for node in removed),
    ]


def statuses_in(sample: FleetSample) -> list[ServerStatus]:
    """Return the status of servers that were found through an address, and a row for a kind that must be missing."""
    rows = []
    for kind, server in sample.servers:
        row = ServerStatus(str(server.address), server.address.port, None, kind, "-", server.problem)
        rows.append(row if server.problem else _described(row, server))
    if not sample.nodes:
        rows.append(ServerStatus("-", 0, None, "node", "-", _NOT_FOUND))
    elif not sample.sentinels and any(member_count(one.info) and not has_node_voters(one.info) for one in sample.nodes):
        # A node does not know its sentinels, and an idle one does not notice that they have stopped.
        rows.append(ServerStatus("-", 0, None, "sentinel", "-", _NOT_FOUND))
    return rows


async def have_password(plan: ClusterPlan, running: Collection[str]) -> bool:
    """Return whether all running members and sentinels require a password, and accept that of `plan`."""
    servers = [(server.name, server.address) for server in (*plan.nodes, *plan.sentinels) if server.name in running]
    async with server_connections(servers, login_of(plan)) as asked:
        try:
            for server in asked:
                await server.call("AUTH", plan.options.password)
        except (ErrorReply, ConnectionRejected, *UNREACHABLE):
            return False
    return bool(servers)


def status_table(rows: Sequence[ServerStatus], title: str, *, are_local: bool = True) -> Table:
    """Return the table that `trivet up` and `trivet status` show. Only local servers have a column for their pid."""
    table = Table(title=title, title_justify="left")
    is_sync = any(row.members for row in rows)
    for heading in (*(("process", "pid") if are_local else ("server",)), "role", "serves", "state"):
        table.add_column(heading)
    if is_sync:
        table.add_column("copies")
    for row in rows:
        color = {OK: "green", DOWN: "red"}.get(row.state, "yellow")
        pid = ["-" if row.pid is None else str(row.pid)] if are_local else []
        table.add_row(row.name, *pid, row.role, row.serves, styled(row.state, color), *_copies(row))
    return table


def _copies(row: ServerStatus) -> list[str]:
    wait = "" if row.wait_ms is None else f", {row.wait_ms:.1f} ms"
    return [f"{len(row.members)}{wait}"] if row.members else []


def _described(row: ServerStatus, server: ServerSample) -> ServerStatus:
    info = server.info
    role, serves, states = _role_of(server)
    states += [sync_state(info), "waits" if server.waits else "", "" if can_write(info) else CANNOT_WRITE]
    states += expiring(info)
    if isinstance(server, NodeSample) and server.count_difference:
        states.append(f"has {server.count_difference}")
    if role == "primary":
        row = attrs.evolve(row, members=member_addresses(info), wait_ms=average_wait_ms({}, info))
    set_aside = [*set_aside_warnings(server.address, info), *set_aside_notices(server.address, info)]
    state = ", ".join(filter(None, states)) or OK
    return attrs.evolve(row, role=role, serves=serves, state=state, waits=server.waits, set_aside=set_aside)


def _role_of(server: ServerSample) -> tuple[str, str, list[str]]:
    """Return the role of a server, what it serves, and the states that only its kind can have."""
    if isinstance(server, SentinelSample):
        down = ", ".join(group["port"] for group in server.groups if "down" in group["flags"])
        count = len(server.groups)
        return "sentinel", "1 shard" if count == 1 else f"{count} shards", [down and f"sees {down} down"]
    if not isinstance(server, NodeSample):
        primary, held = primary_of(server.info), int(server.info["held_clients"])
        problem = readiness.proxy_problem(server) or (f"holds {held} of its clients" if held else "")
        return "proxy", f"for {primary}" if primary else "-", [problem, lost_sentinels(server.info)]
    view, outage = server.view, readiness.outage(server)
    # The whole cluster is down, but this node has just answered.
    states = ["up", outage] if outage == readiness.CLUSTER_DOWN else [outage]
    if view is None:
        return ("primary", "all keys", states) if server.is_primary else ("replica", f"of {server.followed}", states)
    if view.is_replica:
        primary = next((node.name for node in server.known if node.id == view.primary_id), view.primary_id)
        return "replica", f"of {primary}", states
    return "primary", "slots " + (" ".join(view.slots) or "none"), states
