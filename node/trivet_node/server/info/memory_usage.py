"""The memory that a node uses, by purpose: for INFO memory, MEMORY STATS and MEMORY DOCTOR.

`used` is the sum of what the node counts: data, clients, tracked keys, replication, scripts, and the old values that
wait to be freed or saved. It includes neither the interpreter, nor free memory that Python keeps for later. The shell
measures the whole process: that is `resident`. (Redis: object.c getMemoryOverheadData.)
"""

from typing import Final, final

from trivet_node.clients import memory as client_memory
from trivet_node.server.memory import eviction
from trivet_node.server.slot_migration.imports import staged_bytes
from trivet_node.server.state import Server

# A link without data: its objects, and its parser.
_LINK_BYTES: Final = 1024


def _link_bytes(server: Server) -> int:
    """Return the memory of the links to other nodes, with their unsent data."""
    if server.cluster is None:
        return 0
    links = server.cluster.state.links.values()
    return sum([_LINK_BYTES + link.unsent_bytes for link in links])


@final
class MemoryOverview:
    """A node's memory at this moment, in bytes."""

    def __init__(self, server: Server) -> None:
        # Programs expect used_memory to fall right after DEL, FLUSHALL or an eviction.
        server.keyspace.lazyfree.free_small_rest()
        if server.search.indexes is not None:
            server.search.indexes.take_changes()
        eviction.measure(server)
        process = server.drivers.process.memory_info()
        replication = server.replication
        self.resident: int = process.get("used_memory_rss", 0)
        self.resident_peak: int = process.get("used_memory_peak", 0)
        self.interpreter: int = process.get("used_memory_startup", 0)
        self.system: int = process.get("total_system_memory", 0)
        self.backlog: int = 0 if replication.backlog is None else replication.backlog.length
        self.held_for_replicas: int = sum([replica.held_bytes for replica in replication.replicas.connected])
        self.replica_clients: int = sum(
            [client_memory.memory_bytes(each.client) for each in replication.replicas.connected]
        )
        self.clients: int = eviction.client_bytes(server)
        self.links: int = _link_bytes(server)
        self.tracking: int = server.tracking.memory_bytes()
        self.receipts: int = server.sessions.memory_bytes()
        self.imports: int = staged_bytes(server)
        self.unfreed: int = server.keyspace.lazyfree.pending_bytes() + server.search.unfreed_bytes
        self.cursors: int = server.search.cursor_bytes()
        self.search: int = int(server.search.memory_bytes()) + self.cursors
        self.snapshot_copies: int = sum([int(snapshot.view.held_bytes) for snapshot in server.keyspace.snapshots])
        self.scripts: int = server.scripts.script_bytes()
        self.libraries: int = server.scripts.library_bytes()
        self.keys: int = server.keyspace.size()
        # The memory of each table without keys and values, by the index of its database.
        self.tables: dict[int, int] = {
            database.index: database.table.overhead_bytes()
            for database in server.keyspace.used_databases()
            if database.size
        }
        self.used: int = eviction.limited_bytes(server) + self.exempt()
        server.memory.peak_bytes = max(server.memory.peak_bytes, self.used)
        self.peak: int = server.memory.peak_bytes

    def overhead(self) -> int:
        """Return the bytes used for anything but keys and values."""
        tables = sum(self.tables.values())
        buffers = self.backlog + self.held_for_replicas + self.replica_clients + self.clients
        old_values = self.unfreed + self.snapshot_copies
        scripts = self.scripts + self.libraries
        return buffers + old_values + tables + self.tracking + self.receipts + scripts + self.search

    def exempt(self) -> int:
        """Return the part of `used` that causes no evictions."""
        old_values = self.unfreed + self.snapshot_copies
        return self.held_for_replicas + self.replica_clients + self.imports + old_values + self.cursors

    def fragmentation_bytes(self) -> int:
        """Return the resident memory that is neither used nor the interpreter's."""
        return self.resident - self.interpreter - self.used

    def fragmentation_ratio(self) -> float:
        return self.resident / max(1, self.interpreter + self.used)

    def dataset(self) -> int:
        """Return the bytes used for keys and values."""
        return max(0, self.used - self.overhead())

    def fields_before_tables(self) -> list[tuple[str, int]]:
        """Return the fields of MEMORY STATS that precede those of the databases."""
        return [
            ("peak.allocated", self.peak),
            ("total.allocated", self.used),
            ("startup.allocated", 0),
            ("replication.backlog", self.backlog),
            ("clients.slaves", self.replica_clients),
            ("clients.normal", self.clients),
            ("cluster.links", self.links),
            ("aof.buffer", 0),
            ("lua.caches", self.scripts),
            ("functions.caches", self.libraries),
            # Redis has no such fields, so only a node with sessions or indexes shows them.
            *([("receipts", self.receipts)] if self.receipts else []),
            *([("search.indexes", self.search)] if self.search else []),
        ]

    def fields_after_tables(self) -> list[tuple[str, int | float]]:
        """Return the fields of MEMORY STATS that follow those of the databases."""
        return [
            ("overhead.db.hashtable.lut", sum(self.tables.values())),
            ("overhead.db.hashtable.rehashing", 0),
            ("overhead.total", self.overhead()),
            ("db.dict.rehashing.count", 0),
            ("keys.count", self.keys),
            ("keys.bytes-per-key", self.used // self.keys if self.keys else 0),
            ("dataset.bytes", self.dataset()),
            ("dataset.percentage", self.dataset_percentage()),
            ("peak.percentage", 100 * self.used / self.peak if self.peak else 0.0),
            ("allocator.allocated", self.interpreter + self.used),
            ("allocator.active", self.resident),
            ("allocator.resident", self.resident),
            ("allocator.muzzy", 0),
            ("allocator-fragmentation.ratio", self.fragmentation_ratio()),
            ("allocator-fragmentation.bytes", self.fragmentation_bytes()),
            ("allocator-rss.ratio", 1.0),
            ("allocator-rss.bytes", 0),
            ("rss-overhead.ratio", 1.0),
            ("rss-overhead.bytes", 0),
            ("fragmentation", self.fragmentation_ratio()),
            ("fragmentation.bytes", self.fragmentation_bytes()),
        ]

    def dataset_percentage(self) -> float:
        """Return the share of data in the used memory."""
        return 100 * self.dataset() / self.used if self.used else 0.0
