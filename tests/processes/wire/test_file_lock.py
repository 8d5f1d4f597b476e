"""Locks of files that only one process may use."""

import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from trivet_wire.host.file_lock import FileInUse, FileLock
from trivet_wire.process.files import DISK

pytestmark = pytest.mark.long


@pytest.fixture
def lock(tmp_path: Path) -> Iterator[FileLock]:
    with contextlib.closing(FileLock(DISK, tmp_path / "file", create=True)) as lock:
        yield lock


def is_locked(path: Path) -> bool:
    try:
        FileLock(DISK, path).close()
    except FileInUse:
        return True
    return False


def test_a_file_has_one_owner(lock: FileLock) -> None:
    assert is_locked(lock.path)


def test_a_closed_lock_is_free(tmp_path: Path) -> None:
    FileLock(DISK, tmp_path / "file", create=True).close()
    assert not is_locked(tmp_path / "file")


def test_a_missing_file_is_an_error_unless_it_may_be_made(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        FileLock(DISK, tmp_path / "file")
    assert os.listdir(tmp_path) == []


@pytest.mark.linux("/proc")
def test_the_lock_survives_replacements_and_uses_no_more_descriptors(lock: FileLock) -> None:
    lock.replace([b"first"])
    descriptors = os.listdir("/proc/self/fd")
    for text in (b"second", b"third"):
        lock.replace([text])
        assert lock.path.read_bytes() == text
        assert is_locked(lock.path)
    # The garbage collector may close files of earlier tests.
    assert len(os.listdir("/proc/self/fd")) <= len(descriptors)


def test_lines_overwrite_only_a_whole_block(lock: FileLock) -> None:
    assert not lock.overwrite_lines(b"")
    lock.replace_lines(b"three\n")
    for text in (b"one\n", b"seventeen\n", b"few\n" * 1024):
        assert lock.overwrite_lines(text)
        assert lock.path.read_bytes() == text.ljust(4096, b"\n")
    assert not lock.overwrite_lines(b"many\n" * 1000)
    lock.replace_lines(b"many\n" * 1000)
    assert not lock.overwrite_lines(b"few\n")
    lock.replace_lines(b"few\n")
    lock.path.unlink()
    assert not lock.overwrite_lines(b"new\n")
    lock.replace_lines(b"new\n")
    assert lock.path.read_bytes().split() == [b"new"]
    assert is_locked(lock.path)


def test_the_lock_survives_a_failed_replacement(lock: FileLock, monkeypatch: pytest.MonkeyPatch) -> None:
    def busy(*_arguments: object) -> None:
        raise OSError(16, "Device or resource busy")

    monkeypatch.setattr(os, "replace", busy)
    with pytest.raises(OSError, match="busy"):
        lock.replace([b"new"])
    assert is_locked(lock.path)
    assert os.listdir(lock.path.parent) == ["file"]


def test_a_program_that_the_owner_starts_does_not_hold_the_lock(tmp_path: Path) -> None:
    lock = FileLock(DISK, tmp_path / "file", create=True)
    lock.replace([b"new"])
    command = [sys.executable, "-c", "input(print('started', flush=True))"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, close_fds=False) as program:
        assert program.stdout is not None
        assert program.stdout.readline() == b"started\n"
        lock.close()
        assert not is_locked(lock.path)
        program.communicate(b"\n")


def test_claims_of_one_name_are_noticed(tmp_path: Path) -> None:
    assert not DISK.claim_shared(tmp_path / "dump.rdb")
    assert not DISK.claim_shared(tmp_path / "other.rdb")
    assert DISK.claim_shared(tmp_path / "dump.rdb")
