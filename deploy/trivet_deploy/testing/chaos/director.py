"""Observes the commands of all clients, numbers them, and begins each fault at its moment.

The observer's methods run wherever the connections are served: in the simulation, or on one thread. They never block.
A fault that needs time holds the request or the reply, and goes on beside the application.

Faults of connections and clocks can overlap with all others. The servers and their data have one fault at a time, and
so have the workers: otherwise no worker might be running to take over from one that has failed.
"""

import contextlib
import threading
from collections.abc import Callable
from functools import partial
from typing import Final

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.exchanges import Exchange, Verdict
from trivet_deploy.faults.rules import LinkFaults
from trivet_deploy.testing.chaos.action import Action
from trivet_deploy.testing.chaos.draw import OF_CONNECTIONS, OF_DATA, OF_WORKERS, Draw, Kind, Moment
from trivet_deploy.testing.chaos.on_data import DataAction
from trivet_deploy.testing.chaos.on_servers import ServerAction
from trivet_deploy.testing.chaos.on_workers import WorkerAction
from trivet_deploy.testing.chaos.record import Recorder, Request
from trivet_deploy.testing.chaos.stage import Stage
from trivet_deploy.testing.servers import failing_as

# A command that comes later than this is no retry.
_RETRY_MAX_S: Final = 60


class Director:
    """`fault_of` gets the number of a command, and whether a worker has sent it."""

    def __init__(self, stage: Stage, links: LinkFaults, fault_of: Callable[[int, bool], Draw | None]) -> None:
        self._stage = stage
        self._story = stage.story
        self._links = links
        self._fault_of = fault_of
        self._recorder = Recorder(stage)
        self._requests: dict[Exchange, Request] = {}
        # The faults that have not begun, by the numbers of their commands.
        self._planned: dict[int, Draw] = {}
        # The requests whose clients have no result, and since when, by their words. The same again is a repetition.
        self._unfinished: dict[object, list[tuple[Request, float]]] = {}
        self._waits: list[Callable[[], None]] = []
        # No fault begins while the end of the block takes their list.
        self._beginning = threading.Lock()
        # `servers` and `workers`, while they have a fault.
        self._busy: set[str] = set()
        self._has_ended = False

    def begin(self) -> None:
        self._recorder.begin()
        self._links.observe(self)

    def end(self) -> None:
        """End the faults, and wait until the servers are healthy."""
        with self._beginning:
            self._stage.is_ending = True
        try:
            with failing_as("a fault of chaos() has failed"), contextlib.ExitStack() as waits:
                for wait in self._waits:
                    waits.callback(wait)
        except LocalServerError:
            self._stage.group.restore()
            raise
        finally:
            self._links.observe(None)
            self._has_ended = True
            self._recorder.end()
            for worker, clock_s in self._stage.clocks_s.items():
                worker.set_clock(clock_s)

    def sent(self, exchange: Exchange) -> Verdict:
        if self._has_ended:
            return Verdict.PASS
        self._requests[exchange] = request = self._recorder.sent(exchange)
        if (earlier := self._take_unfinished(request)) is not None:
            request.number, request.is_repeat = earlier.number, True
        else:
            self._story.commands = request.number = self._story.commands + 1
            is_spared = self._stage.polls.is_in_vain(request.identity, request.sent_s)
            if not is_spared and (planned := self._fault_of(request.number, request.worker is not None)) is not None:
                self._planned[request.number] = planned
        if (fault := self._due(request, Moment.SENT, Moment.UNREPLICATED)) is None:
            return Verdict.PASS
        if fault.kind is Kind.LOST_REQUEST:
            request.fate = "the connection broke before it arrived"
            return Verdict.CLOSE
        return self._begin(fault, request)

    def answered(self, exchange: Exchange, reply: bytes) -> Verdict:
        if self._has_ended or (request := self._requests.get(exchange)) is None:
            return Verdict.PASS
        is_result = request.has_run(reply) and not request.is_abandoned
        fault = self._due(request, Moment.RAN, Moment.ANSWERED) if is_result else None
        if fault is not None and fault.kind is Kind.LOST_REPLY:
            request.fate = "its reply was lost"
        self._recorder.answered(request, reply)
        if fault is not None:
            return Verdict.CLOSE if fault.kind is Kind.LOST_REPLY else self._begin(fault, request)
        if not is_result and not request.is_abandoned:
            self._leave_unfinished(request)
        elif is_result and not request.is_repeat:
            self._forget_unfinished(request)
        del self._requests[exchange]
        return Verdict.PASS

    def broken(self, exchange: Exchange, by_client: bool) -> None:
        if not self._has_ended and (request := self._requests.get(exchange)) is not None:
            self._recorder.broken(request, by_client)
            self._leave_unfinished(request)

    def overheard(self, exchange: Exchange, reply: bytes) -> None:
        if not self._has_ended:
            self._recorder.overheard(exchange, reply)

    def _leave_unfinished(self, request: Request) -> None:
        self._unfinished.setdefault(request.identity, []).append((request, self._stage.now_s()))

    def _forget_unfinished(self, later: Request) -> None:
        """A thread or task that has got the result of a new command has given up those that had failed before it."""
        if (identity := later.sender.identity) is None:
            return
        for words, earlier in list(self._unfinished.items()):
            earlier[:] = [each for each in earlier if each[0].sender.identity is not identity or each[1] > later.sent_s]
            if not earlier:
                del self._unfinished[words]

    def _take_unfinished(self, request: Request) -> Request | None:
        """Return the earlier request that this one repeats. The same command of another client is a new one."""
        earlier, sender = self._unfinished.get(request.identity, []), request.sender
        earlier[:] = [each for each in earlier if self._stage.now_s() - each[1] < _RETRY_MAX_S]
        for index, (each, _) in enumerate(earlier):
            is_unknown = sender.identity is None or each.sender.identity is None
            if each.sender.process is sender.process and (is_unknown or each.sender.identity is sender.identity):
                del earlier[index]
                return each
        return None

    def _due(self, request: Request, *moments: Moment) -> Draw | None:
        """Return the fault of a command if it begins now. One that cannot begin at its moment is left out."""
        if (fault := self._planned.get(request.number)) is None or fault.moment not in moments:
            return None
        del self._planned[request.number]
        target = _target(fault.kind)
        if self._stage.is_ending or target in self._busy or (target == "servers" and not self._stage.group.is_whole):
            return None
        if target == "workers" and not self._lets_worker_suffer(request, fault):
            return None
        if target is not None:
            self._busy.add(target)
        self._story.faults.append(request.number)
        return fault

    def _lets_worker_suffer(self, request: Request, fault: Draw) -> bool:
        """Each crash or pause of a worker makes its next one rarer, so that a function can get to its end."""
        assert request.worker is not None
        suffered, key = self._stage.suffered, (request.worker, fault.kind)
        if request.worker.state != "running" or fault.random.random() * (suffered[key] + 1) ** 2 >= 1:
            return False
        suffered[key] += 1
        return True

    def _begin(self, fault: Draw, request: Request) -> Verdict:
        held = [] if fault.moment is Moment.ANSWERED else [request.exchange]

        def release(verdict: Verdict) -> None:
            if held:
                self._links.release(held.pop(), verdict)

        kind = WorkerAction if fault.kind in OF_WORKERS else DataAction if fault.kind in OF_DATA else ServerAction
        action = kind(self._stage, fault, request, release)
        verdict = Verdict.HOLD if held else Verdict.PASS
        with self._beginning:
            if self._stage.is_ending:
                return Verdict.PASS
            self._waits.append(self._stage.group.environment.run_beside(partial(self._run, fault, action)))
        return verdict

    def _run(self, fault: Draw, action: Action) -> None:
        """If a fault fails, no further one may hit its target."""
        action.run()
        if (target := _target(fault.kind)) is not None:
            self._busy.remove(target)


def _target(kind: Kind) -> str | None:
    if kind in OF_CONNECTIONS or kind is Kind.WORKER_CLOCK:
        return None
    return "workers" if kind in OF_WORKERS else "servers"
