"""The limits of a tunnel, and clients that leave."""

import pytest

from tests.support.tunnels import UNKNOWN, Scene, encoded
from trivet_proxy.machine.state import UNAUTHENTICATED_MAX_BYTES
from trivet_proxy.machine.tunnel import AT_ONCE_MS, ENDING_MS, QUICK_LINK_MS, QUIET_MS


def has_not_run(reply):
    return reply.endswith("The request has not run.")


@pytest.mark.parametrize("is_frozen", [False, True])
def test_held_requests_fail_after_the_hold_timeout(is_frozen):
    scene = Scene()
    scene.is_frozen = is_frozen
    if not is_frozen:
        scene.proxy.primary = None
    client = scene.connect()
    client.send("INCR n;GET n")
    scene.wait(scene.proxy.hold_timeout_ms - 1)
    assert client.read() == []
    scene.wait(1)
    assert [reply.split()[0] for reply in client.read()] == ["MASTERDOWN"] * 2
    assert (scene.proxy.clients, scene.proxy.held, scene.proxy.timed) == (0, set(), {})


def test_a_write_in_doubt_gets_an_error_that_says_so_after_the_hold_timeout():
    scene = Scene()
    client = scene.connect()
    client.send("PING")
    client.write("INCR n")
    scene.proxy.primary = None
    scene.break_links()
    scene.wait(scene.proxy.hold_timeout_ms)
    assert (client.read(), client.tunnel.is_closed, scene.proxy.unknown_outcomes) == ([UNKNOWN], True, 1)


def test_too_many_requests_get_errors_after_the_earlier_replies():
    scene = Scene()
    scene.proxy.requests_max_bytes = 1000
    client = scene.connect()
    client.send("PING")
    client.write("INCR n")
    assert client.send(f"INCR n;SET k {'x' * 1000}") == [1]
    scene.wait(QUIET_MS)
    errors = client.read()
    assert [has_not_run(error) and "client-query-buffer-limit" in error for error in errors] == [True] * 2
    assert (client.tunnel.is_closed, scene.node.run("MGET n k")) == (True, [b"1", None])


def test_the_errors_for_many_small_requests_take_little_memory():
    scene = Scene()
    scene.proxy.primary, scene.proxy.requests_max_bytes = None, 200_000
    client = scene.connect()
    client.tunnel.from_client(encoded("PING") * 20_000)
    scene.wait(QUIET_MS)
    errors = client.read()
    assert (len(errors), has_not_run(errors[-1]), client.tunnel.is_closed) == (10_000, True, True)


def test_a_client_must_log_in_before_a_large_request():
    scene = Scene()
    scene.node.run("CONFIG SET requirepass pw")
    request = encoded(f"SET k {'x' * 2 * UNAUTHENTICATED_MAX_BYTES}")
    stranger, user = scene.connect(), scene.connect()
    user.send("AUTH pw")
    for client in (stranger, user):
        client.tunnel.from_client(request[:-10])
    assert (stranger.tunnel.reads_client(), user.tunnel.reads_client()) == (False, True)
    scene.settle()
    scene.wait(QUIET_MS)
    assert stranger.read() == ["ERR Protocol error: unauthenticated bulk length"]
    user.tunnel.from_client(request[-10:])
    assert user.read() == [b"OK"]


@pytest.mark.parametrize("was_broken", [False, True])
def test_a_client_that_closes_its_side_at_once_gets_its_replies(was_broken):
    scene = Scene()
    client = scene.connect()
    if was_broken:
        client.send("PING")
        scene.break_links()
        scene.wait(1000)
    client.write("INCR n;SELECT 1;INCR n")
    client.tunnel.client_left()
    assert (client.read(), client.tunnel.is_closed) == ([1, b"OK", 1], True)
    assert scene.node.first.info("receipts")["receipt_sessions"] == "0"


@pytest.mark.parametrize(("before_ms", "after_ms"), [(AT_ONCE_MS, 0), (0, QUICK_LINK_MS)])
def test_a_held_request_is_never_sent_after_its_client_has_left(before_ms, after_ms):
    scene = Scene()
    scene.is_frozen = True
    client = scene.connect()
    client.send("INCR n")
    scene.wait(before_ms)
    client.tunnel.client_left()
    scene.proxy.now_ms += after_ms
    scene.is_frozen = False
    assert [has_not_run(reply) for reply in client.read()] == [True]
    assert scene.node.run("GET n") is None


def test_held_unauthenticated_are_read_on_and_share_one_buffer_limit():
    scene = Scene()
    scene.is_frozen, scene.proxy.requests_max_bytes = True, 7 * UNAUTHENTICATED_MAX_BYTES // 2
    request = encoded(f"LPUSH l {'x' * 2 * UNAUTHENTICATED_MAX_BYTES}")
    first, second = scene.connect(), scene.connect()
    for client in (first, second):
        client.tunnel.from_client(request[: UNAUTHENTICATED_MAX_BYTES + 1000])
    scene.wait(AT_ONCE_MS)
    for client in (first, second):
        assert client.tunnel.reads_client()
        client.tunnel.from_client(request[UNAUTHENTICATED_MAX_BYTES + 1000 :])
    scene.wait(QUIET_MS)
    assert "client-query-buffer-limit" in second.read()[0]
    scene.is_frozen = False
    assert (first.read(), scene.proxy.held_unauthenticated) == ([1], {})


def test_a_break_ends_the_requests_of_a_client_that_has_left():
    scene = Scene()
    client = scene.connect()
    client.write("INCR n")
    client.tunnel.client_left()
    client.tunnel.broken()
    assert [has_not_run(reply) for reply in client.read()] == [True]
    assert scene.node.run("GET n") is None


def test_a_client_that_has_given_up_gets_only_the_replies_in_flight():
    scene = Scene()
    client = scene.connect()
    client.send("PING")
    scene.is_frozen = True
    client.send("INCR n;SELECT 0;INCR n")
    scene.wait(ENDING_MS)
    client.tunnel.client_left()
    scene.is_frozen = False
    first, *others = client.read()
    assert (first, [has_not_run(reply) for reply in others], scene.node.run("GET n")) == (1, [True, True], b"1")


def test_the_proxy_does_not_wait_for_ever_for_a_client_that_has_left():
    scene = Scene()
    client = scene.connect()
    client.send("PING")
    scene.is_frozen = True
    client.send("INCR n")
    client.tunnel.client_left()
    scene.wait(ENDING_MS)
    assert (client.read(), scene.proxy.clients, scene.proxy.timed) == ([UNKNOWN], 0, {})


def test_a_blocked_client_that_leaves_takes_no_element():
    scene = Scene()
    client = scene.connect()
    client.send("BLPOP l 0")
    client.tunnel.client_left()
    scene.settle()
    scene.node.run("RPUSH l a")
    assert scene.node.run("LLEN l") == 1


@pytest.mark.parametrize(
    ("request_", "runs"),
    [
        ("XREAD STREAMS s 0", True),
        ("XREAD BLOCK 10 STREAMS s 0", True),
        ("XREADGROUP GROUP g c STREAMS s >", True),
        ("WAIT 0 0", True),
        ("XREADGROUP GROUP g c block 0 STREAMS s >", False),
        ("BLPOP l 0", False),
    ],
)
def test_after_a_half_close_only_a_command_that_waits_to_take_an_element_stops_the_requests(request_, runs):
    scene = Scene()
    scene.node.first.run_all("XADD s 1 a b\r\nXGROUP CREATE s g 0")
    client = scene.connect()
    client.write(f"INCR n;{request_}")
    client.tunnel.client_left()
    assert [isinstance(reply, str) and has_not_run(reply) for reply in client.read()] == [not runs] * 2
    assert (client.tunnel.is_closed, scene.node.run("GET n")) == (True, b"1" if runs else None)
