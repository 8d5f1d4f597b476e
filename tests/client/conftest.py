"""Shells, clusters and clients for tests of the client. tests/support/shells.py explains how to write such a test."""

import functools
import time
from contextlib import ExitStack, asynccontextmanager

import anyio
import pytest

from tests.support.clusters import KINDS, steady_cluster
from tests.support.processes import require_redis_server
from tests.support.servers import STARTERS, running_servers
from tests.support.shells import Entered, Shell, collected_errors, run_in_shell
from tests.support.systems import IS_WINDOWS

# The shells of a test, and the markers of their cases.
USUAL_SHELLS = {"asyncio": (), "sync": pytest.mark.long, "trio": pytest.mark.release}
# The same for the shells that the marker `shells` names.
NAMED_SHELLS = USUAL_SHELLS | {"trio": pytest.mark.long, "uvloop": pytest.mark.release}
# The conftest.py of these fixtures pairs each of their cases with one shell.
PAIRING_FIXTURES = {"check", "store"}


def marked(kinds):
    """Real Redis is for a release. A test that chooses its kind of server itself keeps its tier."""
    return [pytest.param(kind, marks=pytest.mark.release if kind == "redis" else ()) for kind in kinds]


def pytest_generate_tests(metafunc):
    if "shell" not in metafunc.fixturenames or PAIRING_FIXTURES.intersection(metafunc.fixturenames):
        return
    shells = USUAL_SHELLS
    if marker := metafunc.definition.get_closest_marker("shells"):
        shells = {name: NAMED_SHELLS[name] if len(marker.args) > 1 else () for name in marker.args}
    metafunc.parametrize("shell", [pytest.param(name, marks=marks) for name, marks in shells.items()], indirect=True)


def pytest_itemcollected(item):
    run_in_shell(item)


@pytest.fixture(autouse=True)
def background_errors():
    with collected_errors() as errors:
        yield errors


@pytest.fixture
def shell(request):
    if request.param == "uvloop" and IS_WINDOWS:
        pytest.skip("needs Linux or macOS, for uvloop")
    return Shell(request.param)


@pytest.fixture
def steady_clock(monkeypatch):
    """The clock of all clients. It stands still while the test's event loop stalls, so short timeouts survive that."""
    now = time.monotonic()

    async def advance():
        nonlocal now
        while True:
            await anyio.sleep(0.005)
            now += 0.005

    @asynccontextmanager
    async def running():
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(advance)
            yield lambda: now
            tasks.cancel_scope.cancel()

    monkeypatch.setattr("trivet_client.shells.shell.Shell.now", lambda _: now)
    return Entered(running)


@pytest.fixture(scope="package")
def shared_cluster():
    """A function that returns the cluster of a kind. Each starts once, whatever the order of the tests."""
    if not IS_WINDOWS:
        require_redis_server()
    with ExitStack() as stack:
        yield functools.cache(lambda kind: stack.enter_context(steady_cluster(kind)))


@pytest.fixture(params=marked(KINDS))
def cluster(request, shared_cluster):
    """A cluster without keys that tests share. They restore its nodes, slots and settings."""
    running = shared_cluster(request.param)
    for port in running.primary_ports():
        assert running.call(port, "FLUSHALL") == b"OK"
    return running


@pytest.fixture(params=marked(KINDS))
def own_cluster(request):
    """A cluster for one test, which may change it."""
    with steady_cluster(request.param) as running:
        yield running


@pytest.fixture(scope="module", params=marked(sorted(STARTERS)))
def shared_server(request, tmp_path_factory):
    with running_servers(tmp_path_factory.mktemp("server"), request.param) as (running,):
        yield running


@pytest.fixture
def server(shared_server):
    """A server without keys, outside cluster mode, that the tests of a file share."""
    assert shared_server.call("FLUSHALL") == b"OK"
    return shared_server


@pytest.fixture
def client(shell, cluster):
    """An open client of `cluster`."""
    return Entered(lambda: shell.ClusterClient(cluster.startup_nodes))
