"""The file with the data that a replica loses."""

import random
from pathlib import Path

import pytest
import trio

from tests.support.node import TestNode
from trivet_node.shell.replaced_data import ReplacedFiles
from trivet_wire.process.host import SystemHost
from trivet_wire.replaced_files import Replaced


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
