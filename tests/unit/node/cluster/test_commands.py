"""CLUSTER and redirections, for a client of one node. Error texts are those of redis-server."""

import random
from typing import Any

import pytest

from tests.support.cluster_node import OTHER_ID, REPLICA_ID, SLOT_OF_A, TestClusterNode
from tests.support.node import TestNode
from trivet_node.cluster.config_file import encode_config
from trivet_node.cluster.effects import Connect, Received, Send
from trivet_node.cluster.nodes import FAIL, REPLICA, is_id, new_id
from trivet_node.cluster.slots import ALL_SLOTS, range_of_slots
from trivet_node.config.settings import Config
from trivet_node.server import cluster
from trivet_node.server.failover import roles


@pytest.fixture
def node() -> TestClusterNode:
    return TestClusterNode()


@pytest.fixture
def owner(node: TestClusterNode) -> TestClusterNode:
    """A healthy node that owns the slots from 8192 on, `a` among them. The other primary owns the rest."""
    node.assign_slots(range_of_slots(8192, 16383), range_of_slots(0, 8191))
    return node


def test_keys_of_others_are_moved(owner: TestClusterNode) -> None:
    assert owner.run("SET a 1") == b"OK"
    assert owner.run("GET a") == b"1"
    assert owner.run("SET b 1") == "MOVED 3300 10.0.0.2:7002"
    assert owner.run("GET b") == "MOVED 3300 10.0.0.2:7002"
    assert owner.run("MGET a {a}b") == [b"1", None]
    assert owner.run("MGET b {b}c") == "MOVED 3300 10.0.0.2:7002"
    assert owner.run("PING") == b"PONG"


def test_clients_blocked_on_a_slot_that_moves_are_redirected(owner: TestClusterNode) -> None:
    waiting = owner.connect()
    waiting.send_request("BLPOP", "a", "0")
    owner.tick(100)
    assert waiting.read_bytes() == b""
    owner.assign_slots(range_of_slots(8192, 8192), range_of_slots(8193, 16383))
    owner.tick(100)
    assert waiting.read() == ["MOVED 15495 10.0.0.2:7002"]
    assert len(owner.server.blocking) == 0


def test_sorting_by_other_keys_is_denied(owner: TestClusterNode) -> None:
    owner.run("RPUSH a 2 1")
    assert owner.run("SORT a BY w_*") == "ERR BY option of SORT denied in Cluster mode."
    assert owner.run("SORT a GET w_*") == "ERR GET option of SORT denied in Cluster mode."
    assert owner.run("SORT a BY nosort") == [b"2", b"1"]
    assert owner.run("SORT a STORE b") == "CROSSSLOT Keys in request don't hash to the same slot"


def test_keys_of_two_slots_do_not_go_together(owner: TestClusterNode) -> None:
    message = "CROSSSLOT Keys in request don't hash to the same slot"
    assert owner.run("MGET a b") == message
    assert owner.run("MSET b 1 a 2") == message
    assert owner.run("DEL a c") == message
    assert owner.run("MGET a {a}1 foo {a}2") == owner.run("EXISTS" + " a" * 2000 + " foo") == message


@pytest.mark.interpreted
def test_keys_of_one_served_slot_need_no_admission(owner: TestClusterNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("trivet_node.engine.refusal", lambda *arguments: b"ERR admission was asked")
    assert owner.run("MSET a 1 {a}b 2") == owner.run("RENAME {a}b {a}c") == b"OK"
    assert owner.run("MGET a {a}c") == [b"1", b"2"]
    assert owner.run("EVAL return(1) 2 a {a}c") == owner.run("EVAL return(1) 0") == 1
    assert owner.run("MGET a foo") == owner.run("MGET b {b}c") == "ERR admission was asked"


def test_transactions_are_checked_command_by_command(owner: TestClusterNode) -> None:
    assert owner.run("MULTI") == b"OK"
    assert owner.run("SET a 1") == b"QUEUED"
    assert owner.run("SET b 1") == "MOVED 3300 10.0.0.2:7002"
    assert owner.run("EXEC") == "EXECABORT Transaction discarded because of previous errors."
    assert owner.run("GET a") is None


def test_keys_of_an_aborted_transaction_are_not_checked(owner: TestClusterNode) -> None:
    owner.run("MULTI")
    assert str(owner.run("SET a")).startswith("ERR wrong number")
    assert owner.run("SET a 1") == b"QUEUED"
    assert owner.run("SET foo 1") == b"QUEUED"
    assert owner.run("EXEC") == "EXECABORT Transaction discarded because of previous errors."


def test_commands_check_unpaired_keys_themselves(owner: TestClusterNode) -> None:
    assert str(owner.run("XREAD STREAMS a b c")).startswith("ERR Unbalanced XREAD list of streams")
    assert str(owner.run("XREAD STREAMS a b c 0 0")).startswith("ERR Unbalanced XREAD list of streams")
    assert owner.run("XREAD STREAMS a c 0 0") == "CROSSSLOT Keys in request don't hash to the same slot"


def test_exec_needs_all_keys_in_one_slot(owner: TestClusterNode) -> None:
    owner.run("MULTI")
    assert owner.run("SET a 1") == b"QUEUED"
    assert owner.run("SET foo 1") == b"QUEUED"
    assert owner.run("EXEC") == "CROSSSLOT Keys in request don't hash to the same slot"
    assert owner.run("PING") == b"PONG", "the transaction is over"
    owner.run("MULTI")
    owner.run("SET a 1")
    owner.state.table.assign(range_of_slots(SLOT_OF_A, SLOT_OF_A), owner.other)
    cluster.commit(owner.server)
    assert owner.run("EXEC") == f"MOVED {SLOT_OF_A} 10.0.0.2:7002"
    assert owner.run("EXEC") == "ERR EXEC without MULTI"


def test_errors_of_a_cluster_that_is_down_name_the_cause(node: TestClusterNode) -> None:
    assert node.run("GET a") == "CLUSTERDOWN Hash slot not served"
    node.assign_slots(range_of_slots(8192, 16383), 0)
    assert node.run("GET a") == "CLUSTERDOWN The cluster is down"
    assert node.run("GET b") == "CLUSTERDOWN Hash slot not served"
    assert node.run("CONFIG SET cluster-allow-reads-when-down yes") == b"OK"
    assert node.run("GET a") is None
    assert node.run("SET a 1") == "CLUSTERDOWN The cluster is down and only accepts read commands"
    assert node.run("CONFIG SET cluster-require-full-coverage no") == b"OK"
    assert node.run("SET a 1") == b"OK"


def test_a_replica_moves_all_but_readonly_readers(owner: TestClusterNode) -> None:
    owner.assign_slots(0, ALL_SLOTS)
    assert owner.run(f"CLUSTER REPLICATE {OTHER_ID}") == b"OK"
    moved = f"MOVED {SLOT_OF_A} 10.0.0.2:7002"
    assert owner.run("GET a") == moved
    reader = owner.connect()
    assert reader.run("READONLY") == b"OK"
    assert reader.run("GET a") is None
    assert reader.run("SET a 1") == moved
    assert owner.run("GET a") == moved, "other clients are not concerned"
    assert reader.run("READWRITE") == b"OK"
    assert reader.run("GET a") == moved


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ("cluster-preferred-endpoint-type hostname", "MOVED 3300 two.example:7002"),
        ("cluster-preferred-endpoint-type unknown-endpoint", "MOVED 3300 :7002"),
        ("cluster-preferred-endpoint-type ip", "MOVED 3300 10.0.0.2:7002"),
    ],
)
def test_the_endpoint_is_of_the_preferred_type(owner: TestClusterNode, settings: str, expected: str) -> None:
    owner.other.hostname = "two.example"
    assert owner.run(f"CONFIG SET {settings}") == b"OK"
    assert owner.run("GET b") == expected


def test_settings_reach_the_machine_at_once(owner: TestClusterNode) -> None:
    owner.other.link = 9
    owner.host.effects.clear()
    owner.run("CONFIG SET cluster-announce-hostname one.example cluster-announce-port 7777")
    assert (owner.state.myself.hostname, owner.state.myself.port) == ("one.example", 7777)
    [sent] = [effect for effect in owner.host.effects if isinstance(effect, Send)]
    assert b"hostname=one.example" in sent.data, "the others hear of it"
    owner.host.effects.clear()
    owner.run("CONFIG SET external-endpoint out.example:7001")
    [sent] = [effect for effect in owner.host.effects if isinstance(effect, Send)]
    assert b"x-external-endpoint=out.example:7001" in sent.data


def test_each_setting_of_the_cluster_applies_without_a_change_of_another(owner: TestClusterNode) -> None:
    owner.run("CONFIG SET cluster-forget-failed-after 77")
    assert owner.state.options.forget_failed_after_ms == 77_000
    owner.run("CONFIG SET tls-port 7100")
    assert owner.state.myself.metadata["tls-port"] == "7100"
    owner.run("CONFIG SET cluster-announce-tls-port 7200")
    assert owner.state.myself.metadata["tls-port"] == "7200"


@pytest.mark.parametrize("name", ["port", "tls-port"])
def test_a_port_that_is_in_use_is_never_announced(owner: TestClusterNode, name: str) -> None:
    owner.host.effects.clear()
    owner.host.settings_errors = [(name.replace("-", "_"), "in use")]
    assert owner.run(f"CONFIG SET {name} 7100").endswith("in use")
    assert owner.host.effects == []


def test_the_bus_keeps_the_port_on_which_it_listens(owner: TestClusterNode) -> None:
    bus_port = owner.state.myself.bus_port
    owner.run("CONFIG SET port 7100")
    assert (owner.state.myself.port, owner.state.myself.bus_port) == (7100, bus_port)


def test_slots_lists_ranges_with_primaries_and_replicas_that_are_up(owner: TestClusterNode) -> None:
    replica = owner.add_node(REPLICA_ID, REPLICA, 7003)
    replica.primary_id = OTHER_ID
    me = owner.state.myself.id.encode()
    other = [b"10.0.0.2", 7002, OTHER_ID.encode(), []]
    assert owner.run("CLUSTER SLOTS") == [[0, 8191, other], [8192, 16383, [b"", 6379, me, []]]]
    replica.is_synced = True
    replica.hostname = "three.example"
    names = [b"hostname", b"three.example"]
    assert owner.run("CLUSTER SLOTS")[0] == [0, 8191, other, [b"10.0.0.2", 7003, REPLICA_ID.encode(), names]]


def as_map(flat: list[Any]) -> dict[bytes, Any]:
    return dict(zip(flat[::2], flat[1::2], strict=True))


def test_shards_have_the_fields_of_redis(owner: TestClusterNode) -> None:
    replica = owner.add_node(REPLICA_ID, REPLICA, 7003)
    replica.primary_id = OTHER_ID
    replica.shard_id = owner.other.shard_id
    owner.other.offset = 77
    first, second = [as_map(shard) for shard in owner.run("CLUSTER SHARDS")]
    assert list(first) == [b"slots", b"nodes"]
    assert first[b"slots"] == [0, 8191]
    primary, follower = [as_map(each) for each in first[b"nodes"]]
    assert primary == {
        b"id": OTHER_ID.encode(),
        b"port": 7002,
        b"ip": b"10.0.0.2",
        b"endpoint": b"10.0.0.2",
        b"role": b"master",
        b"replication-offset": 77,
        b"health": b"online",
    }
    assert (follower[b"role"], follower[b"health"]) == (b"replica", b"loading")
    assert second[b"slots"] == [8192, 16383]
    replica.is_synced = True
    owner.other.flags |= FAIL
    first = as_map(owner.run("CLUSTER SHARDS")[0])
    assert [as_map(each)[b"health"] for each in first[b"nodes"]] == [b"fail", b"online"]


def test_slots_and_shards_show_each_change_at_once(owner: TestClusterNode) -> None:
    def ranges() -> tuple[list[Any], list[Any]]:
        slots = [(first, last, primary[1]) for first, last, primary in owner.run("CLUSTER SLOTS")]
        return slots, [as_map(shard)[b"slots"] for shard in owner.run("CLUSTER SHARDS")]

    assert ranges() == ([(0, 8191, 7002), (8192, 16383, 6379)], [[0, 8191], [8192, 16383]])
    owner.other.port = 7005
    assert ranges()[0] == [(0, 8191, 7005), (8192, 16383, 6379)]
    owner.assign_slots(range_of_slots(0, 5), 0)
    assert ranges() == ([(0, 5, 6379), (6, 8191, 7005), (8192, 16383, 6379)], [[0, 5, 8192, 16383], [6, 8191]])


def test_replicas_that_load_a_snapshot_are_hidden_from_clients(owner: TestClusterNode) -> None:
    replica = owner.add_node(REPLICA_ID, REPLICA, 7003)
    replica.primary_id = OTHER_ID
    replica.is_synced = True
    assert len(owner.run("CLUSTER SLOTS")[0]) == 4
    replica.is_loading = True
    assert len(owner.run("CLUSTER SLOTS")[0]) == 3


def test_an_unknown_endpoint_is_empty_in_shards_and_null_in_slots(owner: TestClusterNode) -> None:
    assert owner.run("CONFIG SET cluster-preferred-endpoint-type unknown-endpoint") == b"OK"
    nodes = [as_map(node) for shard in owner.run("CLUSTER SHARDS") for node in as_map(shard)[b"nodes"]]
    assert [node[b"endpoint"] for node in nodes] == [b"", b""]
    assert [entry[2][0] for entry in owner.run("CLUSTER SLOTS")] == [None, None]


def test_a_replica_has_the_shard_id_of_its_primary(owner: TestClusterNode) -> None:
    replica = owner.add_node(REPLICA_ID, REPLICA, 7003)
    replica.shard_id = owner.other.shard_id = "c" * 40
    ids = as_map(owner.run("CLUSTER SHARD-IDS"))
    assert ids.pop(owner.state.myself.id.encode()) == owner.run("CLUSTER MYSHARDID")
    assert ids == {OTHER_ID.encode(): b"c" * 40, REPLICA_ID.encode(): b"c" * 40}


def test_nodes_and_replicas_are_lines(owner: TestClusterNode) -> None:
    replica = owner.add_node(REPLICA_ID, REPLICA, 7003)
    replica.primary_id = OTHER_ID
    owner.other.config_epoch = 5
    me = owner.state.myself.id
    lines = owner.run("CLUSTER NODES").decode().splitlines()
    pong = 1000 + owner.state.unix_offset_ms
    assert lines == [
        f"{me} :6379@16379 myself,master - 0 {pong} 0 connected 8192-16383",
        f"{OTHER_ID} 10.0.0.2:7002@17002 master - 0 {pong} 5 connected 0-8191",
        f"{REPLICA_ID} 10.0.0.2:7003@17003 slave {OTHER_ID} 0 {pong} 5 connected",
    ]
    assert owner.run(f"CLUSTER REPLICAS {OTHER_ID}") == [lines[2].encode()]
    assert owner.run(f"CLUSTER SLAVES {me}") == []


def test_keys_are_counted_and_listed_by_slot(owner: TestClusterNode) -> None:
    owner.run("SET a 1")
    owner.run("SET {a}b 1")
    assert owner.run("CLUSTER KEYSLOT {a}b") == SLOT_OF_A
    assert owner.run(f"CLUSTER COUNTKEYSINSLOT {SLOT_OF_A}") == 2
    assert sorted(owner.run(f"CLUSTER GETKEYSINSLOT {SLOT_OF_A} 10")) == [b"a", b"{a}b"]
    assert len(owner.run(f"CLUSTER GETKEYSINSLOT {SLOT_OF_A} 1")) == 1


def test_keys_of_slots_lost_are_deleted(owner: TestClusterNode) -> None:
    owner.run("SET a 1")
    owner.run("SET foo 1")
    header = f"id={OTHER_ID} flags=master port=7002 bus=17002 epoch=9 current=9 recent=1 slots={SLOT_OF_A}"
    message = [b"PONG", header.encode()]
    cluster.handle_event(owner.server, Received(-1, message, "10.0.0.2", "10.0.0.1"), 1001)
    assert owner.run("GET a") == f"MOVED {SLOT_OF_A} 10.0.0.2:7002"
    assert owner.server.keyspace.size() == 1


def test_a_replica_that_starts_again_has_its_role_before_it_loads_its_data(node: TestClusterNode) -> None:
    assert node.run(f"CLUSTER REPLICATE {OTHER_ID}") == b"OK"
    again = TestNode(Config(cluster_enabled=True))
    cluster.join(again.server, encode_config(node.state))
    roles.take_configured_role(again.server)
    link = again.server.replication.primary_link
    assert link is not None
    assert (link.host, link.port) == ("10.0.0.2", 7002)


def test_meet_connects_to_the_bus_port(node: TestClusterNode) -> None:
    assert node.run("CLUSTER MEET 10.0.0.3 7003") == b"OK"
    assert node.run("CLUSTER MEET 10.0.0.4 7004 9000") == b"OK"
    connects = [(effect.host, effect.port) for effect in node.host.effects if isinstance(effect, Connect)]
    assert connects == [("10.0.0.3", 17003), ("10.0.0.4", 9000)]


def test_out_of_cluster_mode_there_is_no_cluster() -> None:
    plain = TestNode()
    for line in ("CLUSTER INFO", "CLUSTER KEYSLOT a", "CLUSTER MEET 1.2.3.4 5", "READONLY", "READWRITE"):
        assert plain.run(line) == "ERR This instance has cluster support disabled"


def test_random_names_differ() -> None:
    source = random.Random(7)
    names = {new_id(source) for _ in range(100)}
    assert len(names) == 100
    assert all(is_id(name) for name in names)


def test_replicas_of_another_node_are_refused(node: TestClusterNode) -> None:
    assert node.run(f"REPLCONF primary-id {node.state.myself.id}") == b"OK"
    assert node.run(f"REPLCONF primary-id {OTHER_ID}").startswith("WRONGNODE this address belongs to another node")


def test_a_replica_of_a_forgotten_primary_is_shown_without_one(owner: TestClusterNode) -> None:
    owner.add_node(REPLICA_ID, REPLICA, 7003).primary_id = OTHER_ID

    def shown_primary() -> bytes:
        (line,) = [line for line in owner.run("CLUSTER NODES").splitlines() if line.startswith(REPLICA_ID.encode())]
        return bytes(line.split()[3])

    assert shown_primary() == OTHER_ID.encode()
    assert owner.run(f"CLUSTER FORGET {OTHER_ID}") == b"OK"
    assert shown_primary() == b"-"
