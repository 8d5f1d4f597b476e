"""A tunnel before a real engine: what a client sees of a broken link."""

import hashlib
import itertools

import pytest

from tests.support.tunnels import NO_BOOKMARKS, NO_RECEIPTS, UNKNOWN, Scene, lose_reply
from trivet_proxy.machine.breaks import BREAKS_MAX
from trivet_proxy.machine.scripts import SCRIPTS_MAX

SCRIPT = "return redis.call('INCR', 'n')"
SHA = hashlib.sha1(SCRIPT.encode()).hexdigest()
INVALIDATE_ALL = [b"invalidate", None]
WORK = [
    "HELLO 3 SETNAME a;SELECT 1;GET n;INCR n;GET n;INCR n;RPUSH l x;BLPOP l 0;CLIENT GETNAME",
    "MULTI;INCR n;GET n;SELECT 2;INCR n;EXEC;GET n;MULTI;NOSUCH;INCR n;EXEC;GET n",
    "CLIENT REPLY SKIP;INCR n;INCR n;SUBSCRIBE a b;PING;UNSUBSCRIBE;INCR n;RESET;GET n",
    f'INCR n;AUTH ann pw;EVAL "{SCRIPT}" 0;EVALSHA {SHA} 0;AUTH ann wrong;ACL WHOAMI;INCR n',
    "HELLO 3 AUTH ann pw;SUBSCRIBE a;INCR n;PUBLISH b x;INCR n;ACL WHOAMI",
]


def scene_with_user(*arguments):
    scene = Scene(*arguments)
    scene.node.run("ACL SETUSER ann on >pw ~* &* +@all")
    return scene


def without_id(replies):
    return [reply | {b"id": 0} if isinstance(reply, dict) else reply for reply in replies]


@pytest.mark.long
@pytest.mark.parametrize(
    ("errors", "step"),
    [({}, 11), (NO_RECEIPTS, 11), pytest.param({}, 3, marks=pytest.mark.release)],
    ids=["receipts", "none", "dense"],
)
@pytest.mark.parametrize("work", WORK, ids=range(len(WORK)))
def test_a_break_at_any_byte_changes_no_reply(work, errors, step):
    whole = scene_with_user(10**6, errors)
    expected = without_id(whole.connect().send(work))
    for budget in range(1, 10**6 - whole.budget, step):
        scene = scene_with_user(budget, errors)
        client = scene.connect()
        replies = without_id(client.send(work))
        replies = list(itertools.takewhile(lambda reply: reply != UNKNOWN, replies))
        assert errors or not client.tunnel.is_closed, budget
        assert replies == (expected[: len(replies)] if client.tunnel.is_closed else expected), budget
        assert scene.node.keyspace.dirty <= whole.node.keyspace.dirty, budget


@pytest.mark.parametrize(("work", "is_closed"), [("GET n", False), ("INCR n", True), ("GET n;BLPOP l 0", True)])
def test_without_receipts_only_reads_are_repeated(work, is_closed):
    scene = Scene(errors=NO_RECEIPTS)
    client = scene.connect()
    client.send("PING")
    client.write(work)
    scene.break_links()
    assert client.read() == ([UNKNOWN] * len(work.split(";")) if is_closed else [None])
    assert (client.tunnel.is_closed, scene.proxy.unknown_outcomes) == (is_closed, is_closed)


@pytest.mark.parametrize("errors", [{}, NO_RECEIPTS], ids=["timeout", "no-receipts"])
@pytest.mark.parametrize("answered", range(4))
def test_a_transaction_with_a_write_stays_in_doubt_wherever_its_replies_end(answered, errors):
    scene = Scene(errors=errors)
    client = scene.connect()
    client.send("PING")
    replies = [b"OK", b"QUEUED", b"QUEUED"][:answered]
    client.write("MULTI;INCR n;GET n;EXEC")
    scene.budget = len(b"".join(client.tunnel.link.output)) + sum(len(reply) + 3 for reply in replies)
    if not errors:
        scene.proxy.primary = None
    received = client.read()
    scene.wait(scene.proxy.hold_timeout_ms)
    assert received + client.read() == replies + [UNKNOWN] * (4 - answered)
    assert (scene.proxy.unknown_outcomes, scene.node.run("GET n")) == (1, b"1")


@pytest.mark.parametrize(
    ("setting", "shown"),
    [
        ("SELECT 1", b" db=1 "),
        ("CLIENT SETNAME b", b" name=b "),
        ("CLIENT TRACKING ON", b" flags=t "),
        ("CLIENT NO-EVICT ON", b" flags=e "),
    ],
)
def test_a_setting_in_the_receipt_of_a_transaction_reaches_the_new_link(setting, shown):
    scene = Scene()
    client = scene.connect()
    client.send(f"MULTI;{setting};INCR n")
    lose_reply(client, "EXEC;INCR n")
    assert client.read() == [[b"OK", 1], 2]
    info, count = client.send("CLIENT INFO;INCR n")
    assert (shown in info, count) == (True, 3)


def test_a_script_that_is_known_from_a_receipt_reaches_the_new_primary():
    scene = Scene(errors=NO_BOOKMARKS)
    client = scene.connect()
    client.send("PING")
    lose_reply(client, f'EVAL "{SCRIPT}" 0')
    scene.node.run("SCRIPT FLUSH")
    assert client.send(f"EVALSHA {SHA} 0") == [1, 2]


def test_a_server_without_receipts_holds_requests_while_it_loads():
    scene = Scene(errors=NO_RECEIPTS | {b"PING": b"-LOADING Redis is loading the dataset in memory\r\n"})
    client = scene.connect()
    assert client.send("INCR n") == []
    del scene.errors[b"PING"]
    scene.wait(100)
    assert client.read() == [1]


def test_a_refused_session_is_no_reason_to_go_without():
    scene = Scene(errors={b"RECEIPTS": b"-OOM no memory\r\n"})
    assert scene.connect().send("INCR n") == ["OOM no memory"]
    assert scene.node.run("GET n") is None
    assert "refuses it a session (OOM no memory)" in scene.proxy.warnings[0]


def test_a_client_gets_a_session_once_the_primary_admits_it():
    scene = Scene(errors={b"RECEIPTS": b"-NOAUTH no\r\n", b"INCR": b"-NOAUTH no\r\n"})
    client = scene.connect()
    assert client.send("INCR n") == ["NOAUTH no"]
    scene.errors.clear()
    assert client.send("INCR n") == [1]
    client.write("INCR n")
    scene.break_links()
    assert client.read() == [2]


@pytest.mark.parametrize("is_queued", [False, True])
@pytest.mark.parametrize("request_", ["CONFIG SET timeout 1", "MIGRATE 127.0.0.1 1 missing 0 100"])
def test_a_command_that_can_act_without_a_receipt_is_never_repeated(request_, is_queued):
    scene = Scene()
    client = scene.connect()
    client.send(f"MULTI;{request_}" if is_queued else "PING")
    client.write("EXEC" if is_queued else request_)
    scene.break_links()
    assert (client.read(), client.tunnel.is_closed) == ([UNKNOWN], True)


@pytest.mark.parametrize("prefix", ["", "S"])
def test_a_message_is_published_once(prefix):
    scene = Scene()
    client, subscriber = scene.connect(), scene.node.connect()
    subscriber.run(f"{prefix}SUBSCRIBE a")
    client.send("PING")
    lose_reply(client, f"{prefix}PUBLISH a x")
    assert (client.read(), len(subscriber.read())) == ([1], 1)


def test_a_request_that_always_breaks_the_link_fails():
    scene = Scene()
    client = scene.connect()
    client.write("INCR n")
    for _ in range(BREAKS_MAX):
        while not client.tunnel.has_request_in_flight():
            client.exchange()
        scene.break_links()
    client.tunnel.tick()
    while not client.tunnel.is_closed:
        client.exchange()
    assert client.read()[0].startswith("ERR The primary closes the connection at this request")


def test_a_login_that_the_new_primary_refuses_ends_the_connection():
    scene = scene_with_user()
    client = scene.connect()
    client.send("AUTH ann pw;INCR n")
    scene.break_links()
    scene.node.run("ACL SETUSER ann resetpass >other")
    assert client.send("INCR n")[0].startswith("WRONGPASS")
    assert (client.tunnel.is_closed, scene.node.run("GET n")) == (True, b"1")


def test_an_outsider_is_served_only_if_the_primary_has_a_password():
    scene = Scene()
    assert scene.connect(is_remote=True).send("GET n")[0].startswith("DENIED")
    scene.node.run("CONFIG SET requirepass pw")
    replies = scene.connect(is_remote=True).send("INCR n;AUTH pw;INCR n")
    assert replies == ["NOAUTH Authentication required.", b"OK", 1]


def test_queued_requests_do_not_run_if_the_new_primary_refuses_multi():
    scene = scene_with_user()
    client = scene.connect()
    client.send("AUTH ann pw;MULTI;INCR n")
    scene.break_links()
    scene.node.run("ACL SETUSER ann -multi")
    assert client.send("EXEC")[0].startswith("NOPERM")
    assert scene.node.run("GET n") is None


@pytest.mark.parametrize("request_", ["AUTH x", "HELLO 3", "SUBSCRIBE a", "MONITOR", "CLIENT REPLY OFF", "PSYNC ? -1"])
def test_a_refused_request_fails_its_transaction(request_):
    replies = Scene().connect().send(f"MULTI;INCR n;{request_};EXEC;GET n")
    assert [str(reply).split()[0] for reply in replies[2:]] == ["ERR", "EXECABORT", "None"]


@pytest.mark.parametrize("load", [f'SCRIPT LOAD "{SCRIPT}"', f'EVAL "{SCRIPT}" 0', f'MULTI;EVAL "{SCRIPT}" 0;EXEC'])
@pytest.mark.parametrize(("before", "after"), [(NO_BOOKMARKS, NO_BOOKMARKS), (NO_BOOKMARKS, {}), ({}, NO_BOOKMARKS)])
def test_a_new_primary_gets_the_scripts_that_older_nodes_do_not_replicate(load, before, after):
    scene = Scene(errors=before)
    loader, caller = scene.connect(), scene.connect()
    loader.send(f"{load};DEL n")
    scene.errors = after
    scene.node.run("SCRIPT FLUSH")
    scene.break_links()
    assert caller.send(f"MULTI;EVALSHA {SHA} 0;EXEC")[-1] == [1]


def test_scripts_of_eval_do_not_displace_loaded_ones():
    scene = Scene(errors=NO_BOOKMARKS)
    client = scene.connect()
    client.send(f'SCRIPT LOAD "{SCRIPT}";' + ";".join(f"EVAL 'return {n}' 0" for n in range(SCRIPTS_MAX + 1)))
    scene.node.run("SCRIPT FLUSH")
    scene.break_links()
    first, second = (hashlib.sha1(b"return %d" % n).hexdigest() for n in range(2))
    assert client.send(f"SCRIPT EXISTS {SHA} {first} {second}") == [[1, 0, 1]]


@pytest.mark.parametrize("work", [f'EVAL "{SCRIPT}" 0', f'AUTH pw;SCRIPT LOAD "{SCRIPT}";SCRIPT FLUSH'])
def test_refused_and_flushed_scripts_are_not_loaded(work):
    scene = Scene()
    scene.node.run("CONFIG SET requirepass pw")
    scene.connect().send(work)
    scene.break_links()
    assert scene.connect().send(f"AUTH pw;SCRIPT EXISTS {SHA}")[-1] == [0]


def test_a_blocked_client_is_served_once():
    scene = Scene()
    worker, producer = scene.connect(), scene.connect()
    assert worker.send("BLPOP l 0") == []
    for _ in range(BREAKS_MAX + 1):
        scene.break_links()
        assert worker.read() == []
    # The reply is on its way when the link breaks.
    scene.node.run("RPUSH l a b")
    scene.break_links()
    assert worker.read() == [[b"l", b"a"]]
    assert producer.send("LRANGE l 0 -1") == [[b"b"]]


@pytest.mark.parametrize("protocol", [2, 3])
def test_subscriptions_are_restored_before_a_held_message_is_published(protocol):
    scene = Scene()
    publisher, subscriber = scene.connect(), scene.connect()
    publisher.send("PING")
    subscriber.send(f"HELLO {protocol};SUBSCRIBE a b;PSUBSCRIBE p*;SSUBSCRIBE s;UNSUBSCRIBE b")
    scene.break_links()
    publisher.write("PUBLISH a 1;PUBLISH b 2;PUBLISH p 3;SPUBLISH s 4")
    while publisher.exchange():
        pass
    scene.settle()
    scene.wait(20)
    assert publisher.read() == [1, 0, 1, 1]
    assert [message[-1] for message in subscriber.read()] == [b"1", b"3", b"4"]


def test_tracking_gets_a_full_invalidation_and_continues():
    scene = Scene()
    client = scene.connect()
    client.send("HELLO 3;CLIENT TRACKING ON OPTIN;CLIENT CACHING YES")
    scene.break_links()
    assert client.send("GET n") == [INVALIDATE_ALL, INVALIDATE_ALL, None]
    scene.node.run("INCR n")
    assert client.read() == [[b"invalidate", [b"n"]]]


def test_redirected_tracking_ends_with_its_link():
    scene = Scene()
    listener, client = scene.connect(), scene.connect()
    listener_id, _ = listener.send("CLIENT ID;SUBSCRIBE __redis__:invalidate")
    assert client.send(f"CLIENT TRACKING ON REDIRECT {listener_id};GET n;INCR n") == [b"OK", None, 1]
    assert listener.read() == [[b"message", b"__redis__:invalidate", [b"n"]]]
    scene.break_links()
    assert listener.tunnel.is_closed
    assert client.tunnel.is_closed


def test_a_monitor_ends_with_its_link():
    scene = Scene()
    monitor = scene.connect()
    assert monitor.send("INCR n;MONITOR") == [1, b"OK"]
    assert scene.connect().send("INCR n") == [2]
    assert monitor.read()[-1].endswith(b'"INCR" "n"')
    scene.break_links()
    assert monitor.tunnel.is_closed


@pytest.mark.parametrize("before", ["WATCH k", "HELLO 3;CLIENT TRACKING ON OPTIN;CLIENT CACHING YES"])
def test_a_login_ends_a_session_that_the_next_request_would_need(before):
    assert scene_with_user().connect().send(f"{before};AUTH ann pw;ACL WHOAMI")[-1] == b"ann"
