"""Runs a test once for each seed, shrinks a failure, and reports all that as one test.

Each run has the setup, call and teardown of pytest, but is not reported. Only the last one may tear down the fixtures
of wider scopes, and only its reports count. So a run that does not pass is made again as the last one: that also shows
whether it repeats, and gives `--pdb` the shrunk failure. Then a new process tries the command for the replay.
"""

from __future__ import annotations

import contextlib
import itertools
import math
import re
import secrets
import shlex
import sys
import time
import warnings
from collections.abc import Iterator, Sequence
from typing import Any, Final

import attrs
import pytest
from _pytest.runner import runtestprotocol

from trivet_deploy.histories.shrinking import shrink
from trivet_deploy.pytest_plugin import remarks, subtests
from trivet_deploy.pytest_plugin.progress import Progress
from trivet_deploy.pytest_plugin.replay import NotTried, failure_in_new_process, replay_command, result_file
from trivet_deploy.testing.chaos.story import Story
from trivet_deploy.testing.chaos.telling import doubts, tell
from trivet_deploy.testing.in_process.simulated.findings import Findings

# On other servers, a seed takes seconds.
_REAL_TIME_SEEDS_MAX: Final = 3
_SECTION: Final = "Story of the faults"
# A run that reaches the limit of virtual time takes long, so its shrinking ends after this real time.
_SHRINKING_AT_LIMIT_S: Final = 60
# A new process gets this time, and a multiple of that of the search.
_START_S: Final = 120
_SLOWDOWN: Final = 3
_UNTESTED: Final = ("untested",)
_NOT_TRIED: Final = "This replay has not been tried in a new process."
_LEFT_BEHIND: Final = "such as a pool of connections, a cache or a thread. A fixture can reset that for each seed."


@attrs.define
class Run:
    """One run of a test. `failure` tells its first exception from others, and is None if there was none."""

    story: Story
    reports: list[pytest.TestReport] = attrs.Factory(list)
    findings: Findings = attrs.Factory(Findings)
    subtests: list[pytest.TestReport] = attrs.Factory(list)
    failed_subtests: dict[object, int] = attrs.Factory(dict)
    failure: tuple[object, ...] | None = None
    # Whether the exception calls for a search: it is no skip, no expected failure and no timeout.
    is_shrinkable: bool = False
    _had_failed: bool = False

    @property
    def has_reached_limit(self) -> bool:
        return "TimeLimitReached" in (self.failure or ())

    @property
    def verdict(self) -> str:
        """Return a text that is the same for a run that fails in the same way in another process."""
        return repr((self.story.seed, self.failure))

    @property
    def replay_value(self) -> str:
        """Return the value of `--trivet-seed` that gives this run again."""
        only = self.story.only
        return str(self.story.seed) if only is None else f"{self.story.seed}:{','.join(map(str, only)) or 'none'}"

    def note(self, item: pytest.Item, call: pytest.CallInfo[None], report: pytest.TestReport) -> None:
        """Take the result of a setup, call or teardown."""
        # Without the module, there is no simulation. Importing it takes half a second.
        module = sys.modules.get("trivet_deploy.testing.in_process.simulated.runner")
        if module is not None and (runner := module.SimulatedRunner.current) is not None:
            self.story.unrepeatable = runner.unrepeatable
        self._had_failed = self.failure is not None
        if call.excinfo is not None and self.failure is None:
            error = call.excinfo
            # A lost reply can raise at any depth of a client, so only the lines of the test's own file count.
            lines = [entry.lineno for entry in error.traceback if str(entry.path) == str(_path(item))]
            self.failure = (call.when, error.typename, lines[-1:])
            is_timeout = error.errisinstance(pytest.fail.Exception) and str(error.value).startswith("Timeout")
            self.is_shrinkable = report.failed and not is_timeout
        elif report.failed and self.failure is None and not str(report.longrepr).startswith("[XPASS(strict)]"):
            # Plugins for soft assertions fail a test without an exception.
            self.failure, self.is_shrinkable = (call.when,), True

    def take_subtest(self, report: pytest.TestReport) -> None:
        """The last result was that of a subtest. If it was skipped, the test goes on."""
        self.subtests.append(report)
        if not report.failed and not self._had_failed:
            self.failure = None

    def fail_as_untested(self) -> None:
        for report in self.reports:
            if report.when == "call" and report.passed:
                report.outcome, report.longrepr = "failed", "\n".join(remarks.missed_servers(self.story, self.findings))
                self.failure = _UNTESTED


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
        search, stories = _Search(self, item, nextitem, is_simulated), self._stories(count, is_simulated)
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
            replay = [self.replay_line(item, run), *([] if self._given else [_NOT_TRIED])]
            self.explain(item, report, run, [f"The test has failed with seed {run.story.seed}."], replay)
        for text in remarks.warnings_of(run.story, run.findings) if call.when == "teardown" else ():
            _warn(item, text)

    def replay_line(self, item: pytest.Item, run: Run) -> str:
        return f"Replay: {shlex.join(replay_command(item, ['--trivet-seed', run.replay_value]))}"

    def explain(
        self, item: pytest.Item, report: pytest.TestReport, run: Run, lines: list[str], replay: list[str] | None
    ) -> None:
        """Add the story of a run to a report, after some lines and those about its replay."""
        lines += [*remarks.missed_servers(run.story, run.findings), *doubts(run.story)]
        if names := run.findings.dismissed:
            lines.append(
                f"Threads that use the servers end with their seed. These have been ended: {', '.join(names)}."
            )
        lines += replay or [self.replay_line(item, run)]
        if run.story.began_s is not None:
            if folder := self._config.getoption("trivet_report"):
                lines.append(self._write_page(folder, item, run))
            lines += ["", tell(run.story)]
        report.user_properties.append(("trivet_seed", run.replay_value))
        if hasattr(report.longrepr, "addsection"):
            # Unlike the report's sections, these are part of JUnit's text, and `--show-capture` does not hide them.
            report.longrepr.addsection(_SECTION, "\n".join(lines))  # type: ignore[union-attr]
        else:
            report.sections.append((_SECTION, "\n".join(lines)))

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


class _Search:
    """The runs of one test."""

    def __init__(self, seeds: Seeds, item: pytest.Item, nextitem: pytest.Item | None, is_simulated: bool) -> None:
        self.progress = Progress(item.config)
        self._seeds = seeds
        self._item = item
        self._nextitem = nextitem
        self._is_simulated = is_simulated
        self._properties = list(item.user_properties)
        self._durations_s: dict[str | None, float] = {}
        self._has_tested = False
        self._warnings: dict[str, None] = {}

    def first_failure(self, stories: Sequence[Story], is_replay: bool) -> Run:
        """Run the seeds until one does not pass. Return the last run."""
        for done, story in enumerate(stories):
            if not is_replay:
                self.progress.show(f"{done} of {len(stories)} seeds done")
            run = self._run(story, is_last=story is stories[-1], may_debug=is_replay)
            if run.failure is not None:
                break
            if not remarks.has_tested_nothing(story, run.findings):
                self._warnings |= dict.fromkeys(remarks.warnings_of(story, run.findings))
        return run

    def reports(self, stories: Sequence[Story], is_replay: bool) -> list[pytest.TestReport]:
        """Return the reports for the test."""
        run = first = self.first_failure(stories, is_replay)
        lines = [f"The test has failed with seed {run.story.seed}."]
        replay = None
        if run.failure is not None and not is_replay:
            is_tried = self._is_simulated and first.is_shrinkable
            run = self._narrowed(first, lines, ends_fixtures=is_tried)
            if is_tried:
                run, replay = self._tried_replay(run, first, stories[0].seed == 0)
            else:
                replay = [self._seeds.replay_line(self._item, run), _NOT_TRIED]
        for report in run.reports:
            report.duration = self._durations_s[report.when]
        reports = [*run.reports[:1], *run.subtests, *run.reports[1:]]
        subtests.count_failures(self._item, run.failed_subtests)
        if run.failure not in (None, _UNTESTED) and (failed := next((each for each in reports if each.failed), None)):
            self._seeds.explain(self._item, failed, run, lines, replay)
            reports[-1].user_properties = failed.user_properties
        for text in self._warnings if run.failure is None else ():
            _warn(self._item, text)
        return reports

    def _narrowed(self, first: Run, lines: list[str], *, ends_fixtures: bool) -> Run:
        """Return the run to report in place of one that has not passed. Add what the reader must know to `lines`.

        With `ends_fixtures`, the fixtures of all scopes end, so that those of another process can use their resources.
        """
        best, numbers = first, itertools.count(1)
        until_s = time.monotonic() + (_SHRINKING_AT_LIMIT_S if first.has_reached_limit else math.inf)

        def fails_with(faults: Sequence[int]) -> Sequence[int] | None:
            nonlocal best
            if time.monotonic() > until_s:
                return None
            self.progress.show(f"seed {first.story.seed} has failed, shrinking: run {next(numbers)}")
            run = self._run(Story(first.story.seed, faults))
            if run.failure != first.failure:
                return None
            best = run
            run.story.only = sorted(run.story.faults)
            return run.story.only

        # A run that has met a real database or a thread mostly repeats all the same.
        if first.is_shrinkable and first.story.unrepeatable is not None and (faults := sorted(first.story.faults)):
            if fewest := shrink(faults, fails_with):
                needs = "needs at most" if time.monotonic() > until_s else "needs"
                lines[0] += f" Of its {len(faults)} faults, it {needs} {len(fewest)}." if len(faults) > 1 else ""
            else:
                lines[0] += " It fails without any fault, too."
        # The debugger may take the terminal now.
        self.progress.erase()
        self._nextitem = None if ends_fixtures else self._nextitem
        replay = self._run(Story(best.story.seed, best.story.only), is_last=True, may_debug=True)
        is_exact = first.is_shrinkable and not doubts(best.story)
        if is_exact and (replay.failure, replay.story.outline()) != (best.failure, best.story.outline()):
            how = "has passed" if replay.failure is None else "has gone another way"
            lines.append(
                f"This run cannot be repeated exactly. A second one {how}. The test depends on something that the seed "
                "does not decide, such as random keys, another server, or data that outlives a run."
            )
        return best if replay.failure is None else replay

    def _tried_replay(self, shrunk: Run, first: Run, begins_at_0: bool) -> tuple[Run, list[str]]:
        """Return the run that a new process repeats, and the lines that say how. If there is none, they say so."""
        seed = first.story.seed or 0
        self._seeds.stop_timeout(self._item)
        self.progress.show(f"seed {seed} has failed, replaying it in a new process")
        try:
            for run in (shrunk, first) if shrunk.replay_value != first.replay_value else (shrunk,):
                if self._fails_in_new_process(run, "--trivet-seed", run.replay_value):
                    return run, [self._seeds.replay_line(self._item, run)]
            text = "Alone in a new process, this seed does NOT fail in this way. The failure needs something that"
            all_seeds = "--trivet-seeds", str(seed + 1)
            if begins_at_0 and seed and self._fails_in_new_process(first, *all_seeds):
                command = shlex.join(replay_command(self._item, all_seeds))
                return first, [f"{text} earlier seeds have left behind, {_LEFT_BEHIND}", f"Replay: {command}"]
            return shrunk, [f"{text} no seed decides, or that earlier runs have left behind, {_LEFT_BEHIND}"]
        except NotTried as error:
            line = self._seeds.replay_line(self._item, shrunk)
            return shrunk, [line, f"A new process has not confirmed this replay: {error}."]

    def _fails_in_new_process(self, run: Run, *options: str) -> bool:
        timeout_s = _START_S + _SLOWDOWN * sum(self._durations_s.values())
        command = replay_command(self._item, options)
        return failure_in_new_process(self._item.config, command, timeout_s) == run.verdict

    def _run(self, story: Story, *, is_last: bool = False, may_debug: bool = False) -> Run:
        item = self._item
        if self._durations_s:
            _renew(item, self._properties)
        # pytest keeps the fixtures that the next item shares. The parent shares all but those of the function.
        run = self._seeds.make_run(item, story, self._nextitem if is_last else item.parent, may_debug=may_debug)
        for report in run.reports:
            self._durations_s[report.when] = self._durations_s.get(report.when, 0) + report.duration
        self._has_tested = self._has_tested or not remarks.has_tested_nothing(story, run.findings)
        # Some seeds of a test may send nothing. But no further ones are to run against a real server.
        if run.failure is None and not self._has_tested and (is_last or run.findings.real_servers):
            run.fail_as_untested()
        return run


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
        _warn(item, text)


def _warn(item: pytest.Item, text: str) -> None:
    # item.warn() would raise inside pytest's hook if warnings are errors.
    message = warnings.WarningMessage(pytest.PytestWarning(text), pytest.PytestWarning, str(_path(item)), 0)
    arguments = {"warning_message": message, "when": "runtest", "nodeid": item.nodeid, "location": None}
    item.ihook.pytest_warning_recorded.call_historic(kwargs=arguments)


def _path(item: pytest.Item) -> object:
    return item.reportinfo()[0]


def _renew(item: Any, properties: list[tuple[str, object]]) -> None:
    """Forget the output and the properties of the last run, and the instance of the test's class."""
    item._report_sections.clear()
    item.user_properties[:] = properties
    # Before pytest 8.2, only the bound method has the instance.
    vars(item).pop("_instance", None)
    if getattr(item, "cls", None) is not None:
        item._obj = None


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
