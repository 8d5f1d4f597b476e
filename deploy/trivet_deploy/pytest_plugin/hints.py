"""Explains failures that Trivet causes in tests which never asked for it: by trio, and by a mocked clock.

pytest loads this module in every project, so it follows the rules in the docstring of the package.
"""

from __future__ import annotations

import importlib
import os
import sys
from typing import Any, Protocol

import pytest

# The environment before any conftest.py or test has changed it. replay.py needs it, but is imported too late for that.
FIRST_ENVIRONMENT = dict(os.environ)
_CLOCK_MOCKS = "trivet_deploy.testing.in_process.embedded.clock_mocks"
_ANYIO = """\
anyio runs each of its tests on trio too if trio is installed, and Trivet has installed it.
If your code is only for asyncio, put this fixture into conftest.py:

    @pytest.fixture(scope="session")
    def anyio_backend():
        return "asyncio\""""
_CLOCK = """\
The time of day was mocked in {test}.
Embedded servers follow that clock, which a real Redis does not. So a key that gets a time to live in a frozen past has
expired when the freeze ends. For the real clock, use --trivet-real-clock, `trivet_real_clock = true` in pytest.ini, or
the marker trivet_real_clock."""


class _Servers(Protocol):
    """What the hints need to know about the servers of the session."""

    @property
    def fixed(self) -> object:
        """The fixed addresses of --trivet-at, or None."""

    def is_embedded(self, item: pytest.Item, /) -> bool: ...


class Hints:
    """A plugin. It also chooses the clock of embedded servers."""

    def __init__(self, servers: _Servers) -> None:
        self._servers = servers
        self._uses_real_clock = False
        self._seen_changes = 0
        # The last test in which a mock of the clock was active.
        self._mocking: pytest.Item | None = None

    def pytest_configure(self, config: pytest.Config) -> None:
        config.addinivalue_line("markers", "trivet_real_clock: embedded servers ignore a mocked clock in this test")
        self._uses_real_clock = bool(config.getoption("trivet_real_clock") or config.getini("trivet_real_clock"))
        if self._uses_real_clock:
            _use_real_clock(True)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Any:
        if is_marked := item.get_closest_marker("trivet_real_clock") is not None:
            _use_real_clock(True)
        yield
        if is_marked:
            _use_real_clock(self._uses_real_clock)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> Any:
        outcome = yield
        mocks = getattr(sys.modules.get(_CLOCK_MOCKS), "CLOCK_MOCKS", None)
        if mocks is not None and (mocks.is_active or mocks.changes != self._seen_changes):
            self._seen_changes = mocks.changes
            self._mocking = item if self._servers.is_embedded(item) else self._mocking
        if outcome.excinfo is not None or not (report := outcome.get_result()).failed:
            return
        if _is_added_variant(item):
            add_section(report, "Trivet: why this test runs on trio", _ANYIO)
        # At a fixed address, a test can miss a key that has expired during an earlier one.
        if self._mocking and (self._mocking is item or self._servers.fixed) and self._servers.is_embedded(item):
            test = "this test" if self._mocking is item else f"the earlier test {self._mocking.nodeid}"
            add_section(report, "Trivet: a mocked clock", _CLOCK.format(test=test))


def _use_real_clock(is_real: bool) -> None:
    importlib.import_module(_CLOCK_MOCKS).CLOCK_MOCKS.ignore(is_real)


def _is_added_variant(item: Any) -> bool:
    """Return whether a test runs on trio by anyio's own fixture, not by a choice of the project."""
    backend = getattr(getattr(item, "callspec", None), "params", {}).get("anyio_backend")
    fixtures = getattr(getattr(item, "_fixtureinfo", None), "name2fixturedefs", {}).get("anyio_backend", ())
    return backend == "trio" and all(each.func.__module__.startswith("anyio.") for each in fixtures)


def add_section(report: Any, title: str, text: str) -> None:
    if hasattr(report.longrepr, "addsection"):
        # Unlike the report's sections, these are part of JUnit's text, and `--show-capture` does not hide them.
        report.longrepr.addsection(title, text)
    else:
        report.sections.append((title, text))
