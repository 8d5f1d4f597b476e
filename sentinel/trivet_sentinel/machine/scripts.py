"""Runs the scripts of users: notification-script and client-reconfig-script.

They start in the order of their events, up to 16 at once. A script that fails by a signal or with exit code 1 runs
again later, up to ten times, with twice the delay each time. A script that runs for too long is killed.
(sentinel.conf of Redis 7.0, "SCRIPTS EXECUTION".)
"""

from typing import Final

from trivet_sentinel.machine.events import KillScript, ScriptEnded, ScriptStarted, StartScript
from trivet_sentinel.machine.state import ScriptJob, Sentinel

RUNNING_MAX: Final = 16
ATTEMPTS_MAX: Final = 10
_EXIT_CODE_RETRY: Final = 1


def run_due(sentinel: Sentinel) -> None:
    """Start the scripts whose time has come, and kill those that run for too long."""
    running = 0
    for job in sentinel.scripts:
        if job.started_ms is not None:
            running += 1
            _kill_if_too_long(sentinel, job, job.started_ms)
    for job in sentinel.scripts:
        if running >= RUNNING_MAX:
            return
        if job.started_ms is not None:
            continue
        if not sentinel.is_due(job.due_ms):
            continue
        running += 1
        job.started_ms = sentinel.now_ms
        job.attempts += 1
        sentinel.wake_at(sentinel.now_ms + sentinel.timing.script_max_runtime_ms)
        sentinel.effects.append(StartScript(job.id, job.arguments))


def _kill_if_too_long(sentinel: Sentinel, job: ScriptJob, started_ms: int) -> None:
    deadline = started_ms + sentinel.timing.script_max_runtime_ms
    if job.was_killed or sentinel.now_ms < deadline:
        sentinel.wake_at(deadline)
        return
    job.was_killed = True
    sentinel.announce("-script-timeout", f"{job.arguments[0]} {job.process_id}")
    sentinel.effects.append(KillScript(job.id))


def started(sentinel: Sentinel, event: ScriptStarted) -> None:
    job = _find(sentinel, event.job_id)
    if job is not None:
        job.process_id = event.process_id


def ended(sentinel: Sentinel, event: ScriptEnded) -> None:
    """Forget a script that has ended, or let it run again later."""
    job = _find(sentinel, event.job_id)
    if job is None:
        return
    if (event.signal or event.exit_code == _EXIT_CODE_RETRY) and job.attempts < ATTEMPTS_MAX:
        job.started_ms = None
        job.process_id = 0
        job.was_killed = False
        job.due_ms = sentinel.now_ms + sentinel.timing.script_retry_delay_ms * 2 ** (job.attempts - 1)
        return
    if event.signal or event.exit_code:
        sentinel.announce("-script-error", f"{job.arguments[0]} {event.signal} {event.exit_code}")
    sentinel.scripts.remove(job)


def _find(sentinel: Sentinel, job_id: int) -> ScriptJob | None:
    return next((job for job in sentinel.scripts if job.id == job_id), None)
