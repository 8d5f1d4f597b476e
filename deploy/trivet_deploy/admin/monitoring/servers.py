"""Finds all nodes and sentinels of a cluster, or of a primary with its replicas, through one of them."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Final

import attrs
import trio

from trivet_client import Options, open_connection
from trivet_deploy.admin.queries.connection import (
    SERVER_ERRORS,
    UNREACHABLE,
    ConnectionPool,
    ServerConnection,
    parsing_replies,
)
from trivet_deploy.admin.queries.sampling import ask_cluster_nodes, ask_groups, ask_info, internal_address
from trivet_deploy.model.info import member_addresses, watched_primary
from trivet_deploy.model.sample import FleetSample, NodeSample, SentinelSample, ServerSample
from trivet_wire import sentinel_endpoints
from trivet_wire.addresses import Address, parse_address
from trivet_wire.pushes import HELLO_CHANNEL
from trivet_wire.reply_parsing import entry_fields, info_fields

# Each sentinel publishes a hello message every two seconds. A busy one is late, or skips one.
_HELLO_TIMEOUT_S: Final = 5.0


@attrs.frozen
class Servers:
    """The addresses of nodes and sentinels, also of those that have failed, in order."""

    nodes: tuple[Address, ...] = ()
    sentinels: tuple[Address, ...] = ()
    # The nodes that no cluster and no sentinel lists. A search misses such a node while its link is down.
    unlisted: frozenset[Address] = frozenset()


async def find_servers(entry: Address, options: Options, known_sentinels: Sequence[Address] = ()) -> Servers:
    """Return all servers that belong to the node or sentinel at `entry`. Raises one of SERVER_ERRORS.

    A node does not know its sentinels. Without `known_sentinels`, this waits up to 5 s for a message from one.
    """
    with parsing_replies():
        async with ConnectionPool(options) as pool:
            return await _find_servers(pool, entry, options, known_sentinels)


async def find_nodes(entry: Address, options: Options, known_sentinels: Sequence[Address] = ()) -> list[Address] | None:
    """Return the nodes that belong to the node at `entry`, also failed ones. None if it is a sentinel.

    In a cluster, this does not wait for a sentinel. Raises one of SERVER_ERRORS.
    """
    with parsing_replies():
        async with ConnectionPool(options) as pool:
            info = (await ask_info(pool.get(entry))).info
            if "sentinel_masters" in info:
                return None
            if info.get("cluster_enabled") == "1":
                return sorted(await _cluster_nodes(pool.get(entry)))
            nodes = set((await _find_servers(pool, entry, options, known_sentinels)).nodes)
            # While no sentinel answers, only the shard configuration has a member that is down.
            members = set(map(parse_address, member_addresses(info)))
            return sorted(nodes | members if len(nodes) < len(members) else nodes)


def search_order(sample: FleetSample, entry: Address, is_entry_sentinel: bool) -> list[Address]:
    """Return the servers that answer, beginning with the best one through which to find all servers again.

    Usually that is a primary with slots or replicas, because a node that has left the system knows only itself.
    Outside a cluster, the user's `entry` can know more: no primary knows a replica without a link, or the other groups
    of a sentinel.
    """
    addresses = {node.address for node in sample.nodes}

    def node_rank(node: NodeSample) -> tuple[bool, ...]:
        has_replicas, has_keys = bool(node.numbered("slave")), bool(node.numbered("db"))
        return bool(node.slots), node.is_primary, has_replicas, has_keys, node.address == entry

    def sentinel_rank(sentinel: SentinelSample) -> tuple[int, bool]:
        watched = {watched_primary(group) for group in sentinel.numbered("master").values()}
        return len(watched & addresses), sentinel.address == entry

    nodes = sorted(sample.nodes, key=node_rank, reverse=True)
    sentinels = sorted((each for each in sample.sentinels if each.numbered("master")), key=sentinel_rank, reverse=True)
    preferred: Sequence[ServerSample]
    if any(node.view for node in nodes):
        preferred = ()
    elif is_entry_sentinel:
        preferred = sentinels
    else:
        answering = {node.address for node in nodes if not node.problem}
        preferred = [node for node in nodes if node.address == entry and node.followed in answering]
    return list(dict.fromkeys(each.address for each in (*preferred, *nodes, *sentinels) if not each.problem))


async def _find_servers(
    pool: ConnectionPool, entry: Address, options: Options, known_sentinels: Sequence[Address]
) -> Servers:
    server = pool.get(entry)
    info = info_fields(await server.call("INFO", "server"))
    # Valkey has the second name.
    mode = info.get("redis_mode") or info.get("server_mode")
    if mode == "sentinel":
        groups, sentinels = await _ask_sentinel(server)
        return _in_order(set().union(*groups), sentinels)
    is_cluster = mode == "cluster"
    chain = [] if is_cluster else await _chain_to_primary(pool, entry)
    nodes = await _cluster_nodes(server) if is_cluster else _nodes_along(chain)
    # Sentinels do not know a replica of a replica, or one that has never reached its primary.
    for address in [node.address for node in chain if node.info] or [entry]:
        with suppress(*SERVER_ERRORS), parsing_replies():
            if not known_sentinels:
                is_outside = is_cluster and await internal_address(server) != entry
                known_sentinels = await _hear_sentinel(pool.get(address), options, is_outside)
    for address in known_sentinels:
        with suppress(*SERVER_ERRORS), parsing_replies():
            groups, sentinels = await _ask_sentinel(pool.get(address))
            # Sentinels also remember replicas that have failed. They can watch other primaries, too.
            own = {node: run_id for group in groups if nodes & group.keys() for node, run_id in group.items()}
            if own and not is_cluster:
                is_direct = len(chain) == 1 or (len(chain) == 2 and chain[0].is_linked)
                nodes = set(own) if is_direct or info.get("run_id") in own.values() else {*own, entry}
            return _in_order(nodes, sentinels, () if is_cluster else nodes - own.keys())
    if not is_cluster:
        await _add_chained_replicas(pool, nodes)
    return _in_order(nodes, set(known_sentinels), () if is_cluster else nodes)


def _in_order(nodes: set[Address], sentinels: set[Address], unlisted: Iterable[Address] = ()) -> Servers:
    return Servers(tuple(sorted(nodes)), tuple(sorted(sentinels)), frozenset(unlisted))


async def _ask_sentinel(sentinel: ServerConnection) -> tuple[list[dict[Address, str]], set[Address]]:
    """Return the run IDs of each primary and its replicas, and all sentinels."""
    groups = [
        {_address(each): each.get("runid", "") for each in (primary, *replicas)}
        for primary, replicas in await ask_groups(sentinel, "REPLICAS")
    ]
    others = {_address(each) for _, known in await ask_groups(sentinel, "SENTINELS") for each in known}
    return groups, {sentinel.address, *others}


def _address(fields: dict[str, str]) -> Address:
    return Address(fields["ip"], int(fields["port"]))


async def _cluster_nodes(node: ServerConnection) -> set[Address]:
    known = await ask_cluster_nodes(node)
    return {each.address for each in known if each.is_member}


async def _chain_to_primary(pool: ConnectionPool, entry: Address) -> list[NodeSample]:
    """Return a node outside a cluster, the node that it follows, and so on. One that does not answer has no `info`."""
    chain = [await ask_info(pool.get(entry), "replication")]
    while (address := chain[-1].followed) and all(node.address != address for node in chain):
        try:
            chain.append(await ask_info(pool.get(address), "replication"))
        except SERVER_ERRORS:
            chain.append(NodeSample(address))
    return chain


def _nodes_along(chain: Sequence[NodeSample]) -> set[Address]:
    """Return the nodes of a chain and their replicas."""
    nodes = {chain[-1].address, *(replica for node in chain for replica in _replicas(node))}
    for node, followed in pairwise(chain):
        # The followed node lists a connected replica, maybe under another address, which must not count as a copy.
        if not (followed.info and (node.is_linked or node.info.get("master_sync_in_progress") == "1")):
            nodes.add(node.address)
    return nodes


async def _add_chained_replicas(pool: ConnectionPool, nodes: set[Address]) -> None:
    async def visit(address: Address) -> None:
        with suppress(*SERVER_ERRORS), parsing_replies():
            for replica in set(_replicas(await ask_info(pool.get(address), "replication"))) - nodes:
                nodes.add(replica)
                nursery.start_soon(visit, replica)

    async with trio.open_nursery() as nursery:
        for address in nodes:
            nursery.start_soon(visit, address)


def _replicas(primary: NodeSample) -> list[Address]:
    """Return the connected replicas, and one that keeps its own data instead. That one's INFO names the remedy."""
    waiting = [entry_fields(primary.info["waiting_replica"])] if "waiting_replica" in primary.info else []
    return [_address(entry) for entry in (*primary.numbered("slave").values(), *waiting)]


async def is_watched(node: ServerConnection) -> bool:
    """Return whether a sentinel is connected to a node."""
    _, subscribers = await node.call("PUBSUB", "NUMSUB", HELLO_CHANNEL)
    # With a change of role, a sentinel kills all subscribers, but keeps the connection for its commands.
    # CLIENT LIST is slow with many clients, so only a node that has run CLIENT KILL gets it.
    if not subscribers and "client|kill" in (await ask_info(node, "commandstats")).commands:
        return b" name=sentinel-" in await node.call("CLIENT", "LIST")
    return bool(subscribers)


async def _hear_sentinel(node: ServerConnection, options: Options, is_outside: bool = False) -> list[Address]:
    """Return the first sentinel that announces itself on a node. Without any, return an empty list.

    `is_outside` the cluster's network, wait for an external endpoint. If none comes, return all sentinels heard.
    """
    if not await is_watched(node):
        return []
    # A sentinel that promotes or demotes the node closes the connections of its clients.
    with suppress(*UNREACHABLE):
        return await _listen_for_hello(node.address, options, is_outside)
    return await _listen_for_hello(node.address, options, is_outside)


async def _listen_for_hello(node: Address, options: Options, is_outside: bool) -> list[Address]:
    # A synchronous primary that waits for its members holds all messages back, except hellos to a RESP2 subscriber.
    connection = await open_connection(node, attrs.evolve(options, protocol=2))
    try:
        await connection.call("SUBSCRIBE", HELLO_CHANNEL)
        heard: set[Address] = set()
        with trio.move_on_after(_HELLO_TIMEOUT_S):
            while is_outside or not heard:
                _, _, message = await connection.receive()
                if is_outside and (endpoint := sentinel_endpoints.decode(message)):
                    return [endpoint[1]]
                # A hello continues with the ID, the epoch, and the primary. The channel also has other messages.
                with suppress(ValueError):
                    host, port = message.decode().split(",")[:2]
                    heard.add(Address(host, int(port)))
        return sorted(heard)
    finally:
        await connection.close()
