"""Which requests can wait, for how long, and what they become on a new connection."""

import pytest

from trivet_wire.waits import NAMES, wait_of

# Each has a timeout of five seconds, which is `{}`.
IN_SECONDS = [
    "BLMOVE a b LEFT RIGHT {}",
    "BLMOVEM a b LEFT RIGHT {} EXACTLY 3 BULK",
    "BLMPOP {} 2 a b LEFT COUNT 3",
    "BLPOP a b {}",
    "brpop a {}",
    "BRPOPLPUSH a b {}",
    "BZMPOP {} 1 a MIN",
    "BZPOPMAX a {}",
    "BZPOPMIN a {}",
]
IN_MILLISECONDS = [
    "WAIT 1 {}",
    "WAITAOF 1 1 {}",
    "XREAD COUNT 2 block {} STREAMS a b 0 0",
    "XREAD BLOCK 1 BLOCK {} STREAMS block 0",
    "XREAD MAXCOUNT 2 MAXSIZE 100 BLOCK {} STREAMS a 0",
    "XREAD NEWOPTION BLOCK {} STREAMS a 0",
    "XREADGROUP GROUP block streams NOACK BLOCK {} STREAMS a >",
    "XREADGROUP BLOCK {} CLAIM 7 GROUP g c STREAMS a >",
]


def words(line):
    return line.encode().split()


def test_each_name_has_an_example():
    assert {words(line)[0].lower() for line in IN_SECONDS + IN_MILLISECONDS} == set(NAMES)


@pytest.mark.parametrize(
    ("line", "whole", "rest", "shortest"),
    [(line, "5", "3.050", "0.002") for line in IN_SECONDS] + [(line, "5000", "3050", "2") for line in IN_MILLISECONDS],
)
def test_a_request_continues_with_the_rest_of_its_timeout(line, whole, rest, shortest):
    request = words(line.format(whole))
    wait = wait_of(request)
    assert wait.timeout_ms == 5000
    assert wait.after(1950) == words(line.format(rest))
    # A timeout of 0 would wait for ever.
    assert wait.after(5000) == wait.after(60_000) == wait.at_once() == words(line.format(shortest))
    assert request == words(line.format(whole))


@pytest.mark.parametrize(
    ("text", "timeout_ms"), [("0.25", 250), (".5", 500), ("2.", 2000), ("1e2", 100_000), ("5E-03", 5)]
)
def test_seconds_have_the_forms_of_a_float(text, timeout_ms):
    assert wait_of(words(f"BLPOP a {text}")).timeout_ms == timeout_ms


@pytest.mark.parametrize(
    "line",
    [f"BLPOP a {text}" for text in ("0", "0.0", "-1", "soon", "inf", "nan", "1e999", "9" * 400)]
    + [f"XREAD BLOCK {text} STREAMS a 0" for text in ("0", "-1", "1.5", "05", "9" * 400)],
    ids=lambda line: line[:30],
)
def test_an_endless_or_invalid_timeout_stays_as_it_is(line):
    wait = wait_of(words(line))
    assert (wait.timeout_ms, wait.after(1000)) == (0, words(line))


@pytest.mark.parametrize(
    "line",
    [
        "BLPOP",
        "BLPOP 5",
        "BLMOVEM a b LEFT RIGHT",
        "LPOP a 5",
        "XREAD STREAMS a $",
        "XREAD STREAMS BLOCK 5 0 0",
        "XREAD BLOCK 5",
        "XREAD BLOCK 5 STREAMS",
        "XREADGROUP GROUP BLOCK 5 STREAMS a >",
    ],
)
def test_other_requests_cannot_wait(line):
    assert wait_of(words(line)) is None


@pytest.mark.parametrize(
    ("line", "takes_element", "waits_for_replicas", "reads_from_end"),
    [
        ("BLPOP $ 0", True, False, False),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS a >", True, False, False),
        ("WAIT 1 0", False, True, False),
        ("XREAD BLOCK 0 STREAMS a $ 0 0", False, False, False),
        ("XREAD BLOCK 0 STREAMS a b $ 0", False, False, True),
    ],
)
def test_the_kind_of_a_request(line, takes_element, waits_for_replicas, reads_from_end):
    wait = wait_of(words(line))
    found = (wait.takes_element, wait.waits_for_replicas, wait.reads_from_end())
    assert found == (takes_element, waits_for_replicas, reads_from_end)


def test_a_bookmark_replaces_the_ids_and_no_key():
    request = words("XREAD BLOCK 5000 STREAMS $ b $ 3-0")
    wait = wait_of(request)
    wait.fix_ids(b"7-1 3-0")
    assert wait.after(1000) == words("XREAD BLOCK 4000 STREAMS $ b 7-1 3-0")
    assert not wait.reads_from_end()
    assert request[-2] == b"$"
