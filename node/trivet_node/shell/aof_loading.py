"""Load the files of the append-only file, one after the other.

A crash can cut off the last command or transaction. It is removed from the file, and the log says so. Any other damage
is an error, also a command that fails, and no file is changed.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from trivet_node.persistence.aof_manifest import Manifest
from trivet_node.persistence.aof_tail import ends_with_commands, holds_commands
from trivet_node.persistence.aux_fields import HistoryPoint
from trivet_node.server.persistence.aof_loading import AofError, AofLoader, bad_format
from trivet_node.server.slot_migration import imports
from trivet_node.server.state import Server
from trivet_wire.host.disk import Disk
from trivet_wire.host.host import Host

# After slow commands, other tasks get their turn at this time.
_STEP_S: Final = 0.05
# The most keys or commands between two looks at the clock.
_BATCH_MAX: Final = 64


def load_files(
    host: Host, server: Server, directory: Path, manifest: Manifest, count: int
) -> Iterator[HistoryPoint | None]:
    """Load all files into the keyspace. Yield after at most `count` keys or commands. Raises AofError.

    After the last file, yield the point of the replication history at its end. All other results are None.
    """
    paths = [directory / file.name for file in manifest.files()]
    sizes = [_size_of(host.disk, path) for path in paths]
    server.snapshots.load_began(sum(sizes), server.stopwatch.clock.now_ms())
    loaded_bytes = 0
    has_omissions = False
    for path, size in zip(paths, sizes, strict=True):
        started_s = host.monotonic_s()
        with host.disk.open(path, "rb") as file:
            loader = AofLoader(server, path.name, file.read, has_omissions)
            while _load_some(host, loader, count):
                server.snapshots.loaded_bytes = loaded_bytes + loader.offset()
                yield None
        has_omissions = loader.has_omissions()
        if loader.skipped:
            server.log.warning(
                f"Skipped {loader.skipped} failing commands of {path.name}, first '{loader.first_skipped}': a script "
                "has kept earlier writes out of the file with redis.set_repl()."
            )
        if loader.is_cut_off():
            _cut_off(host.disk, server, path, loader, is_last=loaded_bytes + size == sum(sizes))
        loaded_bytes += size
        server.log.notice(f"DB loaded from {path.name}: {host.monotonic_s() - started_s:.3f} seconds")
        if path == paths[-1]:
            # Without the keys of an unfinished migration, the data is at no point of the history.
            yield None if imports.end_outside_cluster(server) else loader.history_point()


def _load_some(host: Host, loader: AofLoader, count: int) -> bool:
    """Load `count` keys or commands, or fewer if they are slow. Return False at the end of the file."""
    end_s = host.monotonic_s() + _STEP_S
    batch = 1
    while loader.step(batch):
        count -= batch
        if count == 0 or host.monotonic_s() >= end_s:
            return True
        batch = min(2 * batch, _BATCH_MAX, count)
    return False


def _size_of(disk: Disk, path: Path) -> int:
    try:
        return disk.size(path)
    except OSError as error:
        raise AofError(f"The append only file {path.name} of the manifest is missing: {error.strerror}") from None


def _cut_off(disk: Disk, server: Server, path: Path, loader: AofLoader, is_last: bool) -> None:
    """Remove an incomplete command or transaction from the end of a file. Raises AofError if it was no crash."""
    with disk.open(path, "rb") as file:
        file.seek(loader.offset())
        rest = file.read()
    size = loader.offset() + len(rest)
    is_doubtful = size >= loader.announced_end() and holds_commands(rest)
    if is_doubtful and ends_with_commands(rest):
        raise AofError(bad_format(path.name, f"a wrong length in the command at offset {loader.offset()}"))
    if not is_last:
        raise AofError(f"The append only file {path.name} is truncated at offset {loader.offset()}, but not the last")
    if not server.config.aof_load_truncated:
        raise AofError(
            f"Unexpected end of file reading the append only file {path.name} at offset {loader.valid_bytes}. Set "
            "aof-load-truncated to yes, or use redis-check-aof --fix, to remove the incomplete command."
        )
    with disk.open(path, "r+b") as file:
        if is_doubtful:
            kept = path.with_name(f"{path.name}.cut-{loader.valid_bytes}")
            file.seek(loader.valid_bytes)
            disk.replace_file(kept, [file.read()])
            server.log.warning(
                f"The incomplete end of {path.name} may hide further commands. It is kept in {kept.name}"
            )
        file.truncate(loader.valid_bytes)
        disk.sync(file)
    server.log.warning(
        f"Truncating the AOF {path.name} at offset {loader.valid_bytes}: its last {size - loader.valid_bytes} bytes "
        "were an incomplete command or transaction."
    )
