"""Monitoring a cluster: CLUSTER SHARDS from our nodes and from Redis, and how changes there affect the groups."""

from typing import Any

import pytest

from tests.support.sentinel_harness import MY_ID, SentinelHarness
from trivet_sentinel.machine import clusters
from trivet_sentinel.machine.events import Effect, LinkLost, LogLine, Transmit
from trivet_sentinel.machine.state import Group, Settings
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply

SEED = Address("10.2.0.1", 7000)
# The reply to CLUSTER SHARD-IDS. The nodes of the first shard have odd numbers.
SHARD_IDS = [part for n in range(1, 10) for part in (f"id-10.2.0.{n}".encode(), (str(2 - n % 2) * 40).encode())]


def node(host: str, role: str, node_id: str = "", health: str = "online") -> list[Any]:
    """Return the fields of one node in a CLUSTER SHARDS reply."""
    fields = {"id": node_id or f"id-{host}", "port": 7000, "ip": host, "endpoint": host, "role": role, "health": health}
    return [part.encode() if isinstance(part, str) else part for pair in fields.items() for part in pair]


def shard(slots: list[int], nodes: list[list[Any]]) -> list[Any]:
    """Return one shard of a CLUSTER SHARDS reply."""
    return [b"slots", slots, b"nodes", nodes]


def two_shards() -> list[Any]:
    """Return a cluster of two shards with a replica each."""
    return [
        shard([8000, 16383], [node("10.2.0.2", "master"), node("10.2.0.4", "replica")]),
        shard([0, 7999], [node("10.2.0.1", "master"), node("10.2.0.3", "replica")]),
    ]


def is_request_for_shards(effect: Effect) -> bool:
    return isinstance(effect, Transmit) and effect.arguments == ("CLUSTER", "SHARDS")


class ClusterHarness(SentinelHarness):
    """A harness that monitors the cluster `c`. Its nodes return `account` for CLUSTER SHARDS."""

    def __init__(self, account: list[Any] | None = None, epoch: int = 1, shard_ids: Any = SHARD_IDS) -> None:
        super().__init__()
        self.shard_ids = shard_ids
        del self.sentinel.groups["m"]
        self.cluster = clusters.add_cluster(self.sentinel, "c", SEED, Settings(2, down_after_ms=1000))
        self.account: Any = two_shards() if account is None else account
        self.cluster_epoch = epoch
        for host, role in (
            ("10.2.0.1", "master"),
            ("10.2.0.2", "master"),
            ("10.2.0.3", "slave"),
            ("10.2.0.4", "slave"),
        ):
            self.info[host] = {"role": role, "run_id": host, "master_link_status": "up"}
        for host, primary in (("10.2.0.3", "10.2.0.1"), ("10.2.0.4", "10.2.0.2")):
            self.info[host] |= {"master_host": primary, "master_port": "7000"}
        self.sentinel.wake_at(self.now_ms)
        self.run(3000)

    @property
    def first(self) -> Group:
        """The group of the first shard."""
        return self.sentinel.groups["c-11111111"]


def test_each_shard_becomes_a_group_named_by_its_id() -> None:
    harness = ClusterHarness()
    assert set(harness.sentinel.groups) == {"c-11111111", "c-22222222"}
    group = harness.sentinel.groups["c-11111111"]
    assert group.primary.address == SEED
    assert list(group.replicas) == [Address("10.2.0.3", 7000)]
    assert group.settings.down_after_ms == 1000
    assert harness.command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "c-22222222") == ["10.2.0.2", "7000"]
    assert harness.event_count("+monitor master c-11111111 10.2.0.1 7000 quorum 2") == 1


def test_without_ids_the_first_slot_names_a_shard() -> None:
    """The nodes of Redis do not tell the IDs."""
    harness = ClusterHarness(shard_ids=ErrorReply("ERR unknown subcommand 'SHARD-IDS'. Try CLUSTER HELP."))
    assert set(harness.sentinel.groups) == {"c-00000000", "c-00001f40"}


@pytest.mark.long
def test_replicas_may_follow_the_tls_port_of_their_primary() -> None:
    account = two_shards()
    for listed in account:
        for fields in listed[3]:
            fields += [b"tls-port", 7100]
    harness = ClusterHarness(account)
    follower = {"master_host": "10.2.0.1", "master_port": "7100", "master_replid": "a" * 40}
    harness.info["10.2.0.1"]["master_replid"] = "a" * 40
    harness.info["10.2.0.3"] |= follower
    harness.run(30_000)
    [replica] = harness.first.replicas.values()
    reattached = harness.event_count("+fix-slave-config slave 10.2.0.3")
    assert replica.primary_port == 7100
    harness.run(30_000)
    assert harness.event_count("+fix-slave-config slave 10.2.0.3") == reattached


def test_the_clusters_epoch_becomes_ours() -> None:
    harness = ClusterHarness(epoch=12)
    assert harness.sentinel.current_epoch == 12


def test_shards_without_slots_and_error_replies_are_ignored() -> None:
    harness = ClusterHarness([*two_shards(), shard([], [node("10.2.0.9", "master")])])
    assert set(harness.sentinel.groups) == {"c-11111111", "c-22222222"}
    harness.account = ErrorReply("ERR cluster support disabled")
    harness.run(5000)
    assert set(harness.sentinel.groups) == {"c-11111111", "c-22222222"}


def test_new_replicas_join_and_those_that_left_go_after_a_few_accounts() -> None:
    harness = ClusterHarness()
    harness.account[1] = shard([0, 7999], [node("10.2.0.1", "master"), node("10.2.0.5", "replica")])
    harness.run(2500)
    assert set(harness.first.replicas) == {Address("10.2.0.5", 7000), Address("10.2.0.3", 7000)}
    harness.run(8000)
    assert set(harness.first.replicas) == {Address("10.2.0.5", 7000)}


def test_the_former_address_of_a_replica_is_forgotten() -> None:
    harness = ClusterHarness()
    harness.account[1] = shard([0, 7999], [node("10.2.0.1", "master"), node("10.2.0.5", "replica", "id-10.2.0.3")])
    harness.run(10_500)
    assert set(harness.first.replicas) == {Address("10.2.0.5", 7000)}


def test_a_shard_is_forgotten_only_when_all_its_slots_are_known_to_be_elsewhere() -> None:
    harness = ClusterHarness()
    harness.account = [two_shards()[0]]
    harness.run(20_000)
    assert "c-11111111" in harness.sentinel.groups
    harness.account = [shard([0, 16383], [node("10.2.0.2", "master")])]
    harness.run(12_000)
    assert set(harness.sentinel.groups) == {"c-22222222"}


def moved_account() -> list[Any]:
    """Return the cluster after the first shard's replica has taken over without our sentinel."""
    account = two_shards()
    account[1] = shard([0, 7999], [node("10.2.0.1", "replica"), node("10.2.0.3", "master")])
    return account


def test_a_takeover_without_us_is_followed_when_both_nodes_confirm_it() -> None:
    harness = ClusterHarness()
    harness.account = moved_account()
    harness.run(5000)
    assert harness.first.primary.address == SEED
    harness.info["10.2.0.1"], harness.info["10.2.0.3"] = harness.info["10.2.0.3"], harness.info["10.2.0.1"]
    harness.run(4000)
    assert harness.first.primary.address == Address("10.2.0.3", 7000)


def test_an_old_account_does_not_bring_back_a_primary_that_was_replaced() -> None:
    harness = ClusterHarness()
    harness.info["10.2.0.3"] = harness.info["10.2.0.1"]
    harness.account = moved_account()
    harness.run(5000)
    assert harness.first.primary.address == SEED


def test_another_node_is_asked_when_the_first_one_dies() -> None:
    harness = ClusterHarness()
    first = harness.cluster.link
    assert first is not None
    harness.dead.add(first.address.host)
    harness.step(LinkLost(first.id, "reset"))
    harness.run(3000)
    second = harness.cluster.link
    assert second is not None and second is not first
    assert ("CLUSTER", "SHARDS") in harness.sent(second, "CLUSTER")


def test_another_node_is_asked_if_one_refuses() -> None:
    """Each node has users of its own."""
    harness = ClusterHarness()
    harness.refusing = {SEED.host}
    harness.account = two_shards()
    harness.account[0][3].append(node("10.2.0.6", "replica"))
    harness.run(10_000)
    assert Address("10.2.0.6", 7000) in harness.sentinel.groups["c-22222222"].replicas
    refusals = [effect for effect in harness.effects if isinstance(effect, LogLine)]
    assert [f"{SEED} refuses CLUSTER SHARDS for cluster c: NOPERM" in line.text for line in refusals] == [True]


def test_the_shards_of_a_loading_node_are_not_used() -> None:
    """They may be those from before its restart."""
    harness = ClusterHarness()
    harness.loading = {f"10.2.0.{number}" for number in range(1, 5)}
    harness.account = two_shards()
    harness.account[0][3].append(node("10.2.0.6", "replica"))
    replicas = harness.sentinel.groups["c-22222222"].replicas
    harness.run(5000)
    assert Address("10.2.0.6", 7000) not in replicas
    harness.loading = set()
    harness.run(5000)
    assert Address("10.2.0.6", 7000) in replicas


def test_nodes_that_all_refuse_are_not_asked_more_often() -> None:
    harness = ClusterHarness()
    harness.refusing = {f"10.2.0.{number}" for number in range(1, 5)}
    harness.effects.clear()
    harness.run(10 * clusters.POLL_PERIOD_MS)
    asked = [effect.link_id for effect in harness.effects if is_request_for_shards(effect)]
    assert len(asked) <= 11
    assert len(set(asked)) == 4


def test_the_replica_of_a_shard_takes_over_with_the_epoch_of_the_election() -> None:
    harness = ClusterHarness(epoch=5)
    group = harness.group = harness.first
    for number, run_id in enumerate(("b" * 40, "d" * 40)):
        harness.add_peer(run_id, f"10.1.0.{number}")
        harness.verdicts[f"10.1.0.{number}"] = [1, MY_ID.encode(), 6]
    replica = group.replicas[Address("10.2.0.3", 7000)]
    harness.run(1000)
    harness.dead.add(SEED.host)
    harness.step(LinkLost(group.primary.link.id, "reset"))
    harness.run(1500)
    assert ("CLUSTER", "FAILOVER", "TAKEOVER", "6") in harness.sent(replica.link, "CLUSTER")
    harness.info["10.2.0.3"] = {"role": "master"}
    harness.run(200)
    assert group.primary is replica
    assert harness.sent(replica.link, "SLAVEOF") == []


def test_takeover_is_sent_without_an_epoch_if_the_node_refuses_one() -> None:
    harness = ClusterHarness()
    group = harness.first
    replica = group.replicas[Address("10.2.0.3", 7000)]
    harness.takeover_reply = ErrorReply("ERR unknown subcommand or wrong number of arguments for 'FAILOVER'.")
    harness.dead.add(group.primary.address.host)
    harness.step(LinkLost(group.primary.link.id, "reset"))
    assert harness.command("SENTINEL", "FAILOVER", group.name) == "OK"
    harness.run(3000)
    takeovers = [sent for sent in harness.sent(replica.link, "CLUSTER") if "TAKEOVER" in sent]
    assert takeovers[:2] == [("CLUSTER", "FAILOVER", "TAKEOVER", "2"), ("CLUSTER", "FAILOVER", "TAKEOVER")]


def test_options_of_a_cluster_are_those_of_its_shards() -> None:
    harness = ClusterHarness()
    assert harness.command("SENTINEL", "SET", "c", "down-after-milliseconds", "700") == "OK"
    assert {group.settings.down_after_ms for group in harness.sentinel.groups.values()} == {700}
    assert harness.command("SENTINEL", "SET", "c-11111111", "down-after-milliseconds", "900") == "OK"
    assert harness.sentinel.groups["c-22222222"].settings.down_after_ms == 700
    assert harness.command("SENTINEL", "REMOVE", "c") == "OK"
    assert not harness.sentinel.groups and not harness.sentinel.clusters
