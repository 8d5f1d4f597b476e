"""Chooses the ports of a cluster."""

import socket
from collections.abc import Sequence

import attrs

from trivet_deploy.model.settings import PlanError, Shape
from trivet_deploy.network import LOOPBACK, can_listen, free_port, reserve_port, reserve_ports
from trivet_deploy.servers.launcher.plan import (
    TLS_PORT_OFFSET,
    ClusterPlan,
    ServerPlan,
    consecutive_ports,
    on_ports,
    proxy_on,
)
from trivet_wire.addresses import BUS_PORT_OFFSET

FIRST_PORT = 7000
FIRST_SENTINEL_PORT = 26379
# Most frameworks connect there by default.
PROXY_PORT = 6379
# If the default port is in use, the next attempt begins this much higher. That leaves room for the ports for TLS.
_OTHER_PORTS_STEP = 2 * TLS_PORT_OFFSET
_OTHER_PORTS_ATTEMPTS = 10
_CONNECT_TIMEOUT_S = 1.0


def is_in_use(port: int) -> bool:
    """Return whether another program has a port."""
    # On macOS, a server can listen on 127.0.0.1 although another program listens on all addresses.
    with socket.socket() as probe:
        probe.settimeout(_CONNECT_TIMEOUT_S)
        return not can_listen(port) or probe.connect_ex((LOOPBACK, port)) == 0


def other_first_port(shape: Shape) -> int:
    """Return the first port for nodes that cannot have the default port: 7200, 7400 and so on, or 0 for any."""
    for attempt in range(1, _OTHER_PORTS_ATTEMPTS + 1):
        first = FIRST_PORT + attempt * _OTHER_PORTS_STEP
        ports = range(first, first + shape.node_count)
        if not any(map(is_in_use, ports)) and reserve_ports(ports):
            return first
    return 0


def choose_ports(
    shape: Shape, port: int, sentinel_port: int | None, tls: bool = False
) -> tuple[Sequence[int], Sequence[int]]:
    """Return the ports of the nodes and of the sentinels, from the first ones. 0 stands for free ports.

    Without `sentinel_port`, sentinels have their usual ports, or free ones if those are in use. Raises PlanError.
    """
    if sentinel_port is None:
        usual = range(FIRST_SENTINEL_PORT, FIRST_SENTINEL_PORT + shape.sentinels)
        sentinel_port = (
            FIRST_SENTINEL_PORT
            if all(can_listen(each) and can_listen(each + tls * TLS_PORT_OFFSET) for each in usual)
            else 0
        )
    if port and sentinel_port:
        return consecutive_ports(shape, port, sentinel_port)
    # consecutive_ports() raises PlanError for ports that cannot exist.
    nodes: Sequence[int] = consecutive_ports(attrs.evolve(shape, sentinels=0), port, 1)[0] if port else ()
    sentinels: Sequence[int] = consecutive_ports(shape, 1, sentinel_port)[1] if sentinel_port else ()
    free = _free_ports(shape.node_count + shape.sentinels - len(nodes) - len(sentinels), {*nodes, *sentinels}, tls)
    return nodes or free[: shape.node_count], sentinels or free[len(free) - shape.sentinels :]


def moved_plan(plan: ClusterPlan, port: int | None, sentinel_port: int | None) -> ClusterPlan:
    """Return a stopped cluster with these first ports. Raises PlanError.

    With 0, servers keep their ports if those are free, and else get free ones. None is the same for sentinels. Nodes
    then keep theirs in any case, because clients know them.
    """
    nodes = _moved_ports(plan, plan.own_nodes, port)
    sentinels = _moved_ports(plan, plan.sentinels, sentinel_port or 0)
    moved = on_ports(plan, nodes, sentinels)
    # If the nodes cannot start, the sentinels need not move.
    return plan if port is None and not _are_free(plan, plan.nodes) else moved


def with_proxy(plan: ClusterPlan, port: int | None) -> ClusterPlan:
    """Return a cluster whose proxy does not run yet, with the proxy on this port. Raises PlanError.

    With None, a proxy keeps its port because clients know it, and a new one gets the usual port if that is free.
    With 0, it keeps its port if that is free. In the remaining cases it gets a free one.
    """
    if port is not None and port < 0:
        raise PlanError("ports must not be negative")
    if plan.proxies and (port is None or (port == 0 and _are_free(plan, plan.proxies))):
        return plan
    taken = plan.listening_ports(plan.own_servers)
    if port is None:
        usual = plan.listening_ports([proxy_on(PROXY_PORT)])
        port = 0 if any(each in taken or is_in_use(each) for each in usual) else PROXY_PORT
    port = port or _free_ports(1, set(taken), plan.options.tls)[0]
    return attrs.evolve(plan, proxies=(proxy_on(port),))


def _moved_ports(plan: ClusterPlan, servers: Sequence[ServerPlan], first: int | None) -> Sequence[int]:
    present = [server.port for server in servers]
    if first is None or present[:1] == [first] or (first == 0 and _are_free(plan, servers)):
        return present
    if first < 0:
        raise PlanError("ports must not be negative")
    if first:
        return range(first, first + len(servers))
    return _free_ports(len(servers), {server.port for server in plan.own_servers}, plan.options.tls)


def _are_free(plan: ClusterPlan, servers: Sequence[ServerPlan]) -> bool:
    return all(map(can_listen, plan.listening_ports(server for server in servers if server not in plan.removed)))


def _free_ports(count: int, given: set[int], tls: bool) -> Sequence[int]:
    """Return free ports that do not collide with the given ones."""
    offsets = (0, BUS_PORT_OFFSET, TLS_PORT_OFFSET)
    taken = {port + theirs - ours for port in given for theirs in offsets for ours in offsets}
    ports: list[int] = []
    try:
        while len(ports) < count:
            if (port := free_port()) not in taken and (not tls or reserve_port(port + TLS_PORT_OFFSET)):
                ports.append(port)
    except OSError as error:
        raise PlanError(str(error)) from error
    return sorted(ports)
