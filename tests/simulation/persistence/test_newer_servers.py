"""Starts from the files of Redis 8 and Valkey 9, and replicas that get the changes of indexes in Redis' form."""

import contextlib

import pytest

from tests.support.newer_snapshots import COMPRESSED, TEXT, VALUES_WITH_NAMES, WITH_TEMPLATES, payload, snapshot
from tests.support.scripted_node import ScriptedWorld, StartFailed
from trivet_node.server.propagation import feed_stream
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

BASE = "appendonlydir/appendonly.aof.1.base.rdb"
CHANGES = """
    HSET book:1 year 1999 genre crime
    _FT._CREATEIFNX books PREFIX 1 book: SCHEMA year NUMERIC
    _FT._CREATEIFNX books PREFIX 1 book: SCHEMA year NUMERIC
    _FT._ALTERIFNX books SCHEMA ADD genre TAG
    _FT._ALTERIFNX books SCHEMA ADD genre TAG
    MULTI
    _FT._CREATEIFNX old SCHEMA year NUMERIC
    _FT._ALIASADDIFNX newest old
    _FT._ALIASADDIFNX oldest old
    EXEC
    FT.ALIASUPDATE newest books
    _FT.ALIASUPDATE brief books
    _FT._ALIASDELIFX brief
    _FT._ALIASDELIFX brief
    _FT._DROPINDEXIFX old _FORCEKEEPDOCS
    _FT._DROPINDEXIFX old _FORCEKEEPDOCS
"""
DEFINITIONS = [
    b"FT.CREATE books PREFIX 1 book: SCHEMA year NUMERIC genre TAG".split(),
    b"FT.ALIASUPDATE newest books".split(),
]


@pytest.fixture
def world():
    with contextlib.closing(ScriptedWorld()) as opened:
        yield opened


def encoded(lines):
    return b"".join(encode_request(line.split()) for line in lines.strip().splitlines())


def append(node, commands):
    path, data = node.last_file()
    node.storage.put(path, data + commands)


def start_with_snapshot(world, path, data):
    """Return a node that has stopped, and the settings with which it loads `data`."""
    settings = {"appendonly": "yes" if path == BASE else "no"}
    node = world.start(**settings)
    node.kill()
    node.storage.put(path, data)
    return node, settings


@pytest.mark.parametrize("path", ["dump.rdb", BASE])
def test_a_snapshot_of_redis_8_10_loads(world, path):
    node, settings = start_with_snapshot(world, path, WITH_TEMPLATES)
    assert node.restart(**settings).run("HGET separate name") == b"Ada"


@pytest.mark.parametrize("path", ["dump.rdb", BASE])
@pytest.mark.parametrize(
    ("data", "reason"),
    [
        pytest.param(COMPRESSED, "'rdbcompression yes'", id="compressed"),
        pytest.param(snapshot(b"REDIS0017", TEXT, b"\x22\x01k\x00"), "key 'k': a set with expiring", id="type"),
        pytest.param(snapshot(b"REDIS0017", b"\xf1", TEXT), "BLESS", id="opcode"),
    ],
)
def test_what_is_unknown_stops_the_start_and_changes_no_file(world, path, data, reason):
    node, settings = start_with_snapshot(world, path, data)
    before = node.storage.files()
    with pytest.raises(StartFailed, match=reason) as caught:
        node.restart(**settings)
    assert "--repair" not in str(caught.value)
    assert node.storage.files() == before


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("BLESS SET k NO-EVICT", "Unknown command 'BLESS'"),
        ("JSON.SET k $.a.b 1", "json-auto-create-deep-paths"),
        ("JSON.MERGE k $.a.b 1", "json-auto-create-deep-paths"),
    ],
)
def test_a_write_of_redis_8_12_stops_a_replica_and_a_start(world, line, reason):
    primary = world.start()
    replica = world.start(primary)
    primary.run("JSON.SET k $ {}")
    replica.wait_for(primary)
    feed_stream(primary.server, encoded(line), True)
    primary.run("SET last 1")
    world.run(100)
    assert b"master_link_error" in replica.run("INFO replication")
    assert replica.run("GET last") is None
    primary.kill()
    append(primary, encoded(line))
    before = primary.storage.files()
    with pytest.raises(StartFailed, match=reason):
        primary.restart()
    assert primary.storage.files() == before


@pytest.mark.parametrize("prefix", ["_FT.", "FT."])
def test_the_changes_of_indexes_in_a_file(world, prefix):
    node = world.start()
    append(node, encoded(CHANGES.replace("_FT.", prefix)))
    assert node.restart().run("FT._DUMP") == DEFINITIONS
    assert node.run("FT.SEARCH newest @genre:{crime} NOCONTENT") == [1, b"book:1"]
    assert not any("Skipping" in line for line in node.log())
    # Other shards of a cluster must not take the entries for newer after each start.
    versions = node.server.search.catalog.encode()
    assert node.restart().server.search.catalog.encode() == versions
    assert node.run("FT.DROPINDEX books") == b"OK"
    assert node.restart().run("FT._DUMP") == []


@pytest.mark.parametrize(("schema", "is_kept"), [("title TEXT", True), ("area GEOSHAPE", False)])
def test_a_later_definition_replaces_one_that_redis_has_dropped_at_a_flush(world, schema, is_kept):
    node = world.start()
    lines = f"""
        _FT._CREATEIFNX books SCHEMA year NUMERIC
        SELECT 1
        FLUSHDB
        SELECT 0
        _FT._CREATEIFNX books SCHEMA {schema}
    """
    append(node, encoded(lines))
    assert node.restart().run("FT._DUMP") == [f"FT.CREATE books SCHEMA {schema}".encode().split()] * is_kept


def test_renamed_commands_do_not_hide_the_changes(world):
    node = world.start()
    append(node, encoded(CHANGES))
    node.lines = ['rename-command FT.ALIASUPDATE ""']
    assert node.restart().run("FT._DUMP") == DEFINITIONS


def test_a_replica_applies_and_stores_what_redis_sends(world):
    primary = world.start()
    replica = world.start(primary)
    replica.wait_for(primary)
    replica.finish_rewrite()
    imported = encode_request(["RESTORE", "h", 0, payload(VALUES_WITH_NAMES[0], 15)[:-8] + bytes(8), "REPLACE"])
    feed_stream(primary.server, encoded("SELECT 0" + CHANGES) + imported, True)
    primary.run("SET last 1")
    replica.wait_for(primary)
    assert [replica.run("FT._DUMP"), replica.run("HGET h age")] == [DEFINITIONS, b"42"]
    primary.kill()
    assert [replica.restart().run("FT._DUMP"), replica.run("HGET h age")] == [DEFINITIONS, b"42"]


def test_changes_that_trivet_cannot_make_are_skipped_with_a_warning(world):
    node = world.start()
    kept = """
        _FT._CREATEIFNX books SCHEMA year NUMERIC
        _FT._ALIASADDIFNX newest books
    """
    skipped = """
        _FT._CREATEIFNX names SCHEMA name TEXT PHONETIC dm:en
        _FT._ALTERIFNX books SCHEMA ADD area GEOSHAPE
        _FT._ALTERIFNX of-snapshot SCHEMA ADD year NUMERIC
        FT.ALIASUPDATE newest of-snapshot
        FT.DICTADD words one
        _FT.SYNUPDATE books group big large
    """
    append(node, encoded(kept) + encoded(skipped) + encoded("SET last 1"))
    assert node.restart().run("FT._DUMP") == [b"FT.CREATE books SCHEMA year NUMERIC".split()]
    assert node.run("GET last") == b"1"
    warnings = [line for line in node.log() if "Skipping" in line]
    assert len(warnings) == 6
    assert "PHONETIC" in warnings[0]


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("_FT._DROPINDEXIFX books DD", "which documents were deleted"),
        ("FT._DROPIFX books", "which documents were deleted"),
        ("_FT._ALTERIFNX books", "wrong number of arguments"),
        ("FT.SUGADD words one 1", "Unknown command 'FT.SUGADD'"),
    ],
)
def test_a_change_that_affects_keys_or_is_malformed_stops_the_start(world, line, reason):
    node = world.start()
    append(node, encoded(line))
    with pytest.raises(StartFailed, match=reason):
        node.restart()


def test_clients_cannot_send_these_commands(world):
    assert world.start().run("_FT._CREATEIFNX books SCHEMA year NUMERIC").startswith("ERR unknown command")
