"""Reading the commands of an append-only file, whole, cut off or damaged."""

import io

import pytest

from trivet_node.persistence.aof_buffer import AofBuffer
from trivet_node.persistence.aof_reader import AofReader, MalformedAof
from trivet_node.persistence.aof_tail import ends_with_commands, holds_commands
from trivet_wire.replies import encode_command

SET = encode_command([b"SET", b"key", b"value"])
INCR = encode_command([b"INCR", b"n"])


def reader_of(data: bytes, piece_bytes: int = 1 << 20) -> AofReader:
    file = io.BytesIO(data)
    return AofReader(lambda count: file.read(min(count, piece_bytes)))


@pytest.mark.parametrize("piece_bytes", [1, 7, 1 << 20])
def test_commands_and_annotations(piece_bytes: int) -> None:
    reader = reader_of(b"#TS:1628217470\r\n" + SET + b"#TS:1628217471\r\n" + INCR + b"#TS:9\r\n", piece_bytes)
    assert [reader.next(), reader.next(), reader.next()] == [[b"SET", b"key", b"value"], [b"INCR", b"n"], None]
    assert not reader.is_cut_off


def test_the_point_of_the_history_grows_with_the_commands() -> None:
    reader = reader_of(SET + b"#repl-id=x repl-offset=5\r\n" + SET + b"#TS:1628217471\r\n" + INCR)
    while reader.next() is not None:
        pass
    assert (reader.point, reader.bytes_since_point) == (b"#repl-id=x repl-offset=5", len(SET + INCR))


def test_a_later_offset_belongs_to_the_history_before_it() -> None:
    reader = reader_of(b"#repl-id=x repl-offset=5\r\n" + SET + b"#repl-offset=6\r\n" + SET + b"#repl-offset=7\r\n")
    while reader.next() is not None:
        pass
    assert (reader.point, reader.bytes_since_point) == (b"#repl-id=x repl-offset=5 repl-offset=7", 0)


@pytest.mark.parametrize("missing", range(1, len(SET)))
def test_a_command_that_is_cut_off(missing: int) -> None:
    reader = reader_of(INCR + SET[:-missing])
    assert [reader.next(), reader.next()] == [[b"INCR", b"n"], None]
    assert reader.is_cut_off
    assert reader.offset == len(INCR)
    assert not holds_commands(SET[:-missing])


@pytest.mark.parametrize("damaged", [b"!!!" + SET, SET.replace(b"$3", b"?3", 1), b"SET a 1\r\n", b"*x\r\n"])
def test_other_bytes_are_an_error_that_names_the_offset(damaged: bytes) -> None:
    reader = reader_of(INCR + damaged)
    reader.next()
    with pytest.raises(MalformedAof, match=f"offset {len(INCR)}"):
        reader.next()


def test_a_wrong_length_that_hides_commands_is_noticed() -> None:
    assert ends_with_commands(SET.replace(b"$5", b"$5000", 1) + INCR + SET)
    assert not ends_with_commands(encode_command([b"SET", b"key", INCR + SET])[:-4])


@pytest.mark.parametrize("padding", [0, 2000, 50_000])
def test_only_entries_with_commands_in_a_value_are_announced(padding: int) -> None:
    plain = [b"#TS:1\r\n", SET + INCR, encode_command([b"SET", b"*", b"a\r\n* b"])]
    ambiguous = INCR + encode_command([b"SET", b"key", INCR + bytes(padding)])
    buffer = AofBuffer()
    for entry in [*plain, ambiguous]:
        buffer.append(entry)
    assert b"".join(buffer.chunks()) == b"".join(plain) + b"#bytes:%d\r\n" % len(ambiguous) + ambiguous
