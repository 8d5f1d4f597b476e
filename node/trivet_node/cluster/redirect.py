"""Decides whether this node may run a command on given keys, or where to redirect the client.

(Redis: getNodeByQuery, clusterRedirectClient. Redis Cluster specification, "MOVED Redirection".)
"""

from mypy_extensions import i64

from trivet_node.clients.client import CLUSTER_ASKING, CLUSTER_READONLY, Client
from trivet_node.cluster.endpoint import client_endpoint
from trivet_node.cluster.nodes import ClusterNode
from trivet_node.cluster.state import ClusterState
from trivet_node.command import ASKING, MAY_REPLICATE, WRITE, Command
from trivet_node.values.progress import PROGRESS
from trivet_wire import errors
from trivet_wire.slots import key_slot


def redirection(
    state: ClusterState, client: Client, keys: list[bytes], flags: i64, migrates: bool = False
) -> bytes | None:
    """Return the error for a command or transaction on `keys`, or None if it may run on this node.

    `flags` are those of the command, `migrates` is whether it is MIGRATE.
    """
    if not keys:
        return None
    slot = key_slot(keys[0])
    unserved = _slot_error(state, client, slot, keys)
    owner = state.table.owners[slot]
    if owner is None or unserved is not None:
        return unserved
    writes = flags & WRITE != 0
    if not state.healthy and (writes or not state.options.allow_reads_when_down):
        return errors.CLUSTER_DOWN_READ_ONLY if state.options.allow_reads_when_down else errors.CLUSTER_DOWN
    if _is_importing(state, slot) and (migrates or _is_asking(client, flags)):
        return None if migrates else _importing_slot_error(client, keys)
    if owner.id != state.myself.id and (writes or not _may_read(state, client, owner)):
        return moved(state, client, slot, owner)
    is_migrating = slot in state.table.migrating and not migrates
    return _migrating_slot_error(state, client, slot, keys, flags) if is_migrating else None


def database_refusal(
    state: ClusterState, client: Client, keys: list[bytes], command: Command, arguments: list[bytes]
) -> bytes | None:
    """Return the error for a request that reaches into another database while the slot of `keys` moves key by key.

    redirection() sees only the client's database. And the mover goes through the databases one by one, so a key that
    enters an emptied one would vanish with the slot.
    """
    if not keys or not (state.table.migrating or state.table.importing):
        return None
    slot = key_slot(keys[0])
    if slot not in state.table.migrating and not _is_importing(state, slot):
        return None
    named = _named_databases(command, arguments)
    if command.name == "exec":
        named = [index for queued in client.queued for index in _named_databases(queued.command, queued.arguments)]
    own = b"%d" % client.database.index
    return errors.TRY_AGAIN if any(index != own for index in named) else None


def _named_databases(command: Command, arguments: list[bytes]) -> list[bytes]:
    if command.name == "copy":
        return [arguments[at + 1] for at in range(3, len(arguments) - 1) if arguments[at].upper() == b"DB"]
    return arguments[-1:] if command.name in ("move", "select") else []


def copy_for_redirection(state: ClusterState) -> ClusterState:
    """Return a state for which redirection() keeps refusing the same requests as now, whatever the node learns."""
    myself = ClusterNode(state.myself.id, state.myself.flags)
    myself.primary_id = state.myself.primary_id
    copy = ClusterState(state.options, state.random, myself)
    copy.healthy = state.healthy
    copy.table.owners = state.table.owners.copy()
    copy.table.migrating = state.table.migrating.copy()
    copy.table.importing = state.table.importing.copy()
    return copy


def channel_redirection(state: ClusterState, client: Client, channels: list[bytes]) -> bytes | None:
    """Return the error for a command on shard channels, or None if it may run on this node.

    The primary and the replicas of a slot all serve its channels.
    """
    if not channels:
        return None
    slot = key_slot(channels[0])
    unserved = _slot_error(state, client, slot, channels)
    owner = state.table.owners[slot]
    if owner is None or unserved is not None:
        return unserved
    if not state.healthy and not state.options.allow_pubsubshard_when_down:
        return errors.CLUSTER_DOWN
    is_served = _serves_channels_of(state, slot) or (_is_importing(state, slot) and _is_asking(client, 0))
    return None if is_served else moved(state, client, slot, owner)


def _serves_channels_of(state: ClusterState, slot: i64) -> bool:
    """Return whether a slot belongs to this node's shard."""
    owner = state.table.owners[slot]
    return owner is not None and owner is state.shard_primary(state.myself)


def _unowned_slot_error(state: ClusterState, client: Client, slot: i64) -> bytes:
    """A node that has left its cluster sends the clients that still come to the last owner."""
    former = state.former_owners[slot] if state.former_owners else None
    return errors.CLUSTER_DOWN_UNBOUND if former is None else moved(state, client, slot, former)


def _slot_error(state: ClusterState, client: Client, slot: i64, names: list[bytes]) -> bytes | None:
    """Return the error if `slot` has no owner or `names` are in different slots, else None.

    With very many names, the node serves the bus meanwhile. So read the slot's owner only afterwards.
    """
    is_mixed = _has_other_slot(names, slot)
    if state.table.owners[slot] is None:
        return _unowned_slot_error(state, client, slot)
    return errors.CROSS_SLOT if is_mixed else None


def _has_other_slot(names: list[bytes], slot: i64) -> bool:
    """Return whether a name after the first one is not in `slot`."""
    count: i64 = len(names)
    for index in range(1, count):
        PROGRESS.step()
        if key_slot(names[index]) != slot:
            return True
    return False


def _is_importing(state: ClusterState, slot: i64) -> bool:
    """Return whether this node imports a slot. A replica only knows the open slots of its primary."""
    return slot in state.table.importing and state.myself.is_primary()


def _is_asking(client: Client, flags: i64) -> bool:
    """Return whether a request may use a slot that this node imports: after ASKING, and RESTORE-ASKING at any time."""
    return client.flags & CLUSTER_ASKING != 0 or flags & ASKING != 0


def _migrating_slot_error(
    state: ClusterState, client: Client, slot: i64, keys: list[bytes], flags: i64
) -> bytes | None:
    """Return the error for keys of a slot that this node or its primary exports. The target has the missing ones."""
    missing = _count_missing(client, keys)
    if (missing != 0 or flags & (WRITE | MAY_REPLICATE) != 0) and state.key_moves.has_doubt(
        client.database.index, keys
    ):
        return b"TRYAGAIN The target of the slot has not yet deleted its copy of the key"
    if missing == 0:
        return None
    if missing < len(keys):
        return errors.TRY_AGAIN
    endpoint = client_endpoint(state.table.migrating[int(slot)], client, state.options)
    return errors.ask(int(slot), endpoint.host or "", endpoint.port)


def _importing_slot_error(client: Client, keys: list[bytes]) -> bytes | None:
    """Return the error for keys of a slot that this node imports, after ASKING. One key may be new, several not."""
    has_several = any(key != keys[0] for key in keys)
    return errors.TRY_AGAIN if has_several and _count_missing(client, keys) != 0 else None


def _count_missing(client: Client, keys: list[bytes]) -> int:
    database = client.database
    return sum([1 for key in keys if database.find_raw(key) is None or database.shows_as_expired(key)])


def blocked_redirection(state: ClusterState, client: Client, keys: list[bytes], flags: i64) -> bytes | None:
    """Return the error for a client that is blocked on `keys`, or None if it may keep waiting.

    It keeps waiting while the slot moves.
    """
    if not state.healthy and not state.former_owners:
        # No client can write the key, so the wait would not end.
        return errors.CLUSTER_DOWN
    slot = key_slot(keys[0])
    owner = state.table.owners[slot]
    if owner is None:
        return _unowned_slot_error(state, client, slot)
    if owner is state.myself or _is_importing(state, slot):
        return None
    return None if flags & WRITE == 0 and _may_read(state, client, owner) else moved(state, client, slot, owner)


def _may_read(state: ClusterState, client: Client, owner: ClusterNode) -> bool:
    return client.flags & CLUSTER_READONLY != 0 and state.myself.primary_id == owner.id


def moved(state: ClusterState, client: Client, slot: i64, owner: ClusterNode) -> bytes:
    """Return the MOVED error that names a slot's owner."""
    endpoint = client_endpoint(owner, client, state.options)
    return errors.moved(int(slot), endpoint.host or "", endpoint.port)
