"""The command line of `trivet top`."""

import signal
import sys
from typing import Any, Final

import attrs
import click
import trio
from rich.console import Console
from rich.live import Live

from trivet_deploy.admin.monitoring.hot_keys import count_hot_keys
from trivet_deploy.admin.monitoring.monitor import Monitor, open_monitor
from trivet_deploy.admin.monitoring.overview import overview
from trivet_deploy.admin.monitoring.report import findings_view
from trivet_deploy.admin.monitoring.screen import Screen, problem_lines
from trivet_deploy.admin.monitoring.views import View, failovers_view, terminal_table
from trivet_deploy.admin.queries.connection import SERVER_ERRORS, describe
from trivet_deploy.cli.monitor_options import Target, choose_target, ignore_option, target_options
from trivet_deploy.model.health import check
from trivet_deploy.model.sample import FleetSample
from trivet_deploy.signals import until_signal
from trivet_deploy.tables import Terminal, print_table
from trivet_wire.failures import unwrap_group

if sys.platform == "win32":
    from trivet_deploy.cli.windows import react_to_keys
else:
    from trivet_deploy.cli.keyboard import react_to_keys

_COUNTING: Final = View("counting how often keys are used", ())


@click.command("top")
@target_options
@click.option("--once", is_flag=True, help="Print the tables once, and end. This is also the way without a terminal.")
@click.option(
    "--interval", default=2.0, show_default=True, type=click.FloatRange(1, 3600), help="Seconds between two updates."
)
@click.option("--hotkeys", is_flag=True, help="Count the most used keys in each interval, too.")
@ignore_option
def top(*, once: bool, interval: float, hotkeys: bool, ignored: tuple[str, ...], **common: Any) -> None:
    """Show what all nodes and sentinels of a cluster do, its problems and its last failovers.

    HOST:PORT is any of its servers. Without it, show a cluster of `trivet up`. Hits are the reads that found their key.
    The key q quits, and h turns the most used keys on or off.
    """
    target = choose_target(**common)
    console = Terminal()
    try:
        trio.run(_Top(target, console, interval, hotkeys, ignored).run, once or not console.is_terminal)
    except SERVER_ERRORS as error:
        raise click.ClickException(f"no server answers: {describe(error)}") from error


@attrs.define
class _Top:
    target: Target
    console: Console
    interval_s: float
    hotkeys: bool
    ignored: tuple[str, ...]
    _pause: trio.CancelScope = attrs.field(factory=trio.CancelScope, init=False)

    async def run(self, once: bool) -> None:
        # The console raises SystemExit if its pipe is closed.
        with unwrap_group(SystemExit, *SERVER_ERRORS):
            async with until_signal() as scope, open_monitor(self.target.entries, self.target.options) as monitor:
                if once:
                    await self._print_once(monitor)
                    return
                with Live(console=self.console, screen=True, auto_refresh=False) as live:
                    async with trio.open_nursery() as nursery:
                        nursery.start_soon(react_to_keys, {b"q": scope.cancel, b"h": self._toggle_hot_keys})
                        nursery.start_soon(_redraw_when_resized, live)
                        await self._update(monitor, live)

    def _toggle_hot_keys(self) -> None:
        self.hotkeys = not self.hotkeys
        self._pause.cancel()

    async def _print_once(self, monitor: Monitor) -> None:
        before, now = await monitor.sample_twice()
        print_table(self.console, terminal_table(overview(before, now)))
        if problems := problem_lines(findings_view(check(now, self.ignored)), self.console.width):
            self.console.print("", *problems, sep="\n")
        failovers = failovers_view(now.failovers) if now.failovers else None
        for view in filter(None, (failovers, await self._hot_keys(now))):
            self.console.print()
            print_table(self.console, terminal_table(view))

    async def _update(self, monitor: Monitor, live: Live) -> None:
        hot_keys = None
        while True:
            before, now = await monitor.sample_twice()
            shown = (hot_keys or _COUNTING) if self.hotkeys else None
            live.update(Screen.of(before, now, check(now, self.ignored), shown), refresh=True)
            self._pause = trio.move_on_at(trio.current_time() + self.interval_s)
            hot_keys = await self._hot_keys(now)
            with self._pause:
                await trio.sleep_forever()

    async def _hot_keys(self, sample: FleetSample) -> View | None:
        return await count_hot_keys(sample, self.target.options, self.interval_s) if self.hotkeys else None


async def _redraw_when_resized(live: Live) -> None:
    """Windows has no signal for that. There, the next update fits the new size."""
    if sys.platform != "win32":
        with trio.open_signal_receiver(signal.SIGWINCH) as signals:
            async for _ in signals:
                live.refresh()
