"""The first reads of a client need no session, and all that follows them has one."""

import hashlib

import pytest

from tests.support.tunnels import NO_BOOKMARKS, Scene, lose_reply
from trivet_node.clients.client import CLOSING
from trivet_proxy.machine.session import FIRST_READS_MAX


def replicated():
    scene = Scene()
    scene.add_replica()
    return scene


def sessions(scene):
    return len(scene.node.server.sessions)


@pytest.mark.parametrize("login", [[], ["AUTH ann pw", "SELECT 1"]])
def test_a_short_lived_reader_adds_nothing_to_the_stream(login):
    scene = replicated()
    scene.node.run("ACL SETUSER ann on >pw ~* +@all")
    offset = scene.node.server.replication.history.offset
    client = scene.connect()
    replies = [client.send(lines) for lines in [*login, "GET k", "TTL k"]]
    client.tunnel.client_left()
    scene.settle()
    assert (replies[-2:], scene.node.server.replication.history.offset) == ([[None], [-2]], offset)


@pytest.mark.parametrize("writes", ["INCR n", "GET n;INCR n", "MULTI;GET n;INCR n;EXEC"])
@pytest.mark.parametrize("is_read_answered", [False, True])
def test_a_write_after_first_reads_runs_once_across_a_failover(writes, is_read_answered):
    scene = replicated()
    client = scene.connect()
    client.send("GET n")
    client.write("GET n")
    if is_read_answered:
        scene.settle()
    client.write(writes)
    while not client.tunnel.session.id:
        client.exchange()
    client.link.send(b"".join(client.tunnel.link.output))
    assert scene.node.run("GET n") == b"1"
    scene.fail_over()
    scene.recover()
    replies = client.read()
    assert (replies[0], replies[-1] in (1, [None, 1]), scene.node.run("GET n")) == (None, True, b"1")


def test_a_first_read_is_repeated_on_the_successor():
    scene = replicated()
    client = scene.connect()
    client.send("GET n")
    scene.node.run("INCR n")
    lose_reply(client, "GET n")
    scene.fail_over()
    scene.recover()
    assert client.read() == [b"1"]


def test_a_first_read_outlasts_a_primary_that_does_not_serve():
    scene = Scene()
    held = scene.node.server.held_replies
    held.switch_on(0, 0)
    held.suspend("No sentinel has answered")
    client = scene.connect()
    client.write("GET n")
    for _ in range(20):
        scene.wait(100)
        if client.link is not None and client.link.client.flags & CLOSING:
            scene.break_links()
    held.switch_off()
    scene.wait(100)
    assert client.read() == [None]


def test_a_reader_that_stays_gets_a_session_and_its_requests_overlap():
    scene = Scene()
    client = scene.connect()
    for _ in range(FIRST_READS_MAX):
        client.send("GET k")
    assert sessions(scene) == 0
    client.send("GET k")
    client.write("GET k")
    client.write("GET k")
    assert (sessions(scene), len(client.tunnel.link.in_flight)) == (1, 2)


@pytest.mark.parametrize(
    ("errors", "lines"),
    [({}, "PING"), ({}, "GET k;GET k"), ({}, "XREAD BLOCK 0 STREAMS s $"), ({}, "WATCH k"), (NO_BOOKMARKS, "GET k")],
)
def test_other_requests_without_writes_get_a_session(errors, lines):
    scene = Scene(errors=errors)
    scene.connect().send(lines)
    assert sessions(scene) == 1


def test_a_script_that_only_reads_reaches_the_replica():
    scene = replicated()
    scene.connect().send("EVAL_RO 'return 1' 0")
    scene.fail_over()
    assert scene.node.call("EVALSHA_RO", hashlib.sha1(b"return 1").hexdigest(), 0) == 1


def test_only_a_reply_without_an_error_admits_a_reader():
    scene = Scene()
    scene.node.run("CONFIG SET requirepass pw")
    refused = scene.connect()
    assert [refused.send(lines)[0].split()[0] for lines in ("GET k", "GET")] == ["NOAUTH", "ERR"]
    scene.node.run("CONFIG SET requirepass ''")
    served = scene.connect()
    served.send("GET k")
    assert (refused.tunnel.state.is_admitted, served.tunnel.state.is_admitted) == (False, True)
