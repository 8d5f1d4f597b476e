"""The linter on lines of MONITOR. tests/interop/test_lint_judged.py compares its verdicts with a real cluster."""

import json
import re
import shlex

import pytest

from tests.support.manual import ROOT
from trivet_deploy.lint import linter as linter_module
from trivet_deploy.lint.calls import parse_call
from trivet_deploy.lint.linter import Linter
from trivet_deploy.lint.report import Report
from trivet_deploy.lint.rules import RULES
from trivet_wire.quoting import quoted


def line(words, client="127.0.0.1:1", database=0):
    return b"1.5 [%d %s] %s" % (database, client.encode(), b" ".join(map(quoted, words)))


def lint(story, *ignored):
    """Commands are separated by `;`. `@NAME` in front names another client."""
    linter = Linter(Report(), ignored)
    for words in map(shlex.split, story.split(";")):
        client = words.pop(0)[1:] if words[0].startswith("@") else "[::1]:1"
        linter.feed(parse_call(line([word.encode() for word in words], client)))
    linter.finish()
    return linter.report


def found(story, *ignored):
    return [each.rule for each in lint(story, *ignored).findings]


@pytest.mark.parametrize(
    ("story", "rules"),
    [
        ("MULTI; @other GET b; SET a 1; EXEC; GET b", ""),
        ("WATCH a; GET b; MULTI; SET a 1; EXEC", ""),
        ("FUNCTION LOAD text; FCALL f 1 a", "one-shard"),
        ("FUNCTION LIST; SCRIPT LOAD text", ""),
        ("SET a 1; WAIT 1 0", "one-shard"),
        ("TS.MADD a 1 1 b 1 1", "unknown-command"),
        ("WATCH a; @other UNWATCH; MULTI; SET b 1; EXEC", "cross-slot-transaction"),
        ("WATCH a; MULTI; UNWATCH; SET b 1; EXEC", "cross-slot-transaction"),
        ("WATCH a; WATCH b", "cross-slot-transaction"),
        *((f"WATCH a; {end}; MULTI; SET b 1; EXEC", "") for end in ("UNWATCH", "RESET", "QUIT", "MULTI; DISCARD")),
        ("WATCH a; MULTI; EXEC", "unseen-transaction"),
        ("WATCH a; MULTI; EXEC; WATCH b; MULTI; SET b 1; EXEC", "unseen-transaction"),
        ("WATCH a; MULTI; EXEC; @other WATCH a; @other MULTI; @other SET a 1; @other EXEC", ""),
        ("MULTI; EXEC", ""),
        # The first connection has ended, and a new one has its address.
        *((f"WATCH a; {new}; MULTI; SET b 1; EXEC", "") for new in ("HELLO 3", "CLIENT SETINFO x y", "MULTI")),
        ("EVAL s 1 a; @lua GET b; @other EVAL t 1 b; @lua GET b", "undeclared-key"),
        ("MULTI; EVAL s 0; @lua GET b; GET b; EXEC", "built-key"),
        ("EVAL s 1 a; @lua MGET a b", "undeclared-key"),
        ("EVAL s 3 a b", ""),
        ("MSETEX 2 a 1 b 1", "cross-slot-command"),
        ("SCRIPT LOAD '#!lua flags=no-cluster\nreturn 1'", "no-cluster-flag"),
        ("FUNCTION LOAD \"#!lua name=l\nf{flags={'no-cluster'}}\"", "no-cluster-flag one-shard"),
        ("EVAL 'return 1 -- flags=no-cluster' 0", ""),
        *((each, "one-shard") for each in ("SCAN 0", "KEYS *", "FLUSHDB", "PUBSUB NUMSUB x", "PUBSUB SHARDNUMSUB a")),
        *((each, "one-shard") for each in ("INFO server Keyspace", "SCRIPT FLUSH", "MEMORY STATS", "LASTSAVE")),
        *((each, "nested-one-shard") for each in ("EVAL s 0; @lua DBSIZE", "MULTI; KEYS *; EXEC")),
        ("KEYS a*; EVAL s 0; @lua KEYS a*", "one-shard nested-one-shard"),
        *((each, "publish-count") for each in ("PUBLISH news x", "EVAL s 0; @lua PUBLISH news x")),
        ("HSCAN a 0; SUBSCRIBE a b * __key*; PSUBSCRIBE __keys news:* ?x*; SPUBLISH a x; CLIENT TRACKING ON; INFO", ""),
        *((f"PSUBSCRIBE {each}", "keyspace-notifications") for each in ("__key*__:*", "*", "__*:expired", "_[_]key*")),
        *((f"PSUBSCRIBE {each}", "keyspace-notifications") for each in ("__keyspace@0__:a*", "__key?????@0__:a")),
        ("CLIENT TRACKING ON BCAST", "keyspace-notifications"),
        ("SUBSCRIBE __redis__:invalidate", "keyspace-notifications"),
        ("SUBSCRIBE news __keyevent@0__:expired", "keyspace-notifications"),
    ],
)
def test_stories(story, rules):
    assert found(story) == rules.split()


def test_a_finding_is_a_group_without_values():
    report = lint(";".join(f"MULTI; HSET cart:{n}:items secret secret; INCR user:{n}; EXEC" for n in range(7, 40)))
    (finding,) = report.findings
    assert (finding.count, finding.patterns) == (33, ["cart:*:items", "user:*"])
    assert finding.example == "MULTI; HSET cart:7:items ?; INCR user:7"
    assert "cart:{7}:items and user:{7}" in finding.remedy
    assert "secret" not in json.dumps(lint("MSET a secret b secret; EVAL secret 2 a b secret").document())


@pytest.mark.parametrize(
    ("story", "names_client"),
    [
        ("MGET a b", True),
        ("RENAME a b", False),
        ("MULTI; GET a; GET b; EXEC", True),
        ("WATCH a; MULTI; GET b; EXEC", False),
        ("MULTI; RENAME a b; EXEC", False),
        ("KEYS *", True),
        ("EVAL s 0; @lua KEYS *", False),
    ],
)
def test_the_remedy_names_the_client_only_if_that_helps(story, names_client):
    without_prefix_advice = re.sub(r"If you cannot rename.*?one slot", "", lint(story).findings[0].remedy)
    assert ("trivet_client.redis_py.Redis" in without_prefix_advice) == names_client


@pytest.mark.parametrize(("story", "is_one_shard"), [("MGET post:1:a post:2:a", True), ("MGET post:1:a user:1", False)])
def test_the_remedy_says_if_its_tag_would_not_spread_the_keys(story, is_one_shard):
    assert ("on one shard" in lint(story).findings[0].remedy) == is_one_shard


def test_a_database_that_was_chosen_before_monitor_began():
    linter = Linter(Report())
    linter.feed(parse_call(line([b"GET", b"a"], database=3)))
    assert [(each.rule, each.command) for each in linter.report.findings] == [("other-database", "SELECT 3")]


@pytest.mark.parametrize(("tagged", "others", "rules"), [(100, 99, ["hot-tag"]), (100, 100, []), (99, 0, [])])
def test_a_hot_tag_is_only_a_warning(tagged, others, rules):
    report = lint(";".join([f"GET {{app}}:{n}" for n in range(tagged)] + ["GET a"] * others))
    assert ([each.rule for each in report.findings], report.status) == (rules, "ok")


@pytest.mark.parametrize(
    ("ignored", "left"),
    [
        ("cross-slot-command", 1),
        ("cross-slot-command:mget", 2),
        ("cross-slot-command:a:*", 2),
        ("cross-slot-command:a:* cross-slot-command:b:*", 1),
        ("cross-slot-command:b:* one-shard:KEYS one-shard:a:*", 3),
    ],
)
def test_ignore(ignored, left):
    report = lint("MGET a:1 a:2; DEL a:1 b:1; DBSIZE", *ignored.split())
    assert (len(report.findings), report.ignored) == (left, 3 - left)


def test_health_checks_and_sentinels_are_no_traffic():
    assert lint("HELLO 3; PING; INFO; PUBLISH __sentinel__:hello x").status == "unknown"
    assert lint("PUBLISH news x", "publish-count").status == "ok"


def test_what_cannot_be_judged_is_said():
    assert [lint("TS.MADD a 1 1 b 1 1", *each).status for each in ([], ["unknown-command"])] == ["findings", "ok"]
    assert "Unix socket" in lint("@unix:/tmp/s MULTI; @unix:/tmp/s EXEC").notes.pop()
    assert lint("GET a; @lua GET b").status == "unknown"


def test_keys_stay_text():
    linter = Linter(Report())
    linter.feed(parse_call(line([b"MGET", b'\x1b[red]" "\n\xff', "é\u202e".encode()])))
    lines = list(linter.report.lines())
    assert all(each.isprintable() for each in lines)
    assert r'  example  MGET \x1b[red]" "\n\xff é\u202e' in lines
    assert json.dumps(linter.report.document()).isascii()


def test_memory_is_bounded(monkeypatch):
    monkeypatch.setattr("trivet_deploy.lint.report._FINDINGS_MAX", 20)
    monkeypatch.setattr(linter_module, "_OPEN_TRANSACTIONS_MAX", 10)
    monkeypatch.setattr(linter_module, "_CALLS_MAX", 10)
    linter = Linter(Report())
    for client, words in [
        *((f"host:{n}", [b"WATCH", b"a"]) for n in range(100)),
        *(("host:0", [b"EVAL", b"return %d" % n, b"2", b"a", b"b"]) for n in range(100)),
        *(("host:1", words) for words in [[b"MULTI"], [b"GET", b"b"], *[[b"PING"]] * 100, [b"GET", b"a"]]),
    ]:
        linter.feed(parse_call(line(words, client)))
    assert len(linter._transactions) == 10 and max(len(each.calls) for each in linter._transactions.values()) < 10
    linter.finish()
    findings = linter.report.findings
    assert (len(findings), sum(each.count for each in findings)) == (22, 101)


def test_the_manual_has_each_rule():
    page = (ROOT / "docs/specification/tools.md").read_text()
    assert [rule.name for rule in RULES if f"| `{rule.name}` | {rule.severity} |" not in page] == []


def test_a_report_with_a_gap_does_not_say_that_the_server_was_idle():
    report = Report(gaps={"lint could not watch: WRONGPASS invalid password."})
    assert list(report.lines()) == [
        "Error: commands are missing, because lint could not watch: WRONGPASS invalid password.",
        "Error: nothing was checked.",
    ]
    assert list(Report().lines()) == ["Error: nothing was checked, because no client has worked with the server."]
