"""Observes the roles of all processes of a target during a drill."""

import trio

from trivet_client import ConnectionRejected
from trivet_deploy.admin.queries.connection import UNREACHABLE, ServerConnection
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import Role
from trivet_deploy.drills.targets.target import Process, Target
from trivet_deploy.model.sample import read_role
from trivet_wire.connection import ErrorReply

_POLL_INTERVAL_S = 0.05
_FRUGAL_INTERVAL_S = 0.3
_TIMEOUT_S = 0.5


class RoleObserver:
    """Asks each node for its role. Its connections do not use the links that a drill can cut.

    `paused` are the processes that the drill has paused. If it `is_frugal`, it asks less often.
    """

    def __init__(self, target: Target, recorder: Recorder, is_frugal: bool = False) -> None:
        self._interval_s = _FRUGAL_INTERVAL_S if is_frugal else _POLL_INTERVAL_S
        self.paused: set[Process] = set()
        self._target = target
        self._recorder = recorder
        self._roles: dict[Process, Role] = {}
        # Replicas that follow their primary.
        self._connected: set[Process] = set()
        self._changed = trio.Event()

    async def run(self) -> None:
        """Observe until cancelled."""
        async with trio.open_nursery() as nursery:
            for process in self._target.processes:
                nursery.start_soon(self._observe, process)

    def role_of(self, process: Process) -> Role:
        return self._roles.get(process, Role.DOWN)

    def is_complete(self, nodes: list[Process]) -> bool:
        """Return whether one of these nodes is a primary and all others follow it."""
        roles = [self.role_of(node) for node in nodes]
        return roles.count(Role.PRIMARY) == 1 and len(self._connected.intersection(nodes)) == len(nodes) - 1

    def forget(self, nodes: list[Process]) -> None:
        """Forget the roles of nodes, until they have been asked again."""
        for node in nodes:
            self._roles.pop(node, None)
        self._connected.difference_update(nodes)

    async def wait_for_change(self) -> None:
        """Wait until a role changes, or a replica connects to its primary or loses it."""
        await self._changed.wait()

    async def _observe(self, process: Process) -> None:
        connection = ServerConnection(process.name, process.address, _TIMEOUT_S, self._target.options_of(process))
        try:
            while True:
                try:
                    sample = read_role(process.address, await connection.call("ROLE"))
                except (ErrorReply, ConnectionRejected, *UNREACHABLE):
                    self._set(process, Role.PAUSED if process in self.paused else Role.DOWN)
                else:
                    self._set(process, _ROLES[sample.info["role"]], follows=sample.is_linked)
                await trio.sleep(self._interval_s)
        finally:
            await connection.close()

    def _set(self, process: Process, role: Role, follows: bool = False) -> None:
        if self._roles.get(process) is role and (process in self._connected) == follows:
            return
        self._roles[process] = role
        (self._connected.add if follows else self._connected.discard)(process)
        self._recorder.set_role(process.name, role, process.shard)
        self._changed.set()
        self._changed = trio.Event()


_ROLES = {"master": Role.PRIMARY, "slave": Role.REPLICA, "sentinel": Role.SENTINEL}
