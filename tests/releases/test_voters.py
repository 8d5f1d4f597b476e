"""A sentinel of a release runs beside the voters of synchronous replication, and becomes one after its upgrade."""

from functools import partial

import pytest

from tests.releases.servers import server_of, upgrade
from tests.releases.versions import RELEASES, cases, install
from tests.support.voters import VotedShard, wait_for_count

pytestmark = pytest.mark.long


def start_old(name, directory, *lines):
    sentinel = server_of(install(name), "sentinel", directory, *lines)
    sentinel.start()
    return sentinel


# The sentinels of 0.1 and 0.2 cannot vote on a record.
@pytest.mark.parametrize("name", cases(RELEASES[:2]))
def test_an_old_sentinel_follows_and_votes_after_its_upgrade(name, tmp_path):
    with VotedShard(tmp_path) as shard:
        old = shard.add_sentinel(partial(start_old, name))
        shard.begin()
        shard.kill_primary()
        shard.wait_for_failover(*shard.sentinels)
        upgrade(old)
        wait_for_count(old, "usable-voters", 3)
        assert old.call("SENTINEL", "VOTERS", "m", "ADD", old.call("SENTINEL", "MYID")) == b"OK"
        wait_for_count(old, "usable-voters", 4)


@pytest.mark.nightly(but_every=3)
@pytest.mark.parametrize("name", cases(RELEASES[2:]))
def test_an_old_voter_votes_before_and_after_its_upgrade(name, tmp_path):
    with VotedShard(tmp_path) as shard:
        old = shard.add_sentinel(partial(start_old, name))
        shard.begin(old_voters=1, voters=2)
        # The majority now needs the old one.
        shard.sentinels.pop().kill()
        shard.kill_primary()
        shard.wait_for_failover(*shard.sentinels)
        upgrade(old)
        wait_for_count(old, "voters", 3)
