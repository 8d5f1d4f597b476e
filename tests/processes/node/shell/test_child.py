"""Child processes: their data, their errors, and the file that they write."""

import contextlib
import errno
import io
import os
import signal
import sys
from pathlib import Path

import psutil
import pytest

from trivet_node.persistence.rdb_sink import SNAPSHOT_CREDIT_BYTES, RdbSink, end_frame, plain_frame
from trivet_node.shell import snapshot_process
from trivet_wire.build import IS_COMPILED
from trivet_wire.host.jobs import JobFailed
from trivet_wire.process.child import Child
from trivet_wire.process.job_main import job_main

pytestmark = pytest.mark.long

MODULE = snapshot_process.__name__
OLD = b"old contents"


async def send(child: Child, *frames: bytes) -> None:
    """Write frames to a child, and close its input."""
    child.close_output()
    try:
        await child.send(b"".join(frames))
    finally:
        child.close_input()


@pytest.mark.parametrize("compress", [True, False])
async def test_a_child_writes_a_file_with_a_checksum(tmp_path: Path, compress: bool) -> None:
    short, long = b"compressible " * 10, b"long " * 40_000
    sinks = RdbSink(compress, in_frames=True), RdbSink(compress, credit_bytes=SNAPSHOT_CREDIT_BYTES)
    for sink in sinks:
        for text in (b"12", b"x" * 21, short, b"\x00" * 20_000, long, short):
            sink.string(text)
    whole = sinks[1].take()
    path = tmp_path / "file"
    child = Child(MODULE, [str(path), "0", snapshot_process.CRC64], None)
    await send(child, *sinks[0].take_frames(), end_frame())
    await child.wait()
    assert path.read_bytes() == whole + sinks[1].crc.to_bytes(8, "little")
    assert (whole.count(short) < 2) is compress
    assert (len(whole) < len(long) // 10) is (compress and IS_COMPILED)


async def test_an_incomplete_file_does_not_replace_the_old_one(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_bytes(OLD)
    child = Child(MODULE, [str(path), "0", snapshot_process.NO_CHECKSUM], None)
    await send(child, plain_frame(b"half"))
    with pytest.raises(JobFailed, match=r"^exit status 1$"):
        await child.wait()
    assert os.listdir(tmp_path) == ["file"]
    assert path.read_bytes() == OLD


async def test_a_child_reports_why_it_cannot_write(tmp_path: Path) -> None:
    child = Child(MODULE, [str(tmp_path / "missing/file"), "0", snapshot_process.NO_CHECKSUM], None)
    # The child may have ended already.
    with contextlib.suppress(BrokenPipeError):
        await send(child, end_frame())
    with pytest.raises(JobFailed, match=r"^No such file or directory$"):
        await child.wait()


def test_a_file_that_cannot_be_synced_does_not_replace_the_old_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fail(descriptor: int) -> None:
        raise OSError(errno.EIO, "Input/output error")

    path = tmp_path / "file"
    path.write_bytes(OLD)
    monkeypatch.setattr(os, "fsync", fail)
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(plain_frame(b"new") + end_frame())))
    assert job_main(snapshot_process.write_snapshot, [str(path), "0", snapshot_process.CRC64]) == 1
    assert capsys.readouterr().err == "Input/output error"
    assert os.listdir(tmp_path) == ["file"]
    assert path.read_bytes() == OLD


async def test_a_killed_child_has_ended_and_reports_the_signal() -> None:
    running = Child(MODULE, ["-", "0", snapshot_process.NO_CHECKSUM], None)
    running.kill()
    assert not psutil.pid_exists(running.pid)
    await send(running)
    with pytest.raises(JobFailed) as failure:
        await running.wait()
    assert failure.value.signal_number == signal.SIGKILL
