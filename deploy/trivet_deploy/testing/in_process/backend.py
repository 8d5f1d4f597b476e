"""The back end of a group whose servers run inside this process. It is also their environment."""

import contextlib
import errno
from abc import abstractmethod
from collections.abc import Callable, Hashable, Sequence
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.backends.backend import Backend, ServerSpec
from trivet_deploy.servers.control import Instance
from trivet_deploy.servers.simulated_host.disk import HOME, Storage
from trivet_deploy.servers.simulated_host.process import SimulatedHost
from trivet_deploy.testing.environment import Aspect, Environment
from trivet_deploy.testing.in_process.answers import Answers
from trivet_deploy.testing.in_process.fingerprints import fingerprint
from trivet_deploy.testing.in_process.loopback import InProcessLinks, LoopbackInterface
from trivet_deploy.testing.in_process.machines import GroupMachine, GroupNode, new_machine
from trivet_deploy.testing.in_process.proxy_interface import ProxyInterface
from trivet_deploy.testing.in_process.runner import Runner
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument, Connection, Reply, encode_request
from trivet_wire.host.streams import Stream
from trivet_wire.host.tasks import TooSlowError
from trivet_wire.reply_reader import checked
from trivet_wire.units import MS_PER_S

T = TypeVar("T")

# A server that neither shuts down nor saves further keys for this long is killed.
_STOP_TIMEOUT_S: Final = 30


@attrs.frozen
class _Process:
    """One start of a server."""

    backend: "InProcessBackend"
    machine: GroupMachine
    start: int

    def is_running(self) -> bool:
        return self.machine.is_up and self.machine.starts == self.start

    def kill(self) -> None:
        if self.is_running():
            self.backend.runner.call(self.machine.kill)

    def stop(self) -> None:
        if self.is_running():
            self.resume()
            self.backend.runner.call(self.machine.terminate)
        idle_s, furthest = 0, (False, 0)
        while idle_s < _STOP_TIMEOUT_S:
            deadline_s = self.backend.monotonic_s() + 1
            while self.is_running() and self.backend.monotonic_s() < deadline_s:
                self.backend.sleep(self.backend.poll_interval_s)
            # A final save blocks the runner. This call waits for it, so that its time does not count.
            if not self.is_running() or not self.backend.runner.call(self.is_running):
                return
            idle_s += 1
            if isinstance(self.machine, GroupNode):
                # A node refuses to end before its first append-only file is complete. A snapshot can come before it.
                server = self.machine.server
                if (progress := (server.aof.is_rewriting, server.snapshots.child.keys_done)) > furthest:
                    idle_s, furthest = 0, progress
                self.backend.runner.call(self.machine.terminate)
        self.kill()
        raise LocalServerError(f"{self.machine.name} was killed after {_STOP_TIMEOUT_S} s without progress")

    def pause(self) -> None:
        if self.is_running():
            self.backend.runner.call(self.machine.pause)

    def resume(self) -> None:
        if self.is_running():
            self.backend.runner.call(self.machine.resume)


class InProcessBackend(Backend, Environment):
    """Each server has a machine with a disk in memory. There its files are in a directory with its name."""

    poll_interval_s = 0.005

    def __init__(self) -> None:
        Environment.__init__(self)
        self._runner: Runner | None = None
        self._links: InProcessLinks | None = None
        # Both by the directory of the server.
        self._storages: dict[Path, Storage] = {}
        self._machines: dict[Path, GroupMachine] = {}
        self._answers = Answers()

    @abstractmethod
    def join(self) -> Runner:
        """Return the runner of this form, and start it if need be."""

    @property
    def runner(self) -> Runner:
        if self._runner is None:
            raise LocalServerError("there are no servers; start() starts them")
        return self._runner

    # The back end.

    def start(self, servers: Sequence[ServerSpec]) -> Sequence[Instance]:
        return self.runner.call(lambda: [self._start(spec) for spec in servers]) if servers else []

    def _start(self, spec: ServerSpec) -> Instance:
        folder = spec.config_path.parent
        if folder not in self._machines:
            self._machines[folder] = machine = self.new_machine(spec)
            if spec.is_proxy:
                machine.interface = ProxyInterface(self.runner.loopback, spec.port)
            else:
                machine.interface = LoopbackInterface(self.runner.loopback, spec.port, self._links)
            machine.storage = self._storages[folder]
            self.runner.adopt(machine)
        machine = self._machines[folder]
        machine.spec = spec
        machine.storage.write_error = 0
        machine.starts += 1
        machine.start()
        return _Process(self, machine, machine.starts)

    def new_machine(self, spec: ServerSpec) -> GroupMachine:
        return new_machine(self.runner.world, spec)

    def log(self, server: ServerSpec, offset: int = 0) -> bytes:
        machine = self._machines.get(server.config_path.parent)
        return b"" if machine is None else machine.log_from(offset)

    def close(self) -> None:
        if (runner := self._runner) is None:
            return
        try:
            runner.call(self._remove_machines)
        finally:
            runner.release_ports(self._ports)
            self._runner, self._links, self._ports, self._storages, self._machines = None, None, [], {}, {}
            self._answers = Answers()
            runner.leave()

    def _remove_machines(self) -> None:
        for machine in self._machines.values():
            machine.kill()
            self.runner.world.machines.remove(machine)
        if self._links is not None:
            self._links.end_all()

    # The environment.

    def reserve_ports(self, count: int) -> list[int]:
        self._runner = self._runner or self.join()
        ports = self._runner.reserve_ports(count)
        self._ports += ports
        return ports

    def claim_ports(self, ports: list[int], has_bus: bool) -> None:
        self._runner = self._runner or self.join()
        self._runner.claim_ports(ports)
        self._ports += ports

    def folder(self) -> Path:
        return HOME

    def write(self, path: Path, text: str) -> None:
        self._storages.setdefault(path.parent, Storage()).put(path.relative_to(HOME).as_posix(), text.encode())

    def read(self, path: Path) -> str:
        files = self.runner.call(self._storages[path.parent].files)
        return files[path.relative_to(HOME).as_posix()].decode(errors="replace")

    def uninterrupted(self) -> contextlib.AbstractContextManager[object]:
        return contextlib.nullcontext()

    def new_id(self) -> str:
        return self.runner.new_id()

    def call_all(self, address: Address, requests: Sequence[Sequence[Argument]], timeout_s: float) -> list[Reply]:
        data = b"".join(map(encode_request, requests))
        return self.runner.complete(partial(_exchange, address, data, len(requests), timeout_s))

    def recall(self, folder: Path, aspect: Aspect, question: object, ask: Callable[[], T]) -> T:
        return self._answers.recall(question, partial(self.fingerprint, folder, aspect), ask)

    def fingerprint(self, folder: Path, aspect: Aspect) -> Hashable:
        return self.runner.peek(partial(fingerprint, self._machines[folder], aspect))

    def scripts(self, folder: Path) -> frozenset[bytes]:
        machine = self._machines[folder]
        if not isinstance(machine, GroupNode) or not machine.is_ready:
            return frozenset()
        return frozenset(script.text for script in list(machine.server.scripts.scripts.values()))

    def monotonic_s(self) -> float:
        return self.runner.monotonic_s()

    def sleep(self, seconds: float) -> None:
        self.runner.sleep(seconds)

    def open_links(self) -> InProcessLinks:
        self._links = InProcessLinks(self.runner.world.scheduler, self.runner.call)
        return self._links

    def fill_disk(self, server: Instance) -> None:
        assert isinstance(server, _Process)
        server.machine.storage.write_error = errno.ENOSPC

    def free_disk(self, server: Instance) -> None:
        assert isinstance(server, _Process)
        server.machine.storage.write_error = 0

    def prepare_clock(self, folder: Path) -> dict[str, str]:
        return {}

    def set_clock(self, folder: Path, seconds: int) -> None:
        self._machines[folder].clock.offset_ms = seconds * MS_PER_S


async def _exchange(address: Address, data: bytes, count: int, timeout_s: float, host: SimulatedHost) -> list[Reply]:
    try:
        with host.fail_after(timeout_s):
            async with Stream(host, await host.connect(address.host, address.port, None)) as stream:
                connection = Connection(stream)
                await connection.send(data)
                return [checked(await connection.receive()) for _ in range(count)]
    except TooSlowError:
        raise TimeoutError("timed out") from None
