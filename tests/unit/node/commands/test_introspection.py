"""COMMAND and its subcommands. tests/differential compares the rows themselves with redis-server."""

from tests.support.node import TestNode
from trivet_node.commands.documentation import load
from trivet_node.commands.table import COMMANDS


def names(reply: object) -> list[str]:
    assert isinstance(reply, list)
    return [name.decode() for name in reply]


def test_info_describes_a_command_in_both_protocols() -> None:
    client = TestNode().connect()
    assert client.run("COMMAND INFO get nonsense CONFIG|GET") == [
        [
            *(b"get", 2, [b"readonly", b"fast"], 1, 1, 1, [b"@read", b"@string", b"@fast"], []),
            [
                [
                    *(b"flags", [b"RO", b"access"], b"begin_search", [b"type", b"index", b"spec", [b"index", 1]]),
                    *(b"find_keys", [b"type", b"range", b"spec", [b"lastkey", 0, b"keystep", 1, b"limit", 0]]),
                ]
            ],
            [],
        ],
        None,
        [
            *(b"config|get", -3, [b"admin", b"noscript", b"loading", b"stale"], 0, 0, 0),
            *([b"@admin", b"@slow", b"@dangerous"], [], [], []),
        ],
    ]
    client.run("HELLO 3")
    assert client.send("COMMAND INFO time\r\n") == (
        b"*1\r\n*10\r\n$4\r\ntime\r\n:1\r\n~3\r\n+loading\r\n+stale\r\n+fast\r\n:0\r\n:0\r\n:0\r\n~1\r\n+@fast\r\n"
        b"~1\r\n$23\r\nnondeterministic_output\r\n~0\r\n~0\r\n"
    )


def test_everything_is_listed_once() -> None:
    client = TestNode().connect()
    listed = [name for name in names(client.run("COMMAND LIST")) if "|" not in name]
    assert sorted(listed) == sorted({command.name for command in COMMANDS})
    parts = [name for name in names(client.run("COMMAND LIST")) if "|" in name]
    assert sorted(parts) == sorted(part.name for command in COMMANDS for part in command.subcommands.values())
    assert client.run("COMMAND COUNT") == len(listed)
    assert names([entry[0] for entry in client.run("COMMAND")]) == listed
    assert names([entry[0] for entry in client.run("COMMAND INFO")]) == listed
    assert names(client.run("COMMAND DOCS")[::2]) == listed


def test_list_filters() -> None:
    client = TestNode().connect()
    assert names(client.run("COMMAND LIST FILTERBY PATTERN CONFIG*")) == [
        *("config", "config|get", "config|help", "config|resetstat", "config|rewrite", "config|set"),
    ]
    assert {"auth", "hello", "client|id"} <= set(names(client.run("COMMAND LIST FILTERBY ACLCAT connection")))
    assert client.run("COMMAND LIST FILTERBY MODULE x") == []
    assert client.run("COMMAND LIST FILTERBY COLOUR x") == "ERR syntax error"
    assert client.run("COMMAND LIST FILTERBY PATTERN") == "ERR syntax error"


def test_keys_of_a_request() -> None:
    client = TestNode().connect()
    assert client.run("COMMAND GETKEYS MSET a 1 b 2") == [b"a", b"b"]
    assert client.run("COMMAND GETKEYSANDFLAGS set k v") == [[b"k", [b"OW", b"update"]]]
    assert client.run("COMMAND GETKEYSANDFLAGS set k v get") == [[b"k", [b"RW", b"access", b"update"]]]
    assert client.run("COMMAND GETKEYS config get x") == "ERR The command has no key arguments"
    assert client.run("COMMAND GETKEYS mset a") == "ERR Invalid number of arguments specified for command"
    assert client.run("COMMAND GETKEYS nonsense a") == "ERR Invalid command specified"


def test_docs_describe_a_command() -> None:
    client = TestNode().connect()
    entry = load()["auth"]
    assert client.run("COMMAND DOCS auth nonsense") == [
        b"auth",
        [
            *(b"summary", entry["summary"].encode(), b"since", b"1.0.0", b"group", b"connection"),
            *(b"complexity", entry["complexity"].encode(), b"history", [[b"6.0.0", entry["history"][0][1].encode()]]),
            b"arguments",
            [
                [
                    *(b"name", b"username", b"type", b"string", b"since", b"6.0.0", b"flags", [b"optional"]),
                    *(b"display_text", b"username"),
                ],
                [b"name", b"password", b"type", b"string", b"display_text", b"password"],
            ],
        ],
    ]
