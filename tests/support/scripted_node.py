"""Nodes on simulated machines, for tests that speak to them as to a TestNode. Only the test moves their time of day."""

import contextlib
import errno

from tests.support.node import START_MS, Connection
from trivet_deploy.servers.simulated_host.clients import ClientMachine
from trivet_deploy.servers.simulated_host.clock import MachineClock
from trivet_deploy.servers.simulated_host.machine import World
from trivet_deploy.servers.simulated_host.servers import NODE_PORT, SimulatedNode

TICK_MS = 100
_LIMIT_MS = 10_000
_DISK_WAIT_MS = 20
_SETTINGS = {"appendonly": "yes", "save": "", "enable-debug-command": "yes", "repl-diskless-sync-delay": 0}


class StartFailed(Exception):
    """The node has exited. The message is its log."""


class ScriptedWorld(World):
    def __init__(self, seed=0):
        super().__init__(seed)
        self.network.latency_us = 0
        self.clients = ClientMachine(self, "clients", "127.4.0.1")

    def start(self, primary=None, **settings):
        """Return a new node that runs."""
        number = len(self.machines)
        node = ScriptedNode(self, f"node{number}", f"127.1.0.{number}", {})
        node.clock = _StandingClock(self.scheduler)
        node.lines = [] if primary is None else [f"replicaof {primary.address} {NODE_PORT}"]
        node.restart(0, **settings)
        return node

    def advance(self, duration_ms):
        """Move the clocks of all nodes, and let them do their periodic work."""
        for node in self.machines[1:]:
            node.advance(duration_ms)
        self.run(TICK_MS)


class _StandingClock(MachineClock):
    def unix_us(self):
        return (START_MS + self.offset_ms) * 1000

    def monotonic_us(self):
        return super().monotonic_us() + self.offset_ms * 1000


class _Client(Connection):
    def __init__(self, node):
        self._node, self._world = node, node.world
        self.socket = node.world.clients.interface.connect((node.address, node.port))

    def send(self, data):
        data = data.encode() if isinstance(data, str) else data
        assert self.socket.send(data) == len(data)
        self._world.run(0.875)
        # Each fsync of a disk's thread takes up to a millisecond.
        self._world.run_until(lambda: not self._waits_for_disk(), _DISK_WAIT_MS, 1)
        self._world.run(0.125)
        return self.read_bytes()

    def _waits_for_disk(self):
        node = self._node
        return node.is_up and (node.host.is_blocked or not node.server.held_replies.is_drained())

    def read_bytes(self):
        with contextlib.suppress(BlockingIOError):
            return self.socket.recv(1 << 30)
        return b""


class ScriptedNode(SimulatedNode):
    # Syncs of directories begin to fail when the next rewrite has written its base file.
    fails_after_rewrite = False

    def logged(self, level, message):
        super().logged(level, message)
        if self.fails_after_rewrite and message == "Background AOF rewrite terminated with success":
            self.fails_after_rewrite, self.storage.directory_error = False, errno.EIO

    def restart(self, down_ms=1200, **settings):
        """Kill the process, and start one with only these settings. Raises StartFailed."""
        self.kill()
        self.advance(down_ms)
        self.settings = _SETTINGS | {name.replace("_", "-"): value for name, value in settings.items()}
        self.start()
        self.world.run(1)
        assert self.world.run_until(lambda: self.is_ready or not self.is_up, _LIMIT_MS, 1)
        if not self.is_up:
            raise StartFailed("\n".join(self.log()))
        self.first = self.connect()
        self.run, self.call, self.info = self.first.run, self.first.call, self.first.info
        return self

    def connect(self):
        return _Client(self)

    def disconnect(self, client):
        client.socket.close()

    def advance(self, duration_ms):
        self.clock.offset_ms += duration_ms

    def finish_rewrite(self):
        assert self.world.run_until(lambda: not self.server.aof.is_rewriting, _LIMIT_MS)

    def wait_for(self, primary):
        """Run until this replica has all writes."""
        replication, history = self.server.replication, primary.server.replication.history

        def has_all():
            return replication.primary_link.client and replication.history.offset == history.offset

        assert self.world.run_until(lambda: has_all() and replication.history.id == history.id, _LIMIT_MS)

    def last_file(self):
        """Return the path and the contents of the last file that the manifest names."""
        files = self.storage.files()
        path = "appendonlydir/" + files["appendonlydir/appendonly.aof.manifest"].splitlines()[-1].split()[1].decode()
        return path, files[path]
