"""The state of one node of the cluster, as this node knows it.

Times are monotonic milliseconds, or NEVER. A primary is stored by its ID, because a message may name a primary that is
not known here yet.
"""

from enum import Enum, auto
from random import Random
from typing import Final, final

from mypy_extensions import i64

MYSELF: Final = 1 << 0
PRIMARY: Final = 1 << 1
REPLICA: Final = 1 << 2
# PFAIL: this node gets no answer. FAIL: a majority of the primaries agrees.
PFAIL: Final = 1 << 3
FAIL: Final = 1 << 4
# Only the address is known. `id` is a random placeholder until the node answers.
HANDSHAKE: Final = 1 << 5
NO_ADDRESS: Final = 1 << 6
NO_FAILOVER: Final = 1 << 7
# The first message must be MEET, so that the other node adds this one.
MEET: Final = 1 << 8

# Redis' names, in the order of CLUSTER NODES.
FLAG_NAMES: Final[list[tuple[int, str]]] = [
    (MYSELF, "myself"),
    (PRIMARY, "master"),
    (REPLICA, "slave"),
    (PFAIL, "fail?"),
    (FAIL, "fail"),
    (HANDSHAKE, "handshake"),
    (NO_ADDRESS, "noaddr"),
    (NO_FAILOVER, "nofailover"),
]

NEVER: Final = -1
ID_LENGTH: Final = 40

_ID_CHARACTERS: Final = frozenset("0123456789abcdefghijklmnopqrstuvwxyz")


class Introduction(Enum):
    """Whether this node must introduce itself to another one (introductions.py)."""

    # The other node knows this one, or has known it.
    NEEDLESS = auto()
    # It may not know this node, but no member has vouched for this node.
    NOT_VOUCHED = auto()
    DUE = auto()
    # It has got this node's MEET, and its own handshake may not have ended.
    MET = auto()


@final
class ClusterNode:
    """One node. `id` and `shard_id` have 40 hexadecimal digits; `slots` is a set of slots (slots.py)."""

    def __init__(self, node_id: str, flags: int) -> None:
        self.id: str = node_id
        self.shard_id: str = ""
        self.flags: i64 = flags
        self.host: str = ""
        self.port: int = 0
        self.bus_port: int = 0
        self.hostname: str = ""
        # Further fields that nodes publish about themselves, such as `external-endpoint`.
        self.metadata: dict[str, str] = {}
        self.primary_id: str = ""
        self.config_epoch: int = 0
        self.offset: int = 0
        # False for a replica until its first synchronization with its primary is complete.
        self.is_synced: bool = False
        # The replication ID of a replica's data before that.
        self.history_id: str = ""
        # The IDs that this data has had before, each with the first offset at which it was no longer valid.
        self.earlier_ids: dict[str, int] = {}
        # The lineage of an idle primary's last write, or empty: see server/replication/witnesses.py.
        self.idle_at: str = ""
        # The greatest offset that it has sent with its current `history_id`.
        self.greatest_offset: int = 0
        # `idle_at` in the latest failure report of each primary, by the reporter's ID.
        self.idle_reports: dict[str, str] = {}
        # True while a replica loads the snapshot of a full synchronization.
        self.is_loading: bool = False
        self.slots: int = 0
        # Slots that have moved here key by key from its shard, and that it may still claim (claims/).
        self.former_slots: int = 0
        # Slots that have moved here atomically: from this node, which still claims them, and from its primary.
        self.exported_slots: int = 0
        self.missed_slots: int = 0
        # Whether a replica may migrate to this primary if it has none, and since when it has none; NEVER if it has one.
        self.expects_replicas: bool = False
        self.orphaned_since_ms: int = NEVER
        # The number of the bus link from here to the node; 0 if there is none.
        self.link: int = 0
        self.link_is_up: bool = False
        # The kinds of messages that the process behind this link understands, if they are known (versions.py).
        self.kinds: list[str] | None = None
        self.reconnect_at_ms: int = 0
        self.failed_connections: int = 0
        # The last connection was refused: the host is up, but the node's process is not.
        self.refuses_connections: bool = False
        self.created_ms: int = NEVER
        # Another node has mentioned this one, but no message has come from it yet.
        self.known_by_gossip: bool = False
        # It has proven the secret of the bus or the password, and so must do that on each further link.
        self.has_proven: bool = False
        self.introduction: Introduction = Introduction.NEEDLESS
        # When this node last sent it MEET for that.
        self.met_ms: int = NEVER
        # Another node of its shard has won its slots, and it has not given them up yet.
        self.is_replaced: bool = False
        # When the oldest unanswered ping was sent.
        self.ping_sent_ms: int = NEVER
        self.pong_received_ms: int = NEVER
        # When the last PING that it has answered was sent. The PONG describes the node as it was after that.
        self.answered_ping_ms: int = NEVER
        self.data_received_ms: int = NEVER
        self.failed_since_ms: int = NEVER
        # Ids of the primaries that report this node as failing, each with the time of its last report.
        self.failure_reports: dict[str, int] = {}
        # When this node last voted for a replica of that node, and for which one.
        self.last_vote_ms: int = NEVER
        self.last_vote_id: str = ""
        # When this node last confirmed that node's claim on its slots.
        self.returned_ms: int = NEVER
        # When this node sent the latest request by which that node has confirmed this node's claim.
        self.claim_confirmed_ms: int = NEVER

    def is_primary(self) -> bool:
        return self.flags & PRIMARY != 0

    def is_replica(self) -> bool:
        return self.flags & REPLICA != 0

    def is_voter(self) -> bool:
        """Return whether the node votes: a primary that owns slots does."""
        return self.flags & PRIMARY != 0 and self.slots != 0

    def is_failing(self) -> bool:
        """Return whether the node is marked PFAIL or FAIL."""
        return self.flags & (PFAIL | FAIL) != 0

    def is_handshaking(self) -> bool:
        """Return whether the node's ID is still unknown."""
        return self.flags & HANDSHAKE != 0

    def has_data(self) -> bool:
        """Return whether clients may read from this replica: it has data of its primary, and is not replacing it."""
        return not self.is_loading and (self.is_synced or self.offset != 0)

    def has_more_data(self, other: "ClusterNode") -> bool:
        """Compare replicas by their offsets. In different histories, one that follows the primary wins."""
        is_related = self.continues(other.history_id, other.offset) or other.continues(self.history_id, self.offset)
        if not is_related and self.is_synced != other.is_synced:
            return self.is_synced
        return self.offset > other.offset

    def continues(self, history_id: str, offset: int) -> bool:
        """Return whether this replica's data descends from that point of a history."""
        return history_id == self.history_id or offset < self.earlier_ids.get(history_id, 0)

    def last_received_ms(self) -> int:
        """Return when the last message arrived from the node, or NEVER."""
        return max(self.pong_received_ms, self.data_received_ms)


def same_shard(first: ClusterNode, second: ClusterNode) -> bool:
    """Return whether two nodes are known to be in one shard. A node has no shard ID until a message has told it."""
    return first is second or (first.shard_id != "" and first.shard_id == second.shard_id)


def new_id(random: Random) -> str:
    """Return a random node or shard ID."""
    return f"{random.getrandbits(160):040x}"


def is_id(text: str) -> bool:
    """Return whether `text` has the form of a node's or shard's ID."""
    return len(text) == ID_LENGTH and _ID_CHARACTERS.issuperset(text)


def format_flags(flags: int) -> str:
    """Return flags as CLUSTER NODES prints them."""
    return ",".join([name for flag, name in FLAG_NAMES if flags & flag]) or "noflags"


def parse_flags(text: str) -> int:
    """Parse the output of format_flags(). Raises ValueError for an unknown flag."""
    flags = 0
    for word in text.split(","):
        if word != "noflags":
            flags |= _flag(word)
    return flags


def _flag(word: str) -> int:
    for flag, name in FLAG_NAMES:
        if name == word:
            return flag
    raise ValueError(f"unknown flag {word!r}")


def earliest(first_ms: int, second_ms: int) -> int:
    """Return the earlier of two times; NEVER only if both are NEVER."""
    earlier_ms, later_ms = (first_ms, second_ms) if first_ms < second_ms else (second_ms, first_ms)
    return later_ms if earlier_ms == NEVER else earlier_ms
