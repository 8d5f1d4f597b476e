"""Synchronization of replicas: snapshots, the stream in any fragments, broken links, and chains."""

import random

import pytest

from tests.support.amount import scaled
from tests.support.replication import ReplicationLink, ReplicationNode, synchronized
from tests.support.snapshots import start_from
from trivet_node.clients.client import CLOSE_NOW, CLOSING
from trivet_node.replication.handshake import FULL_RESYNC
from trivet_node.server.connections.lifecycle import add_client
from trivet_node.server.replication import sync
from trivet_node.server.synchronous import output_commit

WRITES: list[tuple[str, ...]] = [
    ("SET", "a", "1"),
    ("SET", "b", "2", "PX", "100000"),
    ("SELECT", "3"),
    ("SET", "c", "3"),
    ("MULTI",),
    ("SET", "d", "4"),
    ("SET", "e", "5", "EX", "100"),
    ("EXEC",),
    ("INCR", "c"),
    ("APPEND", "d", "more"),
    ("SELECT", "0"),
    ("DEL", "a"),
    ("GETEX", "b", "PERSIST"),
    ("SET", "a", "again"),
    ("INCRBYFLOAT", "f", "1.5"),
]


@pytest.mark.parametrize("step", [1, 2, 3, 11, 1 << 30])
def test_full_synchronization_and_the_stream_in_any_fragments(step: int) -> None:
    primary, replica = ReplicationNode("p"), ReplicationNode("r")
    replica.send_request("SET", "old", "data")
    for words in WRITES[:8]:
        primary.send_request(*words)
    link = ReplicationLink(replica, primary, step)
    assert link.outcome == FULL_RESYNC
    # These writes happen during the transfer of the snapshot.
    for words in WRITES[8:12]:
        primary.send_request(*words)
    assert replica.send_request("GET", "old") == b"$4\r\ndata\r\n"
    primary.finish_snapshot()
    link.receive_snapshot()
    for words in WRITES[12:]:
        primary.send_request(*words)
    link.pump()
    assert replica.contents() == primary.contents()
    assert replica.replication_info("slave_repl_offset") == primary.replication_info("master_repl_offset")
    assert replica.replication_info("master_replid") == primary.replication_info("master_replid")
    assert replica.replication_info("master_link_status") == "up"


def test_two_replicas_share_a_snapshot() -> None:
    primary, first, second = ReplicationNode("p"), ReplicationNode("r"), ReplicationNode("s")
    primary.send_request("SET", "a", "1")
    one = ReplicationLink(first, primary)
    primary.send_request("SET", "b", "2")
    two = ReplicationLink(second, primary)
    primary.send_request("SET", "c", "3")
    primary.finish_snapshot()
    for link in (one, two):
        link.receive_snapshot()
        link.pump()
    assert first.contents() == second.contents() == primary.contents()
    assert int(primary.server.stats.full_syncs) == 2
    assert primary.replication_info("connected_slaves") == "2"


def test_with_synchronous_replication_no_replica_gets_a_snapshot_from_before_its_request() -> None:
    primary = ReplicationNode("p")
    output_commit.serve(primary.server, [], 1000)
    ReplicationLink(ReplicationNode("r"), primary)
    primary.send_request("SET", "a", "1")
    client = add_client(primary.server, "10.0.0.1:1", "10.0.0.2:6379")
    sync.synchronize_replica(primary.server, client, b"?", -1)
    primary.finish_snapshot()
    sync.start_snapshot_if_needed(primary.server)
    history = primary.server.replication.history
    assert client.reply.take() == b"+FULLRESYNC %s %d\r\n" % (history.id, history.offset)


def test_info_shows_a_snapshot_for_a_replica_as_a_background_save() -> None:
    primary = ReplicationNode("p")
    ReplicationLink(ReplicationNode("r"), primary)
    assert primary.connect().info("persistence")["rdb_bgsave_in_progress"] == "1"
    primary.finish_snapshot()
    assert primary.connect().info("persistence")["rdb_bgsave_in_progress"] == "0"


def test_replicas_wait_while_no_snapshot_can_be_taken() -> None:
    primary, replica = ReplicationNode("p"), ReplicationNode("r")
    primary.host.can_fork = False
    far = primary.connect()
    far.send(b"PSYNC ? -1\r\n")
    primary.send_request("SET", "a", "1")
    primary.tick(1100)
    # The replica has received only keepalives so far.
    assert far.read_bytes() == b"\n"
    primary.host.can_fork = True
    primary.tick(100)
    assert far.read_bytes().startswith(b"+FULLRESYNC " + primary.replication_info("master_replid").encode())
    assert replica.contents() == {}


def test_a_failed_snapshot_closes_the_waiting_replicas() -> None:
    primary, replica = ReplicationNode("p"), ReplicationNode("r")
    link = ReplicationLink(replica, primary)
    sync.snapshot_failed(primary.server, sync.snapshot_ready(primary.server))
    assert link.on_primary.flags & CLOSING
    primary.remove_closed_clients()
    assert primary.replication_info("connected_slaves") == "0"


def test_a_replica_that_loads_a_snapshot_for_long_stays_connected() -> None:
    primary = ReplicationNode("p", repl_timeout=10)
    link = ReplicationLink(ReplicationNode("r"), primary)
    primary.finish_snapshot()
    for _ in range(30):
        primary.tick(1000)
        primary.engine.feed(link.on_primary, b"\n")
    assert not link.on_primary.is_closing()
    primary.tick(11_000)
    assert link.on_primary.is_closing()


def test_the_stream_begins_when_a_streamed_snapshot_is_acknowledged() -> None:
    primary = ReplicationNode("p")
    far = primary.connect()
    far.send(b"REPLCONF capa eof\r\nPSYNC ? -1\r\n")
    primary.send_request("SET", "a", "1")
    for replica in sync.snapshot_ready(primary.server):
        sync.streamed_snapshot_sent(primary.server, replica)
    primary.tick(100)
    assert far.read_bytes() == b""
    assert b"SET" in far.send(b"REPLCONF ACK 0\r\n")


def test_a_snapshot_waits_for_more_replicas_that_can_receive_a_stream() -> None:
    primary = ReplicationNode("p", repl_diskless_sync_delay=5, repl_diskless_sync_max_replicas=3)
    first, second, third = (primary.connect() for _ in range(3))
    for far in (first, second):
        far.send(b"REPLCONF capa eof\r\nPSYNC ? -1\r\n")
        primary.tick(1000)
    assert not primary.host.replica_snapshot
    third.send(b"REPLCONF capa eof\r\nPSYNC ? -1\r\n")
    assert primary.host.replica_snapshot


def test_a_snapshot_does_not_wait_when_the_delay_is_over_or_a_replica_needs_a_file() -> None:
    primary = ReplicationNode("p", repl_diskless_sync_delay=5)
    primary.connect().send(b"REPLCONF capa eof\r\nPSYNC ? -1\r\n")
    primary.tick(4900)
    assert not primary.host.replica_snapshot
    primary.tick(100)
    assert primary.host.replica_snapshot

    primary = ReplicationNode("p", repl_diskless_sync_delay=5)
    primary.connect().send(b"PSYNC ? -1\r\n")
    assert primary.host.replica_snapshot


@pytest.mark.parametrize("lost", [0, 1, 5, 27, 28, 60, 100])
def test_partial_resynchronization_wherever_the_link_breaks(lost: int) -> None:
    primary, replica = ReplicationNode("p"), ReplicationNode("r")
    link = synchronized(replica, primary)
    for words in WRITES:
        primary.send_request(*words)
    link.pump(limit=lost)
    link.cut()
    assert replica.replication_info("master_link_status") == "down"
    primary.send_request("SET", "while", "away")
    again = ReplicationLink(replica, primary, step=3)
    assert again.outcome != FULL_RESYNC
    again.pump()
    assert replica.contents() == primary.contents()
    assert replica.replication_info("slave_repl_offset") == primary.replication_info("master_repl_offset")
    assert int(primary.server.stats.partial_syncs_accepted) == 1
    assert int(primary.server.stats.full_syncs) == 1


def test_a_replica_behind_the_backlog_needs_a_full_synchronization() -> None:
    primary, replica = ReplicationNode("p", repl_backlog_size=16384), ReplicationNode("r")
    synchronized(replica, primary).cut()
    refused = int(primary.server.stats.partial_syncs_refused)
    primary.send_request("SET", "a", "x" * 20_000)
    assert ReplicationLink(replica, primary).outcome == FULL_RESYNC
    assert int(primary.server.stats.partial_syncs_refused) == refused + 1


def test_a_transaction_that_the_link_cut_is_sent_again_whole() -> None:
    primary, replica = ReplicationNode("p"), ReplicationNode("r")
    link = synchronized(replica, primary)
    for words in (("MULTI",), ("SET", "a", "1"), ("SET", "b", "2"), ("EXEC",)):
        primary.send_request(*words)
    stream = len(link.on_primary.reply)
    link.pump(limit=stream - 5)
    assert replica.contents() == {}
    link.cut()
    again = ReplicationLink(replica, primary)
    assert again.outcome != FULL_RESYNC
    again.pump()
    assert replica.contents() == primary.contents()
    assert len(replica.contents()) == 2


def test_the_database_that_the_stream_has_selected_is_never_forgotten() -> None:
    primary, middle, last = ReplicationNode("p"), ReplicationNode("m"), ReplicationNode("z")
    upper, lower = synchronized(middle, primary), synchronized(last, middle)
    primary.send_request("SELECT", "5")

    def write(key: str) -> None:
        # The stream selects its database only once.
        primary.send_request("SET", key, "1")
        for link in (upper, lower):
            link.pump()
        assert last.contents().keys() == {(5, name.encode()) for name in keys}

    keys = ["first"]
    write("first")
    for change in ("other primary", "back", "lead for a moment", "broken link"):
        keys.append(change)
        if change == "lead for a moment":
            last.send_request("REPLICAOF", "NO", "ONE")
        lower.cut()
        lower = ReplicationLink(last, primary if change == "other primary" else middle)
        assert lower.outcome != FULL_RESYNC
        write(change)


@pytest.mark.parametrize("step", [1, 5, 1 << 30])
def test_a_chain_passes_the_stream_on_byte_for_byte(step: int) -> None:
    primary, middle, last = ReplicationNode("p"), ReplicationNode("m"), ReplicationNode("z")
    upper = synchronized(middle, primary, step)
    lower = synchronized(last, middle, step)
    for words in WRITES:
        primary.send_request(*words)
        upper.pump()
        lower.pump()
    assert last.contents() == middle.contents() == primary.contents()
    assert last.replication_info("master_repl_offset") == primary.replication_info("master_repl_offset")
    backlogs = [node.server.replication.backlog for node in (primary, middle, last)]
    streams = [backlog.since(backlog.first_offset()) for backlog in backlogs if backlog is not None]
    assert streams[0].endswith(streams[1])
    assert streams[1].endswith(streams[2])
    # Without the middle node, the last one continues with the primary itself.
    lower.cut()
    primary.send_request("SET", "z", "z")
    direct = ReplicationLink(last, primary)
    assert direct.outcome != FULL_RESYNC
    direct.pump()
    assert last.contents() == primary.contents()


def test_a_silent_link_times_out_on_both_sides() -> None:
    primary, replica = ReplicationNode("p", repl_timeout=10), ReplicationNode("r", repl_timeout=10)
    link = synchronized(replica, primary)
    primary.tick(12_000)
    assert link.on_primary.flags & CLOSE_NOW
    replica.tick(12_000)
    assert link.on_replica is not None
    assert link.on_replica.flags & CLOSE_NOW


@pytest.mark.parametrize("step_ms", [-3_600_000, 3_600_000])
def test_a_silent_link_times_out_neither_sooner_nor_later_if_the_clock_is_set(step_ms: int) -> None:
    primary, replica = ReplicationNode("p", repl_timeout=10), ReplicationNode("r", repl_timeout=10)
    link = synchronized(replica, primary)
    assert link.on_replica is not None
    for node in (primary, replica):
        node.step_clock(step_ms)
        node.tick(9_000)
    assert (link.on_primary.flags | link.on_replica.flags) & CLOSE_NOW == 0
    for node in (primary, replica):
        node.tick(2_000)
    assert link.on_primary.flags & link.on_replica.flags & CLOSE_NOW


def test_pings_and_acknowledgements_keep_a_link_alive() -> None:
    primary, replica = ReplicationNode("p", repl_timeout=10), ReplicationNode("r", repl_timeout=10)
    link = synchronized(replica, primary)
    for _ in range(60):
        primary.tick(1000)
        replica.tick(1000)
        link.pump()
    assert replica.replication_info("master_link_status") == "up"
    assert primary.replication_info("slave0").endswith(",lag=0")
    assert primary.replication_info("slave0").startswith("ip=r,port=7000,state=online,offset=")


def test_the_backlog_is_freed_after_its_time_to_live() -> None:
    primary, replica = ReplicationNode("p", repl_backlog_ttl=5), ReplicationNode("r")
    synchronized(replica, primary).cut()
    old_id = primary.replication_info("master_replid")
    primary.tick(4000)
    assert primary.replication_info("repl_backlog_active") == "1"
    primary.tick(2000)
    assert primary.replication_info("repl_backlog_active") == "0"
    # Without a backlog writes are not counted, so replicas must not continue the old history.
    assert primary.replication_info("master_replid") != old_id
    assert ReplicationLink(replica, primary).outcome == FULL_RESYNC


@pytest.mark.parametrize("seed", range(scaled(1)))
def test_random_writes_and_broken_links_end_equal(seed: int) -> None:
    rng = random.Random(seed)
    nodes = [ReplicationNode(name, repl_backlog_size=16384) for name in "pqr"]
    primary = nodes[0]
    links = [synchronized(node, primary, rng.choice((1, 7, 1 << 30))) for node in nodes[1:]]
    for _ in range(300):
        action = rng.random()
        key = f"k{rng.randrange(30)}"
        if action < 0.6:
            primary.send_request("SET", key, "v" * rng.choice((1, 10, 1000)), "PX", str(rng.randint(1, 5000)))
        elif action < 0.75:
            primary.send_request(
                *rng.choice([("INCR", "n"), ("DEL", key), ("SELECT", str(rng.randrange(4))), ("GET", key)])
            )
        elif action < 0.9:
            rng.choice(links).pump(rng.choice((None, 3, 50, 500)))
            for node in nodes:
                node.tick(rng.randrange(200))
        else:
            index = rng.randrange(len(links))
            replica = links[index].replica
            links[index].cut()
            links[index] = synchronized(replica, primary)
    for link in links:
        if link.replica.replication_info("master_link_status") == "up" and link.on_primary.id in primary.server.clients:
            link.cut()
        synchronized(link.replica, primary)
    assert all(node.contents() == primary.contents() for node in nodes)
    assert len({node.replication_info("master_repl_offset") for node in nodes}) == 1


@pytest.mark.parametrize("kind", ["WRITE", "ALL"])
@pytest.mark.parametrize("step", [1, 7, 1 << 30])
def test_a_replica_that_is_paused_applies_the_stream_afterwards(step: int, kind: str) -> None:
    primary, replica = ReplicationNode("p"), ReplicationNode("r")
    link = synchronized(replica, primary, step)
    for words in WRITES[:6]:
        primary.send_request(*words)
    link.pump()
    before = replica.contents()
    replica.send_request("CLIENT", "PAUSE", "1000", kind)
    for words in WRITES[6:]:
        primary.send_request(*words)
    link.pump()
    assert replica.contents() == before
    replica.tick(1001)
    assert replica.contents() == primary.contents()
    link.pump()
    assert replica.replication_info("slave_repl_offset") == primary.replication_info("master_repl_offset")
    primary.send_request("SET", "x", "1")
    link.pump()
    assert replica.contents() == primary.contents()


@pytest.mark.parametrize("wrap", [(), ("MULTI", "EXEC")])
def test_the_snapshot_of_flushall_matches_its_offset_in_the_stream(wrap: tuple[str, ...]) -> None:
    primary, replica = ReplicationNode("p"), ReplicationNode("r")
    link = synchronized(replica, primary)
    primary.send_request("SET", "a", "1")
    for words in (
        ([wrap[0]], ["SET", "b", "1"], ["FLUSHALL"], ["SET", "c", "1"], [wrap[1]]) if wrap else (["FLUSHALL"],)
    ):
        primary.send_request(*words)
    link.pump()
    for node in (primary, replica):
        again = ReplicationNode("again")
        start_from(again.server, node.host.snapshot or b"")
        assert again.contents() == node.contents()
        assert again.server.replication.history.offset == int(primary.replication_info("master_repl_offset"))


def test_no_stream_is_held_for_a_reader_of_the_snapshot_alone() -> None:
    primary, replica = ReplicationNode("p"), ReplicationNode("r")
    primary.run("CONFIG SET client-output-buffer-limit 'replica 1mb 0 0' repl-backlog-size 16384")
    reader = primary.connect()
    reader.send("REPLCONF rdb-only 1\r\nSYNC\r\n")
    primary.call("SET", "large", "x" * 2_000_000)
    primary.tick(2000)
    assert reader.client.flags & CLOSING == 0
    # A replica cannot share this snapshot, because nobody has the writes since then.
    late = primary.connect()
    assert late.send("PSYNC ? -1\r\n") == b""
    primary.finish_snapshot()
    primary.disconnect(late)
    synchronized(replica, primary)
    assert replica.contents() == primary.contents()
