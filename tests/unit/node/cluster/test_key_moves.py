"""A MIGRATE that has failed has no later effect, and no key is served from two copies."""

import cProfile
import pstats

import pytest

from tests.support.node import Connection
from tests.support.slot_migration import Bus, BusNode, Transfer
from trivet_node.cluster.slots import ALL_SLOTS, range_of_slots
from trivet_node.server import cluster, output
from trivet_node.server.drivers import ANSWERED, NOT_READ, MigrateControl, MigrateResult
from trivet_node.server.slot_migration import fencing
from trivet_node.server.synchronous.shard_claim import claim_shard

FIRST = range_of_slots(0, 8000)
# The slot of the key "b".
SLOT = 3300
MIGRATE = "MIGRATE there 6379 b 0 100 REPLACE"
UNKNOWN_STEP = b"-ERR No such slot migration"


class Link(MigrateControl):
    """The connections of MIGRATE. If `timely` is a number, only so many requests arrive in time, and no reply."""

    def __init__(self, target: BusNode) -> None:
        self.target = target
        self.timely: int | None = None
        self.closes = False
        self.late: list[tuple[Connection, bytes]] = []

    def send(self, host: str, port: int, requests: bytes, reply_count: int, timeout_ms: int) -> MigrateResult:
        connection = self.target.connect()
        if self.timely is None:
            lines = connection.send(requests).splitlines()
            return MigrateResult(ANSWERED if len(lines) == reply_count else NOT_READ, lines)
        parts = [b"*" + part for part in requests.removeprefix(b"*").replace(b"\r\n*", b"\r\n\0*\0").split(b"\0*\0")]
        connection.send(b"".join(parts[: self.timely]))
        self.late.append((connection, b"".join(parts[self.timely :])))
        self.timely = None
        return MigrateResult(NOT_READ, [], self.closes)

    def deliver_late(self) -> None:
        for connection, data in self.late:
            connection.send(data)


class Move:
    """The slot of `b` is open. The source has the key, and a replica."""

    def __init__(self, has_ledgers: bool = False) -> None:
        self.bus = Bus(FIRST, ALL_SLOTS & ~FIRST)
        self.source, self.target = self.bus.nodes
        self.replica = self.bus.add_replica(self.source)
        self.link = self.source.host.migrate = self.replica.host.migrate = Link(self.target)
        for node in (self.source, self.target) if has_ledgers else ():
            node.serve_alone()
        self.source.run("SET b old")
        self.target.run(f"CLUSTER SETSLOT {SLOT} IMPORTING {self.source.id}")
        self.source.run(f"CLUSTER SETSLOT {SLOT} MIGRATING {self.target.id}")
        self.bus.deliver()
        output.prepare(self.source.server)
        self.replica.update()
        self.replica.state.table.ledger = self.source.state.table.ledger

    def fail(self, timely: int) -> None:
        self.link.timely = timely
        assert self.source.run(MIGRATE).startswith("IOERR")

    def fail_over(self) -> None:
        self.bus.crash(self.source)
        if self.replica.state.table.ledger:
            claim_shard(self.replica.state)
            cluster.commit(self.replica.server)
            self.replica.serve_alone()
        else:
            self.replica.take_over()
        self.bus.deliver()
        self.source = self.replica

    def start_discard(self) -> Transfer:
        cluster.continue_slot_migrations(self.source.server)
        return Transfer(self.source, self.target)

    def ask_target(self, request: str) -> object:
        self.target.run("ASKING")
        return self.target.run(request)


@pytest.mark.parametrize("timely", [0, 1, 2])
@pytest.mark.parametrize("fails_over", [False, True])
@pytest.mark.parametrize("is_finished", [False, True])
def test_a_late_key_overwrites_nothing(timely, fails_over, is_finished):
    move = Move()
    move.fail(timely)
    if fails_over:
        move.fail_over()
    assert move.source.run(MIGRATE) == b"OK"
    if is_finished:
        move.target.run(f"CLUSTER SETSLOT {SLOT} NODE {move.target.id}")
    assert move.ask_target("SET b new") == b"OK"
    move.link.deliver_late()
    assert move.ask_target("GET b") == b"new"


def test_a_late_first_attempt_overwrites_nothing_after_the_second_one():
    move = Move()
    move.link.timely, move.link.closes = 0, True
    assert move.source.run(MIGRATE) == b"OK"
    assert move.ask_target("SET b new") == b"OK"
    move.link.deliver_late()
    assert move.ask_target("GET b") == b"new"


@pytest.mark.parametrize("timely", [0, 2, 3])
@pytest.mark.parametrize("fails_over", [False, True])
def test_a_deleted_key_does_not_reappear_on_the_target(timely, fails_over):
    move = Move(has_ledgers=fails_over)
    move.fail(timely)
    if fails_over:
        move.fail_over()
    assert move.source.run("GET b") == b"old"
    assert move.source.run("DEL b").startswith("TRYAGAIN")
    assert move.source.call("EVAL", "return 1", 1, "b").startswith("TRYAGAIN")
    move.start_discard().finish()
    assert move.source.run("DEL b") == 1
    move.link.deliver_late()
    assert move.source.run("GET b").startswith("ASK")
    assert move.ask_target("GET b") is None


@pytest.mark.parametrize("was_in_doubt", [False, True])
@pytest.mark.parametrize("rest", ["0 100 REPLACE AUTH needless", "99 100 REPLACE"])
def test_a_key_that_arrives_after_a_refused_auth_or_select_is_in_doubt(rest, was_in_doubt):
    move = Move()
    if was_in_doubt:
        move.fail(3)
    assert move.source.run(f"MIGRATE there 6379 b {rest}").startswith("ERR Target instance replied")
    assert move.ask_target("GET b") == b"old"
    assert move.source.run("GET b") == b"old"
    assert str(move.source.run("DEL b")).startswith("TRYAGAIN")
    move.start_discard().finish()
    assert move.source.run("DEL b") == 1
    assert move.ask_target("GET b") is None


def test_a_key_that_the_target_refuses_is_not_in_doubt():
    move = Move()
    move.target.run("CONFIG SET requirepass right")
    assert move.source.run(f"{MIGRATE} AUTH wrong").startswith("ERR Target instance replied")
    assert move.source.run("DEL b") == 1


def test_the_replicas_of_the_target_discard_the_copy_too():
    move = Move()
    move.fail(3)
    move.target.record_stream()
    move.start_discard().finish()
    assert move.target.take_stream() == [[b"SELECT", b"0"], [b"DEL", b"b"]]


def test_a_late_discard_deletes_no_key_that_has_moved():
    move = Move()
    move.fail(3)
    transfer = move.start_discard()
    request = transfer.next_request()
    assert move.source.run(MIGRATE) == b"OK"
    assert transfer.connection.send(request).startswith(b"-STALE")
    assert move.ask_target("GET b") == b"old"


def test_a_reply_does_not_end_a_later_doubt():
    move = Move()
    move.fail(0)
    transfer = move.start_discard()
    reply = transfer.connection.send(transfer.next_request())
    move.fail(3)
    transfer.handle_reply(reply)
    assert move.source.run("DEL b").startswith("TRYAGAIN")


def test_the_owner_of_a_slot_discards_nothing():
    move = Move()
    move.fail(3)
    move.target.run(f"CLUSTER SETSLOT {SLOT} NODE {move.target.id}")
    move.start_discard().finish()
    assert move.target.run("GET b") == b"old"


def test_a_source_whose_clock_went_back_catches_up():
    move = Move()
    move.source.state.key_moves.number = 2**60
    move.fail(3)
    move.source.state.key_moves.number = 0
    move.source.state.key_moves.doubted.clear()
    assert move.source.run(MIGRATE).startswith("IOERR")
    move.start_discard().finish()
    assert move.source.run(MIGRATE) == b"OK"


def test_a_key_moves_to_a_target_that_knows_no_fence(monkeypatch):
    move = Move()
    move.fail(0)
    transfer = move.start_discard()
    transfer.next_request()
    result = MigrateResult(ANSWERED, [b"+OK", UNKNOWN_STEP, b"+OK"])
    monkeypatch.setattr(move.link, "send", lambda *_: result)
    # The user of MIGRATE may be the only one who lacks the right to fence.
    assert move.source.run(MIGRATE).startswith("TRYAGAIN")
    transfer.handle_reply(UNKNOWN_STEP + b"\r\n")
    assert move.source.run(MIGRATE) == b"OK"
    assert move.source.run("GET b").startswith("ASK")


def test_a_tick_does_no_more_work_for_more_keys_in_doubt():
    def count_calls(keys: int) -> int:
        source = Move().source
        fencing.doubt(source.state, 0, [b"{b}%d" % number for number in range(keys)])
        with cProfile.Profile() as profile:
            fencing.tick(source.server, source.state)
        assert source.server.key_discard is not None
        return pstats.Stats(profile).total_calls

    assert count_calls(1000) < count_calls(1) + 100


def test_closing_the_slot_ends_the_doubt():
    move = Move()
    move.fail(3)
    move.source.run(f"CLUSTER SETSLOT {SLOT} STABLE")
    assert move.source.run("SET b new") == b"OK"
    cluster.continue_slot_migrations(move.source.server)
    assert (move.source.state.key_moves.doubted, move.source.host.exports) == ({}, [])


@pytest.mark.parametrize("rest", ["1", "1 x", "1 1 0", "1 1 9 b", "1 1 -1 b"])
def test_a_malformed_fence_is_refused(rest):
    move = Move()
    assert move.target.run(f"CLUSTER SYNCSLOTS FENCE {move.source.id} {rest}").startswith("ERR")
