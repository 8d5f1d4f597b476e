"""`trivet simulate`: runs nodes and sentinels on simulated machines, with faults that seeds decide.

The exit status is 1 if a seed has failed.
"""

import gc
import itertools
import multiprocessing
import os
import random
import signal
import threading
import time
from collections import Counter
from collections.abc import Generator, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from contextlib import closing
from typing import Final

import attrs
import click
from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

from trivet_deploy.internal.selftest.excuses import Reason
from trivet_deploy.internal.selftest.load.receipts import NOT_RUN, RECOVERED
from trivet_deploy.internal.selftest.seeds.plan import plan_of
from trivet_deploy.internal.selftest.seeds.run import Outcome, run_plan, shrink
from trivet_deploy.tables import Terminal, printable_lines
from trivet_wire.host.steps import declared_steps

_SECONDS: Final = 60
_SHOWN_LINES: Final = 80
_SHOWN_SEEDS: Final = 20
# Without a terminal, a line tells the progress this often.
_REPORT_EVERY_S: Final = 30


@click.command()
@click.option("--seconds", type=click.IntRange(1), help=f"Start seeds for this time. [default: {_SECONDS}]")
@click.option("--seeds", "count", type=click.IntRange(1), help="Run this number of seeds.")
@click.option("--seed", type=click.IntRange(0), help="The first seed. Alone, run only this one. [default: random]")
@click.option("--jobs", type=click.IntRange(1, 256), help="The number of processes. [default: one for each core]")
@click.option("--sessions", is_flag=True, help="Skip the seeds whose clients use no sessions.")
@click.option("--keep-going", is_flag=True, help="Go on after a failure, and list all seeds that fail.")
@click.option("--timeline", is_flag=True, help="Print the whole timeline of a failure, or of a single seed.")
@click.pass_context
def simulate(
    ctx: click.Context,
    *,
    seconds: int | None,
    count: int | None,
    seed: int | None,
    jobs: int | None,
    sessions: bool,
    keep_going: bool,
    timeline: bool,
) -> None:
    """Break simulated clusters with faults from seeds, and check that they keep their promises.

    The nodes and sentinels are the real ones; only time, the network and the disks are simulated. A seed always gives
    the same run. For a failure, this prints the seed, the fewest faults that still cause it, and a timeline.
    """
    if seconds is None and count is None:
        seconds, count = (_SECONDS, None) if seed is None else (None, 1)
    first = random.randrange(10**9) if seed is None else seed
    console = Terminal()
    seeds = itertools.islice(
        (each for each in itertools.count(first) if not sessions or plan_of(each).has_sessions), count
    )
    outcomes = _outcomes(seeds, seconds, min(jobs or os.cpu_count() or 1, count or 256), count == 1)
    total = _Total()
    with closing(outcomes), _progress() as progress:
        bar = progress.add_task("", total=1)
        try:
            for outcome in outcomes:
                total.add(outcome)
                done = max(total.elapsed_s() / seconds if seconds else 0, total.runs / count if count else 0)
                progress.update(bar, completed=done, description=str(total))
                if not progress.console.is_terminal and total.is_report_due():
                    progress.console.print(str(total), markup=False)
                if outcome.failure:
                    if not keep_going:
                        break
                    # A search that is killed prints no summary.
                    _print(progress.console, f"Seed {outcome.plan.seed} has failed. The search goes on.", "red")
                if count == 1 and timeline and not outcome.failure:
                    _print_timeline(console, outcome, is_whole=True)
        except KeyboardInterrupt:
            total.is_interrupted = True
    if count != 1 and total.runs:
        _print_counts(console, total)
    _print(console, f"{total}. The first seed was {first}.")
    if total.failed:
        _print_failures(console, sorted(total.failed, key=lambda each: each.plan.seed), is_whole=timeline)
    ctx.exit(1 if total.failed else 128 + signal.SIGINT if total.is_interrupted else 0)


def _progress() -> Progress:
    columns = (BarColumn(), TimeElapsedColumn(), TextColumn("{task.description}", markup=False))
    console = Terminal(stderr=True)
    return Progress(*columns, console=console, transient=True, disable=not console.is_terminal)


def _outcomes(
    seeds: Iterator[int], seconds: int | None, jobs: int, keeps_timeline: bool
) -> Generator[Outcome, None, None]:
    """Yield the outcome of each seed that starts in time. A single job runs in this process, as a debugger needs it."""
    end_s = time.monotonic() + (seconds or float("inf"))
    seeds = itertools.takewhile(lambda _: time.monotonic() < end_s, seeds)
    if jobs == 1:
        yield from (_run_seed(seed, keeps_timeline) for seed in seeds)
        return
    pool = ProcessPoolExecutor(jobs, multiprocessing.get_context("spawn"), _start_worker)
    others = set(multiprocessing.active_children())
    running: set[Future[Outcome]] = set()
    try:
        while True:
            running |= {pool.submit(_run_in_worker, seed) for seed in itertools.islice(seeds, jobs - len(running))}
            if not running:
                return
            done, running = wait(running, return_when=FIRST_COMPLETED)
            yield from (each.result() for each in done)
    finally:
        # After Ctrl-C or a failure, nobody needs the seeds that still run.
        for worker in set(multiprocessing.active_children()) - others:
            worker.kill()
        pool.shutdown()


def _start_worker() -> None:
    """Leave Ctrl-C to the parent, and end when the parent has ended."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    threading.Thread(target=_end_with_parent, daemon=True).start()
    gc.freeze()
    gc.disable()


def _run_in_worker(seed: int) -> Outcome:
    """Collect the garbage once for each seed: nearly all of it is the system that has just ended."""
    outcome = _run_seed(seed)
    gc.collect()
    return outcome


def _end_with_parent() -> None:
    parent = multiprocessing.parent_process()
    assert parent is not None
    parent.join()
    os._exit(1)


def _run_seed(seed: int, keeps_timeline: bool = False) -> Outcome:
    outcome = run_plan(plan_of(seed))
    return outcome if keeps_timeline or outcome.failure else attrs.evolve(outcome, timeline=[])


class _Total:
    def __init__(self) -> None:
        self.runs = 0
        self.failed: list[Outcome] = []
        self.faults: Counter[str] = Counter()
        self.steps: Counter[str] = Counter()
        self.declined: Counter[str] = Counter()
        self.excused: Counter[Reason] = Counter()
        self.resumed: Counter[str] = Counter()
        self.requests = 0
        self.is_interrupted = False
        self._started_s = self._reported_s = time.monotonic()

    def add(self, outcome: Outcome) -> None:
        self.runs += 1
        self.faults += outcome.faults
        self.steps += outcome.steps
        self.declined += outcome.declined
        self.excused += outcome.excused
        self.resumed += outcome.resumed
        self.requests += outcome.requests.total()
        if outcome.failure:
            self.failed.append(outcome)

    def elapsed_s(self) -> float:
        return time.monotonic() - self._started_s

    def is_report_due(self) -> bool:
        is_due = time.monotonic() >= self._reported_s + _REPORT_EVERY_S
        self._reported_s += _REPORT_EVERY_S if is_due else 0
        return is_due

    def __str__(self) -> str:
        seeds = f"{self.runs:,} seed{'' if self.runs == 1 else 's'}"
        return f"{seeds}, {len(self.failed)} failed: {self.faults.total():,} faults, {self.requests:,} requests"


def _print(console: Console, text: str, style: str | None = None) -> None:
    console.print(printable_lines(text), style=style, markup=False, highlight=False, soft_wrap=True)


def _print_counts(console: Console, total: _Total) -> None:
    _print(console, "Faults that have struck, and that have declined because their moment did not allow them", "bold")
    for kind in sorted(total.faults | total.declined):
        _print(
            console,
            f"{total.faults[kind]:7} {total.declined[kind]:7}  {kind}",
            None if total.faults[kind] else "yellow",
        )
    _print(console, "Faults at each named step", "bold")
    for step in declared_steps():
        _print(console, f"{total.steps[step]:7}  {step}", None if total.steps[step] else "yellow")
    _print(console, "Requests of sessions whose replies were lost or late", "bold")
    for ending in (RECOVERED, NOT_RUN):
        _print(console, f"{total.resumed[ending]:7}  {ending}")
    _print(console, "Lost writes and other cases that the manual's page on failures excuses, by its numbers", "bold")
    for reason in Reason:
        _print(console, f"{total.excused[reason]:7}  {reason}")


def _print_failures(console: Console, failed: list[Outcome], *, is_whole: bool) -> None:
    for outcome in failed[:_SHOWN_SEEDS]:
        _print(console, f"Seed {outcome.plan.seed} fails ({outcome.plan.shape}): {outcome.failure}", "red")
    if failed[_SHOWN_SEEDS:]:
        _print(console, f"These fail too: {' '.join(str(each.plan.seed) for each in failed[_SHOWN_SEEDS:])}", "red")
    plan = failed[0].plan
    smallest = shrink(failed[0])
    _print(console, f"Seed {plan.seed} needs {len(smallest.plan.faults)} of its {len(plan.faults)} faults", "bold")
    for fault in smallest.plan.faults:
        _print(console, f"  {fault}")
    _print_timeline(console, smallest, is_whole=is_whole)
    _print(console, f"{smallest.details}To see it again: trivet simulate --seed {plan.seed} --timeline")


def _print_timeline(console: Console, outcome: Outcome, *, is_whole: bool) -> None:
    """Without `is_whole`, print the faults and the operator's requests, and of the other lines only the last ones."""
    _print(console, f"Timeline, in seconds, with ! at each fault: {outcome.plan.shape}", "bold")
    first_shown = 0 if is_whole else len(outcome.timeline) - _SHOWN_LINES
    for number, line in enumerate(outcome.timeline):
        if number >= first_shown or line.level == "fault" or line.source == "operator":
            _print(console, str(line), "red" if line.level == "fault" else None)
