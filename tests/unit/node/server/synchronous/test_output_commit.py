"""Output waits for the members: a primary and a replica without I/O, whose members the test names itself."""

import pytest

from tests.support.node import parse_replies
from tests.support.replication import ReplicationNode, synchronized
from trivet_node.clients.client import CLOSE_NOW
from trivet_node.replication.member_messages import MEMBER, Acknowledgement
from trivet_node.server import checks, output
from trivet_node.server.drivers import SocketControl
from trivet_node.server.persistence import aof
from trivet_node.server.synchronous import output_commit
from trivet_node.server.synchronous.machine.held_replies import HELD_MAX_BYTES
from trivet_wire.connection import encode_request

LEASE_MS = 250
TIMEOUT_MS = 3000


class Pair:
    def __init__(self):
        self.primary, self.replica = ReplicationNode("a"), ReplicationNode("b")
        self.link = synchronized(self.replica, self.primary, step=1 << 20)
        for node in (self.primary, self.replica):
            node.run("CONFIG SET appendonly yes appendfsync everysec")
            aof.rewrite_ended(node.server, True)
        self.server = self.primary.server
        self.held = self.server.held_replies
        output_commit.serve(self.server, ["b"], TIMEOUT_MS)
        output_commit.acknowledge_as(self.replica.server, "b")
        self.exchange()
        self.wait(100)
        self.exchange()

    def exchange(self):
        output.prepare(self.server)
        self.link.pump()
        output.prepare(self.replica.server)
        self.link.pump()
        output.prepare(self.server)

    def wait(self, milliseconds, step_ms=50):
        for _ in range(0, milliseconds, step_ms):
            for node in (self.primary, self.replica):
                node.server.stopwatch.clock.time_us += step_ms * 1000
            output.prepare(self.server)

    def end_sync(self):
        assert self.server.aof.is_syncing
        aof.sync_ended(self.server, "")

    def send(self, lines, client=None):
        client = client or self.primary.connect().client
        self.primary.engine.feed(client, lines if isinstance(lines, bytes) else lines.encode() + b"\r\n")
        return client

    def read(self, client):
        output.prepare(self.server)
        checks.check_invariants(self.server)
        self.held.check_invariants()
        return parse_replies(b"".join(output.take(self.server, client)))

    def ask(self, lines):
        return self.read(self.send(lines))

    def ask_with_member(self, lines):
        client = self.send(lines)
        assert self.read(client) == []
        self.exchange()
        return self.read(client)


@pytest.fixture
def pair():
    return Pair()


def test_replies_leave_in_order_when_the_replica_has_written_them(pair):
    client = pair.send("SET k 1")
    assert pair.read(client) == []
    assert pair.read(pair.send("PING\nQUIT", client)) == []
    assert not output.must_close(client)
    pair.exchange()
    assert b"SET" in pair.replica.host.aof_files[-1]
    assert pair.read(client) == [b"OK", b"PONG", b"OK"]
    assert output.must_close(client)
    assert (pair.held.held_bytes, client.unsent_bytes) == (0, 0)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        *[("", after) for after in ("LLEN k", "GET k", "DBSIZE", "MULTI\nLLEN k\nEXEC", "LLEN k\nPING")],
        *[(before, "") for before in ("BLPOP k 0", "SUBSCRIBE c", "MONITOR", "HELLO 3\nCLIENT TRACKING ON\nLLEN k")],
        ("WATCH k", "MULTI\nEXEC"),
    ],
)
def test_nothing_shows_an_unacknowledged_write(pair, before, after):
    client = pair.send(before)
    pair.read(client)
    assert pair.ask("RPUSH k 1\nPUBLISH c done") == []
    assert pair.read(pair.send(after, client)) == []
    pair.exchange()
    assert pair.read(client) != []


@pytest.mark.parametrize("lines", ["PING", "HELLO 3\nINFO", "ROLE", "CONFIG GET port", "MULTI\nPING\nEXEC", "NOSUCH"])
def test_replies_without_data_do_not_wait(pair, lines):
    assert pair.ask("SET k 1") == []
    assert len(pair.ask(lines)) == len(lines.splitlines())


@pytest.mark.parametrize(
    "lines",
    [
        "CLIENT REPLY OFF\nSET k 1\nCLIENT REPLY ON",
        "CLIENT REPLY OFF\nMULTI\nSET k 1\nEXEC\nRESET",
        "CLIENT REPLY SKIP\nSET k 1\nPING",
        "CLIENT REPLY SKIP\nSET k 1\nNOSUCH",
    ],
)
def test_a_reply_waits_for_earlier_writes_without_replies(pair, lines):
    client = pair.send(lines)
    assert pair.read(client) == []
    pair.exchange()
    assert len(pair.read(client)) == 1


def test_a_reply_waits_for_a_blocking_pop_without_a_reply(pair):
    client = pair.send("CLIENT REPLY SKIP\nBLPOP k 0\nPING")
    assert pair.read(client) == pair.ask("RPUSH k 1") == pair.read(client) == []
    pair.exchange()
    assert pair.read(client) == [b"PONG"]


def test_a_reply_waits_for_the_last_of_several_bursts_without_replies(pair):
    client = pair.send("CLIENT REPLY OFF\nSET k 1")
    pair.read(client)
    pair.link.pump()
    output.prepare(pair.replica.server)
    pair.read(pair.send("SET k 2", client))
    pair.link.pump()
    assert pair.read(client) == pair.read(pair.send("CLIENT REPLY ON", client)) == []


def test_each_read_waits_for_the_member_and_adds_nothing_to_the_stream(pair):
    offset = pair.server.replication.history.offset
    assert pair.ask_with_member("GET k") == pair.ask_with_member("GET k") == [None]
    assert pair.replica.server.local_member.granted_until_ms == 0
    assert pair.server.replication.history.offset == pair.replica.server.replication.history.offset == offset


def test_a_lease_counts_from_its_question(pair):
    pair.primary.run(f"CONFIG SET replica-lease-milliseconds {LEASE_MS}")
    pair.wait(50)
    pair.ask_with_member("GET k")
    assert pair.ask("GET k") == [None]
    pair.wait(50)
    pair.link.pump()
    output.prepare(pair.replica.server)
    pair.wait(LEASE_MS)
    pair.link.pump()
    client = pair.send("GET k")
    assert pair.read(client) == []
    pair.exchange()
    assert pair.read(client) == [None]
    assert pair.replica.server.local_member.granted_until_ms > pair.held.acknowledgements.progress["b"].lease_end_ms


@pytest.mark.parametrize("fault", ["fence", "other data", "disk of the replica", "disk of the primary"])
def test_only_the_files_of_members_count(pair, fault):
    if fault == "fence":
        pair.replica.server.local_member.fence()
    elif fault == "other data":
        output_commit.acknowledge_as(pair.replica.server, "c")
    else:
        node = pair.replica if fault.endswith("replica") else pair.primary
        node.host.aof_errors += [OSError("full")] * 100
    client = pair.send("SET k 1")
    pair.exchange()
    assert pair.read(client) == []


def test_the_only_copy_is_on_disk_before_replies_leave(pair):
    pair.server.drivers.aof.finish_sync()
    client = pair.send("SET first 1")
    assert pair.read(client) == []
    pair.server.aof.require_syncs(True)
    output_commit.serve(pair.server, [], TIMEOUT_MS)
    for value in (b"first", b"second"):
        assert pair.read(client) == []
        assert value in pair.primary.host.aof_files[-1]
        pair.end_sync()
        assert pair.read(client) == [b"OK"]
        pair.send("SET second 2", client)


@pytest.fixture
def durable(pair):
    """The primary has `appendfsync always`, and the keys a, b and h, which are confirmed."""
    pair.ask("MSET a 1 b 2\nHSET h f 1\nCONFIG SET appendfsync always")
    while pair.server.aof.is_syncing:
        pair.end_sync()
        pair.exchange()
    pair.exchange()
    return pair


def test_the_member_stores_a_write_while_the_primary_syncs_it(durable):
    client = durable.send("SET a 3")
    durable.exchange()
    assert b"$1\r\n3" in durable.replica.host.aof_files[-1]
    assert durable.read(client) == durable.ask_with_member("GET a") == []
    assert durable.ask_with_member("GET b") == [b"2"]
    durable.end_sync()
    assert durable.read(client) == [b"OK"]


def test_the_writes_during_a_sync_share_the_next_one(durable):
    first, *others = clients = [durable.primary.connect().client for _ in range(3)]
    for client in clients:
        durable.read(durable.send("INCR n", client))
    durable.exchange()
    assert durable.primary.host.aof_files[-1].count(b"INCR") == 1
    durable.end_sync()
    assert [durable.read(client) for client in (first, *others)] == [[1], [], []]
    durable.exchange()
    durable.end_sync()
    assert [durable.read(client) for client in others] == [[2], [3]]


def test_a_write_only_for_the_file_waits_for_its_own_sync(durable):
    script = "redis.set_repl(redis.REPL_AOF) return redis.call('incr', 'a')"
    clients = [durable.primary.connect().client for _ in range(3)]
    for client, request in zip(clients, ("INCR n", encode_request(["EVAL", script, 0]), "INCR n"), strict=True):
        durable.read(durable.send(request, client))
    durable.exchange()
    durable.end_sync()
    assert [durable.read(client) for client in clients] == [[1], [], []]


def test_the_end_of_the_mode_releases_no_write_that_the_disk_lacks(durable):
    client = durable.send("SET a 3")
    assert durable.read(client) == []
    output_commit.switch_off(durable.server)
    assert durable.read(client) == []
    durable.end_sync()
    assert durable.read(client) == [b"OK"]


def test_the_slow_disk_of_the_primary_is_not_blamed_on_the_member(durable):
    for _ in range(100):
        durable.send("INCR n")
        durable.exchange()
        durable.wait(50)
        durable.exchange()
        durable.end_sync()
        durable.exchange()
    assert not durable.held.acknowledgements.is_slow("b", durable.held.now_ms)


@pytest.mark.parametrize(
    "write", ["SET k 1", "MULTI\nINCR k\nINCR j\nEXEC", "SET k 1 EX 9", "EVAL 'redis.call([[incr]], [[k]])' 0"]
)
@pytest.mark.parametrize("lines", ["GET b", "MGET a b\nPING\nHGETALL h", "PING\nEXISTS nothing"])
def test_reads_of_other_keys_wait_for_no_disk(durable, write, lines):
    assert durable.ask(f"{write}\nPUBLISH c m") == []
    assert len(durable.ask_with_member(lines)) == len(lines.splitlines())


@pytest.mark.parametrize(
    ("write", "lines"),
    [
        *[
            (write, "GET b")
            for write in ("DEL b", "RENAME a b", "FLUSHALL", "SWAPDB 0 1", "MOVE b 1", "SORT l STORE b")
        ],
        *[("DEL b", lines) for lines in ("MGET a b", "GET b\nGET a", "KEYS *", "RANDOMKEY", "SORT_RO l GET *")],
        ("DEL b", "EVAL_RO 'return redis.call([[get]], [[b]])' 1 a"),
        ("EVAL 'redis.call([[del]], [[b]])' 1 a", "GET b"),
        ("", "SET k 1\nGET b"),
        ("", "CLIENT REPLY SKIP\nSET k 1\nGET b"),
    ],
)
def test_a_read_waits_if_it_can_show_an_unconfirmed_write(durable, write, lines):
    durable.ask(write)
    client = durable.send(lines)
    assert durable.read(client) == []
    durable.exchange()
    assert durable.read(client) == []
    durable.end_sync()
    assert durable.read(client) != []


def test_reads_wait_until_the_members_have_what_the_node_had_before_it_served(durable):
    durable.ask("SET a 3")
    durable.end_sync()
    output_commit.serve(durable.server, [], TIMEOUT_MS)
    output_commit.suspend(durable.server, "")
    output_commit.serve(durable.server, ["b"], TIMEOUT_MS)
    assert durable.held.recent.may_have_changed([b"a"])


def test_after_the_timeout_clients_are_closed_and_commands_refused(pair):
    client = pair.send("INCR k")
    assert pair.read(client) == []
    pair.wait(TIMEOUT_MS + 100)
    assert (pair.read(client), output.must_close(client)) == ([], True)
    assert pair.ask("INCR k")[0].startswith("MASTERDOWN")
    pair.exchange()
    assert pair.ask_with_member("GET k") == [b"1"]


def test_too_much_unstored_data_stops_long_values_but_no_sentinel(pair):
    writer, sentinel = (pair.send(f"CLIENT SETNAME {name}") for name in ("writer", "sentinel-1-cmd"))
    for client in (writer, sentinel):
        pair.read(pair.send(encode_request(["ECHO", "x" * 2000]), client))
    pair.ask(encode_request(["SET", "k", bytes(HELD_MAX_BYTES + 1)]))
    assert [output.throttle(pair.server, client) for client in (writer, sentinel)] == [True, False]


def test_a_long_command_of_the_primary_is_no_silence_of_the_replica(pair):
    client = pair.send("INCR k")
    assert pair.read(client) == []
    pair.wait(60_000, step_ms=60_000)
    assert pair.held.longest_late_ms() < 250
    pair.exchange()
    assert pair.read(client) == [1]


@pytest.mark.parametrize(
    "lines",
    ["SET k 1\nREPLICAOF c 1", "CLIENT REPLY SKIP\nSET k 1\nREPLICAOF c 1", "MULTI\nSET k 1\nREPLICAOF c 1\nEXEC"],
)
def test_a_primary_that_steps_down_acknowledges_nothing_of_its_last_burst(pair, lines):
    for client in (pair.send("SET j 1"), pair.send(lines)):
        assert (pair.read(client), output.must_close(client)) == ([], True)


def expire_on_the_primary(pair, lines):
    """Let data expire after 1,000 ms by the primary's clock. The member's clock stays behind."""
    pair.ask(lines)
    pair.exchange()
    pair.primary.advance(1001)


@pytest.mark.parametrize(
    "line",
    [
        *("HGET h f", "HMGET h f", "HEXISTS h f", "HSTRLEN h f", "HGETALL h", "HKEYS h", "HVALS h", "HSCAN h 0"),
        *("HRANDFIELD h", "HRANDFIELD h -3", "HTTL h FIELDS 1 f", "SORT_RO l BY nosort GET *->f"),
    ],
)
@pytest.mark.parametrize("others", ["", "g 2"])
def test_a_field_shows_as_expired_only_when_the_member_has_deleted_it(pair, line, others):
    expire_on_the_primary(pair, f"RPUSH l h\nHSET h f 1 {others}\nHPEXPIRE h 1000 FIELDS 1 f")
    client = pair.send(line)
    assert pair.read(client) == []
    pair.exchange()
    assert pair.read(client) == pair.ask_with_member(line)
    assert pair.replica.run("HGET h f") is None


@pytest.mark.parametrize(("line", "reply"), [("KEYS *", []), ("RANDOMKEY", None), ("SCAN 0 COUNT 999", [b"0", []])])
def test_a_search_deletes_the_expired_keys_that_it_skips(pair, line, reply):
    expire_on_the_primary(pair, "\n".join(f"SET k{number} 1 PX 1000" for number in range(150)))
    client = pair.send(line)
    assert pair.read(client) == []
    pair.exchange()
    assert (pair.read(client), pair.replica.contents()) == ([reply], {})


def test_a_transaction_that_fails_for_an_expired_key_deletes_it(pair):
    pair.ask("SET k 1 PX 1000")
    client = pair.send("WATCH k\nMULTI")
    pair.read(client)
    expire_on_the_primary(pair, "PING")
    pair.read(client)
    assert pair.read(pair.send("EXEC", client)) == []
    pair.exchange()
    assert (pair.read(client), pair.replica.contents()) == ([None], {})


@pytest.mark.parametrize("line", ["GET k", "HGET h f", "KEYS *", "EVAL_RO \"return redis.call('GET', 'k')\" 0"])
def test_in_a_pause_only_reads_of_expired_data_wait(pair, line):
    expire_on_the_primary(pair, "SET live 1 EX 99\nSET k 1 PX 1000\nHSET h f 1\nHPEXPIRE h 1000 FIELDS 1 f")
    before = pair.replica.contents()
    pair.ask("CLIENT PAUSE 9999 WRITE")
    client = pair.send(line)
    pair.exchange()
    assert (pair.read(client), pair.ask_with_member("GET live"), pair.primary.database.size) == (
        [],
        [b"1"],
        len(before),
    )
    pair.ask("CLIENT UNPAUSE")
    assert pair.read(client) == []
    pair.exchange()
    assert len(pair.read(client)) == 1
    assert pair.replica.database.size == len(before) - 1


def test_a_suspended_primary_runs_commands_later(pair):
    output_commit.suspend(pair.server, "")
    client = pair.send("INCR k")
    assert (pair.read(client), pair.primary.contents()) == ([], {})
    output_commit.switch_off(pair.server)
    pair.primary.engine.resume_released()
    assert pair.read(client) == [1]


@pytest.mark.parametrize("before", ["", "CLIENT REPLY OFF"])
def test_a_slow_member_slows_writers_down(pair, before):
    client = pair.send(before)
    for _ in range(8):
        assert not output.throttle(pair.server, client)
        pair.read(pair.send(encode_request(["SET", "k", b"x" * (HELD_MAX_BYTES // 8)]), client))
    assert output.throttle(pair.server, client)
    pair.exchange()
    assert not output.throttle(pair.server, client)


def test_messages_of_a_running_script_wait_for_its_writes(pair):
    subscriber = pair.send("SUBSCRIBE c")
    pair.read(subscriber)
    seen = []

    class BusySockets(SocketControl):
        def answer_sentinels(self):
            pair.server.stopwatch.clock.time_us += 6_000_000

        def serve_other_clients(self, busy):
            pair.exchange()
            seen.append(pair.read(subscriber))

    pair.primary.host.sockets = BusySockets()
    script = "redis.call('SET', 'k', 1) redis.call('PUBLISH', 'c', 'done') for i = 1, 1000000 do end"
    pair.send(encode_request(["EVAL", script, 0]))
    assert seen
    assert not any(seen)
    pair.exchange()
    assert pair.read(subscriber) == [[b"message", b"c", b"done"]]


@pytest.mark.parametrize("has_old_link_spoken", [True, False])
def test_late_packets_of_a_former_link_do_not_disconnect_a_member(pair, has_old_link_spoken):
    old, late_bytes = pair.link, Acknowledgement(0, MEMBER, "b").encode()
    pair.replica.server.close_client(old.on_replica, CLOSE_NOW)
    pair.replica.remove_closed_clients()
    if not has_old_link_spoken:
        pair.held.acknowledgements.progress["b"].replica = None
    pair.link = synchronized(pair.replica, pair.primary)
    pair.exchange()
    pair.primary.engine.feed(old.on_primary, late_bytes)
    assert old.on_primary.flags & CLOSE_NOW
    pair.primary.remove_closed_clients()
    assert pair.held.acknowledgements.progress["b"].replica.client is pair.link.on_primary
    assert pair.ask_with_member("SET k 1") == [b"OK"]
