"""Receives the snapshot of a server by PSYNC, without the stream of writes that a replica would get after it."""

import os
from pathlib import Path
from typing import Final

import trio

from trivet_client import Options
from trivet_deploy.admin.backup.layout import TRANSFER_TIMEOUT_S, Primary, open_for_transfer
from trivet_deploy.admin.backup.reporting import Reporter, TemporaryError, errors_of
from trivet_node.replication.handshake import VALKEY_VERSION
from trivet_node.replication.snapshot_parser import SnapshotParser
from trivet_wire.connection import Connection, ErrorReply, encode_request
from trivet_wire.reply_reader import checked

_ONLY_OWNER: Final = 0o600


class Download:
    """One snapshot on its way into a file. `taken` is set when its contents are fixed, before they arrive."""

    def __init__(self, primary: Primary, path: Path, reporter: Reporter) -> None:
        self.taken = trio.Event()
        self._primary = primary
        self._path = path
        self._reporter = reporter

    async def run(self, options: Options, *, diskless: bool) -> None:
        """Raises BackupError, or OSError for the file. Without `diskless`, the server writes its own file first."""
        address = self._primary.address
        with errors_of(address):
            connection = await open_for_transfer(address, options)
        try:
            with errors_of(address):
                with trio.fail_after(TRANSFER_TIMEOUT_S):
                    await _request(connection, diskless)
                data = await self._wait_until_taken(connection)
            self.taken.set()
            await self._write(connection, data)
        finally:
            connection.close_now()

    async def _wait_until_taken(self, connection: Connection) -> bytes:
        """Read the reply to PSYNC, and return the bytes after it."""
        data = b""
        while b"\r\n" not in data:
            # A server sends empty lines while the snapshot has to wait.
            data = (data + await self._receive(connection)).lstrip(b"\n")
        line, _, rest = data.partition(b"\r\n")
        text = line[1:].decode(errors="replace")
        if not text.startswith("FULLRESYNC "):
            raise ErrorReply(text)
        _, replication_id, offset = text.split()[:3]
        info = self._primary.info
        if replication_id == info["master_replid"] and int(offset) < int(info["master_repl_offset"]):
            # It lacks acknowledged writes, and can be older than the layout.
            raise TemporaryError(f"{self._primary.address} offers the older snapshot that it writes for a replica")
        return rest

    async def _write(self, connection: Connection, data: bytes) -> None:
        parser = SnapshotParser()
        self._path.touch(_ONLY_OWNER)
        with self._path.open("wb") as file:
            while True:
                with errors_of(self._primary.address):
                    part = parser.feed(data)
                self._reporter.advance(file.write(part))
                if parser.is_complete:
                    break
                data = await self._receive(connection)
            file.flush()
            await trio.to_thread.run_sync(os.fsync, file.fileno())

    async def _receive(self, connection: Connection) -> bytes:
        with errors_of(self._primary.address), trio.fail_after(TRANSFER_TIMEOUT_S):
            return await connection.receive_bytes()


async def _request(connection: Connection, diskless: bool) -> None:
    checked(await connection.call("REPLCONF", "rdb-only", 1))
    # Without it, Valkey sends no snapshot that has expiring fields. Other servers reply with an error.
    await connection.call("REPLCONF", "version", VALKEY_VERSION)
    if diskless:
        checked(await connection.call("REPLCONF", "capa", "eof"))
    await connection.send(encode_request(["PSYNC", "?", -1]))
