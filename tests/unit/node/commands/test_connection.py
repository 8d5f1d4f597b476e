"""HELLO, AUTH, RESET, QUIT, and the commands that need no password."""

from tests.support.node import TestNode
from trivet_node.clients.client import CLOSE_AFTER_REPLY, CLOSE_NOW, UNAUTHENTICATED
from trivet_node.config.settings import Config

WRONG_PASSWORD = "WRONGPASS invalid username-password pair or user is disabled."


def test_hello_introduces_and_switches() -> None:
    client = TestNode().connect()
    assert client.run("HELLO") == [
        *(
            b"server",
            b"redis",
            b"version",
            b"7.4.0",
            b"proto",
            2,
            b"id",
            1,
            b"mode",
            b"standalone",
            b"role",
            b"master",
        ),
        *(b"modules", client.run("MODULE LIST")),
    ]
    assert client.send("HELLO 3 SETNAME worker\r\n").startswith(b"%7\r\n$6\r\nserver\r\n")
    assert client.run("CLIENT GETNAME") == b"worker"
    assert client.send("GET none\r\n") == b"_\r\n"
    client.run("HELLO 2")
    assert client.send("GET none\r\n") == b"$-1\r\n"


def test_hello_without_a_version_changes_nothing() -> None:
    client = TestNode().connect()
    client.run("HELLO 3")
    assert client.send("HELLO\r\n").startswith(b"%7\r\n")


def test_hello_changes_nothing_after_an_error() -> None:
    client = TestNode().connect()
    assert client.run("HELLO 4") == "NOPROTO unsupported protocol version"
    assert client.run("HELLO x") == "ERR Protocol version is not an integer or out of range"
    assert client.run("HELLO 3 SETNAME 'a b'") == (
        "ERR Client names cannot contain spaces, newlines or special characters."
    )
    assert client.run("HELLO 3 AUTH nobody x") == WRONG_PASSWORD
    assert client.run("HELLO 3 AUTH default") == "ERR Syntax error in HELLO option 'AUTH'"
    assert client.send("GET none\r\n") == b"$-1\r\n"


def test_commands_need_the_password() -> None:
    node = TestNode(Config(requirepass="se cret"))
    client = node.connect()
    assert client.run("PING") == "NOAUTH Authentication required."
    assert not client.client.parser.authenticated
    assert client.run("HELLO 3").startswith("NOAUTH HELLO must be called with the client already authenticated")
    assert client.run("AUTH wrong") == WRONG_PASSWORD
    assert client.run("AUTH default wrong") == WRONG_PASSWORD
    assert client.run("AUTH somebody 'se cret'") == WRONG_PASSWORD
    assert client.run("AUTH 'se cret'") == b"OK"
    assert client.client.parser.authenticated
    assert client.run("PING") == b"PONG"
    assert client.run("RESET") == b"RESET"
    assert client.run("PING") == "NOAUTH Authentication required."
    assert client.run("HELLO 2 AUTH default 'se cret'")[0] == b"server"


def test_quit_and_unknown_commands_work_without_a_password() -> None:
    client = TestNode(Config(requirepass="x")).connect()
    assert client.run("NONSENSE") == "ERR unknown command 'NONSENSE', with args beginning with: "
    assert client.run("QUIT") == b"OK"
    assert client.client.flags & CLOSE_AFTER_REPLY


def test_a_new_password_applies_to_new_clients_only() -> None:
    node = TestNode()
    early = node.connect()
    assert early.run("CONFIG SET requirepass x") == b"OK"
    late = node.connect()
    assert early.run("PING") == b"PONG"
    assert late.run("PING") == "NOAUTH Authentication required."
    assert early.run("CONFIG SET requirepass ''") == b"OK"
    assert late.run("PING") == b"PONG"
    assert not late.client.flags & UNAUTHENTICATED


def test_auth_without_any_password() -> None:
    client = TestNode().connect()
    assert client.run("AUTH x").startswith("ERR AUTH <password> called without any password configured")
    assert client.run("AUTH default x") == b"OK"
    assert client.run("AUTH a b c") == "ERR syntax error"


def test_reset_forgets_everything() -> None:
    node = TestNode()
    client = node.connect()
    lines = ["HELLO 3", "SELECT 5", "CLIENT SETNAME me", "CLIENT NO-EVICT on", "CLIENT TRACKING on", "WATCH k"]
    for line in (*lines, "SUBSCRIBE c", "MULTI"):
        client.send(line + "\r\n")
    client.send("SET k v\r\n")
    assert client.run("RESET") == b"RESET"
    assert client.send("CLIENT GETNAME\r\n") == b"$-1\r\n"
    assert client.run("SET k v") == b"OK"
    assert node.server.pubsub.channels.subscribers == {}
    assert client.client.database.index == 0
    assert client.client.watch.keys == {}
    assert client.client.tracking is None
    # As in Redis, RESET does not change CLIENT NO-EVICT.
    assert "flags=e " in client.run("CLIENT INFO").decode()


def test_ping_answers_as_an_array_to_subscribers_of_resp2_only() -> None:
    client = TestNode().connect()
    client.send("SUBSCRIBE c\r\n")
    assert client.run("PING") == [b"pong", b""]
    assert client.run("PING hey") == [b"pong", b"hey"]
    client.send("RESET\r\n")
    client.send("HELLO 3\r\n")
    client.send("SUBSCRIBE c\r\n")
    assert client.send("PING\r\n") == b"+PONG\r\n"


def test_http_requests_close_the_connection() -> None:
    node = TestNode()
    client = node.connect()
    assert client.send("POST / HTTP/1.1\r\nHost: localhost\r\n\r\nFLUSHALL\r\n") == b""
    assert client.client.flags & CLOSE_NOW
    assert len(node.host.log_lines) == 1
    assert "Possible SECURITY ATTACK detected" in node.host.log_lines[0]
