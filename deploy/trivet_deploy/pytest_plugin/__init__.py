"""Fixtures for tests of applications: `trivet_cluster`, `trivet_sentinels` and `trivet_server`.

Each starts its servers once a session, when the first test needs them. Before each test that uses it, everything that
the last test has done is undone. docs/testing.md describes the options and markers. servers.py prepares the
servers, targets.py and at.py have the fixed addresses, lint.py watches them, and hints.py explains failures that
Trivet may have caused.

pytest loads this module in every project that has Trivet installed. So the servers are imported when a test needs them.
And the module uses only what pytest 6.2 has, the first version for Python 3.11.
"""

from __future__ import annotations

import importlib
import os
import shlex
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

import pytest

from trivet_deploy.pytest_plugin.hints import FIRST_ENVIRONMENT as FIRST_ENVIRONMENT
from trivet_deploy.pytest_plugin.hints import Hints as _Hints
from trivet_deploy.pytest_plugin.servers import FIXTURES, IS_UNIX, OPTIONS, SIMULATED, fixtures_of, seed_count
from trivet_deploy.pytest_plugin.servers import Servers as _Servers

if TYPE_CHECKING:
    from trivet_deploy.testing.cluster import LocalCluster
    from trivet_deploy.testing.standalone import LocalSentinels, LocalServer

# The name under which pytest keeps the servers of a session.
_SERVERS = "trivet-servers"
_FLAGS_WITH_VALUE = [f"--trivet-{name.replace('_', '-')}" for name in ("server", "seed", "seeds", "report", *OPTIONS)]
_PACKAGES = ("trivet_wire", "trivet_node", "trivet_sentinel", "trivet_proxy", "trivet_client", "trivet_deploy")


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    pluginmanager.register(servers := _Servers(parser), _SERVERS)
    pluginmanager.register(_Hints(servers), "trivet-hints")
    _keep_assertions(pluginmanager)
    group = parser.getgroup("trivet", "local clusters (Trivet)")
    for name, text in OPTIONS.items():
        group.addoption(f"--trivet-{name.replace('_', '-')}", type=int, metavar="N", help=text)
        parser.addini(f"trivet_{name}", text)
    text = (
        "the server of all fixtures: trivet, embedded, simulated, or the name or path of redis-server or valkey-server"
    )
    group.addoption("--trivet-server", metavar="PATH", help=text)
    parser.addini("trivet_server", text)
    text = (
        "lead connections for HOST:PORT or a URL to trivet_server in all tests, or with `cluster=` or `sentinels=` in "
        "front, to those fixtures. It can be repeated. The servers are then embedded by default"
    )
    group.addoption("--trivet-at", action="append", metavar="ADDRESS", help=text)
    parser.addini("trivet_at", text, type="args")
    text = "accept another server at an address of --trivet-at. Clients that cannot be redirected then reach that one"
    group.addoption("--trivet-allow-taken", action="store_true", help=text)
    text = "list what a cluster would refuse at the addresses of --trivet-at, and fail if there is something"
    group.addoption("--trivet-lint", action="store_true", help=text)
    text = "accept these findings of --trivet-lint, as `trivet lint --ignore` does. It can be repeated"
    group.addoption("--trivet-lint-ignore", action="append", metavar="RULE[:WHAT]", help=text)
    parser.addini("trivet_lint_ignore", text, type="linelist")
    text = "let --trivet-lint accept what the classes of trivet_client.redis_py handle"
    group.addoption("--trivet-lint-classes", action="store_true", help=text)
    text = "as --trivet-lint-classes, for clients with split_transactions=True"
    group.addoption("--trivet-lint-split-transactions", action="store_true", help=text)
    text = "let embedded servers use the real clock, also under freezegun, time-machine and mocks"
    group.addoption("--trivet-real-clock", action="store_true", help=text)
    parser.addini("trivet_real_clock", text, type="bool")
    text = "replicate synchronously in trivet_cluster and trivet_sentinels"
    group.addoption("--trivet-sync", action="store_true", help=text)
    parser.addini("trivet_sync", text, type="bool")
    text = "start a proxy in front of trivet_sentinels, at its `proxy_url`"
    group.addoption("--trivet-proxy", action="store_true", help=text)
    parser.addini("trivet_proxy", text, type="bool")
    text = "let the `url` of trivet_sentinels follow the primary, and reset its connections at a failover"
    group.addoption("--trivet-endpoint", action="store_true", help=text)
    parser.addini("trivet_endpoint", text, type="bool")
    parser.addini("trivet_settings", "settings for all nodes, as lines of redis.conf", type="linelist")
    group.addoption("--trivet-seed", metavar="SEED", help="run only this seed: a number, or the value in a report")
    group.addoption("--trivet-seeds", type=int, metavar="N", help="number of seeds for the tests with trivet_seeds")
    group.addoption("--trivet-fresh-seeds", action="store_true", help="begin with a random seed, not with 0")
    group.addoption("--trivet-report", metavar="DIR", help="write a page with the timeline of each failed chaos()")


def _keep_assertions(pluginmanager: pytest.PytestPluginManager) -> None:
    """pytest would rewrite the assertions in all modules of Trivet, which takes seconds when a test imports a node.

    It has no public way to prevent that for a whole package.
    """
    hook: Any = getattr(pluginmanager, "rewrite_hook", None)
    if isinstance(marked := getattr(hook, "_must_rewrite", None), set):
        marked -= {name for name in marked if name.partition(".")[0] in _PACKAGES}
        # This clears its cache.
        hook.mark_rewrite()


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config, args: list[str]) -> None:
    """If pytest will start again, leave the project alone: its conftest.py and its options may need its pytest.ini."""
    if _has_misread_value(early_config):
        early_config.known_args_namespace.noconftest = True
        args.clear()
    else:
        _servers(early_config).begin_session(early_config)


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> int | None:
    """Start pytest again with `--trivet-server=/path` in place of `--trivet-server /path`."""
    if not _has_misread_value(config):
        return None
    if "PYTEST_ADDOPTS" in os.environ:
        os.environ["PYTEST_ADDOPTS"] = shlex.join(_joined(shlex.split(os.environ["PYTEST_ADDOPTS"])))
    return pytest.main(_joined(config.invocation_params.args), list(config.invocation_params.plugins or ()))


def _has_misread_value(config: pytest.Config) -> bool:
    """Return whether pytest has taken the value of one of our options for the path of a test.

    pytest looks for the project beside these paths, before it knows the options of plugins.
    """
    given = (shlex.split(os.environ.get("PYTEST_ADDOPTS", "")), config.invocation_params.args)
    return any(_joined(arguments) != list(arguments) for arguments in given)


def _joined(arguments: Sequence[str]) -> list[str]:
    """Return the arguments with `=` between each of our options and its value, if that is an existing path."""
    joined: list[str] = []
    for argument in arguments:
        if joined and joined[-1] in _FLAGS_WITH_VALUE and os.path.exists(argument):
            joined[-1] += f"={argument}"
        else:
            joined.append(argument)
    return joined


def pytest_configure(config: pytest.Config) -> None:
    for name, (class_name, _) in FIXTURES.items():
        config.addinivalue_line("markers", f"{name}(...): start {name} with these arguments of {class_name}")
    config.addinivalue_line("markers", "trivet_seeds(count): run the test in the simulation with so many seeds")
    _servers(config).config = config
    if (count := config.getoption("trivet_seeds")) is not None and count < 1:
        raise pytest.UsageError(f"--trivet-seeds takes a number from 1, not {count}")
    if config.getoption("trivet_seed") is not None:
        # This checks the value before any test runs.
        _servers(config).seeds()


def pytest_report_header(config: pytest.Config) -> list[str]:
    fixed = _servers(config).fixed
    return [] if fixed is None else fixed.describe()


def pytest_collection_finish(session: pytest.Session) -> None:
    """Let the process that starts servers import their code, while pytest prepares the first test."""
    servers = _servers(session.config)
    is_needed = not session.config.option.collectonly and any(map(servers.needs_processes, session.items))
    if is_needed:
        importlib.import_module("trivet_deploy.servers.supervisor.owner").supervisor()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    """Run a test with the marker `trivet_seeds`. If the marker is wrong, the setup of the test says so."""
    servers = _servers(item.config)
    if item.config.getoption("setuponly", False) or not (count := seed_count(item)):
        return None
    is_simulated = all(servers.server_of(item, name) == SIMULATED for name in servers.fixtures_for(item))
    if is_simulated and servers.fixtures_for(item) and not IS_UNIX:
        # The setup of the test says what to use instead. A search and a replay would only bury that line.
        return None
    servers.seeds().run_all(item, nextitem, count, is_simulated, servers.timeout)
    return True


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Prepare the servers before pytest sets up the fixtures, but after it has skipped tests."""
    if seed_count(item) == 0:
        pytest.fail("the marker trivet_seeds takes a number from 1, such as trivet_seeds(200)", pytrace=False)
    _servers(item.config).begin(item)


# `wrapper=True` would need pluggy 1.1.
@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Any:
    """Add what the nodes have logged during a failed test to its report, and the story of its faults."""
    servers = _servers(item.config)
    servers.used.update(fixtures_of(item))
    outcome = yield
    if outcome.excinfo is None:
        report = outcome.get_result()
        for name in servers.fixtures_for(item) if report.failed else ():
            report.sections += servers.new_logs(name)
        servers.note(item, call, report)


@pytest.fixture
def trivet_seed(request: pytest.FixtureRequest) -> int:
    """The seed of the current run, for random choices of the test, and for servers that it starts itself."""
    return _servers(request.config).seeds().runner.run.story.seed or 0


@pytest.fixture(scope="session")
def trivet_cluster(request: pytest.FixtureRequest) -> Iterator[LocalCluster]:
    """A cluster whose nodes tests can kill, pause, restart and separate. Each test begins without keys."""
    yield from _servers(request.config).run("trivet_cluster")


@pytest.fixture(scope="session")
def trivet_sentinels(request: pytest.FixtureRequest) -> Iterator[LocalSentinels]:
    """A primary with replicas and sentinels, without a cluster. Each test begins without keys."""
    yield from _servers(request.config).run("trivet_sentinels")


@pytest.fixture(scope="session")
def trivet_server(request: pytest.FixtureRequest) -> Iterator[LocalServer]:
    """A single node. Each test begins without keys."""
    yield from _servers(request.config).run("trivet_server")


def _servers(config: pytest.Config) -> _Servers:
    servers = config.pluginmanager.get_plugin(_SERVERS)
    assert isinstance(servers, _Servers)
    return servers
