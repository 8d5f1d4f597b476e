"""Takes a backup.

1. Read the layout: each slot has one owner, and none is half moved. Read the users.
2. Let each primary take a snapshot.
3. Read the layout again. If it is the same, each snapshot has all keys of its slots. Otherwise start again.
4. Receive the rest of the snapshots. Slots may move from now on.
5. Verify the files, and write the users and the manifest.

So that all files show one moment, the writes of all primaries pause during steps 2 and 3. One shard needs no pause.
"""

import contextlib
import fcntl
import os
from collections.abc import AsyncIterator, Iterator
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Final

import trio

from trivet_deploy.admin.backup.contents import Contents, verify
from trivet_deploy.admin.backup.layout import Primary, Servers, open_for_transfer
from trivet_deploy.admin.backup.manifest import write_manifest
from trivet_deploy.admin.backup.reporting import BackupError, Reporter, TemporaryError, errors_of
from trivet_deploy.admin.backup.snapshots import Download
from trivet_deploy.admin.backup.users import Users, collect
from trivet_deploy.model.info import is_waiting, sync_problem
from trivet_wire.addresses import Address
from trivet_wire.connection import Connection, encode_request
from trivet_wire.failures import unwrap_group
from trivet_wire.process.files import delete_if_possible
from trivet_wire.reply_reader import ErrorReply, Reply
from trivet_wire.units import MS_PER_S

_PARTIAL_FILES: Final = "shard-*.partial"
# The servers end the pause by themselves after this time, also if this process is killed.
_PAUSE_MAX_S: Final = 5
_PAUSES_MAX: Final = 3
_PROBE_S: Final = 0.5
_LAST_PROBE_S: Final = 0.02
_PROBE_STEPS: Final = 20
_WITHOUT_PAUSE: Final = "--no-consistent needs no pause, but saves each shard at another moment."
_DELAY: Final = b"repl-diskless-sync-delay"


async def back_up(
    servers: Servers, directory: Path, reporter: Reporter, *, consistent: bool = True, timeout_s: float = 60.0
) -> list[Contents]:
    """Write a backup into a new or empty directory. Raises BackupError and OSError."""
    with _claimed(directory):
        copier = _Copier(servers, directory, reporter, consistent)
        shards = await verify(await servers.retry(copier.attempt, timeout_s, reporter, only_reads=True), reporter)
        for primary in copier.waiting:
            reporter.notify(
                f"Warning: {primary.address} serves no keys: {primary.info['sync_reason']}. Its data can have writes "
                "that were never acknowledged. If a node that does not answer has replaced it, they lack later writes."
            )
        for contents in shards:
            contents.path = contents.path.rename(contents.path.with_suffix(".rdb"))
            if contents.foreign_keys:
                reporter.notify(
                    f"{contents.path} also has {contents.foreign_keys:,} keys of slots that its node does not own. "
                    "Clients do not see them, and a restore of the backup leaves them out."
                )
        for warning in copier.warnings:
            reporter.notify(warning)
        write_manifest(directory, shards, copier.users, copier.taken_at, consistent or len(shards) == 1)
    return shards


@contextlib.contextmanager
def _claimed(directory: Path) -> Iterator[None]:
    """Lock an empty directory against other backups. Delete partial files at the end, also those of a killed backup."""
    directory.mkdir(parents=True, exist_ok=True)
    fd = os.open(directory, os.O_RDONLY)
    try:
        _lock(fd, directory)
        if any(not path.match(_PARTIAL_FILES) and path.name != "lost+found" for path in directory.iterdir()):
            raise BackupError(f"{directory} is not empty; give each backup a new directory")
        try:
            yield
        finally:
            for path in directory.glob(_PARTIAL_FILES):
                delete_if_possible(path)
    finally:
        os.close(fd)


def _lock(fd: int, directory: Path) -> None:
    # Some network file systems cannot lock a directory.
    with contextlib.suppress(OSError):
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise BackupError(f"another backup is writing to {directory}") from None


class _Copier:
    def __init__(self, servers: Servers, directory: Path, reporter: Reporter, consistent: bool) -> None:
        self.taken_at = datetime.now(UTC)
        # The primaries that have served no keys in the latest attempt.
        self.waiting: list[Primary] = []
        self.users: Users | None = None
        self.warnings: list[str] = []
        self._servers = servers
        self._directory = directory
        self._reporter = reporter
        self._consistent = consistent
        self._pauses = 0

    async def attempt(self, layout: list[Primary]) -> list[tuple[Path, int]]:
        """Copy a snapshot of each primary with slots. Return the files and their slots."""
        self.waiting = [node for node in layout if node.slots and is_waiting(node.info)]
        for node in layout:
            if node in self.waiting:
                await self._servers.require_no_successor(node)
            # On a new host, the first node starts as an empty primary, and other new nodes follow it.
            elif node.slots and not node.key_counts() and (problem := sync_problem(node.info)):
                raise TemporaryError(f"{node.address} is empty, and has not joined its shard yet ({problem})")
        self.users, self.warnings = await collect(self._servers, layout)
        self._reporter.begin("Copying", None)
        pauses = self._consistent and sum(bool(primary.slots) for primary in layout) > 1
        pause = self._writes_paused(layout) if pauses else contextlib.nullcontext(layout)
        with unwrap_group(BackupError, OSError):
            async with trio.open_nursery() as nursery, pause as present:
                owners = [primary for primary in present if primary.slots]
                paths = {self._directory / f"shard-{number}.partial": each for number, each in enumerate(owners, 1)}
                downloads = [Download(primary, path, self._reporter) for path, primary in paths.items()]
                for download, primary in zip(downloads, owners, strict=True):
                    diskless = not pauses or await self._streams_at_once(primary)
                    nursery.start_soon(partial(download.run, self._servers.options, diskless=diskless))
                for download in downloads:
                    await download.taken.wait()
                self.taken_at = datetime.now(UTC)
                await self._servers.confirm(layout)
        return [(path, primary.slots) for path, primary in paths.items()]

    async def _streams_at_once(self, primary: Primary) -> bool:
        """Redis by default delays a diskless snapshot for five seconds, which is too long for a pause."""
        [reply] = await self._servers.call_all(primary.address, [("CONFIG", "GET", _DELAY)])
        return bool(reply == [_DELAY, b"0"])

    async def _pause(self, primary: Primary) -> None:
        try:
            await self._servers.call(primary.address, "CLIENT", "PAUSE", _PAUSE_MAX_S * MS_PER_S, "WRITE")
        except TemporaryError:
            raise
        except BackupError as error:
            raise BackupError(f"a backup of one moment needs CLIENT PAUSE, but {error}. {_WITHOUT_PAUSE}") from error

    @contextlib.asynccontextmanager
    async def _writes_paused(self, layout: list[Primary]) -> AsyncIterator[list[Primary]]:
        """Provide the layout with the offsets of the pause. Raises TemporaryError if the block outlasts the pause."""
        for primary in layout:
            if "1" in (primary.info.get("rdb_bgsave_in_progress"), primary.info.get("aof_rewrite_in_progress")):
                raise TemporaryError(f"{primary.address} is writing another snapshot")
        if self._pauses == _PAUSES_MAX:
            raise BackupError(f"gave up after {_PAUSES_MAX} pauses of writes; try later. {_WITHOUT_PAUSE}")
        self._pauses += 1
        with contextlib.closing(_Probes()) as probes:
            for primary in layout:
                await probes.begin(primary.address, self._servers)
            # CLIENT UNPAUSE would also end the pause of an operator, who may rely on it while the data move elsewhere.
            running = await probes.replies(_PROBE_S)
            deadline_s = trio.current_time() + _PAUSE_MAX_S
            try:
                with trio.move_on_at(deadline_s):
                    for primary in layout:
                        await self._pause(primary)
                    await probes.repeat([each for each, reply in running.items() if not isinstance(reply, ErrorReply)])
                    yield await self._servers.confirm(layout)
                    if await probes.replies(_LAST_PROBE_S):
                        raise TemporaryError("another client, such as a second backup, has ended the pause of writes")
                if trio.current_time() >= deadline_s:
                    raise TemporaryError(f"the snapshots did not start within the pause of {_PAUSE_MAX_S} s")
            finally:
                with trio.CancelScope(deadline=deadline_s + 1, shield=True):
                    for address in running:
                        with contextlib.suppress(BackupError):
                            await self._servers.call(address, "CLIENT", "UNPAUSE")


class _Probes:
    """An empty script on each primary. INFO does not tell whether writes are paused, but a script waits then."""

    def __init__(self) -> None:
        self._connections: dict[Address, Connection] = {}

    async def begin(self, address: Address, servers: Servers) -> None:
        with errors_of(address):
            self._connections[address] = await open_for_transfer(address, servers.options)
        await self.repeat([address])
        # A server that is only slow answers both late.
        await servers.call(address, "PING")

    async def repeat(self, addresses: list[Address]) -> None:
        for address in addresses:
            with errors_of(address):
                await self._connections[address].send(encode_request(["EVAL", "return", 0]))

    async def replies(self, timeout_s: float) -> dict[Address, Reply]:
        """Return the replies that have come, or that come within this time."""
        replies: dict[Address, Reply] = {}

        async def receive(address: Address) -> None:
            with errors_of(address):
                replies[address] = await self._connections[address].receive()

        with unwrap_group(BackupError):
            async with trio.open_nursery() as nursery:
                for address in self._connections:
                    nursery.start_soon(receive, address)
                # A deadline could pass while this process gets no CPU, and leave replies unread that have come.
                for _ in range(_PROBE_STEPS):
                    await trio.sleep(timeout_s / _PROBE_STEPS if nursery.child_tasks else 0)
                nursery.cancel_scope.cancel()
        return replies

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close_now()
