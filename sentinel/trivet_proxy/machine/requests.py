"""Cuts a client's bytes into batches of whole requests.

A scan finds the ends of ordinary requests without making objects, and neighbouring PLAIN requests stay one piece of
bytes. All else goes through the node's parser: inline commands, errors, and a request that arrives in parts. So the
primary gets only whole, well-formed requests, and counts them as the proxy does.
"""

from collections import deque
from typing import Final, final

from mypy_extensions import i64

from trivet_proxy.machine.commands import EVALS, MALFORMED, MAY_BE_SPECIAL, PLAIN, fingerprint, is_special, kind_of
from trivet_wire import errors
from trivet_wire.replies import encode_command
from trivet_wire.requests import ANY_BULK_LEN, ProtocolError, RequestParser
from trivet_wire.waits import Wait, wait_of

_CR: Final = 13
_LF: Final = 10
_DOLLAR: Final = 36
_STAR: Final = 42
_ZERO: Final = 48
_NINE: Final = 57
_SCANNED_MAX: Final = 10**8
_NO_ARGUMENTS: Final[list[bytes]] = []


@final
class Batch:
    """`count` requests in `data`, of which `answered` have their replies. Only PLAIN and own batches have several."""

    def __init__(self, kind: i64, data: bytes, count: i64, arguments: list[bytes], arrived_ms: int = 0) -> None:
        self.kind: i64 = kind
        self.data: bytes = data
        self.count: i64 = count
        # Empty for a PLAIN batch, except for one EVAL, whose script the proxy remembers.
        self.arguments: list[bytes] = arguments
        self.arrived_ms: int = arrived_ms
        # A request that can block is a PLAIN batch of its own.
        self.wait: Wait | None = None
        self.answered: i64 = 0
        # The client gets no reply: because of CLIENT REPLY, or because it has one (notifications.py).
        self.is_muted: bool = False
        self.is_answered_in_advance: bool = False
        # It must not block again: see draining.py.
        self.is_withdrawn: bool = False
        # If another request was sent in its place: the reply for the client.
        self.substitute: bytes = b""

    def take_first(self, count: i64) -> "Batch":
        """Remove the first `count` requests, and return them."""
        parser = _parser_of(self.data)
        for _ in range(count):
            parser.next()
        end = parser.consumed()
        first = Batch(self.kind, self.data[:end], count, self.arguments, self.arrived_ms)
        self.data = self.data[end:]
        self.count -= count
        self.answered = 0
        return first

    def names(self) -> list[bytes]:
        """Return the commands of the requests, in lower case."""
        return [arguments[0].lower() for arguments in self.requests()]

    def requests(self) -> list[list[bytes]]:
        parser = _parser_of(self.data)
        requests: list[list[bytes]] = []
        while (arguments := parser.next()) is not None:
            requests.append(arguments)
        return requests


def _parser_of(data: bytes) -> RequestParser:
    parser = RequestParser(bulk_max=ANY_BULK_LEN)
    parser.feed(data)
    return parser


def batch_of(kind: i64, arguments: list[bytes]) -> Batch:
    return Batch(kind, encode_command(arguments), 1, arguments)


def may_block(batches: deque[Batch]) -> bool:
    """Return whether a request among `batches` can wait for other clients."""
    return any(batch.wait is not None for batch in batches)


def may_take_element(batches: deque[Batch]) -> bool:
    """Return whether a request among `batches` can wait for an element, and then removes it."""
    return any(batch.wait is not None and batch.wait.takes_element for batch in batches)


@final
class RequestSplitter:
    """The requests of one client. After bytes that are not RESP it adds a MALFORMED batch, and ignores the rest."""

    def __init__(self) -> None:
        # The size of the request that is incomplete.
        self.partial_bytes: i64 = 0
        self._parser: RequestParser | None = None
        self._has_failed: bool = False
        # The results of _number() and _scan(), beside the position.
        self._value: i64 = 0
        self._is_special: bool = False

    def split(self, data: bytes, batches: deque[Batch], now_ms: int) -> i64:
        """Append the requests that `data` completes to `batches`. Return their size."""
        end: i64 = len(data)
        position: i64 = 0
        size: i64 = 0
        while position < end and not self._has_failed:
            start = position
            count: i64 = 0
            stop: i64 = -1
            while position < end and self._parser is None:
                stop = self._scan(data, position, end)
                if stop < 0 or self._is_special:
                    break
                position = stop
                count += 1
            if count > 0:
                whole = data if position - start == end else data[start:position]
                batches.append(Batch(PLAIN, whole, count, _NO_ARGUMENTS, now_ms))
                size += position - start
            if position < end:
                if stop <= position:
                    stop = end
                batch = self._parse(data[position:stop])
                position = stop
                if batch is not None:
                    batch.arrived_ms = now_ms
                    batches.append(batch)
                    size += len(batch.data)
                    position -= self._value
        return size

    def _parse(self, data: bytes) -> Batch | None:
        """Return the next request if `data` completes it, and set _value to the number of bytes after it."""
        parser = self._parser or RequestParser()
        parser.feed(data)
        self._parser, self.partial_bytes, self._value = None, 0, 0
        try:
            arguments = parser.next()
        except ProtocolError as error:
            self._has_failed = True
            return Batch(MALFORMED, b"", 1, [errors.protocol(str(error))])
        if arguments is None:
            self._parser, self.partial_bytes = parser, parser.buffered()
            return None
        self._value = parser.buffered()
        kind = kind_of(arguments)
        batch = Batch(kind, parser.raw(), 1, arguments)
        if kind == PLAIN:
            batch.wait = wait_of(arguments)
            batch.arguments = arguments[:2] if len(arguments) > 1 and arguments[0].lower() in EVALS else _NO_ARGUMENTS
        return batch

    def _scan(self, data: bytes, position: i64, end: i64) -> i64:
        """Return the end of the request at `position`, or -1 if it is incomplete or unusual. Set _is_special."""
        position = self._number(data, position, end, _STAR)
        remaining = self._value
        if position < 0 or remaining == 0:
            return -1
        is_name = True
        while remaining > 0:
            position = self._number(data, position, end, _DOLLAR)
            stop = position + self._value
            if position < 0 or stop + 2 > end or data[stop] != _CR or data[stop + 1] != _LF:
                return -1
            if is_name:
                is_name = False
                index = fingerprint(stop - position, data[position], data[stop - 1])
                self._is_special = MAY_BE_SPECIAL[index] != 0 and is_special(data[position:stop])
            position = stop + 2
            remaining -= 1
        return position

    def _number(self, data: bytes, position: i64, end: i64, marker: i64) -> i64:
        """Read a line such as `$16` into _value. Return its end, or -1 if it is incomplete or unusual."""
        if position >= end or data[position] != marker:
            return -1
        position += 1
        first = position
        value: i64 = 0
        while position + 1 < end:
            byte: i64 = data[position]
            if byte == _CR and position > first and data[position + 1] == _LF:
                self._value = value
                return position + 2
            if byte < _ZERO or byte > _NINE or value > _SCANNED_MAX or (value == 0 and position > first):
                return -1
            value = value * 10 + (byte - _ZERO)
            position += 1
        return -1
