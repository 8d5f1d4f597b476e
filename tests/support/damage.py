"""Clusters of real Redis and Valkey in the damaged states that operators meet. The damage is in the shard of KEY."""

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from tests.support.clusters import RunningCluster, kit_cluster
from tests.support.moving_slot import MovingSlot
from tests.support.processes import HOST, ServerProcess, call, free_port, start_server, wait_until
from tests.support.tools import newer_server

# The keys `a` and `c` are in the other two shards.
KEY: Final = b"{broken}1"
_NODE_TIMEOUT_MS: Final = 3000
_PATIENCE_S: Final = 60.0


class Damage:
    """Each method returns when the remaining nodes have noticed. `cluster.ports` then has only those."""

    def __init__(self, cluster: RunningCluster, program: str, directory: Path, undo: contextlib.ExitStack) -> None:
        self.cluster = cluster
        self.primary, self.replica = cluster.primary_port(KEY), cluster.replica_port(KEY)
        self.ids = {port: cluster.node_id(port).decode() for port in cluster.ports}
        self._program, self._directory, self._undo = program, directory, undo

    def start_node(self, port: int | None = None) -> ServerProcess:
        """Start an empty node outside the cluster."""
        options = ("--cluster-enabled", "yes", "--cluster-node-timeout", str(_NODE_TIMEOUT_MS))
        options += ("--repl-diskless-sync-delay", "0")
        return self._undo.enter_context(start_server([self._program], self._directory, *options, port=port))

    def empty_replica(self) -> None:
        self._restart_empty(self.replica)

    def replace_primary(self) -> None:
        self._stop(self.primary, signal.SIGKILL)
        self._wait_for_flag(self.replica, "master")
        self._wait_for(lambda port: b"cluster_state:ok" in self.cluster.call(port, "CLUSTER", "INFO"))

    def pause_replica(self) -> None:
        self._stop(self.replica, signal.SIGSTOP)
        self._wait_for_flag(self.replica, "fail")

    def shake_hands(self) -> None:
        """All nodes try to meet one that does not run. A handshake times out, so a thread repeats it."""
        absent, is_over = free_port(), threading.Event()

        def meet() -> None:
            for port in list(self.cluster.ports):
                with contextlib.suppress(OSError):
                    call(port, "CLUSTER", "MEET", HOST, absent, timeout_s=1)

        def repeat() -> None:
            while not is_over.wait(0.2):
                meet()

        meet()
        thread = threading.Thread(target=repeat)
        thread.start()
        self._undo.callback(thread.join)
        self._undo.callback(is_over.set)

    def open_slot(self) -> None:
        """Of the keys in its slot, only KEY has moved."""
        move = MovingSlot(self.cluster, KEY, self.cluster.primary_port(b"c"))
        move.begin()
        move.move_keys(KEY)

    def kill_primary(self) -> None:
        self._stop(self.replica, signal.SIGKILL)
        self._stop(self.primary, signal.SIGKILL)
        self._wait_for_flag(self.primary, "fail")
        self._wait_for_flag(self.replica, "fail")

    def empty_primary(self) -> None:
        self._stop(self.replica, signal.SIGKILL)
        self._wait_for_flag(self.replica, "fail")
        self._restart_empty(self.primary)

    def pause_primary(self) -> None:
        self._stop(self.replica, signal.SIGKILL)
        self._stop(self.primary, signal.SIGSTOP)
        self._wait_for_flag(self.primary, "fail")
        self._wait_for_flag(self.replica, "fail")

    def _stop(self, port: int, number: signal.Signals) -> None:
        pid = self.cluster.pid(port)
        os.kill(pid, number)
        if number == signal.SIGSTOP:
            self._undo.callback(os.kill, pid, signal.SIGKILL)
        self.cluster.ports.remove(port)

    def _restart_empty(self, port: int) -> None:
        self._stop(port, signal.SIGKILL)
        self._wait_for(lambda asked: self._line(asked, port)[7] == "disconnected")
        self.start_node(port)
        self._wait_for_flag(port, "noaddr")

    def _line(self, asked: int, port: int) -> list[str]:
        lines = self.cluster.call(asked, "CLUSTER", "NODES").decode().splitlines()
        return next(line.split() for line in lines if line.startswith(self.ids[port]))

    def _wait_for_flag(self, port: int, flag: str) -> None:
        self._wait_for(lambda asked: flag in self._line(asked, port)[2].split(","))

    def _wait_for(self, has_noticed: Callable[[int], bool]) -> None:
        wait_until(lambda: all(map(has_noticed, self.cluster.ports)), _PATIENCE_S, "all nodes notice the damage")


@contextlib.contextmanager
def damageable(server: str, directory: Path, **settings: str) -> Iterator[Damage]:
    """Run a cluster of "redis", "valkey" or the program at a path, which is still whole."""
    program = str(newer_server(server)) if server == "valkey" else {"redis": "redis-server"}.get(server, server)
    with kit_cluster("redis", _NODE_TIMEOUT_MS, settings, program) as cluster, contextlib.ExitStack() as undo:
        yield Damage(cluster, program, directory, undo)
