"""CONFIG in a running node."""

import pytest

from tests.support.node import TestNode
from trivet_node.config.settings import SETTINGS, Config
from trivet_node.keyspace import usage


def failed(name: str, reason: str) -> str:
    return f"ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}"


def test_protected_settings_can_be_for_local_clients_only():
    node = TestNode(Config(enable_protected_configs="local"))
    request = "CONFIG SET dbfilename other.rdb"
    assert node.connect("10.0.0.1:50000").run(request) == failed("dbfilename", "can't set protected config")
    assert node.run(request) == b"OK"


def test_get_by_names_and_patterns() -> None:
    client = TestNode().connect()
    assert client.run("CONFIG GET save") == [b"save", b"3600 1 300 100 60 10000"]
    assert client.run("CONFIG GET appendonly") == [b"appendonly", b"no"]
    assert client.run("CONFIG GET MaxClients nonsense") == [b"MaxClients", b"10000"]
    assert client.run("CONFIG GET maxcl* MAXCLIENTS maxclients") == [b"maxclients", b"10000"]
    reply = client.run("CONFIG GET *slave-read* replica-read*")
    assert reply == [b"slave-read-only", b"yes", b"replica-read-only", b"yes"]
    everything = client.run("CONFIG GET *")
    assert isinstance(everything, list)
    assert {name.decode() for name in everything[::2]} == {name for name, row in SETTINGS.items() if not row.hidden}
    assert client.send("HELLO 3\r\n") and client.send("CONFIG GET hz\r\n") == b"%1\r\n$2\r\nhz\r\n$2\r\n10\r\n"


def test_set_changes_all_or_nothing() -> None:
    node = TestNode()
    client = node.connect()
    assert client.run("CONFIG SET timeout 5 maxclients 7 client-output-buffer-limit 'pubsub 1mb 1kb 2'") == b"OK"
    config = node.server.config
    assert (config.timeout, config.maxclients) == (5, 7)
    assert client.run("CONFIG GET client-output-buffer-limit") == [
        b"client-output-buffer-limit",
        b"normal 0 0 0 slave 268435456 67108864 60 pubsub 1048576 1024 2",
    ]
    assert client.run("CONFIG SET timeout 9 maxclients 0") == failed(
        "maxclients", "argument must be between 1 and 4294967295 inclusive"
    )
    assert config.timeout == 5
    assert node.host.changed_settings == [["client_output_buffer_limit", "maxclients", "timeout"]]


def test_settings_that_the_host_refuses_are_restored() -> None:
    node = TestNode()
    node.host.settings_errors = [("port", "Unable to listen on this port. Check server logs.")]
    assert node.connect().run("CONFIG SET port 80 hz 50") == failed(
        "port", "Unable to listen on this port. Check server logs."
    )
    assert (node.server.config.port, node.server.config.hz) == (6379, 10)
    # First the change, then its reversal.
    assert node.host.changed_settings == [["hz", "port"], ["hz", "port"]]


def run_refused(node, setting):
    node.host.settings_errors = [("port", "in use")]
    assert node.run(f"CONFIG SET {setting} port 80") == failed("port", "in use")


def test_a_refused_change_keeps_the_passwords_of_the_default_user():
    node = TestNode()
    node.run("ACL SETUSER default >secret")
    run_refused(node, "requirepass other")
    assert node.connect().run("PING").startswith("NOAUTH")
    assert node.connect().run("AUTH secret") == b"OK"


def test_a_refused_change_keeps_the_backlog():
    node = TestNode(Config(repl_backlog_size=1_000_000))
    node.record_stream(1_000_000)
    node.call("SET", "key", bytes(100_000))
    before = node.first.info("replication")["repl_backlog_histlen"]
    run_refused(node, "repl-backlog-size 16kb")
    assert node.first.info("replication")["repl_backlog_histlen"] == before


# Python refuses to convert so many digits to a number.
MANY_DIGITS = "9" * 5000


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (f"hz {MANY_DIGITS}", failed("hz", "argument couldn't be parsed into an integer")),
        (f"maxmemory {MANY_DIGITS}", failed("maxmemory", "argument must be a memory value")),
        (
            f"maxmemory-clients {MANY_DIGITS}%",
            failed("maxmemory-clients", "argument must be a memory or percent value"),
        ),
        (
            f'oom-score-adj-values "{MANY_DIGITS} 0 0"',
            failed("oom-score-adj-values", "Invalid oom-score-adj-values, elements must be between -2000 and 2000."),
        ),
        (
            f'client-output-buffer-limit "normal 0 0 {MANY_DIGITS}"',
            failed(
                "client-output-buffer-limit",
                "Error in hard, soft or soft_seconds setting in buffer limit configuration.",
            ),
        ),
        (
            f"external-endpoint a:{MANY_DIGITS}",
            failed("external-endpoint", "external-endpoint must be of the form host:port"),
        ),
        ("nonsense 1", "ERR Unknown option or number of arguments for CONFIG SET - 'nonsense'"),
        ("databases 5", failed("databases", "can't set immutable config")),
        ("DIR /", failed("dir", "can't set protected config")),
        ("timeout 1 timeout 2", failed("timeout", "duplicate parameter")),
        ("slave-read-only no replica-read-only no", failed("replica-read-only", "duplicate parameter")),
        ("timeout 1 port", "ERR syntax error"),
        ("timeout", "ERR wrong number of arguments for 'config|set' command"),
        ("save 5", failed("save", "Invalid save parameters")),
        ("save '5 1 x'", failed("save", "Invalid save parameters")),
        ("save '5 1 60 -1'", failed("save", "Invalid save parameters")),
        ("save '0 1'", failed("save", "Invalid save parameters")),
    ],
)
def test_set_refusals(words: str, error: str) -> None:
    node = TestNode()
    assert node.connect().run(f"CONFIG SET {words}") == error
    assert node.server.config == Config()


@pytest.mark.parametrize(
    ("points", "kept"),
    [
        ("99999999999999999999 1", "9223372036854775807 1"),
        ("9223372036854775807 1", "9223372036854775807 1"),
        (f"{MANY_DIGITS} {MANY_DIGITS}", "9223372036854775807 2147483647"),
        ("+5 007 10 0", "5 7 10 0"),
        ("", ""),
    ],
)
def test_save_points_of_any_number_of_digits(points: str, kept: str) -> None:
    node = TestNode()
    client = node.connect()
    assert client.run(f"CONFIG SET save '{points}'") == b"OK"
    assert client.run("CONFIG GET save") == [b"save", kept.encode()]
    client.run("SET a 1")
    node.tick(100)
    assert node.host.actions == []


def test_protected_settings_can_be_opened() -> None:
    node = TestNode(Config(enable_protected_configs="yes"))
    assert node.connect().run("CONFIG SET dbfilename other.rdb") == b"OK"
    assert node.server.config.dbfilename == "other.rdb"


def test_settings_take_effect() -> None:
    node = TestNode()
    client = node.connect()
    client.run("CONFIG SET proto-max-bulk-len 1mb hz 9999 save '10 1'")
    assert client.client.parser.bulk_max == 2**20
    assert node.connect().client.parser.bulk_max == 2**20
    assert node.server.config.hz == 500
    assert node.server.snapshots.points == ((10, 1),)
    client.run("CONFIG SET maxmemory-policy allkeys-lfu lfu-log-factor 3")
    log = node.keyspace.usage
    assert (log.mode, log.log_factor) == (usage.FREQUENCY, 3)
    client.run("CONFIG SET maxmemory-policy noeviction")
    assert log.mode == usage.OFF


def test_settings_of_the_start_take_effect() -> None:
    log = TestNode(Config(maxmemory_policy="volatile-lfu", lfu_decay_time=7)).server.keyspace.usage
    assert (log.mode, log.decay_minutes) == (usage.FREQUENCY, 7)
    assert TestNode(Config(hz=0)).server.config.hz == 1


def test_options_without_effect_are_said_to_have_none() -> None:
    node = TestNode()
    assert node.connect().run("CONFIG SET list-compress-depth 1 timeout 5") == b"OK"
    assert node.host.log_lines == [
        "warning: CONFIG SET of options without effect here: list-compress-depth (lists are not compressed)"
    ]


def test_settings_for_tests_are_shown_only_by_their_name() -> None:
    client = TestNode().connect()
    assert client.run("CONFIG SET key-load-delay -100") == b"OK"
    assert client.run("CONFIG GET key-load*") == []
    assert client.run("CONFIG GET key-load-delay") == [b"key-load-delay", b"-100"]


def test_resetstat_starts_counting_anew() -> None:
    node = TestNode()
    client = node.connect()
    for line in ("GET none", "SET k v", "GET k", "NONSENSE", "CLIENT KILL x"):
        client.run(line)
    assert "keyspace_misses:1" in client.run("INFO stats").decode()
    assert client.run("CONFIG RESETSTAT") == b"OK"
    stats = client.run("INFO stats").decode()
    assert "keyspace_hits:0" in stats
    assert "keyspace_misses:0" in stats
    assert "total_commands_processed:1" in stats
    assert "cmdstat_get" not in client.run("INFO commandstats").decode()
    assert client.run("INFO errorstats").decode() == "# Errorstats\r\n"


def test_rewrite_needs_a_file() -> None:
    node = TestNode()
    client = node.connect()
    assert client.run("CONFIG REWRITE") == "ERR The server is running without a config file"
    node.server.config.config_file = "/etc/t.conf"
    assert client.run("CONFIG REWRITE") == b"OK"
    assert node.host.actions == ["rewrite"]
