"""One run of a test: how it is made, how it has ended, and what its report says."""

from __future__ import annotations

import contextlib
import shlex
import sys
import traceback
import warnings
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import attrs
import pytest
from _pytest.runner import runtestprotocol

from trivet_deploy.pytest_plugin import remarks, subtests
from trivet_deploy.pytest_plugin.hints import add_section
from trivet_deploy.pytest_plugin.replay import replay_command
from trivet_deploy.testing.chaos.story import Story
from trivet_deploy.testing.chaos.telling import doubts, tell
from trivet_deploy.testing.in_process.simulated.findings import Findings

# The failure of a run whose commands have not reached the servers.
UNTESTED: Final = ("untested",)
_AT_LIMIT: Final = "TimeLimitReached"
_SECTION: Final = "Story of the faults"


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
        return _AT_LIMIT in (self.failure or ())

    @property
    def verdict(self) -> str:
        """Return a text that is the same for a run that fails in the same way in another process."""
        return ascii((self.story.seed, self.failure))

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
            self.failure = (call.when, *_signature(error.value, str(_path(item))))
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
                self.failure = UNTESTED


class Runner:
    """Makes the runs of a session. `run` is the one that goes on, or the last one."""

    def __init__(self, config: pytest.Config) -> None:
        self.run = Run(Story())
        # The settings of pytest-timeout for the current test, or None.
        self.timeout: object = None
        self._config = config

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
        if self.timeout is not None:
            self._config.hook.pytest_timeout_set_timer(item=item, settings=self.timeout)
        with (
            self.running(story),
            contextlib.nullcontext() if may_debug else _without_debugger(self._config),
            subtests.reports_held(item, self.run.take_subtest) as self.run.failed_subtests,
        ):
            self.run.reports = runtestprotocol(item, log=False, nextitem=nextitem)
        return self.run

    def stop_timeout(self, item: pytest.Item) -> None:
        if self.timeout is not None:
            self._config.hook.pytest_timeout_cancel_timer(item=item)

    @contextlib.contextmanager
    def running(self, story: Story) -> Iterator[None]:
        outer, self.run = (Story.current, Findings.current), Run(story)
        Story.current, Findings.current = story, self.run.findings
        try:
            yield
        finally:
            Story.current, Findings.current = outer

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


def _signature(error: BaseException, test_file: str) -> tuple[object, ...]:
    """Return what tells one failure from another, so that shrinking does not end at a different fault."""
    entries = list(traceback.walk_tb(error.__traceback__))
    # All failures of a test's tasks arrive as a group, at one line. The first of them counts.
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
        entries += traceback.walk_tb(error.__traceback__)
    name, places = type(error).__name__, [(frame.f_code.co_filename, line) for frame, line in entries]
    # A loop can reach the time limit at any of its lines.
    if name == _AT_LIMIT:
        return (name,)
    # A lost reply can raise at any depth of a client, so only the test's own file counts, and which assertion failed.
    own = [line for file, line in places if file == test_file]
    # The directory of a generated module can differ between runs.
    assertion = [(Path(file).name, line) for file, line in places[-1:] if isinstance(error, AssertionError)]
    return name, own[-1:], assertion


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


def warn(item: pytest.Item, text: str) -> None:
    # item.warn() would raise inside pytest's hook if warnings are errors.
    message = warnings.WarningMessage(pytest.PytestWarning(text), pytest.PytestWarning, str(_path(item)), 0)
    arguments = {"warning_message": message, "when": "runtest", "nodeid": item.nodeid, "location": None}
    item.ihook.pytest_warning_recorded.call_historic(kwargs=arguments)


def _path(item: pytest.Item) -> object:
    return item.reportinfo()[0]
