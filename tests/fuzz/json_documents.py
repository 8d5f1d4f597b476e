"""The fuzzer's target for JSON. Its bytes are a path, a line feed, and a text."""

import json
from typing import Final

from tests.support.node import TestNode
from trivet_node.values.json.documents import MAX_TEXT_BYTES
from trivet_node.values.json.errors import JsonError
from trivet_node.values.json.paths import parse_path, select
from trivet_node.values.json.text import json_text, parse_json

_TEXT: Final = rb'{"a":[1,-0,2.5e3,true,null,"x\u00e9\n"],"b":{"a":{"n":18446744073709551616,"s":"foo bar"}},"c":[[]]}'
_PATHS: Final = rb"""
$
.b.a["n"]
$..a[0,-1]
$.a[1:5:2]
$..*
$..['a','s'].*
$.a[?(@ > 1 && @ <= 3.5 || (@ == null))]
$..[?(@.n != $.a[0] && @['s'])]
$..[?(@ =~ "(?i)^(f|x)[^a-c[:digit:]]{1,3}\\s*\\b(?:bar)?.+$")]
$..[?(@ =~ "[\\x41-\\U0010FFFF]\\u00e9|\\x{7FFFFFFF}")]
"""
EXAMPLES: Final = [path + b"\n" + _TEXT for path in _PATHS.strip().splitlines()]
# Each request gets the key and the path after its name.
_REQUESTS: Final = (
    *("GET", "RESP", "OBJKEYS", "ARRINDEX 1", "NUMMULTBY 3", "TOGGLE", 'STRAPPEND "s"', "ARRAPPEND [1]"),
    *("ARRINSERT -1 {}", "ARRPOP 1", "ARRTRIM 1 -2", 'MERGE {"a":{"n":null}}', "SET [[0]]", "CLEAR", "DEL"),
)


def parse_and_use(data: bytes) -> None:
    """Parse both parts. If both are valid, run each kind of command, on a document that is large for an odd length."""
    path_text, _, text = data.partition(b"\n")
    is_valid = _check_text(text)
    try:
        select(parse_path(path_text), parse_json(text if is_valid else _TEXT))
    except JsonError:
        return
    if is_valid:
        node = TestNode()
        padding = b'"%s"' % (b"p" * (len(data) % 2 * MAX_TEXT_BYTES))
        node.call("JSON.SET", "key", "$", text)
        node.call("JSON.SET", "key", "$.padding", padding)
        for name, *rest in map(str.split, _REQUESTS):
            node.call(f"JSON.{name}", "key", path_text, *rest)


def _check_text(text: bytes) -> bool:
    """Return whether a text is valid. Both parsers must agree on that, and its canonical form must be stable."""
    try:
        canonical = json_text(parse_json(text))
    except JsonError as error:
        reason = error.text
    else:
        json.loads(text.decode())
        assert json_text(parse_json(canonical)) == canonical
        return True
    assert reason != b"ERR invalid JSON", "the scanner has found no error"
    return False
