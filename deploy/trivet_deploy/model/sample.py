"""What the servers of a system of Trivet, Redis or Valkey say about themselves at one moment.

A tool asks only for the parts that it needs and has the rights for, and the other fields stay empty. The rules in
readiness.py judge the parts that are there. Those in health.py need a full sample.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

import attrs

from trivet_deploy.model.cluster_nodes import NodeView, own_view, parse_nodes
from trivet_deploy.model.info import ReportedWait, follows, is_waiting
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.places import place_of
from trivet_wire.reply_parsing import as_dict, entry_fields, info_fields

# The settings that decide which data survives. None of them is a secret.
SETTINGS: Final = (
    *("appendonly", "appendfsync", "save", "databases", "maxmemory", "maxmemory-policy", "proto-max-bulk-len"),
    *("min-replicas-to-write", "min-replicas-max-lag", "replica-read-only", "cluster-node-timeout"),
    *(
        "cluster-isolation-timeout",
        "cluster-require-full-coverage",
        "cluster-allow-reads-when-down",
        "replication-mode",
    ),
)
NO_ANSWER: Final = "no answer"
# The nodes of a sample answer within two seconds, so clocks that seem this far apart really differ.
CLOCK_TOLERANCE_S: Final = 5
# A server that leaves a PING unanswered for this long counts as not heard.
SILENCE_MAX_MS: Final = 2000
_COMMAND_PREFIX: Final = "cmdstat_"


@attrs.frozen(order=True)
class Failover:
    """A completed failover as one server has seen it. `time_ms` is Unix time. Only nodes report an `epoch`."""

    time_ms: int
    primary: str
    successor: str
    epoch: str = ""


def parse_timeline(reply: Reply, addresses: Mapping[str, str]) -> list[Failover]:
    """Return the failovers that have a successor. `addresses` are those of the nodes, by ID."""
    failovers = []
    for record in map(as_dict, reply):
        if record[b"successor"]:
            names = record[b"primary"].decode(), record[b"successor"].decode()
            primary, successor = (addresses.get(name, name) for name in names)
            details = {step[b"event"]: step[b"detail"].decode() for step in map(as_dict, record[b"steps"])}
            time_ms = record[b"start-time"] + record[b"duration"]
            failovers.append(Failover(time_ms, primary, successor, details.get(b"promoted", "")))
    return failovers


def merge(reports: Iterable[Failover]) -> list[Failover]:
    """Return each failover once, with the time of its first report, the latest first."""
    merged: list[Failover] = []
    for report in sorted(reports):
        # A node cannot take over twice without being replaced in between.
        last = next((each for each in merged if report.successor in (each.primary, each.successor)), None)
        is_repeated = last is not None and last.successor == report.successor
        # A node that was stopped reports an old failover late.
        is_late = report.epoch and any(each.epoch == report.epoch for each in merged)
        if not (is_repeated or is_late):
            merged.insert(0, report)
    return merged


@attrs.frozen
class ServerSample:
    """The fields of a server's INFO. If it does not answer, there are none, and `problem` is the reason.

    `error` is the failure in detail, such as `Connection refused`.
    `refused` are the commands that health rules need, and that the server answered with an error.
    `is_out_of_reach`: it does not answer here, but other servers are connected to it.
    `unheard` are the servers that do not answer this one.
    """

    address: Address
    info: Mapping[str, str] = attrs.field(factory=dict)
    problem: str = ""
    error: str = attrs.field(default="", kw_only=True)
    refused: Sequence[str] = attrs.field(default=(), kw_only=True)
    failovers: Sequence[Failover] = attrs.field(default=(), kw_only=True)
    is_out_of_reach: bool = attrs.field(default=False, kw_only=True)
    unheard: frozenset[Address] = attrs.field(default=frozenset(), kw_only=True)

    @property
    def waits(self) -> list[ReportedWait]:
        """The shards that wait for the only copy of their data, according to this server."""
        if "waits_for" not in self.info:
            return []
        reason, command = self.info.get("wait_reason", ""), self.info.get("wait_command", "")
        return [ReportedWait(self.info["waits_for"], reason, command, str(self.address))]

    def numbered(self, prefix: str) -> dict[str, dict[str, str]]:
        """Return the entries() with names such as `db0`, but not those such as `db0_distrib_strings_sizes`."""
        return {number: parts for number, parts in self.entries(prefix).items() if number.isdecimal()}

    @property
    def host(self) -> str:
        """The setting `host-id`, or else the host of the address, which is the same for all loopback addresses."""
        return place_of(self.address.host, self.info.get("host_id", "")).host

    @property
    def zone(self) -> str:
        """The setting `availability-zone`, or an empty text."""
        return self.info.get("availability_zone", "")

    def entries(self, prefix: str) -> dict[str, dict[str, str]]:
        """Return the fields whose names begin with `prefix`, by the rest of their names, each split into its parts."""
        fields = ((name, text) for name, text in self.info.items() if name.startswith(prefix) and "=" in text)
        return {name.removeprefix(prefix): entry_fields(text) for name, text in fields}


@attrs.frozen
class NodeSample(ServerSample):
    """A node. Outside a cluster, `cluster` is empty, and `slots` and its own `view` are None.

    `durations` has for each command (microseconds, number of calls up to this duration), as LATENCY HISTOGRAM.
    """

    cluster: Mapping[str, str] = attrs.field(factory=dict)
    slots: int | None = None
    durations: Mapping[str, Sequence[tuple[int, int]]] = attrs.field(factory=dict)
    view: NodeView | None = None
    settings: Mapping[str, str] = attrs.field(factory=dict)
    # Whether clients need a password, and peers on the cluster bus need nothing.
    has_open_bus: bool = False
    # For a replica whose number of keys proves that it differs from its primary: both numbers, as a text.
    count_difference: str | None = None
    # All nodes of the cluster as this one sees them.
    known: Sequence[NodeView] = ()
    # A digest of the rules of each ACL user. Empty if the node refuses ACL LIST.
    users: Mapping[str, str] = attrs.field(factory=dict)

    @property
    def is_primary(self) -> bool:
        return self.info.get("role") == "master"

    @property
    def is_linked(self) -> bool:
        """Whether this is a replica that receives the stream of its primary."""
        return self.info.get("master_link_status") == "up"

    @property
    def lacks_link(self) -> bool:
        return self.info.get("master_link_status") == "down"

    @property
    def followed(self) -> Address | None:
        """The primary of a replica, also while the link is down."""
        return Address(self.info["master_host"], int(self.info["master_port"])) if "master_host" in self.info else None

    @property
    def is_cluster_down(self) -> bool:
        return self.cluster.get("cluster_state", "ok") != "ok"

    @property
    def commands(self) -> dict[str, dict[str, str]]:
        """The counters of INFO commandstats by command."""
        return self.entries(_COMMAND_PREFIX)


@attrs.frozen
class SentinelSample(ServerSample):
    """A sentinel. `groups` are from SENTINEL MASTERS. `without_quorum` names those for which CKQUORUM fails."""

    groups: Sequence[Mapping[str, str]] = ()
    without_quorum: Sequence[str] = ()
    # SENTINEL RECORD of each group that is or was synchronous, with the group's `name`.
    records: Sequence[Mapping[str, str]] = ()

    @property
    def waits(self) -> list[ReportedWait]:
        waits = []
        for group in (each for each in self.groups if "waits-for" in each):
            command = group.get("wait-command", "")
            is_own = command.startswith("SENTINEL")
            receiver = f"the sentinel {self.address}" if is_own else "the node with the best data"
            waits.append(ReportedWait(group["waits-for"], group.get("wait-reason", ""), command, receiver))
        return waits


@attrs.define
class Comparison:
    """What `check --data` has found on one replica. `obstacle` is why the comparison has not begun or not ended.

    `differences` and `skipped` have a reason for each database and key. The key None stands for data outside the keys.
    """

    replica: Address
    primary: Address | None = None
    keys: int = 0
    pauses: int = 0
    differences: dict[tuple[int, bytes | None], str] = attrs.Factory(dict)
    skipped: dict[tuple[int, bytes | None], str] = attrs.Factory(dict)
    obstacle: str | None = None


@attrs.frozen
class FleetSample:
    """All servers at one moment. `time_s` is that of a monotonic clock."""

    time_s: float
    nodes: Sequence[NodeSample]
    sentinels: Sequence[SentinelSample]
    # Their `info` is that of PROXY INFO.
    proxies: Sequence[ServerSample] = ()
    # Only `check --data` has them.
    comparisons: Sequence[Comparison] | None = None

    @property
    def servers(self) -> list[tuple[str, ServerSample]]:
        """All servers, each after its kind: `node`, `sentinel` or `proxy`."""
        kinds = {"node": self.nodes, "sentinel": self.sentinels, "proxy": self.proxies}
        return [(kind, server) for kind, servers in kinds.items() for server in servers]

    @property
    def owners(self) -> list[NodeSample]:
        """The primaries that answer, except those of a cluster that have no slots."""
        return [node for node in self.nodes if node.is_primary and node.slots != 0]

    @property
    def serving(self) -> list[NodeSample]:
        """The owners that run commands on their keys now."""
        running = (node for node in self.owners if not (node.is_cluster_down or is_waiting(node.info)))
        return [node for node in running if node.info.get("loading") != "1"]

    @property
    def failovers(self) -> list[Failover]:
        """The failovers that the nodes remember, or else the sentinels, the latest first."""
        of_nodes = [failover for node in self.nodes for failover in node.failovers]
        return merge(of_nodes or [failover for sentinel in self.sentinels for failover in sentinel.failovers])

    def replicas_of(self, primary: NodeSample) -> list[NodeSample]:
        """Return the replicas that answer and receive the stream of a primary."""
        return [node for node in self.nodes if follows(node.info, primary.info)]

    def groups_of(self, sentinel: SentinelSample) -> list[Mapping[str, str]]:
        """Return the groups of a sentinel whose primaries are in the sample. It may also watch other systems."""
        run_ids = {primary.info["run_id"] for primary in self.owners}
        return [group for group in sentinel.groups if group["runid"] in run_ids]

    def primary_of(self, replica: NodeSample) -> NodeSample | None:
        """Return the primary whose stream a replica follows, or None if it does not answer."""
        stream = replica.info.get("master_replid")
        return next((node for node in self.nodes if node.is_primary and node.info["master_replid"] == stream), None)

    def lag_bytes(self, replica: NodeSample) -> int | None:
        """Return how many bytes of its primary's stream a replica has not processed, or None if that is unknown."""
        primary = self.primary_of(replica)
        if primary is None or "slave_repl_offset" not in replica.info:
            return None
        # The replica can have answered later than the primary.
        return max(0, int(primary.info["master_repl_offset"]) - int(replica.info["slave_repl_offset"]))


def read_node(address: Address, info: Mapping[str, str], cluster: Reply, nodes: Reply) -> NodeSample:
    """Return a node with its replies to CLUSTER INFO and CLUSTER NODES. An error leaves that part empty."""
    known = () if isinstance(nodes, ErrorReply) else tuple(parse_nodes(nodes, address))
    view = own_view(known) if known else None
    slots = sum(last + 1 - first for first, last in view.ranges) if view else None
    state = {} if isinstance(cluster, ErrorReply) else info_fields(cluster)
    return NodeSample(address, info, cluster=state, slots=slots, view=view, known=known)


def read_role(address: Address, reply: Reply) -> NodeSample:
    """Return the part of a sample that ROLE tells. That command is cheap enough to send it many times a second."""
    info = {"role": reply[0].decode()}
    if reply[0] == b"master":
        info["connected_slaves"] = str(len(reply[2]))
    elif reply[0] == b"slave":
        link = "up" if reply[3] == b"connected" else "down"
        info |= {"master_host": reply[1].decode(), "master_port": str(reply[2]), "master_link_status": link}
    return NodeSample(address, info)
