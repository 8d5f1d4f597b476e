"""Faults that have cost a whole shard, with real processes and asynchronous replication.

tests/simulation/failover/test_only_copies.py and test_best_copies.py have their variants, and further faults.
"""

import contextlib
import shutil

import pytest

from tests.support.clusters import form_cluster
from tests.support.processes import HOST, free_port, start_sentinel, start_trivet_node, wait_until
from tests.support.tcp_proxy import TcpProxy, unchanged
from trivet_wire.addresses import BUS_PORT_OFFSET
from trivet_wire.reply_parsing import as_dict, info_fields

pytestmark = pytest.mark.long

KEYS = 100
PATIENCE_S = 40
# The tags of the first and the second of three shards.
A, B = "{b}", "{c}"
FILES = ("--appendonly", "yes", "--appendfsync", "always", "--enable-debug-command", "yes")
CLUSTER = ("--cluster-enabled", "yes", "--cluster-replica-no-failover", "yes", "--cluster-node-timeout", "3000")
ASYNC = ("--replication-mode", "async")
# A replica that a sentinel may promote after a delay is promoted at once.
SENTINEL_OPTIONS = ("down-after-milliseconds g 1500", "outdated-replica-delay g 1")


class Store:
    """Nodes and three sentinels. The first shard is `primary` and `replica`."""

    def __init__(self, directory, stack):
        self.directory, self.stack = directory, stack
        self.nodes, self.sentinels = [], []

    def add_node(self, *options, port=None):
        self.nodes.append(
            self.stack.enter_context(start_trivet_node(self.directory, *FILES, *ASYNC, *options, port=port))
        )
        return self.nodes[-1]

    def as_cluster(self, options_of=lambda *_: ()):
        for index in range(6):
            port = free_port()
            self.add_node(*CLUSTER, "--cluster-allow-replica-migration", "no", *options_of(index, port), port=port)
        form_cluster(self.nodes, replicas=1)
        self.primary, self.replica = self.nodes[0], self.nodes[3]
        return self.watch("monitor-cluster", 3, 1)

    def as_group(self, replicas=1):
        self.primary = self.add_node()
        for _ in range(replicas):
            self.replica = self.add_node("--replicaof", HOST, str(self.primary.port))
            wait_until(lambda: is_following(self.replica), PATIENCE_S, "the replica follows")
        return self.watch("monitor", 1, replicas)

    def watch(self, directive, groups, replicas):
        lines = [f"sentinel {line}" for line in (f"{directive} g {HOST} {self.primary.port} 2", *SENTINEL_OPTIONS)]
        self.sentinels = [self.stack.enter_context(start_sentinel(self.directory, *lines)) for _ in range(3)]

        def counts():
            return [(int(each[b"num-slaves"]), int(each[b"num-other-sentinels"])) for each in self.groups()]

        wait_until(lambda: counts() == [(replicas, 2)] * 3 * groups, PATIENCE_S, "the sentinels know everything")
        return self

    def groups(self):
        return [as_dict(each) for sentinel in self.sentinels for each in sentinel.call("SENTINEL", "MASTERS")]

    def wait_for_the_wait(self):
        """Return when all sentinels have decided to promote nobody, and say so."""
        awaited = [f"{HOST}:{self.primary.port}".encode()] * 3
        wait_until(
            lambda: [each[b"waits-for"] for each in self.groups() if b"waits-for" in each] == awaited,
            PATIENCE_S,
            "the sentinels wait for the primary",
        )
        assert info(self.replica)["role"] == "slave"

    def wait_for_keys(self, count):
        shard = (self.primary, self.replica)
        wait_until(
            lambda: [node.call("DBSIZE") for node in shard] == [count] * 2 and any(map(is_following, shard)),
            PATIENCE_S,
            f"both nodes have {count} keys",
        )


@pytest.fixture
def store(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Store(tmp_path, stack)


def info(node):
    return info_fields(node.call("INFO", "replication"))


def is_following(node):
    return info(node).get("master_link_status") == "up"


def fill(node, prefix):
    pairs = [word for number in range(KEYS) for word in (f"{prefix}{number}", number)]
    wait_until(lambda: node.call("MSET", *pairs) == b"OK", PATIENCE_S, "the node takes writes")


def slow_down_copies(primary):
    assert primary.call("CONFIG", "SET", "rdb-key-save-delay", 1_000_000) == b"OK"


def wait_for_copy(replica):
    wait_until(lambda: info(replica).get("master_sync_in_progress") == "1", PATIENCE_S, "the copy begins")


def restart_empty(node):
    node.kill()
    shutil.rmtree(node.directory)
    node.start()


def test_a_replica_that_copies_another_shard_does_not_take_it_over(store):
    other = store.as_cluster().nodes[1]
    fill(store.primary, A)
    fill(other, B)
    store.wait_for_keys(KEYS)
    slow_down_copies(other)
    assert store.replica.call("CLUSTER", "REPLICATE", other.call("CLUSTER", "MYID")) == b"OK"
    wait_for_copy(store.replica)
    store.primary.kill()
    store.wait_for_the_wait()
    assert (info(other)["role"], other.call("DBSIZE")) == ("master", KEYS)


@pytest.mark.release
def test_a_primary_that_dies_during_the_first_copy_returns_with_all_keys(store):
    store.as_cluster()
    fill(store.primary, A)
    slow_down_copies(store.primary)
    store.replica.kill()
    shutil.rmtree(store.replica.directory / "appendonlydir")
    for path in store.replica.directory.glob("*.rdb"):
        path.unlink()
    store.replica.start()
    wait_for_copy(store.replica)
    store.primary.kill()
    store.wait_for_the_wait()
    store.primary.start()
    store.wait_for_keys(KEYS)


@pytest.mark.release
def test_everything_restarts_and_the_primary_is_last(store):
    store.as_cluster()
    fill(store.primary, A)
    store.wait_for_keys(KEYS)
    store.replica.kill()
    fill(store.primary, f"{A}later")
    for server in (*store.sentinels, *store.nodes):
        server.kill()
    for server in (*store.nodes[1:], *store.sentinels):
        server.start()
    store.wait_for_the_wait()
    store.primary.start()
    store.wait_for_keys(2 * KEYS)


def test_without_a_cluster_the_data_of_an_emptied_primary_stay_in_service(store):
    store.as_group()
    fill(store.primary, A)
    store.wait_for_keys(KEYS)
    restart_empty(store.primary)
    store.wait_for_keys(KEYS)


class Firewall:
    """Relays the cluster bus. After block(), it drops all that goes to the first node's bus port or comes from it."""

    SOURCE = "127.0.0.2"

    def __init__(self, stack):
        self._stack = stack
        self._is_blocking = False

    def options_of(self, index, node_port):
        def filters(host):
            return (self._filter if index == 0 or host == self.SOURCE else unchanged,) * 2

        port = free_port()
        proxy = self._stack.enter_context(TcpProxy(port, filters, node_port + BUS_PORT_OFFSET))
        announced = ("--cluster-announce-ip", HOST, "--cluster-announce-bus-port", str(proxy.port))
        return ("--cluster-port", str(port), *announced, *(("--bind-source-addr", self.SOURCE) if index == 0 else ()))

    def block(self):
        self._is_blocking = True

    def _filter(self, data):
        return b"" if self._is_blocking else data


@pytest.mark.linux("127.0.0.2")
def test_a_primary_whose_bus_port_is_blocked_is_replaced(store):
    firewall = Firewall(store.stack)
    store.as_cluster(firewall.options_of)
    fill(store.primary, A)
    store.wait_for_keys(KEYS)
    firewall.block()
    wait_until(lambda: store.replica.call("GET", f"{A}7") == b"7", PATIENCE_S, "the replica serves")
    wait_until(lambda: store.nodes[1].call("SET", f"{B}key", 1) == b"OK", PATIENCE_S, "the other shards serve")
