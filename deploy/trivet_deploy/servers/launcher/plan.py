"""Plans the ports, folders and configuration files of a cluster's processes.

Nodes have consecutive ports, primaries first. The primary of replica i is i modulo the number of primaries.
"""

import re
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import Any

import attrs
import msgspec

from trivet_deploy.model.info import SENTINELS_MIN, VOTING_NODES_MIN
from trivet_deploy.model.settings import Configuration, PlanError, Purpose, Shape
from trivet_deploy.network import LOOPBACK
from trivet_wire.addresses import BUS_PORT_OFFSET, Address, is_loopback
from trivet_wire.config_text import Line, config_lines, quoted

CLUSTER_NAME = "trivet"
# The name of the primary for sentinels without a cluster. Examples of Redis clients use it.
PRIMARY_NAME = "mymaster"
# The port for TLS of each server, relative to its other port.
TLS_PORT_OFFSET = 100
# The files of `--tls` in a cluster's folder.
CERTIFICATE_FOLDER = "tls"
AUTHORITY, CERTIFICATE, KEY = "ca.crt", "server.crt", "server.key"
_HIGHEST_PORT = 65535
NO_FAILOVER_NAMES = ("cluster-replica-no-failover", "cluster-slave-no-failover")
# The launcher decides about these settings, so that it finds the servers again. Each has an option of `trivet up`.
PLANNED_SETTINGS = {
    "bind": "--bind",
    "cluster-enabled": "--no-cluster",
    "daemonize": "--detach",
    "dir": "--dir",
    "masterauth": "--password",
    "port": "--port",
    "requirepass": "--password",
    "tls-port": "--tls",
}

# A name of redis.conf, and its value as it is written there.
Setting = tuple[str, str]


@attrs.frozen
class Options:
    """Options that can change each time the servers start. All but `settings` override the configuration files.

    bind        the addresses to listen on, separated by spaces
    announce    the host name or address that clients get; empty: the address of this machine that they can reach
    password    for nodes and sentinels
    tls         whether nodes have ports for TLS, too. In a cluster they also use TLS between each other.
    sentinel_tls  whether sentinels have them, too, and all links use TLS. Earlier releases had `tls` without it.
    settings    further settings of redis.conf that the next start writes to the files of all nodes
    """

    bind: str = LOOPBACK
    announce: str = ""
    password: str = attrs.field(default="", repr=False)
    tls: bool = False
    settings: tuple[Setting, ...] = ()
    sentinel_tls: bool = False

    def __attrs_post_init__(self) -> None:
        if self.announce and not re.fullmatch(r"[\w.:-]+", self.announce):
            raise PlanError(f"{self.announce!r} is neither a host name nor an address")

    @property
    def is_reachable(self) -> bool:
        """Whether other machines can connect to the servers."""
        return not all(map(is_loopback, self.bind.split()))


@attrs.frozen
class ServerPlan:
    """One process of the cluster."""

    name: str
    port: int

    @property
    def address(self) -> Address:
        return Address(LOOPBACK, self.port)

    @property
    def tls_port(self) -> int:
        return self.port + TLS_PORT_OFFSET


@attrs.frozen
class NodePlan(ServerPlan):
    """A node, and the name of its first primary (empty if it is a primary itself)."""

    primary: str = ""


@attrs.frozen
class SentinelPlan(ServerPlan):
    """A sentinel."""


@attrs.frozen
class ProxyPlan(ServerPlan):
    """A `trivet proxy` in front of the sentinels' primary."""


def proxy_on(port: int) -> ProxyPlan:
    return ProxyPlan(f"proxy-{port}", port)


@attrs.frozen
class AddedNode(ServerPlan):
    """A member that the launcher has not started. Its name is its address."""

    host: str
    id: str
    has_slots: bool

    @property
    def address(self) -> Address:
        return Address(self.host, self.port)


@attrs.frozen
class ClusterPlan:
    """The whole cluster: its first shape, its nodes (primaries first), its sentinels, and at most one proxy.

    `removed` nodes have left the cluster. They keep their folders, and start only on request.
    `saved_settings` are the `options.settings` of earlier starts (settings.py).
    With `has_saved_password`, any other password in the nodes' files is newer than that of `options`.
    """

    shape: Shape
    nodes: tuple[NodePlan, ...]
    sentinels: tuple[SentinelPlan, ...]
    options: Options = Options()
    removed: tuple[NodePlan, ...] = ()
    added: tuple[AddedNode, ...] = ()
    saved_settings: tuple[Setting, ...] = ()
    has_saved_password: bool = False
    proxies: tuple[ProxyPlan, ...] = ()

    @property
    def own_nodes(self) -> tuple[NodePlan, ...]:
        """Return the nodes that have a folder, also removed ones, by port."""
        return tuple(sorted((*self.nodes, *self.removed), key=lambda node: node.port))

    @property
    def own_servers(self) -> tuple[ServerPlan, ...]:
        return (*self.own_nodes, *self.sentinels, *self.proxies)

    @property
    def servers(self) -> tuple[ServerPlan, ...]:
        """Return all processes of the cluster, in the order of their start."""
        return (*self.nodes, *self.sentinels, *self.proxies)

    def find_server(self, text: str) -> ServerPlan | None:
        """Return the server with a name, port or address; None if there is none."""
        servers = (*self.servers, *self.added, *self.removed)
        named = (server for server in servers if text in (server.name, str(server.port), str(server.address)))
        return next(named, None)

    def chosen(self, name: str) -> str:
        """Return the latest value that `--set` has given to a setting, or an empty text."""
        return {key.lower(): value for key, value in (*self.saved_settings, *self.options.settings)}.get(name, "")

    def is_own_host(self, host: str) -> bool:
        """Return whether the servers know each other by this host."""
        return host in ("", LOOPBACK, self.options.announce)

    def link_port(self, server: ServerPlan) -> int:
        """Return the port by which sentinels and `replicaof` name a server."""
        return server.tls_port if self.options.sentinel_tls else server.port

    def has_tls(self, server: ServerPlan) -> bool:
        return self.options.tls if isinstance(server, NodePlan) else self.options.sentinel_tls

    @property
    def monitored_name(self) -> str:
        """Return the name that sentinels have for the cluster or the primary."""
        return CLUSTER_NAME if self.shape.is_cluster else PRIMARY_NAME

    def listening_ports(self, servers: Iterable[ServerPlan] | None = None) -> dict[int, str]:
        """Return the ports of some servers, or of all, each with its use."""
        ports = {}
        for server in self.servers if servers is None else servers:
            ports[server.port] = server.name
            if self.shape.is_cluster and isinstance(server, NodePlan):
                ports[server.port + BUS_PORT_OFFSET] = f"the bus of {server.name}"
            if self.has_tls(server):
                ports[server.tls_port] = f"TLS of {server.name}"
        return ports


def sync_obstacle(shape: Shape, settings: Iterable[tuple[str, object]]) -> str:
    """Return why such servers cannot replicate synchronously, or an empty text."""
    settings = list(settings)
    if shape.sentinels < SENTINELS_MIN and not _can_nodes_vote(shape, settings):
        return (
            f"synchronous replication needs at least {SENTINELS_MIN} sentinels, or a cluster of {VOTING_NODES_MIN} "
            "nodes without sentinels, because they decide who is in sync"
        )
    if not shape.replicas:
        return "synchronous replication needs a replica for each primary"
    return conflict_with_sync(settings)


def _can_nodes_vote(shape: Shape, settings: Iterable[tuple[str, object]]) -> bool:
    given = [str(value).lower() for name, value in settings if name.lower().strip() in NO_FAILOVER_NAMES]
    may_fail_over = given[-1] == "no" if given else not shape.sentinels
    return shape.is_cluster and shape.node_count >= VOTING_NODES_MIN and may_fail_over


def conflict_with_sync(settings: Iterable[tuple[str, object]]) -> str:
    """Return why a node with these settings cannot replicate synchronously, or an empty text."""
    # The test kit imports this module, and should start without those of the node.
    from trivet_node.config import in_sync, loading  # noqa: PLC0415

    options = [f"--{name} {value}" for name, value in settings if name.lower() in in_sync.SETTING_NAMES]
    try:
        return in_sync.sync_conflict(loading.load_config(options, lambda _: []))
    except loading.ConfigError:
        # A node reports a wrong value itself.
        return ""


def proxy_obstacle(shape: Shape) -> str:
    """Return why such servers cannot have a proxy, or an empty text."""
    if shape.is_cluster:
        return "the proxy stands before one primary, not before a cluster: --proxy needs --no-cluster"
    if not shape.sentinels:
        return "the proxy needs at least one sentinel, which tells it the primary"
    return ""


def consecutive_ports(shape: Shape, port: int, sentinel_port: int) -> tuple[range, range]:
    """Return consecutive ports for nodes and for sentinels. Raises PlanError if they are too high or overlap."""
    node_ports = range(port, port + shape.node_count)
    sentinel_ports = range(sentinel_port, sentinel_port + shape.sentinels)
    taken = [*node_ports, *(each + BUS_PORT_OFFSET for each in node_ports), *sentinel_ports]
    if port < 1 or max(taken) > _HIGHEST_PORT:
        raise PlanError(f"ports must lie between 1 and {_HIGHEST_PORT - BUS_PORT_OFFSET}, so that bus ports fit above")
    if len(set(taken)) < len(taken):
        raise PlanError("the ports of nodes, of their buses (10000 above) and of sentinels overlap")
    return node_ports, sentinel_ports


def make_plan(
    shape: Shape, node_ports: Sequence[int], sentinel_ports: Sequence[int], options: Options = Options()
) -> ClusterPlan:
    """Return the plan for a cluster of `shape` on the given ports."""
    names = [f"node-{port}" for port in node_ports]
    nodes = [
        NodePlan(name, port, primary="" if index < shape.primaries else names[index % shape.primaries])
        for index, (name, port) in enumerate(zip(names, node_ports, strict=True))
    ]
    sentinels = tuple(SentinelPlan(f"sentinel-{port}", port) for port in sentinel_ports)
    return ClusterPlan(shape, tuple(nodes), sentinels, options)


def on_ports(plan: ClusterPlan, node_ports: Sequence[int], sentinel_ports: Sequence[int]) -> ClusterPlan:
    """Return the same cluster on other ports, which ascend. Removed nodes get ports, too."""
    moved = make_plan(plan.shape, node_ports, sentinel_ports)
    nodes = dict(zip(plan.own_nodes, moved.nodes, strict=True))
    members, removed = (tuple(nodes[node] for node in part) for part in (plan.nodes, plan.removed))
    return attrs.evolve(plan, nodes=members, removed=removed, sentinels=moved.sentinels)


def check_ports(plan: ClusterPlan) -> None:
    """Raise PlanError if two servers need the same port, or if a port for TLS is too high."""
    uses: dict[int, str] = {}
    for server in plan.own_servers:
        for port, use in plan.listening_ports([server]).items():
            if port > _HIGHEST_PORT:
                raise PlanError(f"port {port} for {use} is higher than {_HIGHEST_PORT}")
            if port in uses:
                raise PlanError(f"{uses[port]} and {use} both need port {port}: choose other ports")
            uses[port] = use


def check_access(plan: ClusterPlan) -> None:
    """Raise PlanError if the servers would listen for other machines, and nothing says who may use them."""
    if plan.options.is_reachable and not (plan.options.password or plan.chosen("protected-mode")):
        raise PlanError(
            f"with --bind {plan.options.bind!r}, other machines can reach the servers, so they need --password. "
            "To let everybody read and delete the data instead, add --set protected-mode=no"
        )


def node_config(node: NodePlan, plan: ClusterPlan, folder: Path) -> str:
    """Return a node's configuration file. `folder` is for its data."""
    settings = Configuration(plan.shape, Purpose.LOCAL, has_proxy=bool(plan.proxies)).node_settings()
    lines: list[Line] = [("port", node.port), ("bind", LOOPBACK), ("dir", folder), *settings.items()]
    if plan.shape.is_cluster:
        lines.append(("cluster-config-file", "nodes.conf"))
    elif node.primary:
        lines.append(("replicaof", LOOPBACK, plan.link_port(plan.nodes[0])))
    return config_lines(*lines)


def sentinel_config(sentinel: ServerPlan, plan: ClusterPlan, folder: Path, name: str = "") -> str:
    first_node = Address(LOOPBACK, plan.link_port(plan.nodes[0]))
    lines = Configuration(plan.shape, Purpose.LOCAL).sentinel_lines(name or plan.monitored_name, first_node)
    return config_lines(("port", sentinel.port), ("bind", LOOPBACK), ("dir", folder), *lines)


def proxy_config(proxy: ServerPlan, folder: Path) -> str:
    """Return a proxy's configuration file. Its sentinels can move, so upstream_lines() are not part of it."""
    return config_lines(("port", proxy.port), ("bind", LOOPBACK), ("dir", folder))


def upstream_lines(plan: ClusterPlan, name: str = "") -> list[Line]:
    """Return the settings with which a proxy finds the primary."""
    addresses = " ".join(f"{LOOPBACK}:{plan.link_port(sentinel)}" for sentinel in plan.sentinels)
    login = [("sentinel-pass", plan.options.password)] if plan.options.password else []
    return [("sentinels", addresses), ("primary-name", name or plan.monitored_name), *login]


def default_settings(plan: ClusterPlan) -> list[Setting]:
    """Return what `--tls` needs unless the user has chosen otherwise. Paths start at a server's folder."""
    settings = []
    if plan.options.tls:
        files = {"tls-ca-cert-file": AUTHORITY, "tls-cert-file": CERTIFICATE, "tls-key-file": KEY}
        settings += [(name, f"../{CERTIFICATE_FOLDER}/{file}") for name, file in files.items()]
        settings.append(("tls-auth-clients", "no"))
    return settings


def start_options(
    server: ServerPlan, plan: ClusterPlan, gateway: str, set_by_user: Collection[str] = ()
) -> tuple[str, ...]:
    """Return the command line options of a server. They override its configuration file.

    `gateway` is that of this machine or container, or empty. The settings `set_by_user` are left to the file.
    """
    options = plan.options
    addresses = options.bind.split()
    if LOOPBACK not in addresses and not {"*", "0.0.0.0"}.intersection(addresses):
        # The servers of the cluster find each other there.
        addresses.append(LOOPBACK)
    lines: list[Line] = [("bind", *addresses)]
    if not isinstance(server, ProxyPlan):
        lines.append(("requirepass", options.password))
        if options.is_reachable:
            lines.append(("nat-gateway", gateway))
    if plan.has_tls(server):
        lines += _tls_lines(server, plan)
    if not isinstance(server, NodePlan):
        lines += default_settings(plan) if plan.has_tls(server) else []
        if options.is_reachable:
            # A proxy has no password of its own: the primary asks for it.
            is_guarded = isinstance(server, ProxyPlan) and options.password
            lines.append(("protected-mode", "no" if is_guarded else plan.chosen("protected-mode") or "yes"))
    if isinstance(server, ProxyPlan):
        lines += upstream_lines(plan)
    elif isinstance(server, SentinelPlan):
        if options.announce:
            lines += [("sentinel", "resolve-hostnames", "yes"), ("sentinel", "announce-hostnames", "yes")]
            lines.append(("sentinel", "announce-ip", options.announce))
        lines.append(("sentinel", "auth-pass", plan.monitored_name, options.password))
    else:
        if options.announce:
            lines += [("cluster-announce-ip", options.announce), ("replica-announce-ip", options.announce)]
        lines.append(("masterauth", options.password))
    kept = [line for line in lines if line[0] not in set_by_user]
    return tuple(word for name, *values in kept for word in (f"--{name}", *map(str, values)))


def _tls_lines(server: ServerPlan, plan: ClusterPlan) -> list[Line]:
    lines: list[Line] = [("tls-port", server.tls_port)]
    if plan.options.announce:
        # The authority has issued one certificate, and the cluster may announce another host since.
        lines.append(("tls-check-hostname", "no"))
    if plan.shape.is_cluster or plan.options.sentinel_tls:
        lines.append(("tls-replication", "yes"))
    if plan.shape.is_cluster and isinstance(server, NodePlan):
        # The port of the bus does not depend on TLS.
        lines += [("tls-cluster", "yes"), ("cluster-port", server.port + BUS_PORT_OFFSET)]
    return lines


def setting_options(settings: Iterable[tuple[str, str]]) -> list[str]:
    """Return the command line options for settings. Values are written as in redis.conf."""
    return [f"--{name} {value or quoted('')}" for name, value in settings]


def plan_from_document(document: dict[str, Any]) -> ClusterPlan:
    """Return the plan in `document`, which is the result of attrs.asdict(). Raises ValueError."""
    return msgspec.convert(document, ClusterPlan)
