"""Finds out whether the host of a silent node still works. Its kernel answers however busy the node is."""

import math
from collections.abc import Callable

from trivet_node.config.settings import Config
from trivet_node.server.drivers import HostProbeControl
from trivet_wire.host.host import Host
from trivet_wire.host.tasks import Nursery
from trivet_wire.units import MS_PER_S


async def host_answers(host: Host, config: Config, name: str, port: int, limit_s: float) -> bool:
    """Return whether a connection is accepted or refused in time."""
    with host.cancel_scope(limit_s):
        try:
            (await host.connect(name, port, None, config.bind_source_addr)).close()
        except OSError as error:
            return isinstance(error, ConnectionRefusedError)
        return True
    return False


class HostProbes(HostProbeControl):
    def __init__(self, host: Host, config: Config) -> None:
        self._host = host
        self._config = config
        self._nursery: Nursery | None = None

    async def run(self) -> None:
        async with self._host.open_nursery() as self._nursery:
            await self._host.sleep(math.inf)

    def start(self, name: str, port: int, limit_ms: int, answered: Callable[[], None]) -> None:
        async def probe() -> None:
            if await host_answers(self._host, self._config, name, port, limit_ms / MS_PER_S):
                answered()

        if self._nursery is not None:
            self._nursery.start_soon(probe)
