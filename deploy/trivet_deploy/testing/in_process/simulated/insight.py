"""Lets chaos() and workers look into the simulated nodes, and act on the processes of the application."""

import contextlib
import inspect
import threading
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

import trio

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults import insight
from trivet_deploy.faults.exchanges import Exchange
from trivet_deploy.faults.insight import Effect, ExpiryTimes, Insight, Process, Sender, Witness
from trivet_deploy.servers.backends.backend import Backend
from trivet_deploy.testing.in_process.backend import InProcessBackend
from trivet_deploy.testing.in_process.machines import GroupNode
from trivet_deploy.testing.in_process.simulated.processes import until_killed
from trivet_deploy.testing.in_process.simulated.turns import Ended, Turns
from trivet_deploy.testing.in_process.simulated.waits import Kind
from trivet_node.clients.client import BLOCKED, Client
from trivet_node.command import look_up
from trivet_node.server.state import Server
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_wire.errors import CommandError
from trivet_wire.units import US_PER_S


class SimulatedInsight(Insight):
    def __init__(self, backend: Backend) -> None:
        """Raises LocalServerError if the servers have not been started."""
        assert isinstance(backend, InProcessBackend)
        self._world = backend.runner.world
        assert Turns.current is not None
        self._turns = Turns.current
        self._processes = self._turns.processes

    def add_witness(self, witness: Witness) -> None:
        self._processes.witnesses.append(witness)

    def remove_witness(self, witness: Witness) -> None:
        self._processes.witnesses.remove(witness)
        for node in () if self._processes.witnesses else self._nodes():
            node.server.monitoring.set_witness(None)

    def follow(self, port: int) -> None:
        for node in self._nodes(port):
            if node.server.monitoring.witness is None:
                node.server.monitoring.set_witness(partial(self._ran, port, node.server))

    def waiting(self, port: int) -> list[Exchange]:
        waits = [wait for node in self._nodes(port) if node.is_up for wait in node.server.blocking.waits()]
        found = []
        for wait in waits:
            if (command := wait.client.last_command) is not None:
                request = wait.arguments or [command.name.upper().encode(), *getattr(wait, "keys", ())]
                found.append(Exchange(port, [request], _connection(wait.client), wait.client.database.index))
        return found

    def sender(self, connection: int) -> Sender:
        return self._processes.senders.get(connection) or Sender()

    def expiry_times(self, exchange: Exchange, database: int) -> ExpiryTimes:
        server = self._nodes(exchange.port)[-1].server
        data = server.keyspace.database(database)
        times = {key: data.expires_at_ms(key) for request in exchange.requests for key in _keys(server, [*request])}
        return ExpiryTimes(server.keyspace.now_ms, {key: None if at == NO_EXPIRY else at for key, at in times.items()})

    def is_lost(self, port: int, position: tuple[bytes, int]) -> bool:
        written_id, offset = position
        primaries = [node for node in self._nodes() if node.is_primary]
        ends = [end for node in primaries for name, end in _ids_of(node) if name == written_id]
        return bool(ends) and offset >= max(ends) and all(node.port != port for node in primaries)

    def move_time_of_day(self, seconds: float) -> None:
        self._processes.clock_offset_us += round(seconds * US_PER_S)

    def start(self, process: Process, function: Callable[[], object], ended: insight.Ended) -> None:
        # Thread.start() waits for the thread, which the world cannot do. So an actor calls it.
        def launch() -> None:
            actor = self._turns.actor()
            assert actor is not None
            if not process.is_killed:
                actor.process = process
                with until_killed(process):
                    threading.Thread(
                        target=self._run, args=(process, function, ended), name=process.name, daemon=True
                    ).start()

        self._turns.add_greenlet(process.name, launch)
        self._turns.timeline.interrupt()

    def _run(self, process: Process, function: Callable[[], object], ended: insight.Ended) -> None:
        """No other frame of the kit may lie below the function. For the kit, time.sleep() would be real."""
        result: object = None
        error: BaseException | None = None
        try:
            result = None if process.is_killed else function()
            if inspect.iscoroutine(result):
                result = _run_coroutine(result, process)
        except BaseException as raised:
            result, error = None, None if isinstance(raised, SystemExit) and not raised.code else raised
        if not process.is_killed:
            ended(result, error)
            if error is not None:
                for witness in self._processes.witnesses:
                    witness.failed(process, error)

    def kill(self, process: Process) -> None:
        process.is_killed, process.paused_at_us = True, None
        self._processes.disconnect(process)
        for wait in self._turns.waits_of(process):
            wait.until_us = 0
        self._turns.timeline.interrupt()

    def pause(self, process: Process) -> None:
        if process.paused_at_us is None and not process.is_killed:
            process.paused_at_us = self._world.scheduler.now_us

    def resume(self, process: Process) -> None:
        if process.paused_at_us is None:
            return
        # A process that is paused before it sends a request has not begun to wait for the reply.
        for wait in self._turns.waits_of(process):
            if wait.kind is Kind.DESCRIPTOR:
                wait.until_us += self._world.scheduler.now_us - process.paused_at_us
        process.paused_at_us = None
        self._turns.timeline.interrupt()

    def set_clock(self, process: Process, seconds: float) -> None:
        process.clock_offset_us = round(seconds * US_PER_S)

    def wait(self, is_ready: Callable[[], object], timeout_s: float | None) -> bool:
        try:
            return bool(is_ready()) or self._turns.wait(Kind.GROUP, is_ready, timeout_s)
        except Ended:
            raise LocalServerError("the simulation has ended") from None

    def _nodes(self, port: int | None = None) -> list[GroupNode]:
        nodes = (each for each in self._world.machines if isinstance(each, GroupNode))
        return [node for node in nodes if node.has_run and port in (None, node.port)]

    def _ran(self, port: int, server: Server, client: Client, request: list[bytes], is_write: bool) -> None:
        history = server.replication.history
        is_waiting = bool(request) and client.flags & BLOCKED != 0
        effect = Effect(
            is_waiting, is_write, server.role.is_primary, (history.id, history.offset), client.database.index
        )
        for witness in self._processes.witnesses:
            witness.ran(port, _connection(client), request, effect)


def _run_coroutine(coroutine: Coroutine[Any, Any, object], process: Process) -> object:
    if process.uses_trio:
        return trio.run(lambda: coroutine)
    import asyncio  # noqa: PLC0415 (most tests do not need it, and it takes long to import)

    return asyncio.run(coroutine)


def _keys(server: Server, request: list[bytes]) -> list[bytes]:
    command = look_up(server.command_table, request)
    with contextlib.suppress(CommandError):
        if command is not None and command.accepts(request):
            return command.keys(request)
    return []


def _ids_of(node: GroupNode) -> list[tuple[bytes, int]]:
    """Return the replication IDs whose writes a node has, each with the first offset that it lacks."""
    history = node.server.replication.history
    return [*history.earlier_ids(), (history.id, history.offset + 1)]


def _connection(client: Client) -> int:
    port = client.address.rpartition(":")[2]
    return int(port) if port.isdigit() else 0
