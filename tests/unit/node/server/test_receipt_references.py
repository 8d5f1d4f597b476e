"""A record names the key of a large value: rule X13 of docs/specification/receipts.md."""

import random

import pytest

from tests.support.amount import scaled
from tests.support.receipts import loaded, opened, resume
from tests.support.replication import ReplicationNode, synchronized
from trivet_node.receipts.records import MARK, decode
from trivet_node.receipts.references import restore

VALUE = b"0123456789" * 10_000
BULK = b"$100000\r\n%s\r\n" % VALUE


@pytest.fixture
def link():
    made = synchronized(ReplicationNode("b"), ReplicationNode("a"))
    made.primary.record_stream()
    made.primary.call("MSET", "k", VALUE, "other", VALUE[::-1])
    made.primary.call("HSET", "h", "a", VALUE, "b", "short", "c", VALUE[::-1])
    made.primary.call("JSON.SET", "j", "$", b'{"n":1,"a":["%s"]}' % VALUE)
    made.pump()
    return made


def streamed(link, lines):
    """Run requests in a new session. Return its ID, their replies, and their part of the stream."""
    connection, session = opened(link.primary)
    link.primary.take_stream_bytes()
    return session, connection.send(lines + "\r\n"), link.primary.take_stream_bytes()


def after_failover(link, session):
    link.pump()
    link.replica.run("REPLICAOF NO ONE")
    return resume(link.replica, session, 0, 1000)


@pytest.mark.parametrize(
    "lines",
    [
        "GETEX k EX 100",
        "GET k\r\nEXPIRE k 100",
        "MULTI\r\nGET k\r\nEXPIRE k 100\r\nEXEC",
        "HELLO 3\r\nMGET k missing other k\r\nINCR n",
        "HGET h a\r\nEXPIRE h 100",
        "HGETALL h\r\nEXPIRE h 100",
        "HGETEX h EX 100 FIELDS 2 c a",
        "JSON.GET j\r\nEXPIRE j 100",
        "JSON.NUMINCRBY j $.n 1\r\nJSON.GET j $\r\nINCR n",
        "JSON.MGET j missing j $\r\nINCR n",
        "APPEND k more\r\nGETEX k EX 100",
        "MOVE k 3\r\nSELECT 3\r\nGET k\r\nSELECT 4\r\nINCR n",
        "EVAL \"redis.call('EXPIRE', KEYS[1], 100) return {redis.call('GET', KEYS[1])}\" 1 k",
    ],
)
def test_a_large_read_adds_little_to_the_stream_and_each_copy_has_its_receipt(link, lines):
    before = link.primary.take_stream_bytes()
    session, replies, stream = streamed(link, lines)
    assert len(replies) > 100_000
    assert len(stream) < 1000
    assert b"".join(resume(loaded(before + stream), session, 0, 9)[1]) == replies
    assert b"".join(after_failover(link, session)[1]) == replies


@pytest.mark.parametrize("write", ["DEL k", "SETRANGE k 99999 x", "COPY other k REPLACE", "SWAPDB 0 1", "FLUSHALL"])
def test_a_value_that_has_changed_travels_in_the_record(link, write):
    session, _, _ = streamed(link, f"GET k\r\n{write}")
    assert after_failover(link, session)[1][0] == BULK


@pytest.mark.parametrize("lines", ["JSON.GET j $.a\r\nINCR n", "JSON.GET j\r\nJSON.NUMINCRBY j $.n 1"])
def test_a_part_or_an_earlier_state_of_a_document_travels_in_the_record(link, lines):
    session, replies, stream = streamed(link, lines)
    assert VALUE in stream
    assert b"".join(after_failover(link, session)[1]) == replies


def test_a_copy_with_other_data_has_no_receipt(link):
    link.replica.first.run_all("CONFIG SET replica-read-only no\r\nSETRANGE k 50000 x")
    session, _, _ = streamed(link, "GETEX k EX 100")
    assert after_failover(link, session) == [1, []]


def test_a_damaged_or_unread_reference_gives_no_receipt(link):
    connection, _ = opened(link.primary)
    connection.run("GETEX k EX 100")
    encoded = link.primary.take_stream()[-2][1]
    assert encoded.startswith(MARK)
    stub = decode(encoded)
    assert (stub.last, stub.receipts()) == (1, [])
    for position in range(len(encoded)):
        for damaged in (encoded[:position], encoded[:position] + b"\xff" + encoded[position + 1 :]):
            record = decode(damaged)
            if record is not None and record.count == 0:
                assert restore(record, link.primary.keyspace, 16).receipts() in ([], [BULK])


@pytest.mark.parametrize("seed", range(scaled(3)))
def test_a_replica_has_the_true_replies_whatever_happens_between_a_read_and_a_write(seed):
    rng = random.Random(seed)
    link = synchronized(ReplicationNode("b"), ReplicationNode("a"))
    connection, session = opened(link.primary)

    def request():
        key, other, value = rng.choice("abc"), rng.choice("abc"), rng.choice("xy") * 1500
        reads = [f"GET {key}", f"MGET {key} {other}", f"HGETALL {key}", f"HMGET {key} f {other}", f"GETEX {key} PX 30"]
        writes = [f"SET {key} {value}", f"HSET {key} {other} {value}", f"APPEND {key} z", f"RENAME {key} {other}"]
        writes += [f"GETDEL {key}", f"HPEXPIRE {key} 20 FIELDS 1 {other}", f"SELECT {rng.randrange(2)}"]
        chosen = rng.choice(reads * 2 + writes)
        return chosen if rng.random() < 0.8 else f"MULTI\r\n{chosen}\r\n{rng.choice(reads + writes)}\r\nEXEC"

    replies = b""
    for _ in range(60):
        replies += connection.send("".join(request() + "\r\n" for _ in range(rng.randint(1, 4))))
        link.primary.first.run_all(request())
        rng.choice((link.primary.advance, link.primary.tick))(rng.choice((0, 25)))
    replies += connection.send("INCR last\r\n")
    assert b"".join(after_failover(link, session)[1]) == replies
