"""Joins the taps in the relay to an observer in the process of the test, by lines of JSON on one connection.

The relay sends `[event, number of the exchange, details...]`, and holds each request and reply until it gets
`[number, verdict]`. Bytes travel as Latin-1.
"""

import asyncio
import contextlib
import itertools
import json
import socket
import threading
from functools import partial

from trivet_deploy.faults.exchanges import Exchange, Observer, Verdict
from trivet_wire.host.sockets import AF_UNIX


class RelaySide:
    """The observer of all taps in the relay."""

    def __init__(self, writer: asyncio.StreamWriter) -> None:
        self._writer = writer
        self._count = itertools.count()
        self._numbers: dict[Exchange, int] = {}
        self._held: dict[int, Exchange] = {}

    async def serve(self, reader: asyncio.StreamReader) -> None:
        """Carry out verdicts until the connection ends. Then let everything pass."""
        with contextlib.suppress(OSError):
            async for line in reader:
                number, verdict = json.loads(line)
                self._held.pop(number).release(Verdict[verdict])
        self._writer.close()
        while self._held:
            self._held.popitem()[1].release(Verdict.PASS)

    def sent(self, exchange: Exchange) -> Verdict:
        self._numbers[exchange] = next(self._count)
        return self._ask("sent", exchange, _encoded(exchange))

    def answered(self, exchange: Exchange, reply: bytes) -> Verdict:
        return self._ask("answered", exchange, reply.decode("latin-1"))

    def broken(self, exchange: Exchange, by_client: bool) -> None:
        self._tell("broken", exchange, by_client)

    def overheard(self, exchange: Exchange, reply: bytes) -> None:
        self._numbers[exchange] = next(self._count)
        self._tell("overheard", exchange, _encoded(exchange), reply.decode("latin-1"))

    def _ask(self, event: str, exchange: Exchange, *details: object) -> Verdict:
        if self._writer.is_closing():
            return Verdict.PASS
        self._held[self._numbers[exchange]] = exchange
        self._tell(event, exchange, *details)
        return Verdict.HOLD

    def _tell(self, event: str, exchange: Exchange, *details: object) -> None:
        if not self._writer.is_closing():
            self._writer.write(json.dumps([event, self._numbers[exchange], *details]).encode() + b"\n")


class OwnerSide:
    """Calls the observer on a thread, until close(). `sock` is the connection to the relay."""

    def __init__(self, sock: socket.socket, observer: Observer) -> None:
        sock.settimeout(None)
        if sock.family != AF_UNIX:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._sock = sock
        self._observer = observer
        self._sending = threading.Lock()
        self._thread = threading.Thread(target=self._run, name="trivet-observer", daemon=True)
        self._thread.start()

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._sock.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._sock.close()

    def _run(self) -> None:
        try:
            self._serve()
        finally:
            # Otherwise the relay would hold all commands after an exception of the observer.
            with contextlib.suppress(OSError):
                self._sock.shutdown(socket.SHUT_RDWR)

    def _serve(self) -> None:
        exchanges: dict[int, Exchange] = {}
        with contextlib.suppress(OSError), self._sock.makefile("rb") as lines:
            for line in itertools.takewhile(lambda line: line.endswith(b"\n"), lines):
                match json.loads(line):
                    case "sent", number, fields:
                        exchanges[number] = exchange = _decoded(*fields)
                        exchange.release = partial(self._send, number)
                        self._send(number, self._observer.sent(exchange))
                    case "answered", number, reply:
                        self._send(number, self._observer.answered(exchanges[number], reply.encode("latin-1")))
                    case "broken", number, by_client:
                        self._observer.broken(exchanges[number], by_client)
                    case "overheard", _, fields, reply:
                        self._observer.overheard(_decoded(*fields), reply.encode("latin-1"))

    def _send(self, number: int, verdict: Verdict) -> None:
        if verdict is not Verdict.HOLD:
            with self._sending, contextlib.suppress(OSError):
                self._sock.sendall(json.dumps([number, verdict.name]).encode() + b"\n")


def _encoded(exchange: Exchange) -> list[object]:
    requests = [[word.decode("latin-1") for word in request] for request in exchange.requests]
    return [exchange.port, requests, exchange.connection, exchange.database]


def _decoded(port: int, requests: list[list[str]], connection: int, database: int) -> Exchange:
    return Exchange(port, [[word.encode("latin-1") for word in request] for request in requests], connection, database)
