"""RECEIPTS BOOKMARKS and SINCE: a watch or a subscription continues at a promoted replica."""

import random

import pytest

from tests.support.amount import scaled
from tests.support.replication import ReplicationNode, synchronized
from trivet_node.server import output

TOO_OLD = "NOHISTORY The replication backlog does not reach back to the bookmark (repl-backlog-size)"


class Shard:
    def __init__(self, **settings):
        self.primary, self.replica = ReplicationNode("a", **settings), ReplicationNode("b", **settings)
        self.link = synchronized(self.replica, self.primary)

    def fail_over(self):
        self.link.pump()
        self.link.cut()
        assert self.replica.run("REPLICAOF NO ONE") == b"OK"
        return self.replica


def marked(node, lines):
    """Return a connection with bookmarks that has sent these requests, and the text of its latest bookmark."""
    connection = node.connect()
    return connection, latest(connection.run_all("RECEIPTS BOOKMARKS\n" + lines))


def latest(frames):
    return [frame[2] for frame in frames if isinstance(frame, list) and frame[0] == b"bookmark"][-1]


def exec_after(node, watch, bookmark):
    connection, _ = marked(node, watch)
    reply = connection.call("RECEIPTS", "SINCE", "WATCH", bookmark)
    return reply if isinstance(reply, str) else connection.run_all("MULTI\nPING\nEXEC")[-1]


def missed(node, subscribe, bookmark):
    connection, _ = marked(node, subscribe)
    reply = connection.call("RECEIPTS", "SINCE", "MESSAGES", bookmark)
    return reply if isinstance(reply, str) else reply[1]


CHANGES = [
    *("SET {0} 1", "SET {0} 1 PX 5", "DEL {0} {1}", "UNLINK {0}", "MSET {0} 1 {1} 1", "RENAME {0} {1}", "GET {0}"),
    *("COPY {0} {1} REPLACE", "COPY {0} {1} DB 1", "MOVE {0} 1", "MOVE {0} 0", "SELECT 0", "SELECT 1", "FLUSHDB"),
    *("RPUSH {0} 1", "LMOVE {0} {1} LEFT LEFT", "SORT {0} STORE {1}", "SADD {0} 1", "SUNIONSTORE {0} {1}"),
    *("XADD {0} * f v", "XGROUP CREATE {0} g 0 MKSTREAM", "XREADGROUP GROUP g c STREAMS {0} >", "PUBLISH {0} x"),
    *("EVAL \"redis.call('SET', KEYS[1], 1)\" 2 {0} {1}", "PEXPIRE {0} 5", "PFADD {0} 1", "PFCOUNT {0}", "FLUSHALL"),
]


@pytest.mark.long
@pytest.mark.parametrize("batch", range(scaled(1)))
def test_a_continued_watch_ends_as_the_original_does(batch):
    outcomes = set()
    for seed in range(100 * batch, 100 * batch + 100):
        rng, shard = random.Random(seed), Shard()

        def change(count, rng=rng, shard=shard):
            for _ in range(count):
                shard.primary.run(rng.choice(CHANGES).format(*rng.sample("abc", 2)))
                if rng.random() < 0.2:
                    shard.primary.advance(10)
                    shard.replica.advance(10)

        change(6)
        watch = rng.choice(["WATCH a", "SELECT 1\nWATCH a", "WATCH a\nSELECT 1\nWATCH b a"])
        original, bookmark = marked(shard.primary, watch)
        change(rng.randrange(5))
        outcome = exec_after(shard.fail_over(), watch, bookmark)
        assert outcome == original.run_all("MULTI\nPING\nEXEC")[-1], seed
        outcomes.add(outcome is None)
    assert outcomes == {True, False}


def test_a_change_and_its_reversal_break_a_watch():
    shard = Shard()
    shard.primary.run("SET k 1")
    _, bookmark = marked(shard.primary, "WATCH k")
    shard.primary.first.run_all("INCR k\nDECR k")
    assert exec_after(shard.fail_over(), "WATCH k", bookmark) is None


def test_a_node_that_cannot_tell_says_so():
    shard = Shard(repl_backlog_size=16384)
    _, old = marked(shard.primary, "WATCH k")
    shard.primary.call("SET", "large", "x" * 20_000)
    _, swapped = marked(shard.primary, "WATCH k")
    shard.primary.run("SWAPDB 0 1")
    successor = shard.fail_over()
    shard.primary.run("SET lost 1")
    _, ahead = marked(shard.primary, "WATCH k")
    assert exec_after(successor, "WATCH k", old) == TOO_OLD
    assert exec_after(successor, "WATCH k", swapped).startswith("NOHISTORY The replication stream does not tell")
    assert exec_after(successor, "WATCH k", ahead).startswith("NOHISTORY This node lacks writes")


def test_a_message_that_a_script_keeps_from_the_stream_is_not_passed_over():
    node = Shard().primary
    _, bookmark = marked(node, "SUBSCRIBE a")
    node.call("EVAL", "redis.set_repl(redis.REPL_NONE) redis.call('PUBLISH', 'a', 1)", 0)
    assert missed(node, "SUBSCRIBE a", bookmark).startswith("NOHISTORY")


def test_a_subscriber_gets_the_messages_after_its_bookmark():
    shard, subscribe = Shard(), "SUBSCRIBE a\nPSUBSCRIBE a* b\nSSUBSCRIBE s"
    subscriber, _ = marked(shard.primary, subscribe)
    shard.primary.run("PUBLISH b 0")
    output.prepare(shard.primary.server)
    bookmark = latest(subscriber.read())
    shard.primary.first.run_all("PUBLISH a 1\nPUBLISH s 2\nSPUBLISH s 3\nMULTI\nPUBLISH c 4\nPUBLISH ab 5\nEXEC")
    expected = subscriber.read()
    assert len(expected) == 4
    assert missed(shard.fail_over(), subscribe, bookmark) == expected


@pytest.mark.parametrize("subscribe", ["SUBSCRIBE __keyevent@0__:set", "PSUBSCRIBE __key*", "PSUBSCRIBE *"])
@pytest.mark.parametrize(
    ("classes", "change", "continues"), [("E$", "", True), ("E$", "SET k 1", False), ("", "", False)]
)
def test_keyspace_events_continue_only_if_none_is_lost(subscribe, classes, change, continues):
    shard = Shard()
    shard.primary.run("CONFIG SET notify-keyspace-events E$")
    shard.replica.call("CONFIG", "SET", "notify-keyspace-events", classes)
    _, bookmark = marked(shard.primary, subscribe)
    shard.primary.run(change or "PING")
    successor = shard.fail_over()
    assert (missed(successor, subscribe, bookmark) == []) == continues
    assert missed(successor, "PSUBSCRIBE jobs*", bookmark) == []


@pytest.mark.parametrize("request_", ["SUBSCRIBE a", "WATCH k"])
def test_the_bookmark_of_an_idle_client_stays_in_the_backlog(request_):
    shard = Shard(repl_backlog_size=16384)
    idle, _ = marked(shard.primary, request_)
    shard.primary.tick(100)
    for _ in range(100):
        shard.primary.call("SET", "large", "x" * 1000)
        output.prepare(shard.primary.server)
    frames = idle.read()
    # Two of these writes are just over an eighth of the backlog.
    assert len(frames) == 50
    check = missed if request_.startswith("SUB") else exec_after
    assert check(shard.fail_over(), request_, latest(frames)) in ([], [b"PONG"])


@pytest.mark.parametrize(("break_s", "continues"), [(4, True), (7, False)])
def test_a_node_without_replicas_keeps_its_backlog_for_its_ttl_after_a_break(break_s, continues):
    node = ReplicationNode("a", repl_backlog_ttl=5)
    connection, bookmark = marked(node, "SUBSCRIBE news")
    node.disconnect(connection)
    for _ in range(break_s):
        node.tick(1000)
    node.run("PUBLISH news 1")
    assert (missed(node, "SUBSCRIBE news", bookmark) == [[b"message", b"news", b"1"]]) == continues


def test_an_invented_bookmark_misleads_no_other_client():
    shard = Shard()
    shard.primary.run("SET other 1")
    _, bookmark = marked(shard.primary, "WATCH k")
    shard.primary.run("SET k 1")
    node = shard.fail_over()
    history, offset, _, state = bookmark.split(b":")
    for shift in range(-30, 30):
        exec_after(node, "WATCH k", b"%b:%d:5:%b" % (history, int(offset) + shift, state))
        assert exec_after(node, "WATCH k", bookmark) is None
    for text in (b"", b"a:b:c:d", b"a:-1:0:0", b"%b:%d:0:0" % (history, 2**63 - 1), history + b":" + offset + b":0:"):
        assert exec_after(node, "WATCH k", text).startswith("ERR This is no bookmark")


def test_a_blocked_xread_tells_its_ids():
    node = Shard().primary
    node.run("XADD a 5-1 f v")
    assert marked(node, "XREAD BLOCK 0 STREAMS a b c d $ $ 7 +")[1] == b"5-1 0-0 7-0 +"


def test_a_primary_that_steps_down_closes_the_clients_with_bookmarks():
    node = Shard().primary
    subscriber, _ = marked(node, "SUBSCRIBE a")
    node.run("REPLICAOF c 1")
    assert subscriber.client.is_closing()
    assert node.run("RECEIPTS BOOKMARKS").startswith("READONLY")


def test_an_unordered_connection_survives_the_step_down_and_gets_refusals():
    node = Shard().primary
    watcher, subscriber = node.connect(), node.connect()
    bookmark = latest(watcher.run_all("RECEIPTS BOOKMARKS UNORDERED\nWATCH k"))
    subscriber.run_all("RECEIPTS BOOKMARKS UNORDERED\nSUBSCRIBE a")
    node.run("REPLICAOF c 1")
    assert subscriber.client.is_closing()
    assert watcher.run("SET k 1").startswith("READONLY")
    assert watcher.call("RECEIPTS", "SINCE", "WATCH", bookmark).startswith("READONLY")
    assert watcher.run_all("UNWATCH\nWATCH k") == [b"OK", b"OK"]
    node.run("REPLICAOF NO ONE")
    assert latest(watcher.run_all("WATCH k"))


def test_a_pause_lets_sessions_close_and_decline_without_a_write():
    node = Shard().primary
    connection = node.connect()
    session = connection.run("RECEIPTS OPEN")
    node.run("CLIENT PAUSE 10000 WRITE")
    offset = node.server.replication.history.offset
    assert node.connect().call("RECEIPTS", "RESUME", session, 0, 0, "NOWAIT") is None
    assert connection.run_all("RECEIPTS CLOSE\nRECEIPTS OPEN NOWAIT\nRECEIPTS OPEN") == [b"OK", None]
    assert node.server.replication.history.offset == offset


def test_the_first_replica_causes_a_snapshot_of_the_history_although_a_bookmark_has_begun_it():
    primary = ReplicationNode("a")
    marked(primary, "SUBSCRIBE a")
    synchronized(ReplicationNode("b"), primary)
    assert primary.server.snapshots.is_for_history


def test_script_load_has_no_receipt():
    node = Shard().primary
    session, _ = node.connect().run_all("RECEIPTS OPEN\nSCRIPT LOAD 'return 1'")
    assert node.call("RECEIPTS", "RESUME", session, 0, 1) == [0, []]


def test_the_messages_of_a_transaction_follow_its_reply():
    node = Shard().primary
    replies = node.first.run_all("HELLO 3\nSUBSCRIBE a\nMULTI\nPUBLISH a x\nINCR n\nEXEC")
    assert replies[-2:] == [[1, 1], [b"message", b"a", b"x"]]


def test_a_subscriber_that_does_not_read_gets_no_further_bookmarks():
    node = Shard().primary
    idle, _ = marked(node, "SUBSCRIBE a")
    idle.client.unsent_bytes = 100_000
    node.run("SET k 1")
    node.tick(100)
    assert idle.read() == []
