"""The target's side of slot migrations, and that of its replicas.

    establish()               a source asks to move slots to this node
    load_keys(), apply()      keys and writes of the source arrive
    prepare(), claim()        this node becomes the owner
    outcome()                 a source has missed the reply to its permission
    finish()                  on a replica: its primary has claimed the slots, or given up
    end_followed()            a replica becomes the primary in the middle
    end_after_demotion()      the target becomes a replica in the middle
    end_outside_cluster()     a single node has loaded a file that ends in the middle
    tick()                    drop the keys if the source is gone

The keys are staged in a keyspace of their own. The target relays all requests that change it to its replicas.
"""

from typing import Final

from trivet_node.clients.client import CLOSE_NOW, PRIMARY, Client
from trivet_node.cluster import slot_ledger, slot_migration
from trivet_node.cluster.nodes import FAIL, NEVER
from trivet_node.cluster.slot_export import GRANTED
from trivet_node.cluster.slot_migration import (
    CLAIM_MS,
    FAILED,
    ON_PRIMARY,
    RECEIVES_SNAPSHOT,
    SUCCESS,
    WAITS_FOR_GRANT,
    WAITS_FOR_PAUSE,
    Import,
    Migration,
)
from trivet_node.cluster.state import ClusterState
from trivet_node.command import CommandError, look_up
from trivet_node.keyspace.databases import new_staging_keyspace
from trivet_node.keyspace.keyspace import EXPIRE_WAITS
from trivet_node.keyspace.slot_migration import adopt_slots, count_keys
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.persistence.slot_migration import PartLoader, load_file
from trivet_node.replication.replicas import ONLINE
from trivet_node.server.memory import eviction
from trivet_node.server.persistence.aof import write_durably
from trivet_node.server.propagation import propagate
from trivet_node.server.replication import replaced_data
from trivet_node.server.replication.wait import ReplicaWait, request_acknowledgements
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_wire.replies import encode_command
from trivet_wire.requests import ANY_BULK_LEN, RequestParser
from trivet_wire.units import MS_PER_S

# The source must wait if the replicas of this node have so much less than this node.
_REPLICA_LAG_BYTES: Final = 8 * 1024 * 1024
# The longest wait for replicas.
_REPLICA_WAIT_MS: Final = 1000


def find(server: Server, name: str) -> Import | None:
    """Return the import with a name that is under way, or None."""
    for each in server.slot_imports:
        if each.migration.name == name:
            return each
    return None


def overlapping(server: Server, migration: Migration) -> list[Import]:
    """Return the imports that have one of the slots of `migration`."""
    return [each for each in server.slot_imports if each.migration.slots & migration.slots]


def establish(server: Server, client: Client, migration: Migration) -> None:
    """Start to import slots. `client` is the source, or this node's primary, which imports the slots."""
    now_ms = server.monotonic_ms
    is_tracked = client.flags & PRIMARY != 0
    for other in overlapping(server, migration):
        _end(server, other, "Another migration of the same slots has begun")
    staged = new_staging_keyspace(server.keyspace)
    staged.lazyfree = server.keyspace.lazyfree
    staged.expire_mode = EXPIRE_WAITS
    migration.change_state(ON_PRIMARY if is_tracked else RECEIVES_SNAPSHOT, now_ms)
    started = Import(migration, staged, None if is_tracked else client)
    started.history_id = server.replication.history.id
    server.slot_imports.append(started)
    server.slot_migrations.insert(0, migration)
    server.log.notice(f"Slot migration {migration.name}: receiving {migration.ranges_text()} {migration.source_id}")


def load_keys(server: Server, importing: Import, data: bytes, is_complete: bool) -> None:
    """Stage the keys of a small RDB file, or load a part of one. Raises CommandError."""
    if importing.refusal:
        raise CommandError(importing.refusal)
    staged = importing.staged
    staged.now_ms = server.keyspace.now_ms
    try:
        if importing.loader is None and is_complete:
            load_file(data, staged, server.encoding_limits)
            return
        if importing.loader is None:
            importing.loader = PartLoader(staged, server.encoding_limits)
        importing.loader.add(data, is_complete)
    except RdbError as error:
        # The file cannot continue after this, and the replicas lack the part.
        importing.refusal = f"ERR Bad data in a slot migration: {error}".encode()
        raise CommandError(importing.refusal) from error
    if is_complete:
        importing.loader = None


def apply(server: Server, importing: Import, data: bytes) -> None:
    """Run commands of the source on the staged keys. Raises CommandError if one fails."""
    keyspace = server.keyspace
    event_classes = server.event_classes
    importing.staged.now_ms = keyspace.now_ms
    # The handlers work on the server's keyspace. The commands are neither propagated nor published as events.
    server.keyspace = importing.staged
    server.propagation.suspend()
    server.event_classes = 0
    try:
        _run_commands(server, importing.writer, data)
        importing.staged.pack_collections()
    finally:
        server.keyspace = keyspace
        server.propagation.resume()
        server.event_classes = event_classes


def _run_commands(server: Server, writer: Client, data: bytes) -> None:
    parser = RequestParser(bulk_max=ANY_BULK_LEN)
    parser.feed(data)
    arguments = parser.next()
    while arguments is not None:
        command = look_up(server.propagated_commands, arguments)
        if command is None:
            raise CommandError(b"ERR Unknown command in a slot migration: %s" % arguments[0])
        if command.name == "select":
            # SELECT itself is refused if clients of the cluster have only one database.
            writer.database = server.keyspace.database(int(arguments[1]))
        else:
            command.handler(server, writer, arguments)
        arguments = parser.next()
    writer.reply.take()


def staged_bytes(server: Server) -> int:
    """Return the memory of the keys of all imports, and of the parts of keys."""
    total = 0
    for importing in server.slot_imports:
        total += int(importing.staged.memory.data_bytes)
        if importing.loader is not None:
            total += importing.loader.unstored_bytes()
    return total


def check_memory(server: Server, importing: Import) -> None:
    """Raise CommandError, which ends the migration, if the staged keys do not fit below maxmemory.

    Staged keys cause no evictions, because the migration can still fail. A node that may evict any key makes room after
    its claim, so that slots can move between full caches. A replica follows the decision of its primary.
    """
    if importing.refusal:
        raise CommandError(importing.refusal)
    if importing.client is None or (importing.staged.size() == 0 and importing.loader is None):
        return
    server.memory.clients.measure_holders(server.monotonic_ms)
    room = int(eviction.free_bytes(server))
    if server.config.maxmemory_policy.startswith("allkeys-"):
        room += int(server.keyspace.memory.data_bytes)
    if staged_bytes(server) > room:
        text = f"OOM The keys need more than the {max(0, room)} bytes that 'maxmemory' leaves on the target"
        importing.refusal = f"{text}. Raise it, or move fewer slots".encode()
        raise CommandError(importing.refusal)


def synchronize(server: Server, client: Client, importing: Import) -> None:
    """Reply when the replicas have all keys and writes that have arrived so far. Raises CommandError."""
    if importing.migration.state == RECEIVES_SNAPSHOT:
        importing.migration.change_state(WAITS_FOR_PAUSE, server.monotonic_ms)
    importing.synced_offset = server.replication.history.offset
    server.aof.await_buffer()
    importing.last_write = server.aof.last_write
    # The writes that follow are few, so that claim() can write them fast. With `must_sync`, the reply waits anyway.
    if not server.aof.must_sync or server.aof.data_at_risk():
        _write_keys(server)
    _reply_when_replicated(server, client, importing.synced_offset)


def _write_keys(server: Server) -> None:
    """Write the staged keys to the append-only file, if it is on. Raises CommandError, which ends the migration."""
    failure = write_durably(server)
    if failure:
        raise CommandError(f"ERR The target cannot write its append-only file: {failure}".encode())


def accept_data(server: Server, client: Client, importing: Import) -> None:
    """Reply to keys or commands that were staged. If the replicas lag too much, they must catch up before."""
    importing.synced_offset = NEVER
    _reply_when_replicated(server, client, server.replication.history.offset - _REPLICA_LAG_BYTES)


def _reply_when_replicated(server: Server, client: Client, offset: int) -> None:
    """Reply when all replicas have acknowledged an offset, or after _REPLICA_WAIT_MS."""
    if server.role.is_replica:
        # The stream of the primary must neither wait, nor get a request of this node.
        client.reply.ok()
        return
    replicas = server.replication.replicas
    wanted = _wanted_replicas(server, offset)
    wait = ReplicaWait(client, server.monotonic_ms + _REPLICA_WAIT_MS, replicas, offset, wanted)
    if wait.count() >= wanted:
        client.reply.ok()
        return
    server.blocking.block(wait)
    request_acknowledgements(server)


def _wanted_replicas(server: Server, offset: int) -> int:
    """Return how many replicas must acknowledge `offset`. A failed one stays connected until `repl-timeout`."""
    online = server.replication.replicas.in_state(ONLINE)
    if server.cluster is None:
        return len(online)
    state = server.cluster.state
    heard_ms = server.monotonic_ms - state.options.node_timeout_ms
    silent = [each for each in online if each.acknowledged < offset and each.acknowledged_ms < heard_ms]
    if not silent:
        return len(online)
    failed = [(each.host, each.port) for each in state.replicas_of(state.myself) if each.flags & FAIL != 0]
    return len(online) - len([each for each in silent if (each.host(), each.listening_port) in failed])


def prepare(server: Server, importing: Import, state: ClusterState) -> int:
    """Return the epoch that this node reserves to claim the slots. Raises CommandError if the replicas lag."""
    now_ms = server.monotonic_ms
    replicas = server.replication.replicas
    synced = replicas.count_acknowledged(importing.synced_offset) if importing.synced_offset != NEVER else 0
    if synced < _wanted_replicas(server, importing.synced_offset):
        raise CommandError(b"TRYAGAIN Replicas of the target lack some keys")
    importing.epoch = slot_migration.reserve_epoch(state)
    importing.claim_until_ms = now_ms + CLAIM_MS
    importing.migration.change_state(WAITS_FOR_GRANT, now_ms)
    return importing.epoch


def claim(server: Server, importing: Import, state: ClusterState) -> None:
    """Add the staged keys to the data and claim the slots. The caller must call cluster.commit().

    Raises CommandError if that is too late or not possible; then this node will not claim them later either.
    """
    now_ms = server.monotonic_ms
    if now_ms > importing.claim_until_ms:
        raise CommandError(b"TRYAGAIN The permission to claim the slots came too late")
    if any(export.state == GRANTED and export.epoch <= importing.epoch for export in server.slot_exports):
        # With the epoch of this claim, this node would also claim those slots again.
        raise CommandError(b"TRYAGAIN The target is handing over other slots")
    slot_migration.check_claim(state, importing.migration, importing.epoch)
    check_memory(server, importing)
    if importing.synced_offset == NEVER or not server.aof.has_synced(importing.last_write):
        _write_keys(server)
    _adopt(server, importing)
    slot_migration.claim_slots(state, importing.migration, importing.epoch)


def outcome(server: Server, state: ClusterState, name: str, slots: int) -> int:
    """Return this primary's epoch if its shard has claimed the slots of a migration. Return 0 if it never will."""
    if server.role.is_replica or not state.myself.is_primary():
        raise CommandError(b"ERR The target is a replica")
    importing = find(server, name)
    if importing is not None:
        importing.refusal = b"ERR The source has given up"
    has_claimed = slot_ledger.has_imported(state, name, slots) and not _is_back_at_source(server, state, name)
    return max(1, state.myself.config_epoch) if has_claimed else 0


def _is_back_at_source(server: Server, state: ClusterState, name: str) -> bool:
    """Without a ledger, this node loses the slots to the epoch of the source's successor, and deletes their keys."""
    for migration in [] if state.table.ledger else server.slot_migrations:
        if migration.name == name and migration.source_id:
            source = slot_ledger.present_primary(state, migration.source_id)
            return source is not None and not migration.slots & ~source.slots
    return False


def finish(server: Server, state: ClusterState | None, name: str, has_succeeded: bool, epoch: int) -> None:
    """End the import of this replica's primary, which has claimed the slots with `epoch` if it has succeeded.

    `state` is None outside cluster mode. The caller must call cluster.commit().
    """
    importing = find(server, name)
    if importing is None:
        if has_succeeded:
            synchronize_again(server)
    elif has_succeeded:
        _adopt(server, importing)
        # The append-only file needs the end of the import even if no key has changed.
        server.propagation.rewrite_as([finish_arguments(importing.migration, epoch)])
        # While an append-only file is loaded, nodes.conf has the newer owners.
        if state is not None and epoch != 0 and server.checks & CHECK_LOADING == 0:
            slot_migration.follow_claim(state, importing.migration, epoch)
    else:
        _end(server, importing, "The migration has failed on the primary")


def synchronize_again(server: Server) -> None:
    """Request a full synchronization: this replica lacks the beginning of an import.

    The primary sends its snapshot after the end of the import. Raises CommandError while an append-only file is loaded.
    """
    if server.checks & CHECK_LOADING != 0 or server.role.is_primary:
        raise CommandError(b"ERR The beginning of this slot migration is missing")
    server.log.warning("This replica lacks keys of a slot migration: a full synchronization is necessary")
    server.replication.can_resume = False
    primary_link = server.replication.primary_link
    if primary_link is not None and primary_link.client is not None:
        server.close_client(primary_link.client, CLOSE_NOW)


def followed_slots(server: Server) -> int:
    """Return the slots of the imports that this node has followed as a replica."""
    return sum([each.migration.slots for each in server.slot_imports if each.client is None])


def end_followed(server: Server, state: ClusterState, may_wait: bool = False) -> None:
    """End the imports that this primary had as a replica, or before a restart.

    If the target had claimed the slots, they belong to this node. Without a ledger, the source may have followed a
    claim that this node has missed. So with `may_wait`, the other imports stay until claims.py has found that out.
    """
    for importing in [each for each in server.slot_imports if each.client is None]:
        if importing.migration.slots & ~state.myself.slots == 0:
            if importing.staged.size() == 0 and count_keys(server.keyspace, importing.flags) != 0:
                # Replicas of earlier versions did not record the end of an import without keys. These keys came later.
                _end(server, importing, "The slots have newer keys")
                continue
            _adopt(server, importing)
            if server.call_depth != 0:
                # The command that has promoted this node has changed data now, but concerns no other node.
                server.propagation.rewrite_as([])
            _tell_replicas(server, importing.migration, state.myself.config_epoch)
        elif state.table.ledger or not may_wait:
            _end(server, importing, "The target has failed")


def end_after_demotion(server: Server) -> None:
    """End the imports that this node had as a primary.

    A replica relays the stream of its primary, and must not add anything to it.
    """
    for importing in list(server.slot_imports):
        if importing.client is not None:
            _end(server, importing, "This node has become a replica")


def end_outside_cluster(server: Server) -> bool:
    """End the imports that the loaded files leave open, unless cluster mode is on. Return whether there were any."""
    unfinished = list(server.slot_imports) if server.cluster is None else []
    for importing in unfinished:
        reason = f"The file ends before the migration. Its {importing.staged.size()} keys are not loaded"
        _end(server, importing, f"{reason}: only a cluster node can tell whether they still belong to the source")
    return len(unfinished) != 0


def tick(server: Server, state: ClusterState | None) -> None:
    """End the imports whose source is gone. Extend the time for a claim while the reply to PREPARE is held."""
    now_ms = server.monotonic_ms
    for importing in list(server.slot_imports):
        migration = importing.migration
        source = None if state is None else state.nodes.get(migration.source_id)
        if importing.client is None:
            is_promoted = state is not None and state.myself.is_primary()
            if server.replication.history.id != importing.history_id and not is_promoted:
                _end(server, importing, "The primary has changed")
        elif importing.client.id not in server.clients:
            _end(server, importing, "The connection to the source is lost")
        elif now_ms - migration.acknowledged_ms > server.config.repl_timeout * MS_PER_S:
            _end(server, importing, "The source is silent")
        elif source is None or migration.slots & ~source.slots:
            _end(server, importing, "The source no longer owns the slots")
        elif importing.client.held_chunks != 0 and migration.state == WAITS_FOR_GRANT:
            # The source permits the claim only after it has got that reply, so its own time has not begun either.
            importing.claim_until_ms = now_ms + CLAIM_MS


def _adopt(server: Server, importing: Import) -> None:
    """Add the staged keys to the data."""
    replaced_data.keep_slots(server, importing.migration.slots)
    count = adopt_slots(server.keyspace, importing.staged, importing.flags)
    _remove(server, importing, SUCCESS, "")
    if count != 0 and server.config.save:
        # The snapshot on disk lacks the keys, and the source deletes them.
        server.snapshots.scheduled = True
    server.log.notice(f"Slot migration {importing.migration.name}: {count} keys received")


def _end(server: Server, importing: Import, reason: str) -> None:
    """Drop the staged keys."""
    keyspace = server.keyspace
    for database in importing.staged.used_databases():
        keyspace.lazyfree.discard_copies(database.table.segments, database.table.used_bytes)
    if importing.loader is not None:
        keyspace.lazyfree.discard_unstored(importing.loader.unfinished_value())
    _remove(server, importing, FAILED, reason)
    server.log.warning(f"Slot migration {importing.migration.name} failed: {reason}")
    if importing.client is not None:
        server.close_client(importing.client, CLOSE_NOW)
    _tell_replicas(server, importing.migration, 0)


def _remove(server: Server, importing: Import, state: str, message: str) -> None:
    importing.migration.change_state(state, server.monotonic_ms, message)
    server.slot_imports = [other for other in server.slot_imports if other is not importing]


def _tell_replicas(server: Server, migration: Migration, epoch: int) -> None:
    if server.propagation.enabled:
        server.propagation.add(0, encode_command(finish_arguments(migration, epoch)))
        propagate(server)


def finish_arguments(migration: Migration, epoch: int) -> list[bytes]:
    """Return the request with which a target ends the import of its replicas. `epoch` is that of its claim, or 0."""
    return [b"CLUSTER", b"SYNCSLOTS", b"FINISH", migration.name.encode(), migration.state.encode(), b"%d" % epoch]
