"""Nodes and sentinels on simulated machines. They run the code of a real process, from its configuration file on."""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from trivet_deploy.servers.simulated_host.disk import HOME
from trivet_deploy.servers.simulated_host.machine import Machine, World
from trivet_deploy.servers.simulated_host.process import SimulatedHost
from trivet_node.cluster.state import ClusterState
from trivet_node.commands.table import COMMANDS
from trivet_node.config.loading import load_config
from trivet_node.server import checks, cluster
from trivet_node.server.slot_migration import invariants
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_node.server.synchronous import driver
from trivet_node.shell.node import Node
from trivet_node.shell.process import NodeProcess
from trivet_node.values.progress import PROGRESS
from trivet_sentinel.machine.state import Sentinel
from trivet_sentinel.shell.driver import SentinelDriver, run_sentinel
from trivet_wire.config_text import file_text

NODE_PORT: Final = 6379
BUS_PORT: Final = NODE_PORT + 10_000
SENTINEL_PORT: Final = 26379
NODE_FILE: Final = "trivet.conf"
SENTINEL_FILE: Final = "sentinel.conf"


class SimulatedServer(Machine):
    """The functions in `watchers` are called whenever the process has done all that it can do now.

    They check rules: an AssertionError ends the run. Before them, the invariants of the server's machines are checked.
    """

    port: int

    def __init__(self, world: World, name: str, address: str) -> None:
        super().__init__(world, name, address)
        self.lines: list[str] = []
        self.watchers: list[Callable[[], object]] = []

    def arguments(self) -> Sequence[str]:
        """Return the command line of the next start."""
        raise NotImplementedError

    def terminate(self) -> None:
        """Do what SIGTERM does."""
        raise NotImplementedError

    def check_invariants(self) -> None:
        raise NotImplementedError

    def _provide_file(self, name: str) -> str:
        """Return the path of the configuration file. Create it if it is missing."""
        if self.storage.find(HOME / name) is None:
            self.storage.put(name, "".join(f"{line}\n" for line in self.lines).encode())
        return str(HOME / name)

    def rested(self) -> None:
        if self.host is not None and not self.host.is_paused:
            try:
                self.check_invariants()
                for watcher in self.watchers:
                    watcher()
            except AssertionError as error:
                self.failed("An invariant does not hold", error)


class SimulatedNode(SimulatedServer):
    """`lines` are the first contents of its configuration file, also after the loss of its disk.

    Each start adds the current `settings` as options. They map names of redis.conf to values.
    A script needs `script_ms` each time that it lets the node look at the clock.
    """

    port = NODE_PORT

    def __init__(self, world: World, name: str, address: str, settings: Mapping[str, object]) -> None:
        super().__init__(world, name, address)
        self.settings = dict(settings)
        self.script_ms = 0.0
        self.change_ms = 0.0
        # The number of changes whose time has passed.
        self._paid_changes = 0
        # Of the running process, or of the last one.
        self._node: Node | None = None
        # Of the last process before that one which had any.
        self._former_state: ClusterState | None = None

    def arguments(self) -> Sequence[str]:
        options = [word for name, value in self.settings.items() for word in (f"--{name}", *str(value).split(" "))]
        return [self._provide_file(NODE_FILE), "--port", str(self.port), "--dir", str(HOME), *options]

    async def main(self, host: SimulatedHost) -> int:
        names = [command.name for command in COMMANDS]
        config = load_config(self.arguments(), lambda path: [file_text(host.disk.read(Path(path)), path)], names)
        host.disk.enter(config.dir)
        if self.has_run and self.server.cluster is not None:
            self._former_state = self.state
        self._node = node = Node(NodeProcess(host), config)
        self._paid_changes = 0
        return await node.run() if node.listen() else 1

    @property
    def server(self) -> Server:
        """The state of the running process, or the last state of one that has ended. Only checks should read it."""
        assert self._node is not None, f"{self.name} has not run yet"
        return self._node.server

    @property
    def state(self) -> ClusterState:
        """The latest state in the cluster. A process can end before it has one, for example on a full disk."""
        state = self._former_state if self.server.cluster is None else self.server.cluster.state
        assert state is not None
        return state

    @property
    def has_run(self) -> bool:
        """Whether there is a `server`."""
        return self._node is not None

    @property
    def is_ready(self) -> bool:
        """Whether there is a process that has loaded its data. It may be paused."""
        node = self._node
        return node is not None and node.process.host is self.host and node.server.checks & CHECK_LOADING == 0

    @property
    def is_primary(self) -> bool:
        """Whether the node is ready and regards itself as a primary."""
        return self.is_ready and self.server.role.is_primary

    def claims(self, slot: int) -> bool:
        """Return whether the node is a primary that regards a slot as its own."""
        return self.is_primary and (self.server.cluster is None or self.state.myself.slots >> slot & 1 != 0)

    def terminate(self) -> None:
        if self.host is not None and self._node is not None and self._node.process.host is self.host:
            self.host.start_task(_shut_down(self._node))

    def check_invariants(self) -> None:
        if self.is_ready:
            server = self.server
            checks.check_invariants(server)
            cluster.check_invariants(server)
            driver.check_invariants(server)
            server.aof.check_invariants()
            invariants.check_invariants(server)

    def entered(self) -> None:
        PROGRESS.attach(None if self._node is None else self._node.server.stay_alive)

    def job_entered(self) -> None:
        # The node that has run last must not take the progress of the job for its own.
        PROGRESS.attach(None)

    def slow_down(self, change_ms: float) -> None:
        """From now on, each change of data takes this time: for a client, for the primary, and from a file.

        The time passes when the node next looks at its clock. A node that does not look for long is silent for long.
        """
        self.change_ms = change_ms
        self._paid_changes = self._changes() if self.has_run else 0

    def _changes(self) -> int:
        return int(self.server.keyspace.dirty) + self.server.snapshots.keys_loaded

    def working_ms(self) -> float:
        time_ms = self.script_ms if self.script_ms and self._node and self._node.server.scripts.is_running() else 0
        if self.change_ms and self._node is not None and self._node.process.host is self.host:
            paid, self._paid_changes = self._paid_changes, self._changes()
            time_ms += max(0, self._paid_changes - paid) * self.change_ms
        return time_ms

    def load_started_ms(self) -> int | None:
        is_loading = (
            self._node is not None and self._node.process.host is self.host and self.server.snapshots.is_loading
        )
        return self.server.snapshots.load_started_ms if is_loading else None


async def _shut_down(node: Node) -> None:
    node.shut_down(frozenset(node.config.shutdown_on_sigterm))


class SimulatedSentinel(SimulatedServer):
    """`lines` are the first contents of its configuration file, also after the loss of its disk."""

    port = SENTINEL_PORT

    def __init__(self, world: World, name: str, address: str, lines: Sequence[str]) -> None:
        super().__init__(world, name, address)
        self.lines = list(lines)
        self._driver: SentinelDriver | None = None

    def arguments(self) -> Sequence[str]:
        return [self._provide_file(SENTINEL_FILE), "--port", str(self.port)]

    async def main(self, host: SimulatedHost) -> int:
        await run_sentinel(host, self.arguments(), self._started)
        return 0

    def _started(self, started: SentinelDriver) -> None:
        self._driver = started

    @property
    def state(self) -> Sentinel:
        """The state of the running process, or the last state of one that has ended. Only checks should read it."""
        assert self._driver is not None, f"{self.name} has not run yet"
        return self._driver.machine.sentinel

    def terminate(self) -> None:
        if self.host is not None and self._driver is not None:
            self.host.start_task(_stop(self._driver))

    def check_invariants(self) -> None:
        if self._driver is not None:
            self._driver.machine.check_invariants()


async def _stop(sentinel: SentinelDriver) -> None:
    sentinel.stop()
