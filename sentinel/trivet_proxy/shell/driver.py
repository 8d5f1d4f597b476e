"""The tasks of a proxy: one runs the reactor, two its timers, one watches each sentinel, and some make links."""

import socket
from collections.abc import Awaitable, Callable, Sequence
from importlib.metadata import version
from typing import Final

from trivet_proxy.config.settings import Config, ConfigError, load
from trivet_proxy.machine.link import Link
from trivet_proxy.machine.notifications import CHECK_MS
from trivet_proxy.machine.primary import PrimaryChoice
from trivet_proxy.machine.proxy import Proxy
from trivet_proxy.shell.reactor import Pair, Reactor
from trivet_proxy.shell.sentinels import SentinelWatcher
from trivet_wire.failures import unwrap_group
from trivet_wire.host.host import Host
from trivet_wire.host.tasks import CancelScope, Nursery
from trivet_wire.host.tls import LinkContext
from trivet_wire.units import MS_PER_S

VERSION: Final = version("trivet")
_TICK_S: Final = 0.02
_SETTLING_POLL_S: Final = 0.005
_CONNECT_TIMEOUT_S: Final = 2.0
# Thousands of links at once would overflow the primary's queue of new connections.
_CONNECTORS_MAX: Final = 64
# A client that is served already waits for all running handshakes at each request, here and on the primary.
_TLS_CONNECTORS_MAX: Final = 16


async def run_proxy(
    host: Host, arguments: Sequence[str], on_start: Callable[["ProxyDriver"], None] | None = None
) -> None:
    """Run a proxy without TLS, until ProxyDriver.stop().

    `arguments` are those of `trivet proxy`. `on_start` gets the driver before its first step. Raises ConfigError or
    ListenError.
    """
    config = load(host.disk, arguments)
    sockets = host.listen(config.bind, config.port, config.tcp_backlog)
    driver = ProxyDriver(host, config)
    if on_start is not None:
        on_start(driver)
    with unwrap_group(ConfigError):
        await driver.run(sockets)


class ProxyDriver:
    """One proxy. Its connections to nodes and sentinels use TLS unless `tls` returns None."""

    def __init__(self, host: Host, config: Config, tls: LinkContext = lambda: None) -> None:
        self._host = host
        self._config = config
        self._tls = tls
        self.proxy = Proxy(VERSION, config.primary_name, host.monotonic_ms())
        self.proxy.hold_timeout_ms = config.hold_timeout
        self.proxy.requests_max_bytes = config.client_query_buffer_limit
        self.proxy.reply_max_bytes = config.reply_buffer_limit
        self._choice = PrimaryChoice(config.sentinels)
        self.proxy.sentinel_fields = self._choice.info()
        self._reactor = Reactor(host, self.proxy, config, self._wake)
        self._needs_ticks = host.event()
        self._connectors = 0
        self._connectors_max = _CONNECTORS_MAX if tls() is None else _TLS_CONNECTORS_MAX
        self._connecting: list[CancelScope] = []
        self._is_unreachable = False
        self._is_draining = False
        self._nursery: Nursery

    async def run(self, sockets: list[socket.socket], *tasks: Callable[[], Awaitable[None]]) -> None:
        """Serve clients of the listening `sockets` and run `tasks`, until stop()."""
        host = self._host
        for listener in sockets:
            self._reactor.listen(listener)
        try:
            async with host.open_nursery() as nursery:
                self._nursery = nursery
                for address in self._config.sentinels:
                    watcher = SentinelWatcher(
                        host, self._config, self._tls, address, choice=self._choice, on_report=self._follow
                    )
                    nursery.start_soon(watcher.run)
                for task in (self._serve_forever, self._tick_forever, self._check_forever, *tasks):
                    nursery.start_soon(task)
                host.log("notice", "Ready to accept connections")
        finally:
            self._reactor.close_all()

    def holds_clients(self) -> bool:
        """Return whether a client waits for a primary, or depends on regular notifications."""
        return bool(self.proxy.held) or self._reactor.notifies_blocked_client()

    def stop(self) -> None:
        """Let run() return once each request that has run has its reply. After a second call it returns at once."""
        if self._is_draining:
            self._exit()
        else:
            self._is_draining = True
            self._nursery.start_soon(self._drain)

    async def _drain(self) -> None:
        self._reactor.settle()
        with self._host.cancel_scope(self._config.shutdown_timeout):
            while not self._reactor.has_settled():
                await self._host.sleep(_SETTLING_POLL_S)
            self._reactor.drain()
            while self._reactor.connections() != 0:
                await self._host.sleep(_TICK_S)
        self._exit()

    def _exit(self) -> None:
        if waiting := self._reactor.connections():
            self._host.log("warning", f"Closing {waiting} connections that have not finished")
        self._host.log("warning", "Proxy is now ready to exit, bye bye...")
        self._nursery.cancel_scope.cancel()

    async def _serve_forever(self) -> None:
        while True:
            await self._host.wait_readable(self._reactor.poller)
            self._reactor.run()

    async def _tick_forever(self) -> None:
        while True:
            await self._needs_ticks.wait()
            await self._host.sleep(_TICK_S)
            self._needs_ticks = self._host.event()
            self._reactor.tick()

    async def _check_forever(self) -> None:
        while True:
            await self._host.sleep(CHECK_MS / MS_PER_S)
            self._reactor.check_lateness()

    def _follow(self, silent_ms: int) -> None:
        self.proxy.now_ms = self._host.monotonic_ms()
        self.proxy.note_silence(silent_ms)
        self.proxy.sentinel_fields = self._choice.info()
        primary, former = self._choice.address, self.proxy.primary
        if primary is None or primary == former:
            return
        before = "" if former is None else f", no longer {former}"
        self._host.log("notice", f"The primary of {self._config.primary_name} is {primary}{before}")
        self._is_unreachable = False
        for scope in self._connecting:
            scope.cancel()
        self._reactor.follow(primary)

    def _wake(self) -> None:
        self._needs_ticks.set()
        while self._reactor.wanted and self._connectors < self._connectors_max:
            pair, link = self._reactor.wanted.take()
            if link is pair.link:
                self._connectors += 1
                self._nursery.start_soon(self._make_link, pair, link)
        self._reactor.lingers = self._connectors == 0

    async def _make_link(self, pair: Pair, link: Link) -> None:
        self._reactor.add_link(pair, link, await self._connect())
        self._connectors -= 1
        self._wake()

    async def _connect(self) -> socket.socket | None:
        """Return a connection to the primary, or None if that fails or the sentinels name another meanwhile."""
        primary = self.proxy.primary
        assert primary is not None, "tunnels want links only while there is a primary"
        sock, problem = None, "no answer in time"
        scope = self._host.cancel_scope(_CONNECT_TIMEOUT_S)
        self._connecting.append(scope)
        try:
            with scope:
                sock = await self._host.connect(primary.host, primary.port, self._tls())
        except OSError as error:
            problem = str(error)
        finally:
            self._connecting.remove(scope)
        if primary == self.proxy.primary:
            if sock is None and not self._is_unreachable:
                self._host.log("warning", f"Cannot connect to the primary {primary}, holding requests: {problem}")
            self._is_unreachable = sock is None
        return sock
