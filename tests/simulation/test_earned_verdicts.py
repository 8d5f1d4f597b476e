"""If `check --data` finds no problem, then killing any one server leaves a system that heals with all keys."""

from functools import partial

import pytest

from tests.support.states import verdict_and_kill, victims
from trivet_deploy import LocalCluster, LocalSentinels

pytestmark = pytest.mark.long

SYSTEMS = {
    "sentinels": partial(LocalSentinels, server="simulated"),
    "synchronous": partial(LocalSentinels, server="simulated", sync=True),
    "cluster": partial(LocalCluster, server="simulated"),
    "cluster with sentinels": partial(LocalCluster, server="simulated", sentinels=3),
}
# A check that always objects would keep the promise, too.
HARMLESS = (
    "whole",
    "replica restarted",
    "replica slow",
    "replica lagging",
    "failed over",
    "time advanced",
    "slot moved",
    "primary added",
)


@pytest.mark.parametrize(
    ("system", "state", "rules"),
    [
        ("sentinels", "two voters with full disks", {"sentinel-disk", "no-quorum"}),
        ("sentinels", "replica cut from two voters", {"no-link"}),
        ("sentinels", "replica cut from its primary", {"no-link", "lag", "not-compared"}),
        ("sentinels", "replica an hour ahead", {"clocks", "not-compared"}),
        ("cluster", "voter with full disk", {"disk"}),
        ("cluster", "replica cut from a voter", {"no-link"}),
        ("synchronous", "replica restarted", set()),
        ("cluster with sentinels", "slot moved", set()),
    ],
)
def test_the_rules_that_object_to_a_state(system, state, rules):
    assert verdict_and_kill(SYSTEMS[system](), state, "primary") == rules


@pytest.mark.release
@pytest.mark.parametrize(
    ("system", "state"),
    [
        ("cluster", "primary cut off"),
        ("cluster", "replica an hour behind"),
        ("cluster", "replica refusing READONLY"),
        ("cluster with sentinels", "primary added"),
        ("cluster with sentinels", "primary refusing LOADING"),
        ("cluster with sentinels", "primary with full disk"),
        ("cluster with sentinels", "voter paused"),
        ("sentinels", "all restarted"),
        ("sentinels", "primary cut from clients"),
        ("sentinels", "primary killed"),
        ("sentinels", "primary paused"),
        ("sentinels", "primary restarted"),
        ("sentinels", "primary slow"),
        ("sentinels", "replica killed"),
        ("sentinels", "replica paused"),
        ("sentinels", "replica restarted"),
        ("sentinels", "voter killed"),
        ("sentinels", "voter paused"),
        ("sentinels", "voter restarted"),
        ("sentinels", "whole"),
        ("synchronous", "primary reconnected"),
        ("synchronous", "replica cut from a voter"),
        ("synchronous", "replica cut from its primary"),
    ],
)
def test_after_no_problems_any_server_may_die(system, state):
    parts = victims(state, is_cluster="cluster" in system, has_sentinels=system != "cluster")
    for victim, is_idle in [("primary", True), *((part, False) for part in parts)]:
        if rules := verdict_and_kill(SYSTEMS[system](), state, victim, is_idle):
            assert state not in HARMLESS, rules
            # The check objects to this state, so it promises nothing.
            return
