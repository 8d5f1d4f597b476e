"""Logs, INFO and errors at the start have no values or passwords."""

import pytest

from tests.support.node import TestNode
from tests.support.replication import ReplicationNode, synchronized
from trivet_node.config.loading import ConfigError, load_config
from trivet_node.server.propagation import feed_stream
from trivet_sentinel.config import process_options
from trivet_sentinel.config.loading import load
from trivet_wire.connection import encode_request
from trivet_wire.process.files import DISK


@pytest.mark.parametrize(
    "write",
    ["NEWER private", "SET private private NEWER", "EXPIRE k 1 private", "XGROUP SETID stream private 0"],
)
def test_a_replica_shows_nothing_of_a_write_that_fails_or_of_those_before(write):
    primary, replica = ReplicationNode("a"), ReplicationNode("b")
    link = synchronized(replica, primary)
    primary.run("XADD stream 1 field private")
    feed_stream(primary.server, encode_request(write.split()))
    link.pump()
    logged = replica.host.log_lines
    assert "A write of the primary has failed" in str(logged)
    assert "private" not in str(logged) + replica.replication_info("master_link_error")


@pytest.mark.parametrize(
    "line",
    [
        *("requirepass two private", 'masterauth "private', "requirepasss private", "tls-key-file-pass a private"),
        *("user app on >private '", "sentinel auth-pass private", "sentinel sentinel-pass two private"),
    ],
)
def test_a_wrong_line_is_shown_without_its_password(tmp_path, line):
    with pytest.raises(ConfigError, match=line.split()[0]) as of_node:
        load_config(["node.conf"], lambda _: [line])
    assert "private" not in str(of_node.value)
    assert "private" not in str(process_options.Directive("line 1", line.split()).error("wrong"))


def test_a_sentinel_hides_a_password_with_unbalanced_quotes(tmp_path):
    (tmp_path / "s.conf").write_text('requirepass "hidden\n')
    with pytest.raises(process_options.ConfigError, match=r"'requirepass \(redacted\)'"):
        load(DISK, tmp_path / "s.conf")


def test_the_slow_log_hides_the_passphrase_of_a_key():
    client = TestNode().connect()
    client.run("CONFIG SET slowlog-log-slower-than 0")
    client.run("CONFIG SET tls-key-file-pass private")
    logged = str(client.run("SLOWLOG GET"))
    assert "tls-key-file-pass" in logged
    assert "private" not in logged
