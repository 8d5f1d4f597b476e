"""The nodes, sentinels and the proxy of a group, on simulated machines. They behave as their processes would."""

import datetime
from collections.abc import Callable, Sequence
from pathlib import Path
from random import Random
from typing import Final

from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.backends.backend import ServerSpec
from trivet_deploy.servers.simulated_host.machine import World
from trivet_deploy.servers.simulated_host.process import SimulatedHost
from trivet_deploy.servers.simulated_host.servers import SimulatedNode, SimulatedSentinel, SimulatedServer
from trivet_deploy.testing.in_process.host import GroupHost, GroupProcess
from trivet_node.commands.table import COMMANDS
from trivet_node.config.loading import load_config
from trivet_node.config.settings import Config
from trivet_node.shell.node import Node
from trivet_node.values.progress import PROGRESS
from trivet_proxy.shell.driver import ProxyDriver, run_proxy
from trivet_wire.addresses import BUS_PORT_OFFSET
from trivet_wire.config_text import file_text
from trivet_wire.units import US_PER_S

_MARKS: Final = {"debug": ".", "verbose": "-", "notice": "*", "warning": "#"}
_LEVELS: Final = [*_MARKS, "nothing"]
_LOG_MAX_BYTES: Final = 1024 * 1024
_COMMAND_NAMES: Final = [command.name for command in COMMANDS]
# A group is healthy only after a job for each replica.
_JOB_S: Final = (0.0005, 0.003)


class GroupMachine(SimulatedServer):
    """`spec` is for the next start. `host_type` makes the host of each process.

    Unlike the machines of `trivet simulate`, it checks no invariants, and adds nothing to the timeline of the world.
    """

    spec: ServerSpec
    host_type: Callable[["GroupMachine", int, Random], GroupHost] = GroupHost

    def set_up(self, spec: ServerSpec) -> None:
        self.port, self.spec, self.job_s = spec.port, spec, _JOB_S
        # How often the group has started it. When a server restarts itself, its process goes on for the group.
        self.starts = 0
        # The end of the log of all processes, and the size of the part before it.
        self._log_text = bytearray()
        self._dropped_bytes = 0

    @property
    def logged_bytes(self) -> int:
        return self._dropped_bytes + len(self._log_text)

    def log_from(self, offset: int) -> bytes:
        """Return the log from a byte on. Line ends stand for bytes that have been dropped."""
        missing = self._dropped_bytes - offset
        return b"\n" * missing + bytes(self._log_text[max(-missing, 0) :])

    def can_reach(self, name: str, port: int) -> bool:
        servers = (machine for machine in self.world.machines if isinstance(machine, GroupMachine))
        return name in (LOOPBACK, "localhost") and any(
            port in (each.port, each.port + BUS_PORT_OFFSET) or port in each.interface.listeners for each in servers
        )

    def arguments(self) -> Sequence[str]:
        return [str(self.spec.config_path), *self.spec.options]

    def new_host(self, pid: int, random: Random) -> SimulatedHost:
        return self.host_type(self, pid, random)

    def log_level(self) -> str:
        return "notice"

    def logged(self, level: str, message: str) -> None:
        if _LEVELS.index(level) < _LEVELS.index(self.log_level()):
            return
        moment = datetime.datetime.fromtimestamp(self.clock.unix_us() / US_PER_S, datetime.UTC)
        line = f"{moment:%d %b %Y %H:%M:%S}.{moment.microsecond // 1000:03d} {_MARKS[level]} {message}\n"
        self._log_text += line.encode(errors="backslashreplace")
        if len(self._log_text) > _LOG_MAX_BYTES:
            dropped = self._log_text.find(b"\n", _LOG_MAX_BYTES // 2) + 1
            del self._log_text[:dropped]
            self._dropped_bytes += dropped

    def failed(self, message: str, error: BaseException | None) -> None:
        """A server that logs an exception goes on."""

    def crashed(self, error: BaseException) -> None:
        while isinstance(error, BaseExceptionGroup):
            error = next((each for each in error.exceptions if not isinstance(each, Exception)), error.exceptions[0])
        if not isinstance(error, Exception | SystemExit):
            # Ctrl-C and the timeouts of test runners are meant for the test.
            self.world.fail(error)
        self.logged("warning", f"{type(error).__name__}: {error}")
        self.exited(1)

    def exited(self, status: int) -> None:
        self.kill()
        self.exit_status = status

    def reached(self, step: str) -> None:
        for watcher in list(self.world.step_watchers):
            watcher(self, step)

    def rested(self) -> None:
        PROGRESS.attach(None)


class GroupNode(GroupMachine, SimulatedNode):
    async def main(self, host: SimulatedHost) -> int:
        assert isinstance(host, GroupHost)
        process = GroupProcess(host)
        self._node = node = Node(process, self.configure(host))
        process.server = node.server
        return await node.run() if node.listen() else 1

    def configure(self, host: GroupHost) -> Config:
        config = load_config(
            self.arguments(), lambda path: [file_text(host.disk.read(Path(path)), path)], _COMMAND_NAMES
        )
        host.disk.enter(config.dir)
        return config

    def log_level(self) -> str:
        return "notice" if self._node is None else self._node.config.loglevel

    def terminate(self) -> None:
        if self._node is not None and isinstance(self._node.process, GroupProcess):
            self._node.process.is_ending = True
        super().terminate()

    def exited(self, status: int) -> None:
        """DEBUG RESTART starts the next process at once."""
        node = self._node
        restarts = node is not None and node.process.host is self.host and node.process.restart_delay_ms is not None
        super().exited(status)
        if restarts:
            self.start()


class GroupSentinel(GroupMachine, SimulatedSentinel):
    pass


class GroupProxy(GroupMachine):
    _driver: ProxyDriver | None = None

    async def main(self, host: SimulatedHost) -> int:
        await run_proxy(host, self.arguments(), self._started)
        return 0

    def _started(self, started: ProxyDriver) -> None:
        self._driver = started

    @property
    def holds_clients(self) -> bool:
        return self.is_running and self._driver is not None and self._driver.holds_clients()

    def terminate(self) -> None:
        self.kill()


def new_machine(world: World, spec: ServerSpec) -> GroupMachine:
    """Return the machine of a server. Its process has not started."""
    name = spec.name
    machine: GroupMachine
    if spec.is_proxy:
        machine = GroupProxy(world, name, LOOPBACK)
    elif spec.is_sentinel:
        machine = GroupSentinel(world, name, LOOPBACK, ())
    else:
        machine = GroupNode(world, name, LOOPBACK, {})
    machine.set_up(spec)
    return machine
