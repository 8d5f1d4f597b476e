"""Writing a file early is a hint, which must never hold up or fail its caller."""

import os
import threading

from tests.support.processes import wait_until
from trivet_wire.process import linux
from trivet_wire.process.files import SystemDisk


def test_the_kernel_accepts_the_hint_only_for_a_file(tmp_path):
    with SystemDisk().open(tmp_path / "file", "ab") as file:
        file.write(bytes(8192))
        assert linux.begin_writeback(file.fileno(), 4096) != linux.IS_PORTABLE
    assert not linux.begin_writeback(-1, 4096)


def test_a_hanging_disk_holds_one_thread_until_it_continues(tmp_path, monkeypatch):
    continues, calls = threading.Event(), []

    def hang(fd, size_bytes):
        continues.wait(30)
        calls.append((size_bytes, os.fstat(fd).st_size))

    monkeypatch.setattr(linux, "begin_writeback", hang)
    disk = SystemDisk()
    with disk.open(tmp_path / "file", "ab") as file:
        file.write(b"data")
        disk.begin_writeback(file, 1)
        disk.begin_writeback(file, 2)
    continues.set()
    with disk.open(tmp_path / "next", "ab") as file:
        wait_until(lambda: disk.begin_writeback(file, 3) or len(calls) > 1, 30.0, "a later hint is taken")
    assert calls[:2] == [(1, 4), (3, 0)]
