"""A plugin of pytest: a test finds only the outside programs that it has declared.

So a test that forgets a declaration fails on every machine, and not only on one that lacks the program. A test declares
programs with the marker `needs`, or it or one of its fixtures calls require(). If one is missing, the test is skipped.

During a test, PATH is a directory of links. Its content changes, so processes that outlive a test follow, too.
"""

import functools
import os
import re
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import pytest

from tests.support import tools

# Every Linux and macOS has these, even a minimal container.
_EVERYWHERE: Final = (
    *("awk", "basename", "bash", "cat", "chmod", "cp", "cut", "date", "dirname", "echo", "env", "false", "find"),
    *("grep", "head", "ln", "ls", "mkdir", "mktemp", "mv", "nice", "nohup", "printf", "rm", "sed", "seq", "sh"),
    *("sleep", "sort", "tail", "tar", "tee", "test", "touch", "tr", "true", "uname", "uniq", "wc", "xargs", "yes"),
)
_COMPANIONS: Final = {"redis-server": tools.REDIS_PROGRAMS, "gcc": ("as", "ld")}
# Debian installs Go's libraries here. With these variables, Go downloads nothing and needs no C compiler.
GO_VARIABLES: Final = {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "CGO_ENABLED": "0"}
# Libraries of other languages, each with a command that succeeds if the library is installed.
_LIBRARIES: Final = {
    "ruby-redis": ("ruby", "-e", "require 'redis'"),
    "ruby-minitest": ("ruby", "-e", "require 'minitest'"),
    "php-redis": ("php", "--ri", "redis"),
    "redigo": ("go", "list", "github.com/gomodule/redigo/redis"),
}
_NOT_FOUND: Final = re.compile("not found|not installed|No such file or directory")
_HINT: Final = 'If the test lacks an outside program, declare it: @pytest.mark.needs("PROGRAM").'


class DeclaredPrograms:
    def __init__(self) -> None:
        self._directory: Path | None = None
        self._linked: set[str] = set()
        # A fixture with a wide scope declares its programs once, for all of its tests.
        self._of_fixtures: dict[str, set[str]] = {}
        self._starting_fixtures: list[str] = []

    def declare(self, names: Iterable[str]) -> None:
        names = set(names)
        for fixture in self._starting_fixtures:
            self._of_fixtures[fixture] |= names
        if self._directory is not None:
            for name in names - self._linked:
                if path := tools.which(name):
                    (self._directory / name).symlink_to(path)
                    self._linked.add(name)

    def pytest_configure(self, config: pytest.Config) -> None:
        config.addinivalue_line("markers", "needs(*programs): the outside programs that the test runs")
        config.addinivalue_line("markers", "whole_path: it builds or installs, and finds all programs of the machine")
        directory = tempfile.TemporaryDirectory(prefix="programs-")
        config.add_cleanup(directory.cleanup)
        self._directory = Path(directory.name)
        self.declare(_EVERYWHERE)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item):
        for name in self._linked.difference(_EVERYWHERE):
            (self._directory / name).unlink()
            self._linked.remove(name)
        is_whole = item.get_closest_marker("whole_path") or sys.platform == "win32"
        further = f"{os.pathsep}{tools.MACHINE_PATH}" if is_whole else ""
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PATH", f"{self._directory}{further}")
            # tests/conftest.py gives a test its tier.
            patch.setattr(tools, "may_download", getattr(item, "tier", "quick") != "quick")
            return (yield)

    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        for marker in item.iter_markers("needs"):
            require(*marker.args)
        self._declare_for(item.fixturenames)

    def pytest_runtest_call(self, item: pytest.Item) -> None:
        # By now, this includes the fixtures that other fixtures have asked for by name.
        self._declare_for(item._request.fixturenames)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef, request):
        name = fixturedef.argname
        self._of_fixtures[name] = set()
        self._starting_fixtures.append(name)
        try:
            return (yield)
        finally:
            self._starting_fixtures.pop()
            # The fixture can end after a test that does not use it.
            request.addfinalizer(lambda: self.declare(self._of_fixtures.pop(name, ())))

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self):
        report = yield
        if report.failed and _NOT_FOUND.search(report.longreprtext):
            report.sections.append(("outside programs", _HINT))
        return report

    def pytest_terminal_summary(self, terminalreporter) -> None:
        skipped = terminalreporter.stats.get("skipped", [])
        if reasons := Counter(report.longrepr[2].removeprefix("Skipped: ") for report in skipped):
            counts = [f"{count} ({reason})" for reason, count in reasons.most_common()]
            terminalreporter.write_line(f"skipped: {', '.join(counts)}")

    def _declare_for(self, fixtures: Iterable[str]) -> None:
        self.declare(name for fixture in fixtures for name in self._of_fixtures.get(fixture, ()))


PLUGIN: Final = DeclaredPrograms()


def require(*names: str) -> None:
    """Declare programs for the running test or fixture. If one is missing, skip the test, or fail in CI.

    "redis-server" means Redis 7.0 with its tools, and "gcc" includes Python's headers. A library, such as
    "ruby-redis", includes the program of its language.
    """
    for name in names:
        if name in _LIBRARIES:
            require(_LIBRARIES[name][0])
            if not _has_library(name):
                tools.give_up(f"needs {name}")
            continue
        if name == "redis-server" and (problem := tools.redis_problem()):
            tools.give_up(f"needs Redis {tools.COMPARED_REDIS}: {problem}")
        if tools.which(name) is None or (name == "gcc" and not tools.has_c_compiler()):
            tools.give_up(f"needs {name}")
        PLUGIN.declare((name, *_COMPANIONS.get(name, ())))


@functools.cache
def _has_library(name: str) -> bool:
    environment = tools.machine_environment() | GO_VARIABLES
    return subprocess.run(_LIBRARIES[name], env=environment, capture_output=True, check=False).returncode == 0
