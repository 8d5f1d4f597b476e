"""Shows the progress of the commands that read or write all data, on the standard error stream."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TypeVar

import trio

from trivet_deploy.admin.backup.reporting import Reporter
from trivet_deploy.meter import Meter
from trivet_deploy.tables import Terminal

T = TypeVar("T")


@contextmanager
def shown_progress(*, is_brief: bool = False) -> Iterator[Reporter]:
    """`is_brief`: without a terminal, a step that ends quickly prints nothing."""
    console = Terminal(stderr=True, highlight=False, soft_wrap=True)
    with Meter(console) as meter:
        yield _Display(console, meter, is_brief)


async def run_blocking(work: Callable[[Reporter], T], reporter: Reporter) -> T:
    """Run `work` in a thread. If the caller is cancelled, the work ends at its next report of progress."""
    return await trio.to_thread.run_sync(work, _Cancelling(reporter))


class _Cancelling:
    def __init__(self, reporter: Reporter) -> None:
        self.meter = reporter.meter
        self._reporter = reporter

    def begin(self, step: str, total_bytes: int | None) -> None:
        self._reporter.begin(step, total_bytes)

    def advance(self, size_bytes: int) -> None:
        trio.from_thread.check_cancelled()
        self._reporter.advance(size_bytes)

    def notify(self, text: str) -> None:
        self._reporter.notify(text)


class _Display:
    def __init__(self, console: Terminal, meter: Meter, is_brief: bool) -> None:
        self.meter = meter
        self._console = console
        self._is_brief = is_brief
        self._step = ""
        self._done_bytes = 0
        self._total_bytes: int | None = None

    def begin(self, step: str, total_bytes: int | None) -> None:
        self._step, self._done_bytes, self._total_bytes = step, 0, total_bytes
        self.meter.hide()
        self.meter.show(step, 0, total_bytes)
        if not self._is_brief:
            self.meter.hurry()

    def advance(self, size_bytes: int) -> None:
        self._done_bytes += size_bytes
        self.meter.show(self._step, self._done_bytes, self._total_bytes)

    def notify(self, text: str) -> None:
        self._console.print(text)
