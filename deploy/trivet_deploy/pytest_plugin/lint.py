"""`--trivet-lint`: `trivet lint` for the servers of `--trivet-at`, with a test for each finding.

No thread reads MONITOR, because tests patch sockets, clocks and threads. The server keeps the lines until a test ends.
"""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import pytest

from trivet_client import Options
from trivet_deploy.lint.linter import Linter
from trivet_deploy.lint.report import Report
from trivet_deploy.lint.rules import Client
from trivet_deploy.lint.watch import Watch
from trivet_deploy.testing.breakable import BreakableGroup
from trivet_deploy.testing.contents import primaries_of
from trivet_wire.reply_reader import ErrorReply

_OUTPUT = "trivet_lint"


class Lint:
    """A plugin that watches the groups with these `names` among the `running` ones. Raises UsageError."""

    def __init__(
        self,
        names: Sequence[str],
        running: Mapping[str, BreakableGroup],
        ignored: Sequence[str],
        classes: bool,
        splits: bool,
    ) -> None:
        if not names:
            raise pytest.UsageError("--trivet-lint needs --trivet-at with a server that is not a cluster")
        self._report, self._running = Report(), running
        try:
            self._linters = {name: Linter(self._report, ignored, Client.chosen(classes, splits)) for name in names}
        except ValueError as error:
            raise pytest.UsageError(f"--trivet-lint-ignore: {error}") from error
        self._watches: dict[str, Watch] = {}
        self._is_paused = self._has_tests = False
        self._begin_watches()

    def _begin_watches(self) -> None:
        for name, linter in self._linters.items():
            if (group := self._running.get(name)) is None or group.backend.name == "simulated":
                self._report.notes.add("Tests on simulated servers were not checked.")
                continue
            try:
                server = primaries_of(group)[0]
                self._watches[name] = Watch(linter, server.direct_address, Options(password=server.password or None))
            except (OSError, ErrorReply, IndexError):
                self._report.gaps.add("a test has broken the server")

    def _end_watches(self) -> None:
        while self._watches:
            self._watches.popitem()[1].finish()

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Leave out the plugin's own commands, such as KEYS for a copy. The block may replace the servers."""
        was_paused, self._is_paused = self._is_paused, True
        self._end_watches()
        try:
            yield
        finally:
            self._is_paused = was_paused
            if not was_paused:
                self._begin_watches()

    def _enter(self, test: str | None) -> None:
        for watch in self._watches.values():
            watch.catch_up()
        for linter in self._linters.values():
            linter.test = test

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Iterator[None]:
        self._has_tests = True
        self._enter(item.nodeid)
        yield
        self._enter(None)

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        self._has_tests = True
        if (document := getattr(node, "workeroutput", {}).get(_OUTPUT)) is None:
            self._report.gaps.add("a worker of pytest-xdist has crashed")
        else:
            self._report.merge(document)

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        self._end_watches()
        for linter in self._linters.values():
            linter.finish()
        if (output := getattr(session.config, "workeroutput", None)) is not None:
            output[_OUTPUT] = self._report.document()
        elif self._has_tests and session.exitstatus == pytest.ExitCode.OK and self._report.status != "ok":
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if self._has_tests:
            terminalreporter.section("trivet lint", red=self._report.status != "ok")
            for line in self._report.lines():
                terminalreporter.write_line(line)
