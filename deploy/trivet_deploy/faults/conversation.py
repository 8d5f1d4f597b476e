"""Refuses requests and loses replies on one connection of a client. Bytes in, bytes out, no I/O.

Requests and replies do not come in pairs: there are pushes, subscriptions and MONITOR. So the place of a reply is found
by a marker, a command that no server knows. The server's error names it.

- A marker replaces a refused request, and the refusal replaces the marker's error. In a transaction, the server then
  aborts EXEC, as after any refusal.
- A marker follows a request whose reply may be lost, or the EXEC that runs it. Replies are held until its error comes.

In a session, a further request would shift the numbers. `Numbering` keeps such markers from the server.
"""

import re
import secrets
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import hiredis

from trivet_deploy.faults.numbering import MARKER_PREFIX, Numbering, is_acknowledgement
from trivet_deploy.faults.rules import Rule
from trivet_wire import errors
from trivet_wire.command_facts import SCRIPTS

_MARKER = MARKER_PREFIX + secrets.token_hex(8).encode()
_COUNT = re.compile(rb"\*(\d{1,9})\r\n")
_LENGTH = re.compile(rb"[$=!](\d{1,9})\r\n")
_LINE_MAX_BYTES = 64 * 1024
_BULK_MAX_BYTES = 512 * 2**20
# The replies to a command that has not run.
_NOT_RUN = re.compile(
    rb"-(MOVED|ASK|TRYAGAIN|CLUSTERDOWN|NOSCRIPT|NOAUTH|NOPERM|LOADING|BUSY|READONLY|MASTERDOWN|OOM|MISCONF|NOREPLICAS"
    rb"|EXECABORT) "
)
# The last two lines if WATCH has aborted EXEC: a null that is no element of an array.
_ABORTED = [(before, null) for before in (b"", b"+QUEUED\r\n") for null in (b"*-1\r\n", b"_\r\n")]
_WITHOUT_PAIRS = frozenset(
    b"subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe monitor sync psync replconf".split()
)
# The commands that can change the state of a connection.
_STATEFUL = _WITHOUT_PAIRS | {b"select", b"reset", b"multi", b"exec", b"discard"}
# These can also change which bytes the server receives.
_NOT_SKIMMED = frozenset([b"client", b"receipts"])
# hiredis would allocate so many elements at once.
_LARGE_COUNT = re.compile(rb"[*%~>|]\d{5}")
_SKIM_MAX_BYTES = 32 * 1024


class Requests:
    """Splits a stream into requests. After bytes that are no request, it passes everything on."""

    def __init__(self) -> None:
        self.is_passing = False
        self._buffer = bytearray()
        # How far the first request in the buffer has been parsed.
        self._position = 0
        self._count = 0
        self._arguments: list[bytes] = []

    @property
    def is_between_requests(self) -> bool:
        return not self._buffer and not self.is_passing

    def feed(self, data: bytes) -> Iterator[tuple[list[bytes], bytes]]:
        """Yield the arguments and the bytes of each complete request. Bytes that are passed on have no arguments."""
        self._buffer += data
        while self._buffer and not self.is_passing and self._parse():
            yield self._take(self._arguments, self._position)
        if self.is_passing:
            yield self._take([], len(self._buffer))

    def _take(self, arguments: list[bytes], size: int) -> tuple[list[bytes], bytes]:
        data = bytes(self._buffer[:size])
        del self._buffer[:size]
        self._position, self._arguments = 0, []
        return arguments, data

    def _parse(self) -> bool:
        """Return whether the first request is complete."""
        buffer = self._buffer
        if not buffer.startswith(b"*"):
            self._position = buffer.find(b"\n") + 1
            self._arguments = bytes(buffer[: self._position]).split()
            self.is_passing = self._position == 0 and len(buffer) > _LINE_MAX_BYTES
            return self._position != 0
        if self._position == 0:
            if (header := self._header(_COUNT)) is None:
                return False
            self._count, self._position = header
        while len(self._arguments) < self._count:
            if (header := self._header(_LENGTH)) is None or (end := sum(header)) + 2 > len(buffer):
                return False
            self._arguments.append(bytes(buffer[header[1] : end]))
            self._position = end + 2
        return True

    def _header(self, pattern: re.Pattern[bytes]) -> tuple[int, int] | None:
        """Return the number in the next line and the end of the line, or None if there is no such line yet."""
        if (found := pattern.match(self._buffer, self._position)) and (number := int(found[1])) <= _BULK_MAX_BYTES:
            return number, found.end()
        rest = self._buffer[self._position :]
        self.is_passing = b"\n" in rest or len(rest) > _LINE_MAX_BYTES
        return None


class Conversation:
    """The caller keeps `rules` up to date, and closes the connection when `is_lost` is set.

    `loses` is called when a request that matches a rule has run. It returns whether the reply is lost.
    """

    def __init__(self, loses: Callable[[Rule, list[bytes]], bool]) -> None:
        self.rules: Sequence[Rule] = ()
        self.is_lost = False
        self.has_begun = False
        self.database = 0
        # The last request, if it is the only one since the server has last sent something.
        self.lone_request: list[bytes] | None = None
        self._has_server_sent_last = True
        self._has_pairs = True
        self._loses = loses
        self._requests = Requests()
        self._reader = hiredis.Reader()
        self._numbering = Numbering()
        # The requests since MULTI, or None.
        self._queued: list[list[bytes]] | None = None
        # For each marker without a reply: the refusal, or a function that returns whether the reply before it is lost.
        self._markers: deque[bytes | Callable[[], bool]] = deque()
        self._unparsed = bytearray()
        self._bulk_left = 0
        # The last two lines of replies. Those of markers, and those that were not parsed, are empty.
        self._last_lines = (b"", b"")
        self._held = bytearray()

    @property
    def is_at_rest(self) -> bool:
        """Whether a marker can be sent now, and each later request will have one reply."""
        return self._has_pairs and self._queued is None and self._requests.is_between_requests

    @property
    def passes_all(self) -> bool:
        """Whether no fault or session is under way, so that replies pass as they are."""
        is_parsing = self._markers or self._unparsed or self._bulk_left or self._held
        return not (self.rules or self.is_lost or is_parsing or self._numbering.is_counting)

    def skim(self, data: bytes) -> bool:
        """Do quickly what from_client() does, while `passes_all` holds. The server then receives `data` itself.

        Return False and do nothing unless the bytes are whole, ordinary requests.
        """
        if not self._requests.is_between_requests or len(data) > _SKIM_MAX_BYTES or _LARGE_COUNT.search(data):
            return False
        reader, requests, names = self._reader, [], []
        try:
            reader.feed(data)
            while reader.has_data():
                request: Any = reader.gets()
                # These raise an error for an incomplete request, and for anything but a list of strings.
                names.append(request[0].lower())
                b"".join(request)
                requests.append(request)
        except (hiredis.HiredisError, TypeError, LookupError, AttributeError, ValueError):
            self._reader = hiredis.Reader()
            return False
        if not requests or not _NOT_SKIMMED.isdisjoint(names):
            return False
        is_lone = self._has_server_sent_last and len(requests) == 1
        if self._queued is not None or not _STATEFUL.isdisjoint(names):
            for name, request in zip(names, requests, strict=True):
                if name in _STATEFUL:
                    self._forward(request, b"")
                elif self._queued is not None:
                    self._queued.append(request)
        self.has_begun, self._has_server_sent_last = True, False
        self.lone_request = requests[0] if is_lone else None
        return True

    def note_reply(self) -> None:
        """Do what from_server() does, while `passes_all` holds."""
        self.lone_request, self._has_server_sent_last, self._last_lines = None, True, (b"", b"")

    def from_client(self, data: bytes) -> bytes:
        """Return what the server receives."""
        return b"".join([self._forward(request, raw) if request else raw for request, raw in self._requests.feed(data)])

    def from_server(self, data: bytes) -> bytes:
        """Return what the client receives."""
        self.lone_request, self._has_server_sent_last = None, True
        data = self._numbering.from_server(data)
        is_read_only = any(rule.kind == "read-only" for rule in self.rules)
        if not (self._markers or is_read_only or self._unparsed or self._bulk_left):
            self._last_lines = (b"", b"")
            return data
        passed = bytearray()
        for piece, is_line in self._pieces(data):
            if is_line and self._markers and piece.startswith(b"-") and _MARKER in piece:
                self._end_marker()
                if self.is_lost:
                    return bytes(passed)
                passed += self._release()
            elif is_line and is_read_only and piece.startswith(b"-"):
                self._held += piece.replace(errors.NO_REPLICAS, errors.READ_ONLY)
            else:
                self._held += piece
            if is_line:
                self._last_lines = (self._last_lines[1], b"" if _MARKER in piece else piece)
        if not (self._markers and callable(self._markers[0])):
            passed += self._release()
        return bytes(passed)

    def _forward(self, request: list[bytes], raw: bytes) -> bytes:
        if is_acknowledgement(request):
            return raw
        self.has_begun = True
        self.database = database_after(request, self.database)
        self.lone_request, self._has_server_sent_last = request if self._has_server_sent_last else None, False
        self._has_pairs = self._has_pairs and not ends_pairs(request)
        for rule in self.rules:
            if rule.kind == "refuse" and _is_refused(rule, request):
                self._markers.append(f"-{rule.error}\r\n".encode())
                return self._numbering.refusal(_MARKER, rule.error)
        raw = self._numbering.from_client(request, raw, has_reply=not ends_pairs(request))
        running = self._running(request)
        matches = [(rule, each) for rule in self.rules if rule.kind == "lose" for each in running if rule.matches(each)]
        if not matches:
            return raw
        aborted = _ABORTED if request[0].lower() == b"exec" else ()
        self._markers.append(
            lambda: self._last_lines not in aborted and any(self._loses(rule, each) for rule, each in matches)
        )
        return raw + self._numbering.marker(_MARKER)

    def _running(self, request: list[bytes]) -> list[list[bytes]]:
        """Follow the state of the connection. Return the requests that run now, if a marker can follow them."""
        name = request[0].lower()
        if name == b"client" and b" ".join(request[1:]).lower() in (b"reply off", b"reply skip"):
            # Markers would get no replies.
            self._requests.is_passing = True
        elif name in (b"exec", b"discard", b"reset"):
            queued, self._queued = self._queued or [], None
            return [*queued, request] if name == b"exec" else [request]
        elif self._queued is not None:
            self._queued.append(request)
        elif name == b"multi":
            self._queued = [request]
        else:
            return [request]
        return []

    def _pieces(self, data: bytes) -> Iterator[tuple[bytes, bool]]:
        """Yield the lines of the replies with True, and the contents of their strings with False."""
        self._unparsed += data
        while size := min(self._bulk_left, len(self._unparsed)) or self._unparsed.find(b"\n") + 1:
            piece, is_line = bytes(self._unparsed[:size]), self._bulk_left == 0
            del self._unparsed[:size]
            if not is_line:
                self._bulk_left -= size
            elif found := _LENGTH.match(piece):
                self._bulk_left = int(found[1]) + 2
            yield piece, is_line

    def _end_marker(self) -> None:
        marker = self._markers.popleft()
        if isinstance(marker, bytes):
            self._held += marker
        elif has_run(self._last_lines[1]):
            self.is_lost = marker()

    def _release(self) -> bytearray:
        held, self._held = self._held, bytearray()
        return held


def has_run(reply: bytes) -> bool:
    """Return False if the node has redirected or refused the command."""
    return not _NOT_RUN.match(reply)


def database_after(request: Sequence[bytes], database: int) -> int:
    """Return the database that a connection has selected after a request."""
    name = request[0].lower()
    if name == b"select" and len(request) == 2 and request[1].isdigit() and len(request[1]) < 10:
        return int(request[1])
    return 0 if name == b"reset" else database


def ends_pairs(request: Sequence[bytes]) -> bool:
    """Return whether requests can have no reply or several after this one."""
    name = request[0].lower()
    return name in _WITHOUT_PAIRS or (name == b"client" and b"".join(request[1:2]).lower() == b"reply")


def _is_refused(rule: Rule, request: list[bytes]) -> bool:
    # A cluster that is down still runs scripts without keys.
    is_exempt = rule.error.startswith("CLUSTERDOWN") and request[0].lower() in SCRIPTS and request[2:3] == [b"0"]
    return rule.matches(request) and not is_exempt
