"""MIGRATE with a fake target: requests, deleted keys, propagation and replies."""

import pytest

from tests.support.node import TestNode, parse_replies
from trivet_node.commands.keys.migrate import COMMANDS
from trivet_node.config.settings import Config
from trivet_node.server.drivers import ANSWERED, NOT_CONNECTED, NOT_READ, NOT_WRITTEN, MigrateResult


class MigratingNode(TestNode):
    """A node with three keys, whose host replies in place of the target."""

    __test__ = False

    def __init__(self, config: Config | None = None) -> None:
        super().__init__(config)
        for key in ("a", "b", "c"):
            self.call("SET", key, key * 3)
        self.record_stream()

    def migrate(self, answers: list[bytes], *arguments: str | int, outcome: int = ANSWERED) -> object:
        self.host.migrate_result = MigrateResult(outcome, answers)
        return self.call("MIGRATE", "there", 7000, *arguments)

    def sent(self) -> list[list[list[bytes]]]:
        """Return the requests that each MIGRATE sent to the target."""
        return [parse_replies(requests) for requests in self.host.sent_requests]

    def keys(self) -> list[bytes]:
        return sorted(self.call("KEYS", "*"))


@pytest.fixture
def node() -> MigratingNode:
    return MigratingNode()


@pytest.mark.parametrize(("was_closed", "attempts"), [(False, 1), (True, 2)])
def test_one_more_attempt_after_the_end_of_the_connection(node: MigratingNode, was_closed, attempts) -> None:
    node.host.migrate_result = MigrateResult(NOT_READ, [], was_closed)
    assert str(node.call("MIGRATE", "there", 7000, "a", 0, 100)).startswith("IOERR")
    assert len(node.sent()) == attempts


def test_a_script_that_its_client_may_repeat_moves_no_key(node: MigratingNode) -> None:
    node.host.migrate_result = MigrateResult(ANSWERED, [b"+OK", b"+OK"])
    request = "EVAL", "return redis.call('MIGRATE', 'there', 7000, KEYS[1], 0, 100)", 1, "a"
    with_session = node.connect()
    with_session.run("RECEIPTS OPEN")
    assert "send MIGRATE outside the script" in str(with_session.call(*request))
    assert node.sent() == []
    assert with_session.run("MIGRATE there 7000 b 0 100") == b"OK"
    assert (node.call(*request), node.keys()) == (b"OK", [b"c"])


def test_a_key_moves(node: MigratingNode) -> None:
    payload = node.call("DUMP", "a")
    assert node.migrate([b"+OK", b"+OK"], "a", 3, 500) == b"OK"
    assert node.sent() == [[[b"SELECT", b"3"], [b"RESTORE", b"a", b"0", payload]]]
    assert node.host.sent_to == [("there", 7000, 500)]
    assert node.keys() == [b"b", b"c"]
    assert node.take_stream() == [[b"SELECT", b"0"], [b"DEL", b"a"]]


def test_options(node: MigratingNode) -> None:
    node.call("PEXPIRE", "b", 5000)
    node.take_stream()
    answers = [b"+OK"] * 4
    arguments = ("", 0, 0, "COPY", "REPLACE", "AUTH2", "user", "secret", "KEYS", "b", "missing", "c")
    assert node.migrate(answers, *arguments) == b"OK"
    sent = node.sent()[0]
    assert [command[0] for command in sent] == [b"AUTH", b"SELECT", b"RESTORE", b"RESTORE"]
    assert sent[0] == [b"AUTH", b"user", b"secret"]
    assert (sent[2][1:3], sent[2][4:]) == ([b"b", b"5000"], [b"REPLACE"])
    assert node.host.sent_to[0][2] == 1000
    assert node.keys() == [b"a", b"b", b"c"]
    assert node.take_stream() == []


def test_only_acknowledged_keys_are_deleted(node: MigratingNode) -> None:
    answers = [b"+OK", b"+OK", b"-BUSYKEY Target key name already exists.", b"+OK"]
    error = "ERR Target instance replied with error: BUSYKEY Target key name already exists."
    assert node.migrate(answers, "", 0, 100, "KEYS", "a", "b", "c") == error
    assert node.keys() == [b"b"]
    assert node.take_stream() == [[b"SELECT", b"0"], [b"DEL", b"a", b"c"]]


def test_only_acknowledged_keys_are_deleted_after_a_broken_connection(node: MigratingNode) -> None:
    error = "IOERR error or timeout reading to target instance"
    assert node.migrate([b"+OK", b"+OK"], "", 0, 100, "KEYS", "a", "b", outcome=NOT_READ) == error
    assert node.keys() == [b"b", b"c"]
    assert node.take_stream() == [[b"SELECT", b"0"], [b"DEL", b"a"]]


@pytest.mark.parametrize(
    ("outcome", "error"),
    [
        (NOT_CONNECTED, "IOERR error or timeout connecting to the client"),
        (NOT_WRITTEN, "IOERR error or timeout writing to target instance"),
        (NOT_READ, "IOERR error or timeout reading to target instance"),
    ],
)
def test_keys_stay_if_the_target_does_not_reply(node: MigratingNode, outcome: int, error: str) -> None:
    assert node.migrate([], "a", 0, 100, outcome=outcome) == error
    assert node.keys() == [b"a", b"b", b"c"]
    assert node.take_stream() == []


def test_keys_stay_if_the_target_refuses_the_database(node: MigratingNode) -> None:
    answers = [b"-ERR DB index is out of range", b"+OK"]
    error = "ERR Target instance replied with error: ERR DB index is out of range"
    assert node.migrate(answers, "a", 99, 100) == error
    assert node.keys() == [b"a", b"b", b"c"]


def test_refusals_before_anything_is_sent(node: MigratingNode) -> None:
    not_empty = "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string"
    for arguments, reply in (
        (("missing", 0, 100), b"NOKEY"),
        (("", 0, 100, "KEYS"), b"NOKEY"),
        (("a", "x", 100), "ERR value is not an integer or out of range"),
        (("a", 0, "x"), "ERR value is not an integer or out of range"),
        (("a", 0, 100, "OTHER"), "ERR syntax error"),
        (("a", 0, 100, "AUTH"), "ERR syntax error"),
        (("a", 0, 100, "AUTH2", "user"), "ERR syntax error"),
        (("a", "x", "y", "KEYS", "b"), not_empty),
    ):
        assert node.migrate([], *arguments) == reply
    assert node.sent() == []


def test_cluster_nodes_send_restore_asking() -> None:
    node = MigratingNode(Config(cluster_enabled=True))
    node.migrate([b"+OK", b"+OK"], "a", 0, 100)
    assert node.sent()[0][1][0] == b"RESTORE-ASKING"


@pytest.mark.parametrize(
    ("words", "keys"),
    [
        ("k", ["k"]),
        ("'' KEYS a b", ["a", "b"]),
        ("k KEYS a", []),
        ("'' KEYS", [""]),
        ("'' AUTH keys KEYS a", ["a"]),
        ("'' AUTH2 keys keys KEYS a", ["a"]),
        ("'' copy bogus replace keys a keys b", ["a", "keys", "b"]),
        ("'' AUTH2 KEYS a", [""]),
        ("k AUTH KEYS", ["k"]),
    ],
)
def test_the_keys_of_a_request_are_found(words: str, keys: list[str]) -> None:
    key, *options = words.replace("''", "\0").split()
    arguments = ["migrate", "host", "1", key.strip("\0"), "0", "10", *options]
    assert COMMANDS[0].keys([word.encode() for word in arguments]) == [key.encode() for key in keys]
