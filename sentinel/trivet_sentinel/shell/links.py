"""Outgoing links: each has a task that connects and passes the replies to the machine.

Requests are small, so they are sent at once and without waiting. If the kernel's buffer is full, the server has stopped
reading long ago, and the link is closed.
"""

from collections.abc import Callable
from typing import Final

import attrs

from trivet_sentinel.machine.events import Event, LinkLost, LinkOpened, OpenLink, PortProbed, ProbePort, Received
from trivet_wire.config_text import to_bytes
from trivet_wire.host.host import Host
from trivet_wire.host.sockets import set_reset_on_close
from trivet_wire.host.streams import Stream
from trivet_wire.host.tasks import CancelScope, Nursery
from trivet_wire.host.tls import LinkContext
from trivet_wire.replies import encode_command
from trivet_wire.reply_reader import INCOMPLETE, reply_reader
from trivet_wire.units import MS_PER_S

_RECEIVE_BYTES: Final = 65536
_PROBE_STEP_MS: Final = 10


@attrs.define(eq=False)
class _Outgoing:
    scope: CancelScope
    stream: Stream | None = None
    unsent: list[bytes] = attrs.field(factory=list)


class Links:
    """All outgoing links by ID. `deliver` takes their events. The links use TLS unless `tls` returns None.

    They come from `source_address`. If it is empty, the system chooses an address.
    """

    def __init__(
        self,
        host: Host,
        nursery: Nursery,
        deliver: Callable[[Event], None],
        tls: LinkContext = lambda: None,
        source_address: str = "",
    ) -> None:
        self._host = host
        self._nursery = nursery
        self._deliver = deliver
        self._tls = tls
        self._source_address = source_address
        self._links: dict[int, _Outgoing] = {}
        self._with_unsent: set[int] = set()

    def open(self, effect: OpenLink) -> None:
        link = _Outgoing(self._host.cancel_scope())
        self._links[effect.link_id] = link
        self._nursery.start_soon(self._run, effect, link)

    def close(self, link_id: int) -> None:
        """Close a link without an event."""
        link = self._links.pop(link_id, None)
        if link is not None:
            link.scope.cancel()

    def reset_on_close(self, link_id: int, is_on: bool) -> None:
        link = self._links.get(link_id)
        if link is not None and link.stream is not None:
            set_reset_on_close(link.stream.sock, is_on)

    def send(self, link_id: int, arguments: tuple[str, ...]) -> None:
        """Queue a request for flush()."""
        link = self._links.get(link_id)
        if link is not None:
            link.unsent.append(encode_command([to_bytes(argument) for argument in arguments]))
            self._with_unsent.add(link_id)

    def flush(self) -> None:
        """Send all queued requests."""
        for link_id in self._with_unsent:
            link = self._links.get(link_id)
            if link is None or link.stream is None:
                continue
            data = b"".join(link.unsent)
            link.unsent.clear()
            try:
                is_sent = link.stream.sock.send(data) == len(data)
            except OSError:
                is_sent = False
            if not is_sent:
                # The link's own task then delivers LinkLost.
                link.scope.cancel()
        self._with_unsent.clear()

    async def probe(self, effect: ProbePort) -> None:
        """Find out whether a port is open, and deliver the result."""
        is_open = False

        async def connect() -> None:
            nonlocal is_open
            try:
                (await self._host.connect(effect.ip, effect.port, None, self._source_address)).close()
                is_open = True
            except ConnectionRefusedError:
                pass
            except OSError:
                # The cause may be on this machine. The link gets the rest of the time to show that the node lives.
                return
            nursery.cancel_scope.cancel()

        async with self._host.open_nursery() as nursery:
            nursery.start_soon(connect)
            # A deadline would also pass while this process gets no CPU. Here such a pause uses up only one step.
            for _ in range(effect.patience_ms // _PROBE_STEP_MS):
                await self._host.sleep(_PROBE_STEP_MS / MS_PER_S)
            nursery.cancel_scope.cancel()
        self._deliver(PortProbed(effect.probe_id, is_open))

    async def _run(self, effect: OpenLink, link: _Outgoing) -> None:
        reason = "connection closed by the peer"
        try:
            with link.scope:
                await self._connect_and_receive(effect, link)
        except OSError as error:
            reason = str(error)
        except Exception as error:
            self._host.log_exception(f"Closing the link to {effect.host!a}, port {effect.port}")
            reason = repr(error)
        if self._links.get(effect.link_id) is link:
            del self._links[effect.link_id]
            self._deliver(LinkLost(effect.link_id, reason))

    async def _connect_and_receive(self, effect: OpenLink, link: _Outgoing) -> None:
        with self._host.cancel_scope(effect.timeout_ms / MS_PER_S) as timeout:
            sock = await self._host.connect(effect.host, effect.port, self._tls(), self._source_address)
        if timeout.cancelled_caught:
            raise OSError("connection timed out")
        async with Stream(self._host, sock) as stream:
            link.stream = stream
            self._deliver(LinkOpened(effect.link_id, sock.getsockname()[0], sock.getpeername()[0]))
            await self._receive(effect.link_id, stream)

    async def _receive(self, link_id: int, stream: Stream) -> None:
        reader = reply_reader()
        while data := await stream.receive_some(_RECEIVE_BYTES):
            reader.feed(data)
            while (reply := reader.gets()) is not INCOMPLETE:
                self._deliver(Received(link_id, reply))
