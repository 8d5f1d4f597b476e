"""Fences and discards the keys of a failed MIGRATE. cluster/key_moves.py has the rules.

the source    request()                     MIGRATE is about to send keys
              doubt(), doubt_all()          a MIGRATE has failed; this node has become a primary
              drop_doubts()                 this node has become a replica
              tick()                        connects to the target if keys are in doubt
              next_request(), handle_reply(), end()   that connection, which is Server.key_discard
the target    accept(), discard()           a FENCE has arrived
"""

from itertools import chain, islice
from typing import Final

from trivet_node.clients.client import CLOSE_AFTER_REPLY, CLOSE_NOW, Client
from trivet_node.cluster.effects import SaveConfig
from trivet_node.cluster.key_moves import STALE, Fence
from trivet_node.cluster.nodes import ClusterNode
from trivet_node.cluster.slot_export import Discard, Export
from trivet_node.cluster.slot_ledger import present_primary
from trivet_node.cluster.slot_migration import SUCCESS, Migration
from trivet_node.cluster.state import ClusterState
from trivet_node.command import CommandError
from trivet_node.config.settings import logins_of
from trivet_node.keyspace.slot_migration import keys_in_slot
from trivet_node.server.checks import has_failed_disk
from trivet_node.server.replication import replaced_data
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_wire.replies import encode_command
from trivet_wire.slots import key_slot

_KEYS_AT_ONCE: Final = 10_000
# How long the source waits for the reply to a discard, before it asks on a new connection.
_DISCARD_MS: Final = 2000
# After other errors, the target will never discard keys for this node: it is older, or refuses the login.
_PASSING_ERRORS: Final = (STALE, b"TRYAGAIN", b"LOADING", b"BUSY", b"CLUSTERDOWN", b"MASTERDOWN", b"ERR max number")


def request(server: Server, key: bytes) -> bytes:
    """Return the FENCE that must precede `key` in a MIGRATE, encoded; empty unless the key's slot is migrating."""
    state = None if server.cluster is None else server.cluster.state
    if state is None or not state.myself.is_primary() or key_slot(key) not in state.table.migrating:
        return b""
    fence = _new_fence(server, state)
    if state.is_saving:
        server.drivers.cluster_bus.wait_for_save()
    return encode_command([b"CLUSTER", b"SYNCSLOTS", b"FENCE", state.myself.id.encode(), *fence])


def _new_fence(server: Server, state: ClusterState) -> list[bytes]:
    """Return the epoch and the number of a FENCE, which may leave only when nodes.conf is saved."""
    if state.key_moves.take_number(int(server.keyspace.now_ms)):
        server.drivers.cluster_bus.perform(SaveConfig(True, False))
    return [b"%d" % state.myself.config_epoch, b"%d" % state.key_moves.number]


def doubt(state: ClusterState, database: int, keys: list[bytes]) -> None:
    """Record that the target of their slot may have copies of keys that this node still has."""
    state.key_moves.doubt(database, keys)


def doubt_all(server: Server, state: ClusterState) -> None:
    """Doubt all keys of migrating slots, because an earlier primary may have sent any of them.

    Without a ledger, this node may have keys whose move was acknowledged. Then the target has the better copies.
    """
    for slot in state.table.migrating if state.table.ledger else ():
        for database in server.keyspace.used_databases():
            doubt(state, database.index, keys_in_slot(database, slot, int(database.table.slot_sizes[slot])))


def drop_doubts(server: Server, state: ClusterState) -> None:
    """The successor may move the keys. If this node leads again later, it must not discard their only copies."""
    end(server)
    state.key_moves.doubted = {}


def tick(server: Server, state: ClusterState) -> None:
    """Connect to the target of keys that are in doubt."""
    moves = state.key_moves
    now_ms = server.monotonic_ms
    if server.key_discard is not None:
        if now_ms - server.key_discard.export.granted_ms < _DISCARD_MS:
            return
        end(server)
    if not moves.doubted:
        return
    migrating = state.table.migrating
    moves.doubted = {slot: entries for slot, entries in moves.doubted.items() if slot in migrating}
    if not moves.doubted or not _is_primary_for_certain(server, state):
        return
    # Targets take turns, because one of them may be down.
    targets = sorted({migrating[slot].id for slot in moves.doubted})
    named_id = state.random.choice(targets)
    target = present_primary(state, named_id)
    if target is not None:
        migration = Migration(state.myself.id, [], state.myself.id, target.id, now_ms)
        export = Export(migration, logins_of(server.config), server.propagated_commands)
        export.become_inquiry(now_ms)
        server.key_discard = Discard(export, named_id, moves.number)
        server.drivers.slot_migration.start(export)


def _is_primary_for_certain(server: Server, state: ClusterState) -> bool:
    """A replaced primary would discard keys that its successor has moved."""
    if state.table.ledger and not server.held_replies.is_serving:
        return False
    return state.myself.is_primary() and not state.must_hold_writes() and server.checks & CHECK_LOADING == 0


def next_request(server: Server, state: ClusterState, sent: Discard) -> bytes:
    """Return the request to discard keys, encoded; empty if it was sent, or must wait."""
    if sent.number != 0 or not _is_primary_for_certain(server, state):
        return b""
    if (state.table.ledger and not server.held_replies.is_confirmed("discard", sent)) or state.is_saving:
        return b""
    arguments = _new_fence(server, state)
    if state.is_saving:
        return b""
    slots = {slot for slot, target in state.table.migrating.items() if target.id == sent.named_id}
    doubted = [entries.items() for slot, entries in state.key_moves.doubted.items() if slot in slots]
    keys = (key for key, number in chain.from_iterable(doubted) if number <= sent.known_number)
    sent.keys = list(islice(keys, _KEYS_AT_ONCE))
    sent.number = state.key_moves.number
    state.key_moves.is_discarding = True
    return sent.export.ask(b"FENCE", arguments + [word for index, key in sent.keys for word in (b"%d" % index, key)])


def handle_reply(server: Server, state: ClusterState, sent: Discard, reply: bytes) -> None:
    """Handle the target's reply to the login, or to the request to discard keys."""
    if sent.export.take_request() == b"AUTH":
        return
    moves = state.key_moves
    words = reply[1:].split()
    if words[:1] == [STALE] and words[1:2] and words[1].isdigit():
        # An earlier process has reserved no numbers, and its clock was ahead.
        moves.number = max(moves.number, int(words[1]))
    if not reply[1:].startswith(_PASSING_ERRORS):
        moves.end_doubt(sent.keys, sent.number)
        moves.is_discarding = False
        if reply.startswith(b"-"):
            text = reply[1:].decode(errors="replace")
            server.log.warning(
                f"Node {sent.export.migration.target_id} may keep copies of {len(sent.keys)} keys: {text}"
            )
    end(server)


def end(server: Server) -> None:
    """Close the connection on which this node asks to discard keys."""
    sent, server.key_discard = server.key_discard, None
    if sent is not None:
        sent.export.migration.change_state(SUCCESS, server.monotonic_ms)
        server.drivers.slot_migration.stop(sent.export)


def accept(server: Server, state: ClusterState, client: Client, fence: Fence) -> None:
    """Make `client` the only connection on which the shard of a source sends keys.

    Raises CommandError, and closes the client instead if its FENCE is late.
    """
    source = state.nodes.get(fence.node_id)
    if source is None or source is state.myself:
        raise CommandError(b"ERR Target node does not know the source node")
    shard_id = source.shard_id or source.id
    last = state.key_moves.fences.get(shard_id)
    newest = last.number if last is not None and last.node_id == source.id else 0
    if fence.number < newest or fence.epoch < source.config_epoch or _is_replaced(state, source):
        server.close_client(client, CLOSE_AFTER_REPLY)
        raise CommandError(b"%b %d The source has sent newer keys, or was replaced" % (STALE, newest))
    if last is not None and last.client_id != client.id and last.client_id in server.clients:
        server.close_client(server.clients[last.client_id], CLOSE_NOW)
    state.key_moves.fences[shard_id] = fence


def _is_replaced(state: ClusterState, source: ClusterNode) -> bool:
    has_slot = any(source.slots >> slot & 1 for slot in state.table.importing)
    return source.is_replica() or (not has_slot and present_primary(state, source.id) is not source)


def discard(server: Server, state: ClusterState, keys: list[tuple[int, bytes]]) -> None:
    """Delete keys, each with its database, if this primary imports their slots. Raises CommandError if it cannot."""
    if keys and (not state.myself.is_primary() or server.role.is_replica):
        raise CommandError(b"TRYAGAIN The target is a replica")
    if keys and has_failed_disk(server):
        # A restart would bring the copies back.
        raise CommandError(b"TRYAGAIN The target cannot write its files")
    if not state.table.ledger:
        # The source may be a successor that has missed the move of these keys, and their later writes.
        slots = {int(key_slot(key)) for index, key in keys if server.keyspace.database(index).find_raw(key) is not None}
        importing = sum([1 << slot for slot in slots if slot in state.table.importing])
        replaced_data.keep_slots_or_refuse(server, importing)
    server.propagation.rewrite_as([])
    for index, key in keys:
        is_deleted = key_slot(key) in state.table.importing and server.keyspace.database(index).delete_even_expired(key)
        if is_deleted and server.propagation.enabled:
            server.propagation.add(index, encode_command([b"DEL", key]))
