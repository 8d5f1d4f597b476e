"""Replicas and sentinels that have been gone for long: when they expire, and when they must not."""

import pytest

from tests.support.sentinel_harness import OTHER_ID, PRIMARY, REPLICA, SECOND_REPLICA, THIRD_ID, SentinelHarness
from trivet_sentinel.machine.events import LinkLost

HOSTS = {OTHER_ID: "10.1.0.1", THIRD_ID: "10.1.0.2", "d" * 40: "10.1.0.3", "e" * 40: "10.1.0.4"}
EXPIRY_MS = 60_000


def node_info(role: str, **fields: str) -> dict[str, str]:
    return {"run_id": role, "role": role, "master_host": PRIMARY.host, "master_port": "6379", **fields}


def harness_with_peers(option: str) -> SentinelHarness:
    """Return a sentinel with two replicas and four peers, and one option that is EXPIRY_MS."""
    harness = SentinelHarness()
    harness.add_replicas()
    listed = {"connected_slaves": "1", "slave0": f"ip={SECOND_REPLICA.host},port=6379"}
    harness.info = {PRIMARY.host: node_info("master", **listed)}
    harness.info |= {replica.host: node_info("slave", master_link_status="up") for replica in (REPLICA, SECOND_REPLICA)}
    for run_id in HOSTS:
        say_hello(harness, run_id)
    assert harness.command("SENTINEL", "SET", "m", option, str(EXPIRY_MS)) == "OK"
    harness.run(2000)
    return harness


def say_hello(harness: SentinelHarness, *run_ids: str) -> None:
    for run_id in run_ids:
        message = f"{HOSTS[run_id]},26379,{run_id},0,m,{PRIMARY.host},6379,0"
        assert harness.command("PUBLISH", "__sentinel__:hello", message) == 1


def pass_time(harness: SentinelHarness, duration_ms: int, *present: str) -> None:
    """Advance the time while the `present` sentinels send hello messages, and the others are dead."""
    harness.dead |= {host for run_id, host in HOSTS.items() if run_id not in present}
    harness.dead -= {HOSTS[run_id] for run_id in present}
    for link in harness.sentinel.links.values():
        if link.address.host in harness.dead and link.is_open:
            lose(harness, link.id)
    for _ in range(duration_ms // 2000):
        say_hello(harness, *present)
        harness.run(2000, step_ms=500)


def lose(harness: SentinelHarness, link_id: int) -> None:
    harness.step(LinkLost(link_id, "gone"))


def test_a_dead_replica_expires_unless_the_primary_lists_it() -> None:
    harness = harness_with_peers("forget-replicas-after")
    harness.dead |= {REPLICA.host, SECOND_REPLICA.host}
    pass_time(harness, EXPIRY_MS - 10_000, *HOSTS)
    assert set(harness.group.replicas) == {REPLICA, SECOND_REPLICA}
    pass_time(harness, 20_000, *HOSTS)
    assert set(harness.group.replicas) == {SECOND_REPLICA}
    assert harness.event_count("-slave slave 10.0.0.2:6379") == 1


@pytest.mark.long
def test_a_former_primary_never_expires() -> None:
    harness = harness_with_peers("forget-replicas-after")
    harness.group.replicas[REPLICA].is_known_replica = False
    harness.dead.add(REPLICA.host)
    pass_time(harness, 2 * EXPIRY_MS, *HOSTS)
    assert REPLICA in harness.group.replicas


def test_dead_sentinels_expire_one_after_the_other() -> None:
    harness = harness_with_peers("forget-sentinels-after")
    assert harness.group.majority() == 3
    alive = (OTHER_ID, THIRD_ID)
    pass_time(harness, EXPIRY_MS - 10_000, *alive)
    assert len(harness.group.peers) == 4
    pass_time(harness, 16_000, *alive)
    assert len(harness.group.peers) == 3
    pass_time(harness, 12_000, *alive)
    assert set(harness.group.peers) == set(alive)
    assert harness.group.majority() == 2
    assert harness.event_count("-sentinel sentinel") == 2


def test_the_smaller_side_of_a_partition_expires_nobody() -> None:
    harness = harness_with_peers("forget-sentinels-after")
    pass_time(harness, 2 * EXPIRY_MS, OTHER_ID)
    assert len(harness.group.peers) == 4


def test_a_returned_sentinel_gets_no_vote_from_a_member_that_is_cut_off() -> None:
    harness = harness_with_peers("forget-sentinels-after")
    returned, other = list(HOSTS)[2:]
    alive = (OTHER_ID, THIRD_ID)
    pass_time(harness, EXPIRY_MS + 20_000, *alive)
    ask = ("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", PRIMARY.host, "6379")
    assert harness.command(*ask, "5", returned)[1] == "*"
    pass_time(harness, 4000, returned, other)
    assert len(harness.group.peers) == 4
    assert harness.command(*ask, "6", returned)[1] == "*"
    assert harness.command(*ask, "6", other)[1] == "*"
    pass_time(harness, 4000, *HOSTS)
    assert harness.command(*ask, "7", returned)[1:] == [returned, 7]
