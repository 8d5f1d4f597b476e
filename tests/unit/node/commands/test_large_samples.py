"""Large samples of sets, hashes and sorted sets: their replies, the output limit, and what replicas get."""

import pytest

from tests.support.node import TestNode
from trivet_node.clients.client import CLOSE_NOW

# Each request, with the words of one element of its reply.
SAMPLES = {
    "SRANDMEMBER set {}": [b"a"],
    "HRANDFIELD hash {}": [b"a"],
    "HRANDFIELD hash {} WITHVALUES": [b"a", b"1"],
    "HRANDFIELD expiring {}": [b"a"],
    "HRANDFIELD expiring {} WITHVALUES": [b"a", b"1"],
    "ZRANDMEMBER zset {}": [b"a"],
    "ZRANDMEMBER zset {} WITHSCORES": [b"a", b"1"],
}


@pytest.fixture
def node():
    node = TestNode()
    node.first.run_all("SADD set a\r\nHSET hash a 1\r\nZADD zset 1 a\r\nHSET expiring a 1 b 2")
    node.run("HEXPIRE expiring 1000 FIELDS 1 a")
    node.run("HPEXPIRE expiring 1 FIELDS 1 b")
    node.advance(5)
    node.run("CONFIG SET client-output-buffer-limit 'normal 100000 0 0'")
    return node


@pytest.mark.parametrize("form", SAMPLES)
def test_a_sample_ends_at_the_output_limit(node, form):
    connection = node.connect()
    connection.send(form.format(-200_000) + "\r\n")
    assert connection.client.flags & CLOSE_NOW
    assert connection.client.reply.position() < 210_000
    assert node.server.stats.output_buffer_limit_disconnections == 1


def test_a_transaction_goes_on_after_its_endless_samples(node):
    connection = node.connect()
    connection.send("MULTI\r\n" + f"SRANDMEMBER set {-(10**14)}\r\n" * 2 + "INCR n\r\nEXEC\r\n")
    assert connection.client.flags & CLOSE_NOW
    assert node.run("GET n") == b"1"


def test_a_sample_that_gets_no_reply_closes_nothing(node):
    assert node.connect().run_all("PING\r\nCLIENT REPLY SKIP\r\nSRANDMEMBER set -200000\r\nINCR n") == [b"PONG", 1]


@pytest.mark.parametrize("count", [1, 128, 129, 7000])
@pytest.mark.parametrize(("form", "element"), SAMPLES.items())
def test_a_sample_below_the_limit_is_whole(node, form, element, count):
    assert node.run(form.format(-count)) == element * count


def test_the_pairs_of_all_batches_are_arrays_in_resp3(node):
    node.run("HELLO 3")
    assert node.run("HRANDFIELD hash -500 WITHVALUES") == [[b"a", b"1"]] * 500
    assert node.run("ZRANDMEMBER zset -500 WITHSCORES") == [[b"a", 1.0]] * 500


def test_the_limit_does_not_cut_the_sample_of_a_script(node):
    assert node.call("EVAL", "return #redis.call('SRANDMEMBER', 'set', -20000)", 0) == 20_000


@pytest.mark.parametrize(("count", "sizes"), [(2, [2]), (1024, [1024]), (1025, [1024, 1]), (2090, [1024, 1024, 42])])
def test_replicas_remove_popped_members_in_batches(node, count, sizes):
    node.call("SADD", "large", *range(2100))
    node.record_stream()
    popped = node.call("SPOP", "large", count)
    stream = [request for request in node.take_stream() if request[0] != b"SELECT"]
    names = [request[0] for request in stream]
    assert names == ([b"SREM"] if len(sizes) == 1 else [b"MULTI", *[b"SREM"] * len(sizes), b"EXEC"])
    removals = [request[2:] for request in stream if request[:2] == [b"SREM", b"large"]]
    assert list(map(len, removals)) == sizes
    assert sorted(member for each in removals for member in each) == sorted(popped)
