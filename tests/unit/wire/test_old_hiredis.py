"""The reader for hiredis before 3.2 tells pushes from replies. tests/installation runs the oldest version."""

import hiredis
import pytest

from trivet_wire.old_hiredis import MarkingReader, PushNotification
from trivet_wire.reply_reader import INCOMPLETE

STREAM = [
    (b">2\r\n+message\r\n*1\r\n$4\r\n>1\r\n\r\n", PushNotification([b"message", [b">1\r\n"]])),
    (b"*0\r\n", []),
    (b"%1\r\n+a\r\n~2\r\n:1\r\n~1\r\n_\r\n", {b"a": [1, [None]]}),
    (b"*-1\r\n", None),
    (b">1\r\n$0\r\n\r\n", PushNotification([b""])),
    (b":12\r\n", 12),
    (b"*2\r\n=5\r\ntxt:>\r\n,1.5\r\n", [b">", 1.5]),
]


def new_reader():
    return MarkingReader(hiredis.Reader(notEnoughData=INCOMPLETE), INCOMPLETE)


@pytest.mark.parametrize("step", [1, 2, 7, 1000])
def test_replies_keep_their_types_however_they_arrive(step):
    data, reader, replies = b"".join(raw for raw, _ in STREAM), new_reader(), []
    for at in range(0, len(data), step):
        reader.feed(data[at : at + step])
        while (reply := reader.gets()) is not INCOMPLETE:
            replies.append(reply)
    assert [(type(each), each) for each in replies] == [(type(each), each) for _, each in STREAM]


@pytest.mark.parametrize("data", [b"HTTP", b"*x\r\n", b"$" + b"9" * 5000 + b"\r\n"], ids=len)
def test_other_bytes_raise_the_error_of_hiredis(data):
    reader = new_reader()
    reader.feed(data)
    with pytest.raises(hiredis.ProtocolError):
        reader.gets()
