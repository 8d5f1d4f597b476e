"""The connection on which a member outside a cluster offers its vote to the node that it replicates.

It exists only while the member lacks most voters, so that the members can replace them. The other end treats it like
the connection of a sentinel: it gets `REPLCONF RECORD report`, and pushes requests.
"""

import contextlib
from typing import Final

from trivet_node.config.settings import logins_of
from trivet_node.server.drivers import VoteLinkControl
from trivet_node.server.state import Server
from trivet_node.server.synchronous import driver
from trivet_node.shell.reactor import Reactor
from trivet_node.shell.tls import NodeTls
from trivet_wire.connection import Connection, ConnectionClosed, encode_request
from trivet_wire.host.host import Host
from trivet_wire.host.streams import Stream
from trivet_wire.host.tasks import TooSlowError
from trivet_wire.record.messages import PUSH, Request, parse_request

_POLL_S: Final = 0.1
# The report is repeated after this time without a message, and the connection is replaced after the longer one.
_REPEAT_S: Final = 1.0
_SILENCE_S: Final = 3.0


class VoteLink(VoteLinkControl):
    def __init__(self, host: Host, server: Server, reactor: Reactor, tls: NodeTls) -> None:
        self._host = host
        self._server = server
        self._reactor = reactor
        self._tls = tls
        self._address: tuple[str, int] | None = None
        self._attempt = host.cancel_scope()
        self._changed = host.event()
        # The latest report, until it is sent.
        self._report = ""

    def connect(self, address: tuple[str, int] | None) -> None:
        if address != self._address:
            self._address = address
            self._attempt.cancel()
            self._changed.set()

    def send(self, report: str) -> None:
        self._report = report

    async def run(self) -> None:
        while True:
            self._changed = self._host.event()
            if self._address is None:
                await self._changed.wait()
                continue
            with self._host.cancel_scope() as self._attempt:
                with contextlib.suppress(OSError, ValueError, ConnectionClosed, TooSlowError):
                    await self._serve(*self._address)
                await self._host.sleep(_REPEAT_S)

    async def _serve(self, host: str, port: int) -> None:
        config = self._server.config
        with self._host.fail_after(_SILENCE_S):
            sock = await self._host.connect(host, port, self._tls.for_replication(), config.bind_source_addr)
        async with Stream(self._host, sock) as stream:
            connection = Connection(stream)
            with self._host.fail_after(_SILENCE_S):
                await connection.log_in(logins_of(config))
            while True:
                self._take(Request(self._server.synchronous.voting.decided()))
                with self._host.fail_after(_SILENCE_S):
                    while not await self._exchange(connection):
                        pass
                with self._host.cancel_scope(_REPEAT_S):
                    while True:
                        await self._exchange(connection)

    async def _exchange(self, connection: Connection) -> bool:
        """Send the latest report, and wait briefly for a message. Return whether one has come."""
        if self._report:
            report, self._report = self._report, ""
            await connection.send(encode_request(["REPLCONF", "RECORD", report]))
        with self._host.cancel_scope(_POLL_S):
            match await connection.receive():
                case [bytes(kind), _, bytes(request)] if kind == PUSH:
                    self._take(parse_request(request))
            return True
        return False

    def _take(self, request: Request) -> None:
        driver.receive_from_primary(self._server, request)
        self._reactor.serve_released()
