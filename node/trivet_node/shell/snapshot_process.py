"""The job that completes a snapshot and writes it to disk: python -m trivet_node.shell.snapshot_process.

The node sends the snapshot as frames (persistence/rdb_sink.py). This job compresses strings, computes the checksum
and waits for the disk, so that the node does not have to. Its arguments:

    PATH            the file to replace, or `-` for the standard output
    SYNC_BYTES      after this number of bytes the file is synced; 0: only at the end
    CHECKSUM        `crc64`; `zero` for a checksum of 0; `none` for a file without one

If the input ends early, the old file stays.
"""

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final

from trivet_node.persistence.rdb_sink import FRAME_END, FRAME_HEAD_BYTES, FRAME_STRING, SNAPSHOT_CREDIT_BYTES, RdbSink
from trivet_wire.host.disk import Disk
from trivet_wire.process.job_main import job_main

STANDARD_OUTPUT: Final = "-"
CRC64: Final = "crc64"
ZERO: Final = "zero"
NO_CHECKSUM: Final = "none"


def write_snapshot(disk: Disk, arguments: list[str], frames: BinaryIO, output: BinaryIO) -> None:
    """Raises OSError, or EOFError if the node has ended or has stopped the snapshot."""
    path, sync_bytes, checksum = arguments
    chunks = complete_chunks(frames, checksum)
    if path == STANDARD_OUTPUT:
        disk.write_all(output, chunks)
    else:
        disk.replace_file(Path(path), chunks, sync_every_bytes=int(sync_bytes))


def complete_chunks(frames: BinaryIO, checksum: str) -> Iterator[bytes]:
    """Yield the file that the frames describe."""
    sink = RdbSink(True, checksum == CRC64, credit_bytes=SNAPSHOT_CREDIT_BYTES)
    while True:
        head = _read(frames, FRAME_HEAD_BYTES)
        kind = int.from_bytes(head[:4], "little", signed=True)
        size = int.from_bytes(head[4:], "little")
        if kind == FRAME_END:
            break
        if kind == FRAME_STRING:
            sink.string(_read(frames, size))
        else:
            marks = _read(frames, kind)
            sink.write_marked(marks, _read(frames, size))
        if sink.is_full():
            yield sink.take()
    yield sink.take()
    if checksum != NO_CHECKSUM:
        yield sink.crc.to_bytes(8, "little")


def _read(frames: BinaryIO, size: int) -> bytes:
    data = frames.read(size)
    if len(data) < size:
        raise EOFError
    return data


if __name__ == "__main__":
    sys.exit(job_main(write_snapshot, sys.argv[1:]))
