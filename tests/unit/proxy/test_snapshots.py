"""A snapshot passes through a tunnel as it is, but no replica can attach through one."""

import pytest

from tests.support.tunnels import Scene, encoded

SNAPSHOT = [b"\n", b"+FULLRESYNC id 0\r\n$9\r\nRE", b"-DIS\xff\r\n"]


def transferring(before="PING", request="PSYNC ? -1"):
    client = Scene().connect()
    client.send(before)
    assert client.send("REPLCONF capa eof;REPLCONF rdb-only 1") == [b"OK", b"OK"]
    client.scene.errors[request.split()[0].encode()] = SNAPSHOT[0]
    client.write(request)
    client.scene.settle()
    return client


@pytest.mark.parametrize(("before", "request_"), [("PING", "SYNC"), ("SET a 1", "PSYNC ? -1")])
def test_the_bytes_pass_and_the_connection_ends_with_the_link(before, request_):
    client = transferring(before, request_)
    tunnel = client.tunnel
    tunnel.from_client(encoded("REPLCONF ACK 0;SET b 1"))
    for part in SNAPSHOT[1:]:
        tunnel.from_primary(part)
    assert (tunnel.link.output, tunnel.awaits_own_replies()) == ([], False)
    tunnel.broken()
    assert (b"".join(tunnel.to_client), tunnel.is_closed) == (b"".join(SNAPSHOT), True)
    assert client.scene.proxy.warnings == []


def test_a_failover_ends_the_transfer():
    client = transferring()
    client.scene.recover()
    assert (client.tunnel.to_client, client.tunnel.is_closed) == (SNAPSHOT[:1], True)


def test_a_client_that_leaves_ends_the_transfer():
    client = transferring()
    client.tunnel.client_left()
    client.scene.wait(200)
    assert (client.tunnel.to_client, client.tunnel.is_closed) == (SNAPSHOT[:1], True)


@pytest.mark.parametrize(
    "requests",
    [
        "SYNC",
        "REPLCONF capa eof;PSYNC ? -1",
        "REPLCONF rdb-only 1;REPLCONF rdb-only 0",
        "REPLCONF rdb-only 1 rdb-only 0",
        "REPLCONF rdb-only 1;RESET;SYNC",
        "REPLCONF rdb-only 1;PSYNC ? -1 FAILOVER",
        "REPLCONF rdb-only 1;PSYNC 0123 1",
        "REPLCONF rdb-only 1;WATCH a;SYNC",
        "REPLCONF listening-port 1",
        "REPLCONF record x",
    ],
)
def test_all_other_replication_is_refused(requests):
    assert "does not forward" in Scene().connect().send(requests)[-1]


def test_after_an_error_the_connection_goes_on():
    scene = Scene(errors={b"SYNC": b"-NOPERM no\r\n"})
    assert scene.connect().send("REPLCONF rdb-only 1;SYNC;INCR n") == [b"OK", "NOPERM no", 1]


def test_a_new_link_would_lack_the_options():
    scene = Scene()
    client = scene.connect()
    client.send("REPLCONF rdb-only 1")
    scene.break_links()
    assert client.tunnel.is_closed
