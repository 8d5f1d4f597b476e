"""The order among nodes that may be promoted (S5), and the wait for one that loads a snapshot."""

import pytest

from tests.support.sentinel_harness import PRIMARY, REPLICA, SECOND_REPLICA
from tests.support.watched_pair import OF_PRIMARY, OF_REPLICA, RESTARTED, lose_primary, watching
from trivet_sentinel.machine import groups
from trivet_sentinel.machine.selection import select_replica


def with_second_replica(of_first, of_second, of_primary=OF_PRIMARY):
    """The sentinel has no quorum, so it only watches."""
    harness = watching(of_first)
    harness.group.settings.quorum = 2
    groups.add_replica(harness.sentinel, harness.group, SECOND_REPLICA)
    harness.info[SECOND_REPLICA.host] = {**OF_REPLICA, "run_id": "s", **of_second}
    harness.info[PRIMARY.host] = of_primary
    for node in harness.group.nodes():
        node.info_sent_ms = None
    harness.run(1000)
    return harness


def selected(harness):
    node = select_replica(harness.sentinel, harness.group)
    return None if node is None else node.address


@pytest.mark.parametrize(
    ("arrived_offset", "of_first", "has_failed", "expected"),
    [
        (200, {}, True, None),
        (100, {}, True, REPLICA),
        (200, {}, False, REPLICA),
        (200, {"role": "master"}, True, REPLICA),
    ],
    ids=["more data", "no more data", "working primary", "promoted already"],
)
def test_the_leader_waits_for_a_replica_that_loads_more_data(arrived_offset, of_first, has_failed, expected):
    loading = {**RESTARTED, "slave_repl_offset": "50", "master_sync_arrived_offset": str(arrived_offset)}
    harness = with_second_replica(of_first, loading)
    if has_failed:
        lose_primary(harness)
    assert selected(harness) == expected


@pytest.mark.parametrize(
    ("followed", "offset", "expected"),
    [(REPLICA, 100, REPLICA), (REPLICA, 200, PRIMARY), (SECOND_REPLICA, 200, REPLICA)],
    ids=["same data", "more data", "follows a node with as much"],
)
def test_a_primary_that_has_become_a_replica_comes_last_unless_it_follows_one_with_less_data(
    followed, offset, expected
):
    of_primary = {**OF_REPLICA, "run_id": "p", "master_host": followed.host, "slave_repl_offset": str(offset)}
    harness = with_second_replica({}, {"slave_repl_offset": "200", "slave_priority": "0"}, of_primary)
    assert selected(harness) == expected
