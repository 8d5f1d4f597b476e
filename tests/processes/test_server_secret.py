"""`server-secret`: who gets in with it, who can read it, and that each link between servers uses it."""

import contextlib
from pathlib import Path

import pytest
import redis

from tests.support.cluster_processes import is_ok, nodes, start_node
from tests.support.clusters import form_cluster
from tests.support.processes import HOST, start_redis_server, start_sentinel, start_trivet_node, wait_until
from tests.support.proxies import Line, ProxyProcess, start_proxy, start_sentinel_of
from trivet_deploy.model.info import pairs, sentinels_of
from trivet_wire.connection import encode_request
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

TIMEOUT_S = 60
SECRET = "sesame-0123"
WITH_SECRET = ("--server-secret", SECRET)
INTERNAL = "internal connection"


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


def send(line, *words):
    line.sock.sendall(encode_request(words))
    return next(line.replies)


def ask(server, *words, login=(INTERNAL, SECRET)):
    with Line(server.port) as line:
        send(line, "AUTH", *login)
        return send(line, *words)


@pytest.fixture(params=["node", "sentinel"])
def server(request, tmp_path, stack):
    """A server with the secret and the password `old`. `config` is the beginning of its command for settings."""
    if request.param == "node":
        started = start_trivet_node(tmp_path, *WITH_SECRET, "--requirepass", "old", "--loglevel", "debug")
    else:
        started = start_sentinel(tmp_path, f"server-secret {SECRET}", "requirepass old", "loglevel debug")
    started.config = ("CONFIG",) if request.param == "node" else ("SENTINEL", "CONFIG")
    return stack.enter_context(started)


def test_only_the_secret_admits_and_no_change_of_users_concerns_its_connection(server):
    for login in ((INTERNAL, "old"), (INTERNAL, ""), (INTERNAL, SECRET[:-1]), ("default", SECRET), (SECRET,)):
        assert str(server.call("AUTH", *login)).startswith("WRONGPASS")
    with Line(server.port) as line:
        assert send(line, "AUTH", INTERNAL, SECRET) == b"OK"
        assert isinstance(send(line, "ACL", "SETUSER", INTERNAL, "on", "nopass"), Exception)
        assert send(line, "ACL", "SETUSER", "default", "reset") == b"OK"
        assert send(line, "ACL", "USERS") == [b"default"]
        assert send(line, *server.config, "SET", "server-secret", "") == b"OK"
    for password in ("", SECRET):
        assert str(server.call("AUTH", INTERNAL, password)).startswith("WRONGPASS")
    assert SECRET not in server.log()


def test_only_an_administrator_who_names_the_secret_reads_it(server):
    ask(server, "ACL", "SETUSER", "monitor", "on", ">word", "+@all", "-acl")
    assert ask(server, *server.config, "GET", "server-secret", login=("old",))[1] == SECRET.encode()
    assert ask(server, *server.config, "GET", "server-secret", login=("monitor", "word")) == []
    for request in ((*server.config, "GET", "*", "server-*"), ("INFO", "everything"), ("CLIENT", "LIST")):
        assert SECRET not in str(ask(server, *request))


def test_only_an_administrator_reads_passwords(server):
    of_node = ("requirepass", "masterauth", "cluster-secret", "cluster-secret-previous")
    names = of_node if server.config == ("CONFIG",) else ("sentinel-pass",)
    for name in names:
        assert ask(server, *server.config, "SET", name, "sesame") == b"OK"
        assert ask(server, *server.config, "GET", name) == [name.encode(), b"sesame"]
    ask(server, "ACL", "SETUSER", "monitor", "on", ">word", "+@all", "-acl")
    shown = ask(server, *server.config, "GET", "*", *map(str.upper, names), "primaryauth", login=("monitor", "word"))
    assert (b"loglevel" in shown, b"sesame" in shown) == (True, False)


def test_the_slow_log_and_monitors_do_not_show_it(tmp_path, stack):
    node = stack.enter_context(start_trivet_node(tmp_path, "--slowlog-log-slower-than", "0"))
    with redis.Redis(HOST, node.port).monitor() as monitor:
        node.call("CONFIG", "SET", "server-secret", SECRET)
        assert node.call("AUTH", INTERNAL, SECRET) == b"OK"
        node.call("HELLO", "2", "AUTH", INTERNAL, SECRET)
        node.call("ECHO", "end")
        while (seen := monitor.next_command()["command"]) != "ECHO end":
            assert SECRET not in seen
    logged = str(node.call("SLOWLOG", "GET"))
    assert ("server-secret" in logged, SECRET in logged) == (True, False)


@pytest.mark.parametrize(
    ("start", "of_primary", "masterauth"),
    [
        (start_trivet_node, (*WITH_SECRET, "--requirepass", "new"), "old"),
        (start_trivet_node, WITH_SECRET, "first"),
        (start_trivet_node, ("--server-secret", "other", "--requirepass", "word"), "word"),
        (start_trivet_node, (), ""),
        (start_redis_server, ("--requirepass", "word"), "word"),
    ],
)
def test_replicas_and_sentinels_try_the_secret_and_then_their_password(tmp_path, stack, start, of_primary, masterauth):
    primary = stack.enter_context(start(tmp_path, "--repl-diskless-sync-delay", "0", *of_primary))
    following = ("--replicaof", HOST, str(primary.port), "--masterauth", masterauth)
    replica = stack.enter_context(start_trivet_node(tmp_path, *WITH_SECRET, *following))
    lines = (f"server-secret {SECRET}", f'sentinel auth-pass mymaster "{masterauth}"')
    sentinel = stack.enter_context(start_sentinel_of(tmp_path, primary.port, *lines))
    wait_until(lambda: replica.call("ROLE")[3] == b"connected", TIMEOUT_S, "the replica has its link")
    wait_until(lambda: is_watching(sentinel), TIMEOUT_S, "the sentinel has both links")
    if of_primary[:2] == WITH_SECRET:
        assert ask(primary, "ACL", "LOG") == []


def is_watching(sentinel):
    group = pairs(ask(sentinel, "SENTINEL", "MASTER", "mymaster"))
    return group["flags"] == "master" and group["runid"]


def test_a_sentinel_logs_in_when_the_node_gets_the_secret(tmp_path, stack):
    node = stack.enter_context(start_trivet_node(tmp_path, "--requirepass", "word"))
    sentinel = stack.enter_context(start_sentinel_of(tmp_path, node.port))
    assert sentinel.call("SENTINEL", "CONFIG", "SET", "server-secret", SECRET) == b"OK"
    sentinel.stop()
    sentinel.start()
    wait_until(lambda: ask(node, "ACL", "LOG", login=("word",)), TIMEOUT_S, "the node has refused the secret")
    assert not is_watching(sentinel)
    ask(node, "CONFIG", "SET", "server-secret", SECRET, login=("word",))
    wait_until(lambda: is_watching(sentinel), TIMEOUT_S, "the sentinel has both links")


@pytest.mark.parametrize("of_target", [SECRET, "other"])
def test_slots_move_with_the_secret_or_else_with_masterauth(tmp_path, of_target):
    with nodes(tmp_path, 2, *WITH_SECRET) as (source, target):
        form_cluster([source, target])
        target_id = target.call("CLUSTER", "MYID")
        source.call("CONFIG", "SET", "masterauth", "old" if of_target == SECRET else "new")
        target.call("CONFIG", "SET", "requirepass", "new", "server-secret", of_target)
        assert source.call("SET", "b", "moved") == b"OK"
        assert source.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 3300, 3300, "NODE", target_id) == b"OK"
        wait_until(lambda: ask(target, "GET", "b", login=("new",)) == b"moved", TIMEOUT_S, "the slot has moved")


def test_a_required_cluster_secret_is_not_replaced_by_it(tmp_path):
    with (
        start_node(tmp_path, *WITH_SECRET, "--cluster-secret", "own") as closed,
        start_node(tmp_path, *WITH_SECRET) as other,
    ):
        form_cluster([closed])
        other.call("CLUSTER", "MEET", HOST, closed.port)
        wait_until(lambda: "another secret, or none" in closed.log(), TIMEOUT_S, "the refusal")
        assert not is_ok(other)


def test_a_node_with_it_meets_a_container_of_0_11_whose_bus_secret_is_the_password(tmp_path):
    login = ("--requirepass", "word", "--masterauth", "word")
    with (
        start_node(tmp_path, *login, "--cluster-secret", "word") as old,
        start_node(tmp_path, *login, *WITH_SECRET) as new,
    ):
        ask(new, "CLUSTER", "MEET", HOST, old.port)

        def is_linked(node):
            lines = ask(node, "CLUSTER", "NODES", login=("word",)).decode().splitlines()
            return sum(" connected" in line and "handshake" not in line for line in lines) == 2

        wait_until(lambda: is_linked(old) and is_linked(new), TIMEOUT_S, "both have their links")


def test_a_proxy_takes_the_secret_of_its_sentinel_and_saves_it_in_its_file(tmp_path, stack):
    node = stack.enter_context(start_trivet_node(tmp_path))
    sentinel = stack.enter_context(start_sentinel_of(tmp_path, node.port))
    without_file = stack.enter_context(start_proxy(tmp_path, [sentinel.port], "--sentinel-pass", "not yet"))
    template = start_proxy(tmp_path, [sentinel.port])
    template.kill()
    (file := Path(tmp_path, "proxy.conf")).write_text("# Kept.")
    with_file = ProxyProcess([*template.command[:3], str(file), *template.command[3:]], template.port, tmp_path / "own")
    stack.enter_context(with_file).start()
    proxies = (without_file, with_file)

    sentinel.call("SENTINEL", "CONFIG", "SET", "server-secret", SECRET)
    wait_until(lambda: all("Took server-secret" in each.log() for each in proxies), TIMEOUT_S, "both have the secret")
    wait_until(lambda: file.read_text() == f"# Kept.\nserver-secret {SECRET}\n", TIMEOUT_S, "the file has it")
    sentinel.call("ACL", "SETUSER", "default", ">new")
    sentinel.stop()
    with_file.stop()
    with_file.start()
    for state in ("unreachable", "ok"):
        for proxy in proxies:
            wait_until(lambda: [*sentinels_of(proxy.info()).values()] == [state], TIMEOUT_S, state)  # noqa: B023
        if state == "unreachable":
            sentinel.start()
    assert info_fields(with_file.call("INFO", "server"))["tcp_port"] == str(node.port)
    assert not any(SECRET in each.log() for each in proxies)


def test_an_ordinary_user_cannot_announce_a_sentinel_that_would_be_offered_the_secret(tmp_path, stack):
    node = stack.enter_context(start_trivet_node(tmp_path, *WITH_SECRET))
    hello = ("PUBLISH", "__sentinel__:hello", "anything")
    assert node.call("ACL", "SETUSER", "shop", "on", ">word", "~*", "&*", "+@all", "-@dangerous") == b"OK"
    assert node.call("ACL", "SETUSER", "watcher", "on", ">word", "&*", "+publish", "+slaveof") == b"OK"
    assert str(ask(node, *hello, login=("shop", "word"))).startswith("NOPERM")
    script = f"return redis.call('PUBLISH', '{hello[1]}', 'anything')"
    assert "channel" in str(ask(node, "EVAL", script, 0, login=("shop", "word")))
    assert ask(node, "PUBLISH", "news", "anything", login=("shop", "word")) == 0
    assert ask(node, *hello, login=("watcher", "word")) == 0
