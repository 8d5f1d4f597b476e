"""The fixed addresses of `--trivet-at`, and to which servers they lead.

The redirection lasts from before the first conftest.py until the process ends. A program that cannot be redirected
works only if an embedded server really listens at the address, which needs a free port and no pytest-xdist. If
another server listens there, such a program would reach that one, so a taken address is refused.

Simulated servers are new for each test, so connections do not carry over, and neither subprocesses nor valkey-glide
reach them. A seed does not get the cached scripts of earlier tests, because its replay would lack them. If the servers
are processes, a test's changes of the script cache are not undone, because no command lists the scripts.
"""

from __future__ import annotations

import _socket
import contextlib
import socket
from collections import Counter
from collections.abc import Sequence

import attrs
import psutil
import pytest

from trivet_deploy.errors import LocalServerError
from trivet_deploy.network import can_listen
from trivet_deploy.pytest_plugin.targets import Place, parse_targets
from trivet_deploy.testing.addresses.native import redirect_glide
from trivet_deploy.testing.addresses.redirection import for_native_code, key_of, redirect, redirected_before
from trivet_deploy.testing.breakable import BreakableGroup
from trivet_deploy.testing.contents import Contents, contents_of, empty, fill, scripts_of
from trivet_deploy.testing.standalone import endpoint_port_of
from trivet_wire.reply_reader import ErrorReply

# Nothing can listen there.
_NOWHERE = 0
_CONNECT_TIMEOUT_S = 2.0


class FixedAddresses:
    """`targets` has the groups of servers by name. Raises UsageError."""

    def __init__(self, values: Sequence[str], *, allows_taken: bool = False) -> None:
        self.targets = parse_targets(values)
        self._ports = {place: _NOWHERE for target in self.targets.values() for place in target.roles}
        self._kept: dict[str, Contents] = {}
        self._simulated: dict[str, list[int]] = {}
        # The scripts that were loaded outside of tests. A seed gets no others, because its replay would lack them.
        self.shared_scripts: frozenset[bytes] = frozenset()
        self._withheld: dict[str, frozenset[bytes]] = {}
        # Clients can look up a name themselves, and then connect to the number.
        self._numbers = {number: address for address in self._ports for number in _numbers_of(*address)}
        _require_no_connection({*self._ports, *self._numbers})
        if not allows_taken:
            # Where an earlier redirection leads, a server of Trivet listens, as for a worker of pytest-xdist.
            _require_free(sorted(self._ports.keys() - redirected_before()))
        self._redirect()
        redirect_glide(for_native_code)

    def _redirect(self) -> None:
        simulated = [port for ports in self._simulated.values() for port in ports]
        redirect({number: self._ports[address] for number, address in self._numbers.items()} | self._ports, simulated)

    def free_ports(self) -> dict[str, int]:
        """Return the port of each single node that can really listen at its address, for other programs too."""
        return {
            name: port
            for name, target in self.targets.items()
            for (host, port), role in reversed(target.roles.items())
            if (host, role) == ("localhost", "server") and can_listen(port)
        }

    def lead_to(self, name: str, group: BreakableGroup | None) -> None:
        """Let the addresses of a group lead to its nodes or sentinels, in their order. With None, lead nowhere."""
        if name not in self.targets:
            return
        is_simulated = group is not None and group.backend.name == "simulated"
        self._simulated[name] = [each.address.port for each in group.servers] if group and is_simulated else []
        counts: Counter[str] = Counter()
        for place, role in self.targets[name].roles.items():
            ports = _ports_of(group, role) if group else []
            self._ports[place] = ports[counts[role] % len(ports)] if ports else _NOWHERE
            counts[role] += 1
        self._redirect()

    def scripts(self, groups: dict[str, BreakableGroup]) -> frozenset[bytes]:
        """Return the scripts that the servers at fixed addresses have cached."""
        with contextlib.suppress(LocalServerError):
            return frozenset(text for name in self.targets.keys() & groups for text in scripts_of(groups[name]))
        return frozenset()

    def keep(self, name: str, group: BreakableGroup) -> None:
        """Remember the contents of servers. If a test has broken them, the earlier copy stays."""
        with contextlib.suppress(LocalServerError, ErrorReply, OSError):
            contents = contents_of(group)
            self._kept[name] = attrs.evolve(contents, scripts=contents.scripts.union(self._withheld.get(name, ())))

    def hand_over(self, name: str, group: BreakableGroup, *, is_seed: bool = False) -> None:
        """Give empty servers what keep() has remembered."""
        if (kept := self._kept.get(name)) is not None:
            self._withheld[name] = withheld = kept.scripts - self.shared_scripts if is_seed else frozenset()
            fill(group, attrs.evolve(kept, scripts=kept.scripts - withheld))

    def return_to_kept(self, name: str, group: BreakableGroup) -> None:
        """Replace the contents of servers by what keep() has remembered, unless a test has broken them."""
        with contextlib.suppress(LocalServerError, ErrorReply, OSError):
            empty(group)
            self.hand_over(name, group)

    def describe(self) -> list[str]:
        """Return the lines for pytest's header."""
        lines = []
        for name, target in self.targets.items():
            is_real = all(place == ("localhost", self._ports[place]) for place in target.roles)
            limit = "" if is_real else ", for clients in Python and valkey-glide; other programs are not redirected"
            lines.append(f"trivet: {_listed(list(target.roles))} leads to {name}{limit}")
        return lines


def _listed(places: Sequence[Place]) -> str:
    return ", ".join(f"{host}:{port}" for host, port in places)


def _ports_of(group: BreakableGroup, role: str) -> list[int]:
    if role == "primary" and (endpoint := endpoint_port_of(group)):
        return [endpoint]
    if role in ("primary", "replica"):
        return [node.port for node in group.nodes if node.role == role]
    return [each.address.port for each in group.servers if each.is_sentinel == (role == "sentinels")]


def _numbers_of(host: str, port: int) -> list[tuple[str, int]]:
    if host != "localhost":
        # `socket` may have the redirections of a parent process.
        with contextlib.suppress(OSError, UnicodeError):
            return [key_of(str(each[4][0]), port) for each in _socket.getaddrinfo(host, port, 0, _socket.SOCK_STREAM)]
    return []


def _require_free(places: Sequence[Place]) -> None:
    if taken := [place for place in places if _is_taken(*place)]:
        raise pytest.UsageError(
            f"another server listens at {_listed(taken)}. --trivet-at cannot redirect shell scripts and clients in "
            "native code, so they could delete its data. Stop that server, or use `trivet run`. If all clients of the "
            "suite use Python's sockets or valkey-glide, add --trivet-allow-taken"
        )


def _is_taken(host: str, port: int) -> bool:
    if host == "localhost":
        return not can_listen(port)
    with contextlib.suppress(OSError, UnicodeError), socket.create_connection((host, port), _CONNECT_TIMEOUT_S):
        return True
    return False


def _require_no_connection(addresses: set[tuple[str, int]]) -> None:
    with contextlib.suppress(psutil.Error):
        for peer in (each.raddr for each in psutil.Process().net_connections("tcp")):
            if peer and key_of(peer.ip, peer.port) in addresses:
                raise pytest.UsageError(
                    f"a plugin has connected to the real server at {peer.ip}:{peer.port} during its import, before "
                    "--trivet-at could redirect it. Load that plugin with `pytest_plugins` in conftest.py instead"
                )
