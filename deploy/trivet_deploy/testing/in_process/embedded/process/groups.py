"""The requests of the owner. Each method of `Group` serves the method of `EmbeddedBackend` with a like name."""

import itertools
import socket
import threading
import time
from collections.abc import Hashable, Sequence
from pathlib import Path
from typing import Any, Final

from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.backends.backend import ServerSpec
from trivet_deploy.servers.control import Instance
from trivet_deploy.testing.environment import Aspect
from trivet_deploy.testing.in_process.embedded import messages
from trivet_deploy.testing.in_process.embedded.process.clock import OWNER_CLOCK
from trivet_deploy.testing.in_process.embedded.process.observing import observe
from trivet_deploy.testing.in_process.embedded.process.runner import ThreadBackend
from trivet_deploy.testing.in_process.embedded.process.saving import StoreBackend
from trivet_deploy.testing.in_process.loopback import InProcessLinks
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument, Reply

_FINGERPRINTS_MAX: Final = 1024


class Groups:
    """The groups of the owner, by the numbers that it has given them. Each channel calls from its own thread."""

    # After one of these requests, the channel has no further ones.
    DEDICATED: Final = ("clock", "observe")

    def __init__(self) -> None:
        self._groups: dict[int, Group] = {}
        self._closed: set[int] = set()

    def call(self, number: int, method: str, arguments: Sequence[Any]) -> object:
        if method == "processor_time":
            return time.process_time()
        if method == "set_clock_mocked":
            (OWNER_CLOCK.is_mocked,) = arguments
            return None
        if method == "open":
            self._groups[number] = Group(*arguments)
        elif method == "close":
            self._closed.add(number)
        elif number in self._groups:
            return getattr(self._groups[number], method)(*arguments)
        else:
            raise LocalServerError("the embedded servers have been closed")
        # After Ctrl-C, the owner can close a group that is still being opened.
        if number in self._closed and (group := self._groups.pop(number, None)) is not None:
            group.close()
        return None

    def dedicate(self, channel: socket.socket, number: int, method: str, arguments: Sequence[Any]) -> None:
        if method == "clock":
            OWNER_CLOCK.connect(channel.dup(), *arguments)
            messages.send(channel, (None, None))
        else:
            group = self._groups[number]
            observe(channel, group.links, group.backend.runner)


class Group:
    links: InProcessLinks

    def __init__(self, directory: str | None, umask: int) -> None:
        self.backend = ThreadBackend() if directory is None else StoreBackend(Path(directory), umask)
        self._specs: dict[int, ServerSpec] = {}
        self._processes: list[Instance] = []
        self._fingerprints: dict[Hashable, int] = {}
        self._numbers = itertools.count()
        # After Ctrl-C, the owner closes the group while its earlier request still runs.
        self._lock = threading.Lock()

    def reserve_ports(self, count: int) -> list[int]:
        with self._lock:
            return self.backend.reserve_ports(count)

    def claim_ports(self, ports: list[int], has_bus: bool) -> None:
        with self._lock:
            self.backend.claim_ports(ports, has_bus)

    def start(self, servers: Sequence[tuple[str, int, bool, str, tuple[str, ...], bool]]) -> list[int]:
        """Return a number for each process."""
        specs = [
            ServerSpec(name, port, sentinel, Path(path), options, is_proxy=proxy)
            for name, port, sentinel, path, options, proxy in servers
        ]
        with self._lock:
            self._specs |= {spec.port: spec for spec in specs}
            first = len(self._processes)
            self._processes += self.backend.start(specs)
            return list(range(first, len(self._processes)))

    def close(self) -> None:
        with self._lock:
            self.backend.close()

    def control(self, process: int, method: str) -> object:
        return getattr(self._processes[process], method)()

    def log(self, port: int, offset: int) -> bytes:
        return self.backend.log(self._specs[port], offset) if port in self._specs else b""

    def write(self, path: str, text: str) -> None:
        self.backend.write(Path(path), text)

    def read(self, path: str) -> str:
        return self.backend.read(Path(path))

    def new_id(self) -> str:
        return self.backend.new_id()

    def call_all(self, address: Address, requests: Sequence[Sequence[Argument]], timeout_s: float) -> list[Reply]:
        return self.backend.call_all(address, requests, timeout_s)

    def fingerprint(self, folder: str, aspect: Aspect) -> int | None:
        """Return a number that stands for it."""
        if (found := self.backend.fingerprint(Path(folder), aspect)) is None:
            return None
        if len(self._fingerprints) >= _FINGERPRINTS_MAX:
            self._fingerprints = {}
        return self._fingerprints.setdefault(found, next(self._numbers))

    def scripts(self, folder: str) -> frozenset[bytes]:
        return self.backend.scripts(Path(folder))

    def open_links(self) -> None:
        self.links = self.backend.open_links()

    def change_links(self, method: str, argument: object) -> object:
        return getattr(self.links, method)(argument)

    def set_disk_full(self, process: int, is_full: bool) -> None:
        (self.backend.fill_disk if is_full else self.backend.free_disk)(self._processes[process])

    def set_clock(self, folder: str, seconds: int) -> None:
        self.backend.set_clock(Path(folder), seconds)

    # Only for stores.

    def save(self) -> tuple[messages.Unsaved, str] | None:
        assert isinstance(self.backend, StoreBackend)
        with self._lock:
            return self.backend.save()

    def whereabouts(self, directory: str) -> messages.Whereabouts:
        assert isinstance(self.backend, StoreBackend)
        return self.backend.whereabouts(Path(directory))
