"""Keeps the threads that outlive a simulation away from the servers of later ones, which have the same addresses.

- A thread that is idle only works when somebody asks it to. It lives on, and may use later servers.
- Under pytest, a busy thread that has used the servers ends with the simulation.
- Other busy threads live on, because libraries start theirs only once. They end if they turn to later servers.
"""

import math
import threading
import weakref
from typing import Final

from trivet_deploy.testing.in_process.simulated.findings import Findings
from trivet_deploy.testing.in_process.simulated.waits import Kind, Wait

_CUT_OFF: Final[weakref.WeakSet[threading.Thread]] = weakref.WeakSet()


class Dismissed(SystemExit):
    """Ends a thread whose simulation is over. Its `finally` blocks run, and nothing is printed."""


def is_idle(wait: Wait) -> bool:
    """Return whether only another thread of the application can end a wait."""
    is_for_work = (wait.kind is Kind.THREAD and not wait.is_in_client) or (wait.kind is Kind.LOOP and not wait.tasks())
    return is_for_work and wait.until_us == math.inf


def cut_off(thread: threading.Thread) -> None:
    _CUT_OFF.add(thread)


def cut_off_ids() -> set[int | None]:
    return {thread.ident for thread in list(_CUT_OFF) if thread.is_alive()}


def is_caller_cut_off() -> bool:
    return bool(_CUT_OFF) and threading.current_thread() in _CUT_OFF


def dismissal(thread: threading.Thread) -> Dismissed:
    """Return the exception that ends a thread, and note that for the report."""
    if (findings := Findings.current) is not None and thread.name not in findings.dismissed:
        findings.dismissed.append(thread.name)
    return Dismissed(f"the simulation in which the thread {thread.name} began has ended")
