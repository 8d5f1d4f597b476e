"""The state that eviction.py keeps about maxmemory."""

from typing import final

from mypy_extensions import i64

from trivet_node.clients.memory import ClientMemory
from trivet_node.keyspace.eviction import EvictionPool
from trivet_node.keyspace.memory import NO_LIMIT


@final
class MemoryState:
    """The limits, and the memory beside the data that is too slow to measure before each command."""

    def __init__(self, pool: EvictionPool) -> None:
        self.pool: EvictionPool = pool
        # Whether the last eviction failed: then commands with the flag DENYOOM are refused.
        self.is_exhausted: bool = False
        # From the settings, which are slow to read. 0: no limit.
        self.maximum_bytes: i64 = 0
        self.eviction_time_us: i64 = 0
        # While eviction is behind: the size of the data above which it ignores its time limit.
        self.eviction_ceiling_bytes: i64 = NO_LIMIT
        # While expiry is behind: the same for its limit of keys, and `Keyspace.dirty` after its last cycle.
        self.expiry_ceiling_bytes: i64 = NO_LIMIT
        self.expiry_dirty: i64 = 0
        self.clients: ClientMemory = ClientMemory()
        # The memory and the number of cached scripts and libraries.
        self.script_bytes: i64 = 0
        self.script_count: i64 = 0
        self.peak_bytes: i64 = 0
        # When clients and scripts must be measured next, in monotonic milliseconds.
        self.measure_at_ms: i64 = 0
