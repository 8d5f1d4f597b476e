"""Shows the progress of the commands that read or write all data, on the standard error stream."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final, TypeVar

import trio
from rich.filesize import decimal
from rich.progress import BarColumn, DownloadColumn, Progress, TimeRemainingColumn

from trivet_deploy.admin.backup.reporting import Reporter
from trivet_deploy.tables import Terminal

_LINE_EVERY_S: Final = 5.0

T = TypeVar("T")


@contextmanager
def shown_progress(*, is_brief: bool = False) -> Iterator[Reporter]:
    """`is_brief`: without a terminal, a step that ends quickly prints nothing."""
    console = Terminal(stderr=True, highlight=False, soft_wrap=True)
    columns = ("{task.description}", BarColumn(), DownloadColumn(), TimeRemainingColumn())
    progress = Progress(*columns, console=console, transient=True, disable=not console.is_terminal)
    with progress:
        yield _Display(progress, _LINE_EVERY_S if is_brief else 0.0)


async def run_blocking(work: Callable[[Reporter], T], reporter: Reporter) -> T:
    """Run `work` in a thread. If the caller is cancelled, the work ends at its next report of progress."""
    return await trio.to_thread.run_sync(work, _Cancelling(reporter))


class _Cancelling:
    def __init__(self, reporter: Reporter) -> None:
        self._reporter = reporter

    def begin(self, step: str, total_bytes: int | None) -> None:
        self._reporter.begin(step, total_bytes)

    def advance(self, size_bytes: int) -> None:
        trio.from_thread.check_cancelled()
        self._reporter.advance(size_bytes)

    def notify(self, text: str) -> None:
        self._reporter.notify(text)


class _Display:
    """A progress bar on a terminal. Elsewhere, a line every few seconds."""

    def __init__(self, progress: Progress, first_line_after_s: float) -> None:
        self._first_line_after_s = first_line_after_s
        self._progress = progress
        self._task = progress.add_task("Starting", total=None)
        self._next_line_s = 0.0

    def begin(self, step: str, total_bytes: int | None) -> None:
        self._progress.remove_task(self._task)
        self._task = self._progress.add_task(step, total=total_bytes)
        self._next_line_s = time.monotonic() + self._first_line_after_s

    def advance(self, size_bytes: int) -> None:
        self._progress.advance(self._task, size_bytes)
        if self._progress.disable and time.monotonic() >= self._next_line_s:
            self._next_line_s = time.monotonic() + _LINE_EVERY_S
            (task,) = self._progress.tasks
            total = f" of {decimal(int(task.total))}" if task.total else ""
            self.notify(f"{task.description}: {decimal(int(task.completed))}{total}")

    def notify(self, text: str) -> None:
        self._progress.console.print(text)
