"""Shows how far long work has come: as a bar on a terminal, and elsewhere as a line every few seconds."""

import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, Self

from rich.console import Console
from rich.filesize import decimal

from trivet_deploy.tables import printable

if TYPE_CHECKING:
    from rich.progress import Progress

LINE_EVERY_S: Final = 5.0


class Meter:
    """Shows one piece of work at a time, or nothing without a console. The end of a `with` block calls hide()."""

    def __init__(self, console: Console | None = None, clock: Callable[[], float] = time.monotonic) -> None:
        self._console = console
        self._clock = clock
        self._bar: Progress | None = None
        self._text = ""
        self._next_line_s: float | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.hide()

    def show(self, text: str, done: float, total: int | None, unit: str = "bytes") -> None:
        """Say how far the work is. `total` is None or 0 if it is unknown. Work that ends quickly prints no line."""
        if self._console is None:
            return
        if self._console.is_terminal:
            self._draw(printable(text), _amount(int(done), total, unit), done, total or None)
            return
        now_s = self._clock()
        if self._next_line_s is None:
            self._next_line_s = now_s + LINE_EVERY_S
        elif now_s >= self._next_line_s:
            self._next_line_s = now_s + LINE_EVERY_S
            self._console.print(f"{text}: {_amount(int(done), total, unit)}", highlight=False, soft_wrap=True)

    def hurry(self) -> None:
        """Let the next show() print its line at once."""
        self._next_line_s = self._clock()

    def hide(self) -> None:
        """The work has ended."""
        self._next_line_s = None
        if self._bar is not None:
            self._bar.stop()
            self._bar = None

    def _draw(self, text: str, amount: str, done: float, total: int | None) -> None:
        if self._bar is None:
            self._bar = self._new_bar()
        if text != self._text or not self._bar.tasks:
            # A task estimates the remaining time from its past.
            for task in self._bar.task_ids:
                self._bar.remove_task(task)
            self._bar.add_task(text, total=total, completed=int(done), amount=amount)
            self._text = text
        self._bar.update(self._bar.task_ids[0], total=total, completed=done, amount=amount)
        self._bar.start()

    def _new_bar(self) -> "Progress":
        from rich import progress  # noqa: PLC0415 (a quick command does not need it)

        text, amount = (progress.TextColumn(f"{{task.{name}}}", markup=False) for name in _FIELDS)
        columns = (text, progress.BarColumn(), amount, progress.TimeRemainingColumn())
        return progress.Progress(*columns, console=self._console, transient=True, redirect_stdout=sys.stdout.isatty())


_FIELDS: Final = ("description", "fields[amount]")


def _amount(done: int, total: int | None, unit: str) -> str:
    numbers = [done, total] if total else [done]
    if unit == "bytes":
        return " of ".join(map(decimal, numbers))
    return " of ".join(f"{number:,}" for number in numbers) + f" {unit}"
