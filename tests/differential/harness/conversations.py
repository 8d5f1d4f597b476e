"""Conversations of clients with one server process, so that the replies of two servers can be compared word for word.

converse() sends the lines of one client at once. converse_in_steps() lets several clients take turns.
"""

import re
import socket
from collections.abc import Callable, Iterable
from typing import Final

from tests.differential.harness.replies import Reply, ReplyReader, without_sentences
from tests.support.processes import ServerProcess, wait_until

TIMEOUT_S: Final = 20.0
# The argument of a PING behind all other requests: its reply is the last one.
_MARK: Final = b"the-last-one"
_STEP: Final = re.compile(r"(\w+)([:!~]) (.*)")
# Smaller numbers in replies are never client IDs.
_FIRST_ID: Final = 100
_MONITOR_LINE: Final = re.compile(rb"\d+\.\d{6} \[")
_MESSAGES: Final = frozenset([b"message", b"pmessage", b"smessage"])


def converse(server: ServerProcess, lines: list[str], resp3: bool = False) -> list[Reply]:
    """Send inline commands over one new connection. Return all replies, without sentences that are Trivet's own."""
    with socket.create_connection(server.address, TIMEOUT_S) as connection:
        # A server that drops a client also drops its unsent replies, and timing decides which are unsent.
        # So the reply to HELLO must have arrived before the lines leave.
        handshake = _exchange(connection, ["HELLO 3"], lambda _: True) if resp3 else []
        found = _exchange(connection, [*lines, f"PING {_MARK.decode()}"], _is_mark)
    return found if _is_mark(found[-1]) else handshake + found


def _exchange(connection: socket.socket, lines: list[str], is_last: Callable[[Reply], bool]) -> list[Reply]:
    """Send lines at once. Return the replies up to the last one, or up to a note that the server has closed."""
    reader = ReplyReader()
    found: list[Reply] = []
    connection.sendall("".join(f"{line}\r\n" for line in lines).encode())
    while not (found and is_last(found[-1])):
        try:
            data = connection.recv(1 << 20)
        except ConnectionResetError:
            data = b""
        if not data:
            return [*found, Reply(b"", b"closed")]
        reader.feed(data)
        found += map(without_sentences, reader.replies())
    return found


class _Client:
    """One connection, and everything that it has received."""

    def __init__(self, server: ServerProcess, unix_path: str) -> None:
        if unix_path:
            self.socket = socket.socket(socket.AF_UNIX)
            self.socket.settimeout(TIMEOUT_S)
            self.socket.connect(unix_path)
        else:
            self.socket = socket.create_connection(server.address, TIMEOUT_S)
        name = self.socket.getsockname()
        self.address = "{}:{}".format(*name) if isinstance(name, tuple) else ""
        self.received: list[Reply] = []
        self._reader = ReplyReader()
        self._replies_due = 0
        self._closed = False

    def send(self, line: str, replies: int = 1) -> None:
        # A subscription has got one reply for each channel.
        self._replies_due = max(self._replies_due, self._count_replies()) + replies
        self.socket.sendall(line.encode() + b"\r\n")

    def read_replies(self) -> None:
        """Read until every request has its reply."""
        while not self._closed and self._count_replies() < self._replies_due:
            self._read()

    def read_to_end(self) -> list[Reply]:
        """Return everything that the server has sent until now. An open transaction ends with an error."""
        if not self._closed:
            self.socket.sendall(b"PING " + _MARK + b"\r\n")
        while not self._closed and not any(_is_mark(reply) for reply in self.received):
            self._read()
        # MONITOR also shows the request with the mark.
        end = [index for index, reply in enumerate(self.received) if _is_mark(reply)]
        return self.received[: end[0]] if end else self.received

    def _count_replies(self) -> int:
        return sum(not _is_pushed(reply) for reply in self.received)

    def _read(self) -> None:
        try:
            data = self.socket.recv(1 << 16)
        except ConnectionResetError:
            data = b""
        if not data:
            self._closed = True
            self.received.append(Reply(b"", b"closed"))
        self._reader.feed(data)
        self.received += self._reader.replies()


def converse_in_steps(server: ServerProcess, steps: list[str], unix_path: str = "") -> dict[str, list[Reply]]:
    """Run steps of several clients and return, by name, everything that each of them received.

    A step is `name: request`. Each name has a connection of its own, opened when the name first occurs, to `unix_path`
    if that is given. The next step begins after the reply. `name! request` blocks instead, and `name~ request` has no
    reply. In a request, `{name}` stands for the ID of that client, and `{name.address}` for its address.

    Values that differ between servers are replaced: IDs and addresses by the names, and times of MONITOR by `T`.
    """
    while server.call("CLIENT", "ID") < _FIRST_ID:
        pass
    clients: dict[str, _Client] = {}
    ids: dict[str, bytes] = {}
    try:
        for step in steps:
            parts = _STEP.fullmatch(step)
            assert parts is not None, step
            name, kind, line = parts.groups()
            for each in (name, *re.findall(r"\{(\w+)", line)):
                if each not in clients:
                    clients[each] = _Client(server, unix_path)
                    ids[each] = _ask_for_id(clients[each])
            for each, client in clients.items():
                line = line.replace(f"{{{each}}}", ids[each].decode())
                line = line.replace(f"{{{each}.address}}", client.address)
            _take_step(server, clients[name], ids[name], kind, line)
        received = {name: client.read_to_end() for name, client in clients.items()}
        names = {ids[name]: name.encode() for name in ids}
        addresses = {client.address.encode(): name.encode() for name, client in clients.items() if client.address}
        return {name: [_with_names(reply, names, addresses) for reply in replies] for name, replies in received.items()}
    finally:
        for client in clients.values():
            client.socket.close()


def converse_with_each(servers: Iterable[ServerProcess], steps: list[str]) -> list[dict[str, list[Reply]]]:
    """Empty each server, run the steps there, and return the results; see converse_in_steps()."""
    results = []
    for server in servers:
        server.call("FLUSHALL")
        results.append(converse_in_steps(server, steps))
    return results


def _take_step(server: ServerProcess, client: _Client, client_id: bytes, kind: str, line: str) -> None:
    client.send(line, replies=0 if kind == "~" else 1)
    if kind == ":":
        client.read_replies()
    elif kind == "!":
        wait_until(lambda: "b" in _client_info(server, client_id)["flags"], TIMEOUT_S, f"{line} waits")
    else:
        name = line.split(maxsplit=1)[0].lower()
        wait_until(lambda: _client_info(server, client_id)["cmd"].startswith(name), TIMEOUT_S, f"{line} has come")


def _client_info(server: ServerProcess, client_id: bytes) -> dict[str, str]:
    """Return the fields of a client in CLIENT LIST, a request that MONITOR does not show."""
    line = server.call("CLIENT", "LIST", "ID", client_id).decode()
    return dict(field.split("=", 1) for field in line.split())


def _ask_for_id(client: _Client) -> bytes:
    client.socket.sendall(b"CLIENT ID\r\n")
    return client.socket.recv(100).strip(b":\r\n")


def _is_mark(reply: Reply) -> bool:
    """Return whether this is the reply to the PING with the mark, of a subscriber or of another client."""
    return reply.value == _MARK or reply.words()[1:] == [_MARK]


def _is_pushed(reply: Reply) -> bool:
    """Return whether no request caused this: messages, invalidations and lines of MONITOR, but not confirmations."""
    if isinstance(reply.value, bytes):
        return reply.kind == b"+" and _MONITOR_LINE.match(reply.value) is not None
    kind = reply.items()[0].value if reply.items() else None
    if reply.kind == b">":
        return isinstance(kind, bytes) and not kind.endswith(b"subscribe")
    return reply.kind == b"*" and isinstance(kind, bytes) and kind in _MESSAGES


def _with_names(reply: Reply, names: dict[bytes, bytes], addresses: dict[bytes, bytes]) -> Reply:
    if isinstance(reply.value, list):
        return Reply(reply.kind, [_with_names(item, names, addresses) for item in reply.value])
    value = reply.value
    if value is None:
        return reply
    if reply.kind == b":" and value in names:
        value = names[value]
    for address, name in addresses.items():
        value = value.replace(address, name)
    return Reply(reply.kind, re.sub(rb"^\d+\.\d{6} \[", b"T [", value))
