"""The file with the data that a replica loses."""

import random
from pathlib import Path

import pytest
import trio

from tests.support.node import TestNode
from trivet_node.config.settings import Config
from trivet_node.replication.history import History
from trivet_node.shell.replaced_data import ReplacedFiles
from trivet_node.values.progress import PROGRESS
from trivet_wire.process.host import SystemHost
from trivet_wire.replaced_files import Replaced
from trivet_wire.slots import SLOT_COUNT


async def test_an_interrupted_file_ends_its_snapshot(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    node = TestNode()
    # It cannot be compressed, so the file has several chunks.
    node.call("SET", "key", random.Random(1).randbytes(100_000))
    with trio.CancelScope() as scope:
        scope.cancel()
        await ReplacedFiles(SystemHost(), node.server).keep_all(Replaced.WRITES)
    assert node.database.table.views == []


async def test_files_of_the_same_second_are_both_kept(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    node = TestNode()
    for value in ("earlier", "later"):
        node.call("SET", "key", value)
        await ReplacedFiles(SystemHost(), node.server).keep_all(Replaced.WRITES)
    first, second = sorted(await trio.Path(tmp_path).glob("replaced-*.rdb"))
    assert b"earlier" in await first.read_bytes()
    assert b"later" in await second.read_bytes()


FILES = {
    "unacknowledged": (Replaced.UNACKNOWLEDGED, 90_000),
    "moved": (Replaced.MOVED, -1),
    "outdated": (Replaced.LOADED, 0),
    "backup": (Replaced.LOADED, -1),
    "few": (Replaced.WRITES, 30),
    "unrelated": (Replaced.WRITES, -1),
    "many": (Replaced.WRITES, 50_000),
}


@pytest.mark.parametrize(
    ("written", "left"),
    [
        ("many few few", [0, 2]),
        ("many many few", [0, 1]),
        ("many unrelated few", [0, 1, 2]),
        ("unrelated unrelated many few", [0, 1, 2]),
        ("unrelated unrelated few few", [0, 1, 3]),
        ("few few moved outdated", [0, 1]),
        ("moved unacknowledged unacknowledged", [0, 2]),
        ("moved few unacknowledged", [0, 1]),
        ("backup outdated outdated", [0, 2]),
        ("few few backup backup moved", [0, 1, 3]),
        ("few few backup many", [1, 3]),
    ],
)
async def test_no_file_pushes_out_a_better_one(tmp_path, monkeypatch, written, left):
    monkeypatch.chdir(tmp_path)
    node = TestNode()
    for number, name in enumerate(written.split()):
        node.call("SET", "key", f"<file {number}>")
        files = ReplacedFiles(SystemHost(), node.server)
        assert await files.keep_all(*FILES[name])
    contents = [await trio.Path(name).read_bytes() for name in sorted(files.names())]
    assert [int(each.partition(b"<file ")[2][:1]) for each in contents] == left


def test_the_cluster_bus_is_not_served_while_slots_change_their_owner(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    node = TestNode(Config(cluster_enabled=True))
    node.database.put(b"key", b"x" * 10_000)
    reports = []
    monkeypatch.setattr(PROGRESS, "listener", lambda: reports.append("progress"))
    files = ReplacedFiles(SystemHost(), node.server)
    files.keep_slots(b"\1" * SLOT_COUNT)
    assert (len(files.names()), reports) == (1, [])
    PROGRESS.report()
    assert reports == ["progress"]


def test_old_writes_are_never_undercounted_and_recent_ones_are_exact():
    history = History(b"id")
    for _ in range(5000):
        history.offset += 90
        history.note_idle(90)
        history.last_write = history.offset = history.offset + 10
    assert [history.write_bytes_after(history.offset - 100 * count) for count in (1, 500, 5000)] == [10, 5000, 50_000]
    assert all(history.write_bytes_after(history.offset - 100 * count) >= 10 * count for count in range(0, 5000, 250))
