"""Runs a test once for each seed, and reports all that as one test. search.py decides which runs there are.

A failed subtest fails its seed, and a skip ends the search.
"""

from __future__ import annotations

import contextlib
import re
import secrets
import shlex
from collections.abc import Iterator
from typing import Any, Final

import pytest
from _pytest.runner import runtestprotocol

from trivet_deploy.pytest_plugin import remarks, subtests
from trivet_deploy.pytest_plugin.hints import add_section
from trivet_deploy.pytest_plugin.replay import NOT_TRIED, replay_command, result_file
from trivet_deploy.pytest_plugin.runs import Run, warn
from trivet_deploy.pytest_plugin.search import Search
from trivet_deploy.testing.chaos.story import Story
from trivet_deploy.testing.chaos.telling import doubts, tell
from trivet_deploy.testing.simulated.findings import Findings

# On other servers, a seed takes seconds.
_REAL_TIME_SEEDS_MAX: Final = 3
_SECTION: Final = "Story of the faults"


class Seeds:
    """The seeds of a session. `run` is the one that goes on, or the last one."""

    def __init__(self, config: pytest.Config) -> None:
        self.run = Run(Story())
        self._config = config
        self._given = parse_seed(config.getoption("trivet_seed"))
        self._result_file = result_file()
        self._is_searching = False
        self._timeout: object = None

    @contextlib.contextmanager
    def single_run(self) -> Iterator[None]:
        """Collect the story of a test, in case that it has no marker."""
        with self._running(Story(*self._given) if self._given else Story()):
            yield

    def run_all(
        self, item: pytest.Item, nextitem: pytest.Item | None, count: int, is_simulated: bool, timeout: object
    ) -> None:
        """Do what pytest_runtest_protocol() does, for so many seeds. `timeout` has the settings of pytest-timeout."""
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        self._is_searching, self._timeout = True, timeout
        search, stories = Search(self, item, nextitem, is_simulated), self._stories(count, is_simulated)
        try:
            if self._result_file is None:
                reports = search.reports(stories, bool(self._given))
            else:
                reports = []
                self._result_file.write_text(search.first_failure(stories, is_replay=False).verdict)
        finally:
            search.progress.erase()
            self._is_searching = False
        for report in reports:
            item.ihook.pytest_runtest_logreport(report=report)
        item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)

    def note(self, item: pytest.Item, call: pytest.CallInfo[None], report: pytest.TestReport) -> None:
        run = self.run
        run.note(item, call, report)
        if self._given and call.when == "teardown" and run.failure is None:
            _warn_of_absent_faults(item, run.story)
        if self._is_searching:
            return
        if report.failed and run.story.began_s is not None:
            replay = [self.replay_line(item, run), *([] if self._given else [NOT_TRIED])]
            self.explain(item, report, run, [f"The test has failed with seed {run.story.seed}."], replay)
        elif report.failed:
            report.sections += [("Ended threads", text) for text in remarks.ended_threads(run.story)]
        for text in remarks.warnings_of(run.story, run.findings) if call.when == "teardown" else ():
            warn(item, text)

    def replay_line(self, item: pytest.Item, run: Run) -> str:
        return f"Replay: {shlex.join(replay_command(item, ['--trivet-seed', run.replay_value]))}"

    def explain(
        self, item: pytest.Item, report: pytest.TestReport, run: Run, lines: list[str], replay: list[str] | None
    ) -> None:
        """Add the story of a run to a report, after some lines and those about its replay."""
        lines += [*remarks.missed_servers(run.story, run.findings), *doubts(run.story)]
        lines += remarks.ended_threads(run.story)
        lines += replay or [self.replay_line(item, run)]
        if run.story.began_s is not None:
            if folder := self._config.getoption("trivet_report"):
                lines.append(self._write_page(folder, item, run))
            lines += ["", tell(run.story)]
        report.user_properties.append(("trivet_seed", run.replay_value))
        add_section(report, _SECTION, "\n".join(lines))

    def make_run(self, item: pytest.Item, story: Story, nextitem: Any, *, may_debug: bool) -> Run:
        """Run a test with new fixtures, and without reports. Each run has the whole time of pytest-timeout."""
        self.stop_timeout(item)
        if self._timeout is not None:
            self._config.hook.pytest_timeout_set_timer(item=item, settings=self._timeout)
        with (
            self._running(story),
            contextlib.nullcontext() if may_debug else _without_debugger(self._config),
            subtests.reports_held(item, self.run.take_subtest) as self.run.failed_subtests,
        ):
            self.run.reports = runtestprotocol(item, log=False, nextitem=nextitem)
        return self.run

    def stop_timeout(self, item: pytest.Item) -> None:
        if self._timeout is not None:
            self._config.hook.pytest_timeout_cancel_timer(item=item)

    @contextlib.contextmanager
    def _running(self, story: Story) -> Iterator[None]:
        outer, self.run = (Story.current, Findings.current), Run(story)
        Story.current, Findings.current = story, self.run.findings
        try:
            yield
        finally:
            Story.current, Findings.current = outer

    def _stories(self, count: int, is_simulated: bool) -> list[Story]:
        if self._given:
            return [Story(*self._given)]
        count = self._config.getoption("trivet_seeds") or (count if is_simulated else min(count, _REAL_TIME_SEEDS_MAX))
        first = secrets.randbelow(10**9) if self._config.getoption("trivet_fresh_seeds") else 0
        return [Story(seed) for seed in range(first, first + count)]

    def _write_page(self, folder: str, item: pytest.Item, run: Run) -> str:
        """Return a line that names the page."""
        from trivet_deploy.drills.report.story import write_page  # noqa: PLC0415 (it imports jinja2)

        try:
            page = write_page(
                self._config.invocation_params.dir / folder, str(item.nodeid), run.replay_value, run.story
            )
        except OSError as error:
            return f"The timeline cannot be written: {error}"
        return f"Timeline: {page}"


def parse_seed(text: str | None) -> tuple[int, list[int] | None] | None:
    """Return the seed and the faults in a value of `--trivet-seed`. Raises UsageError."""
    if text is None:
        return None
    if not (found := re.fullmatch(r"(\d{1,30})(?::(none|\d{1,18}(?:,\d{1,18})*))?", text, re.ASCII)):
        raise pytest.UsageError(f"--trivet-seed takes a number, or a value from a report such as 17:4,9, not {text!r}")
    return int(found[1]), None if found[2] is None else [int(each) for each in re.findall(r"\d+", found[2])]


def _warn_of_absent_faults(item: pytest.Item, story: Story) -> None:
    """A replay that passes without its faults shows nothing."""
    absent = sorted(set(story.only or ()).difference(story.faults))
    if absent and story.began_s is not None:
        text = (
            f"Seed {story.seed} had no fault at command {', '.join(map(str, absent))}, so this is not the run of the "
            f"report. If the application has changed, try the whole seed: --trivet-seed {story.seed}"
        )
        warn(item, text)


@contextlib.contextmanager
def _without_debugger(config: pytest.Config) -> Iterator[None]:
    """Keep `--pdb` from stopping at a failure."""
    if (plugin := config.pluginmanager.get_plugin("pdbinvoke")) is not None:
        config.pluginmanager.unregister(plugin)
    try:
        yield
    finally:
        if plugin is not None:
            config.pluginmanager.register(plugin, "pdbinvoke")
