"""Sessions and receipts in the engine: the rules X1 to X8 of docs/specification/receipts.md."""

import io
import random

import pytest

from tests.support.amount import scaled
from tests.support.node import TestNode, parse_replies
from tests.support.receipts import UNKNOWN, loaded, opened, pass_time, resume
from tests.support.replication import ReplicationLink, ReplicationNode
from trivet_node.clients.client import CLOSE_AFTER_REPLY, CLOSE_NOW
from trivet_node.persistence.aof_reader import RECEIPTS_MARK
from trivet_node.receipts.records import MARK, new_record, split_records
from trivet_node.receipts.sessions import Sessions
from trivet_node.server.persistence.aof_loading import AofLoader
from trivet_node.server.propagation import aof_point
from trivet_node.server.synchronous import output_commit
from trivet_wire.connection import encode_request
from trivet_wire.errors import LOADING
from trivet_wire.reply_parsing import as_dict


@pytest.fixture
def node():
    made = TestNode()
    made.record_stream()
    return made


def names(stream):
    return [command[0].upper() for command in stream]


def replicated():
    primary, replica = ReplicationNode("a"), ReplicationNode("b")
    link = ReplicationLink(replica, primary)
    primary.finish_snapshot()
    link.receive_snapshot()
    link.pump()
    return primary, replica, link


def test_a_resumed_session_has_the_replies_up_to_its_last_write(node):
    connection, session = opened(node)
    connection.run_all("GET a\r\nINCR a\r\nLPUSH a x\r\nNONSENSE\r\nINCR a\r\nGET a")
    last, receipts = resume(node, session, 0, 9)
    assert last == 5
    assert [receipt[:10] for receipt in receipts] == [b"$-1\r\n", b":1\r\n", b"-WRONGTYPE", b"-ERR unkno", b":2\r\n"]


def test_a_read_of_an_earlier_burst_is_kept_until_it_is_acknowledged(node):
    connection, session = opened(node)
    for line in ("ECHO one", "ECHO two"):
        connection.run(line)
    assert connection.run_all("RECEIPTS ACK 1\r\nINCR a") == [1]
    assert b"one" not in node.take_stream_bytes()
    assert resume(node, session, 1, 3) == [3, [b"$3\r\ntwo\r\n", b":1\r\n"]]


def test_reads_add_nothing_to_the_stream(node):
    connection, session = opened(node)
    node.take_stream()
    connection.run_all("GET a\r\nMGET a b\r\nSETRANGE a 0 ''\r\nLPOP list")
    assert node.take_stream() == []
    assert resume(node, session, 2, 4) == [2, []]


def test_a_run_of_plain_writes_is_one_transaction_with_its_record(node):
    connection, _ = opened(node)
    node.take_stream()
    connection.run_all("INCR a\r\nINCR b\r\nMSET c 1 d 2\r\nMULTI\r\nINCR a\r\nINCR b\r\nEXEC")
    assert b" ".join(names(node.take_stream())) == (
        b"MULTI INCR INCR PING EXEC MULTI MSET PING EXEC MULTI INCR INCR PING EXEC"
    )


def test_an_open_transaction_has_not_run(node):
    connection, session = opened(node)
    connection.run_all("INCR a\r\nMULTI\r\nRECEIPTS ACK 0\r\nINCR a")
    assert resume(node, session, 0, 4) == [1, [b":1\r\n"]]


@pytest.mark.parametrize(
    ("line", "receipt"),
    [
        ("EVAL \"redis.call('incr', 'a') return redis.call('incr', 'a')\" 0", b":2\r\n"),
        ("EVAL \"redis.call('incr', 'a') return redis.error_reply('E late')\" 0", b"-E late\r\n"),
        ("EVAL \"redis.set_repl(redis.REPL_NONE) return redis.call('incr', 'a')\" 0", b":1\r\n"),
        ("PUBLISH channel text", b":0\r\n"),
        ("FLUSHALL", b"+OK\r\n"),
        ("SET a 1 PX 100", b"+OK\r\n"),
    ],
)
@pytest.mark.parametrize("has_stream", [False, True])
def test_each_kind_of_write_has_a_receipt(line, receipt, has_stream):
    node = TestNode()
    node.run("SET other 1")
    if has_stream:
        node.record_stream()
    connection, session = opened(node)
    connection.run(line)
    if has_stream:
        assert resume(loaded(node.take_stream_bytes()), session, 0, 1) == [1, [receipt]]
    assert resume(node, session, 0, 1) == [1, [receipt]]


def test_a_served_pop_is_one_unit_with_its_receipt(node):
    pusher, pusher_session = opened(node)
    waiter, session = opened(node)
    waiter.run_all("BLPOP jobs 0\r\nINCR a")
    node.take_stream()
    pusher.run("RPUSH jobs one")
    assert b" ".join(names(node.take_stream())) == (b"MULTI RPUSH PING EXEC MULTI LPOP PING EXEC MULTI INCR PING EXEC")
    assert resume(node, session, 0, 2) == [2, [b"*2\r\n$4\r\njobs\r\n$3\r\none\r\n", b":1\r\n"]]
    assert resume(node, pusher_session, 0, 1) == [1, [b":1\r\n"]]


def test_a_timeout_and_a_postponed_request_have_one_number_each(node):
    connection, session = opened(node)
    connection.run_all("BLPOP jobs 1\r\nINCR a")
    node.run("CLIENT PAUSE 5000 WRITE")
    node.tick(2000)
    assert connection.read() == [None]
    node.run("CLIENT UNPAUSE")
    assert resume(node, session, 0, 2) == [2, [b"*-1\r\n", b":1\r\n"]]


def test_resuming_fences_the_old_connection(node):
    waiter, session = opened(node)
    waiter.run_all("BLPOP jobs 0")
    assert resume(node, session, 0, 2) == [0, []]
    assert waiter.client.flags & CLOSE_NOW
    waiter.run_all("INCR late")
    node.run("RPUSH jobs one")
    assert node.first.run_all("LLEN jobs\r\nEXISTS late") == [1, 0]


def test_resuming_is_a_write_so_that_its_answer_waits_for_the_members(node):
    _, session = opened(node)
    node.take_stream()
    resume(node, session, 0, 0)
    assert names(node.take_stream()) == [b"PING"]


def test_no_number_is_used_twice(node):
    connection, session = opened(node)
    connection.run("INCR a")
    second = node.connect()
    assert second.call("RECEIPTS", "RESUME", session, 0, 5) == [1, [b":1\r\n"]]
    second.run("INCR a")
    # The delayed request of an earlier attempt must not close the connection.
    assert resume(node, session, 0, 5) == UNKNOWN
    assert not second.client.is_closing()
    assert resume(node, session, 5, 6) == [6, [b":2\r\n"]]


def test_a_primary_that_becomes_a_replica_closes_its_sessions(node):
    connection, session = opened(node)
    connection.run_all("BLPOP jobs 0")
    node.run("REPLICAOF other 1")
    assert connection.client.flags & CLOSE_AFTER_REPLY
    assert connection.read() == []
    assert resume(node, session, 0, 1).startswith("READONLY")


@pytest.mark.parametrize(("options", "replies"), [("", 2), ("ORDERED", 0)])
def test_with_ordered_no_request_overtakes_a_refused_one(node, options, replies):
    connection, _ = opened(node, options)
    output_commit.suspend(node.server, "No members")
    assert connection.run_all("INCR a\r\nINCR b") == ["MASTERDOWN No members"] * replies
    assert connection.client.is_closing() == (replies == 0)


def test_only_its_user_resumes_a_session_and_needs_no_rule_for_that(node):
    node.run("ACL SETUSER app on >secret ~app:* +incr")
    connection, again = node.connect(), node.connect()
    connection.run("AUTH app secret")
    session = connection.run("RECEIPTS OPEN")
    connection.run("INCR app:a")
    assert resume(node, session, 0, 1) == UNKNOWN
    assert not connection.client.is_closing()
    again.run("AUTH app secret")
    assert again.call("RECEIPTS", "RESUME", session, 0, 1) == [1, [b":1\r\n"]]


def test_a_session_needs_a_login(node):
    _, session = opened(node)
    node.run("CONFIG SET requirepass secret")
    assert opened(node)[1].startswith("NOAUTH")
    assert resume(node, session, 0, 0).startswith("NOAUTH")


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("RECEIPTS OPEN SYNC", "NOSYNC"),
        ("RECEIPTS OPEN NOW", "ERR syntax"),
        ("RECEIPTS RESUME id 2 1", "ERR received"),
        ("RECEIPTS RESUME id -1 1", "ERR value"),
        ("RECEIPTS RESUME id 0 99999999999999999999", "ERR value"),
        ("RECEIPTS RESUME id 0 0", "NOSESSION"),
    ],
)
def test_bad_requests_get_an_error(node, line, error):
    assert node.run(line).startswith(error)


def test_a_client_cannot_send_a_record(node):
    connection, session = opened(node)
    connection.run("INCR a")
    record = node.take_stream()[1][1]
    assert node.call("PING", record) == record
    assert resume(node, session, 0, 1) == [1, [b":1\r\n"]]


def test_a_closed_session_is_unknown_on_the_replica_too():
    primary, replica, link = replicated()
    connection, session = opened(primary)
    assert connection.run_all("INCR a\r\nRECEIPTS CLOSE\r\nINCR a") == [1, b"OK", 2]
    link.pump()
    replica.run("REPLICAOF NO ONE")
    assert replica.run("GET a") == b"2"
    assert resume(replica, session, 0, 3) == UNKNOWN


@pytest.mark.parametrize("seed", range(scaled(5)))
def test_a_replica_has_a_receipt_exactly_if_it_has_the_write(seed):
    chance = random.Random(seed)
    primary, replica, link = replicated()
    connection, session = opened(primary)
    link.pump()
    requests = []
    while len(requests) < 30:
        requests += chance.choice(
            [
                [["INCR", "n"]],
                [["INCR", "n"]],
                [["GET", "n"]],
                [["MGET", "n", "m"]],
                [["LPUSH", "n"]],
                [["MULTI"], ["INCR", "n"], ["GET", "n"], ["EXEC"]],
                [["EVAL", "return redis.call('incr', 'n')", 0]],
                [["ECHO", "x" * 70_000]],
            ]
        )
    data, output = b"".join(encode_request(request) for request in requests), b""
    while data:
        size = chance.choice([7, 60, 500, 100_000])
        output, data = output + connection.send(data[:size]), data[size:]
    link.pump(chance.randrange(len(link.on_primary.reply) + 1))
    replica.run("REPLICAOF NO ONE")
    last, receipts = resume(replica, session, 0, len(requests))
    assert len(receipts) == last
    assert output.startswith(b"".join(receipts))
    # The rest, sent again, has the same replies as on a primary that never failed.
    rest = replica.connect().send(b"".join(encode_request(request) for request in requests[last:]))
    assert parse_replies(b"".join(receipts) + rest) == parse_replies(output)


def test_a_file_that_is_cut_off_has_both_or_neither(node):
    connection, session = opened(node)
    head = node.take_stream_bytes()
    connection.run("INCR a")
    unit = node.take_stream_bytes()
    for size in (*range(0, len(unit), 9), len(unit)):
        restarted = loaded(head + unit[:size])
        outcome = restarted.run("GET a"), resume(restarted, session, 0, 1)
        assert outcome == ((b"1", [1, [b":1\r\n"]]) if size == len(unit) else (None, [0, []]))


def test_writes_that_an_older_release_has_appended_make_all_sessions_unknown(node):
    _, session = opened(node)
    head = node.take_stream_bytes()
    point = aof_point(node.server, False)
    write = encode_request(["INCR", "a"])
    assert resume(loaded(head + point + write), session, 0, 1) == [0, []]
    assert resume(loaded(head + point.replace(RECEIPTS_MARK + b"\r\n", b"") + write), session, 0, 1) == UNKNOWN


def test_a_node_that_has_missed_records_knows_nothing_about_their_requests(node):
    connection, session = opened(node)
    head = node.take_stream_bytes()
    connection.run("INCR a")
    node.take_stream()
    connection.run("INCR a")
    assert resume(loaded(head + node.take_stream_bytes()), session, 0, 2) == [2, [b":2\r\n"]]


def test_a_snapshot_without_receipts_ends_all_sessions():
    primary, replica = ReplicationNode("a"), ReplicationNode("b")
    _, session = opened(replica)
    link = ReplicationLink(replica, primary)
    primary.finish_snapshot()
    link.receive_snapshot()
    replica.run("REPLICAOF NO ONE")
    assert resume(replica, session, 0, 0) == UNKNOWN


def test_damaged_records_are_not_used(node):
    connection, session = opened(node)
    connection.run("INCR a")
    field = node.server.sessions.encode()
    assert len(split_records(field)) == 1
    assert all(split_records(field[:size]) == [] for size in range(len(field)))
    newer = encode_request(["PING", MARK + b"\x02"])
    assert resume(loaded(node.take_stream_bytes() + newer), session, 0, 1) == UNKNOWN


def test_a_reply_that_is_too_large_is_omitted_alone(node):
    node.run("CONFIG SET receipts-max-memory 80000")
    node.call("SET", "large", "x" * 30_000)
    connection, session = opened(node)
    connection.run_all("INCR a\r\nGETDEL large\r\nINCR a")
    assert resume(node, session, 0, 3) == [3, [b":1\r\n", None, b":2\r\n"]]


def test_the_replies_of_one_pipeline_may_fill_the_share_of_their_session(node):
    node.run("CONFIG SET receipts-max-memory 80000")
    node.call("RPUSH", "jobs", *["x" * 2000] * 9)
    connection, session = opened(node)
    connection.run_all("\r\n".join(["LPOP jobs"] * 9))
    assert resume(node, session, 0, 9) == [9, [b"$2000\r\n" + b"x" * 2000 + b"\r\n"] * 9]


def test_a_client_that_never_acknowledges_keeps_only_its_share(node):
    node.run("CONFIG SET receipts-max-memory 80000")
    other, other_session = opened(node)
    other.run("INCR b")
    connection, session = opened(node)
    for _ in range(500):
        connection.run("INCR a")
        connection.run("GET a")
    for _ in range(500):
        connection.run("GET a")
    assert connection.client.numbering.kept_bytes <= 20_000
    last, receipts = resume(node, session, 0, 1500)
    assert (last, receipts[-1]) == (999, b":500\r\n")
    assert 10 < len(receipts) < 200
    assert resume(node, other_session, 0, 1) == [1, [b":1\r\n"]]


def test_abandoned_sessions_are_limited_and_count_as_memory(node):
    node.run("CONFIG SET receipts-max-sessions 50 receipts-max-memory 8000")
    _, connected = opened(node)
    before = int(node.first.info("memory")["used_memory"]) - node.server.replication.backlog.length
    sessions = []
    for _ in range(300):
        connection, session = opened(node)
        connection.run("INCR a")
        node.disconnect(connection)
        sessions.append(session)
    node.tick()
    info = node.first.info("receipts")
    assert info["receipt_sessions"] == "51"
    used = int(node.first.info("memory")["used_memory"]) - node.server.replication.backlog.length - before
    assert 20_000 < used < 35_000
    assert resume(node, sessions[0], 0, 1) == UNKNOWN
    assert resume(node, sessions[-40], 0, 1) == [1, []]
    assert resume(node, sessions[-1], 0, 1) == [1, [b":300\r\n"]]
    assert resume(node, connected, 0, 0) == [0, []]


def test_only_the_primary_ends_old_sessions_and_only_those_without_a_connection():
    primary, replica, link = replicated()
    _, idle = opened(primary)
    connection, abandoned = opened(primary)
    primary.disconnect(connection)
    primary.run("CONFIG SET receipts-max-age 2")
    replica.run("CONFIG SET receipts-max-age 2")
    for each in (primary, replica):
        link.pump()
        pass_time(each, 3000)
    replica.run("REPLICAOF NO ONE")
    pass_time(replica, 1000)
    assert resume(replica, abandoned, 0, 0) == UNKNOWN
    assert resume(replica, idle, 0, 0) == [0, []]


def test_a_handler_that_fails_halfway_may_have_run(node, monkeypatch):
    def fail(server, client, arguments):
        raise RuntimeError("planted")

    connection, session = opened(node)
    monkeypatch.setattr(node.server.command_table[b"decr"], "handler", fail)
    monkeypatch.setattr(node.server.log, "exception", lambda message: None)
    connection.run_all("INCR a\r\nDECR a")
    assert resume(loaded(node.take_stream_bytes()), session, 0, 3) == [2, [b":1\r\n", None]]


def test_a_served_read_of_a_group_has_a_receipt_on_a_node_without_a_stream():
    node = TestNode()
    node.first.run_all("XGROUP CREATE s g $ MKSTREAM\r\nXGROUP CREATECONSUMER s g c")
    connection, session = opened(node)
    connection.run_all("XREADGROUP GROUP g c BLOCK 0 NOACK STREAMS s >")
    node.run("XADD s 1-1 field value")
    assert resume(node, session, 0, 1) == [1, [connection.read_bytes()]]


def test_wait_after_resuming_covers_the_earlier_writes():
    primary, _, link = replicated()
    connection, session = opened(primary)
    connection.run("INCR a")
    second = primary.connect()
    second.call("RECEIPTS", "RESUME", session, 0, 2)
    assert second.run_all("WAIT 1 0") == []
    primary.tick()
    link.pump()
    assert second.read() == [1]


def test_an_exec_whose_output_was_dropped_has_no_partial_receipt(node):
    node.run("CONFIG SET client-output-buffer-limit 'normal 100000 0 0'")
    node.call("SET", "large", "x" * 2_000_000)
    connection, session = opened(node)
    connection.run_all("MULTI\r\nINCR a\r\nGET large\r\nINCR a\r\nEXEC")
    assert connection.client.flags & CLOSE_NOW
    assert resume(node, session, 3, 5) == [5, [b"+QUEUED\r\n", None]]


def test_a_sample_that_drops_the_output_leaves_the_receipts_of_earlier_writes(node):
    node.run("CONFIG SET client-output-buffer-limit 'normal 100000 0 0'")
    connection, session = opened(node)
    connection.send("SADD s a b\r\nSRANDMEMBER s -200000\r\n")
    assert connection.client.flags & CLOSE_NOW
    assert resume(node, session, 0, 2) == [1, [b":2\r\n"]]


def test_muted_output_is_never_the_receipt_of_an_earlier_request(node):
    node.run("CONFIG SET client-output-buffer-limit 'normal 100000 0 0'")
    node.call("RPUSH", "long", *["x" * 100] * 2000)
    connection, session = opened(node)
    connection.send("ECHO a\r\nCLIENT REPLY OFF\r\nMULTI\r\nINCR a\r\nLRANGE long 0 -1\r\nEXEC\r\n")
    assert resume(node, session, 0, 6)[1][0] in (None, b"$1\r\na\r\n")


def test_the_receipt_of_exec_has_the_reads_after_its_connection_was_closed(node, monkeypatch):
    connection, session = opened(node)

    def close(server, client, arguments):
        server.close_client(client, CLOSE_NOW)
        client.reply.ok()

    monkeypatch.setattr(node.server.command_table[b"echo"], "handler", close)
    connection.send("MULTI\r\nINCR a\r\nECHO closes\r\nGET a\r\nEXEC\r\n")
    assert resume(node, session, 4, 5) == [5, [b"*3\r\n:1\r\n+OK\r\n$1\r\n1\r\n"]]


def test_the_greatest_number_leaves_room_for_more_requests(node):
    _, session = opened(node)
    assert resume(node, session, 0, 2**60).startswith("ERR value")
    connection = node.connect()
    assert connection.call("RECEIPTS", "RESUME", session, 0, 2**60 - 1) == [0, []]
    assert connection.run_all("INCR a\r\nGET a\r\nINCR a\r\nGET a") == [1, b"1", 2, b"2"]
    stored = loaded(node.take_stream_bytes()).server.sessions.find(session)
    assert (stored.last, stored.receipts_after(2**60 + 1)) == (2**60 + 2, [b":2\r\n"])


def test_a_session_does_not_publish_while_another_client_loads_data(node, monkeypatch):
    connection, session = opened(node)
    replies = []

    def load():
        replies.extend(connection.run_all("PUBLISH channel text\r\nECHO text") + node.connect().run_all("PUBLISH a b"))
        return True

    monkeypatch.setattr(node.server.drivers.aof, "reload", load)
    node.server.config.enable_debug_command = "yes"
    assert node.run("DEBUG LOADAOF") == b"OK"
    assert replies == [LOADING.decode(), b"text", 0]
    assert resume(node, session, 0, 2) == [0, []]


def test_a_file_that_fails_to_load_leaves_no_outdated_session(node, monkeypatch):
    connection, session = opened(node)
    head = node.take_stream_bytes()
    connection.run("INCR a")

    def load_head():
        AofLoader(node.server, "file", io.BytesIO(head).read).step(100)
        return False

    monkeypatch.setattr(node.server.drivers.aof, "reload", load_head)
    node.server.config.enable_debug_command = "yes"
    assert node.run("DEBUG LOADAOF").startswith("ERR Error trying to load")
    assert (node.run("GET a"), resume(node, session, 0, 1)) == (b"1", UNKNOWN)


def test_memory_stats_names_the_receipts(node):
    assert b"receipts" not in node.run("MEMORY STATS")
    opened(node)[0].run("INCR a")
    assert as_dict(node.run("MEMORY STATS"))[b"receipts"] == int(node.first.info("receipts")["receipt_memory"])


def test_monitors_see_no_request_about_a_session(node):
    monitor = node.connect()
    monitor.run("MONITOR")
    connection, session = opened(node)
    connection.run_all("INCR a\r\nRECEIPTS ACK 1")
    resume(node, session, 1, 1)
    assert [line.partition(b"] ")[2] for line in monitor.read()] == [b'"INCR" "a"']


def test_receipts_from_before_a_gap_are_not_given_for_later_requests():
    sessions = Sessions()
    sessions.max_bytes = sessions.max_count = 1 << 20
    sessions.apply(new_record(b"id", b"default", (0, 1, 1), [b"\4\0\0\0", b":1\r\n"]), 0)
    sessions.apply(new_record(b"id", b"default", (0, 3, 1), [b"\4\0\0\0", b":3\r\n"]), 0)
    assert sessions.find(b"id").receipts_after(0) == [b":3\r\n"]
