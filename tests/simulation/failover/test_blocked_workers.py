"""Workers wait for a job while their primary becomes a replica."""

import pytest

from tests.simulation.operating import KEY, demand, send
from trivet_deploy.internal.selftest.system import Deployment
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

STREAM = f"{{{KEY}}}stream"
READ = ("XREAD", "BLOCK", 0, "STREAMS", STREAM, "$")
REQUESTS = [
    ("BLPOP", KEY, 0),
    ("BLMOVE", KEY, f"{{{KEY}}}taken", "LEFT", "LEFT", 0),
    ("BZPOPMIN", f"{{{KEY}}}sorted", 0),
    ("XREADGROUP", "GROUP", "workers", "ada", "BLOCK", 0, "STREAMS", STREAM, ">"),
    READ,
]


def hand_over(system, primary, replica):
    demand(system, replica, "CLUSTER", "FAILOVER")


def stop(system, primary, replica):
    demand(system, primary, "CONFIG", "SET", "shutdown-on-sigterm", "failover")
    primary.terminate()


def pause(system, primary, replica):
    primary.pause()
    system.expect(lambda: replica.is_primary, "the promotion")
    system.world.run(500)
    primary.resume()


@pytest.mark.release
@pytest.mark.parametrize("replace", [hand_over, stop, pause])
@pytest.mark.parametrize(("mode", "sentinels"), [("async", 0), ("async", 3), ("sync", 3)])
def test_a_cluster_redirects_workers_and_keeps_their_connections(simulate, replace, mode, sentinels):
    system = simulate(Deployment(shards=3, mode=mode, sentinels=sentinels))
    primary, replica = system.shards[0]
    demand(system, primary, "XGROUP", "CREATE", STREAM, "workers", "$", "MKSTREAM")
    workers = [send(system, primary, request, ("PING",)) for request in REQUESTS]
    system.world.run(500)
    replace(system, primary, replica)
    system.expect(lambda: all(len(replies) == 2 for replies in workers), "the replies")
    for (moved, _), (pong, _) in workers:
        assert str(moved) == f"MOVED {key_slot(KEY.encode())} {replica.address}:{replica.port}"
        assert pong == b"PONG"


def test_a_reader_that_accepts_replicas_keeps_waiting_but_no_writer_does(simulate):
    system = simulate(Deployment(shards=3, replicas=2, mode="async", sentinels=0))
    primary, replica, other = system.shards[0]
    readers = [send(system, node, ("READONLY",), READ) for node in (primary, other)]
    worker = send(system, primary, ("READONLY",), REQUESTS[0])
    writer = send(system, primary, ("SET", f"{{{KEY}}}k", 1), ("WAIT", 3, 0))
    system.world.run(500)
    hand_over(system, primary, replica)
    system.expect(lambda: not primary.is_primary, "the handover")
    system.call(replica, "XADD", STREAM, "1-1", "job", "a")
    system.expect(lambda: all(len(replies) == 2 for replies in readers), "the entry")
    assert [replies[1][0] for replies in readers] == [[[STREAM.encode(), [[b"1-1", [b"job", b"a"]]]]]] * 2
    assert str(worker[1][0]).startswith("MOVED")
    assert str(writer[1][0]).startswith("UNBLOCKED")


def test_without_a_cluster_the_error_is_that_of_redis(simulate):
    system = simulate(Deployment(mode="async", sentinels=0))
    worker = send(system, system.nodes[0], REQUESTS[0])
    system.world.run(500)
    demand(system, system.nodes[0], "FAILOVER")
    system.expect(lambda: worker, "the reply")
    assert str(worker[0][0]).startswith("UNBLOCKED")


@pytest.mark.parametrize(("way", "code"), [("atomic", "MOVED"), ("key by key", "ASK"), ("deleted", "UNBLOCKED")])
def test_a_stream_that_moves_does_not_count_as_deleted(simulate, way, code):
    system = simulate(Deployment(shards=2, mode="async", sentinels=0))
    source, target = (shard[0] for shard in system.shards)
    source_id, target_id = (system.call(node, "CLUSTER", "MYID") for node in (source, target))
    slot = key_slot(KEY.encode())
    demand(system, source, "XGROUP", "CREATE", STREAM, "workers", "$", "MKSTREAM")
    worker = send(system, source, REQUESTS[3])
    system.world.run(500)
    if way == "atomic":
        demand(system, source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target_id)
    elif way == "key by key":
        demand(system, target, "CLUSTER", "SETSLOT", slot, "IMPORTING", source_id)
        demand(system, source, "CLUSTER", "SETSLOT", slot, "MIGRATING", target_id)
        demand(system, source, "MIGRATE", target.address, target.port, STREAM, 0, 1000)
    else:
        system.call(source, "DEL", STREAM)
    system.expect(lambda: worker, "the reply")
    assert str(worker[0][0]).split()[0] == code
