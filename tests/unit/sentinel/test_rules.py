"""Each rule that refuses a replica has a case here, in which the log names it."""

from pathlib import Path

import pytest

from tests.support.sentinel_harness import PRIMARY, REPLICA, SECOND_REPLICA, SentinelHarness
from tests.support.watched_pair import (
    EARLIER,
    HISTORY,
    OF_PRIMARY,
    OF_REPLICA,
    OTHER,
    RESTARTED,
    UNLINKED,
    is_selected,
    lose_primary,
    watching,
)
from trivet_sentinel.machine import copies, groups, selection
from trivet_sentinel.machine.events import LogLine
from trivet_wire.connection import ErrorReply
from trivet_wire.promotion import Copy

# What the replica's INFO says in addition, from some seconds before the primary fails.
CASES = {
    "first-copy": {**RESTARTED, "slave_repl_offset": "1"},
    "own-primary": {"run_id": "next", "role": "master"},
    "restarted": RESTARTED,
    "missed": {"slave_repl_offset": "60"},
    "left-early": {**UNLINKED, "master_link_down_since_seconds": "60"},
    "other-origin": {**UNLINKED, "master_replid": OTHER},
    "earlier-primary": {**UNLINKED, "master_replid": EARLIER, "slave_repl_offset": "50"},
    "priority": {"slave_priority": "0"},
    "release": {"trivet_version": "0.9.0"},
}


def named_rules(harness):
    lines = [effect.text for effect in harness.effects if isinstance(effect, LogLine)]
    return {line.rpartition("(rule ")[2][:-1] for line in lines if line.startswith(f"Replica {REPLICA} of 'm' ")}


def test_a_replica_to_which_no_refusal_applies_is_promoted():
    harness = watching({})
    lose_primary(harness)
    assert is_selected(harness) and named_rules(harness) == set()


@pytest.mark.parametrize("rule", CASES)
def test_the_log_names_the_rule_that_refuses_a_replica(rule):
    harness = watching(CASES[rule])
    harness.run(22_000 if rule == "missed" else 1000, step_ms=200)
    lose_primary(harness)
    assert not is_selected(harness) and named_rules(harness) == {rule}


@pytest.mark.parametrize(("rule", "hosts"), [("silent", "dead"), ("no-info", "busy")])
def test_the_log_names_a_replica_that_does_not_answer(rule, hosts):
    harness = watching({})
    getattr(harness, hosts).add(REPLICA.host)
    harness.run(6000)
    lose_primary(harness)
    assert not is_selected(harness) and named_rules(harness) == {rule}


@pytest.mark.parametrize("is_linked", [True, False])
def test_only_a_replica_with_a_link_replaces_a_primary_that_has_lost_its_disk(is_linked):
    harness = watching({} if is_linked else UNLINKED)
    harness.pongs[PRIMARY.host] = ErrorReply("MISCONF Errors writing to the AOF file")
    harness.run(15_000)
    assert (is_selected(harness), named_rules(harness)) == (is_linked, set() if is_linked else {"no-link"})


@pytest.mark.parametrize(
    ("of_replica", "rule"),
    [({}, ""), ({"master_host": "10.0.0.9"}, "other-origin"), ({**UNLINKED, "copy_state": "behind"}, "other-origin")],
)
def test_without_replication_ids_the_replicas_primary_shows_the_origin_of_its_data(of_replica, rule):
    harness = watching(of_replica, {name: text for name, text in OF_PRIMARY.items() if "replid" not in name})
    harness.group.history_id = ""
    harness.info[REPLICA.host].pop("master_replid")
    lose_primary(harness)
    assert (is_selected(harness), named_rules(harness)) == (not rule, {rule} - {""})


@pytest.mark.parametrize("earlier_id", [HISTORY, OTHER])
def test_the_target_of_failover_is_current_although_no_info_has_shown_it_as_a_replica(earlier_id):
    heir = {"run_id": "r", "role": "master", "last_switch": "failover", "master_replid": "4" * 40}
    harness = SentinelHarness(quorum=1)
    harness.info = {PRIMARY.host: OF_PRIMARY, REPLICA.host: {**heir, "master_replid2": earlier_id}}
    harness.run(1000)
    lose_primary(harness)
    assert is_selected(harness) is (earlier_id == HISTORY)


@pytest.mark.parametrize("role", ["slave", "master"])
def test_without_the_primarys_replication_id_only_those_of_replicas_stand_for_it(role):
    """The node that the table judges has been promoted, so its latest ID is its own."""
    harness = watching({"role": "master", "master_replid": OTHER, "master_replid2": EARLIER})
    second = groups.add_replica(harness.sentinel, harness.group, SECOND_REPLICA)
    harness.run(11_000, step_ms=200)
    harness.group.history_id = ""
    second.role, second.history_ids = role, (HISTORY,)
    found = copies.deciding_rule(harness.sentinel, harness.group, harness.group.replicas[REPLICA])
    assert (found.name == "earlier-primary") is (role == "slave")


@pytest.mark.parametrize("cluster", ["", "c"])
def test_a_primary_that_has_returned_as_an_empty_replica_brings_no_data_back_outside_a_cluster(cluster):
    harness = watching({})
    harness.info[PRIMARY.host] = {**OF_REPLICA, **CASES["first-copy"], "aof_enabled": "1"}
    harness.run(1000)
    harness.group.cluster = cluster
    assert copies.expects_better(harness.group, Copy.STALE) is bool(cluster)


def test_the_primary_counts_as_down_a_second_after_it_follows_its_successor():
    """In that time, the leader of a SENTINEL FAILOVER announces its own handover."""
    harness = watching({"role": "master", "last_switch": "failover"})
    harness.info[PRIMARY.host] = {**OF_REPLICA, "run_id": "p", "master_host": REPLICA.host, "last_switch": "failover"}
    while harness.group.primary.role != "slave":
        harness.run(50)
    harness.run(900)
    assert harness.event_count("+sdown master") == 0
    harness.run(1200)
    assert harness.event_count("+sdown master") == 1


@pytest.mark.parametrize("has_reconnected", [False, True])
def test_a_final_point_counts_although_the_link_looks_sound_unless_the_primary_has_returned(has_reconnected):
    """After a power failure of the primary, no packet tells the replica that its link is broken."""
    harness = watching(UNLINKED if has_reconnected else {})
    harness.group.settings.quorum = 2
    lose_primary(harness)
    for fields in ({}, RESTARTED):
        harness.info[REPLICA.host] = {**OF_REPLICA, **fields}
        harness.run(1500)
    copy = copies.judge(harness.sentinel, harness.group, harness.group.replicas[REPLICA])
    assert copy is (Copy.STALE if has_reconnected else Copy.CURRENT)


def test_the_wait_names_the_command_that_accepts_the_loss():
    harness = watching(CASES["restarted"])
    lose_primary(harness)
    assert str(harness.group.wait).endswith("(rule restarted). To accept the loss, send SENTINEL FAILOVER m")


@pytest.mark.parametrize(("cluster", "request_"), [("", "REPLICAOF NO ONE"), ("c", "CLUSTER FAILOVER TAKEOVER")])
def test_the_wait_names_the_replica_if_that_would_refuse_this_sentinel(cluster, request_):
    """An empty replica obeys only a sentinel that may send REPLCONF ORDER."""
    harness = watching({**RESTARTED, "copy_state": "none", "keeps_files": "1"})
    lose_primary(harness)
    harness.group.replicas[REPLICA].report_refusal = "NOPERM no REPLCONF"
    harness.group.cluster = cluster
    wait = selection.explain_wait(harness.sentinel, harness.group)
    assert str(wait).endswith(f"To accept the loss, send {request_} to that replica")


def test_the_specification_lists_each_rule_of_asynchronous_replication():
    text = (Path(__file__).parents[3] / "docs/specification/failover.md").read_text()
    rows = [line.split("|") for line in text.splitlines() if line.startswith("| `")]
    for rule in copies.RULES:
        listed = [row[-2].strip(" `") for row in rows if f"`{rule.name}`" in row[1]]
        assert listed == ([] if "member" in rule.name else [Copy(rule.copy).name.lower()]), rule.name
