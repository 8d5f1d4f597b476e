"""The order in which clients get their links after a break."""

from tests.support.tunnels import Scene, encoded
from trivet_proxy.machine.tunnel import Tunnel
from trivet_proxy.shell.wanted import ACTIVE, BLOCKED, LISTENING, WantedLinks, line_of


def line_after_a_break(earlier, waiting=""):
    scene = Scene()
    client = scene.connect()
    client.tunnel.from_client(encoded(earlier))
    scene.settle()
    client.tunnel.broken()
    if waiting:
        client.tunnel.from_client(encoded(waiting))
    return line_of(client.tunnel)


def test_the_line_depends_on_what_the_client_waits_for():
    assert line_after_a_break("BLPOP jobs 0") == BLOCKED
    assert line_after_a_break("SUBSCRIBE news") == LISTENING
    assert line_after_a_break("WATCH key") == LISTENING
    assert line_after_a_break("PING", "INCR count") == ACTIVE
    assert line_after_a_break("PING", "XREAD STREAMS events 0") == ACTIVE


def test_a_new_client_is_active():
    tunnel = Tunnel(Scene().proxy, "client", False)
    tunnel.from_client(encoded("GET key"))
    assert line_of(tunnel) == ACTIVE


def crowded(*lines):
    wanted = WantedLinks()
    for line in lines:
        for number in range(1000):
            wanted.add(line, (line, number))
    return wanted


def test_an_active_client_overtakes_a_crowd():
    wanted = crowded(BLOCKED, LISTENING)
    for _ in range(10):
        wanted.add(ACTIVE, "active")
        assert any(wanted.take() == "active" for _ in range(3))


def test_no_line_starves_and_each_keeps_its_order():
    wanted = crowded(ACTIVE, LISTENING, BLOCKED)
    taken = [wanted.take() for _ in range(70)]
    for line, count in ((ACTIVE, 40), (LISTENING, 20), (BLOCKED, 10)):
        assert [number for each, number in taken if each == line] == list(range(count))
    assert len(wanted) == 3000 - 70
