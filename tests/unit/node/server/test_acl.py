"""Users of a node: where they come from, and which clients changed rules concern. Replies are compared elsewhere."""

import pytest

from tests.support.node import TestNode
from trivet_node.clients.client import CLOSE_NOW, RESTRICTED
from trivet_node.config.loading import ConfigError, load_config
from trivet_node.config.rewriting import rewrite
from trivet_node.config.settings import Config
from trivet_node.server.connections.acl import load_configured_users
from trivet_node.server.replication.replica import link_connected
from trivet_wire.acl.file import user_lines
from trivet_wire.acl.selector import RuleError


def node_with(text: str) -> TestNode:
    """Return a node that has loaded the users of this redis.conf."""
    node = TestNode(load_config(["redis.conf"], lambda _path: [text]))
    load_configured_users(node.server)
    return node


def test_users_of_the_configuration_survive_a_rewrite() -> None:
    text = "port 1\nuser ops on >secret ~a* +@read\nsave 60 1\n"
    node = node_with(text)
    assert node.run("AUTH ops secret") == b"OK"
    assert str(node.run("GET b")).startswith("NOPERM")
    node.server.users.change(b"new", [b"on"])
    again = rewrite(text, node.server.config, users=user_lines(node.server.users, ""))
    lines = again.splitlines()
    assert lines[0] == "port 1" and lines[2] == "save 60 1"
    assert lines[1].startswith("user new on resetchannels -@all")
    assert node_with(again).server.users.lines() == node.server.users.lines()


def test_a_wrong_user_of_the_configuration_is_named() -> None:
    with pytest.raises(RuleError, match="Error in user declaration 'ops': Syntax error"):
        node_with("user ops on secret\n")
    with pytest.raises(ConfigError, match="Error in user declaration 'ops': Duplicate user found"):
        node_with("user ops on\nuser ops off\n")


def test_the_log_names_the_client_that_runs_a_script() -> None:
    node = TestNode()
    node.run("ACL SETUSER u on nopass +@all ~a*")
    user = node.connect()
    user.run("AUTH u x")
    user.run("CLIENT SETNAME app7")
    assert "can't access" in str(user.run("EVAL \"return redis.call('GET', 'x')\" 0"))
    (entry,) = node.run("ACL LOG")
    info = entry[entry.index(b"client-info") + 1]
    assert info.startswith(b"id=%d " % user.client.id) and b" name=app7 " in info and b" cmd=eval " in info
    assert not info.endswith(b"\n")
    assert entry[entry.index(b"username") + 1] == b"u"


def test_a_repeated_refusal_keeps_the_id_and_the_first_time_of_its_entry():
    node = TestNode()
    first_ms = node.keyspace.now_ms
    node.run("AUTH ann x")
    node.run("AUTH bob x")
    node.advance(500)
    node.run("AUTH ann x")
    entries = [dict(zip(entry[::2], entry[1::2], strict=True)) for entry in node.run("ACL LOG")]
    names = (b"username", b"count", b"entry-id", b"timestamp-created", b"timestamp-last-updated")
    assert [[entry[name] for name in names] for entry in entries] == [
        [b"ann", 2, 0, first_ms, first_ms + 500],
        [b"bob", 1, 1, first_ms, first_ms],
    ]


def test_the_acl_file_is_read_and_written() -> None:
    node = TestNode(Config(aclfile="users.acl"))
    node.host.acl_file = b"user ops on nopass ~* &* +@all\n"
    load_configured_users(node.server)
    assert node.run("AUTH ops x") == b"OK"
    assert node.run("ACL SETUSER more") == b"OK"
    assert node.run("ACL SAVE") == b"OK"
    assert node.host.acl_file.count(b"\n") == 3
    node.host.acl_file = b"user more +foo\n"
    assert "Error in applying operation '+foo'" in str(node.run("ACL LOAD"))
    assert node.server.users.find(b"ops") is not None
    node.server.config.users.append(["x"])
    with pytest.raises(RuleError):
        load_configured_users(node.server)


@pytest.mark.parametrize("is_on", [True, False])
@pytest.mark.parametrize("change", ["ACL SETUSER more on", "ACL DELUSER ops", "CONFIG SET requirepass word"])
def test_each_change_of_users_is_saved_by_default(change: str, is_on: bool) -> None:
    node = TestNode(Config(aclfile="users.acl") if is_on else Config(aclfile="users.acl", aclfile_auto_save="no"))
    node.host.acl_file = before = b"user ops on nopass ~* &* +@all\n"
    load_configured_users(node.server)
    assert node.run(change) in (b"OK", 1)
    assert node.host.acl_file.splitlines() == (node.run("ACL LIST") if is_on else before.splitlines())


def test_a_change_that_auto_save_cannot_write_gets_an_error() -> None:
    node = TestNode(Config(aclfile="users.acl"))
    node.host.acl_failure = "No space left on device"
    assert "in effect, but the ACL file was not saved: No space" in str(node.run("ACL SETUSER more"))
    assert b"more" in node.run("ACL USERS")


def test_clients_stay_logged_in_when_the_default_user_gets_a_password() -> None:
    node = TestNode()
    assert node.run("ACL SETUSER default off") == b"OK"
    assert node.run("PING") == b"PONG"
    late = node.connect()
    assert str(late.run("PING")) == "NOAUTH Authentication required."
    assert node.run("ACL SETUSER default on") == b"OK"
    assert late.run("PING") == b"PONG"


def test_changed_rules_concern_present_clients() -> None:
    node = TestNode()
    node.run("ACL SETUSER u on nopass +@all ~* &*")
    user, subscriber = node.connect(), node.connect()
    for one in (user, subscriber):
        assert one.run("AUTH u x") == b"OK"
        assert one.client.flags & RESTRICTED == 0
    subscriber.run("SUBSCRIBE news")
    assert node.run("ACL SETUSER u resetchannels &other") == b"OK"
    assert user.client.flags & RESTRICTED != 0
    assert subscriber.client.flags & CLOSE_NOW != 0 and user.client.flags & CLOSE_NOW == 0
    assert node.run("ACL DELUSER u") == 1
    assert user.client.flags & CLOSE_NOW != 0


def test_the_stream_of_the_primary_needs_no_permissions() -> None:
    node = TestNode()
    node.run("REPLICAOF 127.0.0.1 1")
    node.run("ACL SETUSER default -@write resetkeys")
    primary = node.connect()
    link_connected(node.server, primary.client)
    primary.send(b"SET key value\r\n")
    assert node.database.read(b"key") is not None
    assert str(node.run("GET key")).startswith("NOPERM")
