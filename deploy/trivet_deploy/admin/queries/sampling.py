"""Asks servers for their samples."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final, Literal

from trivet_client import ConnectionRejected
from trivet_deploy.admin.queries.connection import (
    SERVER_ERRORS,
    UNREACHABLE,
    ServerConnection,
    UnexpectedReply,
    describe,
    parsing_replies,
)
from trivet_deploy.model.cluster_nodes import NodeView, own_view, parse_nodes
from trivet_deploy.model.info import (
    key_counts,
    pairs,
    proven_difference,
    stream_offset,
)
from trivet_deploy.model.sample import (
    NO_ANSWER,
    SETTINGS,
    SILENCE_MAX_MS,
    Failover,
    NodeSample,
    Sample,
    SentinelSample,
    parse_timeline,
)
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.reply_parsing import as_dict, info_fields
from trivet_wire.units import MS_PER_S, US_PER_MS

_NODE_REQUESTS: Final = (
    ("INFO", "everything"),
    ("CLUSTER", "INFO"),
    ("CLUSTER", "NODES"),
    ("LATENCY", "HISTOGRAM"),
    ("CONFIG", "GET", *SETTINGS),
    ("CONFIG", "GET", "requirepass", "masterauth", "cluster-secret*", "tls-cluster"),
)
# The fields of INFO that tables, metrics and rules need of each node.
_TEXTS: Final = ("redis_version", "run_id", "role", "master_replid")
_COUNTS: Final = ("used_memory", "total_commands_processed", "keyspace_hits", "keyspace_misses", "master_repl_offset")
_TIMES: Final = ("used_cpu_sys", "used_cpu_user")
_TURNS: Final = 5
_LAG_WAIT_S: Final = 0.05


async def sample_node(server: ServerConnection) -> NodeSample:
    """Ask a node. If it does not answer, the sample contains the reason."""
    try:
        with parsing_replies():
            return _checked_node(await _ask_node(server))
    except SERVER_ERRORS as error:
        return NodeSample(server.address, problem=_problem(error))


async def sample_sentinel(server: ServerConnection) -> SentinelSample:
    """Ask a sentinel. If it does not answer, the sample contains the reason."""
    try:
        with parsing_replies():
            return _checked_sentinel(await _ask_sentinel(server))
    except SERVER_ERRORS as error:
        return SentinelSample(server.address, problem=_problem(error))


async def sample_proxy(server: ServerConnection) -> Sample:
    """Ask a proxy. If it does not answer, the sample contains the reason."""
    try:
        with parsing_replies():
            return Sample(server.address, await ask_proxy(server))
    except SERVER_ERRORS as error:
        return Sample(server.address, problem=_problem(error))


def _checked_node(sample: NodeSample) -> NodeSample:
    _require([sample.info], _TEXTS, _COUNTS)
    _require([{name: text.replace(".", "", 1) for name, text in sample.info.items() if name in _TIMES}], (), _TIMES)
    _require(sample.numbered("db").values(), (), ("keys", "expires"))
    _require(sample.commands.values(), (), ("calls", "usec", "failed_calls", "rejected_calls"))
    return sample


def _checked_sentinel(sample: SentinelSample) -> SentinelSample:
    _require([sample.info], (), ("sentinel_tilt",))
    _require(sample.numbered("master").values(), ("name", "address", "status"), ("slaves", "sentinels"))
    return sample


def _require(records: Iterable[Mapping[str, str]], texts: tuple[str, ...], counts: tuple[str, ...]) -> None:
    """Raise UnexpectedReply unless each record has these fields, and integers in `counts`."""
    for fields in records:
        for name in (*texts, *counts):
            if name not in fields or (name in counts and not fields[name].removeprefix("-").isdecimal()):
                raise UnexpectedReply(f"unexpected reply (INFO has no valid {name})")


async def _ask_node(server: ServerConnection) -> NodeSample:
    info, cluster, nodes, latency, settings, access = await server.call_all(_NODE_REQUESTS)
    if isinstance(info, ErrorReply):
        raise info
    fields = info_fields(info)
    needed = {"CONFIG GET": settings}
    if fields.get("cluster_enabled") == "1":
        needed |= {"CLUSTER INFO": cluster, "CLUSTER NODES": nodes}
    known = [] if isinstance(nodes, ErrorReply) else parse_nodes(nodes, server.address)
    return NodeSample(
        server.address,
        fields,
        refused=[name for name, reply in needed.items() if isinstance(reply, ErrorReply)],
        failovers=await _cluster_failovers(server, known) if known and "trivet_version" in fields else (),
        unheard=_unheard_nodes(Sample(server.address, fields), known),
        cluster={} if isinstance(cluster, ErrorReply) else info_fields(cluster),
        slots=len(own_view(known).owned_slots()) if known else None,
        view=own_view(known) if known else None,
        durations={} if isinstance(latency, ErrorReply) else _durations(latency),
        settings={} if isinstance(settings, ErrorReply) else pairs(settings),
        has_open_bus=bool(known) and not isinstance(access, ErrorReply) and _has_open_bus(as_dict(access)),
    )


def _unheard_nodes(node: Sample, known: list[NodeView]) -> frozenset[Address]:
    overdue_ms = int(node.info.get("server_time_usec", 0)) // US_PER_MS - SILENCE_MAX_MS
    peers = [peer.address for peer in known if peer.flags & {"fail", "fail?"} or 0 < peer.ping_sent_ms < overdue_ms]
    links = node.numbered("slave").values()
    _require(links, ("ip", "port", "state"), ("lag",))
    silent = [link for link in links if link["state"] == "online" and int(link["lag"]) * MS_PER_S > SILENCE_MAX_MS]
    return frozenset([*peers, *(Address(link["ip"], int(link["port"])) for link in silent)])


def _has_open_bus(settings: dict[bytes, bytes]) -> bool:
    has_password = bool(settings.get(b"requirepass") or settings.get(b"masterauth"))
    has_secret = settings.get(b"cluster-secret") or settings.get(b"cluster-secret-previous")
    needs_secret = has_secret and settings.get(b"cluster-secret-required") == b"yes"
    return has_password and not needs_secret and settings.get(b"tls-cluster") != b"yes"


async def _cluster_failovers(server: ServerConnection, known: list[NodeView]) -> list[Failover]:
    try:
        return parse_timeline(await server.call("CLUSTER", "TIMELINE"), {node.id: node.name for node in known})
    except ErrorReply:
        return []


async def _ask_sentinel(server: ServerConnection) -> SentinelSample:
    try:
        groups = [pairs(each) for each in await server.call("SENTINEL", "MASTERS")]
    except ErrorReply:
        return SentinelSample(server.address, info_fields(await server.call("INFO")), refused=["SENTINEL MASTERS"])
    names = [group["name"] for group in groups]
    replies = {
        asked: await server.call_all([("SENTINEL", asked, name) for name in names])
        for asked in ("CKQUORUM", "REPLICAS", "SENTINELS", "TIMELINE", "RECORD")
    }
    records = [pairs(reply) for reply in replies.pop("RECORD") if reply and not isinstance(reply, ErrorReply)]
    timelines = [reply for reply in replies.pop("TIMELINE") if not isinstance(reply, ErrorReply)]
    lists = [reply for reply in (*replies["REPLICAS"], *replies["SENTINELS"]) if not isinstance(reply, ErrorReply)]
    return SentinelSample(
        server.address,
        # CKQUORUM has just made the sentinel try its disk.
        info_fields(await server.call("INFO")),
        refused=[f"SENTINEL {asked}" for asked, each in replies.items() if any(_is_error(r, "NOPERM") for r in each)],
        failovers=[failover for reply in timelines for failover in parse_timeline(reply, {})],
        unheard=frozenset(
            Address(watched["ip"], int(watched["port"]))
            for watched in (*groups, *(pairs(entry) for reply in lists for entry in reply))
            if "s_down" in watched["flags"] or int(watched.get("last-ping-sent", 0)) > SILENCE_MAX_MS
        ),
        groups=groups,
        records=records,
        without_quorum=[
            name for name, reply in zip(names, replies["CKQUORUM"], strict=True) if _is_error(reply, "NOQUORUM")
        ],
    )


def _is_error(reply: Reply, code: str) -> bool:
    return isinstance(reply, ErrorReply) and str(reply).startswith(code)


def _problem(error: Exception) -> str:
    """Return why a server has no sample, such as a missing password."""
    return NO_ANSWER if isinstance(error, UNREACHABLE) else describe(error)


def _durations(reply: Reply) -> dict[str, list[tuple[int, int]]]:
    histograms = {name.decode(): as_dict(histogram) for name, histogram in as_dict(reply).items()}
    levels = {name: as_dict(histogram[b"histogram_usec"]) for name, histogram in histograms.items()}
    return {name: [(int(us), int(calls)) for us, calls in each.items()] for name, each in levels.items() if each}


async def ask_cluster_nodes(server: ServerConnection) -> list[NodeView]:
    """Return the nodes that a node knows, itself included. Raises what ServerConnection.call() raises."""
    return parse_nodes(await server.call("CLUSTER", "NODES"), server.address)


async def ask_proxy(proxy: ServerConnection) -> dict[str, str]:
    """Return the fields of PROXY INFO. Raises what ServerConnection.call() raises."""
    # A login would wait for the primary, and so hide why the proxy has none.
    return info_fields(await proxy.call_without_login("PROXY", "INFO"))


async def ask_groups(
    sentinel: ServerConnection, subcommand: Literal["REPLICAS", "SENTINELS"]
) -> list[tuple[dict[str, str], list[dict[str, str]]]]:
    """Return the fields of each primary, with those of its replicas or of its other sentinels. Raises as call().

    A group can end between two questions: a new cluster node has one of its own until it becomes a replica.
    """
    groups = []
    for primary in map(pairs, await sentinel.call("SENTINEL", "MASTERS")):
        try:
            members = await sentinel.call("SENTINEL", subcommand, primary["name"])
        except ErrorReply as error:
            if not str(error).startswith("ERR No such master"):
                raise
        else:
            groups.append((primary, [pairs(each) for each in members]))
    return groups


async def ask_difference(
    primary: tuple[ServerConnection, Mapping[str, str]], replica: tuple[ServerConnection, Mapping[str, str]]
) -> str | None:
    """Return proven_difference() of two nodes, which come with their INFO. Asks only while their numbers differ."""

    async def ask(server: ServerConnection) -> Mapping[str, str]:
        return info_fields(await server.call("INFO", "replication", "keyspace"))

    before, found = primary[1], replica[1]
    with suppress(ErrorReply, ConnectionRejected, LookupError, ValueError, *UNREACHABLE):
        for _ in range(_TURNS):
            if key_counts(before) == key_counts(found):
                break
            found = await ask(replica[0])
            if stream_offset(found) < stream_offset(before):
                await replica[0].runtime.sleep(_LAG_WAIT_S)
                continue
            after = await ask(primary[0])
            if proof := proven_difference(before, found, after):
                return proof
            before = after
    return None
