"""What the machine is told about its node, and the effects that it asks for. Times are monotonic milliseconds."""

from enum import Enum, auto

import attrs

from trivet_node.server.synchronous.machine.in_sync_set import Peer
from trivet_wire.record.messages import Record


@attrs.frozen
class NodeFacts:
    now_ms: int
    is_primary: bool
    offset: int
    # `host:port`, and the shard's ID in a cluster.
    address: str
    shard_id: str
    # From replication-mode, replica-priority and min-replicas-to-write.
    is_mode_on: bool
    may_take_over: bool
    min_replicas: int
    peers: tuple[Peer, ...]
    granted_until_ms: int
    # Why this node's data does not permit a first configuration; empty if it does.
    obstacle: str
    has_diverged: bool
    # This node of a cluster has no slots, so no sentinel monitors it.
    lacks_slots: bool
    # The name of the member that FAILOVER has asked to take over; empty if there is none.
    successor: str
    # For how long the oldest output has been held.
    waiting_ms: int = 0
    is_stopping: bool = False
    # When `peers` were true: at the last burst, because an answer may wait in a socket since.
    peers_seen_ms: int = 0
    # Since its start, the node has not learned the latest shared users.
    lacks_users: bool = False


class Action(Enum):
    """The effects without arguments."""

    # Acknowledge nothing more, and answer no more questions.
    FENCE = auto()
    # Begin to write the state file if it has changed, or report saved().
    SAVE_STATE = auto()
    # Close the clients whose replies are held.
    CLOSE_HELD = auto()
    # Tell the members that this node, which is suspended, needs their leases no more.
    GIVE_UP_LEASES = auto()
    # Close the links of replicas whose handshake has told them whether this node leads, because that has changed.
    REPEAT_HANDSHAKES = auto()
    ABORT_HANDOVER = auto()
    # Release all output, and hold no more.
    SWITCH_OFF = auto()
    # Sync each write from now on, and report data_stored(); or cease to do so.
    SYNC_EACH_BURST = auto()
    SYNC_AS_CONFIGURED = auto()
    FORGET_LEDGER = auto()


@attrs.frozen
class Log:
    level: str
    text: str


@attrs.frozen
class Reach:
    """Report a named step."""

    step: str


@attrs.frozen
class ChangePrimary:
    """`configuration` has another primary than the version that the node knew before."""

    configuration: Record


@attrs.frozen
class TakeRole:
    """Become the primary if `leads`. Tell a cluster whether the configuration decides that."""

    leads: bool
    has_members: bool


@attrs.frozen
class Acknowledge:
    """Acknowledge each burst to the primary under this name, and answer its questions."""

    name: str


@attrs.frozen
class Serve:
    """Run commands, and hold their output until the members with these names have acknowledged it."""

    awaited: list[str]
    timeout_ms: int


@attrs.frozen
class Suspend:
    """Run no commands on data. They get an error with `reason`; if it is empty, they wait."""

    reason: str


Effect = Action | Log | Reach | ChangePrimary | TakeRole | Acknowledge | Serve | Suspend
