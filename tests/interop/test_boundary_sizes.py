"""Each type moves to other servers and back on every way, with each size and number at which an encoding changes."""

import contextlib
import hashlib
import shutil

import pytest
from click.testing import CliRunner

from tests.support.certificates import Certificates
from tests.support.newer_data import plain_client
from tests.support.processes import HOST, free_port, start_redis_server, start_server, start_trivet_node, wait_until
from tests.support.servers import info
from tests.support.tools import NEWER_SERVERS, REPORTED_REDIS, conda_program, newer_server
from trivet_deploy.cli.group import trivet as group

pytestmark = pytest.mark.long

# The heads and back lengths of entries, the limits of nodes, the lengths of RDB, its compression and its frames.
EDGES = (1, 20, 64, 126, 4096, 8192, 16378, 16384, 65536)
SIZES = [*(edge + step for edge in EDGES for step in (-1, 0, 1)), 2**21 - 6]
INTEGERS = [sign * 2**bits + step for bits in (7, 12, 15, 23, 31, 63) for sign in (1, -1) for step in (-1, 0)]
SAMPLES = {
    **{f"size {size}": [b"a", b"v" * size, b"z"] for size in SIZES},
    **{f"integer {number}": [number] for number in INTEGERS},
    **{f"count {count}": list(range(count)) for edge in (63, 100, 128, 512) for count in (edge, edge + 1)},
    "neighbors": [b"v" * 16378, b"w" * 16378],
}
PACKED = (
    "--hash-max-listpack-value",
    "3000000",
    "--zset-max-listpack-value",
    "3000000",
    "--list-max-listpack-size",
    "-5",
)
AT_ONCE = ("--repl-diskless-sync-delay", "0")
DISPUTED = b"v" * 16378


def start(name, directory, *options):
    directory.mkdir(exist_ok=True)
    options = (*AT_ONCE, *options)
    if name in ("trivet", "redis-7.0"):
        return (start_trivet_node if name == "trivet" else start_redis_server)(directory, *options)
    program = newer_server(name) if name in NEWER_SERVERS else conda_program(*REPORTED_REDIS)
    return start_server([str(program)], directory, *options)


def run(server, requests):
    with plain_client(server.port) as client:
        pipeline = client.pipeline(transaction=False)
        for request in requests:
            pipeline.execute_command(*request)
        return pipeline.execute()


def writes(has_field_expiry):
    for name, texts in SAMPLES.items():
        pairs = [word for pair in enumerate(texts) for word in pair]
        yield "SET", f"string {name}", texts[len(texts) // 2]
        yield "RPUSH", f"list {name}", *texts
        yield "SADD", f"set {name}", *texts
        yield "ZADD", f"zset {name}", *pairs
        yield "HSET", f"hash {name}", *pairs
        yield "HSET", f"fields {name}", *pairs[::-1]
        if has_field_expiry:
            yield "HPEXPIREAT", f"hash {name}", 2**45, "FIELDS", 1, 0
        for number, text in enumerate(texts, 1):
            yield "XADD", f"stream {name}", number, text, text


def contents(server, has_field_expiry):
    """Return a digest of each reply. Values are read from both ends, because only one direction uses back lengths."""
    reads = [("GET", "string"), ("LRANGE", "list", 0, -1), ("LPOS", "list", "a", "RANK", -1), ("SMEMBERS", "set")]
    reads += [("ZRANGE", "zset", 0, -1, "WITHSCORES"), ("ZREVRANGE", "zset", 0, -1), ("HGETALL", "hash")]
    reads += [("HGETALL", "fields"), ("XRANGE", "stream", "-", "+"), ("XREVRANGE", "stream", "+", "-")]
    reads += [("HPEXPIRETIME", "hash", "FIELDS", 2, 0, 1)] * has_field_expiry
    requests = [(command, f"{kind} {name}", *rest) for name in SAMPLES for command, kind, *rest in reads]
    return {request: digest(request[0], reply) for request, reply in zip(requests, run(server, requests), strict=True)}


def digest(command, reply):
    if command == "HGETALL":
        reply = sorted(zip(reply[::2], reply[1::2], strict=True))
    return hashlib.sha256(repr(sorted(reply) if command == "SMEMBERS" else reply).encode()).digest()


def synchronize(replica, primary, port=None):
    replica.call("REPLICAOF", HOST, port or primary.port)
    wait_until(lambda: info(replica, "replication")["master_link_status"] == "up", 60, "it has synchronized")


@contextlib.contextmanager
def writing_for(name, source):
    """Tell a node the reader of its files and payloads. Other servers refuse the setting."""
    source.call("CONFIG", "SET", "rdb-short-back-lengths", "yes" if name in NEWER_SERVERS else "no")
    yield
    source.call("CONFIG", "SET", "rdb-short-back-lengths", "no")


def by_dump(source, target, name):
    keys = source.call("KEYS", "*")
    payloads = dict(zip(keys, run(source, [("DUMP", key) for key in keys]), strict=True))
    # Only streams need the setting.
    streams = [key for key in keys if key.startswith(b"stream")]
    with writing_for(name, source):
        payloads.update(zip(streams, run(source, [("DUMP", key) for key in streams]), strict=True))
    run(target, [("RESTORE", key, 0, payload) for key, payload in payloads.items()])


def by_migrate(source, target, name):
    assert source.call("MIGRATE", HOST, target.port, "", 0, 60_000, "COPY", "KEYS", *source.call("KEYS", "*")) == b"OK"


def by_restore(source, target, name):
    source.call("SAVE")
    result = CliRunner().invoke(group, ["restore", str(source.directory / "dump.rdb"), f"{HOST}:{target.port}"])
    assert result.exit_code == 0, result.output


def by_file(source, target, name):
    with writing_for(name, source):
        source.call("SAVE")
    shutil.copy(source.directory / "dump.rdb", target.directory)
    assert target.call("DEBUG", "RELOAD", "NOSAVE") == b"OK"


def by_replication(source, target, name):
    synchronize(target, source)
    target.call("REPLICAOF", "NO", "ONE")


@pytest.mark.release
@pytest.mark.parametrize(("name", "limits"), [("valkey", "default"), ("redis-8", "packed"), ("redis-7.0", "packed")])
def test_each_size_moves_both_ways(name, limits, tmp_path):
    options = ("--enable-debug-command", "yes", *(PACKED if limits == "packed" else ()))
    has_field_expiry = name not in ("valkey", "redis-7.0")
    with start("trivet", tmp_path / "node", *options) as node, start(name, tmp_path / "other", *options) as other:
        for source, target in ((node, other), (other, node)):
            run(source, [("FLUSHALL",), *writes(has_field_expiry)])
            expected = contents(source, has_field_expiry)
            for move in (by_restore, by_dump, by_migrate, by_file, by_replication):
                target.call("FLUSHALL")
                move(source, target, name)
                assert contents(target, has_field_expiry) == expected, (move.__name__, source is node)


def test_replicas_of_both_kinds_get_a_snapshot_and_a_restored_stream(tmp_path):
    with contextlib.ExitStack() as stack:
        names = ("trivet", "valkey", "redis-7.4", "redis-8")
        node, *replicas = (stack.enter_context(start(name, tmp_path / name)) for name in names)
        node.call("XADD", "s", 1, "f", DISPUTED)
        node.call("XGROUP", "CREATE", "s", "g", 0)
        node.call("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
        node.call("CONFIG", "SET", "repl-diskless-sync-delay", 600)
        for replica in replicas:
            replica.call("REPLICAOF", HOST, node.port)
        wait_until(lambda: info(node, "replication")["connected_slaves"] == "3", 30, "all wait for a snapshot")
        with plain_client(replicas[-1].port) as client:
            # The node can ask without the password.
            client.execute_command("CONFIG", "SET", "requirepass", "secret")
            node.call("CONFIG", "SET", "repl-diskless-sync-delay", 0)
            wait_until(lambda: node.call("INFO", "replication").count(b"state=online") == 3, 30, "all have it")
            client.execute_command("CONFIG", "SET", "requirepass", "")
        assert run(node, [("RESTORE", "t", 10**7, node.call("DUMP", "s")), ("WAIT", 3, 30_000)]) == [b"OK", 3]
        reads = [("XRANGE", "s", "-", "+"), ("XRANGE", "t", "-", "+"), ("XPENDING", "t", "g"), ("PEXPIRETIME", "t")]
        assert [run(replica, reads) for replica in replicas] == [run(node, reads)] * 3


@pytest.mark.parametrize(("on_node", "on_replica"), [("no", "yes"), ("yes", "no")])
def test_a_replica_is_asked_by_tls_only_if_it_came_by_tls(on_node, on_replica, tmp_path):
    files, tls_port = Certificates(tmp_path / "tls"), free_port()
    with (
        start("trivet", tmp_path / "node", *files.options(tls_port), "--tls-replication", on_node) as node,
        start("redis-8", tmp_path / "other", *files.options(free_port()), "--tls-replication", on_replica) as replica,
    ):
        node.call("XADD", "s", 1, "f", DISPUTED)
        synchronize(replica, node, tls_port if on_replica == "yes" else node.port)
        assert replica.call("XRANGE", "s", "-", "+") == [[b"1-0", [b"f", DISPUTED]]]


def test_a_replica_that_cannot_be_asked_is_served_with_a_warning(tmp_path):
    hidden = ("--replica-announce-port", str(free_port()))
    with start("trivet", tmp_path / "node") as node, start("redis-8", tmp_path / "other", *hidden) as replica:
        synchronize(replica, node)
        assert "set rdb-short-back-lengths to yes" in node.log()
        replica.call("REPLICAOF", "NO", "ONE")
        node.call("XADD", "s", 1, "f", DISPUTED)
        node.call("CONFIG", "SET", "rdb-short-back-lengths", "yes")
        synchronize(replica, node)
        assert replica.call("XRANGE", "s", "-", "+") == [[b"1-0", [b"f", DISPUTED]]]


@pytest.mark.parametrize("name", NEWER_SERVERS)
def test_migrate_needs_no_further_permission_to_ask(name, tmp_path):
    with start("trivet", tmp_path / "node") as node, start(name, tmp_path / "other") as target:
        target.call("ACL", "SETUSER", "mover", "on", ">secret", "~*", "+select", "+restore")
        node.call("XADD", "s", 1, "f", DISPUTED)
        assert node.call("MIGRATE", HOST, target.port, "s", 0, 30_000, "AUTH2", "mover", "secret") == b"OK"
        assert target.call("XRANGE", "s", "-", "+") == [[b"1-0", [b"f", DISPUTED]]]
