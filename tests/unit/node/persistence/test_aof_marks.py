"""The annotations and small files of the append-only file's history."""

import io

import pytest

from trivet_node.cluster.slots import ALL_SLOTS
from trivet_node.persistence.aof_history import Alive, decode_alive, encode_alive, generation_names
from trivet_node.persistence.aof_marks import Flush, Gap, NodeState, encode_flush, encode_node
from trivet_node.persistence.aof_reader import AofReader


def marks_in(data):
    reader = AofReader(io.BytesIO(data + b"*1\r\n$4\r\nPING\r\n").read)
    reader.marks = []
    assert reader.next() == [b"PING"]
    return [mark for _, mark in reader.marks]


def test_scattered_slots_fit_into_the_lines_of_redis():
    state = NodeState(
        True, 1, 1, "", False, "a", "", -1, "b", "c", 7, ALL_SLOTS // 3, 1, 2, ALL_SLOTS, True, False, "x=del", 9
    )
    data = encode_node(state)
    assert max(map(len, data.splitlines(keepends=True))) < 1024 < len(data)
    assert marks_in(data) == [state]


def test_names_stay_text():
    flush = Flush("FUNCTION FLUSH", 0, 1, 2, "/my socket:0", "\"'&via=x%41+", "é\r\n#end:cause=setting", "")
    assert marks_in(encode_flush(flush)) == [flush]


@pytest.mark.parametrize("line", [b"#ms:soon", b"#node:role=primary", b"#gap:\xff"])
def test_a_damaged_mark_is_a_gap(line):
    assert marks_in(b"#ms:5\r\n" + line + b"\r\n")[1:] == [Gap(5, "an annotation is damaged")]


def test_a_torn_sign_of_life_does_not_count():
    old, new = encode_alive(Alive(1, 2, 3, 4)), encode_alive(Alive(5, 2, 6, 4))
    assert decode_alive(new) == Alive(5, 2, 6, 4)
    assert decode_alive(new[:30] + old[30:]) is None


def test_generations_are_sorted_by_number():
    names = ["a.10.history", "a.9.history", "b.1.history", "temp-1.a.11.history", "a.manifest"]
    assert generation_names("a", names) == ["a.9.history", "a.10.history"]
