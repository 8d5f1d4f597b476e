"""Each test causes a problem, does what `trivet cluster check` advises, and sees the problem end.

test_three_hosts.py does that for the loss of hosts and voters, and tests/simulation/test_advice.py for other faults.
"""

import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta

import pytest
import trustme

from tests.support.advice import address, advice_of, advised
from tests.support.certificates import install
from tests.support.cluster_processes import start_node
from tests.support.forked_commands import run_forked
from tests.support.processes import HOST, free_port, start_sentinel, start_trivet_node, wait_until
from trivet_wire.connection import ErrorReply

pytestmark = pytest.mark.release


def send(node, *request):
    reply = node.call(*request)
    assert not isinstance(reply, ErrorReply), reply


def run(_trivet, *arguments):
    done = run_forked(*arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def pair(stack, tmp_path):
    primary, replica = (
        stack.enter_context(start_trivet_node(tmp_path, "--repl-diskless-sync-delay", "0")) for _ in "ab"
    )
    with advised(primary, "no-replica", "REPLICAOF") as command:
        send(replica, *command, *primary.address)
    return primary, replica


def test_settings(pair):
    primary, replica = pair
    with advised(primary, "no-persistence", "appendonly yes") as setting:
        send(primary, "CONFIG", "SET", *setting)
    with advised(primary, "settings", "CONFIG SET") as command:
        send(replica, *command, *setting)
    send(primary, "CONFIG", "SET", "min-replicas-to-write", 2)
    with advised(primary, "writes-refused", "min-replicas-to-write") as setting:
        send(primary, "CONFIG", "SET", *setting, 1)
    send(primary, "CONFIG", "SET", "maxmemory", 1)
    with advised(primary, "memory", "more memory"):
        send(primary, "CONFIG", "SET", "maxmemory", "1gb")
    primary.stop()
    primary.command += ["--appendonly", "yes", "--replication-mode", "sync"]
    primary.start()
    with advised(primary, "sync-starting", "replication-mode async") as setting:
        send(primary, "CONFIG", "SET", *setting)


def test_users(pair):
    primary, replica = pair
    send(primary, "ACL", "SETUSER", "app", "on", ">one", ">two", "~a*", "~b*", "+get")
    send(replica, "ACL", "SETUSER", "app", "reset", "on", ">two", ">one", "~b*", "~a*", "+get")
    assert advice_of(primary, "users") is None
    for difference in ("<one", "+set", "off", "(~c* +del)"):
        send(replica, "ACL", "SETUSER", "app", difference)
        with advised(primary, "users", "ACL LIST", "ACL SETUSER NAME reset RULES"):
            _, name, *rules = primary.call("ACL", "LIST")[0].split()
            send(replica, "ACL", "SETUSER", name, "reset", *rules)
    send(replica, "ACL", "SETUSER", "former")
    with advised(primary, "users", "ACL DELUSER") as command:
        send(replica, *command, "former")
    send(replica, "ACL", "SETUSER", "default", "-acl|list")
    assert "users were not compared: 1" in run_forked("cluster", "check", address(primary)).stdout


def test_disks_and_copies(pair):
    primary, replica = pair
    (primary.directory / "dump.rdb").mkdir()
    send(primary, "BGSAVE")
    with advised(primary, "disk", "BGSAVE") as command:
        (primary.directory / "dump.rdb").rmdir()
        send(primary, *command)
    send(replica, "CONFIG", "SET", "replica-read-only", "no")
    send(replica, "MSET", *range(200))
    with advised(primary, "copies-differ", "stop the replica", "files away"):
        replica.stop()
        shutil.rmtree(replica.directory)
        replica.command += ["--replicaof", HOST, str(primary.port)]
        replica.start()
        wait_until(lambda: advice_of(primary, "no-replica") is None, 60, "it has the data")
    primary.kill()
    with advised(replica, "no-primary", "REPLICAOF NO ONE") as command:
        send(replica, *command)


def test_replaced_data(pair):
    primary, replica = pair
    send(replica, "CONFIG", "SET", "save", "3600 1")
    send(primary, "SET", "shared", 1)
    wait_until(lambda: replica.call("DBSIZE"), 60, "it has the key")
    send(replica, "REPLICAOF", "NO", "ONE")
    send(replica, "SET", "rescued", 1)
    send(replica, "REPLICAOF", *primary.address)
    with advised(primary, "replaced-data", "trivet restore FILE ADDRESS --missing --dry-run", "delete it"):
        (path,) = replica.directory.glob("replaced-*.rdb")
        command = ("trivet", "restore", path, address(primary), "--missing")
        assert "rescued" in run(*command, "--dry-run")
        run(*command)
        path.unlink()
    assert primary.call("GET", "rescued") == b"1"


def test_loading(tmp_path):
    with start_trivet_node(tmp_path, "--key-load-delay", "10000") as node, ThreadPoolExecutor() as pool:
        send(node, "MSET", *range(2000))
        send(node, "SAVE")
        node.stop()
        start = pool.submit(node.start)
        wait_until(lambda: node.call("PING"), 60, "it listens")
        with advised(node, "loading", "Wait"):
            start.result()
        assert node.call("DBSIZE") == 1000


def tls_options(directory):
    files = {"cert": "tls.crt", "key": "tls.key", "ca-cert": "ca.crt"}
    options = [word for kind, name in files.items() for word in (f"--tls-{kind}-file", str(directory / name))]
    return ["--tls-port", str(free_port()), *options]


def test_certificates(tmp_path):
    authority, now = trustme.CA(), datetime.now(UTC)
    install(tmp_path, authority, not_after=now + timedelta(minutes=30))
    with start_trivet_node(tmp_path, *tls_options(tmp_path)) as node:
        with advised(node, "certificate-urgent", "Replace its files"):
            install(tmp_path, authority, not_after=now + timedelta(days=3))
        send(node, "CONFIG", "SET", "tls-auto-reload-interval", 0)
        with advised(node, "certificate", "CONFIG SET tls-cert-file") as command:
            install(tmp_path, authority)
            send(node, *command, str(tmp_path / "tls.crt"))


def test_a_bus_that_is_open_during_the_switch_to_tls(tmp_path):
    install(tmp_path, trustme.CA(), HOST)
    options = ("--masterauth", "word", "--cluster-secret-required", "no")
    options += ("--tls-cluster", "yes", "--tls-allow-plain", "yes")
    with (
        start_node(tmp_path, *tls_options(tmp_path), *options) as node,
        advised(node, "open-bus", "tls-cluster yes", "tls-allow-plain no") as settings,
    ):
        send(node, "CONFIG", "SET", *settings)


def test_sentinels(pair, stack, tmp_path):
    primary, replica = pair
    lines = (f"sentinel monitor main {HOST} {primary.port} 2", "sentinel down-after-milliseconds main 2000")
    with advised(primary, "no-failover", "three sentinels"):
        sentinels = [stack.enter_context(start_sentinel(tmp_path, *lines)) for _ in range(3)]
    for each in sentinels[1:]:
        each.stop()
    with advised(primary, "no-quorum", "Start the missing voters"):
        sentinels[1].start()
    replica.kill()
    with advised(primary, "server-down", "SENTINEL RESET") as command:
        for each in sentinels[:2]:
            send(each, *command, "main")


def test_a_cluster(stack, tmp_path):
    options = ("--repl-diskless-sync-delay", "0", "--cluster-node-timeout", "3000", "--host-id", "a")
    nodes = [stack.enter_context(start_node(tmp_path, *options)) for _ in range(6)]
    first = nodes[0]
    assert "give-up-shard" not in advice_of(first, "no-primary")
    with advised(first, "no-primary", "trivet form") as command:
        run(*command, *map(address, nodes))
    send(first, "CLUSTER", "SETSLOT", 0, "MIGRATING", nodes[1].call("CLUSTER", "MYID"))
    with advised(first, "open-slots", "trivet cluster rebalance") as command:
        run(*command, address(first), "--yes")
    for node, host in zip(nodes, "abcabc", strict=True):
        send(node, "CONFIG", "SET", "host-id", host)
    with advised(first, "one-host", "trivet form --spread") as command:
        run(*command, *map(address, nodes))
    lost = next(node for node in nodes[1:] if node.call("ROLE")[0] == b"slave")
    lost.kill()
    others = [node for node in nodes if node is not lost]
    wait_until(lambda: all(b",fail " in node.call("CLUSTER", "NODES") for node in others), 60, "it has failed")
    with advised(first, "server-down", "trivet cluster remove-node") as command:
        run(*command, address(lost), address(first), "--yes")
    with advised(first, "no-replica", "trivet cluster add-node --replica-of") as command:
        alone = next(node for node in others if node.call("ROLE")[::2] == [b"master", []])
        run(
            *command,
            address(alone),
            address(stack.enter_context(start_node(tmp_path, *options))),
            address(first),
            "--yes",
        )
