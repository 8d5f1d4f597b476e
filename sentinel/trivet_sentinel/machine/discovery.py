"""Finds the primary of a group outside a cluster, if the configured address is from before a failover.

That happens when sentinels lose their state, for example because each start copies their file from a template. Until a
sentinel has seen a primary at the address, or has learned a later epoch, the address is only the start of a search:

- If the node there replicates an unknown node, that one is the next guess. A promotion would make a second primary.
- If the node there does not answer, the hello message of another sentinel gives the next guess.

No role changes, so this needs no election and no new epoch. If the file also lists replicas, and one of them is a
primary, successors.py decides.
"""

from trivet_sentinel.machine import groups, record
from trivet_sentinel.machine.state import Group, Sentinel
from trivet_wire.addresses import Address


def follow_replica(sentinel: Sentinel, group: Group) -> None:
    """Call this after each INFO of the group's primary."""
    guess = group.primary
    if not _is_searching(sentinel, group) or guess.role != "slave" or not guess.primary_host or not guess.primary_port:
        return
    address = Address(guess.primary_host, guess.primary_port)
    known = sentinel.find_node(group, address)
    if known is None or (group.is_from_template and known.role == "master"):
        sentinel.log(f"{guess.address} is a replica: monitoring its primary {address} as '{group.name}'")
        groups.switch_primary(sentinel, group, known or groups.new_node(sentinel, address, group.settings))


def is_better_guess(sentinel: Sentinel, group: Group, address: Address) -> bool:
    """Return whether to adopt the primary that another sentinel names with our own config epoch."""
    guess = group.primary
    if guess.role or not _is_searching(sentinel, group):
        return False
    known = sentinel.find_node(group, address)
    return guess.down_since_ms is not None and (known is None or known.role == "master")


def _is_searching(sentinel: Sentinel, group: Group) -> bool:
    return not (group.cluster or group.has_seen_primary or group.failover or record.active(sentinel, group))
