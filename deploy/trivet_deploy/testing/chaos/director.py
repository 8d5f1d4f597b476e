"""Observes the commands of all clients, numbers them, and begins each fault at its moment.

The observer's methods run wherever the connections are served: in the simulation, or on one thread. They never block.
A fault that needs time holds the request or the reply, and goes on beside the application.

Faults of connections and clocks can overlap with all others. The servers and their data have one fault at a time, and
so have the workers: otherwise no worker might be running to take over from one that has failed.
"""

import contextlib
import secrets
import threading
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from typing import Final

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.exchanges import Exchange, Verdict
from trivet_deploy.faults.rules import LinkFaults
from trivet_deploy.testing.chaos.action import Action, DataAction, ServerAction, WorkerAction
from trivet_deploy.testing.chaos.draw import (
    OF_CONNECTIONS,
    OF_DATA,
    OF_WORKERS,
    Draw,
    Kind,
    Moment,
    abilities_of,
    chosen_kinds,
    draw,
)
from trivet_deploy.testing.chaos.record import Recorder, Request
from trivet_deploy.testing.chaos.stage import Group, Setting, Stage
from trivet_deploy.testing.chaos.story import Story
from trivet_deploy.testing.chaos.telling import doubts, tell
from trivet_deploy.testing.servers import failing_as
from trivet_wire.connection import ErrorReply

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


@attrs.frozen
class Chaos:
    """What `with group.chaos() as chaos` gives. It can be read during the block and after it."""

    seed: int
    _story: Story

    @property
    def faults(self) -> list[int]:
        """The numbers of the commands that have had a fault. The argument `only` of chaos() takes them.

        A fault counts from its beginning, even if it then finds nothing to do, such as an eviction without a key.
        """
        return sorted(self._story.faults)

    @property
    def story(self) -> str:
        """The commands and their faults in the order of time, as the report of a failed test shows them."""
        return tell(self._story)


@contextlib.contextmanager
def run_chaos(
    setting: Setting,
    own_story: Story,
    *,
    kinds: Iterable[str] | None,
    rate: float,
    only: Iterable[int] | None,
) -> Iterator[Chaos]:
    """See BreakableGroup.chaos(). `own_story` is that of the group, for blocks outside the tests of pytest."""
    if isinstance(rate, bool) or not isinstance(rate, int | float) or not 0 <= rate <= 1:
        raise LocalServerError(f"rate is the share of commands that get a fault, from 0 to 1, not {rate!r}")
    numbers = _checked_numbers(only)
    group, links = setting.group, setting.links
    if links.observer is not None:
        raise LocalServerError("these servers are in a chaos() block already")
    story = Story.current or own_story
    stage = Stage(setting, abilities_of(setting.shape, _settings_of(group)), story)
    chosen = chosen_kinds(
        kinds,
        setting.shape,
        stage.abilities,
        is_simulated=setting.insight is not None,
        is_trivet=group.backend.is_trivet,
    )
    story.removed_keys.update({kind.value: 0 for kind in chosen if kind in OF_DATA})
    without_workers = [kind for kind in chosen if kind not in OF_WORKERS]
    # Simulated servers always have a seed.
    seeds = getattr(group.backend, "seed", group.seed), story.seed, secrets.randbelow(10**9)
    seed = next(each for each in seeds if each is not None)
    if story.seed is None:
        story.seed = seed
    if story.began_s is None:
        story.began_s = group.environment.monotonic_s()
    story.unrepeatable = getattr(getattr(group.backend, "runner", None), "unrepeatable", None)
    stage.note_roles()

    def fault_of(number: int, is_of_worker: bool) -> Draw | None:
        is_wanted = all(each is None or number in each for each in (numbers, story.only))
        return draw(seed, number, chosen if is_of_worker else without_workers, rate) if is_wanted else None

    director = Director(stage, links, fault_of)
    director.begin()
    try:
        try:
            yield Chaos(seed, story)
        finally:
            director.end()
        for worker in setting.workers:
            worker.raise_unseen_error()
        if not without_workers and not stage.recent:
            raise LocalServerError(
                f"no worker has sent a command in the block, so there was no {' or '.join(chosen)}. "
                "Start the application with worker(), and wait for it inside the block"
            )
    except BaseException as error:
        if story is own_story:
            error.add_note("\n".join([f"The story of chaos() with seed {seed}:", tell(story), *doubts(story)]))
        raise


def _checked_numbers(only: Iterable[int] | None) -> Collection[int] | None:
    numbers = list(only) if isinstance(only, Iterable) else None
    if only is not None and (numbers is None or not all(isinstance(each, int) and each > 0 for each in numbers)):
        raise LocalServerError(f"only is a list of numbers from 1, as in `chaos.faults`, not {only!r}")
    return numbers


def _settings_of(group: Group) -> dict[bytes, bytes]:
    """Return the settings of a node that decide its `Abilities`, or none if no node tells them."""
    running = [server for server in group.servers if not server.is_sentinel and server.state == "running"]
    requests = [("CONFIG", "GET", name) for name in ("appendonly", "replica-priority", "cluster-replica-no-failover")]
    with failing_as("cannot begin chaos()"), contextlib.suppress(ErrorReply):
        return dict(running[0].call_all(*requests)) if running else {}
    return {}
