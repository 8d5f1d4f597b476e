"""The tasks of cron and of the cluster bus. They only wait, so they stay interpreted, while their work is compiled."""

import math
import socket
from functools import partial
from typing import Final

from trivet_node.cluster.effects import Connect, LinkDown
from trivet_node.config.settings import Config
from trivet_node.shell.cluster_bus import ClusterBus, SlowWork
from trivet_node.shell.cron import Cron
from trivet_node.shell.other_tasks import Duty
from trivet_node.shell.tls import NodeTls
from trivet_wire.host.host import Host

# The pause after an error, such as too many open files.
_ACCEPT_RETRY_S: Final = 0.1


async def wait_for_duty(host: Host, duty: Duty) -> None:
    """Wait until the caller must do the work of a duty that it has just scheduled.

    The reactor may do the work many times meanwhile. If that raises an exception, this function raises it.
    """
    with host.cancel_scope(duty.delay_s) as scope:
        duty.scope = scope
        try:
            if duty.poller is None or duty.is_polled_by_reactor:
                await host.sleep(math.inf)
            else:
                await host.wait_readable(duty.poller)
        finally:
            duty.scope = None
    if duty.error is not None:
        raise duty.error


async def run_cron(host: Host, cron: Cron) -> None:
    """Run until cancelled."""
    cron.schedule()
    while True:
        await wait_for_duty(host, cron.duty)
        while cron.tick():
            await host.sleep(0)


class BusTasks:
    """Runs the cluster bus, and a task for each connection that it opens."""

    def __init__(self, host: Host, bus: ClusterBus, config: Config, tls: NodeTls) -> None:
        self._host = host
        self._bus = bus
        self._config = config
        self._tls = tls

    async def run(self) -> None:
        """Serve the bus until cancelled."""
        try:
            async with self._host.open_nursery() as nursery:
                self._bus.open(partial(nursery.start_soon, self._do))
                while True:
                    await wait_for_duty(self._host, self._bus.duty)
                    self._bus.serve()
        finally:
            self._bus.close()

    async def _do(self, work: SlowWork) -> None:
        if isinstance(work, Connect):
            await self._connect(work)
        else:
            await self._host.sleep(_ACCEPT_RETRY_S)
            self._bus.resume_accepting(work.descriptor)

    async def _connect(self, effect: Connect) -> None:
        bus = self._bus
        scope = bus.attempts[effect.link] = self._host.cancel_scope()
        sock: socket.socket | None = None
        with scope:
            try:
                source = self._config.bind_source_addr
                sock = await self._host.connect(effect.host, effect.port, self._tls.for_cluster(), source)
            except Exception as error:
                if not isinstance(error, OSError):
                    self._host.log_exception(f"Failed to connect to the cluster bus of {effect.host!a}")
                bus.attempts.pop(effect.link, None)
                bus.handle_event(LinkDown(effect.link, refused=isinstance(error, ConnectionRefusedError)))
                return
        bus.attempts.pop(effect.link, None)
        if sock is not None:
            bus.connected(effect.link, sock)
