"""When a listed replica that reports the role of a primary counts as the successor (S9, S11), and when it does not."""

import pytest

from tests.support.sentinel_harness import PRIMARY, REPLICA, SentinelHarness
from tests.support.watched_pair import HISTORY, OF_PRIMARY, OF_REPLICA, OTHER, is_selected, watching
from trivet_sentinel.machine import groups, successors

NEW, FRESH = "4" * 40, "5" * 40
BY_FAILOVER = {"last_switch": "failover"}
# It has left the primary's history at offset 100.
PROMOTED = {
    "role": "master",
    "master_replid": NEW,
    "master_replid2": HISTORY,
    "master_repl_offset": "300",
    "second_repl_offset": "101",
}
FOLLOWS = {**OF_REPLICA, "run_id": "p", "master_host": REPLICA.host, "master_replid": NEW}


def restarted(loaded_id, offset):
    ids = {"master_replid": FRESH, "master_replid2": loaded_id}
    return {**OF_PRIMARY, "run_id": "next", **ids, "master_repl_offset": str(offset)}


def has_successor(harness):
    return successors.find(harness.sentinel, harness.group) is not None


def learn(harness, of_primary):
    """Let the sentinel read both nodes. It has no quorum, so it only watches."""
    harness.group.settings.quorum = 2
    harness.info[PRIMARY.host] = of_primary
    for node in harness.group.nodes():
        node.info_sent_ms = None
    harness.run(1000)


@pytest.mark.parametrize(
    ("of_replica", "is_successor"),
    [
        ({}, True),
        ({"run_id": "next"}, False),
        ({"run_id": "next", **BY_FAILOVER}, True),
    ],
    ids=["as in Redis", "by a restart", "by FAILOVER after a restart"],
)
def test_a_primary_follows_a_node_that_has_its_role(of_replica, is_successor):
    harness = watching({**PROMOTED, **of_replica})
    learn(harness, FOLLOWS)
    assert has_successor(harness) is is_successor


@pytest.mark.parametrize("cause", [{}, BY_FAILOVER])
def test_priority_0_does_not_undo_an_operators_failover(cause):
    harness = watching({"slave_priority": "0"})
    learn(harness, OF_PRIMARY)
    harness.info[REPLICA.host] = {**OF_REPLICA, **PROMOTED, **cause}
    learn(harness, FOLLOWS)
    assert has_successor(harness) is bool(cause)


@pytest.mark.parametrize(
    ("of_primary", "is_successor"),
    [
        (restarted(HISTORY, 100), True),
        (restarted(HISTORY, 200), False),
        (restarted(NEW, 200), True),
        (restarted(NEW, 400), False),
        ({**restarted("", 0), "started_empty": "1"}, True),
        (restarted("", 0), False),
        ({**restarted("", 50), "master_replid": HISTORY, "recovery_replid": HISTORY}, True),
        ({**restarted("", 50), "master_replid": HISTORY}, False),
    ],
    ids=["equal", "more", "follower", "follower with more", "empty", "unknown data", "copying", "earlier start"],
)
def test_a_restarted_primary_has_a_successor_only_if_that_has_all_its_data(of_primary, is_successor):
    harness = watching({**PROMOTED, **BY_FAILOVER})
    learn(harness, of_primary)
    assert has_successor(harness) is is_successor


@pytest.mark.parametrize(
    ("is_from_template", "epoch", "earlier_id", "offset", "has_led"),
    [
        (True, 0, HISTORY, 100, True),
        (False, 0, HISTORY, 100, False),
        (True, 1, HISTORY, 100, False),
        (True, 0, OTHER, 100, False),
        (True, 0, HISTORY, 300, False),
    ],
)
def test_only_a_sentinel_without_saved_state_may_have_forgotten_a_failover(
    is_from_template, epoch, earlier_id, offset, has_led
):
    harness = SentinelHarness()
    groups.add_replica(harness.sentinel, harness.group, REPLICA)
    harness.group.is_from_template = is_from_template
    harness.group.config_epoch = harness.sentinel.current_epoch = epoch
    harness.sentinel.save()
    harness.info[REPLICA.host] = {"run_id": "r", **PROMOTED}
    learn(harness, {**restarted(earlier_id, offset), "connected_slaves": "0"})
    assert has_successor(harness) is has_led


@pytest.mark.parametrize(
    ("of_primary", "of_replica", "waits"),
    [
        ({**FOLLOWS, **BY_FAILOVER}, {}, True),
        ({**FOLLOWS, **BY_FAILOVER}, {**PROMOTED, **BY_FAILOVER}, False),
        (FOLLOWS, {}, False),
        ({**OF_PRIMARY, **BY_FAILOVER}, {}, False),
    ],
    ids=["unknown successor", "known successor", "no FAILOVER", "still the primary"],
)
def test_sentinel_failover_selects_nobody_until_the_target_of_failover_is_known(of_primary, of_replica, waits):
    harness = watching(of_replica)
    learn(harness, of_primary)
    assert harness.command("SENTINEL", "FAILOVER", "m") == "OK"
    harness.run(500)
    assert is_selected(harness) is not waits
