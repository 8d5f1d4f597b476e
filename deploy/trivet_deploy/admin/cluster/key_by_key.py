"""Moves slots by CLUSTER SETSLOT and MIGRATE, for nodes without atomic migration.

While a slot moves, clients reach its keys on both nodes by ASK redirections. find_half_moves() finds the slots that an
interrupted process has left in this state.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from trivet_deploy.admin.cluster.atomic import MoveFailed
from trivet_deploy.admin.cluster.plan import Move
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem, ClusterView
from trivet_deploy.admin.queries.connection import UNREACHABLE, ServerConnection, describe
from trivet_deploy.admin.queries.sampling import ask_cluster_nodes, ask_node, internal_address
from trivet_wire.addresses import Address, can_pass_on
from trivet_wire.connection import Argument, ErrorReply, Reply
from trivet_wire.reply_parsing import as_dict
from trivet_wire.reply_reader import checked

_SLOTS_AT_ONCE: Final = 100
_JOIN_TIMEOUT_S: Final = 10.0
_POLL_INTERVAL_S: Final = 0.1


async def move_slots(
    cluster: ClusterConnections, view: ClusterView, move: Move, report: Callable[[float], None]
) -> None:
    """Move slots, and report the finished fraction. Raises MoveFailed."""
    source, target = (cluster.connection(view.nodes[node].address) for node in (move.source, move.target))
    done = 0
    try:
        await _wait_until_serving(cluster, target)
        address = await internal_address(target)
        if not can_pass_on(address, source.address):
            hosts = {node.id: node.address.host for node in await ask_cluster_nodes(source)}
            if move.target not in hosts:
                raise MoveFailed(f"{source.address} does not know {target.address}")
            address = Address(hosts[move.target], address.port)
        counts = await _call_all(source, [("CLUSTER", "COUNTKEYSINSLOT", slot) for slot in move.slots])
        for slots in _groups(move.slots, counts, cluster.keys_at_once):
            await _set_slots(target, slots, "IMPORTING", move.source)
            await _set_slots(source, slots, "MIGRATING", move.target)
            for database in range(await _database_count(source)):
                migrate = _migrate_request(cluster, address, database)
                await _move_keys(source, slots, database, migrate, cluster.keys_at_once)
            # The target comes first, so that the slots always have an owner.
            await _set_slots(target, slots, "NODE", move.target)
            await _set_slots(source, slots, "NODE", move.target)
            done += len(slots)
            report(done / len(move.slots))
    except (*UNREACHABLE, ErrorReply) as error:
        raise MoveFailed(describe(error)) from error


async def _wait_until_serving(cluster: ClusterConnections, target: ServerConnection) -> None:
    """A redis-server refuses keys for up to five seconds after it has joined, also those of redirected clients.

    If it stays down for another reason, the move reports its error.
    """
    deadline_s = cluster.runtime.now_s() + _JOIN_TIMEOUT_S
    while (await ask_node(target, "server")).is_cluster_down and cluster.runtime.now_s() < deadline_s:
        await cluster.runtime.sleep(_POLL_INTERVAL_S)


def _groups(slots: Sequence[int], counts: Sequence[int], keys_at_once: int) -> Iterator[list[int]]:
    """Yield slots that move together. While a slot moves, some requests for several keys fail with TRYAGAIN.

    So slots with many keys move alone.
    """
    group: list[int] = []
    keys = 0
    for slot, count in zip(slots, counts, strict=True):
        if group and (keys + count > keys_at_once or len(group) == _SLOTS_AT_ONCE):
            yield group
            group, keys = [], 0
        group.append(slot)
        keys += count
    yield group


async def _set_slots(server: ServerConnection, slots: Sequence[int], state: str, *node_id: str) -> None:
    await _call_all(server, [("CLUSTER", "SETSLOT", slot, state, *node_id) for slot in slots])


async def _move_keys(
    source: ServerConnection, slots: Sequence[int], database: int, migrate: Sequence[Argument], keys_at_once: int
) -> None:
    """Move all keys of some slots in one database."""
    left = slots
    while left:
        requests = [("CLUSTER", "GETKEYSINSLOT", slot, keys_at_once) for slot in left]
        found = dict(zip(left, await _call_all(source, requests, database), strict=True))
        left = [slot for slot, keys in found.items() if keys]
        # The keys of one request must be in one slot.
        await _call_all(source, [[*migrate, *found[slot]] for slot in left], database)


def _migrate_request(cluster: ClusterConnections, address: Address, database: int) -> list[Argument]:
    options, timeout_ms = cluster.options, cluster.migrate_timeout_ms
    credentials: list[Argument] = []
    if options.password is not None:
        credentials = ["AUTH2", options.username or "default", options.password]
    # If a key is on both nodes, clients have used that of the source.
    return ["MIGRATE", address.host, address.port, "", database, timeout_ms, "REPLACE", *credentials, "KEYS"]


async def _call_all(server: ServerConnection, requests: Sequence[Sequence[Argument]], database: int = 0) -> list[Reply]:
    """Return the replies to commands in a numbered database. Raises the first ErrorReply."""
    if database:
        requests = [("SELECT", database), *requests, ("SELECT", 0)]
    replies = [checked(reply) for reply in await server.call_all(requests)]
    return replies[1:-1] if database else replies


async def _database_count(server: ServerConnection) -> int:
    """Return the number of databases: 1, except in a cluster of Trivet or Valkey nodes with `cluster-databases`."""
    setting = as_dict(await server.call("CONFIG", "GET", "cluster-databases"))
    return int(next(iter(setting.values()), 1))


async def find_half_moves(cluster: ClusterConnections, view: ClusterView) -> list[Move]:
    """Return the moves that were interrupted, with the target "" if no key has moved. Raises ClusterProblem."""
    slots = sorted(view.open_slots)
    targets = {slot: _asked_targets(view, slot) for slot in slots}
    for node in view.primaries if slots else ():
        server = cluster.connection(node.address)
        for database in range(await _database_count(server)):
            requests = [("CLUSTER", "COUNTKEYSINSLOT", slot) for slot in slots]
            for slot, count in zip(slots, await _call_all(server, requests, database), strict=True):
                if count and node.id != view.owners[slot]:
                    targets[slot].add(node.id)
    moves: dict[tuple[str, str], list[int]] = {}
    for slot, found in targets.items():
        if len(found) > 1:
            names = " and ".join(sorted(view.name(node_id) for node_id in found))
            entry = view.name(view.owners[slot])
            raise ClusterProblem(f"slot {slot} has keys on {names}. `redis-cli --cluster fix {entry}` merges them")
        moves.setdefault((view.owners[slot], found.pop() if found else ""), []).append(slot)
    return [Move(source, target, tuple(slots)) for (source, target), slots in moves.items()]


def _asked_targets(view: ClusterView, slot: int) -> set[str]:
    """Return the node to which the owner redirects clients by ASK, if any. Keys can appear there at any time."""
    target = view.primary_of(view.open_slots[slot])
    return {node.id for node in view.primaries if node.id == target and target != view.owners[slot]}


async def finish_half_move(cluster: ClusterConnections, view: ClusterView, move: Move) -> None:
    """Move the rest of the keys, or end the move if there is no target. Raises MoveFailed."""
    if move.target:
        await move_slots(cluster, view, move, lambda _: None)
        return
    try:
        for node in view.primaries:
            await _set_slots(cluster.connection(node.address), move.slots, "STABLE")
    except (*UNREACHABLE, ErrorReply) as error:
        raise MoveFailed(describe(error)) from error
