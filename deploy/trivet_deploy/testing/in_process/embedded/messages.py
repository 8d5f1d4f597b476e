"""What the owner and its helper send each other. All sockets are socket pairs, so no other process can take part.

The owner passes each new channel through a control socket (system.py). On a channel, it sends a request
`(group, method, arguments)`, and gets `(result, error)` before it sends the next. After the requests `clock` and
`observe`, the channel serves only that purpose.

On the channel of the clock, the helper sends a QUESTION with a new number, and the owner an ANSWER with that number.
"""

import _socket
from _pickle import dumps, loads
from enum import Enum, auto
from struct import Struct
from typing import Any, Final

QUESTION: Final = Struct("=q")
# The number, and the fields of a Reading.
ANSWER: Final = Struct("=qqqq?")
# The monotonic time before the reading, the time of day, the monotonic time after it, and whether the clock stands.
Reading = tuple[int, int, int, bool]
# The owner may have restored the default of SIGPIPE.
NO_SIGNAL: Final = getattr(_socket, "MSG_NOSIGNAL", 0)
# Windows lacks this flag.
DONT_WAIT: Final = getattr(_socket, "MSG_DONTWAIT", 0)
_SIZE: Final = Struct("=Q")


class Whereabouts(Enum):
    """Where the files of a store are, seen from a path."""

    HERE = auto()
    DELETED_HERE = auto()
    ELSEWHERE = auto()


class Unsaved(Enum):
    """Why a store has not written its last snapshot."""

    # The node goes on, so a later attempt can work.
    REFUSED = auto()
    DIRECTORY_DELETED = auto()
    FAILED = auto()


def send(channel: _socket.socket, message: object) -> None:
    data = dumps(message)
    channel.sendall(_SIZE.pack(len(data)) + data, NO_SIGNAL)


def receive(channel: _socket.socket) -> Any:
    """Raises OSError, also if the other side has closed the channel."""
    (size,) = _SIZE.unpack(receive_exactly(channel, _SIZE.size))
    return loads(receive_exactly(channel, size))


def receive_exactly(channel: _socket.socket, size: int) -> bytearray:
    data = bytearray()
    while len(data) < size:
        if not (piece := channel.recv(size - len(data))):
            raise ConnectionResetError("the channel has been closed")
        data += piece
    return data
