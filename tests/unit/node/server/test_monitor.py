"""MONITOR: its lines, and its costs."""

from tests.support.node import START_MS, TestNode
from trivet_node.clients.client import CLOSE_NOW
from trivet_wire.quoting import quoted, split_words

_TIME = f"{START_MS // 1000}.123456"


def test_quoted_text_can_be_parsed_again() -> None:
    data = bytes(range(1, 256))
    assert split_words(quoted(data)) == [data]
    assert quoted(b"\\x07\\\a'\\\\x08\b\x7f") == rb'"\\x07\\\a' + b"'" + rb'\\\\x08\b\x7f"'
    assert quoted(b'a"\\\n\r\t\a\b\0\xff ~') == rb'"a\"\\\n\r\t\a\b\x00\xff ~"'


def test_monitors_receive_each_request_after_its_reply() -> None:
    node = TestNode()
    monitor, client = node.connect("127.0.0.1:2000"), node.connect("127.0.0.1:3000")
    assert monitor.run("MONITOR") == b"OK"
    client.run("SET k 'a b'")
    assert monitor.read() == [f'{_TIME} [0 127.0.0.1:3000] "SET" "k" "a b"'.encode()]
    assert monitor.client in node.server.pending
    assert monitor.run_all("ECHO x") == [b"x", f'{_TIME} [0 127.0.0.1:2000] "ECHO" "x"'.encode()]
    client.run("AUTH default secret")
    assert monitor.read() == [f'{_TIME} [0 127.0.0.1:3000] "AUTH" "(redacted)" "(redacted)"'.encode()]


def test_monitors_cost_nothing_once_they_are_gone() -> None:
    node = TestNode()
    monitors = [node.connect() for _ in range(3)]
    for monitor in monitors:
        monitor.run("MONITOR")
    assert node.server.checks != 0
    monitors[0].run("RESET")
    node.disconnect(monitors[1])
    assert node.server.checks != 0
    node.disconnect(monitors[2])
    node.run("PING")
    assert node.server.checks == 0
    monitors[0].run("GET k")
    assert monitors[0].read() == []


def test_closing_monitors_and_monitors_without_replies_receive_nothing() -> None:
    node = TestNode()
    monitor, closing, client = node.connect(), node.connect(), node.connect()
    for each in (monitor, closing):
        each.run("MONITOR")
    node.server.close_client(closing.client, CLOSE_NOW)
    assert monitor.send("CLIENT REPLY OFF\r\n") == b""
    client.run("PING")
    assert monitor.read() == closing.read() == []
    assert len(monitor.run_all("CLIENT REPLY ON")) == 2
    assert len(monitor.run_all("CLIENT REPLY SKIP")) == 1
    assert monitor.run_all("PING") == []
    assert len(monitor.run_all("PING")) == 2


def test_an_idle_monitor_is_not_closed_and_counts_as_a_normal_client() -> None:
    node = TestNode()
    monitor = node.connect()
    monitor.run("MONITOR")
    assert not monitor.client.may_time_out()
    assert "flags=O " in node.connect().run("CLIENT LIST TYPE normal").decode()


def test_a_unix_socket_is_named_by_its_path() -> None:
    node = TestNode()
    monitor = node.connect()
    monitor.run("MONITOR")
    client = node.connect("/tmp/t.sock:0")
    client.client.local_address = "/tmp/t.sock:0"
    client.run("PING")
    assert monitor.read() == [f'{_TIME} [0 unix:/tmp/t.sock] "PING"'.encode()]
