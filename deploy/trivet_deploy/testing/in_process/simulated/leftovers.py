"""Keeps the threads that outlive a simulation away from the servers of later ones, which have the same addresses.

- An idle thread only works when somebody asks it to. It lives on, and may use later servers.
- Under pytest, a busy thread that has used the servers ends with the simulation.
- Other busy threads live on, because libraries start theirs only once. They are cut off: they end if they turn to later
  servers. So does an idle thread to which they give work, as a scheduler does.
"""

import math
import threading
import weakref
from collections.abc import Collection
from typing import Final

from trivet_deploy.testing.in_process.simulated.findings import Findings
from trivet_deploy.testing.in_process.simulated.waits import Actor, Kind, Wait

_IDLE: Final[weakref.WeakSet[threading.Thread]] = weakref.WeakSet()
_CUT_OFF: Final[weakref.WeakSet[threading.Thread]] = weakref.WeakSet()


class Dismissed(SystemExit):
    """Ends a thread whose simulation is over. Its `finally` blocks run, and nothing is printed."""


def dismiss(waits: Collection[Wait]) -> list[Wait]:
    """Let the busy threads that have used the servers raise Dismissed. Return their waits."""
    dismissed = []
    for wait in waits:
        if wait.actor.thread is not None and wait.actor.has_used_servers and not _is_idle(wait):
            wait.error = _dismissal(wait.actor.thread)
            dismissed.append(wait)
    return dismissed


def leave_behind(actors: Collection[Actor], waits: Collection[Wait]) -> None:
    """The simulation of these actors ends. One that has blocked unseen counts as idle, unless it uses the servers."""
    idle = {wait.actor for wait in waits if _is_idle(wait)}
    idle |= {actor for actor in actors if actor.is_away and not actor.has_used_servers}
    busy = [actor for actor in actors if actor.thread is not None and actor not in idle]
    while busy:
        actor = busy.pop()
        assert actor.thread is not None
        cut_off(actor.thread)
        busy += [each for each in idle if each.thread in actor.woken]
        idle.difference_update(busy)
    _IDLE.update(actor.thread for actor in idle if actor.thread is not None)


def _is_idle(wait: Wait) -> bool:
    """Return whether a thread waits for work from another one."""
    if wait.until_us != math.inf:
        return wait.polls_queue and not wait.actor.acts_unasked
    return (wait.kind is Kind.THREAD and not wait.is_in_client) or (wait.kind is Kind.LOOP and not wait.tasks())


def cut_off(thread: threading.Thread) -> None:
    _CUT_OFF.add(thread)


def cut_off_ids() -> set[int | None]:
    return {thread.ident for thread in list(_CUT_OFF) if thread.is_alive()}


def is_caller_cut_off() -> bool:
    return bool(_CUT_OFF) and threading.current_thread() in _CUT_OFF


def idle_caller() -> threading.Thread | None:
    """Return the caller, if an earlier simulation has left it behind as idle."""
    return thread if _IDLE and (thread := threading.current_thread()) in _IDLE else None


def note_waking(threads: Collection[threading.Thread]) -> None:
    """The caller, which takes no turns, wakes these threads."""
    if threads and is_caller_cut_off():
        _CUT_OFF.update(thread for thread in threads if thread in _IDLE)


def keep_out() -> None:
    """Raise Dismissed if the caller is cut off."""
    if is_caller_cut_off():
        raise _dismissal(threading.current_thread())


def _dismissal(thread: threading.Thread) -> Dismissed:
    if thread.name not in Findings.dismissed:
        Findings.dismissed.append(thread.name)
    return Dismissed(f"the simulation in which the thread {thread.name} began has ended")
