"""Lets clients outside a container reach the servers of a group, which listen only on loopback.

The gateway listens on the same ports at the container's own address, and connects to 127.0.0.1 as any local client
does. So its clients meet all faults. But nodes and sentinels send clients on to `127.0.0.1:PORT`, which is wrong in
another container, and on a host that has published the ports under other numbers. The servers cannot announce other
addresses, because the kit and the other servers use the announced ones. So the gateway replaces them in the replies.
"""

import asyncio
import socket
from collections.abc import Mapping
from functools import partial

import psutil

from trivet_deploy.faults.ends import End
from trivet_deploy.faults.translation import Published, Translator
from trivet_deploy.network import LOOPBACK
from trivet_wire.process import linux


class Gateway:
    """It listens at `bind`, an IPv4 address. For 127.0.0.1 it has nothing to do."""

    def __init__(self, bind: str) -> None:
        interfaces = psutil.net_if_addrs().values() if bind == "0.0.0.0" else ()
        # The relay has these ports on loopback, so no socket can have them on all addresses at once.
        hosts = {each.address for interface in interfaces for each in interface if each.family == socket.AF_INET}
        self._hosts = sorted((hosts or {bind}) - {LOOPBACK})
        # By the address from which clients come. Those of Docker's host come from the container's default gateway.
        self._published = {linux.default_gateway(): Published()} if self._hosts else {}
        self._listeners: dict[int, asyncio.Server] = {}
        self._following = asyncio.Lock()
        self._connecting: set[asyncio.Task[None]] = set()

    def publish(self, connection: asyncio.BaseTransport, published: Published) -> None:
        """Set the addresses for all later connections that come from the same host as this one."""
        self._published[_host(connection, "peername")] = published

    def published_for(self, connection: asyncio.BaseTransport) -> Published:
        return self._published.get(_host(connection, "peername")) or Published(_host(connection, "sockname"))

    @property
    def is_needed(self) -> bool:
        return bool(self._hosts)

    async def follow(self, ports: Mapping[int, bool]) -> None:
        """Listen on exactly these ports. Their values say which ones belong to sentinels. Raises OSError."""
        async with self._following:
            for port in self._listeners.keys() - ports.keys():
                self._listeners.pop(port).close()
            for port in ports.keys() - self._listeners.keys():
                accept = partial(self._accept, port, ports[port])
                self._listeners[port] = await asyncio.get_running_loop().create_server(accept, self._hosts, port)

    def _accept(self, port: int, is_sentinel: bool) -> End:
        def accepted() -> None:
            assert near.transport is not None
            if (published := self.published_for(near.transport)) != Published():
                translator = Translator(published, is_sentinel)
                near.convert, far.convert = translator.from_client, translator.from_server
            self._connecting.add(task := asyncio.create_task(connect()))
            task.add_done_callback(self._connecting.discard)

        async def connect() -> None:
            try:
                await asyncio.get_running_loop().create_connection(lambda: far, LOOPBACK, port)
            except OSError:
                near.reset()

        near: End = End(accepted, lambda: None)
        far: End = End(near.deliver, lambda: None)
        near.other, far.other = far, near
        return near


def _host(connection: asyncio.BaseTransport, end: str) -> str:
    """A connection that its client has reset at once has no address."""
    return str((connection.get_extra_info(end) or [LOOPBACK])[0])
