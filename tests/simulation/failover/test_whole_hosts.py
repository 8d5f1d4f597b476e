"""The two forms of docs/production.md lose one host after the other, and no operator acts in between."""

import pytest

from trivet_deploy.internal.selftest.system import GROUP, Deployment

pytestmark = pytest.mark.long

# One key of each shard.
KEYS = ("b", "c", "a")
LINES = (f"sentinel replace-lost-voters {GROUP} yes",)
FORMS = {
    "cluster": Deployment(shards=3, sentinel_lines=LINES, settings={"cluster-require-full-coverage": "yes"}),
    "primary": Deployment(replicas=2, sentinel_lines=LINES),
}


def hosts_of(system):
    if not system.shape.shards:
        return list(zip(system.sentinels, system.nodes, strict=True))
    return [(each, system.shards[at][0], system.shards[at - 1][1]) for at, each in enumerate(system.sentinels)]


def increment(system, without=()):
    """Return the replies of the primaries to an INCR in each shard."""
    return [
        system.call(node, "INCR", key)
        for key, shard in zip(KEYS, system.shards, strict=False)
        for node in shard
        if node.is_primary and node not in without
    ]


def lose(system, host, fault):
    if fault == "network":
        system.world.cut(host, system.others(*host))
        return
    for server in host:
        server.lose_power(loses_all_unsynced=True)
        # In a cluster, an empty node needs `trivet form`, which tests/docker/test_production.py runs.
        if fault == "disk" and (server in system.sentinels or not system.shape.shards):
            server.storage.wipe()


@pytest.mark.parametrize(("form", "fault"), [("cluster", "disk"), ("cluster", "network"), ("primary", "power")])
def test_the_host_with_most_primaries_is_lost_three_times(simulate, form, fault):
    system = simulate(FORMS[form])
    shards = len(system.shards)

    def primaries_on(host):
        return sum(node.is_primary for node in host[1:])

    for turn in range(3):
        host = max(hosts_of(system), key=primaries_on)
        assert primaries_on(host) == (2 if turn and form == "cluster" else 1)
        assert increment(system) == [2 * turn + 1] * shards
        lose(system, host, fault)
        system.wait_until_whole(without=frozenset(host))
        assert increment(system, without=host) == [2 * turn + 2] * shards
        system.heal()
        system.wait_until_whole()
        # Sentinels find each other by hellos, which come every two seconds.
        system.world.run(5000)
