"""Saves the ledger of the shard's slots (cluster/slot_ledger.py). The keys that it speaks of are on disk before.

Both the append-only file and nodes.conf are synced in the background, so callers ask again after each burst.
"""

from typing import Final

from trivet_node.cluster.effects import SaveConfig
from trivet_node.cluster.slot_ledger import missing_agreements, parse_ledger, present_text, replace
from trivet_node.persistence.aof import HANG_MS
from trivet_node.server.persistence import aof
from trivet_node.server.state import Server

_SLOW_MS: Final = 100


def update(server: Server) -> bool:
    """Save a new ledger if the slots of this primary have changed. Return whether nodes.conf has all changes."""
    machine = server.cluster
    if machine is None:
        return True
    state = machine.state
    is_outdated = state.table.version != state.table.ledger_version
    if is_outdated and (not state.myself.is_primary() or server.role.is_replica):
        # This node was replaced, and will never save the changes that its held output may show.
        return False
    if not is_outdated or missing_agreements(state):
        return not state.is_saving
    before = state.table.ledger
    is_saved = save(server, text := present_text(state))
    if state.table.ledger != before:
        server.held_replies.acknowledgements.begin_anew()
    if state.table.ledger == text:
        state.table.ledger_version = state.table.version
    return is_saved


def save(server: Server, text: str) -> bool:
    """Begin or continue to save a ledger. Return whether nodes.conf has it on disk. An empty text changes nothing."""
    machine = server.cluster
    if machine is None:
        return True
    table = machine.state.table
    if text in ("", table.ledger):
        table.next_ledger = ""
        return not machine.state.is_saving
    if text != table.next_ledger:
        try:
            parse_ledger(text)
        except ValueError:
            return False
        table.next_ledger, table.next_ledger_ms = text, server.monotonic_ms
        table.next_ledger_write = server.aof.request_sync()
    aof.flush(server)
    if not server.aof.has_synced(table.next_ledger_write):
        return False
    replace(machine.state, text)
    table.next_ledger = ""
    server.drivers.cluster_bus.perform(SaveConfig(True, False))
    return not machine.state.is_saving


def is_slow(server: Server) -> bool:
    """Return whether the last ledger takes long to save, although the disk does not count as failed yet."""
    if server.cluster is None or server.aof.data_at_risk():
        return False
    return _SLOW_MS <= server.monotonic_ms - server.cluster.state.table.next_ledger_ms <= HANG_MS


def is_replicated(server: Server) -> bool:
    """Return whether all members have saved the present ledger. True without synchronous replication."""
    held = server.held_replies
    return not held.is_on or (update(server) and held.is_serving and held.acknowledgements.have_answered(0))
