"""What paths select, their limits, and their regular expressions."""

import random
import re

import pytest

from trivet_node.values.json.budget import Budget
from trivet_node.values.json.errors import JsonError
from trivet_node.values.json.paths import parse_path, select
from trivet_node.values.json.regex import Regexes
from trivet_node.values.json.text import json_text, parse_json

DOCUMENT = parse_json(
    b"""{"list": [0, 1, 2, 3, 4], "a b": {"it's": 1, "x": {"x": 2}}, "limit": 2,
    "mixed": [1, 1.0, true, "1", null, [1], [true], [1.0]],
    "books": [{"title": "Emma", "price": 8}, {"title": "Ulysses", "price": 12.5, "tags": ["long", "irish"]}]}"""
)


@pytest.mark.parametrize(
    ("path", "matches"),
    [
        ("$.list[1]", "[1]"),
        ("list[-1]", "[4]"),
        (".list[5]", "[]"),
        ("$.list[-9]", "[0]"),
        ("$.list[3, 0, 3]", "[3,0,3]"),
        ("$.list[1:-1]", "[1,2,3]"),
        ("$.list[::2]", "[0,2,4]"),
        ("$.list[3:1]", "[]"),
        (f"$.list[-{'9' * 5000}:{'9' * 30}:{'9' * 30}]", "[0]"),
        ("$.limit[0]", "[]"),
        ("$.limit.*", "[]"),
        ("$['a b'][\"it's\", 'none', 'it\\'s']", "[1,1]"),
        ('["a b"].x', '[{"x":2}]'),
        ("$..x", '[{"x":2},2]'),
        ("$.books..[0]", '[{"title":"Emma","price":8},"long"]'),
        ("$.books.*.price", "[8,12.5]"),
        ("$.list[?(@ > $.limit)]", "[3,4]"),
        ("$.list[?@ == 0 || @ >= 2 && @ < 3.5]", "[0,2,3]"),
        ("$.list[?((@ == 0 || @ >= 2) && @ != 3)]", "[0,2,4]"),
        ("$.books[?(@.tags)].title", '["Ulysses"]'),
        ("$.books[?(@.tags[*] == 'irish')].title", '["Ulysses"]'),
        ("$.books[?(@.tags[*] != 'irish')].title", '["Emma"]'),
        ("$.books[?(@.title < 'F')].title", '["Emma"]'),
        ("$.books[?(@.title =~ '(?i)^u.*s$')].title", '["Ulysses"]'),
        ("$.mixed[?(@ == 1)]", "[1,1.0]"),
        ("$.mixed[?(@ >= 1)]", "[1,1.0]"),
        ("$.mixed[?(@ == true)]", "[true]"),
        ("$.mixed[?(@ > false)]", "[true]"),
        ("$.mixed[?(@ <= null)]", "[null]"),
        ("$.mixed[?(@ == $.mixed[5])]", "[[1],[1.0]]"),
    ],
    ids=lambda value: value[:40],
)
def test_a_path_selects_its_matches_in_order(path: str, matches: str) -> None:
    assert json_text(select(parse_path(path.encode()), DOCUMENT)).decode() == matches


@pytest.mark.parametrize(
    ("path", "position"),
    [
        ("", 2),
        ("$.", 2),
        ("$..", 3),
        ("$.a[", 4),
        ("$[01]", 3),
        ("$[::0]", 4),
        ("$['a]", 2),
        ("$.é", 2),
        ("$[?(@>)]", 6),
    ],
)
def test_a_malformed_path_names_the_position(path: str, position: int) -> None:
    with pytest.raises(JsonError, match=f"Error occurred at position {position},"):
        parse_path(path.encode())


@pytest.mark.parametrize(("opening", "closing"), [("[?@", "]"), ("[?(@", ")]"), ("[?(@.a || (@ && @", "))]")])
def test_a_path_has_up_to_32_nested_filters(opening: str, closing: str) -> None:
    document = parse_json(b"[" * 128 + b"]" * 128)
    assert len(select(parse_path(f"${opening * 32}{closing * 32}".encode()), document)) == 1
    with pytest.raises(JsonError, match="filters of a path may be nested at most 32 deep"):
        parse_path(f"${opening * 33}{closing * 33}".encode())


def test_the_size_and_the_parentheses_of_a_path_are_limited() -> None:
    assert select(parse_path(b"$.list[?" + b"(" * 64 + b"@==4" + b")" * 64 + b"]"), DOCUMENT) == [4]
    with pytest.raises(JsonError, match="parentheses of a path may be nested at most 64 deep"):
        parse_path(b"$[?" + b"(" * 65)
    assert select(parse_path(b"$." + b"a" * (2**20 - 2)), DOCUMENT) == []
    with pytest.raises(JsonError, match="longer than 1 MB"):
        parse_path(b"$." + b"a" * (2**20 - 1))


@pytest.mark.long
@pytest.mark.parametrize(
    ("path", "text"),
    [
        (b"$" + b"..*" * 12, b"[" * 100 + b"0," * 1000 + b"0" + b"]" * 100),
        (b"$" + b"[%s0]" % (b"0," * 40), b'["%s"]' % (b"x" * 1_000_000)),
        (b'$[?(@ =~ "(?i){999999999}")]', b'["a"]'),
    ],
    ids=["recursion", "repeats", "regex"],
)
def test_a_path_that_would_take_too_long_is_refused(path: bytes, text: bytes) -> None:
    with pytest.raises(JsonError, match="too many steps"):
        select(parse_path(path), parse_json(text))


@pytest.mark.long
def test_the_limit_grows_with_the_document() -> None:
    assert select(parse_path(b"$..a"), [[0] * 1_500_000, {"a": 1}]) == [1]


def _matches(pattern: str, text: str) -> bool:
    return Regexes(Budget(None)).matches(pattern, text)


def test_patterns_that_make_others_backtrack_take_few_steps() -> None:
    assert not _matches("(a+)+b", "a" * 100_000)
    assert _matches("^(a|aa)*(.*)*c$", "a" * 100_000 + "c")


@pytest.mark.parametrize(
    ("pattern", "text", "is_match"),
    [
        ("a$", "a\n", False),
        ("(?m)a$", "a\nb", True),
        ("(?s)a.b", "a\nb", True),
        ("(?i:a)b", "AB", False),
        ("(?i)a(?-i)b", "Ab", True),
        (r"^\w+\z", "größe", True),
        (r"\x41\u{1F600}", "A😀", True),
        ("^[[:upper:]\\d_-]+$", "A-1_", True),
        ("[]a]", "]", True),
        ("(?P<name>a)", "a", True),
        # Invalid patterns match nothing.
        *((pattern, "aa(*", False) for pattern in ("(", ")", "[a", "*", "a{2,1}", r"(a)\1", "(?=a)", "[b-a]")),
    ],
)
def test_patterns_have_the_syntax_of_rust(pattern: str, text: str, is_match: bool) -> None:
    assert _matches(pattern, text) == is_match


@pytest.mark.parametrize("pattern", [r"\p{Greek}", "(?x)a b", "[a-z&&[^b]]", "a{20000}", "(" * 60 + ")" * 60])
def test_what_a_pattern_cannot_have_is_refused_by_name(pattern: str) -> None:
    with pytest.raises(JsonError, match=r"regular expressions with .* are not supported"):
        _matches(pattern, "a")


@pytest.mark.parametrize("pattern", [r"\x{FFFFFFFF}", r"\U80000000", r"[a-\u{FFFFFFFF}]"])
def test_a_huge_character_code_is_a_plain_error(pattern):
    with pytest.raises(JsonError, match="character codes"):
        _matches(pattern, "a")
    assert _matches(r"\x{10FFFF}", "\U0010ffff")
    assert not _matches(r"a|\x{7FFFFFFF}", "a")


def _random_pattern(rng: random.Random, depth: int) -> str:
    parts = []
    for _ in range(rng.randint(1, 3)):
        if rng.random() < 0.15:
            parts.append(rng.choice(["^", "$", r"\b", r"\B"]))
            continue
        atom = rng.choice(["a", "b", " ", ".", "[ab]", "[^a]", r"\w"])
        if depth > 0 and rng.random() < 0.4:
            atom = f"({_random_pattern(rng, depth - 1)}|{_random_pattern(rng, depth - 1)})"
        parts.append(atom + rng.choice(["", "", "*", "+", "?", "{2}", "{1,2}", "{2,}", "*?"]))
    return "".join(parts)


def test_random_patterns_match_as_in_python() -> None:
    rng = random.Random(1)
    for _ in range(300):
        pattern, regexes = _random_pattern(rng, 1), Regexes(Budget(None))
        for _ in range(10):
            text = "".join(rng.choices("ab ", k=rng.randint(1, 7)))
            assert regexes.matches(pattern, text) == (re.search(pattern, text) is not None), (pattern, text)


@pytest.mark.parametrize("condition", ["@ in [1]", "@ nin[1]"])
def test_an_operator_of_newer_servers_is_refused_instead_of_matching_nothing(condition):
    with pytest.raises(JsonError, match="Trivet has no operators"):
        parse_path(f"$.list[?({condition})]".encode())


@pytest.mark.parametrize("condition", ["@.in[1]", "@in[1]", "@.a-1==2", "@-1==2", "@ > -1"])
def test_a_name_may_look_like_such_an_operator(condition):
    assert parse_path(f"$.list[?({condition})]".encode())
