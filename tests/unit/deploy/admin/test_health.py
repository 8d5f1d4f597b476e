"""The health rules, on samples of three shards on three hosts. The nodes 0 to 2 are primaries, 3 to 5 replicas."""

import re
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve

from trivet_deploy.admin.monitoring.report import document, findings_view
from trivet_deploy.model.cluster_nodes import NodeView
from trivet_deploy.model.health import RULES, check
from trivet_deploy.model.info import proven_difference
from trivet_deploy.model.sample import Comparison, Failover, FleetSample, NodeSample, SentinelSample, merge
from trivet_wire.addresses import Address

SLOTS = ("0-99", "100-199", "200-16383")


def node(number: int, host: str = "", slots: str = "", flag: str = "myself", **changes: Any) -> NodeSample:
    address = Address(host or "abcbca"[number], number)
    info = {"role": "master", "master_replid": str(number % 3), "master_repl_offset": "50000000"}
    if number >= 3:
        info |= {"role": "slave", "master_link_status": "up", "slave_repl_offset": "49999000"}
        info |= {"master_host": "abc"[number % 3], "master_port": str(number % 3)}
    ranges = (slots or SLOTS[number]).split() if number < 3 else []
    view = NodeView(str(number), address, 0, frozenset([flag]), "", 1, tuple(ranges))
    cluster = {"cluster_state": "ok", "cluster_size": "3"}
    info |= changes.pop("info", {})
    return evolve(NodeSample(address, info, cluster=cluster, slots=len(view.owned_slots()), view=view), **changes)


def history(reach_s: int, early_deletions: int) -> dict[str, str]:
    fields = {"reach_seconds": reach_s, "wanted_seconds": 3600, "early_deletions": early_deletions}
    return {f"aof_history_{name}": str(value) for name, value in fields.items()}


def dead(number: int) -> NodeSample:
    return NodeSample(node(number).address, problem="no answer")


def fleet(*changed: NodeSample, sentinels: str = "", quorum: int = 2, **first_sentinel: Any) -> FleetSample:
    """`sentinels` has a letter for the host of each."""
    nodes = {each.address.port: each for each in (*map(node, range(6)), *changed)}
    groups = [{"name": "shard", "quorum": str(quorum), "flags": "master"}]
    watching = [SentinelSample(Address(host, port), groups=groups) for port, host in enumerate(sentinels, 10)]
    watching[:1] = [evolve(each, **first_sentinel) for each in watching[:1]]
    return FleetSample(0, list(nodes.values()), watching)


FULL = {"used_memory": "95", "maxmemory": "100"}
ACTIVE = {"replication_mode": "sync", "sync_state": "active", "sync_is_member": "1", "sync_members": "2"}
WEST, EAST = {"availability_zone": "west"}, {"availability_zone": "east"}
WAITS = {"waits_for": "a:0", "wait_reason": "b:3 has an old copy", "wait_command": "CLUSTER FAILOVER FORCE"}
WAITING_GROUP = {"name": "shard", "quorum": "2", "flags": "master,s_down", "waits-for": "a:0", "wait-reason": "why"}
REFUSED_GROUP = {"name": "shard", "quorum": "2", "flags": "master", "votes-refused-by": "b:3"}
EXPIRY, SERIAL = "tls_{}_cert_expires_in_seconds".format, "tls_{}_cert_serial".format
LOST_VOTER = {"members": "a:0", "missing-voters": "old", "non-voters": "new"}
LOST_VOTER |= {"name": "shard", "id": "r", "version": "1", "usable-voters": "x y"}
LOST_MAJORITY = LOST_VOTER | {"usable-voters": "x", "missing-voters": "y z", "non-voters": "v w"}
CANNOT_WRITE = {"sentinel_last_save_status": "err"}


def compared(**of_first_replica: Any) -> FleetSample:
    first, *others = (Comparison(node(number + 3).address, node(number).address) for number in range(3))
    return evolve(fleet(), comparisons=[evolve(first, **of_first_replica), *others])


def with_clock_ahead(seconds: int) -> FleetSample:
    return fleet(*(node(n, info={"server_time_usec": f"{1000 + ahead}000000"}) for n, ahead in ((0, 0), (3, seconds))))


def watched_by(*groups: dict[str, str]) -> FleetSample:
    """Each of `groups` has the fields in which one sentinel differs from the truth."""
    truth = {"ip": "a", "port": "0", "runid": "now", "quorum": "1", "num-other-sentinels": "2"}
    sample = fleet(node(0, info={"run_id": "now"}), sentinels="abc")
    both = zip(sample.sentinels, groups, strict=True)
    return evolve(sample, sentinels=[evolve(each, groups=[each.groups[0] | truth | group]) for each, group in both])


ELSEWHERE = {"ip": "z", "runid": "other"}
NEEDS_TWO = {"min-replicas-to-write": "2"}
FAULTS = [
    ("lost-majority", fleet(sentinels="abc", records=[LOST_MAJORITY]), "too few voters of shard"),
    ("users", fleet(node(0, users={"u": "1", "v": "1"}), node(4, users={"u": "1"})), "v of a:0 is missing on c:4"),
    ("users", fleet(node(0, users={"u": "1"}), node(3, users={"u": "2"})), "other rules or passwords on b:3"),
    ("no-quorum", watched_by({}, ELSEWHERE, ELSEWHERE), "a:0 needs 2 sentinels that watch it, and has 1"),
    ("writes-refused", fleet(node(0, info={"min_slaves_good_slaves": "1"}, settings=NEEDS_TWO)), "1 of 2 replicas"),
    ("server-down", fleet(evolve(dead(3), error="CERTIFICATE_VERIFY_FAILED: mismatch")), "mismatch"),
    ("sentinel-disk", fleet(sentinels="abc", info=CANNOT_WRITE), "a:10 cannot write its file"),
    ("no-quorum", fleet(sentinels="abc", quorum=3, info=CANNOT_WRITE), "3 sentinels, and can get 2"),
    ("certificate-urgent", fleet(node(0, info={EXPIRY("server"): "20"})), "a:0: its certificate expires in 20 s"),
    ("certificate-urgent", fleet(sentinels="abc", info={EXPIRY("ca"): "0"}), "CA certificate has expired"),
    ("certificate", fleet(node(0, info={EXPIRY("client"): "300000"})), "client certificate expires in 3 days"),
    ("copies-differ", fleet(node(3, count_difference="5 keys")), "b:3 has 5 keys"),
    ("copies-differ", compared(differences={(2, b"k\xff"): "how"}), 'a:0: how (1 key: "k\\xff" in database 2)'),
    ("copies-differ", compared(differences={(0, b"%02d" % n): "how" for n in range(50)}), '"08", "09", ...)'),
    ("not-compared", compared(skipped={(0, b"k"): "why"}), 'why (1 key: "k")'),
    ("not-compared", compared(keys=1, obstacle="why"), "b:3 were not all compared: why"),
    ("not-compared", compared(replica=node(0).address), "b:3 were not compared: it has become a replica"),
    ("clocks", with_clock_ahead(-60), "b:3 is 60 s behind its primary's"),
    ("no-link", fleet(sentinels="abc", unheard={node(3).address}), "sentinel a:10 gets no answer from b:3"),
    (
        "waits-for-data",
        fleet(dead(0), node(3, info=WAITS)),
        "waits for a:0: b:3 has an old copy. To accept the loss, send `CLUSTER FAILOVER FORCE` to b:3",
    ),
    (
        "waits-for-data",
        fleet(node(3, info=WAITS), sentinels="abc", groups=[WAITING_GROUP | {"wait-command": "SENTINEL FAILOVER x"}]),
        "`SENTINEL FAILOVER x` to the sentinel a:10",
    ),
    ("replaced-data", fleet(node(3, info={"replaced_files": "replaced-3-1.rdb"})), "may lack, in replaced-3-1"),
    ("replaced-data", fleet(node(3, info={"replaced_files": "a-moved.rdb b-loaded.rdb"})), "started with, in b-loaded"),
    ("replaced-data", fleet(node(3, info={"replaced_file_error": "No space"})), "aside: No space"),
    ("sync-waiting", fleet(node(0, info={"sync_state": "waiting", "sync_reason": "for b:3"})), "no keys: for b:3"),
    ("sync-waiting", fleet(node(0, info={"sync_state": "promoting", "sync_reason": "a vote"})), "no keys: a vote"),
    ("sync-starting", fleet(node(0, info={"sync_state": "starting", "sync_reason": "why"})), "on a:0: why"),
    ("one-copy", fleet(node(0, info=ACTIVE | {"sync_members": "1"})), "only a:0"),
    ("no-member", fleet(node(0, info=ACTIVE)), "b:3 is no member"),
    ("old-release", fleet(node(0, info={"trivet_version": "0.10.0"})), "runs a Trivet older than 0.11"),
    ("slow-member", fleet(node(0, info={"sync_slow_members": "b:3"})), "replica b:3 is slow"),
    ("cannot-vote", fleet(sentinels="abc", groups=[REFUSED_GROUP], without_quorum=["shard"]), "+replconf on b:3"),
    ("lost-voter", fleet(sentinels="abc", records=[LOST_VOTER] * 3), "old is missing, and the sentinel new has"),
    ("open-bus", fleet(node(0, has_open_bus=True)), "bus of a:0"),
    ("no-primary", fleet(dead(1)), "slots 100-199"),
    ("no-primary", fleet(*map(dead, range(6))), "no primary"),
    ("cluster-down", fleet(node(4, cluster={"cluster_state": "fail"})), "from c:4"),
    ("slot-conflict", fleet(node(0, slots="0-101")), "a:0 and b:1 claim the slots 100-101"),
    ("no-quorum", fleet(dead(0), dead(1)), "2 primaries, and can get 1"),
    ("no-quorum", fleet(sentinels="abc", quorum=3, problem="no answer"), "3 sentinels, and can get 2"),
    ("no-quorum", fleet(sentinels="ab", quorum=1, problem="no answer"), "2 sentinels, and can get 1"),
    ("no-quorum", fleet(sentinels="abc", without_quorum=["shard"]), "a:10 reaches too few"),
    ("no-quorum", fleet(*(node(number, flag="nofailover") for number in (3, 4, 5))), "none was found"),
    ("no-quorum", fleet(node(0, info=ACTIVE), node(3, info=ACTIVE)), "synchronous replication needs sentinels"),
    ("disk", fleet(node(3, info={"aof_last_write_status": "err"})), "append-only file failed on b:3"),
    ("server-down", fleet(sentinels="abc", problem="no answer"), "sentinel a:10"),
    ("loading", fleet(node(0, info={"loading": "1"})), "a:0 is loading"),
    ("loading", fleet(node(0, info={"recovery_source": "b:3"})), "copies the newer data of replica b:3"),
    ("no-replica", fleet(dead(3)), "a:0"),
    ("no-replica", fleet(node(3, info={"master_link_status": "down"})), "a:0"),
    ("no-failover", fleet(node(3, flag="nofailover")), "only sentinels"),
    ("no-failover", fleet(node(3, info={"slave_priority": "0"}), sentinels="abc"), "replica-priority"),
    ("no-failover", fleet(dead(0), dead(4)), "no majority"),
    ("not-in-sync", fleet(node(3, info={"master_link_status": "down"})), "b:3 has no link to a:0"),
    ("not-in-sync", fleet(node(3, info={"master_link_error": "unknown command"})), "unknown command"),
    ("lag", fleet(node(3, info={"slave_repl_offset": "0"})), "50.0 MB behind a:0"),
    ("lag", fleet(node(0, info={"slave0": "ip=b,port=3,state=online,offset=1,lag=9"})), "for 9 s"),
    ("open-slots", fleet(node(0, slots="0-99 [7->-1] [150-<-1]")), "slots 7, 150"),
    ("memory", fleet(node(0, info=FULL)), "95 % of maxmemory"),
    ("memory", fleet(node(0, info={"used_memory_rss": "9", "total_system_memory": "10"})), "90 % of the host"),
    ("settings", fleet(node(0, settings={"maxmemory": "9"}), node(3, settings={"maxmemory": "1"})), '"1" on b:3'),
    ("settings", fleet(node(0, settings={"save": "1 1"}), node(1, settings={"save": ""})), 'save is "" on b:1'),
    ("short-history", fleet(node(0, info=history(8, early_deletions=1))), "8 s instead of 3,600 s"),
    ("no-persistence", fleet(node(0, settings={"appendonly": "no", "save": ""})), "a:0"),
    ("one-host", fleet(node(3, host="a")), "host a has all copies of a:0"),
    ("one-host", fleet(node(0, host="127.0.0.2"), node(3, host="::1")), "localhost"),
    ("one-host", fleet(node(0, info={"host_id": "x"}), node(3, info={"host_id": "x"})), "host x has all copies of a:0"),
    ("one-zone", fleet(node(0, info=WEST), node(3, info=WEST), node(1, info=EAST)), "zone west has all copies of a:0"),
    ("unchecked", fleet(evolve(dead(1), is_out_of_reach=True)), "b:1 accepts no connection from here"),
    ("voters-on-one-host", fleet(sentinels="aab"), "host a, too few sentinels"),
    ("voters-on-one-host", fleet(node(1, host="a")), "host a, too few primaries"),
    ("unchecked", fleet(node(0, refused=["CONFIG GET"])), "CONFIG GET"),
]
HARMLESS = {
    "another name of the primary": watched_by({}, {"ip": "name"}, {"ip": "name"}),
    "a restarted primary": watched_by({}, {"runid": "old"}, {"runid": "old"}),
    "enough replicas": fleet(node(0, info={"min_slaves_good_slaves": "2"}, settings=NEEDS_TWO)),
    "as it is": fleet(),
    "equal data": compared(),
    "a late reply": with_clock_ahead(2),
    "valid certificates": fleet(node(0, info={EXPIRY("server"): "2000000", EXPIRY("ca"): "0", SERIAL("ca"): "none"})),
    "sentinels start failovers": fleet(node(3, flag="nofailover"), sentinels="abc"),
    "synchronous": fleet(node(0, info=ACTIVE), node(3, info=ACTIVE), sentinels="abc"),
    "a spare sentinel": fleet(sentinels="abcd", records=[LOST_VOTER | {"missing-voters": ""}]),
    "voters of an ended mode": fleet(sentinels="abc", records=[LOST_VOTER | {"members": ""}]),
    "only one zone": fleet(*(node(number, info=WEST) for number in range(6))),
    "two hosts behind one address": fleet(node(0, info={"host_id": "x"}), node(3, host="a", info={"host_id": "y"})),
    "a full cache": fleet(node(0, info=FULL | {"maxmemory_policy": "allkeys-lru"})),
    "buffers of replicas": fleet(node(0, info=FULL | {"mem_not_counted_for_evict": "20"})),
    "a larger shard": fleet(node(0, settings={"maxmemory": "9"}), node(1, settings={"maxmemory": "1"})),
    "a new node": fleet(NodeSample(Address("d", 6), {"role": "master", "master_replid": "new"}, slots=0)),
}


@pytest.mark.parametrize(("rule", "sample", "text"), FAULTS)
def test_a_rule_names_its_fault(rule: str, sample: FleetSample, text: str) -> None:
    (problem,) = (finding.problem for finding in check(sample) if finding.rule.name == rule)
    assert text in problem
    assert len(check(sample, [rule])) == len(check(sample)) - 1


@pytest.mark.parametrize("name", HARMLESS)
def test_a_healthy_cluster_has_no_findings(name: str) -> None:
    assert check(HARMLESS[name]) == []


@pytest.mark.parametrize(
    ("counts", "offsets", "proof"),
    [
        ((6, 5, 6), (0, 0, 0), "5 keys, but its primary has 6"),
        ((1000, 5, 1005), (0, 200, 500), "5 keys, but its primary has 1,005"),
        ((5, 1005, 5), (0, 200, 500), "1,005 keys, but its primary has 5"),
        ((5, 5, 5), (0, 0, 0), None),
        pytest.param((1005, 5, 1005), (50, 0, 50), None, id="the replica lags"),
        pytest.param((5, 1005, 5), (0, 30_000, 30_020), None, id="keys have come and gone"),
        pytest.param((1005, 1005, 0), (0, 0, 20), None, id="FLUSHALL"),
        pytest.param((5, 5, 1005), (0, 0, 90), None, id="a slot has arrived"),
    ],
)
def test_numbers_of_keys_prove_only_what_writes_cannot_explain(counts, offsets, proof) -> None:
    fields = ((0, "master_repl_offset"), (3, "slave_repl_offset"), (0, "master_repl_offset"))
    infos = [
        node(number, info={"db0": f"keys={count}", field: str(offset)}).info
        for (number, field), count, offset in zip(fields, counts, offsets, strict=True)
    ]
    assert proven_difference(*infos) == proof
    assert proven_difference(*infos[:2], {**infos[2], "loading": "1"}) is None


def without_cluster(sample: FleetSample) -> FleetSample:
    return evolve(sample, nodes=[evolve(each, cluster={}, slots=None, view=None) for each in sample.nodes])


ON_ONE_MACHINE = [node(number, info={"host_id": "x"}) for number in range(6)]
IN_ONE_ZONE = fleet(node(0, info=WEST), node(3, info=WEST), node(1, info=EAST))


@pytest.mark.parametrize(
    ("rule", "sample", "remedy"),
    [
        ("one-host", fleet(node(3, host="a")), "--spread"),
        ("one-host", without_cluster(fleet(node(3, host="a"))), "REPLICAOF"),
        ("one-host", fleet(*ON_ONE_MACHINE), "--ignore one-host"),
        ("one-host", fleet(*ON_ONE_MACHINE, dead(4)), "--ignore one-host"),
        ("one-host", without_cluster(fleet(*ON_ONE_MACHINE)), "--ignore one-host"),
        ("one-zone", IN_ONE_ZONE, "--spread"),
        ("one-zone", without_cluster(IN_ONE_ZONE), "REPLICAOF"),
    ],
)
def test_the_advice_to_separate_copies_fits_the_nodes(rule: str, sample: FleetSample, remedy: str) -> None:
    findings = [finding for finding in check(sample) if finding.rule.name == rule]
    advice = findings_view(findings).rows[0][-1]
    assert [each for each in ("--spread", "REPLICAOF", "--ignore one-host") if each in advice] == [remedy]
    assert document(findings)["findings"][0]["advice"] == advice


def test_a_young_history_and_one_that_has_grown_again_are_not_short():
    assert not check(fleet(node(0, info=history(8, early_deletions=0)), node(1, info=history(3600, early_deletions=2))))


def test_each_rule_is_tested_and_documented() -> None:
    assert {rule.name for rule in RULES} == {name for name, _, _ in FAULTS}
    page = (Path(__file__).resolve().parents[4] / "docs/specification/tools.md").read_text()
    assert [rule.name for rule in RULES if f"| `{rule.name}` | {rule.severity} |" not in page] == []


def test_a_test_follows_the_advice_of_each_rule() -> None:
    tests = Path(__file__).resolve().parents[3]
    names = ("simulation/test_advice", "processes/deploy/admin/test_advice", "processes/deploy/admin/test_three_hosts")
    source = "".join((tests / f"{name}.py").read_text() for name in (*names, "releases/test_old_servers"))
    # Both functions fail unless the rule finds a problem, and the problem ends.
    followed = re.findall(r'\b(?:advised|follow_advice)\([^,]+,\s+"([a-z-]+)"', source)
    assert set(followed) == {rule.name for rule in RULES}


def replica(number: int, **changes: Any) -> NodeSample:
    return node(number, view=evolve(node(number, **changes).view, primary_id=str(number % 3)))


def without_last_shard(*changed: NodeSample, flag: str = "fail", **first_sentinel: Any) -> FleetSample:
    """`flag` is what the first node says about the replica of that shard."""
    known = [node(0).view, node(1).view, node(2, flag="fail").view, replica(5, flag=flag).view]
    first = node(0, known=known, info=ACTIVE | {"shard_id": "1234", "sync_record_id": "r"})
    first_sentinel.setdefault("records", [LOST_VOTER])
    return fleet(first, dead(2), replica(3), replica(4), dead(5), *changed, sentinels="abc", **first_sentinel)


UNKNOWN_SHARD = LOST_MAJORITY | {"name": "my-cluster-12", "non-voters": ""}
MAY_RECOVER = {
    "its replica answers": without_last_shard(replica(5), groups=[WAITING_GROUP]),
    "its replica loads": without_last_shard(node(5, view=None, info={"loading": "1"})),
    "its replica refuses the login": without_last_shard(evolve(dead(5), problem="WRONGPASS")),
    "others reach its replica": without_last_shard(flag="slave"),
    "its replica has just taken over": without_last_shard(
        evolve(node(2), address=node(5).address, view=evolve(node(2).view, id="5")), groups=[WAITING_GROUP]
    ),
    "another shard needs a failover": without_last_shard(dead(1)),
    "another shard waits": without_last_shard(node(1, info={"sync_state": "waiting"})),
    "the voters need a reset": without_last_shard(records=[LOST_MAJORITY]),
    "the voters are down": without_last_shard(records=[LOST_MAJORITY | {"non-voters": ""}]),
    "new sentinels know nothing yet": without_last_shard(records=[UNKNOWN_SHARD]),
}


@pytest.mark.parametrize("name", MAY_RECOVER)
def test_no_shard_is_given_up_while_data_can_be_saved(name: str) -> None:
    assert "give-up-shard" not in str(document(check(MAY_RECOVER[name], ["lost-majority"])))


def test_a_shard_without_nodes_is_given_up_although_it_has_no_voters() -> None:
    sample = without_last_shard(records=[LOST_VOTER, UNKNOWN_SHARD | {"id": "lost"}])
    assert "`trivet cluster give-up-shard 2 a:0`" in check(sample)[0].advice


def test_new_sentinels_get_the_shards_that_they_lack() -> None:
    sample = without_last_shard(records=[UNKNOWN_SHARD])
    assert "`sentinel cluster-shard my-cluster 1234 a 0`" in check(sample)[0].advice


def test_a_failover_counts_once_for_all_its_witnesses() -> None:
    first, back, again = Failover(10, "a", "b"), Failover(20, "b", "a"), Failover(30, "a", "b")
    assert merge([first, back, again, evolve(first, time_ms=11)]) == [again, back, first]
    first = evolve(first, epoch="epoch 7")
    assert merge([first, back, evolve(first, time_ms=99)]) == [back, first]


def test_the_replica_that_a_restarted_primary_copies_is_no_problem_of_its_own():
    sample = fleet(node(0, info={"recovery_source": "b:3"}), node(3, info={"master_link_status": "down"}))
    assert [finding.rule.name for finding in check(sample)] == ["loading"]


def test_a_replica_that_keeps_its_data_does_not_hide_the_advice_for_another_wait():
    kept = {"waits_for": "b:1", "wait_reason": "c:4 has other data", "wait_command": "REPLICAOF b 1"}
    diverged = [node(1, info={"waiting_replica": "ip=c,port=4"}), node(4, info=kept)]

    def advice(*changed):
        return {each.advice for each in check(fleet(*changed)) if each.rule.name == "waits-for-data"}.pop()

    assert "Start the missing node" not in advice(*diverged)
    both = advice(*diverged, dead(0), node(3, info=WAITS))
    assert "Start the missing node" in both
    assert "have different data" in both


DOWN = {"cluster_state": "fail"}
CUT_OFF = {"master_link_status": "down"}
WAITING = ACTIVE | {"sync_state": "waiting"}
ALONE = ACTIVE | {"sync_members": "1"}
# For each rule: a sample in which all its servers run, and one in which a start helps.
STARTS = {
    "cluster-down": (fleet(*(node(n, cluster=DOWN) for n in range(6))), fleet(dead(0), node(1, cluster=DOWN))),
    "sync-waiting": (fleet(node(0, info=WAITING), sentinels="abc"), fleet(node(0, info=WAITING))),
    "no-quorum": (fleet(sentinels="abc", without_quorum=["shard"]), fleet(node(0, info=ACTIVE))),
    "no-primary": (fleet(node(0, slots="0-50")), fleet(dead(0))),
    "no-replica": (fleet(node(3, info=CUT_OFF)), fleet(dead(3))),
    "one-copy": (fleet(node(0, info=ALONE)), fleet(node(0, info=ALONE), dead(3))),
    "writes-refused": (
        fleet(node(0, info={"min_slaves_good_slaves": "0"}, settings={"min-replicas-to-write": "1"})),
        fleet(node(0, info={"min_slaves_good_slaves": "0"}, settings={"min-replicas-to-write": "1"}), dead(3)),
    ),
    "server-down": (fleet(evolve(dead(3), problem="WRONGPASS")), fleet(dead(3))),
}


@pytest.mark.parametrize("rule", STARTS)
def test_only_a_server_that_may_be_down_is_to_be_started(rule: str) -> None:
    advices = [next(each.advice for each in check(sample) if each.rule.name == rule) for sample in STARTS[rule]]
    assert [bool(re.search(r"\b[Ss]tart\b", advice)) for advice in advices] == [False, True]


def test_a_cluster_that_is_down_although_all_nodes_run_may_have_different_secrets() -> None:
    assert "cluster-secret" in check(STARTS["cluster-down"][0])[0].advice


def voting_nodes(*changed: NodeSample, hosts: str = "abcbca") -> FleetSample:
    info = ACTIVE | {"sync_voter_kind": "nodes", "sync_voters": "5"}
    nodes = [node(number, info=info | {"host_id": host}) for number, host in enumerate(hosts)]
    return fleet(*nodes, *changed)


def test_a_cluster_whose_nodes_vote_needs_no_sentinels() -> None:
    assert check(voting_nodes()) == []
    assert "no-quorum" not in [each.rule.name for each in check(voting_nodes(dead(0), dead(1)))]
    findings = {each.rule.name: each for each in check(voting_nodes(*map(dead, range(4))))}
    assert findings["no-quorum"].problem == "a failover needs the votes of 3 nodes, and can get 2"
    assert "FAILOVER ACCEPT-LOSS" in findings["no-primary"].advice
    assert not any("sentinel" in each.advice for each in findings.values())


def test_nodes_that_vote_need_three_hosts() -> None:
    assert [each.rule.name for each in check(voting_nodes(hosts="xxxyyy"))] == ["voters-on-one-host"]
