"""The fixed addresses of `--trivet-at`, and to which servers they lead."""

from __future__ import annotations

import _socket
import contextlib
import re
from collections.abc import Sequence

import psutil
import pytest

from trivet_deploy.errors import LocalServerError
from trivet_deploy.network import can_listen
from trivet_deploy.testing.addresses.redirection import key_of, redirect
from trivet_deploy.testing.contents import Contents, contents_of, fill
from trivet_deploy.testing.group import ServerGroup
from trivet_wire.reply_reader import ErrorReply

_FORM = r"(?:(server|cluster|sentinels)=)?(?:\[([0-9a-fA-F:.]+)\]|([\w.-]+)):(\d{1,5})"
_PORT_MAX = 65535
# Nothing can listen there.
_NOWHERE = 0


class FixedAddresses:
    """`fixtures` has the addresses that lead to each fixture. Raises UsageError."""

    def __init__(self, values: Sequence[str]) -> None:
        self.fixtures: dict[str, list[tuple[str, int]]] = {}
        self._ports: dict[tuple[str, int], int] = {}
        self._kept: dict[str, Contents] = {}
        self._simulated: dict[str, list[int]] = {}
        for value in values:
            if not (found := re.fullmatch(_FORM, value, re.ASCII)) or not 1 <= int(found[4]) <= _PORT_MAX:
                raise pytest.UsageError(
                    "--trivet-at takes an address such as localhost:6379, cluster=localhost:7000 or "
                    f"sentinels=localhost:26379, not {value!r}"
                )
            address = key_of(found[2] or found[3], int(found[4]))
            addresses = self.fixtures.setdefault(f"trivet_{found[1] or 'server'}", [])
            if address not in addresses:
                if address in self._ports:
                    raise pytest.UsageError(f"--trivet-at has {value} for two fixtures")
                addresses.append(address)
            self._ports[address] = _NOWHERE
        if len({port for _, port in self.fixtures.get("trivet_server", ())}) > 1:
            raise pytest.UsageError("--trivet-at has several ports for trivet_server, which is a single node")
        # Clients can look up a name themselves, and then connect to the number.
        self._numbers = {number: address for address in self._ports for number in _numbers_of(*address)}
        _require_no_connection({*self._ports, *self._numbers})
        self._redirect()

    def _redirect(self) -> None:
        simulated = [port for ports in self._simulated.values() for port in ports]
        redirect({number: self._ports[address] for number, address in self._numbers.items()} | self._ports, simulated)

    def free_port(self) -> int | None:
        """Return the port of trivet_server's address if its node can really listen there, for other programs too."""
        ports = [port for host, port in self.fixtures.get("trivet_server", ()) if host == "localhost"]
        return ports[0] if ports and can_listen(ports[0]) else None

    def lead_to(self, name: str, group: ServerGroup | None) -> None:
        """Let the addresses of a fixture lead to its nodes or sentinels, in their order. With None, lead nowhere."""
        servers = group.servers if group else ()
        ports = [each.address.port for each in servers if each.is_sentinel == (name == "trivet_sentinels")]
        self._simulated[name] = ports if group and group.backend.name == "simulated" else []
        for number, address in enumerate(self.fixtures.get(name, ())):
            self._ports[address] = ports[number % len(ports)] if ports else _NOWHERE
        self._redirect()

    def keep(self, name: str, group: ServerGroup) -> None:
        """Remember the data of servers. If a test has broken them, the earlier copy stays."""
        with contextlib.suppress(LocalServerError, ErrorReply, OSError):
            self._kept[name] = contents_of(group)

    def hand_over(self, name: str, group: ServerGroup) -> None:
        """Give empty servers what keep() has remembered."""
        if name in self._kept:
            fill(group, self._kept[name])

    def return_to_kept(self, name: str, group: ServerGroup) -> None:
        """Replace the data of servers by what keep() has remembered, unless a test has broken them."""
        with contextlib.suppress(LocalServerError, ErrorReply, OSError):
            group.flush()
            self.hand_over(name, group)

    def describe(self) -> list[str]:
        """Return the lines for pytest's header."""
        lines = []
        for name, addresses in self.fixtures.items():
            is_real = all(address == ("localhost", self._ports[address]) for address in addresses)
            limit = "" if is_real else ", for clients in Python; other programs are not redirected"
            lines.append(f"trivet: {', '.join(f'{host}:{port}' for host, port in addresses)} leads to {name}{limit}")
        return lines


def _numbers_of(host: str, port: int) -> list[tuple[str, int]]:
    if host != "localhost":
        # `socket` may have the redirections of a parent process.
        with contextlib.suppress(OSError, UnicodeError):
            return [key_of(str(each[4][0]), port) for each in _socket.getaddrinfo(host, port, 0, _socket.SOCK_STREAM)]
    return []


def _require_no_connection(addresses: set[tuple[str, int]]) -> None:
    with contextlib.suppress(psutil.Error):
        for peer in (each.raddr for each in psutil.Process().net_connections("tcp")):
            if peer and key_of(peer.ip, peer.port) in addresses:
                raise pytest.UsageError(
                    f"a plugin has connected to the real server at {peer.ip}:{peer.port} during its import, before "
                    "--trivet-at could redirect it. Load that plugin with `pytest_plugins` in conftest.py instead"
                )
