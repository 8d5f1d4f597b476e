"""Asks servers for their samples. The functions `ask_*` raise what ServerConnection.call() raises."""

import hashlib
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final, Literal, TypeVar

import attrs
import trio

from trivet_client import ConnectionRejected, Options
from trivet_deploy.admin.queries.connection import (
    SERVER_ERRORS,
    UNREACHABLE,
    ConnectionPool,
    ServerConnection,
    UnexpectedReply,
    describe,
    parsing_replies,
)
from trivet_deploy.model.cluster_nodes import NodeView, parse_nodes
from trivet_deploy.model.info import key_counts, pairs, proven_difference, stream_offset
from trivet_deploy.model.sample import (
    NO_ANSWER,
    SETTINGS,
    SILENCE_MAX_MS,
    Failover,
    FleetSample,
    NodeSample,
    SentinelSample,
    ServerSample,
    parse_timeline,
    read_node,
)
from trivet_wire.addresses import Address
from trivet_wire.cluster_shards import ShardNode, parse_shards
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.places import Place, place_of
from trivet_wire.reply_parsing import as_dict, info_fields
from trivet_wire.reply_reader import checked
from trivet_wire.units import MS_PER_S, US_PER_MS

_NODE_REQUESTS: Final = (
    ("INFO", "everything"),
    ("CLUSTER", "INFO"),
    ("CLUSTER", "NODES"),
    ("LATENCY", "HISTOGRAM"),
    ("CONFIG", "GET", *SETTINGS),
    ("CONFIG", "GET", "masterauth", "cluster-secret-required", "tls-cluster", "tls-allow-plain"),
    ("ACL", "LIST"),
)
# The fields of INFO that tables, metrics and rules need of each node.
_TEXTS: Final = ("redis_version", "run_id", "role", "master_replid")
_COUNTS: Final = ("used_memory", "total_commands_processed", "keyspace_hits", "keyspace_misses", "master_repl_offset")
_TIMES: Final = ("used_cpu_sys", "used_cpu_user")
# Only some versions list these ACL rules, which change no rights.
_IMPLIED_RULES: Final = (b"sanitize-payload", b"resetchannels", b"alldbs")
_TURNS: Final = 5
_LAG_WAIT_S: Final = 0.05


S = TypeVar("S", bound=ServerSample)


async def take_sample(
    pool: ConnectionPool,
    nodes: Sequence[Address],
    sentinels: Sequence[Address] = (),
    proxies: Sequence[Address] = (),
    *,
    is_full: bool = True,
) -> FleetSample:
    """Ask all servers at once. One that gives no usable answer has a `problem`.

    Only a full sample has the statistics, settings and links that metrics and health rules need.
    """
    time_s = trio.current_time()

    async def add(found: dict[Address, S], address: Address, ask: Callable[[ServerConnection], Awaitable[S]]) -> None:
        try:
            with parsing_replies():
                found[address] = await ask(pool.get(address))
        except SERVER_ERRORS as error:
            problem = NO_ANSWER if isinstance(error, UNREACHABLE) else describe(error)
            found[address] = attrs.evolve(found[address], problem=problem, error=describe(error))

    of_nodes = {address: NodeSample(address) for address in nodes}
    of_sentinels = {address: SentinelSample(address) for address in sentinels}
    of_proxies = {address: ServerSample(address) for address in proxies}
    async with trio.open_nursery() as nursery:
        for address in of_nodes:
            nursery.start_soon(add, of_nodes, address, _ask_node_fully if is_full else _ask_node_briefly)
        for address in of_sentinels:
            nursery.start_soon(add, of_sentinels, address, ask_sentinel if is_full else _ask_sentinel_briefly)
        for address in of_proxies:
            nursery.start_soon(add, of_proxies, address, ask_proxy)
    sample = FleetSample(time_s, tuple(of_nodes.values()), tuple(of_sentinels.values()), tuple(of_proxies.values()))

    async def count_keys(primary: NodeSample) -> None:
        for replica in sample.replicas_of(primary):
            difference = await ask_difference(*((pool.get(node.address), node.info) for node in (primary, replica)))
            of_nodes[replica.address] = attrs.evolve(replica, count_difference=difference)

    async with trio.open_nursery() as nursery:
        # A node that is known under two addresses must not get two tasks on its replicas' connections.
        for primary in {node.info.get("master_replid"): node for node in sample.owners}.values():
            nursery.start_soon(count_keys, primary)
    return attrs.evolve(sample, nodes=tuple(of_nodes.values()))


async def ask_info(server: ServerConnection, *sections: str) -> NodeSample:
    return NodeSample(server.address, info_fields(await server.call("INFO", *sections)))


async def ask_node(server: ServerConnection, *sections: str) -> NodeSample:
    """Return a node with these sections of INFO, or the default ones. In a cluster, add CLUSTER INFO and NODES."""
    node = await (ask_info(server, *sections, "cluster") if sections else ask_info(server))
    if node.info.get("cluster_enabled") != "1":
        return node
    replies = await server.call_all([("CLUSTER", "INFO"), ("CLUSTER", "NODES")])
    return read_node(server.address, node.info, *map(checked, replies))


async def _ask_node_briefly(server: ServerConnection) -> NodeSample:
    return await ask_node(server, "replication", "persistence", "keyspace", "tls", "disk")


async def _ask_sentinel_briefly(server: ServerConnection) -> SentinelSample:
    groups = [pairs(each) for each in await server.call("SENTINEL", "MASTERS")]
    # This makes the sentinel try its disk.
    await server.call_all([("SENTINEL", "CKQUORUM", group["name"]) for group in groups[:1]])
    return SentinelSample(server.address, info_fields(await server.call("INFO")), groups=groups)


def _checked_node(sample: NodeSample) -> NodeSample:
    _require([sample.info], _TEXTS, _COUNTS)
    _require([{name: text.replace(".", "", 1) for name, text in sample.info.items() if name in _TIMES}], (), _TIMES)
    _require(sample.numbered("db").values(), (), ("keys", "expires"))
    _require(sample.commands.values(), (), ("calls", "usec", "failed_calls", "rejected_calls"))
    return sample


async def ask_sentinel(server: ServerConnection) -> SentinelSample:
    sample = await _ask_sentinel(server)
    _require([sample.info], (), ("sentinel_tilt",))
    _require(sample.numbered("master").values(), ("name", "address", "status"), ("slaves", "sentinels"))
    return sample


def _require(records: Iterable[Mapping[str, str]], texts: tuple[str, ...], counts: tuple[str, ...]) -> None:
    """Raise UnexpectedReply unless each record has these fields, and integers in `counts`."""
    for fields in records:
        for name in (*texts, *counts):
            if name not in fields or (name in counts and not fields[name].removeprefix("-").isdecimal()):
                raise UnexpectedReply(f"unexpected reply (INFO has no valid {name})")


async def _ask_node_fully(server: ServerConnection) -> NodeSample:
    info, cluster, nodes, latency, settings, access, users = await server.call_all(_NODE_REQUESTS)
    fields = info_fields(checked(info))
    needed = {"CONFIG GET": settings}
    # A node that loads can refuse these whatever the user's permissions are.
    if fields.get("cluster_enabled") == "1" and fields.get("loading") != "1":
        needed |= {"CLUSTER INFO": cluster, "CLUSTER NODES": nodes}
    node = _checked_node(read_node(server.address, fields, cluster, nodes))
    known = node.known
    return attrs.evolve(
        node,
        refused=[name for name, reply in needed.items() if isinstance(reply, ErrorReply)],
        failovers=await _cluster_failovers(server, known) if known and "trivet_version" in fields else (),
        unheard=_unheard_nodes(node, known),
        durations={} if isinstance(latency, ErrorReply) else _durations(latency),
        settings={} if isinstance(settings, ErrorReply) else pairs(settings),
        has_open_bus=bool(known) and not isinstance(access, ErrorReply) and _has_open_bus(as_dict(access), users),
        users={} if isinstance(users, ErrorReply) else dict(map(user_digest, users)),
    )


def user_digest(line: bytes) -> tuple[str, str]:
    """Return the name in a line of ACL LIST, and a digest that ignores the order of passwords and patterns."""
    own, *selectors = line.split(b" (")
    _, name, *rules = own.split(b" ")
    # The order of commands matters, and the sort is stable.
    rules.sort(key=lambda rule: b"" if rule.startswith((b"+", b"-")) else rule)
    text = b" ".join(rule for rule in (*rules, *selectors) if rule not in _IMPLIED_RULES)
    return name.decode(errors="backslashreplace"), hashlib.sha256(text).hexdigest()


def _unheard_nodes(node: ServerSample, known: Sequence[NodeView]) -> frozenset[Address]:
    overdue_ms = int(node.info.get("server_time_usec", 0)) // US_PER_MS - SILENCE_MAX_MS
    peers = [peer.address for peer in known if peer.flags & {"fail", "fail?"} or 0 < peer.ping_sent_ms < overdue_ms]
    links = node.numbered("slave").values()
    _require(links, ("ip", "port", "state"), ("lag",))
    silent = [link for link in links if link["state"] == "online" and int(link["lag"]) * MS_PER_S > SILENCE_MAX_MS]
    return frozenset([*peers, *(Address(link["ip"], int(link["port"])) for link in silent)])


def _has_open_bus(settings: dict[bytes, bytes], users: Reply) -> bool:
    lines = map(bytes.split, users if isinstance(users, list) else ())
    needs_no_login = any({b"on", b"nopass"} <= set(words) for words in lines if words[1] == b"default")
    has_password = not needs_no_login or bool(settings.get(b"masterauth"))
    # The password stands in for a missing secret.
    needs_secret = settings.get(b"cluster-secret-required") == b"yes"
    needs_tls = settings.get(b"tls-cluster") == b"yes" and settings.get(b"tls-allow-plain") != b"yes"
    return has_password and not needs_secret and not needs_tls


async def _cluster_failovers(server: ServerConnection, known: Sequence[NodeView]) -> list[Failover]:
    try:
        return parse_timeline(await server.call("CLUSTER", "TIMELINE"), {node.id: node.name for node in known})
    except ErrorReply:
        return []


async def ask_records(sentinel: ServerConnection, names: Sequence[str]) -> list[dict[str, str]]:
    """Return the shard configurations that a sentinel has of these groups, each with its `name`."""
    named = zip(names, await sentinel.call_all([("SENTINEL", "RECORD", name) for name in names]), strict=True)
    return [pairs(reply) | {"name": name} for name, reply in named if reply and not isinstance(reply, ErrorReply)]


async def _ask_sentinel(server: ServerConnection) -> SentinelSample:
    try:
        groups = [pairs(each) for each in await server.call("SENTINEL", "MASTERS")]
    except ErrorReply:
        return SentinelSample(server.address, info_fields(await server.call("INFO")), refused=["SENTINEL MASTERS"])
    names = [group["name"] for group in groups]
    replies = {
        asked: await server.call_all([("SENTINEL", asked, name) for name in names])
        for asked in ("CKQUORUM", "REPLICAS", "SENTINELS", "TIMELINE")
    }
    records = await ask_records(server, names)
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


def _durations(reply: Reply) -> dict[str, list[tuple[int, int]]]:
    histograms = {name.decode(): as_dict(histogram) for name, histogram in as_dict(reply).items()}
    levels = {name: as_dict(histogram[b"histogram_usec"]) for name, histogram in histograms.items()}
    return {name: [(int(us), int(calls)) for us, calls in each.items()] for name, each in levels.items() if each}


async def ask_cluster_nodes(server: ServerConnection) -> list[NodeView]:
    """Return the nodes that a node knows, itself included."""
    return parse_nodes(await server.call("CLUSTER", "NODES"), server.address)


async def ask_proxy(proxy: ServerConnection) -> ServerSample:
    # A login would wait for the primary, and so hide why the proxy has none.
    return ServerSample(proxy.address, info_fields(await proxy.call_without_login("PROXY", "INFO")))


async def ask_if_proxy(address: Address, options: Options) -> ServerSample | None:
    """Return the proxy at an address. None if it is another kind of server, or does not answer."""
    with suppress(*SERVER_ERRORS), parsing_replies():
        return await ask_proxy(ServerConnection(str(address), address, options=options))
    return None


async def ask_groups(
    sentinel: ServerConnection, subcommand: Literal["REPLICAS", "SENTINELS"]
) -> list[tuple[dict[str, str], list[dict[str, str]]]]:
    """Return the fields of each primary, with those of its replicas or of its other sentinels.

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
        return info_fields(await server.call("INFO", "replication", "keyspace", "persistence"))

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


async def ask_places(server: ServerConnection) -> dict[str, Place]:
    """Return the places of all nodes that a node knows, by their IDs. Empty if it refuses."""
    return {node.id: place_of(node.address.host, node.host_id, node.zone) for node in await _ask_shard_nodes(server)}


async def internal_address(server: ServerConnection) -> Address:
    """Return the address at which other nodes reach a node.

    It differs from the address of the connection if that leads to the node's `external-port`.
    """
    nodes = await _ask_shard_nodes(server)
    if outside := {node.id: node for node in nodes if node.endpoint == node.external_endpoint}:
        itself = outside.get((await server.call("CLUSTER", "MYID")).decode())
        if itself is not None:
            return Address(itself.address.host, int(info_fields(await server.call("INFO", "server"))["tcp_port"]))
    return server.address


async def meeting_addresses(server: ServerConnection) -> list[Address]:
    """Return the addresses of a node for CLUSTER MEET.

    Redis takes no host name there. Trivet does, which helps if the name is known only inside the cluster's network.
    With TLS on the bus, the name is also what the node's certificate has.
    """
    address = await internal_address(server)
    if address != server.address or (found := await server.runtime.resolve(address)) == [address]:
        return [address]
    tls, info = await server.call_all([("CONFIG", "GET", "tls-cluster"), ("INFO", "server")])
    has_tls = not isinstance(tls, ErrorReply) and as_dict(tls).get(b"tls-cluster") == b"yes"
    return [address] if has_tls and "trivet_version" in info_fields(checked(info)) else found


async def _ask_shard_nodes(server: ServerConnection) -> list[ShardNode]:
    (reply,) = await server.call_all([("CLUSTER", "SHARDS")])
    shards = [] if isinstance(reply, ErrorReply) else parse_shards(reply, server.address)
    return [node for shard in shards for node in shard.nodes]
