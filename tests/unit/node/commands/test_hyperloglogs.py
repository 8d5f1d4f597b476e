"""HyperLogLog commands: propagation and errors."""

import pytest

from tests.support.node import TestNode


def test_pfcount_is_propagated_if_it_updates_its_cache() -> None:
    node = TestNode()
    node.record_stream()
    assert node.run("PFADD visitors a b c") == 1
    assert node.run("PFADD visitors a") == 0
    assert node.run("PFCOUNT visitors") == 3
    assert node.run("PFCOUNT visitors") == 3
    assert node.run("PFCOUNT visitors missing") == 3
    expected = [b"PFADD visitors a b c", b"PFCOUNT visitors"]
    assert node.take_stream() == [[b"SELECT", b"0"], *[line.split() for line in expected]]


@pytest.mark.long
def test_merging_counts_each_element_once() -> None:
    node = TestNode()
    node.call("PFADD", "one", *range(1000))
    node.call("PFADD", "other", *range(500, 2500))
    assert node.run("PFDEBUG ENCODING one") == b"sparse"
    assert node.run("PFDEBUG ENCODING other") == b"dense"
    assert node.run("PFMERGE both one other") == b"OK"
    assert node.run("PFDEBUG ENCODING both") == b"dense"
    assert node.run("PFCOUNT both") == node.run("PFCOUNT one other")
    assert abs(node.run("PFCOUNT both") - 2500) < 2500 * 0.03


def test_strings_that_are_no_sketches() -> None:
    node = TestNode()
    node.run("SET text hello")
    node.run("SET number 5")
    node.run("RPUSH list a")
    for key in ("text", "number"):
        for request in (f"PFADD {key} a", f"PFCOUNT {key}", f"PFMERGE new {key}", f"PFDEBUG DECODE {key}"):
            assert node.run(request) == "WRONGTYPE Key is not a valid HyperLogLog string value."
    assert node.run("PFADD list a") == "WRONGTYPE Operation against a key holding the wrong kind of value"
    node.call("SET", "broken", b"HYLL\x01" + bytes(10) + b"\x80\x7f\xfe")
    assert node.run("PFCOUNT broken") == "INVALIDOBJ Corrupted HLL object detected"
    assert node.run("PFCOUNT broken missing") == "INVALIDOBJ Corrupted HLL object detected"
    assert node.run("PFMERGE new broken") == "INVALIDOBJ Corrupted HLL object detected"
    assert node.run("EXISTS new") == 0


@pytest.mark.long
def test_the_self_test_finds_nothing() -> None:
    assert TestNode().run("PFSELFTEST") == b"OK"


def test_a_merge_does_not_search_for_unchanged_registers(time_limit) -> None:
    """Interpreted, the searches would take half a minute."""
    node = TestNode()
    sketch = b"HYLL\x01" + bytes(10) + b"\x80" + b"\x80\x84" * 8192
    node.call("SET", "key", sketch)
    with time_limit(5):
        assert node.run("PFMERGE key") == b"OK"
    assert node.run("GET key") == sketch
