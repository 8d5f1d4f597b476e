"""What the clients of a proxy send to a primary that is frozen or cannot serve."""

import pytest

from tests.support.tunnels import NO_RECEIPTS, UNKNOWN, Scene


def frozen_scene(errors, earlier="GET n"):
    """Return a scene in which one client has waited for a second, that client, and an idle one."""
    scene = Scene(errors=errors)
    early, late = scene.connect(), scene.connect()
    early.send("GET n")
    late.send(earlier)
    scene.is_frozen = True
    early.send("INCR other")
    scene.wait(1000)
    return scene, early, late


@pytest.mark.parametrize(("request_lines", "reply"), [("INCR n", 1), ("MULTI;INCR n;EXEC", [1])])
def test_a_write_waits_unsent_for_the_successor_of_a_silent_primary(request_lines, reply):
    scene, early, late = frozen_scene(NO_RECEIPTS)
    assert late.send(request_lines) == []
    scene.interrupt()
    scene.settle()
    scene.is_frozen = False
    scene.recover()
    assert (early.read(), late.read()[-1]) == ([UNKNOWN], reply)


@pytest.mark.parametrize("errors", [{}, NO_RECEIPTS, {b"PING": b"-BUSY script\r\n"}, {b"PING": b"-NOPERM ping\r\n"}])
@pytest.mark.parametrize(("earlier", "later", "reply"), [("GET n", "INCR n", 1), ("MULTI;INCR n", "EXEC", [1])])
def test_a_primary_that_was_only_slow_runs_each_request_once(errors, earlier, later, reply):
    scene, early, late = frozen_scene(errors, earlier)
    link = late.tunnel.link
    late.send(later)
    scene.is_frozen = False
    assert (early.read(), late.read(), late.tunnel.link) == ([1], [reply], link)


def test_a_write_behind_late_reads_waits_only_for_the_first_bytes_of_the_primary():
    scene = Scene(errors=NO_RECEIPTS)
    client = scene.connect()
    client.send("GET n")
    scene.is_frozen = True
    client.send("GET n;GET n")
    scene.wait(1000)
    client.send("INCR n")
    assert client.tunnel.unsent
    client.tunnel.from_primary(b"$")
    assert not client.tunnel.unsent


def test_held_clients_share_their_attempts_and_return_together():
    scene = Scene(errors={b"RECEIPTS": b"-LOADING the dataset\r\n"})
    clients = [scene.connect() for _ in range(50)]
    for client in clients:
        client.write("INCR n")
    for _ in range(50):
        scene.wait(20)
    assert sum(client.tunnel.hold.failures for client in clients) <= 2 * len(clients) + 50
    scene.errors.clear()
    scene.wait(100)
    scene.wait(20)
    assert sorted(client.read() for client in clients) == [[number] for number in range(1, 51)]


@pytest.mark.parametrize("errors", [{}, NO_RECEIPTS])
@pytest.mark.parametrize("breaks", [4, 5])
def test_a_read_that_breaks_its_link_gets_five_attempts(errors, breaks):
    scene = Scene(errors=errors)
    client = scene.connect()
    client.write("EXISTS n")
    for _ in range(breaks):
        while not client.tunnel.has_request_in_flight():
            client.exchange()
        scene.break_links()
    error = "ERR The primary closes the connection at this request. The request has changed nothing."
    assert client.read() == [error if breaks == 5 else 0]
