"""INFO, compared with redis-server 7.0: its sections, and its fields in their order."""

import re
import time
from typing import Final

import pytest

from tests.differential.harness.conversations import TIMEOUT_S, converse
from tests.support.processes import ServerProcess

pytestmark = pytest.mark.long

Pair = tuple[ServerProcess, ServerProcess]
Sections = dict[str, list[str]]

_OURS: Final = {
    *("used_memory_interpreter", "used_memory_rss_peak", "mem_tracking_table", "mem_slot_imports"),
    "trivet_tuned",
    *("trivet_version", "trivet_build", "expired_subkeys", "total_blocking_keys", "replication_mode"),
    *("replication_mode_named", "sync_reason"),
    *("client_output_buffer_limit_disconnections", "client_query_buffer_limit_disconnections", "evicted_scripts"),
    *("total_sentinel_hellos", "keeps_files", "copy_state", "started_empty", "replaced_file", "replaced_files"),
    *("last_write_offset", "has_last_write", "last_switch"),
    *("module", "trivet_fallbacks", "acl_shared"),
    *("mem_lazyfree_pending", "mem_snapshot_copies", "mem_search_indexes"),
    *("listener0", "pubsub_clients", "watching_clients", "total_watched_keys", "total_blocking_keys_on_nokey"),
    *("eventloop_cycles", "instantaneous_eventloop_cycles_per_sec", "instantaneous_eventloop_duration_usec"),
    *("eventloop_duration_sum", "eventloop_duration_cmd_sum", "allocator_muzzy", "mem_overhead_db_hashtable_rehashing"),
    *(f"acl_access_denied_{reason}" for reason in ("auth", "cmd", "key", "channel")),
}
# Fields that exist only during certain operations.
_PASSING: Final = re.compile(r"cmdstat_|errorstat_|latency_percentiles_|db\d|slave\d")


@pytest.mark.parametrize(
    "names",
    [
        *("", "all", "everything", "default", "commandstats default", "modules", "latencystats keyspace server"),
        *("nothing", "nothing cpu CPU", "all nothing", "server server", "commandstats", "errorstats", "default all"),
    ],
)
def test_shows_the_sections_of_redis(pair: Pair, names: str) -> None:
    ours, real = (list(_sections(server, names)) for server in pair)
    assert ours == real


def test_has_the_fields_of_redis_in_their_order(pair: Pair) -> None:
    ours, real = (_sections(server, "everything") for server in pair)
    for title, fields in real.items():
        shown = [name for name in ours[title] if name not in _OURS]
        assert shown == fields, title


def test_has_the_fields_of_a_primary_and_of_its_replica(pair: Pair) -> None:
    """Our node replicates from the real one, and the other way round."""
    seen: list[Sections] = []
    for primary, replica in (pair, pair[::-1]):
        replica.call("REPLICAOF", "127.0.0.1", str(primary.port))
        _until(primary, "slave0:.*state=online")
        _until(replica, "master_link_status:up")
        seen += [_sections(primary, "replication"), _sections(replica, "replication")]
        replica.call("REPLICAOF", "NO", "ONE")
    for ours in (seen[0], seen[3]):
        ours["# Replication"] = [name for name in ours["# Replication"] if name not in _OURS]
    assert seen[0] == seen[2]
    assert seen[1] == seen[3]


def _until(server: ServerProcess, pattern: str) -> None:
    expires_at_ms = time.monotonic() + TIMEOUT_S
    while not re.search(pattern, server.call("INFO", "replication").decode()):
        assert time.monotonic() < expires_at_ms, pattern
        time.sleep(0.01)


def test_errors_are_counted_by_their_code_until_they_are_reset(pair: Pair) -> None:
    lines = ["FLUSHALL", "CONFIG RESETSTAT", "NONSENSE", "GET", "SET a x", "LPUSH a b", "INCR a", "XADD a 1-1 a b"]
    lines += [
        "MULTI",
        "NONSENSE",
        "EXEC",
        "MULTI",
        "LPUSH a b",
        "EXEC",
        "AUTH a b",
        "EVALSHA x 0 0 0",
        "XGROUP CREATE n g 0",
    ]
    texts = []
    for server in pair:
        converse(server, lines[:-2] + lines[-1:])
        texts.append(server.call("INFO", "errorstats"))
        converse(server, ["CONFIG RESETSTAT"])
        texts.append(server.call("INFO", "errorstats"))
        assert b"total_error_replies:0\r\n" in server.call("INFO", "stats")
    assert texts[:2] == texts[2:]


def test_counters_begin_again(pair: Pair) -> None:
    """Every field that is zero in redis-server after CONFIG RESETSTAT is zero in ours."""
    lines = ["SET a 1 PX 1", "SET b 2", "GET b", "GET c", "NONSENSE", "SAVE", "RPUSH l" + " x" * 5000, "UNLINK l"]
    zeros = []
    for server in pair:
        converse(server, lines)
        expires_at_ms = time.monotonic() + TIMEOUT_S
        while b"lazyfree_pending_objects:0" not in server.call("INFO", "memory"):
            assert time.monotonic() < expires_at_ms
        # In a transaction, only the reset itself is counted.
        texts = converse(server, ["MULTI", "CONFIG RESETSTAT", "INFO stats persistence memory", "EXEC"])[3].items()[1:]
        fields = dict(
            line.split(b":") for text in texts for line in bytes(text.value or b"").splitlines() if b":" in line
        )
        zeros.append({name for name, value in fields.items() if value in {b"0", b"0.00"}})
    ours, real = zeros
    left_out = {b"mem_clients_normal", b"allocator_rss_bytes", b"rss_overhead_bytes", b"redis_build_id"}
    left_out |= {b"reply_buffer_shrinks", b"reply_buffer_expands"}
    # A sample that has just expired may still count, because Redis checks only now and then.
    left_out.add(b"expired_stale_perc")
    # These describe an earlier test's snapshot.
    left_out |= {b"rdb_last_bgsave_time_sec", b"rdb_last_cow_size"}
    assert real - left_out <= ours


def test_bytes_read_and_written_are_counted(pair: Pair) -> None:
    for server in pair:
        before = _numbers(server, "stats")
        for _ in range(10):
            server.call("PING")
        after = _numbers(server, "stats")
        for name in ("total_reads_processed", "total_writes_processed", "total_connections_received"):
            assert after[name] - before[name] >= 10
        assert after["total_net_input_bytes"] - before["total_net_input_bytes"] >= 10 * len(b"*1\r\n$4\r\nPING\r\n")


def test_tells_of_forks_and_how_much_was_saved(pair: Pair) -> None:
    for server in pair:
        converse(server, ["FLUSHALL", "SET a 1", "CONFIG RESETSTAT", "BGSAVE"])
        expires_at_ms = time.monotonic() + TIMEOUT_S
        while b"rdb_bgsave_in_progress:1" in server.call("INFO", "persistence"):
            assert time.monotonic() < expires_at_ms
            time.sleep(0.01)
        stats, persistence = _numbers(server, "stats"), _numbers(server, "persistence")
        assert stats["total_forks"] >= 1
        assert stats["latest_fork_usec"] > 0
        assert persistence["current_save_keys_total"] == persistence["current_cow_size"] == 0
        assert persistence["rdb_last_cow_size"] > 0


def _sections(server: ServerProcess, names: str) -> Sections:
    """Return the names of fields by section."""
    found: Sections = {}
    title = ""
    for line in server.call("INFO", *names.split()).decode().splitlines():
        if line.startswith("#"):
            title = line
            found[title] = []
        elif line and not _PASSING.match(line):
            found[title].append(line.partition(":")[0])
    return found


def _numbers(server: ServerProcess, section: str) -> dict[str, int]:
    lines = server.call("INFO", section).decode().splitlines()
    return {
        name: int(value) for name, _, value in (line.partition(":") for line in lines) if value.lstrip("-").isdigit()
    }
