"""Deployments in which some servers run the last release, and others this checkout."""

import contextlib
import itertools
import json
import threading
from concurrent.futures import ThreadPoolExecutor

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
from tests.support.cluster_processes import is_ok
from tests.support.commands import run_trivet
from tests.support.processes import HOST, call, wait_until
from tests.support.receipts import write_in_session
from tests.support.servers import caught_up, info
from trivet_wire.reply_parsing import as_dict

# One key for each of three primaries.
KEYS = ("b", "c", "a")


class Counters:
    """Increments KEYS, and follows redirections. Any other error, and any lost or repeated write, is a failure."""

    def __init__(self, port):
        self.values = dict.fromkeys(KEYS, 0)
        self._ports = dict.fromkeys(KEYS, port)
        self._ends = threading.Event()

    @contextlib.contextmanager
    def counting(self):
        with ThreadPoolExecutor(1) as pool:
            self._writer = pool.submit(self._count)
            try:
                yield self
            finally:
                self._ends.set()
                self._writer.result()

    def wait_for_writes(self):
        goal = max(self.values.values()) + 5
        wait_until(lambda: self._writer.done() or min(self.values.values()) >= goal, TIMEOUT_S, "all shards write")
        assert not self._writer.done()

    def move_to(self, port):
        """Write to another server. At the return, no request to the former one is left."""
        self._ports = dict.fromkeys(KEYS, port)
        self.wait_for_writes()

    def _count(self):
        for key in itertools.cycle(KEYS):
            if self._ends.wait(0.002):
                return
            reply = call(self._ports[key], "INCR", key)
            if str(reply).startswith("MOVED"):
                self._ports[key] = int(str(reply).rpartition(":")[2])
            else:
                assert reply == self.values[key] + 1
                self.values[key] = reply


def wait_until_may_fail_over(replica):
    wait_until(lambda: b"disconnected" not in replica.call("CLUSTER", "NODES"), TIMEOUT_S, "the bus is connected")
    wait_until(lambda: is_ok(replica), TIMEOUT_S, "the replica has heard the voters")


def fail_over(replica, primary):
    wait_until_may_fail_over(replica)
    assert replica.call("CLUSTER", "FAILOVER") == b"OK"
    wait_until_follows(primary, replica)


def view_of(sentinel):
    """Return, for each shard, the port of the primary, and the numbers of replicas and of other sentinels."""
    groups = map(as_dict, sentinel.call("SENTINEL", "MASTERS"))
    return sorted([int(each[name]) for name in (b"port", b"num-slaves", b"num-other-sentinels")] for each in groups)


def wait_until_sentinels_know(sentinels, shards):
    wanted = sorted([primary.port, 1, len(sentinels) - 1] for primary, _ in shards)
    wait_until(lambda: all(view_of(each) == wanted for each in sentinels), TIMEOUT_S, "the sentinels know all servers")


def upgrade_in_order(sentinels, shards, hand_over, write):
    """Follow "Upgrade without downtime" of docs/operation.md up to the proxies, and call `write` after each step.

    Each of the `shards` is a primary and its replica, and `hand_over` gets the two.
    """
    wait_until_sentinels_know(sentinels, shards)
    for primary, replica in shards:
        upgrade(replica)
        wait_until_follows(replica, primary)
        write()
    for primary, replica in shards:
        hand_over(primary, replica)
        wait_until_follows(primary, replica)
        write()
    for former, successor in shards:
        upgrade(former)
        wait_until_follows(former, successor)
        write()
    for sentinel in sentinels:
        upgrade(sentinel)
        write()
    wait_until_sentinels_know(sentinels, [shard[::-1] for shard in shards])


@pytest.mark.release
def test_a_cluster_is_upgraded_under_writes(release, tmp_path):
    with cluster_of(release, tmp_path, 3, 1) as nodes, Counters(nodes[0].port).counting() as counters:
        shards = list(zip(nodes[:3], nodes[3:], strict=True))

        def hand_over(primary, replica):
            fail_over(replica, primary)

        line = f"sentinel monitor-cluster shop {HOST} {nodes[0].port} 2"
        with running(*[server_of(release, "sentinel", tmp_path, line) for _ in range(2)]) as sentinels:
            upgrade_in_order(sentinels, shards, hand_over, counters.wait_for_writes)
            fail_over(nodes[0], nodes[3])
            counters.wait_for_writes()
            assert not any("Traceback" in server.log() for server in (*nodes, *sentinels))


@pytest.mark.release
@pytest.mark.parametrize("sentinel_count", [0, 3])
def test_a_cluster_that_names_no_mode_is_synchronous_after_its_upgrade(release, tmp_path, sentinel_count):
    lines = ("appendonly yes", f"cluster-replica-no-failover {'yes' if sentinel_count else 'no'}")
    with cluster_of(release, tmp_path, 3, 1, *lines) as nodes, Counters(nodes[0].port).counting() as counters:
        line = f"sentinel monitor-cluster shop {HOST} {nodes[0].port} 2"
        with running(*[server_of(release, "sentinel", tmp_path, line) for _ in range(sentinel_count)]) as sentinels:
            assert {info(node)["replication_mode"] for node in nodes} == {"async"}
            shards = list(zip(nodes[:3], nodes[3:], strict=True))
            upgrade_in_order(sentinels, shards, lambda old, new: fail_over(new, old), counters.wait_for_writes)
            wait_until(lambda: all(info(node).get("sync_members") == "2" for node in nodes), TIMEOUT_S, "2 members")
            counters.wait_for_writes()
            assert {info(node)["sync_voter_kind"] for node in nodes} == {"sentinels" if sentinels else "nodes"}
            assert not any("Traceback" in server.log() for server in (*nodes, *sentinels))


@pytest.mark.long
def test_the_members_of_a_synchronous_shard_have_different_releases(release, tmp_path):
    with cluster_of(release, tmp_path, 1, 1, "appendonly yes") as (old, new):
        line = f"sentinel monitor-cluster shop {HOST} {old.port} 2"

        def write_with_both(primary):
            wait_until(lambda: all(info(one).get("sync_members") == "2" for one in (old, new)), TIMEOUT_S, "2 members")
            count = primary.call("INCR", "count")
            assert int(primary.call("GET", "count")) == count
            return count

        with running(*[server_of(release, "sentinel", tmp_path, line) for _ in range(3)]):
            make_synchronous(new, old)
            assert write_with_both(old) == 1
            upgrade(new)
            wait_until_follows(new, old)
            assert write_with_both(old) == 2
            fail_over(new, old)
            assert write_with_both(new) == 3
            fail_over(old, new)
            assert write_with_both(old) == 4
            assert not any("Traceback" in node.log() or "CRITICAL" in node.log() for node in (old, new))


@pytest.mark.release
def test_sentinels_nodes_and_proxies_are_upgraded_under_writes(release, tmp_path):
    primary = server_of(release, "node", tmp_path, "appendonly yes", "repl-diskless-sync-delay 0")
    replica = server_of(release, "node", tmp_path, "appendonly yes", f"replicaof {HOST} {primary.port}")
    sentinels = [server_of(release, "sentinel", tmp_path, f"sentinel monitor m {HOST} {primary.port} 2") for _ in "abc"]
    addresses = " ".join(f"{HOST}:{sentinel.port}" for sentinel in sentinels)
    # The first proxy takes the writes while the second restarts, and the other way round.
    proxies = [server_of(release, "proxy", tmp_path, f"sentinels {addresses}", "primary-name m") for _ in range(2)]

    def hand_over(*_):
        run_id = info(replica, "server")["run_id"].encode()

        def knows_of_restart(sentinel):
            return [as_dict(each)[b"runid"] for each in sentinel.call("SENTINEL", "REPLICAS", "m")] == [run_id]

        wait_until(lambda: all(map(knows_of_restart, sentinels)), TIMEOUT_S, "the sentinels have seen the restart")
        wait_until(lambda: sentinels[0].call("SENTINEL", "FAILOVER", "m") == b"OK", TIMEOUT_S, "the failover begins")

    with running(primary, replica), running(*sentinels), running(*proxies):
        counters = Counters(proxies[0].port)
        with counters.counting():
            upgrade_in_order(sentinels, [(primary, replica)], hand_over, counters.wait_for_writes)
            upgrade(proxies[1])
            counters.move_to(proxies[1].port)
            upgrade(proxies[0])
            counters.move_to(proxies[0].port)
        assert [int(replica.call("GET", key)) for key in KEYS] == list(counters.values.values())
        assert not any("Traceback" in server.log() for server in (primary, replica, *sentinels, *proxies))


@pytest.mark.release
def test_a_session_outlasts_failovers_between_the_releases(release, tmp_path):
    with cluster_of(release, tmp_path, 1, 1, "appendonly yes") as (old, new):
        upgrade(new)
        wait_until_follows(new, old)
        fail_over(new, old)
        # The release gets a transaction across slots, with a record.
        resume = ("RECEIPTS", "RESUME", write_in_session(new, "b"), 0, 2)
        wait_until(lambda: caught_up(new, old), TIMEOUT_S, "the release has the writes")
        fail_over(old, new)
        assert [old.call("INCR", key) for key in "ab"] == [2, 2]
        before = old.call(*resume)
        upgrade(old)
        wait_until(lambda: old.call("GET", "a") == b"2", TIMEOUT_S, "the upgraded primary serves")
        assert str(before).count(":1\\r\\n") == 2
        assert old.call(*resume) == before


@pytest.mark.release
def test_an_old_replica_takes_over_from_a_primary_that_returns_without_data(release, tmp_path):
    with cluster_of(release, tmp_path, 1, 1, 'save ""') as (primary, replica):
        assert primary.call("INCR", "b") == 1
        wait_until(lambda: caught_up(primary, replica), TIMEOUT_S, "the replica has the write")
        upgrade(primary)
        wait_until_follows(primary, replica)
        assert replica.call("INCR", "b") == 2


@pytest.mark.release
def test_a_primary_is_upgraded_before_its_replica(release, tmp_path):
    with cluster_of(release, tmp_path, 1, 1) as (primary, replica):
        assert primary.call("INCR", "b") == 1
        upgrade(primary)
        wait_until(lambda: is_ok(primary), TIMEOUT_S, "the replica confirms the claim")
        assert primary.call("INCR", "b") == 2
        wait_until_follows(replica, primary)
        wait_until(lambda: caught_up(primary, replica), TIMEOUT_S, "the replica has the write")
        fail_over(replica, primary)
        assert replica.call("GET", "b") == b"2"


@pytest.mark.release
def test_old_and_new_sentinels_fail_over_together(release, tmp_path):
    with cluster_of(release, tmp_path, 1, 1, "cluster-replica-no-failover yes") as (primary, replica):
        lines = (f"sentinel monitor-cluster shop {HOST} {primary.port} 2", "sentinel down-after-milliseconds shop 2000")
        with running(*[server_of(release, "sentinel", tmp_path, *lines) for _ in range(2)]) as sentinels:
            assert primary.call("INCR", "b") == 1
            wait_until_sentinels_know(sentinels, [(primary, replica)])
            sentinel_id = sentinels[0].call("SENTINEL", "MYID")
            upgrade(sentinels[0])
            assert sentinels[0].call("SENTINEL", "MYID") == sentinel_id
            assert view_of(sentinels[0]) == [[primary.port, 1, 1]]
            primary.kill()
            wait_until(lambda: replica.call("GET", "b") == b"1", TIMEOUT_S, "the replica is promoted")
            assert len(sentinels[0].call("SENTINEL", "MASTERS")) == 1


@pytest.mark.release
def test_a_slot_moves_key_by_key_between_old_and_new_nodes(release, tmp_path):
    with cluster_of(release, tmp_path, 2, 0) as (new, old):
        assert new.call("SET", "b", "1") == b"OK"
        upgrade(new)
        wait_until(lambda: is_ok(new) and is_ok(old), TIMEOUT_S, "the old node confirms the claim")
        assert new.call("SET", "b", "2") == b"OK"
        for source, target in ((new, old), (old, new)):
            source_id, target_id = source.call("CLUSTER", "MYID"), target.call("CLUSTER", "MYID")
            assert target.call("CLUSTER", "SETSLOT", 3300, "IMPORTING", source_id) == b"OK"
            assert source.call("CLUSTER", "SETSLOT", 3300, "MIGRATING", target_id) == b"OK"
            assert source.call("MIGRATE", HOST, target.port, "b", 0, 10_000, "REPLACE") == b"OK"
            for node in (target, source):
                assert node.call("CLUSTER", "SETSLOT", 3300, "NODE", target_id) == b"OK"
            assert target.call("GET", "b") == b"2"


@pytest.mark.release
def test_the_check_accepts_nodes_of_two_versions(release, tmp_path):
    with cluster_of(release, tmp_path, 1, 1) as (primary, replica):
        upgrade(replica)
        wait_until_follows(replica, primary)
        assert info(primary, "server")["trivet_version"] != info(replica, "server")["trivet_version"]

        def is_accepted():
            report = json.loads(run_trivet("cluster", "check", f"{HOST}:{replica.port}", "--json").stdout)
            return report["status"] in ("ok", "warning")

        wait_until(is_accepted, TIMEOUT_S, "the check finds nothing critical")
