"""When the proxy shuts down, each request that has run gets its reply, and no other runs."""

import pytest

from tests.support.tunnels import NO_RECEIPTS, UNKNOWN, Scene, encoded
from trivet_proxy.machine.draining import COLLECTING_MAX_MS, QUIET_MS, SETTLING_MAX_MS, SETTLING_MIN_MS, has_settled

TICK_MS = 20


def settle(client):
    client.tunnel.proxy.stopping_since_ms = client.tunnel.proxy.now_ms
    client.tunnel.settle()


def shut_down(client):
    settle(client)
    client.tunnel.shut_down()


def until_closed(scene, client, each_tick=lambda: None):
    replies = []
    for _ in range(200):
        scene.wait(TICK_MS)
        replies += client.read()
        if client.tunnel.is_closed:
            return replies
        each_tick()
    raise AssertionError(replies)


def test_a_request_in_flight_gets_its_reply_and_the_next_does_not_run():
    scene = Scene()
    client = scene.connect()
    client.send("PING")
    client.write("INCR n")
    shut_down(client)
    while not (replies := client.read()):
        scene.wait(TICK_MS)
    client.write("INCR n")
    assert (replies + until_closed(scene, client), scene.node.run("GET n")) == ([1], b"1")
    assert (scene.proxy.timed, scene.node.first.info("receipts")["receipt_sessions"]) == ({}, "0")


def test_a_pipeline_that_arrives_in_parts_runs_whole():
    scene = Scene()
    client = scene.connect()
    pipeline = encoded("INCR n") * 3
    client.tunnel.from_client(pipeline[:30])
    shut_down(client)
    scene.wait(2 * QUIET_MS)
    client.tunnel.from_client(pipeline[30:])
    assert until_closed(scene, client) == [1, 2, 3]


def test_a_client_that_is_never_quiet_gets_the_replies_of_all_that_has_run():
    scene = Scene()
    client = scene.connect()
    shut_down(client)
    replies = until_closed(scene, client, lambda: client.write("INCR n"))
    assert replies == list(range(1, int(scene.node.run("GET n")) + 1))
    assert len(replies) <= COLLECTING_MAX_MS // TICK_MS


@pytest.mark.parametrize("push_at_ms", range(0, 300, TICK_MS))
def test_an_element_reaches_its_worker_or_stays_in_the_list(push_at_ms):
    scene = Scene()
    worker = scene.connect()
    worker.send("BRPOP l 0")
    shut_down(worker)
    replies = []
    for now_ms in range(0, 500, TICK_MS):
        if now_ms == push_at_ms:
            scene.node.run("LPUSH l job")
        scene.proxy.now_ms += TICK_MS
        worker.tunnel.tick()
        replies += worker.read()
    assert worker.tunnel.is_closed
    assert [reply[1] for reply in replies] + scene.node.run("LRANGE l 0 -1") == [b"job"]


def test_without_receipts_a_blocked_request_waits_for_its_reply():
    scene = Scene(errors=NO_RECEIPTS)
    worker = scene.connect()
    worker.send("BRPOP l 1")
    shut_down(worker)
    assert until_closed(scene, worker) == [None]


def test_a_request_in_doubt_gets_its_receipt_from_the_next_primary():
    scene = Scene()
    scene.add_replica()
    client = scene.connect()
    client.send("PING")
    client.write("INCR n")
    client.link.send(b"".join(client.tunnel.link.output))
    scene.fail_over()
    shut_down(client)
    for _ in range(50):
        scene.wait(TICK_MS)
    scene.recover()
    assert until_closed(scene, client) == [1]


def test_a_blocked_request_inside_a_pipeline_times_out_early():
    scene = Scene()
    client = scene.connect()
    assert client.send("INCR n;BRPOP l 30;INCR n") == [1]
    shut_down(client)
    assert until_closed(scene, client) == [None, 2]


def test_while_the_proxy_settles_workers_finish_their_jobs_and_get_no_new_ones():
    scene = Scene()
    busy, blocked, producer = scene.connect(), scene.connect(), scene.connect()
    assert producer.send("LPUSH l first") + busy.send("BRPOP l 0") + blocked.send("BRPOP l 0") == [1, [b"l", b"first"]]
    for client in scene.clients:
        settle(client)
    scene.wait(QUIET_MS)
    assert busy.send("SET result 1") + busy.send("BRPOP l 0") + producer.send("LPUSH l second") == [b"OK", 1]
    for client in scene.clients:
        client.tunnel.shut_down()
    assert [until_closed(scene, client) for client in scene.clients] == [[], [], []]
    assert scene.node.run("LRANGE l 0 -1") == [b"second"]


@pytest.mark.parametrize(("is_busy", "expected_ms"), [(False, SETTLING_MIN_MS), (True, SETTLING_MAX_MS)])
def test_settling_ends_in_a_quiet_moment_or_at_its_limit(is_busy, expected_ms):
    scene = Scene()
    client = scene.connect()
    settle(client)
    while not has_settled(scene.proxy):
        if is_busy:
            client.send("PING")
        scene.wait(TICK_MS)
    assert scene.proxy.now_ms == expected_ms


@pytest.mark.parametrize(("request_", "replies"), [("INCR n", [UNKNOWN]), ("GET n", [])])
def test_at_the_end_of_the_shutdown_a_write_in_doubt_gets_an_error(request_, replies):
    scene = Scene()
    client = scene.connect()
    client.send("PING")
    client.write(request_)
    scene.interrupt()
    client.tunnel.end()
    assert (client.read(), client.tunnel.is_closed) == (replies, True)
