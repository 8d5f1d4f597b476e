"""What a proxy says about sentinels that it cannot ask, and whom it follows if only one answers."""

import contextlib
import subprocess
import sys
import time

import pytest

from tests.support.certificates import Certificates
from tests.support.documented_rules import documented_rules
from tests.support.processes import HOST, free_port, start_sentinel, start_trivet_node, wait_until
from tests.support.proxies import start_proxy, start_sentinel_of
from trivet_deploy.model.info import sentinels_of

pytestmark = pytest.mark.long

PATIENCE_S = 60


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


def wait_for_states(proxy, *states):
    wait_until(lambda: tuple(sentinels_of(proxy.info()).values()) == states, PATIENCE_S, f"the states are {states}")


def test_each_lost_sentinel_has_its_reason(tmp_path, stack):
    node = stack.enter_context(start_trivet_node(tmp_path, "--user", "sam", "on", ">s", "+@all"))
    rules = " ".join(documented_rules("`sentinel-user` of a proxy, on the sentinels"))
    users = [f"user sam on >s {rules}", "user sam on >other +@all", "user sam on >s +ping"]
    servers = [stack.enter_context(start_sentinel_of(tmp_path, node.port, user)) for user in users]
    servers += [stack.enter_context(start_sentinel(tmp_path, users[0])), node]
    ports = [*(each.port for each in servers), free_port()]
    proxy = stack.enter_context(start_proxy(tmp_path, ports, "--sentinel-user", "sam", "--sentinel-pass", "s"))
    wait_for_states(proxy, "ok", "login_refused", "no_permission", "unknown_name", "bad_reply", "unreachable")
    assert proxy.call("PING", timeout_s=PATIENCE_S) == b"PONG"
    assert servers[0].call("ACL", "LOG") == []
    servers[1].call("ACL", "SETUSER", "sam", ">s")
    wait_until(lambda: proxy.info()["answering_sentinels"] == "2", PATIENCE_S, "the second sentinel is back")


def test_a_sentinel_of_another_authority(tmp_path, stack):
    port = free_port()
    words = Certificates(tmp_path / "new").options(port)
    lines = [f"{name[2:]} {value}" for name, value in zip(words[::2], words[1::2], strict=True)]
    stack.enter_context(start_sentinel(tmp_path, *lines))
    options = [*Certificates(tmp_path / "old").options(0), "--tls-replication", "yes"]
    wait_for_states(stack.enter_context(start_proxy(tmp_path, [port], *options)), "tls_failed")


def test_a_lone_sentinel_that_has_missed_a_failover_is_not_followed(tmp_path, stack):
    old, new = (stack.enter_context(start_trivet_node(tmp_path)) for _ in range(2))
    new.call("SET", "which", "new")
    # Without the right to REPLICAOF, the stale sentinel cannot end the doubt by demoting the new primary.
    new.call("ACL", "SETUSER", "default", "-replicaof", "-slaveof")
    known = f"sentinel known-replica mymaster {HOST} {new.port}"
    current = stack.enter_context(start_sentinel_of(tmp_path, new.port, "sentinel config-epoch mymaster 5"))
    current.kill()
    # Only now, or it could hear from the other one.
    stale = stack.enter_context(start_sentinel_of(tmp_path, old.port, known))
    proxy = stack.enter_context(start_proxy(tmp_path, [stale.port, current.port, free_port()]))
    line = stack.enter_context(proxy.connect())
    line.write("GET which")
    wait_until(lambda: int(proxy.info()["uptime_in_seconds"]) >= 5, PATIENCE_S, "the wait for a majority is over")
    assert proxy.info()["primary_address"] == ""
    assert "is a primary, too" in proxy.log()
    current.start()
    assert next(line.replies) == b"new"


@pytest.fixture
def sentinel_of_shop(tmp_path, stack):
    """It watches the cluster `shop`, the same node as `plain`, and the single primary `shop-1`."""
    node = stack.enter_context(start_trivet_node(tmp_path, "--cluster-enabled", "yes"))
    node.call("CLUSTER", "ADDSLOTSRANGE", "0", "16383")
    single = stack.enter_context(start_trivet_node(tmp_path))
    rules = " ".join(documented_rules("`sentinel-user` of a proxy, on the sentinels"))
    lines = [
        f"sentinel monitor-cluster shop {HOST} {node.port} 1",
        f"sentinel monitor plain {HOST} {node.port} 1",
        f"sentinel monitor shop-1 {HOST} {single.port} 1",
        f"user sam on >s {rules} -info",
    ]
    sentinel = stack.enter_context(start_sentinel(tmp_path, *lines))

    def has_heard_all():
        return [bool(fields[fields.index(b"runid") + 1]) for fields in sentinel.call("SENTINEL", "MASTERS")] == [
            True
        ] * 3

    wait_until(has_heard_all, PATIENCE_S, "the sentinel has the INFO of each primary")
    return sentinel


@pytest.mark.parametrize("name", ["shop", "plain", "its shard"])
def test_a_cluster_and_its_shards_are_refused(sentinel_of_shop, name):
    login = () if name == "shop" else ("--sentinel-user", "sam", "--sentinel-pass", "s")
    if name == "its shard":
        (name,) = {fields[1].decode() for fields in sentinel_of_shop.call("SENTINEL", "MASTERS")} - {"plain", "shop-1"}
    options = "--port", str(free_port()), "--sentinels", f"{HOST}:{sentinel_of_shop.port}", "--primary-name", name
    command = [sys.executable, "-m", "trivet_proxy", *options, *login]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert done.returncode == 1
    assert "Traceback" not in done.stderr
    assert f"primary-name {name} belongs to a cluster" in done.stdout
    assert "trivet up --no-cluster --proxy" in done.stdout


def test_a_single_primary_with_the_name_of_a_shard_is_served(tmp_path, stack, sentinel_of_shop):
    proxy = stack.enter_context(start_proxy(tmp_path, [sentinel_of_shop.port], "--primary-name", "shop-1"))
    assert proxy.call("SET", "a", "1", timeout_s=PATIENCE_S) == b"OK"


def test_a_proxy_that_serves_stays_when_its_name_goes_to_a_cluster(tmp_path, stack, sentinel_of_shop):
    sentinel = sentinel_of_shop
    proxy = stack.enter_context(start_proxy(tmp_path, [sentinel.port], "--primary-name", "shop-1"))
    assert proxy.call("SET", "a", "1", timeout_s=PATIENCE_S) == b"OK"
    address = sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "plain")
    for command in ("MONITOR-CLUSTER", "MONITOR"):
        sentinel.call("SENTINEL", "REMOVE", "shop-1")
        wait_for_states(proxy, "unknown_name")
        assert sentinel.call("SENTINEL", command, "shop-1", *address, "1") == b"OK"
        time.sleep(1)
    wait_for_states(proxy, "ok")
