"""The client's escape_words() splits a text as the index does, so any text finds itself."""

import string
from random import Random

import pytest

from tests.support.amount import scaled
from tests.support.node import TestNode
from trivet_client.search import escape_tag, escape_words
from trivet_node.search.definitions import DEFAULT_STOP_WORDS
from trivet_node.search.words import split_words

PIECES = [
    *string.punctuation,
    *" \t\n\r\x00\x01\x0b\x7f\\\\   ",
    *("\r\n", "\n\n", "\n# ", "\n- ", "```py\n", "**", "[a](b.md)", "| --- |", "\\*", "\\ ", "C:\\dir", "$v", "=>"),
    *(" the ", " of ", " a ", "The", "Bank", "bank", "running", "ismissing", "KNN", "w", "inf", "7", "1e5", "-1.5"),
    *("É", "ΟΔΟΣ", "İ", "ß", "語", "\u00a0", "\x85", "\u2028", "🙂"),
]
MATCHES = ("phrase", "all", "any")


def indexed(texts, options=""):
    node = TestNode()
    assert node.run(f"FT.CREATE texts {options} SCHEMA t TEXT other TEXT") == b"OK"
    for key, text in enumerate(texts):
        node.call("HSET", key, "t", text.encode())
    return node


def found(node, query, dialect=2):
    reply = node.call("FT.SEARCH", "texts", query.encode(), "NOCONTENT", "LIMIT", 0, 999, "DIALECT", dialect)
    assert isinstance(reply, list), (query, reply)
    return {int(key) for key in reply[1:]}


@pytest.mark.parametrize("seed", range(scaled(1)))
@pytest.mark.parametrize(
    ("options", "stop_words"),
    [("", DEFAULT_STOP_WORDS), ("STOPWORDS 0", set()), ("STOPWORDS 2 bank 7", {b"bank", b"7"})],
)
def test_any_text_finds_itself(seed, options, stop_words):
    rng = Random(seed)
    texts = ["".join(rng.choices(PIECES, k=rng.choice([1, 3, 8, 40]))) for _ in range(30)]
    node = indexed(texts, options)
    for key, text in enumerate(texts):
        has_words = not set(split_words(text.encode())) <= stop_words
        for match in MATCHES:
            query = rng.choice(["", "@t:"]) + escape_words(text, match)
            assert key in found(node, query, rng.choice([1, 2])) or not has_words, (text, query)


@pytest.mark.parametrize("dialect", [1, 2])
def test_a_phrase_skips_stop_words_and_no_others(dialect):
    node = indexed(["Bank of America", "America of Bank", "Bank of North America", "Banks of America"])
    assert found(node, escape_words("Bank of America", "phrase"), dialect) == {0}
    assert found(node, escape_words("of the", "phrase"), dialect) == set()


@pytest.mark.parametrize("match", MATCHES)
def test_a_line_break_in_a_question_also_stands_for_a_space(match):
    node = indexed(["green\ntea", "green tea", "black coffee"])
    assert found(node, "@t:" + escape_words("green\ntea", match)) == {0, 1}


@pytest.mark.parametrize("before", ["", "C:\\\\dir ", "é "], ids=["plain", "escapes", "beyond ASCII"])
@pytest.mark.parametrize("line_break", ["\n", "\r\n", "\r", "\v", "\f", "\\\n", "\x85", "\u2028", "\u2029", "\0"])
def test_a_line_break_separates_words(before, line_break):
    node = indexed([f"{before}green{line_break}tea", f"{before}black tea{line_break}", f"{line_break}green coffee"])
    assert found(node, "tea") == {0, 1}
    assert found(node, "green") == {0, 2}
    assert found(node, '"green tea"') == {0}
    assert found(node, "greentea") == set()


def test_a_query_also_has_the_words_that_redis_indexes():
    assert "greentea" in escape_words("green\ntea")


@pytest.mark.parametrize("others", ["", ",\0\0,x"], ids=["one tag", "several tags"])
def test_a_tag_with_a_nul_is_not_the_tag_before_it(others):
    users = ["ada", "ada\0", "ada\0bo", "ada\0\1bo", "\0ada"]
    node = TestNode()
    node.run("FT.CREATE texts SCHEMA user TAG")
    for key, user in enumerate(users):
        node.call("HSET", key, "user", (user + others).encode())
    for key, user in enumerate(users):
        assert found(node, f"@user:{{{escape_tag(user)}}}") == {key}
    assert set(node.run("FT.TAGVALS texts user")) == set((",".join(users) + others).encode().split(b","))
    node.call("DEL", *range(len(users)))
    assert node.run("FT.TAGVALS texts user") == []
