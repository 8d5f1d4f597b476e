"""Snapshots: the keys of one moment, while commands change them."""

import io
import itertools
import random
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.support import samples
from tests.support.amount import scaled
from tests.support.node import TestNode
from tests.support.samples import DATA_SAMPLES, ROWS, sender
from tests.support.value_samples import ALL_MAKERS, QUESTIONS, document, document_change, random_changes, requests_for
from trivet_node.command import MAY_REPLICATE, WRITE
from trivet_node.config.settings import Config
from trivet_node.keyspace.databases import end_snapshot, new_staging_keyspace, start_snapshot
from trivet_node.keyspace.slot_migration import adopt_slots
from trivet_node.keyspace.snapshots import KeyspaceSnapshot
from trivet_node.persistence.aof_writer import AofWriter
from trivet_node.persistence.dump import dump_value
from trivet_node.persistence.rdb_reader import KEEP_EXPIRED, RdbReader
from trivet_node.persistence.rdb_sink import end_frame
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.server.persistence.aof_loading import AofLoader
from trivet_node.shell.snapshot_process import CRC64, complete_chunks
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.preserved_string import PIECE_BYTES, PreservedString
from trivet_node.values.types import copy_value
from trivet_node.values.zsets import SortedSet
from trivet_wire.slots import SLOT_COUNT, key_slot

pytestmark = pytest.mark.long

Contents = dict[tuple[int, bytes], tuple[bytes, int]]
LIMITS = EncodingLimits()
DOCUMENTS = (b"j:0", b"j:1", b"j:2")
# Commands for a key that concern more than its value.
WHOLE_KEYS = (
    "PEXPIRE {} 100000",
    "PERSIST {}",
    "DEL {}",
    "SET {} new",
    "APPEND {} more",
    "SET {} short PX 1",
    "RENAME {} l:1",
    "MOVE {} 1",
    "GETEX {} PX 50",
    "HPEXPIRE {} 100000 FIELDS 1 n",
    "HPERSIST {} FIELDS 1 n",
    "FLUSHDB",
    "SWAPDB 0 1",
    "SWAPDB 2 1",
    "SELECT 0",
    "SELECT 1",
    "SELECT 2",
)


def nothing() -> None:
    """Change no key."""


def contents_of(snapshot: KeyspaceSnapshot, change: Callable[[], None] = nothing) -> Contents:
    """Read a snapshot, and call `change` before each key."""
    found: Contents = {}
    for database in snapshot.databases:
        while database.next_segment():
            for position, key in enumerate(database.keys):
                change()
                value = database.value(position)
                value = value.contents() if isinstance(value, PreservedString) else copy_value(value)
                if isinstance(value, SortedSet):
                    # SORT changes the encoding.
                    value.unpack()
                if value is not None:
                    found[database.index, key] = dump_value(value, LIMITS, False), database.expires_at_ms(position)
        change()
    return found


def filled_node(rng: random.Random) -> TestNode:
    """Return a node with keys of all types in three databases. Some are the ones that random_changes() changes."""
    node = TestNode(Config(databases=3), seed=rng.random().hex())
    names = [b"%s%d" % (kind, number) for kind in (b"l:", b"s:", b"z:", b"h:", b"x:") for number in range(20)]
    for number in range(3):
        node.call("SELECT", number)
        for _ in range(20):
            change_values(node, rng)
        for key in DOCUMENTS:
            node.call(*document(rng, key)[0])
        for key in rng.sample(names, 30):
            if not node.call("EXISTS", key):
                for request in requests_for(rng, key, ALL_MAKERS):
                    node.call(*request)
            if rng.random() < 0.3:
                node.call("PEXPIRE", key, rng.choice((1, 50, 100000)))
    return node


def change_values(node: TestNode, rng: random.Random) -> None:
    for request in (*random_changes(rng), document_change(rng, rng.choice(DOCUMENTS))):
        node.call(*request)


def change_anything(node: TestNode, rng: random.Random) -> None:
    """Run random commands, or let some time pass."""
    kind = rng.randrange(12)
    if kind == 0:
        node.keyspace.now_ms += rng.choice((1, 10, 60))
        node.engine.tick(int(node.keyspace.now_ms))
    elif kind < 4:
        key = "{}:{}".format(rng.choice("lszhxj"), rng.randrange(20))
        node.run(rng.choice(WHOLE_KEYS).format(key))
    else:
        change_values(node, rng)


@pytest.mark.parametrize("seed", range(scaled(5)))
def test_changes_do_not_affect_a_snapshot(seed: int) -> None:
    rng = random.Random(seed)
    node = filled_node(rng)
    first = start_snapshot(node.keyspace)
    expected = contents_of(first)
    end_snapshot(node.keyspace, first)
    snapshot = start_snapshot(node.keyspace)
    # A second one, of a later moment, is read after the first.
    change_anything(node, rng)
    second = start_snapshot(node.keyspace)
    assert contents_of(snapshot, lambda: change_anything(node, rng)) == expected
    end_snapshot(node.keyspace, snapshot)
    contents_of(second, lambda: change_anything(node, rng))
    end_snapshot(node.keyspace, second)
    assert all(not database.table.views for database in node.keyspace.used_databases())


# Keys of all types. They have few elements, so that each request in CHANGES changes them.
KEYS = """\
SETRANGE text 0 text
SET number 5
SET temporary 5 PX 100000
PFADD sketch a b c
PFADD other-sketch d
RPUSH list 1 2 3
RPUSH other-list 4 5 6
SADD set 1 2 3
SADD other-set 3 4
ZADD scores 1 a 2 b 3 c
ZADD other-scores 3 c
HSET hash a 1 b 2
HSET expiring a 1 b 2
HPEXPIRE expiring 100000 FIELDS 1 a
GEOADD places 13.36 38.11 a 15.08 37.5 b
XADD stream 1-1 f v
XADD stream 1-2 f v
XADD stream 1-3 f v
XGROUP CREATE stream group 0
XREADGROUP GROUP group one COUNT 2 STREAMS stream >"""
# Changes that the samples of the commands do not make: of a target that exists, of a key or field with a TTL, of a
# string that another test makes long, and others. A new command needs no line here if its sample changes a key.
CHANGES = """\
APPEND text more
BITFIELD text SET u8 0 1
BITOP NOT text text
BLMOVEM list other-list LEFT LEFT 0 COUNT 2 OBO
BRPOPLPUSH list list 0
COPY list other-list REPLACE
DELEX text IFNE other
EVAL "return redis.call('LPOP', KEYS[1])" 1 list
EXPIRE temporary 50
EXPIRE temporary -1
FLUSHALL
FLUSHDB
GEOADD places 14 38 a
GEORADIUS places 15 37 500 km STORE scores
GEORADIUSBYMEMBER places a 500 km STORE scores
GEOSEARCHSTORE scores places FROMMEMBER a BYRADIUS 500 km
GETDEL text
GETEX temporary PERSIST
GETSET text new
HDEL expiring a
HDEL expiring b
HEXPIRE expiring 200 FIELDS 1 a
HEXPIRE expiring 0 FIELDS 1 a
HEXPIREAT hash 2000000000 FIELDS 1 a
HGETDEL expiring FIELDS 1 a
HGETEX hash EX 100 FIELDS 1 a
HGETEX expiring PERSIST FIELDS 1 a
HINCRBY expiring a 1
HINCRBYFLOAT expiring a 0.5
HMSET hash a new
HMSET expiring a new
HPEXPIRE hash 100 FIELDS 1 a
HPEXPIREAT hash 2000000000000 FIELDS 1 a
HSET expiring a new
HSET expiring b new
HSETEX hash EX 100 FIELDS 1 a new
HSETEX expiring FIELDS 1 a new
HSETNX expiring new new
LMOVE list list LEFT RIGHT
LSET list 0 new
MOVE list 1
MSET text new list new
MSETEX 2 text new list new KEEPTTL
MSETNX new new
PEXPIRE list 100
PFADD sketch d
PFCOUNT sketch
PFDEBUG TODENSE sketch
PFMERGE sketch other-sketch
PSETEX text 100 new
RENAME list other-list
RENAMENX list new
RESTORE list 0 "\\x00\\xc0\\x05\\n\\x00c/_f\\x83/\\xb3Q" REPLACE
SDIFFSTORE set set other-set
SET text new
SET temporary new KEEPTTL
SETBIT text 0 1
SETEX text 100 new
SETNX new new
SETRANGE text 1 new
SINTERSTORE set set other-set
SMOVE set other-set 1
SORT list DESC STORE list
SPOP set 3
SUNIONSTORE set set other-set
SWAPDB 0 1
UNLINK list
XACKDEL stream group IDS 1 1-1
XDELEX stream DELREF IDS 1 1-1
XTRIM stream MAXLEN 0 DELREF
XREADGROUP GROUP group two CLAIM 0 STREAMS stream >
XAUTOCLAIM stream group two 0 0
XCLAIM stream group one 0 1-1
XCLAIM stream group two 0 1-3 FORCE
XGROUP DELCONSUMER stream group one
XGROUP SETID stream group 0
XREADGROUP GROUP group one STREAMS stream 0
XREADGROUP GROUP group two NOACK STREAMS stream >
ZDIFFSTORE scores 2 scores other-scores
ZINTERSTORE scores 2 scores other-scores
ZRANGESTORE scores scores 0 1
ZREMRANGEBYLEX scores - +
ZUNIONSTORE scores 2 scores other-scores"""
# These have the handler of another command. MIGRATE deletes keys when the other node has replied.
NOT_TESTED = {"evalsha", "fcall", "migrate"}


def check_that_snapshots_ignore(change: Callable[[TestNode], Any], keys: str = KEYS) -> None:
    """Start a snapshot of `keys`, change some of them, and check that the snapshot has their old values."""
    node = TestNode()
    assert not any(isinstance(reply, str) for reply in map(node.run, keys.splitlines()))
    node.advance(5)
    before = contents_of(start_snapshot(node.keyspace))
    snapshot = start_snapshot(node.keyspace)
    change(node)
    assert contents_of(start_snapshot(node.keyspace)) != before, "no key has changed"
    assert contents_of(snapshot) == before


@pytest.mark.release
@pytest.mark.parametrize("name", [name for name, row in ROWS.items() if row.flags & (WRITE | MAY_REPLICATE)])
def test_no_sample_affects_a_snapshot(name: str) -> None:
    has_changed = False
    for sample, size in itertools.product(DATA_SAMPLES.get(name, []), (samples.SMALL, samples.LARGE)):
        node = TestNode()
        requests = sample.prepare(sender(node), size)
        node.advance(5)
        before = contents_of(start_snapshot(node.keyspace))
        snapshot = start_snapshot(node.keyspace)
        sender(node)(requests)
        has_changed |= contents_of(start_snapshot(node.keyspace)) != before
        assert contents_of(snapshot) == before, str(sample)
    is_listed = any(line.lower().startswith(name.replace("|", " ") + " ") for line in CHANGES.splitlines())
    assert has_changed or is_listed or name in NOT_TESTED or not ROWS[name].has_keys(), "no sample changes a key"


@pytest.mark.parametrize("change", CHANGES.splitlines())
def test_no_command_affects_a_snapshot(change: str) -> None:
    check_that_snapshots_ignore(lambda node: node.run(change))


# Snapshots preserve only the changed pieces of such a string.
LONG = 200_000


@pytest.mark.parametrize("change", [line for line in CHANGES.splitlines() if " text" in line])
def test_no_command_affects_a_long_string_in_a_snapshot(change: str) -> None:
    def change_long_string(node: TestNode) -> None:
        node.run(change)

    check_that_snapshots_ignore(change_long_string, f"{KEYS}\nSETRANGE text {LONG} end")


def test_a_long_string_with_the_header_of_a_sketch_is_preserved() -> None:
    keys = f"CONFIG SET hll-sparse-max-bytes {2 * LONG}\n{KEYS}\nSETRANGE sketch {LONG} end"
    check_that_snapshots_ignore(lambda node: node.run("PFADD sketch d e f"), keys)


LONG_STRING_CHANGES = (
    "SETBIT text {0} 1",
    "SETBIT text {1} 1",
    "SETRANGE text {0} changed",
    "SETRANGE text {1} changed",
    "APPEND text more",
    "BITFIELD text SET u32 {0} {0} INCRBY i8 #{0} 3",
    "RENAME text other",
    "RENAME other text",
    "MOVE text 1",
    "COPY other text",
    "BITOP NOT other other",
)


def rdb_file(node: TestNode, compress: bool) -> Iterator[bytes]:
    return RdbWriter(node.keyspace, [], LIMITS, WriterOptions(compress=compress)).chunks()


def rdb_frames(node: TestNode, compress: bool) -> Iterator[bytes]:
    writer = RdbWriter(node.keyspace, [], LIMITS, WriterOptions(compress=compress, in_frames=True))
    return itertools.chain((b"".join(frames) for frames in writer.frames()), [end_frame()])


def aof_file(node: TestNode, compress: bool) -> Iterator[bytes]:
    return AofWriter(node.keyspace).chunks()


def loaded_value(written: list[bytes], key: str) -> Any:
    """Return the value of a key in a file, or in the frames from which another process makes the file."""
    data = b"".join(written)
    if data.startswith(b"*"):
        node = TestNode()
        loader = AofLoader(node.server, "base.aof", io.BytesIO(data).read)
        while loader.step(100):
            pass
        return node.call("GET", key)
    if not data.startswith(b"REDIS"):
        written = list(complete_chunks(io.BytesIO(data), CRC64))
    return loaded_node(written).call("GET", key)


@pytest.mark.parametrize("write", [rdb_file, rdb_frames, aof_file])
@pytest.mark.parametrize("compress", [False, True])
def test_a_long_string_may_change_while_it_is_written(
    write: Callable[[TestNode, bool], Iterator[bytes]], compress: bool
) -> None:
    rng = random.Random(write.__name__)
    node = TestNode()
    node.call("SETRANGE", "text", 0, rng.randbytes(LONG) * 2)
    # This one is written while nothing has changed it yet.
    node.call("SETRANGE", "last", 0, rng.randbytes(LONG) * 2)
    expected = {key: node.call("GET", key) for key in ("text", "last")}
    written: list[bytes] = []
    for chunk in write(node, compress):
        written.append(chunk)
        for _ in range(5):
            change = rng.choice(LONG_STRING_CHANGES).replace("text", rng.choice(("text", "last")))
            node.run(change.format(rng.randrange(LONG), rng.randrange(LONG * 16)))
    assert {key: loaded_value(written, key) for key in expected} == expected
    assert {key: node.call("GET", key) for key in expected} != expected
    if write is not rdb_file or not compress:
        assert max(map(len, written)) < 3 * PIECE_BYTES


def test_a_long_string_is_preserved_after_its_first_database_is_flushed() -> None:
    node = TestNode()
    node.call("SETRANGE", "c", 2 << 20, "x")
    chunks = aof_file(node, False)
    assert node.first.run_all("MOVE c 2\nFLUSHDB\nSELECT 2\nBITFIELD c INCRBY u8 0 5")[-1] == [5]
    assert loaded_value(list(chunks), "c")[0] == 0


def test_a_change_copies_only_a_piece_of_a_long_string() -> None:
    node = TestNode()
    node.call("SETRANGE", "text", 100 * PIECE_BYTES, "end")
    snapshot = start_snapshot(node.keyspace)
    for change in ("APPEND text more", "SETBIT text 900 1", "SETBIT text 901 1", "SETRANGE text 200 changed"):
        node.run(change)
    node.run("RENAME text other")
    node.run("BITFIELD other SET u8 300 7")
    assert PIECE_BYTES < snapshot.preserved_bytes() < 2 * PIECE_BYTES
    node.run("DEL other")
    assert snapshot.preserved_bytes() < 2 * PIECE_BYTES
    end_snapshot(node.keyspace, snapshot)


def expire_keys_and_fields(node: TestNode) -> None:
    node.tick(200_000)


def evict_keys(node: TestNode) -> None:
    node.run("CONFIG SET maxmemory 1 maxmemory-policy allkeys-random")
    node.tick()


def serve_a_blocked_client(node: TestNode) -> None:
    node.connect().send("BLMOVE new list LEFT LEFT 0\r\n")
    node.run("RPUSH new 1")


@pytest.mark.parametrize("change", [expire_keys_and_fields, evict_keys, serve_a_blocked_client])
def test_changes_without_a_command_do_not_affect_a_snapshot(change: Callable[[TestNode], None]) -> None:
    check_that_snapshots_ignore(change)


def keys_in_slot(slot: int) -> list[bytes]:
    tag = next(tag for tag in map(b"%d".__mod__, itertools.count()) if key_slot(tag) == slot)
    return [b"{%s}%d" % (tag, number) for number in range(10)]


@pytest.mark.parametrize("arriving", [1, 10])
def test_moved_slots_do_not_affect_a_snapshot(arriving: int) -> None:
    node = TestNode(Config(cluster_enabled=True))
    replaced, kept, dropped = map(keys_in_slot, (0, 1, 16))
    for key in replaced[:3] + kept[:3] + dropped[:3]:
        node.call("RPUSH", key, "old")
        node.call("PEXPIRE", key, 1000)
    before = contents_of(start_snapshot(node.keyspace))
    snapshot = start_snapshot(node.keyspace)
    staged = new_staging_keyspace(node.keyspace)
    for key in replaced[:arriving]:
        staged.database(0).put(key, b"new")
    adopt_slots(node.keyspace, staged, bytes([slot in (0, 16) for slot in range(SLOT_COUNT)]))
    assert node.database.size == 3 + arriving
    for key in kept[:4] + dropped[:4]:
        node.call("RPUSH", key, "new")
    node.tick(2000)
    assert len(before) == 9
    assert contents_of(snapshot) == before


LARGE = {
    "h": ("HSET", "h", [word for number in range(6000) for word in (b"f%d" % number, b"v" * 20)]),
    "s": ("SADD", "s", [b"m%d" % number * 5 for number in range(6000)]),
    "z": ("ZADD", "z", [word for number in range(6000) for word in (b"%d" % number, b"member %d" % number * 3)]),
    "l": ("RPUSH", "l", [b"item %d" % number * 5 for number in range(6000)]),
}
LARGE_CHANGES = {
    "h": ("HSET h f{0} changed", "HDEL h f{0}", "HSET h new{0} x", "HINCRBY h n 1"),
    "s": ("SPOP s 3", "SADD s new{0}", "SMOVE s t m{0}"),
    "z": (
        "ZADD z {0} new{0}",
        "ZREMRANGEBYRANK z {0} {0}",
        "ZPOPMIN z 5",
        "ZINCRBY z 500 'member {0}member {0}member {0}'",
    ),
    "l": ("LSET l {0} changed", "LPOP l 2", "RPUSH l new", "LINSERT l BEFORE 'item {0}' x", "LREM l 1 new"),
}


def elements_of(node: TestNode, key: str) -> list[Any]:
    """Return all elements of a value of LARGE, sorted if they have no order."""
    reply: list[Any] = node.call(*QUESTIONS[node.call("TYPE", key)](key.encode()))
    if key == "h":
        return sorted(zip(reply[::2], reply[1::2], strict=True))
    return sorted(reply) if key == "s" else reply


@pytest.mark.parametrize("key", LARGE)
def test_a_large_value_may_change_while_it_is_written(key: str) -> None:
    rng = random.Random(key)
    node = TestNode()
    name, _, words = LARGE[key]
    node.call(name, key, *words)
    expected = elements_of(node, key)
    writer = RdbWriter(node.keyspace, [], LIMITS, WriterOptions(compress=False))
    chunks = []
    for chunk in writer.chunks():
        chunks.append(chunk)
        for _ in range(40):
            node.run(rng.choice(LARGE_CHANGES[key]).format(rng.randrange(3000)))
    assert len(chunks) > 3
    assert elements_of(loaded_node(chunks), key) == expected
    assert elements_of(node, key) != expected


def loaded_node(chunks: list[bytes]) -> TestNode:
    """Return a new node with the keys of an RDB file."""
    loaded = TestNode()
    reader = RdbReader(io.BytesIO(b"".join(chunks)).read, loaded.keyspace, LIMITS, KEEP_EXPIRED)
    while reader.step(10):
        pass
    return loaded


def test_a_large_group_is_written_in_steps_and_may_change_meanwhile() -> None:
    rng = random.Random(1)
    node = TestNode()
    for number in range(1, 5001):
        node.call("XADD", "x", f"{number}-1", "f", "v")
    for group in ("empty", "g", "new"):
        node.call("XGROUP", "CREATE", "x", group, 0)
    node.run("XGROUP CREATECONSUMER x g idle")
    for consumer in ("one", "two", "three"):
        node.run(f"XREADGROUP GROUP g {consumer} COUNT 1500 STREAMS x >")
    expected = node.run("XINFO STREAM x FULL COUNT 0")
    # The format of Redis 7.0 has no active-time, so a loaded consumer gets its seen-time there.
    idle = expected[-1][1][-1][0]
    assert idle[:2] + idle[4:6] == [b"name", b"idle", b"active-time", -1]
    idle[5] = idle[3]
    chunks = []
    for chunk in RdbWriter(node.keyspace, [], LIMITS, WriterOptions(compress=False)).chunks():
        chunks.append(chunk)
        first = rng.randrange(1, 5000)
        node.call("XACK", "x", "g", *[f"{number}-1" for number in range(first, first + 50)])
        node.run(f"XAUTOCLAIM x g new 0 {first}")
        node.run("XREADGROUP GROUP g one COUNT 10 STREAMS x >")
    # Each of the 4500 pending entries is written for the group and for its consumer.
    assert len(chunks) > 8
    assert loaded_node(chunks).run("XINFO STREAM x FULL COUNT 0") == expected
    assert node.run("XINFO STREAM x FULL COUNT 0") != expected


def test_a_copy_and_its_original_do_not_affect_each_other() -> None:
    rng = random.Random(1)
    node = TestNode()
    for key, (name, _, words) in LARGE.items():
        node.call(name, key, *words)
        node.call("COPY", key, key + "2")
        before = dump_value(node.database.find(key.encode()), LIMITS, False)
        for _ in range(300):
            node.run(rng.choice(LARGE_CHANGES[key]).format(rng.randrange(3000)))
        assert dump_value(node.database.find(key.encode() + b"2"), LIMITS, False) == before


def test_a_flushed_database_is_freed_after_the_snapshot() -> None:
    node = TestNode()
    for number in range(100):
        node.call("SET", number, "x")
    snapshot = start_snapshot(node.keyspace)
    node.run("FLUSHALL ASYNC")
    node.engine.tick(int(node.keyspace.now_ms))
    assert node.keyspace.lazyfree.waiting() == 100
    assert len(contents_of(snapshot)) == 100
    end_snapshot(node.keyspace, snapshot)
    node.engine.tick(int(node.keyspace.now_ms))
    assert node.keyspace.lazyfree.waiting() == 0


def test_a_snapshot_keeps_keys_that_are_evicted_meanwhile() -> None:
    """Evictions join the segments of a table."""
    node = TestNode(Config(maxmemory=50_000_000, maxmemory_policy="allkeys-random"))
    keys = [b"key:%d" % number for number in range(5000)]
    for key in keys:
        node.call("SET", key, key)
    snapshot = start_snapshot(node.keyspace)
    node.run("CONFIG SET maxmemory 200000")
    new = itertools.count()

    def change() -> None:
        node.tick(1)
        node.call("SET", f"new:{next(new)}", "x")

    found = contents_of(snapshot, change)
    end_snapshot(node.keyspace, snapshot)
    # How many keys fit depends on the version of Python.
    assert node.call("EXISTS", *keys) < len(keys) // 2
    assert found == {(0, key): (dump_value(key, LIMITS, False), -1) for key in keys}
