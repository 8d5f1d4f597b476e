"""The periodic work of a node: `hz` times a second, and less often while nothing is due."""

from typing import Final

from trivet_node.engine import Engine
from trivet_node.server.cluster import check_absence
from trivet_node.server.connections.limits import close_idle_clients
from trivet_node.shell.background import BackgroundWork
from trivet_node.shell.migrate import MigrateConnections
from trivet_node.shell.process import NodeProcess
from trivet_node.shell.reactor import Reactor
from trivet_wire.host.tls_contexts import TlsContexts

# Wake-ups are most of the processor time of an idle node.
_IDLE_TICK_S: Final = 0.25
_LEASE_TICK_S: Final = 0.1


class Cron:
    """Runs the engine's ticks, closes idle clients and connections, and loads renewed certificates."""

    def __init__(
        self,
        process: NodeProcess,
        engine: Engine,
        reactor: Reactor,
        migrate: MigrateConnections,
        background: BackgroundWork,
        *,
        tls: TlsContexts,
    ) -> None:
        self._tls = tls
        self._background = background
        self._process = process
        self._host = process.host
        self._engine = engine
        self._server = engine.server
        self._reactor = reactor
        self._migrate = migrate
        self._wake = self._host.event()

    def wake_if_due(self) -> None:
        """End a long pause if the last requests have left periodic work."""
        if self._engine.needs_ticks():
            self._wake.set()

    async def run(self) -> None:
        """Run until cancelled."""
        ticks = 0
        while True:
            await self._wait_for_tick()
            ticks += 1
            check_absence(self._server, self._host.monotonic_ms())
            while self._engine.tick(self._server.stopwatch.clock.now_ms()):
                self._reactor.lingers = False
                self._reactor.flush_pending()
                self._background.advanced()
                await self._host.sleep(0)
            if not self._reactor.lingers:
                self._background.finished()
            self._reactor.lingers = True
            self._tls.reload_if_due(self._host)
            ticks_per_second = self._server.config.hz
            if ticks % ticks_per_second == 0 and not self._server.debug.cron_paused:
                self._migrate.close_unused()
                close_idle_clients(self._server)
            self._reactor.flush_pending()
            if ticks % ticks_per_second == 0:
                self._process.second_passed(ticks // ticks_per_second)

    async def _wait_for_tick(self) -> None:
        tick_s = 1 / self._server.config.hz
        if self._server.cluster is not None:
            # check_absence() needs a call this often.
            tick_s = min(tick_s, _IDLE_TICK_S)
        if self._server.held_replies.is_on or self._server.config.replication_mode == "sync":
            tick_s = min(tick_s, _LEASE_TICK_S)
        if self._engine.needs_ticks():
            await self._host.sleep(tick_s)
            return
        self._wake = self._host.event()
        self._reactor.is_cron_idle = True
        with self._host.cancel_scope(max(tick_s, _IDLE_TICK_S)):
            await self._wake.wait()
        self._reactor.is_cron_idle = False
