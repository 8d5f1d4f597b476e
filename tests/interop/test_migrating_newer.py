"""The steps of docs/migrating.md from Redis 8.8 and Valkey 9.1, under writes with their commands."""

import contextlib
import itertools
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

from tests.support import migration
from tests.support.migration import PASSWORD, follow
from tests.support.newer_data import dataset, fill, plain_client, start_newer_server, writes
from tests.support.processes import HOST, start_sentinel, start_server, start_trivet_node, wait_until
from tests.support.servers import replicate
from tests.support.tools import NEWER_SERVERS, newer_server
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long


class Load:
    """Sends rounds of writes to `client`, which the test replaces after a failover."""

    def __init__(self, name, client):
        self.name = name
        self.client = client
        self.acknowledged = []
        self._ends = threading.Event()
        self._pool = ThreadPoolExecutor(1)
        self._writing = self._pool.submit(self._run)

    def _run(self):
        for number in itertools.count():
            if self._ends.wait(0.25):
                return
            pipeline = self.client.pipeline(transaction=False)
            for request in writes(self.name, str(number)):
                pipeline.execute_command(*request)
            # A failover can interrupt a round. If a request always fails, wait_for_rounds() times out.
            with contextlib.suppress(redis.RedisError):
                pipeline.sadd("rounds", number).execute()
                self.acknowledged.append(number)

    def wait_for_rounds(self):
        count = len(self.acknowledged) + 2
        wait_until(lambda: len(self.acknowledged) >= count, 60, "all writes of a round succeed")

    def close(self):
        self._ends.set()
        self._pool.shutdown()
        self._writing.result()


def field(client, name):
    return info_fields(client.execute_command("INFO").decode()).get(name)


def wait_for_link(primary, replica):
    wait_until(lambda: field(replica, "master_link_status") == "up", 60, "the link is up")
    wait_until(lambda: "online" in str(field(primary, "slave0")), 30, "the replica is online")


def wait_for_offset(primary, replica):
    wait_until(lambda: field(primary, "master_repl_offset") == field(replica, "slave_repl_offset"), 30, "equal offsets")


def assert_equal_data(load, primary, replica):
    load.close()
    wait_for_offset(primary, replica)
    assert dataset(primary) == dataset(replica)
    assert all(primary.smismember("rounds", load.acknowledged))
    assert [int(field(each, "unexpected_error_replies")) for each in (primary, replica)] == [0, 0]


def port_of(client):
    return client.get_connection_kwargs()["port"]


@contextlib.contextmanager
def copied_under_load(name, directory):
    """Step 1. Yield clients of the old and the new server, and the load."""
    with (
        start_newer_server(name, directory, "--requirepass", PASSWORD) as server,
        plain_client(server.port, PASSWORD) as old,
    ):
        # A ping at the moment of a promotion would cause a full synchronization, which Valkey refuses.
        old.config_set("repl-ping-replica-period", 3600)
        fill(old, name, "before")
        with (
            contextlib.closing(Load(name, old)) as load,
            migration.start_new_node(directory, server.port) as node,
            plain_client(node.port, PASSWORD) as new,
        ):
            follow(migration.WAIT_FOR_COPY, directory, server.port, node.port)
            load.wait_for_rounds()
            yield old, new, load


@pytest.mark.parametrize("name", ["valkey", pytest.param("redis-8", marks=pytest.mark.release)])
def test_there_and_back_without_sentinels(name, tmp_path):
    with copied_under_load(name, tmp_path) as (old, new, load):
        for one, other in ((old, new), (new, old)):
            # A busy machine needs more time than the page allows.
            commands = migration.WITHOUT_SENTINELS.replace("timeout 10000", "timeout 30000")
            follow(commands, tmp_path, port_of(one), port_of(other))
            wait_for_link(other, one)
            load.client = other
            load.wait_for_rounds()
        assert_equal_data(load, old, new)
        # A further snapshot would have hidden differences.
        assert [int(field(each, "sync_full")) for each in (old, new)] == [1, 0]


@pytest.mark.release
@pytest.mark.parametrize("name", ["redis-8"])
def test_with_sentinels_of_trivet(name, tmp_path):
    with copied_under_load(name, tmp_path) as (old, new, load):
        watch = (f"sentinel monitor m {HOST} {port_of(old)} 1", f"sentinel auth-pass m {PASSWORD}")
        with start_sentinel(tmp_path, *watch) as sentinel:
            wait_until(lambda: sentinel.call("SENTINEL", "FAILOVER", "m") == b"OK", 30, "it knows the replica")
            wait_for_link(new, old)
        load.client = new
        load.wait_for_rounds()
        assert_equal_data(load, new, old)


@pytest.mark.parametrize("name", ["valkey"])
def test_with_their_own_sentinels(name, tmp_path):
    with copied_under_load(name, tmp_path) as (old, new, load):
        file = tmp_path / "sentinel.conf"
        file.write_text(f"sentinel monitor mymaster {HOST} {port_of(old)} 1\nsentinel auth-pass mymaster {PASSWORD}\n")
        with start_server([str(newer_server(name)), str(file), "--sentinel"], tmp_path) as sentinel:
            wait_until(
                lambda: any(b"ok" in row for row in sentinel.call("SENTINEL", "REPLICAS", "mymaster")), 30, "known"
            )
            follow(migration.WITH_SENTINELS, tmp_path, port_of(old), port_of(new), sentinel.port)
            wait_for_link(new, old)
        load.client = new
        load.wait_for_rounds()
        assert_equal_data(load, new, old)


@pytest.mark.parametrize("name", NEWER_SERVERS)
def test_only_redis_reads_snapshots_with_expiring_fields(name, tmp_path):
    with start_trivet_node(tmp_path) as node, start_newer_server(name, tmp_path) as old:
        node.call("HSET", "h", "a", 1)
        replicate(old, node.port)
        assert old.call("HGET", "h", "a") == b"1"
        old.call("REPLICAOF", "NO", "ONE")
        node.call("HPEXPIREAT", "h", 2**42, "FIELDS", 1, "a")
        if name == "valkey":
            old.call("REPLICAOF", *node.address)
            wait_until(lambda: "Can't handle RDB format version 12" in old.log(), 30, "it refuses the snapshot")
        else:
            replicate(old, node.port)
            assert old.call("HPEXPIRETIME", "h", "FIELDS", 1, "a") == [2**42]


@pytest.mark.parametrize("name", ["valkey", pytest.param("redis-8", marks=pytest.mark.release)])
def test_a_shard_of_a_cluster_is_imported(name, tmp_path):
    options = ("--cluster-enabled", "yes", "--requirepass", PASSWORD)
    with (
        start_newer_server(name, tmp_path, *options) as old,
        start_trivet_node(tmp_path, *options) as new,
        plain_client(old.port, PASSWORD) as source,
        plain_client(new.port, PASSWORD) as target,
    ):
        for client in (source, target):
            client.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        wait_until(
            lambda: all(b"state:ok" in each.execute_command("CLUSTER", "INFO") for each in (source, target)),
            30,
            "formed",
        )
        fill(source, name, "before")
        with migration.start_new_node(tmp_path, old.port) as single, plain_client(single.port, PASSWORD) as copy:
            follow(migration.WAIT_FOR_COPY, tmp_path, old.port, single.port)
            fill(source, name, "after")
            source.client_pause(60000, all=False)
            wait_for_offset(source, copy)
            path = f"{newer_server(name).parent}:{os.environ['PATH']}"
            follow(migration.IMPORT, tmp_path, old.port, single.port, CLUSTER=f"{HOST}:{new.port}", PATH=path)
        # MIGRATE sends the remaining time, so expiry times move a little.
        copied, original = (
            {key: (value, expiry > 0) for key, (value, expiry) in dataset(each).items()} for each in (target, source)
        )
        assert copied == original
