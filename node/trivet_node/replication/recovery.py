"""Where a restarted primary stands that may have loaded older data than its replicas have."""

from typing import Final, final

# The node serves clients.
INACTIVE: Final = 0
# The replicas reconnect, and report their offsets by PSYNC.
WAITS_FOR_REPLICAS: Final = 1
# A replica has newer data. This node replicates them from there.
TAKES_DATA: Final = 2


@final
class Offer:
    """The point at which a replica has asked to continue."""

    def __init__(self, host: str, port: int, replication_id: bytes, next_offset: int) -> None:
        self.host: str = host
        self.port: int = port
        self.replication_id: bytes = replication_id
        self.next_offset: int = next_offset

    def name(self) -> str:
        return f"{self.host}:{self.port}"


@final
class EmptyStart:
    """A primary has started without data. It cannot know whether it is new, or has lost its files."""

    def __init__(self, young_until_ms: int | None) -> None:
        # Until this monotonic time, it gives up its writes for a replica's data; None if an earlier process wrote them.
        self.young_until_ms: int | None = young_until_ms
        # How often it has begun to take the data of a replica.
        self.attempts: int = 0
        # The replicas that it has synchronized, by name. They have no data from before its start.
        self.served: set[str] = set()
        # Keyspace.dirty when it has copied a replica's data; -1 before.
        self.dirty_after_copy: int = -1
        # Its last attempt was for the data of an earlier primary. They give way to its own.
        self.has_substitute: bool = False

    def has_own_data(self) -> bool:
        return self.has_copied() and not self.has_substitute

    def has_copied(self) -> bool:
        return self.dirty_after_copy >= 0


@final
class Recovery:
    """The state after a restart."""

    def __init__(self) -> None:
        self.state: int = INACTIVE
        # If the loaded data has writes beyond its last known point: the ID and the offset of that point.
        self.torn_id: bytes = b""
        self.torn_offset: int = 0
        # Replication.is_damaged, until a replica has shown or sent data that reach at least as far as the loaded ones.
        self.awaits_copy: bool = False
        # How long this node has waited for replicas, up to the monotonic time `counted_at_ms`.
        self.waited_ms: int = 0
        self.counted_at_ms: int = 0
        # The failed attempts to copy, by the replica's name. A refusal uses up all.
        self.attempts: dict[str, int] = {}
        # The replicas that wait because their data may be newer, by name.
        self.offers: dict[str, Offer] = {}
        # The data that this node copies or has last copied, and how long it has tried to reach their replica.
        self.source: Offer = Offer("", 0, b"", 0)
        self.unreached_ms: int = 0
