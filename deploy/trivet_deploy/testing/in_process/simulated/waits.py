"""Who waits, and for what."""

import threading
import weakref
from collections import deque
from collections.abc import Callable
from enum import Enum, auto

import attrs
from greenlet import greenlet

from trivet_deploy.faults.insight import Process
from trivet_deploy.testing.in_process.simulated import real


@attrs.define(eq=False)
class Actor:
    """A thread of the application, or a greenlet that takes the place of a thread of Trivet's client."""

    name: str
    # Of the real thread that it runs on. It is 0 until that has started.
    thread_id: int = 0
    native_id: int = 0
    thread: threading.Thread | None = None
    # The greenlet is made with `start` on the thread that first runs it. Until then it is an empty one.
    green: greenlet | None = None
    start: Callable[[], object] | None = None
    # A thread waits here for its turn.
    gate: real.LockType = attrs.Factory(real.closed_lock)
    # Whether it runs, or blocks, without having the turn.
    is_away: bool = False
    # A thread from before the simulation. It takes turns only in the methods of groups, and keeps the real clocks.
    is_guest: bool = False
    has_ended: bool = False
    # None: it belongs to the test, not to a worker.
    process: Process | None = None
    has_used_servers: bool = False
    # Whether its last poll of a queue has found nothing, and whether it has ever used the servers after such a poll.
    has_no_work: bool = False
    acts_unasked: bool = False
    # The threads whose waits on a condition, an event or a queue it has ended.
    woken: weakref.WeakSet[threading.Thread] = attrs.Factory(weakref.WeakSet)
    # The handlers of signals, which it calls in the middle of its wait.
    interruptions: deque[Callable[[], object]] = attrs.Factory(deque)

    def note_use_of_servers(self) -> None:
        self.has_used_servers = True
        self.acts_unasked |= self.has_no_work


class Kind(Enum):
    SLEEP = auto()
    DESCRIPTOR = auto()
    # An event loop.
    LOOP = auto()
    # A lock, an event, a queue or the end of a thread.
    THREAD = auto()
    # A method of a group.
    GROUP = auto()


def never() -> bool:
    return False


@attrs.define(eq=False)
class Wait:
    """It ends when `is_ready()` holds, or at `until_us`. Both functions must be free of effects."""

    actor: Actor
    kind: Kind
    is_ready: Callable[[], object]
    since_us: int
    until_us: float
    # Whether something outside the simulation is about to end it.
    expects_outside: Callable[[], bool] = never
    # Whether the timeout is only for the heartbeats of Trivet's client. Such a wait can be endless too.
    is_upkeep: bool = False
    # Whether Trivet's blocking client waits.
    is_in_client: bool = False
    # Whether it is a wait on a queue, with a timeout.
    polls_queue: bool = False
    # The actor raises it.
    error: BaseException | None = None
    # Returns the stacks of the tasks of an event loop.
    tasks: Callable[[], str] = str

    def can_end(self, now_us: int) -> bool:
        return bool(self.error or self.actor.interruptions or now_us >= self.until_us or self.is_ready())
