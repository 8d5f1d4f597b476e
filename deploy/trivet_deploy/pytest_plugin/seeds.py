"""Runs a test once for each seed, and reports all that as one test. search.py decides which runs there are.

A failed subtest fails its seed, and a skip ends the search.
"""

from __future__ import annotations

import contextlib
import re
import secrets
from collections.abc import Iterator
from typing import Final

import pytest

from trivet_deploy.pytest_plugin import remarks
from trivet_deploy.pytest_plugin.replay import NOT_TRIED, result_file
from trivet_deploy.pytest_plugin.runs import Runner, warn
from trivet_deploy.pytest_plugin.search import Search
from trivet_deploy.testing.chaos.story import Story

# On other servers, a seed takes seconds.
_REAL_TIME_SEEDS_MAX: Final = 3


class Seeds:
    """The seeds of a session."""

    def __init__(self, config: pytest.Config) -> None:
        self.runner = Runner(config)
        self._config = config
        self._given = parse_seed(config.getoption("trivet_seed"))
        self._result_file = result_file()
        self._is_searching = False

    @contextlib.contextmanager
    def single_run(self) -> Iterator[None]:
        """Collect the story of a test, in case that it has no marker."""
        with self.runner.running(Story(*self._given) if self._given else Story()):
            yield

    def run_all(
        self, item: pytest.Item, nextitem: pytest.Item | None, count: int, is_simulated: bool, timeout: object
    ) -> None:
        """Do what pytest_runtest_protocol() does, for `count` seeds. `timeout` has the settings of pytest-timeout."""
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        self._is_searching, self.runner.timeout = True, timeout
        search, stories = Search(self.runner, item, nextitem, is_simulated), self._stories(count, is_simulated)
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
        run = self.runner.run
        run.note(item, call, report)
        if self._given and call.when == "teardown" and run.failure is None:
            _warn_of_absent_faults(item, run.story)
        if self._is_searching:
            return
        if report.failed and run.story.began_s is not None:
            replay = [self.runner.replay_line(item, run), *([] if self._given else [NOT_TRIED])]
            self.runner.explain(item, report, run, [f"The test has failed with seed {run.story.seed}."], replay)
        elif report.failed:
            report.sections += [("Ended threads", text) for text in remarks.ended_threads(run.story)]
        for text in remarks.warnings_of(run.story, run.findings) if call.when == "teardown" else ():
            warn(item, text)

    def _stories(self, count: int, is_simulated: bool) -> list[Story]:
        if self._given:
            return [Story(*self._given)]
        count = self._config.getoption("trivet_seeds") or (count if is_simulated else min(count, _REAL_TIME_SEEDS_MAX))
        first = secrets.randbelow(10**9) if self._config.getoption("trivet_fresh_seeds") else 0
        return [Story(seed) for seed in range(first, first + count)]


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
