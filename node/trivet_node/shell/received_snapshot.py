"""The snapshot that a replica receives: a temporary file, which then takes the place of the old data on disk.

So a replica that ends at any moment starts again with its old data or with the new data, never with less. The snapshot
becomes the base of the append-only file, or the snapshot file. If the node stores nothing, it is deleted.

With `repl-diskless-load`, the file is in memory. Then the node writes its data to disk anew after it has loaded them.
(Redis: replication.c readSyncBulkPayload.)
"""

from types import TracebackType

from trivet_node.persistence.aof import OFF
from trivet_node.server.persistence.snapshots import stop_background_save
from trivet_node.server.state import Server
from trivet_node.shell import backups
from trivet_wire.host.host import Host


class ReceivedSnapshot:
    """The file of one full synchronization. Leaving the context deletes it, unless it has replaced the old data."""

    def __init__(self, host: Host, server: Server) -> None:
        self._host = host
        self._disk = host.disk
        self._server = server
        self.is_in_memory = _loads_without_disk(server)
        # Where the complete snapshot is on disk; empty if it is not.
        self.synced_path = ""
        if self.is_in_memory:
            self.file = host.disk.open_nameless(in_memory=True)
            return
        # Nodes with different ports can share a folder. A crash leaves at most one file.
        self._path = host.disk.absolute(f"temp-sync-{server.config.port}.rdb")
        self.file = host.disk.open(self._path, "w+b")

    async def sync(self) -> None:
        """Write the snapshot to disk if the node stores its data, and set `synced_path`. Raises OSError."""
        if self.is_in_memory or (self._server.aof.state == OFF and not self._server.config.save):
            return
        await self._host.wait_for_disk(lambda: self._disk.sync(self.file))
        self.synced_path = str(self._path)

    def replace_saved(self) -> None:
        """Use the snapshot in place of the one on disk, unless an append-only file has the data."""
        server = self._server
        if server.aof.state != OFF or not server.config.save:
            return
        # The child would replace the file by older data.
        stop_background_save(server)
        if self.is_in_memory:
            server.snapshots.scheduled = True
            return
        path = self._disk.absolute(server.config.dbfilename)
        backups.forget_snapshot(self._disk, path)
        try:
            with self._disk.freed_in_background(path):
                self._disk.rename(self._path, path)
                self._disk.sync_directory(path.parent)
        except OSError as error:
            server.log.warning(f"Failed to replace {path.name} by the primary's snapshot: {error.strerror}")
            return
        backups.remember_while_running(self._disk, server, path)
        server.snapshots.saved(server.monotonic_ms, int(server.keyspace.now_ms), int(server.keyspace.dirty))

    def __enter__(self) -> "ReceivedSnapshot":
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        with self._disk.freed_in_background(self.file), self.file:
            if not self.is_in_memory:
                self._disk.delete_if_possible(self._path)


def _loads_without_disk(server: Server) -> bool:
    setting = server.config.repl_diskless_load
    return setting == "swapdb" or (setting == "on-empty-db" and server.keyspace.size() == 0)
