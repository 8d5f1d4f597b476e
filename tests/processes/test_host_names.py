"""Servers and tools on two hosts that know each other by name."""

import sys
import tempfile

import pytest

from tests.support.namespaces import ADDRESSES, TRIVET, set_zone, two_hosts
from tests.support.processes import wait_until

pytestmark = pytest.mark.needs("unshare", "nsenter", "mount", "ip", "timeout", "redis-server")

NODE, REDIS = (sys.executable, "-m", "trivet_node"), ("redis-server",)
CLUSTER = ("--cluster-enabled", "yes")


@pytest.fixture
def hosts(tmp_path):
    with two_hosts(tmp_path) as both:
        yield both


def start_node(host, port, *options, program=NODE):
    directory = tempfile.mkdtemp(dir=host.directory)
    shared = ("--bind", "*", "--protected-mode", "no", "--repl-diskless-sync-delay", 0)
    node = host.start(*program, "--port", port, "--dir", directory, *shared, *options)
    wait_until(lambda: host.call(port, "PING") == "PONG", 60, "the node answers")
    return node


def start_sentinel(host, *lines):
    (host.directory / "sentinel.conf").write_text("".join(f"sentinel {line}\n" for line in lines))
    host.start(sys.executable, "-m", "trivet_sentinel", host.directory / "sentinel.conf", "--protected-mode", "no")


@pytest.mark.release
def test_the_node_of_a_replaced_host_rejoins(hosts):
    a, b = hosts
    form = (*TRIVET, "form", "--timeout", 20, "host-a:7001", "host-b:7001")
    start_node(a, 7001, *CLUSTER, "--cluster-announce-ip", "host-a")
    old = start_node(b, 7001, *CLUSTER, "--cluster-announce-ip", "host-b")
    a.run(*form)
    assert a.call(7001, "SET", "k", "v") == "OK"
    old.kill()
    old.wait()
    start_node(b, 7001, *CLUSTER, "--cluster-announce-ip", "host-b")
    a.run(*form)
    assert b.call(7001, "DBSIZE") == "1"


@pytest.mark.release
def test_tools_take_loopback_addresses_beside_another_host(hosts):
    a, b = hosts
    for host, port in ((a, 7001), (a, 7002), (b, 7001)):
        start_node(host, port, *CLUSTER, program=REDIS)
    a.run(*TRIVET, "form", "--replicas", 0, "--timeout", 20, "127.0.0.1:7001", "127.0.0.1:7002", "192.0.2.2:7001")
    assert b.call(7001, "SET", "a", "v") == "OK"
    a.run(*TRIVET, "cluster", "remove-node", "--yes", "192.0.2.2:7001", "127.0.0.1:7001")
    assert a.call(7001, "-c", "GET", "a") == "v"


@pytest.mark.release
def test_a_cluster_that_announces_no_addresses_is_watched_from_both_hosts(hosts):
    a, b = hosts
    for host, port in ((a, 7001), (a, 7002), (b, 7001), (b, 7002)):
        start_node(host, port, *CLUSTER)
    a.run(*TRIVET, "form", "--timeout", 20, "host-a:7001", "host-b:7001", "host-b:7002", "host-a:7002")
    for host, name in ((a, "host-a"), (b, "host-b")):
        start_sentinel(host, f"monitor-cluster c {name} 7001 2")

    def is_whole(host):
        info = host.call(26379, "INFO", "sentinel")
        return all(f"status=ok,address=192.0.2.{number}:7001,slaves=1,sentinels=2" in info for number in (1, 2))

    wait_until(lambda: is_whole(a) and is_whole(b), 30, "the sentinels agree")


@pytest.mark.release
def test_sentinels_with_default_settings_fail_over_within_a_host(hosts):
    a, b = hosts
    primary = start_node(a, 7001, program=REDIS)
    start_node(a, 7002, "--replicaof", "host-a", 7001, program=REDIS)
    start_node(b, 7002, "--replicaof", "host-a", 7001, "--replica-priority", 0, program=REDIS)
    wait_until(lambda: a.call(7001, "INFO").count("state=online") == 2, 30, "the replicas follow")
    for host in hosts:
        start_sentinel(host, "monitor m host-a 7001 2", "down-after-milliseconds m 2000", "failover-timeout m 5000")
    wait_until(lambda: "192.0.2.1" in b.call(26379, "SENTINEL", "SENTINELS", "m"), 30, "b knows a's sentinel")
    wait_until(lambda: all("slaves=2,sentinels=2" in each.call(26379, "INFO") for each in hosts), 30, "all are known")
    primary.kill()
    wait_until(lambda: a.call(7002, "SET", "k", "v") == "OK", 60, "the replica takes over")
    wait_until(lambda: b.call(7002, "GET", "k") == "v", 30, "the other host follows it")


# Each line of input makes a new client count once.
APPLICATION = """
import sys
from trivet_client.sync import Client
while True:
    with Client("host-a", 7001) as client:
        print(client.incr("by-client"), flush=True)
    sys.stdin.readline()
"""


@pytest.mark.long
@pytest.mark.parametrize("failure", ["silent", "failing"])
def test_all_connect_while_the_name_server_fails(hosts, tmp_path, failure):
    a, b = hosts
    start_node(a, 7001)
    start_node(b, 7001, "--replicaof", "host-a", 7001)
    start_sentinel(b, "announce-hostnames yes", "monitor m host-a 7001 1")
    (b.directory / "proxy.conf").write_text("port 6379\nsentinels host-b:26379\nprimary-name m\n")
    b.start(sys.executable, "-m", "trivet_proxy", "proxy.conf")
    application = b.start_and_wait(sys.executable, "-c", APPLICATION)
    wait_until(lambda: b.call(6379, "GET", "by-client") == b.call(7001, "GET", "by-client") == "1", 60, "all serve")

    set_zone(tmp_path, failure)
    for kind in ("normal", "pubsub", "replica"):
        a.call(7001, "CLIENT", "KILL", "TYPE", kind)
    assert b.call(6379, "INCR", "by-proxy") == "1"
    print(file=application.stdin, flush=True)
    assert application.stdout.readline() == "2\n"
    wait_until(lambda: b.call(7001, "GET", "by-client") == "2", 30, "the replica is back")
    wait_until(lambda: a.call(7001, "CLIENT", "LIST").count("name=sentinel") == 2, 30, "the sentinel is back")

    a.run("ip", "address", "add", "192.0.2.9/24", "dev", "eth0")
    set_zone(tmp_path, ADDRESSES | {"host-a": "192.0.2.9"})
    wait_until(lambda: "laddr=192.0.2.9:" in b.call(6379, "CLIENT", "LIST"), 30, "the proxy follows the name")


# Each line of input causes a lookup, which is awaited to its end.
LOOKUPS = """
import sys
from trivet_wire.resolving import start_lookup
while True:
    lookup = start_lookup("host-a", 1)
    lookup.answer.exception()
    try:
        print(lookup.targets()[0][1][0], flush=True)
    except OSError:
        print("none", flush=True)
    sys.stdin.readline()
"""


@pytest.mark.long
def test_only_the_name_server_can_end_a_name(hosts, tmp_path):
    process = hosts[1].start_and_wait("env", "RES_OPTIONS=timeout:2 attempts:1", sys.executable, "-c", LOOKUPS)

    def address_with(zone):
        set_zone(tmp_path, zone)
        print(file=process.stdin, flush=True)
        return process.stdout.readline().strip()

    assert [address_with("failing"), address_with("silent")] == [ADDRESSES["host-a"]] * 2
    wait_until(lambda: address_with({}) == "none", 30, "the address is dropped")
    assert address_with("failing") == "none"
