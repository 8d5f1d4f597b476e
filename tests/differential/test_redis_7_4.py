"""Commands, settings and reply fields, compared with Redis 7.4. Exceptions: docs/specification/differences.md."""

import re
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from random import Random

import pytest

from tests.differential.harness.conversations import converse, converse_with_each
from tests.differential.harness.peers import SocketPeer
from tests.support.processes import start_server, start_trivet_node, wait_until
from tests.support.tools import REPORTED_REDIS, conda_program
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

_STREAM = [
    "FLUSHALL",
    "XADD s 1 f v",
    "XADD s 2 f v",
    "XGROUP CREATE s g 0",
    "XREADGROUP GROUP g c COUNT 1 STREAMS s >",
]


@contextmanager
def _servers(directory, *options):
    program = str(conda_program(*REPORTED_REDIS))
    with start_trivet_node(directory, *options) as ours, start_server([program], directory, *options) as real:
        yield ours, real


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    with _servers(tmp_path_factory.mktemp("pair"), "--enable-debug-command", "yes") as servers:
        yield servers


@pytest.fixture(scope="module")
def clusters(tmp_path_factory):
    """Two clusters of one node."""
    with _servers(tmp_path_factory.mktemp("clusters"), "--cluster-enabled", "yes") as servers:
        for server in servers:
            server.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        wait_until(lambda: all(b"state:ok" in each.call("CLUSTER", "INFO") for each in servers), 20, "both serve")
        yield servers


def _assert_lacks_nothing(ours, real):
    assert real
    assert set(real) - set(ours) == set()


def _record(words):
    return dict(zip(words[::2], words[1::2], strict=True))


def _fields(reply):
    """Return the names in all maps of a reply, at any depth."""
    names = [name.value.decode() for name in reply.items()[::2]] if reply.kind == b"%" else []
    return names + [name for item in reply.items() for name in _fields(item)]


def _syntax(name, docs):
    """Return a command, its subcommands, and each of them with each of its options."""
    docs = _record(docs)
    found = {name, *(f"{name} {token.decode().upper()}" for token in _tokens(docs))}
    for subcommand, text in _record(docs.get(b"subcommands", [])).items():
        found |= _syntax(subcommand.decode(), text)
    return found


def _tokens(docs):
    arguments = [_record(argument) for argument in docs.get(b"arguments", [])]
    return [each[b"token"] for each in arguments if b"token" in each] + [
        token for each in arguments for token in _tokens(each)
    ]


def test_reports_the_same_release_but_keeps_the_older_snapshots(pair):
    for server in pair:
        assert info_fields(server.call("INFO", "server"))["redis_version"].startswith("7.4.")
        assert _record(server.call("HELLO"))[b"version"].startswith(b"7.4.")
    assert pair[0].call("SAVE") == b"OK"
    directory = Path(pair[0].call("CONFIG", "GET", "dir")[1].decode())
    assert (directory / "dump.rdb").read_bytes().startswith(b"REDIS0010\xfa\x09redis-ver\x067.0.15")


def test_has_every_command_and_option(pair):
    ours, real = (
        {
            word
            for name, docs in _record(server.call("COMMAND", "DOCS")).items()
            for word in _syntax(name.decode(), docs)
        }
        for server in pair
    )
    # Redis 7.0 documents these words as plain arguments.
    assert real - ours == {"bitop AND", "bitop OR", "bitop XOR", "bitop NOT", "client|kill YES", "client|kill NO"}


def test_help_names_every_subcommand(clusters):
    containers = {name.partition(b"|")[0] for name in clusters[1].call("COMMAND", "LIST") if name.endswith(b"|help")}
    # The default settings refuse MODULE.
    for name in containers - {b"module"}:
        ours, real = ({line.split()[0] for line in each.call(name, "HELP") if line[:1].isupper()} for each in clusters)
        assert real <= ours, name


def _rows(commands):
    """Return the rows of COMMAND by name, without the notes on keys, which are sentences."""
    rows = [row for command in commands for row in (command, *command[9])]
    return {row[0].decode(): [*row[1:8], [_record(spec) | {b"notes": None} for spec in row[8]]] for row in rows}


def _histories(docs):
    found = {}
    for name, fields in _record(docs).items():
        entry = _record(fields)
        found[name] = [entry.get(field) for field in (b"since", b"group", b"doc_flags", b"deprecated_since")]
        found[name] += [version for version, _ in entry.get(b"history", [])]
        found |= _histories(entry.get(b"subcommands", []))
    return found


def test_commands_have_the_same_rows_and_histories(pair):
    ours, real = (_rows(server.call("COMMAND")) for server in pair)
    # The first two stay out of @blocking, so that users keep them. The others have the tip of Redis 8.
    assert {name for name in real if ours[name] != real[name]} == {"wait", "waitaof", "httl", "hpttl"}
    ours, real = (_histories(server.call("COMMAND", "DOCS")) for server in pair)
    assert {name: ours[name] for name in real} == real
    lines = ["COMMAND GETKEYS get", "COMMAND GETKEYS del", "COMMAND GETKEYS memory", "COMMAND GETKEYSANDFLAGS ping"]
    ours, real = (converse(server, lines) for server in pair)
    assert ours == real


def test_has_every_setting_and_its_default(pair):
    ours, real = (_record(server.call("CONFIG", "GET", "*")) for server in pair)
    assert {name.decode() for name in real if ours.get(name) != real[name]} - {"dir", "port"} == {
        *("propagation-error-behavior", "repl-diskless-sync-delay"),
        *("max-new-connections-per-cycle", "max-new-tls-connections-per-cycle"),
    }
    assert set(real) <= set(ours)


def test_info_has_every_field(pair):
    for server in pair:
        converse(server, ["FLUSHALL", "SET a 1"])
    ours, real = (info_fields(server.call("INFO")) for server in pair)
    _assert_lacks_nothing(ours, [name for name in real if not name.startswith("errorstat_")])
    assert ours["db0"] == real["db0"]
    assert ours["listener0"] == real["listener0"].replace(str(pair[1].port), str(pair[0].port))
    assert int(info_fields(pair[0].call("INFO"))["eventloop_cycles"]) > int(ours["eventloop_cycles"])


@pytest.mark.parametrize(
    "line",
    [
        *("HELLO", "XINFO STREAM s", "XINFO STREAM s FULL", "XINFO GROUPS s", "XINFO CONSUMERS s g", "ACL LOG"),
        *("ACL GETUSER default", "CLIENT TRACKINGINFO", "FUNCTION STATS", "CLUSTER SHARDS", "MEMORY STATS"),
        *("COMMAND DOCS set", "COMMAND INFO set"),
    ],
)
def test_a_reply_has_every_field(clusters, line):
    ours, real = (_fields(_last_reply(server, ["HELLO 3", *_STREAM, "AUTH a b", line])) for server in clusters)
    _assert_lacks_nothing(ours, real)


def _last_reply(server, lines):
    """Unlike converse(), keep the fields that Redis 7.0 lacks."""
    peer = SocketPeer(server)
    peer.connect(1)
    # One at a time, because Redis 7.4 omits the error of AUTH if earlier replies are still unsent.
    replies = [peer.call(*line.split()) for line in lines]
    peer.close()
    return replies[-1]


def test_texts_have_every_field(clusters):
    ours, real = (re.findall(rb"(\S+?)=", server.call("CLIENT", "INFO")) for server in clusters)
    assert ours == real
    _assert_lacks_nothing(*(info_fields(server.call("CLUSTER", "INFO")) for server in clusters))


def test_scripts_have_every_function(pair):
    script = """local names = {}
        for name, library in pairs(_G) do
            names[#names + 1] = name
            for member in pairs(type(library) == 'table' and library or {}) do
                names[#names + 1] = name .. '.' .. member
            end
        end
        return names"""
    ours, real = (set(server.call("EVAL", script, 0)) for server in pair)
    assert b"os.clock" in real
    assert real <= ours


def test_info_counts_what_clients_do(pair):
    steps = ["a: WATCH k l", "b: WATCH k", "c: SUBSCRIBE x", "d: XGROUP CREATE s g 0 MKSTREAM", "e! BLPOP none 0"]
    steps += ["d! XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "i: CONFIG RESETSTAT"]
    steps += ["i: ACL SETUSER u on nopass +get +publish +ping", "u: AUTH a b", "u: AUTH u x", *["u: SET k v"] * 2]
    steps += [*["u: GET k"] * 3, *["u: PUBLISH x y"] * 4, "i: CLIENT LIST ID {a}", "i: INFO"]
    steps += ["i: CLIENT UNBLOCK {d}", "i: CLIENT UNBLOCK {e}"]
    expected = {"pubsub_clients": 1, "watching_clients": 2, "total_watched_keys": 2, "total_blocking_keys_on_nokey": 1}
    expected |= {f"acl_access_denied_{name}": n for n, name in enumerate(("auth", "cmd", "key", "channel"), 1)}
    for received in converse_with_each(pair, steps):
        line, text = (reply.value for reply in received["i"][2:4])
        assert b" watch=2 " in line
        assert {name: int(info_fields(text)[name]) for name in expected} == expected


def test_a_consumer_is_active_when_it_gets_a_pending_entry(pair):
    lines = [*_STREAM, "XGROUP CREATECONSUMER s g created", "XREADGROUP GROUP g history STREAMS s 0"]
    lines += [
        "XREADGROUP GROUP g noack NOACK STREAMS s >",
        "XCLAIM s g claim 0 1",
        "XAUTOCLAIM s g auto 0 0",
        "COPY s t",
    ]
    for server in pair:
        converse(server, lines)
        consumers = [_record(each) for each in server.call("XINFO", "CONSUMERS", "t", "g")]
        assert {each[b"name"] for each in consumers if 0 <= each[b"inactive"] < 60_000} == {b"c", b"claim", b"auto"}
        assert {each[b"name"] for each in consumers if each[b"inactive"] == -1} == {b"created", b"history", b"noack"}


@pytest.mark.parametrize("resp3", [False, True], ids=["resp2", "resp3"])
def test_blocking_commands_return_at_once_in_scripts(pair, resp3):
    calls = ["BLPOP l 0", "BRPOP l 0", "BLMOVE l m LEFT LEFT 0", "BRPOPLPUSH l m 0", "BZPOPMIN z 0", "BZPOPMAX z 0"]
    calls += ["XREAD BLOCK 0 STREAMS s 2", "XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "WAIT 1 0", "WAITAOF 0 1 0"]
    scripts = [f'EVAL "return redis.call(unpack(ARGV))" 0 {call}' for call in calls]
    lines = [*_STREAM, *scripts, "RPUSH l a b c d", "ZADD z 1 a 2 b", "XADD s 3 f v", *scripts, *scripts]
    ours, real = (converse(server, lines, resp3) for server in pair)
    assert ours == real
    assert b"-" not in [reply.kind for reply in real]


def test_a_script_tracks_the_keys_that_it_reads(pair):
    steps = [
        "a: HELLO 3",
        "a: CLIENT TRACKING on",
        "a: EVAL \"return redis.call('get', 'l')\" 0",
        "w: SET l 1",
        "a: PING",
    ]
    ours, real = (received["a"][1:] for received in converse_with_each(pair, steps))
    assert ours == real
    assert b">" in [reply.kind for reply in real]


def test_sort_takes_patterns_of_its_slot(clusters):
    setup = ["FLUSHALL", "RPUSH {a}l 1 2", "MSET {a}w1 9 {a}w2 3", "HSET {a}h1 f x"]
    allowed = ["SORT {a}l BY {a}w*", "SORT_RO {a}l GET {a}h*->f GET #", "SORT {a}l BY {a}w* GET {a}w* STORE {a}d"]
    ours, real = (converse(server, setup + allowed) for server in clusters)
    assert ours == real
    for pattern in ("w*", "{b}*", "*{a}", "{a*}", "{}{a}*", "{a*"):
        for server in clusters:
            for option in ("BY", "GET"):
                assert "denied in Cluster mode" in str(server.call("SORT", "{a}l", option, pattern))


def test_info_measures_the_event_loop(pair):
    for server in pair:
        converse(server, ["CONFIG RESETSTAT", "MULTI", "DEBUG SLEEP 0.05", "EXEC"])
        fields = info_fields(server.call("INFO"))
        assert 50_000 <= int(fields["eventloop_duration_cmd_sum"]) <= int(fields["eventloop_duration_sum"])


def test_a_transaction_above_maxmemory_may_read_and_delete(pair):
    lines = [
        *("FLUSHALL", "MSET k v l v", "CONFIG SET maxmemory 1", "MULTI", "GET k", "DEL l", "EVAL 'return 1' 0", "EXEC"),
        *("MULTI", "GET k", "SET a b", "EXEC", "MULTI", "DISCARD", "MULTI", "WATCH a", "MULTI", "RESET", "MULTI"),
        *("EXEC", "CONFIG SET maxmemory 0", "MULTI", "SET a b", "CONFIG SET maxmemory 1", "SET c d", "EXEC", "GET a"),
        *("SET a c", "CONFIG SET maxmemory 0"),
    ]
    ours, real = (converse(server, lines) for server in pair)
    assert ours == real
    assert [reply.value for reply in real[7].items()] == [b"v", b"1", b"1"]


def test_loglevel_nothing_silences_the_log(pair):
    for server in pair:
        for level in ("nothing", "notice"):
            assert server.call("CONFIG", "SET", "loglevel", level) == b"OK"
            assert server.call("EVAL", "redis.log(redis.LOG_WARNING, 'at level ' .. ARGV[1]) return 1", 0, level) == 1
        assert re.findall(r"at level (\w+)", server.log()) == ["notice"]
    ours, real = (converse(server, ["CONFIG SET loglevel loud"]) for server in pair)
    assert ours == real


def test_a_loading_node_tells_its_slots(clusters):
    for server in clusters:
        server.call("FLUSHALL")
        server.call("MSET", *[f"{{a}}{number}" for number in range(20_000)])
        server.call("SAVE")
        server.kill()
        server.command += ["--key-load-delay", "5000", "--loading-process-events-interval-bytes", "1024"]
        with ThreadPoolExecutor() as pool:
            start = pool.submit(server.start)
            wait_until(lambda server=server: b"loading:1" in server.call("INFO"), 20, "the node loads")
            slots, shards, nodes = (server.call("CLUSTER", name) for name in ("SLOTS", "SHARDS", "NODES"))
            server.call("CONFIG", "SET", "key-load-delay", 0)
            start.result()
        assert slots[0][:2] == shards[0][1] == [0, 16383]
        assert str(nodes).startswith("LOADING")
        wait_until(lambda server=server: b"state:ok" in server.call("CLUSTER", "INFO"), 20, "the node serves")


@pytest.mark.release
@pytest.mark.parametrize("seed", range(4))
def test_the_lag_of_a_group(pair, seed):
    random = Random(seed)
    for step in range(300):
        top = step % 25 + 1
        some = random.randint(0, top)
        lines = [f"XADD s {top} f v"] * 4 + [f"XREADGROUP GROUP g c COUNT {random.randint(1, 2)} STREAMS s >"] * 2
        lines += [f"XTRIM s MAXLEN {random.randint(0, 3)}", f"XDEL s {some}"]
        lines += [f"XGROUP SETID s g {some}" + random.choice(["", f" ENTRIESREAD {random.randint(0, 7)}"])]
        chosen = ["DEL s", "XGROUP CREATE s g 0 MKSTREAM"] if top == 1 else [random.choice(lines)]
        for server in pair:
            converse(server, chosen)
        ours, real = (_record(server.call("XINFO", "GROUPS", "s")[0]) for server in pair)
        assert (ours[b"entries-read"], ours[b"lag"]) == (real[b"entries-read"], real[b"lag"]), (step, chosen)


def test_the_messages_of_a_transaction_follow_its_reply(pair):
    lines = ["CONFIG SET notify-keyspace-events KA", "SUBSCRIBE x __keyspace@0__:own", "MULTI", "PUBLISH x 1"]
    lines += ["SUBSCRIBE a", "PUBLISH a 2", "SET own 1", "DEL own", "EXEC", 'CONFIG SET notify-keyspace-events ""']
    received = []
    for server in pair:
        with socket.create_connection(server.address, 30) as connection, connection.makefile("rb") as stream:
            connection.sendall("\r\n".join(["HELLO 3", "ECHO begin", *lines, "QUIT", ""]).encode())
            received.append(stream.read().partition(b"begin")[2])
    assert received[0] == received[1]
    assert received[0].count(b"$7\r\nmessage\r\n") == 4
