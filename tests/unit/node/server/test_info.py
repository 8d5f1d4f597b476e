"""INFO: sections, counters, rates and sizes."""

import pytest

from tests.support.node import TestNode
from trivet_node.replication.primary_link import CONNECTED, TRANSFER, PrimaryLinkState
from trivet_node.replication.role import Cause
from trivet_node.server.info.fields import human_size


def test_time_comes_from_outside() -> None:
    assert TestNode().connect().run("TIME") == [b"1700000000", b"123456"]


def test_info_shows_sections_by_name() -> None:
    client = TestNode().connect()
    assert client.run("INFO nonsense") == b""
    assert client.run("INFO KEYSPACE cluster") == b"# Cluster\r\ncluster_enabled:0\r\n\r\n# Keyspace\r\n"
    titles = [line for line in client.run("INFO").decode().splitlines() if line.startswith("#")]
    assert titles == [
        *("# Server", "# Clients", "# Memory", "# Persistence", "# Stats", "# Replication", "# CPU", "# Modules"),
        *("# Errorstats", "# Cluster", "# Keyspace"),
    ]
    everything = [line for line in client.run("INFO everything").decode().splitlines() if line.startswith("#")]
    assert set(everything) == {*titles, "# Commandstats", "# Latencystats"}


def test_info_counts_commands_keys_and_errors() -> None:
    node = TestNode()
    client = node.connect()
    client.run("CONFIG RESETSTAT")
    for line in ("SET a 1 PX 1000", "SET b 2 PX 3000", "SET c 3", "GET a", "GET none", "NONSENSE", "SET a"):
        client.run(line)
    node.tick(86_400_000)
    fields = client.info("everything")
    assert (fields["redis_version"], fields["process_id"], fields["uptime_in_days"]) == ("7.4.0", "77", "1")
    assert fields["used_memory_rss_human"] == "6.00M"
    assert (fields["expired_keys"], fields["keyspace_hits"], fields["keyspace_misses"]) == ("2", "1", "1")
    assert fields["db0"] == "keys=1,expires=0,avg_ttl=0,subexpiry=0"
    assert fields["errorstat_ERR"] == "count=2"
    assert fields["cmdstat_set"].endswith("rejected_calls=1,failed_calls=0")
    assert fields["used_cpu_sys"] == "1.500000"


def test_info_averages_times_to_live() -> None:
    client = TestNode().connect()
    client.run("SET a 1 PX 1000")
    client.run("SET b 2 PX 3000")
    assert client.info("keyspace")["db0"] == "keys=2,expires=2,avg_ttl=2000,subexpiry=0"


def test_rates_follow_the_counters() -> None:
    node = TestNode()
    client = node.connect()
    for _ in range(20):
        for _ in range(10):
            client.run("PING")
        node.tick(100)
    assert client.info("stats")["instantaneous_ops_per_sec"] == "100"


@pytest.mark.parametrize(
    ("size", "text"), [(0, "0B"), (1023, "1023B"), (1024, "1.00K"), (1536 * 1024, "1.50M"), (5 * 2**40, "5.00T")]
)
def test_human_sizes(size: int, text: str) -> None:
    assert human_size(size) == text


def test_a_full_synchronization_counts_as_loading() -> None:
    node = TestNode()
    link = PrimaryLinkState("10.0.0.1", 6379)
    node.server.role.change(link, Cause.REPLICAOF)
    link.state = TRANSFER
    link.is_loading = True
    assert _loading(node) == ("1", "0")
    node.server.config.repl_diskless_load = "swapdb"
    assert _loading(node) == ("0", "1")
    link.is_loading = False
    link.state = CONNECTED
    assert _loading(node) == ("0", "0")


def _loading(node: TestNode) -> tuple[str, str]:
    fields = node.first.info("persistence")
    return fields["loading"], fields["async_loading"]


@pytest.mark.parametrize(
    ("field", "requests"),
    [
        ("pubsub_clients", "SUBSCRIBE a a b\r\nPSUBSCRIBE a*\r\nSSUBSCRIBE a\r\nUNSUBSCRIBE a c"),
        ("watching_clients", "WATCH a b\r\nWATCH c"),
        ("total_blocking_keys_on_nokey", "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"),
    ],
)
def test_a_count_of_clients_ends_with_their_connections(field, requests):
    node = TestNode()
    node.run("XGROUP CREATE s g $ MKSTREAM")
    connection = node.connect()
    connection.run_all(requests)
    assert node.first.info("clients")[field] == "1"
    node.disconnect(connection)
    assert node.first.info("clients")[field] == "0"
