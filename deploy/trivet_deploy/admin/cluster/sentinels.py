"""Waits until sentinels watch a node. Before that they cannot promote it, or name it to clients."""

from collections.abc import Awaitable, Callable, Sequence

from trivet_client import ConnectionRejected, Options
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem, wait_until_none
from trivet_deploy.admin.queries.connection import UNREACHABLE, ServerConnection, describe, server_connections
from trivet_deploy.admin.queries.sampling import ask_groups
from trivet_deploy.model.info import pairs
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import info_fields

# Returns the sentinels that watch a node, and the options for connections to them. Raises as ServerConnection.call().
FindSentinels = Callable[[Address, Options], Awaitable[tuple[Sequence[Address], Options]]]


async def wait_until_watched(
    cluster: ClusterConnections, sentinels: Sequence[Address], options: Options, address: Address
) -> None:
    """Wait until all sentinels know a node in its present role. Warn about those that do not."""
    info = info_fields(await cluster.connection(address).call("INFO"))

    async def missing(server: ServerConnection) -> str:
        if info["role"] == "master":
            nodes = [pairs(each) for each in await server.call("SENTINEL", "MASTERS")]
        else:
            nodes = [each for _, replicas in await ask_groups(server, "REPLICAS") for each in replicas]
        # A sentinel learns the run ID from the node itself, so it can also log in there.
        if any(node["runid"] == info["run_id"] for node in nodes):
            return ""
        return "it needs `sentinel monitor-cluster`, and must be able to log in there"

    await _wait_for_each(cluster, sentinels, options, missing, f"may not watch {address}")


async def wait_until_dropped(
    cluster: ClusterConnections, sentinels: Sequence[Address], options: Options, shard_ids: Sequence[str]
) -> None:
    """Wait until no sentinel watches a shard with one of these IDs. Warn about those that still do."""
    endings = tuple(f"-{shard_id[:8]}" for shard_id in shard_ids)

    async def remaining(server: ServerConnection) -> str:
        names = [pairs(each)["name"] for each in await server.call("SENTINEL", "MASTERS")]
        return next((f"SENTINEL REMOVE {name} ends that" for name in names if name.endswith(endings)), "")

    await _wait_for_each(cluster, sentinels, options, remaining, "may still watch the lost shard")


async def _wait_for_each(
    cluster: ClusterConnections,
    sentinels: Sequence[Address],
    options: Options,
    find_problem: Callable[[ServerConnection], Awaitable[str]],
    risk: str,
) -> None:
    async def wait_for(sentinel: ServerConnection) -> None:
        try:
            if await find_problem(sentinel):
                await wait_until_none(lambda: find_problem(sentinel), runtime=cluster.runtime)
        except (*UNREACHABLE, ErrorReply, ConnectionRejected, ClusterProblem) as error:
            cluster.warn(f"sentinel {sentinel.address} {risk}: {describe(error)}")

    named = [(str(each), each) for each in sentinels]
    async with (
        server_connections(named, options, cluster.runtime) as servers,
        cluster.runtime.open_nursery() as nursery,
    ):
        for sentinel in servers:
            nursery.start_soon(wait_for, sentinel)
