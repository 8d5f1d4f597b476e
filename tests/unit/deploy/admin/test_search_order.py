"""Which server a monitor asks for the others. The order of the addresses must not matter."""

from itertools import permutations

import pytest

from trivet_deploy.admin.monitoring.servers import search_order
from trivet_deploy.model.sample import NO_ANSWER, FleetSample, NodeSample, SentinelSample
from trivet_wire.addresses import Address


def at(name):
    return Address(name, 1)


def watching(name, primary):
    return SentinelSample(at(name), {"master0": f"name=shard,status=ok,address={at(primary)}"})


NODES = (
    NodeSample(at("primary"), {"role": "master", "slave0": "ip=replica,port=1,state=online"}),
    NodeSample(at("replica"), {"role": "slave", "master_host": "primary", "master_port": "1"}),
    NodeSample(at("leaver"), {"role": "master"}),
    NodeSample(at("dead"), problem=NO_ANSWER),
)
SENTINELS = (watching("watcher", "primary"), watching("foreign", "elsewhere"), SentinelSample(at("emptied")))


@pytest.mark.parametrize(
    ("entry", "is_sentinel", "expected"),
    [
        ("dead", False, "primary leaver replica watcher foreign"),
        ("leaver", False, "primary leaver replica watcher foreign"),
        ("replica", False, "replica primary leaver watcher foreign"),
        ("foreign", True, "watcher foreign primary leaver replica"),
        ("emptied", True, "watcher foreign primary leaver replica"),
    ],
)
def test_the_order_follows_from_the_roles_and_the_entry(entry, is_sentinel, expected):
    for nodes in permutations(NODES):
        for sentinels in permutations(SENTINELS):
            order = search_order(FleetSample(0, nodes, sentinels), at(entry), is_sentinel)
            assert [address.host for address in order] == expected.split()


@pytest.mark.parametrize(
    ("named", "first"),
    [
        ({"role": "slave", "master_host": "dead", "master_port": "1"}, "promoted"),
        ({"role": "slave", "master_host": "elsewhere", "master_port": "1"}, "promoted"),
        ({"role": "master"}, "promoted"),
        ({"role": "master", "db0": "keys=1"}, "named"),
    ],
)
def test_the_named_node_does_not_lead_away_from_the_data(named, first):
    promoted = NodeSample(at("promoted"), {"role": "master", "db0": "keys=1"})
    for nodes in permutations((NodeSample(at("named"), named), promoted, NODES[-1])):
        assert search_order(FleetSample(0, nodes, ()), at("named"), False)[0] == at(first)


@pytest.mark.parametrize(("text", "first"), [("::1:1", "watcher"), ("[::1]:1", "watcher"), ("garbage", "foreign")])
def test_a_sentinel_names_an_ipv6_primary_with_or_without_brackets(text, first):
    watcher = SentinelSample(at("watcher"), {"master0": f"name=shard,status=ok,address={text}"})
    sample = FleetSample(0, [NodeSample(at("::1"), {"role": "master"})], [watching("foreign", "elsewhere"), watcher])
    assert search_order(sample, at("foreign"), True)[0] == at(first)
