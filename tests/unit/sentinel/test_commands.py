"""Commands of a sentinel: replies, errors, authentication, and published events."""

from typing import Any

import hiredis
import pytest

from tests.support.sentinel_harness import MY_ID, PRIMARY, SentinelHarness
from trivet_sentinel.commands import pubsub
from trivet_sentinel.commands.table import execute


def error(reply: Any) -> str:
    """Return the text of an error reply."""
    assert isinstance(reply, hiredis.ReplyError), reply
    return str(reply)


def pairs(flat: list[str]) -> dict[str, str]:
    """Return a RESP2 map as a dict."""
    return dict(zip(flat[::2], flat[1::2], strict=True))


def test_get_master_addr_returns_the_primary() -> None:
    harness = SentinelHarness()
    assert harness.command("SENTINEL", "get-master-addr-by-name", "m") == [PRIMARY.host, "6379"]
    assert harness.command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "x") is None


def test_clients_receive_addresses_unless_hostnames_are_announced() -> None:
    harness = SentinelHarness()
    assert harness.command("SENTINEL", "MONITOR", "h", "node-1", "6379", "1") == "OK"
    harness.sentinel.resolved["node-1"] = "192.0.2.7"
    assert harness.command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "h") == ["192.0.2.7", "6379"]
    assert harness.command("SENTINEL", "CONFIG", "SET", "announce-hostnames", "yes") == "OK"
    assert harness.command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "h") == ["node-1", "6379"]
    assert harness.command("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "192.0.2.7", "6379", "1", "b" * 40)[1] == "b" * 40


def test_the_fields_of_a_primary() -> None:
    harness = SentinelHarness()
    fields = pairs(harness.command("SENTINEL", "MASTER", "m"))
    assert (fields["name"], fields["ip"], fields["port"]) == ("m", PRIMARY.host, "6379")
    assert fields["flags"] == "master,disconnected"
    assert (fields["quorum"], fields["down-after-milliseconds"]) == ("2", "1000")
    harness.advance(1500)
    assert pairs(harness.command("SENTINEL", "MASTERS")[0])["flags"] == "s_down,master,disconnected"


def test_set_changes_and_tells() -> None:
    harness = SentinelHarness()
    assert harness.command("SENTINEL", "SET", "m", "quorum", "3", "auth-pass", "secret") == "OK"
    assert (harness.group.settings.quorum, harness.group.settings.auth_pass) == (3, "secret")
    assert harness.event_count("+set master m 10.0.0.1 6379 quorum 3") == 1
    assert harness.event_count("+set master m 10.0.0.1 6379 auth-pass ******") == 1
    assert harness.group.primary.link.credentials.password == "secret"


def test_ckquorum_counts_usable_sentinels() -> None:
    harness = SentinelHarness()
    reply = error(harness.command("SENTINEL", "CKQUORUM", "m"))
    assert reply.startswith("NOQUORUM 1 usable Sentinels. Not enough available Sentinels to reach the specified quorum")
    harness.command("SENTINEL", "SET", "m", "quorum", "1")
    expected = "OK 1 usable Sentinels. Quorum and failover authorization can be reached"
    assert harness.command("SENTINEL", "CKQUORUM", "m") == expected


@pytest.mark.parametrize(
    ("request_text", "expected"),
    [
        ("SENTINEL", "ERR wrong number of arguments for 'sentinel' command"),
        ("SENTINEL foo", "ERR unknown subcommand 'foo'. Try SENTINEL HELP."),
        ("SENTINEL MASTER", "ERR wrong number of arguments for 'sentinel|master' command"),
        ("SENTINEL MASTER x", "ERR No such master with that name"),
        ("SENTINEL FAILOVER m", "NOGOODSLAVE No suitable replica to promote"),
        ("SENTINEL MONITOR m 10.0.0.9 1 1", "ERR Duplicate master name."),
        ("SENTINEL MONITOR n 10.0.0.9 x 1", "ERR Invalid port"),
        ("SENTINEL MONITOR n 10.0.0.9 1 0", "ERR Quorum must be 1 or greater."),
        ("SENTINEL MONITOR n 10.0.0.9 1 x", "ERR Invalid quorum"),
        ("SENTINEL SET m foo 1", "ERR Unknown option or number of arguments for SENTINEL SET 'foo'"),
        ("SENTINEL SET m quorum 0", "ERR Invalid argument '0' for SENTINEL SET 'quorum'"),
        ("SENTINEL CONFIG SET foo bar", "ERR Invalid argument 'foo' to SENTINEL CONFIG SET"),
        ("PUBLISH foo bar", "ERR Only HELLO messages are accepted by Sentinel instances."),
        ("SET a b", "ERR unknown command 'SET', with args beginning with: 'a' 'b' "),
        ("SHUTDOWN foo", "ERR syntax error"),
        ("HELLO 4", "NOPROTO unsupported protocol version"),
    ],
)
def test_errors(request_text: str, expected: str) -> None:
    assert error(SentinelHarness().command(*request_text.split())) == expected


def test_a_password_is_asked_for() -> None:
    harness = SentinelHarness()
    harness.sentinel.options.requirepass = "secret"
    harness.server.users.set_password(b"secret")
    stranger = harness.server.connect("1.1.1.1:1", "2.2.2.2:2", harness.now_ms)
    assert error(harness.command("PING", client=stranger)) == "NOAUTH Authentication required."
    assert error(harness.command("AUTH", "wrong", client=stranger)).startswith("WRONGPASS")
    assert error(harness.command("HELLO", "3", client=stranger)).startswith("NOAUTH HELLO must be called")
    assert harness.command("HELLO", "2", "AUTH", "default", "secret", client=stranger)[:2] == ["server", "redis"]
    assert harness.command("PING", client=stranger) == "PONG"
    assert harness.group.settings.credentials.password == ""
    assert harness.sentinel.options.peer_credentials.password == "secret"


def test_events_reach_subscribers() -> None:
    harness = SentinelHarness()
    listener = harness.server.connect("1.1.1.1:1", "2.2.2.2:2", harness.now_ms)
    assert harness.command("PSUBSCRIBE", "+s*", client=listener) == ["psubscribe", "+s*", 1]
    assert pubsub.publish(harness.server, b"+switch-master", b"m 1 2 3 4") == 1
    assert pubsub.publish(harness.server, b"-sdown", b"x") == 0
    assert listener.reply.take() == b"*4\r\n$8\r\npmessage\r\n$3\r\n+s*\r\n$14\r\n+switch-master\r\n$9\r\nm 1 2 3 4\r\n"
    assert list(harness.server.to_flush) == [listener]
    assert error(harness.command("SENTINEL", "MASTERS", client=listener)).startswith(
        "ERR Can't execute 'sentinel|masters'"
    )
    assert harness.command("PING", client=listener) == ["pong", ""]
    assert harness.command("PUNSUBSCRIBE", client=listener) == ["punsubscribe", "+s*", 0]
    assert harness.command("PING", client=listener) == "PONG"


def test_info_tells_every_group_as_redis_does() -> None:
    text = SentinelHarness().command("INFO", "sentinel")
    assert "sentinel_masters:1\r\n" in text
    assert "master0:name=m,status=ok,address=10.0.0.1:6379,slaves=0,sentinels=1\r\n" in text
    assert "# Server" not in text
    assert "redis_mode:sentinel\r\n" in SentinelHarness().command("INFO")


def test_info_has_an_ipv6_primary_without_brackets() -> None:
    harness = SentinelHarness()
    assert harness.command("SENTINEL", "MONITOR", "six", "::1", "7000", "1") == "OK"
    assert "name=six,status=ok,address=::1:7000," in harness.command("INFO", "sentinel")


def test_command_describes_every_row_of_the_table() -> None:
    harness = SentinelHarness()
    names = harness.command("COMMAND", "LIST")
    assert {"ping", "sentinel", "sentinel|masters", "subscribe", "info"} <= set(names)
    assert harness.command("COMMAND", "COUNT") == len([name for name in names if "|" not in name])
    assert harness.command("COMMAND", "INFO", "sentinel")[0][:2] == ["sentinel", -2]


def test_myid_role_and_client() -> None:
    harness = SentinelHarness()
    assert harness.command("SENTINEL", "MYID") == MY_ID
    assert harness.command("ROLE") == ["sentinel", ["m"]]
    assert harness.command("CLIENT", "SETNAME", "me") == "OK"
    assert harness.command("CLIENT", "GETNAME") == "me"
    assert "name=me " in harness.command("CLIENT", "LIST")
    assert error(harness.command("CLIENT", "SETNAME", "a b")).startswith("ERR Client names cannot contain spaces")
    assert harness.command("CLIENT", "SETINFO", "LIB-NAME", "lib") == "OK"
    assert "lib-name=lib lib-ver=\n" in harness.command("CLIENT", "LIST")
    assert error(harness.command("CLIENT", "SETINFO", "lib", "x")) == "ERR Unrecognized option 'lib'"


def test_reset_and_remove() -> None:
    harness = SentinelHarness()
    harness.add_peer("b" * 40, "10.1.0.1")
    harness.add_replicas()
    assert harness.command("SENTINEL", "RESET", "[ln]") == 0
    assert harness.command("SENTINEL", "RESET", "*") == 1
    assert not harness.group.peers and not harness.group.replicas
    assert harness.command("SENTINEL", "REMOVE", "m") == "OK"
    assert not harness.sentinel.groups
    harness.advance(100)
    assert not harness.sentinel.links


def test_a_failed_save_is_told() -> None:
    harness = SentinelHarness()
    execute(harness.server, harness.client, [b"SENTINEL", b"SET", b"m", b"quorum", b"3"], harness.now_ms)
    assert len(harness.client.reply) == 0
    harness.server.confirm_save(False)
    assert harness.client.reply.take() == b"-ERR Failed to save config file. Check server logs.\r\n"
    harness.server.confirm_save(True)
    assert len(harness.client.reply) == 0


def test_debug_changes_periods() -> None:
    harness = SentinelHarness()
    assert pairs(harness.command("SENTINEL", "DEBUG"))["PING-PERIOD"] == "1000"
    assert harness.command("SENTINEL", "DEBUG", "info-period", "100", "default-down-after", "700") == "OK"
    assert harness.command("SENTINEL", "MONITOR", "n", "10.0.0.9", "1", "1") == "OK"
    assert harness.sentinel.groups["n"].settings.down_after_ms == 700


def test_renamed_commands_reach_the_node_under_their_new_names() -> None:
    harness = SentinelHarness()
    harness.run(1000)
    assert (
        harness.command("SENTINEL", "SET", "m", "rename-command", "PING", "PONG", "rename-command", "info", "i") == "OK"
    )
    harness.effects.clear()
    harness.run(2000)
    link = harness.group.primary.link
    assert harness.sent(link, "PONG") and not harness.sent(link, "PING")
    assert harness.sent(link, "i") and not harness.sent(link, "INFO")
    assert harness.command("SENTINEL", "SET", "m", "rename-command", "PING", "PING") == "OK"
    harness.run(2000)
    assert harness.sent(link, "PING")


def test_users_may_only_do_what_their_rules_allow() -> None:
    harness = SentinelHarness()
    assert harness.command("ACL", "SETUSER", "u", "on", ">p", "+psubscribe", "&+s*", "+sentinel|masters") == "OK"
    reader = harness.server.connect("1.1.1.1:1", "2.2.2.2:2", harness.now_ms)
    assert harness.command("AUTH", "u", "p", client=reader) == "OK"
    refused = "NOPERM this user has no permissions to run the 'sentinel|failover' command"
    assert error(harness.command("SENTINEL", "FAILOVER", "m", client=reader)) == refused
    assert len(harness.command("SENTINEL", "MASTERS", client=reader)) == 1
    assert error(harness.command("PSUBSCRIBE", "*", client=reader)).startswith("NOPERM")
    assert harness.command("PSUBSCRIBE", "+s*", client=reader) == ["psubscribe", "+s*", 1]
    latest = pairs(harness.command("ACL", "LOG")[0])
    assert (latest["reason"], latest["object"], latest["username"]) == ("channel", "*", "u")
    assert " cmd=psubscribe " in latest["client-info"]
    assert abs(latest["timestamp-created"] - harness.server.host.unix_us() / 1000) < 60_000
    assert harness.command("ACL", "SETUSER", "u", "resetchannels") == "OK"
    assert reader.must_close


def test_clients_of_a_deleted_user_are_closed() -> None:
    harness = SentinelHarness()
    harness.command("ACL", "SETUSER", "u", "on", "nopass", "+@all")
    assert harness.command("AUTH", "u", "x") == "OK"
    other = harness.server.connect("1.1.1.1:1", "2.2.2.2:2", harness.now_ms)
    assert harness.command("ACL", "DELUSER", "u", "x") == 1
    assert harness.client.must_close and not other.must_close


def test_clients_wait_while_paused() -> None:
    harness = SentinelHarness()
    server, now = harness.server, harness.now_ms
    assert harness.command("CLIENT", "PAUSE", "100", "WRITE") == "OK"
    assert (server.pause_left_ms([b"PING"], now), server.pause_left_ms([b"publish"], now + 40)) == (0, 60)
    assert harness.command("CLIENT", "PAUSE", "50") == "OK"
    assert server.pause_left_ms([b"PING"], now) == 100
    assert harness.command("CLIENT", "UNPAUSE") == "OK"
    assert server.pause_left_ms([b"PING"], now) == 0
