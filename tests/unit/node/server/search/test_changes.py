"""The commands that change indexes and aliases, and what replicas and files get of them."""

import pytest

from tests.support.indexed_node import CREATE, fill, found, index_info
from tests.support.node import TestNode
from tests.support.receipts import loaded, opened, resume
from tests.support.replication import ReplicationNode, synchronized
from tests.support.snapshots import snapshot_of
from trivet_node.config.settings import Config
from trivet_node.replication.digest import UNCHANGED, Digest
from trivet_node.search.catalog import SEARCH_MARK


@pytest.fixture
def node():
    node = TestNode(Config(enable_debug_command="yes"))
    fill(node, 2)
    assert node.first.run_all(f"{CREATE}\r\nFT.ALIASADD other docs") == [b"OK", b"OK"]
    return node


@pytest.mark.parametrize(
    ("line", "error"),
    [
        (CREATE, "Index already exists"),
        ("FT.CREATE other SCHEMA a TAG", "Index already exists"),
        ("FT.CREATE new SCHEMA a COLOR", "Invalid field type for field `a`"),
        ("FT.ALTER docs SCHEMA ADD tag TEXT", "Duplicate field in schema - tag"),
        ("FT.ALTER none SCHEMA ADD a TEXT", "Unknown index name"),
        ("FT.INFO none", "Unknown index name"),
        ("FT.SEARCH none *", "No such index none"),
        ("FT.DROPINDEX none", "Unknown Index name"),
        ("FT.DROPINDEX docs KEEPDOCS", "Unknown argument"),
        ("FT.DROPINDEX docs DD DD", "ERR wrong number of arguments for 'ft.dropindex' command"),
        ("FT.ALIASADD other docs", "Alias already exists"),
        ("FT.ALIASADD third other", "Unknown index name (or name is an alias itself)"),
        ("FT.ALIASUPDATE docs docs", "Alias conflicts with an existing index name"),
        ("FT.ALIASDEL docs", "Alias does not exist"),
        ("FT.SUGADD a b 1", "ERR Trivet does not support FT.SUGADD"),
        ("FT.HYBRID none SEARCH * VSIM @v $v", "No such index none"),
        ("FT.CONFIG SET MINPREFIX 1", "ERR Trivet does not support the option MINPREFIX"),
    ],
)
def test_a_refused_command_changes_nothing(node, line, error):
    node.record_stream()
    before = node.run("FT._DUMP"), int(node.keyspace.dirty)
    assert node.run(line) == error
    assert (node.run("FT._DUMP"), node.keyspace.dirty, node.take_stream()) == (*before, [])


@pytest.mark.parametrize("option", [("SCORE_FIELD", "$["), ("FILTER", r"@\$\[==1")])
def test_a_bad_path_in_an_option_creates_no_index(node, option):
    node.run("JSON.SET json $ 1")
    path_error = node.run("JSON.GET json $[")
    assert node.call("FT.CREATE", "new", "ON", "JSON", *option, "SCHEMA", "$.a", "TAG") == path_error
    assert node.run("FT._LIST") == [b"docs"]


def test_an_alias_stands_for_its_index_until_that_is_dropped(node):
    node.run("HSET doc:0 number 7")
    assert node.run("FT.ALTER other SCHEMA ADD number NUMERIC") == b"OK"
    assert node.run("FT.SEARCH other '@number:[7 7]' NOCONTENT") == [1, b"doc:0"]
    node.first.run_all("FT.CREATE second PREFIX 1 none: SCHEMA tag TAG\r\nFT.ALIASUPDATE other second")
    assert index_info(node, "other")["index_name"] == b"second"
    assert node.run("FT.DROPINDEX other") == b"OK"
    node.run("FT.CREATE second SCHEMA tag TAG")
    assert (node.run("FT._LIST"), node.run("FT.INFO other")) == ([b"docs", b"second"], "Unknown index name")


@pytest.mark.parametrize(
    ("line", "left"),
    [("FT.DROPINDEX docs", 4), ("FT.DROPINDEX docs dd", 2), ("FT.DROP docs", 2), ("FT.DROP docs KEEPDOCS", 4)],
)
def test_a_drop_deletes_only_documents(node, line, left):
    node.first.run_all("SET doc:text x\r\nHSET outside tag red")
    assert (node.run(line), node.run("DBSIZE"), node.run("FT._DUMP")) == (b"OK", left, [])


def test_replicas_get_the_deletions_in_database_0(node):
    listener = node.connect()
    node.first.run_all("CONFIG SET notify-keyspace-events Eg\r\nSELECT 1\r\nHSET doc:0 tag red")
    listener.run("SUBSCRIBE __keyevent@0__:del")
    node.record_stream()
    assert node.run("FT.DROPINDEX docs DD") == b"OK"
    *deletions, ping, end = node.take_stream()
    assert deletions == [[b"SELECT", b"0"], [b"MULTI"], [b"DEL", b"doc:0"], [b"DEL", b"doc:1"]]
    assert (ping[0], end, node.run("DBSIZE")) == (b"PING", [b"EXEC"], 1)
    assert [message[2] for message in listener.read()] == [b"doc:0", b"doc:1"]


def test_indexes_belong_to_database_0(node):
    node.first.run_all("SELECT 1\r\nHSET doc:9 tag red")
    assert node.run("FT.CREATE new SCHEMA tag TAG") == "Cannot create index on db != 0"
    assert found(node) == ["doc:0", "doc:1"]
    node.run("SWAPDB 0 1")
    assert found(node) == ["doc:9"]


@pytest.mark.parametrize("lines", ["FLUSHALL", "FLUSHDB", "SELECT 1\r\nFLUSHALL"])
def test_a_flush_drops_all_indexes(lines):
    link = synchronized(ReplicationNode("b"), ReplicationNode("a"))
    link.primary.first.run_all(f"{CREATE}\r\nFT.ALIASADD other docs\r\n{lines}")
    link.pump()
    for node in (link.primary, link.replica):
        assert (node.run("FT._DUMP"), node.run("FT.INFO docs")) == ([], "Unknown index name")
        assert SEARCH_MARK not in snapshot_of(node.server)


def test_a_flush_of_another_database_keeps_the_indexes():
    link = synchronized(ReplicationNode("b"), ReplicationNode("a"))
    link.primary.first.run_all(f"{CREATE}\r\nHSET doc:1 tag red\r\nSELECT 1\r\nSET a b\r\nFLUSHDB")
    link.pump()
    assert found(link.primary) == found(link.replica) == ["doc:1"]


def test_an_index_that_release_0_6_has_dropped_at_a_flush_hides_no_later_alias():
    older = TestNode()
    older.record_stream()
    older.first.run_all(f"{CREATE}\r\nSELECT 1\r\nFLUSHDB\r\nSELECT 0")
    older.server.search.catalog.replace([])
    older.first.run_all("FT.CREATE new PREFIX 1 new: SCHEMA tag TAG\r\nFT.ALIASADD docs new\r\nHSET new:1 tag red")
    node = loaded(older.take_stream_bytes())
    assert (node.run("FT._LIST"), found(node)) == ([b"new"], ["new:1"])


def test_the_stream_has_only_commands_that_older_servers_know():
    node = TestNode()
    node.record_stream()
    node.first.run_all(f"{CREATE}\r\nFT.ALTER docs SCHEMA ADD n NUMERIC\r\nFT.ALIASADD a docs\r\nFT.ALIASADD b docs")
    node.run("EVAL \"redis.call('FT.ALIASDEL', 'a')\" 0")
    stream = node.take_stream_bytes()
    assert (node.keyspace.dirty, stream.count(b"\r\nPING\r\n"), stream.count(b"\r\nFT.")) == (5, 5, 0)
    create = [*CREATE.encode().split(), b"n", b"NUMERIC"]
    assert loaded(stream).run("FT._DUMP") == [create, [b"FT.ALIASUPDATE", b"b", b"docs"]]
    digest = Digest(0, 0, True)
    assert digest.extend(stream, node.server.command_table)
    assert digest.change_of(0, b"watched", True, 0) == UNCHANGED


def test_a_client_cannot_send_a_change(node):
    assert node.call("PING", SEARCH_MARK + b"F") == SEARCH_MARK + b"F"
    assert node.run("FT._LIST") == [b"docs"]


def test_a_change_gets_a_receipt_and_is_waited_for():
    link = synchronized(ReplicationNode("b"), ReplicationNode("a"))
    connection, session = opened(link.primary)
    assert connection.run(CREATE) == b"OK"
    assert connection.client.write_offset == link.primary.server.replication.history.offset
    link.pump()
    assert link.replica.run("FT.DROPINDEX docs").startswith("READONLY")
    link.replica.run("REPLICAOF NO ONE")
    assert resume(link.replica, session, 0, 1) == [1, [b"+OK\r\n"]]
    assert link.replica.run("FT._LIST") == [b"docs"]


def test_a_full_synchronization_replaces_definitions_and_documents():
    primary, replica = ReplicationNode("a"), ReplicationNode("b")
    replica.first.run_all(f"{CREATE}\r\nFT.CREATE own SCHEMA a TAG\r\nHSET doc:old tag red")
    assert found(replica) == ["doc:old"]
    primary.first.run_all(f"{CREATE}\r\nHSET doc:new tag red")
    synchronized(replica, primary)
    assert (replica.run("FT._LIST"), found(replica)) == ([b"docs"], ["doc:new"])


@pytest.mark.parametrize("has_missed_changes", [False, True])
def test_a_replica_that_continues_the_stream_gets_all_definitions_again(has_missed_changes):
    primary, replica = ReplicationNode("a"), ReplicationNode("b")
    primary.first.run_all(f"FT.CREATE early SCHEMA a TAG\r\n{CREATE}")
    link = synchronized(replica, primary)
    old_entries = replica.server.search.catalog.entries()
    primary.run("FT.DROPINDEX early")
    link.pump()
    link.cut()
    if has_missed_changes:
        replica.server.search.catalog.replace(old_entries)
    generation = replica.server.search.catalog.generation
    link = synchronized(replica, primary)
    primary.tick()
    link.pump()
    assert (replica.run("FT._LIST"), primary.server.stats.partial_syncs_accepted) == ([b"docs"], 1)
    assert replica.server.search.catalog.generation == generation + has_missed_changes


def test_debug_reload_takes_the_definitions_of_the_snapshot(node):
    node.first.run_all("SAVE\r\nFT.DROPINDEX docs DD\r\nFT.CREATE later SCHEMA a TAG")
    assert node.run("DEBUG RELOAD NOSAVE NOFLUSH") == b"OK"
    assert (node.run("FT._LIST"), found(node)) == ([b"docs", b"later"], ["doc:0", "doc:1"])
    assert node.run("DEBUG RELOAD NOSAVE") == b"OK"
    assert (node.run("FT._LIST"), found(node)) == ([b"docs"], ["doc:0", "doc:1"])


def test_renamed_commands_work():
    node = TestNode(Config(renamed_commands=[("ft.create", "make"), ("ft.search", "find")]))
    node.run(CREATE.replace("FT.CREATE", "MAKE"))
    fill(node, 1)
    assert node.run("FIND docs * NOCONTENT") == [1, b"doc:0"]


def test_ft_config_is_another_way_to_the_settings(node):
    query = "FT.SEARCH docs @tag:{$t} NOCONTENT PARAMS 2 t red"
    assert node.run(query) != [2, b"doc:0", b"doc:1"]
    assert node.run("FT.CONFIG SET default_dialect 2") == b"OK"
    assert node.run(query) == [2, b"doc:0", b"doc:1"]
    assert node.run("FT.CONFIG SET DEFAULT_DIALECT 0").startswith("ERR CONFIG SET failed")
    node.run("CONFIG SET search-timeout 7")
    assert node.run("FT.CONFIG GET *") == [[b"DEFAULT_DIALECT", b"2"], [b"TIMEOUT", b"7"]]
    node.run("HELLO 3")
    assert node.run("FT.CONFIG GET timeout") == {b"TIMEOUT": b"7"}
