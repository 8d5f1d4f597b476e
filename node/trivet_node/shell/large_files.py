"""Writes a large file without stopping the other tasks."""

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from trivet_wire.host.host import Host

_STEP_BYTES: Final = 1024 * 1024


async def write_in_steps(host: Host, path: Path, chunks: Iterable[bytes]) -> None:
    """Replace a file durably and as a whole. Other tasks run after each chunk. Raises OSError."""
    disk = host.disk
    with disk.freed_in_background(path), disk.replacing(path) as file:
        for chunk in chunks:
            disk.write_all(file, [chunk])
            await host.sleep(0)
        await host.wait_for_disk(lambda: disk.sync(file))


async def overwrite_in_steps(host: Host, path: Path, start: int) -> None:
    """Overwrite a file with its own bytes from offset `start` on, and fsync it. Raises OSError."""
    disk = host.disk
    with disk.open(path, "r+b") as file, disk.keeping_times(file):
        offset = file.seek(start)
        while chunk := file.read(_STEP_BYTES):
            file.seek(offset)
            disk.write_all(file, [chunk])
            offset += len(chunk)
            await host.sleep(0)
        await host.wait_for_disk(lambda: disk.sync(file, only_data=True))
