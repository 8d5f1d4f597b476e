"""The periodic work of a node: `hz` times a second, and less often while nothing is due.

Its task is in duty_tasks.py.
"""

import math
from typing import Final, final

from trivet_node.engine import Engine
from trivet_node.server.cluster import check_absence
from trivet_node.server.connections.limits import close_idle_clients
from trivet_node.server.drivers import CronControl
from trivet_node.server.persistence.aof_history import watch_clock
from trivet_node.shell.background import BackgroundWork
from trivet_node.shell.migrate import MigrateConnections
from trivet_node.shell.other_tasks import Duty
from trivet_node.shell.process import NodeProcess
from trivet_node.shell.reactor import Reactor
from trivet_wire.host.tls_contexts import TlsContexts
from trivet_wire.units import MS_PER_S

# Wake-ups are most of the processor time of an idle node.
_IDLE_TICK_S: Final = 0.25
_SYNCHRONOUS_TICK_S: Final = 0.1


@final
class Cron(CronControl):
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
        self._ticks = 0
        # The earliest time that tick_by() has asked for since the last tick began, by the host's clock.
        self._due_s: float = math.inf
        self.duty = Duty(self._tick_in_reactor, self._host.monotonic_s)

    def wake_if_due(self) -> None:
        """End a long pause if the last requests have left periodic work."""
        if self._reactor.is_cron_idle and self._engine.needs_ticks():
            self.duty.wake_task()

    def tick_by(self, due_ms: int) -> None:
        delay_s = max(0, due_ms - self._server.stopwatch.clock.monotonic_ms()) / MS_PER_S
        due_s = self._host.monotonic_s() + delay_s
        self._due_s = min(self._due_s, due_s)
        if due_s < self.duty.due_s:
            self.duty.schedule(delay_s)

    def tick(self) -> bool:
        """Do the work that is due, and schedule the next tick. True: work is left, so call this again soon."""
        reactor, server = self._reactor, self._server
        is_continued = not reactor.lingers
        self._due_s = math.inf
        if not is_continued:
            reactor.is_cron_idle = False
            self._ticks += 1
            check_absence(server, server.stopwatch.clock.monotonic_ms())
        now_ms, monotonic_ms = server.stopwatch.clock.now_ms(), server.stopwatch.clock.monotonic_ms()
        has_work = self._engine.tick(now_ms)
        watch_clock(server, int(now_ms), monotonic_ms)
        if has_work:
            reactor.lingers = False
            reactor.flush_pending()
            self._background.advanced()
            return True
        if is_continued:
            self._background.finished()
        reactor.lingers = True
        self._tls.reload_if_due(self._host)
        is_second_over = self._ticks % server.config.hz == 0
        if is_second_over and not server.debug.cron_paused:
            self._migrate.close_unused()
            close_idle_clients(server)
        reactor.flush_pending()
        if is_second_over:
            self._process.second_passed(self._ticks // server.config.hz)
        self.schedule()
        return False

    def _tick_in_reactor(self) -> None:
        if self.tick():
            self.duty.wake_task()

    def schedule(self) -> None:
        """Set the time of the next tick."""
        tick_s = 1 / self._server.config.hz
        if self._server.cluster is not None:
            # check_absence() needs a call this often.
            tick_s = min(tick_s, _IDLE_TICK_S)
        if self._server.held_replies.is_on or self._server.config.replication_mode == "sync":
            tick_s = min(tick_s, _SYNCHRONOUS_TICK_S)
        self._reactor.is_cron_idle = not self._engine.needs_ticks()
        if self._reactor.is_cron_idle:
            tick_s = max(tick_s, _IDLE_TICK_S)
        self.duty.schedule(max(0.0, min(tick_s, self._due_s - self._host.monotonic_s())))
