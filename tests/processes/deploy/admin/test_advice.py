"""Each test causes a problem, does what `trivet cluster check` advises, and sees the problem end.

test_three_hosts.py does that for the loss of hosts and voters.
"""

import json
import shutil
from contextlib import ExitStack, contextmanager

import pytest

from tests.support.cluster_processes import start_node
from tests.support.forked_commands import run_forked
from tests.support.processes import HOST, start_sentinel, start_trivet_node, wait_until
from trivet_wire.connection import ErrorReply

pytestmark = pytest.mark.nightly


def address(node):
    return f"{HOST}:{node.port}"


def advice_of(node, rule):
    done = run_forked("cluster", "check", address(node), "--json")
    assert done.returncode < 3, done.stderr
    return next((each["advice"] for each in json.loads(done.stdout)["findings"] if each["rule"] == rule), None)


@contextmanager
def advised(node, rule, *phrases):
    """Wait for an advice that has `phrases`, and provide their words. The block must end the problem."""
    advice = wait_until(lambda: advice_of(node, rule), 60, f"the check finds {rule}")
    assert [each for each in phrases if each not in advice] == []
    yield " ".join(phrases).split()
    wait_until(lambda: advice_of(node, rule) is None, 60, f"{rule} ends")


def send(node, *request):
    reply = node.call(*request)
    assert not isinstance(reply, ErrorReply), reply


def run(_trivet, *arguments):
    done = run_forked(*arguments)
    assert done.returncode == 0, done.stderr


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
