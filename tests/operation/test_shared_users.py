"""docs/security.md: a change of users on one node holds on all, with the servers of `trivet up`."""

import contextlib

import pytest
import redis

from tests.operation.site import TIMEOUT_S, Site
from tests.support.processes import HOST, call, wait_until
from trivet_deploy.testing.cluster import LocalCluster
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

PASSWORD = "secret"
RIGHTS = ("on", "~*", "&*", "+@all", "-@dangerous")


@pytest.fixture
def site(tmp_path):
    with contextlib.closing(Site(tmp_path, PASSWORD)) as site:
        yield site


def logs_in(port, name, password):
    return call(port, "AUTH", name, password) == b"OK"


def wait_until_shared(site):
    def is_shared(node):
        return info_fields(site.call(node.address, "INFO", "server"))["acl_shared"] == "1"

    wait_until(lambda: all(map(is_shared, site.plan.nodes)), TIMEOUT_S, "the nodes share their users")


@pytest.mark.parametrize("sentinels", [3, 0])
def test_changes_outlast_a_failover_and_reach_a_node_that_was_down(site, sentinels):
    site.create("--primaries=2", f"--sentinels={sentinels}")
    wait_until_shared(site)
    primary, other = site.primaries()
    [replica] = [node for node in site.replicas() if node.primary_id == primary.id]
    for name in ("former", "shop"):
        site.call(primary.address, "ACL", "SETUSER", name, ">old", *RIGHTS)
    assert site.call(primary.address, "ACL", "DELUSER", "former") == 1
    site.trivet("kill", "--dir", site.folder, f"node-{primary.address.port}")
    wait_until(lambda: site.call(replica.address, "ROLE")[0] == b"master", TIMEOUT_S, "the replica has taken over")
    assert not logs_in(replica.address.port, "former", "old")

    site.call(other.address, "ACL", "SETUSER", "shop", "resetpass", ">new")
    site.up()
    site.wait_until_settled()
    wait_until(lambda: logs_in(primary.address.port, "shop", "new"), TIMEOUT_S, "the node has caught up")
    site.trivet("down", "--dir", site.folder)
    site.up()
    for node in site.plan.nodes:
        logins = [logs_in(node.port, *each) for each in (("shop", "new"), ("shop", "old"), ("former", "old"))]
        assert logins == [True, False, False]


def test_a_user_that_is_created_through_the_proxy_logs_in_after_a_failover(site):
    site.create("--no-cluster", "--proxy")
    wait_until_shared(site)
    proxy = site.plan.proxies[0]
    site.call(proxy.address, "ACL", "SETUSER", "worker", ">word", *RIGHTS)
    with redis.Redis(HOST, proxy.port, password=PASSWORD) as client:
        with pytest.raises(redis.ResponseError, match="cannot both write data and change shared users"):
            client.pipeline().set("key", 1).acl_deluser("worker").execute()
        assert client.get("key") is None
    site.trivet("kill", "--dir", site.folder, site.plan.nodes[0].name)
    wait_until(lambda: site.call(site.plan.nodes[1].address, "ROLE")[0] == b"master", TIMEOUT_S, "a failover")
    assert logs_in(proxy.port, "worker", "word")


def test_up_logs_in_with_the_latest_password_and_brings_no_older_one_back(site):
    site.create("--no-cluster")
    wait_until_shared(site)
    primary, replica = site.plan.nodes
    site.call(replica.address, "CONFIG", "SET", "requirepass", "two")
    site.password = "two"
    site.trivet("kill", "--dir", site.folder, replica.name)
    site.call(primary.address, "CONFIG", "SET", "requirepass", "three")
    site.password = "three"
    site.trivet("down", "--dir", site.folder)
    site.up()
    for node in site.plan.nodes:
        assert [each for each in (PASSWORD, "two", "three") if logs_in(node.port, "default", each)] == ["three"]


def test_the_nodes_of_the_test_kit_have_their_own_users():
    with LocalCluster(primaries=1, replicas=1, sync=True) as cluster:
        first, second = cluster.nodes
        assert call(first.port, "CONFIG", "GET", "acl-shared")[1] == b"no"
        assert call(first.port, "ACL", "SETUSER", "shop", ">word", "on") == b"OK"
        assert [logs_in(node.port, "shop", "word") for node in (first, second)] == [True, False]
