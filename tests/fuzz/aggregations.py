"""The fuzzer's target for FT.AGGREGATE. It reads its bytes as one expression, and as a pipeline, a word a line."""

import contextlib
from random import Random
from typing import Final

from trivet_node.search.aggregation.parser import parse_condition, parse_expression
from trivet_node.search.aggregation.replies import write_table
from trivet_node.search.aggregation.request import parse_aggregate
from trivet_node.search.aggregation.selection import Selection
from trivet_node.search.aggregation.values import Fields
from trivet_node.search.definitions import parse_create
from trivet_node.search.index import Index
from trivet_node.search.views import View
from trivet_node.values.json.documents import parse_document
from trivet_wire.errors import CommandError
from trivet_wire.replies import ReplyBuffer

_EXPRESSIONS: Final = rb"""
(@n+1.5e3)*-2^@i%7/0-inf>=@d||!(@s=='a\'b')&&@z!=NULL
case(exists(@x),abs(ceil(@i)),floor(log(log2(sqrt(exp(@m))))))<@l
format("%s%%%s",substr(upper(@s),-3,@n),to_str(to_number(@d)))<lower(@z)
contains(@s,"aa")+strlen(@s)+startswith(@s,@d)+(split(@s,", ","a")>@l)
timefmt(@n*1e9,"%c %-d %G-%V %U %s %p")==parsetime("6 feb 18 6:56 PM +01","%d %b %y %I:%M %p %z")
minute(@n)+hour(@i)+day(1e16)+month(@d)+year(0)+dayofweek(1)+dayofmonth(2)+dayofyear(3)+monthofyear(4)
geodistance("1,2",@n,@i)+geodistance(@n,"3 4")+geodistance(1,2,3,4)
"""
_PIPELINES: Final = rb"""
LOAD * LOAD 5 __key $.l[*] AS l @s APPLY split(@s) AS p FILTER exists(@n) SORTBY 3 @n DESC @l MAX 2 LIMIT 1 2 DIALECT 3
FILTER @s LOAD 1 s GROUPBY 2 @n @s REDUCE COUNT 0 REDUCE TOLIST 1 @n AS t REDUCE STDDEV 1 @n GROUPBY 1 @t SORTBY 1 @t
ADDSCORES GROUPBY 0 REDUCE QUANTILE 2 @n 0.5 REDUCE FIRST_VALUE 4 @s BY @__score DESC REDUCE RANDOM_SAMPLE 2 @s 1
APPLY 1/0 AS i GROUPBY 1 @i REDUCE AVG 1 i REDUCE MIN 1 n REDUCE COUNT_DISTINCT 1 s WITHCURSOR COUNT 1 MAXIDLE 5
"""
EXAMPLES: Final = _EXPRESSIONS.strip().splitlines() + [
    line.replace(b" ", b"\n") for line in _PIPELINES.strip().splitlines()
]
_ROW: Final[Fields] = {
    b"n": 3.0,
    b"i": float("inf"),
    b"d": b"10",
    b"s": b"aaa, b",
    b"z": None,
    b"l": (b"a", 1.0),
    b"m": Selection(-1.0, b"[-1]"),
}
_DOCUMENTS: Final = {
    b"a": parse_document(b'{"n":1,"s":"X,y","l":[1,"2",null,[3],{}]}'),
    b"b": parse_document(b'{"n":-1e308,"s":"","l":[true]}'),
    b"c": parse_document(b'{"s":"X,y"}'),
}
_DEFINITION: Final = parse_create(b"FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC $.s AS s TAG SORTABLE".split())


def parse_and_run(data: bytes) -> None:
    with contextlib.suppress(CommandError):
        parse_condition(data).accepts(_ROW)
        value = parse_expression(data).root.evaluate(_ROW)
        assert value is None or isinstance(value, float | bytes | tuple)
    with contextlib.suppress(CommandError):
        _run_pipeline(data.split(b"\n"))


def _run_pipeline(words: list[bytes]) -> None:
    request = parse_aggregate(_DEFINITION, [b"FT.AGGREGATE", b"i", b"*", *words])
    index = Index(_DEFINITION)
    for key, document in _DOCUMENTS.items():
        index.put(key, document)
    part = request.run_part(index, View(_DOCUMENTS.get))
    try:
        received = request.decode_part(request.encode_part(part))
    except CommandError:
        raise AssertionError("a part cannot be read back") from None
    assert repr(received) == repr(part)
    write_table(ReplyBuffer(), request.merge([received], lambda: None, Random(0)))
