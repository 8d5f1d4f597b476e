"""CLUSTER MIGRATESLOTS, GETSLOTMIGRATIONS and CANCELSLOTMIGRATIONS, as in Valkey 9.

CLUSTER SYNCSLOTS is for nodes only. The source of a migration sends it to the target, and the target to its replicas.
"""

from typing import Final

from trivet_node.clients.client import CLOSE_AFTER_REPLY, PRIMARY, Client
from trivet_node.cluster.key_moves import Fence
from trivet_node.cluster.nodes import ID_LENGTH, ClusterNode
from trivet_node.cluster.slot_migration import SUCCESS, Import, Migration, new_name
from trivet_node.cluster.slots import range_of_slots, slot_flags, slots_in, slots_of_ranges
from trivet_node.cluster.state import ClusterState
from trivet_node.command import ADMIN, MAY_REPLICATE, NO_ASYNC_LOADING, NO_MULTI, NOSCRIPT, STALE, Command, CommandError
from trivet_node.commands.arguments import integer, option, parse_slot
from trivet_node.commands.cluster.lookup import as_text, cluster_state
from trivet_node.keyspace.slot_migration import drop_slots
from trivet_node.server.cluster import commit
from trivet_node.server.slot_migration import exports, fencing, imports
from trivet_node.server.state import Server
from trivet_node.values.strings import parse_integer
from trivet_wire import errors
from trivet_wire.host.steps import declare_step
from trivet_wire.units import MS_PER_S

_UNKNOWN_MIGRATION: Final = b"ERR No such slot migration"

_KEYS_STAGED: Final = declare_step("slot move: the target has staged keys")
_EPOCH_RESERVED: Final = declare_step("slot move: the target has reserved an epoch")
_CLAIM_MADE: Final = declare_step("slot move: the target has the keys on disk, and is about to save its claim")
_CLAIM_ANNOUNCED: Final = declare_step("slot move: the target has announced its claim, which its replicas lack")
_CLAIM_FOLLOWED: Final = declare_step("slot move: a replica of the target has the end of the import")


def migrate_slots(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER MIGRATESLOTS SLOTSRANGE start end [start end ...] NODE id [SLOTSRANGE ... NODE id ...]."""
    state = cluster_state(server)
    _check_can_migrate(state)
    migrations: list[Migration] = []
    position = 2
    while position < len(arguments):
        position = _parse_migration(server, state, arguments, position, migrations)
    for migration in migrations:
        exports.start(server, migration)
    client.reply.ok()


def _check_can_migrate(state: ClusterState) -> None:
    """Raise CommandError if this node can take part in no migration. CLUSTER SETSLOT excludes atomic migrations."""
    if not state.myself.is_primary():
        raise CommandError(b"ERR Slot migration can only be used on primary nodes.")
    if state.table.importing:
        raise CommandError(b"ERR Slots are being manually imported")
    if state.table.migrating:
        raise CommandError(b"ERR Slots are being manually migrated")


def _parse_migration(
    server: Server, state: ClusterState, arguments: list[bytes], position: int, migrations: list[Migration]
) -> int:
    """Add the migration whose arguments begin at `position`. Return the position after them."""
    if option(arguments[position]) != b"SLOTSRANGE":
        raise CommandError(errors.SYNTAX)
    ranges, position = _parse_ranges(state, arguments, position + 1)
    migration = Migration("", ranges, state.myself.id, "", server.monotonic_ms)
    if migration.slots & ~state.myself.slots:
        raise CommandError(b"ERR Slots are not served by this node.")
    for export in server.slot_exports:
        busy = export.migration.slots & migration.slots
        if busy:
            raise CommandError(b"ERR I am already migrating slot %d." % slots_in(busy)[0])
    if any(other.slots & migration.slots for other in migrations):
        raise CommandError(b"ERR Slot ranges in migrations overlap")
    if position + 1 >= len(arguments) or option(arguments[position]) != b"NODE":
        raise CommandError(errors.SYNTAX)
    target = _find_target(state, arguments[position + 1])
    migration.name, migration.target_id = new_name(state, target), target.id
    migrations.append(migration)
    return position + 2


def _parse_ranges(state: ClusterState, arguments: list[bytes], position: int) -> tuple[list[tuple[int, int]], int]:
    """Return ranges of slots that have the same owner, and the position after them: that of the first other word."""
    ranges: list[tuple[int, int]] = []
    owner: ClusterNode | None = None
    while position < len(arguments) and parse_integer(arguments[position]) is not None:
        first = parse_slot(arguments[position])
        if position + 1 == len(arguments):
            raise CommandError(b"ERR No end slot for final slot range")
        last = parse_slot(arguments[position + 1])
        if first > last:
            raise CommandError(b"ERR Start slot number %d is greater than end slot number %d." % (first, last))
        owner = _find_owner(state, first, last, owner)
        for other in ranges:
            if first <= other[1] and last >= other[0]:
                raise CommandError(b"ERR Slot range %d-%d overlaps with previous range %d-%d." % (first, last, *other))
        ranges.append((first, last))
        position += 2
    if not ranges:
        raise CommandError(b"ERR No slot ranges specified")
    return ranges, position


def _find_owner(state: ClusterState, first: int, last: int, owner: ClusterNode | None) -> ClusterNode:
    """Return the owner of all slots of a range. It must be `owner`, if that is given."""
    free = range_of_slots(first, last) & ~state.table.assigned
    if free:
        raise CommandError(b"ERR Slot %d has no node served." % slots_in(free)[0])
    found = owner or state.table.owners[first]
    assert found is not None, "the slot is assigned"
    if range_of_slots(first, last) & ~found.slots:
        raise CommandError(b"ERR Requested slots span multiple shards")
    return found


def _find_target(state: ClusterState, name: bytes) -> ClusterNode:
    if len(name) != ID_LENGTH:
        raise CommandError(b"ERR Invalid node name: %s" % name)
    node = state.nodes.get(as_text(name).lower())
    if node is None or node.is_handshaking():
        raise CommandError(b"ERR Unknown node name: %s" % name)
    if node is state.myself:
        raise CommandError(b"ERR Target node can not be this node.")
    return node


def get_slot_migrations(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER GETSLOTMIGRATIONS. The latest migration comes first."""
    cluster_state(server)
    unix_offset_ms = int(server.keyspace.now_ms) - server.monotonic_ms
    client.reply.array(len(server.slot_migrations))
    for migration in server.slot_migrations:
        nodes = [("target_node", migration.target_id), ("source_node", migration.source_id)]
        client.reply.fields(
            [
                ("name", migration.name),
                ("operation", "EXPORT" if migration.is_export else "IMPORT"),
                ("slot_ranges", migration.ranges_text()),
                # A replica of the target does not know them.
                *(nodes if migration.source_id else []),
                ("create_time", (migration.created_ms + unix_offset_ms) // MS_PER_S),
                ("last_update_time", (migration.updated_ms + unix_offset_ms) // MS_PER_S),
                ("last_ack_time", (migration.acknowledged_ms + unix_offset_ms) // MS_PER_S),
                ("state", migration.state),
                ("message", migration.message),
                ("cow_size", migration.copied_bytes),
            ]
        )


def cancel_slot_migrations(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER CANCELSLOTMIGRATIONS. It ends all migrations from this node whose target cannot own the slots yet."""
    cluster_state(server)
    if exports.cancel(server) == 0:
        raise CommandError(b"ERR No migrations ongoing")
    client.reply.ok()


def sync_slots(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER SYNCSLOTS step name [argument ...]. See cluster/slot_export.py for the steps."""
    # A single node can get it from its primary, or from the append-only file of a cluster node.
    state = None if server.cluster is None and client.flags & PRIMARY != 0 else cluster_state(server)
    step = option(arguments[2])
    name = as_text(arguments[3])
    if step == b"ESTABLISH":
        _establish(server, client, arguments)
    elif step == b"FINISH" and client.flags & PRIMARY != 0:
        # Files of older versions lack the epoch.
        epoch = int(arguments[5]) if len(arguments) > 5 else 0
        imports.finish(server, state, name, arguments[4] == SUCCESS.encode(), epoch)
        commit(server)
        if client.id in server.clients:
            server.reach(_CLAIM_FOLLOWED)
    elif step == b"OUTCOME":
        _outcome(server, client, name, arguments[4:])
    elif step == b"FENCE":
        _fence(server, client, arguments)
    elif step == b"DROP" and client.flags & PRIMARY != 0:
        drop_slots(server.keyspace, slot_flags(slots_of_ranges(_ranges(arguments[3:]))))
    else:
        importing = imports.find(server, name)
        if importing is not None and importing.client is (None if client.flags & PRIMARY != 0 else client):
            importing.migration.acknowledged_ms = server.monotonic_ms
            if step in (b"PART", b"KEYS", b"APPLY"):
                _receive_keys(server, client, importing, arguments)
            else:
                _hand_over(server, client, importing, step)
        elif client.flags & PRIMARY != 0:
            imports.synchronize_again(server)
        else:
            raise CommandError(_UNKNOWN_MIGRATION)


def _outcome(server: Server, client: Client, name: str, arguments: list[bytes]) -> None:
    """SYNCSLOTS OUTCOME name start end [start end ...] [target-id]. Release 0.11 also asks without the ID."""
    state = cluster_state(server)
    if len(arguments) % 2 == 1 and as_text(arguments.pop()) != state.myself.id:
        # This node has the target's address, for example after the loss of a disk. It knows nothing of the claim.
        server.close_client(client, CLOSE_AFTER_REPLY)
        raise CommandError(b"ERR This node is not the target")
    client.reply.integer(imports.outcome(server, state, name, slots_of_ranges(_ranges(arguments))))


def _fence(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SYNCSLOTS FENCE source-id config-epoch number [database key ...]."""
    state = cluster_state(server)
    if len(arguments) < 6 or len(arguments) % 2 == 1:
        raise CommandError(errors.SYNTAX)
    keys = [(integer(index), key) for index, key in zip(arguments[6::2], arguments[7::2], strict=True)]
    if not all(0 <= index < server.config.cluster_databases for index, _ in keys):
        raise CommandError(b"ERR DB index is out of range")
    fence = Fence(as_text(arguments[3]), integer(arguments[4]), integer(arguments[5]), client.id)
    fencing.accept(server, state, client, fence)
    fencing.discard(server, state, keys)
    client.reply.ok()


def _establish(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SYNCSLOTS ESTABLISH name source-id start end [start end ...]."""
    name, source_id = as_text(arguments[3]), as_text(arguments[4])
    ranges = _ranges(arguments[5:])
    migration = Migration(name, ranges, "", "", server.monotonic_ms)
    if client.flags & PRIMARY == 0:
        state = cluster_state(server)
        migration.source_id, migration.target_id = source_id, state.myself.id
        _check_can_migrate(state)
        source = state.nodes.get(source_id)
        if source is None:
            raise CommandError(b"ERR Target node does not know the source node")
        if source is state.myself or migration.slots & ~source.slots:
            raise CommandError(b"ERR Target node does not agree about current slot ownership")
        # A source that has lost power has not closed its connection. Its new move replaces the silent one.
        heard_ms = server.monotonic_ms - state.options.node_timeout_ms
        rivals = imports.overlapping(server, migration)
        if any(other.client is None or other.migration.acknowledged_ms >= heard_ms for other in rivals):
            raise CommandError(b"ERR Slot is already being imported on the target by a different migration")
    imports.establish(server, client, migration)
    server.propagation.rewrite_as([arguments])
    client.reply.ok()


def _receive_keys(server: Server, client: Client, importing: Import, arguments: list[bytes]) -> None:
    """SYNCSLOTS PART name data, KEYS name data and APPLY name commands."""
    step = option(arguments[2])
    if step == b"APPLY":
        imports.apply(server, importing, arguments[4])
    else:
        imports.load_keys(server, importing, arguments[4], is_complete=step == b"KEYS")
    imports.check_memory(server, importing)
    server.propagation.rewrite_as([arguments])
    imports.accept_data(server, client, importing)
    if importing.client is not None:
        server.reach(_KEYS_STAGED)


def _hand_over(server: Server, client: Client, importing: Import, step: bytes) -> None:
    """SYNCSLOTS SYNC name, PREPARE name, CLAIM name and ACK name."""
    state = cluster_state(server)
    if step == b"SYNC":
        imports.synchronize(server, client, importing)
    elif step == b"PREPARE":
        client.reply.integer(imports.prepare(server, importing, state))
        commit(server)
        server.reach(_EPOCH_RESERVED)
    elif step == b"CLAIM" and not server.debug.prevents_slot_claim:
        imports.claim(server, importing, state)
        server.reach(_CLAIM_MADE)
        commit(server)
        server.reach(_CLAIM_ANNOUNCED)
        server.propagation.rewrite_as([imports.finish_arguments(importing.migration, importing.epoch)])
        client.reply.ok()
    elif step == b"ACK":
        client.reply.ok()


def _ranges(arguments: list[bytes]) -> list[tuple[int, int]]:
    if len(arguments) % 2 == 1 or not arguments:
        raise CommandError(errors.SYNTAX)
    slots = [parse_slot(argument) for argument in arguments]
    return list(zip(slots[::2], slots[1::2], strict=True))


_FLAGS: Final = ADMIN | NO_ASYNC_LOADING | STALE

SUBCOMMANDS: Final[tuple[Command, ...]] = (
    Command("cluster|cancelslotmigrations", 2, cancel_slot_migrations, _FLAGS),
    Command("cluster|getslotmigrations", 2, get_slot_migrations, ADMIN | STALE),
    Command("cluster|migrateslots", -4, migrate_slots, _FLAGS),
    # A pause of writes postpones it, too: it changes the data.
    Command("cluster|syncslots", -4, sync_slots, _FLAGS | MAY_REPLICATE | NOSCRIPT | NO_MULTI),
)
