"""Saves the ledger of the shard's slots (cluster/slot_ledger.py). The keys that it speaks of are on disk before."""

from trivet_node.cluster.effects import SaveConfig
from trivet_node.cluster.slot_ledger import missing_agreements, parse_ledger, present_text, replace
from trivet_node.server.persistence import aof
from trivet_node.server.state import Server


def update(server: Server) -> bool:
    """Save a new ledger if the slots of this primary have changed. Return whether nodes.conf has all changes."""
    machine = server.cluster
    if machine is None:
        return True
    state = machine.state
    is_outdated = state.table.version != state.table.ledger_version
    if not is_outdated or not state.myself.is_primary() or server.role.is_replica or missing_agreements(state):
        return not state.is_saving
    text = present_text(state)
    if text != state.table.ledger:
        if not save(server, text):
            return False
        server.held_replies.acknowledgements.end_leases()
    state.table.ledger_version = state.table.version
    return not state.is_saving


def save(server: Server, text: str) -> bool:
    """Begin to save the ledger `text`, unless it is empty or known. Return False if that is not possible now."""
    machine = server.cluster
    if machine is None or text in ("", machine.state.table.ledger):
        return True
    try:
        parse_ledger(text)
    except ValueError:
        return False
    if not aof.flush_and_sync(server):
        return False
    replace(machine.state, text)
    server.drivers.cluster_bus.perform(SaveConfig(True, False))
    return True


def is_on_disk(server: Server) -> bool:
    """Return whether the last save() has ended. Only then may a member grant a lease, which confirms the ledger."""
    return server.cluster is None or not server.cluster.state.is_saving


def is_replicated(server: Server) -> bool:
    """Return whether all members have saved the present ledger. True without synchronous replication."""
    held = server.held_replies
    return not held.is_on or (update(server) and held.has_leases())
