"""Lets clients outside a container reach the servers of a group, which listen only on loopback.

The gateway listens on the same ports at the container's own address, and connects to 127.0.0.1 as any local client
does. So its clients meet all faults. But nodes and sentinels send clients on to `127.0.0.1:PORT`, which is wrong in
another container, and on a host that has published the ports under other numbers. The servers cannot announce other
addresses, because the kit and the other servers use the announced ones. So the gateway replaces them in the replies.
"""

import asyncio
import re
import socket
from collections.abc import Mapping
from functools import partial
from typing import Final

import attrs
import psutil

from trivet_deploy.faults.ends import End
from trivet_deploy.faults.replies import Replies
from trivet_deploy.network import LOOPBACK
from trivet_wire.addresses import Address
from trivet_wire.process import linux

_ADDRESS: Final = re.compile(rb"\b127\.0\.0\.1\b(?:([: ])(\d{1,5})\b)?")
_ASKS_FOR_NODES: Final = re.compile(rb"(?i)cluster(?: |\r\n\$\d\r\n)(?:slots|shards|nodes|replicas|slaves)\r\n")
_REQUEST_TAIL_BYTES: Final = 32
_SYNC_REQUESTS: Final = (b"SYNC\r\n", b"*1\r\n$4\r\nSYNC\r\n")
# How the replies to CLUSTER SLOTS, CLUSTER SHARDS, and CLUSTER NODES or REPLICAS begin.
_LISTS_NODES: Final = re.compile(
    rb"\*\d+\r\n\*\d+\r\n:\d+\r\n:\d+\r\n\*\d\r\n\$9\r\n127\.0\.0\.1\r\n"
    rb"|\*\d+\r\n[*%]\d+\r\n\$5\r\nslots\r\n\*"
    rb"|(?:\*\d+\r\n)?[$=]\d+\r\n(?:txt:)?[0-9a-f]{40} \S*:\d+@"
)


@attrs.frozen
class Published:
    """Where a client reaches the servers. `ports` has the ports whose numbers differ for it."""

    host: str = LOOPBACK
    ports: Mapping[int, int] = attrs.Factory(dict)

    def address_of(self, port: int) -> Address:
        return Address(self.host, self.ports.get(port, port))


class Translator:
    """Replaces the addresses of servers in the replies of one connection. No I/O.

    Stored values can contain addresses, too. So a node's reply changes only if it is a redirection, or if the client
    has asked for a list of nodes and the reply has that form. Sentinels store no values.
    """

    def __init__(self, published: Published, is_sentinel: bool) -> None:
        self._published = published
        self._is_sentinel = is_sentinel
        self._replies = Replies()
        self._request_tail = b""
        self._awaited_lists = 0
        # A snapshot for a replica is not made of replies.
        self._is_replication = False

    def from_client(self, data: bytes) -> bytes:
        *asked, rest = _ASKS_FOR_NODES.split(self._request_tail + data)
        self._awaited_lists += len(asked)
        self._request_tail = rest[-_REQUEST_TAIL_BYTES:]
        self._is_replication |= len(data) < _REQUEST_TAIL_BYTES and data.upper() in _SYNC_REQUESTS
        return data

    def from_server(self, data: bytes) -> bytes:
        self._replies.buffer += data
        passed = []
        while not self._is_replication and (reply := self._replies.take()):
            is_list = self._awaited_lists > 0 and _LISTS_NODES.match(reply) is not None
            self._awaited_lists -= is_list
            has_addresses = is_list or self._is_sentinel or reply.startswith((b"-MOVED ", b"-ASK "))
            passed.append(self._translated(reply) if has_addresses else reply)
            self._is_replication = reply.startswith(b"+FULLRESYNC ")
        return b"".join([*passed, self._replies.take_all() if self._is_replication else b""])

    def _translated(self, reply: bytes) -> bytes:
        """A port follows its host in the same string, or is the value after the host or after the word `port`."""
        parts, position, previous = [], 0, b""
        while position < len(reply):
            end = reply.index(b"\r\n", position)
            kind, value = reply[position : position + 1], reply[position + 1 : end]
            if is_bulk := kind in b"$=" and int(value) >= 0:
                start, end = end + 2, end + 2 + int(value)
                value = reply[start:end]
            is_port = kind in b"$:" and value.isdigit() and previous in (LOOPBACK.encode(), b"port")
            new = self._port(value) if is_port else _ADDRESS.sub(self._address, value)
            parts.append(b"%b%d\r\n%b\r\n" % (kind, len(new), new) if is_bulk else b"%b%b\r\n" % (kind, new))
            position, previous = end + 2, value
        return b"".join(parts)

    def _address(self, match: re.Match[bytes]) -> bytes:
        return self._published.host.encode() + (match[1] + self._port(match[2]) if match[1] else b"")

    def _port(self, port: bytes) -> bytes:
        return b"%d" % self._published.address_of(int(port)).port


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
