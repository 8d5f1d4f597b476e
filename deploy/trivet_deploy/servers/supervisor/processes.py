"""Identifies, watches and stops processes, also those that an earlier `trivet up` has started.

Systems reuse process IDs. So a process is identified by its ID and its start time together.

A server that gets SIGTERM may have to write all its data first, which can take minutes. So no fixed time ends the wait
for it, but only a time without progress: see stop_all().
"""

import contextlib
import os
import re
import signal
import sys
import time
from collections.abc import Callable, Collection, Mapping
from enum import Enum, auto
from pathlib import Path

import attrs
import psutil

from trivet_deploy.errors import LocalServerError
from trivet_wire.process import linux

_LOG_TAIL_LINES = 15
STOP_TIMEOUT_S = 10.0
_PAUSE_TIMEOUT_S = 3.0
# With the default shutdown-timeout, a node waits up to 10 s for a handover, and 10 s more for its replicas.
PATIENCE_S = 30.0
# A process that computes or waits for the disk gets this much longer: it may be in a long command, or in an fsync.
_BUSY_PATIENCE_FACTOR = 4
_LOOK_INTERVAL_S = 0.5
_LINE_INTERVAL_S = 2.0
# A server can answer a request just before it handles the signal.
_ANSWERS_FOR_REFUSAL = 3
# A node logs this if SIGTERM comes while it writes its first append-only file. Redis also writes such a file after each
# full synchronization.
_PASSING_REFUSAL = b"Writing initial AOF, can't exit."
_LOG_END_BYTES = 4096
_WAIT_INTERVAL_S = 0.002
# A process can be watched for days.
_WATCH_INTERVAL_S = 0.2


@attrs.frozen
class ProcessId:
    """One process of this machine. `start_ticks` is its start time, in clock ticks since _origin_s()."""

    pid: int
    start_ticks: int

    def is_running(self) -> bool:
        """Return whether this process still runs. A zombie does not."""
        return running_since(self.pid) == self.start_ticks

    def is_paused(self) -> bool:
        """Return whether this process has been stopped by SIGSTOP."""
        return _inspect(self.pid) == (psutil.STATUS_STOPPED, self.start_ticks)

    def output_path(self) -> Path | None:
        """Return the present path of a server's standard output, or None if the process is not visible.

        If that file has been deleted, return its usual place in the working directory.
        """
        try:
            process = psutil.Process(self.pid)
            output = next((file.path for file in process.open_files() if file.fd == 1), None)
            return Path(output) if output else Path(process.cwd(), "log")
        except (psutil.Error, OSError):
            return None

    def send_signal(self, number: signal.Signals) -> None:
        """Send a signal, unless the process has ended."""
        if self.is_running():
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self) -> None:
        """End the process with SIGKILL, and wait for that."""
        self.send_signal(signal.SIGKILL)
        self.wait(STOP_TIMEOUT_S)

    def stop(self) -> None:
        """Let the process shut down, and wait for that. Raises LocalServerError if it had to be killed."""
        for name, problem in stop_all({f"process {self.pid}": self}, _show_on_stderr).items():
            raise LocalServerError(f"{name} {problem}")

    def pause(self) -> None:
        """Send SIGSTOP, and wait for its effect. A process stops only when it next gets a processor."""
        self.send_signal(signal.SIGSTOP)
        for _ in range(round(_PAUSE_TIMEOUT_S / _WAIT_INTERVAL_S)):
            if self.is_paused() or not self.is_running():
                return
            time.sleep(_WAIT_INTERVAL_S)

    def resume(self) -> None:
        self.send_signal(signal.SIGCONT)

    def wait(self, timeout_s: float | None) -> bool:
        """Wait for the end of the process, without a limit if `timeout_s` is None. Return whether it has ended."""
        # psutil's wait() would reap a child, and would wait for the zombie of another parent.
        started = time.monotonic()
        while self.is_running():
            waited_s = time.monotonic() - started
            if timeout_s is not None and waited_s >= timeout_s:
                return False
            time.sleep(min(_WAIT_INTERVAL_S + waited_s / 20, _WATCH_INTERVAL_S))
        return True


def identify(pid: int) -> ProcessId:
    """Return the identity of a running process, such as a new child."""
    start_ticks = running_since(pid)
    return ProcessId(pid, -1 if start_ticks is None else start_ticks)


def running_since(pid: int) -> int | None:
    """Return the start time, in ticks, of the process with this ID, or None if there is no running one."""
    found = _inspect(pid)
    return None if found is None else found[1]


def _inspect(pid: int) -> tuple[str, int] | None:
    """Return the status of a process and its start time in ticks. None if it has ended."""
    try:
        origin_s = _origin_s()
        process = psutil.Process(pid)
        with process.oneshot():
            status, started_s = process.status(), _started_s(process)
            # The status is that of the main thread. Ports and files stay open until the last thread has ended.
            if status in (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD) and process.num_threads() <= 1:
                return None
    except (psutil.Error, FileNotFoundError):
        return None
    if _origin_s() != origin_s:
        # The clock has been set meanwhile.
        return _inspect(pid)
    return status, round((started_s - origin_s) * os.sysconf("SC_CLK_TCK"))


def _started_s(process: psutil.Process) -> float:
    """Return the start time of a process, as a Unix time.

    macOS never changes it. But if the clock is set, psutil adds the difference, and only its private method does not.
    Versions without that parameter add nothing.
    """
    if psutil.MACOS:
        with contextlib.suppress(AttributeError, TypeError):
            return float(process._proc.create_time(monotonic=True))  # type: ignore[attr-defined, unused-ignore]
    return process.create_time()


def _origin_s() -> float:
    """Return the Unix time from which the system counts start times. These stay the same when the clock is set."""
    return psutil.boot_time() if psutil.LINUX else 0.0


def how_it_ended(pid: int) -> str:
    """Reap a child that has ended and return its end, such as `exit status 1`. Empty if it is not our child."""
    try:
        # With WNOHANG, the kernel may not have the status yet.
        _, status = os.waitpid(pid, 0)
    except ChildProcessError:
        return ""
    code = os.waitstatus_to_exitcode(status)
    return f"killed by {signal.Signals(-code).name}" if code < 0 else f"exit status {code}"


def age_s(process: ProcessId) -> float:
    # Linux reports the time of its boot in whole seconds only.
    now_s = linux.uptime_s() or time.time() - _origin_s()
    return now_s - process.start_ticks / os.sysconf("SC_CLK_TCK")


class Answer(Enum):
    """What a server says about itself after SIGTERM."""

    NONE = auto()
    WAITS_FOR_REPLICAS = auto()
    # It has refused to end, but writes the append-only file that it lacks.
    REWRITES = auto()
    # It has refused to end, because it cannot save its data.
    SERVES = auto()


def stop_all(
    processes: Mapping[str, ProcessId],
    show: Callable[[str], None],
    ask: Callable[[str], Answer] = lambda _: Answer.NONE,
) -> dict[str, str]:
    """End processes with SIGTERM, and wait while they make progress. Return what has gone wrong, by their names.

    A process without progress for PATIENCE_S gets SIGKILL. One that says that it goes on serving keeps running, because
    only its memory has its data. `show` gets lines about the progress, and `ask` the name of a process that is slow.
    """
    stops = [_Stop(name, process, show, ask) for name, process in processes.items() if process.is_running()]
    for stop in stops:
        stop.process.send_signal(signal.SIGTERM)
        # A stopped process does not handle SIGTERM before SIGCONT.
        stop.process.resume()
    while waiting := [stop for stop in stops if not stop.is_over()]:
        if not waiting[0].process.wait(_LOOK_INTERVAL_S):
            for stop in waiting:
                stop.look()
    return {stop.name: stop.problem for stop in stops if stop.problem is not None}


class _Stop:
    """The wait for the end of one process."""

    def __init__(
        self, name: str, process: ProcessId, show: Callable[[str], None], ask: Callable[[str], Answer]
    ) -> None:
        self.name = name
        self.process = process
        self.problem: str | None = None
        self._show = show
        self._ask = ask
        self._started_s = self._looked_s = self._shown_s = self._progress_s = time.monotonic()
        self._used_patience_s = 0.0
        # The sizes of the files that the process was writing at the last look.
        self._files: dict[Path, int] = {}
        self._refusals = 0
        # Earlier lines of the log can be those of an earlier process.
        self._log = process.output_path()
        self._log_start_bytes = _size_or_zero(self._log)
        # The greatest size of a new append-only file, and the time since it was reached; 0 without a rewrite.
        self._rewrite_bytes = 0
        self._rewrite_s = 0.0

    def is_over(self) -> bool:
        if self.problem is None and self.process.is_running():
            return False
        if self.problem is None and any(path.exists() for path in self._files):
            self.problem = "has died while it saved its data. Writes since its previous save may be lost"
        return True

    def look(self) -> None:
        found = _inspect(self.process.pid)
        if found is None or found[1] != self.process.start_ticks:
            return
        now_s = time.monotonic()
        # If this process or the whole machine was suspended, the other one may not have had that time.
        passed_s, self._looked_s = min(now_s - self._looked_s, PATIENCE_S / 3), now_s
        is_busy = found[0] in (psutil.STATUS_RUNNING, psutil.STATUS_DISK_SLEEP)
        if progress := self._progress(passed_s):
            self._used_patience_s, self._progress_s = 0.0, now_s
        else:
            self._used_patience_s += passed_s / (_BUSY_PATIENCE_FACTOR if is_busy else 1)
        if self._refusals >= _ANSWERS_FOR_REFUSAL:
            self.problem = "still runs, because it cannot save its data"
        elif self._used_patience_s >= PATIENCE_S and not self._refusals and self.process.is_running():
            self.process.kill()
            self.problem = (
                f"was killed after {now_s - self._progress_s:.0f} s without progress. "
                "Writes that it had not saved are lost"
            )
        elif now_s - self._shown_s >= _LINE_INTERVAL_S:
            self._shown_s = now_s
            state = progress or ("is busy" if is_busy else "has not ended yet")
            self._show(f"after {now_s - self._started_s:.0f} s: {self.name} {state}")

    def _progress(self, passed_s: float) -> str | None:
        """Return what the process has done since the last look; None if nothing."""
        unfinished = _unfinished_files(self.process.pid)
        before, self._files = self._files, unfinished or self._files
        if self._files != before:
            self._refusals = 0
            return f"saves its data, and has written {sum(self._files.values()) / 2**20:,.1f} MB"
        answer = self._ask(self.name)
        self._refusals = self._refusals + 1 if answer in (Answer.SERVES, Answer.REWRITES) else 0
        has_refused = answer in (Answer.NONE, Answer.SERVES) and not unfinished and self._has_refused()
        # A node forgets a signal that it has refused. It needs another one once its append-only file is complete.
        has_rewritten = answer is Answer.SERVES and self._rewrite_s > 0
        if has_refused or has_rewritten:
            self.process.send_signal(signal.SIGTERM)
        if answer is Answer.SERVES:
            self._rewrite_s = 0
        elif (has_refused or answer is Answer.REWRITES) and self._rewrite_advances(passed_s):
            self._refusals = 0
            return "writes its append-only file"
        return "waits for its replicas" if answer is Answer.WAITS_FOR_REPLICAS else None

    def _has_refused(self) -> bool:
        """Return whether the log shows that the node has refused SIGTERM for the moment.

        The signal is not repeated without this evidence, because a second one ends a proxy before it has drained.
        """
        if self._log is not None:
            with contextlib.suppress(OSError), self._log.open("rb") as log:
                log.seek(max(self._log_start_bytes, log.seek(0, os.SEEK_END) - _LOG_END_BYTES))
                return _PASSING_REFUSAL in log.read()
        return False

    def _rewrite_advances(self, passed_s: float) -> bool:
        """Return whether a child has written more than ever before, within the patience. Failed attempts do not."""
        size = 0
        with contextlib.suppress(psutil.Error):
            children = psutil.Process(self.process.pid).children()
            size = sum(sum(_unfinished_files(child.pid).values()) for child in children)
        self._rewrite_s = passed_s if size > self._rewrite_bytes else self._rewrite_s + passed_s
        self._rewrite_bytes = max(size, self._rewrite_bytes)
        return self._rewrite_s < PATIENCE_S


def _size_or_zero(path: Path | None) -> int:
    try:
        return 0 if path is None else path.stat().st_size
    except OSError:
        return 0


def _unfinished_files(pid: int) -> dict[Path, int]:
    """Return the sizes of the files that a process is saving. Their names are those of Redis."""
    try:
        paths = [Path(file.path) for file in psutil.Process(pid).open_files()]
        return {path: path.stat().st_size for path in paths if re.match(r"temp-(rewriteaof-)?\d+\.", path.name)}
    except (psutil.Error, OSError):
        return {}


def _show_on_stderr(line: str) -> None:
    sys.stderr.write(f"{line}\n")


def kill_all(processes: Collection[ProcessId]) -> None:
    """End all processes with SIGKILL, and wait for that. The process groups that they lead end too."""
    for process in processes:
        if process.is_running():
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL)
        process.send_signal(signal.SIGKILL)
    for process in processes:
        process.wait(STOP_TIMEOUT_S)


def log_tail(path: Path) -> str:
    """Return the last lines of a process's log, indented, or a remark if there are none."""
    try:
        return last_lines(path.read_text(errors="replace"))
    except FileNotFoundError:
        return last_lines("")


def last_lines(log: str) -> str:
    """Return the same as log_tail(), for the text of a log."""
    lines = log.splitlines()[-_LOG_TAIL_LINES:]
    return "\n".join(f"    {line}" for line in lines) if lines else "    (the log is empty)"
