"""The append-only file in the running engine: what is written when, syncs, errors and rewrites."""

import io

import pytest

from tests.support.node import START_MS, Connection, TestNode, parse_replies
from trivet_node.config.settings import Config
from trivet_node.persistence.aux_fields import HistoryPoint
from trivet_node.replication.role import Cause
from trivet_node.server.failover import roles
from trivet_node.server.persistence import aof
from trivet_node.server.persistence.aof_loading import AofLoader
from trivet_node.server.replication.replica import link_connected


def node_with_aof(appendfsync: str = "everysec", **settings: object) -> TestNode:
    node = TestNode(Config(appendonly=True, appendfsync=appendfsync, enable_debug_command="yes", **settings))
    aof.started(node.server, 0, 0)
    return node


def written(node: TestNode) -> list[list[bytes]]:
    """Return the commands in the files, after all effects are written."""
    aof.write_now(node.server)
    lines = b"".join(node.host.aof_files).splitlines(keepends=True)
    return parse_replies(b"".join([line for line in lines if not line.startswith(b"#")]))


def fields(client: Connection, *names: str) -> list[str]:
    found = client.info("persistence")
    return [found[name] for name in names]


def test_the_file_has_the_effects_of_commands() -> None:
    node = node_with_aof()
    client = node.connect()
    client.run("SET a 1 EX 100")
    client.run("GET a")
    client.run_all("MULTI\r\nSELECT 3\r\nSET b 2\r\nINCR b\r\nEXEC")
    client.run("EVAL \"redis.call('set', 'c', 3) return redis.call('get', 'c')\" 0")
    assert written(node) == [
        [b"SELECT", b"0"],
        [b"SET", b"a", b"1", b"PXAT", b"%d" % (START_MS + 100_000)],
        [b"SELECT", b"3"],
        [b"MULTI"],
        [b"SET", b"b", b"2"],
        [b"INCR", b"b"],
        [b"EXEC"],
        [b"set", b"c", b"3"],
    ]
    node.tick(200_000)
    assert written(node)[-2:] == [[b"SELECT", b"0"], [b"DEL", b"a"]]


def test_the_file_has_the_stream_of_a_replica() -> None:
    """It has the primary's writes only, not its pings."""
    node = node_with_aof()
    roles.become_replica(node.server, "127.0.0.1", 7000, Cause.REPLICAOF)
    primary = node.connect()
    link_connected(node.server, primary.client)
    primary.send(b"*1\r\n$4\r\nPING\r\n*2\r\n$6\r\nSELECT\r\n$1\r\n2\r\n*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n")
    assert written(node) == [[b"SELECT", b"2"], [b"SET", b"a", b"1"]]


def test_always_syncs_once_for_each_burst() -> None:
    node = node_with_aof(appendfsync="always")
    client = node.connect()
    client.run("SET a 1")
    client.run("SET b 1")
    assert node.host.actions == []
    aof.flush(node.server)
    assert node.host.actions == ["start sync"]
    assert len(parse_replies(node.host.aof_files[0])) == 3


def test_always_ends_the_node_after_a_failed_sync() -> None:
    node = node_with_aof(appendfsync="always")
    node.connect().run("SET a 1")
    aof.flush(node.server)
    with pytest.raises(SystemExit):
        aof.sync_ended(node.server, "Input/output error")


def test_writes_that_were_acknowledged_without_an_fsync_are_not_on_disk_before_it_has_ended() -> None:
    node = node_with_aof(appendfsync="no")
    node.run("SET a 1")
    aof.flush(node.server)
    node.run("CONFIG SET appendfsync always")
    aof.flush(node.server)
    assert not node.server.aof.require_syncs(True)
    aof.sync_ended(node.server, "")
    assert node.server.aof.require_syncs(True)


def test_every_second_syncs_beside_the_event_loop() -> None:
    node = node_with_aof()
    client = node.connect()
    client.run("SET a 1")
    aof.flush(node.server)
    assert node.host.actions == ["start sync"]
    client.run("SET a 2")
    aof.flush(node.server)
    assert len(parse_replies(node.host.aof_files[0])) == 2, "the write waits for the sync"
    aof.sync_ended(node.server, "")
    node.tick(100)
    assert len(parse_replies(node.host.aof_files[0])) == 3
    node.tick(1000)
    assert node.host.actions == ["start sync", "start sync"]


def test_a_write_waits_two_seconds_for_a_slow_disk() -> None:
    node = node_with_aof()
    client = node.connect()
    client.run("SET a 1")
    aof.flush(node.server)
    client.run("SET a 2")
    for elapsed_ms, count, delayed in ((0, 2, "0"), (1999, 2, "0"), (1, 3, "1")):
        node.tick(elapsed_ms)
        aof.flush(node.server)
        assert len(parse_replies(node.host.aof_files[0])) == count
        assert fields(client, "aof_delayed_fsync", "aof_pending_bio_fsync") == [delayed, "1"]


@pytest.mark.parametrize(("sync_ms", "delayed"), [(100, "0"), (2000, "1")])
def test_at_most_16_mb_wait_for_a_sync_and_only_a_slow_one_counts_as_a_delay(sync_ms, delayed) -> None:
    node = node_with_aof()
    client = node.connect()
    client.run("SET a 1")
    aof.flush(node.server)
    node.tick(sync_ms)
    for count in (2, 4):
        node.call("SET", "a", bytes(8 << 20))
        aof.flush(node.server)
        assert len(parse_replies(node.host.aof_files[0])) == count
    assert fields(client, "aof_delayed_fsync", "aof_pending_bio_fsync") == [delayed, "1"]


def test_writes_are_refused_until_the_file_can_be_written() -> None:
    node = node_with_aof()
    client = node.connect()
    client.run("SET a 1")
    node.host.aof_errors = [OSError(28, "No space left on device")] * 2
    aof.flush(node.server)
    refusal = "MISCONF Errors writing to the AOF file: No space left on device"
    assert [client.run("SET a 2"), client.run("PING"), client.run("GET a")] == [refusal, refusal, b"1"]
    assert client.run("EVAL \"return redis.call('set', 'a', 2)\" 0").startswith(refusal)
    assert fields(client, "aof_last_write_status") == ["err"]
    assert client.run("BGREWRITEAOF").startswith("ERR Can't execute an AOF background rewriting.")
    node.tick(1000)
    assert client.run("SET a 3") == b"OK"
    assert written(node) == [[b"SELECT", b"0"], [b"SET", b"a", b"1"], [b"SELECT", b"0"], [b"SET", b"a", b"3"]]


def test_a_failed_sync_refuses_writes_until_a_rewrite_has_stored_all_data_anew() -> None:
    node = node_with_aof()
    client = node.connect()
    client.run("SET a 1")
    aof.flush(node.server)
    aof.sync_ended(node.server, "Input/output error")
    assert client.run("SET a 2") == "MISCONF Errors writing to the AOF file: Input/output error"
    node.tick(1000)
    assert "rewrite aof" in node.host.actions
    assert client.run("SET a 2").startswith("MISCONF")
    aof.rewrite_ended(node.server, True)
    assert client.run("SET a 2") == b"OK"


def test_a_rewrite_starts_when_the_file_has_grown() -> None:
    node = node_with_aof(auto_aof_rewrite_min_size=1000)
    client = node.connect()
    aof.started(node.server, 900, 500)
    client.run("SET a " + "x" * 200)
    aof.flush(node.server)
    node.tick(100)
    assert "rewrite aof" in node.host.actions
    assert client.run("BGREWRITEAOF") == "ERR Background append only file rewriting already in progress"
    assert client.run("BGSAVE").startswith("ERR Another child process is active (AOF?)")
    assert client.run("BGSAVE SCHEDULE") == b"Background saving scheduled"
    aof.rewrite_ended(node.server, True, 700)
    assert fields(client, "aof_current_size", "aof_base_size", "aof_rewrites") == ["700", "700", "1"]
    node.tick(100)
    assert node.host.actions[-1] == "bgsave"
    assert client.run("BGREWRITEAOF") == b"Background append only file rewriting scheduled"


def test_the_first_command_after_a_rewrite_selects_its_database() -> None:
    node = node_with_aof()
    client = node.connect()
    client.run("SET a 1")
    client.run("BGREWRITEAOF")
    client.run("SET a 2")
    aof.write_now(node.server)
    assert parse_replies(node.host.aof_files[1]) == [[b"SELECT", b"0"], [b"SET", b"a", b"2"]]


def test_automatic_rewrites_wait_after_repeated_failures() -> None:
    node = node_with_aof(auto_aof_rewrite_min_size=1)
    aof.started(node.server, 1000, 100)
    for _ in range(3):
        node.tick(100)
        aof.rewrite_ended(node.server, False)
    assert node.host.actions.count("rewrite aof") == 3
    node.tick(59_000)
    assert node.host.actions.count("rewrite aof") == 3
    node.tick(1_000)
    assert node.host.actions.count("rewrite aof") == 4
    assert fields(node.connect(), "aof_rewrites_consecutive_failures") == ["3"]
    node.run("CONFIG RESETSTAT")
    assert fields(node.first, "aof_rewrites", "aof_rewrites_consecutive_failures") == ["0", "0"]


def test_switching_on_and_off() -> None:
    node = TestNode()
    client = node.connect()
    client.run("SET a 1")
    assert client.run("CONFIG SET appendonly yes") == b"OK"
    client.run("SET a 2")
    aof.flush(node.server)
    assert parse_replies(node.host.aof_files[-1]) == [[b"SELECT", b"0"], [b"SET", b"a", b"2"]]
    # If the first rewrite fails, its file is useless. Another one follows.
    aof.rewrite_ended(node.server, False)
    client.run("SET a 3")
    aof.flush(node.server)
    assert node.host.aof_files[-1].endswith(b"2\r\n")
    node.tick(100)
    aof.rewrite_ended(node.server, True)
    assert client.run("CONFIG SET appendonly no") == b"OK"
    assert node.host.actions[-1] == "close aof"
    client.run("SET a 4")
    assert not node.server.aof.buffer
    assert fields(client, "aof_enabled") == ["0"]


def test_nothing_is_synced_after_the_first_rewrite_has_failed() -> None:
    node = TestNode(Config(appendonly=True))
    client = node.connect()
    aof.switch_on(node.server)
    client.run("SET a 1")
    aof.flush(node.server)
    client.run("SET a 2")
    aof.sync_ended(node.server, "")
    aof.rewrite_ended(node.server, False)
    node.host.can_fork = False
    node.host.actions.clear()
    node.tick(2000)
    assert node.host.actions == ["rewrite aof", "close aof"]
    node.host.can_fork = True
    node.tick(100)
    assert fields(client, "aof_rewrite_in_progress") == ["1"]


def test_a_failed_sync_of_a_closed_file_refuses_no_writes() -> None:
    node = node_with_aof()
    client = node.connect()
    client.run("SET a 1")
    aof.flush(node.server)
    aof.restart(node.server, "snapshot.rdb")
    aof.sync_ended(node.server, "Input/output error")
    assert client.run("SET a 2") == b"OK"


def test_a_failure_to_switch_on_keeps_the_setting() -> None:
    node = TestNode()
    node.host.can_fork = False
    client = node.connect()
    assert client.run("CONFIG SET appendonly yes") == (
        "ERR CONFIG SET failed (possibly related to argument 'appendonly') - Unable to turn on AOF. Check server logs."
    )
    assert client.run("CONFIG GET appendonly") == [b"appendonly", b"no"]


def test_a_shutdown_waits_for_no_first_base() -> None:
    node = TestNode(Config(save=()))
    client = node.connect()
    client.run("CONFIG SET appendonly yes")
    assert client.run("SHUTDOWN") == "ERR Errors trying to SHUTDOWN. Check logs."
    assert not node.host.shutdown_requested
    client.send("SHUTDOWN FORCE\r\n")
    assert node.host.shutdown_requested


def test_a_shutdown_does_not_drop_writes_that_the_file_lacks() -> None:
    node = node_with_aof(save=())
    node.run("SET a 1")
    node.host.aof_errors = [OSError(28, "No space left on device")]
    assert node.run("SHUTDOWN") == "ERR Errors trying to SHUTDOWN. Check logs."
    node.first.send("SHUTDOWN\r\n")
    assert node.host.shutdown_requested
    assert b"SET" in node.host.aof_synced


def test_only_a_later_rewrite_makes_up_for_a_failed_sync() -> None:
    node = node_with_aof()
    node.run("BGREWRITEAOF")
    node.run("SET a 1")
    aof.write_now(node.server)
    node.host.aof_errors = [OSError(5, "Input/output error")]
    assert aof.write_durably(node.server) == "Input/output error"
    for succeeded in (True, False, True):
        assert aof.write_durably(node.server) == "Input/output error"
        aof.rewrite_ended(node.server, succeeded)
        node.tick(100)
    assert aof.write_durably(node.server) == ""


def test_loading_restores_the_data() -> None:
    node = node_with_aof()
    client = node.connect()
    client.run("RPUSH list a b c")
    client.run("PEXPIRE list 100")
    client.run_all("MULTI\r\nSADD set 1 2 3\r\nSPOP set\r\nEXEC")
    digest = client.run("DEBUG DIGEST")
    # While the file is loaded, nothing expires.
    node.advance(200)
    assert client.run("DEBUG LOADAOF") == b"OK"
    assert client.run("DEBUG DIGEST") == digest
    assert client.run("EXISTS list") == 0


def test_data_stays_if_the_file_cannot_be_loaded() -> None:
    node = node_with_aof()
    client = node.connect()
    client.run("SET a 1")
    aof.flush(node.server)
    node.host.aof_files[0] += b"*1\r\n"
    assert client.run("DEBUG LOADAOF") == "ERR Error trying to load the AOF files, check server logs."
    assert client.run("GET a") == b"1"


@pytest.mark.parametrize("missing_bytes", [0, 1, 200])
def test_the_end_of_a_file_is_a_point_of_the_replication_history(missing_bytes: int) -> None:
    """The last command is a large transaction, so that the end can be missing in the middle of it."""
    node = node_with_aof(aof_timestamp_enabled=True)
    node.connect().run("SET before 1")
    replica = node.connect()
    replica.send(b"PSYNC ? -1\r\n")
    client = node.connect()
    client.run("SELECT 2")
    client.run("SET a 1")
    node.tick(10_000)
    client.run("SET b 1")
    complete = int(client.info("replication")["master_repl_offset"])
    client.run_all("MULTI\r\nSET c 1\r\nSET d " + "x" * 200 + "\r\nEXEC")
    if not missing_bytes:
        complete = int(client.info("replication")["master_repl_offset"])
    aof.write_now(node.server)

    data = b"".join(node.host.aof_files)
    again = TestNode(Config())
    point = load(again, data[: len(data) - missing_bytes])
    assert point is not None
    assert (point.offset, point.database) == (complete, 2)
    assert point.replication_id.decode() == client.info("replication")["master_replid"]
    assert again.connect().run_all("SELECT 2\r\nEXISTS c d")[1] == (0 if missing_bytes else 2)


@pytest.mark.parametrize("can_resume", [True, False])
def test_the_file_of_a_replica_ends_with_its_offset(can_resume: bool) -> None:
    """Unless the replica lacks data, and so needs a full synchronization."""
    node = node_with_aof()
    roles.become_replica(node.server, "127.0.0.1", 7000, Cause.REPLICAOF)
    primary = node.connect()
    link_connected(node.server, primary.client)
    for request in (b"SET a 1\r\n", b"SET b 1\r\n"):
        primary.send(request)
        aof.write_now(node.server)
        node.server.replication.can_resume = can_resume
    point = load(TestNode(Config()), b"".join(node.host.aof_files))
    # Data that goes beyond its point gets a history of its own, which no primary continues.
    expected = (node.server.replication.history.offset, False) if can_resume else (len(b"SET a 1\r\n"), True)
    assert (point.offset, point.has_more) == expected


def load(node: TestNode, file: bytes) -> HistoryPoint | None:
    """Load an append-only file, and return the point of the replication history at its end."""
    loader = AofLoader(node.server, "", io.BytesIO(file).read)
    while loader.step(1):
        pass
    return loader.history_point()
