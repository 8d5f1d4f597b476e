"""One run of a test, and how it has ended."""

from __future__ import annotations

import sys
import warnings
from typing import Final

import attrs
import pytest

from trivet_deploy.pytest_plugin import remarks
from trivet_deploy.testing.chaos.story import Story
from trivet_deploy.testing.simulated.findings import Findings

# The failure of a run whose commands have not reached the servers.
UNTESTED: Final = ("untested",)
_AT_LIMIT: Final = "TimeLimitReached"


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
        return repr((self.story.seed, self.failure))

    @property
    def replay_value(self) -> str:
        """Return the value of `--trivet-seed` that gives this run again."""
        only = self.story.only
        return str(self.story.seed) if only is None else f"{self.story.seed}:{','.join(map(str, only)) or 'none'}"

    def note(self, item: pytest.Item, call: pytest.CallInfo[None], report: pytest.TestReport) -> None:
        """Take the result of a setup, call or teardown."""
        # Without the module, there is no simulation. Importing it takes half a second.
        module = sys.modules.get("trivet_deploy.testing.simulated.runner")
        if module is not None and (runner := module.SimulatedRunner.current) is not None:
            self.story.unrepeatable = runner.unrepeatable
        self._had_failed = self.failure is not None
        if call.excinfo is not None and self.failure is None:
            error = call.excinfo
            # A lost reply can raise at any depth of a client, so only the lines of the test's own file count.
            lines = [entry.lineno for entry in error.traceback if str(entry.path) == str(_path(item))]
            # A loop can reach the time limit at any of its lines.
            self.failure = (call.when, error.typename, [] if error.typename == _AT_LIMIT else lines[-1:])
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


def warn(item: pytest.Item, text: str) -> None:
    # item.warn() would raise inside pytest's hook if warnings are errors.
    message = warnings.WarningMessage(pytest.PytestWarning(text), pytest.PytestWarning, str(_path(item)), 0)
    arguments = {"warning_message": message, "when": "runtest", "nodeid": item.nodeid, "location": None}
    item.ihook.pytest_warning_recorded.call_historic(kwargs=arguments)


def _path(item: pytest.Item) -> object:
    return item.reportinfo()[0]
