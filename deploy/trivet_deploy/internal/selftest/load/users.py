"""Changes a user's password again and again, on any node, and tries the passwords that are revoked.

A revoked password may get data only from a node that is still cut off: the same process, with the same role as when the
change was acknowledged, and while faults last. A replica of such a node is cut off with it, for as long as that node
lacks the change. At the end, all nodes must have the same users, and accept a change.
"""

import contextlib
from typing import Final, NamedTuple

from trivet_deploy.internal.selftest.load.conditions import Conditions
from trivet_deploy.internal.selftest.system import System
from trivet_deploy.servers.simulated_host.clients import REPLY_LIMIT_MS, ClientMachine
from trivet_deploy.servers.simulated_host.machine import BrokenRule, Machine
from trivet_deploy.servers.simulated_host.servers import SimulatedNode
from trivet_wire.connection import ConnectionClosed, Reply
from trivet_wire.units import MS_PER_S

_USER: Final = "application"
_CHANGE_MS: Final = (100, 1500)
_TRY_MS: Final = 50
_CHANGE_LIMIT_MS: Final = 5000
# After a fault, a silent connection must first be replaced.
_RETURN_MS: Final = 3000


class _Revocation(NamedTuple):
    password: bytes
    # Each node's process, and whether it was a primary, when the change was acknowledged.
    nodes: dict[SimulatedNode, tuple[object, bool]]


class UserChanges:
    """Runs in systems that replicate synchronously all the time."""

    def __init__(self, system: System, conditions: Conditions) -> None:
        self._system, self._conditions = system, conditions
        self._random = system.world.random_for("users")
        self._machine = ClientMachine(system.world, "administrator", "127.3.0.9", system.password)
        self._count = 0
        self._acknowledged = b""
        self._revoked: list[_Revocation] = []
        self._is_changing = True
        self._machine.begin(self._change_often())
        self._machine.begin(self._try_often())

    def check(self, without: frozenset[Machine]) -> None:
        """Call this when the system has healed, apart from the machines `without`. Raises BrokenRule."""
        system = self._system
        nodes = [node for node in system.nodes if node not in without]
        if system.was_async or len(system.nodes) < 2:
            return
        self._is_changing = False

        def agree() -> bool:
            are_shared = all(node.server.shared_users.state.is_shared for node in nodes)
            return are_shared and len({tuple(node.server.users.lines()) for node in nodes}) == 1

        system.expect(agree, "the same users on all nodes")
        for node in nodes:
            if any(_accepts(node, each.password) for each in self._revoked):
                raise BrokenRule(f"revoked password: {node} accepts it after the faults")
        if not without and (reply := self._machine.complete(self._change(self._random.choice(nodes)))) != b"OK":
            raise BrokenRule(f"not healed: a change of users gets {reply}")

    async def _change_often(self) -> None:
        while not self._system.was_async:
            await self._machine.sleep(self._random.randint(*_CHANGE_MS) * self._system.shape.time_scale)
            nodes = [node for node in self._system.nodes if node.is_ready and node.server.shared_users.state.is_shared]
            if not self._is_changing:
                return
            if nodes:
                await self._change(self._random.choice(nodes))

    async def _change(self, node: SimulatedNode) -> Reply:
        self._count += 1
        password, earlier = b"%d" % self._count, self._acknowledged
        rules = ("resetpass", b">" + password, "on", "+dbsize")
        reply = await self._machine.call(node, "ACL", "SETUSER", _USER, *rules, limit_ms=_CHANGE_LIMIT_MS)
        self._system.world.note(f"{node.name} gets the password {self._count}: {reply!r:.80}", self._machine.name)
        if reply == b"OK":
            self._acknowledged = password
            nodes: dict[SimulatedNode, tuple[object, bool]] = {
                each: (each.host, each.has_run and each.server.role.is_primary) for each in self._system.nodes
            }
            self._revoked += [_Revocation(earlier, nodes)] if earlier else []
        return reply

    async def _try_often(self) -> None:
        trying: set[SimulatedNode] = set()
        while not self._system.was_async:
            await self._machine.sleep(_TRY_MS)
            for node in self._system.nodes:
                if node.is_ready and node not in trying and (user := node.server.users.find(_USER.encode())):
                    for each in [each for each in self._revoked if user.accepts(each.password)][:1]:
                        trying.add(node)
                        self._machine.begin(self._try(node, each, trying))

    async def _try(self, node: SimulatedNode, revocation: _Revocation, trying: set[SimulatedNode]) -> None:
        link = node.server.role.link
        sources = [each for each in self._system.nodes if link and each.address == link.host and each.is_ready]
        outdated = [node, *(each for each in sources if _accepts(each, revocation.password))]
        is_excused = any(self._is_cut_off(each, revocation) for each in outdated)
        with (
            self._machine.process.cancel_scope(REPLY_LIMIT_MS / MS_PER_S),
            contextlib.suppress(OSError, ConnectionClosed),
        ):
            async with self._machine.connection(node) as connection:
                if await connection.call("AUTH", _USER, revocation.password) == b"OK":
                    has_data = isinstance(count := await connection.call("DBSIZE"), int) and count > 0
                    if has_data and not is_excused and not self._system.was_async:
                        raise BrokenRule(f"revoked password: {node} serves data for {revocation.password.decode()}")
        trying.remove(node)

    def _is_cut_off(self, node: SimulatedNode, revocation: _Revocation) -> bool:
        host, was_primary = revocation.nodes.get(node, (None, False))
        since_ms = self._system.world.now_ms - _RETURN_MS * self._system.shape.time_scale
        is_same = host is node.host and (was_primary or not node.is_primary)
        return is_same and self._conditions.has_had_fault(self._system.servers, since_ms)


def _accepts(node: SimulatedNode, password: bytes) -> bool:
    return node.server.users.log_in(_USER.encode(), password) is not None
