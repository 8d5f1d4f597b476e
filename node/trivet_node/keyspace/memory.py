"""The memory of all keys and values. The tables report each change. No value may belong to two keys at once."""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.keyspace.listener import KeyspaceListener

NO_LIMIT: Final = 2**62
# While freeing, expiry or eviction is behind, memory may grow by this much. Beyond it, writers do the work.
SLACK_BYTES: Final = 1024 * 1024


@final
class MemoryUse:
    """The bytes of all keys and values, with their tables. When they exceed `limit_bytes`, `listener` is told."""

    def __init__(self) -> None:
        self.data_bytes: i64 = 0
        self.limit_bytes: i64 = NO_LIMIT
        self.listener: KeyspaceListener | None = None
        # The same for lazyfree.py: above this size, deleted values must make room.
        self.freeing_limit_bytes: i64 = NO_LIMIT
        self.freeing_listener: KeyspaceListener | None = None

    def add(self, difference: i64) -> None:
        self.data_bytes += difference
        if self.data_bytes > self.limit_bytes and self.listener is not None:
            self.listener.memory_exceeded()
        if self.data_bytes > self.freeing_limit_bytes and self.freeing_listener is not None:
            self.freeing_listener.memory_exceeded()
