"""Finds all nodes and sentinels of a cluster, or of a primary with its replicas, through one of them."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import attrs
import trio

from trivet_client import Options, open_connection
from trivet_deploy.admin.queries.connection import (
    SERVER_ERRORS,
    ServerConnection,
    parsing_replies,
    server_connections,
)
from trivet_deploy.admin.queries.sampling import ask_cluster_nodes, ask_groups, ask_info, internal_address
from trivet_deploy.model.sample import NodeSample
from trivet_wire import sentinel_endpoints
from trivet_wire.addresses import Address
from trivet_wire.pushes import HELLO_CHANNEL
from trivet_wire.reply_parsing import info_fields

# Each sentinel publishes a hello message every two seconds. A busy one is late, or skips one.
_HELLO_TIMEOUT_S: Final = 5.0


@attrs.frozen
class Servers:
    """The addresses of nodes and sentinels, also of those that have failed, in order."""

    nodes: tuple[Address, ...] = ()
    sentinels: tuple[Address, ...] = ()


async def find_servers(entry: Address, options: Options, known_sentinels: Sequence[Address] = ()) -> Servers:
    """Return all servers that belong to the node or sentinel at `entry`. Raises one of SERVER_ERRORS.

    A node does not know its sentinels. Without `known_sentinels`, this waits up to 5 s for a message from one.
    """
    with parsing_replies():
        return await _find_servers(entry, options, known_sentinels)


async def _find_servers(entry: Address, options: Options, known_sentinels: Sequence[Address]) -> Servers:
    async with server_connections([(str(entry), entry)], options) as [server]:
        info = info_fields(await server.call("INFO", "server"))
        # Valkey has the second name.
        mode = info.get("redis_mode") or info.get("server_mode")
        if mode == "sentinel":
            groups, sentinels = await _ask_sentinel(server)
            return _in_order(set().union(*groups), sentinels)
        is_cluster = mode == "cluster"
        nodes = await (_cluster_nodes(server) if is_cluster else _replication_nodes(server, options))
        with suppress(*SERVER_ERRORS), parsing_replies():
            if not known_sentinels:
                is_outside = is_cluster and await internal_address(server) != entry
                known_sentinels = await _hear_sentinel(server, options, is_outside)
    for address in known_sentinels:
        async with server_connections([(str(address), address)], options) as [sentinel]:
            with suppress(*SERVER_ERRORS), parsing_replies():
                groups, sentinels = await _ask_sentinel(sentinel)
                # Sentinels also remember replicas that have failed. They can watch other primaries, too.
                own = [] if is_cluster else [group for group in groups if group & nodes]
                return _in_order(set().union(*own) or nodes, sentinels)
    return _in_order(nodes, set(known_sentinels))


def _in_order(nodes: set[Address], sentinels: set[Address]) -> Servers:
    return Servers(tuple(sorted(nodes)), tuple(sorted(sentinels)))


async def _ask_sentinel(sentinel: ServerConnection) -> tuple[list[set[Address]], set[Address]]:
    """Return each primary with its replicas, and all sentinels."""
    groups = [set(map(_address, (primary, *replicas))) for primary, replicas in await ask_groups(sentinel, "REPLICAS")]
    others = {_address(each) for _, known in await ask_groups(sentinel, "SENTINELS") for each in known}
    return groups, {sentinel.address, *others}


def _address(fields: dict[str, str]) -> Address:
    return Address(fields["ip"], int(fields["port"]))


async def _cluster_nodes(node: ServerConnection) -> set[Address]:
    known = await ask_cluster_nodes(node)
    return {each.address for each in known if each.is_member}


async def _replication_nodes(node: ServerConnection, options: Options) -> set[Address]:
    """Return a node outside a cluster with its primary and the replicas."""
    itself = await ask_info(node, "replication")
    if (address := itself.followed) is None:
        return {node.address, *_replicas(itself)}
    async with server_connections([(str(address), address)], options) as [primary]:
        try:
            return {address, *_replicas(await ask_info(primary, "replication"))}
        except SERVER_ERRORS:
            return {address, node.address}


def _replicas(primary: NodeSample) -> list[Address]:
    return [_address(entry) for entry in primary.numbered("slave").values()]


async def _hear_sentinel(node: ServerConnection, options: Options, is_outside: bool = False) -> list[Address]:
    """Return the first sentinel that announces itself on a node. Without any, return an empty list.

    `is_outside` the cluster's network, wait for an external endpoint. If none comes, return all sentinels heard.
    """
    _, subscribers = await node.call("PUBSUB", "NUMSUB", HELLO_CHANNEL)
    if not subscribers:
        return []
    connection = await open_connection(node.address, options)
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
