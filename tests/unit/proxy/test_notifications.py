"""CLIENT MAINT_NOTIFICATIONS: the proxy tells a client that its reply is late."""

import pytest

from tests.support.tunnels import Scene
from trivet_proxy.machine.notifications import CHECK_MS, LATE_MS, RENEWAL_MS
from trivet_wire.bookmarks import DELAY, encode_bookmark

ON = "HELLO 3;CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type none"
BEGIN, END = b"FAILING_OVER", b"FAILED_OVER"


def names(frames):
    return [frame[0] if isinstance(frame, list) else frame for frame in frames]


def wait(scene, milliseconds):
    for _ in range(milliseconds // CHECK_MS):
        scene.wait(CHECK_MS)


def notified(scene):
    client = scene.connect()
    assert client.send(f"{ON};PING")[1:] == [b"OK", b"PONG"]
    return client


@pytest.mark.parametrize("is_frozen", [False, True])
def test_a_late_reply_is_announced_and_the_announcement_ends_before_it(is_frozen):
    scene = Scene()
    client, idle = notified(scene), notified(scene)
    scene.is_frozen = is_frozen
    if not is_frozen:
        scene.interrupt()
    client.send("INCR n")
    wait(scene, 2 * RENEWAL_MS)
    scene.is_frozen = False
    scene.recover()
    wait(scene, RENEWAL_MS)
    assert (names(client.read()), idle.read()) == ([BEGIN, END, BEGIN, END, 1], [])


@pytest.mark.parametrize(
    "requests", ["HELLO 3", f"{ON};CLIENT MAINT_NOTIFICATIONS OFF", f"{ON};HELLO 2", f"{ON};RESET"]
)
def test_other_clients_get_no_push(requests):
    scene = Scene()
    client = scene.connect()
    client.send(requests)
    scene.interrupt()
    client.send("INCR n")
    wait(scene, RENEWAL_MS)
    assert client.read() == []


def test_resp2_and_bad_words_get_errors():
    replies = Scene().connect().send("CLIENT MAINT_NOTIFICATIONS ON;CLIENT MAINT_NOTIFICATIONS")
    assert replies == ["ERR Maintenance notifications need RESP3: send HELLO 3 first", "ERR syntax error"]


@pytest.mark.parametrize(("timeout_s", "is_late"), [(0, False), (2, True)])
def test_a_blocked_request_is_late_only_after_its_timeout(timeout_s, is_late):
    scene = Scene()
    client = notified(scene)
    client.send(f"BLPOP l {timeout_s}")
    scene.is_frozen = True
    wait(scene, 2000)
    assert client.read() == []
    wait(scene, 500)
    assert names(client.read()) == [BEGIN] * is_late


@pytest.mark.parametrize("sign", ["break", "late reply", "sentinel"])
def test_a_blocked_client_is_kept_waiting_at_any_sign_of_trouble(sign):
    scene = Scene()
    worker, other = notified(scene), notified(scene)
    worker.send("BLPOP l 0")
    scene.is_frozen = True
    if sign == "break":
        scene.interrupt()
    elif sign == "late reply":
        other.send("INCR n")
    else:
        scene.proxy.note_silence(600)
    wait(scene, 1000)
    assert names(worker.read()) == [BEGIN]


def test_the_announcements_for_a_hung_primary_end_after_the_hold_timeout():
    scene = Scene()
    client = notified(scene)
    scene.is_frozen = True
    client.send("INCR n")
    wait(scene, scene.proxy.hold_timeout_ms)
    assert names(client.read())[-1] == END
    wait(scene, 2 * RENEWAL_MS)
    assert client.read() == []


@pytest.mark.parametrize(("password", "result"), [("pw", [END, b"OK", 1]), ("new", [END, "WRONGPASS"])])
def test_a_new_connection_gets_its_hello_in_advance(password, result):
    scene = Scene()
    scene.node.run("CONFIG SET requirepass pw")
    scene.connect().send("HELLO 3 AUTH default pw")
    scene.interrupt()
    client, stranger = scene.connect(), scene.connect()
    client.send("HELLO 3 AUTH default pw")
    stranger.send("HELLO 3 AUTH default guess")
    wait(scene, 500)
    assert (client.read()[0][b"proto"], stranger.read()) == (3, [])
    client.send("CLIENT MAINT_NOTIFICATIONS ON;INCR n")
    wait(scene, 250)
    assert names(client.read()) == [BEGIN]
    scene.node.run(f"CONFIG SET requirepass {password}")
    scene.recover()
    replies = [each.split()[0] if isinstance(each, str) else each for each in names(client.read())]
    assert (replies[: len(result)], client.tunnel.is_closed) == (result, password != "pw")


def test_after_an_announcement_a_long_blocked_request_keeps_its_client_waiting():
    scene = Scene()
    client = notified(scene)
    scene.interrupt()
    client.send("INCR n")
    wait(scene, RENEWAL_MS)
    scene.recover()
    assert names(client.read())[-1] == 1
    assert client.send("BLPOP l 400") == []
    for _ in range(3):
        wait(scene, 3000)
        assert names(client.read())[-1] == BEGIN
    scene.node.run("RPUSH l job")
    assert names(client.read()) == [END, b"l"]


def test_a_tick_announces_a_late_reply_and_then_leaves_all_clients_to_the_regular_check():
    scene = Scene()
    client, worker, idle = (notified(scene) for _ in range(3))
    worker.send("BLPOP l 0")
    scene.is_frozen = True
    client.send("INCR n")
    scene.wait(LATE_MS - 1, checks_all=False)
    assert client.read() == []
    scene.wait(1, checks_all=False)
    assert (names(client.read()), worker.read(), idle.read(), scene.proxy.expecting) == ([BEGIN], [], [], {})


@pytest.mark.parametrize("is_outage", [False, True])
def test_only_an_outage_hastens_the_reply_to_hello(is_outage):
    scene = Scene()
    notified(scene)
    scene.is_frozen = True
    if is_outage:
        scene.interrupt()
    client = scene.connect()
    client.send("HELLO 3")
    scene.wait(LATE_MS, checks_all=False)
    assert [reply[b"id"] for reply in client.read()] == [0] * is_outage


def test_a_blocked_client_is_kept_waiting_only_while_the_primary_reports_a_delay():
    scene = Scene()
    worker = notified(scene)
    worker.send("BLPOP l 10")
    wait(scene, 500)
    worker.tunnel.from_primary(encode_bookmark(DELAY, b""))
    scene.wait(20, checks_all=False)
    assert names(worker.read()) == [BEGIN]
    wait(scene, 3000)
    assert names(worker.read()) == [END]


@pytest.mark.parametrize(("line", "count"), [("INCR n", 1), ("GET n", 0), ("BLPOP l 0", 0)])
def test_a_client_that_gives_up_on_a_write_is_logged_and_counted(line, count):
    scene = Scene()
    client = scene.connect()
    client.send("PING")
    scene.is_frozen = True
    client.send(line)
    scene.wait(5000)
    client.tunnel.client_left()
    assert b"total_abandoned_writes:%d" % count in scene.proxy.info()
    assert sum("can run twice" in warning for warning in scene.proxy.warnings) == count
