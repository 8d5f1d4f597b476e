"""With synchronous replication, a shard decides about its own slots, and its members store the decision: the ledger.

Epochs alone are not enough. A replica that has not heard of a move would claim the moved slots with a newer epoch when
it is promoted, and the target would delete acknowledged writes. The rules:

    replicate   A new ledger travels with a question. No later output leaves before all members have saved it.
    restore     A promoted or restarted primary has the slots and open slots of its ledger.
    keep        A claim of another shard takes no slot of the ledger. The primary answers it with a newer epoch.
                It also outdates a former primary of its own shard that has the same epoch, and may be silent for good.
                A slot that moves key by key follows the claim of its target when it is empty.
    offer       Slots are in the ledger as offered before a target may claim them. Every primary of the source holds
                their requests until the target's primary has told the outcome, in a reply that its members have stored.
    agree       A node without a ledger may claim slots that have moved away. So it begins one only when all other
                primaries have just confirmed its claim, and waits for failed ones: two ledgers would keep a slot
                against each other.

The text of a ledger has no blanks: `shard/slots/migrating/importing/offers/imports`.
"""

from functools import lru_cache
from typing import Final, final

from trivet_node.cluster import sending
from trivet_node.cluster.epochs import EpochCause, greatest_epoch, take_epoch
from trivet_node.cluster.nodes import NEVER, ClusterNode, same_shard
from trivet_node.cluster.slots import format_slots, parse_slots, slots_by_node, slots_in
from trivet_node.cluster.state import ANNOUNCE, SAVE, SAVE_DURABLY, ClusterState

# A source may ask about an import whose slots have moved on. So the beginnings of the last names are kept.
_IMPORTS_KEPT: Final = 32
_NAME_LENGTH: Final = 12


@final
class Ledger:
    """A parsed ledger. Raises ValueError."""

    def __init__(self, text: str) -> None:
        shard_id, slots, migrating, importing, offers, imports = text.split("/")
        self.shard_id: str = shard_id
        self.slots: int = parse_slots(slots)
        self.migrating: dict[str, int] = _parse_sets(migrating)
        self.importing: dict[str, int] = _parse_sets(importing)
        self.offers: dict[str, int] = _parse_sets(offers)
        self.imports: list[str] = [name for name in imports.split(";") if name]


@lru_cache(maxsize=16)
def parse_ledger(text: str) -> Ledger:
    """Raises ValueError. The caller must not change the result."""
    return Ledger(text)


def saved_ledger(state: ClusterState) -> Ledger | None:
    """Return the ledger of this node's shard; None without synchronous replication."""
    ledger = parse_ledger(state.table.ledger) if state.table.ledger else None
    return ledger if ledger is not None and ledger.shard_id == state.myself.shard_id else None


def present_text(state: ClusterState) -> str:
    """Return the ledger that describes this primary now."""
    assert state.myself.is_primary(), "a replica only saves the ledger of its primary"
    table = state.table
    moves = [slots_by_node(table.migrating), slots_by_node(table.importing), table.offers]
    parts = [";".join([f"{name}={format_slots(slots)}" for name, slots in each.items()]) for each in moves]
    return "/".join([state.myself.shard_id, format_slots(state.myself.slots), *parts, ";".join(table.imports)])


def replace(state: ClusterState, text: str) -> None:
    """Take a new ledger. If this replica has missed that a slot has left, its return must not look like a claim."""
    if state.myself.is_replica():
        earlier = saved_ledger(state)
        begun = sum(parse_ledger(text).importing.values()) & ~(sum(earlier.importing.values()) if earlier else 0)
        if returning := begun & state.shard_slots():
            state.table.release(returning)
        if state.shard_slots() & ~parse_ledger(text).slots:
            # This node may have ignored the claim of the new owner, whose next heartbeat can be seconds away.
            sending.ping_idle(state, [node for node in state.voters() if not same_shard(node, state.myself)])
    state.table.ledger = text


def restore(state: ClusterState) -> None:
    """Give this primary the slots of its ledger."""
    ledger = saved_ledger(state)
    if ledger is None or not state.myself.is_primary():
        return
    table = state.table
    # The source of an open slot may have followed a claim that the ledger lacks.
    claimed = sum(ledger.importing.values()) & state.myself.slots
    foreign = state.myself.slots & ~ledger.slots & ~claimed
    table.release(foreign)
    table.assign(ledger.slots, state.myself)
    table.lost = (table.lost | foreign) & ~ledger.slots
    table.migrating = _open_slots(state, ledger.migrating, table.migrating)
    importing = {node: slots & ~claimed for node, slots in ledger.importing.items()}
    table.importing = _open_slots(state, importing, table.importing)
    table.offers = dict(ledger.offers)
    table.imports = list(ledger.imports)
    state.todo |= SAVE | ANNOUNCE


def forget(state: ClusterState) -> bool:
    """Let epochs alone decide again. Return whether there was a ledger."""
    if not state.table.ledger:
        return False
    state.table.ledger = ""
    state.table.version += 1
    state.todo |= SAVE | SAVE_DURABLY
    return True


def kept_slots(state: ClusterState, claimant: ClusterNode, epoch: int, won: int) -> int:
    """Return those of the slots `won` that stay in this shard. Note the claim for defend()."""
    ledger = saved_ledger(state)
    if ledger is None or claimant.shard_id in ("", ledger.shard_id):
        return 0
    if not state.myself.is_primary():
        return won & state.shard_slots() & ledger.slots
    kept = won & state.myself.slots
    for slot, target in state.table.migrating.items():
        if kept >> slot & 1 and same_shard(target, claimant):
            state.table.claimed_by_target |= 1 << slot
    note_claim(state, epoch, kept)
    return kept


def note_claim(state: ClusterState, epoch: int, contested: int) -> None:
    """Note for defend() that another node claims slots of this primary. The target of a move may claim its slots."""
    ledger = saved_ledger(state)
    assert ledger is not None
    assert not contested & ~state.myself.slots
    for slots in [*ledger.offers.values(), *ledger.migrating.values()]:
        contested &= ~slots
    if contested:
        state.table.contested_epoch = max(state.table.contested_epoch, epoch)


def is_contested(state: ClusterState) -> bool:
    """Return whether defend() has a claim to outdate."""
    return state.myself.is_voter() and _rival_epoch(state) >= state.myself.config_epoch


def _rival_epoch(state: ClusterState) -> int:
    """Return the greatest epoch among the noted claims and the former primaries of this shard that still have slots."""
    myself = state.myself
    rivals = [node for node in state.voters() if node is not myself and same_shard(node, myself)]
    return max([state.table.contested_epoch, *[node.config_epoch for node in rivals if state.table.ledger]])


def defend(state: ClusterState) -> bool:
    """Outdate the claims of rivals. Return whether there were any. The members must have confirmed this node."""
    epoch, has_rival = _rival_epoch(state), is_contested(state)
    state.table.contested_epoch = NEVER
    if not has_rival:
        return False
    take_epoch(state, EpochCause.DEFENCE, max(epoch, greatest_epoch(state)) + 1)
    state.log("warning", f"Another node may claim slots of this one: keeping them in epoch {state.myself.config_epoch}")
    return True


def missing_agreements(state: ClusterState) -> list[ClusterNode]:
    """Return the primaries of other shards that must confirm the claim of this node before it begins a ledger."""
    myself = state.myself
    if state.table.ledger or state.follows_record or not myself.is_voter():
        return []
    since_ms = max(state.promoted_ms, state.started_ms, state.now_ms - state.options.node_timeout_ms // 2)
    return [
        node
        for node in state.other_nodes()
        if node.is_primary() and not same_shard(node, myself) and node.claim_confirmed_ms < since_ms
        # Also one without slots, which may have claimed its first ones.
        if present_primary(state, node.id) is node
    ]


def add_import(state: ClusterState, name: str) -> None:
    """Record that this primary has claimed the slots of a migration."""
    if name.isalnum():
        state.table.imports = [*state.table.imports[1 - _IMPORTS_KEPT :], name[:_NAME_LENGTH]]


def has_imported(state: ClusterState, name: str, slots: int) -> bool:
    return name[:_NAME_LENGTH] in state.table.imports or slots & state.myself.slots != 0


def present_primary(state: ClusterState, node_id: str) -> ClusterNode | None:
    """Return the primary with the newest claim in the shard of a node; None if the node is unknown."""
    node = state.nodes.get(node_id)
    if node is None:
        return None
    best = node
    for other in state.other_nodes():
        is_better = not best.is_primary() or other.config_epoch > best.config_epoch
        if same_shard(other, node) and other.is_primary() and is_better:
            best = other
    return best


def _open_slots(state: ClusterState, moves: dict[str, int], known: dict[int, ClusterNode]) -> dict[int, ClusterNode]:
    """If a node of `moves` was forgotten, `known` has the node of its shard that stands for it."""
    nodes: dict[int, ClusterNode] = {}
    for node_id, slots in moves.items():
        named = present_primary(state, node_id)
        for slot in slots_in(slots):
            node = named or (present_primary(state, known[slot].id) if slot in known else None)
            if node is not None:
                nodes[slot] = node
    return nodes


def _parse_sets(text: str) -> dict[str, int]:
    return {part.partition("=")[0]: parse_slots(part.partition("=")[2]) for part in text.split(";") if part}
