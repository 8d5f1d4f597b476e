"""Which calls of a pipeline are sent again. Each case gives the fate of each call, and the expected next steps."""

import pytest

from trivet_client.core import order
from trivet_client.core.calls import CallMaker, Decision, WaitCall
from trivet_client.core.router import retry_later
from trivet_client.errors import ClusterUnavailable, ConnectionLost

ENDINGS = {ConnectionLost: "unknown", ClusterUnavailable: "not-run", bytes: "done"}


def make_call(text):
    fate, *words = text.split()
    call = WaitCall(1, 0) if words == ["WAIT"] else CallMaker(True).call(tuple(words))
    if fate == "ran":
        call.decision, call.outcome = Decision.RETURN, b"OK"
    else:
        call.decision = retry_later(call, fate)
        call.is_lost, call.may_have_run = fate == "lost", fate.startswith("lost")
    return call


def next_steps(text, retry_lost="safe"):
    calls = [make_call(each) for each in text.split(",")]
    order.decide(calls, retry_lost)
    return " ".join(ENDINGS[type(call.outcome)] if call.decision is Decision.RETURN else "again" for call in calls)


@pytest.mark.parametrize(
    ("text", "safe", "always"),
    [
        ("lost SET n 0, lost INCR n", "unknown unknown", "again again"),
        ("lost SET a 0, lost INCR b", "again unknown", "again again"),
        ("lost SET a 0, lost SET a 1, lost GET a", "again again again", "again again again"),
        ("lost GET a, lost SET a 1", "unknown unknown", "unknown again"),
        ("lost EXPIRE a 9, lost SET a 1", "unknown unknown", "again again"),
        ("lost SET a 0, lost MSET a 1 {a}b 1, lost INCR {a}b", "unknown unknown unknown", "again again again"),
        ("lost SET a 0, lost FLUSHALL", "unknown unknown", "again again"),
    ],
)
def test_lost_calls_on_a_key_are_repeated_together(text, safe, always):
    assert next_steps(text) == safe
    assert next_steps(text, "always") == always
    assert set(next_steps(text, "never").split()) == {"unknown"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("refused INCR a, refused INCR a", "again again"),
        ("ran INCR a, refused INCR a", "done again"),
        ("refused INCR a, ran INCR {a}b", "again done"),
        ("refused INCR a, ran GET a", "again again"),
        ("refused SET a 0, ran INCR a", "not-run done"),
        ("refused GET a, lost INCR a", "not-run unknown"),
        ("lost-then-refused SET a 0, ran INCR a", "unknown done"),
        ("refused SET a 0, ran FLUSHALL", "not-run done"),
        ("refused SET a 0, ran FT.DROPINDEX i DD", "not-run done"),
        ("refused SET a 0, ran FT.DROP i", "not-run done"),
        ("refused SET a 0, ran MGET a {a}b, ran INCR {a}b", "not-run done done"),
        ("refused SET a 0, ran MGET a {a}b, ran GET {a}b", "again again again"),
    ],
)
def test_a_refused_call_is_not_overtaken(text, expected):
    assert next_steps(text) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("lost SET a 0, lost WAIT", "again again"),
        ("refused INCR a, ran WAIT", "again again"),
        ("ran SET a 0, lost WAIT", "done unknown"),
        ("lost INCR a, lost WAIT", "unknown unknown"),
        ("ran SET a 0, refused SET a 1, ran WAIT", "done again unknown"),
    ],
)
def test_wait_is_repeated_with_all_calls_or_fails(text, expected):
    assert next_steps(text) == expected
