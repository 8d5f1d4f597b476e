"""Compares the data of the nodes, which it reads from their memory."""

from trivet_deploy.internal.selftest.excuses import Reason
from trivet_deploy.internal.selftest.system import HEALED_LIMIT_MS, System
from trivet_deploy.servers.simulated_host.machine import BrokenRule
from trivet_deploy.servers.simulated_host.servers import SimulatedNode
from trivet_node.commands.debug.digest import keyspace_digest
from trivet_node.server.state import Server
from trivet_node.values.stream_groups import Group, PendingCursor
from trivet_node.values.streams import Stream
from trivet_node.values.strings import string_bytes
from trivet_wire.slots import key_slot


def log_of(node: SimulatedNode, key: str) -> str:
    """Return a string of a node; empty if the node has none."""
    return log_in(node.server, key) if node.is_ready else ""


def log_in(server: Server, key: str) -> str:
    return (string_bytes(server.keyspace.database(0).find_raw(key.encode())) or b"").decode()


def check_copies(system: System, nodes: list[SimulatedNode]) -> None:
    """Check that only the owner of a slot has its keys, and that a replica at its offset has the same data."""
    by_address = {node.address: node for node in nodes}
    for node in nodes:
        link = node.server.role.link
        if link is not None and link.host in by_address:
            _compare(system, node, by_address[link.host])
        elif link is None and (strays := [key for key in _details(node) if not _may_have(system, node, key, nodes)]):
            raise BrokenRule(f"second copy: {node} has {strays[0].decode()}, but not its slot")
        node.server.keyspace.check_invariants()


def _may_have(system: System, node: SimulatedNode, key: bytes, nodes: list[SimulatedNode]) -> bool:
    """Return whether a primary owns the slot of a key, or is the target of a move that both sides keep open.

    Without synchronous replication, a successor can also inherit an import that has ended (`Reason.OPEN_IMPORT`).
    """
    slot = key_slot(key)
    if node.claims(slot):
        return True
    if slot not in node.state.table.importing:
        return False
    if any(each.claims(slot) and slot in each.state.table.migrating for each in nodes):
        return True
    is_inherited = not node.state.table.own_imports >> slot & 1
    excuse = system.excuses.find(node.name, 1 << slot, system.world.now_ms, frozenset([Reason.OPEN_IMPORT]))
    if is_inherited and excuse is not None:
        system.excuses.count((node, slot), excuse)
    return is_inherited and excuse is not None


def _compare(system: System, replica: SimulatedNode, primary: SimulatedNode) -> None:
    def has_caught_up() -> bool:
        one, other = replica.server.replication.history, primary.server.replication.history
        is_at_rest = all(node.is_ready and node.host and not node.host.is_blocked for node in (replica, primary))
        return is_at_rest and (one.id, one.offset) == (other.id, other.offset)

    if not system.world.run_until(has_caught_up, HEALED_LIMIT_MS):
        raise BrokenRule(f"replica lags: {replica} does not reach the offset of {primary}")
    found, wanted = _details(replica), _details(primary)
    for key in sorted(found | wanted):
        if found.get(key) != wanted.get(key):
            text = f"{key.decode()} is {found.get(key)} on {replica}, and {wanted.get(key)} on {primary}"
            raise BrokenRule(f"replica differs: {text}")
    if keyspace_digest(replica.server.keyspace) != keyspace_digest(primary.server.keyspace):
        raise BrokenRule(f"replica differs: {replica} has other values than {primary}")


def _details(node: SimulatedNode) -> dict[bytes, object]:
    """Return for each key what a digest omits: the time of its expiry, and its consumer groups."""
    database = node.server.keyspace.database(0)
    details: dict[bytes, object] = {}
    for key, value in list(database.table.items()):
        groups = value.groups.items() if isinstance(value, Stream) else ()
        details[key] = (database.expires_at_ms(key), {name: _group_details(group) for name, group in groups})
    return details


def _group_details(group: Group) -> object:
    cursor, pending = PendingCursor(group.pending), []
    more = cursor.seek_first()
    while more:
        pending.append((cursor.entry_id(), cursor.pending().consumer, cursor.pending().deliveries))
        more = cursor.next()
    return group.last_id, group.entries_read, sorted(group.consumers), pending
