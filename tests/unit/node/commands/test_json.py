"""JSON commands: replies for both kinds of paths and protocols, errors, atomicity and limits."""

import json
import time

import pytest

from tests.support.node import TestNode
from trivet_node.values.json.documents import MAX_TEXT_BYTES

TEXT = b'{"n":1,"s":"ab","t":true,"l":[1,2.5,"x"],"o":{"n":2,"s":null,"l":[[3],4]}}'
NO_KEY = "ERR could not perform this operation on a key that doesn't exist"
NO_PATH = "ERR Path does not exist"
TOO_DEEP = "ERR recursion limit exceeded"


def _node(text: bytes = TEXT) -> TestNode:
    node = TestNode()
    assert node.call("JSON.SET", "k", "$", text) == b"OK"
    return node


@pytest.mark.parametrize(
    ("line", "reply"),
    [
        ("GET k", TEXT),
        ("GET k $", b"[" + TEXT + b"]"),
        ("GET none $", None),
        ("GET k $..n", b"[1,2]"),
        ("GET k ..n NOESCAPE", b"1"),
        ("GET k $.none", b"[]"),
        ("GET k .n o.n", b'{".n":1,"o.n":2}'),
        ("GET k .n $.none", b'{".n":[1],"$.none":[]}'),
        ("GET k INDENT - NEWLINE | SPACE _ .o", b'{|-"n":_2,|-"s":_null,|-"l":_[|--[|---3|--],|--4|-]|}'),
        ("MGET k none k $.n", [b"[1]", None, b"[1]"]),
        ("MGET k .none", [None]),
        ("TYPE k $.*", [b"integer", b"string", b"boolean", b"array", b"object"]),
        ("TYPE k .l[1]", b"number"),
        ("TYPE k .none", None),
        ("STRLEN k $..s", [2, None]),
        ("STRLEN none", None),
        ("ARRLEN k $..l", [3, 2]),
        ("ARRLEN k l", 3),
        ("OBJLEN k $['o','n']", [3, None]),
        ("OBJLEN k .none", None),
        ("OBJKEYS k $['o','n']", [[b"n", b"s", b"l"], None]),
        ("OBJKEYS k o", [b"n", b"s", b"l"]),
        ("RESP k $['t','l']", [b"true", [b"[", 1, b"2.5", b"x"]]),
        ("RESP k o", [b"{", b"n", 2, b"s", None, b"l", [b"[", [b"[", 3], 4]]),
        ("ARRINDEX k $..l [3]", [-1, 0]),
        ("ARRINDEX k l 2.5 -2 2", 1),
        ("ARRINDEX k l 2.5 0 1", -1),
        ("ARRINDEX k l 1.0", -1),
        ("ARRINDEX k l true", -1),
        ("ARRINDEX k l 1 -9223372036854775808 9223372036854775807", 0),
        ("DEBUG MEMORY none", 0),
        ("DEBUG MEMORY k $..n", [8, 8]),
        ("SET k $.n 5 NX", None),
        ("SET k $.new 5 XX", None),
        ("SET k $ 5 NX", None),
        ("SET none $ 5 XX", None),
        ("SET k $.none.new 5", None),
        ("DEL k $.none", 0),
        ("DEL none", 0),
        ("CLEAR k $.s", 0),
        ("NUMINCRBY k $.s 1", b"[null]"),
        ("GET k .none", NO_PATH),
        ("GET k FORMAT EXPAND $", "ERR FORMAT argument is not supported on RESP2"),
        ("GET k INDENT", "ERR wrong number of arguments for 'json.get' command"),
        ("STRLEN k n", "WRONGTYPE wrong type of path value - expected string"),
        ("ARRLEN none $", NO_KEY),
        ("SET none $.a 1", "ERR new objects must be created at the root"),
        ("SET k $.l[3] 1", "ERR array index out of range"),
        ("SET k $..new 1", "Err wrong static path"),
        ("SET k $ 1 NX XX", "ERR syntax error"),
        ("SET k $ 1 FORMAT BSON", "ERR FORMAT BSON is not supported"),
        ("SET k $ [1e9] FPHA FP16", "ERR value out of range for FP16"),
        ("MSET k $.n 7 k $.s oops", "expected value at line 1 column 1"),
        ("MSET k $.n 7 none $.a 1", "ERR new objects must be created at the root"),
        ("MSET k $.n 7 k", "ERR wrong number of arguments for 'json.mset' command"),
        ("NUMINCRBY none $ 1", NO_KEY),
        ("NUMINCRBY k s 1", NO_PATH + " or does not contains a number"),
        ("NUMINCRBY k n true", "bad input number"),
        ("NUMINCRBY k n +1", "ERR expected value at line 1 column 1"),
        # In these, the first match alone would succeed.
        ("NUMINCRBY k $..n 9223372036854775806", "ERR numeric overflow"),
        ("NUMMULTBY k $..n 1e308", "ERR result is not a number"),
        ("NUMPOWBY k $..n 4000000000", "ERR numeric overflow"),
        ("ARRINSERT k $..l 3 0", "ERR index out of bounds"),
        ("ARRAPPEND k $..l 1 ]", "expected value at line 1 column 1"),
        ("ARRTRIM k l 0 x", "Couldn't parse as integer"),
        ("ARRPOP k n", NO_PATH + " or not an array"),
        ("STRAPPEND k s 1", "WRONGTYPE wrong type of path value - expected string"),
        ("TOGGLE k n", NO_PATH + " or not a bool"),
    ],
)
def test_requests_that_change_nothing(line: str, reply: object) -> None:
    node = _node()
    node.record_stream()
    assert node.call(*f"JSON.{line}".split()) == reply
    assert node.run("JSON.GET k") == TEXT
    assert node.run("JSON.GET k $.*") == b'[1,"ab",true,[1,2.5,"x"],{"n":2,"s":null,"l":[[3],4]}]'
    assert node.take_stream() == []


@pytest.mark.parametrize("is_large", [False, True])
@pytest.mark.parametrize(
    ("line", "reply", "path", "after"),
    [
        ("SET k $..n {}", b"OK", "$..n", b"[{},{}]"),
        ("SET k o.new [] NX", b"OK", "o", b'{"n":2,"s":null,"l":[[3],4],"new":[]}'),
        ("SET k n [0.1234567891,1,65504.0] FPHA FP16", b"OK", "n", b"[0.1235,1,65504.0]"),
        ('SET k n {"v":[0.1234567891],"f":0.1234567891} FPHA fp32', b"OK", "$.n.*", b"[[0.12345679],0.1234567891]"),
        ("SET k n [3.14159] FPHA BF16", b"OK", "n", b"[3.14]"),
        ("MSET k $.n 7 k $.o.n 8", b"OK", "$..n", b"[7,8]"),
        ('MERGE k o {"s":{"a":1,"b":null},"l":null}', b"OK", "o", b'{"n":2,"s":{"a":1}}'),
        ('MERGE k new {"a":null}', b"OK", "new", b'{"a":null}'),
        ("DEL k $..l[0,0,-1]", 4, "$..l", b"[[2.5],[]]"),
        ("FORGET k $.o..*", 3, "o", b"{}"),
        ("CLEAR k $.o..*", 2, "o", b'{"n":0,"s":null,"l":[]}'),
        ("NUMINCRBY k $.l[*] 1", b"[2,3.5,null]", "l", b'[2,3.5,"x"]'),
        ("NUMINCRBY k $.l[0,0] 1", b"[2,3]", "l[0]", b"3"),
        ("NUMINCRBY k l[0] 9223372036854775807", b"9223372036854775808", "l[0]", b"9223372036854775808"),
        ("NUMMULTBY k ..n 2.0", b"4.0", "$..n", b"[2.0,4.0]"),
        ("NUMPOWBY k o.n 62", b"4611686018427387904", "o.n", b"4611686018427387904"),
        ("TOGGLE k $['t','n']", [0, None], "t", b"false"),
        ("TOGGLE k t", b"false", "t", b"false"),
        ('STRAPPEND k $..s "é"', [4, None], "s", '"abé"'.encode()),
        ("ARRAPPEND k $..l {} 0", [5, 4], "o.l", b"[[3],4,{},0]"),
        ("ARRINSERT k $.o..* -1 0", [None, None, 3, 2, None, None], "o.l", b"[[0,3],0,4]"),
        ("ARRPOP k $.o..* 0", [None, None, b"[]", b"3", None, None], "o.l", b"[4]"),
        ("ARRPOP k ..l", b"4", "$..l", b"[[1,2.5],[[3]]]"),
        ("ARRINSERT k ..* 0 0", 3, "$..l", b'[[0,1,2.5,"x"],[0,[0,3],4]]'),
        ("ARRPOP k l 99", b'"x"', "l", b"[1,2.5]"),
        ("ARRTRIM k $..l 1 -2", [1, 0], "$..l", b"[[2.5],[]]"),
        ("ARRTRIM k l 9223372036854775807 -9223372036854775808", 0, "l", b"[]"),
    ],
)
def test_a_change_is_propagated_and_published(
    line: str, reply: object, path: str, after: bytes, is_large: bool
) -> None:
    node = _node()
    if is_large:
        node.call("JSON.SET", "k", "padding", json.dumps("p" * MAX_TEXT_BYTES))
    listener = node.connect()
    listener.run_all("CONFIG SET notify-keyspace-events Kd\r\nSUBSCRIBE __keyspace@0__:k")
    node.record_stream()
    request = f"JSON.{line}".encode().split()
    assert node.call(*request) == reply
    assert node.call("JSON.GET", "k", path) == after
    assert node.take_stream() == [[b"SELECT", b"0"], request]
    assert {message[2] for message in listener.read()} == {request[0].lower().replace(b"forget", b"del")}


def test_replies_in_resp3() -> None:
    node = _node()
    node.run("HELLO 3")
    assert node.run("JSON.GET k $.n") == b"[1]"
    assert node.run("JSON.GET k FORMAT EXPAND $.o t") == [[{b"n": 2, b"s": None, b"l": [[3], 4]}], [True]]
    assert node.run("JSON.GET k FORMAT EXPAND1 $.*") == [[1, b'"ab"', True, b'[1,2.5,"x"]', TEXT[45:-1]]]
    assert node.run("JSON.TYPE k $.n") == [[b"integer"]]
    assert node.send_request("JSON.NUMINCRBY", "k", "l[*]", "0.1") == b"*3\r\n,1.1\r\n,2.6\r\n_\r\n"
    assert node.run("JSON.ARRPOP k FORMAT EXPAND $.o.l 0") == [[3]]
    assert node.run("JSON.ARRPOP k FORMAT EXPAND l") == "Legacy paths are supported only with FORMAT STRINGS"


def test_a_key_keeps_its_expiry_and_goes_with_its_last_member() -> None:
    node = _node()
    node.run("EXPIRE k 100")
    assert node.run("JSON.SET k . [1,2]") == b"OK"
    assert node.run("TTL k") == 100
    assert [node.run("JSON.DEL k [0]"), node.run("EXISTS k")] == [1, 1]
    assert [node.run("JSON.DEL k [0]"), node.run("EXISTS k")] == [1, 0]


def test_other_types_are_left_alone() -> None:
    node = _node()
    node.run("SET text 1")
    for line in ("GET text", "SET text $ 2", "DEL text", "MSET k $ 2 text $ 2"):
        assert node.run(f"JSON.{line}") == "Existing key has wrong Redis type"
    assert node.run("JSON.MGET text k .n") == [None, b"1"]


def test_no_two_places_share_a_value() -> None:
    node = _node(b'{"a":[],"b":[]}')
    node.run("COPY k copy")
    for line in ("SET k $.* []", "ARRAPPEND k $.* {}", 'MERGE k $.*[0] {"l":[]}', "ARRAPPEND k $.a[0].l 1"):
        node.call(*f"JSON.{line}".split())
    assert node.run("JSON.MGET k copy $.*") == [b'[[{"l":[1]}],[{"l":[]}]]', b"[[],[]]"]


def test_no_path_makes_a_document_too_deep() -> None:
    text = b'{"a":' * 126 + b'{"l":[]}' + b"}" * 126
    node, path = _node(text), "$" + ".a" * 126
    for line in (
        "SET k %s.l [[]]",
        "SET k %s.new [[]]",
        "MERGE k %s.l [[]]",
        "MSET k %s.l [[]]",
        "ARRAPPEND k %s.l []",
    ):
        assert node.run(f"JSON.{line % path}") == TOO_DEEP
    assert node.run(f"JSON.ARRINSERT k {path}.l 0 {{}}") == TOO_DEEP
    assert node.run("JSON.GET k") == text
    assert node.run(f"JSON.ARRAPPEND k {path}.l 1") == [1]
    assert node.run(f"JSON.SET k {path}.new [1]") == b"OK"


@pytest.mark.long
def test_a_short_request_cannot_make_a_huge_document_or_reply() -> None:
    text = json.dumps([[], "", {}] * 600, separators=(",", ":")).encode()
    node, megabyte = _node(text), json.dumps("x" * 1_000_000)
    for name in ("SET", "MERGE", "MSET", "ARRAPPEND", "STRAPPEND"):
        assert (
            node.call(f"JSON.{name}", "k", "$[*]", megabyte) == "ERR the document would need more than 512 MB of memory"
        )
    assert node.run("JSON.GET k") == text
    assert node.call("JSON.SET", "k", "$", b"0" * (64 << 20) + b"0") == "ERR the JSON text is longer than 64 MB"
    assert node.call("JSON.GET", "k", "INDENT", megabyte) == "ERR the reply would be larger than 128 MB"
    node.call("JSON.SET", "k", "$", f"[[{megabyte}]]")
    assert node.call("JSON.GET", "k", f"$[{'0,' * 200}0]") == "ERR the reply would be larger than 128 MB"


def test_memory_follows_a_document_that_grows_and_shrinks() -> None:
    node = _node(b'{"map":{},"keep":1}')
    small = node.run("MEMORY USAGE k")
    node.call("JSON.MERGE", "k", "map", json.dumps({f"name{index}": [index] for index in range(2000)}))
    large = node.run("MEMORY USAGE k")
    assert node.run("JSON.DEL k $.map[?(@[0]>=200)]") == 1800
    assert small < node.run("MEMORY USAGE k") < large / 8
    assert node.run("JSON.DEL k $.map.*") == 200
    assert node.run("MEMORY USAGE k") == small


def _seconds_per_change(records: int) -> float:
    node = _node(json.dumps([{"id": index, "name": "x" * 80} for index in range(records)]).encode())
    requests = b"JSON.NUMINCRBY k $[500].id 1\r\n" * 300
    times = []
    for _ in range(3):
        begin = time.process_time()
        node.engine.feed(node.first.client, requests)
        while node.engine.unfinished:
            node.engine.continue_turns()
        times.append(time.process_time() - begin)
    assert node.first.read()[-1] == b"[1400]"
    return min(times)


@pytest.mark.release
def test_changing_a_number_costs_the_same_in_a_larger_document() -> None:
    assert _seconds_per_change(10_000) < 2 * _seconds_per_change(1000)


def _repeating(times: int) -> str:
    """Return a path that matches the first element of the root so many times."""
    return f"$[{','.join('0' * times)}]"


@pytest.mark.parametrize(
    ("text", "command", "rest"),
    [(b'[""]', "JSON.STRAPPEND", ['"' + "x" * 1000 + '"']), (b"[[]]", "JSON.ARRINSERT", ["0"] * 126)],
)
def test_to_grow_one_value_again_and_again_is_limited(text: bytes, command: str, rest: list[str]) -> None:
    node = _node(text)
    assert node.call(command, "k", _repeating(1500), *rest) == "ERR the path needs too many steps for this document"
    assert node.run("JSON.GET k") == text
    first, second = node.call(command, "k", _repeating(2), *rest)
    assert second == 2 * first > 0


def test_arrindex_searches_a_repeated_match_once() -> None:
    inner = json.dumps(list(range(5000)))
    node = _node(f"[[0,{inner}]]".encode())
    begin = time.process_time()
    assert node.call("JSON.ARRINDEX", "k", _repeating(2000), inner) == [1] * 2000
    assert time.process_time() - begin < 0.5


def test_a_comparison_pays_for_the_strings_inside_of_containers() -> None:
    node = _node(json.dumps({"a": ["x" * 500_000], "b": ["x" * 500_000], "l": [0] * 2000}).encode())
    assert node.run("JSON.TYPE k $.l[?($.a==$.b)]") == "ERR the path needs too many steps for this document"


def test_a_regular_expression_pays_for_the_width_of_its_ranges() -> None:
    node = _node(b'["b"]')
    assert node.call("JSON.GET", "k", "$[?(@=~'[a-\uffff]')]") == b'["b"]'
    reply = node.call("JSON.GET", "k", "$[?(@=~'[" + "a-\uffff" * 100 + "]')]")
    assert reply == "ERR the path needs too many steps for this document"
