"""On macOS, only F_FULLFSYNC makes a write survive a power failure. These tests imitate that call."""

import errno
import types

import pytest

from trivet_wire.process import linux
from trivet_wire.process.files import SystemDisk

pytestmark = [pytest.mark.interpreted, pytest.mark.unix("fsync of a directory")]
F_FULLFSYNC = 51


def imitate_macos(monkeypatch, error=0):
    calls = []

    def fcntl(fd, command):
        calls.append(command)
        if error:
            raise OSError(error, "refused")

    monkeypatch.setattr(linux, "fcntl", types.SimpleNamespace(fcntl=fcntl, F_FULLFSYNC=F_FULLFSYNC))
    monkeypatch.setattr(linux, "sys", types.SimpleNamespace(platform="darwin"))
    monkeypatch.setattr(linux, "IS_PORTABLE", True)
    return calls


@pytest.mark.parametrize("error", [0, errno.ENOTSUP], ids=["a drive", "a network share"])
def test_each_fsync_asks_the_drive_to_empty_its_cache(monkeypatch, tmp_path, error):
    calls, disk = imitate_macos(monkeypatch, error), SystemDisk()
    with disk.open(tmp_path / "file", "wb") as file:
        disk.sync(file)
        disk.sync(file, only_data=True)
    disk.sync_directory(tmp_path)
    assert calls == [F_FULLFSYNC] * 3


def test_a_drive_that_fails_is_reported(monkeypatch, tmp_path):
    imitate_macos(monkeypatch, errno.EIO)
    with pytest.raises(OSError, match="refused"):
        SystemDisk().sync_directory(tmp_path)
