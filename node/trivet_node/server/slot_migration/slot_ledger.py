"""Saves the ledger of the shard's slots (cluster/slot_ledger.py). The keys that it speaks of are on disk before."""

from trivet_node.cluster.effects import SaveConfig
from trivet_node.cluster.slot_ledger import missing_agreements, parse_ledger, present_text, replace
from trivet_node.server.persistence import aof
from trivet_node.server.state import Server


def update(server: Server) -> bool:
    """Save a new ledger if the slots of this primary have changed. Return False if that is not possible now."""
    machine = server.cluster
    if machine is None or machine.state.table.version == machine.state.table.ledger_version:
        return True
    state = machine.state
    if not state.myself.is_primary() or server.role.is_replica or missing_agreements(state):
        return True
    text = present_text(state)
    if text != state.table.ledger:
        if not save(server, text):
            return False
        server.held_replies.acknowledgements.end_leases()
    state.table.ledger_version = state.table.version
    return True


def save(server: Server, text: str) -> bool:
    """Return whether the ledger `text` is on disk. An empty text changes nothing."""
    machine = server.cluster
    if machine is None or text in ("", machine.state.table.ledger):
        return True
    try:
        parse_ledger(text)
    except ValueError:
        return False
    if not aof.flush_and_sync(server):
        return False
    table = machine.state.table
    saved = table.ledger
    replace(machine.state, text)
    try:
        server.drivers.cluster_bus.perform(SaveConfig(True))
    except SystemExit:
        # The file cannot be written. The node sends its last output as it ends, which must not count on this ledger.
        table.ledger = saved
        raise
    return True


def is_replicated(server: Server) -> bool:
    """Return whether all members have saved the present ledger. True without synchronous replication."""
    held = server.held_replies
    return not held.is_on or (update(server) and held.has_leases())
