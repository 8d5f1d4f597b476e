"""The servers of a session, and how they are prepared for each test.

Simulated servers take over the time of the process. So their fixture ends with each test, as if its scope were the
function, and so do the fixtures that use it. seeds.py runs a test with the marker `trivet_seeds` many times.

With `--trivet-at` (at.py), the servers of a fixture run from before the first conftest.py until the process ends, and
tests find the data of earlier ones, as on a real server. A test that names the fixture or has seeds only borrows the
servers: the plugin holds a copy of the data, and the next test gets that. It does the same between simulated tests.
Embedded servers serve the time before the first of those and after the last. If the addresses need several groups of
one kind, the further ones have names such as `trivet_server 2`, and are borrowed together with the fixture.

pytest loads this module in every project, so it follows the rules in the docstring of the package.
"""

from __future__ import annotations

import contextlib
import importlib
import os
import sys
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from trivet_deploy.pytest_plugin.at import FixedAddresses
    from trivet_deploy.pytest_plugin.lint import Lint
    from trivet_deploy.pytest_plugin.seeds import Seeds
    from trivet_deploy.testing.breakable import BreakableGroup

# For each fixture the class of its servers, and the options of the command line that it takes.
FIXTURES = {
    "trivet_cluster": ("LocalCluster", ("primaries", "replicas", "down_after_ms")),
    "trivet_sentinels": ("LocalSentinels", ("replicas", "down_after_ms")),
    "trivet_server": ("LocalServer", ("down_after_ms",)),
}
OPTIONS = {
    "primaries": "number of primaries of trivet_cluster",
    "replicas": "number of replicas of each primary",
    "down_after_ms": "milliseconds without an answer after which a node counts as failed",
}
SIMULATED = "simulated"
_EMBEDDED = "embedded"
IS_UNIX = sys.platform != "win32"


class Servers:
    """The servers of a session, by fixture."""

    config: pytest.Config

    def __init__(self, parser: pytest.Parser) -> None:
        self._parser = parser
        self._running: dict[str, BreakableGroup] = {}
        # The arguments with which the servers of each fixture were started.
        self._arguments: dict[str, dict[str, Any]] = {}
        self._test: pytest.Item | None = None
        # The fixtures that a test has used since they were prepared.
        self.used: set[str] = set()
        # For each fixture that pytest has set up, the function that tears it down.
        self._finishers: dict[str, Callable[[], None]] = {}
        # It ends the story of the present test, if that is observed.
        self._single_run = contextlib.ExitStack()
        self._is_observed = False
        self._seeds: Seeds | None = None
        self.fixed: FixedAddresses | None = None
        self._lint: Lint | None = None
        # The ports of fixed addresses at which embedded single nodes really listen.
        self._ports: dict[str, int] = {}
        # The first free ports behind each fixed address. valkey-glide reconnects to them, so new servers take them.
        self._first_ports: dict[str, list[int]] = {}
        # The names of all groups of servers.
        self._names = list(FIXTURES)
        # The fixtures with a scope wider than a function that may have asked for servers.
        self._lasting: set[Any] = set()
        # The names of our fixtures, and of the lasting ones that depend on them.
        self._users = set(FIXTURES)
        # The fixtures at fixed addresses whose changes are undone after the present test.
        self._borrowed: set[str] = set()
        # The fixture that outlives a test and is being torn down.
        self._ending: object = None
        # The settings of pytest-timeout, if its timer runs for the whole present test.
        self.timeout: object = None

    def seeds(self) -> Seeds:
        if self._seeds is None:
            self._seeds = importlib.import_module(f"{__package__}.seeds").Seeds(self.config)
        return self._seeds

    def begin_session(self, config: pytest.Config) -> None:
        """Start the servers of fixed addresses. Raises UsageError."""
        self.config = config
        if self.fixed or not (values := self._option("trivet_at") or config.getini("trivet_at")):
            return
        at = importlib.import_module(f"{__package__}.at")
        self.fixed = fixed = at.FixedAddresses(values, allows_taken=bool(self._option("trivet_allow_taken")))
        is_alone = not (self._option("numprocesses") or self._option("tx") or hasattr(config, "workerinput"))
        self._ports = fixed.free_ports() if is_alone else {}
        self._names += [name for name in fixed.targets if name not in FIXTURES]
        try:
            for name in fixed.targets:
                self._start_between_tests(name)
        except (importlib.import_module("trivet_deploy").LocalServerError, pytest.fail.Exception) as error:
            raise pytest.UsageError(f"--trivet-at cannot start its servers: {error}") from error
        self._begin_lint()

    def _begin_lint(self) -> None:
        if self._lint is None and self._option("trivet_lint"):
            names = [name for name in self._names if self._is_fixed(name) and _fixture(name) != "trivet_cluster"]
            ignored = [*self.config.getini("trivet_lint_ignore"), *(self._option("trivet_lint_ignore") or ())]
            client = map(self._option, ("trivet_lint_classes", "trivet_lint_split_transactions"))
            self._lint = importlib.import_module(f"{__package__}.lint").Lint(names, self._running, ignored, *client)
            self.config.pluginmanager.register(self._lint, "trivet-lint")

    def _unwatched(self) -> contextlib.AbstractContextManager[None]:
        return contextlib.nullcontext() if self._lint is None else self._lint.paused()

    def _option(self, name: str) -> Any:
        """Return an option of the command line, also before pytest has loaded the first conftest.py."""
        value = getattr(self.config.option, name, None)
        return value if value or type(value) is int else getattr(self.config.known_args_namespace, name, None)

    def _is_fixed(self, name: str) -> bool:
        return self.fixed is not None and name in self.fixed.targets

    def fixtures_for(self, test: pytest.Item) -> list[str]:
        """Return the fixtures that a test uses, by their names or by fixed addresses."""
        return [name for name in self._names if name in fixtures_of(test) or self._is_fixed(name)]

    def _start_between_tests(self, name: str) -> None:
        self._test = None
        arguments = self._wanted(name)
        if arguments["server"] == SIMULATED:
            arguments["server"] = _EMBEDDED
        self._start(name, arguments)
        assert self.fixed is not None
        self.fixed.hand_over(name, self._running[name])

    def _start(self, name: str, arguments: dict[str, Any]) -> None:
        """Start the servers of a fixture, in place of those that it has."""
        port = self._ports.get(name) if arguments.get("server") == _EMBEDDED else None
        new = _new(name, arguments if port is None else {"port": port, **arguments})
        keeps_ports = self._is_fixed(name) and port is None and arguments.get("server") != SIMULATED
        if keeps_ports:
            new._preferred_ports = self._first_ports.get(name, ())
        if (running := self._running.get(name)) is not None:
            running.replace_by(new)
        else:
            self._running[name] = running = new.start()
        if keeps_ports:
            self._first_ports.setdefault(name, [each.address.port for each in running.servers])
        self._arguments[name] = arguments
        self._lead_to(name, running)

    def _lead_to(self, name: str, servers: BreakableGroup | None) -> None:
        if self.fixed is not None:
            self.fixed.lead_to(name, servers)

    # This object is a plugin, too.

    def pytest_configure(self, config: pytest.Config) -> None:
        """If a conftest.py has loaded the plugin, this is the first chance."""
        self.begin_session(config)
        self._begin_lint()

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_teardown(self) -> Any:
        """Simulated servers of fixed addresses also serve the teardown of fixtures with a wider scope."""
        yield
        for name in list(self._running):
            if self.fixed and self._is_fixed(name) and self._arguments[name].get("server") == SIMULATED:
                try:
                    if name not in self._borrowed:
                        self.fixed.keep(name, self._running[name])
                finally:
                    self._close(name)

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionfinish(self) -> None:
        for name in self._names:
            if self._is_fixed(name) and name not in self._running:
                self._start_between_tests(name)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Any:
        with contextlib.ExitStack() as self._single_run:
            self._is_observed = False
            if fixtures_of(item) or seed_count(item) or "trivet_seed" in getattr(item, "fixturenames", ()):
                self._observe()
            yield
        self.timeout = None

    @pytest.hookimpl(tryfirst=True, optionalhook=True)
    def pytest_timeout_set_timer(self, settings: Any) -> None:
        self.timeout = None if settings.func_only else settings

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: pytest.FixtureRequest) -> Any:
        name = fixturedef.argname
        if fixturedef.scope != "function" and name not in FIXTURES:
            self._lasting.add(fixturedef)
            if not self._users.isdisjoint(fixturedef.argnames):
                self._users.add(name)
        if name in FIXTURES and fixturedef.func.__module__ == __package__ and self._test is not None:
            self._finishers[name] = partial(fixturedef.finish, request)
            if self.server_of(self._test, name) == SIMULATED:
                self._test.addfinalizer(self._finishers[name])
        fixed = self.fixed if self.fixed is not None and self._outlives_test(fixturedef) else None
        scripts = fixed.scripts(self._running) if fixed else frozenset()
        yield
        if fixed is not None:
            fixed.shared_scripts |= fixed.scripts(self._running) - scripts
            self._share_writes()
            # The last finalizer runs first.
            fixturedef.addfinalizer(partial(self._begin_teardown, fixturedef))

    def _begin_teardown(self, fixturedef: Any) -> None:
        self._ending = fixturedef
        self._undo_writes()

    def pytest_fixture_post_finalizer(self, fixturedef: Any) -> None:
        if fixturedef is self._ending:
            self._ending = None
            self._share_writes()

    def _observe(self) -> None:
        """Collect the story of the present test."""
        if not self._is_observed:
            self._is_observed = True
            self._single_run.enter_context(self.seeds().single_run())

    def note(self, test: pytest.Item, call: pytest.CallInfo[None], report: pytest.TestReport) -> None:
        if self._is_observed:
            self.seeds().note(test, call, report)

    def server_of(self, test: pytest.Item | None, name: str) -> object:
        """Return the argument `server` of a fixture in a test, or an empty text."""
        if test and (marker := test.get_closest_marker(_fixture(name))) and "server" in marker.kwargs:
            return marker.kwargs["server"]
        # A test may have changed the working directory.
        if server := self._option("trivet_server"):
            return _absolute(server, self.config.invocation_params.dir)
        if test and test.get_closest_marker("trivet_seeds"):
            return SIMULATED
        default = _EMBEDDED if self._is_fixed(name) or not IS_UNIX else ""
        return _absolute(self.config.getini("trivet_server") or default, self.config.rootpath)

    def is_embedded(self, test: pytest.Item) -> bool:
        return any(self.server_of(test, name) == _EMBEDDED for name in self.fixtures_for(test))

    def needs_processes(self, test: pytest.Item) -> bool:
        servers = (self.server_of(test, name) for name in fixtures_of(test))
        return IS_UNIX and any(each not in (_EMBEDDED, SIMULATED) for each in servers)

    def begin(self, test: pytest.Item) -> None:
        """Prepare the servers that a test names, and the running ones that it may get by request.getfixturevalue()."""
        if self.fixed is not None and self._test is None:
            self.fixed.shared_scripts = self.fixed.scripts(self._running)
        self._test = test
        named = getattr(test, "fixturenames", ())
        for name in self._names:
            may_ask = "request" in named and name in self._running
            if self._is_fixed(name):
                self._begin_at_address(test, name)
            elif self.server_of(test, name) == SIMULATED:
                if name in named or may_ask:
                    self._end(name)
            elif name in named or (may_ask and (name in self.used or self._wanted(name) != self._arguments[name])):
                self.prepare(name)

    def _begin_at_address(self, test: pytest.Item, name: str) -> None:
        assert self.fixed is not None
        running, is_seed = self._running.get(name), seed_count(test) is not None
        borrows = is_seed or _fixture(name) in fixtures_of(test)
        is_shared = running is not None and name not in self._borrowed
        if is_shared and not borrows and name not in self.used and self._wanted(name) == self._arguments[name]:
            self.new_logs(name)
            return
        with self._unwatched():
            if running is not None and is_shared:
                self.fixed.keep(name, running)
            # The fixtures that _end() tears down may change the copy.
            self._borrowed.add(name)
            if self.server_of(test, name) == SIMULATED:
                self._end(name)
            if not borrows:
                self._borrowed.discard(name)
            self.prepare(name)
            # After a failover, the address of the primary belongs to another node.
            self._lead_to(name, self._running[name])
            self.fixed.hand_over(name, self._running[name], is_seed=is_seed)

    def _outlives_test(self, fixturedef: Any) -> bool:
        """Return whether a fixture has a wider scope than a test, and does not end with simulated servers."""
        if fixturedef.scope == "function" or fixturedef.argname in FIXTURES:
            return False
        is_simulated = any(self._arguments[name].get("server") == SIMULATED for name in self._running)
        return not (is_simulated and fixturedef.argname in self._users)

    def _share_writes(self) -> None:
        """What a fixture that outlives the test has written to borrowed servers must not be undone with the test."""
        for name in self._borrowed & self._running.keys():
            assert self.fixed is not None
            with self._unwatched():
                self.fixed.keep(name, self._running[name])

    def _undo_writes(self) -> None:
        for name in self._borrowed & self._running.keys():
            assert self.fixed is not None
            with self._unwatched():
                self.fixed.return_to_kept(name, self._running[name])

    def prepare(self, name: str) -> None:
        """Start the servers of a fixture for a test, or clean them. If the test wants other ones, replace them.

        This is not done by the fixture, because pytest does not call a fixture of the session again after an error.
        """
        self._observe()
        arguments = self._wanted(name)
        running = self._running.get(name)
        if running is None or arguments != self._arguments[name] or not self._clean(name, running):
            self._start(name, arguments)
        if arguments.get("server") == SIMULATED and self._test and not self._test.get_closest_marker("trivet_seeds"):
            # These tests all have the same seed, but must not all get the same uuid4().
            randomness = importlib.import_module("trivet_deploy.testing.in_process.simulated.stand_ins.randomness")
            randomness.vary(self._test.nodeid)
        self.used.discard(name)
        self.new_logs(name)

    def _clean(self, name: str, running: BreakableGroup) -> bool:
        """A client that was blocked may be a worker that asks again. Only new ports keep it from the next test."""
        had_waits = importlib.import_module("trivet_deploy.testing.reset").end_waits(running.servers)
        return not (had_waits and self._may_move(name)) and running.clean()

    def _may_move(self, name: str) -> bool:
        """Return whether no client that outlives a test is meant to keep the address of these servers."""
        lasting = (each for each in self._lasting if each.cached_result is not None)
        is_needed = any(name in each.argnames for each in lasting)
        return not (is_needed or self._is_fixed(name) or "port" in self._arguments[name])

    def run(self, name: str) -> Iterator[Any]:
        """Provide the servers of a fixture, and end them at the end of the session."""
        if name not in self._running:
            # The servers are simulated, or a test has called request.getfixturevalue().
            self.prepare(name)
        yield self._running[name]
        if not self._is_fixed(name):
            self._close(name)

    def _close(self, name: str) -> None:
        self._lead_to(name, None)
        self._running.pop(name).close()

    def _end(self, name: str) -> None:
        """End the servers that earlier tests have used, and the fixtures that depend on them."""
        if name in self._running and name in self._finishers:
            self._finishers.pop(name)()
        if name in self._running:
            self._close(name)

    def new_logs(self, name: str) -> list[tuple[str, str]]:
        """Return a section of a test's report for each server that has logged something since the test began."""
        running = self._running.get(name)
        return [] if running is None else [(f"Log of {server}", text) for server, text in running.new_logs().items()]

    def _wanted(self, name: str) -> dict[str, Any]:
        """Return the arguments for a fixture in the present test."""
        marker = self._test.get_closest_marker(name) if self._test else None
        if marker and marker.args:
            pytest.fail(f"the marker {name} takes arguments by name, such as {name}(password='x')", pytrace=False)
        of_address = self.fixed.targets[name].arguments() if self.fixed and self._is_fixed(name) else {}
        sources = self._configured(_fixture(name)), of_address, marker.kwargs if marker else {}
        arguments = {key: value for source in sources for key, value in source.items()}
        if server := self.server_of(self._test, name):
            arguments["server"] = server
        has_seed = "seed" in arguments or arguments.get("server") == SIMULATED
        if has_seed and self._test and (seed := self.seeds().runner.run.story.seed) is not None:
            arguments["seed"] = seed
        if settings := {key: value for each in sources for key, value in (each.get("settings") or {}).items()}:
            arguments["settings"] = settings
        return arguments

    def _configured(self, name: str) -> dict[str, Any]:
        """Return the arguments for a fixture that the command line and the configuration file of pytest contain."""
        arguments: dict[str, Any] = {}
        for option in FIXTURES[name][1]:
            value = self._option(f"trivet_{option}")
            value = self._number_in_file(option) if value is None else value
            if value != "":
                if not str(value).isdecimal():
                    pytest.fail(f"trivet_{option} is a number from 0, not {value!r}", pytrace=False)
                arguments[option] = int(value)
        if name != "trivet_server" and (self._option("trivet_sync") or self.config.getini("trivet_sync")):
            arguments["sync"] = True
        for front in ("proxy", "endpoint") if name == "trivet_sentinels" else ():
            if self._option(f"trivet_{front}") or self.config.getini(f"trivet_{front}"):
                arguments[front] = True
        if lines := self.config.getini("trivet_settings"):
            # If a value is missing, the log of the node names the line.
            arguments["settings"] = {name: value for name, _, value in (line.partition(" ") for line in lines)}
        return arguments

    def _number_in_file(self, option: str) -> int | str:
        """Return a number of the configuration file, with or without quotes. The text is empty if it is missing."""
        name = f"trivet_{option}"
        try:
            return str(self.config.getini(name))
        except (TypeError, pytest.UsageError):
            # In [tool.pytest], a value must have the type of its option. Only pytest 9 has that table.
            self._parser.addini(name, OPTIONS[option], type="int")
        try:
            return int(self.config.getini(name))
        except (TypeError, pytest.UsageError):
            pytest.fail(f"{name} is a whole number", pytrace=False)


def _fixture(name: str) -> str:
    """Return the fixture whose kind a group has."""
    return name.partition(" ")[0]


def _absolute(server: str, folder: os.PathLike[str]) -> str:
    return os.path.join(folder, os.path.expanduser(server)) if os.sep in server else server


def seed_count(item: pytest.Item) -> int | None:
    """Return the number in the marker `trivet_seeds`: None without the marker, and 0 if it is wrong."""
    if (marker := item.get_closest_marker("trivet_seeds")) is None:
        return None
    count, *others = [*marker.args, *marker.kwargs.values()] or [0]
    return count if type(count) is int and count > 0 and not others and set(marker.kwargs) <= {"count"} else 0


def _new(name: str, arguments: Mapping[str, Any]) -> BreakableGroup:
    """Return the servers of a fixture, not started."""
    class_name, _ = FIXTURES[_fixture(name)]
    try:
        servers: BreakableGroup = getattr(importlib.import_module("trivet_deploy"), class_name)(**arguments)
    except importlib.import_module("trivet_deploy.errors").NeedsUnix as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None
    return servers


def fixtures_of(item: pytest.Item) -> list[str]:
    """Return the fixtures of this module that a test uses."""
    # Only the request knows those from getfixturevalue().
    used = getattr(getattr(item, "_request", None) or item, "fixturenames", ())
    return [name for name in FIXTURES if name in used]
