"""A user finds no key that the ACL hides."""

import pytest

from tests.support.indexed_node import found, index_info
from tests.support.node import TestNode


@pytest.fixture
def node():
    node = TestNode()
    node.run("FT.CREATE docs PREFIX 1 doc: SCHEMA tag TAG n NUMERIC")
    node.first.run_all("HSET doc:a tag red\r\nHSET doc:b tag red,secret\r\nHSET doc:hidden n secret")
    return node


def user(node, rules):
    assert node.run(f"ACL SETUSER someone on nopass {rules}") == b"OK"
    client = node.connect()
    client.run("AUTH someone x")
    return client


@pytest.mark.parametrize(
    ("rules", "keys"),
    [
        ("+@all ~doc:a", ["doc:a"]),
        ("+@all ~doc:*", ["doc:a", "doc:b"]),
        ("+@all ~doc:a*", ["doc:a"]),
        ("+@all ~doc:", []),
        ("+@all", []),
        ("+@all %W~* %R~doc:b", ["doc:b"]),
        ("+@search ~doc:a '(+get ~*)'", ["doc:a"]),
        ("+ft.search ~doc:a '(+ft.search ~doc:b)'", ["doc:a", "doc:b"]),
        ("+ft.search|docs ~doc:a '(+ft.search|other ~*)'", ["doc:a"]),
    ],
)
def test_a_search_has_the_keys_of_the_selectors_that_allow_it(node, rules, keys):
    assert found(user(node, rules)) == keys


@pytest.mark.parametrize(
    ("rules", "allowed"),
    [
        ("+@read +@write", "SEARCH AGGREGATE TAGVALS DROPINDEX"),
        ("+@read +@write -@dangerous", "SEARCH AGGREGATE"),
        ("+@all -@admin", "SEARCH AGGREGATE TAGVALS INFO CREATE ALIASADD DROPINDEX"),
        ("+@search", "SEARCH AGGREGATE TAGVALS INFO _LIST _DUMP CONFIG CREATE ALIASADD DROPINDEX"),
    ],
)
def test_the_categories_are_those_of_redis_8(node, rules, allowed):
    lines = ["SEARCH docs *", "AGGREGATE docs *", "TAGVALS docs tag", "INFO docs", "_LIST", "_DUMP", "CONFIG GET *"]
    lines += ["CREATE new SCHEMA a TAG", "ALIASADD a docs", "DROPINDEX docs"]
    client = user(node, f"~* {rules}")
    assert [line.split()[0] for line in lines if "NOPERM" not in str(client.run(f"FT.{line}"))] == allowed.split()


@pytest.mark.parametrize(
    "line",
    ["CREATE new SCHEMA a TAG", "ALTER docs SCHEMA ADD b TAG", "ALIASADD b docs", "ALIASUPDATE a docs", "ALIASDEL a"],
)
@pytest.mark.parametrize("rules", ["+@all -@write", "+@search -@write"])
def test_a_user_without_writes_changes_no_index_until_a_later_rule_allows_it(node, rules, line):
    node.run("FT.ALIASADD a docs")
    reader = user(node, f"~* {rules}")
    assert "NOPERM" in str(reader.run(f"FT.{line}"))
    assert found(reader)
    assert user(node, f"~* {rules} +@search").run(f"FT.{line}") == b"OK"


def test_no_other_reply_reveals_a_hidden_key(node):
    client = user(node, "+@all ~doc:a")
    assert client.run("FT.SEARCH docs * LIMIT 0 0") == [1]
    assert client.run("FT.SEARCH docs * INKEYS 1 doc:b") == [0]
    assert client.run("FT.TAGVALS docs tag") == [b"red"]
    assert client.call("EVAL", "return redis.call('FT.SEARCH', 'docs', '*', 'NOCONTENT')", 0) == [1, b"doc:a"]
    assert "doc:hidden" in str(index_info(node))
    info = index_info(client)
    assert (int(info["num_docs"]), "hidden" in str(info), "secret" in str(info)) == (1, False, False)


@pytest.mark.parametrize(("rules", "left"), [("~doc:?", 3), ("%R~*", 3), ("~doc:\\*", 3), ("%W~d*", 1)])
def test_deleting_documents_needs_the_right_to_write_the_whole_prefix(node, rules, left):
    reply = user(node, f"+@all {rules}").run("FT.DROPINDEX docs DD")
    assert reply == b"OK" if left == 1 else reply.startswith("NOPERM")
    assert (node.run("DBSIZE"), len(node.run("FT._LIST"))) == (left, int(left == 3))


CHANGES = [
    "FT.ALTER docs SCHEMA ADD more TAG",
    "FT.ALTER alias SCHEMA ADD more TAG",
    "FT.DROPINDEX docs",
    "FT.DROPINDEX alias",
    "FT.DROP docs KEEPDOCS",
    "FT.ALIASADD new docs",
    "FT.ALIASUPDATE new docs",
    "FT.ALIASUPDATE alias blog",
    "FT.ALIASDEL alias",
]


@pytest.mark.parametrize("line", CHANGES)
def test_a_change_needs_rights_to_all_prefixes_of_the_index(node, line):
    node.run("FT.ALIASADD alias docs")
    client = user(node, "+@all ~blog:* ~doc:a*")
    assert client.run("FT.CREATE blog PREFIX 1 blog: SCHEMA tag TAG") == b"OK"
    before = node.run("FT._DUMP")
    assert client.run(line) == "NOPERM User does not have the required permissions to query the index"
    assert node.run("FT._DUMP") == before
    node.run("ACL SETUSER someone %R~doc:*")
    assert client.run(line) == b"OK"
