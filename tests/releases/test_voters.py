"""A sentinel of the last release is a voter of synchronous replication, before and after its upgrade."""

from functools import partial

import pytest

from tests.releases.servers import server_of, upgrade
from tests.support.voters import VotedShard, wait_for_count

pytestmark = pytest.mark.release


def start_old(release, directory, *lines):
    sentinel = server_of(release, "sentinel", directory, *lines)
    sentinel.start()
    return sentinel


def test_an_old_voter_votes_before_and_after_its_upgrade(release, tmp_path):
    with VotedShard(tmp_path) as shard:
        old = shard.add_sentinel(partial(start_old, release))
        shard.begin(old_voters=1, voters=2)
        # The majority now needs the old one.
        shard.sentinels.pop().kill()
        shard.kill_primary()
        shard.wait_for_failover(*shard.sentinels)
        upgrade(old)
        wait_for_count(old, "voters", 3)
