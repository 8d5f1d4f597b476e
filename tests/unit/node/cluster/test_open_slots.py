"""Slots that move key by key: CLUSTER SETSLOT, ASKING and the redirections. Error texts are those of redis-server."""

from random import Random

import pytest

from tests.support.cluster_machines import NODE_TIMEOUT_MS, MachineCluster, MachineNode
from tests.support.cluster_node import OTHER_ID, REPLICA_ID, SLOT_OF_A, SLOT_OF_B, TestClusterNode
from trivet_node.cluster import open_slots, slot_migration
from trivet_node.cluster.claims.ownership import accept_claim, outdated_slots
from trivet_node.cluster.config_file import ConfigFileError, decode_config, encode_config
from trivet_node.cluster.nodes import REPLICA
from trivet_node.cluster.open_slots import format_marks
from trivet_node.cluster.options import ClusterOptions
from trivet_node.cluster.slots import range_of_slots
from trivet_node.server import cluster

ASK = f"ASK {SLOT_OF_A} 10.0.0.2:7002"
MOVED = f"MOVED {SLOT_OF_B} 10.0.0.2:7002"
TRY_AGAIN = "TRYAGAIN Multiple keys request during rehashing of slot"


@pytest.fixture
def node() -> TestClusterNode:
    """A node that owns the slots from 8192 on, `a` among them. The other primary owns the rest, `b` among them."""
    node = TestClusterNode()
    node.assign_slots(range_of_slots(8192, 16383), range_of_slots(0, 8191))
    return node


@pytest.fixture
def source(node: TestClusterNode) -> TestClusterNode:
    """It has the key `a` and moves its slot to the other primary."""
    node.run("SET a 1")
    assert node.run(f"CLUSTER SETSLOT {SLOT_OF_A} MIGRATING {OTHER_ID}") == b"OK"
    return node


@pytest.fixture
def target(node: TestClusterNode) -> TestClusterNode:
    """It takes the slot of `b` over from the other primary."""
    assert node.run(f"CLUSTER SETSLOT {SLOT_OF_B} IMPORTING {OTHER_ID}") == b"OK"
    return node


def own_line(node: TestClusterNode) -> str:
    return next(line for line in node.run("CLUSTER NODES").decode().splitlines() if "myself" in line)


def test_setslot_refuses_as_redis_does(node: TestClusterNode) -> None:
    node.add_node(REPLICA_ID, REPLICA, 7003)
    node.run("SET a 1")
    unknown = "d" * 40
    for request, error in (
        ("x STABLE", "ERR Invalid or out of range slot"),
        ("16384 STABLE", "ERR Invalid or out of range slot"),
        (f"1 MIGRATING {OTHER_ID}", "ERR I'm not the owner of hash slot 1"),
        (f"9000 IMPORTING {OTHER_ID}", "ERR I'm already the owner of hash slot 9000"),
        (f"9000 MIGRATING {unknown}", f"ERR I don't know about node {unknown}"),
        (f"1 IMPORTING {unknown}", f"ERR I don't know about node {unknown}"),
        (f"1 NODE {unknown}", f"ERR Unknown node {unknown}"),
        (f"9000 MIGRATING {REPLICA_ID}", "ERR Target node is not a master"),
        (f"1 IMPORTING {REPLICA_ID}", "ERR Target node is not a master"),
        (f"1 NODE {REPLICA_ID}", "ERR Target node is not a master"),
        (
            f"{SLOT_OF_A} NODE {OTHER_ID}",
            f"ERR Can't assign hashslot {SLOT_OF_A} to a different node while I still hold keys for this hash slot.",
        ),
        ("1 STABLE x", "ERR Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP"),
        ("1 IMPORTING", "ERR Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP"),
        ("1 x", "ERR Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP"),
    ):
        assert node.run(f"CLUSTER SETSLOT {request}") == error


def test_only_primaries_move_slots(node: TestClusterNode) -> None:
    node.assign_slots(0, range_of_slots(0, 16383))
    assert node.run(f"CLUSTER REPLICATE {OTHER_ID}") == b"OK"
    assert node.run("CLUSTER SETSLOT x STABLE") == "ERR Please use SETSLOT only with masters."


def test_missing_keys_of_a_migrating_slot_are_asked_at_the_target(source: TestClusterNode) -> None:
    assert source.run("GET a") == b"1"
    assert source.run("SET a 2") == b"OK"
    assert source.run("GET {a}b") == ASK
    assert source.run("SET {a}b 1") == ASK
    assert source.run("DEL {a}b {a}c") == ASK
    assert source.run("MGET a {a}b") == TRY_AGAIN
    assert source.run("GET {x}") is None, "other slots stay as they are"
    source.run(f"CLUSTER SETSLOT {SLOT_OF_A} STABLE")
    assert source.run("GET {a}b") is None


def test_a_key_that_expires_while_its_slot_moves_is_missing(source: TestClusterNode) -> None:
    source.run("PEXPIRE a 10")
    source.server.keyspace.now_ms += 11
    assert source.run("GET a") == ASK


def test_an_importing_node_serves_one_request_after_asking(target: TestClusterNode) -> None:
    assert target.run("SET b 1") == MOVED
    assert target.run("ASKING") == b"OK"
    assert target.run("SET b 1") == b"OK"
    assert target.run("GET b") == MOVED, "ASKING is over"
    for other in ("GET a", "PING", "SET a", "NOSUCH"):
        target.run("ASKING")
        target.run(other)
        assert target.run("GET b") == MOVED
    target.run("ASKING")
    target.run("ASKING")
    assert target.run("MGET b b") == [b"1", b"1"]
    target.run("ASKING")
    assert target.run("MGET b {b}c") == TRY_AGAIN


def test_asking_counts_for_a_whole_transaction(target: TestClusterNode) -> None:
    assert target.first.run_all("ASKING\nMULTI\nSET b 1\nGET b\nEXEC") == [
        b"OK",
        b"OK",
        b"QUEUED",
        b"QUEUED",
        [b"OK", b"1"],
    ]
    assert target.run("GET b") == MOVED


def test_a_transaction_sees_all_of_its_keys_or_none(source: TestClusterNode) -> None:
    assert source.first.run_all("MULTI\nGET a\nINCR a\nEXEC") == [b"OK", b"QUEUED", b"QUEUED", [b"1", 2]]
    assert source.first.run_all("MULTI\nGET a\nGET {a}b") == [b"OK", b"QUEUED", ASK]
    assert str(source.run("EXEC")).startswith("EXECABORT")
    source.first.run_all("MULTI\nGET a")
    other = source.connect()
    other.run("DEL a")
    assert source.run("EXEC") == ASK, "the key has moved since MULTI"


def test_scripts_use_the_keys_that_are_here(source: TestClusterNode, node: TestClusterNode) -> None:
    script = "return redis.call('GET', KEYS[1])"
    assert node.call("EVAL", script, 1, "a") == b"1"
    assert node.call("EVAL", script, 1, "{a}b") == ASK
    assert node.call("EVAL", script, 2, "a", "{a}b") == TRY_AGAIN
    undeclared = node.call("EVAL", "return redis.call('SET', '{a}b', 1)", 1, "a")
    assert "Script attempted to access a non local key in a cluster node" in str(undeclared)
    node.run(f"CLUSTER SETSLOT {SLOT_OF_B} IMPORTING {OTHER_ID}")
    node.run("ASKING")
    assert node.call("EVAL", "return redis.call('SET', KEYS[1], 1)", 1, "b") == b"OK"


def test_restored_keys_need_no_asking(target: TestClusterNode) -> None:
    payload = target.first.run_all("SET a 1\nDUMP a")[1]
    assert target.call("RESTORE", "b", 0, payload) == MOVED
    assert target.call("RESTORE-ASKING", "b", 0, payload) == b"OK"
    assert target.run(f"CLUSTER COUNTKEYSINSLOT {SLOT_OF_B}") == 1
    assert target.run(f"CLUSTER GETKEYSINSLOT {SLOT_OF_B} 10") == [b"b"]


def test_migrate_runs_on_both_sides(source: TestClusterNode) -> None:
    assert source.run("MIGRATE 127.0.0.1 1 {a}b 0 10") == b"NOKEY"
    assert source.run("MIGRATE 127.0.0.1 1 b 0 10") == MOVED
    source.run(f"CLUSTER SETSLOT {SLOT_OF_B} IMPORTING {OTHER_ID}")
    assert source.run("MIGRATE 127.0.0.1 1 b 0 10") == b"NOKEY"


def test_clients_blocked_on_a_moving_slot_wait_until_it_has_moved(node: TestClusterNode) -> None:
    waiting = node.connect()
    waiting.send_request("BLPOP", "a", "0")
    node.run(f"CLUSTER SETSLOT {SLOT_OF_A} MIGRATING {OTHER_ID}")
    node.tick(100)
    assert waiting.read_bytes() == b""
    node.run(f"CLUSTER SETSLOT {SLOT_OF_A} NODE {OTHER_ID}")
    node.tick(100)
    assert waiting.read() == [f"MOVED {SLOT_OF_A} 10.0.0.2:7002"]


def test_clients_may_block_on_an_imported_slot(target: TestClusterNode) -> None:
    waiting = target.connect()
    waiting.run("ASKING")
    waiting.send_request("BLPOP", "b", "0")
    target.tick(100)
    assert waiting.read_bytes() == b""
    target.first.run_all("ASKING\nRPUSH b x")
    assert waiting.read() == [[b"b", b"x"]]


def test_the_new_owner_takes_a_new_epoch(target: TestClusterNode) -> None:
    target.other.config_epoch = 7
    assert target.run(f"CLUSTER SETSLOT {SLOT_OF_B} NODE {target.state.myself.id}") == b"OK"
    assert target.state.myself.config_epoch == 8
    assert target.run("SET b 1") == b"OK"
    assert "[" not in own_line(target)


def test_the_new_owner_takes_a_new_epoch_after_the_handover_of_other_slots(target: TestClusterNode) -> None:
    target.other.config_epoch = 7
    before = target.state.myself.config_epoch
    slot_migration.set_handing_over(target.state, True)
    assert target.run(f"CLUSTER SETSLOT {SLOT_OF_B} NODE {target.state.myself.id}") == b"OK"
    assert target.state.myself.config_epoch == before
    slot_migration.set_handing_over(target.state, False)
    cluster.commit(target.server)
    assert target.state.myself.config_epoch > 7


def test_the_old_owner_closes_the_slot_when_it_is_empty(source: TestClusterNode) -> None:
    source.run("DEL a")
    assert source.run(f"CLUSTER SETSLOT {SLOT_OF_A} NODE {OTHER_ID}") == b"OK"
    assert source.run("GET a") == f"MOVED {SLOT_OF_A} 10.0.0.2:7002"
    assert "[" not in own_line(source)
    assert outdated_slots(source.state) == range_of_slots(SLOT_OF_A, SLOT_OF_A), "an old snapshot still has its keys"


def test_a_primary_without_slots_becomes_a_replica_of_the_new_owner(node: TestClusterNode) -> None:
    node.assign_slots(range_of_slots(9000, 9000), range_of_slots(0, 16383))
    node.assign_slots(range_of_slots(9000, 9000), 0)
    node.run("CONFIG SET cluster-allow-replica-migration no")
    assert node.run(f"CLUSTER SETSLOT 9000 NODE {OTHER_ID}") == b"OK"
    assert node.state.myself.is_primary()
    node.run("CONFIG SET cluster-allow-replica-migration yes")
    node.assign_slots(range_of_slots(9000, 9000), 0)
    assert node.run(f"CLUSTER SETSLOT 9000 NODE {OTHER_ID}") == b"OK"
    assert node.state.myself.primary_id == OTHER_ID


def test_open_slots_are_marked_and_survive_a_restart(source: TestClusterNode) -> None:
    source.run(f"CLUSTER SETSLOT {SLOT_OF_B} IMPORTING {OTHER_ID}")
    marks = f"[{SLOT_OF_B}-<-{OTHER_ID}] [{SLOT_OF_A}->-{OTHER_ID}]"
    assert own_line(source).endswith(f" connected 8192-16383 {marks}")
    saved = encode_config(source.state)
    assert marks in saved
    state = decode_config(saved, ClusterOptions(), Random(1))
    assert [(slot, node.id) for slot, node in state.table.migrating.items()] == [(SLOT_OF_A, OTHER_ID)]
    assert [(slot, node.id) for slot, node in state.table.importing.items()] == [(SLOT_OF_B, OTHER_ID)]
    for broken in ("[x->-" + OTHER_ID, f"[1->-{'e' * 40}]", "[1]", "[1-2->-" + OTHER_ID + "]"):
        with pytest.raises(ConfigFileError):
            decode_config(saved.replace(marks, broken), ClusterOptions(), Random(1))


def test_a_forgotten_node_closes_its_open_slots(source: TestClusterNode) -> None:
    source.run(f"CLUSTER FORGET {OTHER_ID}")
    assert "[" not in own_line(source)


def test_claims_on_an_imported_slot_wait_for_the_operator(target: TestClusterNode) -> None:
    third = target.add_node("e" * 40, 2, 7004)
    claimed = range_of_slots(SLOT_OF_B, SLOT_OF_B)
    accept_claim(target.state, third, 9, claimed)
    assert target.state.table.owners[SLOT_OF_B] is target.other
    third.shard_id = target.other.shard_id
    accept_claim(target.state, third, 9, claimed)
    assert target.state.table.owners[SLOT_OF_B] is third, "it has replaced the old owner"
    assert target.state.table.importing[SLOT_OF_B] is third


def test_a_slot_that_its_owner_gave_up_needs_no_newer_epoch(node: TestClusterNode) -> None:
    third = node.add_node("e" * 40, 2, 7004)
    node.other.config_epoch = 9
    slot = range_of_slots(100, 100)
    accept_claim(node.state, third, 3, slot)
    assert node.state.table.owners[100] is node.other
    accept_claim(node.state, node.other, 8, node.other.slots & ~slot)
    accept_claim(node.state, third, 3, slot)
    assert node.state.table.owners[100] is node.other, "an old message proves nothing"
    accept_claim(node.state, node.other, 9, node.other.slots & ~slot)
    assert node.state.table.owners[100] is node.other
    accept_claim(node.state, third, 3, slot)
    assert node.state.table.owners[100] is third


def test_the_keys_of_a_slot_that_another_node_takes_are_deleted(source: TestClusterNode) -> None:
    accept_claim(source.state, source.other, 9, source.other.slots | range_of_slots(SLOT_OF_A, SLOT_OF_A))
    cluster.commit(source.server)
    assert source.run("DBSIZE") == 0
    assert "[" not in own_line(source)


class MovingSlot:
    """A slot that moves from the first shard to the second one. Each has a replica."""

    def __init__(self) -> None:
        self.cluster = MachineCluster(3, 1, no_failover=False)
        self.source, self.target, _, self.source_replica, self.target_replica, _ = self.cluster.nodes
        self.slot = 7
        source_id, target_id = self.source.state.myself.id, self.target.state.myself.id
        self.target.command(lambda state: open_slots.start_importing(state, self.slot, source_id))
        self.source.command(lambda state: open_slots.start_migrating(state, self.slot, target_id))
        self.cluster.run(5)

    def fail_over(self, primary: MachineNode, replica: MachineNode) -> None:
        primary.crash()
        self.cluster.run_until(replica.state.myself.is_primary, 10 * NODE_TIMEOUT_MS)
        self.cluster.run(100)


def test_a_slot_keeps_moving_when_its_old_owner_fails() -> None:
    moving = MovingSlot()
    assert format_marks(moving.source_replica.state) == [], "as in Redis"
    moving.fail_over(moving.source, moving.source_replica)
    source, target = moving.source_replica.state, moving.target.state
    assert source.table.migrating == {moving.slot: source.nodes[target.myself.id]}
    assert source.served_slots[moving.slot : moving.slot + 2] == b"\x00\x01"
    assert target.table.importing == {moving.slot: target.nodes[source.myself.id]}
    assert target.table.owners[moving.slot] is target.nodes[source.myself.id]


def test_a_slot_keeps_moving_when_its_new_owner_fails() -> None:
    moving = MovingSlot()
    moving.fail_over(moving.target, moving.target_replica)
    source, target = moving.source.state, moving.target_replica.state
    assert target.table.importing == {moving.slot: target.nodes[source.myself.id]}
    assert source.table.migrating == {moving.slot: source.nodes[target.myself.id]}


def test_replicas_learn_that_a_slot_has_moved() -> None:
    moving = MovingSlot()
    target_id = moving.target.state.myself.id
    moving.target.command(lambda state: open_slots.assign_slot(state, moving.slot, target_id, has_keys=True))
    moving.cluster.run(5)
    for node in moving.cluster.nodes:
        owner = node.state.table.owners[moving.slot]
        assert owner is not None
        assert owner.id == target_id
        assert node.state.table.importing == node.state.table.migrating == {}


def test_readers_of_a_replica_are_sent_to_the_keys_that_have_moved(node: TestClusterNode) -> None:
    third = node.add_node("e" * 40, 2, 7004)
    node.assign_slots(0, range_of_slots(0, 16383))
    node.first.run_all(f"CLUSTER REPLICATE {OTHER_ID}\nREADONLY")
    open_slots.copy_from_primary(node.state, {third.id: range_of_slots(SLOT_OF_A, SLOT_OF_A)}, {})
    assert node.run("GET {a}b") == f"ASK {SLOT_OF_A} 10.0.0.2:7004"
