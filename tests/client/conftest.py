"""Shells, clusters and clients for tests of the client. tests/support/shells.py explains how to write such a test."""

import functools
import time
import zlib
from contextlib import ExitStack, asynccontextmanager

import anyio
import pytest

from tests.support.clusters import KINDS, steady_cluster
from tests.support.processes import require_redis_server
from tests.support.servers import STARTERS, running_servers
from tests.support.shells import SHELLS, Entered, Shell, collected_errors, run_in_shell
from tests.support.systems import IS_WINDOWS

# A test is quick against Trivet, on asyncio or on the blocking shell. Its further cases get these markers.
MARKERS = {"redis": pytest.mark.long, "trio": pytest.mark.long, "uvloop": pytest.mark.release}
# These fixtures pair each of their cases with a shell, and set the markers themselves.
PAIRING_FIXTURES = {"check", "store"}


def marked(names):
    return [pytest.param(name, marks=MARKERS.get(name, ())) for name in names]


def pytest_generate_tests(metafunc):
    if "shell" in metafunc.fixturenames:
        marker = metafunc.definition.get_closest_marker("shells")
        names = [name for name in SHELLS if not marker or name.replace("uvloop", "asyncio") in marker.args]
        keeps_all = len(names) == 1 or PAIRING_FIXTURES.intersection(metafunc.fixturenames)
        metafunc.parametrize("shell", names if keeps_all else marked(names), indirect=True)


def pytest_itemcollected(item):
    cases = item.callspec.params if hasattr(item, "callspec") else {}
    # The gate has the same test against Redis on the other shells.
    later = {"trio": "release", "uvloop": "nightly"}.get(cases.get("shell"))
    if later and "redis" in map(cases.get, ("cluster", "own_cluster", "shared_server")):
        item.add_marker(later)
    # The blocking client is generated from the async one, so the quick tier runs each test on only one of the two.
    postponed = ("asyncio", "sync")[zlib.crc32(item.originalname.encode()) % 2]
    if cases.get("shell") == postponed and not any(map(item.get_closest_marker, ("shells", "release"))):
        item.add_marker(pytest.mark.long)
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
