"""Atomic migration of slots: the records of both sides, and the claims that change the owner.

The source owns the slots and exports them; the target imports them. slot_export.py decides what the source sends. The
target keeps the keys in `Import.staged` until it claims the slots. docs/specification/slot-moves.md has the rules.
States and their names are those of Valkey 9.
"""

from typing import Final, Protocol, final

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.cluster import confirmation, slot_ledger
from trivet_node.cluster.claims import missed_moves
from trivet_node.cluster.claims.ownership import accept_claim, give_up
from trivet_node.cluster.effects import DeleteSlotKeys
from trivet_node.cluster.epochs import EpochCause, greatest_epoch, may_take_epoch, observe_epoch, take_epoch
from trivet_node.cluster.nodes import FAIL, ID_LENGTH, NEVER, ClusterNode, new_id
from trivet_node.cluster.slots import slot_flags, slots_of_ranges
from trivet_node.cluster.state import SAVE, ClusterState
from trivet_node.command import CommandError
from trivet_node.keyspace.keyspace import Keyspace

# The final states.
SUCCESS: Final = "success"
FAILED: Final = "failed"
CANCELLED: Final = "cancelled"
_OVER: Final = (SUCCESS, FAILED, CANCELLED)

# The states of an import. The last one is that of a replica, whose primary imports the slots.
RECEIVES_SNAPSHOT: Final = "receiving-snapshot"
WAITS_FOR_PAUSE: Final = "waiting-for-paused"
WAITS_FOR_GRANT: Final = "failover-requested"
ON_PRIMARY: Final = "occurring-on-primary"

# The target may claim the slots for this time after it has reserved an epoch.
CLAIM_MS: Final = 200
# After this time without an answer, the source asks the cluster whether the target has claimed the slots. A claim that
# the target sent in time has arrived by then.
DOUBT_MS: Final = 300
_SHARD_END_LENGTH: Final = 16


@final
class Migration:
    """The record of one migration on one of its nodes. Times are monotonic milliseconds."""

    def __init__(self, name: str, ranges: list[tuple[int, int]], source_id: str, target_id: str, now_ms: int) -> None:
        self.name: str = name
        self.ranges: list[tuple[int, int]] = ranges
        # A set of slots (slots.py).
        self.slots: int = slots_of_ranges(ranges)
        # Both are empty on a replica of the target.
        self.source_id: str = source_id
        self.target_id: str = target_id
        self.is_export: bool = False
        self.created_ms: int = now_ms
        self.updated_ms: int = now_ms
        self.acknowledged_ms: int = now_ms
        self.state: str = ""
        self.message: str = ""
        self.copied_bytes: int = 0

    def ranges_text(self) -> str:
        return " ".join([f"{first}-{last}" for first, last in self.ranges])

    def change_state(self, state: str, now_ms: int, message: str = "") -> None:
        self.state = state
        self.updated_ms = now_ms
        self.message = message

    def is_over(self) -> bool:
        return self.state in _OVER


class FileInParts(Protocol):
    """A file of keys that is loaded while it arrives: PartLoader of persistence/slot_migration.py."""

    def add(self, part: bytes, is_last: bool) -> None: ...

    def unstored_bytes(self) -> int: ...

    def unfinished_value(self) -> object: ...


@final
class Import:
    """The target's side of a migration. On a replica of the target, `client` is None."""

    def __init__(self, migration: Migration, staged: Keyspace, client: Client | None) -> None:
        self.migration: Migration = migration
        self.flags: bytes = slot_flags(migration.slots)
        # The keys that have arrived. No command sees them.
        self.staged: Keyspace = staged
        self.client: Client | None = client
        # Runs the source's commands on `staged`. They are in the form for replicas, and have passed its limits.
        self.writer: Client = Client(0, staged.database(0), "", "", int(staged.now_ms))
        self.writer.flags = PRIMARY
        # Loads the file of keys whose first parts have arrived.
        self.loader: FileInParts | None = None
        # Why the target has refused keys. Its replicas lack those, so it must refuse all further ones, and the claim.
        self.refusal: bytes = b""
        # The replicas of the target have the keys when they have acknowledged this offset.
        # NEVER: more keys have arrived since the last SYNC.
        self.synced_offset: int = NEVER
        # The write of the append-only file that had the last of these keys at that SYNC.
        self.last_write: int = 0
        # The reserved epoch, and until when the target may claim the slots with it.
        self.epoch: int = 0
        self.claim_until_ms: int = NEVER
        # The replication history that a replica has received the keys from.
        self.history_id: bytes = b""


def reserve_epoch(state: ClusterState) -> int:
    """Return an epoch that no other node uses, to claim slots with it."""
    state.current_epoch = greatest_epoch(state) + 1
    state.todo |= SAVE
    return state.current_epoch


def check_claim(state: ClusterState, migration: Migration, epoch: int) -> None:
    """Raise CommandError if this node must not claim the slots with a reserved epoch.

    The code TRYAGAIN means that the source may prepare the claim again.
    """
    source = state.nodes.get(migration.source_id)
    if not state.myself.is_primary():
        raise CommandError(b"ERR The target is a replica")
    if source is None or migration.slots & ~source.slots:
        raise CommandError(b"ERR The target knows another owner of the slots")
    if not state.healthy or state.must_hold_writes():
        raise CommandError(b"TRYAGAIN The target serves no writes at the moment")
    if any(node.config_epoch >= epoch for node in state.nodes.values()):
        raise CommandError(b"TRYAGAIN Another node has used the reserved epoch")


def claim_slots(state: ClusterState, migration: Migration, epoch: int) -> None:
    """Make this node the owner of the slots since `epoch`."""
    if not state.table.ledger:
        # The source takes the slots back if no majority knows of this claim, so writes must wait until one does.
        state.unheard_since_ms = state.now_ms
    state.table.assign(migration.slots, state.myself)
    slot_ledger.add_import(state, migration.name)
    missed_moves.note_import(state, migration.slots, migration.source_id)
    take_epoch(state, EpochCause.IMPORT, epoch)


def accept_target(state: ClusterState, migration: Migration, epoch: int) -> None:
    """Make the target the owner of the slots, which it has claimed with `epoch`."""
    target = state.nodes.get(migration.target_id) or present_target(state, migration)
    if target is None or not migration.slots & state.myself.slots:
        return
    if state.table.ledger:
        target.config_epoch = max(target.config_epoch, epoch)
        observe_epoch(state, epoch)
        give_up(state, state.shard_primary(target) or target, migration.slots & state.myself.slots)
    else:
        _accept(state, target, migration, epoch)
    for effect in state.effects:
        if isinstance(effect, DeleteSlotKeys):
            effect.moved |= migration.slots


def follow_claim(state: ClusterState, migration: Migration, epoch: int) -> None:
    """Record on a replica that its primary has claimed the slots with `epoch`.

    If this replica is promoted before it receives the claim on the bus, it must take over these slots, too.
    """
    primary = state.primary_of(state.myself)
    if primary is not None and primary.is_primary():
        _accept(state, primary, migration, epoch)


def _accept(state: ClusterState, target: ClusterNode, migration: Migration, epoch: int) -> None:
    target.config_epoch = max(target.config_epoch, epoch)
    observe_epoch(state, epoch)
    accept_claim(state, target, epoch, target.slots | migration.slots)


def set_handing_over(state: ClusterState, is_handing_over: bool) -> None:
    """Tell the machine whether a target may be claiming slots of this node."""
    state.is_handing_over = is_handing_over


def has_lost_slots(state: ClusterState, migration: Migration) -> bool:
    """Return whether this node no longer owns all slots of its export."""
    return migration.slots & ~state.myself.slots != 0


def has_ended(state: ClusterState, migration: Migration) -> bool:
    """Return whether the process of the target has ended: it can claim nothing any more."""
    target = state.nodes.get(migration.target_id)
    return target is None or target.refuses_connections


def ask_about_claim(state: ClusterState) -> None:
    """Ask the other nodes whether the target has claimed the slots. Until they answer, this node runs no writes."""
    confirmation.require_confirmation(state)


def has_no_claim(state: ClusterState, migration: Migration, asked_ms: int) -> bool:
    """Return whether the target has not claimed the slots, according to a majority and to the target itself.

    The target need not answer if its process has ended or it has failed.
    """
    if state.unconfirmed_since_ms != NEVER:
        return False
    target = state.nodes.get(migration.target_id)
    if target is None or has_ended(state, migration) or target.flags & FAIL != 0:
        return True
    if target.claim_confirmed_ms >= asked_ms:
        return True
    if target.link_is_up:
        confirmation.send_request(state, target)
    return False


def take_back(state: ClusterState, epoch: int) -> None:
    """Claim this node's slots anew, so that a later claim with the target's reserved `epoch` is outdated."""
    if may_take_epoch(state, EpochCause.FAILED_EXPORT):
        take_epoch(state, EpochCause.FAILED_EXPORT, max(greatest_epoch(state), epoch) + 1)


def new_name(state: ClusterState, target: ClusterNode) -> str:
    """Return the name for a new migration. It ends as the ID of the target's shard does: see present_target()."""
    shard_end = target.shard_id[-_SHARD_END_LENGTH:]
    return new_id(state.random)[: ID_LENGTH - len(shard_end)] + shard_end


def present_target(state: ClusterState, migration: Migration) -> ClusterNode | None:
    """Return the node that speaks for the target now; None if no node of its shard is known.

    The target may have been forgotten. Of what a ledger keeps of the migration, only its name tells the shard.
    """
    node = state.nodes.get(migration.target_id)
    if node is None:
        shard_end = migration.name[-_SHARD_END_LENGTH:]
        node = next((each for each in state.other_nodes() if each.shard_id.endswith(shard_end)), None)
    return None if node is None else slot_ledger.present_primary(state, node.id)
