"""Atomic slot migrations as clients and replicas see them."""

import contextlib
import json
import random

import pytest
from click.testing import CliRunner

from tests.support.node import Connection
from tests.support.scripted_node import ScriptedWorld
from tests.support.slot_migration import Bus, BusNode, Replica, Transfer
from tests.support.value_samples import ALL_MAKERS, requests_for
from trivet_deploy.cli import files as commands
from trivet_node.cluster.claims.ownership import become_replica
from trivet_node.cluster.slot_export import GRANTED, PAUSED, WAITS_TO_PAUSE
from trivet_node.cluster.slots import range_of_slots
from trivet_node.replication.replicas import ONLINE
from trivet_node.server import cluster
from trivet_node.server.persistence import aof
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

# The slot of `a` moves, that of `b` stays.
SLOT = int(key_slot(b"a"))
MOVED = range_of_slots(SLOT, SLOT)


@pytest.fixture
def bus() -> Bus:
    """Two primaries. The first one has nearly all slots."""
    return Bus(range_of_slots(0, 16000), range_of_slots(16001, 16383))


def start(bus: Bus) -> Transfer:
    source, target = bus.nodes
    assert source.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {target.id}") == b"OK"
    return Transfer(source, target)


def run_until(transfer: Transfer, state: str) -> None:
    while transfer.export.state != state:
        assert transfer.step(), transfer.export.state


def add_silent_replica(node: BusNode) -> None:
    """Connect a replica that acknowledges nothing."""
    replicas = node.server.replication.replicas
    replicas.add(replicas.get_or_create(node.connect().client), ONLINE)


def field(node: BusNode, name: bytes) -> object:
    """Return a field of the latest migration."""
    latest = node.run("CLUSTER GETSLOTMIGRATIONS")[0]
    return dict(zip(latest[::2], latest[1::2], strict=True))[name]


def keys_with_values(connection: Connection) -> dict[bytes, tuple[bytes, int]]:
    """Return a digest of the value and the expiry time of each key in the slot of `a`."""
    keys = connection.run(f"CLUSTER GETKEYSINSLOT {SLOT} 100000")
    return {
        key: (connection.call(b"DEBUG", b"DIGEST-VALUE", key)[0], connection.call(b"PEXPIRETIME", key)) for key in keys
    }


@pytest.mark.parametrize("seed", range(5))
def test_values_of_all_types_arrive_with_the_writes_since(bus: Bus, seed: int) -> None:
    source, target = bus.nodes
    rng = random.Random(seed)

    def write() -> None:
        for number in range(20):
            for request in requests_for(rng, b"{a}%d" % number, ALL_MAKERS):
                source.call(*request)
            source.call(b"PEXPIRE", b"{a}%d" % rng.randrange(20), 100_000 + number)
        source.call(b"DEL", b"{a}%d" % rng.randrange(20))

    write()
    transfer = start(bus)
    while transfer.export.state != WAITS_TO_PAUSE:
        write()
        assert transfer.step()
    source.first.run_all("MULTI\nSET a 1\nINCR a\nSET b 1\nEXEC")
    source.run("EVAL \"redis.call('APPEND', KEYS[1], '!') redis.call('LPUSH', KEYS[2], 'x')\" 2 a {a}list")
    second = source.connect()
    second.run_all("SELECT 1\nSET a one")
    source.run("MOVE {a}list 1")
    expected = [keys_with_values(client) for client in (source.first, second)]
    transfer.finish()
    second = target.connect()
    second.run("SELECT 1")
    assert [keys_with_values(client) for client in (target.first, second)] == expected
    assert len(expected[0]) > 10
    assert set(expected[1]) == {b"a", b"{a}list"}


def fill(node: BusNode, tag: str, count: int) -> None:
    for number in range(count):
        assert node.call("SET", f"{{{tag}}}{number}", bytes(100_000)) == b"OK"


def limit_target(bus: Bus, policy: str) -> None:
    """Give the target room for 20 keys of fill(), and 15 of them."""
    target = bus.nodes[1]
    target.run(f"CONFIG SET maxmemory 2mb maxmemory-policy {policy}")
    fill(target, next(str(tag) for tag in range(1000) if key_slot(b"%d" % tag) > 16000), 15)


@pytest.mark.parametrize(("policy", "count"), [("noeviction", 10), ("volatile-lru", 10), ("allkeys-lru", 40)])
def test_keys_that_do_not_fit_into_the_target_stay_on_the_source(bus: Bus, policy: str, count: int) -> None:
    source, target = bus.nodes
    limit_target(bus, policy)
    fill(source, "a", count)
    transfer = start(bus)
    run_until(transfer, "failed")
    assert b"maxmemory" in field(source, b"message")
    assert (source.run("DBSIZE"), target.run("DBSIZE")) == (count, 15)
    assert source.run("SET a 1") == target.call("SET", target.run("RANDOMKEY"), 1) == b"OK"


def test_a_target_that_became_full_does_not_claim_the_slots(bus: Bus) -> None:
    source, target = bus.nodes
    limit_target(bus, "noeviction")
    fill(source, "a", 3)
    transfer = start(bus)
    run_until(transfer, WAITS_TO_PAUSE)
    target.call("APPEND", target.run("RANDOMKEY"), bytes(400_000))
    run_until(transfer, "failed")
    assert (source.run("STRLEN {a}0"), target.run("DBSIZE")) == (100_000, 15)


def test_a_target_that_has_refused_keys_refuses_all_further_ones(bus: Bus) -> None:
    target = bus.nodes[1]
    limit_target(bus, "noeviction")
    transfer = start(bus)
    run_until(transfer, WAITS_TO_PAUSE)
    part = ("CLUSTER", "SYNCSLOTS", "PART", transfer.export.migration.name)
    string_of_16_mb = b"REDIS0010\x00\x01a\x80\x01\x00\x00\x00"
    assert transfer.connection.call(*part, string_of_16_mb + bytes(1_000_000)).startswith("OOM")
    target.run("CONFIG SET maxmemory 0")
    assert transfer.connection.call(*part, "x").startswith("OOM")
    run_until(transfer, "failed")


def test_a_full_cache_makes_room_after_its_claim(bus: Bus) -> None:
    source, target = bus.nodes
    limit_target(bus, "allkeys-lru")
    fill(source, "a", 10)
    transfer = start(bus)
    run_until(transfer, WAITS_TO_PAUSE)
    assert int(target.first.info("memory")["mem_slot_imports"]) > 1_000_000
    assert target.run("DBSIZE") == 15
    transfer.finish()
    bus.run(50)
    assert (source.run("DBSIZE"), target.run("DBSIZE")) == (0, 20)


def test_requests_wait_during_the_pause_and_are_redirected(bus: Bus) -> None:
    source, target = bus.nodes
    source.run("SET a old")
    transfer = start(bus)
    run_until(transfer, WAITS_TO_PAUSE)
    pause = transfer.next_request()
    assert transfer.export.state == PAUSED
    requests = ["SET a new", "GET a", "EVAL 'return 1' 1 a", "MULTI\r\nSET a new\r\nEXEC"]
    clients = [source.connect() for _ in requests]
    for client, request in zip(clients, requests, strict=True):
        assert client.send(request + "\r\n") in (b"", b"+OK\r\n")
    undeclared = source.run("EVAL \"return redis.call('SET', 'a', 'new')\" 0")
    assert "non local key" in undeclared
    assert source.run("SET b 1") == b"OK"
    transfer.handle_reply(transfer.connection.send(pause))
    transfer.finish()
    redirection = f"MOVED {SLOT} 10.0.0.2:6379"
    assert [client.read()[0] for client in clients] == [redirection] * len(clients)
    assert target.run("GET a") == b"old"


def test_a_long_pause_ends_and_the_source_tries_again(bus: Bus) -> None:
    source, target = bus.nodes
    transfer = start(bus)
    run_until(transfer, WAITS_TO_PAUSE)
    request = transfer.next_request()
    writer = source.connect()
    assert writer.send("SET a new\r\n") == b""
    source.tick(100)
    source.engine.resume_released()
    assert writer.read() == [b"OK"]
    transfer.handle_reply(transfer.connection.send(request))
    assert transfer.export.state == WAITS_TO_PAUSE
    source.tick(1000)
    target.tick(1000)
    transfer.finish()
    assert target.run("GET a") == b"new"


def test_a_target_that_was_paused_claims_nothing(bus: Bus) -> None:
    source, target = bus.nodes
    source.run("SET a 1")
    transfer = start(bus)
    while transfer.export.epoch == 0:
        transfer.step()
    request = transfer.next_request()
    assert transfer.export.state == GRANTED
    target.advance(201)
    reply = transfer.connection.send(request)
    assert reply.startswith(b"-TRYAGAIN")
    assert target.run("DBSIZE") == 0
    transfer.handle_reply(reply)
    assert source.run("GET a") == b"1"


def test_two_nodes_that_exchange_slots_do_not_claim_them_in_the_same_epoch(bus: Bus) -> None:
    one, two = bus.nodes
    there = start(bus)
    assert two.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE 16383 16383 NODE {one.id}") == b"OK"
    back = Transfer(two, one)
    for transfer in (there, back):
        while transfer.export.epoch == 0:
            assert transfer.step()
    assert there.export.epoch == back.export.epoch
    requests = [transfer.next_request() for transfer in (there, back)]
    assert {there.export.state, back.export.state} == {GRANTED}
    replies = [transfer.connection.send(request) for transfer, request in zip((there, back), requests, strict=True)]
    assert replies == [b"-TRYAGAIN The target is handing over other slots\r\n"] * 2
    for transfer, reply in zip((there, back), replies, strict=True):
        transfer.handle_reply(reply)
    bus.run(500)
    there.finish()
    back.finish()
    assert (one.state.myself.slots >> 16383 & 1, two.state.myself.slots >> SLOT & 1) == (1, 1)


@pytest.mark.parametrize("command", ["FLUSHALL", "FLUSHDB"])
def test_a_change_of_all_keys_ends_the_migration(bus: Bus, command: str) -> None:
    source, target = bus.nodes
    source.run("SET a 1")
    transfer = start(bus)
    run_until(transfer, WAITS_TO_PAUSE)
    assert source.run(command) == b"OK"
    transfer.finish()
    assert field(source, b"state") == b"failed"
    assert command.split(maxsplit=1)[0].encode() in bytes(field(source, b"message"))  # type: ignore[arg-type]
    transfer.break_connection()
    target.tick(100)
    assert target.server.slot_imports == []


def test_staged_keys_survive_a_flush_of_the_target(bus: Bus) -> None:
    source, target = bus.nodes
    source.run("SET a 1")
    transfer = start(bus)
    run_until(transfer, WAITS_TO_PAUSE)
    assert target.run("FLUSHALL") == b"OK"
    transfer.finish()
    assert target.run("GET a") == b"1"


def test_keys_expire_on_the_new_owner_only_after_the_claim(bus: Bus) -> None:
    source, target = bus.nodes
    source.run("SET a 1 PX 500")
    transfer = start(bus)
    run_until(transfer, WAITS_TO_PAUSE)
    assert [target.run(command) for command in ("DBSIZE", "KEYS *", "RANDOMKEY")] == [0, [], None]
    assert target.run("SCAN 0") == [b"0", []]
    transfer.finish()
    bus.deliver()
    assert target.run("PTTL a") == 500
    target.tick(501)
    assert target.run("DBSIZE") == 0


def test_a_cancelled_migration_can_begin_again(bus: Bus) -> None:
    source, target = bus.nodes
    source.run("SET a 1")
    assert source.run("CLUSTER CANCELSLOTMIGRATIONS") == "ERR No migrations ongoing"
    transfer = start(bus)
    run_until(transfer, WAITS_TO_PAUSE)
    assert source.run("CLUSTER CANCELSLOTMIGRATIONS") == b"OK"
    assert (field(source, b"state"), source.host.exports) == (b"cancelled", [])
    transfer.break_connection()
    target.tick(100)
    assert field(target, b"state") == b"failed"
    start(bus).finish()
    assert target.run("GET a") == b"1"


def test_errors_are_those_of_valkey(bus: Bus) -> None:
    source, target = bus.nodes
    unknown = "f" * 40
    for arguments, error in [
        ("", "ERR wrong number of arguments for 'cluster|migrateslots' command"),
        ("INVALID 0 1", "ERR syntax error"),
        ("SLOTSRANGE 0", "ERR No end slot for final slot range"),
        ("SLOTSRANGE 16385 16388", "ERR Invalid or out of range slot"),
        ("SLOTSRANGE a 0", "ERR No slot ranges specified"),
        ("SLOTSRANGE 0 a", "ERR Invalid or out of range slot"),
        ("SLOTSRANGE 1 0", "ERR Start slot number 1 is greater than end slot number 0."),
        ("SLOTSRANGE 0 16383", "ERR Requested slots span multiple shards"),
        ("SLOTSRANGE 0 5 3 6", "ERR Slot range 3-6 overlaps with previous range 0-5."),
        ("SLOTSRANGE 0 0", "ERR syntax error"),
        ("SLOTSRANGE 0 0 NODE blah", "ERR Invalid node name: blah"),
        (f"SLOTSRANGE 0 0 NODE {unknown}", f"ERR Unknown node name: {unknown}"),
        (f"SLOTSRANGE 0 0 NODE {source.id}", "ERR Target node can not be this node."),
        (f"SLOTSRANGE 16383 16383 NODE {source.id}", "ERR Slots are not served by this node."),
        (f"SLOTSRANGE 1 1 NODE {target.id} SLOTSRANGE 0 2 NODE {target.id}", "ERR Slot ranges in migrations overlap"),
    ]:
        assert source.run(f"CLUSTER MIGRATESLOTS {arguments}") == error
    start(bus)
    again = source.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {target.id}")
    assert again == f"ERR I am already migrating slot {SLOT}."
    assert source.run(f"CLUSTER SETSLOT 0 MIGRATING {target.id}") == "ERR Slot export in progress."


def test_slots_that_move_key_by_key_exclude_atomic_migrations(bus: Bus) -> None:
    source, target = bus.nodes
    request = f"CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {target.id}"
    source.run(f"CLUSTER SETSLOT 0 MIGRATING {target.id}")
    assert source.run(request) == "ERR Slots are being manually migrated"
    source.run("CLUSTER SETSLOT 0 STABLE")
    target.run(f"CLUSTER SETSLOT 0 IMPORTING {source.id}")
    start(bus).finish()
    assert b"Slots are being manually imported" in bytes(field(source, b"message"))  # type: ignore[arg-type]


def test_old_records_are_removed(bus: Bus) -> None:
    source, _ = bus.nodes
    for _ in range(3):
        start(bus)
        source.run("CLUSTER CANCELSLOTMIGRATIONS")
    assert len(source.run("CLUSTER GETSLOTMIGRATIONS")) == 3
    source.run("CONFIG SET cluster-slot-migration-log-max-len 1")
    source.tick(100)
    assert len(source.run("CLUSTER GETSLOTMIGRATIONS")) == 1


def test_replicas_of_the_target_get_the_keys(bus: Bus) -> None:
    source, target = bus.nodes
    replica = Replica(bus, target)
    source.run("SET a 1")
    transfer = start(bus)
    run_until(transfer, WAITS_TO_PAUSE)
    source.run("APPEND a 2")
    while transfer.export.epoch == 0:
        transfer.step()
    replica.update()
    assert replica.keys_in(MOVED) == 0
    assert field(replica, b"state") == b"occurring-on-primary"
    transfer.finish()
    replica.update()
    assert replica.database.find(b"a") == target.database.find(b"a") == b"12"


@pytest.mark.parametrize("claim_came_by", ["", "bus", "stream"])
def test_a_replica_that_takes_over_has_the_keys_if_the_target_had_claimed_them(bus: Bus, claim_came_by: str) -> None:
    source, target = bus.nodes
    replica = Replica(bus, target)
    source.run("SET a 1")
    transfer = start(bus)
    while transfer.export.epoch == 0:
        transfer.step()
    replica.update()
    if claim_came_by:
        transfer.finish()
    if claim_came_by == "bus":
        replica.state.table.assign(MOVED, replica.state.nodes[target.id])
    elif claim_came_by == "stream":
        replica.update()
    replica.take_over()
    assert replica.keys_in(MOVED) == (1 if claim_came_by else 0)
    assert (replica.state.myself.slots & MOVED == MOVED) == bool(claim_came_by)
    # Without a claim, the keys stay staged until the source has answered: see test_dead_claims.py.
    assert len(replica.server.slot_imports) == (0 if claim_came_by else 1)


def test_a_target_that_becomes_a_replica_adds_nothing_to_its_stream(bus: Bus) -> None:
    source, target = bus.nodes
    target.record_stream()
    add_silent_replica(target)
    source.run("SET a 1")
    transfer = start(bus)
    for _ in range(2):
        transfer.step()
    target.state.table.assign(target.state.myself.slots, target.state.nodes[source.id])
    become_replica(target.state, target.state.nodes[source.id])
    cluster.commit(target.server)
    # The new primary continues the stream at this offset.
    offset = target.server.replication.history.offset
    transfer.step()
    assert target.server.replication.history.offset == offset
    assert target.server.slot_imports == []
    assert transfer.connection.client.is_closing()


def test_a_replica_of_the_target_does_not_ask_its_own_replicas(bus: Bus) -> None:
    source, target = bus.nodes
    replica = Replica(bus, target)
    add_silent_replica(replica)
    # The target would wait for a replica that lags so much.
    lag = replica.server.replication.history.offset = 10_000_000
    source.run("SET a 1")
    start(bus).finish()
    stream = target.take_stream_bytes()
    replica.stream.send(stream)
    assert replica.server.replication.history.offset == lag + len(stream)
    assert len(replica.server.blocking) == 0


def test_a_replica_that_misses_the_beginning_synchronizes_again(bus: Bus) -> None:
    source, target = bus.nodes
    source.run("SET a 1")
    transfer = start(bus)
    transfer.step()
    replica = Replica(bus, target)
    run_until(transfer, WAITS_TO_PAUSE)
    replica.update()
    assert replica.server.replication.resume_point() == (b"?", -1)
    assert replica.stream.client.is_closing()


def test_the_source_tells_its_replicas_to_drop_the_keys(bus: Bus) -> None:
    source, _ = bus.nodes
    replica = Replica(bus, source)
    source.first.run_all("SET a 1\nSET b 2")
    start(bus).finish()
    replica.update()
    assert (replica.database.find_raw(b"a"), replica.database.find_raw(b"b")) == (None, 2)


def test_the_target_has_the_keys_on_disk_before_it_claims_the_slots(bus: Bus) -> None:
    source, target = bus.nodes
    assert target.run("CONFIG SET appendonly yes appendfsync everysec") == b"OK"
    aof.rewrite_ended(target.server, succeeded=True)
    # A slow sync delays the writes of the file.
    target.server.aof.append(b"#note\r\n")
    aof.write_now(target.server)
    assert target.server.aof.begin_sync(0)
    source.run("SET a value")
    transfer = start(bus)
    while source.server.slot_exports:
        transfer.step()
    assert b"KEYS" in target.host.aof_synced


@pytest.mark.parametrize("appendfsync", ["everysec", "always"])
def test_a_claim_syncs_only_keys_that_are_not_on_disk_yet(bus: Bus, appendfsync: str) -> None:
    """With `always`, SYNC leaves the fsync to the background, where it does not end here."""
    source, target = bus.nodes
    target.run(f"CONFIG SET appendfsync {appendfsync}")
    aof.started(target.server, 0, 0)
    aof.flush(target.server)
    source.run("SET a value")
    transfer = start(bus)
    run_until(transfer, PAUSED)
    assert (b"KEYS" in target.host.aof_synced) == (appendfsync == "everysec")
    target.server.aof.append(b"#note\r\n")
    transfer.finish()
    assert field(source, b"state") == b"success"
    assert b"KEYS" in target.host.aof_synced
    assert (b"#note" in target.host.aof_synced) == (appendfsync == "always")


def test_a_failed_sync_on_the_target_ends_the_migration(bus: Bus) -> None:
    source, target = bus.nodes
    aof.started(target.server, 0, 0)
    source.run("SET a value")
    transfer = start(bus)
    for _ in range(20):
        # The writes succeed.
        target.host.aof_errors = []
        target.server.aof.append(b"#note\r\n")
        aof.write_now(target.server)
        target.host.aof_errors = [OSError(5, "Input/output error")]
        transfer.step()
    assert field(source, b"state") == b"failed"
    assert field(source, b"message").endswith(b"cannot write its append-only file: Input/output error")
    assert (source.run("GET a"), target.keys_in(MOVED)) == (b"value", 0)


def test_a_single_node_loads_the_files_of_source_and_target(bus: Bus, tmp_path) -> None:
    source, target = bus.nodes
    for node in bus.nodes:
        aof.started(node.server, 0, 0)
    source.first.run_all("\n".join(["SET b 1", *[f"SET {{a}}{number} 1 EX 100" for number in range(1000)]]))
    transfer = start(bus)
    run_until(transfer, WAITS_TO_PAUSE)
    unfinished = b"".join(target.host.aof_files)
    source.run("INCR {a}7")
    transfer.finish()
    for node in bus.nodes:
        aof.write_now(node.server)
    with contextlib.closing(ScriptedWorld()) as world:
        for file, expected in (
            (b"".join(target.host.aof_files), [1000, b"2", 100]),
            (b"".join(source.host.aof_files), [1, None, -2]),
            (unfinished, [0, None, -2]),
        ):
            single = world.start()
            single.storage.put(single.last_file()[0], file)
            for path, data in single.storage.files().items():
                (tmp_path / path.rpartition("/")[2]).write_bytes(data)
            assert single.restart(0).first.run_all("DBSIZE\nGET {a}7\nTTL {a}7") == expected
            checked = CliRunner().invoke(commands.aof, ["--json", str(tmp_path)])
            assert (checked.exit_code, json.loads(checked.stdout)["keys"]) == (0, expected[0])
        assert "Its 1000 keys are not loaded" in checked.stderr


def test_a_replica_records_the_end_of_an_import_without_keys(bus: Bus) -> None:
    """Otherwise a restart would end it, and replace the keys that the slots have received since."""
    replica = Replica(bus, bus.nodes[1])
    aof.started(replica.server, 0, 0)
    start(bus).finish()
    replica.update()
    aof.write_now(replica.server)
    assert b"FINISH" in replica.host.aof_files[0]


@pytest.mark.parametrize("write", ["XADD a MAXLEN ~ 5 LIMIT 10 * f v", "SETRANGE a 1100000 x"])
def test_the_target_applies_writes_that_it_would_refuse_to_a_client(bus: Bus, write: str) -> None:
    source, target = bus.nodes
    target.run("CONFIG SET proto-max-bulk-len 1mb")
    transfer = start(bus)
    run_until(transfer, WAITS_TO_PAUSE)
    source.run(write)
    expected = source.run("DUMP a")
    assert expected
    transfer.finish()
    assert target.run("DUMP a") == expected


@pytest.mark.parametrize("is_atomic", [True, False])
def test_a_watch_breaks_when_the_slot_of_its_missing_key_leaves(bus: Bus, is_atomic: bool) -> None:
    source, target = bus.nodes
    watcher, bystander = source.connect(), source.connect()
    watcher.run("WATCH a")
    bystander.run("WATCH b")
    if is_atomic:
        start(bus).finish()
    else:
        target.run(f"CLUSTER SETSLOT {SLOT} IMPORTING {source.id}")
        source.run(f"CLUSTER SETSLOT {SLOT} MIGRATING {target.id}")
        for node in (target, source):
            node.run(f"CLUSTER SETSLOT {SLOT} NODE {target.id}")
    bus.run(200)
    assert target.run("SET a theirs") == b"OK"
    assert target.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {source.id}") == b"OK"
    Transfer(target, source).finish()
    bus.deliver()
    assert watcher.run_all("MULTI\r\nSET a mine\r\nEXEC")[-1] is None
    assert source.run("GET a") == b"theirs"
    assert bystander.run_all("MULTI\r\nSET b mine\r\nEXEC")[-1] == [b"OK"]


def test_a_tracked_missing_key_is_invalidated_when_it_arrives_with_its_slot(bus: Bus) -> None:
    source, target = bus.nodes
    reader = source.connect()
    reader.run_all("HELLO 3\r\nCLIENT TRACKING ON\r\nGET a")
    start(bus).finish()
    bus.run(200)
    target.run("SET a theirs")
    target.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {source.id}")
    Transfer(target, source).finish()
    assert [push[0] for push in reader.read()] == [b"invalidate"]
