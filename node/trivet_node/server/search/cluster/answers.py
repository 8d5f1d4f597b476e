"""What a primary does with the question of a coordinator.

It answers for a slot only if it would run a GET on that slot now, and changes something only if it would run a write.
Otherwise the answer is Later: nothing waits here. The caller lets each answer pass the same checks as a reply.

A long query has no answer after one turn. The caller then asks again, so all checks are repeated for each turn.
"""

from collections import Counter
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from trivet_node.clients.pause import NOTHING, WRITES
from trivet_node.cluster.nodes import NEVER
from trivet_node.cluster.slots import slot_flags, slots_by_node, slots_in
from trivet_node.cluster.state import ClusterState
from trivet_node.command import CommandError
from trivet_node.keyspace.slot_migration import keys_in_slot
from trivet_node.search.catalog import Entry, decode_entries, encode_entries
from trivet_node.search.turns import Turns
from trivet_node.server.connections.admission import has_unsaved_writes, refused_write
from trivet_node.server.search import deletion, queries, upkeep
from trivet_node.server.search.changes import deletes_documents, plan_change, require_access
from trivet_node.server.search.cluster.messages import (
    AS_OWNER,
    AS_SOURCE,
    NO_SLOTS,
    Answer,
    Compare,
    Confirm,
    Decide,
    Entries,
    Later,
    Question,
    Refused,
    Same,
    ShardRequest,
    ShardResponse,
    Slots,
    Store,
    version_of,
)
from trivet_node.server.search.sharing import store_entries
from trivet_node.server.state import CHECK_LOADING, CHECK_SUSPENDED, Server
from trivet_node.values.progress import with_progress

if TYPE_CHECKING:
    from trivet_node.server.search.live import LiveIndex

_BUILDING: Final = Later(b"is still building the index", is_building=True)
_PERCENT: Final = 100


def writes(question: Question) -> bool:
    """Return whether the primary must be able to write for a question."""
    if isinstance(question, ShardRequest):
        return deletes_documents(question.arguments)
    return question.must_be_writable if isinstance(question, Compare) else not isinstance(question, Confirm)


def hindrance(server: Server, state: ClusterState, is_write: bool) -> Later | None:
    """Return why this node cannot read or write as a primary now, or None."""
    if server.checks & CHECK_LOADING != 0:
        return Later(b"is loading its data")
    if not (state.myself.is_primary() and server.role.is_primary) or server.deferred_effects:
        return Later(b"is not a primary now")
    if not state.healthy and (is_write or not state.options.allow_reads_when_down):
        return Later(b"regards the cluster as down")
    is_unconfirmed = state.unconfirmed_since_ms != NEVER or state.unheard_since_ms != NEVER
    if (state.healthy and is_unconfirmed) or server.checks & CHECK_SUSPENDED != 0:
        return Later(b"does not know whether it still serves its slots")
    # With synchronous replication, a read may have to delete expired keys.
    permitted_pauses = (NOTHING,) if is_write or server.keyspace.replicates_expiry else (NOTHING, WRITES)
    if server.pauses.kind not in permitted_pauses:
        return Later(b"has paused its clients")
    # A search must not show the writes that the disk has refused.
    refused = refused_write(server, server.checks) if is_write or has_unsaved_writes(server) else None
    return None if refused is None else Later(b"refuses writes with " + refused.partition(b" ")[0])


def answer(server: Server, state: ClusterState, question: Question, turns: Turns) -> Answer | None:
    """Do what a question asks for. There must be no hindrance(). The caller propagates the effects.

    None means that the caller must ask again, with the same `turns`.
    """
    catalog = server.search.catalog
    try:
        if isinstance(question, ShardRequest):
            return _run_shard_request(server, state, question, turns)
        if isinstance(question, Confirm):
            return Same() if question.table_version == _table_version(server, state) else Later(b"is moving slots")
        if isinstance(question, Compare):
            return Same() if question.digest == catalog.digest() else Entries(catalog.encode())
        return _store(server, question) if isinstance(question, Store) else _decide(server, question)
    except CommandError as error:
        return Refused(error.text)


def _store(server: Server, question: Store) -> Answer:
    entries = decode_entries(question.entries)
    if entries is None:
        raise CommandError(b"ERR Another node has sent unreadable index definitions")
    store_entries(server, entries)
    upkeep.follow_catalog(server)
    return Same()


def _decide(server: Server, question: Decide) -> Answer:
    known = server.search.catalog.entries()
    named = [entry for entry in known if entry.name == question.arguments[1]]
    if named and max(named, key=lambda entry: entry.counter).origin == question.change_id:
        return Entries(encode_entries([entry for entry in known if entry.origin == question.change_id]))
    require_access(server.search.catalog, question.arguments, question.rights)
    planned = plan_change(server, question.arguments)
    entries = [Entry(each.kind, each.name, each.counter, question.change_id, each.words) for each in planned]
    store_entries(server, entries)
    upkeep.follow_catalog(server)
    return Entries(encode_entries(entries))


def _run_shard_request(server: Server, state: ClusterState, shard_request: ShardRequest, turns: Turns) -> Answer | None:
    entry = server.search.catalog.resolve(shard_request.arguments[1])
    response = _choose_slots(server, state, shard_request)._replace(version=version_of(entry))
    if not response.slots:
        return response
    if entry is not None and response.version != shard_request.version:
        response = response._replace(definition=entry.words)
    try:
        live = upkeep.open_index(server, upkeep.resolve(server, shard_request.arguments[0], shard_request.arguments[1]))
        if deletes_documents(shard_request.arguments):
            return _delete(server, state, live, shard_request, response)
        return _query(server, state, live, shard_request, response, turns=turns)
    except CommandError as error:
        return response._replace(error=error.text)


def _choose_slots(server: Server, state: ClusterState, shard_request: ShardRequest) -> ShardResponse:
    """Return an answer that has only the slots for which this node can answer."""
    table = state.table
    wanted = shard_request.slots & ~_held_slots(server)
    owned = wanted & state.myself.slots
    moves = {target: slots & owned for target, slots in slots_by_node(table.migrating).items() if slots & owned}
    # The sets do not overlap.
    migrating = sum(moves.values())
    if shard_request.role == AS_OWNER:
        return ShardResponse(Slots(owned & ~migrating), b"", open_slots=Slots(migrating))
    if shard_request.role != AS_SOURCE:
        # The target may have become the owner before the source knows that.
        importing = wanted & sum(slots_by_node(table.importing).values())
        slots = (importing | owned) & ~migrating
        return ShardResponse(shard_request.slots if slots == shard_request.slots else NO_SLOTS, b"")
    if not moves:
        return ShardResponse(NO_SLOTS, b"")
    target = min(moves)
    return ShardResponse(
        Slots(moves[target]), b"", target_id=target.encode(), table_version=_table_version(server, state)
    )


def _held_slots(server: Server) -> int:
    """Return the slots on which requests wait, because an atomic move is about to end."""
    flags = server.pauses.held_slots
    return int(flags[::-1].translate(bytes.maketrans(b"\x00\x01", b"01")), 2) if flags else 0


def _table_version(server: Server, state: ClusterState) -> bytes:
    return b"%b %d" % (server.run_id.encode(), state.table.version)


def _query(
    server: Server,
    state: ClusterState,
    live: "LiveIndex",
    shard_request: ShardRequest,
    response: ShardResponse,
    *,
    turns: Turns,
) -> Answer | None:
    request: Any = queries.parse_query(server, live.definition, shard_request.arguments, shard_request.dialect)
    if request.timeout_ms is None:
        request.timeout_ms = shard_request.timeout_ms
    is_info = shard_request.arguments[0] == b"FT.INFO"
    serving = upkeep.serving_index(server, live, request.needed_fields)
    if not upkeep.catch_up(server, serving) and not is_info:
        # A long query keeps its work after many writes. The wait for a build needs the coordinator's time limit.
        return None if turns.is_long and serving.built_share() == 1 else _BUILDING
    live.uses += shard_request.role == AS_OWNER and shard_request.cursor_keys is None and not turns.is_long
    if shard_request.may_defer_rows and request.cursor is not None:
        request.defer_rows()
        response = response._replace(has_deferred_rows=request.defers_rows)
    elif shard_request.cursor_keys is not None and request.cursor is not None:
        request.limit_to(shard_request.cursor_keys)
    encoded = _encoded_part(server, serving, request, shard_request._replace(slots=response.slots), turns)
    if encoded is None:
        return None
    percent = int(_PERCENT * live.built_share())
    return response._replace(
        part=encoded,
        built_percent=_PERCENT if upkeep.is_complete(server, live) else min(percent, _PERCENT - 1),
        uses=live.uses,
        keys=_keys_of_source(server, state, live, response.slots) if shard_request.role == AS_SOURCE else None,
    )


def _encoded_part(
    server: Server, live: "LiveIndex", request: Any, shard_request: ShardRequest, turns: Turns
) -> bytes | None:
    """Return None if the part needs a further turn."""
    slots, is_owner = slot_flags(shard_request.slots), shard_request.role == AS_OWNER
    is_info = shard_request.arguments[0] == b"FT.INFO"
    view_of = partial(
        queries.view_of, server, request, live, shard_request.rights, slots=slots, hidden=shard_request.hidden
    )
    if not turns.is_long:
        # The part of a source must be of the same moment as the keys that it names, so it takes no turns.
        with suppress(queries.TooLong):
            part = queries.run_local_part(server, request, live, view_of(is_attempt=is_owner and not is_info))
            if is_info and not is_owner:
                # The other figures are those of the whole index, which this node gives as an owner.
                part.counts = Counter(documents=part.counts["documents"])
            return bytes(request.encode_part(part))
        turns.is_long = True
        return None
    from trivet_node.search.answering import encoded_part  # noqa: PLC0415 (needs the extra)

    begin = partial(encoded_part, request, live.index, view_of(turns=turns))
    return turns.result if queries.take_turn(server, turns, (live, shard_request.slots), begin) else None


def _keys_of_source(server: Server, state: ClusterState, live: "LiveIndex", slots: int) -> list[bytes]:
    """Return the keys for which this node would not send a client to the target. They need not be documents here."""
    database = server.keyspace.database(0)
    keys: list[bytes] = []
    for slot in slots_in(slots):
        present = keys_in_slot(database, slot, int(database.table.slot_sizes[slot]))
        keys += [key for key in with_progress(present) if live.definition.covers(key) and not database.is_expired(key)]
        keys += [key for index, key in state.key_moves.doubted.get(slot, {}) if index == 0]
    return keys


def _delete(
    server: Server, state: ClusterState, live: "LiveIndex", shard_request: ShardRequest, response: ShardResponse
) -> Answer:
    if response.version != shard_request.version:
        raise CommandError(b"ERR The index has changed while its documents were deleted. Send the command again")
    deletion.require_rights(live, shard_request.rights)
    if any(response.slots >> slot & 1 for slot in state.key_moves.doubted):
        return Later(b"waits until the target of a failed MIGRATE has deleted its copies")
    if not upkeep.catch_up(server, live):
        return _BUILDING
    deletion.delete_documents(server, live, shard_request.rights, slot_flags(response.slots))
    return response
