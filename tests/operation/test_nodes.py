"""Nodes are added, replaced and removed."""

import pytest
from click.testing import CliRunner

from tests.operation.site import TIMEOUT_S, used_site
from tests.support.manual import examples
from tests.support.processes import HOST, wait_until
from trivet_deploy.cli.cluster_nodes import remove_node
from trivet_deploy.model.info import pairs
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long

LIBRARY = "#!lua name=shop\nredis.register_function('answer', function() return 42 end)"
SHARED = ("cluster-secret", "masterauth", "notify-keyspace-events")


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with used_site(tmp_path_factory.mktemp("site"), "--primaries", 2, password="sesame") as used:
        for node in used.nodes():
            used.call(node.address, "ACL", "SETUSER", "shop", "on", ">pw", "~shop:*", "+@read", "(~log:* +set)")
            used.call(node.address, "CONFIG", "SET", "notify-keyspace-events", "Ex")
            if node.slots:
                used.call(node.address, "FUNCTION", "LOAD", LIBRARY)
        yield used


def bare_node(site):
    return site.start_empty_node("--cluster-secret", "", "--masterauth", "")


def change(site, *arguments):
    with site.writes():
        output = site.trivet("cluster", *arguments, site.address, "--yes")
    check_change(site, output)
    return output


def check_change(site, output):
    assert "sesame" not in output
    assert "may not watch" not in output
    site.wait_until_settled()
    site.compare()


def shards(site):
    """Return the addresses of each shard's nodes by its slots, the primary first."""
    return {
        node.slots: [node.address, *(each.address for each in site.replicas() if each.primary_id == node.id)]
        for node in site.primaries()
    }


def check_is_complete_primary(site, new):
    assert site.call(new, "FCALL", "answer", 0) == 42
    for request in [("ACL", "DRYRUN", "shop", "SET", "log:1", "x"), ("CONFIG", "GET", *SHARED)]:
        assert all(site.call(new, *request) == site.call(node.address, *request) for node in site.nodes())
    assert site.call(new, "AUTH", "shop", "pw") == b"OK"
    for sentinel in site.plan.sentinels:
        watched = site.call(Address(HOST, sentinel.port), "SENTINEL", "MASTERS")
        assert str(new.port) in [pairs(each)["port"] for each in watched]


def test_a_primary_is_replaced(site):
    expected, old, new = shards(site), site.primaries()[0], bare_node(site)
    [commands] = examples("docs/operation.md", "sh", "Replace a node")
    with site.writes():
        output = site.follow(commands, {7000: site.address.port, 7001: old.address.port, 7006: new.port})
    check_change(site, output)
    expected[old.slots][0] = new
    assert shards(site) == expected
    assert site.call(old.address, "DBSIZE") == 0
    check_is_complete_primary(site, new)


def test_a_primary_is_replaced_by_its_replica(site):
    before, old, new = shards(site), site.primaries()[1], bare_node(site)
    change(site, "add-node", "--replica-of", old.address, new)
    change(site, "replace-node", old.address, new)
    assert shards(site).keys() == before.keys()
    assert set(shards(site)[old.slots]) == {new, *before[old.slots][1:]}


def test_a_shard_is_added_and_removed(site):
    new, replica = bare_node(site), bare_node(site)
    change(site, "add-node", new)
    assert len(shards(site)) == 3
    check_is_complete_primary(site, new)
    change(site, "add-node", "--replica-of", new, replica)
    assert f"the shard of {new} is removed" in change(site, "remove-node", new)
    assert sorted(map(len, shards(site).values())) == [2, 3]
    change(site, "remove-node", replica)
    assert sorted(map(len, shards(site).values())) == [2, 2]


def test_the_removal_of_a_shard_stops_if_a_replica_has_taken_over(site, monkeypatch):
    site.wait_until_settled()
    slots, (primary, replica) = max(shards(site).items())
    # The failover comes between the plan and its execution.
    monkeypatch.setattr("trivet_deploy.cli.cluster_operation._confirm", lambda _: site.fail_over(replica))
    arguments = [str(primary), str(site.address), "--password", site.password]
    result = CliRunner().invoke(remove_node, arguments)
    assert result.exit_code == 1
    assert f"{replica} has taken over from {primary}" in result.output
    assert shards(site)[slots] == [replica, primary]
    site.fail_over(primary)


@pytest.mark.release
def test_a_replica_and_a_failed_primary_are_replaced(site):
    slots, (primary, replica) = max(shards(site).items())
    second = bare_node(site)
    change(site, "replace-node", replica, second)
    assert shards(site)[slots] == [primary, second]
    site.fail_over(second)
    site.spare_nodes[-1].kill()
    site.call(primary, "CLUSTER", "FAILOVER", "TAKEOVER")
    third = bare_node(site)
    wait_until(lambda: not all(node.is_usable for node in site.nodes()), TIMEOUT_S, "the failure is known")
    change(site, "replace-node", second, third)
    assert shards(site)[slots] == [primary, third]
    assert len(site.nodes()) == 4
