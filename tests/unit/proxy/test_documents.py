"""JSON and search behind a tunnel: reads are repeated, writes run once, and a cursor never skips rows."""

import pytest

from tests.support.tunnels import NO_RECEIPTS, UNKNOWN, Scene, lose_reply
from trivet_node.server.search import upkeep

OFFERS = pytest.mark.parametrize("errors", [{}, NO_RECEIPTS], ids=["receipts", "no receipts"])


def client_with_documents(scene):
    client = scene.connect()
    client.send("FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC SORTABLE")
    client.send(";".join(f"JSON.SET d{number} $ '{{\"n\":{number}}}'" for number in range(4)))
    return client


def open_cursor(client):
    (((_, row), cursor),) = client.send("FT.AGGREGATE i * SORTBY 1 @n WITHCURSOR COUNT 1")
    assert row == [b"n", b"0"]
    return f"FT.CURSOR READ i {cursor}"


@OFFERS
@pytest.mark.parametrize(
    ("read", "reply"),
    [
        ("JSON.GET d1 $.n", b"[1]"),
        ("json.mget d1 d2 .n", [b"1", b"2"]),
        ("FT.SEARCH i '@n:[3 3]' NOCONTENT", [1, b"d3"]),
        ("FT.AGGREGATE i * GROUPBY 0 REDUCE COUNT 0 AS c", [1, [b"c", b"4"]]),
    ],
)
def test_a_read_is_repeated(errors, read, reply):
    client = client_with_documents(Scene(errors=errors))
    lose_reply(client, read)
    assert client.read() == [reply]


@OFFERS
@pytest.mark.parametrize(
    ("write", "reply"),
    [("JSON.NUMINCRBY d1 $.n 5", b"[6]"), ("FT.CREATE j SCHEMA t TAG", b"OK"), ("FT.DROPINDEX i DD", b"OK")],
)
def test_a_write_runs_once(errors, write, reply):
    client = client_with_documents(Scene(errors=errors))
    lose_reply(client, write)
    assert client.read() == [UNKNOWN if errors else reply]


@OFFERS
def test_a_lost_read_of_a_cursor_is_an_error(errors):
    scene = Scene(errors=errors)
    client = client_with_documents(scene)
    read = open_cursor(client)
    scene.break_links()
    assert client.send(read)[0][0][1] == [b"n", b"1"]
    lose_reply(client, read)
    assert client.read() == [UNKNOWN]


def test_a_cursor_ends_with_its_primary():
    scene = Scene()
    scene.add_replica()
    client = client_with_documents(scene)
    read = open_cursor(client)
    scene.fail_over()
    scene.recover()
    assert open_cursor(client) != read
    assert client.send(read)[0].startswith("Cursor not found")


@pytest.mark.interpreted
def test_a_search_waits_for_its_index_beyond_the_hold_timeout_and_delays_nobody(monkeypatch):
    scene = Scene()
    client, other = client_with_documents(scene), scene.connect()
    monkeypatch.setattr(upkeep, "catch_up", lambda *_: False)
    monkeypatch.setattr(upkeep, "is_complete", lambda *_: False)
    assert client.send("FT.SEARCH i * LIMIT 0 0 TIMEOUT 0") == []
    scene.break_links()
    for count in range(1, 41):
        scene.wait(1000)
        assert (other.send("INCR count"), client.read()) == ([count], [])
    monkeypatch.undo()
    scene.wait(100)
    assert client.read() == [[4]]
