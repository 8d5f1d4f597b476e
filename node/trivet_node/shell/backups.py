"""Notices that someone has replaced the snapshot of a stopped node, usually by a backup.

The contents cannot show that, because a crash leaves an old snapshot, too. So a node that shuts down writes the
fingerprint of its snapshot to `DBFILENAME.last`. The next start compares it, and deletes that file.

Without an append-only file, whose own note tells after a crash, the node also keeps this note while it runs. It has
none only while it replaces its snapshot, so that a crash cannot make its own snapshot look like a backup.
"""

import contextlib
import hashlib
from pathlib import Path
from typing import Final

from trivet_node.server.state import Server
from trivet_wire.host.disk import Disk

# A snapshot begins with its time and its replication offset, and ends with its checksum.
_END_BYTES: Final = 4096


def remember_snapshot(disk: Disk, server: Server, snapshot: Path) -> None:
    """Do nothing if the next start would serve a backup, or never overwrite it."""
    if server.config.save and (server.config.appendonly or server.replication.backlog is not None):
        with contextlib.suppress(OSError):
            disk.replace_file(_note_path(snapshot), [fingerprint(disk, snapshot)], durably=False)


def remember_while_running(disk: Disk, server: Server, snapshot: Path) -> None:
    if not server.config.appendonly:
        remember_snapshot(disk, server, snapshot)


def forget_snapshot(disk: Disk, snapshot: Path) -> None:
    """Call this before the node replaces its snapshot."""
    disk.delete_if_possible(_note_path(snapshot))


def take_note(disk: Disk, snapshot: Path) -> bool:
    """Delete the note of the last process. Return whether it proves that the snapshot was replaced."""
    is_backup = is_replaced(disk, snapshot)
    try:
        disk.delete(_note_path(snapshot))
    except OSError:
        return False
    return is_backup


def is_replaced(disk: Disk, snapshot: Path) -> bool:
    try:
        remembered = disk.read(_note_path(snapshot))
        current = fingerprint(disk, snapshot)
    except OSError:
        return False
    # A power failure can leave a part of the note.
    return not current.startswith(remembered.rstrip(b"\0"))


def _note_path(snapshot: Path) -> Path:
    return snapshot.with_name(f"{snapshot.name}.last")


def fingerprint(disk: Disk, snapshot: Path) -> bytes:
    with disk.open(snapshot, "rb") as file:
        head = file.read(_END_BYTES)
        file.seek(max(0, disk.size(file) - _END_BYTES))
        return hashlib.sha256(head + file.read(_END_BYTES)).hexdigest().encode()
