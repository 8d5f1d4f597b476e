"""Client-side caching: the table of readers, invalidations, and costs without tracking clients."""

import random
from itertools import permutations

from tests.support.node import Connection, TestNode
from trivet_node.clients.client import SPECIAL
from trivet_node.clients.tracking import TrackingTable
from trivet_node.keyspace.databases import new_staging_keyspace, replace_databases
from trivet_node.server.execution.tracking import send_broadcasts
from trivet_wire.tracking import NO_CLIENT, Tracking, find_overlap

_EXPIRES_MS = 100


def _tracking_client(node: TestNode, options: str = "") -> Connection:
    client = node.connect()
    client.run("HELLO 3")
    assert client.run(f"CLIENT TRACKING on {options}") == b"OK"
    return client


def _pushed(*keys: str) -> list[object]:
    return [[b"invalidate", [key.encode()]] for key in keys]


def test_the_table_records_each_reader_of_a_key_once() -> None:
    table = TrackingTable()
    for client_id in (3, 1, 3, 2, 1):
        table.add_reader(b"k", client_id)
    table.add_reader(b"l", 1)
    assert (table.key_count(), table.items) == (2, 4)
    assert table.remove_readers(b"k") == [1, 2, 3]
    assert table.remove_readers(b"k") == []
    assert table.remove_readers(b"l") == [1]
    assert (table.key_count(), table.items) == (0, 0)


def test_prefixes_collect_their_changed_keys() -> None:
    table = TrackingTable()
    table.add_prefix(b"", 1)
    table.add_prefix(b"ab", 1)
    table.add_prefix(b"ab", 2)
    table.record_change(b"abc", 7)
    table.record_change(b"x", NO_CLIENT)
    assert {prefix: audience.keys for prefix, audience in table.prefixes.items()} == {
        b"": {b"abc": 7, b"x": NO_CLIENT},
        b"ab": {b"abc": 7},
    }
    table.remove_prefix(b"ab", 1)
    assert b"ab" in table.prefixes
    table.remove_prefix(b"ab", 2)
    assert b"ab" not in table.prefixes


def test_overlapping_prefixes_are_found() -> None:
    assert find_overlap([b"a", b"b"], {b"c"}) is None
    assert find_overlap([b"a", b"cd"], {b"c"}) == (b"cd", b"c", True)
    assert find_overlap([b"a", b"bc", b"b"], set()) == (b"bc", b"b", False)
    assert find_overlap([b""], {b"x"}) == (b"", b"x", True)


def test_opt_in_and_opt_out_decide_which_reads_are_recorded() -> None:
    tracking = Tracking(NO_CLIENT)
    assert tracking.records_reads()
    tracking.is_opt_in = True
    assert not tracking.records_reads()
    tracking.caching_given = True
    assert tracking.records_reads()
    tracking.is_opt_in, tracking.is_opt_out = False, True
    assert not tracking.records_reads()


def test_keyspace_changes_are_reported_only_while_a_client_tracks() -> None:
    node = TestNode()
    writer = node.connect()
    keyspace = node.keyspace
    assert keyspace.change_listener is None
    client = _tracking_client(node)
    assert keyspace.change_listener is not None
    assert writer.client.flags & SPECIAL == 0
    client.run("GET k")
    client.run("CLIENT TRACKING off")
    assert client.client.flags & SPECIAL == 0
    assert keyspace.change_listener is not None
    writer.run("SET other 1")
    assert keyspace.change_listener is not None
    writer.run("SET k 1")
    assert keyspace.change_listener is None


def test_databases_created_later_are_tracked_too() -> None:
    node = TestNode()
    client, writer = _tracking_client(node), node.connect()
    client.run("GET k")
    writer.run("SELECT 7")
    writer.run("SET k 1")
    assert client.read() == _pushed("k")


def test_a_client_that_disconnects_leaves_the_table() -> None:
    node = TestNode()
    client = _tracking_client(node, "BCAST PREFIX x")
    reader = _tracking_client(node)
    reader.run("GET k")
    for each in (client, reader):
        node.disconnect(each)
    table = node.server.tracking
    assert (table.clients, table.prefixes, table.key_count()) == (0, {}, 1)
    node.connect().run("SET k 1")
    assert table.key_count() == 0


def test_active_expiry_invalidates_at_once() -> None:
    node = TestNode()
    client, writer = _tracking_client(node), node.connect()
    writer.run(f"SET k 1 PX {_EXPIRES_MS}")
    client.run("GET k")
    node.tick(_EXPIRES_MS + 1)
    assert client.read() == _pushed("k")
    assert client.client in node.server.pending


def test_lazy_expiry_invalidates_after_the_reply() -> None:
    node = TestNode()
    client, writer = _tracking_client(node), node.connect()
    writer.run(f"SET k 1 PX {_EXPIRES_MS}")
    client.run("GET k")
    node.keyspace.now_ms += _EXPIRES_MS + 1
    assert client.run_all("GET k") == [None, *_pushed("k")]


def test_noloop_does_not_suppress_expiry() -> None:
    node = TestNode()
    client = _tracking_client(node, "BCAST NOLOOP")
    client.run(f"SET k 1 PX {_EXPIRES_MS}")
    send_broadcasts(node.server)
    assert client.read() == []
    node.keyspace.now_ms += _EXPIRES_MS + 1
    client.run("GET k")
    send_broadcasts(node.server)
    assert client.read() == _pushed("k")


def test_broadcasts_wait_for_the_end_of_the_batch() -> None:
    node = TestNode()
    client, writer = _tracking_client(node, "BCAST PREFIX b PREFIX a"), node.connect()
    assert not node.server.tracking.has_changes
    writer.run("MSET a2 1 b 1 c 1")
    writer.run("SET a1 1")
    assert client.read() == []
    assert node.server.tracking.has_changes
    send_broadcasts(node.server)
    assert client.read() == [[b"invalidate", [b"a1", b"a2"]], [b"invalidate", [b"b"]]]
    assert not node.server.tracking.has_changes
    send_broadcasts(node.server)
    assert client.read() == []


def test_a_full_table_invalidates_random_keys() -> None:
    node = TestNode()
    node.server.random = random.Random(5)
    client = _tracking_client(node)
    client.run("CONFIG SET tracking-table-max-keys 2")
    lost: list[object] = []
    for number in range(10):
        lost += client.run_all(f"GET k{number}")[1:]
    assert len(lost) == 8
    assert node.server.tracking.key_count() == 2
    client.run("CONFIG SET tracking-table-max-keys 1")
    node.tick(1)
    assert len(client.read()) == 1
    info = client.run("INFO stats").decode()
    assert "tracking_total_keys:1\r\ntracking_total_items:1\r\ntracking_total_prefixes:0\r\n" in info
    assert "tracking_clients:1\r\n" in client.run("INFO clients").decode()


def test_noloop_does_not_suppress_evicted_table_entries() -> None:
    node = TestNode()
    client = _tracking_client(node, "NOLOOP")
    client.run("CONFIG SET tracking-table-max-keys 1")
    assert client.run_all("MGET k l m")[1:] in [_pushed(*keys) for keys in permutations("klm", 2)]


def test_a_table_without_limit_keeps_all() -> None:
    node = TestNode()
    client = _tracking_client(node)
    client.run("CONFIG SET tracking-table-max-keys 0")
    for number in range(200):
        client.run(f"GET k{number}")
    assert node.server.tracking.key_count() == 200


def test_a_new_dataset_of_a_replica_invalidates_everything() -> None:
    node = TestNode()
    client = _tracking_client(node)
    client.run("GET k")
    replace_databases(node.keyspace, new_staging_keyspace(node.keyspace))
    assert client.read() == [[b"invalidate", None]]
    assert node.server.tracking.key_count() == 0


def test_client_list_shows_tracking() -> None:
    node = TestNode()
    client = _tracking_client(node, "BCAST")
    other = node.connect()
    told = _tracking_client(node, f"REDIRECT {other.client.id}")
    assert "flags=tB " in client.run("CLIENT INFO").decode()
    assert "flags=t db=0" in told.run("CLIENT INFO").decode()
    assert f" redir={other.client.id} " in told.run("CLIENT INFO").decode()
    told.run("GET k")
    node.disconnect(other)
    node.connect().run("SET k 1")
    assert told.read() == [[b"tracking-redir-broken", other.client.id]]
    assert "flags=tR " in told.run("CLIENT INFO").decode()
    assert " redir=-1 " in node.connect().run("CLIENT INFO").decode()


def _shop_client(node: TestNode, options: str = "") -> Connection:
    node.run("ACL SETUSER shop on nopass +@all &* ~shop:* %W~log:* (%R~price:*)")
    client = _tracking_client(node, f"BCAST {options}")
    assert client.run("AUTH shop any") == b"OK"
    return client


def test_broadcasts_name_only_keys_that_the_user_may_read() -> None:
    node = TestNode()
    client, unrestricted = _shop_client(node), _tracking_client(node, "BCAST")
    node.run("MSET shop:1 1 session:1 1 log:1 1 price:1 1")
    send_broadcasts(node.server)
    assert client.read() == [[b"invalidate", [b"price:1", b"shop:1"]]]
    assert unrestricted.read() == [[b"invalidate", [b"log:1", b"price:1", b"session:1", b"shop:1"]]]
    node.run("SET session:1 2")
    send_broadcasts(node.server)
    assert client.read() == []


def test_redirected_broadcasts_follow_the_user_that_tracks() -> None:
    node = TestNode()
    receiver = node.connect()
    receiver.run("SUBSCRIBE __redis__:invalidate")
    _shop_client(node, f"REDIRECT {receiver.client.id}")
    node.run("MSET shop:1 1 session:1 1")
    send_broadcasts(node.server)
    assert receiver.read() == [[b"message", b"__redis__:invalidate", [b"shop:1"]]]


def test_a_change_is_broadcast_under_the_rules_of_its_time() -> None:
    node = TestNode()
    client = _shop_client(node)
    node.run("MSET shop:1 1 session:1 1")
    node.run("ACL SETUSER shop resetkeys ~session:*")
    node.run("MSET shop:2 1 session:2 1")
    assert client.read() == _pushed("shop:1")
    assert client.run_all("MULTI\r\nPING\r\nAUTH default any\r\nEXEC")[3:] == [[b"PONG", b"OK"], *_pushed("session:2")]
    node.run("SET shop:3 1")
    send_broadcasts(node.server)
    assert client.read() == _pushed("shop:3")
