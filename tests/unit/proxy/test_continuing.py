"""What a client has begun before a failover continues after it, or the client gets an error."""

import pytest

from tests.support.tunnels import NO_RECEIPTS, Scene


def replicated(**settings):
    scene = Scene(**settings)
    scene.add_replica()
    return scene


@pytest.mark.parametrize("before", ["PING", "MULTI", "MULTI;INCR n"])
@pytest.mark.parametrize(("change", "outcome"), [("SET other 1", [1]), ("SET k 1", None)])
def test_a_watch_continues(before, change, outcome):
    scene = replicated()
    client = scene.connect()
    client.send(f"WATCH k;{before}")
    scene.fail_over()
    scene.node.run(change)
    scene.recover()
    assert client.send("MULTI;INCR n;EXEC".removeprefix(before).strip(";"))[-1] == outcome


@pytest.mark.parametrize("errors", [{}, NO_RECEIPTS], ids=["backlog", "no bookmarks"])
def test_a_lost_watch_fails_one_transaction_with_an_error(errors):
    scene = replicated(errors=errors, repl_backlog_size=16384)
    client = scene.connect()
    client.send("WATCH k")
    scene.fail_over()
    scene.node.call("SET", "large", "x" * 20_000)
    scene.recover()
    assert client.send("MULTI;INCR n;EXEC")[-1].startswith("EXECABORT Transaction discarded because of: the proxy")
    assert client.send("WATCH k;MULTI;INCR n;EXEC")[-1] == [1]
    assert scene.proxy.lost_watches == 1


@pytest.mark.parametrize("errors", [{}, NO_RECEIPTS], ids=["backlog", "no bookmarks"])
def test_a_subscription_that_may_have_missed_messages_ends(errors):
    scene = replicated(errors=errors, repl_backlog_size=16384)
    client = scene.connect()
    client.send("SUBSCRIBE a")
    scene.fail_over()
    scene.node.call("PUBLISH", "a", "x" * 20_000)
    scene.recover()
    assert (client.read(), client.tunnel.is_closed, scene.proxy.lost_subscriptions) == ([], True, 1)


@pytest.mark.parametrize("request_", ["BRPOP l 4", "BZMPOP 4.0 1 z MIN", "XREAD BLOCK 4000 STREAMS x 0"])
def test_a_blocked_request_keeps_its_deadline(request_):
    scene = replicated()
    client = scene.connect()
    client.send(request_)
    scene.wait(1500)
    scene.fail_over()
    scene.wait(1500)
    scene.recover()
    scene.wait(990)
    assert client.read() == []
    scene.wait(20)
    assert client.read() == [None]


@pytest.mark.parametrize("errors", [{}, NO_RECEIPTS], ids=["bookmarks", "none"])
def test_xread_gets_the_entries_of_the_outage_or_ends(errors):
    scene = replicated(errors=errors)
    client = scene.connect()
    scene.node.run("XADD x 1-1 f old")
    client.send("XREAD BLOCK 0 STREAMS x $")
    scene.fail_over()
    scene.node.run("XADD x 2-1 f new")
    scene.recover()
    expected = [] if errors else [[[b"x", [[b"2-1", [b"f", b"new"]]]]]]
    assert (client.read(), client.tunnel.is_closed) == (expected, bool(errors))


def test_a_held_xread_goes_before_the_writers_of_the_same_proxy():
    scene = replicated()
    writer, reader = scene.connect(), scene.connect()
    writer.send("PING")
    scene.fail_over()
    reader.send("XREAD BLOCK 0 STREAMS x $")
    writer.send("XADD x 1-1 f v")
    scene.recover()
    scene.wait(20)
    assert reader.read() == [[[b"x", [[b"1-1", [b"f", b"v"]]]]]]


def test_keyspace_events_that_the_application_has_switched_on_go_on():
    scene = replicated()
    client = scene.connect()
    client.send("CONFIG SET notify-keyspace-events E$;SUBSCRIBE __keyevent@0__:set")
    scene.fail_over()
    scene.recover()
    scene.node.run("SET k 1")
    assert client.read() == [[b"message", b"__keyevent@0__:set", b"k"]]


def test_a_lost_event_ends_the_subscription_and_the_next_one_gets_events():
    scene = replicated()
    client = scene.connect()
    client.send("CONFIG SET notify-keyspace-events E$;SUBSCRIBE __keyevent@0__:set")
    scene.fail_over()
    scene.node.run("SET k 1")
    scene.recover()
    assert client.tunnel.is_closed
    again = scene.connect()
    again.send("SUBSCRIBE __keyevent@0__:set")
    scene.node.run("SET k 2")
    assert again.read() == [[b"message", b"__keyevent@0__:set", b"k"]]


def test_a_break_does_not_undo_what_an_operator_has_set_on_the_same_node():
    scene = Scene()
    client = scene.connect()
    client.send("CONFIG SET notify-keyspace-events E$")
    scene.node.call("CONFIG", "SET", "notify-keyspace-events", "")
    scene.break_links()
    assert client.send("CONFIG GET notify-keyspace-events") == [[b"notify-keyspace-events", b""]]


@pytest.mark.parametrize("before", ["SET k 1", "SET k 1;WAIT 0 0"])
def test_without_sync_wait_does_not_vouch_for_writes_at_the_former_primary(before):
    scene = replicated()
    scene.is_synchronous = False
    client = scene.connect()
    client.send(before)
    scene.fail_over()
    scene.recover()
    first, _, second = client.send("WAIT 0 0;SET k 2;WAIT 0 0")
    assert (first.startswith("ERR The primary has changed"), second) == (True, 0)
    scene.break_links()
    assert client.send("WAIT 0 0") == [0]


@pytest.mark.parametrize("request_", ["CLIENT KILL ID {}", "CLIENT UNBLOCK {}", "CLIENT TRACKING ON REDIRECT {}"])
def test_the_id_of_a_replaced_link_hits_no_other_client(request_):
    scene = replicated()
    for _ in range(5):
        scene.node.connect()
    worker, admin = scene.connect(), scene.connect()
    (old_id,) = worker.send("CLIENT ID")
    scene.fail_over()
    scene.recover()
    # One of these gets the same number from the new primary.
    assert old_id in [scene.connect().send("CLIENT ID")[0] for _ in range(8)]
    assert admin.send(request_.format(old_id))[0].startswith("ERR The proxy has replaced the connection")
    (new_id,) = worker.send("CLIENT ID")
    assert admin.send(request_.format(new_id))[0] in (0, 1, b"OK")


@pytest.mark.parametrize("before", ["", "INCR n"], ids=["new", "broken"])
def test_reads_are_served_while_writes_are_paused(before):
    scene = replicated()
    client = scene.connect()
    if before:
        client.send(before)
        scene.break_links()
    scene.node.run("CLIENT PAUSE 10000 WRITE")
    assert client.send("PING;GET k;SELECT 0;WATCH k;GET k") == [b"PONG", None, b"OK", b"OK", None]
    assert client.send("INCR k") == []
    scene.fail_over()
    scene.recover()
    assert client.read() == [1]


def test_a_connection_with_a_session_subscribes_while_writes_are_paused():
    scene = Scene()
    client = scene.connect()
    client.send("INCR n")
    scene.node.run("CLIENT PAUSE 10000 WRITE")
    assert client.send("SUBSCRIBE a") == [[b"subscribe", b"a", 1]]


def test_keyspace_events_go_on_for_another_user_than_the_one_who_has_set_them():
    scene = replicated()
    for node in (scene.node, scene.replication.replica):
        node.run("ACL SETUSER ann on >pw ~* &* +@all -config")
    scene.connect().send("CONFIG SET notify-keyspace-events E$")
    scene.fail_over()
    scene.recover()
    client = scene.connect()
    client.send("AUTH ann pw;SUBSCRIBE __keyevent@0__:set")
    scene.node.run("SET k 1")
    assert client.read() == [[b"message", b"__keyevent@0__:set", b"k"]]


def test_a_script_that_a_new_connection_loads_during_a_pause_reaches_the_replica():
    scene = replicated()
    scene.node.run("CLIENT PAUSE 100 WRITE")
    (sha,) = scene.connect().send("SCRIPT LOAD 'return 1'")
    scene.wait(200)
    scene.fail_over()
    assert scene.node.call("EVALSHA", sha, 0) == 1


def test_a_break_does_not_make_the_scripts_of_eval_permanent():
    scene = Scene()
    client = scene.connect()
    client.send("EVAL 'return 1' 0")
    scene.break_links()
    client.send("PING")
    shared = scene.node.server.scripts.shared
    assert [shared.is_loaded(sha) for sha in shared.shas()] == [False]


@pytest.mark.release
def test_a_break_while_the_proxy_loads_scripts_gives_the_client_no_reply_of_that():
    for budget in range(1, 600, 7):
        scene = Scene()
        client = scene.connect()
        client.send("SCRIPT LOAD 'return 1'")
        scene.break_links()
        scene.node.run("SCRIPT FLUSH")
        scene.budget = budget
        replies = client.send("GET k")
        scene.wait(100)
        assert replies + client.read() == [None], budget


def test_a_timeout_of_very_many_digits_is_for_the_node_to_refuse():
    assert Scene().connect().send(f"BLPOP l {'9' * 400}")[0].startswith("ERR timeout")


@pytest.mark.parametrize(("fault", "runs"), [("interrupt", True), ("fail_over", False)])
def test_without_sync_a_watch_continues_only_at_the_same_process(fault, runs):
    scene = replicated()
    scene.is_synchronous = False
    client = scene.connect()
    client.send("WATCH k")
    getattr(scene, fault)()
    scene.recover()
    outcome = client.send("MULTI;INCR n;EXEC")[-1]
    assert outcome == [1] if runs else outcome.startswith("EXECABORT")


def test_a_new_primary_keeps_its_own_setting_for_keyspace_events():
    scene = replicated()
    client = scene.connect()
    client.send("CONFIG SET notify-keyspace-events Ex")
    scene.replication.replica.run("CONFIG SET notify-keyspace-events KEA")
    scene.fail_over()
    scene.recover()
    assert client.send("CONFIG GET notify-keyspace-events") == [[b"notify-keyspace-events", b"AKE"]]


def test_a_subscription_ends_at_once_if_the_missed_messages_exceed_the_output_limit():
    scene = Scene()
    scene.node.call("CONFIG", "SET", "client-output-buffer-limit", "pubsub 100000 0 0")
    client = scene.connect()
    client.send("SUBSCRIBE a")
    scene.interrupt()
    for _ in range(3):
        scene.node.call("PUBLISH", "a", "x" * 40_000)
    scene.recover()
    assert (client.read(), client.tunnel.is_closed) == ([], True)
    assert "exceed client-output-buffer-limit" in scene.proxy.warnings[-1]
