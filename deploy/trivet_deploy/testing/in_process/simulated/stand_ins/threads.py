"""Lets the threads that the application starts take turns. Those of Trivet's client become greenlets.

The application's own stay real threads, because event loops and database drivers keep their state for each thread.
"""

import _thread
import contextlib
import os
import queue
import subprocess
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any, Final

from greenlet import GreenletExit

from trivet_deploy.testing.in_process.simulated import callers, leftovers, real
from trivet_deploy.testing.in_process.simulated.findings import Findings
from trivet_deploy.testing.in_process.simulated.stand_ins.likeness import function_like
from trivet_deploy.testing.in_process.simulated.stand_ins.locks import Lock
from trivet_deploy.testing.in_process.simulated.stand_ins.patches import replace
from trivet_deploy.testing.in_process.simulated.turns import Ended, Turns, joined
from trivet_deploy.testing.in_process.simulated.waits import Actor, Kind

_START: Final = threading.Thread.start
_SUBMIT: Final = ThreadPoolExecutor.submit
_SHUTDOWN: Final = ThreadPoolExecutor.shutdown
_POPEN: Final = subprocess.Popen.__init__
_THREADING: Final[Any] = threading

_ACTORS: Final[weakref.WeakKeyDictionary[threading.Thread, Actor]] = weakref.WeakKeyDictionary()
# The workers of an older pool take no turns. So each pool has a new one for the time of the simulation.
_POOLS: Final[weakref.WeakKeyDictionary[ThreadPoolExecutor, ThreadPoolExecutor]] = weakref.WeakKeyDictionary()


def install(undo: contextlib.ExitStack) -> None:
    replace(undo, threading.Thread, "start", _start)
    replace(undo, threading.Thread, "join", _join)
    replace(undo, threading, "get_ident", _GET_IDENT)
    replace(undo, _thread, "start_new_thread", _START_NEW_THREAD)
    replace(undo, ThreadPoolExecutor, "submit", _submit)
    replace(undo, ThreadPoolExecutor, "shutdown", _shutdown)
    replace(undo, subprocess.Popen, "__init__", _popen)
    undo.callback(_ACTORS.clear)
    undo.callback(_end_pools)


def _get_ident() -> int:
    turns = Turns.current
    actor = None if turns is None else turns.actor()
    return real.get_ident() if actor is None or actor.green is None else id(actor)


def _start(thread: Any) -> None:
    turns = joined()
    if not getattr(thread, "_initialized", False) or thread._started.is_set():
        _START(thread)
    elif turns is None:
        if leftovers.is_caller_cut_off():
            leftovers.cut_off(thread)
            _end_silently(thread)
        _START(thread)
    elif callers.is_client(callers.caller()):
        turns.processes.adopt(turns.process(), thread)
        thread._started.set()
        thread.is_alive = lambda: thread._ident is None or _THREADING._active.get(thread._ident) is thread
        turns.add_greenlet(thread.name, partial(_run_as_greenlet, thread))
    else:
        _end_silently(thread)
        turns.processes.adopt(turns.process(), thread)
        _ACTORS[thread] = actor = Actor(thread.name, thread=thread, process=turns.process())
        thread._bootstrap = partial(turns.run_thread, actor, partial(_run_as_thread, thread))
        turns.add_thread(actor, partial(_START, thread))


def _end_silently(thread: Any) -> None:
    """Keep Dismissed from threading.excepthook, where pytest would report it."""
    run, is_own = thread.run, "run" in vars(thread)

    def run_until_dismissed() -> None:
        if is_own:
            thread.run = run
        else:
            del thread.run
        try:
            run()
        except* leftovers.Dismissed:
            pass

    thread.run = run_until_dismissed


def _run_as_thread(thread: Any) -> None:
    del thread._bootstrap
    thread._bootstrap()


def _run_as_greenlet(thread: Any) -> None:
    """current_thread() and enumerate() know the greenlet as this thread."""
    thread._ident = ident = _get_ident()
    _THREADING._active[ident] = thread
    try:
        thread.run()
    except GreenletExit:
        pass
    except Exception as error:
        threading.excepthook(threading.ExceptHookArgs((type(error), error, error.__traceback__, thread)))
    finally:
        del _THREADING._active[ident]


def _start_new_thread(function: Callable[..., object], arguments: tuple[Any, ...], *keywords: Any) -> int:
    if joined() is None or not callers.is_client(callers.caller()):
        return real.start_new_thread(function, arguments, *keywords)
    _start(threading.Thread(target=function, args=arguments, name="trivet-client", daemon=True))
    return 0


def _join(thread: threading.Thread, timeout: float | None = None) -> None:
    turns = joined()
    if turns is None or thread is threading.current_thread() or not thread.is_alive():
        real.join(thread, timeout)
        return
    actor = _ACTORS.get(thread)
    if actor is None:
        turns.outside.note(f"The thread {thread.name}, which is older than the simulation, was joined at {{place}}.")
    try:
        if actor is None:
            turns.wait(Kind.THREAD, lambda: not thread.is_alive(), timeout, lambda: True)
        elif turns.wait(Kind.THREAD, lambda: actor.has_ended, timeout):
            real.join(thread)
    except Ended as end:
        real.join(thread, end.left_s)


def _submit(pool: Any, function: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Future[Any]:
    if (turns := joined()) is None or pool._shutdown or pool._broken:
        return _SUBMIT(pool, function, *arguments, **keywords)
    turns.processes.connecting(turns.process())
    if pool not in _POOLS:
        _POOLS[pool] = own = ThreadPoolExecutor.__new__(ThreadPoolExecutor)
        fresh = {"_work_queue": queue.SimpleQueue(), "_idle_semaphore": threading.Semaphore(0), "_threads": set()}
        vars(own).update(vars(pool), **fresh, _shutdown_lock=threading.Lock())
    own = _POOLS[pool]
    # submit() holds this lock, which is older than the simulation, while it waits for a new thread to start.
    with _SUBMITTING:
        return _SUBMIT(own, function, *arguments, **keywords)


def _shutdown(pool: ThreadPoolExecutor, wait: bool = True, *, cancel_futures: bool = False) -> None:
    _SHUTDOWN(pool, wait and joined() is None, cancel_futures=cancel_futures)
    if own := _POOLS.get(pool):
        _SHUTDOWN(own, False, cancel_futures=cancel_futures)
        for thread in sorted(own._threads, key=lambda each: each.name) if wait else ():
            thread.join()


def _end_pools() -> None:
    for pool in list(_POOLS.values()):
        _SHUTDOWN(pool, False)
    _POOLS.clear()


def _popen(process: Any, *arguments: Any, **keywords: Any) -> None:
    _POPEN(process, *arguments, **keywords)
    turns = Turns.current
    if turns is not None and turns.actor() is not None and not callers.is_started_by_tool():
        turns.outside.add_process(process)


def _note_fork() -> None:
    if (turns := joined()) is None:
        return
    sentence = (
        f"The application forked at {callers.place()}. The child runs in real time and cannot connect to simulated "
        "servers. Let it work in this process, as rq's SimpleWorker and Celery's pool `solo` do."
    )
    turns.outside.note(sentence)
    if Findings.current is not None and sentence not in Findings.current.differences:
        Findings.current.differences.append(sentence)


os.register_at_fork(before=_note_fork)
_GET_IDENT: Final = function_like(real.get_ident, _get_ident)
_START_NEW_THREAD: Final = function_like(real.start_new_thread, _start_new_thread)
_SUBMITTING: Final = Lock()
