"""Replaces 127.0.0.1 in the replies of nodes and sentinels, for clients that reach them at another address."""

import re
from collections.abc import Mapping
from typing import Final

import attrs

from trivet_deploy.faults.replies import Replies
from trivet_deploy.network import LOOPBACK
from trivet_wire.addresses import Address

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
