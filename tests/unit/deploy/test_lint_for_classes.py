"""What lint accepts for the classes for redis-py, and the scripts that build their keys."""

import shlex

import pytest

from trivet_deploy.lint.calls import parse_call
from trivet_deploy.lint.linter import Linter
from trivet_deploy.lint.report import Report
from trivet_deploy.lint.rules import Client
from trivet_wire.quoting import quoted


def lint(story, client):
    """Commands are separated by `;`. Those of a script begin with `lua`."""
    linter = Linter(Report(), client=client)
    for words in map(shlex.split, story.split(";")):
        sender = words.pop(0) if words[0] == "lua" else "127.0.0.1:1"
        linter.feed(parse_call(b"1.5 [0 %s] %s" % (sender.encode(), b" ".join(quoted(it.encode()) for it in words))))
    linter.finish()
    return linter.report


@pytest.mark.parametrize(
    ("story", "first_client"),
    [
        *((each, Client.CLASSES) for each in ("MGET a b", "JSON.MGET a b $", "DEL a b", "SCAN 0", "KEYS *")),
        *(
            (each, Client.CLASSES)
            for each in ("ACL DELUSER ada", "GET a; INFO keyspace", "PSUBSCRIBE __subkeyspace@0__:*")
        ),
        *((each, Client.SPLITTING_CLASSES) for each in ("MSET a 1 b 1", "MULTI; GET a; GET b; EXEC")),
        ("MULTI; DBSIZE; EXEC", Client.SPLITTING_CLASSES),
        *((each, None) for each in ("RENAME a b", "MULTI; RENAME a b; EXEC", "WATCH a b; MULTI; GET a; EXEC")),
        *((each, None) for each in ("WAIT 1 0", "MEMORY STATS", "EVAL s 0; lua KEYS *", "MULTI; SCAN 0; EXEC")),
        *((each, None) for each in ("PUBLISH news 1", "SUBSCRIBE __redis__:invalidate", "MULTI; SCRIPT FLUSH; EXEC")),
    ],
)
def test_lint_accepts_only_what_the_client_handles(story, first_client):
    accepting = [client for client in Client if lint(story, client).status == "ok"]
    assert accepting == [client for client in Client if first_client is not None and client >= first_client]


@pytest.mark.parametrize("client", Client)
@pytest.mark.parametrize(
    ("story", "rules"),
    [
        ("EVAL s 1 {q}:jobs; lua GET {q}:jobs", []),
        ("EVAL s 1 {q}:jobs; lua GET {q}:job:7", ["built-key"]),
        ("FCALL f 1 {q}:jobs {q}:done; lua RENAME {q}:jobs {q}:done", ["built-key"]),
        ("EVAL s 1 {q}:jobs; lua GET other", ["undeclared-key"]),
        ("EVAL s 0; lua GET {q}:jobs", ["undeclared-key"]),
        ("EVAL s 2 {q}:jobs {q}:news; lua PUBLISH {q}:news 1", ["key-as-value", "publish-count"]),
        ("EVAL s 2 {q}:jobs {q}:all; lua SADD {q}:all {q}:jobs", ["key-as-value"]),
        ("EVAL s 2 {q}:jobs {q}:all {q}:jobs; lua SADD {q}:all {q}:jobs", []),
    ],
)
def test_a_script_that_builds_its_keys(story, rules, client):
    findings = lint(story, client).findings
    assert sorted(each.rule for each in findings) == rules
    assert all("key_prefix" in each.remedy for each in findings if each.rule != "publish-count")


@pytest.mark.parametrize(
    ("story", "helps"),
    [
        *((each, True) for each in ("RENAME a b", "MSET a 1 b 1", "WATCH a; MULTI; GET b; EXEC")),
        ("EVAL s 2 a b; lua GET a", True),
        *((each, False) for each in ("MGET a b", "SSUBSCRIBE a b", "EVAL s 2 a b; lua GET {a}:built")),
    ],
)
def test_the_remedy_names_a_prefix_only_if_that_helps(story, helps):
    (finding,) = [each for each in lint(story, Client.ANY).findings if each.rule.startswith("cross-slot")]
    assert ('key_prefix="{app}:"' in finding.remedy) == helps
