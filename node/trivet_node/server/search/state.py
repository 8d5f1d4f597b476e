"""What a node keeps for search."""

from typing import TYPE_CHECKING, final

from mypy_extensions import i64

from trivet_node.search.catalog import INDEX, SEARCH_MARK, Catalog, Entry, decode_entries
from trivet_node.server.drivers import Log

if TYPE_CHECKING:
    from trivet_node.search.aggregation.cursors import Cursors
    from trivet_node.server.search.cluster.state import Coordinator
    from trivet_node.server.search.indexes import Indexes


@final
class SearchState:
    def __init__(self, is_in_cluster: bool) -> None:
        self.catalog: Catalog = Catalog(keeps_tombstones=is_in_cluster)
        # None until the catalog has an index. upkeep.py makes them follow the catalog.
        self.indexes: Indexes | None = None
        # The generation of the catalog that they have followed last. -1: some are missing.
        self.followed_generation: int = 0
        # The memory of the indexes, which Indexes keeps current, and that of dropped or replaced ones.
        self.index_bytes: i64 = 0
        self.unfreed_bytes: i64 = 0
        # A replica may lack entries: it has continued the stream, or has dropped them at a FLUSHDB.
        self.must_repeat: bool = False
        # False if surely no client waits for an index.
        self.has_waits: bool = False
        # None until search is used in a cluster.
        self.coordinator: Coordinator | None = None
        # None until a client uses one.
        self.cursors: Cursors | None = None

    def memory_bytes(self) -> i64:
        """Return the memory that maxmemory limits."""
        return self.index_bytes + self.catalog.size_bytes

    def cursor_bytes(self) -> int:
        """Return the memory of unread rows. It causes no evictions: reading documents must not cost any of them."""
        return 0 if self.cursors is None else self.cursors.used_bytes

    def expire_cursors(self, now_ms: int) -> None:
        if self.cursors is not None:
            self.cursors.advance(now_ms)

    def cursor_count(self, index: bytes) -> int:
        return 0 if self.cursors is None else self.cursors.count_of(index)

    def has_index(self, name: bytes) -> bool:
        return self.catalog.find(INDEX, name) is not None

    def aux_fields(self) -> list[tuple[bytes, bytes]]:
        """Return what a snapshot needs; nothing on a node without entries."""
        encoded = self.catalog.encode()
        return [(SEARCH_MARK, encoded)] if encoded else []

    def load(self, aux_fields: dict[bytes, bytes], log: Log, *, adds: bool = False) -> None:
        """Replace the catalog by that of a snapshot. With `adds`, only add the entries that are newer."""
        entries = read_entries(aux_fields.get(SEARCH_MARK, b""), log)
        if not adds:
            self.catalog.replace(entries)
        elif entries:
            self.catalog.store(self.catalog.newer_among(entries))


def read_entries(encoded: bytes, log: Log) -> list[Entry]:
    """Return the entries from a file or from the primary; none if they are damaged."""
    entries = decode_entries(encoded)
    if entries is None:
        log.warning("Definitions of search indexes are damaged and were skipped. Create the missing indexes again.")
        return []
    return entries
