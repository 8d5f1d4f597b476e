"""Large values move with their slot between this checkout and the last release, and reach the replicas of both."""

import socket

import pytest

from tests.releases.servers import (
    TIMEOUT_S,
    cluster_of,
    make_synchronous,
    running,
    server_of,
    upgrade,
    wait_until_follows,
)
from tests.support.processes import HOST, wait_until
from trivet_deploy.internal.bench.growth.shapes import SHAPES
from trivet_wire.reply_parsing import as_dict, info_fields
from trivet_wire.slots import key_slot

SLOT = key_slot(b"b")
# Each of these values needs several requests.
SIZES = {"stream, groups": 20_000, "stream, consumers": 10_000, "document, records": 80_000, "string, bytes": 10_000}
SIZES |= {"document, size of strings": 24_000}
KEYS = {shape: f"{{b}}{number}" for number, shape in enumerate(SHAPES)}


def fill(node):
    requests = [request for shape, key in KEYS.items() for request in SHAPES[shape](key, SIZES.get(shape, 6000))]
    with socket.create_connection((HOST, node.port), TIMEOUT_S) as connection:
        connection.sendall(b"".join(requests) + b"ECHO end\r\n")
        received = b""
        while not received.endswith(b"$3\r\nend\r\n"):
            received += connection.recv(1 << 20)
    assert b"\r\n-" not in received


def digests(node):
    return node.call("DEBUG", "DIGEST-VALUE", *KEYS.values())


def groups(node):
    """A digest leaves them out."""
    return [node.call("DUMP", key) for shape, key in KEYS.items() if shape.startswith("stream")]


def begin_move(source, target):
    target_id = target.call("CLUSTER", "MYID")
    assert source.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target_id) == b"OK"


def latest_move(source):
    return as_dict(source.call("CLUSTER", "GETSLOTMIGRATIONS")[0])


def move_atomically(source, target):
    begin_move(source, target)
    wait_until(lambda: latest_move(source)[b"state"] in (b"success", b"failed"), TIMEOUT_S, "the move ends")
    assert latest_move(source)[b"state"] == b"success"


def interrupt_offer(source, target):
    """Break the connection of a move when the source cannot know whether the target has claimed the slot."""
    assert target.call("DEBUG", "SLOTMIGRATION", "PREVENT-FAILOVER", 1) == b"OK"
    begin_move(source, target)
    wait_until(lambda: latest_move(source)[b"state"] in (b"failover-granted", b"failed"), TIMEOUT_S, "the offer")
    target.call("CLIENT", "KILL", "TYPE", "normal")
    wait_until(lambda: latest_move(source)[b"state"] == b"failed", TIMEOUT_S, "the target has answered")
    assert target.call("DEBUG", "SLOTMIGRATION", "PREVENT-FAILOVER", 0) == b"OK"


def move_key_by_key(source, target):
    source_id, target_id = source.call("CLUSTER", "MYID"), target.call("CLUSTER", "MYID")
    assert target.call("CLUSTER", "SETSLOT", SLOT, "IMPORTING", source_id) == b"OK"
    assert source.call("CLUSTER", "SETSLOT", SLOT, "MIGRATING", target_id) == b"OK"
    for key in KEYS.values():
        assert source.call("MIGRATE", HOST, target.port, key, 0, TIMEOUT_S * 1000) == b"OK"
    for node in (target, source):
        assert node.call("CLUSTER", "SETSLOT", SLOT, "NODE", target_id) == b"OK"


@pytest.mark.release
@pytest.mark.parametrize("move", [move_atomically, move_key_by_key])
def test_large_values_move_in_both_directions(release, move, tmp_path):
    with cluster_of(release, tmp_path, 2, 1, "enable-debug-command local") as (new, old, *replicas):
        replica_of = {int(info_fields(each.call("INFO"))["master_port"]): each for each in replicas}
        # Each replica has the other version than its primary. This one is down first, so that it cannot take over.
        replica_of[new.port].stop()
        upgrade(new)
        replica_of[new.port].start()
        upgrade(replica_of[old.port])
        for primary in (new, old):
            wait_until_follows(replica_of[primary.port], primary)
        wait_until(lambda: new.call("SET", "b", 1) == b"OK", TIMEOUT_S, "the upgraded node serves")
        assert new.call("DEL", "b") == 1
        fill(new)
        expected, expected_groups = digests(new), groups(new)
        for source, target in ((new, old), (old, new)):
            move(source, target)
            assert (digests(target), groups(target)) == (expected, expected_groups)
            replica = replica_of[target.port]
            wait_until(lambda: digests(replica) == expected, TIMEOUT_S, "the replica has the keys")  # noqa: B023
            assert source.call("DBSIZE") == 0


@pytest.mark.release
def test_a_source_learns_the_outcome_of_an_offer_from_the_other_release(release, tmp_path):
    with cluster_of(release, tmp_path, 2, 0, "appendonly yes", "enable-debug-command local") as (new, old):
        upgrade(new)
        line = f"sentinel monitor-cluster shop {HOST} {old.port} 2"
        with running(*[server_of(release, "sentinel", tmp_path, line) for _ in range(3)]):
            make_synchronous(new, old)
            wait_until(lambda: new.call("SET", "b", 1) == b"OK", TIMEOUT_S, "the upgraded node serves")
            for source, target in ((new, old), (old, new)):
                interrupt_offer(source, target)
                assert latest_move(source)[b"message"] == b"The target has not taken over the slots"
                assert source.call("GET", "b") == b"1"
                move_atomically(source, target)
                assert target.call("GET", "b") == b"1"
