"""What the processes of a sentinel and of a proxy have in common: their TLS contexts, and the end by a signal."""

import signal
import socket
from collections.abc import Awaitable, Callable
from typing import Protocol

import trio

from trivet_wire.host.host import Host
from trivet_wire.host.tls import TlsSettings, server_context
from trivet_wire.host.tls_contexts import MakeContext, TlsContexts
from trivet_wire.process import log
from trivet_wire.process.supervision import notify_systemd

Task = Callable[[], Awaitable[None]]


class Driver(Protocol):
    async def run(self, sockets: list[socket.socket], /, *tasks: Task) -> None:
        """Serve clients of the listening `sockets` and run `tasks`, until stop()."""

    def stop(self) -> None: ...


def load_tls(settings: TlsSettings, port: int, for_links: MakeContext | None) -> TlsContexts:
    """Return the contexts for `tls-port` unless that is 0, and for links unless they use no TLS. Raises TlsError."""
    tls = TlsContexts()
    tls.load(settings, [make for make in (server_context if port else None, for_links) if make is not None])
    return tls


async def serve_until_signal(
    host: Host, driver: Driver, sockets: list[socket.socket], tls: TlsContexts, supervisor: str, *tasks: Task
) -> None:
    """Run the driver and `tasks`, and stop it at each SIGTERM or SIGINT. `supervisor` comes from supervisor_of()."""

    async def follow_renewals() -> None:
        while tls.is_on:
            await host.sleep(1)
            tls.reload_if_due(host)

    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:

        async def stop_on_signal() -> None:
            if supervisor == "systemd":
                notify_systemd("STATUS=Ready to accept connections\nREADY=1")
            async for number in signals:
                log.log("warning", f"Received {signal.Signals(number).name}, shutting down")
                driver.stop()

        await driver.run(sockets, stop_on_signal, follow_renewals, *tasks)
