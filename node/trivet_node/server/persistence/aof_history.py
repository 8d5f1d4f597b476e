"""Adds the marks of persistence/aof_marks.py to the append-only file, while `aof-history-seconds` is not 0.

    begin() end()       the commands between these two calls get times
    begin_file()        a new file for commands is open
    stamp()             give the time to the commands of a burst
    record_state()      the role, the slots or the replication ID may have changed

A burst costs one look at the clock, and a single command costs nothing.
"""

from typing import Final

from trivet_node.clients.pause import BY_RECOVERY
from trivet_node.command import MAY_REPLICATE, WRITE
from trivet_node.persistence import aof_marks
from trivet_node.persistence.aof_marks import Begin, End, Gap, NodeState
from trivet_node.replication.history import NO_ID
from trivet_node.replication.primary_link import CONNECTED
from trivet_node.server.state import Server
from trivet_wire.config_text import to_bytes

_FAILED_SYNC: Final = "an fsync has failed"


def begin(server: Server, cause: str, alive_ms: int = 0) -> None:
    """Begin to record times, unless the history or the append-only file is off."""
    aof, history = server.aof, server.aof.history
    if server.config.aof_history_seconds == 0 or not aof.is_recording() or history.is_starting:
        return
    aof.begin_times()
    aof.append(aof_marks.encode_begin(Begin(cause, alive_ms)))
    if aof.has_gap() and history.begun_ms != 0:
        aof.append(aof_marks.encode_gap(Gap(history.begun_ms, _FAILED_SYNC)))
    _append_state(server, _current_state(server))
    stamp(server)
    history.begun(int(aof.stamped_ms))


def begin_file(server: Server) -> None:
    begin(server, aof_marks.REWRITE if server.aof.is_timed else server.aof.history.next_cause)


def end(server: Server, cause: str) -> None:
    """Stop recording times. The caller must write the buffer before it closes the file."""
    aof = server.aof
    if aof.is_timed:
        if aof.has_gap():
            aof.append(aof_marks.encode_gap(Gap(aof.history.begun_ms, _FAILED_SYNC)))
        aof.append(aof_marks.encode_end(End(cause)))
        stamp(server)
        aof.end_times()
        aof.history.next_cause = cause


def apply_settings(server: Server) -> None:
    """Follow a CONFIG SET that has succeeded. One that is undone must not delete anything."""
    if server.config.aof_history_seconds == 0:
        end(server, aof_marks.SETTING)
        server.aof.history.forget_current()
    elif not server.aof.is_timed:
        begin(server, aof_marks.SETTING)
    server.drivers.aof.limit_generations()


def stamp(server: Server) -> None:
    """Give the current time to the entries of the buffer that have none. Call this before their replies leave."""
    aof = server.aof
    # Inside a command, its effects are not in the buffer yet. And a deferred effect may still delete lost slots.
    if aof.history.may_have_new_state and server.call_depth == 0 and not server.deferred_effects:
        _append_changed_state(server)
    if aof.buffer.lacks_time():
        # The keyspace has the time at which the burst began, and a request may have been sent after that.
        aof.stamp(server.stopwatch.clock.updated_ms(server.keyspace.now_ms))


def record_state(server: Server) -> None:
    if server.aof.is_timed:
        server.aof.history.may_have_new_state = True
        stamp(server)


def watch_clock(server: Server, now_ms: int, monotonic_ms: int) -> None:
    """Mark a step of the clock. The times alone do not show a step forward, or one back between two rare writes."""
    history = server.aof.history
    passed_ms = monotonic_ms - history.watched_monotonic_ms
    expected_ms = history.watched_ms + passed_ms
    if server.aof.is_timed and history.watched_ms != 0 and abs(now_ms - expected_ms) > aof_marks.CLOCK_ERROR_MS:
        server.aof.append(aof_marks.STEP_MARK + f"{expected_ms},{now_ms},{passed_ms}\r\n".encode())
        stamp(server)
    history.watched_ms = now_ms
    history.watched_monotonic_ms = monotonic_ms


def _append_changed_state(server: Server) -> None:
    history = server.aof.history
    history.may_have_new_state = False
    state, recorded = _current_state(server), history.state
    if recorded is None or aof_marks.has_changed(recorded, state):
        _append_state(server, state)


def _append_state(server: Server, state: NodeState) -> None:
    server.aof.history.state = state
    server.aof.append(aof_marks.encode_node(state))


def _current_state(server: Server) -> NodeState:
    link, history = server.role.link, server.replication.history
    cluster = None if server.cluster is None else server.cluster.state
    primary = None if cluster is None else cluster.shard_primary(cluster.myself)
    return NodeState(
        server.role.is_primary,
        server.config.port or server.config.tls_port,
        server.keyspace.database_count(),
        "" if link is None else link.name(),
        link is not None and link.state == CONNECTED and not server.replication.divergence,
        history.id.decode(),
        "" if history.previous_id == NO_ID else history.previous_id.decode(),
        history.previous_end,
        "" if cluster is None else cluster.myself.id,
        "" if cluster is None else cluster.myself.shard_id,
        0 if primary is None else primary.config_epoch,
        0 if primary is None else primary.slots,
        0 if cluster is None else _slot_set(list(cluster.table.migrating)),
        0 if cluster is None else _slot_set(list(cluster.table.importing)),
        0 if cluster is None else cluster.table.assigned,
        _is_serving(server),
        server.role.has_foreign_data(),
        _aliases(server) if server.config.renamed_commands else "",
        server.replication.applied_offset(),
    )


def _aliases(server: Server) -> str:
    """Leave out the commands that no file can have, because a new name of CONFIG, for example, is a secret."""
    originals: dict[bytes, bytes] = {}
    for _, new_name in server.config.renamed_commands:
        name = to_bytes(new_name).lower()
        command = server.command_table.get(name)
        if command is not None and any(each.flags & (WRITE | MAY_REPLICATE) for each in command.with_subcommands()):
            originals[name] = command.name.encode()
    return aof_marks.encode_aliases(originals)


def _slot_set(slots: list[int]) -> int:
    return sum([1 << slot for slot in slots])


def _is_serving(server: Server) -> bool:
    held = server.held_replies
    if server.role.is_replica or server.pauses.includes(BY_RECOVERY) or (held.is_on and not held.is_serving):
        return False
    return server.cluster is None or (server.cluster.state.healthy and not server.cluster.state.must_hold_writes())
