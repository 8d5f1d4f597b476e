"""JSON and search as modules and as ACL categories."""

import random
import sys

import pytest

from tests.support.node import TestNode
from trivet_node.server import modules
from trivet_wire.acl.categories import CATEGORIES

JSON = [b"name", b"ReJSON", b"ver", 20809, b"path", b"", b"args", []]
SEARCH = [b"name", b"search", b"ver", 21020, b"path", b"", b"args", []]


def test_three_commands_name_the_modules():
    node = TestNode()
    assert node.run("MODULE LIST") == node.run("HELLO")[-1] == [JSON, SEARCH]
    lines = node.run("INFO modules").decode().splitlines()
    assert [line.partition(",api=")[0] for line in lines[1:]] == [
        "module:name=ReJSON,ver=20809",
        "module:name=search,ver=21020",
    ]
    assert node.run("COMMAND LIST FILTERBY MODULE ReJSON") == node.run("ACL CAT json")
    assert b"json.get" in node.run("ACL CAT json")
    node.run("HELLO 3")
    assert node.send_request("MODULE", "LIST").startswith(b"*2\r\n%4\r\n$4\r\nname\r\n")


def test_search_is_not_named_without_its_extra(monkeypatch):
    monkeypatch.setitem(sys.modules, "pyroaring", None)
    modules.search_is_installed.cache_clear()
    try:
        assert TestNode().run("MODULE LIST") == [JSON]
    finally:
        modules.search_is_installed.cache_clear()


@pytest.mark.parametrize(
    ("rules", "allowed"),
    [
        ("+@json ~*", [True, True, True]),
        ("+@read ~*", [True, False, False]),
        ("+@all -@json ~*", [False, False, False]),
        ("+@all -json.set %R~a ~b", [True, False, False]),
        ("+@json ~a", [True, True, False]),
    ],
)
def test_rules_apply_to_documents(rules, allowed):
    node = TestNode()
    node.run(f"ACL SETUSER u {rules}")
    lines = ("JSON.GET a", "JSON.SET a $ 1", "JSON.MSET a $ 1 b $ 2")
    assert [node.run(f"ACL DRYRUN u {line}") == b"OK" for line in lines] == allowed


@pytest.mark.long
@pytest.mark.parametrize("newer", [[], ["@json", "@search", "json.get", "json.debug", "json.debug|help", "@bloom"]])
def test_listed_rules_give_the_same_permissions_and_name_modules_only_if_the_user_has(newer):
    rng, node = random.Random(1), TestNode()
    names = ["@all", "get", "client", "client|id", *[f"@{category}" for category in CATEGORIES], *newer * 2]
    names += ["@read", "@write", "@slow", "@fast"] * 3
    for _ in range(40):
        rules = [rng.choice("+-") + name for name in rng.choices(names, k=rng.randint(1, 5))]
        assert node.call("ACL", "SETUSER", "given", "reset", *rules) == b"OK"
        listed = node.run("ACL GETUSER given")[5]
        assert node.call("ACL", "SETUSER", "listed", "reset", *listed.split()) == b"OK"
        given, again = (node.server.users.find(name).own for name in (b"given", b"listed"))
        assert (given.commands, given.future_commands) == (again.commands, again.future_commands), rules
        assert newer or not any(word in listed for word in (b"json", b"@search", b"ft.")), rules
