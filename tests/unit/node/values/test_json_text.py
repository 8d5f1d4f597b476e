"""JSON texts: their canonical form, their errors, and the memory of documents."""

import gc
import json
import random
import tracemalloc

import pytest

from tests.support.work import lines_run
from trivet_node.values.json.documents import JsonDocument, parse_document
from trivet_node.values.json.errors import JsonError
from trivet_node.values.json.pieces import parse_in_pieces
from trivet_node.values.json.text import copy_tree, json_text, parse_json


@pytest.mark.parametrize(
    ("text", "canonical"),
    [
        (b' { "a" : [ 1 , 1.0 , true ] }\n', b'{"a":[1,1.0,true]}'),
        (b'{"a":1,"b":2,"a":3}', b'{"a":3,"b":2}'),
        (b"[1E2,1e15,1e16,0.00001,0.000001,2.50,1e-400]", b"[100.0,1000000000000000.0,1e16,0.00001,1e-6,2.5,0.0]"),
        (b"-0", b"-0.0"),
        (b'[-0 ,-0.5,"-0",{"a":-0}]', b'[-0.0,-0.5,"-0",{"a":-0.0}]'),
        (b"[18446744073709551615,-9223372036854775808]", b"[18446744073709551615,-9223372036854775808]"),
        (b"18446744073709551616", b"1.8446744073709552e19"),
        (b"[100000000000000000000]", b"[1e20]"),
        (b'{"a":-9223372036854775809}', b'{"a":-9.223372036854776e18}'),
        (rb'"\u00e9\ud83d\ude00\/\u001f\u007f\b"', '"é😀/\\u001f\x7f\\b"'.encode()),
    ],
)
def test_a_text_has_one_canonical_form(text: bytes, canonical: bytes) -> None:
    assert parse_document(text).text() == canonical
    assert parse_document(canonical).text() == canonical


@pytest.mark.parametrize(
    ("text", "error"),
    [
        (b"", "EOF while parsing a value at line 1 column 0"),
        (b"word", "expected value at line 1 column 1"),
        (b"NaN", "expected value at line 1 column 1"),
        (b"nul1", "expected ident at line 1 column 4"),
        (b"[1,\n 2,]", "trailing comma at line 2 column 4"),
        (b"[1 2]", "expected `,` or `]` at line 1 column 4"),
        (b"{a:1}", "key must be a string at line 1 column 2"),
        (b'{"a" 1}', "expected `:` at line 1 column 6"),
        (b'{"a":1', "EOF while parsing an object at line 1 column 6"),
        (b"1 1", "trailing characters at line 1 column 3"),
        (b"01", "invalid number at line 1 column 2"),
        (b"1e400", "number out of range at line 1 column 5"),
        (b"9" * 400, "number out of range at line 1 column 400"),
        (b"9" * 5000, "number out of range at line 1 column 5000"),
        (rb'"\x"', "invalid escape at line 1 column 3"),
        (rb'"\ud800"', "unexpected end of hex escape at line 1 column 8"),
        (rb'"\udc00"', "lone leading surrogate in hex escape at line 1 column 7"),
        (b'"\t"', "control character (\\u0000-\\u001F) found while parsing a string at line 1 column 2"),
        (b'"\xff"', "Couldn't parse as UTF-8 string"),
        (b'"\xed\xa0\x80"', "Couldn't parse as UTF-8 string"),
        (b"[" * 129 + b"]" * 129, "recursion limit exceeded at line 1 column 129"),
        (b"[" * 100_000, "recursion limit exceeded at line 1 column 129"),
    ],
    ids=lambda value: repr(value[:20]),
)
def test_an_error_says_what_is_wrong_and_where(text: bytes, error: str) -> None:
    with pytest.raises(JsonError) as caught:
        parse_json(text)
    assert caught.value.text.decode() == error


def _error_of(text: bytes) -> bytes:
    with pytest.raises(JsonError) as caught:
        parse_json(text)
    return caught.value.text


@pytest.mark.long
@pytest.mark.parametrize(("before", "after"), [(b"[0,", b",0"), (b'{"":0,"":', b',"":0'), (b"[" * 124 + b"0,", b",0")])
def test_a_long_text_has_the_same_error_as_a_short_one(before: bytes, after: bytes) -> None:
    valid = rb'{"a": [1, -0.5e-3, "\n\u00e9\ud83d\ude00", [true, {}]], "b": {"c": null, "d": [[[1E99]]]}}'
    values = [valid[:at] + new + valid[at + 1 :] for at in range(len(valid)) for new in (b"", b",", b"9", b"\t")]
    for value in [*values, b"[1,]", b'{"a":1,}', b"[[[[]]]]", b"[[[]]]", b"9" * 400]:
        # Only in a long text, patterns skip what is valid.
        text = before + value + after + b',?"?'
        assert _error_of(text + b" " * 70_000) == _error_of(text), value


@pytest.mark.interpreted
@pytest.mark.parametrize("element", [1, "a\nb", {"id": 1, "tags": ["red", {"weight": 0.5}]}])
def test_the_scanner_skips_most_of_a_text_that_is_cut_off(element: object) -> None:
    text = json.dumps([element] * 30_000).encode()[:-1]
    assert _error_of(text) == b"EOF while parsing a list at line 1 column %d" % len(text)
    assert lines_run(lambda: _error_of(text)) < len(text) / 50


def test_only_nesting_counts_for_the_limit() -> None:
    for text in (b"[" * 128 + b"1" + b"]" * 128, b"[" + b"[]," * 200 + b'"' + b"[" * 200 + b'"]'):
        assert json_text(parse_json(text)) == text


def _records(count: int) -> bytes:
    records = [{"id": 1000 + index, "name": f"name {index}", "tags": ["red", index / 7]} for index in range(count)]
    return json.dumps(records, separators=(",", ":")).encode()


def test_a_small_document_needs_little_more_than_its_text() -> None:
    text = _records(17)
    assert 1000 < len(text) < parse_document(text).memory_bytes() < 1.25 * len(text)


@pytest.mark.long
@pytest.mark.parametrize(
    "text",
    [
        _records(2000),
        json.dumps({f"member:{index}": index for index in range(5000)}).encode(),
        json.dumps([index / 7 for index in range(5000)]).encode(),
        json.dumps([f"слово {index}" * 5 for index in range(2000)]).encode(),
    ],
    ids=["records", "map", "vector", "cyrillic"],
)
def test_the_figure_of_a_tree_is_near_its_real_memory(text: bytes) -> None:
    parse_document(b"0")
    gc.collect()
    tracemalloc.start()
    try:
        document: JsonDocument = parse_document(text)
        document.text()
        real = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    # The traced sizes lack the allocator's rounding.
    assert 0.9 * real < document.memory_bytes() < 1.35 * real


def random_text(source, depth):
    strings = ['""', '"a"', '"],{"', r'"\\"', r'"\",\\\"["', '"é,"']
    if depth == 0 or source.random() < 0.2:
        return source.choice([*strings, "1", "-0", " 2.5e3 ", "null"])
    values = [random_text(source, depth - 1) for _ in range(source.randrange(5))]
    if source.random() < 0.5:
        return "[" + ", ".join(values) + "]"
    return "{" + ",".join(f"{source.choice(strings)}:{value}" for value in values) + "}"


def outcome(parse, *arguments):
    try:
        return json_text(parse(*arguments))
    except (ValueError, JsonError):
        return None


def test_pieces_give_the_same_tree_and_refuse_the_same_texts() -> None:
    source = random.Random(1)
    for _ in range(400):
        whole = random_text(source, 4).encode()
        at = source.randrange(len(whole))
        damaged = whole[:at] + bytes([source.choice(b'[]{},:"\\ ')]) + whole[at + source.randrange(2) :]
        assert outcome(parse_json, whole)
        for text in (whole, damaged, whole[: at + 1], whole + b",1"):
            assert outcome(parse_in_pieces, text, parse_json, source.choice([1, 9, 60])) == outcome(parse_json, text)


def test_a_long_text_has_the_same_limit_of_depth() -> None:
    text = b'["%b",' % (b"x" * 10_000) * 128 + b"-0" + b"]" * 128
    assert json_text(parse_json(text)) == text.replace(b"-0", b"-0.0")
    with pytest.raises(JsonError, match="recursion limit exceeded at line 1"):
        parse_json(b"[%b]" % text)


def test_a_copy_shares_no_container() -> None:
    tree = {"a": [1, {"b": []}]}
    copy = copy_tree(tree)
    copy["a"][1]["b"].append(2)
    assert (tree, copy) == ({"a": [1, {"b": []}]}, {"a": [1, {"b": [2]}]})
