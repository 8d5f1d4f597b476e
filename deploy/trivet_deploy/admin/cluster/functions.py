"""Copies libraries of functions to the primaries that get slots. They belong to no slot, so they do not move."""

from collections.abc import Mapping

from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import as_dict


async def ask_libraries(cluster: ClusterConnections, address: Address) -> dict[str, bytes]:
    """Return the code of a node's libraries by name. If the node refuses, tell the user, and return none."""
    try:
        reply = await cluster.connection(address).call("FUNCTION", "LIST", "WITHCODE")
    except ErrorReply as error:
        cluster.warn(f"the functions of {address} are not compared: {error}")
        return {}
    return {each[b"library_name"].decode(): each[b"library_code"] for each in map(as_dict, reply)}


async def load(cluster: ClusterConnections, address: Address, libraries: Mapping[str, bytes]) -> None:
    """Load libraries that a primary lacks. Raises ClusterProblem if one conflicts with its own, or ErrorReply."""
    for name, code in libraries.items():
        try:
            await cluster.connection(address).call("FUNCTION", "LOAD", code)
        except ErrorReply as error:
            if "already exists" not in str(error):
                raise
            raise ClusterProblem(f"{address} cannot load the library {name}: {error}") from error


async def copy_missing(cluster: ClusterConnections, source: Address, target: Address) -> None:
    """Give the target of a move the source's libraries. It keeps its own versions. Raises as load() does."""
    needed = await ask_libraries(cluster, source)
    present = await ask_libraries(cluster, target) if needed else {}
    for name, code in needed.items():
        if name not in present:
            await load(cluster, target, {name: code})
            cluster.notify(f"{target} has got the library {name}")
        elif present[name] != code:
            cluster.warn(f"{source} and {target} have different versions of the library {name}")
