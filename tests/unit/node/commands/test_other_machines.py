"""Replicas and append-only files get the results that another processor or C library could compute differently."""

import math

import pytest

from tests.support.node import TestNode
from trivet_node.scripting import arguments, serializers, structs

SETUP = """
GEOADD places 13.361389 38.115556 Palermo 15.087269 37.502669 Catania 2.35 48.85 Paris
SET near old EX 100
JSON.SET doc $ '{"a":2,"b":[1.5,"text",{"a":7.25}],"c.d":3}'
EXPIRE doc 100
JSON.SET number $ 2.5
"""


def prepared() -> TestNode:
    node = TestNode()
    node.first.run_all(SETUP)
    node.record_stream()
    return node


def assert_copied(primary: TestNode, copy: TestNode) -> None:
    """Compiled code calls the C library itself, so there only the names of the commands tell."""
    stream = primary.take_stream()
    with pytest.MonkeyPatch.context() as patch:
        for name in ("sin", "cos", "asin", "pow"):
            usual = getattr(math, name)
            patch.setattr(math, name, lambda *numbers, usual=usual: math.nextafter(usual(*numbers), math.inf))
        for command in stream:
            assert not isinstance(copy.call(*command), str), command
    for request in ("ZRANGE near 0 -1 WITHSCORES", "OBJECT ENCODING near", "TTL near", "TTL doc", "JSON.GET doc"):
        assert copy.run(request) == primary.run(request)
    assert copy.run("JSON.GET number") == primary.run("JSON.GET number")
    assert copy.run("ZRANGE places 0 -1 WITHSCORES") == primary.run("ZRANGE places 0 -1 WITHSCORES")
    assert stream
    assert {command[0] for command in stream} <= {b"SELECT", b"MULTI", b"EXEC", b"DEL", b"ZADD", b"JSON.SET"}


@pytest.mark.parametrize(
    "line",
    [
        "GEOSEARCHSTORE near places FROMLONLAT 15 37 BYRADIUS 200 km STOREDIST",
        "GEOSEARCHSTORE near places FROMLONLAT 15 37 BYBOX 400 400 km COUNT 1",
        "GEOSEARCHSTORE near places FROMLONLAT 15 37 BYRADIUS 1 m",
        "GEOSEARCHSTORE places places FROMMEMBER Palermo BYRADIUS 200 km STOREDIST",
        "GEORADIUS places 15 37 200 km STOREDIST near",
        "GEORADIUSBYMEMBER places Palermo 200 km STORE near",
        "EVAL \"return redis.call('GEORADIUS', 'places', 15, 37, 200, 'mi', 'STOREDIST', 'near')\" 0",
        "JSON.NUMPOWBY doc $.a 0.3",
        "JSON.NUMPOWBY doc a 2.0",
        "JSON.NUMPOWBY doc $.b[-3] 3",
        "JSON.NUMPOWBY doc $.b[?(@.a>7)].a 0.3",
        "JSON.NUMPOWBY doc $.b[0,0] 0.3",
        "JSON.NUMPOWBY doc $..* 3",
        "JSON.NUMPOWBY number . 0.3",
    ],
)
def test_a_copy_is_equal_although_its_machine_rounds_differently(line: str) -> None:
    primary = prepared()
    primary.run(line)
    assert_copied(primary, prepared())


def test_a_copy_has_the_member_on_the_edge() -> None:
    primary = prepared()
    primary.run("GEORADIUS places 15 37 200000 m STOREDIST distances")
    radius = primary.run("ZSCORE distances Palermo").decode()
    assert primary.run(f"GEORADIUS places 15 37 {radius} m STORE near") == 2
    assert_copied(primary, prepared())


@pytest.mark.parametrize(
    "line", ["GEORADIUS places 15 37 1 m STORE missing", "GEORADIUS places 15 37 200 km", "JSON.NUMPOWBY doc $.b 0.5"]
)
def test_nothing_is_propagated_without_a_change(line: str) -> None:
    primary = prepared()
    primary.run(line)
    assert primary.take_stream() == []


def test_scripts_convert_2_to_the_63_as_on_x86() -> None:
    """lupa hands this number over as a float on x86, and as the next lower int on ARM."""
    for value in (2.0**63, 2**63 - 1):
        assert arguments.truncate(value) == -(2**63)
        assert serializers.pack_float(value) == b"\xca\x5f\0\0\0"
        assert structs._integer_bytes(value, 8, ">") == b"\x80" + bytes(7)
