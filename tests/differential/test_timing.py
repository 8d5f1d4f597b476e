"""Replies that depend on the order of events in a real process. Each test runs with Trivet and with redis-server."""

import socket

import pytest

from tests.support.processes import HOST, read_replies, wait_until
from tests.support.servers import caught_up, info, replicate, running_servers

pytestmark = pytest.mark.long


@pytest.fixture(params=["trivet", "redis"])
def server(request, tmp_path):
    with running_servers(tmp_path, request.param, options=("--enable-debug-command", "yes")) as (started,):
        yield started


@pytest.fixture
def connection(server):
    with socket.create_connection(server.address, 20) as opened:
        yield opened


def run(connection, *lines):
    connection.sendall("".join(f"{line}\r\n" for line in lines).encode())
    return read_replies(connection, len(lines))


def block(server, connection, line):
    connection.sendall(f"{line}\r\n".encode())
    wait_until(lambda: info(server, "clients")["blocked_clients"] == "1", 20, "it is blocked")


def test_keys_of_a_script_are_tracked_only_if_it_reads(server, connection):
    run(connection, "HELLO 3", "CLIENT TRACKING ON", "EVAL_RO 'return 1' 2 a b")
    assert info(server, "stats")["tracking_total_keys"] == "0"
    run(connection, """EVAL_RO 'return redis.call("GET", KEYS[1])' 2 a b""")
    assert info(server, "stats")["tracking_total_keys"] == "2"


@pytest.mark.parametrize(("option", "pushes"), [("", [[b"invalidate", [b"dst"]]]), ("NOLOOP", [])])
def test_the_reply_of_a_blocked_command_precedes_its_invalidation(server, connection, option, pushes):
    run(connection, "HELLO 3", f"CLIENT TRACKING ON {option}", "LRANGE dst 0 -1")
    block(server, connection, "BLMOVE src dst LEFT LEFT 0")
    server.call("RPUSH", "src", "x")
    connection.sendall(b"PING\r\n")
    assert read_replies(connection, 2 + len(pushes)) == [b"x", *pushes, b"PONG"]


def test_a_key_that_expires_in_its_transaction_unblocks_nobody(server, connection):
    block(server, connection, "BRPOP k 0")
    with socket.create_connection(server.address, 20) as writer:
        run(writer, "MULTI", "RPUSH k expired", "PEXPIRE k 100", "DEBUG SLEEP 0.2", "EXEC")
    server.call("RPUSH", "k", "fresh")
    assert read_replies(connection, 1) == [[b"k", b"fresh"]]


def test_config_set_names_the_setting_that_failed(server):
    with socket.create_server((HOST, 0)) as taken:
        error = server.call("CONFIG", "SET", "maxmemory", "1gb", "port", taken.getsockname()[1])
    assert "(possibly related to argument 'port') - Unable to listen on this port" in str(error)
    assert server.call("CONFIG", "GET", "maxmemory") == [b"maxmemory", b"0"]


def test_a_paused_replica_has_read_more_than_it_has_applied(server, tmp_path):
    def unapplied():
        fields = info(server)
        return int(fields["slave_read_repl_offset"]) - int(fields["slave_repl_offset"])

    with running_servers(tmp_path, "trivet", options=("--repl-ping-replica-period", "600")) as (primary,):
        replicate(server, primary.port)
        primary.call("SET", "k", "a")
        wait_until(lambda: caught_up(primary, server), 20, "it has the first write")
        server.call("CLIENT", "PAUSE", 60_000, "WRITE")
        primary.call("SET", "k", "b")
        wait_until(lambda: unapplied() == 27, 20, "it has read the second")
        server.call("CLIENT", "UNPAUSE")
        wait_until(lambda: unapplied() == 0, 20, "it has applied it")


@pytest.mark.parametrize(("deletion", "count"), [(("UNLINK", "set"), "1"), (("FLUSHALL", "ASYNC"), "2")])
def test_a_lazily_freed_value_counts_once(server, deletion, count):
    server.call("SADD", "set", *range(10_000))
    server.call("SET", "k", "v", "EX", 1000)
    server.call(*deletion)
    wait_until(lambda: info(server, "memory")["lazyfree_pending_objects"] == "0", 20, "it is freed")
    assert info(server, "memory")["lazyfreed_objects"] == count
