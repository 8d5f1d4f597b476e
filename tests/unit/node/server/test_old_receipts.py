"""A receipt ends after `receipts-max-age`: rule X14 of docs/specification/receipts.md."""

import pytest

from tests.support.receipts import UNKNOWN, opened, pass_time, resume
from tests.support.replication import ReplicationNode, synchronized

TOKEN = b"s3cret"


@pytest.fixture
def link():
    made = synchronized(ReplicationNode("b"), ReplicationNode("a", receipts_max_age=10, repl_timeout=1000))
    made.primary.call("SET", "token", TOKEN)
    return made


def have_token(link):
    link.pump()
    return [TOKEN in node.server.sessions.encode() for node in (link.primary, link.replica)]


def stay_idle(node, connection, session):
    pass


def read(node, connection, session):
    connection.run_all("RECEIPTS ACK 1\r\nGET other")


def write_without_acknowledging(node, connection, session):
    connection.run("INCR n")


def reconnect(node, connection, session):
    assert resume(node, session, 1, 1) == [1, []]


def disconnect_late(node, connection, session):
    if node.run("INCR seconds") == 8:
        node.disconnect(connection)


def acknowledge_between_pauses(node, connection, session):
    connection.run_all("RECEIPTS ACK 1")
    node.run("CLIENT PAUSE 10 WRITE")
    node.tick()


@pytest.mark.parametrize(
    "activity", [stay_idle, read, write_without_acknowledging, reconnect, disconnect_late, acknowledge_between_pauses]
)
def test_a_receipt_ends_whatever_its_session_does(link, activity):
    connection, session = opened(link.primary)
    connection.run("GETDEL token")
    for _ in range(10):
        assert have_token(link) == [True, True]
        activity(link.primary, connection, session)
        pass_time(link.primary, 1000)
    assert have_token(link) == [False, False]


def test_a_later_break_is_resolved_as_usual(link):
    connection, session = opened(link.primary)
    connection.run("GETDEL token")
    pass_time(link.primary, 9000)
    connection.run("INCR n")
    pass_time(link.primary, 1000)
    assert have_token(link) == [False, False]
    link.replica.run("REPLICAOF NO ONE")
    assert resume(link.replica, session, 1, 3) == [2, [b":1\r\n"]]


def test_a_reply_that_has_not_left_keeps_its_receipt(link):
    connection, _ = opened(link.primary)
    link.primary.engine.feed(connection.client, b"GETDEL token\r\n")
    pass_time(link.primary, 20_000)
    assert have_token(link) == [True, True]
    connection.read()
    link.primary.tick()
    assert have_token(link) == [False, False]


def test_the_client_gets_the_whole_time_after_a_pause(link):
    connection, session = opened(link.primary)
    connection.run("GETDEL token")
    link.primary.disconnect(connection)
    link.primary.run("CLIENT PAUSE 20000 WRITE")
    for milliseconds in (19_000, 9000):
        pass_time(link.primary, milliseconds)
        assert have_token(link) == [True, True]
    pass_time(link.primary, 1000)
    assert resume(link.primary, session, 0, 1) == UNKNOWN


@pytest.mark.long
def test_the_receipts_of_many_sessions_end(link):
    for _ in range(1200):
        opened(link.primary)[0].run("INCR n")
    pass_time(link.primary, 10_000)
    for _ in range(3):
        link.primary.tick()
    assert link.primary.server.sessions.receipt_bytes == 0
