"""A large value moves with its slot in small steps, and nobody sees a part of it. Work is counted in calls."""

import sys
from collections.abc import Callable
from typing import Any

import pytest

from tests.support.slot_migration import Bus, BusNode, Transfer
from trivet_deploy.internal.bench.growth.shapes import SHAPES
from trivet_node.cluster.slot_export import WAITS_FOR_SNAPSHOT
from trivet_node.cluster.slots import range_of_slots
from trivet_node.persistence.slot_migration import SlotWriter
from trivet_node.server.slot_migration import exports
from trivet_node.values.types import mix_value
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

SLOT = int(key_slot(b"a"))
# Each value needs at least six requests.
SIZES = {"list, members": 40_000, "set, members": 30_000, "document, members": 90_000, "document, records": 240_000}
SIZES |= {"stream, pending entries": 8000, "hash, fields with a TTL": 16_000}


class Move:
    """A move of one large key to a target with a replica, up to the requests with the key."""

    def __init__(self, shape: str) -> None:
        self.bus = Bus(range_of_slots(0, 16000), range_of_slots(16001, 16383))
        self.source, self.target = source, target = self.bus.nodes
        self.replica = self.bus.add_replica(target)
        assert b"\r\n-" not in source.first.send(b"".join(SHAPES[shape]("a", SIZES.get(shape, 20_000))))
        assert source.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {target.id}") == b"OK"
        self.transfer = Transfer(source, target)
        export = self.transfer.export
        while export.state != WAITS_FOR_SNAPSHOT:
            assert self.transfer.step()
        self.writer = SlotWriter(source.keyspace, export.flags, source.server.encoding_limits, export.migration.name)
        exports.snapshot_started(source.server, export)

    def send(self, request: bytes) -> None:
        assert self.transfer.connection.send(request) == b"+OK\r\n"


def counted(counts: list[int], action: Callable[..., Any], *arguments: object) -> Any:
    def count(frame: object, event: str, argument: object) -> None:
        counts[-1] += event in ("call", "c_call")

    counts.append(0)
    sys.setprofile(count)
    try:
        return action(*arguments)
    finally:
        sys.setprofile(None)


def state_of(node: BusNode) -> object:
    """DUMP has the groups of a stream and the times of fields, but the order of a table depends on its history."""
    value = node.database.find(b"a")
    assert not hasattr(value, "recount_bytes") or value.recount_bytes() == value.memory_bytes()
    node.run("READONLY")
    return node.run("DUMP a") if node.run("TYPE a") in (b"stream", b"zset") else mix_value(0, value)


@pytest.mark.release
@pytest.mark.interpreted
@pytest.mark.parametrize(
    "shape",
    [
        "string, bytes",
        "list, members",
        "set, members",
        "hash, fields with a TTL",
        "zset, members",
        "stream, pending entries",
        "document, records",
    ],
)
def test_no_step_has_much_of_the_work(shape: str) -> None:
    move = Move(shape)
    before = state_of(move.source)
    chunks = move.writer.chunks()
    on_source: list[int] = []
    on_target: list[int] = []
    sizes = []
    while (request := counted(on_source, next, chunks, None)) is not None:
        counted(on_target, move.send, request)
        move.replica.update()
        sizes.append(len(request))
        assert move.target.run("DBSIZE") == move.replica.run("DBSIZE") == 0
    # Each move begins with about a thousand calls.
    assert max(on_source) < 2000 + sum(on_source) / 3
    for work in (on_target, sizes):
        assert max(work) < sum(work) / 3
    move.transfer.handle_reply(b"")
    move.transfer.finish()
    move.replica.update()
    assert state_of(move.target) == state_of(move.replica) == before


@pytest.mark.parametrize(
    ("shape", "victim"),
    [
        ("zset, members", "source"),
        ("string, bytes", "target"),
        ("stream, pending entries", "target"),
        ("document, members", "source"),
    ],
)
def test_a_move_that_ends_in_a_value_leaves_nothing_of_it(shape: str, victim: str) -> None:
    move = Move(shape)
    for request in list(move.writer.chunks())[:-2]:
        move.send(request)
    move.replica.update()
    move.bus.crash(getattr(move, victim))
    move.transfer.break_connection()
    if victim == "target":
        move.replica.take_over()
    move.bus.run(3000)
    if victim == "source":
        move.replica.update()
    for node in (move.replica, move.target) if victim == "source" else (move.replica,):
        assert node.run("DBSIZE") == 0
        assert not node.server.slot_imports
    assert move.source.database.find(b"a") is not None


@pytest.mark.parametrize("shape", ["document, records", "zset, members"])
def test_a_value_that_is_half_loaded_counts_with_its_memory(shape: str) -> None:
    move = Move(shape)
    for request in list(move.writer.chunks())[:-2]:
        move.send(request)
    [running] = move.target.server.slot_imports
    assert running.loader.unstored_bytes() > move.source.run("MEMORY USAGE a") / 2
    assert running.loader.unfinished_value().part_lists()


def test_a_part_with_bad_data_ends_the_move() -> None:
    move = Move("string, bytes")
    part = ("CLUSTER", "SYNCSLOTS", "PART", move.transfer.export.migration.name)
    assert move.transfer.connection.call(*part, "no file of keys").startswith("ERR Bad data")
    assert move.transfer.connection.send(next(move.writer.chunks())).startswith(b"-ERR Bad data")
