"""Epochs decide which of two claims on a slot is newer.

`current_epoch` is the greatest epoch seen in any message. A primary's `config_epoch` is the epoch in which it got its
slots. Of two claims on a slot, the greater config epoch wins. So a new config epoch renews the claim on *all* slots of
the node, also on those that it may have lost without hearing of it. That is dangerous in four cases:

    handing over    The target of an atomic move may have claimed some of the slots.
    unconfirmed     A replica may have replaced this primary (confirmation.py).
    unheard         This node has just got slots without votes, from sentinels or by an atomic move. Another primary
                    may have slots whose move this node has missed, and must get the time to say so (confirmation.py).
    not named       With synchronous replication, the shard configuration names another primary.

take_epoch() alone changes this node's config epoch. _FORBIDDEN says for each cause which of these cases must not hold,
and why the others are harmless. (Redis Cluster specification, "Configuration epochs".)
"""

from enum import Enum, auto
from typing import Final

from trivet_node.cluster.nodes import NEVER
from trivet_node.cluster.state import ANNOUNCE, SAVE, SAVE_DURABLY, SAVE_SOON, ClusterState

# How doubtful a primary's claim on its slots is. Without votes, the other nodes may not know the claim.
NO_DOUBT: Final = 0
WITHOUT_VOTES: Final = 1
UNCONFIRMED: Final = 2
# It was a primary before it took its epoch. So a node of its shard with the same epoch has replaced it.
UNCONFIRMED_AND_RAISED: Final = 3

_HANDING_OVER: Final = 1 << 0
_UNCONFIRMED: Final = 1 << 1
_NOT_NAMED: Final = 1 << 2
_REPLICA: Final = 1 << 3
_UNHEARD: Final = 1 << 4


class EpochCause(Enum):
    """Why a node takes a new config epoch."""

    FIRST = auto()
    OPERATOR = auto()
    PROMOTION = auto()
    SHARD_CONFIGURATION = auto()
    RENEWAL = auto()
    COLLISION = auto()
    DISPUTE = auto()
    DEFENCE = auto()
    IMPORT = auto()
    FAILED_EXPORT = auto()
    ABANDONED_SLOTS = auto()


_FORBIDDEN: Final[dict[EpochCause, int]] = {
    # CLUSTER SET-CONFIG-EPOCH, on a node that knows no other.
    EpochCause.FIRST: 0,
    # CLUSTER BUMPEPOCH and SETSLOT NODE. As in Redis, the operator decides, also for a replica.
    EpochCause.OPERATOR: _HANDING_OVER,
    # A vote, the sentinels or an operator have chosen this replica. Doubts from an earlier time as a primary are over.
    EpochCause.PROMOTION: _REPLICA,
    # The configuration names this primary, so it takes the slots that another node of its shard still claims.
    EpochCause.SHARD_CONFIGURATION: _REPLICA | _HANDING_OVER,
    # It outdates a replica that may have taken over without being heard. A majority has just confirmed the claim.
    EpochCause.RENEWAL: _REPLICA | _HANDING_OVER | _UNCONFIRMED | _NOT_NAMED,
    # Another primary has the same epoch, and other slots.
    EpochCause.COLLISION: _REPLICA | _HANDING_OVER | _UNCONFIRMED | _UNHEARD,
    # Another primary has the same epoch, and the same slots. No node confirms the claim before that is settled.
    # Or it claims slots whose move it has missed: claims/missed_moves.py checks that this node was not replaced.
    EpochCause.DISPUTE: _REPLICA | _HANDING_OVER | _UNHEARD,
    # Another node claims slots of the ledger. The answers of the members prove that this node is the primary.
    EpochCause.DEFENCE: _REPLICA,
    # The target of an atomic move claims its slots. The caller excludes an export with an older reserved epoch.
    EpochCause.IMPORT: _REPLICA | _UNCONFIRMED,
    # The source outdates the epoch that the target has reserved. The other primaries confirm it first.
    EpochCause.FAILED_EXPORT: _REPLICA,
    # Slots were on their way to this shard, and have no owner.
    EpochCause.ABANDONED_SLOTS: _REPLICA | _HANDING_OVER | _UNCONFIRMED | _UNHEARD | _NOT_NAMED,
}


def observe_epoch(state: ClusterState, epoch: int) -> None:
    """Raise the current epoch to `epoch`, which another node uses."""
    if epoch > state.current_epoch:
        state.current_epoch = epoch
        state.todo |= SAVE_SOON


def greatest_epoch(state: ClusterState) -> int:
    """Return the greatest epoch that this node knows."""
    return max([state.current_epoch, *[node.config_epoch for node in state.nodes.values()]])


def may_take_epoch(state: ClusterState, cause: EpochCause) -> bool:
    cases = (
        (_REPLICA if state.myself.is_replica() else 0)
        | (_HANDING_OVER if state.is_handing_over else 0)
        | (_UNCONFIRMED if state.unconfirmed_since_ms != NEVER else 0)
        | (_UNHEARD if state.unheard_since_ms != NEVER else 0)
        | (0 if state.may_renew_claim else _NOT_NAMED)
    )
    return cases & _FORBIDDEN[cause] == 0


def take_epoch(state: ClusterState, cause: EpochCause, epoch: int | None = None) -> None:
    """Give this node a new config epoch: by default, the next one. It is saved durably before it is announced."""
    if epoch is None:
        epoch = greatest_epoch(state) + 1
    assert may_take_epoch(state, cause), f"no epoch for the cause {cause.name} now"
    assert epoch > state.myself.config_epoch or cause is EpochCause.FIRST, "a config epoch only grows"
    state.current_epoch = max(state.current_epoch, epoch)
    state.myself.config_epoch = epoch
    if cause in (EpochCause.IMPORT, EpochCause.FAILED_EXPORT, EpochCause.COLLISION):
        state.raised_epoch = epoch
    state.todo |= SAVE | SAVE_DURABLY | ANNOUNCE
    state.log("verbose", f"The config epoch is now {epoch}. Cause: {cause.name.lower().replace('_', ' ')}")


def bump_epoch(state: ClusterState) -> bool:
    """Give this node a new config epoch without a vote. Return False if its epoch was already the greatest.

    While this node hands over slots, also return False: it gets the new epoch afterwards.
    (Redis: clusterBumpConfigEpochWithoutConsensus.)
    """
    if state.myself.config_epoch != 0 and state.myself.config_epoch == greatest_epoch(state):
        return False
    if not may_take_epoch(state, EpochCause.OPERATOR):
        state.renews_claim, state.renewal_epoch = True, 0
        return False
    take_epoch(state, EpochCause.OPERATOR)
    return True


def claim_doubt(state: ClusterState) -> int:
    """Return how doubtful this node's claim on its slots is."""
    if not state.myself.is_voter():
        return NO_DOUBT
    if state.unconfirmed_since_ms != NEVER:
        return UNCONFIRMED_AND_RAISED if 0 < state.raised_epoch == state.myself.config_epoch else UNCONFIRMED
    return WITHOUT_VOTES if state.myself.config_epoch == state.takeover_epoch else NO_DOUBT
